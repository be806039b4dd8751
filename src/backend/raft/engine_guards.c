/*
 * engine_guards.c
 *    The guards against what libraft 0.22.1 does wrong (doc/internals/raft.md
 *    3).
 *
 * The simulator (regress/sim/raft) found these cases.  It can leave out each
 * guard, to show what happens without it.  A guard only decides, or changes one
 * or two fields of a message; engine_receive.c and engine_libraft.c call them.
 */
#include "server.h"

/* this layer and below */
#include "engine_internal.h"

/* a learner may become a voter when it lacks no more entries than this */
#define PROMOTE_LAG_ENTRIES 1000

#ifdef USE_INJECTION
static uint32_t disabled_guards;

void
engine_test_disable_guards(uint32_t mask)
{
	disabled_guards = mask;
}

static bool
guard_is_on(int number)
{
	return (disabled_guards & (1u << number)) == 0;
}
#else
#define guard_is_on(number) true
#endif

uint64_t
engine_committed(const RaftEngine *engine)
{
	uint64_t commit = raft_commit_index(&engine->raft);

	return commit < engine->persisted ? commit : engine->persisted;
}

/*
 * G1: how many entries from the given one on may be stepped together.
 *
 * The library records a configuration under the index of the first entry of the
 * same step.  Under a wrong index the change never counts as committed, and if
 * this member becomes leader, it refuses all further changes.  So a
 * configuration is always the first entry of its step.
 */
uint32_t
guard1_piece(const EngineMessage *m, uint32_t from)
{
	uint32_t n = m->append.nentries;
	uint32_t to = from + 1;

	Assert(from < m->append.nentries);
	if (!guard_is_on(1))
		return n - from;
	while (to < n && m->append.entries[to].type != ENTRY_CONFIGURATION)
		to++;
	return to - from;
}

/*
 * G2: is this rejection older than what the leader knows of that member?
 *
 * The member has since acknowledged entries at or behind the rejected one.
 * While the library probes for the end of a member's log, it would go back
 * below that point, underflow, and send the member nothing more.
 */
bool
guard2_is_stale(const RaftEngine *engine, const EngineMessage *m)
{
	Assert(m->kind == MESSAGE_APPEND_RESULT);
	return guard_is_on(2) && m->append_result.rejected > 0 &&
		   m->term == raft_current_term(&engine->raft) &&
		   m->append_result.rejected <= engine_match_index(engine, m->from);
}

/*
 * G3: take entries out of the message that are committed and on disk here.
 * They are the same in both logs.
 *
 * The library rejects a message if the entry before it is no longer in the log.
 * The leader would send the same message again and again.
 */
void
guard3_trim(const RaftEngine *engine, EngineMessage *m)
{
	uint64_t known = engine_committed(engine);
	uint64_t skip;

	Assert(m->kind == MESSAGE_APPEND);
	if (!guard_is_on(3) || engine->is_installing ||
		m->term < raft_current_term(&engine->raft) ||
		known <= m->append.prev_index || engine_entry_term(engine, known) == 0)
		return;
	skip = known - m->append.prev_index;
	if (skip > m->append.nentries)
		skip = m->append.nentries;
	m->append.entries =
		skip == m->append.nentries ? NULL : m->append.entries + skip;
	m->append.nentries -= (uint32_t) skip;
	m->append.prev_index = known;
	m->append.prev_term = engine_entry_term(engine, known);
}

/*
 * G4: tell the leader with a rejection where the two logs may agree.
 *
 * The library goes back one index for each rejection, which costs a round trip.
 * For a member with many entries of an old term that takes minutes.  So, as in
 * etcd, the follower goes back to its last entry whose term is not later than
 * that of the entry that the leader has named, and sends the term of that one.
 * The leader then goes back to its own last entry whose term is not later than
 * that.  Both only lower the index, and never below what is committed: a wrong
 * hint costs messages, but no entry.
 */
void
guard4_give_hint(const RaftEngine *engine, EngineMessage *result)
{
	uint64_t last = result->append_result.last_index;
	uint64_t floor = engine_committed(engine);

	Assert(result->kind == MESSAGE_APPEND_RESULT);
	if (!guard_is_on(4) || result->append_result.rejected == 0 ||
		last >= result->append_result.rejected || engine->append_prev_term == 0)
		return;
	last = engine_log_lower(engine, last, floor < last ? floor : last,
							engine->append_prev_term);
	result->append_result.last_index = last;
	result->append_result.hint_term = engine_entry_term(engine, last);
}

