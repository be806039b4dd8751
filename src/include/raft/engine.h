/*
 * engine.h
 *    The consensus algorithm as a step: event in, update out.
 *
 * The engine does no I/O, reads no clock and starts no thread; its caller does
 * all that.  Behind it stands libraft's raft_step() with the guards that the
 * library needs (engine_libraft.c).
 *
 * Memory: the engine copies no entry's data; each function says how long it
 * needs what it is given.  What an update points to is valid until the next
 * call that fills an update.
 *
 * Peers.  Messages come in through engine_receive() and go out in an update.
 * The caller carries them over streams, one each way between two members.  A
 * stream keeps the order.  When it breaks, the caller drops all that it still
 * held before it opens the next one.
 */
#ifndef RAFT_ENGINE_H
#define RAFT_ENGINE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/buf.h"
#include "lib/bytes.h"
#include "raft/log.h"
#include "utils/mmgr.h"

/* LogEntry.type; stored in the log */
#define ENTRY_COMMAND 1
#define ENTRY_BARRIER 2
#define ENTRY_CONFIGURATION 3

typedef enum EngineRole
{
	ENGINE_FOLLOWER,
	ENGINE_CANDIDATE,
	ENGINE_LEADER
} EngineRole;

typedef enum MemberRole
{
	MEMBER_VOTER,
	MEMBER_LEARNER
} MemberRole;

#define ENGINE_ADDRESS_BYTES 256
#define ENGINE_MAX_MEMBERS 64

typedef struct EngineMember
{
	uint64_t id;
	MemberRole role;
	char address[ENGINE_ADDRESS_BYTES];
} EngineMember;

typedef struct RaftEngine RaftEngine;

/* ---- messages between members; the numbers are sent on the wire ---- */

typedef enum EngineMessageKind
{
	MESSAGE_APPEND = 1,
	MESSAGE_APPEND_RESULT = 2,
	MESSAGE_VOTE = 3,
	MESSAGE_VOTE_RESULT = 4,
	MESSAGE_SNAPSHOT = 5,
	MESSAGE_TIMEOUT_NOW = 6,
	MESSAGE_READ = 7,
	MESSAGE_READ_RESULT = 8,
	MESSAGE_COMMIT = 9,
	MESSAGE_FORWARD = 10,
	MESSAGE_READ_INDEX = 11,
	MESSAGE_READ_INDEX_RESULT = 12
} EngineMessageKind;

/*
 * A MESSAGE_APPEND in an update is a descriptor: entries is NULL, because the
 * engine keeps no data.  When the stream has room, the sender loads the
 * nentries entries after prev_index from the log.  It may cut them into several
 * messages, each with its own prev_index and prev_term.  Before it loads them
 * it calls engine_append_is_current(): another leader may have replaced the
 * entries, or a checkpoint may have removed them.
 *
 * A MESSAGE_SNAPSHOT tells a member that the log no longer has the entries that
 * it needs.  The member fetches a snapshot that reaches .index at least.
 */
typedef struct EngineMessage
{
	EngineMessageKind kind;
	uint64_t from;
	uint64_t to;
	uint64_t term;
	union
	{
		struct
		{
			uint64_t prev_index;
			uint64_t prev_term;
			uint64_t commit_index;
			uint32_t nentries;
			const LogEntry *entries;
		} append;
		struct
		{
			uint64_t rejected; /* prev_index of what was rejected, or 0 */
			uint64_t last_index;
			uint64_t hint_term; /* G4: term of last_index; 0: no hint */
		} append_result;
		struct
		{
			uint64_t last_index;
			uint64_t last_term;
			bool disrupt_leader;
			bool is_pre_vote;
			bool is_voter; /* G5: the sender counts the receiver as one */
		} vote;
		struct
		{
			bool is_granted;
			bool is_pre_vote;
		} vote_result;
		struct
		{
			uint64_t index;
			uint64_t term; /* of index */
			uint64_t configuration_index;
			Bytes configuration;
		} snapshot;
		struct
		{
			uint64_t last_index;
			uint64_t last_term;
		} timeout_now;
		struct
		{
			uint64_t seq;
			uint64_t index; /* MESSAGE_READ_INDEX_RESULT only */
		} read;				/* all four kinds; raft/node_reads.c */
		struct
		{
			uint64_t index; /* of an entry of the message's term */
		} commit;
		struct
		{
			uint64_t origin;	 /* NodeStart.origin of the sender */
			uint64_t oldest_seq; /* that the sender still waits for */
			uint64_t first_seq;	 /* of commands[0] */
			uint32_t ncommands;
			const Bytes *commands;
		} forward; /* raft/node_proposals.c */
	};
} EngineMessage;

