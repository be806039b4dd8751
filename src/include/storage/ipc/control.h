/*
 * control.h
 *    The control area: shared memory for processes to work together.
 *
 * It has the process slots, the counters, and the memory of the modules in
 * subsystemlist.h, such as rings and mailboxes.  All sizes are fixed at
 * start.  A process writes its own slot, its own rings, and what the rules of
 * a module allow.  When a backend dies, the postmaster cleans up behind it
 * with control_reap_slot().
 */
#ifndef STORAGE_IPC_CONTROL_H
#define STORAGE_IPC_CONTROL_H

#include <stdalign.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/condition.h"
#include "lib/bytes.h"
#include "storage/cow/store.h"

/*
 * The postmaster's order to the raft worker and to an auxiliary process to
 * finish and end.  It is not SIGTERM, because systemd sends that to all
 * processes of a unit at one time, and these have to outlive the backends.
 */
#define CONTROL_STOP_SIGNAL SIGUSR1
/*
 * The admin worker sends this to a backend when the client of its console
 * cancels the running statement.
 */
#define CONTROL_CANCEL_SIGNAL SIGUSR2
/*
 * clav_ctl sends this to the postmaster, which passes it on to the raft worker:
 * verify all table files.  A backend's sandbox does not let it send the signal.
 */
#define CONTROL_VERIFY_SIGNAL SIGUSR2

typedef enum SlotState
{
	SLOT_FREE,	   /* the postmaster may assign it */
	SLOT_STARTING, /* given to a child that has not yet attached */
	SLOT_HANDSHAKE,
	SLOT_IDLE,
	SLOT_ACTIVE,
	SLOT_DEAD /* its process has ended; the postmaster cleans up */
} SlotState;

/*
 * what the process of a slot waits for; shown in the activity view only, as is
 * SlotProtocol
 */
typedef enum SlotWait
{
	SLOT_WAITS_FOR_CLIENT,
	SLOT_WAITS_FOR_WORKER,
	SLOT_WAITS_FOR_AUTHENTICATOR
} SlotWait;

typedef enum SlotProtocol
{
	SLOT_PROTOCOL_UNKNOWN,
	SLOT_PROTOCOL_GRPC,
	SLOT_PROTOCOL_HTTP,
	SLOT_PROTOCOL_CONSOLE,
	SLOT_PROTOCOL_WEB
} SlotProtocol;

#define SLOT_USER_BYTES 64
#define SLOT_PEER_BYTES 64

/* see workmem_ask() */
typedef struct WorkMemRequest
{
	_Atomic uint32_t id; /* written last; 0: the owner has not asked yet */
	_Atomic bool may_withdraw;
	_Atomic uint64_t kept_bytes;
	_Atomic uint64_t total_bytes;
} WorkMemRequest;

typedef struct ProcSlot
{
	/* written by the postmaster while no process owns the slot */
	alignas(64) _Atomic uint32_t
		state; /* SlotState; the owner moves it afterwards */

	/* atomic: the owner's pin word, and then its hold words; see store.h */
	StorePinWord words[STORE_WORDS_PER_PROCESS];

	/* atomic: the owner wrote a wakeup request; see ring.h */
	_Atomic uint32_t completions_armed;

	/*
	 * atomic: the raft worker notifies the owner's watches, and the owner says
	 * how far they have read; see state/watch/registry.h
	 */
	_Atomic uint64_t watch_from;
	_Atomic uint64_t watch_read;

	/*
	 * atomic: the owner writes, and postmaster/admission/admission.c reads
	 * without trusting it
	 */
	_Atomic bool claims_identity;
	/* a request has acted as the client's account */
	_Atomic bool needs_slot;
	_Atomic bool is_past_grace; /* see preauth_show_grace() */
	_Atomic uint32_t nstreams;
	WorkMemRequest work_mem;

	/*
	 * atomic: the owner writes, other backends count; a hash of the user for
	 * whom the connection counts toward max_connections_per_user, or 0
	 */
	_Atomic uint64_t counted_user;

	/* atomic: the owner writes; control_reap_slot() counts them as lost */
	_Atomic uint32_t unsent_events; /* for the audit */

	/* atomic: an auxiliary process shows its progress to the postmaster */
	_Atomic uint32_t heartbeats;

	/* written by the owner; a torn read only shows in the activity view */
	int64_t started_ms; /* CLOCK_REALTIME */
	_Atomic uint32_t nwatches;
	_Atomic uint32_t nslow_watches; /* those that are behind the store */
	_Atomic uint16_t current_rpc;	/* RpcId, 0 = none */
	_Atomic uint16_t wait;			/* SlotWait */
	_Atomic uint16_t protocol;		/* SlotProtocol */
	_Atomic bool is_tls;
	_Atomic bool has_certificate;
	_Atomic uint64_t received;	 /* bytes from the client, */
	_Atomic uint64_t sent;		 /* and to it, without TLS */
	_Atomic uint32_t cancel_key; /* of a console session; 0: it is none */
	char user[SLOT_USER_BYTES];	 /* cut, NUL-terminated */
	char peer[SLOT_PEER_BYTES];
} ProcSlot;

