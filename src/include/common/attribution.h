/*
 * attribution.h
 *    Who made a change, and when.
 *
 * Versions of keys and the history of permissions have one.  It is a label for
 * people, and no decision of apply depends on it.  See
 * doc/internals/design/history.md.
 */
#ifndef COMMON_ATTRIBUTION_H
#define COMMON_ATTRIBUTION_H

#include <stdbool.h>
#include <stdint.h>

#include "common/identity.h"
#include "lib/codec.h"

/* no user of the server or of a module has a longer name */
#define ATTRIBUTION_MAX_NAME_BYTES 1024

/* A clock that differs by more than this is wrong, and not just imprecise. */
#define ATTRIBUTION_MAX_SKEW_MS (INT64_C(24) * 3600 * 1000)

/* these numbers are stored */
typedef enum AuthorKind
{
	AUTHOR_ANONYMOUS,
	AUTHOR_USER,   /* by a token or a certificate */
	AUTHOR_MODULE, /* a user whom only a module knows */
	AUTHOR_SERVER
} AuthorKind;

typedef struct Attribution
{
	int64_t time_ms; /* since 1970; 0: neither time nor author is known */
	AuthorKind kind;
	Bytes user;				  /* empty unless the author is a user */
	bool is_time_unconfirmed; /* no restore may rely on the time */
} Attribution;

#define ATTRIBUTION_UNCONFIRMED 0x80

/* The byte in which the kind and is_time_unconfirmed are stored. */
static inline uint8_t
attribution_pack_kind(const Attribution *a)
{
	return (uint8_t) (a->kind |
					  (a->is_time_unconfirmed ? ATTRIBUTION_UNCONFIRMED : 0));
}

/* The reverse; the kind is not validated. */
static inline void
attribution_unpack_kind(Attribution *a, uint8_t byte)
{
	a->kind = (AuthorKind) (byte & ~ATTRIBUTION_UNCONFIRMED);
	a->is_time_unconfirmed = (byte & ATTRIBUTION_UNCONFIRMED) != 0;
}

/* The result borrows from the identity. */
extern Attribution attribution_make(const Identity *identity, int64_t time_ms);

/* clock_realtime_ms(), within the range that can be stored. */
extern int64_t attribution_now_ms(void);

/* Encode or decode; false if it is invalid, which includes the time 0. */
extern bool attribution_code(Codec *c, Attribution *attribution);
extern bool attribution_code_time(Codec *c, int64_t *time_ms);

/* "anonymous", "user", "module" or "server" */
extern const char *attribution_kind_name(AuthorKind kind);

#endif /* COMMON_ATTRIBUTION_H */
