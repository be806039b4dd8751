/*
 * boltwrite.c
 *    Writes a bbolt file in one pass, from sorted keys.
 *
 *  meta, meta, empty free list, (leaves, branches) of each bucket, root
 *
 * Leaves are written as they fill.  Only the first key of each stays in memory,
 * for the branches above them.  The meta pages are written last, so an
 * unfinished file is no bbolt file.
 */
#include "server.h"

/* system */
#include <endian.h>

/* lib and utils */
#include "lib/buf.h"

/* this program */
#include "bolt.h"
#include "boltpage.h"

/* A list of pairs is (key, value) ..., each part by buf_put_bytes(). */
typedef struct Pairs
{
	Buf list;
	size_t n;
	size_t body_bytes; /* that they take in a page */
} Pairs;

struct BoltWriter
{
	FILE *file;
	int error; /* errno of the first failure, or 0 */
	uint64_t npages;
	Buf page;
	Pairs pending; /* for the next page */
	Pairs level;   /* first key and number of each written page */
	Pairs buckets;
};

/* bbolt takes the size from the file, whatever its machine has */
#define PAGE_BYTES 4096
/* with fewer, values of a few KB would leave half of the file empty */
#define MIN_LEAF_PAIRS 4
#define FREE_LIST_PAGE BOLT_META_PAGES

static bool is_full(const BoltWriter *w, size_t more_bytes);
static uint64_t write_branches(BoltWriter *w);
static uint64_t write_node(BoltWriter *w, BoltPageKind kind, uint32_t flags);
static void put_elements(BoltWriter *w, BoltPageKind kind, uint32_t flags);
static void write_meta(BoltWriter *w, uint64_t number, uint64_t root);
static void begin_page(BoltWriter *w, uint64_t number, BoltPageKind kind);
static size_t end_page(BoltWriter *w);
static void seek_page(BoltWriter *w, uint64_t number);
static void pairs_add(Pairs *pairs, Bytes key, Bytes value);
static bool pairs_next(Cursor *cur, Bytes *key, Bytes *value);
static void pairs_clear(Pairs *pairs);

BoltWriter *
bolt_begin(FILE *file)
{
	BoltWriter *w = xcalloc(1, sizeof(*w));

	w->file = file;
	seek_page(w, FREE_LIST_PAGE);
	begin_page(w, FREE_LIST_PAGE, BOLT_FREE_LIST);
	w->npages = FREE_LIST_PAGE + end_page(w);
	return w;
}

/* Large pairs make a leaf of several pages. */
void
bolt_put(BoltWriter *w, Bytes key, Bytes value)
{
	Assert(key.len > 0);
	if (w->pending.n >= MIN_LEAF_PAIRS && is_full(w, key.len + value.len))
		write_node(w, BOLT_LEAF, 0);
	pairs_add(&w->pending, key, value);
}

void
bolt_end_bucket(BoltWriter *w, const char *name)
{
	uint64_t root = write_node(w, BOLT_LEAF, 0);
	Buf value = {0};

	while (w->level.n > 1)
		root = write_branches(w);
	pairs_clear(&w->level);
	buf_put_u64(&value, root);
	buf_put_u64(&value, 0); /* sequence */
	pairs_add(&w->buckets, bytes_from_cstr(name), buf_bytes(&value));
	buf_free(&value);
}

int
bolt_end(BoltWriter *w)
{
	uint64_t root;
	int error;

	Assert(w->pending.n == 0);
	buf_free(&w->pending.list);
	w->pending = w->buckets;
	root = write_node(w, BOLT_LEAF, BOLT_IS_BUCKET);
	seek_page(w, 0);
	for (uint64_t i = 0; i < BOLT_META_PAGES; i++)
		write_meta(w, i, root);
	error = w->error;
	buf_free(&w->pending.list);
	buf_free(&w->level.list);
	buf_free(&w->page);
	free(w);
	return error;
}

static bool
is_full(const BoltWriter *w, size_t more_bytes)
{
	return BOLT_HEADER_BYTES + w->pending.body_bytes + BOLT_ELEMENT_BYTES +
			   more_bytes >
		   PAGE_BYTES;
}

/*
 * Write the level above w->level, which it replaces.  Returns its last page.
 * Each branch gets at least two children, because bbolt looks for a sibling
 * when deletions have made a page small.
 */
static uint64_t
write_branches(BoltWriter *w)
{
	Pairs children = w->level;
	Cursor cur = cursor_make(buf_bytes(&children.list));
	Bytes key;
	Bytes number;

	w->level = (Pairs) {0};
	for (size_t left = children.n; pairs_next(&cur, &key, &number); left--)
	{
		if (w->pending.n >= 2 && left >= 2 && is_full(w, key.len))
			write_node(w, BOLT_BRANCH, 0);
		pairs_add(&w->pending, key, number);
		/* the number of a child is part of its element */
		w->pending.body_bytes -= number.len;
	}
	buf_free(&children.list);
	return write_node(w, BOLT_BRANCH, 0);
}