/* ---- life cycle (postmaster) ---- */

typedef struct ControlSizes
{
	uint32_t nslots;		  /* backends + auxiliary processes */
	uint32_t auxiliary_slots; /* the first ones: for auxiliary processes only */
	uint32_t max_connections; /* for /metrics */
	uint32_t max_request_bytes;
} ControlSizes;

/* one for each line of subsystemlist.h */
typedef enum SubsystemId
{
#define SUBSYSTEM(symbol, size_fn, init_fn, reap_fn, seal_fn) symbol,
#include "storage/ipc/subsystemlist.h"
#undef SUBSYSTEM
	SUBSYSTEM_COUNT
} SubsystemId;

/*
 * A module with memory of its own in the control area.  size, init and reap
 * run in the postmaster and take no lock.
 */
typedef struct Subsystem
{
	/* returns how many bytes the module needs */
	size_t (*size)(const ControlSizes *sizes);
	/* memory: zeroed, begins on a page; called before the first fork */
	void (*init)(void *memory, const ControlSizes *sizes);
	/*
	 * the process of this slot is dead; NULL: the module keeps nothing by slot
	 */
	void (*reap)(int slot);

	/*
	 * In the process of this slot, during control_seal(): name the memory that
	 * it goes on writing (control_allow_write()); NULL: none.
	 */
	void (*seal)(int slot);
} Subsystem;

/*
 * Make the control area, with the memory of each subsystem.  subsystems has
 * SUBSYSTEM_COUNT entries and is not copied; the server's is in
 * postmaster/subsystems.h.  On failure returns false and sets errno.
 */
extern bool control_create(const ControlSizes *sizes,
						   const Subsystem *subsystems);
extern void control_destroy(void);
extern const ControlSizes *control_sizes(void);
extern size_t control_bytes(const ControlSizes *sizes);

/* Would the next start find the master key?  See bgworker/keycheck.c. */
typedef enum MasterKeyState
{
	MASTER_KEY_UNCHECKED,
	MASTER_KEY_AVAILABLE,
	MASTER_KEY_MISSING
} MasterKeyState;

/* a raft worker or a postmaster that shows no progress for so long is stalled
 */
#define STALL_MS 10000

/* What the other processes have found out.  Backends can only read it. */
typedef struct ControlReports
{
	/* by the authenticator: a module has not kept the latest audit events */
	_Atomic bool audit_is_failing;
	/* by the authenticator: the fullest volume of a sink; 0 of 0: none is known
	 */
	_Atomic uint64_t audit_free_bytes;
	_Atomic uint64_t audit_total_bytes;
	_Atomic bool audit_is_nearly_full;
	/* by the authenticator: a module that all clients need cannot start */
	_Atomic bool module_is_down;
	_Atomic MasterKeyState master_key; /* by the admin worker */
	/*
	 * by the postmaster: DataDirStarts of datadir_lock().  The previous start
	 * vouches for the audit since this start, so it is 0 after a crash.  It is
	 * cleared when an authenticator fails, and by a reload that changes
	 * `modules`, before the children see the change.
	 */
	int64_t started_ms;
	_Atomic int64_t previous_start_ms;
	/* by the postmaster: the conditions that it has found */
	_Atomic ConditionSet conditions;
	/* by the postmaster: changes once a second while it accepts connections */
	_Atomic uint64_t postmaster_heartbeat;
} ControlReports;

