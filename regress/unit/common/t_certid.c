/*
 * t_certid.c
 *    Generated issuers, in each spelling that OpenSSL can print, and all pairs
 *    of short chains.
 *
 * Every spelling must give the fingerprint that follows from the attributes
 * themselves.  That fingerprint is stored, so it is computed here a second
 * time, without a parser.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>
#include <openssl/sha.h>
#include <openssl/x509.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "common/certid.h"
#include "net/tls/certinfo.h"

#define LAST_BYTE (CREDENTIAL_FINGERPRINT_BYTES - 1)
#define NAMES 5000
#define MAX_ATTRIBUTES 4
#define MAX_PIECES 6
#define SERIAL BYTES_LITERAL("4F1A")

typedef struct Spelling
{
	unsigned long flags; /* for X509_NAME_print_ex() */
	const char *never;	 /* characters that it cannot express in a value */
	char never_first;	 /* one that it cannot express at the beginning */
} Spelling;

typedef struct Issuer
{
	X509_NAME *name;
	uint8_t fingerprint[CREDENTIAL_FINGERPRINT_BYTES]; /* with SERIAL */
} Issuer;

static uint32_t
next_random(uint32_t below)
{
	static unsigned short state[3];

	return (uint32_t) nrand48(state) % below;
}

/* A value that the spelling can express, with many special characters. */
static const char *
make_value(const Spelling *spelling, MemContext *mcx)
{
	static const char *const pieces[] = {
		"a",  "Z", "x", "41", "CN", " ", "\t", ",", ", ", "+",		 " + ",
		"\"", "=", "/", "\\", "#",	";", "<",  "'", ".",  "\xC3\xAB"};

	for (;;)
	{
		const char *value = "";
		char first;

		for (uint32_t n = 1 + next_random(MAX_PIECES); n > 0; n--)
			value = mcx_printf(mcx, "%s%s", value,
							   pieces[next_random(lengthof(pieces))]);
		first = value[strspn(value, " ")];
		if (strpbrk(value, spelling->never) == NULL &&
			(first == '\0' || first != spelling->never_first))
			return value;
	}
}

/* "type=value" in lower case and without white space. */
static Bytes
fold(const char *type, const char *value, MemContext *mcx)
{
	Buf folded = {.mcx = mcx};

	for (const char *c = mcx_printf(mcx, "%s=%s", type, value); *c != '\0'; c++)
	{
		if (!isspace((uint8_t) *c))
			buf_put_u8(&folded, (uint8_t) tolower((uint8_t) *c));
	}
	return buf_bytes(&folded);
}

/* The caller frees the name.  Some of its RDNs have several attributes. */
static Issuer
make_issuer(const Spelling *spelling, MemContext *mcx)
{
	static const char *const types[] = {"CN", "O", "OU", "postalCode",
										"1.2.3.4"};
	const uint32_t n = 1 + next_random(MAX_ATTRIBUTES);
	Issuer issuer = {.name = X509_NAME_new()};
	Bytes attributes[MAX_ATTRIBUTES];
	Buf hashed = {.mcx = mcx};

	for (uint32_t i = 0; i < n; i++)
	{
		const char *type = types[next_random(lengthof(types))];
		const char *value = make_value(spelling, mcx);

		assert_true(X509_NAME_add_entry_by_txt(issuer.name, type, MBSTRING_UTF8,
											   (const uint8_t *) value, -1, -1,
											   next_random(4) == 0 ? -1 : 0));
		attributes[i] = fold(type, value, mcx);
	}
	qsort(attributes, n, sizeof(*attributes), bytes_compare_pointed);
	buf_put_bytes(&hashed, SERIAL);
	for (uint32_t i = 0; i < n; i++)
		buf_put_bytes(&hashed, attributes[i]);
	SHA256(hashed.data, hashed.len, issuer.fingerprint);
	return issuer;
}

/* Fail unless the text has the fingerprint of the issuer. */
static void
check_text(const Issuer *issuer, Bytes text)
{
	uint8_t fingerprint[CREDENTIAL_FINGERPRINT_BYTES];

	certid_fingerprint(SERIAL, text, fingerprint);
	if (memcmp(fingerprint, issuer->fingerprint, sizeof(fingerprint)) != 0)
		fail_msg("misread: %.*s", (int) text.len, (const char *) text.data);
}

