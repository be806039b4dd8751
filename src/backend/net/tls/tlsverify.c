/*
 * tlsverify.c
 *    Checks the certificates of clients and peers, and reads the name in them.
 *
 * OpenSSL builds and checks the chain.  Where its rules differ from those of
 * Go, and so of etcd, this file decides, so that certificates that work with
 * etcd work here:
 *
 * - Several trusted CAs may have the same subject name.  OpenSSL would take the
 *   first of them unless the certificate has an AuthorityKeyIdentifier; here a
 *   CA counts as the issuer only if its key made the signature.
 * - Each certificate of the chain that limits its usage must allow clientAuth,
 *   or any usage (anyExtendedKeyUsage).
 * - A revocation list speaks of the certificates of its own CA only.  One whose
 *   nextUpdate has passed stays in force: a list that nobody renewed must
 *   neither lock out all clients nor let the revoked ones in.
 *
 * One difference remains: OpenSSL builds no chain for a certificate that looks
 * self-signed.  Overruling that error would skip the checks of the CA's dates
 * and constraints, so such a certificate is refused with its real cause.
 */
#include "server.h"

/* libraries */
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/bytes.h"
#include "lib/codec.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "net/tls/certinfo.h"
#include "tls_internal.h"

/* OpenSSL reads texts in memory up to INT_MAX bytes */
#define FILE_MAX_BYTES ((size_t) 1024 * 1024 * 1024)
#define FILE_PART 65536
/* the index of a store's ex_data that OpenSSL leaves to the application */
#define STORE_APP_DATA 0

/* OpenSSL 4 has added const to the arguments of the callback is_issuer() */
#if OPENSSL_VERSION_MAJOR >= 4
typedef const X509 CallbackCert;
#else
typedef X509 CallbackCert;
#endif

static bool append_file(TlsJob *job, const char *setting, const char *path);
static BIO *open_text(Bytes text);
static STACK_OF(X509) *read_certificates(const char *path);
static bool vouches_for(X509 *ca, X509 *other);
static bool load_trusted_ca(TlsJob *job, Bytes text);
static bool load_lists(TlsJob *job, Bytes text);
static void add_list(TlsJob *job, X509_CRL *crl);
static void set_hostnames(TlsJob *job, Bytes names);
static int is_issuer(X509_STORE_CTX *store, CallbackCert *cert,
					 CallbackCert *issuer);
static const STACK_OF(X509) *authorities_of(X509_STORE_CTX *store);
static bool is_trusted(X509_STORE_CTX *store, const X509 *cert);
static int verify_now(X509_STORE_CTX *store, void *policy);
static int verify_client(int is_ok, X509_STORE_CTX *store);
static bool is_mistaken_for_root(X509_STORE_CTX *store);
static int check_certificate(X509_STORE_CTX *store, const SSL *ssl);
static bool has_usage(X509 *cert, uint32_t usage);
static bool matches_common_name(X509 *cert, const char *allowed);
static bool is_revoked(const TlsPolicy *policy, X509 *cert, X509 *issuer);
static bool matches_hostname(X509 *cert, const TlsPolicy *policy);
static bool has_zero_in_name(X509 *cert);
static bool last_common_name(X509 *cert, uint8_t **name, size_t *len);
static void add_names(const TlsPolicy *policy, STACK_OF(X509) *chain,
					  Buf *names);
static const X509 *nearest_authority(const TlsPolicy *policy,
									 STACK_OF(X509) *chain);
static void add_subject(Buf *names, const char *kind, const X509 *cert);
static void add_name(Buf *names, const char *kind, const uint8_t *name,
					 size_t len);
static int verify_chain(SSL_CTX *ctx, X509 *cert, STACK_OF(X509) *chain,
						TranscriptClient *verified);
static const char *cause_of(int error);

/*
 * The text: client_cert_auth (u8), then with their lengths the allowed names,
 * the bytes of trusted_ca_file, and those of client_crl_file.  A file that is
 * not set has no bytes.
 */
bool
tls_read_trust(TlsJob *job)
{
	const TlsOptions *options = job->options;

	buf_put_u8(&job->trust, options->client_cert_auth);
	buf_put_bytes(&job->trust, bytes_from_cstr(options->allowed_hostnames));
	return append_file(job, tls_names(job)->ca, options->trusted_ca_file) &&
		   append_file(job, tls_names(job)->crl, options->crl_file);
}

