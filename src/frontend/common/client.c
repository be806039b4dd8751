/*
 * client.c
 *    The gRPC client of the tools: socket, TLS, HTTP/2 session and calls.
 *
 * The first failure of a connection is kept.  After it, the functions do
 * nothing, and no callback runs.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <netdb.h>
#include <poll.h>
#include <signal.h>
#include <sys/queue.h>
#include <sys/socket.h>
#include <unistd.h>

/* libraries */
#include <nghttp2/nghttp2.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>

/* lib and utils */
#include "lib/buf.h"
#include "lib/tcp.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this program */
#include "claviger/systemca.h"
#include "client.h"

#define WRITE_BYTES (32 * 1024)
#define READ_BYTES (64 * 1024)
#define WINDOW_BYTES (16 * 1024 * 1024)
#define CONNECT_TIMEOUT_MS 20000
/* the limit of etcd, which puts 1000 revisions into one response of a watch */
#define MESSAGE_MAX_BYTES INT32_MAX

#define NV(name, value) \
	{(uint8_t *) (name), (uint8_t *) (value), sizeof(name) - 1, strlen(value), \
	 NGHTTP2_NV_FLAG_NO_COPY_NAME}

typedef struct Call
{
	CallKind kind;
	int64_t sent_us;
	Buf request; /* the messages with their prefixes */
	size_t request_sent;
	Buf response; /* bytes that the callback has not seen */
	int status;	  /* gRPC code; -1: none seen */
	char error[256];
	SLIST_ENTRY(Call) all_link;
	SLIST_ENTRY(Call) free_link;
} Call;

struct Client
{
	int fd;
	SSL *ssl;
	nghttp2_session *session;
	char authority[300];
	const char *token;
	ResponseFn on_response;
	void *arg;
	uint32_t outstanding;
	SLIST_HEAD(, Call) all_calls;
	SLIST_HEAD(, Call) free_calls; /* ended, and kept for reuse */
	Buf output;					   /* frames from nghttp2 */
	size_t output_sent;
	char error[256];
	ClientFailure failure;
};

static bool trust_system_cas(SSL_CTX *tls);
static const char *read_host(const char *endpoint, char *host, size_t size);
static bool connect_socket(Client *client, const char *host, const char *port,
						   int timeout_ms);
static bool connect_tls(Client *client, SSL_CTX *tls, const char *host);
static void open_session(Client *client);
static Call *take_call(Client *client);
static void wipe_and_free(Buf *buf);
static void gather_frames(Client *client);
static size_t bytes_moved(Client *client, ssize_t n);
static void classify_failure(Client *client, ClientFailure otherwise);
static bool fail(Client *client, const char *what, const char *why);
static bool next_message(Cursor *cur, Bytes *message);
static ssize_t read_request(nghttp2_session *session, int32_t stream_id,
							uint8_t *data, size_t length, uint32_t *flags,
							nghttp2_data_source *source, void *user_data);
static int on_header(nghttp2_session *session, const nghttp2_frame *frame,
					 const uint8_t *name, size_t name_len, const uint8_t *value,
					 size_t value_len, uint8_t flags, void *user_data);
static int on_data(nghttp2_session *session, uint8_t flags, int32_t stream_id,
				   const uint8_t *data, size_t len, void *user_data);
static int on_close(nghttp2_session *session, int32_t stream_id,
					uint32_t error_code, void *user_data);

bool
client_uses_tls(const RemoteOptions *options)
{
	return strncmp(options->endpoint, "https://", 8) == 0 ||
		   options->ca_file != NULL || options->cert_file != NULL;
}

SSL_CTX *
client_make_tls(const RemoteOptions *options)
{
	SSL_CTX *tls;

	if (!client_uses_tls(options))
		return NULL;
	/* OpenSSL writes without MSG_NOSIGNAL. */
	signal(SIGPIPE, SIG_IGN);
	tls = SSL_CTX_new(TLS_client_method());
	if (tls == NULL ||
		SSL_CTX_set_min_proto_version(tls, TLS1_2_VERSION) != 1 ||
		SSL_CTX_set_alpn_protos(tls, (const uint8_t *) "\x02h2", 3) != 0)
		elog_fatal("OpenSSL could not be set up");
	SSL_CTX_set_verify(tls, SSL_VERIFY_PEER, NULL);
	/* as for etcdctl, the trusted CA can be an intermediate */
	X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(tls),
								X509_V_FLAG_PARTIAL_CHAIN);
	if (options->ca_file == NULL ?
			!trust_system_cas(tls) :
			SSL_CTX_load_verify_locations(tls, options->ca_file, NULL) != 1)
		elog_fatal("could not read the CA certificates: %s",
				   ERR_reason_error_string(ERR_peek_last_error()));
	if (options->cert_file != NULL &&
		(SSL_CTX_use_certificate_chain_file(tls, options->cert_file) != 1 ||
		 SSL_CTX_use_PrivateKey_file(tls, options->key_file,
									 SSL_FILETYPE_PEM) != 1))
		elog_fatal("could not read the certificate or its key: %s",
				   ERR_reason_error_string(ERR_peek_last_error()));
	return tls;
}

