/*
 * workload.c
 *    Random servers with random clients, and the named scenarios.
 */
#include "server.h"

/* this layer and below */
#include "sim.h"

/* one of the arguments, at random */
#define PICK(...) \
	((const int64_t[]) {__VA_ARGS__})[sim_random( \
		sizeof((const int64_t[]) {__VA_ARGS__}) / sizeof(int64_t))]

/*
 * what budget_divide() leaves for the store and the backends, by memory_limit
 */
#define POOL_128 (53 * MIB)
#define POOL_256 (165 * MIB)
#define POOL_384 (276 * MIB)
#define POOL_1024 (811 * MIB)
#define POOL_1536 (1250 * MIB)
#define DEFAULT_HEADROOM (15 * MIB / 2)
#define DEFAULT_OVERDRAFT (8 * MIB)

/* users and addresses in the scenarios */
enum
{
	APP = SHARED_ADDRESS + 1,
	API,
	ATTACKER,
	ACCOMPLICE,
	ADMIN,
	KUBELET,
	NAT
};

/* clang-format off */
/* An administrator and a health probe, which connect again and again. */
#define ROOT(ms) \
	{1, .address = ADMIN, .user = ADMIN, .login = LOGIN_PASSWORD, \
	 .start_ms = 4000, .hold_ms = 100, .pause_ms = 500, .reconnects = true, \
	 .is_root = true, .max_latency_ms = (ms)}
#define PROBE(ms) \
	{1, .address = KUBELET, .start_ms = 4000, .pause_ms = 500, \
	 .reconnects = true, .max_latency_ms = (ms)}
#define BYSTANDERS ROOT(3500), PROBE(2500)
/* a client that repeats a large read, and one that sends a single upload */
#define READER(mib, ms) \
	{1, .address = API, .user = API, .work = WORK_POLLING, \
	 .bytes = (mib) * MIB, .start_ms = 4000, .hold_ms = 500, .pause_ms = 500, \
	 .max_latency_ms = (ms)}
#define UPLOAD(size, steps, ...) \
	{1, .address = APP, .user = APP, .bytes = (size), .nsteps = (steps), \
	 .pause_ms = FOREVER_MS, .max_latency_ms = 8000, __VA_ARGS__}
/* clients that keep their connection and their memory */
#define IDLE(n, ...) {(n), .hold_ms = FOREVER_MS, __VA_ARGS__}
#define HOSTILE(n, ...) IDLE(n, .is_hostile = true, __VA_ARGS__)
#define HOARDERS(n, size, ...) \
	HOSTILE(n, .address = ATTACKER, .user = ATTACKER, .bytes = (size), \
			__VA_ARGS__)
#define NEIGHBOURS(ms) \
	IDLE(20, .address = NAT, .user = APP, .login = LOGIN_PASSWORD, \
		 .start_ms = 4000, .max_latency_ms = (ms))

