/*
 * conn.c
 *    One connection as a stream of bytes, plain or TLS.
 *
 * OpenSSL reads and writes through a BIO that is defined here.  OpenSSL's own
 * socket BIO uses write(), which raises SIGPIPE when the client has closed the
 * connection.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdarg.h>
#include <sys/socket.h>
#include <unistd.h>

/* libraries */
#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

/* lib and utils */
#include "lib/tcp.h"
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "net/conn.h"
#include "net/tls/certinfo.h"
#include "net/tls/tls.h"

/* how many unread bytes are discarded before close(); see drain() */
#define DRAIN_BYTES 65536
/* RFC 8446, 5.1: the type of the record that a TLS client begins with */
#define TLS_HANDSHAKE_RECORD 0x16
#define STARTUP_BYTES 8

/*
 * PostgreSQL's protocol, "Message Formats": a client that wants encryption asks
 * for it before anything else, in clear.  The response is one byte.
 */
static const uint8_t ssl_request[STARTUP_BYTES] = {0, 0, 0, 8, 4, 210, 22, 47};
static const uint8_t gssenc_request[STARTUP_BYTES] = {0, 0,	  0,  8,
													  4, 210, 22, 48};

struct Conn
{
	int fd;
	SSL *ssl; /* NULL: plain */
	bool is_tls;
	bool may_be_plain;	  /* the first byte is not known yet */
	bool may_request_tls; /* as PostgreSQL's clients do */
	bool has_requested_gss;
	uint8_t startup[STARTUP_BYTES]; /* read to see what the client wants */
	size_t startup_len;
	bool is_established;  /* handshake done */
	bool is_broken;		  /* no close_notify may follow */
	bool is_reset;		  /* broken, because the peer has closed its socket */
	bool has_pending;	  /* the last read left decryptable bytes */
	bool has_certificate; /* the client has shown a valid one */
	char *expected_host;  /* of a dialled connection; ssl borrows it */
	uint8_t *common_name;
	size_t common_name_len;
	Buf transcript; /* see conn_keep_transcript() */
	ConnCertificateHook certificate_hook;
	char alpn[16];
	char peer[INET6_ADDRSTRLEN + 10];
	char error[256];
};

/* made once; lives as long as the process */
static BIO_METHOD *socket_bio_method;

static bool attach_tls(Conn *conn, TlsContext *tls);
static ConnResult find_out_tls(Conn *conn);
static ConnResult respond_to_tls_request(Conn *conn);
static void go_on_plain(Conn *conn);
static ConnResult receive(Conn *conn, void *data, size_t size, int flags,
						  size_t *got);
static void keep_message(int is_sent, int version, int content_type,
						 const void *message, size_t len, SSL *ssl, void *conn);
static int verify_with_hook(int is_ok, X509_STORE_CTX *store);
static void remember_handshake(Conn *conn);
static ConnResult read_plain(Conn *conn, void *data, size_t size, size_t *got);
static ConnResult write_plain(Conn *conn, const void *data, size_t size,
							  size_t *sent);
static ConnResult refuse_certificate(Conn *conn);
static ConnResult tls_result(Conn *conn, int rc);
static ConnResult socket_failed(Conn *conn, const char *what, int error);
static ConnResult failed(Conn *conn, const char *fmt, ...)
	__attribute__((format(printf, 2, 3)));
static void name_peer(Conn *conn);
static void drain(int fd);

static void make_socket_bio_method(void);
static int socket_bio_read(BIO *bio, char *data, int size);
static int socket_bio_write(BIO *bio, const char *data, int size);
static long socket_bio_ctrl(BIO *bio, int cmd, long num, void *ptr);

/*
 * Wrap a connected socket.  This never returns NULL: if OpenSSL fails, the
 * connection is marked as broken, and its first use fails.
 */
Conn *
conn_create(int fd, TlsContext *tls)
{
	Conn *conn = xcalloc(1, sizeof(*conn));

	Assert(fd >= 0);
	conn->fd = fd;
	fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
	name_peer(conn);
	tcp_set_options(fd);
	conn->is_tls = tls != NULL;
	if (tls == NULL)
		conn->is_established = true;
	else if (!attach_tls(conn, tls))
		failed(conn, "OpenSSL could not create a session");
	return conn;
}

/*
 * Limit the bytes that wait in the kernel.  Bytes in flight are not counted, so
 * a link with high latency still stays full.
 */
void
conn_limit_unsent(Conn *conn, int bytes)
{
	(void) setsockopt(conn->fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes,
					  sizeof(bytes));
}

