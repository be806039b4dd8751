/*
 * sim.h
 *    Shared by the files of the overload simulator.  See README.
 *
 * All times are simulated milliseconds.  The program has one thread, and runs
 * one workload at a time.
 */
#ifndef REGRESS_OVERLOAD_SIM_H
#define REGRESS_OVERLOAD_SIM_H

#include <stdbool.h>
#include <stdint.h>

#include "postmaster/admission/ledger.h"
#include "utils/budget.h"

#define MIB ((int64_t) BUDGET_MIB)
#define CONN_BYTES ((int64_t) BUDGET_CONNECTION_BYTES)
#define TICK_MS 25
#define FOREVER_MS 1000000000

#define MAX_GROUPS 8
#define MAX_CLIENTS 2048
/* a client may have left several backends that have yet to exit */
#define MAX_CONNS (2 * MAX_CLIENTS)
/*
 * Users and addresses are small numbers.  From EACH on, they have one client.
 */
#define EACH 16
#define MAX_KEYS (EACH + MAX_CLIENTS)
/* the address of a load balancer, to which max_per_address does not apply */
#define SHARED_ADDRESS 1

/* what a client does once it has connected */
typedef enum LoginKind
{
	LOGIN_TOKEN,	/* is checked at once; a client without a user has none */
	LOGIN_PASSWORD, /* waits for a hash; a client without a user guesses */
	LOGIN_STALLED,	/* never completes the handshake */
	LOGIN_SILENT	/* never sends a byte */
} LoginKind;

/* how its backend asks for work memory */
typedef enum WorkKind
{
	WORK_BLOCKING, /* in steps, and waits for each while it keeps the others */
	WORK_POLLING,  /* withdraws its last step unless promised, and asks again */
	WORK_LYING	   /* random numbers, at random times */
} WorkKind;

/* clients that behave alike */
typedef struct ClientGroup
{
	int nclients;
	PoolId pool;
	int address;
	int user; /* 0: none */
	LoginKind login;
	WorkKind work;
	int64_t bytes; /* of work memory for one request */
	int nsteps;	   /* 0 means 1 */
	int64_t step_ms;
	int64_t start_ms;
	int64_t hold_ms;   /* a request runs this long once it has its memory */
	int64_t pause_ms;  /* between two requests */
	bool reconnects;   /* for each request */
	bool changes_user; /* at random times */
	bool only_logs_in; /* and then sends no request */
	bool is_root;	   /* it stays in its login slot if it is refused */
	bool is_hostile;   /* it never gives up, and reconnects without a delay */
	bool is_stuck;	   /* its backends ignore the order to end */

	/* What a scenario expects; 0: nothing. */
	int64_t max_latency_ms; /* all clients are served so soon, and none fails */
	int min_connected;		/* so many have a slot at the end */
} ClientGroup;

/* how the size of the store changes, between 0 and Workload.store_bytes */
typedef enum StoreKind
{
	STORE_CONSTANT,
	STORE_GROWING,
	STORE_SAWTOOTH,
	STORE_JUMPING
} StoreKind;

/* a server and its clients */
typedef struct Workload
{
	const char *name;
	int64_t duration_ms;
	int64_t pool_bytes; /* for the store and the backends */
	int64_t store_bytes;
	StoreKind store;
	int64_t headroom_bytes;
	int64_t overdraft_bytes;
	int64_t grace_ms;
	int64_t hash_ms; /* for one password; a multiple of TICK_MS */
	int64_t exit_ms; /* a closed backend needs at most this long to exit */
	uint32_t max_connections;
	uint32_t login_slots;
	uint32_t console_slots;
	uint32_t max_handshakes;
	uint32_t max_per_address;
	uint32_t queue_size;
	ClientGroup groups[MAX_GROUPS];
} Workload;

