/*
 * memberrequest.h
 *    A request of the console to the admin worker of a member: a page of the
 *    rows of a table, or the end of a session
 *    (doc/internals/design/console.md).
 *
 * The reply is an SQLSTATE.  After "00000" a page of rows may follow
 * (console/memberrows.h), after any other the reason.
 */
#ifndef RAFTWORKER_MEMBERREQUEST_H
#define RAFTWORKER_MEMBERREQUEST_H

#include <stdbool.h>
#include <stdint.h>

#include "authz/observer.h"
#include "lib/buf.h"

/* the first byte of a request, and of a reply between members */
#define MEMBERREQUEST_MAGIC 0xc0
/* limits for a whole request and a whole reply; both fit into a mailbox */
#define MEMBERREQUEST_MAX_BYTES (4 * 1024)
#define MEMBERREQUEST_MAX_REPLY_BYTES (35 * 1024)
/* the reason for a kind or a table that a member does not know */
#define MEMBERREQUEST_UNKNOWN \
	"the member runs an older release, which does not support this request"

/* these numbers are sent on the wire */
typedef enum MemberRequestKind
{
	MEMBERREQUEST_ROWS = 1,
	MEMBERREQUEST_KILL = 2
} MemberRequestKind;

typedef struct MemberRequest
{
	uint8_t kind; /* MemberRequestKind, or one of a later release */
	uint64_t member_id;
	/* the requester's raft worker sets this from the session authorization */
	Observer observer;

	/* ROWS */
	Bytes table;
	uint32_t position; /* 0, or as the previous page says */

	/* KILL */
	uint32_t pid;
	uint64_t started_ms; /* ProcSlot.started_ms; 0: any */
} MemberRequest;

extern void memberrequest_encode(const MemberRequest *request, Buf *out);
/* False if the text is malformed or too long.  The request borrows from it. */
extern bool memberrequest_decode(Bytes text, MemberRequest *request);

/* The column sessions.id of a session, as a text in mcx. */
extern const char *memberrequest_session_id(MemContext *mcx, uint64_t member_id,
											int32_t pid, int64_t started_ms);
/* The request that ends the session with this id.  False if it is no id. */
extern bool memberrequest_for_session(const char *id, MemberRequest *request);

#endif /* RAFTWORKER_MEMBERREQUEST_H */
