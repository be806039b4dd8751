/*
 * auxproc.c
 *    Starts the auxiliary processes, and starts them again.
 *
 * One entry for each line of storage/ipc/auxlist.h.  An auxiliary process
 * changes nothing by itself, so its death is like a backend's: the slot is
 * freed, and a new process finds out from the store what there is to do.
 * For the same reason a process that stalls is simply killed.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/priority.h"

/* this layer and below */
#include "authn/hba/hba_check.h"
#include "auxproc.h"
#include "bgworker/adminworker.h"
#include "console/memberrows.h"
#include "datakeys.h"
#include "heartbeat.h"
#include "postmaster/tlsreload.h"
#include "storage/ipc/control.h"
#include "storage/ipc/workmem.h"
#include "storage/ipc/raftstatus.h"
#include "watchdog.h"

#define PAUSE_MIN_MS 100
/* a process that has run for so long is started again at once */
#define LIFE_LONG_MS 60000
/* A process that has lost so much time is stalled, */
#define AUX_STALL_MS 3000
/* and by default it is replaced after so much. */
#define AUX_REPLACE_MS 5000

typedef struct AuxProc
{
	const char *name;
	void (*main)(const AuxiliaryStart *start);
	pid_t pid; /* 0: not there */
	int64_t started_ms;
	int64_t due_ms;	  /* not before; 0: at once */
	int64_t pause_ms; /* the last one */
	int64_t pause_max_ms;
	ConditionSet condition; /* of a stall; 0: the process is not essential */

	/* of the current process */
	int slot;
	uint32_t heartbeats; /* at the last check */
	int64_t cpu_ms;		 /* likewise */
	int64_t lost_ms;	 /* since its last heartbeat; see heartbeat_lost_ms() */

	int64_t outage_ms; /* the same, but it continues across restarts */
} AuxProc;

static AuxProc procs[AUX_COUNT] = {
#define AUXILIARY(symbol, name_, main_fn, pause_max, condition_) \
	{.name = name_, \
	 .main = main_fn, \
	 .pause_max_ms = pause_max, \
	 .condition = condition_},
#include "storage/ipc/auxlist.h"
#undef AUXILIARY
};

static bool is_needed(const AuxProc *proc);
static void check_progress(AuxProc *proc);
static void set_outage(AuxProc *proc, int64_t outage_ms);
static void start(AuxProc *proc);
static void fail(AuxProc *proc);

void
auxproc_start_due(void)
{
	int64_t now = clock_monotonic_ms();

	for (int i = 0; i < AUX_COUNT; i++)
	{
		if (procs[i].pid == 0 && procs[i].due_ms <= now && is_needed(&procs[i]))
			start(&procs[i]);
	}
}

int
auxproc_next_start_ms(void)
{
	int64_t now = clock_monotonic_ms();
	int64_t next = -1;

	for (int i = 0; i < AUX_COUNT; i++)
	{
		int64_t left = procs[i].due_ms - now;

		if (procs[i].pid != 0 || !is_needed(&procs[i]))
			continue;
		left = left < 0 ? 0 : left;
		if (next < 0 || left < next)
			next = left;
	}
	return (int) next;
}

/* A process that waits for its restart makes no progress either. */
void
auxproc_check_progress(void)
{
	static int64_t next_check_ms;
	int64_t now = clock_monotonic_ms();

	if (now < next_check_ms)
		return;
	next_check_ms = now + STALL_CHECK_MS;
	for (AuxProc *proc = procs; proc < procs + AUX_COUNT; proc++)
	{
		if (proc->pid != 0)
			check_progress(proc);
		else
			set_outage(proc,
					   is_needed(proc) ? proc->outage_ms + STALL_CHECK_MS : 0);
	}
}

/*
 * A process is down only after a replacement has been tried.  Repeated failures
 * are more certain than a stall, so they count sooner.
 */
