/*
 * confchange.c
 *    Configuration changes: makes raft and the connections follow the member
 *    table.
 *
 * Clients change the member table by log operations, like any other state.  The
 * leader then changes the raft configuration, one member at a time:
 *
 *  new in the table    enters the configuration without a vote
 *  no learner          gets its vote when it is connected and has caught up
 *  removed             leaves the configuration; a leader hands over first
 *
 * So a member that is added and never started costs no majority, and each
 * leader goes on where the last one stopped.
 *
 * Every member shows the configuration in RaftStatus.members.  The leader tells
 * the others how far each member is, in a frame with these for each member:
 * id (u64), match index (u64), caught up (u8).
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "raftworker/transport/peer.h"
#include "raftworker/worker_internal.h"
#include "state/membership/member.h"
#include "state/membership/urls.h"
#include "storage/ipc/raftstatus.h"

static_assert(STATUS_MAX_MEMBERS >= ENGINE_MAX_MEMBERS,
			  "RaftStatus must have room for each configuration");

typedef struct Configuration
{
	EngineMember members[ENGINE_MAX_MEMBERS];
	uint32_t n;
} Configuration;

static Configuration applied;
static Configuration newest; /* in the log, as of the last look */
static bool has_changed;	 /* applied, since the last iteration */
static int64_t next_look_ms;

static bool add_or_promote(const StoreVersion *v);
static void remove_one(const StoreVersion *v);
static bool change(EngineChangeKind kind, const MemberInfo *info,
				   const char *event);
static bool is_caught_up(uint64_t id);
static void send_progress(void);
static bool connect_members(const StoreVersion *v, char *error,
							size_t error_size);
static Bytes url_in_log(const EngineMember *member);
static PeerState state_of(uint64_t id);
static void show_members(const StoreVersion *v);
static void show_member(const EngineMember *member);
static MemberStatus *find_status(uint64_t id);
static void look_at_log(void);
static bool is_in_raft(uint64_t id);
static const EngineMember *find_member(const Configuration *c, uint64_t id);

void
confchange_init(Bytes configuration)
{
	char error[1024];

	confchange_note_configuration(configuration);
	look_at_log();
	if (!connect_members(store_pin(), error, sizeof(error)))
		elog_fatal("%s", error);
	store_unpin();
}

void
confchange_note_configuration(Bytes configuration)
{
	applied.n = engine_configuration_decode(configuration, applied.members,
											ENGINE_MAX_MEMBERS);
	consensus_state_set_applied(applied.members, applied.n);
	has_changed = true;
}

/* Works after a change, and else once in a heartbeat interval. */
void
confchange_work(void)
{
	const StoreVersion *v;
	char error[1024];

	has_changed |= applythread_take_member_change();
	if (!has_changed && clock_coarse_ms() < next_look_ms)
		return;
	next_look_ms = clock_coarse_ms() + guc_heartbeat_interval * 3 / 4;
	look_at_log();
	v = store_pin();
	if (has_changed && !connect_members(v, error, sizeof(error)))
		elog_error("%s", error);
	has_changed = false;
	show_members(v);
	if (consensus->role == ENGINE_LEADER)
		send_progress();
	if (consensus->is_ready && !add_or_promote(v))
		remove_one(v);
	store_unpin();
}

/*
 * Publish the members' progress as the leader reports it; other senders are
 * ignored.  Returns false if the frame is malformed.
 */
bool
confchange_take_progress(uint64_t from, Bytes frame)
{
	Cursor cur = cursor_make(frame);

	while (cursor_left(&cur) > 0)
	{
		MemberStatus *status;
		uint64_t id;
		uint64_t match_index;
		uint8_t caught_up;

		if (!cursor_get_u64(&cur, &id) || id == 0 ||
			!cursor_get_u64(&cur, &match_index) ||
			!cursor_get_u8(&cur, &caught_up))
			return false;
		if (from != consensus->leader_id || (status = find_status(id)) == NULL)
			continue;
		atomic_store(&status->match_index, match_index);
		atomic_store(&status->is_caught_up, caught_up != 0);
	}
	return true;
}

/* An election would make a second cluster of the members of one list. */
bool
confchange_is_disputed(void)
{
	for (uint32_t i = 0;
		 consensus->last_index == BOOTSTRAP_FIRST_INDEX && i < applied.n; i++)
	{
		if (state_of(applied.members[i].id) == PEER_OTHER_CLUSTER)
			return true;
	}
	return false;
}

