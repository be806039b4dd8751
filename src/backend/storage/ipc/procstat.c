/*
 * procstat.c
 *    Process statistics: small records that each process shows to the console.
 *
 *  records of slot 0 | records of slot 1 | ... | records of the postmaster
 *
 * Each record has a seqlock.  The memory of unused records is never touched.
 */
#include "server.h"

/* lib and utils */
#include "lib/page.h"
#include "lib/seqlock.h"

/* this layer and below */
#include "storage/ipc/procstat.h"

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

static bool next_record(ProcStatId id, uint32_t last_owner, uint32_t *position,
						void *data, size_t bytes, int *slot, bool *is_current);
static size_t record_bytes(ProcStatId id);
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

/* Replace one of this process's records. */
void
procstat_put(ProcStatId id, uint32_t index, const void *data, size_t bytes)
{
	ProcStatRecord *record;

	Assert(bytes <= kinds[id].bytes);
	if (stats == NULL)
		return;
	record = record_at(own_index(), id, index % kinds[id].records);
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

/* A record that changes while it is copied is skipped. */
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
		bool is_used = owner < control_slots_used() || owner == nslots;
		uint64_t sequence =
			is_used ? seqlock_read_begin(&record->lock) : SEQLOCK_UNWRITTEN;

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
					  control_generation((int) owner) == record->generation;
		if (record->is_there != 0 && seqlock_read_end(&record->lock, sequence))
			return true;
	}
	return false;
}

static size_t
record_bytes(ProcStatId id)
{
	return align_up(sizeof(ProcStatRecord) + kinds[id].bytes,
					_Alignof(ProcStatRecord));
}

/* Whole pages, because a sealed process may write its own only. */
static size_t
owner_bytes(void)
{
	size_t bytes = 0;

	for (ProcStatId id = 0; id < PROCSTAT_COUNT; id++)
		bytes += kinds[id].records * record_bytes(id);
	return page_align(bytes);
}

static uint32_t
own_index(void)
{
	return control_own_slot() < 0 ? nslots : (uint32_t) control_own_slot();
}

static ProcStatRecord *
record_at(uint32_t owner, ProcStatId id, uint32_t index)
{
	uint8_t *at = stats + owner * owner_bytes();

	for (ProcStatId before = 0; before < id; before++)
		at += kinds[before].records * record_bytes(before);
	return (ProcStatRecord *) (at + index * record_bytes(id));
}
