/*
 * procstat.c
 *	  Boards: small records that each process shows to the console.
 *
 *	boards of slot 0 | boards of slot 1 | ... | boards of the postmaster
 *
 * Each record has a version, which is odd while it is written.  The memory of a
 * board that is not used is never touched.
 */
#include "server.h"

/* system */
#include <stdatomic.h>

/* lib and utils */
#include "lib/page.h"

/* this layer and below */
#include "storage/ipc/procstat.h"


typedef struct BoardRecord
{
	_Atomic uint32_t version;	/* 0: never used */
	uint32_t	is_there;
	uint64_t	generation;		/* of the slot's owner */
	uint8_t		data[];
} BoardRecord;

static const struct
{
	uint32_t	records;
	uint32_t	bytes;
} kinds[BOARD_COUNT] = {
#define BOARD(symbol, records, bytes) {records, bytes},
#include "storage/ipc/procstatlist.h"
#undef BOARD
};

/* set before the first fork, the same in all processes */
static uint8_t *boards;
static uint32_t nslots;

static size_t record_bytes(BoardId id);
static size_t owner_bytes(void);
static uint32_t own_place(void);
static BoardRecord *record_at(uint32_t owner, BoardId id, uint32_t place);

size_t
board_shmem_size(const ControlSizes *sizes)
{
	return (sizes->nslots + 1) * owner_bytes();
}

void
board_shmem_init(void *memory, const ControlSizes *sizes)
{
	boards = memory;
	nslots = sizes->nslots;
}

void
board_seal(int slot)
{
	control_allow_write(boards + (size_t) slot * owner_bytes(), owner_bytes());
}

/* The version of a record is odd while the record is written. */
void
board_put(BoardId id, uint32_t place, const void *data, size_t bytes)
{
	BoardRecord *record;
	uint32_t	version;

	Assert(bytes <= kinds[id].bytes);
	if (boards == NULL)
		return;
	record = record_at(own_place(), id, place % kinds[id].records);
	version = atomic_load(&record->version);
	atomic_store(&record->version, version | 1);
	record->is_there = 1;
	record->generation = own_place() < nslots ? control_generation((int) own_place()) : 0;
	memcpy(record->data, data, bytes);
	/* 0 would mean that it was never used */
	atomic_store(&record->version, (version | 1) + 1 == 0 ? 2 : (version | 1) + 1);
}

void
board_remove(BoardId id, uint32_t place)
{
	if (boards != NULL)
		record_at(own_place(), id, place % kinds[id].records)->is_there = 0;
}

/* A record that changes while it is copied is skipped. */
bool
board_next(BoardId id, uint32_t *position, void *data, size_t bytes, int *slot, bool *is_current)
{
	Assert(bytes <= kinds[id].bytes);
	while (boards != NULL && *position < (nslots + 1) * kinds[id].records)
	{
		uint32_t	owner = *position / kinds[id].records;
		const BoardRecord *record = record_at(owner, id, *position % kinds[id].records);
		uint32_t	version = atomic_load(&record->version);

		/* places are used from the first one on */
		if (version == 0)
		{
			*position = (owner + 1) * kinds[id].records;
			continue;
		}
		(*position)++;
		memcpy(data, record->data, bytes);
		*slot = owner < nslots ? (int) owner : -1;
		*is_current = owner == nslots || control_generation((int) owner) == record->generation;
		if (record->is_there != 0 && version % 2 == 0 && atomic_load(&record->version) == version)
			return true;
	}
	return false;
}

static size_t
record_bytes(BoardId id)
{
	return (sizeof(BoardRecord) + kinds[id].bytes + 15) & ~(size_t) 15;
}

/* Whole pages, because a sealed process may write its own only. */
static size_t
owner_bytes(void)
{
	size_t		bytes = 0;

	for (BoardId id = 0; id < BOARD_COUNT; id++)
		bytes += kinds[id].records * record_bytes(id);
	return page_align(bytes);
}

static uint32_t
own_place(void)
{
	return control_own_slot() < 0 ? nslots : (uint32_t) control_own_slot();
}

static BoardRecord *
record_at(uint32_t owner, BoardId id, uint32_t place)
{
	uint8_t    *at = boards + owner * owner_bytes();

	for (BoardId before = 0; before < id; before++)
		at += kinds[before].records * record_bytes(before);
	return (BoardRecord *) (at + place * record_bytes(id));
}