/* Chooses the connected voter with the longest log that is not set aside. */
bool
confchange_hand_over(ConditionSet unfit)
{
	const RaftEngine *engine = node_engine(consensus->node);
	const StoreVersion *v = store_pin();
	const EngineMember *own;
	uint32_t first;
	uint64_t best = 0;

	look_at_log();
	/*
	 * Among equals, choose the member that follows this one.  Otherwise two
	 * members that cannot lead would keep choosing each other.
	 */
	own = find_member(&newest, consensus->own_id);
	first = own == NULL ? 0 : (uint32_t) (own - newest.members);
	for (uint32_t i = 0; i < newest.n; i++)
	{
		const EngineMember *member = &newest.members[(first + i) % newest.n];
		uint64_t id = member->id;

		if (id != consensus->own_id && member->role == MEMBER_VOTER &&
			state_of(id) == PEER_CONNECTED && member_find(v, id) != NULL &&
			!replicate_is_withheld(id) &&
			(raftstatus_member_conditions(member_status(id)) & unfit) == 0 &&
			engine_match_index(engine, id) > engine_match_index(engine, best))
			best = id;
	}
	store_unpin();
	return best != 0 && confchange_transfer(best);
}

/* The next leader continues with the remaining time of the leases. */
bool
confchange_transfer(uint64_t to)
{
	lease_checkpoint_all();
	return consensus_step(
		&(NodeEvent) {.kind = NODE_TRANSFER, .transfer_to = to});
}

/* ---- the leader changes the configuration ---- */

/* False if no member of the table is due for that. */
static bool
add_or_promote(const StoreVersion *v)
{
	COWTREE_FOREACH (item, &v->members)
	{
		MemberInfo info = member_info(container_of(item, MemberEntry, item));
		const EngineMember *known = find_member(&newest, info.id);

		if (known == NULL && newest.n < ENGINE_MAX_MEMBERS)
			return change(CHANGE_ADD, &info, "starts receiving the log");
		if (known != NULL && known->role == MEMBER_LEARNER &&
			!info.is_learner && is_caught_up(info.id))
			return change(CHANGE_PROMOTE, &info,
						  "has caught up and is now a voter");
	}
	return false;
}

/*
 * Take one removed member out of the raft configuration.  A removed leader goes
 * last, and hands over first.
 */
static void
remove_one(const StoreVersion *v)
{
	for (uint32_t i = 0; i < newest.n; i++)
	{
		MemberInfo info = {.id = newest.members[i].id};

		if (info.id != consensus->own_id &&
			member_find_removed(v, info.id) != NULL)
		{
			(void) change(CHANGE_REMOVE, &info, "leaves the cluster");
			return;
		}
	}
	if (member_find_removed(v, consensus->own_id) != NULL)
		(void) confchange_hand_over(0);
}

/* False: another change is under way.  For the address see url_in_log(). */
static bool
change(EngineChangeKind kind, const MemberInfo *info, const char *event)
{
	EngineChange c = {.kind = kind,
					  .member = {.id = info->id, .role = MEMBER_LEARNER}};
	Bytes urls = info->peer_urls;
	Bytes url;

	if (urls_next(&urls, &url))
		snprintf(c.member.address, sizeof(c.member.address), "%" PRIx64 " %.*s",
				 info->id, (int) url.len, url.data);
	if (!consensus_step(&(NodeEvent) {.kind = NODE_CHANGE, .change = &c}))
		return false;
	elog_info("member %" PRIx64 " %s", info->id, event);
	return true;
}

static bool
is_caught_up(uint64_t id)
{
	return state_of(id) == PEER_CONNECTED &&
		   engine_is_caught_up(node_engine(consensus->node), id);
}

/*
 * Tell all members, including this one, how much of the log each of them has.
 */
static void
send_progress(void)
{
	const RaftEngine *engine = node_engine(consensus->node);
	static Buf frame;

	frame.len = 0;
	for (uint32_t i = 0; i < newest.n; i++)
	{
		buf_put_u64(&frame, newest.members[i].id);
		buf_put_u64(&frame, engine_match_index(engine, newest.members[i].id));
		buf_put_u8(&frame, is_caught_up(newest.members[i].id));
	}
	for (uint32_t i = 0; i < newest.n; i++)
	{
		if (newest.members[i].id == consensus->own_id)
			(void) confchange_take_progress(consensus->own_id,
											buf_bytes(&frame));
		else
		{
			(void) peer_send(newest.members[i].id, PEER_FRAME_PROGRESS,
							 buf_bytes(&frame));
			rollback_send_match(newest.members[i].id);
		}
	}
}

/* ---- connections ---- */

/*
 * Pass all members to the transport.  A removed member stays one until a
 * configuration without it is applied, because its vote may be needed until
 * then.
 */
