/*
 * usage_rows.h
 *    The rows that the record of use writes, kept in place of the table "auth".
 *
 * The fuzz target uses this too, so it does not need cmocka.
 */
#ifndef USAGE_ROWS_H
#define USAGE_ROWS_H

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "authstore/usage.h"

/* Begins as {.mcx = mcx}. */
typedef struct UsageRows
{
	MemContext *mcx;
	Bytes *texts; /* key and record of each change, oldest first */
	uint32_t n;
	uint32_t cap;
} UsageRows;

static inline void
usage_rows_keep(void *arg, Bytes key, Bytes record)
{
	UsageRows *rows = arg;

	array_reserve(rows->mcx, rows->texts, rows->cap, rows->n + 2);
	rows->texts[rows->n++] = mcx_bytes_dup(rows->mcx, key);
	rows->texts[rows->n++] = mcx_bytes_dup(rows->mcx, record);
}

static inline UsageChange
usage_rows_change(UsageRows *rows)
{
	return (UsageChange) {store_draft(), usage_rows_keep, rows};
}

/* The whole record of the draft, with what is derived from its rows. */
static inline Bytes
usage_rows_dump(MemContext *in)
{
	const StoreVersion *v = store_draft();
	Buf out = {.mcx = in};

	buf_put_u64(&out, v->usage.bytes);
	usage_encode_row(v, NULL, &out, &out);
	COWTREE_FOREACH (item, &v->usage.entries)
	{
		usage_encode_row(v, (const UsageEntry *) item, &out, &out);
		buf_put_u64(&out, (uint64_t) ((const UsageEntry *) item)->last_s);
	}
	return buf_bytes(&out);
}

/* Orders pointers into UsageRows.texts by key, and then by age. */
static inline int
usage_rows_compare(const void *a, const void *b)
{
	const Bytes *left = *(const Bytes *const *) a;
	const Bytes *right = *(const Bytes *const *) b;
	const int order = bytes_compare(*left, *right);

	return order != 0 ? order : (left > right) - (left < right);
}

/*
 * Empty the record and load it from the rows, as a start would.  Returns true
 * if it is the same afterwards.
 */
static inline bool
usage_rows_reload(const UsageRows *rows)
{
	const Bytes before = usage_rows_dump(rows->mcx);
	const uint32_t n = rows->n / 2;
	const Bytes **sorted = mcx_alloc(rows->mcx, (n + 1) * sizeof(*sorted));
	UsageRows unused = {.mcx = rows->mcx};
	const UsageChange change = usage_rows_change(&unused);

	usage_discard(&change, BYTES_EMPTY, 0);
	for (uint32_t i = 0; i < n; i++)
		sorted[i] = &rows->texts[2 * i];
	qsort(sorted, n, sizeof(*sorted), usage_rows_compare);
	for (uint32_t i = 0; i < n; i++)
	{
		const Bytes *row = sorted[i];
		const bool is_last = i + 1 == n || !bytes_equal(row[0], *sorted[i + 1]);

		if (is_last && row[1].len > 0 &&
			usage_load(store_draft(), row[0], row[1]) != NULL)
			return false;
	}
	return bytes_equal(usage_rows_dump(rows->mcx), before);
}

#endif /* USAGE_ROWS_H */
