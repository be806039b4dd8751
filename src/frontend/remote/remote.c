/*
 * remote.c
 *	  A gRPC client for tools: one connection, one call at a time, blocking.
 *
 * The socket is read only when the caller asks for a message that is not there
 * yet.  So a slow caller slows the server down, and the memory needed does not
 * depend on the length of a stream.
 */
#include "server.h"

/* system */
#include <netdb.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/socket.h>
#include <unistd.h>

/* libraries */
#include <nghttp2/nghttp2.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

/* lib and utils */
#include "lib/buf.h"
#include "lib/errtext.h"
#include "lib/pbwire.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this program */
#include "../etcdfile/pbfields.h"
#include "../snapinput/snapinput.h"
#include "remote.h"

#define READ_BYTES (64 * 1024)
#define WINDOW_BYTES (4 * 1024 * 1024)
#define FRAME_PREFIX_BYTES 5
#define CONNECT_TIMEOUT_MS 20000
/* the limit of etcd, which puts 1000 revisions into one answer of a watch */
#define MESSAGE_MAX_BYTES INT32_MAX
/* fields of AuthenticateResponse and SnapshotResponse */
#define FIELD_TOKEN 2
#define FIELD_BLOB 3

struct Remote
{
	const RemoteOptions *options;
	bool		use_tls;
	char		host[256];
	char		port[16];
	char		authority[300];
	int			fd;				/* -1: not connected */
	SSL		   *ssl;
	nghttp2_session *session;
	char		token[4096];

	/* the current call */
	const char *path;
	Buf			request;
	size_t		request_sent;
	Buf			in;
	size_t		in_taken;		/* bytes of `in` that the caller has seen */
	int			status;			/* gRPC code; -1: none seen */
	char		text[256];
	bool		is_over;

	char		error[1024];
};

static void parse_endpoint(Remote *remote);
static bool make_ready(Remote *remote);
static bool connect_socket(Remote *remote);
static bool connect_tls(Remote *remote);
static void open_session(Remote *remote);
static void disconnect(Remote *remote);
static void set_timeout(Remote *remote, int option, int timeout_ms);
static bool log_in(Remote *remote);
static bool exchange(Remote *remote, const char *path, Bytes request,
					 Bytes *answer);
static bool submit(Remote *remote, const char *path, const Bytes *requests,
				   size_t nrequests);
static bool take_message(Remote *remote, Bytes *message);
static bool check_status(Remote *remote);
static bool send_all(Remote *remote);
static bool receive_some(Remote *remote, int timeout_ms);
static bool find_field(Bytes message, unsigned wanted, Bytes *value);
static ssize_t read_request(nghttp2_session *session, int32_t stream_id,
							uint8_t *data, size_t length, uint32_t *flags,
							nghttp2_data_source *source, void *user_data);
static int	on_header(nghttp2_session *session, const nghttp2_frame *frame,
					  const uint8_t *name, size_t name_len,
					  const uint8_t *value, size_t value_len, uint8_t flags,
					  void *user_data);
static int	on_data(nghttp2_session *session, uint8_t flags, int32_t stream_id,
					const uint8_t *data, size_t len, void *user_data);
static int	on_close(nghttp2_session *session, int32_t stream_id,
					 uint32_t error_code, void *user_data);

Remote *
remote_create(const RemoteOptions *options)
{
	Remote	   *remote = xcalloc(1, sizeof(Remote));

	/* OpenSSL writes without MSG_NOSIGNAL. */
	signal(SIGPIPE, SIG_IGN);
	remote->options = options;
	remote->fd = -1;
	buf_init(&remote->request, NULL);
	buf_init(&remote->in, NULL);
	parse_endpoint(remote);
	return remote;
}

void
remote_destroy(Remote *remote)
{
	disconnect(remote);
	buf_free(&remote->request);
	buf_free(&remote->in);
	free(remote);
}

/*
 * If the server refuses the token, the call is repeated once after a new login.
 * No other failure is repeated, because the request may have been executed.
 */
bool
remote_call(Remote *remote, const char *path, Bytes request, Bytes *answer)
{
	if (!make_ready(remote))
		return false;
	if (exchange(remote, path, request, answer))
		return true;
	return remote->status == REMOTE_UNAUTHENTICATED && make_ready(remote) &&
		exchange(remote, path, request, answer);
}

/* The requests are all that the client sends in this call. */
bool
remote_begin(Remote *remote, const char *path, const Bytes *requests,
			 size_t nrequests)
{
	return make_ready(remote) && submit(remote, path, requests, nrequests);
}