bool
tls_trust_split(Bytes text, TlsTrust *trust)
{
	Codec c = codec_decoder(text, NULL);

	return codec_flags(&c, &trust->takes_common_name) &&
		   codec_bytes(&c, &trust->hostnames) &&
		   codec_bytes(&c, &trust->authorities) &&
		   codec_bytes(&c, &trust->lists) && cursor_left(&c.cur) == 0;
}

bool
tls_use_trust(TlsJob *job)
{
	X509_STORE *store = SSL_CTX_get_cert_store(job->ctx);
	TlsTrust trust;

	if (!tls_trust_split(buf_bytes(&job->trust), &trust))
		return tls_complain(job, "the published certificates cannot be read");
	job->policy->takes_common_name = trust.takes_common_name;
	if (trust.authorities.len == 0)
		return true;
	if (!load_trusted_ca(job, trust.authorities) ||
		!load_lists(job, trust.lists))
		return false;
	set_hostnames(job, trust.hostnames);
	/*
	 * all certificates in trusted_ca_file are trusted, roots or not (as in Go)
	 */
	X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN);
	/* check_certificate() checks the purpose instead */
	X509_STORE_set_purpose(store, X509_PURPOSE_ANY);
	X509_STORE_set_check_issued(store, is_issuer);
	SSL_CTX_set_verify(job->ctx,
					   SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT,
					   verify_client);
	SSL_CTX_set_cert_verify_callback(job->ctx, verify_now, job->policy);
	return true;
}

void
tls_policy_destroy(TlsPolicy *policy)
{
	for (uint32_t i = 0; i < policy->nlists; i++)
		X509_CRL_free(policy->lists[i].crl);
	free(policy->lists);
	sk_X509_pop_free(policy->authorities, X509_free);
	free(policy->hostnames);
	free(policy->common_names);
	free(policy);
}

bool
tls_session_common_name(const SSL *ssl, uint8_t **name, size_t *len)
{
	X509 *cert = SSL_get0_peer_certificate(ssl);

	if (!tls_policy(SSL_get_SSL_CTX(ssl))->takes_common_name || cert == NULL ||
		SSL_get_verify_result(ssl) != X509_V_OK)
		return false;
	return last_common_name(cert, name, len);
}

void
tls_session_names(const SSL *ssl, Buf *names)
{
	X509 *cert = SSL_get0_peer_certificate(ssl);

	if (cert != NULL && SSL_get_verify_mode(ssl) != SSL_VERIFY_NONE &&
		SSL_get_verify_result(ssl) == X509_V_OK)
		add_names(tls_policy(SSL_get_SSL_CTX(ssl)),
				  SSL_get0_verified_chain(ssl), names);
}

bool
tls_session_is_still_good(TlsContext *now, const SSL *ssl)
{
	SSL_CTX *ctx = tls_context_ssl(now);
	X509 *cert = SSL_get0_peer_certificate(ssl);
	CertChain recorded;
	TranscriptClient current = {0};
	Buf names = {0};
	bool is_good;

	if (tls_policy(SSL_get_SSL_CTX(ssl))->takes_common_name !=
		tls_policy(ctx)->takes_common_name)
		return false;
	if (SSL_CTX_get_verify_mode(ctx) == SSL_VERIFY_NONE)
		return true;
	if (cert == NULL || SSL_get_verify_result(ssl) != X509_V_OK ||
		verify_chain(ctx, cert, SSL_get_peer_cert_chain(ssl), &current) !=
			X509_V_OK)
		return false;
	certinfo_describe_chain(SSL_get0_verified_chain(ssl), &recorded);
	tls_session_names(ssl, &names);
	is_good = certid_chain_covers(&recorded, &current.chain) &&
			  (tls_policy(ctx)->role != TLS_SERVES_CLIENTS ||
			   bytes_equal(buf_bytes(&names), buf_bytes(&current.names)));
	buf_free(&names);
	buf_free(&current.names);
	return is_good;
}