extern ControlReports *control_reports(void);

/*
 * No slot from this one on has ever had an owner.  The number only grows, and
 * does so before the fork.  Loops over all slots end here, because looking at
 * an unused slot would allocate its pages.  Any process and thread.
 */
extern uint32_t control_slots_used(void);

/*
 * Find a free slot for a new child: marks it SLOT_STARTING with a new
 * generation.  Returns -1 when all are taken.  Postmaster only.
 */
extern int control_claim_slot(void);
extern int control_claim_auxiliary_slot(void);

/*
 * The postmaster adds 1 when it assigns the slot (odd: owned), and 1 when the
 * process has ended (even: free).  A process that does something for an owner
 * compares the generation first, so that nothing meant for a dead process
 * reaches the next owner.
 */
extern uint64_t control_generation(int slot);

/* The same, to check a copy of the owner's data afterwards (lib/seqlock.h). */
extern uint64_t control_generation_reread(int slot);

/* Does a slot with this generation have an owner? */
static inline bool
control_generation_is_owned(uint64_t generation)
{
	return generation % 2 == 1;
}

/* Does a process own the slot now?  This touches none of the slot's pages. */
static inline bool
control_slot_is_owned(int slot)
{
	return control_generation_is_owned(control_generation(slot));
}

/*
 * The process ID of the slot's owner, which cannot forge it.  It is 0 until the
 * owner has attached, and again as soon as control_reap_slot() has begun.
 */
extern int32_t control_pid(int slot);

/* May its owner submit as the server itself?  Auxiliary processes only. */
extern bool control_is_internal(int slot);

/* the slot just claimed is for an auxiliary process */
extern void control_mark_internal(int slot);

/*
 * Free the slot of a child that has ended and was waited for: clear its pin,
 * and empty its rings.  Postmaster only; takes no lock.
 */
extern void control_reap_slot(int slot);

/*
 * For Subsystem.reap: give these whole pages of a slot back to the kernel,
 * unless control_keeps_pages() says that the budget lets the slot keep them.
 */
extern void control_release_pages(int slot, void *at, size_t bytes);
extern bool control_keeps_pages(int slot);

/* ---- in a child ---- */
/*
 * Count the first `bytes` of one of the own slot's buffers toward the memory of
 * this process.  *charged_bytes is the caller's high-water mark for that
 * buffer, initially 0.  Like any allocation in a backend, this may wait for
 * memory or end the process.  The buffer's subsystem must call
 * control_release_pages().
 */
extern void control_charge(size_t *charged_bytes, size_t bytes);
extern size_t control_charged_bytes(void);

/*
 * Take the slot, and set pid, pin word and start time.  The state becomes
 * SLOT_HANDSHAKE, and the owner changes it later.  A process without clients
 * changes it at once, because it would count as a handshake.
 */
extern void control_attach_slot(int slot);

/*
 * From now on this process can write no other part of the control area than its
 * own slot, its rings and mailboxes, and the counters.  After
 * control_attach_slot(); FATAL if the system refuses.  It is final only if
 * mprotect() is forbidden, too.
 */
extern void control_seal(void);
/* for Subsystem.seal; whole pages */
extern void control_allow_write(void *at, size_t bytes);
extern void control_hide(void *at, size_t bytes);
extern int control_own_slot(void); /* -1: none */
extern ProcSlot *control_slot(int slot);
extern ProcSlot *control_self(void); /* NULL before attach */
extern void control_set_user(const char *user);

/*
 * Copy a user name into a field of SLOT_USER_BYTES, with a terminator.  A name
 * that does not fit, or has a zero byte, fills the field.  So only a shorter
 * text is a whole name, and only such a text may be compared.
 */