Client *
client_open(const RemoteOptions *options, SSL_CTX *tls, const char *token,
			ResponseFn on_response, void *arg)
{
	Client *client = xmalloc(sizeof(*client));
	char host[sizeof(client->authority)];
	char name[sizeof(host)];
	const char *authority = read_host(options->endpoint, host, sizeof(host));

	(void) read_host(options->verify_as != NULL ? options->verify_as :
												  options->endpoint,
					 name, sizeof(name));
	*client = (Client) {
		.fd = -1, .token = token, .on_response = on_response, .arg = arg};
	strcpy(client->authority, authority);
	if (connect_socket(client, host, strrchr(authority, ':') + 1,
					   options->timeout_ms > 0 ? options->timeout_ms :
												 CONNECT_TIMEOUT_MS) &&
		(tls == NULL || connect_tls(client, tls, name)))
		open_session(client);
	return client;
}

void
client_close(Client *client)
{
	Call *call;

	nghttp2_session_del(client->session);
	SSL_free(client->ssl);
	if (client->fd >= 0)
		close(client->fd);
	while ((call = SLIST_FIRST(&client->all_calls)) != NULL)
	{
		SLIST_REMOVE_HEAD(&client->all_calls, all_link);
		wipe_and_free(&call->request);
		buf_free(&call->response);
		free(call);
	}
	wipe_and_free(&client->output);
	free(client);
}

const char *
client_error(const Client *client)
{
	return client->error[0] != '\0' ? client->error : NULL;
}

ClientFailure
client_failure(const Client *client)
{
	return client->failure;
}

void
client_call(Client *client, CallKind kind, const char *path,
			const Bytes *requests, size_t nrequests)
{
	nghttp2_nv headers[] = {
		NV(":method", "POST"),
		NV(":scheme", client->ssl != NULL ? "https" : "http"),
		NV(":path", path),
		NV(":authority", client->authority),
		NV("content-type", "application/grpc"),
		NV("te", "trailers"),
		NV("token", client->token),
	};
	size_t nheaders = lengthof(headers) - (client->token[0] == '\0');
	nghttp2_data_provider provider = {.read_callback = read_request};
	Call *call;

	if (client_error(client) != NULL)
		return;
	provider.source.ptr = call = take_call(client);
	for (size_t i = 0; i < nrequests; i++)
	{
		buf_put_u8(&call->request, 0);
		buf_put_u32be(&call->request, (uint32_t) requests[i].len);
		buf_append(&call->request, requests[i].data, requests[i].len);
	}
	call->kind = kind;
	call->sent_us = clock_monotonic_us();
	client->outstanding += kind == CALL_UNARY || kind == CALL_REPEAT;
	if (nghttp2_submit_request(client->session, NULL, headers, nheaders,
							   &provider, call) < 0)
		(void) fail(client, "the connection does not accept any more calls",
					NULL);
}

uint32_t
client_outstanding(const Client *client)
{
	return client->outstanding;
}

void
client_flush(Client *client)
{
	while (client_error(client) == NULL)
	{
		const uint8_t *data;
		size_t n;

		if (!client_wants_write(client))
			gather_frames(client);
		if (!client_wants_write(client))
			return;
		data = client->output.data + client->output_sent;
		n = client->output.len - client->output_sent;
		n = bytes_moved(client, client->ssl != NULL ?
									SSL_write(client->ssl, data, (int) n) :
									send(client->fd, data, n, MSG_NOSIGNAL));
		if (n == 0)
			return;
		client->output_sent += n;
	}
}

int
client_fd(const Client *client)
{
	return client->fd;
}

bool
client_wants_write(const Client *client)
{
	return client->output_sent < client->output.len;
}

/*
 * The window is renewed only by the flush, so the loop reads at most
 * WINDOW_BYTES of messages.
 */