ConditionSet
auxproc_conditions(void)
{
	ConditionSet conditions = 0;

	for (const AuxProc *proc = procs; proc < procs + AUX_COUNT; proc++)
	{
		if (proc->condition == 0 || proc->outage_ms < STALL_CHECK_MS)
			continue;
		if (proc->pause_ms > PAUSE_MIN_MS &&
			clock_monotonic_ms() - proc->started_ms < LIFE_LONG_MS)
			conditions |= CONDITION_PROCESS_FAILING;
		if (proc->outage_ms >= AUX_STALL_MS)
			conditions |= proc->condition;
		if (proc->outage_ms >= STALL_MS)
			conditions |= CONDITION_PROCESS_DOWN;
	}
	return conditions;
}

/*
 * Free the slot of an auxiliary process.  An unexpected end is logged and
 * counts as a failure.
 */
void
auxproc_on_exit(const Child *child, int status, bool is_running)
{
	AuxProc *proc = procs;

	while (proc < procs + AUX_COUNT && proc->pid != child->pid)
		proc++;
	control_reap_slot(child->slot);
	(void) INJECTION_POINT("postmaster-auxiliary-reaped");
	if (proc == procs + AUX_COUNT)
		return;
	proc->pid = 0;
	proc->due_ms = 0;
	if (!is_running)
	{
		proc->outage_ms = 0;
		return;
	}
	if (WIFSIGNALED(status))
		elog_warning("%s was terminated by signal %d", proc->name,
					 WTERMSIG(status));
	else
		elog_warning("%s exited with status %d", proc->name,
					 WEXITSTATUS(status));
	fail(proc);
}

void
auxproc_signal_all(int signo)
{
	for (int i = 0; i < AUX_COUNT; i++)
	{
		if (procs[i].pid != 0)
			pmchild_signal_process(procs[i].pid, signo);
	}
}

/* ---- static ---- */

/*
 * Without TLS there is nothing to sign, and without log files nothing to copy.
 * The verifier checks TLS connections, and the users that HBA rules give.
 * The other processes act on the store, so they wait until it is current.
 */
static bool
is_needed(const AuxProc *proc)
{
	if (proc == &procs[AUX_SIGNER])
		return tlsreload_keystore_fd() >= 0;
	if (proc == &procs[AUX_VERIFIER])
		return tlsreload_context() != NULL || hba_current() != NULL;
	if (proc == &procs[AUX_LOGGER])
		return elog_pipe_end() >= 0;
	return raftstatus_is_open();
}

/* Account for one interval, and kill a process that has lost too much time. */
static void
check_progress(AuxProc *proc)
{
	int64_t timeout_ms =
		watchdog_timeout_ms(guc_worker_stall_timeout, AUX_REPLACE_MS);
	uint32_t heartbeats = atomic_load(&control_slot(proc->slot)->heartbeats);
	int64_t last_cpu_ms = proc->cpu_ms;
	int64_t lost_ms;

	Assert(proc->pid != 0);
	proc->cpu_ms = heartbeat_cpu_ms(proc->pid);
	if (heartbeats != proc->heartbeats)
	{
		proc->heartbeats = heartbeats;
		proc->lost_ms = 0;
		set_outage(proc, 0);
		return;
	}
	lost_ms = heartbeat_lost_ms(heartbeat_run_state(proc->pid),
								proc->cpu_ms - last_cpu_ms);
	proc->lost_ms += lost_ms;
	/*
	 * A process that keeps failing may have just been started at every check.
	 * The interval was then spent waiting for the restart.
	 */
	if (proc->pause_ms > 0 &&
		clock_monotonic_ms() - proc->started_ms < STALL_CHECK_MS)
		lost_ms = STALL_CHECK_MS;
	set_outage(proc, proc->outage_ms + lost_ms);
	if (timeout_ms == 0 || proc->lost_ms < timeout_ms)
		return;
	elog_error("killing the stalled %s in order to replace it", proc->name);
	pmchild_signal_process(proc->pid, SIGKILL);
	proc->lost_ms = 0;
}

