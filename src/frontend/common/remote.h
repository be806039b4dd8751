/*
 * remote.h
 *    Blocking gRPC calls for tools, one at a time.
 *
 * A Remote connects and logs in when a call needs it, also after a failure.
 * Unusable options end the program.  All other failures are returned, and
 * remote_code() and remote_error() describe the last one.
 */
#ifndef FRONTEND_COMMON_REMOTE_H
#define FRONTEND_COMMON_REMOTE_H

#include "client.h"
#include "lib/buf.h"
#include "utils/errcodes.h"

/* how long a server may be silent when it owes a response */
#define REMOTE_TIMEOUT_MS 60000

/* the status codes of gRPC that tools tell apart */
#define REMOTE_CANCELLED 1
#define REMOTE_UNKNOWN 2
#define REMOTE_DEADLINE_EXCEEDED 4
#define REMOTE_NOT_FOUND 5
#define REMOTE_RESOURCE_EXHAUSTED 8
#define REMOTE_FAILED_PRECONDITION 9
#define REMOTE_OUT_OF_RANGE 11
#define REMOTE_UNIMPLEMENTED 12
#define REMOTE_UNAVAILABLE 14 /* also each failure of the connection */
#define REMOTE_UNAUTHENTICATED 16

typedef enum RemoteEvent
{
	REMOTE_MESSAGE,
	REMOTE_END,	   /* the call has ended without an error */
	REMOTE_SILENT, /* nothing arrived in time; the call goes on */
	REMOTE_FAILED
} RemoteEvent;

typedef struct Remote Remote;

/* RemoteOptions.user from a file with the line NAME:PASSWORD. */
extern char *remote_read_login(const char *path);

/* The options must live as long as the Remote. */
extern Remote *remote_create(const RemoteOptions *options);
extern void remote_destroy(Remote *remote);

/* Will the next call use the same connection as the last one? */
extern bool remote_is_connected(const Remote *remote);
/* Give up the connection and its call.  The last error is kept. */
extern void remote_disconnect(Remote *remote);
/* For how long the server may be silent when it owes a response. */
extern int remote_timeout_ms(const Remote *remote);

/* A call with one response, which is valid until the next call. */
extern bool remote_call(Remote *remote, const char *path, Bytes request,
						Bytes *response);

/*
 * A call with many responses.  Each is valid until the next remote_next().
 * With CALL_UNARY, each request is a call of its own: they run in parallel, are
 * answered in any order, and fail together with the first one that fails.
 */
extern bool remote_begin(Remote *remote, CallKind kind, const char *path,
						 const Bytes *requests, size_t nrequests);
extern RemoteEvent remote_next(Remote *remote, int timeout_ms, Bytes *response);

/* Log in, if needed.  The token is valid until the next call; NULL: failure. */
extern const char *remote_token(Remote *remote);

/* Close the connection and keep this reason.  Returns false. */
extern bool remote_fail(Remote *remote, const char *fmt, ...)
	__attribute__((format(printf, 2, 3)));
extern int remote_code(const Remote *remote);
/* The server's error; ERR_UNKNOWN if it sent none, or none of errlist.h. */
extern ErrCode remote_errcode(const Remote *remote);
/* CLIENT_FAILURE_OTHER unless the connection has failed. */
extern ClientFailure remote_failure(const Remote *remote);
/* A text for the user.  Decisions use the three functions above. */
extern const char *remote_error(const Remote *remote);

#endif /* FRONTEND_COMMON_REMOTE_H */