const char *
tls_own_fault(const TlsContext *tls)
{
	SSL_CTX *ctx = tls_context_ssl(tls);
	X509 *cert = SSL_CTX_get0_certificate(ctx);
	const time_t now = time(NULL);

	if (ASN1_TIME_cmp_time_t(X509_get0_notAfter(cert), now) <= 0)
		return "expired";
	if (ASN1_TIME_cmp_time_t(X509_get0_notBefore(cert), now) > 0)
		return "not yet valid";
	if (tls_policy(ctx)->role == TLS_DIALS_PEERS)
		return has_usage(cert, XKU_SSL_CLIENT) ?
				   NULL :
				   "the extended key usage lacks clientAuth";
	return has_usage(cert, XKU_SSL_SERVER) ?
			   NULL :
			   "the extended key usage lacks serverAuth";
}

const char *
tls_own_refusal(const TlsContext *tls, const TlsContext *verifier)
{
	SSL_CTX *ctx = tls_context_ssl(tls);
	STACK_OF(X509) *chain = NULL;

	SSL_CTX_get0_chain_certs(ctx, &chain);
	return tls_chain_refusal(verifier, SSL_CTX_get0_certificate(ctx), chain,
							 NULL);
}

const char *
tls_chain_refusal(const TlsContext *verifier, X509 *cert, STACK_OF(X509) *chain,
				  TranscriptClient *verified)
{
	return cause_of(
		verify_chain(tls_context_ssl(verifier), cert, chain, verified));
}

/* Put an X509_V code into words, including those that this file sets. */
const char *
tls_verify_error_text(long error)
{
	if (error == X509_V_ERR_APPLICATION_VERIFICATION)
		return "its common name is not allowed";
	if (error == X509_V_ERR_MISSING_AUTHORITY_KEY_IDENTIFIER)
		return "it has the same subject as its CA and lacks key identifiers, so it looks self-signed; issue it with another subject";
	return X509_verify_cert_error_string(error);
}

bool
tls_own_has_host(const TlsContext *tls, const char *host)
{
	return tls_certificate_has_host(
		SSL_CTX_get0_certificate(tls_context_ssl(tls)), host);
}

bool
tls_authorities_overlap(const char *path, const char *other_path)
{
	STACK_OF(X509) *ones = read_certificates(path);
	STACK_OF(X509) *others = read_certificates(other_path);
	bool overlap = false;

	for (int i = 0; i < sk_X509_num(ones); i++)
	{
		for (int k = 0; k < sk_X509_num(others) && !overlap; k++)
			overlap =
				vouches_for(sk_X509_value(ones, i), sk_X509_value(others, k)) ||
				vouches_for(sk_X509_value(others, k), sk_X509_value(ones, i));
	}
	sk_X509_pop_free(ones, X509_free);
	sk_X509_pop_free(others, X509_free);
	ERR_clear_error();
	return overlap;
}

/* List the CAs of a file by the names that HBA rules use for them. */
void
tls_authority_names(const char *path, Buf *names)
{
	STACK_OF(X509) *certs = read_certificates(path);

	for (int i = 0; i < sk_X509_num(certs); i++)
		add_subject(names, "", sk_X509_value(certs, i));
	sk_X509_pop_free(certs, X509_free);
	ERR_clear_error();
}

/* ---- files ---- */

/* As many as can be read.  The caller frees them. */
static STACK_OF(X509) *
read_certificates(const char *path)
{
	STACK_OF(X509) *certs = sk_X509_new_null();
	BIO *bio = BIO_new_file(path, "r");
	X509 *cert;

	while (bio != NULL &&
		   (cert = PEM_read_bio_X509(bio, NULL, NULL, NULL)) != NULL)
	{
		if (sk_X509_push(certs, cert) <= 0)
			elog_fatal_errno(ENOMEM, "out of memory");
	}
	BIO_free(bio);
	return certs;
}

/* Does trust in ca extend to the certificates that the other CA issues? */
static bool
vouches_for(X509 *ca, X509 *other)
{
	return EVP_PKEY_eq(X509_get0_pubkey(ca), X509_get0_pubkey(other)) == 1 ||
		   (X509_check_issued(ca, other) == X509_V_OK &&
			X509_verify(other, X509_get0_pubkey(ca)) == 1);
}

