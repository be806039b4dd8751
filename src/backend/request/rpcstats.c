/*
 * rpcstats.c
 *    How often each RPC was called, by whom, and how it ended.
 *
 * The cells of one RPC:
 *
 *  started | received | sent | handled[17] | times if failed | times if succeeded
 *
 * A Get takes only a few microseconds, so nothing is counted that other cells
 * imply.  A unary call receives one message, and sends one if it succeeds.  The
 * number of calls that succeeded is the number of their times.
 *
 * A request that no client has sent as an RPC (for a health page, say) has no
 * cells.  Behind the cells of the last RPC are those of the clients' releases.
 *
 * Each call also counts toward the traffic of its sender
 * (storage/ipc/traffic.h). The sender is the user that the request's own
 * credential proves, or else the address.  It is never a name that the client
 * merely claims, or an earlier user of the connection, which a proxy may share
 * among its clients.
 */
#include "server.h"

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "authn/sessiontoken.h"
#include "request/ratelimit.h"
#include "request/rpcstats.h"
#include "request/status.h"

enum
{
	CELL_STARTED,
	CELL_RECEIVED,
	CELL_SENT,
	CELL_HANDLED,
	CELL_TIMES = CELL_HANDLED + RPCSTATS_CODES,
	CELLS_PER_RPC = CELL_TIMES + 2 * STAT_TIMES_CELLS,

	CELLS_VERSIONS = STATS_RPCS + RPC_COUNT * CELLS_PER_RPC,
	CELLS_END = CELLS_VERSIONS + 2 * RPCSTATS_VERSIONS
};

static_assert((int) CELLS_END <= (int) STATS_OPERATIONS,
			  "the cells of the control area are too few for the RPCs");

/* a result of refusal_of() */
#define NO_REFUSAL TRAFFIC_COUNTERS

/* indexes of the clients' releases; 0 to 15 are 3.0 to 3.15 */
enum
{
	VERSION_OTHER = RPCSTATS_VERSIONS - 2,
	VERSION_NONE
};

static const char *const code_names[RPCSTATS_CODES] = {"OK",
													   "Canceled",
													   "Unknown",
													   "InvalidArgument",
													   "DeadlineExceeded",
													   "NotFound",
													   "AlreadyExists",
													   "PermissionDenied",
													   "ResourceExhausted",
													   "FailedPrecondition",
													   "Aborted",
													   "OutOfRange",
													   "Unimplemented",
													   "Internal",
													   "Unavailable",
													   "DataLoss",
													   "Unauthenticated"};

/* the RPC table is in a higher layer; only the kinds are needed here */
static const uint8_t rpc_kinds[RPC_COUNT] = {
#define RPC(symbol, service, method, kind, flags, request, response, handler) \
	[symbol] = kind,
#include "request/rpclist.h"
#undef RPC
};

static TrafficCounter refusal_of(ErrCode error);
static void charge(const Request *req, TrafficCounter counter, uint64_t n);
static void add(const Request *req, uint32_t cell, uint64_t n);
static uint64_t get(RpcId id, uint32_t cell);
static uint32_t version_of(Bytes text);

void
rpcstats_started(Request *req)
{
	bool is_stream = req->rpc->kind != RPC_UNARY;

	add(req, CELL_STARTED, 1);
	req->stats.nrequests++;
	if (req->rpc->id != RPC_NONE)
		stat_add(CELLS_VERSIONS +
					 2 * version_of(req->protocol.client_api_version) +
					 is_stream,
				 1);
}

void
rpcstats_received(Request *req, size_t bytes)
{
	if (req->rpc->kind != RPC_UNARY)
		add(req, CELL_RECEIVED, 1);
	counter_add(COUNTER_CLIENT_RECEIVED_BYTES, bytes);
	if (req->rpc->kind == RPC_BIDI)
	{
		/* the previous message may have needed no permission and no response */
		if (req->message != NULL)
			rpcstats_identified(req);
		req->stats.nrequests++;
	}
	req->stats.received_bytes += bytes;
}

