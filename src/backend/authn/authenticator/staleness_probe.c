/*
 * staleness_probe.c
 *    Each second the authenticator probes the leader with a read barrier, and
 *    tells the backends when this member was up to date (authn/staleness.h).
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/staleness.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/raftstatus.h"

#define AGAIN_MS 100

static bool is_probing;
static int64_t probed_ms;
static int64_t due_ms;

static void on_barrier(void *arg, const Completion *done);
static void note_current(void);

int64_t
staleness_probe_work(void)
{
	const RaftStatus *status = raftstatus_get();
	int64_t now_ms = clock_monotonic_ms();

	if (!is_probing && now_ms >= due_ms)
	{
		probed_ms = now_ms;
		due_ms = now_ms + AGAIN_MS;
		if (atomic_load(&status->reads_are_local))
			note_current();
		else if (raftstatus_is_open())
		{
			staleness_note_probe(now_ms);
			is_probing = auxprocess_read_barrier(on_barrier, NULL);
		}
	}
	return is_probing ? -1 : due_ms - now_ms;
}

static void
on_barrier(void *arg, const Completion *done)
{
	is_probing = false;
	if (done->error == ERR_NONE)
		note_current();
}

static void
note_current(void)
{
	staleness_note_up_to_date(probed_ms);
	due_ms = probed_ms + STALENESS_INTERVAL_MS;
}