/* Append the bytes of a file to the job's text. */
static bool
append_file(TlsJob *job, const char *setting, const char *path)
{
	BIO *bio;
	Buf text;
	int n;
	bool is_empty;

	if (!tls_is_set(path))
	{
		buf_put_bytes(&job->trust, BYTES_EMPTY);
		return true;
	}
	bio = tls_open_file(job, setting, path);
	if (bio == NULL)
		return false;
	buf_init(&text, NULL);
	while ((n = BIO_read(bio, buf_reserve(&text, FILE_PART), FILE_PART)) > 0 &&
		   text.len <= FILE_MAX_BYTES)
		text.len += (size_t) n;
	BIO_free(bio);
	buf_put_bytes(&job->trust, buf_bytes(&text));
	is_empty = text.len == 0;
	buf_free(&text);
	if (ERR_peek_error() != 0)
		return tls_complain_openssl(job, setting, path);
	if (n > 0)
		return tls_complain(job, "%s \"%s\": larger than 1 GiB", setting, path);
	return !is_empty ||
		   tls_complain(job, "%s \"%s\": the file is empty", setting, path);
}

/* NULL if there is no memory for it. */
static BIO *
open_text(Bytes text)
{
	Assert(text.len <= INT_MAX);
	return BIO_new_mem_buf(text.data, (int) text.len);
}

/*
 * Trust each certificate in the PEM text, and name it to clients.  There must
 * be at least one.
 */
static bool
load_trusted_ca(TlsJob *job, Bytes text)
{
	const char *path = job->options->trusted_ca_file;
	BIO *bio = open_text(text);
	X509_STORE *store = SSL_CTX_get_cert_store(job->ctx);
	X509 *cert;
	int n = 0;

	if (bio == NULL)
		return tls_complain_openssl(job, tls_names(job)->ca, path);
	while ((cert = PEM_read_bio_X509(bio, NULL, NULL, NULL)) != NULL)
	{
		bool is_added = X509_STORE_add_cert(store, cert) == 1 &&
						SSL_CTX_add_client_CA(job->ctx, cert) == 1;

		/*
		 * Decode the extensions before threads share the certificate.  OpenSSL
		 * would do it in the first handshake, and ThreadSanitizer cannot see
		 * how the library orders that.
		 */
		if (job->options->role != TLS_SERVES_CLIENTS)
			(void) X509_get_extension_flags(cert);
		tls_note_certificate(job, tls_names(job)->ca, cert);
		X509_free(cert);
		if (!is_added)
		{
			BIO_free(bio);
			return tls_complain_openssl(job, tls_names(job)->ca, path);
		}
		n++;
	}
	BIO_free(bio);
	/* OpenSSL reports the end of the file as the error "no start line" */
	if (n == 0 || ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE)
		return tls_complain_openssl(job, tls_names(job)->ca, path);
	ERR_clear_error();
	/* threads can walk this list without the store's lock */
	job->policy->authorities = X509_STORE_get1_all_certs(store);
	if (job->policy->authorities == NULL ||
		X509_STORE_set_ex_data(store, STORE_APP_DATA,
							   job->policy->authorities) != 1)
		elog_fatal_errno(ENOMEM, "out of memory");
	return true;
}

/* Read PEM with any number of lists, or one list in DER. */
static bool
load_lists(TlsJob *job, Bytes text)
{
	const char *path = job->options->crl_file;
	BIO *bio;
	X509_CRL *crl;

	if (text.len == 0)
		return true;
	bio = open_text(text);
	if (bio == NULL)
		return tls_complain_openssl(job, tls_names(job)->crl, path);
	while ((crl = PEM_read_bio_X509_CRL(bio, NULL, NULL, NULL)) != NULL)
		add_list(job, crl);
	if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE)
	{
		BIO_free(bio);
		return tls_complain_openssl(job, tls_names(job)->crl, path);
	}
	if (job->policy->nlists == 0 && BIO_reset(bio) == 1 &&
		(crl = d2i_X509_CRL_bio(bio, NULL)) != NULL)
		add_list(job, crl);
	BIO_free(bio);
	ERR_clear_error();
	if (job->policy->nlists == 0)
		return tls_complain(
			job, "%s \"%s\": the file contains no revocation list (PEM or DER)",
			tls_names(job)->crl, path);
	for (size_t i = 0; i < job->policy->nlists; i++)
	{
		if (certinfo_is_exported_list(job->policy->lists[i].crl))
			return tls_complain(
				job,
				"%s \"%s\": this list was exported for etcd and has no effect here; unset the setting, and revoke its client certificates with REVOKE CERTIFICATE",
				tls_names(job)->crl, path);
	}
	return true;
}

