/*
 * keychange.h
 *    The changes that restore keys, and the guarded transaction that makes them.
 *
 * RESTORE, UNDO REVISION and clav_restore --prefix share this file.
 */
#ifndef COMMON_KEYCHANGE_H
#define COMMON_KEYCHANGE_H

#include <protobuf-c/protobuf-c.h>

#include "lib/bytes.h"
#include "utils/mmgr.h"

typedef enum KeyAction
{
	KEYACTION_CREATE,
	KEYACTION_UPDATE,
	KEYACTION_DELETE,
	KEYACTION_SKIP, /* the key differs, but is left as it is */
	KEYACTION_COUNT
} KeyAction;

/* the reasons for KEYACTION_SKIP, as users see them */
#define SKIP_CHANGED_LATER "changed later"
#define SKIP_LEASE_GONE "lease is gone"
#define SKIP_LEASE_REUSED "lease ID may have been reused"
#define SKIP_TOO_LARGE "too large"

typedef struct KeyChange
{
	KeyAction action;
	Bytes key;
	Bytes value;
	int64_t lease;
	int64_t lease_revision; /* the lease must have existed since then */
	int64_t mod_revision;	/* of the version to update or delete */
} KeyChange;

typedef struct KeyCounts
{
	uint64_t of[KEYACTION_COUNT];
} KeyCounts;

extern const char *keychange_action_name(KeyAction action);
extern const char *keychange_describe(const KeyCounts *counts, MemContext *mcx);
extern size_t keychange_bytes(size_t key_len, size_t value_len);
extern KeyChange keychange_copy(const KeyChange *change, MemContext *mcx);
extern ProtobufCMessage *keychange_make_txn(const KeyChange *changes,
											uint32_t n, MemContext *mcx);
extern bool keychange_read_response(Bytes response, int64_t *revision);

#endif /* COMMON_KEYCHANGE_H */
