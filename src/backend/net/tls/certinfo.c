/*
 * certinfo.c
 *    Describes OpenSSL's certificates in the terms of common/certid.h.
 *
 * A fingerprint is computed from the same texts that an operator would type, so
 * a statement and a handshake cannot disagree about it.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "net/tls/certinfo.h"

static void move_text(Buf *text, char *field, size_t size);

/* Append a serial number in hexadecimal. */
void
certinfo_put_serial(const ASN1_INTEGER *serial, Buf *out)
{
	if (ASN1_STRING_type(serial) == V_ASN1_NEG_INTEGER)
		buf_put_u8(out, '-');
	for (int i = 0; i < ASN1_STRING_length(serial); i++)
		buf_printf(out, "%02X", ASN1_STRING_get0_data(serial)[i]);
}

/* Append a name.  Attributes of unknown types are text too, as in openssl. */
void
certinfo_put_name(const X509_NAME *name, Buf *out)
{
	BIO *bio = BIO_new(BIO_s_mem());
	char *text;
	long len;

	if (bio == NULL ||
		X509_NAME_print_ex(bio, name, 0,
						   XN_FLAG_RFC2253 & ~XN_FLAG_DUMP_UNKNOWN_FIELDS) < 0)
		elog_fatal("could not print the name in a certificate");
	len = BIO_get_mem_data(bio, &text);
	buf_append(out, text, (size_t) len);
	BIO_free(bio);
}

/* Fill in the texts that tables and the audit show. */
void
certinfo_summarize(const X509 *cert, CertSummary *summary)
{
	Buf text = {0};

	certinfo_put_serial(X509_get0_serialNumber(cert), &text);
	move_text(&text, summary->serial, sizeof(summary->serial));
	certinfo_put_name(X509_get_issuer_name(cert), &text);
	move_text(&text, summary->issuer, sizeof(summary->issuer));
	certinfo_put_name(X509_get_subject_name(cert), &text);
	move_text(&text, summary->subject, sizeof(summary->subject));
	buf_free(&text);
}

/* Compute the fingerprints of a chain, and its expiry. */
void
certinfo_describe_chain(STACK_OF(X509) *certs, CertChain *chain)
{
	Buf serial = {0};
	Buf issuer = {0};

	Assert(sk_X509_num(certs) > 0 && sk_X509_num(certs) <= CERT_MAX_CHAIN);
	*chain = (CertChain) {.expires_s = INT64_MAX};
	for (int i = 0; i < sk_X509_num(certs); i++)
	{
		const X509 *cert = sk_X509_value(certs, i);
		struct tm end;
		const int64_t end_s =
			ASN1_TIME_to_tm(X509_get0_notAfter(cert), &end) == 1 ?
				(int64_t) timegm(&end) :
				0;

		if (end_s < chain->expires_s)
			chain->expires_s = end_s;
		serial.len = issuer.len = 0;
		certinfo_put_serial(X509_get0_serialNumber(cert), &serial);
		certinfo_put_name(X509_get_issuer_name(cert), &issuer);
		certid_fingerprint(buf_bytes(&serial), buf_bytes(&issuer),
						   chain->fingerprints[chain->n++]);
	}
	buf_free(&serial);
	buf_free(&issuer);
}

bool
certinfo_is_exported_list(const X509_CRL *crl)
{
	Buf issuer = {0};
	bool is_exported;

	certinfo_put_name(X509_CRL_get_issuer(crl), &issuer);
	is_exported =
		bytes_equal_cstr(buf_bytes(&issuer), "CN=" EXPORTED_CRL_COMMON_NAME);
	buf_free(&issuer);
	return is_exported;
}

/* Classify a result of OpenSSL's verification. */
CertRefusal
certinfo_refusal(int error)
{
	switch (error)
	{
		case X509_V_OK:
			return CERT_ACCEPTED;
		case X509_V_ERR_CERT_HAS_EXPIRED:
			return CERT_EXPIRED;
		case X509_V_ERR_CERT_NOT_YET_VALID:
			return CERT_NOT_YET_VALID;
		case X509_V_ERR_CERT_REVOKED:
			return CERT_REVOKED;
		case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
		case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
		case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
		case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
			return CERT_UNKNOWN_CA;
		default:
			return CERT_INVALID;
	}
}

/* Copy as much as fits into a field, pad it with zeros, and empty the Buf. */
static void
move_text(Buf *text, char *field, size_t size)
{
	memset(field, 0, size);
	if (text->len > 0)
		memcpy(field, text->data, size_min(text->len, size - 1));
	text->len = 0;
}
