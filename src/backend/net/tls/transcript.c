/*
 * transcript.c
 *    Verifies a client's certificate from the messages of its TLS handshake.
 *
 * Only five messages are parsed.  The others are treated as opaque bytes that
 * the client has signed; its own TLS library has checked them.
 *
 *  ServerHello            the hash function of TLS 1.3
 *  server's Certificate   is it ours?
 *  CertificateRequest     does it contain the nonce?
 *  client's Certificate   the chain
 *  CertificateVerify      the client's signature over all messages before it
 *
 * The nonce is the last name in the list of acceptable CAs.  OpenSSL lets a
 * server choose no other bytes that it sends in both TLS 1.2 and 1.3.
 */
#include "server.h"

/* system */
#include <sys/random.h>

/* libraries */
#include <openssl/err.h>
#include <openssl/rsa.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "net/tls/certinfo.h"
#include "net/tls/transcript.h"
#include "tls_internal.h"

#define MAX_MESSAGES 11
/* of a client; each takes 0.2 ms to parse, while all other clients wait */
#define MAX_CERTIFICATES 16
/* of a ServerHello: legacy_version and random */
#define HELLO_FIXED_BYTES 34
/* the only suite of TLS 1.3 that does not hash with SHA-256 */
#define SUITE_AES_256_GCM_SHA384 0x1302
/* RFC 8446, 4.4.3 */
#define SIGNED_BLANKS 64
#define SIGNED_CONTEXT "TLS 1.3, client CertificateVerify"

/* The types of the messages of a full handshake with a client certificate. */
typedef struct Sequence
{
	bool is_tls13;
	bool has_retry; /* the first ServerHello is a HelloRetryRequest */
	uint8_t types[MAX_MESSAGES];
} Sequence;

typedef struct SignatureScheme
{
	uint16_t code;
	const char *key_type;
	const char *digest; /* NULL: the algorithm hashes itself */
	bool is_pss;
} SignatureScheme;

/* The parts of a transcript; all borrow from it. */
typedef struct Transcript
{
	const Sequence *sequence;
	Bytes first_message; /* with its header */
	Bytes signed_messages;
	/* bodies */
	Bytes server_hello;
	Bytes server_certificates;
	Bytes certificate_request;
	Bytes client_certificates;
	Bytes certificate_verify;
} Transcript;

static const Sequence sequences[] = {
	/* RFC 5246, 7.3 */
	{.types = {SSL3_MT_CLIENT_HELLO, SSL3_MT_SERVER_HELLO, SSL3_MT_CERTIFICATE,
			   SSL3_MT_SERVER_KEY_EXCHANGE, SSL3_MT_CERTIFICATE_REQUEST,
			   SSL3_MT_SERVER_DONE, SSL3_MT_CERTIFICATE,
			   SSL3_MT_CLIENT_KEY_EXCHANGE, SSL3_MT_CERTIFICATE_VERIFY}},
	/* RFC 8446, 2 */
	{.is_tls13 = true,
	 .types = {SSL3_MT_CLIENT_HELLO, SSL3_MT_SERVER_HELLO,
			   SSL3_MT_ENCRYPTED_EXTENSIONS, SSL3_MT_CERTIFICATE_REQUEST,
			   SSL3_MT_CERTIFICATE, SSL3_MT_CERTIFICATE_VERIFY,
			   SSL3_MT_FINISHED, SSL3_MT_CERTIFICATE,
			   SSL3_MT_CERTIFICATE_VERIFY}},
	/* RFC 8446, 2.1 */
	{.is_tls13 = true,
	 .has_retry = true,
	 .types = {SSL3_MT_CLIENT_HELLO, SSL3_MT_SERVER_HELLO, SSL3_MT_CLIENT_HELLO,
			   SSL3_MT_SERVER_HELLO, SSL3_MT_ENCRYPTED_EXTENSIONS,
			   SSL3_MT_CERTIFICATE_REQUEST, SSL3_MT_CERTIFICATE,
			   SSL3_MT_CERTIFICATE_VERIFY, SSL3_MT_FINISHED,
			   SSL3_MT_CERTIFICATE, SSL3_MT_CERTIFICATE_VERIFY}},
};

