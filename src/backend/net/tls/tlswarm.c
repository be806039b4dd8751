/*
 * tlswarm.c
 *    A TLS handshake of the postmaster with itself, before the first fork.
 *
 * OpenSSL looks up an algorithm when a handshake first needs it, and keeps the
 * result.  The backends inherit these results from the postmaster.  So their
 * handshakes take less time, and the memory is shared by all connections.
 *
 * Only the signer has the server's key, and there is no signer yet.  So the
 * server's side shows a certificate that is made for this handshake.
 *
 * The handshake may fail.  If client certificates are required, it does,
 * because this client has none; by then nearly all algorithms have been used.
 */
#include "server.h"

/* libraries */
#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/ssl.h>

/* this layer and below */
#include "net/tls/certmake.h"
#include "net/tls/remotekey.h"
#include "net/tls/tls.h"

/* a handshake takes 2 or 3 rounds; the limit is for one that never ends */
#define MAX_ROUNDS 20

/* of the certificate that is made here */
static EVP_PKEY *private_key;

static SSL *create_client(SSL_CTX *ctx);
static SSL *create_server(TlsContext *tls);
static size_t sign_here(const SigningRequest *request, uint8_t *signature,
						size_t size);
static bool connect_pair(SSL *client, SSL *server);
static void exchange(SSL *client, SSL *server);

void
tls_context_warm(TlsContext *tls)
{
	SSL_CTX *ctx = SSL_CTX_new(TLS_client_method());
	SSL *client = create_client(ctx);
	SSL *server = create_server(tls);

	remotekey_set_signer(sign_here);
	if (client != NULL && server != NULL && connect_pair(client, server))
		exchange(client, server);
	SSL_free(client);
	SSL_free(server);
	SSL_CTX_free(ctx);
	ERR_clear_error();
	remotekey_set_signer(NULL);
	EVP_PKEY_free(private_key);
	private_key = NULL;
}

/* NULL if there is no ctx, or OpenSSL refuses. */
static SSL *
create_client(SSL_CTX *ctx)
{
	static const uint8_t h2[] = "\x02h2";
	SSL *client = ctx == NULL ? NULL : SSL_new(ctx);

	if (client == NULL)
		return NULL;
	SSL_set_connect_state(client);
	/* this function returns 0 on success */
	if (SSL_set_alpn_protos(client, h2, sizeof(h2) - 1) != 0)
	{
		SSL_free(client);
		return NULL;
	}
	return client;
}

/* Sets private_key. */
static SSL *
create_server(TlsContext *tls)
{
	CertRequest request = {
		.common_name = "localhost",
		.usage = "serverAuth",
		.days = 1,
	};
	SSL *server = tls_session_create(tls);
	X509 *cert = NULL;
	EVP_PKEY *key = NULL;

	if (server == NULL ||
		!certmake_issue(&request, NULL, NULL, &cert, &private_key))
		return server;
	key = remotekey_create(cert);
	SSL_certs_clear(server);
	(void) SSL_use_certificate(server, cert);
	if (key != NULL)
		(void) SSL_use_PrivateKey(server, key);
	EVP_PKEY_free(key);
	X509_free(cert);
	return server;
}

static size_t
sign_here(const SigningRequest *request, uint8_t *signature, size_t size)
{
	return signing_sign(private_key, request, signature, size);
}

/* Join two TLS sessions by buffers in memory. */
static bool
connect_pair(SSL *client, SSL *server)
{
	BIO *client_bio;
	BIO *server_bio;

	if (BIO_new_bio_pair(&client_bio, 0, &server_bio, 0) != 1)
		return false;
	SSL_set_bio(client, client_bio, client_bio);
	SSL_set_bio(server, server_bio, server_bio);
	return true;
}

/* Do a handshake, and send a byte in each direction. */
static void
exchange(SSL *client, SSL *server)
{
	char byte = 0;

	for (int i = 0; i < MAX_ROUNDS; i++)
	{
		int done = SSL_do_handshake(client);

		if (SSL_do_handshake(server) == 1 && done == 1)
			break;
	}
	if (SSL_write(client, &byte, 1) == 1 && SSL_read(server, &byte, 1) == 1 &&
		SSL_write(server, &byte, 1) == 1)
		(void) SSL_read(client, &byte, 1);
}
