/*
 * traffic.c
 *    Requests, bytes and refusals of each user, or else of each address.
 *
 *  backend --adds--> records in its slot --postmaster moves--> table
 *
 * The postmaster collects every second, and after a backend has ended, so the
 * counts of a killed backend are not lost.  Only the postmaster writes the
 * table.  A compromised backend can put any name into its records, as it can
 * into the rest of its slot.
 *
 * A backend gives a record to another user only while all of its counts are
 * zero.  The postmaster reads the counts, then the name, and then subtracts
 * what it has read.  So counts never move to another name, without any lock.
 *
 * When the table is full, a new name replaces the row with the lowest weight,
 * which measures recent activity.  The new row inherits that weight, as in the
 * Space-Saving algorithm (Metwally et al., 2005).  Otherwise, in a flood of
 * names, a busy user who is collected in small amounts would always be the next
 * to go.  A name with more than 1/TRAFFIC_ROWS of the activity keeps its row.
 */
#include "server.h"

/* system */
#include <math.h>

/* lib and utils */
#include "lib/seqlock.h"
#include "utils/clock.h"

/* this layer and below */
#include "slotpage.h"
#include "storage/ipc/traffic.h"

/* the time constant of the moving averages and of the weights */
#define DECAY_MS 5000.0
/* this many bytes weigh as much as a request or a refusal */
#define BYTES_PER_WEIGHT 4096.0

typedef struct TrafficEntry
{
	/* covers only a change of the name; readers may see the numbers advance */
	Seqlock lock;
	TrafficRow row;
	float recent[TRAFFIC_COUNTERS]; /* counted since the rates were updated */
} TrafficEntry;

/* written only by the postmaster */
typedef struct TrafficTable
{
	_Atomic uint32_t nentries;

	/* apart from the entries, so that a search reads little memory */
	uint32_t hashes[TRAFFIC_ROWS];
	double weights[TRAFFIC_ROWS];

	TrafficEntry entries[TRAFFIC_ROWS];
} TrafficTable;

/* set before the first fork, the same in all processes */
static TrafficTable *table;

static TrafficRecord *find_record(Bytes user);
static bool read_counts(const TrafficRecord *record, uint64_t *counts);
static void add_to_table(bool is_user, const char *name,
						 const uint64_t *counts);
static uint32_t find_entry(bool is_user, const char *name);
static uint32_t lightest_entry(void);

/* Subsystem.size.  The records are in the pages of the slots. */
size_t
traffic_shmem_size(const ControlSizes *sizes)
{
	return sizeof(TrafficTable);
}

/* Subsystem.init */
void
traffic_shmem_init(void *memory, const ControlSizes *sizes)
{
	table = memory;
}

/* Does nothing in a process without a slot. */
void
traffic_add(Bytes user, TrafficCounter counter, uint64_t n)
{
	Assert(counter < TRAFFIC_COUNTERS);
	if (control_own_slot() >= 0)
		atomic_fetch_add(&find_record(user)->counts[counter], n);
}

/*
 * Move a slot's counts to the table.  If its backend has ended, this leaves all
 * records free for the next one.
 */
void
traffic_collect(int slot, const char *address)
{
	for (int i = 0; i <= TRAFFIC_SLOT_USERS; i++)
	{
		TrafficRecord *record = &slot_page((uint32_t) slot)->traffic[i];
		const bool is_user = i < TRAFFIC_SLOT_USERS;
		uint64_t counts[TRAFFIC_COUNTERS];
		char user[SLOT_USER_BYTES] = "";

		if (!read_counts(record, counts))
			continue;
		memcpy(user, record->user, sizeof(user) - 1);
		for (int c = 0; c < TRAFFIC_COUNTERS; c++)
			atomic_fetch_sub(&record->counts[c], counts[c]);
		add_to_table(is_user, is_user ? user : address, counts);
	}
}

/* Count a connection that was closed to make room for others. */
void
traffic_note_eviction(bool is_user, const char *name)
{
	const uint64_t counts[TRAFFIC_COUNTERS] = {[TRAFFIC_EVICTED] = 1};

	add_to_table(is_user, name, counts);
}

