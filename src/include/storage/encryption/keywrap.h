/*
 * keywrap.h
 *    Master keys and the recovery key, and the keys that they wrap.
 *
 * A data key is wrapped twice: by the master key, and by the public half of the
 * recovery key if there is one.  Either opens it.  A file key is wrapped by a
 * data key.  doc/internals/design/encryption-at-rest.md says who holds which.
 *
 * Master and recovery keys belong to the process, which must have one thread.
 * In a server only short-lived child processes load them.  Functions
 * with an error buffer return false with a line there.
 */
#ifndef STORAGE_ENCRYPTION_KEYWRAP_H
#define STORAGE_ENCRYPTION_KEYWRAP_H

#include "storage/encryption/envelope.h"

/* enough for a recovery key of 8192 bits */
#define KEYWRAP_MAX_BYTES 1152

/* for a tool that could not open a key; NULL if it was given keys */
#define KEYWRAP_TOOL_HINT \
	(keywrap_has_keys() ? \
		 NULL : \
		 "Specify the server's configuration directory with -C DIR.  Without one, use --encryption-key-file or --encryption-key-command.")

/* for a tool that refuses input because of keywrap_master_is_required() */
#define KEYWRAP_UNAUTHENTICATED_HINT \
	"Anyone could have created it.  If you trust its origin, use --allow-unauthenticated."

typedef struct DataKey
{
	EnvelopeKey key;
	int64_t created_ms; /* since 1970; 0: not known */

	/* the wrapped key, which is no secret, and the keys that open it */
	uint32_t master_id;
	uint32_t recovery_id; /* 0: none */
	uint32_t wrapped_len;
	uint8_t wrapped[KEYWRAP_MAX_BYTES];
} DataKey;

static inline Bytes
keywrap_wrapped(const DataKey *key)
{
	return bytes_make(key->wrapped, key->wrapped_len);
}

/*
 * Add the keys of a text: master keys, each a line of 64 hexadecimal digits,
 * and behind them perhaps the private recovery key in PEM.  Empty lines and
 * those that begin with '#' are ignored.  The master key that is added first
 * wraps new keys; the others only open old ones.
 */
extern bool keywrap_add_keys(Bytes text, char *error, size_t error_size);
/* Set the public recovery key, from PEM. */
extern bool keywrap_set_recovery_key(Bytes text, char *error,
									 size_t error_size);
extern void keywrap_forget_keys(void);

extern bool keywrap_has_master_key(void);
extern bool keywrap_has_master_key_id(uint32_t id);
/* Is there a master key, or the private recovery key? */
extern bool keywrap_has_keys(void);
/* Would a new data key be wrapped by the same keys as this one? */
extern bool keywrap_is_current(const DataKey *key);

/*
 * From now on, accept only data that a master key authenticates.  The recovery
 * key then opens nothing, and readers must refuse plaintext.
 */
extern void keywrap_require_master(void);
extern bool keywrap_master_is_required(void);

/* Make a random data key, and wrap it.  Needs a master key. */
extern void keywrap_make_data_key(DataKey *key);
extern bool keywrap_open_data_key(Bytes wrapped, DataKey *key, char *error,
								  size_t error_size);

/*
 * Make a random key for one file.  Appends the secret to out, and behind it the
 * wrapped form, which includes that of the data key.  Needs no master key.
 */
extern void keywrap_make_file_key(const DataKey *data_key, Buf *out);
/* Take that text apart; *wrapped borrows from it.  False if it is too short. */
extern bool keywrap_split_file_key(Bytes text, EnvelopeKey *file_key,
								   Bytes *wrapped);
extern bool keywrap_open_file_key(Bytes wrapped, DataKey *data_key,
								  EnvelopeKey *file_key, char *error,
								  size_t error_size);

#endif /* STORAGE_ENCRYPTION_KEYWRAP_H */
