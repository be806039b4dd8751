/*
 * vlog.c
 *    The version log: all versions in the order in which they came to be.
 *
 * vlog.h says what readers may rely on.  They need no lock: a reader reads the
 * positions [first, end) of the StoreVersion that it pinned.  These slots were
 * written before that StoreVersion was published, and are never written again.
 * Chunks and directories are retired, not freed, so they stay while a reader
 * may need them.
 *
 * Thread: apply (or the loader before it) for what changes.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "mvcc_internal.h"
#include "state/mvcc/vlog.h"

/* a chunk takes 4 KB */
#define CHUNK_ENTRIES 512
#define FIRST_CHUNKS 16

typedef struct VlogChunk
{
	const KvVersion *entries[CHUNK_ENTRIES];
} VlogChunk;

struct VlogDirectory
{
	uint64_t base; /* the number of the chunk in chunks[0] */
	uint64_t cap;
	VlogChunk *chunks[];
};

static VlogChunk *chunk_of(const VersionLog *log, uint64_t position);
static void chunk_open(VersionLog *log);
static void directory_renew(VersionLog *log);
static size_t directory_bytes(uint64_t cap);

/*
 * Binary search for the first position with this revision or a later one; end
 * if there is none.
 */
uint64_t
vlog_seek(const VersionLog *log, int64_t revision)
{
	uint64_t low = log->first;
	uint64_t high = log->end;

	while (low < high)
	{
		uint64_t middle = low + (high - low) / 2;

		if (vlog_get(log, middle)->mod_revision < revision)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

const KvVersion *
vlog_get(const VersionLog *log, uint64_t position)
{
	Assert(position >= log->first && position < log->end);
	return chunk_of(log, position)->entries[position % CHUNK_ENTRIES];
}

/*
 * Returns the version that kv replaced, or NULL if the key did not live
 * before, or if that version may already be freed.
 */
const KvVersion *
vlog_previous(const VersionLog *log, const KvVersion *kv)
{
	const KvVersion *before;

	Assert(kv->mod_revision > 0);
	if (kv->mod_revision <= log->kept_revision)
		return NULL;
	/*
	 * skip earlier changes of the same revision: a watcher sees only states
	 * between revisions
	 */
	before = kvversion_prev(kv);
	while (before != NULL && before->mod_revision == kv->mod_revision)
		before = kvversion_prev(before);
	return before != NULL && !kvversion_is_tombstone(before) ? before : NULL;
}

/*
 * The slot lies behind the end of every published version, so no reader sees
 * it before the next publish.
 */
void
vlog_append(VersionLog *log, const KvVersion *kv)
{
	uint64_t at = log->end % CHUNK_ENTRIES;

	Assert(kv->mod_revision >= log->kept_revision);
	if (unlikely(at == 0))
		chunk_open(log);
	chunk_of(log, log->end)->entries[at] = kv;
	log->end++;
}

/*
 * Remove the entries before this revision, and retire the chunks that held
 * only them.  A chunk has no room for a stamp, so it waits for all earlier
 * readers, like the much larger versions that it lists.
 */
void
vlog_trim(VersionLog *log, int64_t revision)
{
	uint64_t from = log->first / CHUNK_ENTRIES;
	uint64_t to;

	if (revision <= log->kept_revision)
		return;
	log->first = vlog_seek(log, revision);
	log->kept_revision = revision;
	to = log->first / CHUNK_ENTRIES;
	/* the chunk of `first` stays: it is read, or written next */
	for (uint64_t i = from; i < to; i++)
		store_retire(log->directory->chunks[i - log->directory->base],
					 sizeof(VlogChunk), STORE_FIRST_VERSION);
}

/* ---- chunks ---- */

static VlogChunk *
chunk_of(const VersionLog *log, uint64_t position)
{
	Assert(log->directory != NULL);
	return log->directory
		->chunks[position / CHUNK_ENTRIES - log->directory->base];
}

/* Add the chunk for the position `end`, which is the first of a chunk. */
static void
chunk_open(VersionLog *log)
{
	uint64_t number = log->end / CHUNK_ENTRIES;
	VlogChunk *chunk = store_alloc(sizeof(*chunk));

	Assert(log->end % CHUNK_ENTRIES == 0);
	Assert(sizeof(*chunk) == 4096);
	if (log->directory == NULL ||
		number - log->directory->base == log->directory->cap)
		directory_renew(log);
	/*
	 * this slot is behind the end of every published version, so no reader
	 * sees it
	 */
	log->directory->chunks[number - log->directory->base] = chunk;
}

/*
 * Replace the directory by one without the removed chunks, with room for at
 * least as many new ones.
 */
static void
directory_renew(VersionLog *log)
{
	const struct VlogDirectory *old = log->directory;
	uint64_t base = log->first / CHUNK_ENTRIES;
	uint64_t n = log->end / CHUNK_ENTRIES - base;
	uint64_t cap = FIRST_CHUNKS;
	struct VlogDirectory *directory;

	while (cap < 2 * n)
		cap *= 2;
	directory = store_alloc_stamped(directory_bytes(cap));
	directory->base = base;
	directory->cap = cap;
	if (n > 0)
		memcpy(directory->chunks, old->chunks + (base - old->base),
			   n * sizeof(directory->chunks[0]));
	log->directory = directory;
	if (old != NULL)
		store_retire_stamped(old, directory_bytes(old->cap));
}

static size_t
directory_bytes(uint64_t cap)
{
	return sizeof(struct VlogDirectory) + cap * sizeof(VlogChunk *);
}
