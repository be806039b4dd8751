/*
 * member.c
 *    Derives listeners, HBA rules, CAs and revocations from a member's policy.
 */
#include "server.h"

/* libraries */
#include <openssl/err.h>
#include <openssl/pem.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "net/listen.h"
#include "net/tls/certinfo.h"

/* this program */
#include "review.h"

static bool is_trusted_ca(const Member *member, const CertificateOp *cert);
static void add_listeners(Listeners *listeners, const char *urls,
						  ListenerUse use);
static STACK_OF(X509) *read_cas(Bytes text, MemContext *mcx);
static void add_revocation_lists(Member *member, MemContext *mcx);
static void add_revocations(AccessPolicy *policy, X509_CRL *crl,
							const X509_NAME *ca, MemContext *mcx);
static BIO *open_text(Bytes text);
static int compare_serials(const void *a, const void *b);
static void free_cas(void *cas);

/*
 * Fill in the derived fields, and add the entries of the revocation lists to
 * policy.revoked.  All of it is in mcx.
 */
void
member_complete(Member *member, MemContext *mcx)
{
	const AccessPolicy *policy = &member->policy;
	char error[1024];

	if (policy->has_hba &&
		(member->hba = hba_parse(policy->hba_rules, policy->hba_maps, mcx,
								 error, sizeof(error))) == NULL)
		elog_fatal("could not read a member's HBA rules: %s", error);
	add_listeners(&member->api, policy->listen_client_urls, LISTENER_FOR_ALL);
	add_listeners(&member->api, policy->listen_client_http_urls,
				  LISTENER_FOR_ALL);
	member->metrics = member->api;
	add_listeners(&member->metrics, policy->listen_metrics_urls,
				  LISTENER_FOR_ALL);
	add_listeners(&member->peers, policy->listen_peer_urls, LISTENER_FOR_ALL);
	add_listeners(&member->console,
				  strcmp(policy->listen_console, "auto") == 0 ?
					  "postgresql://localhost:2378" :
					  policy->listen_console,
				  LISTENER_FOR_CONSOLE);
	/* with postgresql:// the client chooses, unless it needs a certificate */
	for (Scope scope = 0; scope < NSCOPES; scope++)
		member->console.reaches[scope][true] |=
			member->console.reaches[scope][false] &&
			accesspolicy_has_tls(policy);
	add_listeners(&member->console, policy->listen_web, LISTENER_FOR_WEB);
	member->cas = read_cas(policy->trusted_cas, mcx);
	add_revocation_lists(member, mcx);
}

/*
 * Does the member refuse this certificate?  etcd ignores the issuer.  It checks
 * only the certificates that a client sends, which need not include a trusted
 * CA.
 */
bool
member_revokes(const Member *member, const CertificateOp *cert)
{
	const CertificateOp *all = member->policy.revoked;
	const CertificateOp *end = all + member->policy.nrevoked;
	const CertificateOp *found = bsearch(cert, all, member->policy.nrevoked,
										 sizeof(*all), compare_serials);

	if (found == NULL)
		return false;
	if (member->is_etcd)
		return !is_trusted_ca(member, cert);
	while (found > all && compare_serials(found - 1, cert) == 0)
		found--;
	for (; found < end && compare_serials(found, cert) == 0; found++)
	{
		if (memcmp(found->fingerprint, cert->fingerprint,
				   sizeof(cert->fingerprint)) == 0)
			return true;
	}
	return false;
}

/* NULL if the member has no such user. */
PolicyUser *
member_user(const Member *member, Bytes name)
{
	return member->policy.nusers == 0 ?
			   NULL :
			   bsearch(&name, member->policy.users, member->policy.nusers,
					   sizeof(PolicyUser), bytes_compare_pointed);
}

/* Is this certificate in the member's file of trusted CAs? */
static bool
is_trusted_ca(const Member *member, const CertificateOp *cert)
{
	uint8_t fingerprint[sizeof(cert->fingerprint)];
	Buf serial = {0};
	Buf issuer = {0};
	bool is_found = false;

	for (int i = 0; i < sk_X509_num(member->cas) && !is_found; i++)
	{
		const X509 *ca = sk_X509_value(member->cas, i);

		serial.len = issuer.len = 0;
		certinfo_put_serial(X509_get0_serialNumber(ca), &serial);
		certinfo_put_name(X509_get_issuer_name(ca), &issuer);
		certid_fingerprint(buf_bytes(&serial), buf_bytes(&issuer), fingerprint);
		is_found =
			memcmp(fingerprint, cert->fingerprint, sizeof(fingerprint)) == 0;
	}
	buf_free(&serial);
	buf_free(&issuer);
	return is_found;
}

