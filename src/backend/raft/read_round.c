/*
 * read_round.c
 *    One round of the leader to its voters, so that reads need no log entry.
 *
 * Why it is safe: a later leader needs the votes of a majority, and a member
 * that votes leaves this leader's term for good.  Two majorities have a member
 * in common, and that member replied to this round before it voted.  So the
 * later leader was elected after the round began, and no client had a response
 * from it before the reads of this round came in.  Configurations change by one
 * member at a time, so the majorities of two successive ones overlap as well.
 */
#include "server.h"

/* this layer and below */
#include "read_round.h"

static bool has_replied(const ReadRound *round, uint64_t id);

void
read_round_begin(ReadRound *round, uint64_t term, uint64_t seq, uint64_t index)
{
	*round = (ReadRound) {.term = term, .seq = seq, .index = index};
}

void
read_round_note(ReadRound *round, const EngineMessage *result)
{
	if (result->kind != MESSAGE_READ_RESULT || result->term != round->term ||
		result->read.seq != round->seq || has_replied(round, result->from) ||
		round->nreplies == ENGINE_MAX_MEMBERS)
		return;
	round->replies[round->nreplies++] = result->from;
}

/*
 * Has a majority of the voters replied?  This member counts if it is a voter.
 */
bool
read_round_is_done(const ReadRound *round, uint64_t own_id,
				   const EngineMember *members, uint32_t n)
{
	uint32_t nvoters = 0;
	uint32_t nreplies = 0;

	Assert(n <= ENGINE_MAX_MEMBERS);
	for (uint32_t i = 0; i < n; i++)
	{
		if (members[i].role != MEMBER_VOTER)
			continue;
		nvoters++;
		nreplies +=
			members[i].id == own_id || has_replied(round, members[i].id);
	}
	return nreplies > nvoters / 2;
}

/*
 * Confirm a leader's round.  Returns false, and makes no reply, if the terms
 * differ.
 */
bool
read_round_reply(const EngineMessage *request, uint64_t own_id,
				 uint64_t own_term, EngineMessage *result)
{
	Assert(request->kind == MESSAGE_READ);
	if (request->term != own_term)
		return false;
	*result = (EngineMessage) {
		.kind = MESSAGE_READ_RESULT,
		.from = own_id,
		.to = request->from,
		.term = own_term,
		.read.seq = request->read.seq,
	};
	return true;
}

static bool
has_replied(const ReadRound *round, uint64_t id)
{
	for (uint32_t i = 0; i < round->nreplies; i++)
	{
		if (round->replies[i] == id)
			return true;
	}
	return false;
}
