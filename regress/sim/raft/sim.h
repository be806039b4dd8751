/*
 * sim.h
 *    What the files of the simulator share; see README.
 *
 * One process simulates one cluster from one seed, and ends.  So state is
 * global, and what has been agreed is never freed.
 */
#ifndef SIM_H
#define SIM_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "raft/log.h"
#include "raft/node.h"

#define MAX_MEMBERS 9
#define MS 1000 /* virtual time is in microseconds */
#define SEC 1000000

/* exit codes of one seed's process */
typedef enum SimResult
{
	SIM_OK = 0,
	SIM_PANIC = 3,		/* ELOG_EXIT_PANIC */
	SIM_VIOLATION = 10, /* what was promised does not hold */
	SIM_NOT_CONVERGED = 11,
	SIM_NO_PROGRESS = 12,
	SIM_CONFIGURATION_STUCK = 13,
	SIM_STATES_DIFFER = 14
} SimResult;

typedef struct Options
{
	uint64_t seconds; /* of faults; healing and rest come after */
	uint32_t members; /* 0: 3 or 5 by the seed */
	uint32_t without; /* for engine_test_disable_guards() */
	bool verbose;
	uint32_t apply_every; /* each nth seed is also carried out */
	const char *dir;	  /* for logs and votes */
} Options;

extern Options options;

/* ---- world.c: time, chance, events ---- */

extern uint64_t now_us;

extern void world_seed(uint64_t seed);

extern uint64_t rnd(void);
/* from a to b, both included */
extern uint64_t between(uint64_t a, uint64_t b);
extern bool chance(uint32_t permille);

typedef enum EventKind
{
	EVENT_TIMER, /* a member's engine wants a tick */
	EVENT_DELIVER,
	EVENT_FLUSH, /* a member's outgoing messages */
	EVENT_DISK,
	EVENT_APPLY,
	EVENT_UNREACHABLE, /* number: the id that a member cannot dial */
	EVENT_RESUME,	   /* a paused member goes on: a client's read first */
	EVENT_CLIENT,
	EVENT_FAULT
} EventKind;

typedef struct Event
{
	uint64_t at;
	uint64_t seq;
	EventKind kind;
	uint32_t slot;
	uint32_t life; /* of the member; stale ones are dropped */
	uint64_t number;
	void *data;
} Event;

extern void event_at(uint64_t at, EventKind kind, uint32_t slot, uint32_t life,
					 uint64_t number, void *data);
extern bool event_next(Event *event);

extern void violation(const char *fmt, ...)
	__attribute__((format(printf, 1, 2), noreturn));
extern void trace(const char *fmt, ...) __attribute__((format(printf, 1, 2)));

/* ---- agreed.c: what has been agreed and promised ---- */

typedef struct Agreed
{
	uint64_t term;
	uint8_t type;
	Bytes data;
} Agreed;

extern uint64_t agreed_last; /* index; the initial state is at 1 */

extern const Agreed *agreed_at(uint64_t index);
/* committed at a member; violation if another one has it otherwise */
extern void agreed_commit(uint64_t member, const LogEntry *entry);
/* the log operation of an entry; empty if it has none */
extern Bytes agreed_operation(uint64_t index);

/* ---- ledger.c: each request of a client, and what became of it ---- */

extern uint64_t acknowledged_last; /* index; also of what a read has seen */
extern uint64_t nacknowledged;

struct Member;

/* An entry with a waiter.  Its command is the operation and the waiter's id. */
extern RaftEntry *ledger_write(const struct Member *m, Bytes operation);
extern RaftWaiter ledger_read(const struct Member *m);
/* a command is committed for the first time */
extern void ledger_commit(const LogEntry *entry);
/* a member has applied an entry with a waiter */
extern void ledger_acknowledge(const struct Member *m, const RaftEntry *entry);
extern void ledger_response(const struct Member *m,
							const NodeResponse *response);
extern bool ledger_is_abandoned(const RaftWaiter *waiter); /* NodeOps */
/*
 * Violation unless each request has a response, and those from since_us on have
 * succeeded.
 */
extern void ledger_check(const struct Member *m, uint64_t since_us);

/* ---- member.c ---- */

/* what happened to a member's state, for replay.c */
typedef enum HistoryKind
{
	HISTORY_BATCH,		/* applied up to index, published */
	HISTORY_CHECKPOINT, /* durable up to index */
	HISTORY_RESTART,	/* back to what is durable */
	HISTORY_INSTALL		/* another member's snapshot at index */
} HistoryKind;

typedef struct History
{
	HistoryKind kind;
	uint64_t index;
} History;

/* a write to the log, or the fetch of a snapshot */
typedef struct DiskOp
{
	struct DiskOp *next;
	uint64_t queued_us;
	EngineInstall install; /* if n is 0 */
	uint32_t n;
	RaftEntry *entries[];
} DiskOp;

