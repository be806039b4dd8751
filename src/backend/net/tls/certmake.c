/*
 * certmake.c
 *    Keys and certificates made here: for clav_ctl init --tls and auto_tls.
 *
 * ECDSA on P-256.  A certificate is valid from five minutes ago, for clients
 * whose clock is slow.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>

/* libraries */
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

/* lib and utils */
#include "lib/file_utils.h"

/* this layer and below */
#include "net/tls/certmake.h"

#define EARLIER_S 300

static bool fill_in(X509 *cert, const CertRequest *request, EVP_PKEY *key,
					const X509 *ca);
static bool add_extensions(X509 *cert, const CertRequest *request, X509 *ca);
static bool add_extension(X509 *cert, X509 *issuer, int nid, const char *value);

bool
certmake_issue(const CertRequest *request, X509 *ca, EVP_PKEY *ca_key,
			   X509 **cert, EVP_PKEY **key)
{
	/* EdDSA has a digest of its own */
	bool is_eddsa = ca_key != NULL && (EVP_PKEY_is_a(ca_key, "ED25519") ||
									   EVP_PKEY_is_a(ca_key, "ED448"));

	Assert((ca == NULL) == (ca_key == NULL));
	Assert(request->common_name != NULL && request->days > 0);
	*key = EVP_EC_gen("P-256");
	*cert = X509_new();
	if (*key != NULL && *cert != NULL && fill_in(*cert, request, *key, ca) &&
		add_extensions(*cert, request, ca) &&
		X509_sign(*cert, ca_key != NULL ? ca_key : *key,
				  is_eddsa ? NULL : EVP_sha256()) > 0)
		return true;
	X509_free(*cert);
	EVP_PKEY_free(*key);
	*cert = NULL;
	*key = NULL;
	return false;
}

bool
certmake_write(const char *path, X509 *cert, EVP_PKEY *key)
{
	/* this kind of BIO wipes its memory */
	BIO *bio = BIO_new(BIO_s_secmem());
	bool ok;

	Assert((cert == NULL) != (key == NULL));
	if (bio == NULL)
		return false;
	ok = cert != NULL ?
			 PEM_write_bio_X509(bio, cert) == 1 :
			 PEM_write_bio_PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL) == 1;
	if (ok)
	{
		char *text;
		long len = BIO_get_mem_data(bio, &text);

		ok = (errno = file_create(path, bytes_make(text, (size_t) len))) == 0;
	}
	BIO_free(bio);
	return ok;
}

bool
certmake_alternative_names(const char *hosts, char *text, size_t size)
{
	char *list = strdup(hosts);
	char *rest = list;
	char *host;
	size_t used = 0;

	text[0] = '\0';
	while (list != NULL && (host = strsep(&rest, ",")) != NULL && used < size)
	{
		unsigned char address[16];
		bool is_ip = inet_pton(AF_INET, host, address) == 1 ||
					 inet_pton(AF_INET6, host, address) == 1;

		if (host[0] != '\0')
			used += (size_t) snprintf(text + used, size - used, "%s%s:%s",
									  used == 0 ? "" : ",",
									  is_ip ? "IP" : "DNS", host);
	}
	free(list);
	return used > 0 && used < size;
}

/* ---- static ---- */

/* Set version, a random serial number, dates, names and public key. */
static bool
fill_in(X509 *cert, const CertRequest *request, EVP_PKEY *key, const X509 *ca)
{
	X509_NAME *subject = X509_NAME_new();
	uint64_t serial;
	bool is_done;

	is_done =
		subject != NULL &&
		RAND_bytes((unsigned char *) &serial, sizeof(serial)) == 1 &&
		X509_set_version(cert, 2) == 1 &&
		ASN1_INTEGER_set_uint64(X509_get_serialNumber(cert), serial >> 1) &&
		X509_gmtime_adj(X509_getm_notBefore(cert), -EARLIER_S) != NULL &&
		X509_time_adj_ex(X509_getm_notAfter(cert), (int) request->days, 0,
						 NULL) != NULL &&
		X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_UTF8,
								   (const unsigned char *) request->common_name,
								   -1, -1, 0) == 1 &&
		X509_set_subject_name(cert, subject) == 1 &&
		X509_set_issuer_name(cert, ca != NULL ? X509_get_subject_name(ca) :
												subject) == 1 &&
		X509_set_pubkey(cert, key) == 1;
	X509_NAME_free(subject);
	return is_done;
}

/* A request without a usage makes the certificate of a CA. */
static bool
add_extensions(X509 *cert, const CertRequest *request, X509 *ca)
{
	bool is_ca = request->usage == NULL;

	/* RFC 5280 demands the key identifiers, and so does Python 3.13 */
	return add_extension(cert, ca, NID_subject_key_identifier, "hash") &&
		   (ca == NULL || X509_get0_subject_key_id(ca) == NULL ||
			add_extension(cert, ca, NID_authority_key_identifier, "keyid")) &&
		   add_extension(cert, ca, NID_basic_constraints,
						 is_ca ? "critical,CA:TRUE" : "critical,CA:FALSE") &&
		   add_extension(cert, ca, NID_key_usage,
						 is_ca ? "critical,keyCertSign,cRLSign" :
								 "critical,digitalSignature") &&
		   (is_ca ||
			add_extension(cert, ca, NID_ext_key_usage, request->usage)) &&
		   (request->alternative_names == NULL ||
			add_extension(cert, ca, NID_subject_alt_name,
						  request->alternative_names));
}

/* The issuer is the certificate itself if it is NULL. */
static bool
add_extension(X509 *cert, X509 *issuer, int nid, const char *value)
{
	X509V3_CTX context;
	X509_EXTENSION *extension;
	bool ok;

	X509V3_set_ctx(&context, issuer != NULL ? issuer : cert, cert, NULL, NULL,
				   0);
	extension = X509V3_EXT_conf_nid(NULL, &context, nid, value);
	ok = extension != NULL && X509_add_ext(cert, extension, -1) == 1;
	X509_EXTENSION_free(extension);
	return ok;
}
