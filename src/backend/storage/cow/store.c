/*
 * store.c
 *    The memory of the store, which only one process can write.
 *
 *  base                2 MB                                  reserved size
 *  | StoreHeader       | extents: versions, trees, items ... |  never used |
 *                                              high mark ----^   ^
 *                              populated ahead, up to 64 MB -----'
 *
 * The memory is a memfd of the reserved size.  The read-only mapping comes from
 * a second open of the memfd, with O_RDONLY, so the kernel refuses to make it
 * writable by mprotect().  Only the raft worker gets the descriptor that may
 * write.  The memfd has mode 0400, so that a reader cannot open it again
 * through /proc for writing.
 *
 * The kernel makes a page of a memfd when it is first touched.  That takes
 * time, and without free memory it ends the process with SIGBUS.  A thread
 * therefore populates pages ahead of the high mark.  The writer populates the
 * others itself before it touches them, and then a lack of memory is an error
 * that it can report.  Kernels before 5.14 cannot populate; there the writer
 * touches new pages directly.
 *
 * Each backend needs its own page tables and page faults for the store.  Huge
 * pages save most of both.  By default Linux ignores MADV_HUGEPAGE for shared
 * memory, so the thread also uses MADV_COLLAPSE (Linux 6.1).  An extent that
 * was given back and is used again gets only the advice.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/page.h"
#include "lib/thread.h"
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "common/dataformat.h"
#include "slab.h"
#include "storage/cow/store.h"
#include "store_private.h"

/* older headers lack them; an older kernel returns EINVAL */
#ifndef MADV_POPULATE_WRITE
#define MADV_POPULATE_WRITE 23
#endif
#ifndef MADV_COLLAPSE
#define MADV_COLLAPSE 25
#endif

#define STORE_MAGIC UINT64_C(0x31726567697661c3)
#define HEADER_BYTES SLAB_EXTENT_BYTES
#define POPULATE_AHEAD_BYTES ((size_t) 64 * 1024 * 1024)
#define POPULATE_AHEAD_PART 128 /* of the budget's pool */
#define POPULATE_RETRY_MS 1000

StoreHeader *store_header;

static size_t reserved_bytes;
static size_t limit_bytes;
static int writer_fd = -1;
static bool use_huge_pages;

/* ---- of the writer ---- */
static Slab *slab;
static bool use_populate_thread = true;
static bool populate_is_supported; /* apply thread; the other has its own */
static bool release_is_supported;
static bool commit_has_failed; /* at the last attempt */
static bool (*waiter)(void);

/* the populate thread, and what it shares with the apply thread */
static struct
{
	pthread_t thread;
	bool is_running; /* apply thread only */

	pthread_mutex_t mutex;
	pthread_cond_t changed;
	size_t wanted; /* mutex: populate up to this offset */
	bool stop;	   /* mutex */

	/* atomic: written by the thread, read by the writer */
	_Atomic size_t done; /* populated up to this offset */
	_Atomic bool failed; /* no memory at the last attempt */
} populate;

static void *reserve_address_range(size_t bytes);
static bool write_header(int fd, void *base, size_t bytes);
static void advise_mapping(void);
static bool populate_range(size_t offset, size_t bytes);
static bool commit_extent(void *arg, size_t offset, bool is_fresh);
static bool release_extent(void *arg, size_t offset);
static bool back_pages(void *arg, size_t offset, size_t bytes, bool is_backed);
static void populate_start(void);
static void populate_stop(void);
static void populate_want(size_t offset);
static void try_huge_page(size_t offset);
static void *populate_main(void *arg);

static const SlabOps slab_ops = {
	.commit = commit_extent,
	.release = release_extent,
	.back_pages = back_pages,
};

/*
 * Postmaster, before the first fork: reserve the address range and map the
 * store read-only.  Returns false with errno set.
 */
