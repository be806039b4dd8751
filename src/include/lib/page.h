/*
 * page.h
 *    The size of a page of memory: 4 kB on x86-64, and up to 64 kB on arm64.
 *
 * The kernel protects whole pages.  So each part of shared memory that a
 * backend may write, or may not read, begins at a page and has whole pages.
 */
#ifndef LIB_PAGE_H
#define LIB_PAGE_H

#include <stddef.h>
#include <unistd.h>

/* for structs that must fit into one page on every system */
#define PAGE_MIN_BYTES 4096

/* A power of two.  No system call, so a sealed backend may use it. */
static inline size_t
page_size(void)
{
	return (size_t) getpagesize();
}

/* Round up to whole pages. */
static inline size_t
page_align(size_t bytes)
{
	return align_up(bytes, page_size());
}

#endif /* LIB_PAGE_H */