void
client_on_ready(Client *client)
{
	uint8_t data[READ_BYTES];

	while (client_error(client) == NULL)
	{
		size_t n =
			bytes_moved(client, client->ssl != NULL ?
									SSL_read(client->ssl, data, sizeof(data)) :
									recv(client->fd, data, sizeof(data), 0));

		if (n == 0)
			break;
		if (nghttp2_session_mem_recv(client->session, data, n) < 0)
			(void) fail(client, "the server does not speak gRPC", NULL);
	}
	client_flush(client);
}

bool
client_wait(Client *client, int timeout_ms)
{
	struct pollfd ready = {
		.fd = client->fd,
		.events = POLLIN | (client_wants_write(client) ? POLLOUT : 0)};

	if (client_error(client) == NULL && poll(&ready, 1, timeout_ms) == 0)
		return false;
	client_on_ready(client);
	return true;
}

/* ---- the connection ---- */

/*
 * Trust the system's CAs, or those that SSL_CERT_FILE and SSL_CERT_DIR name.
 * On a system without any, the handshake fails later.
 */
static bool
trust_system_cas(SSL_CTX *tls)
{
	if (getenv("SSL_CERT_FILE") == NULL && access(system_ca_file(), F_OK) == 0)
		return SSL_CTX_load_verify_file(tls, system_ca_file()) == 1 &&
			   SSL_CTX_set_default_verify_dir(tls) == 1;
	return SSL_CTX_set_default_verify_paths(tls) == 1;
}

/* Copy the endpoint's host, and return its part host:port. */
static const char *
read_host(const char *endpoint, char *host, size_t size)
{
	const char *scheme_end = strstr(endpoint, "://");
	const char *authority = scheme_end != NULL ? scheme_end + 3 : endpoint;
	const char *colon = strrchr(authority, ':');
	int brackets;

	if (colon == NULL || colon == authority || colon[1] == '\0' ||
		strlen(authority) >= size)
		elog_fatal("endpoint \"%s\" is not host:port", endpoint);
	brackets = authority[0] == '[' && colon[-1] == ']';
	snprintf(host, size, "%.*s", (int) (colon - authority) - 2 * brackets,
			 authority + brackets);
	return authority;
}

/* Try each address of the host.  The timeouts also limit the TLS handshake. */
static bool
connect_socket(Client *client, const char *host, const char *port,
			   int timeout_ms)
{
	const struct timeval time = {timeout_ms / 1000, timeout_ms % 1000 * 1000};
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
	struct addrinfo *list;
	int rc = getaddrinfo(host, port, &hints, &list);

	if (rc != 0)
		return fail(client, gai_strerror(rc), NULL);
	for (struct addrinfo *ai = list; ai != NULL && client->fd < 0;
		 ai = ai->ai_next)
	{
		int fd = socket(ai->ai_family, ai->ai_socktype | SOCK_CLOEXEC,
						ai->ai_protocol);

		if (fd >= 0 &&
			setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &time, sizeof(time)) == 0 &&
			setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &time, sizeof(time)) == 0 &&
			TEMP_FAILURE_RETRY(connect(fd, ai->ai_addr, ai->ai_addrlen)) == 0)
			client->fd = fd;
		else if (fd >= 0)
			close(fd);
	}
	rc = errno == EINPROGRESS ? ETIMEDOUT : errno;
	freeaddrinfo(list);
	if (client->fd < 0)
		return fail(client, "could not connect", strerror(rc));
	tcp_set_options(client->fd);
	return true;
}

/* The server's certificate must be signed by the CA and contain the host. */
static bool
connect_tls(Client *client, SSL_CTX *tls, const char *host)
{
	X509_VERIFY_PARAM *param;
	const char *reason;

	client->ssl = SSL_new(tls);
	if (client->ssl == NULL || SSL_set_fd(client->ssl, client->fd) != 1)
		elog_fatal("OpenSSL could not be set up");
	param = SSL_get0_param(client->ssl);
	if (X509_VERIFY_PARAM_set1_ip_asc(param, host) != 1 &&
		(host[0] == '\0' || X509_VERIFY_PARAM_set1_host(param, host, 0) != 1 ||
		 SSL_set_tlsext_host_name(client->ssl, host) != 1))
		elog_fatal("OpenSSL could not be set up");
	ERR_clear_error();
	do
	{
		errno = 0;
		if (SSL_connect(client->ssl) == 1)
			return true;
	} while (errno == EINTR);
	reason = ERR_reason_error_string(ERR_peek_last_error());
	classify_failure(client, CLIENT_FAILURE_OTHER);
	return fail(client, "TLS handshake failed",
				reason != NULL ? reason : "no response");
}

