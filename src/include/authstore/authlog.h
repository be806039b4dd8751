/*
 * authlog.h
 *    The history of permissions: who changed users, roles and credentials, and
 *    when.
 *
 * It is replicated state, and bounded: a new record displaces the oldest ones.
 */
#ifndef AUTHSTORE_AUTHLOG_H
#define AUTHSTORE_AUTHLOG_H

#include "authstore/authchange.h"
#include "common/attribution.h"

/* Its texts point into the store. */
typedef struct AuthLogRecord
{
	uint64_t number; /* ascends from 1 */
	Attribution attribution;
	AuthChange change;
} AuthLogRecord;

/* Adds the changes of one log entry.  The fields are private. */
typedef struct AuthLogWriter
{
	StoreVersion *draft;
	const LogOp *op;
	const AuthSink *sink;
	/* added so far; SIZE_MAX: further such changes are omitted */
	size_t key_bytes; /* for permissions and limits */
	size_t other_bytes;
} AuthLogWriter;

/* Thread: apply.  The rows go to sink->on_row.  Nothing needs to be released.
 */
extern AuthLogWriter authlog_begin(StoreVersion *draft, const LogOp *op,
								   const AuthSink *sink);
extern void authlog_add(AuthLogWriter *writer, const AuthChange *change);

/* Find the first record whose number is at least `from`; false if there is
 * none. */
extern bool authlog_seek(const StoreVersion *v, uint64_t from,
						 AuthLogRecord *record);

/* ---- rows of the table "auth" ---- */

extern bool authlog_owns_row(Bytes key);

/* The row of an item of AuthLog.rows; its key is that of the item. */
extern Bytes authlog_row(const CowItem *item);

/* Returns NULL, or why the row is invalid.  With a NULL draft it only checks.
 */
extern const char *authlog_load(StoreVersion *draft, Bytes key, Bytes row);

#endif /* AUTHSTORE_AUTHLOG_H */
