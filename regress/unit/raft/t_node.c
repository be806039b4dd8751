/*
 * t_node.c
 *    The consensus loop alone (raft/node.h): the test is its log, its apply
 *    thread and its peers.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "raft/node.h"

#define OWN_ID 1
#define PEER 2
#define OTHER 3
#define ORIGIN 0x0102030405060708
#define TIMEOUT_MS 7000

static RaftNode *node;
static NodeUpdate update;
static uint64_t now;
static uint64_t written;	  /* serial of the last entry for the log */
static uint64_t abandoned_id; /* of a request; 0: none */

/* ---- the driver ---- */

static bool
is_abandoned(const RaftWaiter *waiter)
{
	return waiter->request_id == abandoned_id;
}

/*
 * "Fab5" changes the object a, names b, and has the base index 5.  "Gab5"
 * changes both.
 */
static bool
get_fence(Bytes command, CommandFence *fence)
{
	static uint32_t objects[2];

	if (command.len != 4 || (command.data[0] != 'F' && command.data[0] != 'G'))
		return false;
	objects[0] = command.data[1];
	objects[1] = command.data[2];
	*fence = (CommandFence) {
		.base_index = command.data[3] - '0',
		.nobjects = 2,
		.nchanged = command.data[0] == 'G' ? 2 : 1,
		.objects = objects,
	};
	return true;
}

static void
follow(void)
{
	if (update.nentries > 0)
		written = update.entries[update.nentries - 1]->serial;
}

static bool
step(NodeEvent event)
{
	bool is_taken = node_step(node, ++now, &event, &update);

	follow();
	return is_taken;
}

/* The initial state is at index 1; the log holds the entries behind it. */
static void
start(uint32_t nvoters, const LogEntry *log, uint32_t n)
{
	EngineMember members[3] = {0};
	EngineStart s = {
		.id = OWN_ID,
		.address = "m1",
		.term = n > 0 ? log[n - 1].term : 1,
		.election_timeout_ms = 1000,
		.heartbeat_ms = 100,
		.seed = 7,
		.applied_index = 1,
		.applied_term = 1,
		.configuration_index = 1,
		.first_index = 2,
	};
	Buf configuration;
	char error[1024];

	for (uint32_t i = 0; i < nvoters; i++)
	{
		members[i].id = i + 1;
		members[i].role = MEMBER_VOTER;
		snprintf(members[i].address, sizeof(members[i].address), "m%u", i + 1);
	}
	buf_init(&configuration, NULL);
	engine_configuration_encode(members, nvoters, &configuration);
	s.configuration = buf_bytes(&configuration);
	now = 1000;
	written = abandoned_id = 0;
	node = node_create(1);
	for (uint32_t i = 0; i < n; i++)
		node_load(node, &log[i]);
	if (!node_start(
			node,
			&(NodeStart) {s, ORIGIN, TIMEOUT_MS, {is_abandoned, get_fence}},
			now, &update, error, sizeof(error)))
		fail_msg("%s", error);
	follow();
	buf_free(&configuration);
}

static int
tear_down(void **state)
{
	node_destroy(node);
	node = NULL;
	return 0;
}

/* True if the entries go into the log at once. */
static bool
submit(uint32_t n)
{
	RaftEntry *entries[16];

	for (uint32_t i = 0; i < n; i++)
	{
		entries[i] = raft_entry_create(BYTES_LITERAL("operation"));
		entries[i]->has_waiter = true;
		entries[i]->waiter.request_id = 100 + i;
	}
	step((NodeEvent) {
		.kind = NODE_SUBMIT,
		.submit.entries = entries,
		.submit.n = n,
	});
	for (uint32_t i = 0; i < update.nentries; i++)
		assert_ptr_equal(update.entries[i], entries[i]);
	return update.nentries == n;
}

static void
persisted(uint64_t serial)
{
	step((NodeEvent) {.kind = NODE_PERSISTED, .persisted = serial});
}

/* Takes over what the last update has committed: from first to last. */
static void
expect_committed(uint64_t first, uint64_t last)
{
	RaftEntry *entry = update.committed;

	for (uint64_t i = first; i <= last; i++)
	{
		RaftEntry *next;

		assert_non_null(entry);
		assert_int_equal(entry->log.index, i);
		next = entry->next;
		assert_true((next == NULL) == (entry == update.last_committed));
		free(entry);
		entry = next;
	}
	assert_null(entry);
}