void
conn_allow_plain(Conn *conn)
{
	Assert(conn->is_tls && !conn->is_established);
	conn->may_be_plain = true;
}

void
conn_allow_tls_request(Conn *conn)
{
	conn_allow_plain(conn);
	conn->may_request_tls = true;
}

/*
 * Make the client certificate optional.  One that is presented is still
 * verified.
 */
void
conn_allow_no_certificate(Conn *conn)
{
	Assert(conn->is_tls && !conn->is_established);
	if (!conn->is_broken)
		SSL_set_verify(conn->ssl,
					   SSL_get_verify_mode(conn->ssl) &
						   ~SSL_VERIFY_FAIL_IF_NO_PEER_CERT,
					   SSL_get_verify_callback(conn->ssl));
}

/* Let the owner of the connection see the client's certificate, and veto it. */
void
conn_set_certificate_hook(Conn *conn, ConnCertificateHook hook)
{
	Assert(conn->is_tls && !conn->is_established);
	conn->certificate_hook = hook;
	if (!conn->is_broken)
		SSL_set_verify(conn->ssl, SSL_get_verify_mode(conn->ssl),
					   verify_with_hook);
}

void
conn_keep_transcript(Conn *conn)
{
	Assert(conn->is_tls && !conn->is_established);
	if (conn->is_broken)
		return;
	SSL_set_msg_callback(conn->ssl, keep_message);
	SSL_set_msg_callback_arg(conn->ssl, conn);
}

Buf
conn_take_transcript(Conn *conn)
{
	Buf transcript = conn->transcript;

	conn->transcript = (Buf) {0};
	return transcript;
}

void
conn_prefer_http1(Conn *conn, bool allows_h2)
{
	Assert(conn->is_tls && !conn->is_established);
	if (!conn->is_broken)
		tls_session_prefer_http1(conn->ssl, allows_h2);
}

/* Require the server's certificate to name this host, which is copied. */
void
conn_expect_host(Conn *conn, const char *host)
{
	Assert(conn->is_tls && !conn->is_established && host[0] != '\0');
	Assert(conn->expected_host == NULL);
	conn->expected_host = strcpy(xmalloc(strlen(host) + 1), host);
	if (!conn->is_broken &&
		!tls_session_expect_host(conn->ssl, conn->expected_host))
		failed(conn, "OpenSSL rejected the host name");
}

/*
 * Wait for the peer to close.  Input that arrives after close() causes a reset,
 * and the peer may then discard responses that it has not read yet.
 */
void
conn_linger(Conn *conn, int timeout_ms)
{
	const int64_t until_ms = clock_coarse_ms() + timeout_ms;
	struct pollfd socket = {.fd = conn->fd, .events = POLLIN};
	char waste[4096];

	if (conn->ssl != NULL && conn->is_established && !conn->is_broken)
		SSL_shutdown(conn->ssl);
	conn->is_broken = true;
	shutdown(conn->fd, SHUT_WR);
	while (timeout_ms > 0 && poll(&socket, 1, timeout_ms) > 0 &&
		   recv(conn->fd, waste, sizeof(waste), 0) > 0)
		timeout_ms = (int) (until_ms - clock_coarse_ms());
}

/* End TLS if it is intact, and close the socket.  Harmless for NULL. */
void
conn_destroy(Conn *conn)
{
	if (conn == NULL)
		return;
	if (conn->ssl != NULL)
	{
		if (conn->is_established && !conn->is_broken)
			SSL_shutdown(conn->ssl);
		SSL_free(conn->ssl);
		ERR_clear_error();
	}
	drain(conn->fd);
	close(conn->fd);
	free(conn->expected_host);
	free(conn->common_name);
	buf_free(&conn->transcript);
	free(conn);
}

int
conn_fd(const Conn *conn)
{
	return conn->fd;
}

/*
 * Advance the handshake without blocking.  Returns CONN_OK once it is complete,
 * which includes finding that a client uses no TLS where that is allowed.
 */
ConnResult
conn_handshake(Conn *conn)
{
	ConnResult result;
	int rc;

	if (conn->is_established)
		return CONN_OK;
	if (conn->is_broken)
		return CONN_FAILED;
	if (conn->may_be_plain)
	{
		result = find_out_tls(conn);
		if (result != CONN_OK || !conn->is_tls)
			return result;
	}
	ERR_clear_error();
	rc = SSL_do_handshake(conn->ssl);
	if (rc == 1)
	{
		remember_handshake(conn);
		return CONN_OK;
	}
	result = tls_result(conn, rc);
	if (result == CONN_FAILED &&
		SSL_get_verify_mode(conn->ssl) != SSL_VERIFY_NONE &&
		SSL_get_verify_result(conn->ssl) != X509_V_OK)
		return refuse_certificate(conn);
	return result;
}

