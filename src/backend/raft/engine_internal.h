/*
 * engine_internal.h
 *    What the files of the engine share.
 */
#ifndef RAFT_ENGINE_INTERNAL_H
#define RAFT_ENGINE_INTERNAL_H

/* libraries */
#include <raft.h>

/* lib and utils */
#include "lib/buf.h"

/* this layer and below */
#include "raft/engine.h"

/*
 * The guards touch internals of exactly this version.  Debian's 0.15.0 is
 * another library of the same name; it loses entries.
 */
#if !defined(RAFT_VERSION_NUMBER)
#error "libraft 0.22.1 is needed: install libraft-dev from backports"
#elif RAFT_VERSION_NUMBER != 2201
#error \
	"libraft 0.22.1 is needed; doc/internals/raft.md is true of no other version"
#endif

/* entries from first on (up to the next run) are of this term */
typedef struct TermRun
{
	uint64_t first;
	uint64_t term;
} TermRun;

/* a configuration that has been applied */
typedef struct AppliedConfiguration
{
	uint64_t index;
	Buf encoded;
} AppliedConfiguration;

/* the turns of an early election; see engine_failover.c */
typedef struct Failover
{
	uint64_t term;	  /* of the unreachable leader; 0: there are no turns */
	uint64_t turn_ms; /* when this member's next turn begins */
	uint64_t period_ms;
	uint64_t end_ms;
} Failover;

struct RaftEngine
{
	struct raft raft;

	/* index and term of the entries in the log, as runs */
	TermRun *runs;
	uint32_t nruns;
	uint32_t cap_runs;
	uint64_t first_index;
	uint64_t last_index;

	/* the last entry of the snapshot that is durable, or is being fetched */
	uint64_t base_index;
	uint64_t base_term;

	uint64_t persisted;

	/* term and time of the last message of a leader (G14) */
	uint64_t leader_term;
	uint64_t leader_heard_ms;

	Failover failover;

	/* the one in force at base_index, and those applied since; ascending */
	AppliedConfiguration *configurations;
	uint32_t nconfigurations;
	uint32_t cap_configurations;

	bool is_installing;
	EngineInstall install; /* configuration points into the array above */

	Buf proposed; /* a configuration of our own, encoded */
	uint64_t read_seq;

	/* the event that is being stepped */
	const struct raft_entry
		*submitted;		  /* not the library's: see take_entries() */
	uint64_t append_term; /* of the MESSAGE_APPEND; 0: another event */
	uint64_t append_prev_term;
	bool was_rejected;

	/* the update that is being made, from one step or several */
	LogEntry *entries;
	uint32_t nentries;
	uint32_t cap_entries;
	EngineMessage *messages;
	uint32_t nmessages;
	uint32_t cap_messages;
	bool wants_install;

	uint64_t last_term; /* term and vote as last reported */
	uint64_t last_vote;
};

/* ---- engine_libraft.c: stepping, and who owns what ---- */

extern void engine_update_begin(RaftEngine *engine);
extern void engine_update_end(RaftEngine *engine, EngineUpdate *update);
extern void engine_step(RaftEngine *engine, uint64_t now_ms,
						struct raft_event *event);
/* propose entries of one type; this member leads */
extern void engine_step_submit(RaftEngine *engine, uint64_t now_ms,
							   enum raft_entry_type type, const Bytes *data,
							   uint32_t n);
extern void engine_panic(const char *what, int rc) __attribute__((noreturn));

/* ---- engine_log.c ---- */

extern void engine_log_note(RaftEngine *engine, uint64_t index, uint64_t term);
extern void engine_log_truncate(RaftEngine *engine, uint64_t index);
/* forget entries before first_kept */
extern void engine_log_forget(RaftEngine *engine, uint64_t first_kept);
/* the log is empty, behind a snapshot that ends with this entry */
extern void engine_log_reset(RaftEngine *engine, uint64_t index, uint64_t term);
/*
 * The last index between floor and index whose term is at most max_term, or
 * floor if there is none.
 */
extern uint64_t engine_log_lower(const RaftEngine *engine, uint64_t index,
								 uint64_t floor, uint64_t max_term);

/* ---- engine_configuration.c ---- */

/* decode into the library's form, which the caller closes or hands over */
extern void engine_configuration_to_raft(Bytes encoded,
										 struct raft_configuration *c);
extern bool engine_is_sole_voter(uint64_t id, const EngineMember *members,
								 uint32_t n);
/* according to the newest configuration in the log, committed or not */
extern bool engine_is_voter(const RaftEngine *engine, uint64_t id);
extern void engine_note_configuration(RaftEngine *engine, uint64_t index,
									  Bytes encoded);
/* the one that was in force at index */
extern const AppliedConfiguration *engine_configuration_at(
	const RaftEngine *engine, uint64_t index);
/* keep those in force at index and later */
extern void engine_forget_configurations(RaftEngine *engine, uint64_t index);

/* ---- engine_receive.c ---- */

extern void engine_take_messages(RaftEngine *engine,
								 const struct raft_update *u);

/* ---- engine_failover.c ---- */

extern void engine_failover_begin(RaftEngine *engine, uint64_t now_ms,
								  uint64_t leader_id);
extern uint64_t engine_failover_deadline_ms(const RaftEngine *engine);
extern void engine_failover_take_turn(RaftEngine *engine, uint64_t now_ms);

/* ---- engine_guards.c ---- */

/* the last entry that is committed and on this member's disk */
extern uint64_t engine_committed(const RaftEngine *engine);

extern uint32_t guard1_piece(const EngineMessage *m, uint32_t from);
extern bool guard2_is_stale(const RaftEngine *engine, const EngineMessage *m);
extern void guard3_trim(const RaftEngine *engine, EngineMessage *m);
extern void guard4_give_hint(const RaftEngine *engine, EngineMessage *result);
extern void guard4_take_hint(const RaftEngine *engine, EngineMessage *result);
extern bool guard5_is_voter(const EngineMessage *m);
extern bool guard5_is_caught_up(const RaftEngine *engine, uint64_t id);
extern EngineChangeResult guard6_check(const RaftEngine *engine,
									   const EngineChange *change);
extern bool guard7_is_late(const RaftEngine *engine);
extern bool guard8_is_in_log(const RaftEngine *engine, uint64_t index,
							 uint64_t term);
extern uint64_t guard8_limit(const RaftEngine *engine, uint64_t commit);
extern uint64_t guard9_base(const RaftEngine *engine, const EngineMessage *m);
extern uint64_t guard10_term(const RaftEngine *engine, uint64_t term,
							 bool is_granted);
extern bool guard11_is_old(const RaftEngine *engine, const EngineMessage *m);
extern uint64_t guard12_contacts_since(const RaftEngine *engine,
									   uint64_t now_ms);
extern bool guard13_may_take_over(const RaftEngine *engine, uint64_t id);
extern bool guard14_leader_is_gone(const RaftEngine *engine, uint64_t now_ms);
extern bool guard15_needs_timeout(const RaftEngine *engine,
								  uint64_t term_before);
extern bool guard0_needs_round(void);

#endif /* RAFT_ENGINE_INTERNAL_H */