RemoteEvent
remote_next(Remote *remote, int timeout_ms, Bytes *answer)
{
	while (!take_message(remote, answer))
	{
		if (remote->is_over)
			return check_status(remote) ? REMOTE_END : REMOTE_FAILED;
		if (!send_all(remote) || !receive_some(remote, timeout_ms))
			return remote->fd < 0 ? REMOTE_FAILED : REMOTE_SILENT;
	}
	return REMOTE_MESSAGE;
}

/* Uses a connection of its own.  The caller closes the file. */
FILE *
remote_fetch_snapshot(const RemoteOptions *options)
{
	Remote	   *remote = remote_create(options);
	FILE	   *file = snapinput_create_temporary();
	RemoteEvent event;
	Bytes		message;
	Bytes		blob;

	if (!remote_begin(remote, "/etcdserverpb.Maintenance/Snapshot", &BYTES_EMPTY, 1))
		elog_fatal("%s", remote->error);
	while ((event = remote_next(remote, REMOTE_TIMEOUT_MS, &message)) == REMOTE_MESSAGE)
	{
		if (find_field(message, FIELD_BLOB, &blob) &&
			fwrite(blob.data, 1, blob.len, file) != blob.len)
			break;
	}
	if (ferror(file) || fflush(file) != 0)
		elog_fatal_hint(NULL, SNAPINPUT_TEMPORARY_HINT,
						"could not write to a temporary file: %s", strerror(errno));
	if (event != REMOTE_END)
		elog_fatal("%s", remote->error);
	remote_destroy(remote);
	return file;
}

bool
remote_fail(Remote *remote, const char *fmt,...)
{
	char		reason[512];
	va_list		args;

	va_start(args, fmt);
	vsnprintf(reason, sizeof(reason), fmt, args);
	va_end(args);
	snprintf(remote->error, sizeof(remote->error), "\"%s\": %s",
			 remote->options->endpoint, reason);
	disconnect(remote);
	remote->status = REMOTE_UNAVAILABLE;
	return false;
}

int
remote_code(const Remote *remote)
{
	return remote->status > 0 ? remote->status : REMOTE_UNAVAILABLE;
}

const char *
remote_error(const Remote *remote)
{
	return remote->error;
}

/* ---- connection ---- */

/*
 * Split the endpoint into host and port.  https://, --cacert and --cert each
 * turn TLS on.
 */
static void
parse_endpoint(Remote *remote)
{
	const char *text = remote->options->endpoint;
	const char *port;
	const char *host;
	size_t		host_len;

	if (strncmp(text, "https://", 8) == 0)
		remote->use_tls = true;
	else
		remote->use_tls = remote->options->ca_file != NULL ||
			remote->options->cert_file != NULL;
	host = strstr(text, "://") != NULL ? strstr(text, "://") + 3 : text;
	port = strrchr(host, ':');
	if (port == NULL || port == host || port[1] == '\0' ||
		strlen(port + 1) >= sizeof(remote->port))
		elog_fatal("endpoint \"%s\" is not host:port", text);
	snprintf(remote->authority, sizeof(remote->authority), "%s", host);
	strcpy(remote->port, port + 1);
	host_len = (size_t) (port - host);
	if (host[0] == '[' && port[-1] == ']')
	{
		host++;
		host_len -= 2;
	}
	if (host_len >= sizeof(remote->host))
		elog_fatal("endpoint \"%s\" is not host:port", text);
	memcpy(remote->host, host, host_len);
}

/* Connect and log in, as far as needed.  An unfinished call is given up. */
static bool
make_ready(Remote *remote)
{
	if (!remote->is_over)
		disconnect(remote);
	if (remote->fd < 0)
	{
		if (!connect_socket(remote) || (remote->use_tls && !connect_tls(remote)))
			return false;
		open_session(remote);
	}
	return remote->options->user == NULL || remote->token[0] != '\0' ||
		log_in(remote);
}