static const Workload scenarios[] = {
	{"330 idle connections without a credential do not starve a large read",
	 10000, POOL_256, .groups = {
		HOSTILE(330, .address = ATTACKER), READER(40, 3500), BYSTANDERS}},
	{"330 password guessers do not starve a large read",
	 12000, POOL_256, .groups = {
		HOSTILE(330, .address = ATTACKER, .login = LOGIN_PASSWORD),
		READER(40, 3500), BYSTANDERS}},
	{"many small claims take no more than half of the memory from watches",
	 12000, POOL_256, .groups = {
		IDLE(96, .address = APP, .user = APP, .min_connected = 65),
		HOARDERS(55, MIB * 9 / 10, .start_ms = 3000)}},
	{"unread responses on a full server do not starve a large read",
	 12000, POOL_384, 200 * MIB, .groups = {
		HOARDERS(8, 12 * MIB), READER(20, 3500), BYSTANDERS}},
	{"a third user gets its connections when two users have all slots",
	 12000, POOL_384, 200 * MIB, .groups = {
		HOARDERS(60, 0), HOSTILE(60, .address = ATTACKER, .user = ACCOMPLICE),
		IDLE(15, .address = APP, .user = APP, .start_ms = 3000,
			 .max_latency_ms = 3500),
		BYSTANDERS}},
	{"one user's reads use nearly all memory, and nobody is closed",
	 12000, POOL_384, .groups = {
		{12, .address = API, .user = API, .work = WORK_POLLING,
		 .bytes = 59 * MIB, .hold_ms = 400, .pause_ms = 1000,
		 .max_latency_ms = 3000},
		IDLE(5, .address = EACH, .user = EACH, .max_latency_ms = 500),
		BYSTANDERS}},
	{"one read of 250 MiB is served at once",
	 8000, POOL_384, .groups = {
		READER(250, 500),
		IDLE(5, .address = EACH, .user = EACH, .max_latency_ms = 500),
		BYSTANDERS}},
	{"24 uploads that grow in steps take turns on a small server",
	 12000, POOL_128, .groups = {
		{24, .address = APP, .user = APP, .bytes = 7 * MIB, .nsteps = 5,
		 .hold_ms = 100, .pause_ms = FOREVER_MS, .max_latency_ms = 8000}}},
	{"uploads finish although the store grows into the headroom",
	 12000, POOL_128, DEFAULT_OVERDRAFT, STORE_GROWING, .groups = {
		{5, .address = APP, .user = APP, .bytes = MIB * 73 / 10,
		 .hold_ms = 1800, .pause_ms = FOREVER_MS, .max_latency_ms = 4000}}},
	{"two uploads finish after a slow request has returned the headroom",
	 15000, POOL_128, .groups = {
		IDLE(26, .address = APP, .user = APP, .bytes = MIB / 32),
		UPLOAD(3 * MIB, 1, .start_ms = 1000, .hold_ms = 7000),
		UPLOAD(DEFAULT_HEADROOM, 2, .start_ms = 1400),
		UPLOAD(DEFAULT_HEADROOM, 15, .start_ms = 1800)}},
	{"uploads that outgrow the headroom do not block a later one",
	 15000, POOL_128, .groups = {
		{8, .address = APP, .user = APP, .bytes = 24 * MIB, .nsteps = 6,
		 .hold_ms = 100, .pause_ms = FOREVER_MS},
		UPLOAD(DEFAULT_HEADROOM, 1, .start_ms = 1000)}},
	{"an upload that has become fair is not closed as part of a deadlock",
	 8000, POOL_256, .groups = {
		HOARDERS(73, 0),
		{1, .address = API, .user = API, .bytes = 20 * MIB, .hold_ms = 3000,
		 .pause_ms = FOREVER_MS, .reconnects = true},
		UPLOAD(64 * MIB, 2, .start_ms = 2000)}},
	{"connections that have only logged in give way to the same user's watches",
	 8000, POOL_128, .groups = {
		IDLE(25, .address = APP, .user = APP, .only_logs_in = true),
		IDLE(25, .address = APP, .user = APP, .start_ms = 2000,
			 .max_latency_ms = 2000)}},
	{"without authentication, one address does not starve the others",
	 12000, POOL_384, 200 * MIB, .groups = {
		HOARDERS(200, 2 * MIB),
		{10, .address = EACH, .user = EACH, .bytes = 2 * MIB, .start_ms = 3000,
		 .hold_ms = 200, .pause_ms = 500, .max_latency_ms = 6000},
		PROBE(2500)}},
	{"only the largest user is closed when the store grows",
	 15000, POOL_384, 200 * MIB, STORE_GROWING, .groups = {
		IDLE(300, .address = API, .user = API),
		IDLE(20, .address = APP, .user = APP, .max_latency_ms = 500),
		BYSTANDERS}},
	{"1000 password clients from one address all log in at the first attempt",
	 28000, POOL_1536, .groups = {
		IDLE(1000, .address = NAT, .user = APP, .login = LOGIN_PASSWORD,
			 .max_latency_ms = 27000),
		BYSTANDERS}},
	{"1000 password clients from their own addresses all log in",
	 28000, POOL_1536, .groups = {
		IDLE(1000, .address = EACH, .user = APP, .login = LOGIN_PASSWORD,
			 .max_latency_ms = 27000)}},
	{"1000 password clients fill a server that is too small for them",
	 15000, POOL_384, .groups = {
		IDLE(1000, .address = NAT, .user = APP, .login = LOGIN_PASSWORD,
			 .min_connected = 204),
		BYSTANDERS}},
	{"600 idle channels stay open and do not delay a login from their address",
	 8000, POOL_1024, .groups = {
		IDLE(600, .address = NAT, .max_latency_ms = 1000), NEIGHBOURS(1000)}},
	{"lying and stuck backends delay a large read by two kills at most",
	 20000, POOL_256, .groups = {
		HOARDERS(3, 0, .work = WORK_LYING, .is_stuck = true),
		HOARDERS(20, 9 * MIB, .is_stuck = true),
		READER(40, 8500), ROOT(6000), PROBE(6000)}},
	{"clients log in behind 330 idle connections from their own address",
	 10000, POOL_256, .groups = {
		HOSTILE(330, .address = NAT), NEIGHBOURS(3000)}},
	{"clients log in behind 800 idle connections from their own address",
	 12000, POOL_256, .groups = {
		HOSTILE(800, .address = NAT), NEIGHBOURS(7500), BYSTANDERS}},
	{"clients log in behind 330 idle connections on a full server",
	 12000, POOL_384, 200 * MIB, .groups = {
		HOSTILE(330, .address = NAT), NEIGHBOURS(6000), BYSTANDERS}},
	{"a queue that overflows from one address admits other addresses",
	 8000, POOL_256, .queue_size = 200, .groups = {
		HOSTILE(500, .address = NAT), BYSTANDERS}},
	{"an address with idle channels gets handshakes beside a flood of new ones",
	 10000, POOL_256, .max_handshakes = 2, .groups = {
		IDLE(10, .address = NAT),
		{30, .address = ATTACKER, .start_ms = 2000, .reconnects = true,
		 .is_hostile = true},
		NEIGHBOURS(4000)}},
	{"a login that cannot get work memory does not keep others from getting it",
	 10000, POOL_1024, .groups = {
		HOSTILE(16, .address = EACH, .bytes = DEFAULT_HEADROOM),
		HOSTILE(50, .address = ATTACKER),
		HOSTILE(1, .address = ATTACKER, .bytes = DEFAULT_HEADROOM,
				.start_ms = 3000),
		IDLE(1, .address = KUBELET, .bytes = MIB / 4, .start_ms = 6000,
			 .max_latency_ms = 1500)}},
	{"80 clients of one user wait only once for memory that another user holds",
	 12000, POOL_384, .groups = {
		HOARDERS(100, 2 * MIB),
		IDLE(80, .address = APP, .user = APP, .start_ms = 4000,
			 .max_latency_ms = 5500)}},
	{"80 users wait only once for memory that another user holds",
	 12000, POOL_384, .groups = {
		HOARDERS(100, 2 * MIB),
		IDLE(80, .address = EACH, .user = EACH, .start_ms = 4000,
			 .max_latency_ms = 5500)}},
};
/* clang-format on */