bool
store_create(size_t reserve_bytes)
{
	size_t bytes = align_up(reserve_bytes, SLAB_EXTENT_BYTES);
	char path[64];
	void *base = NULL;
	int read_fd = -1;
	int saved_errno;

	static_assert(STORE_EXTENT_BYTES == SLAB_EXTENT_BYTES, "one size");
	Assert(store_header == NULL);
	if (bytes < reserve_bytes || bytes > SSIZE_MAX)
	{
		errno = ENOMEM;
		return false;
	}
	/* one extent for the header and at least one for data */
	bytes = size_max(bytes, HEADER_BYTES + SLAB_EXTENT_BYTES);

	writer_fd = memfd_create("claviger-store", MFD_CLOEXEC);
	if (writer_fd < 0)
		return false;
	/* EPERM: a confined process creates a store that it shares with no other */
	if (ftruncate(writer_fd, (off_t) bytes) != 0 ||
		(fchmod(writer_fd, S_IRUSR) != 0 && errno != EPERM))
		goto fail;
	snprintf(path, sizeof(path), "/proc/self/fd/%d", writer_fd);
	read_fd = open(path, O_RDONLY | O_CLOEXEC);
	if (read_fd < 0)
		goto fail;
	base = reserve_address_range(bytes);
	if (base == NULL || !write_header(writer_fd, base, bytes))
		goto fail;
	if (mmap(base, bytes, PROT_READ, MAP_SHARED | MAP_FIXED | MAP_NORESERVE,
			 read_fd, 0) == MAP_FAILED)
		goto fail;
	close(read_fd);
	store_header = base;
	reserved_bytes = limit_bytes = bytes;
	advise_mapping();
	return true;

fail:
	saved_errno = errno;
	if (base != NULL)
		munmap(base, bytes);
	if (read_fd >= 0)
		close(read_fd);
	store_close_writer_fd();
	errno = saved_errno;
	return false;
}

/*
 * The raft worker maps the store writable, at the same address, and opens the
 * first draft.  FATAL if that fails.
 */
void
store_attach_writer(void)
{
	if (store_header == NULL || writer_fd < 0)
		elog_fatal("the store cannot be attached for writing: it was not "
				   "created, or its descriptor is closed");
	if (mmap(store_header, reserved_bytes, PROT_READ | PROT_WRITE,
			 MAP_SHARED | MAP_FIXED | MAP_NORESERVE, writer_fd,
			 0) == MAP_FAILED)
		elog_fatal("could not map the store for writing: %m");
	store_close_writer_fd();
	advise_mapping();
	Assert(store_header->magic == STORE_MAGIC && slab == NULL);

	populate_is_supported = true;
	release_is_supported = true;
	slab = slab_create((uint8_t *) store_header + HEADER_BYTES,
					   reserved_bytes - HEADER_BYTES, &slab_ops, NULL);
	if (use_populate_thread)
		populate_start();
	store_open_draft();
}

void
store_use_populate_thread(bool on)
{
	use_populate_thread = on;
}

void
store_use_huge_pages(bool on)
{
	use_huge_pages = on;
}

void
store_close_writer_fd(void)
{
	if (writer_fd >= 0)
		close(writer_fd);
	writer_fd = -1;
}

/* After the last child has ended, or in a test. */
void
store_destroy(void)
{
	if (store_header == NULL)
		return;
	populate_stop();
	store_forget_versions();
	slab_destroy(slab);
	slab = NULL;
	store_close_writer_fd();
	munmap(store_header, reserved_bytes);
	store_header = NULL;
	reserved_bytes = 0;
}

StoreStatus *
store_status(void)
{
	Assert(store_header != NULL);
	return &store_header->status;
}

void *
store_fixed_area(void)
{
	Assert(store_header != NULL);
	return store_header->fixed_area;
}

size_t
store_reserved_bytes(void)
{
	return reserved_bytes;
}

void
store_set_limit(size_t bytes)
{
	limit_bytes = size_min(bytes, reserved_bytes);
}

size_t
store_limit_bytes(void)
{
	return limit_bytes;
}