/* Read up to size bytes without blocking.  Finishes the TLS handshake first. */
ConnResult
conn_read(Conn *conn, void *data, size_t size, size_t *got)
{
	ConnResult result;
	int rc;

	*got = 0;
	conn->has_pending = false;
	if (conn->is_broken)
		return CONN_FAILED;
	if (!conn->is_tls)
		return read_plain(conn, data, size, got);
	result = conn_handshake(conn);
	if (result != CONN_OK)
		return result;
	ERR_clear_error();
	rc = SSL_read_ex(conn->ssl, data, size, got);
	if (rc != 1)
		return tls_result(conn, rc);
	/*
	 * SSL_has_pending() is also true for half a record, so it is called only
	 * after a read that returned bytes.
	 */
	conn->has_pending = SSL_has_pending(conn->ssl) != 0;
	return CONN_OK;
}

/*
 * Send up to size bytes without blocking; *sent is the number that were
 * accepted.
 */
ConnResult
conn_write(Conn *conn, const void *data, size_t size, size_t *sent)
{
	ConnResult result;
	int rc;

	*sent = 0;
	if (conn->is_broken)
		return CONN_FAILED;
	if (size == 0)
		return CONN_OK;
	if (!conn->is_tls)
		return write_plain(conn, data, size, sent);
	result = conn_handshake(conn);
	if (result != CONN_OK)
		return result;
	ERR_clear_error();
	rc = SSL_write_ex(conn->ssl, data, size, sent);
	return rc == 1 ? CONN_OK : tls_result(conn, rc);
}

bool
conn_has_pending(const Conn *conn)
{
	return conn->has_pending;
}

const char *
conn_error(const Conn *conn)
{
	return conn->error;
}

bool
conn_is_reset(const Conn *conn)
{
	return conn->is_reset;
}

bool
conn_is_tls(const Conn *conn)
{
	return conn->is_tls;
}

const char *
conn_alpn(const Conn *conn)
{
	return conn->alpn;
}

Bytes
conn_common_name(const Conn *conn)
{
	return bytes_make(conn->common_name, conn->common_name_len);
}

void
conn_certificate_names(const Conn *conn, Buf *names)
{
	if (conn->ssl != NULL && conn->is_established)
		tls_session_names(conn->ssl, names);
}

bool
conn_has_certificate(const Conn *conn)
{
	return conn->has_certificate;
}

/*
 * Return the peer's certificate only if it was verified against trusted CAs.  A
 * context without CAs completes handshakes with certificates that prove
 * nothing.
 */
X509 *
conn_verified_certificate(const Conn *conn)
{
	if (!conn->has_certificate ||
		SSL_get_verify_mode(conn->ssl) == SSL_VERIFY_NONE ||
		SSL_get_verify_result(conn->ssl) != X509_V_OK)
		return NULL;
	return SSL_get0_peer_certificate(conn->ssl);
}

int64_t
conn_valid_until_s(const Conn *conn)
{
	return conn_verified_certificate(conn) == NULL ?
			   INT64_MAX :
			   tls_session_valid_until_s(conn->ssl);
}

bool
conn_is_still_good(const Conn *conn, TlsContext *now)
{
	return !conn->is_tls || !conn->is_established ||
		   tls_session_is_still_good(now, conn->ssl);
}

const char *
conn_peer_name(const Conn *conn)
{
	return conn->peer;
}

/* Name the client, which is not the socket's peer if it is behind a proxy. */
void
conn_set_peer_name(Conn *conn, const char *name)
{
	snprintf(conn->peer, sizeof(conn->peer), "%s", name);
}

/*
 * Create the TLS session, which reads and writes through our own BIO.
 */
static bool
attach_tls(Conn *conn, TlsContext *tls)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	BIO *bio;

	pthread_once(&once, make_socket_bio_method);
	conn->ssl = tls_session_create(tls);
	if (conn->ssl == NULL || socket_bio_method == NULL)
		return false;
	bio = BIO_new(socket_bio_method);
	if (bio == NULL)
		return false;
	BIO_set_data(bio, conn);
	BIO_set_init(bio, 1);
	SSL_set_bio(conn->ssl, bio, bio);
	return true;
}

