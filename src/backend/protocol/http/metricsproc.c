/*
 * metricsproc.c
 *    process_..., os_fd_...: what the raft worker uses of the machine.
 *
 * Of all processes it is the one that holds the store, writes the log and lives
 * as long as the server; a backend is gone with its connection.  The raft
 * worker publishes the numbers (raftworker/rusage.c).  Numbers that it does not
 * know are left out.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "metrics.h"
#include "storage/ipc/raftstatus.h"

static void put_seconds(Buf *out, const char *name, const char *type,
						const char *help, double seconds);
static void put_number(Buf *out, const char *name, const char *help,
					   uint64_t n);

void
metrics_write_process(Buf *out)
{
	const ProcessResources *resources = &raftstatus_get()->resources;
	int64_t boot_ms = clock_system_ms() - clock_ms(CLOCK_BOOTTIME);
	uint64_t nfds = atomic_load(&resources->open_fds);
	uint64_t max_fds = atomic_load(&resources->max_fds);

	put_seconds(out, "process_cpu_seconds_total", "counter",
				"CPU time of the raft worker.",
				(double) atomic_load(&resources->cpu_us) / 1e6);
	put_seconds(out, "process_start_time_seconds", "gauge",
				"When the raft worker was started, in seconds since 1970.",
				(double) (boot_ms + atomic_load(&resources->started_ms)) / 1e3);
	put_number(out, "process_virtual_memory_bytes",
			   "Address space of the raft worker; most of it is only reserved.",
			   atomic_load(&resources->virtual_bytes));
	put_number(out, "process_resident_memory_bytes",
			   "Resident memory of the raft worker, the shared store included.",
			   atomic_load(&resources->resident_bytes));
	put_number(out, "process_open_fds", "Open descriptors of the raft worker.",
			   nfds);
	put_number(out, "os_fd_used", "The same value as process_open_fds.", nfds);
	put_number(out, "process_max_fds",
			   "Descriptors that the raft worker may open.", max_fds);
	put_number(out, "os_fd_limit", "The same value as process_max_fds.",
			   max_fds);
}

static void
put_seconds(Buf *out, const char *name, const char *type, const char *help,
			double seconds)
{
	metrics_put_head(out, name, type, help);
	buf_printf(out, "%s %.2f\n", name, seconds);
}

static void
put_number(Buf *out, const char *name, const char *help, uint64_t n)
{
	if (n == 0)
		return;
	metrics_put_head(out, name, "gauge", help);
	buf_printf(out, "%s %" PRIu64 "\n", name, n);
}