static void
applied(uint64_t index)
{
	step((NodeEvent) {.kind = NODE_APPLIED, .applied.index = index});
}

static void
expect_response(uint32_t i, uint64_t request_id, NodeOutcome outcome)
{
	assert_true(i < update.nresponses);
	assert_int_equal(update.responses[i].waiter.request_id, request_id);
	assert_int_equal(update.responses[i].outcome, outcome);
}

static void
read_begins(uint64_t request_id)
{
	step((NodeEvent) {.kind = NODE_READ, .read.request_id = request_id});
}

static bool
receive(EngineMessage m)
{
	m.to = OWN_ID;
	if (m.from == 0)
		m.from = PEER;
	return step((NodeEvent) {.kind = NODE_MESSAGE, .message = &m});
}

static const EngineMessage *
sent(EngineMessageKind kind, uint64_t to)
{
	for (uint32_t i = 0; i < update.nmessages; i++)
	{
		if (update.messages[i].kind == kind && update.messages[i].to == to)
			return &update.messages[i];
	}
	return NULL;
}

/* A leader's message with one entry. */
static void
receive_entry(uint64_t from, uint64_t term, uint64_t prev_term, uint64_t index,
			  uint64_t entry_term)
{
	LogEntry entry = {index, entry_term, ENTRY_COMMAND,
					  BYTES_LITERAL("operation")};
	EngineMessage m = {.kind = MESSAGE_APPEND, .from = from, .term = term};

	m.append.prev_index = index - 1;
	m.append.prev_term = prev_term;
	m.append.commit_index = 1;
	m.append.entries = &entry;
	m.append.nentries = 1;
	assert_true(receive(m));
}

/* ---- alone ---- */

static void
start_ready(void)
{
	start(1, NULL, 0);
	persisted(written);
	expect_committed(2, 2);
	applied(2);
	assert_true(update.is_ready);
}

static void
test_sole_voter(void **state)
{
	start(1, NULL, 0);
	assert_int_equal(update.role, ENGINE_LEADER);
	assert_true(update.vote_changed);
	assert_int_equal(update.nentries, 1);
	assert_null(update.committed);
	assert_false(update.is_ready);
	assert_true(update.wants_applied);

	/* a read waits until an entry of the leader's term is applied */
	read_begins(7);
	assert_int_equal(update.nresponses, 0);
	persisted(written);
	expect_committed(2, 2);
	assert_false(update.is_ready);
	applied(1);
	assert_int_equal(update.nresponses, 0);
	applied(2);
	assert_true(update.is_ready);
	expect_response(0, 7, OUTCOME_READ);
	assert_false(update.wants_applied);
}

static void
test_entries_go_from_log_to_apply(void **state)
{
	uint64_t first_write;

	start_ready();
	assert_true(submit(3));
	first_write = written;
	assert_null(update.committed);
	assert_int_equal(update.last_index, 5);
	assert_true(submit(2));
	persisted(first_write);
	expect_committed(3, 5);

	/* a read sees what was committed before it came */
	read_begins(8);
	assert_int_equal(update.nresponses, 0);
	assert_true(update.wants_applied);
	applied(5);
	expect_response(0, 8, OUTCOME_READ);
	/* the same news again is harmless */
	persisted(first_write);
	assert_null(update.committed);
	persisted(written);
	expect_committed(6, 7);
}

static void
test_start_applies_the_log_again(void **state)
{
	LogEntry log[3];

	for (uint32_t i = 0; i < 3; i++)
		log[i] = (LogEntry) {2 + i, 2, ENTRY_COMMAND, BYTES_LITERAL("x")};
	start(1, log, 3);
	expect_committed(2, 4);
	assert_int_equal(update.term, 3);
	assert_int_equal(update.entries[0]->log.index, 5);
	/* all of it belongs to an earlier term */
	applied(4);
	assert_false(update.is_ready);
}

static uint64_t
checkpoint(uint64_t index, uint32_t keep)
{
	step((NodeEvent) {
		.kind = NODE_CHECKPOINT,
		.checkpoint.index = index,
		.checkpoint.term = 2,
		.checkpoint.keep = keep,
	});
	return update.first_kept;
}