/*
 * Read the first byte, but leave it in the socket.  A client of HTTP without
 * TLS begins with a letter (of a method, or of HTTP/2's "PRI").
 */
static ConnResult
find_out_tls(Conn *conn)
{
	uint8_t first = 0;
	size_t got;
	ConnResult result = CONN_OK;

	Assert(conn->ssl != NULL);
	if (conn->startup_len == 0)
		result = receive(conn, &first, sizeof(first), MSG_PEEK, &got);
	if (result != CONN_OK)
		return result;
	if (first == TLS_HANDSHAKE_RECORD)
		conn->may_be_plain = false;
	else if (conn->may_request_tls)
		return respond_to_tls_request(conn);
	else
		go_on_plain(conn);
	return CONN_OK;
}

/*
 * Handle PostgreSQL's SSLRequest and GSSENCRequest.  Only the request itself is
 * read, so plaintext sent along with it cannot be injected into the encrypted
 * stream: it stays in the socket, where the TLS handshake fails on it.
 */
static ConnResult
respond_to_tls_request(Conn *conn)
{
	for (;;)
	{
		size_t got;
		ConnResult result = receive(conn, conn->startup + conn->startup_len,
									STARTUP_BYTES - conn->startup_len, 0, &got);

		if (result != CONN_OK)
			return result;
		conn->startup_len += got;
		if (conn->startup_len < STARTUP_BYTES)
			continue;
		if (memcmp(conn->startup, ssl_request, STARTUP_BYTES) == 0)
		{
			conn->may_be_plain = false;
			return send(conn->fd, "S", 1, MSG_NOSIGNAL) == 1 ?
					   CONN_OK :
					   failed(conn, "could not send: %s", strerror(errno));
		}
		if (memcmp(conn->startup, gssenc_request, STARTUP_BYTES) != 0 ||
			conn->has_requested_gss)
		{
			go_on_plain(conn);
			return CONN_OK;
		}
		conn->has_requested_gss = true;
		conn->startup_len = 0;
		if (send(conn->fd, "N", 1, MSG_NOSIGNAL) != 1)
			return failed(conn, "could not send: %s", strerror(errno));
	}
}

/* Drop the unused TLS session and continue without TLS. */
static void
go_on_plain(Conn *conn)
{
	SSL_free(conn->ssl);
	conn->ssl = NULL;
	conn->is_tls = false;
	conn->may_be_plain = false;
	conn->is_established = true;
}

/*
 * Called by OpenSSL with each whole message.  OpenSSL limits their number and
 * sizes.
 */
static void
keep_message(int is_sent, int version, int content_type, const void *message,
			 size_t len, SSL *ssl, void *conn)
{
	if (content_type == SSL3_RT_HANDSHAKE)
		buf_append(&((Conn *) conn)->transcript, message, len);
}

/*
 * OpenSSL's verify callback.  Runs that of the context, and calls the hook once
 * the result is final: after an error, or after the client's own certificate.
 */
static int
verify_with_hook(int is_ok, X509_STORE_CTX *store)
{
	SSL *ssl =
		X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
	const Conn *conn = BIO_get_data(SSL_get_rbio(ssl));
	CertSummary summary;
	CertChain chain = {0};

	is_ok = SSL_CTX_get_verify_callback(SSL_get_SSL_CTX(ssl))(is_ok, store);
	if (is_ok && X509_STORE_CTX_get_error_depth(store) > 0)
		return 1;
	certinfo_summarize(X509_STORE_CTX_get0_cert(store), &summary);
	if (!is_ok)
	{
		(void) conn->certificate_hook(
			&summary, &chain,
			certinfo_refusal(X509_STORE_CTX_get_error(store)));
		return 0;
	}
	certinfo_describe_chain(X509_STORE_CTX_get0_chain(store), &chain);
	if (conn->certificate_hook(&summary, &chain, CERT_ACCEPTED))
		return 1;
	X509_STORE_CTX_set_error(store, X509_V_ERR_CERT_REVOKED);
	return 0;
}

/* Copy what the handshake has found out: ALPN and the certificate's name. */
static void
remember_handshake(Conn *conn)
{
	const unsigned char *alpn;
	unsigned len;

	Assert(!conn->is_established);
	conn->is_established = true;
	SSL_set_msg_callback(conn->ssl, NULL);
	SSL_get0_alpn_selected(conn->ssl, &alpn, &len);
	if (len > 0 && len < sizeof(conn->alpn))
		memcpy(conn->alpn, alpn, len);
	conn->has_certificate = SSL_get0_peer_certificate(conn->ssl) != NULL;
	if (!tls_session_common_name(conn->ssl, &conn->common_name,
								 &conn->common_name_len))
	{
		conn->common_name = NULL;
		conn->common_name_len = 0;
	}
	/* the client may have sent bytes together with the end of the handshake */
	conn->has_pending = SSL_has_pending(conn->ssl) != 0;
}

