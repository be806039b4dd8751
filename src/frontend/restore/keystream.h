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

	/*
	 * Key, value and lease; the key is empty at the end.  lease_revision is the
	 * since_revision of the lease in the backup, or 0 if it has ended there.
	 */
	KeyChange current;
	Buf record;
} KeyStream;

extern void keystream_write(FILE *out, const StoreVersion *v,
							const KeyRange *keys, int64_t revision);
extern void keystream_next(KeyStream *stream);

#endif /* KEYSTREAM_H */