/* One connection, as its client and its backend see it. */
typedef struct SimConn
{
	LedgerConn *entry; /* only for postmaster.c */
	int id;			   /* for the trace */
	const ClientGroup *group;
	struct SimClient *client; /* NULL once it is closed */
	PoolId pool;
	int address;
	int user; /* 0: not authenticated */
	int64_t socket_bytes;
	bool has_input;
	bool is_handshaking;
	bool is_checking;
	int64_t added_ms;
	int64_t asked_bytes; /* the total of the last request for work memory */

	/* from the ledger's actions */
	bool has_backend;
	bool has_slot;
	bool is_refused;
	bool is_in_login;
	bool is_promised;
	int64_t work_bytes;
	int64_t started_ms;
	LedgerReason reason;
	int64_t closed_ms;
	int64_t exit_ms;

	/* for oracle.c: what has happened in this round */
	bool is_new;
	bool is_newly_closed;
	bool is_newly_granted;
	bool has_left_login;
	bool had_work_memory; /* at its beginning */
	int64_t
		login_bytes; /* its work memory, if it began the round without a slot */
	/* and how long the connection has waited although it should not have to */
	int64_t backend_wait_ms; /* as a newcomer */
	int64_t room_wait_ms;	 /* for a backend, while everything fits */
	int64_t slot_wait_ms;
	int64_t step_wait_ms;
	int64_t request_wait_ms; /* in all steps together */
	int64_t borrower_wait_ms;
} SimConn;

/* The properties that are checked, as bits of Simulation.violations. */
typedef enum Check
{
	CHECK_LIMITS,
	CHECK_STORE,
	CHECK_SHARE,
	CHECK_WAIT,
	CHECK_BORROWERS,
	CHECK_FITS,
	CHECK_NEWCOMER,
	CHECK_GRACE,
	CHECK_DEADLOCK,
	CHECK_OWN_REQUESTS,
	CHECK_KILL,
	CHECK_TOTALS,
	CHECK_SCENARIO
} Check;

typedef struct Simulation
{
	const Workload *workload;
	int64_t now_ms;
	LedgerLimits limits;
	SimConn *conns[MAX_CONNS]; /* in no particular order */
	int nconns;
	int nkeys; /* all users and addresses are below this */
	uint64_t random_state;
	bool is_verbose;
	unsigned violations;
	char first_violation[256];
} Simulation;

/* a bug that plant-faults has put into a copy of ledger.c */
typedef struct PlantedFault
{
	const char *name; /* NULL ends the list */
	Check check;	  /* which must notice it */
} PlantedFault;

/* ledger_sim.c */
extern Simulation sim;
extern const PlantedFault *active_fault; /* NULL: none */
/* A number from 0 to n - 1, which depends only on the seed. */
extern int64_t sim_random(int64_t n);
/* Record a violation.  conn may be NULL. */
extern void sim_fail(Check check, const SimConn *conn, const char *text);
/* With --verbose, print an event with the state of the connection. */
extern void sim_trace(const SimConn *conn, const char *event);

/* workload.c */
extern void workload_generate(Workload *workload);
/* Returns false if there is no scenario with this number. */
extern bool workload_get_scenario(int number, Workload *workload);

/* postmaster.c */
extern void postmaster_begin(void);
extern void postmaster_tick(void);
extern void postmaster_end(void);
/* Returns NULL if there are MAX_CONNS connections. */
extern SimConn *postmaster_accept(const ClientGroup *group, int address);
/* The connection has ended; this frees conn. */
extern void postmaster_remove(SimConn *conn);
extern void postmaster_set_user(SimConn *conn, int user);
extern void postmaster_set_used(SimConn *conn);
extern void postmaster_ask(SimConn *conn, int64_t kept_bytes,
						   int64_t total_bytes);

/* client.c */
extern void clients_begin(void);
extern void clients_tick(void);
extern void clients_end(void);
extern void client_on_close(struct SimClient *client);

/* oracle.c */
extern void oracle_begin(void);
extern void oracle_before_round(void);
extern void oracle_after_round(const WorkMemTotals *totals);

#endif /* REGRESS_OVERLOAD_SIM_H */
