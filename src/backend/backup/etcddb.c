/*
 * etcddb.c
 *    Maps a database of etcd's format, and scans its buckets.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "etcddb.h"

static const char *map_fd(int fd, Bytes *file);
static void unmap(void *arg);

/*
 * Map a nonempty regular file read-only until mcx is reset.  A failure to lock
 * the file is ignored unless another process holds the lock, so file systems
 * without locks still work.
 */
const char *
etcddb_map(MemContext *mcx, const char *path, bool needs_lock, Bytes *file)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	const char *problem;
	int error;

	if (fd < 0)
		return strerror(errno);
	/* the lock belongs to the open file, which the mapping keeps */
	if (needs_lock && flock(fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK)
		problem = strerror(errno);
	else
		problem = map_fd(fd, file);
	error = errno;
	close(fd);
	if (problem == NULL)
		mcx_on_reset(mcx, unmap, mcx_memdup(mcx, file, sizeof(*file)));
	errno = error;
	return problem;
}

/*
 * Begin reading a database.  An error is left in source->problem.  The bytes of
 * the file must outlive the result.
 */
EtcdDb *
etcddb_open(MemContext *mcx, const char *path, Bytes file)
{
	EtcdDb *source = mcx_alloc0(mcx, sizeof(*source));

	source->mcx = mcx;
	source->path = mcx_strdup(mcx, path);
	source->file = file;
	source->problem = bolt_open(&source->bolt, file);
	etcddb_scan(source, "meta", etcdrecord_take_meta, &source->meta);
	etcddb_scan(source, "auth", etcdrecord_take_auth, &source->meta);
	return source;
}

/*
 * Visit the records of a bucket, unless an earlier step has failed.  An error,
 * including one from visit(), is left in source->problem.
 */
void
etcddb_scan(EtcdDb *source, const char *bucket, BoltRecordFn visit, void *arg)
{
	const char *problem;

	if (source->problem != NULL)
		return;
	problem = bolt_scan(&source->bolt, bucket, visit, arg);
	if (problem != NULL)
		source->problem =
			mcx_printf(source->mcx, "%s (bucket \"%s\")", problem, bucket);
}

void
etcddb_require(const EtcdDb *source)
{
	if (source->problem != NULL)
		elog_fatal("snapshot \"%s\" cannot be used: %s", source->path,
				   source->problem);
}

/* Returns NULL or an error message, and leaves no stale value in errno. */
static const char *
map_fd(int fd, Bytes *file)
{
	struct stat st;
	void *data;

	errno = 0;
	if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode))
		return "it is not a regular file";
	if (st.st_size == 0)
		return "it is empty";
	data = mmap(NULL, (size_t) st.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
	if (data == MAP_FAILED)
		return strerror(errno);
	*file = bytes_make(data, (size_t) st.st_size);
	return NULL;
}

static void
unmap(void *arg)
{
	const Bytes *file = arg;

	(void) munmap((void *) (uintptr_t) file->data, file->len);
}
