/*
 * round.c
 *    One corruption check: the members' digests at one index, and the result.
 *
 * A majority is more than half of all voters, whether they have reported or
 * not, with the same hash in every table.  So there is at most one majority,
 * and no later report can overturn it.  Learners are judged but not counted.
 *
 *  frame := definition u32, index u64, report ...
 *  report := member id u64, hash u64 for each table
 *
 * A frame has all reports that its sender knows.  So a member that reaches only
 * the leader comes to the same result as the others.  Definition and index keep
 * their positions in all releases.
 */
#include "server.h"

/* this layer and below */
#include "raftworker/corrupt/round.h"

#define REPORT_BYTES ((1 + DIGEST_TABLES) * sizeof(uint64_t))

static RoundMember *find(Round *round, uint64_t id);
static bool take_reports(Round *round, Cursor *cur);
static bool note_other_release(Round *round, uint64_t id);
static CheckResult judge(Round *round);
static CheckResult hold_against(Round *round, const Digest *majority);
static uint32_t count_votes(const Round *round, const Digest *digest);
static bool is_same(const Digest *a, const Digest *b);

void
round_begin(Round *round, uint64_t index, int64_t at_ms)
{
	Assert(index > 0);
	*round =
		(Round) {.index = index, .at_ms = at_ms, .result = CHECK_RESULT_OPEN};
}

void
round_add_member(Round *round, uint64_t id, bool is_voter)
{
	Assert(round->nmembers < lengthof(round->members));
	Assert(round_member(round, id) == NULL);
	round->members[round->nmembers++] = (RoundMember) {
		.id = id,
		.is_voter = is_voter,
		.status = ROUND_MEMBER_MISSING,
	};
}

/* Take the first digest of a member, and judge the round again. */
bool
round_report(Round *round, uint64_t id, const Digest *digest)
{
	RoundMember *member = find(round, id);

	if (member == NULL || round_has_digest(member))
		return false;
	member->digest = *digest;
	member->status = ROUND_MEMBER_UNDECIDED;
	round->result = judge(round);
	return true;
}

void
round_encode(const Round *round, Buf *out)
{
	buf_put_u32(out, DIGEST_DEFINITION);
	buf_put_u64(out, round->index);
	for (uint32_t i = 0; i < round->nmembers; i++)
	{
		const RoundMember *member = &round->members[i];

		if (!round_has_digest(member))
			continue;
		buf_put_u64(out, member->id);
		for (DigestTable t = 0; t < DIGEST_TABLES; t++)
			buf_put_u64(out, member->digest.hashes[t]);
	}
}

/* A malformed frame, or a frame of another round, changes nothing. */
RoundNews
round_receive(Round *round, uint64_t from, Bytes frame)
{
	Cursor cur = cursor_make(frame);
	uint32_t definition;
	uint64_t index;
	bool has_changed;

	if (!cursor_get_u32(&cur, &definition) || !cursor_get_u64(&cur, &index))
		return ROUND_MALFORMED;
	if (index != round->index)
		return ROUND_NOTHING_NEW;
	if (definition != DIGEST_DEFINITION)
		has_changed = note_other_release(round, from);
	else if (cursor_left(&cur) % REPORT_BYTES != 0 ||
			 cursor_left(&cur) / REPORT_BYTES > lengthof(round->members))
		return ROUND_MALFORMED;
	else
		has_changed = take_reports(round, &cur);
	return has_changed ? ROUND_CHANGED : ROUND_NOTHING_NEW;
}

const RoundMember *
round_member(const Round *round, uint64_t id)
{
	for (uint32_t i = 0; i < round->nmembers; i++)
	{
		if (round->members[i].id == id)
			return &round->members[i];
	}
	return NULL;
}

/*
 * The status of a member in one table.  If voters differ without a majority, a
 * table is EQUAL if all reports have the same hash for it.
 */
