/*
 * log_io.c
 *    The system calls of the raft log.
 *
 * Writes bypass the page cache (O_DIRECT) where the file system allows it.  A
 * small write and its sync then take half the processor time, and the log,
 * which is seldom read again, pushes no other pages out of the cache.
 *
 * O_DIRECT writes whole blocks.  So the beginning of the last block is kept
 * here and written again together with the bytes that follow, as the page cache
 * would do.  The rest of the block is filled with zeros, so this works for
 * appending only; log.c writes each segment from front to back.  If a power
 * failure tears a block, its synced beginning survives, because both versions
 * have the same bytes there.
 *
 * Thread: log, or the only thread before the log thread starts.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"

/* this layer and below */
#include "raft/log.h"

/* a multiple of every device's block size */
#define BLOCK_BYTES 4096
/* one call writes at most so much */
#define BUFFER_BYTES ((size_t) 1024 * 1024)

/*
 * The file written last.  The buffer begins with tail_bytes of its last block,
 * which is not full and begins at offset tail_start.
 */
typedef struct LastFile
{
	int fd; /* -1: none */
	bool is_direct;
	uint64_t tail_start;
	size_t tail_bytes;
} LastFile;

static LastFile last = {.fd = -1};
static alignas(BLOCK_BYTES) uint8_t buffer[BUFFER_BYTES];

static int system_open(const char *path, int flags, int mode);
static int64_t system_pwrite(int fd, const void *data, size_t n,
							 int64_t offset);
static int system_fsync_dir(const char *path);
static void switch_file(int fd);
static bool set_direct(int fd, bool on);
static bool read_tail(int fd, uint64_t start, size_t n);
static int64_t write_blocks(int fd, uint64_t start, size_t kept, size_t n);

const LogIo log_io_system = {
	.open = system_open,
	.pwrite = system_pwrite,
	.fdatasync = fdatasync,
	.rename = rename,
	.fsync_dir = system_fsync_dir,
};

static int
system_open(const char *path, int flags, int mode)
{
	int fd = open(path, flags, mode);

	/* a closed file may have had the same number */
	if (fd == last.fd)
		last.fd = -1;
	return fd;
}

/* May write less than n, as pwrite() may. */
static int64_t
system_pwrite(int fd, const void *data, size_t n, int64_t offset)
{
	size_t kept = (size_t) offset % BLOCK_BYTES;
	uint64_t start = (uint64_t) offset - kept;
	int64_t done;

	if (fd != last.fd)
		switch_file(fd);
	if (!last.is_direct)
		return pwrite(fd, data, n, offset);
	if (kept > 0 && !read_tail(fd, start, kept))
		return -1;
	n = size_min(n, BUFFER_BYTES - kept);
	memcpy(buffer + kept, data, n);
	done = write_blocks(fd, start, kept, n);
	if (done < 0 && errno == EINVAL)
	{
		/* the file system accepts the flag but not the writes */
		last.is_direct = false;
		return set_direct(fd, false) ? pwrite(fd, data, n, offset) : -1;
	}
	return done;
}

static int
system_fsync_dir(const char *path)
{
	return (errno = file_sync_dir(path)) == 0 ? 0 : -1;
}

/*
 * Begin to write another file, without O_DIRECT if its file system refuses it.
 */
static void
switch_file(int fd)
{
	last = (LastFile) {.fd = fd, .is_direct = set_direct(fd, true)};
}

static bool
set_direct(int fd, bool on)
{
	int flags = fcntl(fd, F_GETFL);

	return flags >= 0 &&
		   fcntl(fd, F_SETFL, on ? flags | O_DIRECT : flags & ~O_DIRECT) == 0;
}

/*
 * Read the first n bytes of the block at start into the buffer; false with
 * errno.
 */
static bool
read_tail(int fd, uint64_t start, size_t n)
{
	ssize_t got;

	Assert(start % BLOCK_BYTES == 0 && n < BLOCK_BYTES);
	if (last.tail_bytes == n && last.tail_start == start)
		return true;
	last.tail_bytes = 0;
	got = pread(fd, buffer, BLOCK_BYTES, (off_t) start);
	if (got >= 0 && (size_t) got < n)
		errno = EIO;
	return got >= (ssize_t) n;
}

/*
 * Write the buffer: kept old bytes, then n new ones.  Returns how many of the
 * new bytes were written, or -1 with errno.
 */
static int64_t
write_blocks(int fd, uint64_t start, size_t kept, size_t n)
{
	size_t bytes = kept + n;
	size_t whole = align_up(bytes, BLOCK_BYTES);
	size_t tail = bytes % BLOCK_BYTES;
	size_t written = 0;

	Assert(start % BLOCK_BYTES == 0 && kept < BLOCK_BYTES && n > 0 &&
		   whole <= BUFFER_BYTES);
	memset(buffer + bytes, 0, whole - bytes);
	last.tail_bytes = 0;
	/*
	 * After a short write of old bytes only, the next call reports the reason
	 */
	while (written <= kept)
	{
		ssize_t done = pwrite(fd, buffer + written, whole - written,
							  (off_t) (start + written));

		if (done <= 0)
			return done;
		written += (size_t) done;
	}
	if (written < bytes)
		return (int64_t) (written - kept);
	if (tail > 0)
	{
		memmove(buffer, buffer + bytes - tail, tail);
		last.tail_start = start + bytes - tail;
		last.tail_bytes = tail;
	}
	return (int64_t) n;
}
