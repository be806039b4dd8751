/*
 * metricsarchive.c
 *    claviger_archive_...: how far the archive is, and whether it has a gap.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "metrics.h"
#include "storage/ipc/raftstatus.h"

static void put(Buf *out, const char *name, const char *type, const char *help,
				double value);

void
metrics_write_archive(Buf *out)
{
	const ArchiveStatus *status = &raftstatus_get()->archive;
	int64_t since_ms = status->pending_since_ms;

	if (status->timeline == 0)
		return;
	put(out, "claviger_archive_index", "gauge",
		"Index of the last entry in the archive.",
		(double) status->archived_index);
	put(out, "claviger_archive_pending_bytes", "gauge",
		"Bytes in the data directory waiting to be archived.",
		(double) status->pending_bytes);
	/* an entry from a clock that was fast must not hide those behind it */
	put(out, "claviger_archive_lag_seconds", "gauge",
		"Age of the oldest entry waiting to be archived.",
		since_ms == 0 ? 0 :
						(double) llabs(clock_realtime_ms() - since_ms) / 1e3);
	put(out, "claviger_archive_failures_total", "counter",
		"Failed attempts to archive.", (double) status->failures);
	put(out, "claviger_archive_last_gap_time_seconds", "gauge",
		"Time of the most recent gap in the archive, in seconds since 1970; 0 means never.",
		(double) status->gap_ms / 1e3);
}

static void
put(Buf *out, const char *name, const char *type, const char *help,
	double value)
{
	metrics_put_head(out, name, type, help);
	buf_printf(out, "%s %.15g\n", name, value);
}
