/*
 * traffic.h
 *    Requests, bytes and refusals of each user, or else of each address.
 *
 * Backends count, the postmaster collects, and any process reads the result.
 * The numbers are only displayed, and no decision depends on them.
 */
#ifndef STORAGE_IPC_TRAFFIC_H
#define STORAGE_IPC_TRAFFIC_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/ipc/control.h"

#define TRAFFIC_ROWS 1000
/* users that one connection tells apart between two collections */
#define TRAFFIC_SLOT_USERS 10
/* how often the postmaster collects */
#define TRAFFIC_INTERVAL_MS 1000

typedef enum TrafficCounter
{
	TRAFFIC_REQUESTS,
	TRAFFIC_RECEIVED_BYTES,
	TRAFFIC_SENT_BYTES,
	TRAFFIC_WAITED_MS, /* by calls, for a rate limit */

	/* the kinds of refusals */
	TRAFFIC_DENIED,
	TRAFFIC_UNAUTHENTICATED,
	TRAFFIC_OVER_LIMIT,
	TRAFFIC_NO_SPACE,
	TRAFFIC_TOO_LARGE,
	TRAFFIC_TOO_MANY,
	TRAFFIC_INVALID,
	TRAFFIC_EVICTED,
	TRAFFIC_COUNTERS,

	TRAFFIC_FIRST_REFUSAL = TRAFFIC_DENIED
} TrafficCounter;

/* What a backend has counted since the last collection.  For traffic.c only. */
typedef struct TrafficRecord
{
	char user[SLOT_USER_BYTES];
	_Atomic uint64_t counts[TRAFFIC_COUNTERS];
} TrafficRecord;

typedef struct TrafficRow
{
	bool is_user; /* false: the name is an address */
	char name[SLOT_USER_BYTES];
	int64_t since_ms; /* since 1970: when the row was created */
	uint64_t totals[TRAFFIC_COUNTERS];
	float rates[TRAFFIC_COUNTERS]; /* per second, over about ten seconds */
} TrafficRow;

/* subsystemlist.h */
extern size_t traffic_shmem_size(const ControlSizes *sizes);
extern void traffic_shmem_init(void *memory, const ControlSizes *sizes);

/* Backend: count for a user; if the name is empty, for the client's address. */
extern void traffic_add(Bytes user, TrafficCounter counter, uint64_t n);

/* postmaster */
extern void traffic_collect(int slot, const char *address);
extern void traffic_note_eviction(bool is_user, const char *name);
extern void traffic_update_rates(int64_t elapsed_ms);

/* Copy the next row from *position, which begins at 0.  False at the end. */
extern bool traffic_next(uint32_t *position, TrafficRow *row);

#endif /* STORAGE_IPC_TRAFFIC_H */