/* a snapshot to fetch from another member; it replaces this member's state */
typedef struct EngineInstall
{
	uint64_t from;
	uint64_t index;
	uint64_t term;
	uint64_t configuration_index;
	Bytes configuration;
} EngineInstall;

typedef struct EngineStart
{
	uint64_t id;
	const char *address;
	uint64_t term;
	uint64_t voted_for;
	uint32_t election_timeout_ms;
	uint32_t heartbeat_ms;
	uint32_t seed;
	/* the tables hold everything up to here */
	uint64_t applied_index;
	uint64_t applied_term;
	Bytes configuration; /* encoded, as of configuration_index */
	uint64_t configuration_index;
	/* the log: index, term, and the data of configurations after applied */
	uint64_t first_index; /* of the log */
	const LogEntry *entries;
	uint32_t nentries;
} EngineStart;

typedef struct EngineUpdate
{
	bool vote_changed; /* store term and voted_for before all else */
	uint64_t term;
	uint64_t voted_for;

	/* Append these to the log.  The first one may replace older entries. */
	const LogEntry *entries;
	uint32_t nentries;

	uint64_t commit_index; /* min(commit, persisted): apply up to here */
	EngineRole role;
	uint64_t leader_id;

	/*
	 * Send these, after vote and term are stored.  A leader sends before its
	 * own log is synced.
	 */
	const EngineMessage *messages;
	uint32_t nmessages;

	/*
	 * Not NULL: fetch this snapshot or a later one.  From now on the engine has
	 * no entries, and commit_index is 0.  Log and tables stay on disk until the
	 * snapshot has replaced them.  When the fetch has ended, well or not,
	 * destroy the engine and create it from disk again.
	 */
	const EngineInstall *install;
} EngineUpdate;

/*
 * Start from disk.  What start points to is needed during the call only.  A
 * sole voter leads at once, in a new term, and update->entries holds its first
 * entry, a barrier.  Returns NULL, with an explanation in error, if log, vote
 * and tables do not fit together.
 */
extern RaftEngine *engine_create(const EngineStart *start, uint64_t now_ms,
								 EngineUpdate *update, char *error,
								 size_t error_size);
extern void engine_destroy(RaftEngine *engine);

/* the time of engine_deadline_ms() has come */
extern void engine_tick(RaftEngine *engine, uint64_t now_ms,
						EngineUpdate *update);
extern uint64_t engine_deadline_ms(const RaftEngine *engine);
/* if that member is the leader, an election begins early */
extern void engine_report_unreachable(RaftEngine *engine, uint64_t now_ms,
									  uint64_t id, EngineUpdate *update);

/*
 * Propose commands.  update->entries then holds them with their indexes, and
 * the data of entry i is that of command i, not a copy.  False, without any
 * effect, if this member does not lead or is handing leadership over.
 */
extern bool engine_submit(RaftEngine *engine, uint64_t now_ms,
						  const Bytes *commands, uint32_t n,
						  EngineUpdate *update);

/* Would engine_submit() take commands now? */
extern bool engine_may_submit(const RaftEngine *engine);

/*
 * The entries up to index are durable, and the one at index has this term.  The
 * engine ignores a report about entries that have been replaced since.
 */
extern void engine_persisted(RaftEngine *engine, uint64_t now_ms,
							 uint64_t index, uint64_t term,
							 EngineUpdate *update);

/* the configuration entry at index has been applied */
extern void engine_configuration_applied(RaftEngine *engine, uint64_t now_ms,
										 uint64_t index, Bytes configuration,
										 EngineUpdate *update);

/*
 * The tables are durable up to index.  The engine forgets the entries up to
 * there, except for the last `keep` of them, which slow members may need.
 */
extern void engine_compacted(RaftEngine *engine, uint64_t now_ms,
							 uint64_t index, uint64_t term, uint32_t keep,
							 EngineUpdate *update);

/* ---- peers ---- */

/*
 * Take a message from another member.  False if no member of this cluster can
 * have sent it: the engine has ignored it, and the caller closes the
 * connection.  The data of update->entries is that of the message, not a copy.
 */
extern bool engine_receive(RaftEngine *engine, uint64_t now_ms,
						   const EngineMessage *message, EngineUpdate *update);

/* may a MESSAGE_APPEND from an earlier update still be loaded and sent? */
extern bool engine_append_is_current(const RaftEngine *engine,
									 const EngineMessage *message);
/* term of an entry in the log; 0: not there */
extern uint64_t engine_entry_term(const RaftEngine *engine, uint64_t index);

