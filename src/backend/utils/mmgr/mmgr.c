/*
 * mmgr.c
 *    Memory contexts over malloc blocks.
 *
 * A context is a list of blocks.  Small pieces are taken from the first block,
 * the open one.  A piece of more than a quarter of a block gets a block of its
 * own, which becomes the second in the list.  A reset keeps one block, because
 * a context that is reset is used again.
 *
 * AddressSanitizer knows only the blocks.  So the bytes of a block that belong
 * to no piece are poisoned: it then reports the use of a piece after a reset.
 */
#include "server.h"

/* system */
#include <stdarg.h>
#include <sys/queue.h>

/* lib and utils */
#include "lib/poison.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* the smallest block takes 1 kB, including its header */
#define BLOCK_MIN_BYTES (1024 - sizeof(Block))
#define BLOCK_MAX_BYTES (256 * 1024)
#define PIECE_ALIGN 16

typedef struct Block
{
	SLIST_ENTRY(Block) link;
	size_t size; /* of data[] */
	size_t used;
	alignas(PIECE_ALIGN) uint8_t data[];
} Block;

typedef struct Cleanup
{
	SLIST_ENTRY(Cleanup) link;
	void (*fn)(void *arg);
	void *arg;
} Cleanup;

struct MemContext
{
	MemContext *parent;
	LIST_HEAD(, MemContext) children;
	LIST_ENTRY(MemContext) link; /* children of the parent */
	const char *name;
	SLIST_HEAD(, Block) blocks; /* the first one is open */
	size_t next_block_bytes;
	SLIST_HEAD(, Cleanup) cleanups;
};

/* NULL in all processes but backends */
static const MemLimitOps *limit;
static size_t credit_bytes;
static size_t refused_bytes;

static void *alloc_in_new_block(MemContext *mcx, size_t size) NOINLINE;
static Block *block_create(size_t size);
static void run_cleanups(MemContext *mcx);

MemContext *
mcx_create(MemContext *parent, const char *name)
{
	/* not calloc(), which passes by glibc's cache */
	MemContext *mcx = xmalloc(sizeof(*mcx));

	*mcx = (MemContext) {
		.parent = parent,
		.name = name,
		.next_block_bytes = BLOCK_MIN_BYTES,
	};
	if (parent != NULL)
		LIST_INSERT_HEAD(&parent->children, mcx, link);
	return mcx;
}

/* Destroy the children, run the cleanups, and free all blocks but one. */
void
mcx_reset(MemContext *mcx)
{
	Block *keep = NULL;
	Block *block;

	while (!LIST_EMPTY(&mcx->children))
		mcx_destroy(LIST_FIRST(&mcx->children));
	run_cleanups(mcx);
	while ((block = SLIST_FIRST(&mcx->blocks)) != NULL)
	{
		SLIST_REMOVE_HEAD(&mcx->blocks, link);
		if (keep == NULL && block->size <= BLOCK_MAX_BYTES)
			keep = block;
		else
			free(block);
	}
	if (keep != NULL)
	{
		keep->used = 0;
		poison_piece(keep->data, keep->size);
		SLIST_INSERT_HEAD(&mcx->blocks, keep, link);
	}
}

/* Harmless for NULL. */
void
mcx_destroy(MemContext *mcx)
{
	if (mcx == NULL)
		return;
	mcx_reset(mcx);
	free(SLIST_FIRST(&mcx->blocks));
	if (mcx->parent != NULL)
		LIST_REMOVE(mcx, link);
	free(mcx);
}

void *
mcx_alloc(MemContext *mcx, size_t size)
{
	size_t need = align_up(size == 0 ? 1 : size, PIECE_ALIGN);
	Block *open = SLIST_FIRST(&mcx->blocks);
	void *piece;

	Assert(open == NULL || open->used <= open->size);
	if (unlikely(need < size))
		elog_fatal("memory request of %zu bytes is too large", size);
	if (unlikely(open == NULL || open->size - open->used < need))
		piece = alloc_in_new_block(mcx, need);
	else
	{
		piece = open->data + open->used;
		open->used += need;
	}
	unpoison_piece(piece, size);
	return piece;
}

void *
mcx_alloc0(MemContext *mcx, size_t size)
{
	return memset(mcx_alloc(mcx, size), 0, size);
}

void *
mcx_grow(MemContext *mcx, void *old, size_t old_size, size_t new_size)
{
	void *piece = mcx_alloc(mcx, new_size);

	Assert(new_size >= old_size && (old != NULL || old_size == 0));
	if (old_size > 0)
		memcpy(piece, old, old_size);
	return piece;
}

void *
mcx_memdup(MemContext *mcx, const void *data, size_t len)
{
	void *copy = mcx_alloc(mcx, len);

	if (len > 0)
		memcpy(copy, data, len);
	return copy;
}

char *
mcx_strdup(MemContext *mcx, const char *s)
{
	return mcx_strndup(mcx, s, strlen(s));
}

char *
mcx_strndup(MemContext *mcx, const void *data, size_t len)
{
	char *copy = mcx_alloc(mcx, len + 1);

	if (len > 0)
		memcpy(copy, data, len);
	copy[len] = '\0';
	return copy;
}

/* The result's data is never NULL. */
Bytes
mcx_bytes_dup(MemContext *mcx, Bytes b)
{
	if (b.len == 0)
		return BYTES_LITERAL("");
	return bytes_make(mcx_memdup(mcx, b.data, b.len), b.len);
}