/* Try each address of the host. */
static bool
connect_socket(Remote *remote)
{
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
	struct addrinfo *list;
	int			rc = getaddrinfo(remote->host, remote->port, &hints, &list);

	if (rc != 0)
		return remote_fail(remote, "%s", gai_strerror(rc));
	for (struct addrinfo *ai = list; ai != NULL && remote->fd < 0;
		 ai = ai->ai_next)
	{
		remote->fd = socket(ai->ai_family, ai->ai_socktype | SOCK_CLOEXEC,
							ai->ai_protocol);
		if (remote->fd < 0)
			continue;
		set_timeout(remote, SO_SNDTIMEO, CONNECT_TIMEOUT_MS);
		if (connect(remote->fd, ai->ai_addr, ai->ai_addrlen) != 0)
		{
			close(remote->fd);
			remote->fd = -1;
		}
	}
	rc = errno == EINPROGRESS ? ETIMEDOUT : errno;
	freeaddrinfo(list);
	if (remote->fd < 0)
		return remote_fail(remote, "could not connect: %s", strerror(rc));
	(void) setsockopt(remote->fd, IPPROTO_TCP, TCP_NODELAY, &(int) {1}, sizeof(int));
	set_timeout(remote, SO_SNDTIMEO, REMOTE_TIMEOUT_MS);
	set_timeout(remote, SO_RCVTIMEO, CONNECT_TIMEOUT_MS);
	return true;
}

/*
 * The server's certificate must be signed by the CA and contain the host of
 * the endpoint.
 */
static bool
connect_tls(Remote *remote)
{
	static const uint8_t h2[] = "\x02h2";
	const RemoteOptions *options = remote->options;
	SSL_CTX    *tls = SSL_CTX_new(TLS_client_method());
	X509_VERIFY_PARAM *param;
	const char *reason;

	if (tls == NULL || SSL_CTX_set_min_proto_version(tls, TLS1_2_VERSION) != 1)
		elog_fatal("OpenSSL could not be set up");
	SSL_CTX_set_verify(tls, SSL_VERIFY_PEER, NULL);
	if (options->ca_file == NULL ? SSL_CTX_set_default_verify_paths(tls) != 1
		: SSL_CTX_load_verify_locations(tls, options->ca_file, NULL) != 1)
		elog_fatal("could not read the CA certificates: %s",
				   ERR_reason_error_string(ERR_peek_last_error()));
	if (options->cert_file != NULL &&
		(SSL_CTX_use_certificate_chain_file(tls, options->cert_file) != 1 ||
		 SSL_CTX_use_PrivateKey_file(tls, options->key_file,
									 SSL_FILETYPE_PEM) != 1))
		elog_fatal("could not read the certificate or its key: %s",
				   ERR_reason_error_string(ERR_peek_last_error()));
	remote->ssl = SSL_new(tls);
	SSL_CTX_free(tls);
	if (remote->ssl == NULL || SSL_set_fd(remote->ssl, remote->fd) != 1 ||
		SSL_set_alpn_protos(remote->ssl, h2, sizeof(h2) - 1) != 0)
		elog_fatal("OpenSSL could not be set up");
	param = SSL_get0_param(remote->ssl);
	if (X509_VERIFY_PARAM_set1_ip_asc(param, remote->host) != 1 &&
		(X509_VERIFY_PARAM_set1_host(param, remote->host, 0) != 1 ||
		 SSL_set_tlsext_host_name(remote->ssl, remote->host) != 1))
		elog_fatal("OpenSSL could not be set up");
	ERR_clear_error();
	if (SSL_connect(remote->ssl) == 1)
		return true;
	reason = ERR_reason_error_string(ERR_peek_last_error());
	return remote_fail(remote, "TLS handshake failed: %s",
					   reason != NULL ? reason : "no answer");
}

static void
open_session(Remote *remote)
{
	nghttp2_session_callbacks *callbacks;
	nghttp2_settings_entry settings[] = {
		{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW_BYTES},
		{NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
	};

	if (nghttp2_session_callbacks_new(&callbacks) != 0)
		elog_fatal("out of memory");
	nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
	nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks,
															  on_data);
	nghttp2_session_callbacks_set_on_stream_close_callback(callbacks,
														   on_close);
	if (nghttp2_session_client_new(&remote->session, callbacks, remote) != 0 ||
		nghttp2_submit_settings(remote->session, NGHTTP2_FLAG_NONE, settings,
								lengthof(settings)) != 0 ||
		nghttp2_session_set_local_window_size(remote->session, NGHTTP2_FLAG_NONE,
											  0, WINDOW_BYTES) != 0)
		elog_fatal("out of memory");
	nghttp2_session_callbacks_del(callbacks);
}

static void
disconnect(Remote *remote)
{
	nghttp2_session_del(remote->session);
	SSL_free(remote->ssl);
	if (remote->fd >= 0)
		close(remote->fd);
	remote->session = NULL;
	remote->ssl = NULL;
	remote->fd = -1;
	secret_wipe(remote->token, sizeof(remote->token));
}