static void
test_log_is_trimmed(void **state)
{
	start_ready();
	assert_true(submit(10));
	persisted(written);
	expect_committed(3, 12);
	applied(12);
	assert_int_equal(checkpoint(5, 10), 0);
	assert_int_equal(checkpoint(6, 2), 5);
	assert_int_equal(checkpoint(6, 2), 0);
}

/* ---- with peers ---- */

static void
expect_acknowledged(uint64_t to, uint64_t index)
{
	const EngineMessage *m = sent(MESSAGE_APPEND_RESULT, to);

	assert_non_null(m);
	assert_int_equal(m->append_result.rejected, 0);
	assert_int_equal(m->append_result.last_index, index);
}

/*
 * Two leaders change places while the disk is at its first write.  The entry at
 * index 3 goes and comes back, so that the news of the first write names the
 * very index and term that the log ends with.  The second leader's entry is
 * still to be written over it.
 */
static void
test_replaced_entry_that_comes_back(void **state)
{
	uint64_t first_write;

	start(3, NULL, 0);
	receive_entry(PEER, 2, 1, 2, 2);
	receive_entry(PEER, 2, 2, 3, 2);
	first_write = written;
	receive_entry(OTHER, 3, 2, 3, 3);
	assert_int_equal(update.entries[0]->log.index, 3);
	receive_entry(PEER, 4, 2, 3, 2);
	assert_int_equal(update.nentries, 1);

	persisted(first_write);
	if (sent(MESSAGE_APPEND_RESULT, PEER) != NULL)
		expect_acknowledged(PEER, 2);
	persisted(written);
	expect_acknowledged(PEER, 3);
}

/* elected in term 2; the entry of that term is committed and applied */
static void
start_leader(void)
{
	EngineMessage vote = {
		.kind = MESSAGE_VOTE_RESULT,
		.term = 2,
		.vote_result = {.is_granted = true, .is_pre_vote = true}};
	EngineMessage result = {.kind = MESSAGE_APPEND_RESULT,
							.term = 2,
							.append_result.last_index = 2};

	start(3, NULL, 0);
	now = node_deadline_ms(node);
	step((NodeEvent) {.kind = NODE_TIMER});
	assert_true(receive(vote));
	vote.vote_result.is_pre_vote = false;
	assert_true(receive(vote));
	assert_int_equal(update.role, ENGINE_LEADER);
	persisted(written);
	assert_true(receive(result));
	expect_committed(2, 2);
	applied(2);
	assert_true(update.is_ready);
}

static void
reply_to_round(uint64_t seq)
{
	assert_true(receive((EngineMessage) {
		.kind = MESSAGE_READ_RESULT,
		.term = 2,
		.read.seq = seq,
	}));
}

static void
test_one_round_for_all_reads_that_wait(void **state)
{
	uint64_t first;
	uint64_t second;

	start_leader();
	read_begins(1);
	assert_int_equal(update.nresponses, 0);
	first = sent(MESSAGE_READ, PEER)->read.seq;
	/* these came too late for the first round */
	read_begins(2);
	read_begins(3);
	assert_null(sent(MESSAGE_READ, PEER));
	reply_to_round(first);
	assert_int_equal(update.nresponses, 1);
	expect_response(0, 1, OUTCOME_READ);
	second = sent(MESSAGE_READ, PEER)->read.seq;
	reply_to_round(first);
	assert_int_equal(update.nresponses, 0);
	reply_to_round(second);
	assert_int_equal(update.nresponses, 2);
	expect_response(0, 2, OUTCOME_READ);
	expect_response(1, 3, OUTCOME_READ);
}

static void
test_lost_round_begins_again(void **state)
{
	uint64_t seq;

	start_leader();
	read_begins(1);
	seq = sent(MESSAGE_READ, PEER)->read.seq;
	/* the peer is there, only the request was lost */
	for (uint32_t i = 0; i < 9; i++)
	{
		now += 100;
		assert_true(receive((EngineMessage) {
			.kind = MESSAGE_APPEND_RESULT,
			.term = 2,
			.append_result.last_index = 2,
		}));
		assert_null(sent(MESSAGE_READ, PEER));
	}
	now += 100;
	step((NodeEvent) {.kind = NODE_TIMER});
	assert_int_equal(update.role, ENGINE_LEADER);
	assert_true(sent(MESSAGE_READ, PEER)->read.seq != seq);
}