/*
 * Thread: apply.  Never returns NULL, because the draft may hold a part of an
 * entry's changes.  No reader sees the draft, so a wait does not disturb reads.
 */
void *
store_alloc(size_t size)
{
	void *p;

	while (unlikely((p = store_try_alloc(size)) == NULL))
	{
		if (waiter == NULL || !waiter())
			elog_fatal_hint_errno(
				ENOMEM, NULL,
				"Give the server more memory, and raise shared_memory_size or ulimit -v and -f.",
				"out of memory in the store: cannot allocate %zu bytes, %zu of %zu bytes are in use",
				size, store_bytes_used(), reserved_bytes);
	}
	return p;
}

void *
store_try_alloc(size_t size)
{
	Assert(slab != NULL && size > 0);
	if (unlikely(size > SLAB_SMALL_MAX_BYTES) &&
		INJECTION_POINT("store-large-piece") != 0)
		return NULL;
	return slab_alloc(slab, size);
}

void
store_set_waiter(bool (*wait)(void))
{
	waiter = wait;
}

/*
 * Thread: apply.  Only for pieces that no reader has ever seen; store_retire()
 * is for all others.
 */
void
store_free(void *p, size_t size)
{
	const char *fault;

	if (p == NULL)
		return;
	Assert(slab != NULL);
	fault = slab_free(slab, p, size);
	/*
	 * PANIC, because an earlier wrong free may have succeeded and damaged data
	 * that every process reads.
	 */
	if (unlikely(fault != NULL))
		elog_panic("cannot free %zu bytes of the store at %p: %s", size, p,
				   fault);
}

/* Thread: apply.  Give free extents back to the kernel; returns the bytes. */
size_t
store_trim(void)
{
	return slab == NULL ? 0 : slab_trim(slab);
}

/* Whole extents go first, because releasing single pages splits huge pages. */
void
store_trim_if_above(size_t free_bytes)
{
	const size_t keep = slab_stats(slab).run_bytes + free_bytes;

	if (atomic_load_explicit(&populate.failed, memory_order_relaxed))
		return;
	if (store_bytes_backed() > keep)
		(void) slab_trim(slab);
	if (store_bytes_backed() > keep)
		slab_trim_gaps(slab);
}

size_t
store_bytes_backed(void)
{
	return slab == NULL ? 0 : slab_stats(slab).backed_bytes;
}

size_t
store_bytes_used(void)
{
	return slab == NULL ? 0 : slab_stats(slab).used_bytes;
}

/* How many bytes the store can still take, by size and by free memory. */
size_t
store_bytes_free(void)
{
	SlabStats stats;

	if (slab == NULL)
		return 0;
	stats = slab_stats(slab);
	/* the machine has no more memory: count only pages that exist */
	if (atomic_load_explicit(&populate.failed, memory_order_relaxed))
		return stats.backed_bytes - stats.run_bytes;
	return slab_total_bytes(slab) - stats.run_bytes;
}

void
store_set_wipe_freed(bool on)
{
	slab_set_wipe_freed(slab, on);
}

const char *
store_check(void)
{
	return slab_check(slab);
}

/* ---- mapping ---- */

