/*
 * maintenance.c
 *    Status, Alarm, Defragment, MoveLeader and Downgrade.
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/pbwire.h"
#include "utils/clock.h"
#include "utils/errcodes.h"
#include "utils/guc.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "command/command.h"
#include "readpinned.h"
#include "request/handler.h"
#include "state/alarm/alarm.h"
#include "state/membership/member.h"
#include "storage/ipc/raftstatus.h"

enum
{
	STATUS_VERSION = 2,
	STATUS_DB_SIZE = 3,
	STATUS_LEADER = 4,
	STATUS_RAFT_INDEX = 5,
	STATUS_RAFT_TERM = 6,
	STATUS_RAFT_APPLIED_INDEX = 7,
	STATUS_ERRORS = 8,
	STATUS_DB_SIZE_IN_USE = 9,
	STATUS_IS_LEARNER = 10,
	STATUS_STORAGE_VERSION = 11,
	STATUS_DB_SIZE_QUOTA = 12,
	STATUS_DOWNGRADE_INFO = 13
};

/* between two checks whether the defragmentation has ended */
#define DEFRAGMENT_POLL_MS 10
/* the same for a transfer of the leadership */
#define TRANSFER_POLL_MS 5

static ReqResult defragment_submit(Request *req);
static ReqResult defragment_begun(Request *req, const Completion *done);
static ReqResult defragment_poll(Request *req);
static ReqResult defragment_end(Request *req);
static ErrCode status_response(Request *req, const StoreVersion *v);
static void put_alarm_errors(Buf *out, const StoreVersion *v);
static void put_peer_errors(Buf *out, const RaftStatus *status);
static ErrCode alarm_list(Request *req, const StoreVersion *v);
static ReqResult transfer_begun(Request *req, const Completion *done);
static ReqResult transfer_poll(Request *req);
static ErrCode downgrade(Request *req, const StoreVersion *v);
static bool version_is_valid(const char *version);

/* Reports the state of this member, so it needs no read barrier. */
ReqResult
command_status(Request *req)
{
	return readpinned_run_need(req, NEED_IDENTITY, BYTES_EMPTY,
							   status_response);
}

/*
 * The dbSize of Status and of the metrics, in bytes.  Tools read it in two
 * ways: dbSize - dbSizeInUse is what a defragmentation would release, and
 * dbSize / quota is how close the store is to NOSPACE.  Both hold in etcd,
 * where free pages count toward the quota.  Our dead rows do not, so they are
 * added only up to three quarters of the capacity, which is below the usual
 * thresholds of alerts.  A larger dbSize is exactly the used size.
 */
uint64_t
command_db_size(const StoreVersion *v)
{
	const uint64_t in_use = raftstatus_used_bytes(v);
	const uint64_t limit = raftstatus_capacity_bytes() / 4 * 3;

	if (in_use >= limit)
		return in_use;
	return in_use + size_min(atomic_load(&raftstatus_get()->reclaimable_bytes),
							 limit - in_use);
}

/* List the active alarms that this member knows. */
static ErrCode
alarm_list(Request *req, const StoreVersion *v)
{
	const Etcdserverpb__AlarmRequest *message = req->message;
	AlarmCursor alarm = {0};

	while (alarmlist_next(v, &alarm))
	{
		if ((uint32_t) message->alarm == ALARM_NONE ||
			(uint32_t) message->alarm == alarm.type)
			alarm_put_field(&req->response.body, ALARM_RESPONSE_ALARMS,
							alarm.member_id, alarm.type);
	}
	return ERR_NONE;
}

ReqResult
command_alarm(Request *req)
{
	const Etcdserverpb__AlarmRequest *message = req->message;
	LogOp op = {
		.kind = LOGOP_ALARM,
		.alarm.is_on = message->action ==
					   ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE,
		.alarm.member_id = message->memberid,
		.alarm.type = (uint32_t) message->alarm,
	};

	switch ((int) message->action)
	{
		case ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET:
			return readpinned_run_need(req, NEED_ANY_NAME, BYTES_EMPTY,
									   alarm_list);
		case ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE:
		case ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE:
			return request_propose(req, &op, NULL);
		default:
			return request_fail(req, ERR_UNKNOWN_METHOD);
	}
}

/*
 * The raft worker returns free memory of the store to the system at once, and
 * vacuums the tables in small steps between batches of writes.  Other requests
 * do not wait for that; only this response does.
 */
ReqResult
command_defragment(Request *req)
{
	ErrCode error = readpinned_check_need(req, NEED_ROLE_OR_ADMIN,
										  BYTES_LITERAL(AUTH_ROLE_COMPACT));
	int64_t *compacted;

	if (error != ERR_NONE)
		return request_fail(req, error);
	req->handler.state = compacted = mcx_alloc(req->mcx, sizeof(*compacted));
	*compacted = store_pin()->compacted_revision;
	store_unpin();
	return defragment_submit(req);
}