/* Bytes that were read ahead at the start of the connection come first. */
static ConnResult
read_plain(Conn *conn, void *data, size_t size, size_t *got)
{
	Assert(!conn->is_tls);
	if (conn->startup_len == 0 || size == 0)
		return receive(conn, data, size, 0, got);
	*got = size_min(size, conn->startup_len);
	memcpy(data, conn->startup, *got);
	conn->startup_len -= *got;
	memmove(conn->startup, conn->startup + *got, conn->startup_len);
	conn->has_pending = conn->startup_len > 0;
	return CONN_OK;
}

/*
 * Call recv() with these flags, and translate the result.  A reset before the
 * connection is established is treated as a normal close.
 */
static ConnResult
receive(Conn *conn, void *data, size_t size, int flags, size_t *got)
{
	ssize_t n;

	do
		n = recv(conn->fd, data, size, flags);
	while (n < 0 && errno == EINTR);
	*got = n > 0 ? (size_t) n : 0;
	if (n > 0)
		return CONN_OK;
	if (n == 0)
		return size == 0 ? CONN_OK : CONN_CLOSED;
	if (errno == EAGAIN || errno == EWOULDBLOCK)
		return CONN_WANT_READ;
	if (errno == ECONNRESET && !conn->is_established)
		return CONN_CLOSED;
	return socket_failed(conn, "could not receive", errno);
}

static ConnResult
write_plain(Conn *conn, const void *data, size_t size, size_t *sent)
{
	ssize_t n;

	Assert(!conn->is_tls && size > 0);
	do
		n = send(conn->fd, data, size, MSG_NOSIGNAL);
	while (n < 0 && errno == EINTR);
	if (n >= 0)
	{
		*sent = (size_t) n;
		return CONN_OK;
	}
	if (errno == EAGAIN || errno == EWOULDBLOCK)
		return CONN_WANT_WRITE;
	return socket_failed(conn, "could not send", errno);
}

/*
 * Fail the handshake with the reason why the peer's certificate was rejected.
 */
static ConnResult
refuse_certificate(Conn *conn)
{
	long reason = SSL_get_verify_result(conn->ssl);

	return failed(conn, "%s certificate refused: %s",
				  SSL_is_server(conn->ssl) ? "client" : "server",
				  tls_verify_error_text(reason));
}

/* Translate the failure of an OpenSSL call. */
static ConnResult
tls_result(Conn *conn, int rc)
{
	int saved_errno = errno;
	char text[200];

	Assert(rc != 1);
	switch (SSL_get_error(conn->ssl, rc))
	{
		case SSL_ERROR_WANT_READ:
			return CONN_WANT_READ;
		case SSL_ERROR_WANT_WRITE:
			return CONN_WANT_WRITE;
		case SSL_ERROR_ZERO_RETURN:
			return CONN_CLOSED;
		case SSL_ERROR_SYSCALL:
			if (!conn->is_established &&
				(saved_errno == ECONNRESET || saved_errno == EPIPE))
			{
				conn->is_broken = true;
				return CONN_CLOSED;
			}
			return socket_failed(conn, "TLS connection broke", saved_errno);
		default:
			break;
	}
	/*
	 * A client that exits does not always send close_notify, and the health
	 * check of a load balancer ends before the handshake.  Treat both as a
	 * normal end: HTTP frames have their own lengths, so truncation is
	 * noticed.
	 */
	if (ERR_GET_REASON(ERR_peek_error()) == SSL_R_UNEXPECTED_EOF_WHILE_READING)
	{
		ERR_clear_error();
		conn->is_broken = true;
		return CONN_CLOSED;
	}
	tls_error_text(text, sizeof(text));
	return failed(conn,
				  conn->is_established ? "TLS error: %s" :
										 "TLS handshake failed: %s",
				  text);
}

/*
 * Fail with an errno value, or with 0 if the peer has closed without an error.
 */
static ConnResult
socket_failed(Conn *conn, const char *what, int error)
{
	conn->is_reset = error == 0 || error == ECONNRESET || error == EPIPE;
	return failed(conn, "%s: %s", what,
				  error != 0 ? strerror(error) : "the peer disconnected");
}

