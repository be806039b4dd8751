/*
 * bench.h
 *    What the parts of clav_bench share.
 *
 *  bench.c      options, the loop, progress and report
 *  requests.c   the messages of each operation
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
	BENCH_LOAD,		   /* put load_batch_keys() keys, from the key number on */
	/* options only; each request is one of the above */
	BENCH_MIXED,
	BENCH_CONNECT,	 /* a range on a new connection each time */
	BENCH_IDLE,		 /* a range on each connection, then nothing */
	BENCH_WATCH,	 /* one writer, and watches of what it writes */
	BENCH_KUBERNETES /* a Resource on each connection */
} BenchOp;

typedef struct BenchOptions
{
	RemoteOptions remote;
	BenchOp op;
	int read_percent; /* of BENCH_MIXED */
	int connections;
	int streams; /* at one time, on each connection */
	double seconds;
	uint64_t max_requests; /* end the run after so many; 0: no limit */
	double put_rate;	   /* of put and watch, in a second; 0: no limit */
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
extern uint64_t load_batch_keys(const BenchOptions *options);
/*
 * The number of events in a WatchResponse; -1 if it ends a watch.  Unless
 * latency is NULL, it gets the age of each event, whose value ends with the
 * clock_monotonic_us() of its put.
 */
extern int response_events(Bytes body, Histogram *latency);

/*
 * One connection's share of the keys, used as kube-apiserver uses a kind of
 * object.  The client watches them, reads one, and updates it if its
 * mod_revision is unchanged.  Now and then it lists them in pages.
 */
typedef struct Resource
{
	uint64_t first_key;
	uint64_t nkeys;
	enum
	{
		RESOURCE_BEGIN,
		RESOURCE_GET,
		RESOURCE_UPDATE,
		RESOURCE_LIST
	} sent;			   /* the last request */
	uint64_t key;	   /* of that request; of a list, the first of its page */
	uint64_t revision; /* of the list */
	uint64_t nupdates; /* that have succeeded */
} Resource;

/* build the request for the watch into out */
extern void resource_watch(const BenchOptions *options,
						   const Resource *resource, Buf *out);
/* build the request that follows this response into out; returns its path */
extern const char *resource_next(const BenchOptions *options,
								 Resource *resource, Bytes response,
								 uint64_t *rng, Buf *out);
/* the time of a LeaseKeepAliveResponse; 0: the lease is gone */
extern uint64_t response_ttl(Bytes body);

#endif /* BENCH_H */
