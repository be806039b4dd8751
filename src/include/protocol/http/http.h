/*
 * http.h
 *    The HTTP/1.1 protocol: one connection, one request after the other.
 *
 * A session takes and gives bytes; the backend's loop moves them from and to
 * the socket, as for protocol/grpc/grpc.h.
 */
#ifndef PROTOCOL_HTTP_HTTP_H
#define PROTOCOL_HTTP_HTTP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "protocol/httptransport.h"
#include "utils/mmgr.h"

typedef struct HttpSession HttpSession;

/* could these first bytes of a connection begin an HTTP/1.1 request? */
extern bool http_starts_here(Bytes data);

/*
 * mcx is for the requests: a cancelled one may live longer than the session.
 * conn and its texts are copied.
 */
extern HttpSession *http_session_create(MemContext *mcx, const HttpConn *conn,
										const HttpHandlerOps *handler);
extern void http_session_destroy(HttpSession *session);

/* feed received bytes; false: the session wants no more, flush and close */
extern bool http_session_receive(HttpSession *session, Bytes data);
/* do not read from the socket while this is false */
extern bool http_session_wants_input(const HttpSession *session);

/* the next bytes to send (empty: nothing now); good until the next pull */
extern Bytes http_session_pull(HttpSession *session);

/* nothing more is to be received or sent: close the connection */
extern bool http_session_is_over(const HttpSession *session);

/* answer the request that runs, and accept no further one */
extern void http_session_shutdown(HttpSession *session);

/*
 * the next time limit (CLOCK_MONOTONIC ms, -1: none), and the call for that
 * time
 */
extern int64_t http_session_next_timer_ms(const HttpSession *session);
extern void http_session_on_timer(HttpSession *session, int64_t now_ms);

/* has a request of this connection been answered without error? */
extern bool http_session_has_succeeded(const HttpSession *session);

/* requests that run: 0 or 1 */
extern uint32_t http_session_streams(const HttpSession *session);

#endif /* PROTOCOL_HTTP_HTTP_H */
