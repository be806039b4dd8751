/*
 * tlsdescribe.c
 *    Describes which client certificates a context accepts, so that members can
 *    compare that.
 *
 * The description leaves out what changes no decision: the order of the CAs in
 * their file, and the dates of a revocation list.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "common/memberpolicy.h"
#include "tls_internal.h"

static void describe_list(X509_CRL *crl, Buf *inputs);
static void add_hash(Buf *inputs, MemberPolicyPart part, Bytes bytes);

/*
 * Append a policy input for each trusted CA, revocation list and permitted host
 * name.
 */
void
tls_context_describe(const TlsContext *tls, Buf *inputs)
{
	const TlsPolicy *policy = tls_policy(tls_context_ssl(tls));

	for (int i = 0; i < sk_X509_num(policy->authorities); i++)
	{
		X509 *ca = sk_X509_value(policy->authorities, i);
		uint8_t *der = NULL;
		int len = i2d_X509(ca, &der);

		if (len <= 0)
			elog_fatal_errno(ENOMEM, "out of memory");
		add_hash(inputs, MEMBER_POLICY_CLIENT_CAS,
				 bytes_make(der, (size_t) len));
		OPENSSL_free(der);
	}
	for (uint32_t i = 0; i < policy->nlists; i++)
		describe_list(policy->lists[i].crl, inputs);
	for (size_t at = 0; at < policy->hostnames_len;)
	{
		Bytes name = bytes_from_cstr(policy->hostnames + at);

		memberpolicy_add_text(inputs, MEMBER_POLICY_CERT_HOSTNAMES, name);
		at += name.len + 1;
	}
}

/*
 * Describe a revocation list by its issuer and serial numbers, which were
 * sorted when the list was loaded.  An empty list adds nothing.
 */
static void
describe_list(X509_CRL *crl, Buf *inputs)
{
	STACK_OF(X509_REVOKED) *revoked = X509_CRL_get_REVOKED(crl);
	const uint8_t *issuer;
	size_t issuer_len;
	Buf text = {0};

	if (sk_X509_REVOKED_num(revoked) <= 0)
		return;
	if (X509_NAME_get0_der(X509_CRL_get_issuer(crl), &issuer, &issuer_len) != 1)
		elog_fatal_errno(ENOMEM, "out of memory");
	buf_put_bytes(&text, bytes_make(issuer, issuer_len));
	for (int i = 0; i < sk_X509_REVOKED_num(revoked); i++)
	{
		const ASN1_INTEGER *serial =
			X509_REVOKED_get0_serialNumber(sk_X509_REVOKED_value(revoked, i));

		buf_put_bytes(&text, bytes_make(ASN1_STRING_get0_data(serial),
										(size_t) ASN1_STRING_length(serial)));
	}
	add_hash(inputs, MEMBER_POLICY_CRL, buf_bytes(&text));
	buf_free(&text);
}

/* A list can have millions of entries, so the input is only their hash. */
static void
add_hash(Buf *inputs, MemberPolicyPart part, Bytes bytes)
{
	uint8_t hash[EVP_MAX_MD_SIZE];
	unsigned len;

	if (EVP_Digest(bytes.data, bytes.len, hash, &len, EVP_sha256(), NULL) != 1)
		elog_fatal("could not compute a SHA-256");
	memberpolicy_add_text(inputs, part, bytes_make(hash, len));
}
