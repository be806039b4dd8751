/*
 * published.c
 *    Texts of the postmaster that running processes take over at a reload.
 *
 *  SharedText[PUBLISHED_COUNT] | settings ... | trust ... | HBA rules ...
 *
 * Each text has address space for its greatest size.  The kernel provides pages
 * when they are written.
 *
 * Each text has a seqlock.  A reader that overlaps a write returns without a
 * text.  It does not have to try again: the postmaster announces the new text
 * when it is complete.
 *
 * The texts decide which modules are loaded and which files the raft worker may
 * read, so no child may change them.  Children inherit only a mapping of a
 * read-only descriptor, which mprotect() cannot make writable.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

/* lib and utils */
#include "lib/seqlock.h"
#include "utils/elog.h"

/* this layer and below */
#include "storage/ipc/published.h"

#define MIB ((size_t) 1024 * 1024)

typedef struct SharedText
{
	Seqlock lock; /* protects len and the text; the postmaster writes */
	_Atomic uint64_t len;
} SharedText;

static const struct
{
	const char *name;
	size_t max_bytes;
} kinds[PUBLISHED_COUNT] = {
	/* a settings file has at most 1 MiB */
	[PUBLISHED_SETTINGS] = {"the settings", 2 * MIB},
	/* a file has at most 1 MiB */
	[PUBLISHED_HBA] = {"the HBA rules", 4 * MIB},
	/* the options of the HBA rules, and a line for each module */
	[PUBLISHED_MODULES] = {"the list of modules", 4 * MIB},
	/* a word of one byte in those files takes four here */
	[PUBLISHED_MEMBER_POLICY] = {"the inputs of the policy digest", 16 * MIB},
	/* revocation lists of large CAs have tens of megabytes */
	[PUBLISHED_TRUST] = {"trusted_ca_file and client_crl_file", 128 * MIB},
};

static SharedText *shared;
static SharedText *writable; /* the same memory, in the postmaster only */

static uint8_t *text_of(SharedText *base, PublishedText which);

/* Postmaster.  Returns false, with a warning, if the text is too large. */
bool
published_set(PublishedText which, Bytes text)
{
	SharedText *entry = &writable[which];

	Assert(!seqlock_is_writing(&entry->lock));
	if (text.len > kinds[which].max_bytes)
	{
		elog_write(
			LOG_LEVEL_WARNING, NULL,
			"Restart the server, or have clients reconnect, to apply the change to all connections.",
			"%s are too large to pass to existing connections: %zu bytes, but the limit is %zu",
			kinds[which].name, text.len, kinds[which].max_bytes);
		return false;
	}
	/* no reader misses a text that has not changed */
	if (seqlock_read_begin(&entry->lock) != SEQLOCK_UNWRITTEN &&
		bytes_equal(
			text, bytes_make(text_of(shared, which), atomic_load(&entry->len))))
		return true;
	seqlock_write_begin(&entry->lock);
	atomic_store(&entry->len, text.len);
	if (text.len > 0)
		memcpy(text_of(writable, which), text.data, text.len);
	seqlock_write_end(&entry->lock);
	return true;
}

bool
published_get(PublishedText which, Buf *out)
{
	const SharedText *entry = &shared[which];
	uint64_t sequence = seqlock_read_begin(&entry->lock);
	uint64_t len = atomic_load(&entry->len);

	if (sequence == SEQLOCK_UNWRITTEN || len > kinds[which].max_bytes)
		return false;
	memcpy(buf_reserve(out, len), text_of(shared, which), len);
	if (!seqlock_read_end(&entry->lock, sequence))
		return false;
	out->len += len;
	return true;
}

uint64_t
published_version(PublishedText which)
{
	return seqlock_read_begin(&shared[which].lock);
}

/* ---- subsystemlist.h ---- */

size_t
published_shmem_size(const ControlSizes *sizes)
{
	size_t bytes = PUBLISHED_COUNT * sizeof(SharedText);

	for (int i = 0; i < PUBLISHED_COUNT; i++)
		bytes += kinds[i].max_bytes;
	return bytes;
}

/* Replace this part of the control area by a memory file.  FATAL on failure. */
void
published_shmem_init(void *memory, const ControlSizes *sizes)
{
	size_t bytes = published_shmem_size(sizes);
	int fd = memfd_create("claviger published", MFD_CLOEXEC);
	int read_fd;
	char path[64];

	if (writable != NULL)
		munmap(writable, bytes);
	snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
	if (fd < 0 || ftruncate(fd, (off_t) bytes) != 0 ||
		(read_fd = open(path, O_RDONLY | O_CLOEXEC)) < 0 ||
		(shared = mmap(memory, bytes, PROT_READ, MAP_SHARED | MAP_FIXED,
					   read_fd, 0)) == MAP_FAILED ||
		(writable = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd,
						 0)) == MAP_FAILED ||
		madvise(writable, bytes, MADV_DONTFORK) != 0)
		elog_fatal("could not create shared memory for the settings: %m");
	/* if this fails, core dumps are larger */
	(void) madvise(shared, bytes, MADV_DONTDUMP);
	(void) madvise(writable, bytes, MADV_DONTDUMP);
	close(read_fd);
	close(fd);
}

/* ---- static ---- */

static uint8_t *
text_of(SharedText *base, PublishedText which)
{
	uint8_t *text = (uint8_t *) (base + PUBLISHED_COUNT);

	for (int i = 0; i < (int) which; i++)
		text += kinds[i].max_bytes;
	return text;
}
