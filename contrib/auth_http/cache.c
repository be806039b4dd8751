/*
 * cache.c
 *    What the service has answered to credentials that it accepts.
 *
 * An entry is found by an HMAC of the request.  Its key is random and known to
 * this process only, so passwords cannot be guessed from a copy of the memory
 * without the key.
 *
 * Users depend on their entries while the service is down, so an entry is
 * replaced only when it has expired or the table is full.  The table is small
 * enough for a linear search.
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

static Entry *find_entry(const CacheId *id);
static Entry *choose_slot(void);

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
	const Entry *entry = find_entry(id);

	return entry != NULL && clock_now_ms() - entry->put_ms < seconds * 1000 &&
				   clav_time() < entry->expires_s ?
			   entry->response :
			   NULL;
}

/* Store a copy of the response, replacing any earlier one for the request. */
void
cache_put(const CacheId *id, const char *response, int64_t expires_s)
{
	Entry *entry = find_entry(id);

	if (entry == NULL)
		entry = choose_slot();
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
	Entry *entry = find_entry(id);

	if (entry == NULL)
		return;
	free(entry->response);
	entry->response = NULL;
}

/* The entry for a request, whatever its age, or NULL. */
static Entry *
find_entry(const CacheId *id)
{
	for (Entry *entry = entries; entry < entries + SLOTS; entry++)
	{
		if (entry->response != NULL &&
			CRYPTO_memcmp(entry->id.mac, id->mac, sizeof(id->mac)) == 0)
			return entry;
	}
	return NULL;
}

/* A slot that is free or has expired, or else that of the oldest entry. */
static Entry *
choose_slot(void)
{
	const int64_t now_s = clav_time();
	Entry *oldest = entries;

	for (Entry *entry = entries; entry < entries + SLOTS; entry++)
	{
		if (entry->response == NULL || now_s >= entry->expires_s)
			return entry;
		if (entry->put_ms < oldest->put_ms)
			oldest = entry;
	}
	return oldest;
}