static void
receive_commit(uint64_t from, uint64_t term, uint64_t index)
{
	assert_true(receive((EngineMessage) {
		.kind = MESSAGE_COMMIT,
		.from = from,
		.term = term,
		.commit.index = index,
	}));
}

static void
test_requests_go_to_the_next_leader(void **state)
{
	EngineMessage result = {.kind = MESSAGE_READ_INDEX_RESULT,
							.from = OTHER,
							.term = 3,
							.read.index = 3};

	start_leader();
	read_begins(1);
	assert_true(submit(2));
	receive_entry(OTHER, 3, 2, 3, 3);
	assert_int_equal(update.role, ENGINE_FOLLOWER);
	assert_false(update.is_ready);
	assert_int_equal(update.nresponses, 0);
	result.read.seq = sent(MESSAGE_READ_INDEX, OTHER)->read.seq;

	/* nothing is forwarded while the two entries may still come back */
	assert_false(submit(1));
	assert_null(sent(MESSAGE_FORWARD, OTHER));
	persisted(written);
	receive_commit(OTHER, 3, 3);
	expect_committed(3, 3);
	assert_int_equal(sent(MESSAGE_FORWARD, OTHER)->forward.ncommands, 3);
	step((NodeEvent) {.kind = NODE_CONNECTED, .connected_to = PEER});
	assert_int_equal(update.nmessages, 0);

	assert_true(receive(result));
	assert_int_equal(update.nresponses, 0);
	applied(3);
	expect_response(0, 1, OUTCOME_READ);

	step((NodeEvent) {.kind = NODE_CONNECTED, .connected_to = OTHER});
	assert_int_equal(sent(MESSAGE_FORWARD, OTHER)->forward.first_seq, 1);
	now += TIMEOUT_MS;
	step((NodeEvent) {.kind = NODE_TIMER});
	expect_response(0, 100, OUTCOME_TIMEOUT);
	assert_int_equal(update.held.bytes, 0);
}

static void
test_little_is_forwarded_at_a_time(void **state)
{
	static uint8_t large[NODE_FORWARD_BYTES];
	RaftEntry *entry = raft_entry_create(bytes_make(large, sizeof(large)));

	start(3, NULL, 0);
	receive_entry(PEER, 2, 1, 2, 2);
	persisted(written);
	receive_commit(PEER, 2, 2);
	expect_committed(2, 2);
	step((NodeEvent) {
		.kind = NODE_SUBMIT, .submit.entries = &entry, .submit.n = 1});
	assert_non_null(sent(MESSAGE_FORWARD, PEER));
	now += 100;
	submit(2);
	assert_null(sent(MESSAGE_FORWARD, PEER));

	/* the large one expires, and makes room */
	now += TIMEOUT_MS - 100;
	receive_entry(PEER, 2, 2, 3, 2);
	assert_int_equal(sent(MESSAGE_FORWARD, PEER)->forward.oldest_seq, 2);
	assert_int_equal(sent(MESSAGE_FORWARD, PEER)->forward.ncommands, 2);
}

/* With five members a third leader can commit what the second has replaced. */
static void
test_replaced_proposal_is_committed_after_all(void **state)
{
	start_leader();
	assert_true(submit(1));
	receive_entry(OTHER, 3, 2, 3, 3);
	receive_entry(PEER, 4, 2, 3, 2);
	receive_entry(PEER, 4, 2, 4, 4);
	persisted(written);
	receive_commit(PEER, 4, 4);
	assert_true(update.committed->has_waiter);
	assert_int_equal(update.committed->waiter.request_id, 100);
	assert_null(sent(MESSAGE_FORWARD, PEER));
	expect_committed(3, 4);
}

/* PEER forwards two commands.  Returns how many the leader takes. */
static uint32_t
forward_two(uint64_t term, uint64_t oldest_seq, uint64_t first_seq)
{
	const Bytes commands[] = {BYTES_LITERAL("a"), BYTES_LITERAL("b")};

	assert_true(receive((EngineMessage) {
		.kind = MESSAGE_FORWARD,
		.term = term,
		.forward = {ORIGIN + 1, oldest_seq, first_seq, 2, commands},
	}));
	return update.nentries;
}

