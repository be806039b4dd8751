/*
 * replicate_receive.c
 *    Passes the frames of the other members to the node, or to the file that
 *    they concern.
 *
 * A follower whose log or apply cannot keep up leaves the leader's stream
 * unread. The leader then treats it as any slow member (replicate.c).
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "common/logop.h"
#include "membercall.h"
#include "peerprobe.h"
#include "raftworker/corrupt/corrupt_check.h"
#include "raftworker/health/shortage.h"
#include "raftworker/memberrequest.h"
#include "raftworker/snapshot_transfer.h"
#include "raftworker/transport/peer.h"
#include "raftworker/worker_internal.h"
#include "storage/ipc/raftstatus.h"

/* a follower stops reading when so much waits for its log and apply */
#define FOLLOWER_BYTES (server_budget.log_queue_bytes)
/* the turns of four voters, and the election (raft/engine_failover.c) */
#define EARLY_ELECTION_HEARTBEATS 3

static uint64_t paused;		/* the member that is not read; 0: none */
static MemContext *scratch; /* of the message that has come */

static bool on_frame(uint64_t from, PeerFrameKind kind, Bytes frame);
static void on_connected(uint64_t id);
static void on_unreachable(uint64_t id);
static void on_call(PeerCall *call, uint64_t from);
static bool take_message(uint64_t from, Bytes frame);
static bool take_commands(EngineMessage *m);

/* Give the transport its callbacks. */
void
replicate_init(void)
{
	static const PeerOps ops = {
		.on_frame = on_frame,
		.on_connected = on_connected,
		.on_unreachable = on_unreachable,
		.on_call = on_call,
	};

	scratch = mcx_create(NULL, "message of a peer");
	peer_init(atomic_load(&raftstatus_get()->cluster_id), consensus->own_id,
			  &ops);
	membercall_start();
}

void
replicate_pause_if_behind(void)
{
	uint64_t id = 0;

	if (consensus->role == ENGINE_FOLLOWER &&
		logthread_queued_bytes() + applythread_load().bytes > FOLLOWER_BYTES)
		id = consensus->leader_id != 0 ? consensus->leader_id : paused;
	if (id != paused)
		peer_pause(id);
	paused = id;
}

bool
replicate_is_paused(void)
{
	return paused != 0;
}

static bool
on_frame(uint64_t from, PeerFrameKind kind, Bytes frame)
{
	switch (kind)
	{
		case PEER_FRAME_RAFT:
			return take_message(from, frame);
		case PEER_FRAME_PROGRESS:
			return confchange_take_progress(from, frame);
		case PEER_FRAME_MATCH:
			return rollback_take_match(from, frame);
		case PEER_FRAME_HASH:
			return corrupt_check_on_frame(from, frame);
		case PEER_FRAME_STATUS:
			return memberstatus_take_frame(from, frame);
		case PEER_FRAME_PROBE:
			return peerprobe_take_frame(from, frame);
		case PEER_FRAME_LEASE_BATCH:
			return lease_forward_take_batch(from, frame);
		case PEER_FRAME_LEASE_REPLY:
			return lease_forward_take_reply(frame);
		default:
			/* a later release may have more to say */
			return true;
	}
}

static void
on_connected(uint64_t id)
{
	consensus_step(&(NodeEvent) {.kind = NODE_CONNECTED, .connected_to = id});
	corrupt_check_on_connected();
	memberstatus_on_connected(id);
	peerprobe_on_connected();
	lease_forward_on_connected(id);
}

static void
on_unreachable(uint64_t id)
{
	/* first, because the step forgets the leader */
	if (id == consensus->leader_id)
		atomic_store(&raftstatus_get()->leader_expected_ms,
					 clock_monotonic_ms() +
						 EARLY_ELECTION_HEARTBEATS * guc_heartbeat_interval);
	consensus_step(&(NodeEvent) {.kind = NODE_UNREACHABLE, .unreachable = id});
}

/* The first frame says what a call is for.  Thread: one for each call. */
static void
on_call(PeerCall *call, uint64_t from)
{
	Buf frame;

	buf_init(&frame, NULL);
	if (peercall_receive(call, &frame))
	{
		if (frame.len > 0 && frame.data[0] == MEMBERREQUEST_MAGIC)
			membercall_serve(call, from, buf_bytes(&frame));
		else
			snapshot_send_serve(call, from, buf_bytes(&frame));
	}
	buf_free(&frame);
}

/*
 * Decode and check a frame, and pass it to the node.  Returns false if the
 * frame is invalid.
 */
static bool
take_message(uint64_t from, Bytes frame)
{
	EngineMessage m;

	mcx_reset(scratch);
	if (engine_message_decode(frame, &m, scratch) && m.from == from &&
		(m.kind != MESSAGE_FORWARD || take_commands(&m)))
	{
		if (from == consensus->leader_id && consensus->role == ENGINE_FOLLOWER)
			leases_note_leader();
		if (!shortage_admit_message(&m, frame.len))
			return true;
		/* the follower repeats what it does not find in the log */
		if (m.kind == MESSAGE_FORWARD && monitor_backlog_is_full())
			return true;
		if (consensus_step(&(NodeEvent) {.kind = NODE_MESSAGE, .message = &m}))
			return true;
	}
	elog_error("member %" PRIx64
			   " sent a malformed message: kind %d, %zu bytes",
			   from, (int) m.kind, frame.len);
	return false;
}

/*
 * Check the commands of a MESSAGE_FORWARD, and give them the leader's time.
 * The follower may have read only some clocks yet, or may have been paused.
 * False if a command is malformed, because it would end every member at apply,
 * for good.
 */
static bool
take_commands(EngineMessage *m)
{
	Bytes *commands = mcx_alloc(scratch, m->forward.ncommands * sizeof(Bytes));

	for (uint32_t i = 0; i < m->forward.ncommands; i++)
	{
		Buf encoded = {.mcx = scratch};
		LogOp op;

		commands[i] = m->forward.commands[i];
		/* empty: the client has given up */
		if (commands[i].len == 0)
			continue;
		if (!logop_decode(commands[i], &op, scratch))
			return false;
		if (clock_is_confirmed())
			logop_stamp(&op);
		else
			op.is_time_unconfirmed = op.time_ms != 0;
		/* a buffer that grows in a context leaves its old copies there */
		(void) buf_reserve(&encoded, commands[i].len);
		logop_encode(&op, &encoded);
		commands[i] = buf_bytes(&encoded);
	}
	m->forward.commands = commands;
	return true;
}