/* Set the error text.  The connection cannot be used any more. */
static ConnResult
failed(Conn *conn, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	vsnprintf(conn->error, sizeof(conn->error), fmt, args);
	va_end(args);
	conn->is_broken = true;
	return CONN_FAILED;
}

/* Write the client's address to conn->peer, for messages. */
static void
name_peer(Conn *conn)
{
	struct sockaddr_storage addr;
	socklen_t len = sizeof(addr);
	char host[INET6_ADDRSTRLEN];
	const struct sockaddr_in *v4 = (const struct sockaddr_in *) &addr;
	const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *) &addr;

	if (getpeername(conn->fd, (struct sockaddr *) &addr, &len) < 0)
	{
		snprintf(conn->peer, sizeof(conn->peer), "unknown");
		return;
	}
	switch (addr.ss_family)
	{
		case AF_INET:
			inet_ntop(AF_INET, &v4->sin_addr, host, sizeof(host));
			snprintf(conn->peer, sizeof(conn->peer), "%s:%u", host,
					 ntohs(v4->sin_port));
			break;
		case AF_INET6:
			/*
			 * an IPv4 client on a [::] listener has an IPv4 address in IPv6
			 * form
			 */
			if (IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr))
			{
				inet_ntop(AF_INET, &v6->sin6_addr.s6_addr[12], host,
						  sizeof(host));
				snprintf(conn->peer, sizeof(conn->peer), "%s:%u", host,
						 ntohs(v6->sin6_port));
				break;
			}
			inet_ntop(AF_INET6, &v6->sin6_addr, host, sizeof(host));
			snprintf(conn->peer, sizeof(conn->peer), "[%s]:%u", host,
					 ntohs(v6->sin6_port));
			break;
		case AF_UNIX:
			snprintf(conn->peer, sizeof(conn->peer), "unix");
			break;
		default:
			snprintf(conn->peer, sizeof(conn->peer), "unknown");
			break;
	}
}

/*
 * If there are unread bytes at close(), the kernel sends a reset, which can
 * reach the client before the last response or alert.  So read the bytes that
 * have arrived, without blocking.
 */
static void
drain(int fd)
{
	char waste[4096];

	shutdown(fd, SHUT_WR);
	for (int i = 0; i < DRAIN_BYTES / (int) sizeof(waste); i++)
		if (recv(fd, waste, sizeof(waste), MSG_DONTWAIT) <= 0)
			break;
}

/* ---- BIO over the connection's socket ---- */

/*
 * Create the BIO method, once.  On failure it stays NULL, and attach_tls()
 * fails.
 */
static void
make_socket_bio_method(void)
{
	BIO_METHOD *fresh;

	fresh = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK,
						 "claviger socket");
	if (fresh == NULL)
		return;
	if (BIO_meth_set_read(fresh, socket_bio_read) != 1 ||
		BIO_meth_set_write(fresh, socket_bio_write) != 1 ||
		BIO_meth_set_ctrl(fresh, socket_bio_ctrl) != 1)
	{
		BIO_meth_free(fresh);
		return;
	}
	socket_bio_method = fresh;
}

static int
socket_bio_read(BIO *bio, char *data, int size)
{
	Conn *conn = BIO_get_data(bio);
	ssize_t n;

	BIO_clear_retry_flags(bio);
	do
		n = recv(conn->fd, data, (size_t) size, 0);
	while (n < 0 && errno == EINTR);
	if (n == 0)
		BIO_set_flags(bio, BIO_FLAGS_IN_EOF);
	else if (n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
		BIO_set_retry_read(bio);
	return (int) n;
}

static int
socket_bio_write(BIO *bio, const char *data, int size)
{
	Conn *conn = BIO_get_data(bio);
	ssize_t n;

	BIO_clear_retry_flags(bio);
	do
		n = send(conn->fd, data, (size_t) size, MSG_NOSIGNAL);
	while (n < 0 && errno == EINTR);
	if (n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK))
		BIO_set_retry_write(bio);
	return (int) n;
}

static long
socket_bio_ctrl(BIO *bio, int cmd, long num, void *ptr)
{
	switch (cmd)
	{
		case BIO_CTRL_EOF:
			return BIO_test_flags(bio, BIO_FLAGS_IN_EOF) != 0;
		case BIO_CTRL_FLUSH:
		case BIO_CTRL_DUP:
			return 1;
		default:
			return 0;
	}
}
