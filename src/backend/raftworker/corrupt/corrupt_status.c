/*
 * corrupt_status.c
 *    The results of corruption checks, for the other processes.
 *
 * They lie in store memory, so no backend can forge them.  The writer fills the
 * copy that is not current and then switches.  So a reader never waits for a
 * writer that has stopped halfway.
 */
#include "server.h"

/* lib and utils */
#include "lib/seqlock.h"

/* this layer and below */
#include "raftworker/corrupt/corrupt_status.h"
#include "state/mvcc/valuecipher.h"
#include "storage/ipc/raftstatus.h"

typedef struct SharedCorruptStatus
{
	/* atomic: selects the current copy; consensus writes both */
	_Atomic uint64_t generation;
	CorruptStatus copies[2];
} SharedCorruptStatus;

static CorruptStatus *copy_of(SharedCorruptStatus *shared, uint64_t generation);

void
corrupt_status_init(void)
{
	SharedCorruptStatus *shared = store_alloc(sizeof(*shared));

	memset(shared, 0, sizeof(*shared));
	atomic_store(&raftstatus_get()->corrupt_results, shared);
}

/* With a CRC of the values, a backend could test guesses, or solve for one. */
void
corrupt_status_publish(const Round *round)
{
	Round blinded = *round;
	SharedCorruptStatus *shared =
		atomic_load(&raftstatus_get()->corrupt_results);
	uint64_t generation = atomic_load(&shared->generation);
	CorruptStatus *next = copy_of(shared, generation + 1);

	for (uint32_t i = 0; i < blinded.nmembers; i++)
	{
		uint64_t *hash = &blinded.members[i].digest.hashes[DIGEST_KEYS];

		*hash = valuecipher_blind(*hash);
	}
	next->latest = blinded;
	next->mismatch = round_has_mismatch(round) ?
						 blinded :
						 copy_of(shared, generation)->mismatch;
	seqlock_version_set(&shared->generation, generation + 1);
}

void
corrupt_status_read(CorruptStatus *copy)
{
	SharedCorruptStatus *shared =
		atomic_load(&raftstatus_get()->corrupt_results);
	uint64_t generation;

	if (shared == NULL)
	{
		memset(copy, 0, sizeof(*copy));
		return;
	}
	do
	{
		generation = atomic_load(&shared->generation);
		*copy = *copy_of(shared, generation);
	} while (seqlock_version_reread(&shared->generation) != generation);
}

/* The two copies alternate, so the writer never changes the current one. */
static CorruptStatus *
copy_of(SharedCorruptStatus *shared, uint64_t generation)
{
	return &shared->copies[generation % lengthof(shared->copies)];
}