/* Sends the preface at once, because a server limits silent connections. */
static void
open_session(Client *client)
{
	nghttp2_session_callbacks *callbacks;
	nghttp2_settings_entry settings[] = {
		{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW_BYTES},
		{NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
	};

	if (nghttp2_session_callbacks_new(&callbacks) != 0)
		elog_fatal_errno(ENOMEM, "out of memory");
	nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
	nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks,
															  on_data);
	nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
	if (nghttp2_session_client_new(&client->session, callbacks, client) != 0 ||
		nghttp2_submit_settings(client->session, NGHTTP2_FLAG_NONE, settings,
								lengthof(settings)) != 0 ||
		nghttp2_session_set_local_window_size(
			client->session, NGHTTP2_FLAG_NONE, 0, WINDOW_BYTES) != 0)
		elog_fatal_errno(ENOMEM, "out of memory");
	nghttp2_session_callbacks_del(callbacks);
	if (fcntl(client->fd, F_SETFL, O_NONBLOCK) != 0)
		(void) fail(client, "could not set up the socket", strerror(errno));
	client_flush(client);
}

/* Return an empty call, a reused one if possible. */
static Call *
take_call(Client *client)
{
	Call *call = SLIST_FIRST(&client->free_calls);

	if (call != NULL)
		SLIST_REMOVE_HEAD(&client->free_calls, free_link);
	else
	{
		call = xcalloc(1, sizeof(*call));
		SLIST_INSERT_HEAD(&client->all_calls, call, all_link);
	}
	call->request.len = call->request_sent = call->response.len = 0;
	call->status = -1;
	call->error[0] = '\0';
	return call;
}

/* A request may have had a password. */
static void
wipe_and_free(Buf *buf)
{
	if (buf->data != NULL)
		secret_wipe(buf->data, buf->cap);
	buf_free(buf);
}

/*
 * Fill the output anew.  Like gRPC's libraries, the client sends the frames of
 * a request together; otherwise each request could wake the server twice.
 */
static void
gather_frames(Client *client)
{
	const uint8_t *frame;
	ssize_t n = 0;

	client->output.len = client->output_sent = 0;
	while (client->output.len < WRITE_BYTES &&
		   (n = nghttp2_session_mem_send(client->session, &frame)) > 0)
		buf_append(&client->output, frame, (size_t) n);
	if (n < 0)
		(void) fail(client, "HTTP/2 failed", nghttp2_strerror((int) n));
}

/* Judge the result of a read or a write.  0: not now, or a failure. */
static size_t
bytes_moved(Client *client, ssize_t n)
{
	bool would_block = n < 0 && errno == EAGAIN;

	if (n > 0)
		return (size_t) n;
	if (client->ssl != NULL)
	{
		int error = SSL_get_error(client->ssl, (int) n);

		would_block =
			error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE;
	}
	if (would_block)
		return 0;
	classify_failure(client, CLIENT_FAILURE_BROKEN);
	(void) fail(client, "the connection broke",
				client->ssl != NULL ?
					ERR_reason_error_string(ERR_peek_last_error()) :
					NULL);
	return 0;
}

/* Set the kind of the first failure from OpenSSL's queue, before fail(). */
static void
classify_failure(Client *client, ClientFailure otherwise)
{
	if (client_error(client) != NULL)
		return;
	switch (client->ssl != NULL ? ERR_GET_REASON(ERR_peek_last_error()) : 0)
	{
		case SSL_R_CERTIFICATE_VERIFY_FAILED:
			client->failure = CLIENT_FAILURE_SERVER_CERTIFICATE;
			break;
		case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE:
		case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED:
		case SSL_R_SSLV3_ALERT_CERTIFICATE_REVOKED:
		case SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN:
		case SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE:
		case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
		case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED:
			client->failure = CLIENT_FAILURE_OWN_CERTIFICATE;
			break;
		default:
			client->failure = otherwise;
	}
}

/* why may be NULL.  Returns false. */
static bool
fail(Client *client, const char *what, const char *why)
{
	if (client_error(client) == NULL)
		snprintf(client->error, sizeof(client->error), "%s%s%s", what,
				 why != NULL ? ": " : "", why != NULL ? why : "");
	/* SSL_get_error() would blame another connection for what is left */
	ERR_clear_error();
	return false;
}