static inline void
control_copy_user(char field[SLOT_USER_BYTES], Bytes name)
{
	size_t len = size_min(name.len, SLOT_USER_BYTES - 1);
	size_t i = 0;

	for (; i < len && name.data[i] != '\0'; i++)
		field[i] = (char) name.data[i];
	if (i < len)
	{
		memset(field + i, '?', SLOT_USER_BYTES - 1 - i);
		i = SLOT_USER_BYTES - 1;
	}
	field[i] = '\0';
}
extern void control_set_peer(const char *peer);
/* add change to the number of watches of this process */
extern void control_note_watches(int change);

/*
 * the postmaster increments this at a reload; other processes compare it with
 * the generation that they have loaded
 */
extern uint64_t control_reload_generation(void);
extern void control_bump_reload_generation(void);
/* the same for new certificates without a reload of the settings */
extern uint64_t control_certificate_generation(void);
extern void control_bump_certificate_generation(void);

/*
 * The calls that the modules of the setting `modules` implement:
 * MODULE_HAS(call) of common/modulewire.h.  Until they have started, the
 * postmaster sets all bits; then the authenticator sets those that are true.
 */
extern void control_note_hooks(uint64_t functions);
extern bool control_hooks_have(uint32_t call);

/* ---- counters: one line each in counterlist.h ---- */
typedef enum CounterId
{
#define COUNTER(symbol, name, help) symbol,
#include "storage/ipc/counterlist.h"
#undef COUNTER
	COUNTER_COUNT
} CounterId;

/*
 * One relaxed atomic addition, in the shard of the own slot: backends on other
 * processors write other cache lines.
 */
extern void counter_add(CounterId id, uint64_t n);
extern uint64_t counter_get(CounterId id);
extern const char *counter_name(CounterId id);
extern const char *counter_help(CounterId id);

/*
 * Counters without names, sharded likewise, for modules that have many and
 * number them themselves.  Each module begins at its own cell.
 */
enum
{
	STATS_RPCS = 0,			 /* request/rpcstats.c */
	STATS_OPERATIONS = 3584, /* state/apply/opstats.c */
	STAT_CELLS = 6144
};

extern void stat_add(uint32_t cell, uint64_t n);
extern uint64_t stat_get(uint32_t cell);

/* ---- histograms: one line each in histogramlist.h ---- */
typedef enum HistogramId
{
#define HISTOGRAM(symbol, name, first_us, buckets, help) symbol,
#include "storage/ipc/histogramlist.h"
#undef HISTOGRAM
	HISTOGRAM_COUNT
} HistogramId;

#define HISTOGRAM_MAX_BUCKETS 20

typedef struct HistogramInfo
{
	const char *name;
	const char *help;
	uint64_t first_us; /* bound of the first bucket */
	uint32_t nbuckets; /* without the one that has no bound */
} HistogramInfo;

/* counts are of each bucket alone; the last has no bound */
typedef struct HistogramValues
{
	uint64_t counts[HISTOGRAM_MAX_BUCKETS + 1];
	uint64_t sum_us;
} HistogramValues;

/* the bucket for a time, from 0 to nbuckets, which is the one without a bound
 */
extern uint32_t histogram_bucket(uint64_t first_us, uint32_t nbuckets,
								 uint64_t time_us);
/* two relaxed atomic additions */
extern void histogram_observe(HistogramId id, int64_t us);
extern void histogram_get(HistogramId id, HistogramValues *values);
extern const HistogramInfo *histogram_info(HistogramId id);

/*
 * Histograms in STAT_TIMES_CELLS cells: a count for each bucket, the last
 * without a bound, and the sum.  Each bound is twice the one before it.
 */
#define STAT_TIMES_FIRST_US 100
#define STAT_TIMES_BUCKETS 18 /* 0.1 ms to 13 s */
#define STAT_TIMES_CELLS (STAT_TIMES_BUCKETS + 2)
/* two relaxed atomic additions, in the shard of the own slot */
extern void stat_observe(uint32_t cell, int64_t us);
extern void stat_get_times(uint32_t cell, HistogramValues *values);

/* the memory that this subsystem has in the control area */
extern void *control_subsystem(SubsystemId id);

#endif /* STORAGE_IPC_CONTROL_H */
