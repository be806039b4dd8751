/*
 * bench.c
 *    clav_bench: puts load on an etcd endpoint and measures it.
 *
 * A closed loop: each connection keeps `streams` requests outstanding; a new
 * one is sent when one is answered.  Everything runs in one thread, so that
 * the load takes the same share of the machine whatever server it is for.
 */
#include "server.h"

/* system */
#include <getopt.h>
#include <signal.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this program */
#include "bench.h"

#define DRAIN_SECONDS 10

typedef struct Slot
{
	struct Bench *bench;
	Client *client;
	bool polls_write;
	Resource resource; /* of kubernetes */
} Slot;

typedef struct Bench
{
	const BenchOptions *options;
	SSL_CTX *tls;
	Slot *slots;
	int epoll_fd;
	Buf message;
	uint64_t rng;
	uint64_t next_key; /* load: in order */
	bool is_sending;
	bool is_loading;
	int64_t began_us;
	BenchResult result;
	uint64_t progress_count;
	uint64_t nwatches; /* watch: created so far */
	uint64_t nputs;	   /* watch: answered; paced puts: sent */
	uint64_t nevents;
	uint64_t first_lease; /* keepalive: the number of the first */
	char token[4096];
} Bench;

/* SIGINT: the load ends early, and is reported */
static volatile sig_atomic_t is_interrupted;

static void parse_options(int argc, char **argv, BenchOptions *options);
static void raise_descriptor_limit(void);
static void log_in(Bench *bench);
static void on_interrupt(int signo);
static void open_connections(Bench *bench);
static void run(Bench *bench, double seconds);
static bool is_paced(const Bench *bench);
static void send_due_puts(Bench *bench, int64_t now_us);
static void await_responses(Bench *bench);
static void open_connection(Slot *slot);
static void close_connections(Bench *bench);
static void run_connect(Bench *bench, double seconds);
static void run_idle(Bench *bench, double seconds);
static void run_watch(Bench *bench, double seconds);
static void make_watches(Bench *bench);
static void await_watches(Bench *bench, uint64_t nwatches);
static void put_watched(Bench *bench);
static void run_kubernetes(Bench *bench, double seconds);
static void send_for_resource(Slot *slot, Bytes response);
static void await_events(Bench *bench, uint64_t nevents);
static void on_event(Slot *slot, Bytes body);
static void make_leases(Bench *bench);
static void begin_asking(Slot *slot);
static void ask_and_wait(Slot *slot);
static void warm_up(Bench *bench);
static void load_keys(Bench *bench);
static void send_next(Slot *slot);
static void send_request(Slot *slot, BenchOp op, uint64_t key);
static bool on_response(void *arg, const ClientResponse *response);
static void flush_slot(Slot *slot);
static void poll_slot(Slot *slot);
static void wait_once(Bench *bench, int timeout_ms);
static bool all_idle(const Bench *bench);
static void show_progress(Bench *bench, int64_t now_us, int64_t *last_us);
static const char *json_safe(const char *text);
static void report(const Bench *bench);
static void print_help(FILE *out);

int
main(int argc, char **argv)
{
	BenchOptions options = {
		.remote.endpoint = "http://127.0.0.1:2379",
		.op = BENCH_RANGE,
		.read_percent = 90,
		.connections = 1,
		.streams = 1,
		.seconds = 10,
		.keys = 10000,
		.range_keys = 1,
		.value_bytes = 256,
		.label = "",
	};
	Bench bench = {.options = &options, .rng = 0x9E3779B97F4A7C15};

	elog_set_process_name("clav_bench");
	elog_set_format(LOG_FORMAT_CONSOLE);
	signal(SIGINT, on_interrupt);
	parse_options(argc, argv, &options);
	bench.tls = client_make_tls(&options.remote);
	buf_init(&bench.message, NULL);
	bench.epoll_fd = epoll_create1(EPOLL_CLOEXEC);
	/* one more: the writer of watch */
	bench.slots = xcalloc((size_t) options.connections + 1, sizeof(Slot));
	for (int i = 0; i <= options.connections; i++)
		bench.slots[i].bench = &bench;
	raise_descriptor_limit();
	if (options.remote.user != NULL && options.op != BENCH_LOGIN)
		log_in(&bench);
	if (options.op == BENCH_CONNECT)
		run_connect(&bench, options.seconds);
	else if (options.op == BENCH_IDLE)
		run_idle(&bench, options.seconds);
	else if (options.op == BENCH_WATCH)
		run_watch(&bench, options.seconds);
	else
	{
		open_connections(&bench);
		warm_up(&bench);
		if (options.load)
			load_keys(&bench);
		if (options.op == BENCH_KEEP_ALIVE)
			make_leases(&bench);
		if (options.op == BENCH_KUBERNETES)
			run_kubernetes(&bench, options.seconds);
		else
			run(&bench, options.seconds);
	}
	report(&bench);
	close_connections(&bench);
	secret_free(options.remote.user);
	return bench.result.errors > 0 ? 1 : 0;
}

