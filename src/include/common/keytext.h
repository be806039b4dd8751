/*
 * keytext.h
 *    Keys and values as text.
 *
 * etcd's keys and values are bytes, and nearly all of them are text.  So the
 * console shows them as text, and a query can say key = '/a/b'.  Bytes that are
 * not text appear in the form that PostgreSQL has for its type bytea: '\x00ff'.
 * That is the case if they are not UTF-8, have a zero byte, or begin with "\x"
 * themselves.  So no two keys look the same.
 *
 * The other way round, '\x' with pairs of hexadecimal digits always means these
 * bytes: key = '\x2f61' finds /a.  The collation "keys" compares by bytes, so
 * that this is true in all comparisons, and so that keys are sorted as in etcd.
 *
 * People get an escape string instead, E'/a\x00b', which they can paste into a
 * statement as it is (doc/internals/design/console.md).
 */
#ifndef COMMON_KEYTEXT_H
#define COMMON_KEYTEXT_H

#include <stdbool.h>

#include "common/keyrange.h"
#include "lib/buf.h"
#include "lib/bytes.h"

#define KEYTEXT_COLLATION "keys"

/* Can these bytes be shown as they are? */
extern bool keytext_is_plain(Bytes bytes);

/* Append "\x..." for the bytes. */
extern void keytext_put_hex(Buf *out, Bytes bytes);

/*
 * The bytes that a text means.  They borrow from the text, or from buf, which
 * is emptied first.
 */
extern Bytes keytext_bytes(Bytes text, Buf *buf);

/* Append the bytes as a constant of SQL: 'it''s', E'a\x00', '\x00ff'. */
extern void keytext_put_constant(Buf *out, Bytes bytes);

/*
 * Append a text of a result for people, such as E'a\x00' for \x6100.  Returns
 * false, and appends nothing, if the text is to be shown as it is.
 */
extern bool keytext_put_cell(Buf *out, const char *column, Bytes text);

/*
 * Append a range as GRANT has it: KEY 'k', PREFIX 'p', RANGE 'a' TO 'b', FROM
 * KEY 'a', ALL KEYS.
 */
extern void keytext_put_range(Buf *out, const KeyRange *range);

/* The collation, for sqlite3_create_collation(). */
extern int keytext_compare(void *unused, int a_bytes, const void *a,
						   int b_bytes, const void *b);

#endif /* COMMON_KEYTEXT_H */