RoundMemberStatus
round_table_status(const Round *round, const RoundMember *member,
				   DigestTable table)
{
	const Digest *majority = round_majority(round);
	uint64_t hash = member->digest.hashes[table];

	if (!round_has_digest(member) || !round_has_mismatch(round))
		return member->status;
	if (majority != NULL)
		return hash == majority->hashes[table] ? ROUND_MEMBER_EQUAL :
												 ROUND_MEMBER_MISMATCH;
	for (uint32_t i = 0; i < round->nmembers; i++)
	{
		const RoundMember *other = &round->members[i];

		if (round_has_digest(other) && other->digest.hashes[table] != hash)
			return ROUND_MEMBER_UNDECIDED;
	}
	return ROUND_MEMBER_EQUAL;
}

const Digest *
round_majority(const Round *round)
{
	for (uint32_t i = 0; i < round->nmembers; i++)
	{
		if (round->members[i].status == ROUND_MEMBER_EQUAL)
			return &round->members[i].digest;
	}
	return NULL;
}

static RoundMember *
find(Round *round, uint64_t id)
{
	return (RoundMember *) round_member(round, id);
}

/* The cursor holds whole reports.  True if one of them was new. */
static bool
take_reports(Round *round, Cursor *cur)
{
	bool has_changed = false;
	uint64_t id;

	Assert(cursor_left(cur) % REPORT_BYTES == 0);
	while (cursor_get_u64(cur, &id))
	{
		Digest digest;

		for (DigestTable t = 0; t < DIGEST_TABLES; t++)
			(void) cursor_get_u64(cur, &digest.hashes[t]);
		has_changed |= round_report(round, id, &digest);
	}
	return has_changed;
}

/* For the result, the member still counts as missing.  True if this was new. */
static bool
note_other_release(Round *round, uint64_t id)
{
	RoundMember *member = find(round, id);

	if (member == NULL || member->status != ROUND_MEMBER_MISSING)
		return false;
	member->status = ROUND_MEMBER_OTHER_RELEASE;
	return true;
}

/* Compute the result, and each member's status if there is a majority. */
static CheckResult
judge(Round *round)
{
	const Digest *best = NULL;
	uint32_t nbest = 0;
	uint32_t nvoters = 0;
	uint32_t nmissing = 0;

	for (uint32_t i = 0; i < round->nmembers; i++)
	{
		const RoundMember *member = &round->members[i];
		uint32_t nvotes;

		if (!member->is_voter)
			continue;
		nvoters++;
		if (!round_has_digest(member))
			nmissing++;
		else if ((nvotes = count_votes(round, &member->digest)) > nbest)
		{
			best = &member->digest;
			nbest = nvotes;
		}
	}
	if (nbest > nvoters / 2)
		return hold_against(round, best);
	if (nbest + nmissing == nvoters)
		return CHECK_RESULT_OPEN;
	return nbest + nmissing > nvoters / 2 ? CHECK_RESULT_DISPUTED :
											CHECK_RESULT_SPLIT;
}

static CheckResult
hold_against(Round *round, const Digest *majority)
{
	CheckResult result = CHECK_RESULT_EQUAL;

	for (uint32_t i = 0; i < round->nmembers; i++)
	{
		RoundMember *member = &round->members[i];

		if (!round_has_digest(member))
			continue;
		if (is_same(&member->digest, majority))
			member->status = ROUND_MEMBER_EQUAL;
		else
		{
			member->status = ROUND_MEMBER_MISMATCH;
			result = CHECK_RESULT_MINORITY;
		}
	}
	return result;
}

/* The number of voters that have reported this digest. */
static uint32_t
count_votes(const Round *round, const Digest *digest)
{
	uint32_t n = 0;

	for (uint32_t i = 0; i < round->nmembers; i++)
	{
		const RoundMember *member = &round->members[i];

		n += member->is_voter && round_has_digest(member) &&
			 is_same(&member->digest, digest);
	}
	return n;
}

static bool
is_same(const Digest *a, const Digest *b)
{
	return memcmp(a->hashes, b->hashes, sizeof(a->hashes)) == 0;
}