static void generate_group(const Workload *workload, bool is_cooperative,
						   ClientGroup *group);
static void generate_overdraft(Workload *workload, bool is_cooperative);

/*
 * Most servers are small, so that a few clients overload them.  In a third of
 * the workloads, all requests end, and the store stays within the overdraft.
 */
void
workload_generate(Workload *workload)
{
	const bool is_cooperative = sim_random(3) == 0;
	const int ngroups = 1 + (int) sim_random(6);
	int64_t least_bytes;

	*workload = (Workload) {.duration_ms = 20000};
	workload->headroom_bytes = PICK(4 * MIB, DEFAULT_HEADROOM);
	least_bytes = 2 * workload->headroom_bytes + 12 * CONN_BYTES;
	workload->pool_bytes =
		PICK(least_bytes + 16 * MIB, POOL_128, POOL_128, POOL_256, POOL_1024);
	workload->store_bytes =
		(workload->pool_bytes - least_bytes) * PICK(0, 50, 90, 97, 100) / 100;
	workload->store = is_cooperative ? STORE_CONSTANT : sim_random(4);
	workload->grace_ms = PICK(200, 1000, 1000, 3000);
	workload->hash_ms = PICK(25, 25, 250, 2500);
	workload->exit_ms = PICK(0, 50, 300);
	workload->max_connections = PICK(3, 20, 10000, 10000, 10000);
	workload->login_slots = PICK(1, 3, 8, 8, 8, 30);
	workload->console_slots = PICK(4, 64);
	workload->max_handshakes = PICK(2, 10, 200, 200);
	workload->max_per_address = PICK(0, 0, 0, 1, 5);
	workload->queue_size = PICK(30, 3300, 3300);
	for (int g = 0; g < ngroups; g++)
		generate_group(workload, is_cooperative, &workload->groups[g]);
	generate_overdraft(workload, is_cooperative);
}

