/*
 * followop.h
 *    What clav_follow sends to a cluster that follows an etcd, and its encoding.
 *
 * The same bytes are in the request and in the log entry.
 * doc/internals/design/live-migration.md describes the protocol, and
 * state/follow/follow.c has its rules.
 */
#ifndef COMMON_FOLLOWOP_H
#define COMMON_FOLLOWOP_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"

/* of each list in an operation; bounds the time that apply needs for it */
#define FOLLOW_MAX_ITEMS 4096

/* An operation with one key is at most this much longer than its Put. */
#define FOLLOW_OVERHEAD_BYTES 256

/* The numbers are stored. */
typedef enum FollowPhase
{
	FOLLOW_NONE,	  /* the cluster has never followed */
	FOLLOW_COPYING,	  /* the keys are not those of any revision of etcd */
	FOLLOW_STREAMING, /* the keys are etcd's at the cluster's revision */
	FOLLOW_PREPARED,  /* etcd is fenced, and the cluster has all its data */
	FOLLOW_PROMOTED	  /* the cluster serves clients; final */
} FollowPhase;

/* How far the follower has come.  An operation carries the next position. */
typedef struct FollowState
{
	FollowPhase phase;
	uint64_t source_id; /* etcd's cluster id */
	uint64_t session;	/* each new session of the follower adds 1 */
	uint64_t sequence;	/* of the last operation; 0 begins a session */
	int64_t compacted;	/* etcd's compacted revision */
	uint32_t next_sub;	/* first free sub revision of the current revision */
} FollowState;

/* a version of a key, with etcd's numbers */
typedef struct FollowKey
{
	int64_t mod_revision;
	uint32_t sub_revision;
	Bytes key;
	int64_t version; /* 0: a deletion, and the other fields are 0 too */
	int64_t create_revision;
	int64_t lease;
	Bytes value;
} FollowKey;

typedef struct FollowLease
{
	int64_t id;
	int64_t ttl_sec; /* 0: remove the lease, unless it has keys */
} FollowLease;

typedef struct FollowPassword
{
	Bytes phc; /* empty: no password can match */
	bool no_password;
} FollowPassword;

/* a list of items, each encoded by its followop_code_x() */
typedef struct FollowList
{
	uint32_t n;
	Bytes items;
} FollowList;

typedef struct FollowOp
{
	FollowState next;
	int64_t revision; /* of the cluster after the operation */
	FollowList keys;  /* in ascending order of their revisions */
	FollowList leases;

	/* all users and roles, as authstore/permbatch.h encodes them; or empty */
	Bytes permissions;
	FollowList passwords; /* one for each of these users */
} FollowOp;

/*
 * Encode or decode (lib/codec.h); false if the value is invalid.  A decoder
 * borrows from its input and needs no memory.  followop_code() checks all
 * items, but not the permissions.
 */
struct Codec;
extern bool followop_code(struct Codec *c, FollowOp *op);
extern bool followop_code_state(struct Codec *c, FollowState *state);
extern bool followop_code_key(struct Codec *c, FollowKey *key);
extern bool followop_code_lease(struct Codec *c, FollowLease *lease);
extern bool followop_code_password(struct Codec *c, FollowPassword *password);

/* "copying", "streaming" and so on; a constant */
extern const char *followop_phase_name(FollowPhase phase);

/* Is clav_follow the only writer of keys and leases? */
static inline bool
follow_is_active(const FollowState *state)
{
	return state->phase != FOLLOW_NONE && state->phase != FOLLOW_PROMOTED;
}

/* Does the version come before this position in the order of all versions? */
static inline bool
followkey_precedes(const FollowKey *key, int64_t revision, uint32_t sub)
{
	return key->mod_revision < revision ||
		   (key->mod_revision == revision && key->sub_revision < sub);
}

#endif /* COMMON_FOLLOWOP_H */