static void
on_interrupt(int signo UNUSED)
{
	is_interrupted = 1;
	/* a second SIGINT ends the program at once */
	signal(SIGINT, SIG_DFL);
}

/* ---- the load ---- */

/*
 * Send requests for so many seconds and measure them, then wait for the last
 * responses.
 */
static void
run(Bench *bench, double seconds)
{
	int64_t end_us;
	int64_t last_us;

	memset(&bench->result, 0, sizeof(bench->result));
	bench->progress_count = 0;
	bench->is_sending = true;
	bench->began_us = last_us = clock_monotonic_us();
	end_us = bench->began_us + (int64_t) (seconds * 1e6);
	for (int i = 0; i < bench->options->connections && !is_paced(bench); i++)
	{
		begin_asking(&bench->slots[i]);
		flush_slot(&bench->slots[i]);
	}
	for (;;)
	{
		int64_t now_us = clock_monotonic_us();

		if (now_us >= end_us || is_interrupted ||
			(bench->options->max_requests > 0 &&
			 bench->result.latency.count >= bench->options->max_requests))
			break;
		show_progress(bench, now_us, &last_us);
		if (is_paced(bench))
			send_due_puts(bench, now_us);
		wait_once(bench, is_paced(bench) ? 1 : 100);
	}
	bench->result.seconds =
		(double) (clock_monotonic_us() - bench->began_us) / 1e6;
	bench->is_sending = false;
	await_responses(bench);
}

/* Are puts sent by the clock, instead of after each response? */
static bool
is_paced(const Bench *bench)
{
	return bench->options->op == BENCH_PUT && bench->options->put_rate > 0 &&
		   !bench->is_loading;
}

/* The connections take turns.  A put waits if its connection has no stream. */
static void
send_due_puts(Bench *bench, int64_t now_us)
{
	const BenchOptions *options = bench->options;
	const double seconds = (double) (now_us - bench->began_us) / 1e6;

	for (; (double) bench->nputs <= seconds * options->put_rate; bench->nputs++)
	{
		Slot *slot =
			&bench->slots[bench->nputs % (uint64_t) options->connections];

		if (client_outstanding(slot->client) >= (uint32_t) options->streams)
			break;
		send_next(slot);
		flush_slot(slot);
	}
}

/* Wait until no request is outstanding, for DRAIN_SECONDS at most. */
static void
await_responses(Bench *bench)
{
	int64_t end_us = clock_monotonic_us() + DRAIN_SECONDS * 1000000;

	while (!all_idle(bench) && clock_monotonic_us() < end_us)
		wait_once(bench, 100);
}

/* Open one connection after the other.  The latency includes the handshake. */
static void
run_connect(Bench *bench, double seconds)
{
	int64_t end_us;

	bench->began_us = clock_monotonic_us();
	end_us = bench->began_us + (int64_t) (seconds * 1e6);
	while (clock_monotonic_us() < end_us && !is_interrupted)
	{
		int64_t start_us = clock_monotonic_us();
		uint64_t errors = bench->result.errors;

		open_connection(&bench->slots[0]);
		ask_and_wait(&bench->slots[0]);
		client_close(bench->slots[0].client);
		bench->slots[0].client = NULL;
		if (bench->result.errors == errors)
			histogram_add(&bench->result.latency,
						  (uint64_t) (clock_monotonic_us() - start_us));
	}
	bench->result.seconds =
		(double) (clock_monotonic_us() - bench->began_us) / 1e6;
}

/*
 * Hold connections that have made one request.  Prints "idle" when all are
 * open, so that a script can measure the server.
 */
