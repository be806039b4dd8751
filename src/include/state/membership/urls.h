/*
 * urls.h
 *    Lists of URLs, separated by commas, and the form of a peer URL.
 */
#ifndef STATE_MEMBERSHIP_URLS_H
#define STATE_MEMBERSHIP_URLS_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "lib/bytes.h"
#include "lib/url.h"

#define URLS_MAX 64 /* peer URLs of one member */
#define URL_MAX_BYTES 255

/*
 * Take the next item off a list, without the spaces around it.  Empty items are
 * skipped.  False at the end of the list.
 */
extern bool urls_next(Bytes *list, Bytes *item);

/* False if text is not one peer URL.  url->host borrows from text. */
extern bool urls_parse_peer(Bytes text, Url *url);
/* The same for HOST:PORT, which counts as http://HOST:PORT. */
extern bool urls_parse_address(Bytes text, Url *url);

/* The same host and port, with or without TLS?  Resolves no names. */
extern bool urls_have_same_address(const Url *a, const Url *b);

/*
 * Append the normal form of a list of peer URLs: sorted, each URL once, no
 * spaces.  False, with nothing appended, if the list is empty or too long, or
 * if an item is no peer URL.
 */
extern bool urls_normalize(Bytes list, Buf *out);

/* Do two lists have a host and port in common, with or without TLS? */
extern bool urls_overlap(Bytes a, Bytes b);

#endif /* STATE_MEMBERSHIP_URLS_H */
