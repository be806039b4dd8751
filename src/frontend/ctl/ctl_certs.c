/*
 * ctl_certs.c
 *    A CA and certificates for a first start with TLS.
 *
 *  ca.key, ca.crt           the CA: keep the key elsewhere afterwards
 *  server.key, server.crt   for the hosts given
 *  root.key, root.crt       client certificate with CN=root
 *
 * ECDSA on P-256; the CA for ten years, the others for one.
 */
#include "server.h"

/* libraries */
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/x509.h>

/* server's */
#include "net/tls/certmake.h"

/* this program */
#include "ctl.h"
#include "ctl_pem.h"

static bool issue(const char *dir, const char *name, const CertRequest *request,
				  X509 *ca, EVP_PKEY *ca_key, X509 **cert, EVP_PKEY **key);

void
ctl_check_certificates(const char *dir, const char *hosts)
{
	char names[2048];

	if (!certmake_alternative_names(hosts, names, sizeof(names)))
		ctl_fail("the list of hosts is too long or empty");
	pem_check_issue(
		&(CertRequest) {"claviger", names, "serverAuth", CTL_LEAF_DAYS},
		&(Pair) {0});
	if (*ctl_glob(dir, "{ca,server,root}.{key,crt}") != NULL)
		ctl_fail(
			"%s already contains certificates; move them elsewhere to generate new ones",
			dir);
}

/* The caller has passed the arguments to ctl_check_certificates(). */
bool
ctl_make_certificates(const char *dir, const char *hosts)
{
	char names[2048];
	X509 *certs[3] = {NULL};
	EVP_PKEY *keys[3] = {NULL};
	bool ok;

	errno = 0;
	ok = certmake_alternative_names(hosts, names, sizeof(names)) &&
		 issue(dir, "ca",
			   &(CertRequest) {"Claviger CA", NULL, NULL, CTL_CA_DAYS}, NULL,
			   NULL, &certs[0], &keys[0]) &&
		 issue(dir, "server",
			   &(CertRequest) {"claviger", names, "serverAuth,clientAuth",
							   CTL_LEAF_DAYS},
			   certs[0], keys[0], &certs[1], &keys[1]) &&
		 issue(dir, "root",
			   &(CertRequest) {"root", NULL, "clientAuth", CTL_LEAF_DAYS},
			   certs[0], keys[0], &certs[2], &keys[2]);
	if (!ok)
	{
		fprintf(stderr, "clav_ctl: could not create certificates in %s: %s\n",
				dir,
				errno != 0 ? strerror(errno) :
							 ERR_reason_error_string(ERR_peek_last_error()));
	}
	for (size_t i = 0; i < lengthof(certs); i++)
	{
		X509_free(certs[i]);
		EVP_PKEY_free(keys[i]);
	}
	return ok;
}

/* Make DIR/NAME.key and DIR/NAME.crt. */
static bool
issue(const char *dir, const char *name, const CertRequest *request, X509 *ca,
	  EVP_PKEY *ca_key, X509 **cert, EVP_PKEY **key)
{
	char cert_path[PATH_MAX];
	char key_path[PATH_MAX];

	snprintf(cert_path, sizeof(cert_path), "%s/%s.crt", dir, name);
	snprintf(key_path, sizeof(key_path), "%s/%s.key", dir, name);
	return certmake_issue(request, ca, ca_key, cert, key) &&
		   certmake_write(key_path, NULL, *key) &&
		   certmake_write(cert_path, *cert, NULL);
}
