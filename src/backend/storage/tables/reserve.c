/*
 * reserve.c
 *    Disk space that is set aside for the time when the volume is full.
 *
 * The reserve is a file whose blocks are allocated but hold no data.
 * They lie beyond the end of the file, so a copy of the directory does not pay
 * for them.  A writer that gets ENOSPC frees a small part and tries again.  If
 * all were freed at once, the program that has filled the volume would take it.
 *
 * ext4 gives freed blocks to root first, if root has used up its own share.
 * The reserve cannot help on such a volume.
 *
 * raftworker/health/diskspace.c decides on the size.  The size is not synced,
 * because no data depends on it.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <pthread.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

/* this layer and below */
#include "storage/tables/reserve.h"

/* the reserve grows in these steps, and leaves one free for small files */
#define STEP_BYTES ((uint64_t) 2 * 1024 * 1024)
/* the smallest draw */
#define UNIT_BYTES ((uint64_t) 64 * 1024)
/* the free space that one free inode makes usable; most files are larger */
#define BYTES_PER_INODE ((uint64_t) 1024 * 1024)

/*
 * Held while the file is open for a change, which takes several calls.  The
 * lock has to cover the disk I/O, but only threads that may wait for the disk
 * take it.
 */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static int grow(const char *dir, uint64_t bytes);
static bool shrink(const char *dir, uint64_t bytes);
static uint64_t reserved_bytes(const char *dir);
static bool is_usable(const struct stat *st);
static int open_reserve(const char *dir, int flags);
static void close_reserve(int fd);

/*
 * Measure the volume, and bring the reserve to wanted_bytes as far as there is
 * room.  Free space counts only as far as there are inodes for it.  Returns
 * false if the file system does not report its size.
 */
bool
reserve_adjust(const char *dir, uint64_t wanted_bytes, bool may_shrink,
			   VolumeSpace *space)
{
	const uint64_t held = reserved_bytes(dir);
	const uint64_t wanted = align_up(wanted_bytes, STEP_BYTES);
	struct statvfs volume;
	uint64_t most;

	if (statvfs(dir, &volume) != 0 || volume.f_blocks == 0)
		return false;
	space->error = 0;
	space->total_bytes = (uint64_t) volume.f_blocks * volume.f_frsize;
	space->available_bytes =
		held + (uint64_t) volume.f_bavail * volume.f_frsize;
	most = (size_max(space->available_bytes / STEP_BYTES, 1) - 1) * STEP_BYTES;
	if (held > wanted && may_shrink)
		(void) shrink(dir, wanted);
	else if (held < size_min(wanted, most))
		space->error = grow(dir, size_min(wanted, most));
	/* f_files is 0 if the file system has no limit on inodes */
	if (volume.f_files != 0 &&
		volume.f_favail < (space->available_bytes - held) / BYTES_PER_INODE)
		space->available_bytes = held + volume.f_favail * BYTES_PER_INODE;
	/* statvfs() does not show the disk quota of a user */
	if (space->error == EDQUOT)
		space->available_bytes = reserved_bytes(dir);
	return true;
}

/* Does this errno mean a lack of disk space? */
bool
reserve_is_needed(int error)
{
	return error == ENOSPC || error == EDQUOT;
}

/*
 * After a call has failed with this errno, free a part of the reserve if that
 * can help.  Returns true if the caller should try again.  errno is preserved.
 * Never use this for a failed sync, whose data may be lost.
 */
bool
reserve_draw(const char *dir, int error)
{
	return reserve_draw_bytes(dir, error, STEP_BYTES);
}

/*
 * The same for a caller that knows how much it needs, up to a step.  Anything
 * beyond that would be lost to the program that has filled the volume.
 */
bool
reserve_draw_bytes(const char *dir, int error, uint64_t bytes)
{
	const int saved = errno;
	const uint64_t held = reserve_is_needed(error) ? reserved_bytes(dir) : 0;
	const uint64_t part = size_min(align_up(bytes + 1, UNIT_BYTES), STEP_BYTES);
	bool is_drawn = false;

	/* `held` includes the file's extent tree, so a cut may free nothing */
	for (uint64_t kept = held; kept > 0 && !is_drawn;)
	{
		kept = size_less(kept, part);
		if (!shrink(dir, kept))
			break;
		is_drawn = reserved_bytes(dir) < held;
	}
	errno = saved;
	return is_drawn;
}

/* Make room for the small files that a start writes. */
void
reserve_draw_if_full(const char *dir)
{
	if (reserve_lacks_room(dir, STEP_BYTES / 2))
		(void) reserve_draw(dir, ENOSPC);
}

/* Free all of the reserve, if there is one. */
void
reserve_release(const char *dir)
{
	(void) shrink(dir, 0);
}

/* Is it known that this user cannot allocate so many bytes without a draw? */
bool
reserve_lacks_room(const char *dir, uint64_t bytes)
{
	struct statvfs volume;

	return statvfs(dir, &volume) == 0 &&
		   (uint64_t) volume.f_bavail * volume.f_frsize < bytes;
}

/* Create or extend the reserve.  Returns 0 or an errno. */
static int
grow(const char *dir, uint64_t bytes)
{
	int fd = open_reserve(dir, O_CREAT);
	int rc;

	if (fd < 0)
		return errno;
	rc = fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, (off_t) bytes) == 0 ? 0 : errno;
	/* NFS, for example, allocates only within a file */
	if (rc == EOPNOTSUPP)
		rc = fallocate(fd, 0, 0, (off_t) bytes) == 0 ? 0 : errno;
	close_reserve(fd);
	return rc;
}

/* Free the blocks from this offset on.  False if that has failed. */
static bool
shrink(const char *dir, uint64_t bytes)
{
	int fd = open_reserve(dir, 0);
	bool ok;

	Assert(bytes % UNIT_BYTES == 0);
	if (fd < 0)
		return false;
	/* blocks beyond the end are freed only when the file becomes shorter */
	ok = ftruncate(fd, (off_t) (bytes + STEP_BYTES)) == 0 &&
		 ftruncate(fd, (off_t) bytes) == 0;
	close_reserve(fd);
	return ok;
}

/* The size of the reserve in whole units; 0 if there is no usable one. */
static uint64_t
reserved_bytes(const char *dir)
{
	char path[PATH_MAX + sizeof(RESERVE_NAME)];
	struct stat st;

	snprintf(path, sizeof(path), "%s/" RESERVE_NAME, dir);
	if (lstat(path, &st) != 0 || access(path, W_OK) != 0)
		return 0;
	return (uint64_t) st.st_blocks * S_BLKSIZE / UNIT_BYTES * UNIT_BYTES;
}

/* A link or a special file must not be changed, so it cannot be the reserve. */
static bool
is_usable(const struct stat *st)
{
	return S_ISREG(st->st_mode) && st->st_nlink == 1;
}

/* Open the file and take the lock.  -1 with errno and without the lock. */
static int
open_reserve(const char *dir, int flags)
{
	char path[PATH_MAX + sizeof(RESERVE_NAME)];
	struct stat st;
	int error;
	int fd;

	snprintf(path, sizeof(path), "%s/" RESERVE_NAME, dir);
	pthread_mutex_lock(&lock);
	fd = open(path, flags | O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
	if (fd >= 0 && fstat(fd, &st) == 0 && is_usable(&st))
		return fd;
	error = fd < 0 ? errno : EINVAL;
	close_reserve(fd);
	errno = error;
	return -1;
}

/* Close the file unless fd is -1, and release the lock. */
static void
close_reserve(int fd)
{
	if (fd >= 0)
		close(fd);
	pthread_mutex_unlock(&lock);
}