/* The scenarios have the default settings. */
bool
workload_get_scenario(int number, Workload *workload)
{
	if (number < 1 || number > (int) lengthof(scenarios))
		return false;
	*workload = scenarios[number - 1];
	workload->headroom_bytes = DEFAULT_HEADROOM;
	workload->overdraft_bytes = DEFAULT_OVERDRAFT;
	workload->grace_ms = 1000;
	workload->hash_ms = 25;
	workload->exit_ms = 50;
	workload->max_connections = BUDGET_MOST_CONNECTIONS;
	workload->login_slots = 8;
	workload->console_slots = 64;
	if (workload->max_handshakes == 0)
		workload->max_handshakes = 200;
	if (workload->queue_size == 0)
		workload->queue_size = 3300;
	return true;
}

/* One statement for each number, because C does not order an initializer. */
static void
generate_group(const Workload *workload, bool is_cooperative,
			   ClientGroup *group)
{
	const int64_t headroom = workload->headroom_bytes;

	group->nclients = PICK(1, 1, 3, 10, 30, 80);
	group->pool = sim_random(4) == 0 ? sim_random(POOL_COUNT) : POOL_CLIENT;
	group->address = PICK(SHARED_ADDRESS, 2, 2, 3, 4, EACH);
	group->user = PICK(0, 0, 1, 1, 2, 3, EACH);
	group->login = sim_random(group->user == 0 ? 4 : 2);
	group->work = PICK(WORK_BLOCKING, WORK_BLOCKING, WORK_POLLING);
	group->bytes = PICK(0, 0, MIB / 3, MIB * 9 / 10, 3 * MIB, headroom,
						headroom, 12 * MIB, 40 * MIB);
	group->nsteps = PICK(1, 2, 6);
	group->step_ms = PICK(0, 0, 0, 300, 2500);
	group->start_ms = sim_random(5000);
	group->hold_ms = PICK(0, 100, 100, 1500, 7000);
	group->pause_ms = PICK(0, 500, 3000);
	group->reconnects = sim_random(3) == 0;
	group->is_root = sim_random(4) == 0;
	group->is_hostile = sim_random(2) == 0;
	group->is_stuck = sim_random(12) == 0;
	group->changes_user = sim_random(10) == 0;
	group->only_logs_in = sim_random(10) == 0;
	if (group->pool == POOL_METRICS)
	{
		group->user = 0;
		group->changes_user = false;
	}
	if ((!is_cooperative || group->bytes == 0) && sim_random(2) == 0)
		group->hold_ms = FOREVER_MS;
	if (!is_cooperative && sim_random(6) == 0)
		group->work = WORK_LYING;
	if (is_cooperative &&
		(group->bytes > headroom || group->step_ms >= LEDGER_PATIENCE_MS))
		group->nsteps = 1;
}

/*
 * Half of the servers have no overdraft, because it hides mistakes in lending
 * the headroom.  The generator is put back, so that the seeds which are
 * recorded in Makefile.tests keep their course.
 */
static void
generate_overdraft(Workload *workload, bool is_cooperative)
{
	const uint64_t random_state = sim.random_state;

	workload->overdraft_bytes = PICK(DEFAULT_OVERDRAFT, 2 * MIB, 0, 0);
	if (is_cooperative && workload->overdraft_bytes > 0)
	{
		workload->store = sim_random(4);
		workload->pool_bytes +=
			workload->overdraft_bytes - workload->store_bytes;
		workload->store_bytes = workload->overdraft_bytes;
	}
	sim.random_state = random_state;
}