/* Takes over crl.  Finds the trusted CA that signed it. */
static void
add_list(TlsJob *job, X509_CRL *crl)
{
	TlsPolicy *policy = job->policy;
	RevocationList *list;
	X509_REVOKED *unused;

	array_reserve(NULL, policy->lists, policy->lists_cap, policy->nlists + 1);
	list = &policy->lists[policy->nlists++];
	*list = (RevocationList) {.crl = crl};
	for (int i = 0;
		 i < sk_X509_num(policy->authorities) && list->signer == NULL; i++)
	{
		X509 *ca = sk_X509_value(policy->authorities, i);

		if (X509_NAME_cmp(X509_get_subject_name(ca),
						  X509_CRL_get_issuer(crl)) == 0 &&
			X509_CRL_verify(crl, X509_get0_pubkey(ca)) == 1)
			list->signer = X509_get0_pubkey(ca);
	}
	ERR_clear_error();
	/*
	 * the first search sorts the list, whatever it looks for; do it once here,
	 * not in each backend
	 */
	(void) X509_CRL_get0_by_serial(
		crl, &unused,
		X509_get0_serialNumber(sk_X509_value(policy->authorities, 0)));
	tls_note_list(job, crl);
}

/* Convert "a, b" to a\0b\0. */
static void
set_hostnames(TlsJob *job, Bytes names)
{
	TlsPolicy *policy = job->policy;
	char *copy;
	char *save = NULL;

	if (names.len == 0)
		return;
	copy = xcalloc(1, names.len + 1);
	memcpy(copy, names.data, names.len);
	policy->hostnames = xmalloc(names.len + 2);
	for (char *name = strtok_r(copy, ", ", &save); name != NULL;
		 name = strtok_r(NULL, ", ", &save))
	{
		strcpy(policy->hostnames + policy->hostnames_len, name);
		policy->hostnames_len += strlen(name) + 1;
	}
	free(copy);
}

/* ---- in a handshake ---- */

/*
 * OpenSSL calls this for each certificate whose name fits, until one is the
 * issuer.
 *
 * The signature is checked only for trusted certificates, of which there are
 * few.  A client could send a hundred certificates with the same name, and
 * checking each against each would take very long.
 */
static int
is_issuer(X509_STORE_CTX *store, CallbackCert *cert, CallbackCert *issuer)
{
	bool is_one = X509_check_issued(issuer, cert) == X509_V_OK &&
				  (!is_trusted(store, issuer) ||
				   X509_verify(cert, X509_get0_pubkey(issuer)) == 1);

	ERR_clear_error();
	return is_one;
}

/*
 * The trusted CAs of a verification.  They are found through the store, because
 * OpenSSL has no session at hand when it builds the server's own chain.
 */
static const STACK_OF(X509) *
authorities_of(X509_STORE_CTX *store)
{
	return X509_STORE_get_ex_data(X509_STORE_CTX_get0_store(store),
								  STORE_APP_DATA);
}

/* Is cert one of the store's own objects?  An equal copy does not count. */
static bool
is_trusted(X509_STORE_CTX *store, const X509 *cert)
{
	const STACK_OF(X509) *authorities = authorities_of(store);

	Assert(authorities != NULL);
	for (int i = 0; i < sk_X509_num(authorities); i++)
	{
		if (sk_X509_value(authorities, i) == cert)
			return true;
	}
	return false;
}

/*
 * OpenSSL calls this for each error, and for each certificate of a chain
 * without errors; the client's own certificate comes last.  An error is never
 * overruled.
 */
static int
verify_client(int is_ok, X509_STORE_CTX *store)
{
	SSL *ssl =
		X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
	int error;

	if (!is_ok)
	{
		if (is_mistaken_for_root(store))
			X509_STORE_CTX_set_error(
				store, X509_V_ERR_MISSING_AUTHORITY_KEY_IDENTIFIER);
		return 0;
	}
	error = check_certificate(store, ssl);
	if (error != X509_V_OK)
		X509_STORE_CTX_set_error(store, error);
	return error == X509_V_OK;
}

