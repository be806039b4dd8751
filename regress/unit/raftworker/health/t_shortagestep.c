/*
 * t_shortagestep.c
 *    Simulates clusters of step functions under generated faults.
 *
 * A case has three phases.  First anything may happen.  Then the faults stop
 * but the shortages remain, and each short member must become protected.
 * Finally the shortages end, and so must all their effects.  The safety rules
 * are checked after every step.  Raft is reduced to a leader, a quorum, and the
 * bytes that each member has missed.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "raftworker/health/shortagestep.h"

#define MIB ((uint64_t) 1024 * 1024)
#define CASES 3000
#define MAX_NODES 6
#define TICK_MS 250
#define ELECTION_TIMEOUT_MS 500
#define FAULT_TICKS 200
#define CALM_TICKS 80

/* each volume is short below 56 MiB, and has plenty from 120 MiB on */
#define RECOVERY_BYTES (40 * MIB)
#define MARGIN_BYTES (16 * MIB)
#define PLENTY_BYTES (64 * MIB)
#define NEEDED_BYTES (RECOVERY_BYTES + MARGIN_BYTES)
/* the leader's log reaches back so far */
#define LOG_BYTES (30 * MIB)

#define CHECK(condition) \
	do \
	{ \
		if (!(condition)) \
			fail_msg("seed %u at %" PRId64 " ms: %s", seed, sim.now_ms, \
					 #condition); \
	} while (0)
#define FOREACH_NODE(n) \
	for (Node *n = sim.nodes; n < sim.nodes + sim.nnodes; n++)

typedef enum Alarm
{
	OFF,
	AUTOMATIC,
	MANUAL
} Alarm;

/* what a member loses at a restart; the arrays are indexed by id */
typedef struct Process
{
	ShortageState state;
	ShortageInput in;
	ShortageOutput out;
	SpaceReport in_flight[MAX_NODES + 1];
	SpaceReport reports[MAX_NODES + 1];
	bool is_connected[MAX_NODES + 1];
	bool is_fetching;
	bool has_failed_in_shortage; /* a defragmentation */
} Process;

typedef struct Node
{
	uint64_t id;
	bool is_voter;
	bool is_up;
	bool is_removed;
	uint64_t available_bytes;
	uint64_t reclaimable_bytes;
	uint64_t data_bytes;
	uint64_t memory_capacity;
	uint64_t missed_bytes;
	Alarm applied[MAX_NODES + 1];
	Process p;
} Node;

static struct
{
	int64_t now_ms;
	bool has_faults;
	uint32_t nnodes;
	Node nodes[MAX_NODES];
	Node *leader;
	Alarm alarms[MAX_NODES + 1]; /* committed */
	AlarmChange proposals[4];	 /* under way, in no order */
} sim;

static unsigned seed;

/* how often the cases have reached the rarer states */
static struct
{
	int alarms_of_removed;
	int alarms_of_dead;
	int refusals;
	int fetches;
	int failed_defragmentations;
	int handovers;
} seen;

/* A random number below n. */
static uint32_t
pick(size_t n)
{
	return (uint32_t) ((size_t) random() % n);
}

/* True once in n times, but only in the first phase. */
static bool
fault(uint32_t n)
{
	return sim.has_faults && pick(n) == 0;
}

/* Does a leader send raft's messages to this member, or does it lead? */
static bool
is_replicated_to(const Node *n)
{
	return sim.leader != NULL && n->is_up &&
		   (n == sim.leader ||
			!shortagestep_is_named(&sim.leader->p.out.report, n->id));
}

/* Is the member running? */
static bool
is_up(const Node *n)
{
	return n->is_up;
}

/* Would the member acknowledge a new entry? */
static bool
is_current(const Node *n)
{
	return is_replicated_to(n) && n->missed_bytes == 0 && !n->p.is_fetching;
}

/* Does the predicate hold for a majority of the voters? */
static bool
has_quorum(bool (*predicate)(const Node *))
{
	int balance = 0;

	FOREACH_NODE(n)
	{
		if (n->is_voter && !n->is_removed)
			balance += predicate(n) ? 1 : -1;
	}
	return balance > 0;
}

/* End the member's process, and start a new one if `restarts`. */
static void
crash(Node *n, bool restarts)
{
	memset(&n->p, 0, sizeof(n->p));
	n->is_up = restarts && !n->is_removed;
	if (sim.leader == n)
		sim.leader = NULL;
	FOREACH_NODE(other)
	{
		other->p.is_connected[n->id] = false;
		other->p.in_flight[n->id] = (SpaceReport) {0};
	}
}

/* Bring the member's input up to date, as shortage.c does. */
static const ShortageInput *
gather(Node *n, uint64_t sender)
{
	ShortageInput *in = &n->p.in;

	in->now_ms = sim.now_ms;
	in->election_timeout_ms = ELECTION_TIMEOUT_MS;
	in->own_id = n->id;
	in->space = (DiskSpace) {
		.available_bytes = n->available_bytes,
		.tables_available_bytes = n->available_bytes,
		.recovery_bytes = RECOVERY_BYTES,
		.margin_bytes = MARGIN_BYTES,
		.plenty_bytes = PLENTY_BYTES,
		.has_tables = true,
	};
	in->files_bytes = n->data_bytes + n->reclaimable_bytes;
	in->reclaimable_bytes = n->reclaimable_bytes;
	in->data_bytes = n->data_bytes;
	in->data_limit_bytes = in->memory_capacity = n->memory_capacity;
	in->sender = sender != 0 ? &n->p.reports[sender] : NULL;
	in->nmembers = in->nautomatic = 0;
	in->has_alarm = false;
	FOREACH_NODE(m)
	{
		in->has_alarm |= n->applied[m->id] != OFF;
		if (n->applied[m->id] == AUTOMATIC)
			in->automatic[in->nautomatic++] = m->id;
		if (!m->is_removed)
			in->members[in->nmembers++] = (ShortageMember) {
				.id = m->id,
				.report = &n->p.reports[m->id],
				.is_connected = m == n || n->p.is_connected[m->id],
				.is_voter = m->is_voter,
				.has_alarm = n->applied[m->id] != OFF,
			};
	}
	return in;
}

/* The rules for a leader's step, judged by the reports that it has. */
static void
check_leader(const Node *n)
{
	const ShortageOutput *out = &n->p.out;
	bool has_spared_voter = false;
	int balance = 0;

	for (uint32_t i = 0; i < n->p.in.nmembers; i++)
	{
		const ShortageMember *m = &n->p.in.members[i];
		const MemberResources *r =
			m->id == n->id ? &out->report.resources : &m->report->resources;
		const bool is_named = shortagestep_is_named(&out->report, m->id);
		const bool is_at_risk = r->disk == DISK_SHORT && m->is_connected &&
								(!is_named || m->id == n->id);

		has_spared_voter |= is_named && m->is_voter && !r->is_exhausted;
		if (m->is_voter)
			balance += m->is_connected && !is_named ? 1 : -1;
		if (out->alarm.member_id == m->id)
			CHECK(out->alarm.is_on == is_at_risk && m->is_voter);
		else if (out->alarm.member_id != 0 && !out->alarm.is_on)
			CHECK(!is_at_risk || m->has_alarm);
	}
	CHECK(!has_spared_voter || balance > 0);
	if (out->alarm.member_id != 0)
		CHECK(n->applied[out->alarm.member_id] ==
			  (out->alarm.is_on ? OFF : AUTOMATIC));
}

/* The rules for any step.  `before` is the level that the member had reported.
 */
static void
check_step(const Node *n, DiskLevel before)
{
	const Process *p = &n->p;
	const Shortage *s = &p->out.shortage;
	const bool is_short = p->out.report.resources.disk == DISK_SHORT;

	CHECK(is_short || n->available_bytes >= NEEDED_BYTES);
	CHECK(!shortagestep_is_urgent(&p->state, &p->in.space));
	CHECK(p->out.must_shrink_log == (is_short && before != DISK_SHORT));
	CHECK(s->lacks_disk || s->lacks_memory ||
		  !(s->is_aside || s->must_hand_over));
	if (p->is_fetching ||
		(p->is_connected[p->in.leader_id] &&
		 shortagestep_is_named(&p->reports[p->in.leader_id], n->id)))
		CHECK(s->is_aside);
	if (p->out.must_defragment)
		CHECK(is_short && !p->in.is_defragmenting &&
			  !p->has_failed_in_shortage);
	if (p->out.fetch_from != 0)
		CHECK(s->is_aside && !p->is_fetching &&
			  2 * p->reports[p->out.fetch_from].resources.data_bytes <=
				  n->available_bytes);
	if (p->in.leader_id == n->id)
		check_leader(n);
	else
		CHECK(p->out.report.naside == 0 && p->out.alarm.member_id == 0 &&
			  !s->must_hand_over);
}

/* Take a step, and obey it. */
static void
step(Node *n)
{
	Process *p = &n->p;
	const DiskLevel before = p->out.report.resources.disk;

	shortagestep_run(&p->state, gather(n, p->state.offered_by), &p->out);
	check_step(n, before);
	p->has_failed_in_shortage &= p->out.report.resources.disk == DISK_SHORT;
	p->in.is_defragmenting |= p->out.must_defragment;
	p->is_fetching |= p->out.fetch_from != 0;
	if (p->out.alarm.member_id != 0 && !fault(4))
		sim.proposals[pick(lengthof(sim.proposals))] = p->out.alarm;
	if (p->out.shortage.is_aside)
	{
		p->in.is_ready = false;
		p->in.is_set_aside = true;
	}
	else if (is_current(n) && has_quorum(is_current) && !fault(2))
	{
		memcpy(n->applied, sim.alarms, sizeof(sim.alarms));
		p->in.is_ready = true;
		p->in.is_set_aside = false;
	}
}

/* Deliver the reports that are under way.  A delay loses those in between. */
static void
receive_reports(Node *n)
{
	FOREACH_NODE(from)
	{
		if (from == n || !from->is_up || fault(2))
			continue;
		n->p.reports[from->id] = n->p.in_flight[from->id];
		n->p.in_flight[from->id] = from->p.out.report;
		n->p.is_connected[from->id] = !fault(30);
	}
}

/* Offer a follower all that it has missed, in one burst. */
static void
catch_up(Node *n)
{
	const ShortageInput *in = gather(n, sim.leader->id);
	const bool is_snapshot = n->missed_bytes > LOG_BYTES;
	const EngineMessage m = {.kind = is_snapshot ? MESSAGE_SNAPSHOT :
												   MESSAGE_APPEND,
							 .from = sim.leader->id,
							 .append.nentries = 1};
	const uint64_t missed_bytes = n->missed_bytes;

	while (n->missed_bytes > 0 && shortagestep_admit(&n->p.state, in, &m, MIB))
		n->missed_bytes -= is_snapshot ? n->missed_bytes : MIB;
	seen.refusals += n->missed_bytes > 0;
	if (n->missed_bytes == missed_bytes)
		return;
	CHECK(!n->p.is_fetching);
	if (is_snapshot)
		CHECK(in->sender->resources.data_bytes <= n->available_bytes);
	else if (!in->is_ready && n->available_bytes < NEEDED_BYTES)
		CHECK(missed_bytes - n->missed_bytes <= n->available_bytes / 6);
	if (n->missed_bytes == 0)
		n->data_bytes = sim.leader->data_bytes;
}

/* End the member's defragmentation or fetch, either of which may fail. */
static void
finish_work(Node *n)
{
	const bool fails = fault(2);

	if (!fails && (n->p.in.is_defragmenting || n->p.is_fetching))
	{
		n->available_bytes += n->reclaimable_bytes;
		n->reclaimable_bytes = 0;
	}
	if (n->p.in.is_defragmenting)
	{
		n->p.in.is_defragmenting = false;
		n->p.in.has_defragment_failed = fails;
		n->p.has_failed_in_shortage = fails && n->p.state.has_defragmented &&
									  n->p.state.level == DISK_SHORT;
		seen.failed_defragmentations += fails;
	}
	if (!n->p.is_fetching)
		return;
	if (!fails && sim.leader != NULL)
	{
		n->available_bytes += size_less(n->data_bytes, sim.leader->data_bytes);
		n->data_bytes = sim.leader->data_bytes;
		n->missed_bytes = 0;
	}
	seen.fetches++;
	crash(n, true);
}

/* Depose a leader that has no quorum or hands over, and try to elect one. */
static void
elect(void)
{
	const uint32_t first = pick(sim.nnodes);

	if (sim.leader != NULL && sim.leader->p.out.shortage.must_hand_over &&
		!fault(2))
	{
		sim.leader = NULL;
		seen.handovers++;
	}
	if (fault(40) || (!has_quorum(is_replicated_to) && pick(4) == 0))
		sim.leader = NULL;
	for (uint32_t i = 0; i < sim.nnodes && sim.leader == NULL; i++)
	{
		Node *n = &sim.nodes[(first + i) % sim.nnodes];

		if (n->is_voter && n->is_up && n->missed_bytes == 0 &&
			!n->p.is_fetching && has_quorum(is_up) && !fault(2))
			sim.leader = n;
	}
}

/* Commit proposals, by the rules of apply_alarm(). */
static void
commit(void)
{
	for (AlarmChange *c = sim.proposals;
		 c < sim.proposals + lengthof(sim.proposals); c++)
	{
		if (c->member_id == 0 || fault(2) || !has_quorum(is_current))
			continue;
		if (sim.alarms[c->member_id] != MANUAL)
			sim.alarms[c->member_id] = c->is_on ? AUTOMATIC : OFF;
		c->member_id = 0;
	}
}

/* Let clients change the size of the data. */
static void
write_data(void)
{
	static const uint64_t sizes[] = {1, 10, 60, 150};
	const uint64_t data_bytes = sizes[pick(lengthof(sizes))] * MIB;

	FOREACH_NODE(n)
	{
		if (is_current(n))
			n->data_bytes = data_bytes;
		else
			n->missed_bytes += (1 + pick(25)) * MIB;
	}
}

/* What other programs, clients and the operator may do to a member. */
static void
disturb(Node *n)
{
	static const uint64_t sizes[] = {30,  40,  55,	58,	 65,
									 100, 122, 500, 500, 500};

	if (fault(8))
		n->available_bytes = sizes[pick(lengthof(sizes))] * MIB;
	if (fault(20))
		n->reclaimable_bytes = pick(60) * MIB;
	if (fault(n->is_up ? 20 : 4))
		crash(n, pick(2));
	if (sim.has_faults)
		n->p.in.is_stalled = fault(30);
	if (!has_quorum(is_current))
		return;
	if (fault(10))
		write_data();
	if (fault(30))
		sim.alarms[n->id] = fault(4) ? MANUAL : OFF;
	if (n != sim.leader && fault(100))
	{
		n->is_removed = true;
		crash(n, false);
		seen.alarms_of_removed += sim.alarms[n->id] == AUTOMATIC;
	}
}

/* Let time pass. */
static void
run(uint32_t nticks)
{
	while (nticks-- > 0)
	{
		sim.now_ms += TICK_MS;
		disturb(&sim.nodes[pick(sim.nnodes)]);
		elect();
		commit();
		FOREACH_NODE(n)
		{
			if (!n->is_up)
				continue;
			if (pick(4) == 0 && !n->p.in.is_stalled)
				finish_work(n);
			receive_reports(n);
			/* for a while, a member may believe in an earlier leader */
			if (!fault(2))
				n->p.in.leader_id = is_replicated_to(n) ? sim.leader->id : 0;
			step(n);
			if (n->missed_bytes > 0 && is_replicated_to(n))
				catch_up(n);
		}
	}
}

/* Create a healthy cluster of 1, 3 or 5 voters, and perhaps a learner. */
static void
create_cluster(void)
{
	const uint32_t nvoters = 1 + 2 * pick(3);

	memset(&sim, 0, sizeof(sim));
	sim.nnodes = nvoters + pick(2);
	for (uint32_t i = 0; i < sim.nnodes; i++)
		sim.nodes[i] = (Node) {
			.id = i + 1,
			.is_voter = i < nvoters,
			.is_up = true,
			.available_bytes = 500 * MIB,
			.data_bytes = MIB,
			.memory_capacity = (pick(5) == 0 ? 100 : 1000) * MIB,
		};
}

/* Stop the faults.  Members that the cluster does not need may remain dead. */
static void
end_faults(void)
{
	const bool restarts = sim.leader == NULL || !has_quorum(is_up);

	sim.has_faults = false;
	FOREACH_NODE(n)
	{
		n->p.in.is_stalled = false;
		n->is_up |= restarts && !n->is_removed;
		seen.alarms_of_dead += !n->is_up && sim.alarms[n->id] == AUTOMATIC;
	}
}

/* If writes can commit, exactly the short members that get them have an alarm.
 */
static void
check_protected(void)
{
	if (!has_quorum(is_current))
		return;
	FOREACH_NODE(n)
	{
		const bool is_short = n->p.out.report.resources.disk == DISK_SHORT;

		CHECK(!n->is_up || n->p.out.shortage.is_aside == !is_replicated_to(n));
		CHECK(sim.alarms[n->id] !=
			  (is_short && is_replicated_to(n) ? OFF : AUTOMATIC));
	}
}

/* Give every member enough room, but often less than plenty. */
static void
end_shortages(void)
{
	FOREACH_NODE(n)
	{
		n->available_bytes = pick(2) ? NEEDED_BYTES + MARGIN_BYTES : 500 * MIB;
		n->data_bytes = MIB;
		if (pick(6) == 0)
			crash(n, n->is_up);
	}
}

/* No automatic state or alarm is left. */
static void
check_recovered(void)
{
	FOREACH_NODE(n)
	{
		const Shortage *s = &n->p.out.shortage;

		CHECK(sim.alarms[n->id] != AUTOMATIC);
		CHECK(!s->lacks_disk && !s->lacks_memory && !s->is_aside &&
			  !s->must_hand_over);
		CHECK(!n->p.out.report.resources.is_exhausted &&
			  !n->p.in.is_defragmenting);
		CHECK(!n->is_up || (n->p.in.is_ready && is_current(n)));
	}
}

/* Half of the cases skip the second phase, and recover from any state. */
static void
test_generated(void **state)
{
	for (seed = 1; seed <= CASES; seed++)
	{
		srandom(seed);
		create_cluster();
		sim.has_faults = true;
		run(pick(FAULT_TICKS));
		end_faults();
		if (seed % 2)
		{
			run(CALM_TICKS);
			check_protected();
		}
		end_shortages();
		run(CALM_TICKS);
		check_recovered();
	}
	CHECK(seen.alarms_of_removed > 10 && seen.alarms_of_dead > 10);
	CHECK(seen.refusals > 10 && seen.fetches > 10);
	CHECK(seen.failed_defragmentations > 10 && seen.handovers > 10);
}

/* Members that are all short keep their alarms while one of them restarts. */
static void
test_restart_keeps_alarm(void **state)
{
	for (seed = 1; seed <= 30; seed++)
	{
		srandom(seed);
		create_cluster();
		FOREACH_NODE(n)
		{
			n->available_bytes = RECOVERY_BYTES;
		}
		run(CALM_TICKS);
		crash(&sim.nodes[0], false);
		run(4 * ELECTION_TIMEOUT_MS / TICK_MS);
		CHECK(sim.alarms[1] == AUTOMATIC);
	}
}

/* A defragmentation that hangs does not keep the others from taking writes. */
static void
test_hanging_defragmentation(void **state)
{
	for (seed = 1; seed <= 30; seed++)
	{
		Node *sick = &sim.nodes[0];

		srandom(seed);
		create_cluster();
		sick->available_bytes = sick->reclaimable_bytes = RECOVERY_BYTES;
		sick->p.in.is_defragmenting = sick->p.in.is_stalled = true;
		sim.nodes[1].available_bytes = sim.nodes[2].available_bytes =
			NEEDED_BYTES;
		run(CALM_TICKS);
		CHECK(sim.alarms[sick->id] == AUTOMATIC);
		sim.nodes[1].available_bytes = sim.nodes[2].available_bytes = 500 * MIB;
		run(CALM_TICKS);
		CHECK(sim.nnodes < 3 ||
			  (sim.alarms[sick->id] == OFF && sick->p.out.shortage.is_aside));
		CHECK(!sick->p.is_fetching);
	}
}

/* Create a single server that leads and has caught up, and return it. */
static Node *
create_single_server(void)
{
	do
		create_cluster();
	while (sim.nnodes > 1);
	run(CALM_TICKS);
	CHECK(sim.leader == sim.nodes && sim.leader->p.in.is_ready);
	return sim.leader;
}

/* A shortage lasts for two seconds, even if the room is back at once. */
static void
test_brief_shortage(void **state)
{
	Node *n = create_single_server();

	n->available_bytes = RECOVERY_BYTES;
	step(n);
	CHECK(n->p.out.shortage.lacks_disk);
	n->available_bytes = 500 * MIB;
	sim.now_ms += 1999;
	step(n);
	CHECK(n->p.out.shortage.lacks_disk);
	sim.now_ms++;
	step(n);
	CHECK(!n->p.out.shortage.lacks_disk);
}

/* A leader that is replaying its log sees old alarms, so it changes none. */
static void
test_replaying_leader(void **state)
{
	for (int is_short = 0; is_short <= 1; is_short++)
	{
		Node *n = create_single_server();

		n->available_bytes = is_short ? RECOVERY_BYTES : 500 * MIB;
		n->applied[n->id] = is_short ? OFF : AUTOMATIC;
		n->p.in.is_ready = false;
		shortagestep_run(&n->p.state, gather(n, 0), &n->p.out);
		CHECK(n->p.out.alarm.member_id == 0);
		n->p.in.is_ready = true;
		shortagestep_run(&n->p.state, gather(n, 0), &n->p.out);
		CHECK(n->p.out.alarm.member_id == n->id &&
			  n->p.out.alarm.is_on == is_short);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_generated),
		cmocka_unit_test(test_restart_keeps_alarm),
		cmocka_unit_test(test_hanging_defragmentation),
		cmocka_unit_test(test_brief_shortage),
		cmocka_unit_test(test_replaying_leader),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
