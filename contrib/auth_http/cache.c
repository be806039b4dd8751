/*
 * cache.c
 *    What the service has answered to credentials that it accepts.
 *
 * An entry is found by an HMAC of the request.  Its key is random and known to
 * this process only, so passwords cannot be guessed from a copy of the memory
 * without the key.
 *
 * Each request has one slot in the table, and replaces the entry that was there
 * before.  So the table is bounded without a list of what to throw away.
 */

/* system */
#include <stdlib.h>
#include <string.h>

/* libraries */
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

#include <claviger/clock.h>
#include <claviger/module.h>

/* this module */
#include "cache.h"

#define SLOTS 1024

typedef struct Entry
{
	CacheId id;
	char *response;	   /* NULL: the slot is free */
	int64_t put_ms;	   /* by clock_now_ms() */
	int64_t expires_s; /* since 1970 */
} Entry;

static uint8_t key[32];
static Entry entries[SLOTS];

static Entry *slot_of(const CacheId *id);
static bool is_of(const Entry *entry, const CacheId *id);

bool
cache_start(void)
{
	if (RAND_bytes(key, sizeof(key)) == 1)
		return true;
	clav_log(CLAV_ERROR, "OpenSSL could not generate random numbers");
	return false;
}

bool
cache_id(const char *request, CacheId *id)
{
	unsigned bytes = sizeof(id->mac);

	return HMAC(EVP_sha256(), key, sizeof(key), (const uint8_t *) request,
				strlen(request), id->mac, &bytes) != NULL;
}

const char *
cache_find(const CacheId *id, int64_t seconds)
{
	const Entry *entry = slot_of(id);

	return is_of(entry, id) &&
				   clock_now_ms() - entry->put_ms < seconds * 1000 &&
				   clav_time() < entry->expires_s ?
			   entry->response :
			   NULL;
}

/* Store a copy of the response, replacing the entry in its slot. */
void
cache_put(const CacheId *id, const char *response, int64_t expires_s)
{
	Entry *entry = slot_of(id);

	free(entry->response);
	*entry = (Entry) {
		.id = *id,
		.response = strdup(response),
		.put_ms = clock_now_ms(),
		.expires_s = expires_s,
	};
}

void
cache_remove(const CacheId *id)
{
	Entry *entry = slot_of(id);

	if (!is_of(entry, id))
		return;
	free(entry->response);
	entry->response = NULL;
}

static Entry *
slot_of(const CacheId *id)
{
	return &entries[(id->mac[0] << 8 | id->mac[1]) % SLOTS];
}

static bool
is_of(const Entry *entry, const CacheId *id)
{
	return entry->response != NULL &&
		   CRYPTO_memcmp(entry->id.mac, id->mac, sizeof(id->mac)) == 0;
}