/*
 * X509_verify_cert(), by the cluster's time of day for a client.  A peer is
 * checked by the system clock: the cluster's time comes from the peers, so a
 * wrong one must not keep them from connecting.
 */
static int
verify_now(X509_STORE_CTX *store, void *policy)
{
	if (((const TlsPolicy *) policy)->role == TLS_SERVES_CLIENTS)
		X509_STORE_CTX_set_time(store, 0, (time_t) clock_realtime_s());
	return X509_verify_cert(store);
}

/* Has a trusted CA issued the certificate that OpenSSL calls self-signed? */
static bool
is_mistaken_for_root(X509_STORE_CTX *store)
{
	const int error = X509_STORE_CTX_get_error(store);
	X509 *cert = X509_STORE_CTX_get_current_cert(store);
	const STACK_OF(X509) *authorities = authorities_of(store);

	if (error != X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT &&
		error != X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN)
		return false;
	for (int i = 0; i < sk_X509_num(authorities); i++)
	{
		if (is_issuer(store, cert, sk_X509_value(authorities, i)))
			return true;
	}
	return false;
}

/*
 * Check the current certificate of a chain for purpose and revocation, and the
 * client's own for its names too.  Returns an X509_V code.
 */
static int
check_certificate(X509_STORE_CTX *store, const SSL *ssl)
{
	const TlsPolicy *policy = tls_policy(SSL_get_SSL_CTX(ssl));
	const char *host = tls_expected_host(ssl);
	X509 *cert = X509_STORE_CTX_get_current_cert(store);

	if (cert == NULL)
		return X509_V_OK;
	if (X509_STORE_CTX_get_error_depth(store) >= CERT_MAX_CHAIN)
		return X509_V_ERR_CERT_CHAIN_TOO_LONG;
	if ((policy->role != TLS_DIALS_PEERS && !has_usage(cert, XKU_SSL_CLIENT)) ||
		(policy->needs_server_usage && !has_usage(cert, XKU_SSL_SERVER)))
		return X509_V_ERR_INVALID_PURPOSE;
	if (is_revoked(policy, cert, X509_STORE_CTX_get0_current_issuer(store)))
		return X509_V_ERR_CERT_REVOKED;
	if (X509_STORE_CTX_get_error_depth(store) > 0)
		return X509_V_OK;
	/* a host that is not sent as the server name is an address */
	if (host != NULL && !tls_certificate_has_host(cert, host))
		return SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name) == NULL ?
				   X509_V_ERR_IP_ADDRESS_MISMATCH :
				   X509_V_ERR_HOSTNAME_MISMATCH;
	if (policy->hostnames_len > 0 && !matches_hostname(cert, policy))
		return X509_V_ERR_HOSTNAME_MISMATCH;
	if (policy->common_names != NULL &&
		!matches_common_name(cert, policy->common_names))
		return X509_V_ERR_APPLICATION_VERIFICATION;
	/* "root\0.evil.example" must not be mistaken for root */
	if (policy->takes_common_name && has_zero_in_name(cert))
		return X509_V_ERR_APPLICATION_VERIFICATION;
	return X509_V_OK;
}

/* OpenSSL sets all bits if the certificate does not limit its usage. */
static bool
has_usage(X509 *cert, uint32_t usage)
{
	return (X509_get_extended_key_usage(cert) & (usage | XKU_ANYEKU)) != 0;
}

/* A CN may contain blanks, so only those behind a comma are skipped. */
static bool
matches_common_name(X509 *cert, const char *allowed)
{
	uint8_t *name;
	size_t len;
	bool matches = false;

	if (!last_common_name(cert, &name, &len))
		return false;
	while (*allowed != '\0' && !matches)
	{
		size_t n = strcspn(allowed, ",");

		matches =
			n > 0 && bytes_equal(bytes_make(allowed, n), bytes_make(name, len));
		allowed += n + strspn(allowed + n, ", ");
	}
	free(name);
	return matches;
}

