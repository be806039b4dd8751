/*
 * pgmessage.h
 *    The layout of PostgreSQL's messages, version 3.
 *
 * A message is a type, a length that counts itself, and fields: big-endian
 * integers, texts that end with a zero byte, and runs of bytes.
 */
#ifndef CONSOLE_PGWIRE_PGMESSAGE_H
#define CONSOLE_PGWIRE_PGMESSAGE_H

#include "console/console.h"
#include "lib/buf.h"

/* type and length */
#define PGMESSAGE_HEAD_BYTES 5

/* ---- what a message is made of ---- */

/*
 * Returns where the message begins, for pgmessage_end(), which writes the
 * length.
 */
extern size_t pgmessage_begin(Buf *out, char type);
extern void pgmessage_end(Buf *out, size_t begin);
extern void pgmessage_put_text(Buf *out, const char *text);

/* the text borrows from the input */
extern bool pgmessage_get_text(Cursor *cur, const char **text);
/* Is it UTF-8 without a zero byte?  False with the error set. */
extern bool pgmessage_check_text(Bytes text, ConsoleError *error);
/* Set the error for a message that is not as it should be.  Always false. */
extern bool pgmessage_malformed(ConsoleError *error);

/* ---- messages to the client ---- */

/* One without fields. */
extern void pgmessage_plain(Buf *out, char type);
/* Authentication; 0: accepted, 3: wants a password in clear. */
extern void pgmessage_authentication(Buf *out, uint32_t code);
extern void pgmessage_parameter_status(Buf *out, const char *name,
									   const char *value);
/*
 * severity: "ERROR", "FATAL" if the connection ends, or "WARNING", which is no
 * error for the client
 */
extern void pgmessage_error(Buf *out, const char *severity,
							const ConsoleError *error);
extern void pgmessage_ready(Buf *out, char transaction);
extern void pgmessage_complete(Buf *out, const char *tag);

/*
 * RowDescription; is_binary has a flag for each column, or is NULL: all are
 * text.
 */
extern void pgmessage_columns(Buf *out, const ConsoleColumn *columns,
							  uint32_t n, const bool *is_binary);
extern void pgmessage_parameters(Buf *out, const PgType *types, uint32_t n);
/* CopyOutResponse, for text */
extern void pgmessage_copy_out(Buf *out, uint32_t ncolumns);

#endif /* CONSOLE_PGWIRE_PGMESSAGE_H */