static void
set_timeout(Remote *remote, int option, int timeout_ms)
{
	struct timeval time = {timeout_ms / 1000, timeout_ms % 1000 * 1000};

	Assert(timeout_ms > 0);
	if (setsockopt(remote->fd, SOL_SOCKET, option, &time, sizeof(time)) != 0)
		elog_fatal("could not set a timeout: %s", strerror(errno));
}

/* ---- calls ---- */

/* Call Authenticate, and keep the token for the next calls. */
static bool
log_in(Remote *remote)
{
	const char *user = remote->options->user;
	const char *colon = strchr(user, ':');
	Buf			message;
	Bytes		answer;
	Bytes		token;
	bool		is_answered;

	if (colon == NULL)
		elog_fatal("--user must be name:password");
	buf_init(&message, NULL);
	pbwire_put_bytes(&message, 1, bytes_make(user, (size_t) (colon - user)));
	pbwire_put_bytes(&message, 2, bytes_from_cstr(colon + 1));
	is_answered = exchange(remote, "/etcdserverpb.Auth/Authenticate",
						   buf_bytes(&message), &answer);
	secret_wipe(remote->request.data, remote->request.len);
	secret_wipe(message.data, message.len);
	buf_free(&message);
	if (!is_answered)
		return false;
	if (!find_field(answer, FIELD_TOKEN, &token) || token.len == 0 ||
		token.len >= sizeof(remote->token))
		return remote_fail(remote, "the server gave no token");
	memcpy(remote->token, token.data, token.len);
	remote->token[token.len] = '\0';
	return true;
}

/* Send one request, and wait for its answer and the end of the call. */
static bool
exchange(Remote *remote, const char *path, Bytes request, Bytes *answer)
{
	if (!submit(remote, path, &request, 1))
		return false;
	while (!remote->is_over)
	{
		if (!send_all(remote) || !receive_some(remote, REMOTE_TIMEOUT_MS))
			return false;
	}
	return check_status(remote) &&
		(take_message(remote, answer) || remote_fail(remote, "the answer is missing"));
}

#define NV(name, value) \
	{(uint8_t *) (name), (uint8_t *) (value), sizeof(name) - 1, \
	 strlen(value), NGHTTP2_NV_FLAG_NONE}

/* Queue a call in the session. */
static bool
submit(Remote *remote, const char *path, const Bytes *requests, size_t nrequests)
{
	nghttp2_nv	headers[] = {
		NV(":method", "POST"),
		NV(":scheme", remote->use_tls ? "https" : "http"),
		NV(":path", path),
		NV(":authority", remote->authority),
		NV("content-type", "application/grpc"),
		NV("te", "trailers"),
		NV("token", remote->token),
	};
	size_t		nheaders = lengthof(headers) - (remote->token[0] == '\0');
	nghttp2_data_provider provider = {.read_callback = read_request};

	remote->request.len = 0;
	for (size_t i = 0; i < nrequests; i++)
	{
		buf_put_u8(&remote->request, 0);
		buf_put_u32be(&remote->request, (uint32_t) requests[i].len);
		buf_append(&remote->request, requests[i].data, requests[i].len);
	}
	remote->path = path;
	remote->request_sent = 0;
	remote->in.len = 0;
	remote->in_taken = 0;
	remote->status = -1;
	remote->text[0] = '\0';
	remote->is_over = false;
	if (nghttp2_submit_request(remote->session, NULL, headers, nheaders,
							   &provider, NULL) < 0)
		return remote_fail(remote, "the connection takes no more calls");
	return true;
}

/* Take the next message, if it has arrived completely. */
static bool
take_message(Remote *remote, Bytes *message)
{
	Cursor		cur = cursor_make(buf_bytes(&remote->in));
	Bytes		taken;
	uint8_t		is_compressed;
	uint32_t	len;

	if (remote->in.len == 0 || !cursor_get_raw(&cur, remote->in_taken, &taken) ||
		!cursor_get_u8(&cur, &is_compressed) || is_compressed ||
		!cursor_get_u32be(&cur, &len) || !cursor_get_raw(&cur, len, message))
		return false;
	remote->in_taken += FRAME_PREFIX_BYTES + len;
	return true;
}

