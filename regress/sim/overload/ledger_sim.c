/*
 * ledger_sim.c
 *    Runs seeds, scenarios or planted faults, and reports in TAP.
 *
 * Usage: see usage() or README.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

/* this layer and below */
#include "sim.h"

/* each planted fault must be noticed within so many seeds */
#define FAULT_SEEDS 500

Simulation sim;
const PlantedFault *active_fault;

/* only in the copy of ledger.c that plant-faults writes */
extern const PlantedFault planted_faults[] __attribute__((weak));

static int ntests;
static int nfailed;
/* the command that repeats the present run */
static char command[80];

static void usage(void) NORETURN;
static void on_abort(int signo);
static void run_seeds(uint64_t first, uint64_t last);
static void run_scenarios(uint64_t first, uint64_t last);
static void run_faults(void);
static void run_seed(uint64_t seed);
static void run(const Workload *workload);
static const char *result(bool is_ok);

int
main(int argc, char **argv)
{
	uint64_t first = 1;
	uint64_t last = INT32_MAX;

	setvbuf(stdout, NULL, _IOLBF, 0);
	signal(SIGABRT, on_abort);
	sim.is_verbose = argc > 1 && strcmp(argv[argc - 1], "--verbose") == 0;
	argc -= sim.is_verbose;
	if (argc == 3)
	{
		const int n = sscanf(argv[2], "%" SCNu64 "-%" SCNu64, &first, &last);

		if (n == 1)
			last = first;
		if (n < 1 || first > last)
			usage();
	}
	if (argc == 3 && strcmp(argv[1], "--seeds") == 0)
		run_seeds(first, last);
	else if ((argc == 2 || argc == 3) && strcmp(argv[1], "--scenarios") == 0)
		run_scenarios(first, last);
	else if (argc == 2 && strcmp(argv[1], "--faults") == 0 &&
			 planted_faults != NULL)
		run_faults();
	if (ntests == 0)
		usage();
	printf("1..%d\n", ntests);
	return nfailed > 0;
}

/* SplitMix64 */
int64_t
sim_random(int64_t n)
{
	uint64_t x = sim.random_state += UINT64_C(0x9e3779b97f4a7c15);

	Assert(n > 0);
	x = (x ^ x >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
	x = (x ^ x >> 27) * UINT64_C(0x94d049bb133111eb);
	return (int64_t) ((x ^ x >> 31) % (uint64_t) n);
}

/* Only the first violation of a run keeps its text. */
void
sim_fail(Check check, const SimConn *conn, const char *text)
{
	if (sim.is_verbose)
		printf("# violation: %s\n", text);
	if (sim.violations == 0)
		snprintf(sim.first_violation, sizeof(sim.first_violation),
				 "%s (at %" PRId64 " ms, connection %d)", text, sim.now_ms,
				 conn == NULL ? 0 : conn->id);
	sim.violations |= 1u << check;
}

/* Sizes are in kB. */
void
sim_trace(const SimConn *conn, const char *event)
{
	if (!sim.is_verbose)
		return;
	printf("# %5" PRId64 " connection %d %s: pool %d, address %d, user %d, has "
		   "%" PRId64 " of %" PRId64 ", shared %" PRId64
		   ", reason %d%s%s%s%s\n",
		   sim.now_ms, conn->id, event, conn->pool, conn->address, conn->user,
		   conn->work_bytes / 1024, conn->asked_bytes / 1024,
		   ledger_shared_bytes(&sim.limits) / 1024, conn->reason,
		   conn->has_slot ? ", slot" : "", conn->is_in_login ? ", login" : "",
		   conn->is_refused ? ", refused" : "",
		   conn->is_promised ? ", promised" : "");
}

/* Explain the arguments, and exit. */
static void
usage(void)
{
	fputs("usage: ledger-sim --seeds A[-B] [--verbose]\n"
		  "       ledger-sim --scenarios [A[-B]] [--verbose]\n"
		  "       ledger-sim-faults --faults\n",
		  stderr);
	exit(2);
}

/* An assertion has failed.  Say in which run. */
static void
on_abort(int signo)
{
	if (write(STDOUT_FILENO, "Bail out! ", 10) > 0)
		(void) !write(STDOUT_FILENO, command, strlen(command));
}

/* One test for all seeds.  Each failure is shown with its command. */
static void
run_seeds(uint64_t first, uint64_t last)
{
	uint64_t nviolated = 0;

	for (uint64_t seed = first; seed <= last; seed++)
	{
		run_seed(seed);
		if (sim.violations == 0)
			continue;
		nviolated++;
		printf("# %s: %s", sim.first_violation, command);
	}
	printf("%s %d - the guarantee holds for %" PRIu64 " of the seeds %" PRIu64
		   " to %" PRIu64 "\n",
		   result(nviolated == 0), ++ntests, last - first + 1 - nviolated,
		   first, last);
}

/* One test for each scenario. */
static void
run_scenarios(uint64_t first, uint64_t last)
{
	Workload workload;

	for (uint64_t n = first;
		 n <= last && workload_get_scenario((int) n, &workload); n++)
	{
		snprintf(command, sizeof(command),
				 "ledger-sim --scenarios %" PRIu64 " --verbose\n", n);
		sim.random_state = n;
		run(&workload);
		printf("%s %d - %s\n", result(sim.violations == 0), ++ntests,
			   workload.name);
		if (sim.violations != 0)
			printf("# %s: %s", sim.first_violation, command);
	}
}

/*
 * One test for each fault: its check fails, for a seed that passes without it.
 */
static void
run_faults(void)
{
	for (const PlantedFault *fault = planted_faults; fault->name != NULL;
		 fault++)
	{
		bool is_noticed = false;
		uint64_t seed = 0;

		active_fault = fault;
		while (!is_noticed && seed < FAULT_SEEDS)
		{
			run_seed(++seed);
			is_noticed = (sim.violations & 1u << fault->check) != 0;
		}
		if (is_noticed)
			printf("# seed %" PRIu64 ": %s\n", seed, sim.first_violation);
		active_fault = NULL;
		run_seed(seed);
		printf("%s %d - the oracle notices if %s\n",
			   result(is_noticed && sim.violations == 0), ++ntests,
			   fault->name);
	}
}

/* Generate a workload and run it. */
static void
run_seed(uint64_t seed)
{
	Workload workload;

	snprintf(command, sizeof(command),
			 "ledger-sim --seeds %" PRIu64 " --verbose\n", seed);
	sim.random_state = seed;
	workload_generate(&workload);
	run(&workload);
}

/* Run to the end or to the first violation.  The result is sim.violations. */
static void
run(const Workload *workload)
{
	sim.workload = workload;
	sim.violations = 0;
	if (sim.is_verbose)
		printf(
			"# grace %" PRId64 " ms, exit %" PRId64
			" ms, store kind %d, max_connections %u, login slots %u, max_handshakes %u, max_per_address %u\n",
			workload->grace_ms, workload->exit_ms, workload->store,
			workload->max_connections, workload->login_slots,
			workload->max_handshakes, workload->max_per_address);
	postmaster_begin();
	clients_begin();
	oracle_begin();
	for (sim.now_ms = 0;
		 sim.now_ms < workload->duration_ms && sim.violations == 0;
		 sim.now_ms += TICK_MS)
	{
		clients_tick();
		postmaster_tick();
	}
	clients_end();
	postmaster_end();
	sim.workload = NULL;
}

/* The start of a line of TAP.  Counts the failures. */
static const char *
result(bool is_ok)
{
	nfailed += !is_ok;
	return is_ok ? "ok" : "not ok";
}
