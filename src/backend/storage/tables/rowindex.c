/*
 * rowindex.c
 *    Finds the number and the size of a row in a run, without reading the run.
 *
 * The index exists only in memory, and has an entry for every version of every
 * key.  To keep it small beside the store, a key is encoded as its difference
 * from the previous key, in varints:
 *
 *  entry := increase of the revision,
 *           sub-revision (its increase, if the revision is the same),
 *           size of the row
 *
 * A short row usually takes three bytes, and a row of up to 16 kB takes four.
 * A search decodes the entries of one group of GROUP_ROWS rows.
 */
#include "server.h"

/* this layer and below */
#include "rowindex.h"

#define GROUP_ROWS 64

typedef struct RowGroup
{
	RowKey previous; /* the key before the group's first row */
	size_t offset;	 /* of its first entry */
} RowGroup;

static size_t find_group(const RowIndex *index, RowKey key);
static bool next_entry(Cursor *entries, RowKey *key, uint64_t *row_bytes);
static void trim(Buf *buf);

/* False unless the bytes have the length of such a key. */
bool
rowkey_decode(Bytes bytes, RowKey *key)
{
	Cursor cur = cursor_make(bytes);

	return cursor_get_u64be(&cur, &key->revision) &&
		   cursor_get_u32be(&cur, &key->sub_revision) && cursor_left(&cur) == 0;
}

/* Is a less than b? */
bool
rowkey_precedes(RowKey a, RowKey b)
{
	return a.revision != b.revision ? a.revision < b.revision :
									  a.sub_revision < b.sub_revision;
}

/* Add the next row, whose key must be greater than index->last. */
void
rowindex_add(RowIndex *index, RowKey key, uint64_t row_bytes)
{
	const RowGroup group = {index->last, index->entries.len};
	const uint64_t increase = key.revision - index->last.revision;

	Assert(rowkey_precedes(index->last, key));
	if (index->nrows % GROUP_ROWS == 0)
		buf_append(&index->groups, &group, sizeof(group));
	buf_put_varint(&index->entries, increase);
	buf_put_varint(&index->entries,
				   key.sub_revision -
					   (increase == 0 ? index->last.sub_revision : 0));
	buf_put_varint(&index->entries, row_bytes);
	index->last = key;
	index->nrows++;
}

/* Look up a row; false if there is none.  Numbers begin at 0. */
bool
rowindex_find(const RowIndex *index, RowKey key, uint32_t *number,
			  uint64_t *row_bytes)
{
	const RowGroup *groups = (const void *) index->groups.data;
	const size_t i = find_group(index, key);
	Cursor entries = cursor_make(buf_bytes(&index->entries));
	RowKey at;

	if (index->nrows == 0)
		return false;
	at = groups[i].previous;
	entries.pos += groups[i].offset;
	for (*number = (uint32_t) i * GROUP_ROWS;
		 next_entry(&entries, &at, row_bytes); (*number)++)
	{
		if (!rowkey_precedes(at, key))
			return !rowkey_precedes(key, at);
	}
	return false;
}

/* Release the memory that was set aside for further rows. */
void
rowindex_trim(RowIndex *index)
{
	trim(&index->entries);
	trim(&index->groups);
}

/* Free the index, which is then empty. */
void
rowindex_fini(RowIndex *index)
{
	buf_free(&index->entries);
	buf_free(&index->groups);
	*index = (RowIndex) {0};
}

/* The last group whose `previous` is less than the key, or else 0. */
static size_t
find_group(const RowIndex *index, RowKey key)
{
	const RowGroup *groups = (const void *) index->groups.data;
	size_t low = 0;
	size_t high = index->groups.len / sizeof(*groups);

	while (high - low > 1)
	{
		const size_t middle = low + (high - low) / 2;

		if (rowkey_precedes(groups[middle].previous, key))
			low = middle;
		else
			high = middle;
	}
	return low;
}

/* Advance *key to the next row; false after the last one. */
static bool
next_entry(Cursor *entries, RowKey *key, uint64_t *row_bytes)
{
	uint64_t increase;
	uint64_t sub;

	if (!cursor_get_varint(entries, &increase) ||
		!cursor_get_varint(entries, &sub))
		return false;
	key->revision += increase;
	key->sub_revision =
		(uint32_t) sub + (increase == 0 ? key->sub_revision : 0);
	return cursor_get_varint(entries, row_bytes);
}

/* Shrink a buffer on the heap to its contents. */
static void
trim(Buf *buf)
{
	Assert(buf->mcx == NULL);
	if (buf->len == 0)
		return;
	buf->data = xrealloc(buf->data, buf->len);
	buf->cap = buf->len;
}
