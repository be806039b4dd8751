/*
 * floodlimit.c
 *    Limits on frames that cost the server work and carry no request.
 *
 * An honest client sends a window update or a bandwidth ping (gRPC clients
 * measure with them) for about every frame it gets, and may cancel its
 * requests.  So each frame that the server sends adds tokens for these kinds.
 * The other kinds are always rare.
 */
#include "server.h"

/* this layer and below */
#include "floodlimit.h"

#define MAX_STRIKES 2
/* the shortest time between pings of a client that has no streams */
#define IDLE_PING_INTERVAL_MS (2 * 3600 * 1000)

typedef struct FloodRule
{
	const char *name;
	int64_t burst;
	int64_t per_second;
	int64_t per_sent;	/* for each HEADERS or DATA frame sent */
	int64_t per_stream; /* added to the burst for each of peak_streams */
} FloodRule;

static const FloodRule rules[FLOOD_KINDS] = {
	/*
	 * high: if the server stalls, a client may cancel all its requests each
	 * second
	 */
	[FLOOD_RESET] = {"RST_STREAM", 4000, 1000, 1, 1},
	[FLOOD_SETTINGS] = {"SETTINGS", 100, 5, 0, 0},
	[FLOOD_PING] = {"PING", 500, 10, 2, 0},
	[FLOOD_WINDOW_UPDATE] = {"WINDOW_UPDATE", 5000, 100, 4, 2},
	[FLOOD_EMPTY] = {"empty", 200, 20, 1, 0},
	[FLOOD_OTHER] = {"PRIORITY", 500, 20, 1, 0},
};

static int64_t burst_of(const FloodLimit *limit, int kind);
static void refill(FloodLimit *limit, int64_t now_ms);

void
floodlimit_init(FloodLimit *limit, int64_t now_ms)
{
	*limit = (FloodLimit) {.refilled_ms = now_ms};
	for (int i = 0; i < FLOOD_KINDS; i++)
		limit->tokens[i] = rules[i].burst;
}

/*
 * Take a token for a frame.  Returns false if there is none, even after a
 * refill.
 */
bool
floodlimit_count(FloodLimit *limit, FloodKind kind, int64_t now_ms)
{
	Assert(kind < FLOOD_KINDS);
	if (limit->tokens[kind] <= 0)
		refill(limit, now_ms);
	if (limit->tokens[kind] <= 0)
		return false;
	limit->tokens[kind]--;
	return true;
}

const char *
floodlimit_kind_name(FloodKind kind)
{
	return rules[kind].name;
}

/*
 * Enlarge the buckets, so that a client can cancel all its streams at once.  A
 * "rapid reset" gains nothing, because it keeps few streams open.
 */
void
floodlimit_note_streams(FloodLimit *limit, uint32_t nstreams)
{
	if (likely(nstreams <= limit->peak_streams))
		return;
	for (int i = 0; i < FLOOD_KINDS; i++)
		limit->tokens[i] +=
			rules[i].per_stream * (nstreams - limit->peak_streams);
	limit->peak_streams = nstreams;
}

/*
 * The server has sent HEADERS or DATA: honest clients may answer with frames
 * of their own.
 */
void
floodlimit_sent(FloodLimit *limit)
{
	limit->has_sent = true;
	for (int i = 0; i < FLOOD_KINDS; i++)
		if (limit->tokens[i] < burst_of(limit, i))
			limit->tokens[i] += rules[i].per_sent;
}

/*
 * Count pings as gRPC servers do.  A ping that comes too soon after the one
 * before is a strike; a ping after HEADERS or DATA of the server clears the
 * strikes.
 */
bool
floodlimit_ping(FloodLimit *limit, int64_t now_ms, bool has_streams,
				int64_t min_interval_ms)
{
	int64_t interval_ms = has_streams ? min_interval_ms : IDLE_PING_INTERVAL_MS;
	bool is_early =
		limit->has_ping && now_ms - limit->last_ping_ms < interval_ms;

	limit->has_ping = true;
	limit->last_ping_ms = now_ms;
	if (limit->has_sent)
	{
		limit->has_sent = false;
		limit->strikes = 0;
		return true;
	}
	if (is_early)
		limit->strikes++;
	return limit->strikes <= MAX_STRIKES;
}

/* The size of a bucket. */
static int64_t
burst_of(const FloodLimit *limit, int kind)
{
	return rules[kind].burst + rules[kind].per_stream * limit->peak_streams;
}

/*
 * Add the tokens of the time since the last refill.  Called only when a bucket
 * is empty, so most frames do not pay for it.
 */
static void
refill(FloodLimit *limit, int64_t now_ms)
{
	int64_t elapsed_ms = now_ms - limit->refilled_ms;

	/* whole seconds, so that no rounding is lost */
	elapsed_ms -= elapsed_ms % 1000;
	if (elapsed_ms <= 0)
		return;
	limit->refilled_ms += elapsed_ms;
	for (int i = 0; i < FLOOD_KINDS; i++)
	{
		int64_t tokens =
			limit->tokens[i] + rules[i].per_second * (elapsed_ms / 1000);

		limit->tokens[i] =
			tokens < burst_of(limit, i) ? tokens : burst_of(limit, i);
	}
}
