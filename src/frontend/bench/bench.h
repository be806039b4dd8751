/*
 * bench.h
 *    What the parts of clav_bench share.
 *
 *  bench.c      options, the loop, progress and report
 *  requests.c   the messages of put, range, cas, mixed, login, leases
 *  histogram.c  latencies
 */
#ifndef BENCH_H
#define BENCH_H

#include <stdbool.h>
#include <stdint.h>

#include "../common/remote.h"
#include "histogram.h"
#include "lib/buf.h"

typedef enum BenchOp
{
	BENCH_PUT,
	BENCH_RANGE,
	BENCH_LOGIN,
	BENCH_CAS,		   /* if the value is still the same, put it */
	BENCH_LEASE_GRANT, /* key number: the id */
	BENCH_KEEP_ALIVE,  /* on streams that stay open, each its lease */
	/* options only; each request is one of the above */
	BENCH_MIXED,
	BENCH_CONNECT, /* a range on a new connection each time */
	BENCH_IDLE,	   /* a range on each connection, then nothing */
	BENCH_WATCH	   /* one writer, and watches of what it writes */
} BenchOp;

typedef struct BenchOptions
{
	RemoteOptions remote;
	BenchOp op;
	int read_percent; /* of BENCH_MIXED */
	int connections;
	int streams; /* at one time, on each connection */
	double seconds;
	uint64_t keys;
	uint64_t range_keys; /* in one range; at most keys */
	uint32_t value_bytes;
	bool serializable;
	bool json;
	bool quiet;
	bool load; /* first put every key once */
	const char *label;
} BenchOptions;

typedef struct BenchResult
{
	Histogram latency;
	uint64_t errors;
	char first_error[256];
	double seconds;
} BenchResult;

/* ---- requests.c ---- */
extern const char *request_path(BenchOp op);
/* build the next message of this kind into out (emptied first) */
extern void request_build(const BenchOptions *options, BenchOp op,
						  uint64_t key_number, Buf *out);
extern BenchOp request_next_op(const BenchOptions *options, uint64_t *rng);
extern uint64_t request_random(uint64_t *rng);
/* the number of events in a WatchResponse; -1 if it ends a watch */
extern int response_events(Bytes body);
/* the time of a LeaseKeepAliveResponse; 0: the lease is gone */
extern uint64_t response_ttl(Bytes body);

#endif /* BENCH_H */