/* Check generated names as a handshake reads them, and as a statement does. */
static void
check_spelling(Spelling spelling)
{
	for (int i = 0; i < NAMES; i++)
	{
		MemContext *mcx = mcx_create(NULL, "issuer");
		const Issuer issuer = make_issuer(&spelling, mcx);
		BIO *line = BIO_new(BIO_s_mem());
		Buf own = {.mcx = mcx};
		char *text;
		long len;

		certinfo_put_name(issuer.name, &own);
		check_text(&issuer, buf_bytes(&own));
		BIO_puts(line, "issuer=");
		if (spelling.flags == XN_FLAG_COMPAT)
			BIO_puts(line, X509_NAME_oneline(issuer.name, mcx_alloc0(mcx, 1024),
											 1024));
		else
			X509_NAME_print_ex(line, issuer.name, 0, spelling.flags);
		BIO_puts(line, "\n");
		len = BIO_get_mem_data(line, &text);
		check_text(&issuer, certid_read_issuer(bytes_make(text, (size_t) len)));
		BIO_free(line);
		X509_NAME_free(issuer.name);
		mcx_destroy(mcx);
	}
}

static void
test_rfc_4514_is_never_misread(void **state)
{
	check_spelling((Spelling) {
		.flags = XN_FLAG_RFC2253 & ~XN_FLAG_DUMP_UNKNOWN_FIELDS, .never = ""});
}

static void
test_spelling_of_openssl_3_0_is_never_misread(void **state)
{
	check_spelling((Spelling) {.flags = XN_FLAG_ONELINE, .never = ""});
}

static void
test_spelling_of_openssl_3_5_is_read_unless_ambiguous(void **state)
{
	check_spelling((Spelling) {.flags = XN_FLAG_SEP_CPLUS_SPC |
										ASN1_STRFLGS_ESC_CTRL |
										ASN1_STRFLGS_UTF8_CONVERT,
							   .never = "=",
							   .never_first = '"'});
}

static void
test_spelling_with_slashes_is_read_unless_ambiguous(void **state)
{
	check_spelling((Spelling) {.flags = XN_FLAG_COMPAT, .never = "\\"});
}

/*
 * The chain with this number.  Its digits in base 4 are the expiry and up to
 * three certificates; 0 stands for no certificate.
 */
static CertChain
numbered_chain(unsigned number)
{
	CertChain chain = {.expires_s = number % 4};

	while ((number /= 4) != 0)
	{
		if (number % 4 != 0)
			chain.fingerprints[chain.n++][LAST_BYTE] = number % 4;
	}
	return chain;
}

/* Is a numbered chain valid at this time, if this certificate is revoked? */
static bool
is_valid(const CertChain *chain, int64_t now_s, unsigned revoked)
{
	for (uint32_t i = 0; i < chain->n; i++)
	{
		if (chain->fingerprints[i][LAST_BYTE] == revoked)
			return false;
	}
	return now_s <= chain->expires_s;
}

static void
test_chain_covers_those_that_it_cannot_outlive(void **state)
{
	for (unsigned pair = 0; pair < 256 * 256; pair++)
	{
		const CertChain recorded = numbered_chain(pair / 256);
		const CertChain current = numbered_chain(pair % 256);
		bool outlives = false;

		for (unsigned event = 0; event < 4 * 4; event++)
			outlives |= is_valid(&recorded, event / 4, event % 4) &&
						!is_valid(&current, event / 4, event % 4);
		assert_int_equal(certid_chain_covers(&recorded, &current), !outlives);
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_rfc_4514_is_never_misread),
		cmocka_unit_test(test_spelling_of_openssl_3_0_is_never_misread),
		cmocka_unit_test(test_spelling_of_openssl_3_5_is_read_unless_ambiguous),
		cmocka_unit_test(test_spelling_with_slashes_is_read_unless_ambiguous),
		cmocka_unit_test(test_chain_covers_those_that_it_cannot_outlive),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