void
rpcstats_sent(Request *req, size_t bytes)
{
	Assert(req->state != REQ_RECEIVED);
	if (req->rpc->kind != RPC_UNARY)
		add(req, CELL_SENT, 1);
	counter_add(COUNTER_CLIENT_SENT_BYTES, bytes);
	rpcstats_identified(req);
	charge(req, TRAFFIC_SENT_BYTES, bytes);
	ratelimit_charge(req, bytes);
}

void
rpcstats_handled(Request *req, int code, int64_t end_us)
{
	bool succeeded = code == 0;
	int64_t took_us = end_us - req->started_us;

	rpcstats_identified(req);
	if (code < 0 || code >= RPCSTATS_CODES)
		code = 2; /* gRPC's "Unknown" */
	if (!succeeded)
		add(req, CELL_HANDLED + (uint32_t) code, 1);
	if (req->rpc->id == RPC_NONE)
		return;
	stat_observe(STATS_RPCS + (uint32_t) req->rpc->id * CELLS_PER_RPC +
					 CELL_TIMES + succeeded * STAT_TIMES_CELLS,
				 took_us);
	if (req->rpc->id == RPC_KV_RANGE &&
		took_us > guc_warning_apply_duration * 1000)
		counter_add(COUNTER_SLOW, 1);
}

/* Charge what has arrived so far.  A second call charges nothing. */
void
rpcstats_identified(Request *req)
{
	if (req->stats.nrequests == 0 && req->stats.received_bytes == 0)
		return;
	charge(req, TRAFFIC_REQUESTS, req->stats.nrequests);
	charge(req, TRAFFIC_RECEIVED_BYTES, req->stats.received_bytes);
	req->stats.nrequests = 0;
	req->stats.received_bytes = 0;
}

/*
 * Count a refusal by its kind.  Those for lack of room share one code of gRPC,
 * but need different remedies, so they also have metrics of their own.
 */
void
rpcstats_failed(const Request *req, ErrCode error)
{
	const TrafficCounter refusal = refusal_of(error);

	if (refusal == TRAFFIC_NO_SPACE)
		counter_add(COUNTER_NO_SPACE, 1);
	else if (refusal == TRAFFIC_OVER_LIMIT)
		counter_add(COUNTER_OVER_LIMIT, 1);
	if (refusal != NO_REFUSAL)
		charge(req, refusal, 1);
}

/* Its message is not read, so it adds no bytes. */
void
rpcstats_rejected(const Credentials *credentials, TrafficCounter refusal)
{
	const Bytes user = sessiontoken_peek_user(credentials);

	Assert(refusal >= TRAFFIC_FIRST_REFUSAL);
	traffic_add(user, TRAFFIC_REQUESTS, 1);
	traffic_add(user, refusal, 1);
}

/*
 * Read the numbers of one RPC.  Successes, and the messages of a unary RPC,
 * have no counters of their own and are derived here.
 */
void
rpcstats_get(RpcId id, RpcStats *stats)
{
	Assert(id > RPC_NONE && id < RPC_COUNT);
	stats->started = get(id, CELL_STARTED);
	stats->received = get(id, CELL_RECEIVED);
	stats->sent = get(id, CELL_SENT);
	for (uint32_t i = 0; i < RPCSTATS_CODES; i++)
		stats->handled[i] = get(id, CELL_HANDLED + i);
	for (uint32_t i = 0; i < 2; i++)
		stat_get_times(STATS_RPCS + (uint32_t) id * CELLS_PER_RPC + CELL_TIMES +
						   i * STAT_TIMES_CELLS,
					   &stats->times[i]);
	for (uint32_t i = 0; i <= STAT_TIMES_BUCKETS; i++)
		stats->handled[0] += stats->times[1].counts[i];
	if (rpc_kinds[id] == RPC_UNARY)
	{
		stats->received = stats->started;
		stats->sent = stats->handled[0];
	}
}

RpcSums
rpcstats_sum(const RpcStats *stats)
{
	RpcSums sums = {.took_us = stats->times[0].sum_us + stats->times[1].sum_us};

	for (int code = 0; code < RPCSTATS_CODES; code++)
		sums.ended += stats->handled[code];
	/* code 0 is OK */
	sums.failed = sums.ended - stats->handled[0];
	return sums;
}

