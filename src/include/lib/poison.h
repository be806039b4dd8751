/*
 * poison.h
 *    Tells AddressSanitizer which bytes of an allocator's own memory are free.
 *
 * In other builds the macros do nothing.
 */
#ifndef LIB_POISON_H
#define LIB_POISON_H

#if defined(__SANITIZE_ADDRESS__)
#include <sanitizer/asan_interface.h>
#define poison_piece(p, n) ASAN_POISON_MEMORY_REGION(p, n)
#define unpoison_piece(p, n) ASAN_UNPOISON_MEMORY_REGION(p, n)
#else
#define poison_piece(p, n) ((void) 0)
#define unpoison_piece(p, n) ((void) 0)
#endif

#endif /* LIB_POISON_H */