/* Advance the averages by the time since the last call.  Collect first. */
void
traffic_update_rates(int64_t elapsed_ms)
{
	const double kept = exp((double) -elapsed_ms / DECAY_MS);
	const double gain = (1 - kept) * 1000 / (double) elapsed_ms;

	Assert(elapsed_ms > 0);
	for (uint32_t i = 0; i < table->nentries; i++)
	{
		TrafficEntry *entry = &table->entries[i];

		table->weights[i] *= kept;
		for (int c = 0; c < TRAFFIC_COUNTERS; c++)
		{
			entry->row.rates[c] = (float) (kept * (double) entry->row.rates[c] +
										   gain * (double) entry->recent[c]);
			entry->recent[c] = 0;
		}
	}
}

/* A row that is being replaced is skipped. */
bool
traffic_next(uint32_t *position, TrafficRow *row)
{
	while (table != NULL && *position < table->nentries)
	{
		const TrafficEntry *entry = &table->entries[(*position)++];
		const uint64_t sequence = seqlock_read_begin(&entry->lock);

		*row = entry->row;
		if (seqlock_read_end(&entry->lock, sequence))
			return true;
	}
	return false;
}

/*
 * This backend's record for a user.  The last record is that of the address,
 * which also takes the users for whom no record is free.
 */
static TrafficRecord *
find_record(Bytes user)
{
	TrafficRecord *records = slot_page((uint32_t) control_own_slot())->traffic;
	uint64_t counts[TRAFFIC_COUNTERS];
	char name[SLOT_USER_BYTES] = "";

	if (user.len == 0)
		return &records[TRAFFIC_SLOT_USERS];
	control_copy_user(name, user);
	for (int i = 0; i < TRAFFIC_SLOT_USERS; i++)
		if (memcmp(records[i].user, name, sizeof(name)) == 0)
			return &records[i];
	for (int i = 0; i < TRAFFIC_SLOT_USERS; i++)
		if (!read_counts(&records[i], counts))
		{
			memcpy(records[i].user, name, sizeof(name));
			return &records[i];
		}
	return &records[TRAFFIC_SLOT_USERS];
}

/* Copy the counts of a record.  Returns false if all of them are zero. */
static bool
read_counts(const TrafficRecord *record, uint64_t *counts)
{
	uint64_t any = 0;

	for (int c = 0; c < TRAFFIC_COUNTERS; c++)
		any |= counts[c] = atomic_load(&record->counts[c]);
	return any != 0;
}

/* Add TRAFFIC_COUNTERS counts to the row of a name. */
static void
add_to_table(bool is_user, const char *name, const uint64_t *counts)
{
	const uint32_t i = find_entry(is_user, name);

	for (int c = 0; c < TRAFFIC_COUNTERS; c++)
	{
		const bool is_bytes =
			c == TRAFFIC_RECEIVED_BYTES || c == TRAFFIC_SENT_BYTES;

		table->entries[i].row.totals[c] += counts[c];
		table->entries[i].recent[c] += (float) counts[c];
		if (c != TRAFFIC_WAITED_MS)
			table->weights[i] +=
				(double) counts[c] / (is_bytes ? BYTES_PER_WEIGHT : 1);
	}
}

/* The index of a name's entry, which is created if necessary. */
static uint32_t
find_entry(bool is_user, const char *name)
{
	const uint32_t hash = (uint32_t) bytes_hash(bytes_from_cstr(name));
	const uint32_t n = table->nentries;
	TrafficEntry *entry;
	uint32_t i;

	for (i = 0; i < n; i++)
		if (table->hashes[i] == hash &&
			table->entries[i].row.is_user == is_user &&
			strcmp(table->entries[i].row.name, name) == 0)
			return i;
	if (n == TRAFFIC_ROWS)
		i = lightest_entry();
	table->hashes[i] = hash;
	entry = &table->entries[i];
	seqlock_write_begin(&entry->lock);
	entry->row =
		(TrafficRow) {.is_user = is_user, .since_ms = clock_realtime_ms()};
	control_copy_user(entry->row.name, bytes_from_cstr(name));
	memset(entry->recent, 0, sizeof(entry->recent));
	seqlock_write_end(&entry->lock);
	table->nentries = n + (i == n);
	return i;
}

/* The index of the entry with the lowest weight, in a full table. */
static uint32_t
lightest_entry(void)
{
	uint32_t lightest = 0;

	for (uint32_t i = 1; i < TRAFFIC_ROWS; i++)
		if (table->weights[i] < table->weights[lightest])
			lightest = i;
	return lightest;
}
