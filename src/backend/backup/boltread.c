/*
 * boltread.c
 *    Lists the keys of a bucket in a bbolt file that may be damaged or hostile.
 *
 * Only the meta pages have a checksum, so each number is checked.  A scan
 * counts the bytes of the pages that it enters, and stops when they exceed the
 * file. So loops and overlapping pages cannot make it long.
 *
 * Pure: the caller has mapped the file, and nothing is allocated.
 */
#include "server.h"

/* system */
#include <byteswap.h>

/* lib and utils */
#include "lib/buf.h"

/* this layer and below */
#include "bolt.h"
#include "boltpage.h"

typedef struct Scan
{
	const BoltFile *bolt;
	uint32_t flags; /* that all elements of leaves must have */
	BoltRecordFn visit;
	void *arg;
	Bytes last_key;
	size_t entered_bytes;
	int depth;
} Scan;

typedef struct Page
{
	uint64_t number;
	uint16_t kind;
	uint16_t nelements;
	uint32_t nfurther;
	Cursor elements;
	Cursor data;
} Page;

typedef struct Bucket
{
	const char *name;
	Bytes value;
} Bucket;

#define MIN_PAGE_BYTES 512
#define MAX_DEPTH 64
#define BAD_META "a meta page is damaged"
#define BAD_PAGE "a page is damaged"
#define CUT_OFF "the end of the file is missing"

static const char *get_meta(Bytes file, size_t offset, BoltFile *bolt);
static const char *find_bucket(const BoltFile *bolt, Bucket *bucket);
static const char *match_bucket(void *arg, Bytes key, Bytes value);
static const char *scan_tree(Scan *scan, uint64_t number);
static bool get_page(Cursor cur, Page *page);
static const char *scan_branch(Scan *scan, Page *page);
static const char *scan_leaf(Scan *scan, Page *page);

/*
 * Both meta pages must be valid.  bbolt is content with one, but that may be
 * the older one, and then the last changes are lost without a message.
 */
const char *
bolt_open(BoltFile *bolt, Bytes file)
{
	BoltFile second;
	const char *problem = get_meta(file, 0, bolt);

	if (problem == NULL)
		problem = get_meta(file, bolt->page_bytes, &second);
	if (problem == NULL && second.transaction > bolt->transaction)
		*bolt = second;
	return problem;
}

/* Call visit for each key of the bucket, in order.  The bucket must exist. */
const char *
bolt_scan(const BoltFile *bolt, const char *bucket, BoltRecordFn visit,
		  void *arg)
{
	Bucket found = {.name = bucket};
	Scan keys = {.bolt = bolt, .visit = visit, .arg = arg};
	const char *problem = find_bucket(bolt, &found);
	Cursor cur = cursor_make(found.value);
	uint64_t root;
	uint64_t sequence;
	Page page;

	if (problem != NULL)
		return problem;
	if (!cursor_get_u64(&cur, &root) || !cursor_get_u64(&cur, &sequence))
		return "the bucket is missing";
	if (root != 0)
		return cursor_left(&cur) == 0 ? scan_tree(&keys, root) : BAD_PAGE;
	if (!get_page(cur, &page) || page.kind != BOLT_LEAF)
		return BAD_PAGE;
	problem = scan_leaf(&keys, &page);
	/* a page within a value has no padding */
	return problem == NULL && cursor_left(&page.data) > 0 ? BAD_PAGE : problem;
}

bool
bolt_has_bucket(const BoltFile *bolt, const char *bucket)
{
	Bucket found = {.name = bucket};

	return find_bucket(bolt, &found) == NULL && found.value.data != NULL;
}

static const char *
get_meta(Bytes file, size_t offset, BoltFile *bolt)
{
	Cursor cur = cursor_make(file);
	Bytes unused;
	Bytes meta;
	uint32_t magic = 0;
	uint32_t version;
	uint64_t npages;
	uint64_t checksum;

	if (!cursor_get_raw(&cur, offset + BOLT_HEADER_BYTES, &unused) ||
		!cursor_get_raw(&cur, BOLT_META_BYTES, &meta) ||
		!cursor_get_u64(&cur, &checksum))
		return CUT_OFF;
	cur = cursor_make(meta);
	if (cursor_get_u32(&cur, &magic) && bswap_32(magic) == BOLT_MAGIC)
		return "it was written by a big-endian machine";
	if (magic != BOLT_MAGIC && offset == 0)
		return "it is not an etcd or Claviger database";
	if (magic != BOLT_MAGIC || checksum != bolt_checksum(meta) ||
		!cursor_get_u32(&cur, &version) || version != BOLT_VERSION ||
		!cursor_get_u32(&cur, &bolt->page_bytes) ||
		bolt->page_bytes < MIN_PAGE_BYTES ||
		!cursor_get_raw(&cur, sizeof(uint32_t), &unused) ||
		!cursor_get_u64(&cur, &bolt->root) ||
		!cursor_get_raw(&cur, 2 * sizeof(uint64_t), &unused) ||
		!cursor_get_u64(&cur, &npages) ||
		!cursor_get_u64(&cur, &bolt->transaction))
		return BAD_META;
	if (npages > file.len / bolt->page_bytes)
		return CUT_OFF;
	bolt->pages = bytes_make(file.data, npages * bolt->page_bytes);
	return NULL;
}

