/*
 * ctl_importca.c
 *    clav_ctl init --ca-cert: adopts an existing CA for clients and client
 *    ports.
 *
 * Members trust only the CA whose key is given.  If they trusted its parent,
 * every other CA of the organization could issue a certificate for root.  The
 * parents are kept in STEM-chain.crt, because clients may know only those.
 */
#include "server.h"

/* system */
#include <err.h>

/* libraries */
#include <openssl/pem.h>
#include <openssl/x509v3.h>

/* this layer and below */
#include "net/tls/certinfo.h"

/* this program */
#include "ctl.h"
#include "ctl_pem.h"

/* the key's file is copied as it is, so that it keeps its passphrase */
static Bytes key_text;

static EVP_PKEY *read_key(const char *path);
static bool is_below(STACK_OF(X509) *certs, X509 *cert, X509 *ca);
static X509 *find_parent(STACK_OF(X509) *certs, X509 *cert);
static const char *subject_of(const X509 *cert);

/* Read the CA of --ca-cert and --ca-key, and write nothing yet. */
Pair
pem_import_ca(const char *cert_path, const char *key_path)
{
	STACK_OF(X509) *all = pem_read_certificates(cert_path);
	Pair ca = {.key = read_key(key_path)};

	if ((ca.cert = pem_find_by_key(all, ca.key)) == NULL)
		ctl_fail("%s is not the key of any certificate in %s", key_path,
				 cert_path);
	if (X509_check_ca(ca.cert) == 0)
		ctl_fail("\"%s\" in %s is not a CA", subject_of(ca.cert), cert_path);
	ca.trusted = sk_X509_new_null();
	ca.chain = sk_X509_new_null();
	must(X509_add_cert(ca.trusted, ca.cert, X509_ADD_FLAG_UP_REF) == 1, "read",
		 cert_path);
	for (X509 *cert = ca.cert; cert != NULL && pem_find(ca.chain, cert) < 0;
		 cert = find_parent(all, cert))
		must(X509_add_cert(ca.chain, cert, X509_ADD_FLAG_UP_REF) == 1, "read",
			 cert_path);
	for (int i = 0; i < sk_X509_num(all); i++)
	{
		if (!is_below(all, sk_X509_value(all, i), ca.cert))
			warnx(
				"clients of \"%s\" will be refused, unless you append that CA to tls/ca.crt of each member",
				subject_of(sk_X509_value(all, i)));
	}
	sk_X509_pop_free(all, X509_free);
	return ca;
}

/* Write the result of pem_import_ca() for pem_read_pair(), and warn of risks.
 */
void
pem_store_ca(const char *stem, const Pair *ca)
{
	Assert(key_text.len > 0 && sk_X509_value(ca->chain, 0) == ca->cert);
	ctl_create_file(ctl_text("%s.key", stem), key_text);
	pem_write_certificates(ctl_text("%s.crt", stem), ca->trusted);
	if (X509_self_signed(ca->cert, false) != 1)
		pem_write_certificates(ctl_text("%s" PEM_CHAIN_SUFFIX, stem),
							   ca->chain);
	warnx(
		"every client certificate of \"%s\" or of a subordinate CA now logs in as the user in its CN, including root; "
		"if others can obtain one, replace the CA with \"clav_ctl change-ca\"",
		subject_of(ca->cert));
	if (pem_days_left(ca->cert) < CTL_LEAF_DAYS)
		warnx(
			"the CA expires in %d days, and so do all certificates that it has issued; run \"clav_ctl change-ca\" before then",
			pem_days_left(ca->cert));
}

/* Fills key_text.  OpenSSL prompts for a passphrase if the key has one. */
static EVP_PKEY *
read_key(const char *path)
{
	EVP_PKEY *key;
	BIO *bio;

	key_text = ctl_read_file(path);
	bio = BIO_new_mem_buf(key_text.data, (int) key_text.len);
	key = bio == NULL ? NULL : PEM_read_bio_PrivateKey(bio, NULL, NULL, NULL);
	must(key != NULL, "read a private key from", path);
	BIO_free(bio);
	return key;
}

/* Is cert the CA or a subordinate of it?  CAs may certify each other. */
static bool
is_below(STACK_OF(X509) *certs, X509 *cert, X509 *ca)
{
	for (int depth = 0; cert != NULL && depth < sk_X509_num(certs); depth++)
	{
		if (cert == ca || pem_is_issuer(ca, cert))
			return true;
		cert = find_parent(certs, cert);
	}
	return false;
}

/* The issuer of cert among certs; NULL for a root, or if it is missing. */
static X509 *
find_parent(STACK_OF(X509) *certs, X509 *cert)
{
	if (X509_self_signed(cert, false) == 1)
		return NULL;
	for (int i = 0; i < sk_X509_num(certs); i++)
	{
		if (pem_is_issuer(sk_X509_value(certs, i), cert))
			return sk_X509_value(certs, i);
	}
	return NULL;
}

/* The subject, for a message. */
static const char *
subject_of(const X509 *cert)
{
	Buf name = {0};
	const char *text;

	certinfo_put_name(X509_get_subject_name(cert), &name);
	buf_put_u8(&name, '\0');
	text = ctl_text("%s", (const char *) name.data);
	buf_free(&name);
	return text;
}
