/*
 * tls.c
 *    The TLS settings of a port as one checked context.
 *
 * Mistakes in files are found when the context is made, so that a handshake
 * fails only because of what the client sent.  An expired certificate is no
 * mistake: it is served, as by etcd, and the log has a warning (expiry.c).
 * tlsverify.c checks the certificates of clients.
 *
 * Decisions:
 *  - TLS 1.2 and 1.3; for 1.2 only ECDHE with AES-GCM or ChaCha20, because
 *    HTTP/2 forbids the rest (RFC 9113, 9.2.2), unless cipher_suites says else.
 *  - No session is resumed: see forbid_resumption().  So every handshake checks
 *    the revocation list.
 *  - The context has the certificate and a key that calls the signer
 *    (remotekey.h); the private key is in no process that talks to clients.
 *  - When a reload revokes a certificate or removes its CA, the connections of
 *    that client end (tls_session_is_still_good).
 *  - The policy for the verify callback belongs to the SSL_CTX, because
 *    connections may outlive the TlsContext after a reload.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>
#include <stdarg.h>
#include <time.h>

/* libraries */
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "net/tls/certinfo.h"
#include "net/tls/certmake.h"
#include "net/tls/remotekey.h"
#include "tls_internal.h"

#define DEFAULT_CIPHERS "ECDHE+AESGCM:ECDHE+CHACHA20"
#define PEER_READ_BYTES (128 * 1024)
#define SELF_SIGNED_DAYS 36500

/*
 * These options are new in OpenSSL 3.2, but a program that is built with 3.0
 * runs with any later 3.x.  Older libraries ignore the bits.
 */
#ifndef SSL_OP_NO_RX_CERTIFICATE_COMPRESSION
#define SSL_OP_NO_TX_CERTIFICATE_COMPRESSION SSL_OP_BIT(32)
#define SSL_OP_NO_RX_CERTIFICATE_COMPRESSION SSL_OP_BIT(33)
#endif

struct TlsContext
{
	SSL_CTX *ctx;
	CertExpiry *validity;
	Buf trust;
};

static int policy_index = -1;
static int host_index = -1; /* of the expected host in an SSL */

static bool begin_context(TlsJob *job);
static TlsContext *finish_context(TlsJob *job, bool is_good);
static bool prepare_for_clients(TlsJob *job);
static bool prepare_for_peers(TlsJob *job);
static bool set_versions(TlsJob *job);
static bool version_number(TlsJob *job, const char *setting, const char *text,
						   int *version);
static bool set_ciphers(TlsJob *job);
static bool add_cipher(TlsJob *job, const char *name, char *tls12, char *tls13,
					   size_t size);
static bool is_strong(const SSL_CIPHER *cipher);
static const SSL_CIPHER *find_cipher(SSL_CTX *ctx, const char *name);
static bool have_same_ciphers(const SSL_CTX *a, const SSL_CTX *b);
static bool load_certificate(TlsJob *job);
static bool use_remote_key(TlsJob *job);
static bool use_key_file(TlsJob *job);
static bool use_self_signed(TlsJob *job);
static int refuse_passphrase(char *buf, int size, int rwflag, void *was_called);
static bool set_client_certificates(TlsJob *job);
static void forbid_resumption(SSL_CTX *ctx);
static int choose_alpn(SSL *ssl, const unsigned char **out,
					   unsigned char *out_len, const unsigned char *in,
					   unsigned in_len, void *arg);
static void policy_free(void *parent, void *ptr, CRYPTO_EX_DATA *ad, int idx,
						long argl, void *argp);
static void note_date(TlsJob *job, ValidityDate *date, const X509_NAME *subject,
					  const ASN1_TIME *from, const ASN1_TIME *until);
static int64_t seconds_of(const ASN1_TIME *time);

/*
 * Load and check all files for a context.  A context for clients contains no
 * private key, because its signatures come from the signer; one for peers does.
 */
