/*
 * auditfilter.c
 *    The prefixes whose reads are audited, as the authenticator publishes them
 *    for the backends.
 *
 * Each backend keeps the prefixes as ranges, and copies them again when the
 * seqlock has changed.  A sealed backend cannot write this memory.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/seqlock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "common/modulewire.h"
#include "storage/ipc/auditfilter.h"
#include "storage/ipc/wakeup.h"

/* the authenticator writes all fields */
typedef struct SharedFilter
{
	_Atomic uint64_t nrounds;

	Seqlock lock; /* protects the rest */
	_Atomic uint32_t len;
	uint8_t prefixes[MODULE_MAX_READ_PREFIX_BYTES];
} SharedFilter;

static SharedFilter *shared;

/* this process's copy, and the sequence of the lock at which it was made */
static AuditFilter copy;
static uint64_t copy_sequence;
static MemContext *copy_mcx;

static bool copy_filter(uint64_t sequence);

size_t
auditfilter_shmem_size(const ControlSizes *sizes)
{
	return sizeof(SharedFilter);
}

void
auditfilter_shmem_init(void *memory, const ControlSizes *sizes)
{
	shared = memory;
}

/* An unchanged text is not written, so that no reader has to assume all keys.
 */
void
auditfilter_publish(Bytes prefixes)
{
	const uint64_t sequence = seqlock_read_begin(&shared->lock);

	if (prefixes.len > sizeof(shared->prefixes))
		prefixes = BYTES_LITERAL("\0");
	if (sequence != SEQLOCK_UNWRITTEN && !seqlock_is_writing(&shared->lock) &&
		bytes_equal(prefixes, bytes_make(shared->prefixes, shared->len)))
		return;
	seqlock_write_begin(&shared->lock);
	shared->len = (uint32_t) prefixes.len;
	if (prefixes.len > 0)
		memcpy(shared->prefixes, prefixes.data, prefixes.len);
	seqlock_write_end(&shared->lock);
}

AuditFilter
auditfilter_get(void)
{
	static KeyRange all_keys;
	const uint64_t sequence =
		shared == NULL ? SEQLOCK_UNWRITTEN : seqlock_read_begin(&shared->lock);

	if (likely(sequence != SEQLOCK_UNWRITTEN) &&
		(likely(sequence == copy_sequence) || copy_filter(sequence)))
		return copy;
	all_keys = KEYRANGE_ALL;
	return (AuditFilter) {&all_keys, 1};
}

void
auditfilter_begin_round(void)
{
	shared->nrounds++;
	for (int slot = 0; slot < (int) control_slots_used(); slot++)
		wakeup_send(slot);
}

uint64_t
auditfilter_round(void)
{
	return 1 + (shared == NULL ? 0 : atomic_load(&shared->nrounds));
}

/* Replace this process's copy.  Returns false if a write was in progress. */
static bool
copy_filter(uint64_t sequence)
{
	const size_t len = size_min(shared->len, sizeof(shared->prefixes));
	KeyRange *ranges = NULL;
	uint32_t cap = 0;
	const char *text;

	if (copy_mcx != NULL)
		mcx_destroy(copy_mcx);
	copy_mcx = mcx_create(NULL, "audit filter");
	copy_sequence = SEQLOCK_UNWRITTEN;
	/* one more zero byte ends even a torn text */
	text = memcpy(mcx_alloc0(copy_mcx, len + 1), shared->prefixes, len);
	if (!seqlock_read_end(&shared->lock, sequence))
		return false;
	copy.n = 0;
	for (const char *at = text; at < text + len; at += strlen(at) + 1)
	{
		array_reserve(copy_mcx, ranges, cap, copy.n + 1);
		ranges[copy.n++] = keyrange_prefix_alloc(copy_mcx, bytes_from_cstr(at));
	}
	copy.ranges = ranges;
	copy_sequence = sequence;
	return true;
}
