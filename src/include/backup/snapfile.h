/*
 * snapfile.h
 *    The snapshot file: what Maintenance.Snapshot streams, and a restore reads.
 *
 * It is a file of etcd (doc/internals/etcd-files.md): a bbolt database followed
 * by its SHA-256.  One more bucket has what etcd cannot keep; ownbucket.h draws
 * it.
 */
#ifndef BACKUP_SNAPFILE_H
#define BACKUP_SNAPFILE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/attribution.h"
#include "lib/buf.h"
#include "state/snapshot/statekind.h"
#include "storage/cow/store.h"
#include "storage/tables/tables.h"

#define SNAPFILE_HASH_BYTES 32
/* of revisions and versions in a file; the server must be able to count on */
#define SNAPFILE_MAX_NUMBER (INT64_C(3) << 61)

/* where and when Claviger has made a snapshot */
typedef struct SnapMeta
{
	uint64_t cluster_id;
	uint64_t member_id;
	int64_t created_ms; /* since 1970 */
	uint64_t applied_index;
	uint64_t applied_term;
	uint64_t timeline;		  /* of the member's archive; 0: it has none */
	bool is_time_unconfirmed; /* created_ms; see clock_is_confirmed() */
} SnapMeta;

/* ---- writing (snapwrite.c) ---- */

/*
 * A file begins with its own size.  So the caller makes it twice, from the same
 * arguments: first with database_bytes 0, only to count its bytes.
 */
typedef struct SnapContent
{
	const StoreVersion *v; /* held until the writer is destroyed */
	SnapMeta meta;
	Bytes hashes;			 /* as for snapshot_walk_give_hashes(); borrowed */
	uint64_t database_bytes; /* of the file without its SHA-256 */
} SnapContent;

typedef struct SnapWriter SnapWriter;

/*
 * The writer appends to out, from which the caller may take bytes between two
 * steps.  It needs at most 8 MB of heap, or one byte for each key if that is
 * more, and a few times the largest record.
 */
extern SnapWriter *snapwriter_create(const SnapContent *content, Buf *out);
/* Handles at most one record.  Returns false when only the SHA-256 is left. */
extern bool snapwriter_step(SnapWriter *w);
/* In a backend: has the file ended early, because valuecipher_read() failed? */
extern bool snapwriter_lacks_key(const SnapWriter *w);
/* harmless for NULL */
extern void snapwriter_destroy(SnapWriter *w);

/*
 * Append a whole file with its SHA-256 to the empty out.  Not in a backend,
 * which cannot read password hashes.
 */
extern void snapfile_write(const StoreVersion *v, const SnapMeta *meta,
						   Buf *out);

/* Append the SHA-256 of the file's bytes to it. */
extern void snapfile_append_hash(Buf *file);

/* ---- reading (snapread.c); the caller is the writer of a store ---- */

typedef struct SnapFile
{
	/* zeros unless Claviger has made the file, and etcd has not changed it */
	SnapMeta meta;
	/* revisions, data format, users, roles and leases; no keys */
	StoreVersion state;
	uint64_t nversions;		   /* of keys */
	const struct DataKey *key; /* that has decrypted it; NULL: it was plain */

	/* for src/backend/backup only */
	MemContext *mcx;
	struct EtcdDb *source;
	void *orphans;
	Buf revisions;
} SnapFile;

/*
 * Check a whole snapshot of Claviger or etcd, and read all but its keys.  Logs
 * a warning for each user, role or key that differs from etcd's.  FATAL with an
 * explanation if the server could not use the data.  The file stays mapped
 * until snapfile_close().  An encrypted file is decrypted into memory, with the
 * keys that the process has loaded (storage/encryption/keywrap.h).
 */
extern SnapFile *snapfile_open(const char *path, bool skip_hash_check);
/* The same for a file in memory, which is borrowed.  name is for messages. */
extern SnapFile *snapfile_open_bytes(const char *name, Bytes contents);
/* The file's bbolt database, without a SHA-256; valid until it is closed. */
extern Bytes snapfile_database(const SnapFile *file);
/* The memory that file->state has in the store is not freed. */
extern void snapfile_close(SnapFile *file);

/* Who wrote this revision, and when?  The name borrows from the file. */
extern Attribution snapfile_attribution(const SnapFile *file, int64_t revision);

/*
 * Call visit for each record, in the order of state/snapshot/walk.h, but with
 * the versions of keys in the order of their revisions.  Returns 0, or the
 * first other result of visit.  FATAL if the file has been damaged since it was
 * opened.
 */
extern int snapfile_scan(const SnapFile *file, SnapRecordFn visit, void *arg);

/* A PersistFillFn that writes all records of the SnapFile arg. */
extern void snapfile_fill(void *arg, Tables *tables);

/*
 * Append a SHA-256 of meta, revisions and records.  It is the same for a
 * snapshot and for the directories that etcd's tools restore from it.
 */
extern void snapfile_digest(const SnapFile *file, Buf *out);

#endif /* BACKUP_SNAPFILE_H */