static void
run_idle(Bench *bench, double seconds)
{
	int64_t end_us;

	for (int i = 0; i < bench->options->connections; i++)
	{
		open_connection(&bench->slots[i]);
		ask_and_wait(&bench->slots[i]);
	}
	printf("idle\n");
	fflush(stdout);
	end_us = clock_monotonic_us() + (int64_t) (seconds * 1e6);
	while (clock_monotonic_us() < end_us && !is_interrupted)
		wait_once(bench, 100);
	bench->result.seconds = seconds;
	bench->result.latency.count = (uint64_t) bench->options->connections;
}

/*
 * One writer sends one put after the other.  Each connection has a stream with
 * watches of the key that the writer puts.  Counts events; the latency is the
 * time from a put to its event.  Ends when all events have arrived.
 */
static void
run_watch(Bench *bench, double seconds)
{
	uint64_t nwatches = (uint64_t) bench->options->connections *
						(uint64_t) bench->options->streams;
	Slot *writer = &bench->slots[bench->options->connections];
	int64_t end_us;
	int64_t last_us;

	open_connections(bench);
	open_connection(writer);
	make_watches(bench);
	memset(&bench->result, 0, sizeof(bench->result));
	bench->is_sending = true;
	bench->began_us = last_us = clock_monotonic_us();
	end_us = bench->began_us + (int64_t) (seconds * 1e6);
	while (clock_monotonic_us() < end_us && !is_interrupted)
	{
		show_progress(bench, clock_monotonic_us(), &last_us);
		if (client_outstanding(writer->client) == 0)
		{
			put_watched(bench);
			flush_slot(writer);
		}
		wait_once(bench, bench->options->put_rate > 0 ? 1 : 100);
	}
	bench->is_sending = false;
	end_us = clock_monotonic_us() + DRAIN_SECONDS * 1000000;
	while (clock_monotonic_us() < end_us &&
		   client_outstanding(writer->client) > 0)
		wait_once(bench, 100);
	await_events(bench, bench->nputs * nwatches);
	bench->result.seconds =
		(double) (clock_monotonic_us() - bench->began_us) / 1e6;
}

/* It is an error if the events of the whole run come to another number. */
static void
await_events(Bench *bench, uint64_t nevents)
{
	int64_t end_us = clock_monotonic_us() + DRAIN_SECONDS * 1000000;

	while (clock_monotonic_us() < end_us && bench->nevents < nevents)
		wait_once(bench, 100);
	if (bench->nevents != nevents && bench->result.errors++ == 0)
		snprintf(bench->result.first_error, sizeof(bench->result.first_error),
				 "received %" PRIu64 " of %" PRIu64 " events", bench->nevents,
				 nevents);
}

/* Each connection has a Resource.  Requests count, and events are checked. */
static void
run_kubernetes(Bench *bench, double seconds)
{
	const BenchOptions *options = bench->options;
	uint64_t nkeys = options->keys / (uint64_t) options->connections;
	uint64_t nupdates = 0;

	for (int i = 0; i < options->connections; i++)
	{
		Slot *slot = &bench->slots[i];
		Bytes message;

		slot->resource =
			(Resource) {.first_key = (uint64_t) i * nkeys, .nkeys = nkeys};
		resource_watch(options, &slot->resource, &bench->message);
		message = buf_bytes(&bench->message);
		client_call(slot->client, CALL_OPEN_STREAM, request_path(BENCH_WATCH),
					&message, 1);
		flush_slot(slot);
	}
	await_watches(bench, (uint64_t) options->connections);
	run(bench, seconds);
	for (int i = 0; i < options->connections; i++)
		nupdates += bench->slots[i].resource.nupdates;
	await_events(bench, nupdates);
}

/* After the end of the run, the response is only taken note of. */
static void
send_for_resource(Slot *slot, Bytes response)
{
	Bench *bench = slot->bench;
	const char *path = resource_next(bench->options, &slot->resource, response,
									 &bench->rng, &bench->message);
	Bytes message = buf_bytes(&bench->message);

	if (bench->is_sending)
		client_call(slot->client, CALL_UNARY, path, &message, 1);
}

/*
 * Create the watches of all connections, and wait until the server has
 * confirmed them.
 */