static void
test_leader_takes_seqs_once_and_in_order(void **state)
{
	start_leader();
	assert_int_equal(forward_two(1, 1, 1), 0);
	assert_int_equal(forward_two(2, 1, 2), 0);
	assert_int_equal(forward_two(2, 1, 1), 2);
	assert_int_equal(forward_two(2, 1, 1), 0);
	assert_int_equal(forward_two(2, 1, 2), 1);
	assert_true(bytes_equal(raft_entry_command(&update.entries[0]->log),
							BYTES_LITERAL("b")));
	/* the follower has given up the sequence numbers between */
	assert_int_equal(forward_two(2, 9, 9), 2);
	assert_int_equal(forward_two(2, 4, 4), 0);
}

static void
test_abandoned_proposal_is_not_sent_again(void **state)
{
	const EngineMessage *m;

	start_leader();
	assert_true(submit(3));
	abandoned_id = 101;
	receive_entry(OTHER, 3, 2, 3, 3);
	persisted(written);
	receive_commit(OTHER, 3, 3);
	expect_committed(3, 3);
	expect_response(0, 101, OUTCOME_DROPPED);
	assert_int_equal(sent(MESSAGE_FORWARD, OTHER)->forward.ncommands, 2);

	/*
	 * the leader needs each sequence number, so this one goes without its
	 * command
	 */
	abandoned_id = 100;
	step((NodeEvent) {.kind = NODE_CONNECTED, .connected_to = OTHER});
	m = sent(MESSAGE_FORWARD, OTHER);
	assert_int_equal(m->forward.commands[0].len, 0);
	assert_true(
		bytes_equal(m->forward.commands[1], BYTES_LITERAL("operation")));
	now += TIMEOUT_MS;
	step((NodeEvent) {.kind = NODE_TIMER});
	expect_response(0, 100, OUTCOME_TIMEOUT);
	assert_int_equal(update.held.bytes, 0);
}

/* Does the leader append this command of PEER, or of itself? */
static bool
is_appended(uint64_t from, const char *text)
{
	static uint64_t seq;
	Bytes command = bytes_from_cstr(text);

	if (from == OWN_ID)
	{
		RaftEntry *entry = raft_entry_create(command);

		step((NodeEvent) {.kind = NODE_SUBMIT, .submit = {&entry, 1}});
	}
	else
	{
		seq++;
		assert_true(receive((EngineMessage) {
			.kind = MESSAGE_FORWARD,
			.term = 2,
			.forward = {ORIGIN + 1, seq, seq, 1, &command},
		}));
	}
	assert_int_equal(update.nentries, 1);
	return raft_entry_command(&update.entries[0]->log).len > 0;
}

static void
test_leader_drops_overtaken_changes(void **state)
{
	start_leader();
	/* at the indexes 3 and 4: a member's own changes do not count */
	assert_true(is_appended(OWN_ID, "Fax2"));
	assert_true(is_appended(OWN_ID, "Fax2"));
	assert_false(is_appended(PEER, "Fax3"));
	assert_false(is_appended(PEER, "Fba3"));
	assert_true(is_appended(PEER, "Fbx2"));
	/* at 8; it does not hide the change at 4 from the next one */
	assert_true(is_appended(PEER, "Fax4"));
	assert_false(is_appended(PEER, "Fax3"));
	assert_true(is_appended(PEER, "Fax0"));
}

static void
test_members_take_turns_at_an_object(void **state)
{
	start_leader();
	assert_true(is_appended(OWN_ID, "Fax2"));
	assert_false(is_appended(PEER, "Fba2"));
	assert_false(is_appended(OWN_ID, "Fax3"));
	assert_true(is_appended(PEER, "Fba4"));
	/* now it is the leader's turn, but its client has gone */
	assert_false(is_appended(PEER, "Fax6"));
	now += 1000;
	assert_true(is_appended(PEER, "Fax7"));
}

static void
test_a_command_changes_several_objects(void **state)
{
	start_leader();
	assert_true(is_appended(OWN_ID, "Gab2"));
	assert_true(is_appended(PEER, "Fcx2"));
	assert_false(is_appended(PEER, "Fbx2"));
	assert_false(is_appended(OWN_ID, "Gac3"));
	/* each has reserved one of the objects, which must not block both */
	assert_true(is_appended(OWN_ID, "Gbc6"));
	assert_true(is_appended(PEER, "Gcb7"));
}

