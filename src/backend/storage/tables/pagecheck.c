/*
 * pagecheck.c
 *    Checks the structure of a table's file before Berkeley DB reads it.
 *
 * Encryption authenticates rows, but not the pages around them, and the library
 * trusts every offset and link in a page.  Forged pages could corrupt its
 * memory.  They could also show the current rows to a scan, which the digest
 * covers, and an outdated row to a search.  So this file walks all pages that
 * the library can reach, and accepts only an ordered tree in which no page and
 * no byte is used twice.  Checksums are left to the library.
 */
#include "server.h"

/* system */
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <db.h>

/* lib and utils */
#include "lib/buf.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "pagecheck.h"
#include "pageformat.h"

typedef struct Page
{
	PageHeader header;
	uint16_t offsets[BODY_BYTES / sizeof(uint16_t)];
} Page;

/* An inline item of a leaf has its data directly after the type. */
typedef struct ItemHeader
{
	uint16_t len;
	uint8_t type;
	uint32_t page; /* the child, or the first overflow page */
	uint32_t overflow_bytes;
} ItemHeader;

typedef struct Item
{
	size_t size; /* in the page, with header and padding */
	uint32_t child;
	bool is_inline;
	Bytes data; /* the contents, or an ItemHeader that refers to them */
} Item;

typedef struct Walk
{
	int fd;
	uint32_t last_log_file;
	uint32_t npages;
	uint8_t *visited; /* a bit for each page */
	PageHeader leaf;  /* the last one visited; number 0: none */
	Buf key;		  /* the current key */
	Buf bound;		  /* the least key that may follow */
	int error;
	PageCheckResult *result;
} Walk;

#define ROOT_PAGE 1
#define LEAF_LEVEL 1
#define MAX_LEVEL 64
#define ANY_LEVEL 0
#define MIN_KEYS 2
#define FILE_HAS_CHECKSUMS 1

#define ITEM_INLINE 1
#define ITEM_OVERFLOW 3
#define ITEM_DELETED 0x80
#define ITEM_ALIGN 4
#define INLINE_HEADER_BYTES 3
/* a split relies on room for MIN_KEYS keys and their records in each page */
#define ITEM_MAX_BYTES (PAGE_BYTES / (2 * MIN_KEYS))

static_assert(DB_BTREEVERSION == 9 && sizeof(MetaPage) == 92 &&
				  sizeof(PageHeader) == 32 && sizeof(ItemHeader) == 12,
			  "the structs are the format on disk");

static bool check_meta(Walk *walk, MetaPage *meta);
static bool check_free_list(Walk *walk, uint32_t first);
static bool check_subtree(Walk *walk, uint32_t number, uint8_t level);
static bool check_layout(Walk *walk, const Page *page, uint8_t level);
static bool check_items(Walk *walk, const Page *page);
static bool check_order(Walk *walk, bool is_of_row);
static bool parse_item(const Page *page, unsigned index, Item *item);
static bool read_item(Walk *walk, const Item *item, Buf *out);
static bool visit(Walk *walk, uint32_t number, Page *page, size_t size);
static bool read_page(Walk *walk, uint32_t number, void *data, size_t size);
static bool require(Walk *walk, bool condition, const char *flaw);

/* Reads each reachable page once.  A crash may leave unreachable ones. */
int
pagecheck_file(int fd, uint32_t last_log_file, PageCheckResult *result)
{
	Walk walk = {.fd = fd, .last_log_file = last_log_file, .result = result};
	MetaPage meta;
	struct stat st;

	*result = (PageCheckResult) {.flaw = NULL};
	if (fstat(fd, &st) != 0)
		return errno;
	if (!check_meta(&walk, &meta))
		return walk.error;
	memcpy(result->file_id, meta.file_id, sizeof(meta.file_id));
	walk.npages = (uint32_t) size_min((size_t) st.st_size / PAGE_BYTES,
									  meta.last_page + 1);
	result->npages = walk.npages;
	walk.visited = xcalloc(walk.npages / 8 + 1, 1);
	if (check_subtree(&walk, ROOT_PAGE, ANY_LEVEL) &&
		require(&walk, walk.leaf.next == NO_PAGE,
				"the last leaf has a successor"))
		(void) check_free_list(&walk, meta.first_free);
	buf_free(&walk.key);
	buf_free(&walk.bound);
	free(walk.visited);
	return walk.error;
}