static bool
connect_members(const StoreVersion *v, char *error, size_t error_size)
{
	const CowTree *trees[] = {&v->members, &v->removed_members};
	size_t most = v->members.nitems + v->removed_members.nitems + newest.n;
	PeerAddress *members = xcalloc(most, sizeof(*members));
	uint32_t nmembers = 0;
	uint32_t nremoved = 0;

	for (size_t t = 0; t < lengthof(trees); t++)
	{
		COWTREE_FOREACH (item, trees[t])
		{
			MemberInfo info =
				member_info(container_of(item, MemberEntry, item));
			bool is_removed = info.is_removed && !is_in_raft(info.id);

			members[nmembers++] =
				(PeerAddress) {info.id, info.peer_urls, is_removed};
			nremoved += is_removed;
		}
	}
	for (const EngineMember *m = newest.members; m < newest.members + newest.n;
		 m++)
	{
		if (member_find(v, m->id) == NULL &&
			member_find_removed(v, m->id) == NULL)
			members[nmembers++] = (PeerAddress) {m->id, url_in_log(m), false};
	}
	peer_set_members(members, nmembers);
	free(members);
	return peer_start(nmembers - nremoved > 1, error, error_size);
}

/*
 * After a crash the tables may lack a member whose vote is needed to apply the
 * log.  So the address of an added member is its id, a space, and a URL.
 */
static Bytes
url_in_log(const EngineMember *member)
{
	const char *space = strchr(member->address, ' ');

	return space != NULL ? bytes_from_cstr(space + 1) : BYTES_EMPTY;
}

static PeerState
state_of(uint64_t id)
{
	return id == consensus->own_id ? PEER_CONNECTED : peer_state(id);
}

/* ---- what other processes see ---- */

/* Update the members in RaftStatus, which the other processes read. */
static void
show_members(const StoreVersion *v)
{
	RaftStatus *status = raftstatus_get();
	const MemberEntry *own = member_find(v, consensus->own_id);

	if (own != NULL)
		atomic_store(&status->is_learner, own->is_learner);
	else if (!is_in_raft(consensus->own_id))
		atomic_store(&status->is_removed, true);
	for (uint32_t i = 0; i < STATUS_MAX_MEMBERS; i++)
	{
		uint64_t id = atomic_load(&status->members[i].id);

		if (id != 0 && find_member(&applied, id) == NULL)
			atomic_store(&status->members[i].id, 0);
	}
	for (uint32_t i = 0; i < applied.n; i++)
		show_member(&applied.members[i]);
}

/*
 * Update one member's status.  The id is written last, so that readers do not
 * find a half-filled new entry.
 */
static void
show_member(const EngineMember *member)
{
	MemberStatus *status = find_status(member->id);
	PeerState state = state_of(member->id);

	Assert(member->id != 0);
	if (status == NULL)
	{
		status = find_status(0);
		atomic_store(&status->connected_since_ms, 0);
		atomic_store(&status->match_index, 0);
		atomic_store(&status->is_caught_up, false);
		atomic_store(&status->newest_format, 0);
		atomic_store(&status->conditions, CONDITION_UNREACHABLE);
	}
	atomic_store(&status->is_voter, member->role == MEMBER_VOTER);
	atomic_store(&status->is_other_cluster, state == PEER_OTHER_CLUSTER);
	if (state != PEER_CONNECTED)
		atomic_store(&status->connected_since_ms, 0);
	else if (atomic_load(&status->connected_since_ms) == 0)
		atomic_store(&status->connected_since_ms, clock_monotonic_ms());
	atomic_store(&status->id, member->id);
	/* a member does not get the configuration that removes it */
	if (state == PEER_SAYS_REMOVED)
		atomic_store(&raftstatus_get()->is_removed, true);
}

/* With id 0, finds a free slot.  Returns NULL if there is none. */
static MemberStatus *
find_status(uint64_t id)
{
	MemberStatus *members = raftstatus_get()->members;

	for (uint32_t i = 0; i < STATUS_MAX_MEMBERS; i++)
	{
		if (atomic_load(&members[i].id) == id)
			return &members[i];
	}
	return NULL;
}

/* ---- configurations ---- */

static void
look_at_log(void)
{
	newest.n = engine_members(node_engine(consensus->node), newest.members,
							  ENGINE_MAX_MEMBERS);
}

static bool
is_in_raft(uint64_t id)
{
	return find_member(&applied, id) != NULL ||
		   find_member(&newest, id) != NULL;
}

static const EngineMember *
find_member(const Configuration *c, uint64_t id)
{
	for (uint32_t i = 0; i < c->n; i++)
	{
		if (c->members[i].id == id)
			return &c->members[i];
	}
	return NULL;
}
