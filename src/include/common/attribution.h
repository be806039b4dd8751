/*
 * attribution.h
 *    Who made a change, and when.
 *
 * Versions of keys and the history of permissions have one.  It is a label for
 * people, and no decision of apply depends on it.  See doc/design/history.md.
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

/*
 * Clocks that differ by no more than this agree (doc/history.md, "Clocks"). The
 * alert ClavigerClocksDiffer has the same threshold.
 */
#define ATTRIBUTION_TOLERANCE_MS 1000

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
	Bytes user; /* empty unless the author is a user */
} Attribution;

/* The result borrows from the identity. */
extern Attribution attribution_make(const Identity *identity, int64_t time_ms);

/* The present time, within the range that can be stored. */
extern int64_t attribution_now_ms(void);

/* Encode or decode; false if it is invalid, which includes the time 0. */
extern bool attribution_code(Codec *c, Attribution *attribution);
extern bool attribution_code_time(Codec *c, int64_t *time_ms);

/* "anonymous", "user", "module" or "server" */
extern const char *attribution_kind_name(AuthorKind kind);

#endif /* COMMON_ATTRIBUTION_H */
