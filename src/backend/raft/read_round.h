/*
 * read_round.h
 *    One round of the leader to its voters, so that reads need no log entry.
 *
 * The leader notes its commit index and asks all voters whether they are still
 * in its term.  If a majority says yes, no later leader had committed anything
 * when the round began.  The reads that waited then may be served as soon as
 * the noted index is applied.  These functions use neither engine nor clock.
 */
#ifndef RAFT_READ_ROUND_H
#define RAFT_READ_ROUND_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/engine.h"

typedef struct ReadRound
{
	uint64_t term;
	uint64_t seq; /* differs from round to round of a term */
	uint64_t index;
	uint32_t nreplies;
	uint64_t replies[ENGINE_MAX_MEMBERS]; /* ids */
} ReadRound;

extern void read_round_begin(ReadRound *round, uint64_t term, uint64_t seq,
							 uint64_t index);
/* note a reply, if it belongs to this round */
extern void read_round_note(ReadRound *round, const EngineMessage *result);
/* Has a majority replied?  The leader, own_id, counts without a reply. */
extern bool read_round_is_done(const ReadRound *round, uint64_t own_id,
							   const EngineMember *members, uint32_t n);
/* a voter's reply; false: none, because the voter is in another term */
extern bool read_round_reply(const EngineMessage *request, uint64_t own_id,
							 uint64_t own_term, EngineMessage *result);

#endif /* RAFT_READ_ROUND_H */