static void
test_requests_without_a_leader(void **state)
{
	RaftEntry *entry = raft_entry_create(BYTES_LITERAL("revoke"));

	start(3, NULL, 0);
	entry->has_waiter = entry->is_leader_only = true;
	step((NodeEvent) {.kind = NODE_SUBMIT, .submit = {&entry, 1}});
	expect_response(0, 0, OUTCOME_NOT_LEADER);
	assert_false(submit(1));
	read_begins(1);
	now += TIMEOUT_MS;
	step((NodeEvent) {.kind = NODE_TIMER});
	expect_response(0, 100, OUTCOME_NO_LEADER);
	expect_response(1, 1, OUTCOME_TIMEOUT);
}

/* Two of three are a majority, if they are in the same term. */
static void
test_read_of_a_follower(void **state)
{
	start_leader();
	assert_true(
		receive((EngineMessage) {.kind = MESSAGE_READ_INDEX, .term = 2}));
	assert_int_equal(sent(MESSAGE_READ_INDEX_RESULT, PEER)->read.index, 2);
	assert_true(
		receive((EngineMessage) {.kind = MESSAGE_READ_INDEX, .term = 3}));
	assert_null(sent(MESSAGE_READ_INDEX_RESULT, PEER));
	reply_to_round(sent(MESSAGE_READ, PEER)->read.seq);
	assert_int_equal(sent(MESSAGE_READ_INDEX_RESULT, PEER)->read.index, 2);
}

static void
test_append_is_cut(void **state)
{
	EngineMessage rest;
	EngineMessage piece;

	start_leader();
	assert_true(submit(5));
	rest = *sent(MESSAGE_APPEND, PEER);
	assert_true(node_cut_append(node, 3, &rest, &piece));
	assert_int_equal(piece.append.prev_index, 2);
	assert_int_equal(piece.append.nentries, 3);
	assert_int_equal(node_uncommitted(node, 3)->log.index, 3);
	assert_int_equal(rest.append.prev_index, 5);
	assert_int_equal(rest.append.prev_term, 2);
	assert_int_equal(rest.append.nentries, 2);

	/* another leader replaces what is left */
	receive_entry(OTHER, 3, 2, 3, 3);
	assert_false(node_cut_append(node, 3, &rest, &piece));
	assert_null(node_uncommitted(node, 4));
}

static void
test_state_takes_the_place_of_the_log(void **state)
{
	EngineMember members[3] = {
		{OWN_ID, MEMBER_VOTER, "m1"},
		{PEER, MEMBER_VOTER, "m2"},
		{OTHER, MEMBER_VOTER, "m3"},
	};
	EngineMessage m = {.kind = MESSAGE_SNAPSHOT, .term = 3};
	Buf configuration;
	uint64_t old_write;

	start(3, NULL, 0);
	receive_entry(PEER, 2, 1, 2, 2);
	old_write = written;
	buf_init(&configuration, NULL);
	engine_configuration_encode(members, 3, &configuration);
	m.snapshot.index = 20;
	m.snapshot.term = 3;
	m.snapshot.configuration_index = 1;
	m.snapshot.configuration = buf_bytes(&configuration);
	assert_true(receive(m));
	buf_free(&configuration);
	assert_non_null(update.install);
	assert_int_equal(update.install->index, 20);

	/* the log still reports what it was given before */
	persisted(old_write);
	assert_null(update.committed);
	receive_entry(PEER, 3, 3, 21, 3);
	assert_int_equal(update.nentries, 0);
	assert_null(update.committed);
}

/* ---- an unreachable leader ---- */

static void
report_unreachable(uint64_t id)
{
	step((NodeEvent) {.kind = NODE_UNREACHABLE, .unreachable = id});
}

/* Follows PEER in term 2, and has forwarded a proposal to it. */
static void
start_follower(void)
{
	start(3, NULL, 0);
	receive_entry(PEER, 2, 1, 2, 2);
	persisted(written);
	receive_commit(PEER, 2, 2);
	expect_committed(2, 2);
	submit(1);
	assert_non_null(sent(MESSAGE_FORWARD, PEER));
}