static void
make_watches(Bench *bench)
{
	size_t nrequests = (size_t) bench->options->streams;
	Bytes *requests = xcalloc(nrequests, sizeof(Bytes));

	request_build(bench->options, BENCH_WATCH, 0, &bench->message);
	for (size_t n = 0; n < nrequests; n++)
		requests[n] = buf_bytes(&bench->message);
	for (int i = 0; i < bench->options->connections; i++)
	{
		client_call(bench->slots[i].client, CALL_OPEN_STREAM,
					request_path(BENCH_WATCH), requests, nrequests);
		flush_slot(&bench->slots[i]);
	}
	free(requests);
	await_watches(bench, nrequests * (size_t) bench->options->connections);
}

/* Ends the program if the server confirms no watch for DRAIN_SECONDS. */
static void
await_watches(Bench *bench, uint64_t nwatches)
{
	int64_t end_us = clock_monotonic_us() + DRAIN_SECONDS * 1000000;

	while (bench->nwatches < nwatches && clock_monotonic_us() < end_us)
	{
		uint64_t before = bench->nwatches;

		wait_once(bench, 100);
		if (bench->nwatches > before)
			end_us = clock_monotonic_us() + DRAIN_SECONDS * 1000000;
	}
	if (bench->nwatches < nwatches)
	{
		fprintf(stderr, "clav_bench: only %" PRIu64 " watches were created\n",
				bench->nwatches);
		exit(1);
	}
}

/* If a put is due, write the watched key.  The value ends with the time. */
static void
put_watched(Bench *bench)
{
	const BenchOptions *options = bench->options;
	int64_t now_us = clock_monotonic_us();
	Bytes message;

	if (options->put_rate > 0 &&
		(double) (now_us - bench->began_us) / 1e6 * options->put_rate <
			(double) bench->nputs)
		return;
	request_build(options, BENCH_PUT, 0, &bench->message);
	bench->message.len -= sizeof(now_us);
	buf_append(&bench->message, &now_us, sizeof(now_us));
	message = buf_bytes(&bench->message);
	client_call(bench->slots[options->connections].client, CALL_UNARY,
				request_path(BENCH_PUT), &message, 1);
}

/* a message on a stream of watches */
static void
on_event(Slot *slot, Bytes body)
{
	Bench *bench = slot->bench;
	int n = response_events(body, bench->options->op == BENCH_WATCH ?
									  &bench->result.latency :
									  NULL);

	if (n < 0 && bench->result.errors++ == 0)
		snprintf(bench->result.first_error, sizeof(bench->result.first_error),
				 "a watch ended unexpectedly");
	/* the response to its creation */
	if (n == 0)
		bench->nwatches++;
	bench->nevents += n > 0 ? (uint64_t) n : 0;
}

/* Send one request that is not measured, and wait for its response. */
static void
ask_and_wait(Slot *slot)
{
	Bench *bench = slot->bench;
	int64_t end_us = clock_monotonic_us() + DRAIN_SECONDS * 1000000;

	send_next(slot);
	flush_slot(slot);
	while (client_outstanding(slot->client) > 0 &&
		   clock_monotonic_us() < end_us)
		wait_once(bench, 100);
	if (client_outstanding(slot->client) > 0)
	{
		fprintf(stderr, "clav_bench: no response\n");
		exit(1);
	}
}

/*
 * One read on each connection, so that the server has accepted them all before
 * the measurement.  The read may be refused.
 */
static void
warm_up(Bench *bench)
{
	bench->is_loading = true;
	for (int i = 0; i < bench->options->connections; i++)
	{
		send_request(&bench->slots[i], BENCH_RANGE, 0);
		flush_slot(&bench->slots[i]);
	}
	await_responses(bench);
	bench->is_loading = false;
	bench->result.errors = 0;
}

/* Put each key once, before the measurement. */
static void
load_keys(Bench *bench)
{
	bench->is_loading = true;
	bench->is_sending = true;
	bench->next_key = 0;
	for (int i = 0; i < bench->options->connections; i++)
	{
		/* loading wants throughput: more streams than the run may have */
		for (int n = 0; n < 64; n++)
			send_next(&bench->slots[i]);
		flush_slot(&bench->slots[i]);
	}
	while (!all_idle(bench))
		wait_once(bench, 100);
	if (bench->result.errors > 0)
	{
		fprintf(stderr, "clav_bench: loading keys failed: %s\n",
				bench->result.first_error);
		exit(1);
	}
	bench->is_loading = false;
	if (!bench->options->quiet)
		fprintf(stderr, "%" PRIu64 " keys loaded\n", bench->options->keys);
}