/* Huge pages need a start at a multiple of 2 MB.  NULL with errno set. */
static void *
reserve_address_range(size_t bytes)
{
	size_t room = bytes + SLAB_EXTENT_BYTES;
	uint8_t *start;
	uint8_t *base;
	size_t before;

	start = mmap(NULL, room, PROT_NONE,
				 MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	if (start == MAP_FAILED)
		return NULL;
	base = (uint8_t *) align_up((uintptr_t) start, SLAB_EXTENT_BYTES);
	before = (size_t) (base - start);
	if (before > 0)
		munmap(start, before);
	munmap(base + bytes, room - before - bytes);
	return base;
}

/* base: where the memfd will be mapped.  False with errno set. */
static bool
write_header(int fd, void *base, size_t bytes)
{
	StoreHeader *where = base;
	StoreHeader header;
	ssize_t n;

	memset(&header, 0, sizeof(header));
	header.magic = STORE_MAGIC;
	header.reserved_bytes = bytes;
	header.first.number = 1;
	header.first.kv_revision = 1;
	header.first.auth_revision = 1;
	header.first.format = DATA_FORMAT_OLDEST;
	atomic_init(&header.root, &where->first);
	atomic_init(&header.epoch, 1);
	n = pwrite(fd, &header, sizeof(header), 0);
	if (n >= 0 && n != (ssize_t) sizeof(header))
		errno = ENOSPC;
	return n == (ssize_t) sizeof(header);
}

static void
advise_mapping(void)
{
	/* advice only: the store also works with small pages */
	(void) madvise(store_header, reserved_bytes,
				   use_huge_pages ? MADV_HUGEPAGE : MADV_NOHUGEPAGE);
	/* keep password hashes and values out of core files */
	(void) madvise(store_header, reserved_bytes, MADV_DONTDUMP);
}

/* ---- backing ---- */

/*
 * Thread: apply and populate.  Make the kernel provide these pages now.
 * Returns false with errno set; EINVAL means that the kernel does not know the
 * call.
 */
static bool
populate_range(size_t offset, size_t bytes)
{
	/* the system's pages may be larger than the slab's */
	const size_t before = offset % page_size();
	int rc;

	Assert(offset + bytes <= reserved_bytes);
	do
	{
		rc = madvise((uint8_t *) store_header + offset - before, before + bytes,
					 MADV_POPULATE_WRITE);
	} while (rc != 0 && (errno == EINTR || errno == EAGAIN));
	return rc == 0;
}

/*
 * SlabOps.commit: give an extent its pages before it is used.  The slab counts
 * offsets from the end of the header.
 */
static bool
commit_extent(void *arg, size_t offset, bool is_fresh)
{
	size_t from = HEADER_BYTES + offset;
	size_t to = from + SLAB_EXTENT_BYTES;

	if (is_fresh)
	{
		/* a small store stays small */
		size_t ahead = size_min(size_min(offset, POPULATE_AHEAD_BYTES),
								server_budget.pool_bytes / POPULATE_AHEAD_PART);

		populate_want(to + ahead / SLAB_EXTENT_BYTES * SLAB_EXTENT_BYTES);
		if (to <= atomic_load_explicit(&populate.done, memory_order_acquire))
			return true;
	}
	if (!populate_is_supported || populate_range(from, SLAB_EXTENT_BYTES))
	{
		commit_has_failed = false;
		return true;
	}
	if (errno == EINVAL)
	{
		populate_is_supported = false;
		return true;
	}
	if (!commit_has_failed)
		elog_error("could not allocate memory for the store: %m");
	commit_has_failed = true;
	return false;
}

/*
 * SlabOps.release: give the pages of an unused extent back to the kernel.
 * False if the kernel cannot do it; the slab then keeps them.
 */
static bool
release_extent(void *arg, size_t offset)
{
	return back_pages(arg, offset, SLAB_EXTENT_BYTES, false);
}

/* SlabOps.back_pages.  The system's pages may be larger than the slab's. */
static bool
back_pages(void *arg, size_t offset, size_t bytes, bool is_backed)
{
	if (is_backed)
		return populate_range(HEADER_BYTES + offset, bytes) || errno == EINVAL;
	if (!release_is_supported || (offset | bytes) % page_size() != 0)
		return false;
	if (madvise((uint8_t *) store_header + HEADER_BYTES + offset, bytes,
				MADV_REMOVE) == 0)
		return true;
	elog_warning(
		"could not release store memory: %m; it will be kept for reuse from now on");
	release_is_supported = false;
	return false;
}

/*
 * Start the thread that gets pages for the store before the writer needs them.
 */
static void
populate_start(void)
{
	sigset_t all;
	sigset_t old;

	Assert(!populate.is_running);
	pthread_mutex_init(&populate.mutex, NULL);
	pthread_cond_init(&populate.changed, NULL);
	populate.stop = false;
	populate.wanted = HEADER_BYTES + SLAB_EXTENT_BYTES;
	atomic_store(&populate.done, HEADER_BYTES);
	atomic_store(&populate.failed, false);

	/* other threads handle the signals */
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &old);
	populate.thread =
		thread_start(populate_main, "the thread that populates the store");
	pthread_sigmask(SIG_SETMASK, &old, NULL);
	populate.is_running = true;
}