/* IANA's registry "TLS SignatureScheme", without MD5 and SHA-1 */
static const SignatureScheme schemes[] = {
	{0x0301, "RSA", "SHA224", false},	 {0x0401, "RSA", "SHA256", false},
	{0x0501, "RSA", "SHA384", false},	 {0x0601, "RSA", "SHA512", false},
	{0x0302, "DSA", "SHA224", false},	 {0x0402, "DSA", "SHA256", false},
	{0x0502, "DSA", "SHA384", false},	 {0x0602, "DSA", "SHA512", false},
	{0x0303, "EC", "SHA224", false},	 {0x0403, "EC", "SHA256", false},
	{0x0503, "EC", "SHA384", false},	 {0x0603, "EC", "SHA512", false},
	{0x0804, "RSA", "SHA256", true},	 {0x0805, "RSA", "SHA384", true},
	{0x0806, "RSA", "SHA512", true},	 {0x0807, "ED25519", NULL, false},
	{0x0808, "ED448", NULL, false},		 {0x0809, "RSA-PSS", "SHA256", true},
	{0x080a, "RSA-PSS", "SHA384", true}, {0x080b, "RSA-PSS", "SHA512", true},
	{0x081a, "EC", "SHA256", false},	 {0x081b, "EC", "SHA384", false},
	{0x081c, "EC", "SHA512", false},	 {0x0904, "ML-DSA-44", NULL, false},
	{0x0905, "ML-DSA-65", NULL, false},	 {0x0906, "ML-DSA-87", NULL, false},
};

static bool split(Bytes bytes, const Sequence *sequence, Transcript *parts);
static bool shows_server(const Transcript *parts, const uint8_t *digest);
static const char *verify_client(const Transcript *parts,
								 const TlsContext *trust,
								 TranscriptClient *client);
static bool read_chain(const Transcript *parts, STACK_OF(X509) *chain);
static bool open_certificates(const Transcript *parts, Bytes body,
							  Cursor *list);
static bool get_certificate(const Transcript *parts, Cursor *list, Bytes *der);
static bool put_signed_content(const Transcript *parts, Buf *content);
static bool put_hash(const EVP_MD *md, Bytes bytes, Buf *out);
static bool is_signature(Bytes certificate_verify, EVP_PKEY *key,
						 Bytes content);
static bool get_vector(Cursor *cur, size_t length_bytes, Bytes *vector);

/*
 * Make this connection's handshake recognizable, by adding a random name to the
 * CAs that the server requests.  Must be called before the handshake.
 */
void
transcript_bind(TlsContext *tls, TranscriptBinding *binding)
{
	SSL_CTX *ctx = tls_context_ssl(tls);
	X509_NAME *name = X509_NAME_new();
	uint8_t random[TRANSCRIPT_NONCE_BYTES / 2];
	Buf digits = {0};

	Assert(tls_context_checks_clients(tls));
	if (getrandom(random, sizeof(random), 0) != sizeof(random))
		elog_fatal("could not generate a random number: %m");
	buf_put_hex(&digits, bytes_make(random, sizeof(random)));
	memcpy(binding->nonce, digits.data, sizeof(binding->nonce));
	buf_free(&digits);
	memcpy(binding->server_digest, tls_policy(ctx)->certificate_digest,
		   sizeof(binding->server_digest));
	if (name == NULL ||
		X509_NAME_add_entry_by_NID(name, NID_commonName, V_ASN1_UTF8STRING,
								   binding->nonce, sizeof(binding->nonce), -1,
								   0) != 1 ||
		sk_X509_NAME_push(SSL_CTX_get_client_CA_list(ctx), name) <= 0)
		elog_fatal("could not add a nonce to the TLS handshake");
}

/*
 * Return NULL if an untrusted transcript proves the client's identity on this
 * connection, and otherwise the reason.  The checks that need no X.509 parser
 * come first.
 */
const char *
transcript_verify(Bytes transcript, const TranscriptBinding *binding,
				  const TlsContext *trust, TranscriptClient *client)
{
	Transcript parts;
	bool is_split = false;

	for (size_t i = 0; i < lengthof(sequences) && !is_split; i++)
		is_split = split(transcript, &sequences[i], &parts);
	if (!is_split)
		return "the handshake is malformed";
	if (memmem(parts.certificate_request.data, parts.certificate_request.len,
			   binding->nonce, sizeof(binding->nonce)) == NULL)
		return "the handshake belongs to another connection";
	if (!shows_server(&parts, binding->server_digest))
		return "the handshake belongs to another server";
	if (!tls_context_checks_clients(trust))
		return "no CA is trusted";
	return verify_client(&parts, trust, client);
}