/* G4, the leader's half. */
void
guard4_take_hint(const RaftEngine *engine, EngineMessage *result)
{
	uint64_t last = result->append_result.last_index;
	uint64_t lower;

	Assert(result->kind == MESSAGE_APPEND_RESULT);
	if (!guard_is_on(4) || result->append_result.rejected == 0 ||
		result->append_result.hint_term == 0 || last <= engine->first_index)
		return;
	lower = engine_log_lower(engine, last, engine->first_index,
							 result->append_result.hint_term);
	if (lower < last)
		result->append_result.last_index = lower;
}

/*
 * G5: does the candidate's configuration make this member a voter?
 *
 * The library does not vote while its own log, which may be older, has this
 * member as a learner.  If the candidate needs that vote, no leader is ever
 * elected, and the log never gets newer.  Voting is always safe: the candidate
 * counts votes by its own configuration, and the library votes only for a log
 * that is not older.
 */
bool
guard5_is_voter(const EngineMessage *m)
{
	Assert(m->kind == MESSAGE_VOTE);
	return guard_is_on(5) && m->vote.is_voter;
}

/*
 * G5, the leader's half: a learner becomes a voter only when it has nearly all
 * of the log, and the newest committed configuration.
 */
bool
guard5_is_caught_up(const RaftEngine *engine, uint64_t id)
{
	uint64_t match = engine_match_index(engine, id);

	return !guard_is_on(5) ||
		   (match >= engine->raft.configuration_committed_index &&
			match + PROMOTE_LAG_ENTRIES >= engine->last_index);
}

/*
 * G6: when the leader may change the configuration.
 *
 * First, an entry of its own term must be committed.  Otherwise two leaders may
 * each have a change in their logs, with majorities that do not overlap.  etcd
 * waits for the same reason.
 *
 * Second, a leader must not remove itself.  The library lets it lead until the
 * change is committed.  But if it loses leadership before that, it never
 * becomes a candidate again, and if the others need its vote, no leader is
 * elected.
 */
EngineChangeResult
guard6_check(const RaftEngine *engine, const EngineChange *change)
{
	if (!guard_is_on(6))
		return ENGINE_CHANGE_PROPOSED;
	if (!engine_has_committed_in_term(engine))
		return ENGINE_CHANGE_TOO_EARLY;
	if (change->kind == CHANGE_REMOVE && change->member.id == engine->raft.id)
		return ENGINE_CHANGE_OWN_REMOVAL;
	return ENGINE_CHANGE_PROPOSED;
}

/*
 * G7: does this vote come too late, because the member is no longer a
 * candidate?
 *
 * The library looks in a field that only a candidate has whether the election
 * was a pre-vote.  In a follower the same memory holds a pointer, so the
 * library may take the vote for a reason to leave its leader's term.
 */
bool
guard7_is_late(const RaftEngine *engine)
{
	return guard_is_on(7) && engine->raft.state != RAFT_CANDIDATE;
}

/*
 * G8: is the entry that was written still in the log?
 *
 * Another leader or a snapshot may have replaced entries while they were being
 * written.  The library would then acknowledge the new entries at the same
 * indexes, which are not on disk.
 */
bool
guard8_is_in_log(const RaftEngine *engine, uint64_t index, uint64_t term)
{
	if (!guard_is_on(8))
		return index > engine->persisted;
	return !engine->is_installing && index > engine->persisted &&
		   engine_entry_term(engine, index) == term;
}

/*
 * G8, the other half: how far may apply go?
 *
 * The library's commit index may be ahead of this member's disk.  If apply went
 * that far, a checkpoint of the tables could be ahead of the log.
 */
uint64_t
guard8_limit(const RaftEngine *engine, uint64_t commit)
{
	if (engine->is_installing)
		return 0;
	return guard_is_on(8) && commit > engine->persisted ? engine->persisted :
														  commit;
}

/*
 * G9: a member without any log needs a snapshot.  Returns the index to which
 * the library's durable state has to move before it sends one; 0: it need not
 * move.
 *
 * For such a member the library goes back to index 1, and sends a snapshot if
 * it does not know the term of that entry.  But the initial state of a cluster
 * ends at index 1, so the library knows the term.  It then sends an empty
 * message that begins at index 0, which succeeds, and repeats that for ever.
 */
