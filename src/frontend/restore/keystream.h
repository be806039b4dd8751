/*
 * keystream.h
 *    Passes the keys of a backup from the confined child to its parent.
 */
#ifndef KEYSTREAM_H
#define KEYSTREAM_H

#include <stdio.h>

#include "common/keychange.h"
#include "common/keyrange.h"
#include "lib/buf.h"
#include "storage/cow/store.h"

/* The reading end.  Set the first two fields, and zero the others. */
typedef struct KeyStream
{
	FILE *in;
	const KeyRange *keys;

	KeyChange current; /* key, value and lease; the key is empty at the end */
	int64_t revision;  /* whose state the keys show; set with the first key */
	Buf record;
} KeyStream;

extern void keystream_write(FILE *out, const StoreVersion *v,
							const KeyRange *keys, int64_t revision);
extern void keystream_next(KeyStream *stream);

#endif /* KEYSTREAM_H */