/* ---- static ---- */

/*
 * Returns false unless the bytes begin with the messages of this sequence.  The
 * Finished messages that follow them are not signed, and so are ignored.
 */
static bool
split(Bytes bytes, const Sequence *sequence, Transcript *parts)
{
	Cursor cur = cursor_make(bytes);
	int ncertificates = 0;

	*parts = (Transcript) {.sequence = sequence};
	for (int i = 0; i < MAX_MESSAGES; i++)
	{
		Bytes before = bytes_make(bytes.data, bytes.len - cursor_left(&cur));
		uint8_t type;
		Bytes body;

		if (!cursor_get_u8(&cur, &type) || type != sequence->types[i] ||
			!get_vector(&cur, 3, &body))
			return false;
		if (i == 1)
			parts->first_message = before;
		if (type == SSL3_MT_SERVER_HELLO)
			parts->server_hello = body;
		else if (type == SSL3_MT_CERTIFICATE_REQUEST)
			parts->certificate_request = body;
		else if (type == SSL3_MT_CERTIFICATE && ++ncertificates == 1)
			parts->server_certificates = body;
		else if (type == SSL3_MT_CERTIFICATE)
			parts->client_certificates = body;
		else if (type == SSL3_MT_CERTIFICATE_VERIFY && ncertificates == 2)
		{
			parts->signed_messages = before;
			parts->certificate_verify = body;
			return true;
		}
	}
	return false;
}

/* Does the server's first certificate have this SHA-256? */
static bool
shows_server(const Transcript *parts, const uint8_t *digest)
{
	uint8_t shown[TRANSCRIPT_DIGEST_BYTES];
	Cursor list;
	Bytes der;

	return open_certificates(parts, parts->server_certificates, &list) &&
		   get_certificate(parts, &list, &der) &&
		   EVP_Digest(der.data, der.len, shown, NULL, EVP_sha256(), NULL) ==
			   1 &&
		   memcmp(shown, digest, sizeof(shown)) == 0;
}

/*
 * Verify the client's chain and signature; returns NULL or the reason.  The
 * chain is checked first, so that only a key that a CA has certified is used.
 */
static const char *
verify_client(const Transcript *parts, const TlsContext *trust,
			  TranscriptClient *client)
{
	STACK_OF(X509) *chain = sk_X509_new_null();
	const char *reason = "the certificates are malformed or too numerous";
	Buf content = {0};

	if (chain != NULL && read_chain(parts, chain))
		reason =
			tls_chain_refusal(trust, sk_X509_value(chain, 0), chain, client);
	if (reason == NULL &&
		!(put_signed_content(parts, &content) &&
		  is_signature(parts->certificate_verify,
					   X509_get0_pubkey(sk_X509_value(chain, 0)),
					   buf_bytes(&content))))
		reason = "the client's signature is invalid";
	if (reason == NULL)
		certinfo_summarize(sk_X509_value(chain, 0), &client->summary);
	else
		client->names.len = 0;
	buf_free(&content);
	sk_X509_pop_free(chain, X509_free);
	ERR_clear_error();
	return reason;
}

/* Add the client's certificates to chain.  There must be at least one. */
static bool
read_chain(const Transcript *parts, STACK_OF(X509) *chain)
{
	Cursor list;
	Bytes der;

	if (!open_certificates(parts, parts->client_certificates, &list))
		return false;
	do
	{
		X509 *cert;

		if (sk_X509_num(chain) == MAX_CERTIFICATES ||
			!get_certificate(parts, &list, &der))
			return false;
		cert = d2i_X509(NULL, &der.data, (long) der.len);
		if (cert == NULL || sk_X509_push(chain, cert) <= 0)
		{
			X509_free(cert);
			return false;
		}
	} while (cursor_left(&list) > 0);
	return true;
}

/*
 * Position *list at the first entry of a Certificate message (RFC 8446, 4.4.2,
 * and RFC 5246, 7.4.2).
 */
static bool
open_certificates(const Transcript *parts, Bytes body, Cursor *list)
{
	Cursor cur = cursor_make(body);
	Bytes context;
	Bytes entries;

	if ((parts->sequence->is_tls13 && !get_vector(&cur, 1, &context)) ||
		!get_vector(&cur, 3, &entries))
		return false;
	*list = cursor_make(entries);
	return true;
}