/*
 * Wait until the last compaction has removed its versions, so that none of them
 * stays in the tables.
 */
static ReqResult
defragment_submit(Request *req)
{
	const int64_t *compacted = req->handler.state;

	if (atomic_load(&raftstatus_get()->removed_revision) < *compacted)
		return request_wait_until(
			req, clock_monotonic_ms() + DEFRAGMENT_POLL_MS, defragment_submit);
	return request_submit(req, SUBMIT_DEFRAGMENT, BYTES_EMPTY,
						  defragment_begun);
}

/*
 * The raft worker has begun.  Its reply has the sequence number that
 * RaftStatus.defragmented reaches at the end.
 */
static ReqResult
defragment_begun(Request *req, const Completion *done)
{
	uint64_t *sequence;

	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	sequence = mcx_alloc(req->mcx, sizeof(*sequence));
	*sequence = (uint64_t) done->count;
	req->handler.state = sequence;
	return defragment_poll(req);
}

static ReqResult
defragment_poll(Request *req)
{
	const uint64_t *sequence = req->handler.state;

	if (atomic_load(&raftstatus_get()->defragmented) >= *sequence)
		return defragment_end(req);
	return request_wait_until(req, clock_monotonic_ms() + DEFRAGMENT_POLL_MS,
							  defragment_poll);
}

/* Respond with the result of the last defragmentation. */
static ReqResult
defragment_end(Request *req)
{
	const int rc = atomic_load(&raftstatus_get()->defragment_rc);

	if (rc == ENOSPC || rc == EDQUOT)
		return request_fail(req, ERR_NO_SPACE_TO_DEFRAGMENT);
	return rc == 0 ? REQ_DONE : request_fail(req, ERR_TABLES_UNREADABLE);
}

/* As in etcd, only the leader takes this request. */
ReqResult
command_move_leader(Request *req)
{
	const Etcdserverpb__MoveLeaderRequest *message = req->message;
	const RaftStatus *status = raftstatus_get();
	uint64_t own_id = atomic_load(&status->member_id);
	ErrCode error = readpinned_check_need(req, NEED_ADMIN, BYTES_EMPTY);
	uint64_t *first_term;
	Buf target;

	if (error != ERR_NONE)
		return request_fail(req, error);
	if (atomic_load(&status->leader_id) != own_id)
		return request_fail(req, ERR_NOT_LEADER);
	if (message->targetid == own_id)
		return REQ_DONE;
	if (member_status(message->targetid) == NULL)
		return request_fail(req, ERR_BAD_LEADER_TRANSFEREE);
	req->handler.state = first_term = mcx_alloc(req->mcx, sizeof(*first_term));
	*first_term = atomic_load(&status->term);
	buf_init(&target, req->mcx);
	buf_put_u64(&target, message->targetid);
	return request_submit(req, SUBMIT_CLUSTER, buf_bytes(&target),
						  transfer_begun);
}

static ReqResult
transfer_begun(Request *req, const Completion *done)
{
	if (done->error != ERR_NONE)
		return request_fail(req, done->error);
	return transfer_poll(req);
}

/*
 * Wait until the target leads.  If a vote was lost, another member may win the
 * election instead, and then nothing continues the transfer.
 */
static ReqResult
transfer_poll(Request *req)
{
	const Etcdserverpb__MoveLeaderRequest *message = req->message;
	const uint64_t *first_term = req->handler.state;
	/* in this order, so that the leader is not one of an earlier term */
	const uint64_t term = atomic_load(&raftstatus_get()->term);
	const uint64_t leader_id = atomic_load(&raftstatus_get()->leader_id);
	int64_t now_ms = clock_monotonic_ms();

	if (leader_id == message->targetid)
		return REQ_DONE;
	if ((leader_id != 0 && term > *first_term) ||
		now_ms >= req->started_ms + guc_request_timeout_ms())
		return request_fail(req, ERR_TIMEOUT_LEADER_TRANSFER);
	return request_wait_until(req, now_ms + TRANSFER_POLL_MS, transfer_poll);
}

/*
 * No earlier release can read the tables of this one, so no target is valid,
 * and there is never a downgrade to cancel.
 */
ReqResult
command_downgrade(Request *req)
{
	return readpinned_run_need(req, NEED_ADMIN, BYTES_EMPTY, downgrade);
}

