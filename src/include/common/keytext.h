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
 */
#ifndef COMMON_KEYTEXT_H
#define COMMON_KEYTEXT_H

#include <stdbool.h>

#include <sqlite3.h>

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

/* Append the bytes as a constant of SQL: 'it''s', '\x00ff'. */
extern void keytext_put_constant(Buf *out, Bytes bytes);

/*
 * Append a range as GRANT has it: KEY 'k', PREFIX 'p', RANGE 'a' TO 'b', FROM
 * KEY 'a', ALL KEYS.
 */
extern void keytext_put_range(Buf *out, const KeyRange *range);

/* Add the collation to a connection.  Returns an error code of SQLite. */
extern int keytext_register(sqlite3 *db);

#endif /* COMMON_KEYTEXT_H */