/* Read the next certificate of the list, and skip its TLS 1.3 extensions. */
static bool
get_certificate(const Transcript *parts, Cursor *list, Bytes *der)
{
	Bytes extensions;

	return get_vector(list, 3, der) &&
		   (!parts->sequence->is_tls13 || get_vector(list, 2, &extensions));
}

/* Append what the client has signed: RFC 5246, 7.4.8, or RFC 8446, 4.4.3. */
static bool
put_signed_content(const Transcript *parts, Buf *content)
{
	Cursor hello = cursor_make(parts->server_hello);
	Bytes rest = parts->signed_messages;
	Bytes skipped;
	uint16_t suite;
	const EVP_MD *md;
	Buf hashed = {0};
	bool is_hashed = true;

	Assert(parts->first_message.len <= rest.len);
	if (!parts->sequence->is_tls13)
	{
		buf_append(content, rest.data, rest.len);
		return true;
	}
	if (!cursor_get_raw(&hello, HELLO_FIXED_BYTES, &skipped) ||
		!get_vector(&hello, 1, &skipped) || !cursor_get_u16be(&hello, &suite))
		return false;
	md = suite == SUITE_AES_256_GCM_SHA384 ? EVP_sha384() : EVP_sha256();
	/* RFC 8446, 4.4.1: its hash stands for the first ClientHello */
	if (parts->sequence->has_retry)
	{
		buf_put_u32be(&hashed, (uint32_t) SSL3_MT_MESSAGE_HASH << 24 |
								   (uint32_t) EVP_MD_get_size(md));
		is_hashed = put_hash(md, parts->first_message, &hashed);
		rest.data += parts->first_message.len;
		rest.len -= parts->first_message.len;
	}
	buf_append(&hashed, rest.data, rest.len);
	buf_printf(content, "%*s%s", SIGNED_BLANKS, "", SIGNED_CONTEXT);
	buf_put_u8(content, 0);
	is_hashed = is_hashed && put_hash(md, buf_bytes(&hashed), content);
	buf_free(&hashed);
	return is_hashed;
}

static bool
put_hash(const EVP_MD *md, Bytes bytes, Buf *out)
{
	uint8_t hash[EVP_MAX_MD_SIZE];
	unsigned len;

	if (EVP_Digest(bytes.data, bytes.len, hash, &len, md, NULL) != 1)
		return false;
	buf_append(out, hash, len);
	return true;
}

/*
 * Does the CertificateVerify body contain this key's signature of content?  A
 * scheme that is not in schemes[], or does not match the key's type, fails.
 */
static bool
is_signature(Bytes certificate_verify, EVP_PKEY *key, Bytes content)
{
	Cursor cur = cursor_make(certificate_verify);
	const SignatureScheme *scheme = schemes;
	EVP_MD_CTX *ctx;
	EVP_PKEY_CTX *key_ctx;
	uint16_t code;
	Bytes signature;
	bool is_valid;

	if (!cursor_get_u16be(&cur, &code) || !get_vector(&cur, 2, &signature))
		return false;
	while (scheme < schemes + lengthof(schemes) && scheme->code != code)
		scheme++;
	if (scheme == schemes + lengthof(schemes) || key == NULL ||
		!EVP_PKEY_is_a(key, scheme->key_type))
		return false;
	ctx = EVP_MD_CTX_new();
	is_valid =
		ctx != NULL &&
		EVP_DigestVerifyInit_ex(ctx, &key_ctx, scheme->digest, NULL, NULL, key,
								NULL) == 1 &&
		(!scheme->is_pss ||
		 (EVP_PKEY_CTX_set_rsa_padding(key_ctx, RSA_PKCS1_PSS_PADDING) > 0 &&
		  EVP_PKEY_CTX_set_rsa_pss_saltlen(key_ctx, RSA_PSS_SALTLEN_DIGEST) >
			  0)) &&
		EVP_DigestVerify(ctx, signature.data, signature.len, content.data,
						 content.len) == 1;
	EVP_MD_CTX_free(ctx);
	return is_valid;
}

/* RFC 8446, 3.4: a big-endian length of length_bytes, and that many bytes. */
static bool
get_vector(Cursor *cur, size_t length_bytes, Bytes *vector)
{
	Bytes length;
	size_t n = 0;

	if (!cursor_get_raw(cur, length_bytes, &length))
		return false;
	for (size_t i = 0; i < length.len; i++)
		n = n << 8 | length.data[i];
	return cursor_get_raw(cur, n, vector);
}