static void
populate_stop(void)
{
	if (!populate.is_running)
		return;
	pthread_mutex_lock(&populate.mutex);
	populate.stop = true;
	pthread_cond_signal(&populate.changed);
	pthread_mutex_unlock(&populate.mutex);
	pthread_join(populate.thread, NULL);
	pthread_cond_destroy(&populate.changed);
	pthread_mutex_destroy(&populate.mutex);
	populate.is_running = false;
	atomic_store(&populate.done, 0);
	atomic_store(&populate.failed, false);
}

/* Ask the thread to populate up to this offset. */
static void
populate_want(size_t offset)
{
	if (!populate.is_running)
		return;
	pthread_mutex_lock(&populate.mutex);
	populate.wanted =
		size_max(populate.wanted, size_min(offset, reserved_bytes));
	pthread_cond_signal(&populate.changed);
	pthread_mutex_unlock(&populate.mutex);
}

/*
 * Wait until there is something to populate, and after a failure for at least
 * POPULATE_RETRY_MS.  Returns up to which offset to populate, or 0 to stop.
 */
static size_t
populate_wait(size_t done, bool failed)
{
	size_t wanted;
	int64_t until_ms = clock_monotonic_ms() + POPULATE_RETRY_MS;
	bool is_time = false;

	pthread_mutex_lock(&populate.mutex);
	while (!populate.stop && failed && !is_time)
		is_time =
			!thread_wait_until(&populate.changed, &populate.mutex, until_ms);
	while (!populate.stop && populate.wanted <= done)
		pthread_cond_wait(&populate.changed, &populate.mutex);
	wanted = populate.stop ? 0 : populate.wanted;
	pthread_mutex_unlock(&populate.mutex);
	return wanted;
}

/*
 * Thread: populate, because the kernel may have to compact memory first.  The
 * extent keeps its content, also if it is in use.  A failure leaves small
 * pages.
 */
static void
try_huge_page(size_t offset)
{
	/* the kernel does not collapse an extent without a page */
	if (use_huge_pages && populate_range(offset, SLAB_PAGE_BYTES))
		(void) madvise((uint8_t *) store_header + offset, SLAB_EXTENT_BYTES,
					   MADV_COLLAPSE);
}

/* Thread: populate. */
static void *
populate_main(void *arg)
{
	size_t done = HEADER_BYTES;
	bool failed = false;

	(void) pthread_setname_np(pthread_self(), "store populate");
	try_huge_page(0);
	while (populate_wait(done, failed) > 0)
	{
		try_huge_page(done);
		/*
		 * Populate one extent at a time.  The kernel locks the address space
		 * for reading meanwhile, and an mmap() in another thread has to wait.
		 */
		if (populate_range(done, SLAB_EXTENT_BYTES))
		{
			done += SLAB_EXTENT_BYTES;
			failed = false;
			atomic_store_explicit(&populate.done, done, memory_order_release);
		}
		else if (errno == EINVAL)
		{
			elog_info(
				"this kernel cannot prefault memory; continuing without prefaulting");
			break;
		}
		else
		{
			if (!failed)
				elog_write(LOG_LEVEL_WARNING, NULL,
						   "Lower quota_backend_bytes, or give the machine or "
						   "its cgroup more memory.",
						   "cannot preallocate memory for the store: %m");
			failed = true;
		}
		atomic_store_explicit(&populate.failed, failed, memory_order_relaxed);
	}
	return NULL;
}