uint64_t
guard9_base(const RaftEngine *engine, const EngineMessage *m)
{
	uint64_t index = engine_committed(engine);

	Assert(m->kind == MESSAGE_APPEND);
	if (!guard_is_on(9) || m->append.prev_index != 0 ||
		engine->base_index != 1 || index <= 1 ||
		(engine->raft.configuration_uncommitted_index != 0 &&
		 engine->raft.configuration_uncommitted_index <= index))
		return 0;
	return index;
}

/*
 * G10: which term goes into the reply to a vote or pre-vote?
 *
 * The library replies to a pre-vote in the candidate's term, even if it refuses
 * because its own term is later.  The candidate never learns of that later
 * term, because pre-votes raise no term.  If the member with the later term has
 * the older log, and both votes are needed, each refuses the other for ever.
 * So a refusal carries the later term, as in etcd.
 */
uint64_t
guard10_term(const RaftEngine *engine, uint64_t term, bool is_granted)
{
	uint64_t own = raft_current_term(&engine->raft);

	return guard_is_on(10) && !is_granted && own > term ? own : term;
}

/*
 * G11: does this snapshot come from a leader of an old term?  Then drop it.
 *
 * The library would reply with success, in the present term and with an index
 * that it has not set.  If the same member leads the present term as well, it
 * concludes that this member has its whole log.  It then sends nothing more,
 * and counts this member's copy for what is committed.  No reply is needed: the
 * old leader learns of the new term from the replies to its heartbeats.
 */
bool
guard11_is_old(const RaftEngine *engine, const EngineMessage *m)
{
	Assert(m->kind == MESSAGE_SNAPSHOT);
	return guard_is_on(11) && m->term < raft_current_term(&engine->raft);
}

/*
 * G12: since when do replies count as signs of life at this tick of a leader?
 * 0: since the time that the library has noted.
 *
 * The library takes a member for lost if it has not replied since the last
 * tick, which may have been a millisecond ago.  A lost member gets entries with
 * its next heartbeat only.  So in a quiet cluster a write would wait for up to
 * a heartbeat interval.  With this guard the library judges by a whole election
 * timeout.
 */
uint64_t
guard12_contacts_since(const RaftEngine *engine, uint64_t now_ms)
{
	uint64_t timeout_ms = engine->raft.election_timeout;

	if (!guard_is_on(12) || engine->raft.state != RAFT_LEADER ||
		now_ms - engine->raft.election_timer_start >= timeout_ms)
		return 0;
	return now_ms < timeout_ms ? 1 : now_ms - timeout_ms + 1;
}

/*
 * G13: is this the next leader, and has it the whole log now?
 *
 * The library tells the next leader once to begin its election, at the first
 * acknowledgement of any entry.  The member ignores that while it is writing
 * later entries.  So under load a leadership transfer would fail, after it has
 * stopped all writes for an election timeout.
 */
bool
guard13_may_take_over(const RaftEngine *engine, uint64_t id)
{
	return guard_is_on(13) && engine->raft.state == RAFT_LEADER &&
		   raft_transferee(&engine->raft) == id &&
		   engine_match_index(engine, id) == engine->last_index;
}

/*
 * G14: does this follower still name a leader that it should forget?
 *
 * A follower that has a leader refuses its vote.  That should hold for the
 * shortest election timeout after the leader's last message (Raft thesis,
 * section 4.2.3).  The library holds on until the follower stands for election
 * itself. So an election waits for the slowest timer of a majority, and for
 * ever if it needs a member that has missed its promotion (G5).  The library
 * also names the old leader for a new term in which the follower has only
 * voted.
 */
bool
guard14_leader_is_gone(const RaftEngine *engine, uint64_t now_ms)
{
	return guard_is_on(14) && engine->raft.state == RAFT_FOLLOWER &&
		   (engine->leader_term != raft_current_term(&engine->raft) ||
			now_ms - engine->leader_heard_ms >= engine->raft.election_timeout);
}

/*
 * G15: does this follower need a new random election timeout after a step?
 *
 * The library draws one only when the role changes.  A follower that loses the
 * race for an election therefore keeps its timeout, which was the longer one.
 * After a few elections only long timeouts remain, and failovers are slower.
 */
bool
guard15_needs_timeout(const RaftEngine *engine, uint64_t term_before)
{
	return guard_is_on(15) && engine->raft.state == RAFT_FOLLOWER &&
		   raft_current_term(&engine->raft) != term_before;
}

/*
 * Not a guard: the simulator leaves read rounds out, to see that it notices
 * stale reads.
 */
bool
guard0_needs_round(void)
{
	return guard_is_on(0);
}
