/*
 * pgtypes.h
 *    Binary forms of PostgreSQL's types, from and to their texts.
 */
#ifndef CONSOLE_PGWIRE_PGTYPES_H
#define CONSOLE_PGWIRE_PGTYPES_H

#include "console/console.h"
#include "lib/buf.h"

/* Bytes that a value always has in binary; -1: it differs. */
extern int pgtypes_size(PgType type);

/*
 * Append the other form of a value.  False if the input is not a value of the
 * type; then a part of the output may be there.  A type that is not in PgType
 * has no binary form.
 */
extern bool pgtypes_to_binary(PgType type, Bytes text, Buf *out);
extern bool pgtypes_to_text(PgType type, Bytes binary, Buf *out);

/* The text of a binary value of n bytes is never longer. */
#define PGTYPES_MAX_TEXT(n) ((n) * 2 + 64)

#endif /* CONSOLE_PGWIRE_PGTYPES_H */
