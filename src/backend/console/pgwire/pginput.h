/*
 * pginput.h
 *    Bytes that a client has sent and that are not read yet.
 *
 * They may hold a password, so each byte is overwritten when it is taken, and
 * no copy stays behind when the buffer grows.
 */
#ifndef CONSOLE_PGWIRE_PGINPUT_H
#define CONSOLE_PGWIRE_PGINPUT_H

#include "lib/bytes.h"

/* all zero: empty */
typedef struct PgInput
{
	uint8_t *data;
	size_t begin;
	size_t end;
	size_t cap;
	size_t to_skip; /* of bytes that have not come yet */
} PgInput;

extern void pginput_add(PgInput *input, Bytes data);
/* Good until the next call of any function here. */
extern Bytes pginput_bytes(const PgInput *input);
/*
 * Take n bytes.  Those of them that have not come yet are dropped when they
 * come.
 */
extern void pginput_take(PgInput *input, size_t n);
extern void pginput_free(PgInput *input);

#endif /* CONSOLE_PGWIRE_PGINPUT_H */
