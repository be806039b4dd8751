/*
 * backoff.c
 *    How long to wait before the raft worker is started again.
 *
 * A worker that has run for twice the longest pause is replaced at once.  After
 * shorter lives the pause grows: none for the first, 100 ms for the second,
 * then twice as long each time.  On a full disk, for example, each new worker
 * ends with its first request, and starts without a pause would keep the
 * machine busy.
 */
#include "server.h"

/* this layer and below */
#include "backoff.h"

#define PAUSE_MIN_MS 100

static int64_t next_pause(int64_t pause_ms, int64_t longest_ms);

void
backoff_ready(RestartPause *pause, int64_t now_ms)
{
	pause->ready_ms = now_ms;
}

int64_t
backoff_died(RestartPause *pause, int64_t now_ms, int64_t longest_ms)
{
	bool was_well = now_ms - pause->ready_ms >= 2 * longest_ms;
	int64_t pause_ms = was_well ? 0 : pause->pause_ms;

	pause->pause_ms = next_pause(pause_ms, longest_ms);
	return pause_ms;
}

/* The pause after this one. */
static int64_t
next_pause(int64_t pause_ms, int64_t longest_ms)
{
	int64_t next_ms = pause_ms == 0 ? PAUSE_MIN_MS : pause_ms * 2;

	return next_ms < longest_ms ? next_ms : longest_ms;
}