TlsContext *
tls_context_create(const TlsOptions *options, char *error, size_t error_size)
{
	TlsJob job = {.options = options, .error = error, .error_size = error_size};

	Assert(options != NULL && error_size > 0);
	if (options->role == TLS_SERVES_CLIENTS &&
		(!tls_is_set(options->cert_file) || !tls_is_set(options->key_file)))
	{
		tls_complain(&job, "a TLS port needs both cert_file and key_file");
		return NULL;
	}
	if (!begin_context(&job))
		return NULL;
	SSL_CTX_set_options(
		job.ctx, SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA |
					 SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
	SSL_CTX_set_mode(job.ctx, SSL_MODE_ENABLE_PARTIAL_WRITE |
								  SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
	/* one recv() for each record instead of two */
	SSL_CTX_set_read_ahead(job.ctx, 1);
	forbid_resumption(job.ctx);

	return finish_context(&job, set_versions(&job) && set_ciphers(&job) &&
									(options->role == TLS_SERVES_CLIENTS ?
										 prepare_for_clients(&job) :
										 prepare_for_peers(&job)) &&
									set_client_certificates(&job));
}

Bytes
tls_context_trust(const TlsContext *tls)
{
	return buf_bytes(&tls->trust);
}

/* Compare everything that the options of a client port put into a context. */
bool
tls_context_equal(const TlsContext *a, const TlsContext *b)
{
	return bytes_equal(tls_context_trust(a), tls_context_trust(b)) &&
		   SSL_CTX_get_min_proto_version(a->ctx) ==
			   SSL_CTX_get_min_proto_version(b->ctx) &&
		   SSL_CTX_get_max_proto_version(a->ctx) ==
			   SSL_CTX_get_max_proto_version(b->ctx) &&
		   have_same_ciphers(a->ctx, b->ctx) && tls_chain_equal(a->ctx, b->ctx);
}

bool
tls_context_checks_clients(const TlsContext *tls)
{
	return SSL_CTX_get_verify_mode(tls->ctx) != SSL_VERIFY_NONE;
}

bool
tls_context_takes_common_name(const TlsContext *tls)
{
	return tls_policy(tls->ctx)->takes_common_name;
}

/*
 * Rebuild the client checks from the output of tls_context_trust(), for a
 * process that cannot open files.  The result cannot serve connections.
 */
TlsContext *
tls_trust_create(Bytes trust, char *error, size_t error_size)
{
	/* for messages: the text has no paths */
	static const TlsOptions options = {
		.trusted_ca_file = "(published)",
		.crl_file = "(published)",
	};
	TlsJob job = {
		.options = &options, .error = error, .error_size = error_size};

	if (!begin_context(&job))
		return NULL;
	buf_append(&job.trust, trust.data, trust.len);
	return finish_context(&job, tls_use_trust(&job));
}

bool
tls_key_id(const TlsContext *tls, uint8_t id[SIGNING_ID_BYTES])
{
	return signing_key_id(SSL_CTX_get0_certificate(tls->ctx), id);
}

/*
 * Read the private key, and check that it matches the context's certificate.  A
 * key with a passphrase is an error.
 */
EVP_PKEY *
tls_load_key(const TlsContext *tls, const TlsOptions *options, char *error,
			 size_t error_size)
{
	TlsJob job = {.options = options, .error = error, .error_size = error_size};
	const char *path = options->key_file;
	BIO *bio = tls_open_file(&job, tls_names(&job)->key, path);
	bool is_encrypted = false;
	EVP_PKEY *key;

	if (bio == NULL)
		return NULL;
	key = PEM_read_bio_PrivateKey(bio, NULL, refuse_passphrase, &is_encrypted);
	BIO_free(bio);
	if (is_encrypted)
		tls_complain(
			&job,
			"%s \"%s\": the private key is protected by a passphrase, which the server cannot prompt for; remove it with \"openssl pkey -in FILE -out FILE\"",
			tls_names(&job)->key, path);
	else if (key == NULL)
		tls_complain_openssl(&job, tls_names(&job)->key, path);
	else if (X509_check_private_key(SSL_CTX_get0_certificate(tls->ctx), key) ==
			 1)
		return key;
	else
		tls_complain(
			&job,
			"%s \"%s\": the key does not match the certificate in %s \"%s\"",
			tls_names(&job)->key, path, tls_names(&job)->cert,
			options->cert_file);
	ERR_clear_error();
	EVP_PKEY_free(key);
	return NULL;
}

void
tls_context_destroy(TlsContext *tls)
{
	if (tls == NULL)
		return;
	SSL_CTX_free(tls->ctx);
	free(tls->validity);
	buf_free(&tls->trust);
	free(tls);
}

SSL *
tls_session_create(TlsContext *tls)
{
	SSL *ssl = SSL_new(tls->ctx);

	if (ssl == NULL)
		return NULL;
	if (tls_policy(tls->ctx)->role == TLS_DIALS_PEERS)
		SSL_set_connect_state(ssl);
	else
		SSL_set_accept_state(ssl);
	return ssl;
}

void
tls_session_prefer_http1(SSL *ssl, bool allows_h2)
{
	static char only_http1[] = "\x08http/1.1";
	static char both[] = "\x08http/1.1\x02h2";

	/* for choose_alpn() */
	(void) SSL_set_app_data(ssl, allows_h2 ? both : only_http1);
}

/*
 * Note the host for the verify callback, and send it as SNI unless it is an
 * address.
 */
bool
tls_session_expect_host(SSL *ssl, char *host)
{
	size_t len = strlen(host);
	char name[TLSEXT_MAXLEN_host_name + 1];
	struct in_addr unused;

	if (SSL_set_ex_data(ssl, host_index, host) != 1)
		return false;
	/* RFC 6066, 3: the server name is no address, and has no final dot */
	if (strchr(host, ':') != NULL || inet_pton(AF_INET, host, &unused) == 1)
		return true;
	snprintf(name, sizeof(name), "%.*s", (int) len - (host[len - 1] == '.'),
			 host);
	return SSL_set_tlsext_host_name(ssl, name) == 1;
}

const char *
tls_expected_host(const SSL *ssl)
{
	return SSL_get_ex_data(ssl, host_index);
}

/*
 * Return the earliest expiry in the verified chain, or INT64_MAX without one.
 */
int64_t
tls_session_valid_until_s(const SSL *ssl)
{
	STACK_OF(X509) *chain = SSL_get0_verified_chain(ssl);
	int64_t until_s = INT64_MAX;

	for (int i = 0; i < sk_X509_num(chain); i++)
	{
		int64_t end_s = seconds_of(X509_get0_notAfter(sk_X509_value(chain, i)));

		if (end_s < until_s)
			until_s = end_s;
	}
	return until_s;
}

const TlsSettingNames *
tls_names(const TlsJob *job)
{
	static const TlsSettingNames of_client_port = {
		"cert_file", "key_file", "trusted_ca_file", "client_crl_file"};

	return job->options->names != NULL ? job->options->names : &of_client_port;
}

SSL_CTX *
tls_context_ssl(const TlsContext *tls)
{
	return tls->ctx;
}

CertExpiry *
tls_context_validity(TlsContext *tls)
{
	return tls->validity;
}

const TlsPolicy *
tls_policy(const SSL_CTX *ctx)
{
	Assert(policy_index >= 0);
	return SSL_CTX_get_ex_data(ctx, policy_index);
}

void
tls_error_text(char *text, size_t size)
{
	/* the first error in the queue is the cause */
	const char *own;
	int flags;
	unsigned long code = ERR_peek_error_data(&own, &flags);
	const char *reason = code == 0 ? NULL : ERR_reason_error_string(code);

	/* remotekey.c says it in its own words */
	if (ERR_GET_LIB(code) == ERR_LIB_USER && (flags & ERR_TXT_STRING) != 0)
		reason = own;
	if (reason != NULL)
		snprintf(text, size, "%s", reason);
	else if (code != 0 && ERR_SYSTEM_ERROR(code))
		snprintf(text, size, "%s", strerror(ERR_GET_REASON(code)));
	else
		snprintf(text, size, "unknown TLS error %lu", code);
	ERR_clear_error();
}

/*
 * Create the job's SSL_CTX and policy.  On success, finish_context() must
 * follow; on failure the job's error is set.
 */
static bool
begin_context(TlsJob *job)
{
	ERR_clear_error();
	if (policy_index < 0)
		policy_index =
			SSL_CTX_get_ex_new_index(0, NULL, NULL, NULL, policy_free);
	if (host_index < 0)
		host_index = SSL_get_ex_new_index(0, NULL, NULL, NULL, NULL);
	job->ctx = SSL_CTX_new(job->options->role == TLS_DIALS_PEERS ?
							   TLS_client_method() :
							   TLS_server_method());
	job->policy = xcalloc(1, sizeof(*job->policy));
	/* from then on the context frees the policy */
	if (job->ctx == NULL || policy_index < 0 || host_index < 0 ||
		SSL_CTX_set_ex_data(job->ctx, policy_index, job->policy) != 1)
	{
		free(job->policy);
		SSL_CTX_free(job->ctx);
		return tls_complain(job, "OpenSSL could not create a context");
	}
	job->validity = xcalloc(1, sizeof(*job->validity));
	buf_init(&job->trust, NULL);
	return true;
}

/*
 * Turn the job into a context if is_good.  Otherwise free it and return NULL.
 */
static TlsContext *
finish_context(TlsJob *job, bool is_good)
{
	TlsContext *tls;

	if (!is_good)
	{
		ERR_clear_error();
		SSL_CTX_free(job->ctx);
		free(job->validity);
		buf_free(&job->trust);
		return NULL;
	}
	tls = xcalloc(1, sizeof(*tls));
	tls->ctx = job->ctx;
	tls->validity = job->validity;
	tls->trust = job->trust;
	return tls;
}

/*
 * Set up the client port: ALPN, the certificate, and a key that calls the
 * signer.
 */
static bool
prepare_for_clients(TlsJob *job)
{
	/* an idle connection frees its buffers, 34 kB */
	SSL_CTX_set_mode(job->ctx, SSL_MODE_RELEASE_BUFFERS);
	SSL_CTX_set_alpn_select_cb(job->ctx, choose_alpn, NULL);
	/* transcript.c reads only plain Certificate messages */
	SSL_CTX_set_options(job->ctx, SSL_OP_NO_RX_CERTIFICATE_COMPRESSION |
									  SSL_OP_NO_TX_CERTIFICATE_COMPRESSION);
	return load_certificate(job) && use_remote_key(job);
}

/*
 * Set up a context for peers, with the key from its file or a self-signed one.
 */
static bool
prepare_for_peers(TlsJob *job)
{
	const TlsOptions *options = job->options;

	job->policy->role = options->role;
	job->policy->needs_server_usage =
		options->needs_server_usage || options->role == TLS_DIALS_PEERS;
	if (tls_is_set(options->allowed_common_names))
	{
		job->policy->common_names =
			xmalloc(strlen(options->allowed_common_names) + 1);
		strcpy(job->policy->common_names, options->allowed_common_names);
	}
	/* one recv() for several records */
	SSL_CTX_set_default_read_buffer_len(job->ctx, PEER_READ_BYTES);
	if (!tls_is_set(options->cert_file))
		return use_self_signed(job);
	return load_certificate(job) && use_key_file(job);
}

/* Set the range of TLS versions; the default is 1.2 and newer. */
static bool
set_versions(TlsJob *job)
{
	int lowest = TLS1_2_VERSION;
	int highest = 0;

	if (!version_number(job, "tls_min_version", job->options->min_version,
						&lowest) ||
		!version_number(job, "tls_max_version", job->options->max_version,
						&highest))
		return false;
	if (highest != 0 && highest < lowest)
		return tls_complain(job, "tls_max_version %s is below tls_min_version",
							job->options->max_version);
	SSL_CTX_set_min_proto_version(job->ctx, lowest);
	SSL_CTX_set_max_proto_version(job->ctx, highest);
	return true;
}

/* Parse a TLS version setting.  If it is empty, *version is left unchanged. */
static bool
version_number(TlsJob *job, const char *setting, const char *text, int *version)
{
	if (!tls_is_set(text))
		return true;
	if (strcmp(text, "TLS1.2") == 0)
		*version = TLS1_2_VERSION;
	else if (strcmp(text, "TLS1.3") == 0)
		*version = TLS1_3_VERSION;
	else
		return tls_complain(job, "%s \"%s\" must be TLS1.2 or TLS1.3", setting,
							text);
	return true;
}

/*
 * Apply cipher_suites.  OpenSSL has separate lists for TLS 1.2 and 1.3.  If
 * only suites of 1.3 are named, 1.2 is switched off.  If only suites of 1.2 are
 * named, 1.3 keeps its suites, which are all good.
 */
static bool
set_ciphers(TlsJob *job)
{
	char tls12[2048] = "";
	char tls13[2048] = "";
	char names[2048];
	char *save = NULL;

	if (!tls_is_set(job->options->cipher_suites))
	{
		if (SSL_CTX_set_cipher_list(job->ctx, DEFAULT_CIPHERS) != 1)
			return tls_complain(job,
								"OpenSSL does not have the default ciphers");
		return true;
	}
	if (strlen(job->options->cipher_suites) >= sizeof(names))
		return tls_complain(job, "cipher_suites is too long");
	strcpy(names, job->options->cipher_suites);
	for (char *name = strtok_r(names, ", ", &save); name != NULL;
		 name = strtok_r(NULL, ", ", &save))
		if (!add_cipher(job, name, tls12, tls13, sizeof(tls12)))
			return false;

	if (tls12[0] == '\0' && tls13[0] == '\0')
		return tls_complain(
			job, "cipher_suites names no suite with forward secrecy");
	if (tls13[0] != '\0' && SSL_CTX_set_ciphersuites(job->ctx, tls13) != 1)
		return tls_complain(job, "cipher_suites: OpenSSL rejected \"%s\"",
							tls13);
	if (tls12[0] != '\0' && SSL_CTX_set_cipher_list(job->ctx, tls12) != 1)
		return tls_complain(job, "cipher_suites: OpenSSL rejected \"%s\"",
							tls12);
	if (tls12[0] == '\0')
	{
		if (SSL_CTX_get_max_proto_version(job->ctx) == TLS1_2_VERSION)
			return tls_complain(
				job,
				"cipher_suites contains no suite for TLS 1.2, and tls_max_version allows nothing else");
		SSL_CTX_set_min_proto_version(job->ctx, TLS1_3_VERSION);
	}
	return true;
}

/*
 * Append a suite to the list for its TLS version.  Suites that etcd accepts but
 * this server cannot use (3DES, RC4, RSA key exchange) are skipped silently.
 * Testing a name overwrites the context's lists, so the caller must set them
 * afterwards.
 */
static bool
add_cipher(TlsJob *job, const char *name, char *tls12, char *tls13, size_t size)
{
	char long_name[128];
	const char *known = OPENSSL_cipher_name(name);
	char *list = tls12;
	size_t used;

	/* Go still has these weak suites, so lists for etcd may name them */
	if (strncmp(name, "TLS_", 4) == 0 &&
		(strstr(name, "_3DES_") != NULL || strstr(name, "_RC4_") != NULL))
		return true;
	/* etcd's manual uses Go's old names, which lack the hash */
	if (strcmp(known, "(NONE)") == 0)
	{
		snprintf(long_name, sizeof(long_name), "%s_SHA256", name);
		known = OPENSSL_cipher_name(long_name);
	}
	if (strcmp(known, "(NONE)") == 0)
		known = name;

	if (strncmp(known, "TLS_", 4) == 0)
	{
		if (SSL_CTX_set_ciphersuites(job->ctx, known) != 1)
			return tls_complain(job, "cipher_suites: \"%s\" is unknown", name);
		list = tls13;
	}
	/* accept only the name of one suite: "ALL" or "!x" would select others */
	else if (strpbrk(known, ":+!@=") != NULL || strchr(known, '-') == NULL ||
			 SSL_CTX_set_cipher_list(job->ctx, known) != 1 ||
			 !is_strong(find_cipher(job->ctx, known)))
		return tls_complain(job, "cipher_suites: \"%s\" is unknown or insecure",
							name);
	/*
	 * The client would encrypt with the server's key, and the signer only
	 * signs.
	 */
	else if (SSL_CIPHER_get_kx_nid(find_cipher(job->ctx, known)) == NID_kx_rsa)
		return true;

	used = strlen(list);
	if (used + strlen(known) + 2 > size)
		return tls_complain(job, "cipher_suites is too long");
	snprintf(list + used, size - used, "%s%s", used > 0 ? ":" : "", known);
	return true;
}

/*
 * True if the suite encrypts with at least 128 bits and authenticates the
 * server.
 */
static bool
is_strong(const SSL_CIPHER *cipher)
{
	return cipher != NULL && SSL_CIPHER_get_bits(cipher, NULL) >= 128 &&
		   SSL_CIPHER_get_auth_nid(cipher) != NID_auth_null;
}

/* Find a suite in the context's current list, or return NULL. */
static const SSL_CIPHER *
find_cipher(SSL_CTX *ctx, const char *name)
{
	STACK_OF(SSL_CIPHER) *ciphers = SSL_CTX_get_ciphers(ctx);

	for (int i = 0; i < sk_SSL_CIPHER_num(ciphers); i++)
	{
		const SSL_CIPHER *cipher = sk_SSL_CIPHER_value(ciphers, i);

		if (strcmp(SSL_CIPHER_get_name(cipher), name) == 0)
			return cipher;
	}
	return NULL;
}

/* The order matters, because it is the server's preference. */
static bool
have_same_ciphers(const SSL_CTX *a, const SSL_CTX *b)
{
	const STACK_OF(SSL_CIPHER) *of_a = SSL_CTX_get_ciphers(a);
	const STACK_OF(SSL_CIPHER) *of_b = SSL_CTX_get_ciphers(b);
	bool is_same = sk_SSL_CIPHER_num(of_a) == sk_SSL_CIPHER_num(of_b);

	for (int i = 0; is_same && i < sk_SSL_CIPHER_num(of_a); i++)
		is_same = SSL_CIPHER_get_id(sk_SSL_CIPHER_value(of_a, i)) ==
				  SSL_CIPHER_get_id(sk_SSL_CIPHER_value(of_b, i));
	return is_same;
}

/* Load the server's chain, and note the dates of its certificates. */
static bool
load_certificate(TlsJob *job)
{
	STACK_OF(X509) *chain = NULL;

	if (!tls_load_chain(job))
		return false;
	if (X509_digest(SSL_CTX_get0_certificate(job->ctx), EVP_sha256(),
					job->policy->certificate_digest, NULL) != 1)
		return tls_complain(job, "SHA-256 is not available");
	tls_note_certificate(job, tls_names(job)->cert,
						 SSL_CTX_get0_certificate(job->ctx));
	SSL_CTX_get0_chain_certs(job->ctx, &chain);
	for (int i = 0; i < sk_X509_num(chain); i++)
		tls_note_certificate(job, tls_names(job)->cert,
							 sk_X509_value(chain, i));
	return true;
}

/*
 * Install a stand-in key that sends each signature to the signer (remotekey.h).
 */
static bool
use_remote_key(TlsJob *job)
{
	EVP_PKEY *key = remotekey_create(SSL_CTX_get0_certificate(job->ctx));
	bool is_good = key != NULL && SSL_CTX_use_PrivateKey(job->ctx, key) == 1;

	EVP_PKEY_free(key);
	return is_good ||
		   tls_complain(job, "%s \"%s\": TLS cannot use a key of this type",
						tls_names(job)->cert, job->options->cert_file);
}

/* Load the real private key into the context.  For peer contexts only. */
static bool
use_key_file(TlsJob *job)
{
	EVP_PKEY *key = tls_load_key(&(TlsContext) {.ctx = job->ctx}, job->options,
								 job->error, job->error_size);
	bool is_good;

	if (key == NULL)
		return false;
	is_good = SSL_CTX_use_PrivateKey(job->ctx, key) == 1;
	EVP_PKEY_free(key);
	return is_good || tls_complain_openssl(job, tls_names(job)->key,
										   job->options->key_file);
}

/*
 * Generate a certificate in memory.  No peer can verify it, so its name and
 * dates do not matter.
 */
static bool
use_self_signed(TlsJob *job)
{
	CertRequest request = {
		.common_name = "claviger",
		.usage = "serverAuth,clientAuth",
		.days = SELF_SIGNED_DAYS,
	};
	X509 *cert;
	EVP_PKEY *key;
	bool is_good = certmake_issue(&request, NULL, NULL, &cert, &key) &&
				   SSL_CTX_use_cert_and_key(job->ctx, cert, key, NULL, 1) == 1;

	X509_free(cert);
	EVP_PKEY_free(key);
	return is_good ||
		   tls_complain(job, "OpenSSL could not create a certificate");
}

/*
 * Passphrase callback that fails instead of prompting, and notes that it was
 * called.
 */
static int
refuse_passphrase(char *buf, int size, int rwflag, void *was_called)
{
	*(bool *) was_called = true;
	return -1;
}

/*
 * Load the trusted CAs, and reject settings that would have no effect without
 * them.
 */
static bool
set_client_certificates(TlsJob *job)
{
	const TlsOptions *options = job->options;

	if (!tls_is_set(options->trusted_ca_file))
	{
		if (options->client_cert_auth)
			return tls_complain(job,
								"client_cert_auth requires trusted_ca_file");
		if (tls_is_set(options->crl_file))
			return tls_complain(job,
								"client_crl_file requires trusted_ca_file");
		if (tls_is_set(options->allowed_hostnames))
			return tls_complain(
				job, "client_cert_allowed_hostname requires trusted_ca_file");
	}
	return tls_read_trust(job) && tls_use_trust(job);
}

/*
 * Every handshake is a full one.  The keys of session tickets would have to be
 * in all backends, and a compromised backend could read the connections of
 * others with them.
 */
static void
forbid_resumption(SSL_CTX *ctx)
{
	/* a process serves one connection: its own cache would never be hit */
	SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
	SSL_CTX_set_options(ctx, SSL_OP_NO_TICKET);
	SSL_CTX_set_num_tickets(ctx, 0);
}

/*
 * Prefer h2 to http/1.1, whatever the client prefers.  libpq offers postgresql
 * since version 17.  Only called if the client uses ALPN.
 */
static int
choose_alpn(SSL *ssl, const unsigned char **out, unsigned char *out_len,
			const unsigned char *in, unsigned in_len, void *arg)
{
	const char *ours = SSL_get_app_data(ssl);
	unsigned char *chosen;

	if (ours == NULL)
		ours = "\x02h2\x08http/1.1\x0apostgresql";
	if (SSL_select_next_proto(&chosen, out_len, (const unsigned char *) ours,
							  (unsigned) strlen(ours), in,
							  in_len) != OPENSSL_NPN_NEGOTIATED)
		return SSL_TLSEXT_ERR_ALERT_FATAL;
	*out = chosen;
	return SSL_TLSEXT_ERR_OK;
}

/*
 * Called by OpenSSL when the SSL_CTX is freed, which may be after its
 * TlsContext.
 */
static void
policy_free(void *parent, void *ptr, CRYPTO_EX_DATA *ad, int idx, long argl,
			void *argp)
{
	if (ptr != NULL)
		tls_policy_destroy(ptr);
}

/*
 * Open the file that a setting names.  Returns NULL with the job's error set.
 */
BIO *
tls_open_file(TlsJob *job, const char *setting, const char *path)
{
	BIO *bio;

	errno = 0;
	bio = BIO_new_file(path, "r");
	if (bio == NULL)
	{
		tls_complain(job, "%s \"%s\": %s", setting, path,
					 errno != 0 ? strerror(errno) : "cannot be opened");
		ERR_clear_error();
	}
	return bio;
}

/* Set the job's error.  Returns false, for use in a return statement. */
bool
tls_complain(TlsJob *job, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	vsnprintf(job->error, job->error_size, fmt, args);
	va_end(args);
	return false;
}

/* Set the job's error from OpenSSL's error queue.  Returns false. */
bool
tls_complain_openssl(TlsJob *job, const char *setting, const char *path)
{
	char reason[256];

	/* OpenSSL says "no start line" for a file that is not PEM */
	if (ERR_GET_LIB(ERR_peek_error()) == ERR_LIB_PEM &&
		ERR_GET_REASON(ERR_peek_error()) == PEM_R_NO_START_LINE)
	{
		ERR_clear_error();
		return tls_complain(
			job,
			"%s \"%s\": the file contains no PEM data of the expected type",
			setting, path);
	}
	tls_error_text(reason, sizeof(reason));
	return tls_complain(job, "%s \"%s\": %s", setting, path, reason);
}

/* ---- dates, for expiry.c ---- */

void
tls_note_certificate(TlsJob *job, const char *setting, X509 *cert)
{
	ValidityDate date = {.is_list = false};
	BIGNUM *serial = ASN1_INTEGER_to_BN(X509_get0_serialNumber(cert), NULL);
	char *text = serial == NULL ? NULL : BN_bn2hex(serial);

	snprintf(date.setting, sizeof(date.setting), "%s", setting);
	snprintf(date.serial, sizeof(date.serial), "%s", text == NULL ? "" : text);
	note_date(job, &date, X509_get_subject_name(cert),
			  X509_get0_notBefore(cert), X509_get0_notAfter(cert));
	OPENSSL_free(text);
	BN_free(serial);
}

void
tls_note_list(TlsJob *job, X509_CRL *crl)
{
	ValidityDate date = {.is_list = true};

	snprintf(date.setting, sizeof(date.setting), "%s", tls_names(job)->crl);
	/* a list without a date never expires */
	if (X509_CRL_get0_nextUpdate(crl) != NULL)
		note_date(job, &date, X509_CRL_get_issuer(crl),
				  X509_CRL_get0_lastUpdate(crl), X509_CRL_get0_nextUpdate(crl));
}

/* Complete *date and keep it, for warnings and metrics about expiry. */
static void
note_date(TlsJob *job, ValidityDate *date, const X509_NAME *subject,
		  const ASN1_TIME *from, const ASN1_TIME *until)
{
	Buf text = {0};

	certinfo_put_name(subject, &text);
	certid_fingerprint(BYTES_EMPTY, buf_bytes(&text), date->subject_digest);
	buf_put_u8(&text, '\0');
	snprintf(date->subject, sizeof(date->subject), "%.*s",
			 (int) sizeof(date->subject) - 1, (const char *) text.data);
	buf_free(&text);
	date->from_s = seconds_of(from);
	date->until_s = seconds_of(until);
	expiry_add(job->validity, date);
}

/* Seconds since 1970; 0 if it is no valid date. */
static int64_t
seconds_of(const ASN1_TIME *time)
{
	struct tm tm;

	return ASN1_TIME_to_tm(time, &tm) == 1 ? (int64_t) timegm(&tm) : 0;
}