typedef struct Member
{
	bool is_used;
	bool is_alive;
	uint64_t id;
	uint32_t slot;
	uint32_t life;			/* counts starts and crashes */
	uint64_t removed_index; /* of the configuration without it; 0: none */
	char dir[512];			/* log and vote: on disk indeed */

	/* the tables: where they stand */
	uint64_t durable_index;
	uint64_t durable_term;
	Bytes durable_configuration;
	uint64_t durable_configuration_index;

	/* its clock */
	uint64_t clock_permille;
	uint64_t clock_offset_ms;
	uint64_t paused_until;

	RaftNode *node;
	EngineRole role;
	uint64_t term;
	uint64_t commit_index;
	uint64_t timer_us; /* of the timer that counts; 0: none */

	RaftLog *log;		 /* on disk */
	uint64_t first_kept; /* entries before it are gone */
	DiskOp *disk_head;
	DiskOp *disk_tail;
	bool disk_is_busy;
	uint64_t batch_begun_us;
	uint64_t disk_slow_us; /* 0: not slow */

	RaftEntry *to_apply; /* committed, in order */
	RaftEntry *last_to_apply;
	uint64_t applied;
	uint64_t applied_term;
	uint64_t reported; /* the node knows that this is applied */
	bool wants_applied;
	Bytes configuration;
	uint64_t configuration_index;
	bool is_installing;

	EngineMessage *out; /* appends that are not yet sent */
	uint32_t nout;
	uint32_t cap_out;
	bool flush_is_due;

	History *history;
	uint32_t nhistory;
	uint32_t cap_history;
} Member;

extern Member members[MAX_MEMBERS];

/* counters for the report */
typedef struct Counts
{
	uint64_t elections;
	uint64_t reads;
	uint64_t installs;
	uint64_t checkpoints;
	uint64_t changes;
	uint64_t transfers;
	uint64_t crashes;
	uint64_t torn;
	uint64_t refused; /* changes, by a guard */
} Counts;

extern Counts counts;

/* Make a member in a free slot, with the cluster's initial state. */
extern Member *member_make(Bytes configuration);
/* A snapshot of another member replaces the state of m, which is down. */
extern void member_fetch(Member *m, const Member *from);
extern void member_boot(Member *m);
extern void member_crash(Member *m);
extern void member_forget(Member *m);
extern void member_checkpoint(Member *m, uint32_t keep);
extern void member_submit(Member *m, RaftEntry **entries, uint32_t n);
extern void member_read(Member *m);
extern EngineChangeResult member_reconfigure(Member *m,
											 const EngineChange *change);
extern bool member_transfer(Member *m, uint64_t target);
extern void member_receive(Member *m, Bytes bytes);
extern void member_on_timer(Member *m);
extern void member_on_flush(Member *m);
extern void member_on_unreachable(Member *m, uint64_t id);
extern void member_on_disk(Member *m);
extern void member_on_apply(Member *m);
extern Member *member_by_id(uint64_t id);
extern Member *member_leader(void);
extern bool member_knows(const Member *m, uint64_t id);
extern Bytes bytes_keep(Bytes b);

/* ---- network.c ---- */

typedef struct Link
{
	bool is_cut;
	uint32_t stream;   /* what an older one held is dropped */
	uint64_t ready_at; /* being connected until then */
	uint64_t last_at;  /* streams keep their order */
} Link;

extern Link links[MAX_MEMBERS][MAX_MEMBERS]; /* from, to */
extern bool network_has_streams;			 /* else messages go one by one */
extern uint32_t network_loss_permille;

extern void network_send(uint32_t from, uint32_t to, Bytes bytes);
extern void network_deliver(const Event *event);
/* all streams from and to a member break */
extern void network_reset(uint32_t slot);
/* each other member learns with this chance that m is unreachable */
extern void network_report_unreachable(const Member *m, uint32_t permille);
extern void network_heal(void);

/* ---- client.c, faults.c ---- */

extern void client_run(void);
/* a member has applied an entry that a client waits for */
extern void client_acknowledge(const Member *m, const RaftEntry *entry);
/*
 * One role gains and loses the permission for one key, and a module identity
 * has this role.
 */
#define GUARDED_NAME BYTES_LITERAL("guarded")
extern Bytes client_operation(void); /* a random log operation */
extern void fault_run(void);
extern void fault_heal(void);
extern void fault_change_membership(void);

/* ---- replay.c: the agreed entries carried out for real ---- */

/* SIM_OK, or SIM_STATES_DIFFER */
extern SimResult replay_check(void);

/* ---- run.c: one seed ---- */
extern SimResult run_seed(uint64_t seed);

#endif /* SIM_H */
