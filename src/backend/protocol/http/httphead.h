/*
 * httphead.h
 *    The head of an HTTP/1.x request: from bytes to fields, or a refusal.
 */
#ifndef PROTOCOL_HTTP_HTTPHEAD_H
#define PROTOCOL_HTTP_HTTPHEAD_H

#include <stdbool.h>

#include "lib/bytes.h"
#include "protocol/httptransport.h"
#include "utils/mmgr.h"

typedef struct HttpHead1
{
	HttpHead head;
	bool is_http10;
	bool is_chunked;
	bool wants_close; /* Connection: close, or HTTP/1.0 */
	bool expects_continue;
	bool wants_upgrade;	  /* Connection: upgrade */
	bool names_websocket; /* Upgrade: websocket */
	/* by websocket_check_head() */
	Bytes websocket_key;
	bool has_bearer; /* a token came as its subprotocol */
} HttpHead1;

/*
 * Return the length of the head at the beginning of data, with its empty line;
 * 0 if it is not complete.  *from is where the search goes on; the caller sets
 * it to 0 first.
 */
extern size_t httphead_length(Bytes data, size_t *from);

/*
 * Parse one head.  Returns 0, or the HTTP status to refuse it with; then *why
 * is the reason, a literal.  Everything in head is copied into mcx.
 */
extern int httphead_parse(Bytes data, MemContext *mcx, HttpHead1 *head,
						  const char **why);

/* does name consist of the characters that RFC 9110 5.6.2 allows in names? */
extern bool httphead_is_token(Bytes name);
/* text without the blanks around it */
extern Bytes httphead_trim(Bytes text);

#endif /* PROTOCOL_HTTP_HTTPHEAD_H */
