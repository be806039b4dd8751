/*
 * mmgr.h
 *    Memory contexts: memory that belongs to a lifetime.
 *
 * A context is created for a process, a connection, a request or a log entry.
 * Pieces are never freed one by one.  Resetting or destroying a context frees
 * all its memory and destroys its children.  Before that, its cleanup callbacks
 * run, the last registered first; they release descriptors and handles.
 *
 * Running out of memory ends the process (FATAL), so no result is NULL.  For
 * that reason, check a size that a client sent against a limit before you
 * allocate by it.
 *
 * A context belongs to one thread at a time; there are no locks.
 */
#ifndef UTILS_MMGR_H
#define UTILS_MMGR_H

#include <stdarg.h>
#include <stddef.h>

#include "lib/bytes.h"

typedef struct MemContext MemContext;

/* parent may be NULL; name must be a literal and appears in statistics */
extern MemContext *mcx_create(MemContext *parent, const char *name);
extern void mcx_reset(MemContext *mcx);
extern void mcx_destroy(MemContext *mcx);

/* 16-byte aligned, contents undefined; size 0 gives a valid pointer */
extern void *mcx_alloc(MemContext *mcx, size_t size);
extern void *mcx_alloc0(MemContext *mcx, size_t size);

/*
 * Grow an array, like realloc(), from old_size to new_size bytes.  The old
 * piece stays allocated until the context is reset, so double the size each
 * time.
 */
extern void *mcx_grow(MemContext *mcx, void *old, size_t old_size,
					  size_t new_size);
extern void *mcx_memdup(MemContext *mcx, const void *data, size_t len);
extern char *mcx_strdup(MemContext *mcx, const char *s);
extern char *mcx_strndup(MemContext *mcx, const void *data, size_t len);
extern Bytes mcx_bytes_dup(MemContext *mcx, Bytes b);
extern char *mcx_printf(MemContext *mcx, const char *fmt, ...)
	__attribute__((format(printf, 2, 3)));
extern char *mcx_vprintf(MemContext *mcx, const char *fmt, va_list args)
	__attribute__((format(printf, 2, 0)));

/* call fn(arg) when the context is next reset or destroyed */
extern void mcx_on_reset(MemContext *mcx, void (*fn)(void *arg), void *arg);

/* bytes taken from the system by this context and its children */
extern size_t mcx_total_bytes(const MemContext *mcx);

/*
 * Heap memory for data that belongs to no context, such as tables that grow
 * with the process.  Ends the process instead of returning NULL; free with
 * free().
 */
extern void *xmalloc(size_t size);
extern void *xcalloc(size_t n, size_t size);
extern void *xrealloc(void *p, size_t size);

/* ---- a limit on the memory of a process with a single thread ---- */

typedef struct MemLimitOps
{
	/*
	 * The process is about to allocate `bytes`, which exceed its credit.
	 * Returns the new credit, at least `bytes`, or 0 if that is refused.  With
	 * must_succeed it waits, or ends the process, instead of refusing.
	 */
	size_t (*claim)(size_t bytes, bool must_succeed);
	/* should the process avoid holding more than it must? */
	bool (*is_short)(void);
	/* give back the memory that the process holds but does not use */
	void (*trim)(void);
} MemLimitOps;

/* ops is not copied; credit: the bytes to allocate until its first call */
extern void mmgr_set_limit(const MemLimitOps *ops, size_t credit);
extern void mmgr_reset_credit(void);

/* Count memory that does not come from xmalloc() and its kin.  May wait. */
extern void mmgr_charge(size_t bytes);

/*
 * May the process allocate this much now?  Call it before an allocation whose
 * size depends on the stored data.  Always true in a process without a limit,
 * so it cannot change the effect of a log entry.
 */
extern bool mmgr_try_reserve(size_t bytes);
/* the size that mmgr_try_reserve() has refused most recently */
extern size_t mmgr_refused_bytes(void);
extern bool mmgr_is_short(void);
extern void mmgr_trim(void);

/* overwrite a secret so that the compiler cannot leave it out */
extern void secret_wipe(void *p, size_t len);

/*
 * For a tool: copy an argument of the command line.  In the argument itself,
 * the text behind the first `from` is overwritten, because every user of the
 * machine can read it.
 */
extern char *secret_take_argument(char *arg, char from);
/* a string from the heap, or NULL: overwritten, then freed */
extern void secret_free(char *secret);

#endif /* UTILS_MMGR_H */
