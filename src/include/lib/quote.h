/*
 * quote.h
 *    Quotes a client's text for a message or a log line.
 */
#ifndef LIB_QUOTE_H
#define LIB_QUOTE_H

#include "lib/bytes.h"
#include "utils/mmgr.h"

/*
 * The first 1024 bytes of text in double quotes, with escapes as Go's %q has
 * them.  The result is in mcx.
 */
extern const char *quote_text(MemContext *mcx, Bytes text);

#endif /* LIB_QUOTE_H */
