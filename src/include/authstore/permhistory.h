/*
 * permhistory.h
 *    The history of permissions: who changed users, roles and credentials, and
 *    when.
 *
 * It is replicated state, and bounded: a new record displaces the oldest ones.
 */
#ifndef AUTHSTORE_PERMHISTORY_H
#define AUTHSTORE_PERMHISTORY_H

#include "authstore/authchange.h"
#include "common/attribution.h"

/* Its texts point into the store. */
typedef struct PermHistoryRecord
{
	uint64_t number; /* ascends from 1 */
	Attribution attribution;
	AuthChange change;
} PermHistoryRecord;

/* Adds the changes of one log entry.  The fields are private. */
typedef struct PermHistoryWriter
{
	StoreVersion *draft;
	const LogOp *op;
	const AuthSink *sink;
	/* added so far; SIZE_MAX: further such changes are omitted */
	size_t key_bytes; /* for permissions and limits */
	size_t other_bytes;
} PermHistoryWriter;

/*
 * Thread: apply.  The rows go to sink->on_row.  Nothing needs to be released.
 */
extern PermHistoryWriter permhistory_begin(StoreVersion *draft, const LogOp *op,
										   const AuthSink *sink);
extern void permhistory_add(PermHistoryWriter *writer,
							const AuthChange *change);

/*
 * Find the first record whose number is at least `from`; false if there is
 * none.
 */
extern bool permhistory_seek(const StoreVersion *v, uint64_t from,
							 PermHistoryRecord *record);

/*
 * How often has a user without the role root changed their own password between
 * two times (ms since 1970, inclusive), as far as the history remembers?  Reads
 * up to a few thousand records.
 */
extern uint32_t permhistory_count_own_passwords(const StoreVersion *v,
												Bytes user, int64_t from_ms,
												int64_t to_ms);

/* for state/statelist.h */
extern void permhistory_save(const StoreVersion *v, const CowItem *item,
							 Buf *out);
extern const char *permhistory_load(StoreVersion *draft, Bytes key,
									Bytes record);

#endif /* AUTHSTORE_PERMHISTORY_H */
