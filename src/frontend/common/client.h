/*
 * client.h
 *    The gRPC client of the tools: one connection with many calls at a time.
 *
 * Only client_open() and client_wait() block.  clav_bench serves many clients
 * from its own event loop; remote.h makes blocking calls on one.  Unusable
 * options end the program.
 */
#ifndef FRONTEND_COMMON_CLIENT_H
#define FRONTEND_COMMON_CLIENT_H

#include <openssl/ssl.h>

#include "lib/bytes.h"

typedef struct RemoteOptions
{
	const char *endpoint;  /* host:port, http://host:port or https://... */
	char *user;			   /* "name:password", or NULL; heap */
	const char *ca_file;   /* NULL: the system's */
	const char *cert_file; /* NULL: none */
	const char *key_file;
	int timeout_ms;		   /* to connect, and for a response; 0: the defaults */
	const char *verify_as; /* the certificate must suit this endpoint instead */
} RemoteOptions;

typedef enum CallKind
{
	CALL_UNARY,	 /* one request, one response */
	CALL_STREAM, /* some requests, any number of responses */
	/* the same without a half-close, at which etcd's grpc-proxy ends a watch */
	CALL_OPEN_STREAM,
	CALL_REPEAT /* the same request again after each response */
} CallKind;

/*
 * A call ends with one response that has is_last; that of a unary call also has
 * the message.  The pointers are valid during the callback only.
 */
typedef struct ClientResponse
{
	CallKind kind;
	Bytes message;
	bool is_last;
	int status;			 /* gRPC code; -1: the server broke the protocol */
	const char *error;	 /* the text of a status other than 0 */
	uint64_t latency_us; /* since the request was queued */
} ClientResponse;

/*
 * The callback may queue calls, but must not flush or close the client.  For a
 * CALL_REPEAT, it returns whether to send the request again.
 */
typedef bool (*ResponseFn)(void *arg, const ClientResponse *response);

/* the failures of a connection that tools tell apart */
typedef enum ClientFailure
{
	CLIENT_FAILURE_OTHER,
	CLIENT_FAILURE_BROKEN,			   /* the connection was closed or reset */
	CLIENT_FAILURE_SERVER_CERTIFICATE, /* the client rejects the server's */
	CLIENT_FAILURE_OWN_CERTIFICATE	   /* the server rejects the client's */
} ClientFailure;

typedef struct Client Client;

/* https://, a CA and a certificate each turn TLS on. */
extern bool client_uses_tls(const RemoteOptions *options);

/* NULL without TLS.  Clients can share the result; the caller frees it. */
extern SSL_CTX *client_make_tls(const RemoteOptions *options);

/*
 * Connect; client_error() tells the result.  Each call sends the string that is
 * in the buffer `token` at that time, unless it is empty.
 */
extern Client *client_open(const RemoteOptions *options, SSL_CTX *tls,
						   const char *token, ResponseFn on_response,
						   void *arg);
extern void client_close(Client *client);

/* Why the connection is unusable, for good; NULL while it works. */
extern const char *client_error(const Client *client);
/* The kind of that failure; CLIENT_FAILURE_OTHER if there is none. */
extern ClientFailure client_failure(const Client *client);

/* Queue a call; client_flush() sends it.  The requests are copied. */
extern void client_call(Client *client, CallKind kind, const char *path,
						const Bytes *requests, size_t nrequests);

/* The unanswered requests of CALL_UNARY and CALL_REPEAT. */
extern uint32_t client_outstanding(const Client *client);

/* Send as much as the socket takes. */
extern void client_flush(Client *client);

/* For an event loop.  client_on_ready() reads, calls back, and flushes. */
extern int client_fd(const Client *client);
extern bool client_wants_write(const Client *client);
extern void client_on_ready(Client *client);

/* Wait for the socket, then call client_on_ready().  False after a timeout. */
extern bool client_wait(Client *client, int timeout_ms);

#endif /* FRONTEND_COMMON_CLIENT_H */