/*
 * Grant a lease for each stream.  The ids begin at the time in microseconds,
 * so that they differ from those of earlier runs.
 */
static void
make_leases(Bench *bench)
{
	int n = bench->options->connections * bench->options->streams;

	bench->first_lease = (uint64_t) clock_realtime_ms() * 1000;
	for (int i = 0; i < n; i++)
	{
		Slot *slot = &bench->slots[i % bench->options->connections];

		send_request(slot, BENCH_LEASE_GRANT,
					 bench->first_lease + (uint64_t) i);
		/* a few at a time */
		if (i % 64 == 63 || i == n - 1)
		{
			for (int c = 0; c < bench->options->connections; c++)
				flush_slot(&bench->slots[c]);
			while (!all_idle(bench))
				wait_once(bench, 100);
		}
	}
	if (bench->result.errors > 0)
	{
		fprintf(stderr, "clav_bench: could not grant leases: %s\n",
				bench->result.first_error);
		exit(1);
	}
}

/* Send the first request of each stream of a connection. */
static void
begin_asking(Slot *slot)
{
	Bench *bench = slot->bench;
	const BenchOptions *options = bench->options;
	uint64_t first = (uint64_t) (slot - bench->slots);

	for (int n = 0; n < options->streams; n++)
	{
		if (options->op == BENCH_KUBERNETES)
			send_for_resource(slot, BYTES_EMPTY);
		else if (options->op != BENCH_KEEP_ALIVE)
			send_next(slot);
		else
			send_request(slot, BENCH_KEEP_ALIVE,
						 bench->first_lease + first +
							 (uint64_t) (n * options->connections));
	}
}

/* Send one request: the next keys while loading, otherwise a random one. */
static void
send_next(Slot *slot)
{
	Bench *bench = slot->bench;
	BenchOp op;
	uint64_t key;

	if (bench->is_loading)
	{
		if (bench->next_key >= bench->options->keys)
			return;
		op = BENCH_LOAD;
		key = bench->next_key;
		bench->next_key += load_batch_keys(bench->options);
	}
	else
	{
		op = request_next_op(bench->options, &bench->rng);
		key = request_random(&bench->rng);
	}
	send_request(slot, op, key);
}

/* Queue a request.  A keepalive opens a stream, on which it is repeated. */
static void
send_request(Slot *slot, BenchOp op, uint64_t key)
{
	Bytes message;

	request_build(slot->bench->options, op, key, &slot->bench->message);
	message = buf_bytes(&slot->bench->message);
	client_call(slot->client, op == BENCH_KEEP_ALIVE ? CALL_REPEAT : CALL_UNARY,
				request_path(op), &message, 1);
}

/* Count a response or an error, and send the next request in its place. */
static bool
on_response(void *arg, const ClientResponse *response)
{
	Slot *slot = arg;
	Bench *bench = slot->bench;
	int status = response->status;

	if (response->kind != CALL_UNARY && response->is_last)
		elog_fatal("a stream ended: code %d: %s", status, response->error);
	if (response->kind == CALL_OPEN_STREAM)
	{
		on_event(slot, response->message);
		return false;
	}
	if (status != 0)
	{
		if (bench->result.errors++ == 0)
			snprintf(bench->result.first_error,
					 sizeof(bench->result.first_error), "code %d: %s", status,
					 response->error);
		/* stop if there are only errors */
		if (bench->result.errors > 1000 && bench->is_sending)
		{
			fprintf(stderr, "clav_bench: too many errors; the first was %s\n",
					bench->result.first_error);
			exit(1);
		}
	}
	else if (bench->is_sending && bench->options->op == BENCH_KEEP_ALIVE)
	{
		if (response_ttl(response->message) == 0 && bench->result.errors++ == 0)
			snprintf(bench->result.first_error,
					 sizeof(bench->result.first_error),
					 "a lease no longer exists");
		histogram_add(&bench->result.latency, response->latency_us);
	}
	else if (bench->is_sending && bench->options->op != BENCH_WATCH)
		histogram_add(&bench->result.latency, response->latency_us);
	if (bench->options->op == BENCH_WATCH)
	{
		bench->nputs += status == 0;
		if (bench->is_sending)
			put_watched(bench);
	}
	else if (bench->options->op == BENCH_KUBERNETES && !bench->is_loading)
		send_for_resource(slot, response->message);
	else if (bench->is_sending && response->kind == CALL_UNARY &&
			 !is_paced(bench))
		send_next(slot);
	return bench->is_sending;
}