/* Set the length of the outage, and log the beginning or end of a stall. */
static void
set_outage(AuxProc *proc, int64_t outage_ms)
{
	if (proc->outage_ms < AUX_STALL_MS && outage_ms >= AUX_STALL_MS)
		elog_warning("the %s makes no progress", proc->name);
	if (proc->outage_ms >= AUX_STALL_MS && outage_ms < AUX_STALL_MS)
		elog_info("the %s makes progress again", proc->name);
	proc->outage_ms = outage_ms;
}

/* On failure the next attempt comes after a pause. */
static void
start(AuxProc *proc)
{
	int slot = control_claim_auxiliary_slot();
	/* before the fork: the child inherits the settings of this moment */
	uint64_t reload_generation = control_reload_generation();
	int keystore_fd = -1;
	int log_fd = -1;
	char own_name[16] = "";
	char its_name[16];
	pid_t pid;

	Assert(proc->pid == 0);
	/* each process has a slot of its own, so this would be a bug */
	if (slot < 0)
	{
		elog_error("there is no slot for the %s", proc->name);
		fail(proc);
		return;
	}
	control_mark_internal(slot);
	/* copies that this child alone keeps */
	if (proc == &procs[AUX_SIGNER])
		keystore_fd = fcntl(tlsreload_keystore_fd(), F_DUPFD_CLOEXEC, 0);
	if (proc == &procs[AUX_LOGGER])
		log_fd = fcntl(elog_pipe_end(), F_DUPFD_CLOEXEC, 0);
	if (proc == &procs[AUX_ADMIN_WORKER])
		adminworker_set_put_page(memberrows_put_page);

	/* name the thread before the fork, so that the child never looks like us */
	(void) pthread_getname_np(pthread_self(), own_name, sizeof(own_name));
	snprintf(its_name, sizeof(its_name), "clav %s", proc->name);
	(void) pthread_setname_np(pthread_self(), its_name);
	pid =
		proc == &procs[AUX_AUTHENTICATOR] || proc == &procs[AUX_ADMIN_WORKER] ?
			datakeys_fork() :
			pmchild_fork();
	if (pid == 0)
		workmem_close_fd();
	/* the authenticator does this itself, after it has started its threads */
	if (pid == 0 && proc != &procs[AUX_AUTHENTICATOR])
		priority_lower(0);
	if (pid == 0)
		proc->main(&(AuxiliaryStart) {
			.slot = slot,
			.death_fd = pmchild_death_fd(),
			.keystore_fd = keystore_fd,
			.log_fd = log_fd,
			.tls = tlsreload_context(),
			.reload_generation = reload_generation,
		});
	(void) pthread_setname_np(pthread_self(), own_name);
	if (keystore_fd >= 0)
		close(keystore_fd);
	if (log_fd >= 0)
		close(log_fd);
	if (pid < 0)
	{
		elog_error("could not fork the %s: %m", proc->name);
		control_reap_slot(slot);
		fail(proc);
		return;
	}
	proc->pid = pid;
	proc->slot = slot;
	proc->heartbeats = 0;
	proc->cpu_ms = proc->lost_ms = 0;
	proc->started_ms = clock_monotonic_ms();
	pmchild_add(CHILD_AUXILIARY, pid, slot);
}

/* The process has died or could not be started: decide when to try again. */
static void
fail(AuxProc *proc)
{
	int64_t now = clock_monotonic_ms();

	Assert(proc->pid == 0);
	/* a successor cannot know what was audited before it */
	if (proc == &procs[AUX_AUTHENTICATOR])
		control_reports()->previous_start_ms = 0;
	if (proc->started_ms > 0 && now - proc->started_ms >= LIFE_LONG_MS)
		proc->pause_ms = 0;
	else
		proc->pause_ms =
			proc->pause_ms == 0 ? PAUSE_MIN_MS : proc->pause_ms * 2;
	if (proc->pause_ms > proc->pause_max_ms)
		proc->pause_ms = proc->pause_max_ms;
	proc->due_ms = now + proc->pause_ms;
}
