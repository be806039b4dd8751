/*
 * boltwrite.c
 *    Writes a bbolt file from its first byte to its last, from sorted keys.
 *
 *  meta, meta, empty free list, leaves and branches of each bucket, root
 *
 * One node of each level of the tree is in memory.  When it is full, it is
 * written, and its first key goes to the node above.  The root is the last
 * page, so the meta pages need only the size of the file.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "bolt.h"
#include "boltpage.h"

/* bbolt reads the page size from the file, regardless of the machine's */
#define PAGE_BYTES 4096
#define FREE_LIST_PAGE BOLT_META_PAGES
/* each branch has at least two children */
#define MAX_LEVELS 64

/*
 * A leaf grows by further pages until at most 1/PADDING_PART of it is padding.
 * Otherwise values of a few KB would leave a third of the file empty.
 */
#define PADDING_PART 16

typedef struct Element
{
	uint32_t key_bytes;
	uint32_t value_bytes; /* 0 in a branch */
	uint64_t child;		  /* in a branch */
} Element;

typedef struct Node
{
	Element *elements;
	uint32_t n;
	uint32_t capacity;
	Buf data; /* key and value of each element */
} Node;

struct BoltWriter
{
	Buf *out;
	uint64_t npages;		 /* appended so far */
	Node levels[MAX_LEVELS]; /* of the current bucket, from the leaf up */
	Node buckets;
};

static void flush_node(BoltWriter *w, int level, uint32_t n);
static uint64_t write_node(BoltWriter *w, const Node *node, uint32_t n);
static void write_meta(BoltWriter *w, uint64_t npages);
static size_t begin_page(BoltWriter *w, BoltPageKind kind, uint32_t n,
						 size_t body_bytes);
static void end_page(BoltWriter *w, size_t start);
static bool leaf_is_full(const Node *leaf, size_t more_bytes);
static bool branch_is_full(const Node *branch, size_t more_bytes);
static size_t node_bytes(const Node *node);
static void node_add(Node *node, Bytes key, Bytes value, uint64_t child);
static size_t node_data_bytes(const Node *node, uint32_t n);
static void node_drop(Node *node, uint32_t n);
static void node_free(Node *node);

/*
 * Begin a file by appending its meta pages and its free list.  The meta pages
 * depend on the final size, so the file is valid only if file_bytes is exact; a
 * first run can measure it.
 */
BoltWriter *
bolt_create(uint64_t file_bytes, Buf *out)
{
	BoltWriter *w = xcalloc(1, sizeof(*w));

	Assert(file_bytes % PAGE_BYTES == 0);
	w->out = out;
	while (w->npages < BOLT_META_PAGES)
		write_meta(w, file_bytes / PAGE_BYTES);
	end_page(w, begin_page(w, BOLT_FREE_LIST, 0, 0));
	return w;
}

/* Add a record to the current bucket.  Keys must be nonempty and ascending. */
void
bolt_put(BoltWriter *w, Bytes key, Bytes value)
{
	Node *leaf = &w->levels[0];

	if (leaf_is_full(leaf, key.len + value.len))
		flush_node(w, 0, leaf->n);
	node_add(leaf, key, value, 0);
}

/*
 * Write the rest of the current bucket, which may be empty, and give it its
 * name.  Names must be ascending.
 */
void
bolt_end_bucket(BoltWriter *w, const char *name)
{
	Node *top = w->levels;
	Buf value = {0};

	for (int level = 0; top[1].n > 0; level++, top++)
		flush_node(w, level, top->n);
	buf_put_u64(&value, write_node(w, top, top->n));
	buf_put_u64(&value, 0); /* sequence */
	node_drop(top, top->n);
	node_add(&w->buckets, bytes_from_cstr(name), buf_bytes(&value), 0);
	buf_free(&value);
}

/*
 * Write the root page, which lists the buckets.  The last bucket must have been
 * ended.
 */
void
bolt_end_file(BoltWriter *w)
{
	Assert(w->levels[0].n == 0 && node_bytes(&w->buckets) <= PAGE_BYTES);
	(void) write_node(w, &w->buckets, w->buckets.n);
}

void
bolt_destroy(BoltWriter *w)
{
	for (int level = 0; level < MAX_LEVELS; level++)
		node_free(&w->levels[level]);
	node_free(&w->buckets);
	free(w);
}

/*
 * Write the first n elements of a level as a page, and add that page to the
 * level above.
 *
 * A full branch keeps its last child for the next branch.  So the last branch
 * of a level has two children too.  bbolt looks for a sibling
 * when deletions have made a page small.
 */
static void
flush_node(BoltWriter *w, int level, uint32_t n)
{
	Node *node = &w->levels[level];
	Node *parent = node + 1;
	Bytes first_key = bytes_make(node->data.data, node->elements[0].key_bytes);

	Assert(n > 0 && level + 2 < MAX_LEVELS);
	if (branch_is_full(parent, first_key.len))
		flush_node(w, level + 1, parent->n - 1);
	node_add(parent, first_key, BYTES_EMPTY, write_node(w, node, n));
	node_drop(node, n);
}