/* Set bucket->value if there is such a bucket. */
static const char *
find_bucket(const BoltFile *bolt, Bucket *bucket)
{
	Scan names = {
		.bolt = bolt,
		.flags = BOLT_IS_BUCKET,
		.visit = match_bucket,
		.arg = bucket,
	};

	return scan_tree(&names, bolt->root);
}

static const char *
match_bucket(void *arg, Bytes key, Bytes value)
{
	Bucket *bucket = arg;

	if (bytes_equal_cstr(key, bucket->name))
		bucket->value = value;
	return NULL;
}

/* Visit all keys in and below the page with this number. */
static const char *
scan_tree(Scan *scan, uint64_t number)
{
	const BoltFile *bolt = scan->bolt;
	Cursor rest = cursor_make(bolt->pages);
	Bytes own;
	Page page;

	if (number >= bolt->pages.len / bolt->page_bytes)
		return "a page number points beyond the file";
	rest.pos += number * bolt->page_bytes;
	/* the header tells the length; then the page is read within that length */
	if (!get_page(rest, &page) || page.number != number ||
		!cursor_get_raw(&rest, (page.nfurther + UINT64_C(1)) * bolt->page_bytes,
						&own) ||
		!get_page(cursor_make(own), &page))
		return BAD_PAGE;
	scan->entered_bytes += own.len;
	if (scan->entered_bytes > bolt->pages.len || scan->depth > MAX_DEPTH)
		return "the pages do not form a tree";
	if (page.kind == BOLT_BRANCH && page.nelements > 0)
		return scan_branch(scan, &page);
	if (page.kind == BOLT_LEAF && (page.nelements > 0 || scan->depth == 0))
		return scan_leaf(scan, &page);
	return BAD_PAGE;
}

static bool
get_page(Cursor cur, Page *page)
{
	Bytes elements;

	if (!cursor_get_u64(&cur, &page->number) ||
		!cursor_get_u16(&cur, &page->kind) ||
		!cursor_get_u16(&cur, &page->nelements) ||
		!cursor_get_u32(&cur, &page->nfurther) ||
		!cursor_get_raw(&cur, (size_t) page->nelements * BOLT_ELEMENT_BYTES,
						&elements))
		return false;
	page->elements = cursor_make(elements);
	page->data = cur;
	return true;
}

/*
 * bbolt leaves no gaps in a page, so each position follows from the lengths
 * before it.  Comparing both finds a damaged count or length, here and in
 * leaves.
 */
static const char *
scan_branch(Scan *scan, Page *page)
{
	const char *problem = NULL;

	while (problem == NULL && cursor_left(&page->elements) > 0)
	{
		ptrdiff_t distance = page->data.pos - page->elements.pos;
		uint32_t position;
		uint32_t key_bytes;
		uint64_t child;
		Bytes key;

		if (!cursor_get_u32(&page->elements, &position) ||
			position != distance ||
			!cursor_get_u32(&page->elements, &key_bytes) ||
			!cursor_get_u64(&page->elements, &child) ||
			!cursor_get_raw(&page->data, key_bytes, &key))
			return BAD_PAGE;
		scan->depth++;
		problem = scan_tree(scan, child);
		scan->depth--;
	}
	return problem;
}

static const char *
scan_leaf(Scan *scan, Page *page)
{
	const char *problem = NULL;

	while (problem == NULL && cursor_left(&page->elements) > 0)
	{
		ptrdiff_t distance = page->data.pos - page->elements.pos;
		uint32_t flags;
		uint32_t position;
		uint32_t key_bytes;
		uint32_t value_bytes;
		Bytes key;
		Bytes value;

		if (!cursor_get_u32(&page->elements, &flags) || flags != scan->flags ||
			!cursor_get_u32(&page->elements, &position) ||
			position != distance ||
			!cursor_get_u32(&page->elements, &key_bytes) ||
			!cursor_get_u32(&page->elements, &value_bytes) ||
			!cursor_get_raw(&page->data, key_bytes, &key) ||
			!cursor_get_raw(&page->data, value_bytes, &value))
			return BAD_PAGE;
		if (bytes_compare(key, scan->last_key) <= 0)
			return "the keys are out of order";
		scan->last_key = key;
		problem = scan->visit(scan->arg, key, value);
	}
	return problem;
}