const char *
rpcstats_code_name(int code)
{
	Assert(code >= 0 && code < RPCSTATS_CODES);
	return code_names[code];
}

uint64_t
rpcstats_get_version(uint32_t version, bool is_stream)
{
	Assert(version < RPCSTATS_VERSIONS);
	return stat_get(CELLS_VERSIONS + 2 * version + is_stream);
}

const char *
rpcstats_version_name(uint32_t version)
{
	static const char *const names[RPCSTATS_VERSIONS] = {
		"3.0",
		"3.1",
		"3.2",
		"3.3",
		"3.4",
		"3.5",
		"3.6",
		"3.7",
		"3.8",
		"3.9",
		"3.10",
		"3.11",
		"3.12",
		"3.13",
		"3.14",
		"3.15",
		[VERSION_OTHER] = "other",
		[VERSION_NONE] = "unknown",
	};

	Assert(version < RPCSTATS_VERSIONS);
	return names[version];
}

/*
 * The kind of refusal that an error stands for.  A timeout or a lost leader is
 * none, because it would make the victims of an incident look like its cause.
 */
static TrafficCounter
refusal_of(ErrCode error)
{
	const ErrInfo *info = err_info(error);

	/* this is how gRPC reports a malformed message */
	if (error == ERR_INTERNAL)
		return TRAFFIC_INVALID;
	if (info->effect != EFFECT_NONE || info->grpc_code == GRPC_UNAVAILABLE ||
		info->grpc_code == GRPC_DEADLINE_EXCEEDED ||
		info->grpc_code == GRPC_CANCELED || error == ERR_CORRUPT)
		return NO_REFUSAL;
	if (strcmp(info->sqlstate, "42501") == 0) /* insufficient privilege */
		return TRAFFIC_DENIED;
	if (strncmp(info->sqlstate, "28", 2) == 0) /* invalid authorization */
		return TRAFFIC_UNAUTHENTICATED;
	if (strcmp(info->sqlstate, "54000") == 0) /* program limit exceeded */
		return TRAFFIC_TOO_LARGE;
	if (info->grpc_code != GRPC_RESOURCE_EXHAUSTED)
		return TRAFFIC_INVALID;
	if (info->limit == LIMIT_PREFIX_BYTES || info->limit == LIMIT_USER_LEASES ||
		info->limit == LIMIT_LEASES)
		return TRAFFIC_OVER_LIMIT;
	return err_as_received(error) == ERR_NO_SPACE ? TRAFFIC_NO_SPACE :
													TRAFFIC_TOO_MANY;
}

/* Add to the traffic of the request's sender. */
static void
charge(const Request *req, TrafficCounter counter, uint64_t n)
{
	Bytes user = req->stats.login_user;

	if (req->rpc->id == RPC_NONE)
		return;
	if (user.len == 0)
		user = req->auth.identity.user;
	if (user.len == 0)
		user = sessiontoken_peek_user(&req->protocol.credentials);
	traffic_add(user, counter, n);
}

/* The N of a client's version "3.N"; else VERSION_NONE or VERSION_OTHER. */
static uint32_t
version_of(Bytes text)
{
	uint32_t minor = 0;

	if (text.len == 0)
		return VERSION_NONE;
	if (text.len < 3 || text.len > 4 || text.data[0] != '3' ||
		text.data[1] != '.' || (text.len == 4 && text.data[2] == '0'))
		return VERSION_OTHER;
	for (size_t i = 2; i < text.len; i++)
	{
		if (text.data[i] < '0' || text.data[i] > '9')
			return VERSION_OTHER;
		minor = minor * 10 + (text.data[i] - '0');
	}
	return minor < VERSION_OTHER ? minor : VERSION_OTHER;
}

static void
add(const Request *req, uint32_t cell, uint64_t n)
{
	if (req->rpc->id != RPC_NONE)
		stat_add(STATS_RPCS + (uint32_t) req->rpc->id * CELLS_PER_RPC + cell,
				 n);
}

static uint64_t
get(RpcId id, uint32_t cell)
{
	return stat_get(STATS_RPCS + (uint32_t) id * CELLS_PER_RPC + cell);
}
