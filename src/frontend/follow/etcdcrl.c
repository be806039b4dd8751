/*
 * etcdcrl.c
 *    Writes Claviger's revocations as a list for etcd's client-crl-file.
 *
 * etcd reads only the serial numbers of that list.  It checks neither the
 * issuer, nor the signature, nor the dates.  So one list covers the
 * certificates of all CAs, and it is signed with a temporary key instead of a
 * CA's key, which the operator may not have.
 */
#include "server.h"

/* system */
#include <libgen.h>
#include <sys/stat.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/elog.h"

/* this layer and below */
#include "net/tls/certinfo.h"
#include "net/tls/certmake.h"

/* this program */
#include "review.h"

#define VALID_DAYS 3650

static void add_entry(X509_CRL *crl, const char *serial, ASN1_TIME *date);
static Bytes sign(X509_CRL *crl, const X509 *issuer, EVP_PKEY *key,
				  MemContext *mcx);
static void must(bool has_succeeded);

/*
 * Create or replace the file with a version 2 list in DER format.  It has each
 * serial number that any of the completed members has revoked.
 */
void
etcdcrl_write(const char *path, const Member *members, uint32_t nmembers,
			  MemContext *mcx)
{
	const CertRequest request = {EXPORTED_CRL_COMMON_NAME, .days = VALID_DAYS};
	X509_CRL *crl = X509_CRL_new();
	NameList serials = {0};
	uint32_t nentries = 0;
	X509 *issuer = NULL;
	EVP_PKEY *key = NULL;

	must(crl != NULL && certmake_issue(&request, NULL, NULL, &issuer, &key));
	for (const Member *m = members; m < members + nmembers; m++)
	{
		for (uint32_t i = 0; i < m->policy.nrevoked; i++)
			namelist_add(&serials, m->policy.revoked[i].serial, mcx);
	}
	if (serials.n > 0)
		qsort(serials.names, serials.n, sizeof(Bytes), bytes_compare_pointed);
	for (uint32_t i = 0; i < serials.n; i++)
	{
		const Bytes serial = serials.names[i];

		if (i > 0 && bytes_equal(serial, serials.names[i - 1]))
			continue;
		add_entry(crl, mcx_strndup(mcx, serial.data, serial.len),
				  X509_getm_notBefore(issuer));
		nentries++;
	}
	errno = file_replace(dirname(mcx_strdup(mcx, path)),
						 basename(mcx_strdup(mcx, path)),
						 sign(crl, issuer, key, mcx));
	/* scp keeps the mode, and an unreadable list makes etcd refuse everyone */
	if (errno != 0 || chmod(path, 0644) != 0)
		elog_fatal("could not write \"%s\": %m", path);
	elog_info("wrote %u serial numbers to \"%s\"", nentries, path);
	X509_CRL_free(crl);
	X509_free(issuer);
	EVP_PKEY_free(key);
}

/* The serial number is in the form of certid_read_serial(). */
static void
add_entry(X509_CRL *crl, const char *serial, ASN1_TIME *date)
{
	X509_REVOKED *entry = X509_REVOKED_new();
	ASN1_INTEGER *integer;
	BIGNUM *number = NULL;

	if (serial[0] == '\0' || BN_hex2bn(&number, serial) != (int) strlen(serial))
		elog_fatal("a member has reported a malformed serial number");
	integer = BN_to_ASN1_INTEGER(number, NULL);
	must(entry != NULL && integer != NULL &&
		 X509_REVOKED_set_serialNumber(entry, integer) == 1 &&
		 X509_REVOKED_set_revocationDate(entry, date) == 1 &&
		 X509_CRL_add0_revoked(crl, entry) == 1);
	ASN1_INTEGER_free(integer);
	BN_free(number);
}

/* Give the list the issuer's name and dates, and return its DER, in mcx. */
static Bytes
sign(X509_CRL *crl, const X509 *issuer, EVP_PKEY *key, MemContext *mcx)
{
	uint8_t *der = NULL;
	Bytes copy;
	int len;

	must(X509_CRL_set_version(crl, X509_CRL_VERSION_2) == 1 &&
		 X509_CRL_set_issuer_name(crl, X509_get_subject_name(issuer)) == 1 &&
		 X509_CRL_set1_lastUpdate(crl, X509_get0_notBefore(issuer)) == 1 &&
		 X509_CRL_set1_nextUpdate(crl, X509_get0_notAfter(issuer)) == 1 &&
		 X509_CRL_sign(crl, key, EVP_sha256()) > 0);
	len = i2d_X509_CRL(crl, &der);
	must(len > 0);
	copy = mcx_bytes_dup(mcx, bytes_make(der, (size_t) len));
	OPENSSL_free(der);
	return copy;
}

/* End the program if OpenSSL has failed. */
static void
must(bool has_succeeded)
{
	if (!has_succeeded)
		elog_fatal("could not create the revocation list");
}