/* Whether the call that is over has succeeded.  Forgets a refused token. */
static bool
check_status(Remote *remote)
{
	if (remote->status == 0)
		return true;
	if (remote->status < 0)
		return remote_fail(remote, "the call ended without a status");
	snprintf(remote->error, sizeof(remote->error), "\"%s\" answered %s: %s",
			 remote->options->endpoint, strrchr(remote->path, '/') + 1, remote->text);

	/* etcd refuses a JWT with one of these texts after any change of rights. */
	if (strstr(remote->text, "revision of auth store is old") != NULL ||
		strstr(remote->text, "revision in header is old") != NULL)
		remote->status = REMOTE_UNAUTHENTICATED;
	if (remote->status == REMOTE_UNAUTHENTICATED)
		secret_wipe(remote->token, sizeof(remote->token));
	return false;
}

/* Send all that nghttp2 has queued; blocks. */
static bool
send_all(Remote *remote)
{
	const uint8_t *data;
	ssize_t		left;

	while ((left = nghttp2_session_mem_send(remote->session, &data)) > 0)
	{
		while (left > 0)
		{
			ssize_t		n = remote->ssl != NULL ?
				SSL_write(remote->ssl, data, (int) left) :
				send(remote->fd, data, (size_t) left, MSG_NOSIGNAL);

			if (n <= 0)
				return remote_fail(remote, "the connection broke");
			data += n;
			left -= n;
		}
	}
	return true;
}

/* Read once.  After a timeout the result is false, but the connection stays. */
static bool
receive_some(Remote *remote, int timeout_ms)
{
	uint8_t		data[READ_BYTES];
	ssize_t		n;

	if (remote->is_over)
		return true;
	set_timeout(remote, SO_RCVTIMEO, timeout_ms);
	do
	{
		errno = 0;
		n = remote->ssl != NULL ? SSL_read(remote->ssl, data, sizeof(data)) :
			recv(remote->fd, data, sizeof(data), 0);
	} while (n < 0 && errno == EINTR);
	if (n < 0 && errno == EAGAIN)
		return errtext_fail(remote->error, sizeof(remote->error),
							"\"%s\" does not answer", remote->options->endpoint);
	if (n <= 0)
		return remote_fail(remote, "the connection broke before the end");
	if (nghttp2_session_mem_recv(remote->session, data, (size_t) n) < 0)
		return remote_fail(remote, "the server does not speak gRPC");
	return true;
}

/* Find the first field with this number. */
static bool
find_field(Bytes message, unsigned wanted, Bytes *value)
{
	Cursor		cur = cursor_make(message);

	return pbfields_next_of(&cur, wanted, value);
}

/* ---- what nghttp2 calls ---- */

static ssize_t
read_request(nghttp2_session *session, int32_t stream_id, uint8_t *data,
			 size_t length, uint32_t *flags, nghttp2_data_source *source,
			 void *user_data)
{
	Remote	   *remote = user_data;
	size_t		n = size_min(length, remote->request.len - remote->request_sent);

	memcpy(data, remote->request.data + remote->request_sent, n);
	remote->request_sent += n;
	if (remote->request_sent == remote->request.len)
		*flags |= NGHTTP2_DATA_FLAG_EOF;
	return (ssize_t) n;
}

/* Called by nghttp2: keep the status and the message of gRPC. */
static int
on_header(nghttp2_session *session, const nghttp2_frame *frame,
		  const uint8_t *name, size_t name_len, const uint8_t *value,
		  size_t value_len, uint8_t flags, void *user_data)
{
	Remote	   *remote = user_data;
	Bytes		key = bytes_make(name, name_len);
	char		number[16];

	if (bytes_equal_cstr(key, "grpc-status"))
	{
		snprintf(number, sizeof(number), "%.*s", (int) value_len,
				 (const char *) value);
		remote->status = atoi(number);
	}
	else if (bytes_equal_cstr(key, "grpc-message"))
		snprintf(remote->text, sizeof(remote->text), "%.*s", (int) value_len,
				 (const char *) value);
	return 0;
}

/* Drop the messages that the caller has seen, and keep the new bytes. */
static int
on_data(nghttp2_session *session, uint8_t flags, int32_t stream_id,
		const uint8_t *data, size_t len, void *user_data)
{
	Remote	   *remote = user_data;
	Buf		   *in = &remote->in;

	if (remote->in_taken > 0)
	{
		in->len -= remote->in_taken;
		memmove(in->data, in->data + remote->in_taken, in->len);
		remote->in_taken = 0;
	}
	if (in->len > MESSAGE_MAX_BYTES)
		return NGHTTP2_ERR_CALLBACK_FAILURE;
	buf_append(in, data, len);
	return 0;
}

static int
on_close(nghttp2_session *session, int32_t stream_id, uint32_t error_code,
		 void *user_data)
{
	Remote	   *remote = user_data;

	remote->is_over = true;
	return 0;
}
