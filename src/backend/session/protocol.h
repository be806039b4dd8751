/*
 * protocol.h
 *    Detects the protocol of a connection and calls its implementation.
 *
 *  "PRI * HTTP/2.0..."     gRPC, and JSON over HTTP/2 (protocol/grpc/)
 *  a method of HTTP/1.1    JSON and the plain pages (protocol/http/); by its
 *                          listener the web console (web/)
 *  by its listener         PostgreSQL's protocol (console/)
 *
 * protocol/grpc/grpc.h, protocol/http/http.h and console/pgsession.h say what
 * the functions with the same names do.
 */
#ifndef SESSION_PROTOCOL_H
#define SESSION_PROTOCOL_H

#include <stdbool.h>
#include <stdint.h>

#include "console/pgsession.h"
#include "lib/bytes.h"
#include "net/listen.h"
#include "protocol/httptransport.h"
#include "utils/mmgr.h"

typedef struct Session Session;

typedef enum SessionProtocol
{
	PROTOCOL_UNDECIDED, /* more bytes are needed */
	PROTOCOL_HTTP2,
	PROTOCOL_HTTP1,
	PROTOCOL_POSTGRES,
	PROTOCOL_UNKNOWN
} SessionProtocol;

/*
 * Detect the protocol from the first bytes.  alpn is the protocol that client
 * and server have agreed on in TLS, or empty.  PROTOCOL_UNKNOWN if the bytes do
 * not fit alpn or the port.
 */
extern SessionProtocol session_sniff(Bytes first, const char *alpn,
									 ListenerUse use);

extern Session *session_create(MemContext *mcx, SessionProtocol protocol,
							   const HttpConn *conn, ListenerUse use);
/* for PROTOCOL_POSTGRES */
extern Session *session_create_console(MemContext *mcx, const PgConn *conn);
extern void session_destroy(Session *session);
extern bool session_receive(Session *session, Bytes data);
extern bool session_wants_input(const Session *session);
extern Bytes session_pull(Session *session);
extern bool session_is_over(const Session *session);
extern void session_shutdown(Session *session);
/* The same, but no further request begins, even if it is already on its way. */
extern void session_shutdown_now(Session *session);
/*
 * The running statement shall end.  Does nothing for other protocols than the
 * console's.
 */
extern void session_cancel(Session *session);
extern int64_t session_next_timer_ms(const Session *session);
extern void session_on_timer(Session *session, int64_t now_ms);
extern bool session_has_succeeded(const Session *session);
extern uint32_t session_streams(const Session *session);

#endif /* SESSION_PROTOCOL_H */