/* Write the pending pairs as one page, and add it to the level.  Returns it. */
static uint64_t
write_node(BoltWriter *w, BoltPageKind kind, uint32_t flags)
{
	Cursor pairs = cursor_make(buf_bytes(&w->pending.list));
	uint64_t number = w->npages;
	uint64_t stored = htole64(number);
	Bytes key;
	Bytes value;

	begin_page(w, number, kind);
	put_elements(w, kind, flags);
	for (int i = 0; pairs_next(&pairs, &key, &value); i++)
	{
		if (i == 0)
			pairs_add(&w->level, key, bytes_make(&stored, sizeof(stored)));
		buf_append(&w->page, key.data, key.len);
		if (kind == BOLT_LEAF)
			buf_append(&w->page, value.data, value.len);
	}
	w->npages += end_page(w);
	pairs_clear(&w->pending);
	return number;
}

static void
put_elements(BoltWriter *w, BoltPageKind kind, uint32_t flags)
{
	Cursor pairs = cursor_make(buf_bytes(&w->pending.list));
	size_t data_at = w->page.len + w->pending.n * BOLT_ELEMENT_BYTES;
	Bytes key;
	Bytes value;

	while (pairs_next(&pairs, &key, &value))
	{
		uint32_t position = (uint32_t) (data_at - w->page.len);

		if (kind == BOLT_LEAF)
			buf_put_u32(&w->page, flags);
		buf_put_u32(&w->page, position);
		buf_put_u32(&w->page, (uint32_t) key.len);
		if (kind == BOLT_LEAF)
			buf_put_u32(&w->page, (uint32_t) value.len);
		else
			buf_append(&w->page, value.data, value.len);
		data_at += key.len + (kind == BOLT_LEAF ? value.len : 0);
	}
}

static void
write_meta(BoltWriter *w, uint64_t number, uint64_t root)
{
	Buf *page = &w->page;

	begin_page(w, number, BOLT_META);
	buf_put_u32(page, BOLT_MAGIC);
	buf_put_u32(page, BOLT_VERSION);
	buf_put_u32(page, PAGE_BYTES);
	buf_put_u32(page, 0); /* flags */
	buf_put_u64(page, root);
	buf_put_u64(page, 0); /* sequence */
	buf_put_u64(page, FREE_LIST_PAGE);
	buf_put_u64(page, w->npages);
	/* bbolt keeps transactions with even numbers on page 0 */
	buf_put_u64(page, BOLT_META_PAGES - number);
	buf_put_u64(page, bolt_checksum(bytes_make(page->data + BOLT_HEADER_BYTES,
											   BOLT_META_BYTES)));
	end_page(w);
}

/* The header of a page for the pending pairs. */
static void
begin_page(BoltWriter *w, uint64_t number, BoltPageKind kind)
{
	size_t nbytes = BOLT_HEADER_BYTES + w->pending.body_bytes;

	Assert(w->pending.n < UINT16_MAX);
	/* positions within a page have 32 bits */
	if (nbytes > INT32_MAX)
		w->error = EOVERFLOW;
	w->page.len = 0;
	buf_put_u64(&w->page, number);
	buf_put_u16(&w->page, (uint16_t) kind);
	buf_put_u16(&w->page, (uint16_t) w->pending.n);
	buf_put_u32(&w->page, (uint32_t) ((nbytes - 1) / PAGE_BYTES));
}

/* Pad the page and write it.  Returns its length in pages. */
static size_t
end_page(BoltWriter *w)
{
	static const uint8_t zeros[PAGE_BYTES];

	buf_append(&w->page, zeros,
			   align_up(w->page.len, PAGE_BYTES) - w->page.len);
	if (w->error == 0 && fwrite(w->page.data, w->page.len, 1, w->file) != 1)
		w->error = errno;
	return w->page.len / PAGE_BYTES;
}

static void
seek_page(BoltWriter *w, uint64_t number)
{
	if (w->error == 0 &&
		fseeko(w->file, (off_t) (number * PAGE_BYTES), SEEK_SET) != 0)
		w->error = errno;
}

static void
pairs_add(Pairs *pairs, Bytes key, Bytes value)
{
	buf_put_bytes(&pairs->list, key);
	buf_put_bytes(&pairs->list, value);
	pairs->n++;
	pairs->body_bytes += BOLT_ELEMENT_BYTES + key.len + value.len;
}

static bool
pairs_next(Cursor *cur, Bytes *key, Bytes *value)
{
	return cursor_get_bytes(cur, key) && cursor_get_bytes(cur, value);
}

static void
pairs_clear(Pairs *pairs)
{
	pairs->list.len = pairs->n = pairs->body_bytes = 0;
}
