/*
 * rpcstats.h
 *    How often each RPC was called, by whom, and how it ended.
 *
 * The numbers are cells of the control area (storage/ipc/control.h), so every
 * backend can report those of all backends.  Counting costs one or two relaxed
 * additions.
 */
#ifndef REQUEST_RPCSTATS_H
#define REQUEST_RPCSTATS_H

#include <stdint.h>

#include "request/request.h"
#include "storage/ipc/control.h"
#include "storage/ipc/traffic.h"

/* gRPC's codes: 0 to 16 */
#define RPCSTATS_CODES 17

extern void rpcstats_started(Request *req);
extern void rpcstats_received(Request *req, size_t bytes);
extern void rpcstats_sent(Request *req, size_t bytes);
/* The request has ended at end_us (CLOCK_MONOTONIC), with this code of gRPC. */
extern void rpcstats_handled(Request *req, int code, int64_t end_us);
/* The request's sender is now known, or never will be. */
extern void rpcstats_identified(Request *req);
/* The request, or one message of a stream, has failed. */
extern void rpcstats_failed(const Request *req, ErrCode error);
/* Count a request that is refused before it reaches any RPC. */
extern void rpcstats_rejected(const Credentials *credentials,
							  TrafficCounter refusal);

typedef struct RpcStats
{
	uint64_t started;
	uint64_t received; /* messages */
	uint64_t sent;
	uint64_t handled[RPCSTATS_CODES];
	HistogramValues times[2]; /* [0]: of failed requests, [1]: of others */
} RpcStats;

extern void rpcstats_get(RpcId id, RpcStats *stats);

/* the same in few numbers */
typedef struct RpcSums
{
	uint64_t ended;
	uint64_t failed;  /* of them */
	uint64_t took_us; /* all that ended, together */
} RpcSums;

extern RpcSums rpcstats_sum(const RpcStats *stats);
extern const char *rpcstats_code_name(int code);

/*
 * Counts requests by the release that the client names in client-api-version.
 * A client may send any text there, so only "3.0" to "3.15" have counters of
 * their own.
 */
#define RPCSTATS_VERSIONS 18
extern uint64_t rpcstats_get_version(uint32_t version, bool is_stream);
/* for a label: "3.5", "other", "unknown" (none was sent) */
extern const char *rpcstats_version_name(uint32_t version);

#endif /* REQUEST_RPCSTATS_H */
