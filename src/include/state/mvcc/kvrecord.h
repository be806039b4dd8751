/*
 * kvrecord.h
 *    How one version of a key lies in the table "key".
 *
 * Key: mod revision (u64 big-endian), sub revision (u32 big-endian), so that
 * a scan gives revision order.  Record: version byte, flags (1: tombstone, 2:
 * attribution), create revision, version, lease (varints), key (bytes), the
 * attribution if there is one, value (the rest).
 *
 * A tombstone that is not the first change of its revision has the attribution
 * of the row before it, so that a user's name does not enlarge a large
 * deletion.  A compaction keeps that row for as long as the tombstone can be
 * read.
 */
#ifndef STATE_MVCC_KVRECORD_H
#define STATE_MVCC_KVRECORD_H

#include <stdbool.h>
#include <stdint.h>

#include "common/attribution.h"
#include "lib/buf.h"
#include "state/mvcc/kvversion.h"

#define KVRECORD_KEY_BYTES 12

extern void kvrecord_key(int64_t mod_revision, uint32_t sub_revision,
						 uint8_t key[KVRECORD_KEY_BYTES]);
extern bool kvrecord_key_decode(Bytes key, int64_t *mod_revision,
								uint32_t *sub_revision);
/* Fails only in a backend, as valuecipher_read() does. */
extern bool kvrecord_encode(const KvVersion *kv, Buf *out);

typedef struct KvRecord
{
	/* from the key; kvrecord_decode() leaves them */
	int64_t mod_revision;
	uint32_t sub_revision;

	int64_t create_revision;
	int64_t version; /* 0: tombstone */
	int64_t lease;
	Bytes key;
	Bytes value;
	Attribution attribution;
} KvRecord;

/* The key of the result points into the store, and its value is empty. */
extern KvRecord kvrecord_without_value(const KvVersion *kv);

/* kvrecord_encode() for a version that is not in a store */
extern void kvrecord_write(const KvRecord *kv, Buf *out);

/*
 * Decode a record; kv->key and kv->value point into it.  Returns false for what
 * kvrecord_encode() cannot have written: another version, unknown flags, an
 * empty key, a tombstone that holds more than its key, a version number that no
 * key can have.
 */
extern bool kvrecord_decode(Bytes record, KvRecord *kv);

/*
 * Decode key and record, and check that their numbers fit each other and
 * last_revision, the last of the store.  Returns NULL, or why the record is not
 * valid.  That text is good until the next call, so one thread only.
 */
extern const char *kvrecord_read(Bytes key, Bytes record, int64_t last_revision,
								 KvRecord *kv);

#endif /* STATE_MVCC_KVRECORD_H */