/* Add a list of URLs.  A host name other than localhost counts as remote. */
static void
add_listeners(Listeners *listeners, const char *urls, ListenerUse use)
{
	while (*urls != '\0')
	{
		const size_t len = strcspn(urls, ",");
		uint8_t address[16];
		ListenUrl url;

		if (!listen_parse_url(urls, len, use, &url))
			elog_fatal("\"%.*s\" is not a valid URL", (int) len, urls);
		urls += len + strspn(urls + len, ", ");
		listeners->has_unix_socket |= url.is_unix;
		if (url.is_unix)
			continue;
		listeners->reaches[SCOPE_LOCAL][url.is_tls] = true;
		listeners->reaches[SCOPE_REMOTE][url.is_tls] |=
			strcmp(url.host, "localhost") != 0 &&
			!(hba_parse_address(url.host, address) &&
			  hba_address_is_loopback(address));
		listeners->has_wildcard |= url.host[0] == '\0' ||
								   strcmp(url.host, "0.0.0.0") == 0 ||
								   strcmp(url.host, "::") == 0;
	}
}

/* The certificates of a text in PEM.  They are freed with mcx. */
static STACK_OF(X509) *
read_cas(Bytes text, MemContext *mcx)
{
	STACK_OF(X509) *cas = sk_X509_new_null();
	BIO *bio = open_text(text);
	X509 *cert;

	while ((cert = PEM_read_bio_X509(bio, NULL, NULL, NULL)) != NULL)
	{
		if (sk_X509_push(cas, cert) <= 0)
			elog_fatal_errno(ENOMEM, "out of memory");
	}
	if (text.len > 0 && sk_X509_num(cas) <= 0)
		elog_fatal("a file of trusted CAs contains no certificate");
	BIO_free(bio);
	ERR_clear_error();
	mcx_on_reset(mcx, free_cas, cas);
	return cas;
}

/* Read PEM or DER.  etcd uses only the first list of a file. */
static void
add_revocation_lists(Member *member, MemContext *mcx)
{
	AccessPolicy *policy = &member->policy;
	BIO *bio = open_text(policy->revocation_lists);
	X509_CRL *crl = PEM_read_bio_X509_CRL(bio, NULL, NULL, NULL);
	const CertificateOp *stored = policy->revoked;

	/* the array may be shared with other members */
	policy->revoked = mcx_alloc(mcx, policy->nrevoked * sizeof(*stored));
	if (policy->nrevoked > 0)
		memcpy(policy->revoked, stored, policy->nrevoked * sizeof(*stored));
	if (crl == NULL && policy->revocation_lists.len > 0 &&
		(BIO_reset(bio) != 1 || (crl = d2i_X509_CRL_bio(bio, NULL)) == NULL))
		elog_fatal("a file of revoked certificates contains no list");
	while (crl != NULL)
	{
		add_revocations(policy, crl, X509_CRL_get_issuer(crl), mcx);
		/* etcd refuses these serial numbers, whichever CA has issued them */
		for (int i = 0; member->is_etcd && i < sk_X509_num(member->cas); i++)
		{
			const X509_NAME *ca =
				X509_get_subject_name(sk_X509_value(member->cas, i));

			if (X509_NAME_cmp(ca, X509_CRL_get_issuer(crl)) != 0)
				add_revocations(policy, crl, ca, mcx);
		}
		X509_CRL_free(crl);
		crl = member->is_etcd ? NULL :
								PEM_read_bio_X509_CRL(bio, NULL, NULL, NULL);
	}
	BIO_free(bio);
	ERR_clear_error();
	qsort(policy->revoked, policy->nrevoked, sizeof(*stored), compare_serials);
}

/* Append a list's entries to policy->revoked, as certificates of this CA. */
static void
add_revocations(AccessPolicy *policy, X509_CRL *crl, const X509_NAME *ca,
				MemContext *mcx)
{
	STACK_OF(X509_REVOKED) *entries = X509_CRL_get_REVOKED(crl);
	const int n = entries != NULL ? sk_X509_REVOKED_num(entries) : 0;
	const size_t size = policy->nrevoked * sizeof(CertificateOp);
	Buf issuer = {.mcx = mcx};
	Buf serial = {.mcx = mcx};

	certinfo_put_name(ca, &issuer);
	policy->revoked = mcx_grow(mcx, policy->revoked, size,
							   size + (size_t) n * sizeof(CertificateOp));
	for (int i = 0; i < n; i++)
	{
		CertificateOp *cert = &policy->revoked[policy->nrevoked++];

		serial.len = 0;
		certinfo_put_serial(
			X509_REVOKED_get0_serialNumber(sk_X509_REVOKED_value(entries, i)),
			&serial);
		*cert =
			(CertificateOp) {.serial = mcx_bytes_dup(mcx, buf_bytes(&serial)),
							 .issuer = buf_bytes(&issuer)};
		certid_fingerprint(cert->serial, cert->issuer, cert->fingerprint);
	}
}

/* A BIO that reads the text; the caller frees it. */
static BIO *
open_text(Bytes text)
{
	BIO *bio = text.len > INT_MAX ?
				   NULL :
				   BIO_new_mem_buf(text.len > 0 ? text.data : (uint8_t *) "",
								   (int) text.len);

	if (bio == NULL)
		elog_fatal_errno(ENOMEM, "out of memory");
	return bio;
}

/* For qsort() and bsearch() over CertificateOps. */
static int
compare_serials(const void *a, const void *b)
{
	return bytes_compare(((const CertificateOp *) a)->serial,
						 ((const CertificateOp *) b)->serial);
}

/* For mcx_on_reset(). */
static void
free_cas(void *cas)
{
	sk_X509_pop_free(cas, X509_free);
}
