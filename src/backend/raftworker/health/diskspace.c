/*
 * diskspace.c
 *    Fits the member's use of the disk to its volumes.
 *
 * Each volume has a reserve (storage/tables/reserve.c) with the space that the
 * member needs to store what it has acknowledged, and then to delete all keys
 * and compact.  The raft log and the backlog get a share of the available
 * space, so they shrink as the volume fills up.  See
 * doc/internals/design/disk-space.md.
 *
 * The persist thread measures as it writes, so the tables cannot outrun the
 * measurements.  The rusage thread also measures once a second, to notice other
 * programs.  The consensus thread, which must not wait for a disk, only reads
 * the result (shortage.c).
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <sys/stat.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "raftworker/health/diskspace.h"
#include "raftworker/archive/archiver.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/snapshot_install.h"
#include "storage/tables/persist.h"
#include "storage/tables/reserve.h"

#define MIB ((uint64_t) 1024 * 1024)
/* a copy of one run, and as much again for the archive's spool */
#define TABLES_WORK_BYTES (16 * MIB)
/* the tables grow by less than this factor of a change */
#define GROWTH_FACTOR 2
/* the reserve follows the backlog in these steps, which saves system calls */
#define BACKLOG_STEP_BYTES (4 * MIB)
/* one part in so many of the available space */
#define CHECKPOINT_SHARE 32
#define RAFT_LOG_SHARE 3
/* of the whole volume, for the writes that arrive until the alarm is on */
#define MARGIN_SHARE 16
#define MAX_MARGIN_BYTES (64 * MIB)
/* of a small volume; equal members' logs and backlogs differ by less */
#define PLENTY_SHARE 4
/* unapplied entries get one part in so many of the room that is left */
#define PENDING_SHARE 4
/* stands in for a size that the file system does not report */
#define UNLIMITED_BYTES ((uint64_t) 1 << 60)

/* set by diskspace_init(); with one volume, both are the tables' directory */
static const char *tables_reserve_dir;
static const char *log_reserve_dir;
static LogIo log_io;

/* atomic: written by the apply thread */
static _Atomic uint64_t deletion_bytes; /* to delete all keys */
static _Atomic bool is_loaded;			/* the tables are in the store */

/* atomic: written by the persist thread */
static _Atomic uint64_t checkpoint_bytes; /* to rewrite all small tables */

/* held during a measurement, and never by consensus; before `lock` */
static pthread_mutex_t measure_lock = PTHREAD_MUTEX_INITIALIZER;
/* atomic: written with measure_lock */
static _Atomic uint64_t measured_backlog;
static _Atomic uint64_t log_budget = UNLIMITED_BYTES;
static _Atomic uint64_t pending_budget = UNLIMITED_BYTES;

/* protected by lock */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static DiskSpace latest = {.available_bytes = UNLIMITED_BYTES,
						   .tables_available_bytes = UNLIMITED_BYTES};
static DiskSpace latest_tables = {.available_bytes = UNLIMITED_BYTES};
static DiskSpace latest_log = {.available_bytes = UNLIMITED_BYTES};

static bool has_plenty(const DiskSpace *space, uint64_t bytes);
static bool is_same_volume(const char *a, const char *b);
static void measure_volumes(void);
static DiskSpace measure_volume(const char *dir, uint64_t recovery_bytes,
								uint64_t backlog_bytes);
static int log_open(const char *path, int flags, int mode);
static int64_t log_pwrite(int fd, const void *data, size_t n, int64_t offset);

/* Call this before tables or log are opened.  Both pointers are kept. */
void
diskspace_init(const char *tables_dir, const char *log_dir)
{
	struct stat tables;
	struct stat log;

	tables_reserve_dir = log_reserve_dir = tables_dir;
	if (stat(tables_dir, &tables) == 0 && stat(log_dir, &log) == 0 &&
		tables.st_dev != log.st_dev)
		log_reserve_dir = log_dir;
	log_io = log_io_system;
	log_io.open = log_open;
	log_io.pwrite = log_pwrite;
	reserve_draw_if_full(tables_dir);
	if (!guc_disk_reserve)
	{
		reserve_release(tables_reserve_dir);
		reserve_release(log_reserve_dir);
	}
}

