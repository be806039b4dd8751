/*
 * subsystem_doubles.h
 *    For tests of storage/ipc: a table of subsystems.
 *
 * It has the real rings and mailboxes.  All other subsystems are doubles that
 * note how they are called.
 */
#ifndef SUBSYSTEM_DOUBLES_H
#define SUBSYSTEM_DOUBLES_H

#include "storage/ipc/control.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/procstat.h"
#include "storage/ipc/published.h"
#include "storage/ipc/ring.h"

#define DOUBLE_BYTES 100

static void *double_memory[14];
static int double_last_reaped = -1;
static uint64_t double_generation_at_reap;

static size_t
double_size(const ControlSizes *sizes)
{
	return DOUBLE_BYTES;
}

#define DOUBLE_INIT(n) \
	static void double_init_##n(void *memory, const ControlSizes *sizes) \
	{ \
		double_memory[n] = memory; \
	}

DOUBLE_INIT(0)
DOUBLE_INIT(1)
DOUBLE_INIT(2)
DOUBLE_INIT(3)
DOUBLE_INIT(4)
DOUBLE_INIT(5)
DOUBLE_INIT(6)
DOUBLE_INIT(7)
DOUBLE_INIT(8)
DOUBLE_INIT(9)
DOUBLE_INIT(10)
DOUBLE_INIT(11)
DOUBLE_INIT(12)
DOUBLE_INIT(13)

static void
double_reap(int slot)
{
	double_last_reaped = slot;
	double_generation_at_reap = control_generation(slot);
}

static const Subsystem double_subsystems[SUBSYSTEM_COUNT] = {
	[SUBSYSTEM_RINGS] = {ring_shmem_size, ring_shmem_init, ring_reap,
						 ring_seal},
	[SUBSYSTEM_MAILBOXES] = {mailbox_shmem_size, mailbox_shmem_init,
							 mailbox_reap, mailbox_seal},
	[SUBSYSTEM_WORK_MEM] = {double_size, double_init_11, NULL, NULL},
	[SUBSYSTEM_CONNAUTH] = {double_size, double_init_2, NULL, NULL},
	[SUBSYSTEM_SESSIONAUTH] = {double_size, double_init_10, NULL, NULL},
	[SUBSYSTEM_HANDSHAKES] = {double_size, double_init_9, NULL, NULL},
	[SUBSYSTEM_HASH_KEY] = {double_size, double_init_3, NULL, NULL},
	[SUBSYSTEM_VALUE_KEY] = {double_size, double_init_8, NULL, NULL},
	[SUBSYSTEM_STALENESS] = {double_size, double_init_0, NULL, NULL},
	[SUBSYSTEM_TOKEN_CACHE] = {double_size, double_init_4, NULL, NULL},
	[SUBSYSTEM_TOKEN_CLOCK] = {double_size, double_init_6, NULL, NULL},
	[SUBSYSTEM_NAMED_COUNTERS] = {double_size, double_init_5, NULL, NULL},
	[SUBSYSTEM_PROCSTAT] = {procstat_shmem_size, procstat_shmem_init,
							procstat_reap, procstat_seal},
	[SUBSYSTEM_CALL_HISTORY] = {double_size, double_init_7, NULL, NULL},
	[SUBSYSTEM_TRAFFIC] = {double_size, double_init_12, NULL, NULL},
	[SUBSYSTEM_TOKEN_BUCKETS] = {double_size, double_init_13, NULL, NULL},
	[SUBSYSTEM_VALIDITY] = {double_size, double_init_1, double_reap, NULL},
	[SUBSYSTEM_AUDIT_FILTER] = {double_size, double_init_13, NULL, NULL},
	[SUBSYSTEM_PUBLISHED] = {published_shmem_size, published_shmem_init, NULL,
							 NULL},
};

#endif /* SUBSYSTEM_DOUBLES_H */