/* Read page 0.  The library would adopt whatever options it finds there. */
static bool
check_meta(Walk *walk, MetaPage *meta)
{
	return read_page(walk, 0, meta, sizeof(*meta)) &&
		   require(walk,
				   meta->magic == DB_BTREEMAGIC &&
					   meta->version == DB_BTREEVERSION &&
					   meta->page_bytes == PAGE_BYTES && meta->cipher == 0 &&
					   meta->type == PAGE_META &&
					   meta->file_flags == FILE_HAS_CHECKSUMS &&
					   meta->last_page < INT32_MAX && meta->npartitions == 0 &&
					   meta->tree_flags == 0 && meta->min_keys == MIN_KEYS &&
					   meta->root == ROOT_PAGE,
				   "it describes another kind of database");
}

/* The library overwrites these pages when it needs room. */
static bool
check_free_list(Walk *walk, uint32_t first)
{
	Page page;

	for (uint32_t n = first; n != NO_PAGE; n = page.header.next)
	{
		if (!visit(walk, n, &page, sizeof(PageHeader)) ||
			!require(walk, page.header.type == PAGE_FREE,
					 "it is listed as free, but has another type"))
			return false;
	}
	return true;
}

/* Check a page and all pages below it.  The level bounds the recursion. */
static bool
check_subtree(Walk *walk, uint32_t number, uint8_t level)
{
	Page *page = xmalloc(sizeof(*page));
	bool ok = visit(walk, number, page, sizeof(*page)) &&
			  check_layout(walk, page, level);

	if (ok && page->header.type == PAGE_LEAF)
	{
		ok = require(
			walk,
			page->header.previous == walk->leaf.number &&
				(walk->leaf.number == NO_PAGE || walk->leaf.next == number),
			"the list of leaves does not match the tree");
		walk->leaf = page->header;
	}
	ok = ok && check_items(walk, page);
	free(page);
	return ok;
}

/* The items must fill the end of the page, without gaps or overlaps. */
static bool
check_layout(Walk *walk, const Page *page, uint8_t level)
{
	const PageHeader *header = &page->header;
	uint16_t size_at[PAGE_BYTES / ITEM_ALIGN] = {0};
	size_t offset = header->upper;
	unsigned nfound = 0;
	bool has_valid_type =
		header->level == LEAF_LEVEL ?
			header->type == PAGE_LEAF && header->nitems % 2 == 0 :
			header->type == PAGE_INTERNAL && header->level > LEAF_LEVEL &&
				header->level <= MAX_LEVEL && header->nitems > 0;
	Item item;

	if (!require(
			walk,
			has_valid_type && (level == ANY_LEVEL || header->level == level) &&
				offset <= PAGE_BYTES && offset % ITEM_ALIGN == 0 &&
				offset >= sizeof(*header) + header->nitems * sizeof(uint16_t),
			"its header is invalid"))
		return false;
	for (unsigned i = 0; i < header->nitems; i++)
	{
		if (!require(walk, parse_item(page, i, &item), "an item is invalid"))
			return false;
		size_at[page->offsets[i] / ITEM_ALIGN] = (uint16_t) item.size;
	}
	for (; offset < PAGE_BYTES && size_at[offset / ITEM_ALIGN] > 0; nfound++)
		offset += size_at[offset / ITEM_ALIGN];
	return require(walk, offset == PAGE_BYTES && nfound == header->nitems,
				   "its items overlap or leave a gap");
}

/* Check the keys of a page in order, and the pages that its items refer to. */
static bool
check_items(Walk *walk, const Page *page)
{
	const bool is_leaf = page->header.type == PAGE_LEAF;
	bool ok = true;
	Item item;

	for (unsigned i = 0; ok && i < page->header.nitems; i++)
	{
		const bool is_key = is_leaf ? i % 2 == 0 : i > 0;

		walk->key.len = 0;
		ok = parse_item(page, i, &item) &&
			 read_item(walk, &item, is_key ? &walk->key : NULL) &&
			 (!is_key || check_order(walk, is_leaf)) &&
			 (is_leaf ||
			  check_subtree(walk, item.child, page->header.level - 1));
	}
	/* check_layout() has parsed these items before */
	Assert(ok || walk->error != 0);
	return ok;
}

/* A key may equal the separator before it, but not the key of a row. */
static bool
check_order(Walk *walk, bool is_of_row)
{
	const Buf bound = walk->bound;
	const int order = bytes_compare(buf_bytes(&walk->key), buf_bytes(&bound));

	walk->bound = walk->key;
	walk->key = bound;
	if (is_of_row)
		buf_put_u8(&walk->bound, 0);
	return require(walk, order >= 0, "keys are out of order");
}