/* System calls for the raft log that draw on the reserve. */
const LogIo *
diskspace_log_io(void)
{
	Assert(log_reserve_dir != NULL);
	return &log_io;
}

/* Thread: apply.  Note the facts about the store that size the reserve. */
void
diskspace_note_store(const StoreVersion *v)
{
	deletion_bytes = v->tombstones_due;
	is_loaded = true;
}

/* Thread: persist.  Note the size of the files that a checkpoint may replace.
 */
void
diskspace_note_tables(uint64_t rewritable_bytes)
{
	checkpoint_bytes = rewritable_bytes;
}

/*
 * Measure the volumes, and adjust reserves and limits.  This pauses while a
 * snapshot is fetched: the new tables may use the reserve, and their space is
 * needed only for a moment.  Any thread that may wait for the disk.
 */
void
diskspace_measure(void)
{
	pthread_mutex_lock(&measure_lock);
	measured_backlog = persist_backlog_bytes();
	if (is_loaded && datadir_lookup(guc_data_dir, PART_DIR) != 0 &&
		datadir_lookup(guc_data_dir, NEW_DIR) != 0)
		measure_volumes();
	pthread_mutex_unlock(&measure_lock);
}

/* Thread: persist.  Measure again if the backlog has changed noticeably. */
void
diskspace_follow_tables(void)
{
	if (persist_backlog_bytes() / MIB != measured_backlog / MIB)
		diskspace_measure();
}

/* The last measurement, plus the need of entries that are not yet applied. */
DiskSpace
diskspace_get(uint64_t unapplied_bytes)
{
	DiskSpace space;

	pthread_mutex_lock(&lock);
	space = latest;
	pthread_mutex_unlock(&lock);
	space.backlog_bytes += unapplied_bytes * GROWTH_FACTOR;
	return space;
}

/*
 * With less available space than this, the member is short.  Half the margin
 * covers the backlog of its own clients, who wait for
 * diskspace_pending_budget().  A larger backlog comes from other members, and
 * only the alarm can stop those.
 */
uint64_t
diskspace_needed(const DiskSpace *space)
{
	return space->recovery_bytes +
		   size_max(space->margin_bytes,
					space->backlog_bytes + space->margin_bytes / 2);
}

/* The bytes of unapplied entries at which clients have to wait.  Any thread. */
uint64_t
diskspace_pending_budget(void)
{
	return pending_budget;
}

/* The bytes that the raft log should not exceed.  Any thread. */
uint64_t
diskspace_log_budget(void)
{
	return log_budget;
}

/* The most that new tables take for so many bytes of data in memory. */
uint64_t
diskspace_tables_bytes(uint64_t data_bytes)
{
	return size_min(data_bytes, UNLIMITED_BYTES) * GROWTH_FACTOR;
}

/*
 * May the raft log exceed its share for the sake of another member?  Only while
 * this member has more than plenty of room until the next checkpoint, so that
 * one member's absence does not lead to NOSPACE.  Any thread.
 */
bool
diskspace_can_keep_log(void)
{
	const DiskSpace space = diskspace_get(0);

	return has_plenty(&space, 0);
}

/*
 * May `bytes` that the member does not need be added to a directory?  On one of
 * the member's volumes, the same room must remain as for a longer raft log.
 * Any thread that may wait for that directory and for the disk.
 */
bool
diskspace_can_spare(const char *dir, uint64_t bytes)
{
	const bool has_tables = is_same_volume(dir, tables_reserve_dir);
	DiskSpace space;

	if (!has_tables && !is_same_volume(dir, log_reserve_dir))
		return true;
	diskspace_measure();
	pthread_mutex_lock(&lock);
	space = has_tables ? latest_tables : latest_log;
	pthread_mutex_unlock(&lock);
	return has_plenty(&space, bytes);
}

/* Would more than plenty of room remain on the volume after adding `bytes`? */
static bool
has_plenty(const DiskSpace *space, uint64_t bytes)
{
	return space->available_bytes >= bytes + diskspace_needed(space) +
										 space->margin_bytes +
										 space->plenty_bytes;
}