char *
mcx_printf(MemContext *mcx, const char *fmt, ...)
{
	va_list args;
	char *text;

	va_start(args, fmt);
	text = mcx_vprintf(mcx, fmt, args);
	va_end(args);
	return text;
}

char *
mcx_vprintf(MemContext *mcx, const char *fmt, va_list args)
{
	va_list copy;
	int len;
	char *text;

	va_copy(copy, args);
	len = vsnprintf(NULL, 0, fmt, copy);
	va_end(copy);
	if (len < 0)
		return mcx_strdup(mcx, fmt);
	text = mcx_alloc(mcx, (size_t) len + 1);
	vsnprintf(text, (size_t) len + 1, fmt, args);
	return text;
}

/* The entry itself is allocated in the context. */
void
mcx_on_reset(MemContext *mcx, void (*fn)(void *arg), void *arg)
{
	Cleanup *cleanup = mcx_alloc(mcx, sizeof(*cleanup));

	Assert(fn != NULL);
	cleanup->fn = fn;
	cleanup->arg = arg;
	SLIST_INSERT_HEAD(&mcx->cleanups, cleanup, link);
}

size_t
mcx_total_bytes(const MemContext *mcx)
{
	size_t total = sizeof(*mcx);
	const Block *block;
	const MemContext *child;

	SLIST_FOREACH (block, &mcx->blocks, link)
		total += sizeof(*block) + block->size;
	LIST_FOREACH (child, &mcx->children, link)
		total += mcx_total_bytes(child);
	return total;
}

void *
xmalloc(size_t size)
{
	void *p;

	mmgr_charge(size);
	p = malloc(size == 0 ? 1 : size);
	if (unlikely(p == NULL))
		elog_fatal_errno(ENOMEM, "out of memory: cannot allocate %zu bytes",
						 size);
	return p;
}

void *
xcalloc(size_t n, size_t size)
{
	void *p;

	/* calloc() fails if the product overflows */
	mmgr_charge(n * size);
	p = calloc(n == 0 ? 1 : n, size == 0 ? 1 : size);
	if (unlikely(p == NULL))
		elog_fatal_errno(ENOMEM,
						 "out of memory: cannot allocate %zu times %zu bytes",
						 n, size);
	return p;
}

void *
xrealloc(void *old, size_t size)
{
	void *p;

	mmgr_charge(size);
	p = realloc(old, size == 0 ? 1 : size);
	if (unlikely(p == NULL))
		elog_fatal_errno(ENOMEM, "out of memory: cannot allocate %zu bytes",
						 size);
	return p;
}

void
mmgr_set_limit(const MemLimitOps *ops, size_t credit)
{
	limit = ops;
	credit_bytes = credit;
}

/* The next allocation will call MemLimitOps.claim. */
void
mmgr_reset_credit(void)
{
	credit_bytes = 0;
}

/* free() gives no credit back: MemLimitOps.claim measures what is in use. */
void
mmgr_charge(size_t bytes)
{
	if (limit == NULL)
		return;
	if (unlikely(bytes > credit_bytes))
		credit_bytes = limit->claim(bytes, true);
	Assert(credit_bytes >= bytes);
	credit_bytes -= bytes;
}

bool
mmgr_try_reserve(size_t bytes)
{
	if (limit == NULL || likely(bytes <= credit_bytes))
		return true;
	credit_bytes = limit->claim(bytes, false);
	if (credit_bytes == 0)
		refused_bytes = bytes;
	return credit_bytes > 0;
}

size_t
mmgr_refused_bytes(void)
{
	return refused_bytes;
}

bool
mmgr_is_short(void)
{
	return limit != NULL && limit->is_short();
}

void
mmgr_trim(void)
{
	if (limit != NULL)
		limit->trim();
}

void
secret_wipe(void *p, size_t len)
{
	/* a block of 0 bytes may be NULL, and explicit_bzero() forbids that */
	if (len > 0)
		explicit_bzero(p, len);
}

char *
secret_take_argument(char *arg, char from)
{
	size_t len = strlen(arg);
	char *copy = xmalloc(len + 1);
	char *secret = strchr(arg, from);

	memcpy(copy, arg, len + 1);
	if (secret != NULL)
		secret_wipe(secret + 1, strlen(secret + 1));
	return copy;
}

void
secret_free(char *secret)
{
	if (secret != NULL)
		secret_wipe(secret, strlen(secret));
	free(secret);
}

/* The size is a multiple of PIECE_ALIGN. */
static void *
alloc_in_new_block(MemContext *mcx, size_t size)
{
	Block *open = SLIST_FIRST(&mcx->blocks);
	bool is_large = size > mcx->next_block_bytes / 4;
	Block *block = block_create(is_large ? size : mcx->next_block_bytes);

	if (is_large && open != NULL)
		SLIST_INSERT_AFTER(open, block, link);
	else
		SLIST_INSERT_HEAD(&mcx->blocks, block, link);
	if (!is_large)
		mcx->next_block_bytes = size_min(2 * block->size, BLOCK_MAX_BYTES);
	block->used = size;
	return block->data;
}

/* The data of the block is not initialised. */
static Block *
block_create(size_t size)
{
	Block *block = xmalloc(sizeof(*block) + size);

	block->size = size;
	block->used = 0;
	poison_piece(block->data, size);
	return block;
}

/* A cleanup may register another one, which runs too. */
static void
run_cleanups(MemContext *mcx)
{
	Cleanup *cleanup;

	while ((cleanup = SLIST_FIRST(&mcx->cleanups)) != NULL)
	{
		SLIST_REMOVE_HEAD(&mcx->cleanups, link);
		cleanup->fn(cleanup->arg);
	}
}