/*
 * Is the certificate on a list of its CA?  The list must be signed by the key
 * that signed the certificate.  If one of these keys is not known (a trusted
 * CA that is no root), the name of the CA decides.
 */
static bool
is_revoked(const TlsPolicy *policy, X509 *cert, X509 *issuer)
{
	const EVP_PKEY *key =
		issuer == NULL || issuer == cert ? NULL : X509_get0_pubkey(issuer);

	for (uint32_t i = 0; i < policy->nlists; i++)
	{
		const RevocationList *list = &policy->lists[i];
		X509_REVOKED *entry;

		if (X509_NAME_cmp(X509_CRL_get_issuer(list->crl),
						  X509_get_issuer_name(cert)) == 0 &&
			(key == NULL || list->signer == NULL ||
			 EVP_PKEY_eq(key, list->signer) == 1) &&
			X509_CRL_get0_by_cert(list->crl, &entry, cert) == 1)
			return true;
	}
	return false;
}

/* True if an allowed name is among the certificate's alternative names. */
static bool
matches_hostname(X509 *cert, const TlsPolicy *policy)
{
	const char *end = policy->hostnames + policy->hostnames_len;

	for (const char *name = policy->hostnames; name < end;
		 name += strlen(name) + 1)
	{
		if (tls_certificate_has_host(cert, name))
			return true;
	}
	return false;
}

static bool
has_zero_in_name(X509 *cert)
{
	uint8_t *name;
	size_t len;
	bool has_zero;

	if (!last_common_name(cert, &name, &len))
		return false;
	has_zero = len > 0 && memchr(name, '\0', len) != NULL;
	free(name);
	return has_zero;
}

/*
 * A subject may have several CNs; Go, and so etcd, takes the last.  The caller
 * frees *name.
 */
static bool
last_common_name(X509 *cert, uint8_t **name, size_t *len)
{
	const X509_NAME *subject = X509_get_subject_name(cert);
	int last = -1;
	int next;
	unsigned char *utf8 = NULL;
	int utf8_len;

	while ((next = X509_NAME_get_index_by_NID(subject, NID_commonName, last)) >=
		   0)
		last = next;
	if (last < 0)
		return false;
	utf8_len = ASN1_STRING_to_UTF8(
		&utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
	if (utf8_len < 0)
	{
		ERR_clear_error();
		return false;
	}
	*name = xmalloc((size_t) utf8_len + 1);
	memcpy(*name, utf8, (size_t) utf8_len);
	(*name)[utf8_len] = '\0';
	*len = (size_t) utf8_len;
	OPENSSL_free(utf8);
	return true;
}

/* ---- outside a handshake ---- */

/*
 * Verify a certificate as a handshake with this context would.  Returns an
 * X509_V code, and on success fills in *verified; see tls_chain_refusal().
 */
static int
verify_chain(SSL_CTX *ctx, X509 *cert, STACK_OF(X509) *chain,
			 TranscriptClient *verified)
{
	X509_STORE_CTX *store = X509_STORE_CTX_new();
	/* the verify callback finds the policy through an SSL */
	SSL *probe = SSL_new(ctx);
	bool dials = tls_policy(ctx)->role == TLS_DIALS_PEERS;
	int error = X509_V_ERR_UNSPECIFIED;

	if (store != NULL && probe != NULL &&
		X509_STORE_CTX_init(store, SSL_CTX_get_cert_store(ctx), cert, chain) ==
			1 &&
		X509_STORE_CTX_set_default(store,
								   dials ? "ssl_server" : "ssl_client") == 1 &&
		X509_STORE_CTX_set_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx(),
								   probe) == 1)
	{
		/* refuses short keys and weak digests */
		X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(store),
										 SSL_get_security_level(probe));
		X509_STORE_CTX_set_verify_cb(store, verify_client);
		if (verify_now(store, (void *) tls_policy(ctx)) == 1)
			error = X509_V_OK;
		else if (X509_STORE_CTX_get_error(store) != X509_V_OK)
			error = X509_STORE_CTX_get_error(store);
	}
	if (error == X509_V_OK && verified != NULL)
	{
		STACK_OF(X509) *built = X509_STORE_CTX_get0_chain(store);

		certinfo_describe_chain(built, &verified->chain);
		add_names(tls_policy(ctx), built, &verified->names);
	}
	X509_STORE_CTX_free(store);
	SSL_free(probe);
	ERR_clear_error();
	return error;
}