/* Wait for the sockets once, and serve those that are ready. */
static void
wait_once(Bench *bench, int timeout_ms)
{
	struct epoll_event events[256];
	int n = epoll_wait(bench->epoll_fd, events, lengthof(events), timeout_ms);

	for (int i = 0; i < n; i++)
	{
		Slot *slot = events[i].data.ptr;

		client_on_ready(slot->client);
		poll_slot(slot);
	}
}

static void
flush_slot(Slot *slot)
{
	client_flush(slot->client);
	poll_slot(slot);
}

/*
 * End the program if the connection has failed.  Wait for room in the socket
 * only while there is something to send.
 */
static void
poll_slot(Slot *slot)
{
	bool wants = client_wants_write(slot->client);

	if (client_error(slot->client) != NULL)
		elog_fatal("\"%s\": %s", slot->bench->options->remote.endpoint,
				   client_error(slot->client));
	if (wants == slot->polls_write)
		return;
	slot->polls_write = wants;
	epoll_ctl(slot->bench->epoll_fd, EPOLL_CTL_MOD, client_fd(slot->client),
			  &(struct epoll_event) {.events = EPOLLIN | (wants ? EPOLLOUT : 0),
									 .data.ptr = slot});
}

static bool
all_idle(const Bench *bench)
{
	for (int i = 0; i < bench->options->connections; i++)
	{
		if (client_outstanding(bench->slots[i].client) > 0)
			return false;
	}
	return true;
}

/* ---- connections ---- */

static void
open_connections(Bench *bench)
{
	for (int i = 0; i < bench->options->connections; i++)
		open_connection(&bench->slots[i]);
}

static void
open_connection(Slot *slot)
{
	Bench *bench = slot->bench;

	slot->client = client_open(&bench->options->remote, bench->tls,
							   bench->token, on_response, slot);
	slot->polls_write = false;
	epoll_ctl(bench->epoll_fd, EPOLL_CTL_ADD, client_fd(slot->client),
			  &(struct epoll_event) {.events = EPOLLIN, .data.ptr = slot});
	poll_slot(slot);
}

static void
close_connections(Bench *bench)
{
	for (int i = 0; i <= bench->options->connections; i++)
		if (bench->slots[i].client != NULL)
			client_close(bench->slots[i].client);
	free(bench->slots);
	buf_free(&bench->message);
	SSL_CTX_free(bench->tls);
	close(bench->epoll_fd);
}

/* One login on a connection of its own; all others carry its token. */
static void
log_in(Bench *bench)
{
	Remote *remote = remote_create(&bench->options->remote);
	const char *token = remote_token(remote);

	if (token == NULL)
		elog_fatal("login failed: %s", remote_error(remote));
	snprintf(bench->token, sizeof(bench->token), "%s", token);
	remote_destroy(remote);
}

static void
raise_descriptor_limit(void)
{
	struct rlimit limit;

	if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
		return;
	limit.rlim_cur = limit.rlim_max;
	(void) setrlimit(RLIMIT_NOFILE, &limit);
}

/* ---- output ---- */

static void
show_progress(Bench *bench, int64_t now_us, int64_t *last_us)
{
	double elapsed = (double) (now_us - *last_us) / 1e6;

	if (bench->options->quiet || elapsed < 1.0)
		return;
	fprintf(stderr, "%5.0f s  %9.0f requests/s  p99 so far %" PRIu64 " us\n",
			(double) (now_us - bench->began_us) / 1e6,
			(double) (bench->result.latency.count - bench->progress_count) /
				elapsed,
			histogram_quantile(&bench->result.latency, 0.99));
	bench->progress_count = bench->result.latency.count;
	*last_us = now_us;
}

/* texts of errors are plain; what JSON would take amiss becomes a blank */
static const char *
json_safe(const char *text)
{
	static char safe[256];

	snprintf(safe, sizeof(safe), "%s", text);
	for (char *p = safe; *p != '\0'; p++)
	{
		if ((unsigned char) *p < ' ' || *p == '"' || *p == '\\')
			*p = ' ';
	}
	return safe;
}

