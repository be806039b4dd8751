/*
 * bytes.h
 *    A run of bytes that somebody else owns.
 *
 * Keys, values, names and messages may hold any byte, zero included, so they
 * are never C strings inside the server.  A Bytes borrows: it is valid as
 * long as the memory that it points into.
 */
#ifndef LIB_BYTES_H
#define LIB_BYTES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <strings.h>

typedef struct Bytes
{
	const uint8_t *data; /* may be NULL when len is 0 */
	size_t len;
} Bytes;

#define BYTES_EMPTY ((Bytes) {NULL, 0})

/* a Bytes over a string literal or char array, without its final zero */
#define BYTES_LITERAL(s) ((Bytes) {(const uint8_t *) (s), sizeof(s) - 1})

static inline Bytes
bytes_make(const void *data, size_t len)
{
	return (Bytes) {(const uint8_t *) data, len};
}

static inline Bytes
bytes_from_cstr(const char *s)
{
	return bytes_make(s, s == NULL ? 0 : strlen(s));
}

static inline bool
bytes_has_prefix(Bytes text, const char *prefix)
{
	size_t n = strlen(prefix);

	return text.len >= n && memcmp(text.data, prefix, n) == 0;
}

/* Below, at or above 0; a prefix comes first.  This is etcd's order of keys. */
static inline int
bytes_compare(Bytes a, Bytes b)
{
	size_t n = a.len < b.len ? a.len : b.len;
	int c = n == 0 ? 0 : memcmp(a.data, b.data, n);

	if (c != 0)
		return c;
	return a.len < b.len ? -1 : a.len > b.len;
}

/* For qsort() and bsearch() over items that begin with a Bytes. */
static inline int
bytes_compare_pointed(const void *a, const void *b)
{
	return bytes_compare(*(const Bytes *) a, *(const Bytes *) b);
}

/* If b is a literal, the compiler needs no call of memcmp(). */
static inline bool
bytes_equal(Bytes a, Bytes b)
{
	return a.len == b.len && (b.len == 0 || memcmp(a.data, b.data, b.len) == 0);
}

static inline bool
bytes_begin_with(Bytes text, Bytes prefix)
{
	return text.len >= prefix.len &&
		   bytes_equal(bytes_make(text.data, prefix.len), prefix);
}

/* Every text ends with the empty suffix. */
static inline bool
bytes_end_with(Bytes text, Bytes suffix)
{
	return suffix.len == 0 ||
		   (text.len >= suffix.len && memcmp(text.data + text.len - suffix.len,
											 suffix.data, suffix.len) == 0);
}

/* The first occurrence of c, or NULL.  Unlike memchr(), accepts NULL data. */
static inline const uint8_t *
bytes_find(Bytes text, char c)
{
	return text.len == 0 ? NULL : memchr(text.data, c, text.len);
}

/* How many bytes from the start are the same in both? */
static inline size_t
bytes_common_length(Bytes a, Bytes b)
{
	size_t len = 0;

	while (len < a.len && len < b.len && a.data[len] == b.data[len])
		len++;
	return len;
}

static inline bool
bytes_equal_cstr(Bytes a, const char *s)
{
	return bytes_equal(a, bytes_from_cstr(s));
}

/* The same, without regard to the case of letters. */
static inline bool
bytes_equal_nocase(Bytes a, const char *s)
{
	return a.len == strlen(s) &&
		   (a.len == 0 || strncasecmp((const char *) a.data, s, a.len) == 0);
}

/* The text without the LF, CR LF or CR at its end, if there is one. */
static inline Bytes
bytes_strip_line_end(Bytes text)
{
	if (text.len > 0 && text.data[text.len - 1] == '\n')
		text.len--;
	if (text.len > 0 && text.data[text.len - 1] == '\r')
		text.len--;
	return text;
}

/* The value of a hexadecimal digit; -1: it is none. */
static inline int
hex_digit(uint8_t c)
{
	if (c >= '0' && c <= '9')
		return c - '0';
	c |= 0x20;
	return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

/* FNV-1a.  It does not resist a client that looks for collisions. */
static inline uint64_t
bytes_hash(Bytes b)
{
	uint64_t hash = UINT64_C(0xcbf29ce484222325);

	for (size_t i = 0; i < b.len; i++)
		hash = (hash ^ b.data[i]) * UINT64_C(0x100000001b3);
	return hash;
}

/* Remove the first line from *text, and return it without its line feed. */
static inline Bytes
bytes_take_line(Bytes *text)
{
	const uint8_t *end = bytes_find(*text, '\n');
	const Bytes line = end != NULL ?
						   bytes_make(text->data, (size_t) (end - text->data)) :
						   *text;

	*text = end != NULL ? bytes_make(end + 1, text->len - line.len - 1) :
						  BYTES_EMPTY;
	return line;
}

#endif /* LIB_BYTES_H */