/* Are both directories on one file system?  False if either is missing. */
static bool
is_same_volume(const char *a, const char *b)
{
	struct stat first;
	struct stat second;

	return stat(a, &first) == 0 && stat(b, &second) == 0 &&
		   first.st_dev == second.st_dev;
}

/* The work of diskspace_measure().  measure_lock held. */
static void
measure_volumes(void)
{
	const bool is_shared = log_reserve_dir == tables_reserve_dir;
	const uint64_t backlog =
		measured_backlog - measured_backlog % BACKLOG_STEP_BYTES;
	const uint64_t for_log = (uint64_t) guc_raft_log_segment_bytes;
	const uint64_t for_tables =
		TABLES_WORK_BYTES + checkpoint_bytes + deletion_bytes;
	const DiskSpace tables = measure_volume(
		tables_reserve_dir, for_tables + (is_shared ? for_log : 0),
		backlog * GROWTH_FACTOR);
	const DiskSpace log =
		is_shared ? tables : measure_volume(log_reserve_dir, for_log, 0);
	const uint64_t least =
		size_min(tables.available_bytes, log.available_bytes);
	DiskSpace tightest = tables;
	uint64_t room;

	if (log.available_bytes + diskspace_needed(&tables) <
		tables.available_bytes + diskspace_needed(&log))
		tightest = log;
	tightest.has_tables = tightest.dir == tables.dir;
	tightest.tables_available_bytes = tables.available_bytes;
	room = size_less(tightest.available_bytes, diskspace_needed(&tightest));
	pending_budget = size_max(room / GROWTH_FACTOR / PENDING_SHARE, MIB);
	log_budget = log.available_bytes / RAFT_LOG_SHARE;
	spool_note_room(
		size_less(tables.available_bytes, diskspace_needed(&tables)));
	persist_limit_backlog(size_max(least / CHECKPOINT_SHARE, MIB));

	pthread_mutex_lock(&lock);
	latest = tightest;
	latest_tables = tables;
	latest_log = log;
	pthread_mutex_unlock(&lock);
}

/*
 * Measure the volume of a directory, and adjust the reserve in it.  It does not
 * shrink during a backlog, which may be the tombstones that it was kept for.
 */
static DiskSpace
measure_volume(const char *dir, uint64_t recovery_bytes, uint64_t backlog_bytes)
{
	static int reported_error;
	VolumeSpace volume;

	if (!guc_disk_reserve ||
		!reserve_adjust(dir, recovery_bytes + backlog_bytes,
						persist_backlog_bytes() < MIB, &volume))
		volume = (VolumeSpace) {UNLIMITED_BYTES, UNLIMITED_BYTES, 0};
	/* shortage.c reports a lack of space */
	if (volume.error != 0 && volume.error != ENOSPC &&
		volume.error != reported_error)
	{
		reported_error = volume.error;
		elog_write_errno(
			volume.error, LOG_LEVEL_WARNING,
			"Without it, the member stops when the volume is full.", NULL,
			"could not allocate \"%s/" RESERVE_NAME "\": %m", dir);
	}
	return (DiskSpace) {
		.dir = dir,
		.available_bytes = volume.available_bytes,
		.recovery_bytes = recovery_bytes,
		.backlog_bytes = backlog_bytes,
		.margin_bytes =
			size_min(volume.total_bytes / MARGIN_SHARE, MAX_MARGIN_BYTES),
		.plenty_bytes =
			size_min(volume.total_bytes / PLENTY_SHARE, MAX_MARGIN_BYTES),
	};
}

/* LogIo.open.  Some file systems need free blocks even for an empty file. */
static int
log_open(const char *path, int flags, int mode)
{
	int fd;

	do
		fd = log_io_system.open(path, flags, mode);
	while (fd < 0 && reserve_draw(log_reserve_dir, errno));
	return fd;
}

/* LogIo.pwrite. */
static int64_t
log_pwrite(int fd, const void *data, size_t n, int64_t offset)
{
	int64_t done;

	do
		done = log_io_system.pwrite(fd, data, n, offset);
	while (done < 0 && reserve_draw(log_reserve_dir, errno));
	return done;
}
