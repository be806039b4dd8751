/*
 * follow.h
 *    What the parts of clav_follow share.  See README.
 */
#ifndef FOLLOW_H
#define FOLLOW_H

#include "proto/etcdserverpb.pb-c.h"

#include "../common/remote.h"

/* as key and as range_end: all keys */
#define ALL_KEYS ((ProtobufCBinaryData) {1, (uint8_t *) ""})

/* one of the two servers */
typedef struct Side
{
	RemoteOptions options;
	Remote *remote;
	MemContext *response; /* reset by each call */
} Side;

typedef struct LeaseIds
{
	int64_t *ids; /* sorted */
	size_t n;
} LeaseIds;

typedef struct KeyComparison
{
	int64_t revision; /* set by the caller */
	uint64_t nkeys;
	bool differs;
	Side *failed; /* the side whose call has failed, or NULL */
} KeyComparison;

/* ---- side.c: after NULL or false, the side's remote has the reason ---- */
extern void side_open(Side *side);
extern Bytes side_pack(MemContext *mcx, const ProtobufCMessage *message);
extern void *side_unpack(Side *side, Bytes message,
						 const ProtobufCMessageDescriptor *type);
extern void *side_call(Side *side, const char *path,
					   const ProtobufCMessage *request,
					   const ProtobufCMessageDescriptor *type);
extern Etcdserverpb__RangeResponse *side_range(
	Side *side, const Etcdserverpb__RangeRequest *request);
extern bool side_revision(Side *side, int64_t readable, int64_t *current);
extern bool side_failure_may_pass(const Side *side);

/* ---- leases.c ---- */
extern bool leases_list(Side *side, MemContext *mcx, LeaseIds *list);
extern bool leases_contain(const LeaseIds *list, int64_t id);
extern bool leases_grant_for_trial(Side *side, int64_t id);
extern bool leases_revoke_if_empty(Side *side, int64_t id);
extern void leases_keep(Side *from, Side *to) __attribute__((noreturn));

/* ---- replay.c ---- */
extern void replay_run(Side *from, Side *to) __attribute__((noreturn));

/* ---- compare.c ---- */
extern void compare_keys(Side *from, Side *to, KeyComparison *result);
extern bool compare_snapshots(Side *from, Side *to, int64_t revision);

#endif /* FOLLOW_H */