typedef enum EngineChangeKind
{
	CHANGE_ADD,		/* member.role: a learner, or a voter at once */
	CHANGE_PROMOTE, /* a learner that has caught up */
	CHANGE_REMOVE,
	CHANGE_ADDRESS
} EngineChangeKind;

typedef struct EngineChange
{
	EngineChangeKind kind;
	EngineMember member; /* id; role for ADD; address for ADD, ADDRESS */
} EngineChange;

typedef enum EngineChangeResult
{
	ENGINE_CHANGE_PROPOSED,
	ENGINE_CHANGE_NOT_LEADER,  /* or handing leadership over */
	ENGINE_CHANGE_IN_PROGRESS, /* another one is not yet committed */
	ENGINE_CHANGE_TOO_EARLY,   /* nothing of the own term is committed yet */
	ENGINE_CHANGE_OWN_REMOVAL, /* transfer leadership first */
	ENGINE_CHANGE_NOT_CAUGHT_UP,
	ENGINE_CHANGE_NO_MEMBER,
	ENGINE_CHANGE_NO_LEARNER,
	ENGINE_CHANGE_EXISTS, /* id or address */
	ENGINE_CHANGE_TOO_MANY
} EngineChangeResult;

/* one change of the configuration; update->entries then holds its entry */
extern EngineChangeResult engine_propose_configuration(
	RaftEngine *engine, uint64_t now_ms, const EngineChange *change,
	EngineUpdate *update);
/*
 * Begin to hand leadership to a voter; 0: to the one with the longest log.
 * Nothing can be proposed until that voter leads, or an election timeout has
 * passed.  False: this member does not lead, or there is no such voter.
 */
extern bool engine_transfer(RaftEngine *engine, uint64_t now_ms,
							uint64_t target, EngineUpdate *update);
/* the last entry on this member's disk, committed or not */
extern uint64_t engine_stored_index(const RaftEngine *engine);
/* the last entry that a member is known to have; 0 unless this one leads */
extern uint64_t engine_match_index(const RaftEngine *engine, uint64_t id);
/* Has a member enough of the log to vote?  False unless this one leads. */
extern bool engine_is_caught_up(const RaftEngine *engine, uint64_t id);
/* the newest entry of this member, on disk or not */
extern uint64_t engine_last_index(const RaftEngine *engine);
/* the first entry that a message may still name; the log may drop the others */
extern uint64_t engine_first_index(const RaftEngine *engine);

struct ReadRound;
/*
 * Begin a round for all reads that wait now: the update has a message for each
 * voter.  False: this member does not lead, or no entry of its own term is
 * committed yet.  See read_round.h.
 */
extern bool engine_read_begin(RaftEngine *engine, struct ReadRound *round,
							  EngineUpdate *update);
/*
 * Has a majority replied?  Then reads are served once round->index is applied.
 */
extern bool engine_read_is_done(const RaftEngine *engine,
								const struct ReadRound *round);
/*
 * The index for a MESSAGE_READ_INDEX if its sender and this leader are a
 * majority, so that no round is needed.  Otherwise 0.
 */
extern uint64_t engine_read_without_round(const RaftEngine *engine,
										  const EngineMessage *request);

/*
 * Messages as bytes.  The entries of a MESSAGE_APPEND must be loaded.  A
 * decoded message borrows from the bytes, and its array of entries lies in mcx.
 * False if the encoder cannot have written exactly these bytes.
 */
extern void engine_message_encode(const EngineMessage *message, Buf *out);
extern bool engine_message_decode(Bytes encoded, EngineMessage *message,
								  MemContext *mcx);

#ifdef USE_INJECTION
/*
 * Leave guards out, to see that they are needed: bits 1 << 1 to 1 << 14 for G1
 * to G15.  With 1 << 0 each read round counts as confirmed.
 */
extern void engine_test_disable_guards(uint32_t mask);
#endif

/* The newest configuration in the log, committed or not. */
extern uint32_t engine_nmembers(const RaftEngine *engine);
extern uint64_t engine_member_id(const RaftEngine *engine, uint32_t i);
extern uint32_t engine_nvoters(const RaftEngine *engine);
extern uint32_t engine_members(const RaftEngine *engine, EngineMember *members,
							   uint32_t max);
/* Is an entry of the current term committed and on disk?  Reads need that. */
extern bool engine_has_committed_in_term(const RaftEngine *engine);

/* at least one member; ids and addresses differ */
extern void engine_configuration_encode(const EngineMember *members, uint32_t n,
										Buf *out);
/* Returns the number of members; 0: no configuration, or more than max. */
extern uint32_t engine_configuration_decode(Bytes encoded,
											EngineMember *members,
											uint32_t max);

#endif /* RAFT_ENGINE_H */