/* Print rate, errors and latencies, as text or as one line of JSON. */
static void
report(const Bench *bench)
{
	static const double quantiles[] = {0.5, 0.9, 0.99, 0.999};
	const BenchResult *r = &bench->result;
	const Histogram *h = &r->latency;
	double rate = (double) h->count / r->seconds;
	double mean = h->count == 0 ? 0 : (double) h->sum_us / (double) h->count;

	if (bench->options->json)
	{
		printf("{\"label\":\"%s\",\"requests\":%" PRIu64 ",\"seconds\":%.3f,"
			   "\"rate\":%.1f,\"errors\":%" PRIu64 ",\"mean_us\":%.1f,"
			   "\"p50_us\":%" PRIu64 ",\"p90_us\":%" PRIu64
			   ",\"p99_us\":%" PRIu64 ",\"p999_us\":%" PRIu64
			   ",\"max_us\":%" PRIu64 ",\"first_error\":\"%s\"}\n",
			   bench->options->label, h->count, r->seconds, rate, r->errors,
			   mean, histogram_quantile(h, quantiles[0]),
			   histogram_quantile(h, quantiles[1]),
			   histogram_quantile(h, quantiles[2]),
			   histogram_quantile(h, quantiles[3]), h->max_us,
			   json_safe(r->first_error));
		return;
	}
	printf("%" PRIu64 " requests in %.2f s: %.0f requests/s, %" PRIu64
		   " errors\n",
		   h->count, r->seconds, rate, r->errors);
	if (r->errors > 0)
		printf("first error: %s\n", r->first_error);
	printf("latency: mean %.0f us", mean);
	for (size_t i = 0; i < lengthof(quantiles); i++)
		printf(", p%g %" PRIu64, quantiles[i] * 100,
			   histogram_quantile(h, quantiles[i]));
	printf(", max %" PRIu64 " us\n", h->max_us);
}

/* ---- options ---- */

/* Exits after --help and after a mistake. */
static void
parse_options(int argc, char **argv, BenchOptions *options)
{
	static const struct option long_options[] = {
		{"endpoint", required_argument, NULL, 'e'},
		{"op", required_argument, NULL, 'o'},
		{"connections", required_argument, NULL, 'c'},
		{"streams", required_argument, NULL, 's'},
		{"seconds", required_argument, NULL, 't'},
		{"requests", required_argument, NULL, 'N'},
		{"put-rate", required_argument, NULL, 'R'},
		{"keys", required_argument, NULL, 'k'},
		{"range-keys", required_argument, NULL, 'n'},
		{"value-size", required_argument, NULL, 'v'},
		{"read-percent", required_argument, NULL, 'r'},
		{"user", required_argument, NULL, 'u'},
		{"cacert", required_argument, NULL, 'A'},
		{"cert", required_argument, NULL, 'C'},
		{"key", required_argument, NULL, 'K'},
		{"load", no_argument, NULL, 'L'},
		{"serializable", no_argument, NULL, 'S'},
		{"json", no_argument, NULL, 'j'},
		{"label", required_argument, NULL, 'l'},
		{"quiet", no_argument, NULL, 'q'},
		{"help", no_argument, NULL, 'h'},
		{"version", no_argument, NULL, 'V'},
		{NULL, 0, NULL, 0}};
	static const char *const ops[] = {
		[BENCH_PUT] = "put",
		[BENCH_RANGE] = "range",
		[BENCH_LOGIN] = "login",
		[BENCH_CAS] = "cas",
		[BENCH_KEEP_ALIVE] = "keepalive",
		[BENCH_MIXED] = "mixed",
		[BENCH_CONNECT] = "connect",
		[BENCH_IDLE] = "idle",
		[BENCH_WATCH] = "watch",
		[BENCH_KUBERNETES] = "kubernetes",
	};
	int c;
	bool ok = true;

	while ((c = getopt_long(argc, argv, "e:o:c:s:t:k:n:v:r:u:LjqhV",
							long_options, NULL)) != -1)
	{
		switch (c)
		{
			case 'e':
				options->remote.endpoint = optarg;
				break;
			case 'o':
				ok = false;
				for (size_t i = 0; i < lengthof(ops); i++)
				{
					if (ops[i] != NULL && strcmp(ops[i], optarg) == 0)
					{
						options->op = (BenchOp) i;
						ok = true;
					}
				}
				break;
			case 'c':
				options->connections = atoi(optarg);
				break;
			case 's':
				options->streams = atoi(optarg);
				break;
			case 't':
				options->seconds = atof(optarg);
				break;
			case 'N':
				options->max_requests = strtoull(optarg, NULL, 10);
				ok = ok && options->max_requests > 0;
				break;
			case 'R':
				options->put_rate = atof(optarg);
				ok = ok && options->put_rate > 0;
				break;
			case 'k':
				options->keys = strtoull(optarg, NULL, 10);
				break;
			case 'n':
				options->range_keys = strtoull(optarg, NULL, 10);
				break;
			case 'v':
				options->value_bytes = (uint32_t) atoi(optarg);
				break;
			case 'r':
				options->read_percent = atoi(optarg);
				break;
			case 'u':
				options->remote.user = secret_take_argument(optarg, ':');
				break;
			case 'A':
				options->remote.ca_file = optarg;
				break;
			case 'C':
				options->remote.cert_file = optarg;
				break;
			case 'K':
				options->remote.key_file = optarg;
				break;
			case 'L':
				options->load = true;
				break;
			case 'S':
				options->serializable = true;
				break;
			case 'j':
				options->json = true;
				break;
			case 'l':
				options->label = optarg;
				break;
			case 'q':
				options->quiet = true;
				break;
			case 'h':
				print_help(stdout);
				exit(0);
			case 'V':
				printf("clav_bench %s\n", CLAVIGER_VERSION);
				exit(0);
			default:
				ok = false;
				break;
		}
	}
	ok = ok && optind == argc && options->connections > 0 &&
		 options->streams > 0 && options->seconds > 0 && options->keys > 0 &&
		 options->range_keys > 0 && options->range_keys <= options->keys &&
		 (options->op != BENCH_WATCH ||
		  options->value_bytes >= sizeof(int64_t)) &&
		 (options->op != BENCH_KUBERNETES ||
		  (options->streams == 1 &&
		   options->keys >= (uint64_t) options->connections)) &&
		 (options->remote.user == NULL ||
		  strchr(options->remote.user, ':') != NULL) &&
		 (options->op != BENCH_LOGIN || options->remote.user != NULL) &&
		 (options->remote.cert_file == NULL) ==
			 (options->remote.key_file == NULL);
	if (!ok)
	{
		print_help(stderr);
		exit(2);
	}
}

