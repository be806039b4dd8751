/*
 * procstat.c
 *    Process statistics: small records that each process shows to the console.
 *
 *  records of slot 0 | records of slot 1 | ... | records of the postmaster
 *
 * Each record has a seqlock.  The memory of unused records is never touched.
 *
 * The few denials and log lines of a process remain readable after its end, and
 * the memory budget reserves room for them in every slot.  Watches and
 * credentials are transient, and can take 2 MB.  They count toward the memory
 * of their backend, and control_release_pages() frees them when it ends.
 */
#include "server.h"

/* lib and utils */
#include "lib/page.h"
#include "lib/seqlock.h"

/* this layer and below */
#include "storage/ipc/procstat.h"

/* this kind begins on a new page, and all later kinds are transient too */
#define FIRST_TRANSIENT PROCSTAT_WATCHES

typedef struct ProcStatRecord
{
	Seqlock lock;
	uint32_t is_there;
	uint64_t generation; /* of the slot's owner */
	uint8_t data[];
} ProcStatRecord;

static const struct
{
	uint32_t records;
	uint32_t bytes;
} kinds[PROCSTAT_COUNT] = {
#define PROCSTAT(symbol, records, bytes) {records, bytes},
#include "storage/ipc/procstatlist.h"
#undef PROCSTAT
};

/* set before the first fork, the same in all processes */
static uint8_t *stats;
static uint32_t nslots;

/* backend: for control_charge(), of each transient kind */
static size_t charged_bytes[PROCSTAT_COUNT];

static bool next_record(ProcStatId id, uint32_t last_owner, uint32_t *position,
						void *data, size_t bytes, int *slot, bool *is_current);
static bool may_have_records(uint32_t owner, ProcStatId id);
static size_t record_bytes(ProcStatId id);
static size_t kind_offset(ProcStatId id);
static size_t owner_bytes(void);
static uint32_t own_index(void);
static ProcStatRecord *record_at(uint32_t owner, ProcStatId id, uint32_t index);

size_t
procstat_shmem_size(const ControlSizes *sizes)
{
	return (sizes->nslots + 1) * owner_bytes();
}

void
procstat_shmem_init(void *memory, const ControlSizes *sizes)
{
	stats = memory;
	nslots = sizes->nslots;
}

void
procstat_seal(int slot)
{
	control_allow_write(stats + (size_t) slot * owner_bytes(), owner_bytes());
}

/* Subsystem.reap: release the transient records. */
void
procstat_reap(int slot)
{
	control_release_pages(slot, record_at((uint32_t) slot, FIRST_TRANSIENT, 0),
						  owner_bytes() - kind_offset(FIRST_TRANSIENT));
}

/* Replace one of this process's records. */
void
procstat_put(ProcStatId id, uint32_t index, const void *data, size_t bytes)
{
	ProcStatRecord *record;

	Assert(bytes <= kinds[id].bytes);
	if (stats == NULL)
		return;
	index %= kinds[id].records;
	if (id >= FIRST_TRANSIENT)
		control_charge(&charged_bytes[id], (index + 1) * record_bytes(id));
	record = record_at(own_index(), id, index);
	seqlock_write_begin(&record->lock);
	record->is_there = 1;
	record->generation =
		own_index() < nslots ? control_generation((int) own_index()) : 0;
	memcpy(record->data, data, bytes);
	seqlock_write_end(&record->lock);
}

void
procstat_remove(ProcStatId id, uint32_t index)
{
	if (stats != NULL)
		record_at(own_index(), id, index % kinds[id].records)->is_there = 0;
}

/* Walk over the records of all processes. */
bool
procstat_next(ProcStatId id, uint32_t *position, void *data, size_t bytes,
			  int *slot, bool *is_current)
{
	return next_record(id, nslots, position, data, bytes, slot, is_current);
}

/* Walk over the records of one slot. */
bool
procstat_next_of_slot(ProcStatId id, int slot, uint32_t *position, void *data,
					  size_t bytes, bool *is_current)
{
	const uint32_t first = (uint32_t) slot * kinds[id].records;
	uint32_t at = first + *position;
	const bool is_found =
		next_record(id, (uint32_t) slot, &at, data, bytes, &slot, is_current);

	*position = at - first;
	return is_found;
}

/*
 * A record that changes while it is copied is skipped.  procstat_reap() resets
 * the seqlocks, so only the slot's generation shows a change of the owner.
 */
static bool
next_record(ProcStatId id, uint32_t last_owner, uint32_t *position, void *data,
			size_t bytes, int *slot, bool *is_current)
{
	Assert(bytes <= kinds[id].bytes);
	while (stats != NULL && *position < (last_owner + 1) * kinds[id].records)
	{
		uint32_t owner = *position / kinds[id].records;
		const ProcStatRecord *record =
			record_at(owner, id, *position % kinds[id].records);
		uint64_t generation =
			owner < nslots ? control_generation((int) owner) : 0;
		uint64_t sequence = may_have_records(owner, id) ?
								seqlock_read_begin(&record->lock) :
								SEQLOCK_UNWRITTEN;

		/* records are used in order, from the first one */
		if (sequence == SEQLOCK_UNWRITTEN)
		{
			*position = (owner + 1) * kinds[id].records;
			continue;
		}
		(*position)++;
		memcpy(data, record->data, bytes);
		*slot = owner < nslots ? (int) owner : -1;
		*is_current = owner == nslots ||
					  (record->generation == generation &&
					   control_generation_reread((int) owner) == generation);
		if (record->is_there != 0 && seqlock_read_end(&record->lock, sequence))
			return true;
	}
	return false;
}

/* Even reading shared memory allocates its pages, so readers ask this first. */
static bool
may_have_records(uint32_t owner, ProcStatId id)
{
	if (id >= FIRST_TRANSIENT)
		return owner < nslots && control_slot_is_owned((int) owner);
	return owner < control_slots_used() || owner == nslots;
}

static size_t
record_bytes(ProcStatId id)
{
	return align_up(sizeof(ProcStatRecord) + kinds[id].bytes,
					_Alignof(ProcStatRecord));
}

/* Where a kind begins among an owner's records; PROCSTAT_COUNT: their end. */
static size_t
kind_offset(ProcStatId id)
{
	size_t bytes = 0;

	for (ProcStatId before = 0; before < id; before++)
	{
		bytes += kinds[before].records * record_bytes(before);
		if (before + 1 == FIRST_TRANSIENT)
			bytes = page_align(bytes);
	}
	return bytes;
}

/* Whole pages, because a sealed process may write its own only. */
static size_t
owner_bytes(void)
{
	return page_align(kind_offset(PROCSTAT_COUNT));
}

static uint32_t
own_index(void)
{
	return control_own_slot() < 0 ? nslots : (uint32_t) control_own_slot();
}

static ProcStatRecord *
record_at(uint32_t owner, ProcStatId id, uint32_t index)
{
	uint8_t *at = stats + owner * owner_bytes() + kind_offset(id);

	return (ProcStatRecord *) (at + index * record_bytes(id));
}