/* The text for a result of verify_chain(); NULL for X509_V_OK. */
static const char *
cause_of(int error)
{
	if (certinfo_refusal(error) == CERT_UNKNOWN_CA)
		return "unknown issuer";
	switch (error)
	{
		case X509_V_OK:
			return NULL;
		case X509_V_ERR_CERT_HAS_EXPIRED:
			return "a certificate of its chain has expired";
		case X509_V_ERR_CERT_NOT_YET_VALID:
			return "a certificate of its chain is not yet valid";
		case X509_V_ERR_INVALID_PURPOSE:
			return "wrong extended key usage in its chain";
		case X509_V_ERR_HOSTNAME_MISMATCH:
			return "none of its subject alternative names is allowed";
		default:
			return tls_verify_error_text(error);
	}
}

/* Append the names of a verified chain; see conn_certificate_names(). */
static void
add_names(const TlsPolicy *policy, STACK_OF(X509) *chain, Buf *names)
{
	X509 *cert = sk_X509_value(chain, 0);
	GENERAL_NAMES *others;
	uint8_t *name;
	size_t len;

	if (last_common_name(cert, &name, &len))
	{
		add_name(names, "CN:", name, len);
		free(name);
	}
	others = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
	for (int i = 0; i < sk_GENERAL_NAME_num(others); i++)
	{
		const GENERAL_NAME *other = sk_GENERAL_NAME_value(others, i);
		const char *kind = other->type == GEN_DNS	? "DNS:" :
						   other->type == GEN_URI	? "URI:" :
						   other->type == GEN_EMAIL ? "email:" :
													  NULL;

		/* all three are ASCII strings at the same offset */
		if (kind != NULL)
			add_name(names, kind, ASN1_STRING_get0_data(other->d.ia5),
					 (size_t) ASN1_STRING_length(other->d.ia5));
	}
	GENERAL_NAMES_free(others);
	add_subject(names, "CA:", nearest_authority(policy, chain));
	ERR_clear_error();
}

/*
 * The trusted CA that is nearest to the client in a verified chain.
 *
 * A CA is recognized by its key.  Names prove nothing, because any CA can give
 * any name to a subordinate.  Comparing whole certificates is not enough
 * either: an intermediate CA with a second certificate for its key could lead
 * the chain past the trusted one, and pass for its parent.
 */
static const X509 *
nearest_authority(const TlsPolicy *policy, STACK_OF(X509) *chain)
{
	const X509 *found = NULL;

	for (int i = 0; i < sk_X509_num(chain) && found == NULL; i++)
	{
		const X509 *cert = sk_X509_value(chain, i);

		for (int k = 0; k < sk_X509_num(policy->authorities); k++)
		{
			const X509 *ca = sk_X509_value(policy->authorities, k);

			/* one key may be trusted under several names */
			if (EVP_PKEY_eq(X509_get0_pubkey(ca), X509_get0_pubkey(cert)) ==
					1 &&
				(found == NULL || X509_subject_name_cmp(ca, cert) == 0))
				found = ca;
		}
	}
	/* a verified chain ends with a trusted certificate */
	Assert(found != NULL);
	return found;
}

/* Append the whole subject of a certificate to a list of names. */
static void
add_subject(Buf *names, const char *kind, const X509 *cert)
{
	Buf text = {0};

	buf_printf(&text, "%s", kind);
	certinfo_put_name(X509_get_subject_name(cert), &text);
	/* to the HBA rules, an empty issuer means that there is no certificate */
	if (text.len == strlen(kind))
		buf_printf(&text, "(no subject)");
	buf_put_bytes(names, buf_bytes(&text));
	buf_free(&text);
}

/* "root\0.evil.example" must not be mistaken for root. */
static void
add_name(Buf *names, const char *kind, const uint8_t *name, size_t len)
{
	Buf text;

	if (len == 0 || memchr(name, '\0', len) != NULL)
		return;
	buf_init(&text, NULL);
	buf_append(&text, kind, strlen(kind));
	buf_append(&text, name, len);
	buf_put_bytes(names, buf_bytes(&text));
	buf_free(&text);
}
