/*
 * disk_double.h
 *    A disk that fails on command, and whose syncs take no time.
 *
 * These functions replace those of the C library, also for Berkeley DB.  A sync
 * sets the modification time of its file to zero, so any other time means that
 * a power cut could lose a write.
 */
#ifndef REGRESS_DISK_DOUBLE_H
#define REGRESS_DISK_DOUBLE_H

/* system */
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

typedef struct Disk
{
	/* The nth write, rename or sync from now fails with this errno. */
	_Atomic int fail_nth;
	_Atomic int error;
	/* A failed write or rename sets this; all of them fail while it is set. */
	_Atomic bool is_unwritable;
	/* A failed sync sets this.  As in Linux, the next one succeeds. */
	_Atomic bool has_lost_data;
	_Atomic bool reports_no_room;

	_Atomic uint64_t nfailed_writes;
	_Atomic uint64_t nrenames;
	_Atomic uint64_t written_bytes;
} Disk;

static Disk disk;

/* Count a call; is it the one that should fail? */
static bool
disk_counts_down(void)
{
	return disk.fail_nth > 0 && --disk.fail_nth == 0;
}

/* Does this write or rename fail?  If so, errno is set. */
static bool
disk_rejects_write(void)
{
	if (disk_counts_down())
		disk.is_unwritable = true;
	if (!disk.is_unwritable)
		return false;
	disk.nfailed_writes++;
	errno = disk.error;
	return true;
}

/* The write before a failure is a short one. */
ssize_t
write(int fd, const void *data, size_t n)
{
	if (fd > STDERR_FILENO && disk_rejects_write())
		return -1;
	if (disk.fail_nth == 1)
		n -= n / 2;
	disk.written_bytes += n;
	return syscall(SYS_write, fd, data, n);
}

/* Only Berkeley DB uses this. */
ssize_t
pwrite(int fd, const void *data, size_t n, off_t offset)
{
	return disk_rejects_write() ? -1 :
								  syscall(SYS_pwrite64, fd, data, n, offset);
}

/* Only a manifest is renamed, so this counts checkpoints. */
int
rename(const char *from, const char *to)
{
	if (disk_rejects_write())
		return -1;
	disk.nrenames++;
	return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

/* Mark a file or a directory as durable. */
int
fsync(int fd)
{
	if (!disk_counts_down())
		return futimens(fd, (struct timespec[2]) {0});
	disk.has_lost_data = true;
	errno = disk.error;
	return -1;
}

/* The same. */
int
fdatasync(int fd)
{
	return fsync(fd);
}

/* Most files are deleted before the real disk has to write them. */
int
sync_file_range(int fd, off64_t offset, off64_t n, unsigned int flags)
{
	return 0;
}

/* A volume of 4 GiB, which is either empty or full. */
int
statvfs(const char *path, struct statvfs *volume)
{
	*volume = (struct statvfs) {.f_frsize = 4096, .f_blocks = 1 << 20};
	volume->f_bavail = disk.reports_no_room ? 0 : volume->f_blocks;
	return 0;
}

#endif /* REGRESS_DISK_DOUBLE_H */