/* Append a page with the first n elements of the node.  Returns its number. */
static uint64_t
write_node(BoltWriter *w, const Node *node, uint32_t n)
{
	bool is_root = node == &w->buckets;
	bool is_leaf = is_root || node == &w->levels[0];
	size_t data_bytes = node_data_bytes(node, n);
	size_t position = (size_t) n * BOLT_ELEMENT_BYTES;
	uint64_t number = w->npages;
	size_t start = begin_page(w, is_leaf ? BOLT_LEAF : BOLT_BRANCH, n,
							  position + data_bytes);

	for (const Element *e = node->elements; n-- > 0; e++)
	{
		if (is_leaf)
			buf_put_u32(w->out, is_root ? BOLT_IS_BUCKET : 0);
		buf_put_u32(w->out, (uint32_t) position);
		buf_put_u32(w->out, e->key_bytes);
		if (is_leaf)
			buf_put_u32(w->out, e->value_bytes);
		else
			buf_put_u64(w->out, e->child);
		position += (size_t) e->key_bytes + e->value_bytes - BOLT_ELEMENT_BYTES;
	}
	buf_append(w->out, node->data.data, data_bytes);
	end_page(w, start);
	return number;
}

/* Append one meta page for a file of npages pages. */
static void
write_meta(BoltWriter *w, uint64_t npages)
{
	Buf *out = w->out;
	size_t start = begin_page(w, BOLT_META, 0, 0);

	buf_put_u32(out, BOLT_MAGIC);
	buf_put_u32(out, BOLT_VERSION);
	buf_put_u32(out, PAGE_BYTES);
	buf_put_u32(out, 0);		  /* flags */
	buf_put_u64(out, npages - 1); /* root */
	buf_put_u64(out, 0);		  /* sequence */
	buf_put_u64(out, FREE_LIST_PAGE);
	buf_put_u64(out, npages);
	/* bbolt keeps transactions with even numbers on page 0 */
	buf_put_u64(out, BOLT_META_PAGES - w->npages);
	buf_put_u64(out,
				bolt_checksum(bytes_make(out->data + start + BOLT_HEADER_BYTES,
										 BOLT_META_BYTES)));
	end_page(w, start);
}

/* Append the header of the next page.  Returns where it begins in w->out. */
static size_t
begin_page(BoltWriter *w, BoltPageKind kind, uint32_t n, size_t body_bytes)
{
	size_t start = w->out->len;

	Assert(n < UINT16_MAX && body_bytes <= INT32_MAX);
	buf_put_u64(w->out, w->npages);
	buf_put_u16(w->out, (uint16_t) kind);
	buf_put_u16(w->out, (uint16_t) n);
	buf_put_u32(w->out,
				(uint32_t) ((BOLT_HEADER_BYTES + body_bytes - 1) / PAGE_BYTES));
	return start;
}

/* Pad the page that began at `start`, and count it with its overflow pages. */
static void
end_page(BoltWriter *w, size_t start)
{
	static const uint8_t zeros[PAGE_BYTES];
	size_t nbytes = w->out->len - start;

	buf_append(w->out, zeros, align_up(nbytes, PAGE_BYTES) - nbytes);
	w->npages += (w->out->len - start) / PAGE_BYTES;
}

/* Should the next element, of more_bytes, begin a new leaf? */
static bool
leaf_is_full(const Node *leaf, size_t more_bytes)
{
	size_t used = node_bytes(leaf);
	size_t padding = align_up(used, PAGE_BYTES) - used;

	return padding < BOLT_ELEMENT_BYTES + more_bytes &&
		   padding <= used / PADDING_PART;
}

/*
 * The same for a branch, which is never full with fewer than three children:
 * flush_node() holds one back, and two must remain.
 */
static bool
branch_is_full(const Node *branch, size_t more_bytes)
{
	return branch->n > 2 &&
		   node_bytes(branch) + BOLT_ELEMENT_BYTES + more_bytes > PAGE_BYTES;
}

/* The size of the node in the file, without padding. */
static size_t
node_bytes(const Node *node)
{
	return BOLT_HEADER_BYTES + (size_t) node->n * BOLT_ELEMENT_BYTES +
		   node->data.len;
}

static void
node_add(Node *node, Bytes key, Bytes value, uint64_t child)
{
	Assert(key.len > 0);
	array_reserve(NULL, node->elements, node->capacity, node->n + 1);
	node->elements[node->n++] =
		(Element) {(uint32_t) key.len, (uint32_t) value.len, child};
	buf_append(&node->data, key.data, key.len);
	buf_append(&node->data, value.data, value.len);
}

/* The total size of the keys and values of the first n elements. */
static size_t
node_data_bytes(const Node *node, uint32_t n)
{
	size_t nbytes = node->data.len;

	for (uint32_t i = n; i < node->n; i++)
		nbytes -= node->elements[i].key_bytes + node->elements[i].value_bytes;
	return nbytes;
}

/* Remove the first n elements. */
static void
node_drop(Node *node, uint32_t n)
{
	size_t nbytes = node_data_bytes(node, n);

	node->n -= n;
	node->data.len -= nbytes;
	if (node->n == 0)
		return;
	memmove(node->elements, node->elements + n, node->n * sizeof(Element));
	memmove(node->data.data, node->data.data + nbytes, node->data.len);
}

static void
node_free(Node *node)
{
	free(node->elements);
	buf_free(&node->data);
}
