/*
 * cache.h
 *    What the service has answered to credentials that it accepts.
 */
#ifndef CACHE_H
#define CACHE_H

#include <stdbool.h>
#include <stdint.h>

/* stands for credentials, which are not kept */
typedef struct CacheId
{
	uint8_t mac[32];
} CacheId;

/* Returns false after clav_log() if there are no random numbers. */
extern bool cache_start(void);

/* Returns false if OpenSSL fails. */
extern bool cache_id(const char *request, CacheId *id);

/*
 * The response, if it is younger than so many seconds and has not expired; NULL
 * otherwise.  It is valid until the next call of cache_put() or cache_remove().
 */
extern const char *cache_find(const CacheId *id, int64_t seconds);

/* Keep a response.  It expires at a time in seconds since 1970. */
extern void cache_put(const CacheId *id, const char *response,
					  int64_t expires_s);
extern void cache_remove(const CacheId *id);

#endif /* CACHE_H */
