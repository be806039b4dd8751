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
 * memory, so the thread also uses MADV_COLLAPSE (Linux 6.1).  The rule is:
 *
 *    Whenever an extent becomes whole (slab.h), the writer marks it.  The mark
 *    stays until the thread has collapsed the extent, or until the writer
 *    releases some of it.
 *
 * Populating and collapsing both back a whole extent, so they must not touch
 * one with released pages.  The thread therefore claims only an extent that is
 * marked or has never been used, and the writer releases nothing in the claimed
 * extent.  The writer does not wait for the thread: it keeps the pages, and a
 * later trim releases them.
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
/*
 * Between two passes over the marked extents.  The writer has usually left an
 * extent by then, and need not wait while the kernel copies it.
 */
#define COLLAPSE_PAUSE_MS 1000
#define NO_EXTENT SIZE_MAX

/* what the populate thread does next */
typedef enum PopulateTask
{
	TASK_NONE,
	TASK_STOP,
	TASK_POPULATE,
	TASK_COLLAPSE
} PopulateTask;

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

	/* protected by the mutex, which is never held during a system call */
	pthread_mutex_t mutex;
	pthread_cond_t changed;
	size_t wanted;	/* populate up to this offset */
	size_t used;	/* the extents from this offset on have never been used */
	size_t claimed; /* the offset of the thread's extent, or NO_EXTENT */
	bool *marks;	/* for each extent: it is whole, and may have small pages */
	bool stop;

	/* populate thread only */
	int64_t populate_at_ms; /* not before this time */
	int64_t collapse_at_ms;
	size_t collapse_from; /* the offset at which the pass continues */

	/* atomic: written by the thread, read by the writer */
	_Atomic size_t done; /* unused extents are populated up to this offset */
	_Atomic bool failed; /* no memory at the last attempt */
} populate;

static void *reserve_address_range(size_t bytes);
static bool write_header(int fd, void *base, size_t bytes);
static void advise_mapping(void);
static bool populate_range(size_t offset, size_t bytes);
static bool commit_extent(void *arg, size_t offset, bool is_fresh);
static bool release_extent(void *arg, size_t offset);
static bool back_pages(void *arg, size_t offset, size_t bytes, bool is_backed);
static void mark_extent(void *arg, size_t offset);
static bool unmark_extent(size_t offset);
static void probe_huge_pages(void);
static int collapse_extent(size_t offset);
static void populate_start(void);
static void populate_stop(void);
static void populate_want(size_t offset);
static void *populate_main(void *arg);

