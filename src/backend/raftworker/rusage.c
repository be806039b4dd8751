/*
 * rusage.c
 *    The processor time, memory, descriptors and disk space of the raft
 *    worker, for /metrics.
 *
 * Backends may not open files, so the raft worker reads its numbers itself,
 * once a second, and publishes them in its status.  A thread of its own does
 * this, because older kernels need milliseconds to count thousands of
 * descriptors.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

/* lib and utils */
#include "lib/thread.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "raftworker/health/diskspace.h"
#include "raftworker/worker_internal.h"
#include "storage/ipc/raftstatus.h"

#define INTERVAL_SEC 1

static void *rusage_main(void *arg);
static void publish(void);
static void publish_memory(ProcessResources *resources);
static uint64_t count_fds(void);

void
rusage_start(void)
{
	pthread_t thread;

	atomic_store(&raftstatus_get()->resources.started_ms,
				 clock_ms(CLOCK_BOOTTIME));
	/* so that the first backend finds numbers */
	publish();
	thread = thread_start(rusage_main, "the usage thread");
	/* the thread ends with the process */
	pthread_detach(thread);
}

static void *
rusage_main(void *arg)
{
	(void) pthread_setname_np(pthread_self(), "clav usage");
	for (;;)
	{
		nanosleep(&(struct timespec) {.tv_sec = INTERVAL_SEC}, NULL);
		diskspace_measure();
		publish();
	}
	return NULL;
}

/* A number that the system does not tell keeps its last value; at first 0. */
static void
publish(void)
{
	ProcessResources *resources = &raftstatus_get()->resources;
	struct timespec cpu;
	struct rlimit limit;
	struct statvfs disk;
	uint64_t nfds = count_fds();

	if (clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu) == 0)
		atomic_store(&resources->cpu_us, (uint64_t) cpu.tv_sec * 1000000 +
											 (uint64_t) cpu.tv_nsec / 1000);
	if (getrlimit(RLIMIT_NOFILE, &limit) == 0)
		atomic_store(&resources->max_fds, limit.rlim_cur);
	if (nfds > 0)
		atomic_store(&resources->open_fds, nfds);
	publish_memory(resources);
	if (statvfs(guc_data_dir, &disk) == 0)
	{
		atomic_store(&resources->disk_free_bytes,
					 (uint64_t) disk.f_bavail * disk.f_frsize);
		atomic_store(&resources->disk_bytes,
					 (uint64_t) disk.f_blocks * disk.f_frsize);
	}
}

/*
 * Publish the sizes from /proc/self/statm.  After a failure the old values
 * stay.
 */
static void
publish_memory(ProcessResources *resources)
{
	int fd = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
	uint64_t page = (uint64_t) sysconf(_SC_PAGESIZE);
	char text[128];
	ssize_t n;
	char *end;

	if (fd < 0)
		return;
	n = read(fd, text, sizeof(text) - 1);
	close(fd);
	if (n <= 0)
		return;
	text[n] = '\0';
	/* pages of address space, and of resident memory */
	atomic_store(&resources->virtual_bytes, strtoull(text, &end, 10) * page);
	atomic_store(&resources->resident_bytes, strtoull(end, NULL, 10) * page);
}

/* 0 if /proc cannot be read. */
static uint64_t
count_fds(void)
{
	DIR *dir = opendir("/proc/self/fd");
	struct stat st;
	uint64_t n = 0;

	if (dir == NULL)
		return 0;
	/* since Linux 6.2 the size is the number of descriptors */
	if (fstat(dirfd(dir), &st) == 0 && st.st_size > 0)
		n = (uint64_t) st.st_size;
	else
		for (const struct dirent *entry; (entry = readdir(dir)) != NULL;)
			n += entry->d_name[0] != '.';
	closedir(dir);
	/* without the descriptor of the directory */
	return n > 0 ? n - 1 : 0;
}
