/*
 * round.h
 *    One corruption check: the members' digests at one index, and the result.
 */
#ifndef RAFTWORKER_CORRUPT_ROUND_H
#define RAFTWORKER_CORRUPT_ROUND_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "raftworker/corrupt/digest.h"
#include "storage/ipc/raftstatus.h"

typedef enum RoundMemberStatus
{
	ROUND_MEMBER_MISSING,		/* no report has come */
	ROUND_MEMBER_OTHER_RELEASE, /* the member hashes by another definition */
	ROUND_MEMBER_UNDECIDED,		/* no majority to hold the digest against */
	ROUND_MEMBER_EQUAL,			/* to the majority */
	ROUND_MEMBER_MISMATCH		/* from the majority */
} RoundMemberStatus;

typedef enum CheckResult
{
	CHECK_RESULT_OPEN,	   /* too few voters have reported; they agree */
	CHECK_RESULT_EQUAL,	   /* a majority agrees, and no report differs */
	CHECK_RESULT_MINORITY, /* a majority agrees, and other reports differ */
	CHECK_RESULT_DISPUTED, /* voters differ; missing ones could decide */
	CHECK_RESULT_SPLIT	   /* voters differ; no majority is possible */
} CheckResult;

typedef struct RoundMember
{
	uint64_t id;
	bool is_voter;
	RoundMemberStatus status;
	Digest digest; /* if round_has_digest() */
} RoundMember;

/* Has no pointers, so a copy is complete.  Only round.c changes it. */
typedef struct Round
{
	uint64_t index; /* of the log entry; 0: no round */
	int64_t at_ms;	/* since 1970, for display */
	CheckResult result;
	uint32_t nmembers;
	RoundMember members[STATUS_MAX_MEMBERS];
} Round;

typedef enum RoundNews
{
	ROUND_MALFORMED,
	ROUND_NOTHING_NEW,
	ROUND_CHANGED
} RoundNews;

extern void round_begin(Round *round, uint64_t index, int64_t at_ms);
/* All members are added before the first report. */
extern void round_add_member(Round *round, uint64_t id, bool is_voter);
/* False if the round has no such member, or has its digest already. */
extern bool round_report(Round *round, uint64_t id, const Digest *digest);

/* a PEER_FRAME_HASH with all digests that the round has */
extern void round_encode(const Round *round, Buf *out);
extern RoundNews round_receive(Round *round, uint64_t from, Bytes frame);

/* NULL: the round has no such member */
extern const RoundMember *round_member(const Round *round, uint64_t id);
extern RoundMemberStatus round_table_status(const Round *round,
											const RoundMember *member,
											DigestTable table);
/* the digest of a majority of the voters, or NULL */
extern const Digest *round_majority(const Round *round);

static inline bool
round_has_digest(const RoundMember *member)
{
	return member->status >= ROUND_MEMBER_UNDECIDED;
}

static inline bool
round_has_mismatch(const Round *round)
{
	return round->result >= CHECK_RESULT_MINORITY;
}

#endif /* RAFTWORKER_CORRUPT_ROUND_H */