static const SlabOps slab_ops = {
	.commit = commit_extent,
	.release = release_extent,
	.back_pages = back_pages,
	.became_whole = mark_extent,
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
 * The raft worker maps the store writable, at the same address.  FATAL if that
 * fails.
 */
void
store_map_writable(void)
{
	if (store_header == NULL || writer_fd < 0)
		elog_fatal("the store cannot be attached for writing: it was not "
				   "created, or its descriptor is closed");
	if (mmap(store_header, reserved_bytes, PROT_READ | PROT_WRITE,
			 MAP_SHARED | MAP_FIXED | MAP_NORESERVE, writer_fd,
			 0) == MAP_FAILED)
		elog_fatal("could not map the store for writing: %m");
	advise_mapping();
	Assert(store_header->magic == STORE_MAGIC && slab == NULL);

	populate_is_supported = true;
	release_is_supported = true;
	slab = slab_create((uint8_t *) store_header + HEADER_BYTES,
					   reserved_bytes - HEADER_BYTES, &slab_ops, NULL);
	if (use_populate_thread)
		populate_start();
	store_close_writer_fd();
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

/* Release the memory.  Harmless if there is no store. */
void
store_unmap(void)
{
	if (store_header == NULL)
		return;
	populate_stop();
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

/*
 * Whole extents go first, because releasing single pages splits huge pages.
 * Gaps are filled only up to half of the bound, so that the next call does not
 * release them again.
 */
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
	else if (use_huge_pages)
		slab_fill_gaps(slab, keep - free_bytes / 2);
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
	header.first.number = STORE_FIRST_VERSION;
	header.first.kv_revision = 1;
	header.first.auth_revision = 1;
	header.first.format = DATA_FORMAT_OLDEST;
	atomic_init(&header.root, &where->first);
	atomic_init(&header.epoch, STORE_FIRST_VERSION);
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
 * False if that is not possible now; the slab then keeps them.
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
	if (!release_is_supported || (offset | bytes) % page_size() != 0 ||
		!unmark_extent(HEADER_BYTES + offset - offset % SLAB_EXTENT_BYTES))
		return false;
	if (madvise((uint8_t *) store_header + HEADER_BYTES + offset, bytes,
				MADV_REMOVE) == 0)
		return true;
	elog_warning(
		"could not release store memory: %m; it will be kept for reuse from now on");
	release_is_supported = false;
	return false;
}

/* ---- huge pages ---- */

/* SlabOps.became_whole: hand the extent to the thread for collapsing. */
static void
mark_extent(void *arg, size_t offset)
{
	const size_t from = HEADER_BYTES + offset;

	if (!populate.is_running)
		return;
	pthread_mutex_lock(&populate.mutex);
	/* the slab begins to use the extents in their order */
	Assert(from <= populate.used);
	populate.used = size_max(populate.used, from + SLAB_EXTENT_BYTES);
	populate.marks[from / SLAB_EXTENT_BYTES] = use_huge_pages;
	pthread_cond_signal(&populate.changed);
	pthread_mutex_unlock(&populate.mutex);
}

/*
 * Thread: apply.  Keep the populate thread away from an extent, before pages of
 * it are released.  Returns false if that thread is working on the extent.
 */
static bool
unmark_extent(size_t offset)
{
	bool is_claimed;

	if (!populate.is_running)
		return true;
	pthread_mutex_lock(&populate.mutex);
	Assert(offset % SLAB_EXTENT_BYTES == 0 && offset < populate.used);
	is_claimed = populate.claimed == offset;
	if (!is_claimed)
		populate.marks[offset / SLAB_EXTENT_BYTES] = false;
	pthread_mutex_unlock(&populate.mutex);
	return !is_claimed;
}

/* With the mutex: the first marked extent from this offset on, or NO_EXTENT. */
static size_t
find_marked_extent(size_t offset)
{
	for (; offset < populate.used; offset += SLAB_EXTENT_BYTES)
		if (populate.marks[offset / SLAB_EXTENT_BYTES])
			return offset;
	return NO_EXTENT;
}

/* Does the first write to an unused extent get a huge page without our help? */
static bool
fault_gets_huge_page(size_t offset)
{
	struct stat before;
	struct stat after;

	if (fstat(writer_fd, &before) != 0 ||
		(!populate_range(offset, SLAB_PAGE_BYTES) && errno != EINVAL))
		return false;
	/* for a kernel that cannot populate */
	((volatile uint8_t *) store_header)[offset] = 0;
	return fstat(writer_fd, &after) == 0 &&
		   (size_t) (after.st_blocks - before.st_blocks) * 512 >=
			   SLAB_EXTENT_BYTES;
}

/*
 * Before the store is used: try both ways to a huge page, and warn if the
 * kernel offers neither.  An error other than EINVAL is a temporary shortage.
 */
static void
probe_huge_pages(void)
{
	if (!fault_gets_huge_page(HEADER_BYTES) &&
		collapse_extent(HEADER_BYTES) == EINVAL)
		elog_write(
			LOG_LEVEL_WARNING,
			"Each connection can then need 2 MB of page tables for each GiB of data, which the memory budget does not count.",
			"See \"Huge pages\" in doc/administration/capacity.md for the kernel's settings.",
			"the kernel provides no huge pages for the store");
}

/*
 * Turn an extent into a huge page, which backs all of it.  The extent keeps its
 * content, even if it is in use.  Returns 0 or the error.  Not for the apply
 * thread, because the kernel may have to compact memory first.
 */
static int
collapse_extent(size_t offset)
{
	int error = INJECTION_POINT("store-collapse");

	if (error == 0 && madvise((uint8_t *) store_header + offset,
							  SLAB_EXTENT_BYTES, MADV_COLLAPSE) != 0)
		error = errno;
	return error;
}

/* ---- the populate thread ---- */

/*
 * Start the thread that gets pages for the store before the writer needs them.
 */
static void
populate_start(void)
{
	sigset_t all;
	sigset_t old;

	Assert(!populate.is_running && writer_fd >= 0);
	pthread_mutex_init(&populate.mutex, NULL);
	pthread_cond_init(&populate.changed, NULL);
	populate.stop = false;
	populate.wanted = HEADER_BYTES + SLAB_EXTENT_BYTES;
	populate.used = HEADER_BYTES;
	populate.claimed = NO_EXTENT;
	populate.marks = xcalloc(reserved_bytes / SLAB_EXTENT_BYTES, sizeof(bool));
	populate.populate_at_ms = populate.collapse_at_ms = 0;
	populate.collapse_from = 0;
	atomic_store(&populate.done, HEADER_BYTES);
	atomic_store(&populate.failed, false);
	populate.marks[0] = use_huge_pages; /* the header */
	if (use_huge_pages)
		probe_huge_pages();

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
	free(populate.marks);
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
 * Thread: populate, with the mutex.  Claim the extent for the task that is due
 * first.  With TASK_NONE, *until_ms says when a task will be due.
 * Populating has priority, because it saves the writer time.
 */
static PopulateTask
populate_claim(int64_t *until_ms)
{
	const int64_t now_ms = clock_monotonic_ms();

	Assert(populate.claimed == NO_EXTENT);
	*until_ms = INT64_MAX;
	/* the writer has overtaken the thread, and so has found memory */
	if (atomic_load(&populate.done) < populate.used)
	{
		atomic_store(&populate.done, populate.used);
		atomic_store(&populate.failed, false);
		populate.populate_at_ms = 0;
	}
	if (atomic_load(&populate.done) < populate.wanted)
	{
		if (now_ms >= populate.populate_at_ms)
		{
			populate.claimed = atomic_load(&populate.done);
			return TASK_POPULATE;
		}
		*until_ms = populate.populate_at_ms;
	}
	if (now_ms >= populate.collapse_at_ms)
	{
		populate.claimed = find_marked_extent(populate.collapse_from);
		if (populate.claimed != NO_EXTENT)
			return TASK_COLLAPSE;
		populate.collapse_from = 0;
		populate.collapse_at_ms = now_ms + COLLAPSE_PAUSE_MS;
	}
	if (populate.collapse_at_ms < *until_ms &&
		find_marked_extent(0) != NO_EXTENT)
		*until_ms = populate.collapse_at_ms;
	return TASK_NONE;
}

/* Thread: populate.  Wait for a task, and return its extent in *offset. */
static PopulateTask
populate_wait(size_t *offset)
{
	PopulateTask task = TASK_STOP;
	int64_t until_ms;

	pthread_mutex_lock(&populate.mutex);
	while (!populate.stop && (task = populate_claim(&until_ms)) == TASK_NONE)
	{
		if (until_ms == INT64_MAX)
			pthread_cond_wait(&populate.changed, &populate.mutex);
		else
			(void) thread_wait_until(&populate.changed, &populate.mutex,
									 until_ms);
	}
	if (populate.stop)
		task = TASK_STOP;
	*offset = populate.claimed;
	pthread_mutex_unlock(&populate.mutex);
	return task;
}

/* Thread: populate.  Give up the claim, and the mark if the extent is huge. */
static void
populate_unclaim(bool is_huge)
{
	pthread_mutex_lock(&populate.mutex);
	Assert(populate.claimed != NO_EXTENT);
	if (is_huge)
		populate.marks[populate.claimed / SLAB_EXTENT_BYTES] = false;
	populate.claimed = NO_EXTENT;
	pthread_mutex_unlock(&populate.mutex);
}

/*
 * Thread: populate.  Back an extent that has never been used.  Returns false if
 * the kernel does not know the call.
 *
 * One extent at a time, because the kernel locks the address space for reading
 * meanwhile, and an mmap() in another thread has to wait.
 */
static bool
populate_ahead(size_t offset)
{
	/* collapsing first saves a copy, but the kernel needs one page for it */
	if (use_huge_pages && populate_range(offset, SLAB_PAGE_BYTES))
		(void) collapse_extent(offset);
	if (populate_range(offset, SLAB_EXTENT_BYTES))
	{
		atomic_store(&populate.done, offset + SLAB_EXTENT_BYTES);
		atomic_store(&populate.failed, false);
		return true;
	}
	if (errno == EINVAL)
	{
		elog_info(
			"this kernel cannot prefault memory; continuing without prefaulting");
		return false;
	}
	if (!atomic_exchange(&populate.failed, true))
		elog_write(LOG_LEVEL_WARNING, NULL,
				   "Lower quota_backend_bytes, or give the machine or "
				   "its cgroup more memory.",
				   "cannot preallocate memory for the store: %m");
	populate.populate_at_ms = clock_monotonic_ms() + POPULATE_RETRY_MS;
	return true;
}

/*
 * Thread: populate.  Collapse a marked extent; after a failure, the next pass
 * tries again.  EAGAIN concerns only this extent, but other errors mean that
 * the kernel has no huge page now, so the pass pauses.  Returns true if the
 * extent is a huge page.
 */
static bool
collapse_marked(size_t offset)
{
	const int error = collapse_extent(offset);

	populate.collapse_from = offset + SLAB_EXTENT_BYTES;
	if (error != 0 && error != EAGAIN)
		populate.collapse_at_ms = clock_monotonic_ms() + COLLAPSE_PAUSE_MS;
	return error == 0;
}

/* Thread: populate. */
static void *
populate_main(void *arg)
{
	PopulateTask task;
	size_t offset;
	bool is_supported = true;

	(void) pthread_setname_np(pthread_self(), "store populate");
	while (is_supported && (task = populate_wait(&offset)) != TASK_STOP)
	{
		bool is_huge = false;

		if (task == TASK_POPULATE)
			is_supported = populate_ahead(offset);
		else
			is_huge = collapse_marked(offset);
		populate_unclaim(is_huge);
	}
	return NULL;
}