static void
print_help(FILE *out)
{
	fprintf(
		out,
		"Usage: clav_bench [OPTION ...]\n"
		"\n"
		"clav_bench measures the performance of a Claviger or etcd server.\n"
		"\n"
		"  -e, --endpoint URL      http://host:port or https://host:port\n"
		"  -o, --op OP             operation to measure: put, range, mixed, login,\n"
		"                          cas (a Txn that puts if the value is as loaded),\n"
		"                          keepalive (renew one lease per open stream),\n"
		"                          connect (open a new connection for each range),\n"
		"                          idle (hold connections open and report them),\n"
		"                          watch (one writer; each stream watches its key),\n"
		"                          kubernetes (each connection reads, updates, lists\n"
		"                          and watches its share of the keys; without -s)\n"
		"      --put-rate N        for put and watch, the average puts per second\n"
		"  -r, --read-percent N    for mixed, the percentage of ranges (default 90)\n"
		"  -c, --connections N     number of connections (default 1)\n"
		"  -s, --streams N         concurrent requests per connection (default 1)\n"
		"  -t, --seconds S         duration of the run (default 10)\n"
		"      --requests N        stop early, after about N requests; has no\n"
		"                          effect on connect, idle and watch\n"
		"  -k, --keys N            number of distinct keys (default 10000)\n"
		"  -n, --range-keys N      number of keys that each range requests (default 1)\n"
		"  -v, --value-size N      value size in bytes (default 256); watch requires\n"
		"                          at least 8\n"
		"  -u, --user NAME:PASS    log in once and send the token with each request;\n"
		"                          for login, the credentials to check\n"
		"  -L, --load              write every key once before the run\n"
		"      --serializable      use serializable ranges, which need no quorum\n"
		"      --cacert FILE  --cert FILE  --key FILE\n"
		"  -j, --json              print the report as one line of JSON\n"
		"      --label TEXT        label to include in the JSON report\n"
		"  -q, --quiet             do not show progress\n"
		"  -h, --help    -V, --version\n"
		"\n"
		"SIGINT stops the run early and prints the report.\n"
		"\n"
		"Exit status: 0 success, 1 a request failed, 2 usage error.\n");
}
