/*
 * jsontext.h
 *    Strings in JSON.
 */
#ifndef LIB_JSONTEXT_H
#define LIB_JSONTEXT_H

#include "lib/buf.h"
#include "lib/bytes.h"

/* Writes text in quotes; malformed UTF-8 becomes U+FFFD. */
extern void jsontext_put_string(Buf *out, Bytes text);

#endif /* LIB_JSONTEXT_H */
