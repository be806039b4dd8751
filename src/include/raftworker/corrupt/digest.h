/*
 * digest.h
 *    A hash of each table of the replicated state, for corruption checks.
 */
#ifndef RAFTWORKER_CORRUPT_DIGEST_H
#define RAFTWORKER_CORRUPT_DIGEST_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/cow/store.h"

/*
 * Raise this number whenever the same state gets another digest: for a new
 * table, or another form or order of records.  Members compare only digests of
 * one definition.  regress/unit/raftworker/corrupt/t_digest.c notices a
 * forgotten change.
 */
#define DIGEST_DEFINITION 1

typedef enum DigestTable
{
#define DIGEST_TABLE(symbol, name) symbol,
#include "raftworker/corrupt/digestlist.h"
#undef DIGEST_TABLE
	DIGEST_TABLES
} DigestTable;

typedef struct Digest
{
	uint64_t hashes[DIGEST_TABLES];
} Digest;

/*
 * Hash a version that the caller holds.  go_on is called about once in a
 * millisecond; if it returns false, the result is false.
 */
extern bool digest_compute(const StoreVersion *v, bool (*go_on)(void),
						   Digest *digest);

static inline const char *
digest_table_name(DigestTable table)
{
	static const char *const names[] = {
#define DIGEST_TABLE(symbol, name) name,
#include "raftworker/corrupt/digestlist.h"
#undef DIGEST_TABLE
	};

	return names[table];
}

#endif /* RAFTWORKER_CORRUPT_DIGEST_H */