/* Returns false if the item has an unknown type or does not fit the page. */
static bool
parse_item(const Page *page, unsigned index, Item *item)
{
	const size_t offset = page->offsets[index];
	const bool is_leaf = page->header.type == PAGE_LEAF;
	const uint8_t *start = (const uint8_t *) page;
	ItemHeader header = {0};
	size_t skipped = sizeof(header);

	Assert(index < page->header.nitems);
	if (offset >= PAGE_BYTES || offset % ITEM_ALIGN != 0)
		return false;
	memcpy(&header, start + offset,
		   size_min(sizeof(header), PAGE_BYTES - offset));
	/* scans and searches both ignore a deleted record */
	if (is_leaf && index % 2 == 1)
		header.type &= (uint8_t) ~ITEM_DELETED;
	if (is_leaf && header.type == ITEM_OVERFLOW)
	{
		skipped = 0;
		header.len = sizeof(header);
	}
	else if (is_leaf)
		skipped = INLINE_HEADER_BYTES;

	item->size = align_up(skipped + header.len, ITEM_ALIGN);
	if (item->size > size_min(ITEM_MAX_BYTES, PAGE_BYTES - offset))
		return false;
	item->child = header.page;
	item->is_inline = header.type == ITEM_INLINE;
	item->data = bytes_make(start + offset + skipped, header.len);
	return item->is_inline ||
		   (header.type == ITEM_OVERFLOW && header.len == sizeof(header));
}

/* Check an item's overflow pages.  Appends its contents to out, unless NULL. */
static bool
read_item(Walk *walk, const Item *item, Buf *out)
{
	ItemHeader reference;
	uint32_t previous = NO_PAGE;
	uint64_t total = 0;
	Page page;

	if (item->is_inline)
	{
		if (out != NULL)
			buf_append(out, item->data.data, item->data.len);
		return true;
	}
	Assert(item->data.len == sizeof(reference));
	memcpy(&reference, item->data.data, sizeof(reference));
	for (uint32_t n = reference.page; n != NO_PAGE; n = page.header.next)
	{
		/* whole pages, so that the kernel reads ahead */
		if (!visit(walk, n, &page, sizeof(page)) ||
			!require(walk,
					 page.header.type == PAGE_OVERFLOW &&
						 page.header.previous == previous &&
						 page.header.nitems == 1 && page.header.upper > 0 &&
						 page.header.upper <= BODY_BYTES,
					 "it is not a valid overflow page"))
			return false;
		if (out != NULL)
			buf_append(out, page.offsets, page.header.upper);
		total += page.header.upper;
		previous = n;
	}
	return require(walk,
				   total > 0 && total <= INT32_MAX &&
					   total == reference.overflow_bytes,
				   "a long item has the wrong length");
}

/* Read the first bytes of a page, which nothing else may refer to. */
static bool
visit(Walk *walk, uint32_t number, Page *page, size_t size)
{
	const uint8_t bit = (uint8_t) (1u << number % 8);

	walk->result->page = number;
	if (!require(walk, number != NO_PAGE && number < walk->npages,
				 "it is missing") ||
		!require(walk, (walk->visited[number / 8] & bit) == 0,
				 "it is used twice"))
		return false;
	walk->visited[number / 8] |= bit;
	return read_page(walk, number, page, size);
}

/* Read the first bytes of a page, and check the fields that all pages have. */
static bool
read_page(Walk *walk, uint32_t number, void *data, size_t size)
{
	ssize_t got = pread(walk->fd, data, size, (off_t) number * PAGE_BYTES);
	PageHeader header;

	Assert(size >= sizeof(header) && size <= PAGE_BYTES);
	if (got < 0)
	{
		walk->error = errno;
		return false;
	}
	if (!require(walk, (size_t) got == size, "it is missing"))
		return false;
	memcpy(&header, data, sizeof(header));
	return require(walk, header.number == number, "it has been overwritten") &&
		   require(walk, header.lsn.file <= walk->last_log_file,
				   "it is newer than the log of the tables");
}

/* Returns the condition, and records the flaw if that is false. */
static bool
require(Walk *walk, bool condition, const char *flaw)
{
	if (!condition)
	{
		walk->error = EBADMSG;
		walk->result->flaw = flaw;
	}
	return condition;
}
