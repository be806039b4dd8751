/*
 * protocol.c
 *    Detects the protocol of a connection and calls its implementation.
 */
#include "server.h"

/* this layer and below */
#include "console/pgsession.h"
#include "preauth.h"
#include "protocol.h"
#include "protocol/grpc/grpc.h"
#include "protocol/http/http.h"
#include "protocol/http/route.h"
#include "web/web.h"

static const char h2_preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/* one of them is set */
struct Session
{
	GrpcSession *grpc;
	HttpSession *http;
	PgSession *pg;
};

/* the function with this name of the session's protocol */
#define CALL(session, function, ...) \
	((session)->grpc != NULL ? \
		 grpc_session_##function((session)->grpc, ##__VA_ARGS__) : \
	 (session)->http != NULL ? \
		 http_session_##function((session)->http, ##__VA_ARGS__) : \
		 pgsession_##function((session)->pg, ##__VA_ARGS__))

SessionProtocol
session_sniff(Bytes first, const char *alpn, ListenerUse use)
{
	size_t n = size_min(first.len, sizeof(h2_preface) - 1);

	if (first.len == 0)
		return PROTOCOL_UNDECIDED;
	if (use == LISTENER_FOR_CONSOLE)
		return PROTOCOL_POSTGRES;
	if (strcmp(alpn, "postgresql") == 0)
		return PROTOCOL_UNKNOWN;
	if (memcmp(first.data, h2_preface, n) == 0)
	{
		if (strcmp(alpn, "http/1.1") == 0 || use == LISTENER_FOR_METRICS ||
			use == LISTENER_FOR_WEB)
			return PROTOCOL_UNKNOWN;
		return n == sizeof(h2_preface) - 1 ? PROTOCOL_HTTP2 :
											 PROTOCOL_UNDECIDED;
	}
	if (strcmp(alpn, "h2") == 0 || use == LISTENER_FOR_GRPC ||
		!http_starts_here(first))
		return PROTOCOL_UNKNOWN;
	return PROTOCOL_HTTP1;
}

/*
 * Create the session for HTTP/2 or HTTP/1.  The use of the listener decides
 * whether HTTP/2 serves gRPC, the gateway or both.
 */
Session *
session_create(MemContext *mcx, SessionProtocol protocol, const HttpConn *conn,
			   ListenerUse use)
{
	Session *session = mcx_alloc0(mcx, sizeof(*session));
	GrpcOptions options = {
		.common_name = conn->common_name,
		.on_headers = conn->on_headers,
		.http = use == LISTENER_FOR_GRPC ? NULL : &gateway_handler,
		.is_without_calls = use == LISTENER_FOR_HTTP,
		.is_unauthenticated = preauth_is_limited() ? preauth_is_limited : NULL,
		.is_tls = conn->is_tls,
		.has_certificate = conn->has_certificate,
		.is_loopback = conn->is_loopback,
	};

	Assert(protocol == PROTOCOL_HTTP2 || protocol == PROTOCOL_HTTP1);
	if (protocol == PROTOCOL_HTTP2)
		session->grpc = grpc_session_create(mcx, &options);
	else
		session->http = http_session_create(
			mcx, conn,
			use == LISTENER_FOR_WEB ? &web_handler : &gateway_handler);
	return session;
}

Session *
session_create_console(MemContext *mcx, const PgConn *conn)
{
	Session *session = mcx_alloc0(mcx, sizeof(*session));

	session->pg = pgsession_create(mcx, conn);
	return session;
}

void
session_destroy(Session *session)
{
	CALL(session, destroy);
}

bool
session_receive(Session *session, Bytes data)
{
	return CALL(session, receive, data);
}

bool
session_wants_input(const Session *session)
{
	return session->grpc != NULL ||
		   (session->http != NULL ? http_session_wants_input(session->http) :
									pgsession_wants_input(session->pg));
}

Bytes
session_pull(Session *session)
{
	return CALL(session, pull);
}

bool
session_is_over(const Session *session)
{
	return CALL(session, is_over);
}

void
session_shutdown(Session *session)
{
	CALL(session, shutdown);
}

/* Shut down without the grace period that only HTTP/2 has. */
void
session_shutdown_now(Session *session)
{
	session_shutdown(session);
	if (session->grpc != NULL)
		grpc_session_refuse_requests(session->grpc);
}

void
session_cancel(Session *session)
{
	if (session->pg != NULL)
		pgsession_cancel(session->pg);
}

int64_t
session_next_timer_ms(const Session *session)
{
	return CALL(session, next_timer_ms);
}

void
session_on_timer(Session *session, int64_t now_ms)
{
	CALL(session, on_timer, now_ms);
}

bool
session_has_succeeded(const Session *session)
{
	return CALL(session, has_succeeded);
}

uint32_t
session_streams(const Session *session)
{
	return CALL(session, streams);
}