/* ---- callbacks of nghttp2 ---- */

/* Take a complete, uncompressed message, or leave the cursor as it is. */
static bool
next_message(Cursor *cur, Bytes *message)
{
	Cursor next = *cur;
	uint8_t is_compressed;
	uint32_t len;

	if (!cursor_get_u8(&next, &is_compressed) || is_compressed ||
		!cursor_get_u32be(&next, &len) || !cursor_get_raw(&next, len, message))
		return false;
	*cur = next;
	return true;
}

/* Give nghttp2 the next bytes of a request. */
static ssize_t
read_request(nghttp2_session *session, int32_t stream_id, uint8_t *data,
			 size_t length, uint32_t *flags, nghttp2_data_source *source,
			 void *user_data)
{
	Call *call = source->ptr;
	size_t n = size_min(length, call->request.len - call->request_sent);

	memcpy(data, call->request.data + call->request_sent, n);
	call->request_sent += n;
	if (call->kind == CALL_REPEAT || call->kind == CALL_OPEN_STREAM)
		return n == 0 ? NGHTTP2_ERR_DEFERRED : (ssize_t) n;
	if (call->request_sent == call->request.len)
		*flags |= NGHTTP2_DATA_FLAG_EOF;
	return (ssize_t) n;
}

/* Keep the status of gRPC and its text.  nghttp2 ends values with a zero. */
static int
on_header(nghttp2_session *session, const nghttp2_frame *frame,
		  const uint8_t *name, size_t name_len, const uint8_t *value,
		  size_t value_len, uint8_t flags, void *user_data)
{
	Call *call =
		nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
	Bytes key = bytes_make(name, name_len);

	if (call != NULL && bytes_equal_cstr(key, "grpc-status"))
		call->status = atoi((const char *) value);
	else if (call != NULL && bytes_equal_cstr(key, "grpc-message"))
		snprintf(call->error, sizeof(call->error), "%s", (const char *) value);
	return 0;
}

/*
 * Pass on the complete messages of a stream.  A unary call waits for its end.
 */
static int
on_data(nghttp2_session *session, uint8_t flags, int32_t stream_id,
		const uint8_t *data, size_t len, void *user_data)
{
	Client *client = user_data;
	Call *call = nghttp2_session_get_stream_user_data(session, stream_id);
	ClientResponse response = {.error = ""};
	Cursor cur;

	if (call == NULL || call->response.len > MESSAGE_MAX_BYTES)
		return NGHTTP2_ERR_CALLBACK_FAILURE;
	buf_append(&call->response, data, len);
	response.kind = call->kind;
	cur = cursor_make(buf_bytes(&call->response));
	while (call->kind != CALL_UNARY && next_message(&cur, &response.message))
	{
		int64_t now_us = clock_monotonic_us();

		response.latency_us = (uint64_t) (now_us - call->sent_us);
		if (client->on_response(client->arg, &response) &&
			call->kind == CALL_REPEAT)
		{
			call->request_sent = 0;
			call->sent_us = now_us;
			nghttp2_session_resume_data(session, stream_id);
		}
		else
			client->outstanding -= call->kind == CALL_REPEAT;
	}
	if (cursor_left(&cur) < call->response.len)
	{
		call->response.len = cursor_left(&cur);
		memmove(call->response.data, cur.pos, call->response.len);
	}
	return 0;
}

/* Pass on the end of a call. */
static int
on_close(nghttp2_session *session, int32_t stream_id, uint32_t error_code,
		 void *user_data)
{
	Client *client = user_data;
	Call *call = nghttp2_session_get_stream_user_data(session, stream_id);
	ClientResponse response = {.is_last = true, .status = -1};
	Cursor cur;

	if (call == NULL)
		return 0;
	cur = cursor_make(buf_bytes(&call->response));
	if (call->status < 0)
		response.error = "the call ended without a status";
	else if (call->status == 0 && call->kind == CALL_UNARY &&
			 !next_message(&cur, &response.message))
		response.error = "the response is missing";
	else
	{
		response.status = call->status;
		response.error = call->error;
	}
	response.kind = call->kind;
	response.latency_us = (uint64_t) (clock_monotonic_us() - call->sent_us);
	client->outstanding -= call->kind == CALL_UNARY;
	(void) client->on_response(client->arg, &response);
	SLIST_INSERT_HEAD(&client->free_calls, call, free_link);
	return 0;
}