static ErrCode
downgrade(Request *req, const StoreVersion *v)
{
	const Etcdserverpb__DowngradeRequest *message = req->message;

	switch ((int) message->action)
	{
		case ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__VALIDATE:
		case ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__ENABLE:
			return version_is_valid(message->version) ?
					   ERR_INVALID_DOWNGRADE_TARGET_VERSION :
					   ERR_WRONG_DOWNGRADE_VERSION_FORMAT;
		case ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__CANCEL:
			return ERR_NO_INFLIGHT_DOWNGRADE;
		default:
			return ERR_UNKNOWN_METHOD;
	}
}

/*
 * Is it major.minor or major.minor.patch?  "-pre" or "+build" may follow the
 * patch.
 */
static bool
version_is_valid(const char *version)
{
	int nparts = 0;

	for (;;)
	{
		size_t n = strspn(version, "0123456789");

		if (n == 0 || n > 9)
			return false;
		version += n;
		nparts++;
		if (*version != '.' || nparts == 3)
			break;
		version++;
	}
	return nparts >= 2 && (*version == '\0' ||
						   (nparts == 3 && strchr("-+", *version) != NULL &&
							version[1] != '\0'));
}

/* Write the alarms as etcd's error texts, which end with a blank. */
static void
put_alarm_errors(Buf *out, const StoreVersion *v)
{
	AlarmCursor alarm = {0};

	while (alarmlist_next(v, &alarm))
	{
		char text[64];

		snprintf(text, sizeof(text), "memberID:%" PRIu64 " alarm:%s ",
				 alarm.member_id, alarm_name(alarm.type));
		pbwire_put_bytes(out, STATUS_ERRORS, bytes_from_cstr(text));
	}
}

/* Members that were started with different lists show up here. */
static void
put_peer_errors(Buf *out, const RaftStatus *status)
{
	uint64_t other_id = atomic_load(&status->peers.other_cluster_id);
	char text[160];

	/* also a member that dials no other one, because its list lacks them */
	if (other_id != 0)
	{
		snprintf(text, sizeof(text),
				 "claviger: cluster ID mismatch with a peer of cluster %" PRIx64
				 "; compare --initial-cluster and --initial-cluster-token",
				 other_id);
		pbwire_put_bytes(out, STATUS_ERRORS, bytes_from_cstr(text));
	}
	for (size_t i = 0; i < lengthof(status->members); i++)
	{
		uint64_t id = atomic_load(&status->members[i].id);

		if (id == 0 || !atomic_load(&status->members[i].is_other_cluster))
			continue;
		snprintf(text, sizeof(text),
				 "claviger: another cluster answers at "
				 "the peer URL of member %" PRIx64,
				 id);
		pbwire_put_bytes(out, STATUS_ERRORS, bytes_from_cstr(text));
	}
}

static ErrCode
status_response(Request *req, const StoreVersion *v)
{
	const RaftStatus *status = raftstatus_get();
	uint64_t leader = atomic_load(&status->leader_id);
	Buf *out = &req->response.body;
	char version[ETCD_VERSION_BYTES];

	pbwire_put_bytes(out, STATUS_VERSION,
					 bytes_from_cstr(guc_emulated_etcd_version));
	pbwire_put_uint(out, STATUS_DB_SIZE, command_db_size(v));
	pbwire_put_uint(out, STATUS_LEADER, leader);
	pbwire_put_uint(out, STATUS_RAFT_INDEX, atomic_load(&status->commit_index));
	pbwire_put_uint(out, STATUS_RAFT_TERM, atomic_load(&status->term));
	pbwire_put_uint(out, STATUS_RAFT_APPLIED_INDEX, v->applied_index);
	if (leader == 0)
		pbwire_put_bytes(out, STATUS_ERRORS,
						 bytes_from_cstr(err_info(ERR_NO_LEADER)->text));
	if (follow_is_active(&v->follow))
		pbwire_put_bytes(out, STATUS_ERRORS,
						 bytes_from_cstr(err_info(ERR_FOLLOWING)->text));
	put_alarm_errors(out, v);
	put_peer_errors(out, status);
	pbwire_put_uint(out, STATUS_DB_SIZE_IN_USE, raftstatus_used_bytes(v));
	pbwire_put_uint(out, STATUS_IS_LEARNER, atomic_load(&status->is_learner));
	pbwire_put_bytes(out, STATUS_STORAGE_VERSION,
					 bytes_from_cstr(guc_etcd_minor_version(".0", version)));
	pbwire_put_uint(out, STATUS_DB_SIZE_QUOTA, raftstatus_capacity_bytes());
	/* an empty message means that no downgrade is active */
	pbwire_put_bytes_always(out, STATUS_DOWNGRADE_INFO, BYTES_EMPTY);
	return ERR_NONE;
}
