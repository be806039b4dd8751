/*
 * websocket.h
 *    A connection that has become a WebSocket (RFC 6455): handshake, messages
 *    both ways, and its end.
 *
 * http.c reads the frames of such a connection with these functions, as it
 * reads the body of a request with those of httpbody.h.
 */
#ifndef PROTOCOL_HTTP_WEBSOCKET_H
#define PROTOCOL_HTTP_WEBSOCKET_H

#include <stdbool.h>
#include <stdint.h>

#include "httphead.h"
#include "lib/buf.h"
#include "net/outqueue.h"
#include "utils/mmgr.h"

/* RFC 6455 7.4.1 */
#define WEBSOCKET_NORMAL 1000
#define WEBSOCKET_GOING_AWAY 1001
#define WEBSOCKET_INTERNAL_ERROR 1011

typedef struct WebSocket WebSocket;

typedef enum WebSocketState
{
	WEBSOCKET_OPEN,
	WEBSOCKET_ENDED,   /* the client has sent Close, the server has not */
	WEBSOCKET_CLOSING, /* the server has sent Close, the client has not */
	WEBSOCKET_OVER,	   /* both have, or the client took too long */
	WEBSOCKET_FAILED   /* the client has broken a rule */
} WebSocketState;

/*
 * If the request asks for a WebSocket, set is_websocket, and turn the
 * subprotocol "Bearer, TOKEN" into the field "authorization".  Returns 0, or
 * the HTTP status to refuse the request with; then *why is the reason, a
 * literal.
 */
extern int websocket_check_head(HttpHead1 *head, const char **why);

/*
 * Answer a request that has is_websocket with 101.  The WebSocket writes its
 * output to out, which must live longer; head is not needed afterwards.
 */
extern WebSocket *websocket_create(MemContext *mcx, const HttpHead1 *head,
								   OutQueue *out);
extern void websocket_destroy(WebSocket *ws);

extern WebSocketState websocket_state(const WebSocket *ws);

/*
 * Read on.  Returns false if that needs more input, or if output must be sent
 * first.  After true, the state may have changed, and piece is the next part
 * of the client's messages; it may be empty, and is valid until the next call.
 */
extern bool websocket_next(WebSocket *ws, Cursor *input, Bytes *piece);

/* one text message; a line end at its end is not part of it */
extern void websocket_send(WebSocket *ws, Bytes text);
/* send a Close with this code, or answer the one of the client */
extern void websocket_close(WebSocket *ws, unsigned code);

/* Report that bytes of the client have arrived. */
extern void websocket_heard(WebSocket *ws);
/* Report that the client has received all that was written to out. */
extern void websocket_flushed(WebSocket *ws);

/*
 * The next time limit (CLOCK_MONOTONIC ms), -1: none.  is_held means that
 * output waits for the client, or input for the handler.  Then the server may
 * not be reading, so the client is not late; client_send_timeout limits how
 * long output may wait.
 */
extern int64_t websocket_next_timer_ms(const WebSocket *ws, bool is_held);
extern void websocket_on_timer(WebSocket *ws, bool is_held, int64_t now_ms);

#endif /* PROTOCOL_HTTP_WEBSOCKET_H */
