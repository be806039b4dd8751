/*
 * hash.c
 *    Password hashes, as crypt(3) and Argon2 write them.
 *
 *  $argon2id$v=19$m=65536,t=3,p=4$SALT$HASH
 *  $y$j9T$SALT$HASH                yescrypt
 *  $6$rounds=5000$SALT$HASH        SHA-512
 *  $2b$12$SALTHASH                 bcrypt
 */
/* system */
#include <crypt.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

/* libraries */
#include <argon2.h>
#include <openssl/crypto.h>

/* this module */
#include "hash.h"

#define ARGON2ID "$argon2id$"
#define BCRYPT "$2"

/* A hash of more would take the machine's memory, or minutes. */
#define ARGON2_MAX_KIB (1024 * 1024)
#define ARGON2_MAX_PASSES 100

/* bcrypt ignores the rest of a longer password */
#define BCRYPT_MAX_PASSWORD_BYTES 72

static const char *argon2_fault(const char *hash);
static ClavResult verify_argon2(const char *hash, const char *password);
static ClavResult verify_crypt(const char *hash, const char *password);
static size_t cost_bytes(const char *hash);

static inline bool
begins_with(const char *text, const char *start)
{
	return strncmp(text, start, strlen(start)) == 0;
}

const char *
hash_fault(const char *hash)
{
	if (begins_with(hash, ARGON2ID))
		return argon2_fault(hash);
	/* crypt(3) mistakes many plain words for old DES hashes */
	return crypt_checksalt(hash) == CRYPT_SALT_OK ?
			   NULL :
			   "the password hash is weak, or is not supported by crypt(3) or Argon2";
}

ClavResult
hash_verify(const char *hash, const char *password)
{
	return begins_with(hash, ARGON2ID) ? verify_argon2(hash, password) :
										 verify_crypt(hash, password);
}

bool
hash_is_alike(const char *a, const char *b)
{
	size_t bytes = cost_bytes(a);

	return cost_bytes(b) == bytes && memcmp(a, b, bytes) == 0;
}

/* The library checks the rest when it compares. */
static const char *
argon2_fault(const char *hash)
{
	unsigned kib;
	unsigned passes;
	unsigned lanes;

	if (sscanf(hash, ARGON2ID "v=19$m=%u,t=%u,p=%u$", &kib, &passes, &lanes) !=
		3)
		return "this Argon2 hash is malformed";
	return kib > ARGON2_MAX_KIB || passes > ARGON2_MAX_PASSES ?
			   "this Argon2 hash requires more than 1 GB of memory or 100 passes" :
			   NULL;
}

static ClavResult
verify_argon2(const char *hash, const char *password)
{
	int rc = argon2id_verify(hash, password, strlen(password));

	if (rc == ARGON2_OK)
		return CLAV_OK;
	if (rc == ARGON2_VERIFY_MISMATCH)
		return CLAV_REFUSED;
	clav_log(CLAV_ERROR,
			 "a password cannot be compared with its Argon2 hash: %s",
			 argon2_error_message(rc));
	return CLAV_UNAVAILABLE;
}

/*
 * Compare a password with a hash of crypt(3).  A password that bcrypt would
 * truncate is refused.
 */
static ClavResult
verify_crypt(const char *hash, const char *password)
{
	static struct crypt_data data;
	size_t bytes = strlen(hash);
	const char *made = crypt_r(password, hash, &data);
	int error = 0;
	bool is_equal = false;

	/* crypt(3) reports a failure by a text that begins with a star */
	if (made == NULL || made[0] == '*')
		error = errno;
	else
		is_equal =
			strlen(made) == bytes && CRYPTO_memcmp(made, hash, bytes) == 0;
	if (begins_with(hash, BCRYPT) &&
		strlen(password) > BCRYPT_MAX_PASSWORD_BYTES)
		is_equal = false;
	explicit_bzero(&data, sizeof(data));
	/* ERANGE: the password is longer than any that crypt(3) has hashed */
	if (error == 0 || error == ERANGE)
		return is_equal ? CLAV_OK : CLAV_REFUSED;
	clav_log(CLAV_ERROR, "a password cannot be compared with its hash: %s",
			 strerror(error));
	return CLAV_UNAVAILABLE;
}

/* How many bytes stand before the salt: they name the method and its cost. */
static size_t
cost_bytes(const char *hash)
{
	const char *end = strrchr(hash, '$');

	if (end == NULL)
		return 0;
	/* bcrypt alone has nothing between salt and hash */
	if (!begins_with(hash, BCRYPT))
		end = memrchr(hash, '$', (size_t) (end - hash));
	return end == NULL ? 0 : (size_t) (end - hash);
}