/* Returns how long the node has waited for its timer. */
static uint64_t
wait_for_timer(void)
{
	uint64_t waited_ms = node_deadline_ms(node) - now;

	now += waited_ms - 1;
	step((NodeEvent) {.kind = NODE_TIMER});
	return waited_ms;
}

static bool
grants_pre_vote(void)
{
	assert_true(receive((EngineMessage) {
		.kind = MESSAGE_VOTE,
		.from = OTHER,
		.term = 3,
		.vote = {.last_index = 2, .last_term = 2, .is_pre_vote = true},
	}));
	return sent(MESSAGE_VOTE_RESULT, OTHER)->vote_result.is_granted;
}

static void
test_unreachable_leader_is_replaced_early(void **state)
{
	start_follower();
	report_unreachable(OTHER);
	assert_int_equal(update.leader_id, PEER);
	assert_true(node_deadline_ms(node) - now > 900);
	assert_false(grants_pre_vote());

	report_unreachable(PEER);
	assert_int_equal(update.leader_id, 0);
	assert_true(grants_pre_vote());
	assert_true(wait_for_timer() < 10);
	assert_true(sent(MESSAGE_VOTE, OTHER)->vote.is_pre_vote);
	/* the other voter has a turn in between */
	assert_int_equal(wait_for_timer(), 102);
	assert_true(sent(MESSAGE_VOTE, OTHER)->vote.is_pre_vote);
	assert_int_equal(update.term, 2);

	/* a real election is not repeated early, because each one raises the term
	 */
	assert_true(receive((EngineMessage) {
		.kind = MESSAGE_VOTE_RESULT,
		.from = OTHER,
		.term = 3,
		.vote_result = {.is_granted = true, .is_pre_vote = true},
	}));
	assert_int_equal(update.term, 3);
	assert_true(node_deadline_ms(node) - now >= 1000);
}

static void
test_early_pre_votes_end(void **state)
{
	uint32_t nturns = 0;

	start_follower();
	report_unreachable(PEER);
	for (; wait_for_timer() < 1000; nturns++)
		report_unreachable(PEER);
	assert_int_equal(nturns, 10);
	assert_int_equal(update.term, 2);
}

static void
test_false_report_changes_no_term(void **state)
{
	start_follower();
	report_unreachable(PEER);
	wait_for_timer();
	assert_int_equal(update.role, ENGINE_CANDIDATE);
	receive_entry(PEER, 2, 2, 3, 2);
	assert_int_equal(update.leader_id, PEER);
	assert_int_equal(update.term, 2);
	/* the proposal may have been lost with the stream */
	assert_non_null(sent(MESSAGE_FORWARD, PEER));
	assert_true(node_deadline_ms(node) - now >= 1000);
	assert_false(grants_pre_vote());
}

int
main(void)
{
#define NODE_TEST(f) cmocka_unit_test_teardown(f, tear_down)
	const struct CMUnitTest tests[] = {
		NODE_TEST(test_sole_voter),
		NODE_TEST(test_entries_go_from_log_to_apply),
		NODE_TEST(test_start_applies_the_log_again),
		NODE_TEST(test_log_is_trimmed),
		NODE_TEST(test_replaced_entry_that_comes_back),
		NODE_TEST(test_one_round_for_all_reads_that_wait),
		NODE_TEST(test_lost_round_begins_again),
		NODE_TEST(test_requests_go_to_the_next_leader),
		NODE_TEST(test_little_is_forwarded_at_a_time),
		NODE_TEST(test_replaced_proposal_is_committed_after_all),
		NODE_TEST(test_leader_takes_seqs_once_and_in_order),
		NODE_TEST(test_abandoned_proposal_is_not_sent_again),
		NODE_TEST(test_leader_drops_overtaken_changes),
		NODE_TEST(test_members_take_turns_at_an_object),
		NODE_TEST(test_a_command_changes_several_objects),
		NODE_TEST(test_requests_without_a_leader),
		NODE_TEST(test_read_of_a_follower),
		NODE_TEST(test_append_is_cut),
		NODE_TEST(test_state_takes_the_place_of_the_log),
		NODE_TEST(test_unreachable_leader_is_replaced_early),
		NODE_TEST(test_early_pre_votes_end),
		NODE_TEST(test_false_report_changes_no_term),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
