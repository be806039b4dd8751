/*
 * certid.c
 *    Identifies a certificate by its issuer and serial number.
 *
 * Operators copy both from other programs, which spell one name in many ways:
 *
 *  CN=Our CA,O=Acme\, Inc.            RFC 4514, and our own tables
 *  O = "Acme, Inc.", CN = Our CA      OpenSSL 3.0
 *  O=Acme\, Inc., CN=Our CA           without the blanks around "="
 *  O=Acme, Inc., CN=Our CA            OpenSSL 3.5, which escapes nothing
 *  /O=Acme, Inc./CN=Our CA            openssl's option -subj
 *
 * The text does not reveal in which direction it lists the attributes, so the
 * canonical form sorts them.  It also omits blanks and ignores the case of
 * ASCII letters.  Names that differ only in these respects count as one, which
 * can revoke too much but never too little.
 *
 * One rule divides all of these spellings into attributes: a separator that is
 * neither quoted nor escaped ends a value if a type and "=" follow it.  Without
 * escapes, a value that begins with a quotation mark or contains "=" can be
 * misread, so a caller must not rely on an issuer that it does not recognize.
 */
#include "server.h"

/* system */
#include <strings.h>

/* libraries */
#include <openssl/bn.h>
#include <openssl/evp.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "common/certid.h"

static bool may_be_decimal(Bytes text);
static bool has_whole_bytes(Bytes text);
static bool put_canonical_name(Bytes name, Buf *out);
static void read_attribute(Bytes *rest, char separator, Buf *out);
static size_t type_length(Bytes text, char separator);
static void put_folded(Buf *out, uint8_t c);
static uint8_t read_escape(Bytes *rest);
static bool is_same_number(Bytes decimal, bool is_negative, Bytes hex);
static bool skip_word(Bytes *text, const char *word);
static Bytes trim(Bytes text);
static uint8_t take_byte(Bytes *text);

/*
 * Convert a serial number to pairs of upper-case digits.  Go programs and many
 * CAs print serial numbers in decimal, so the text must show that it is
 * hexadecimal.  Choosing the reading that matches a known certificate would not
 * be safe: with consecutive numbers, both readings exist.
 */
SerialResult
certid_read_serial(Bytes text, Buf *serial)
{
	const uint8_t *open;
	Buf digits = {0};
	Bytes decimal = BYTES_EMPTY;
	bool is_negative;
	bool is_marked;
	bool is_valid;

	text = trim(text);
	is_marked = skip_word(&text, "serial=");
	if (!is_marked)
		(void) skip_word(&text, "serial number:");
	/* "openssl x509 -text" prints a small number as "4096 (0x1000)" */
	if (text.len > 0 && text.data[text.len - 1] == ')' &&
		(open = bytes_find(text, '(')) != NULL)
	{
		decimal = bytes_make(text.data, (size_t) (open - text.data));
		text = bytes_make(open + 1, text.len - decimal.len - 2);
	}
	is_negative = skip_word(&text, "-") || skip_word(&text, "(negative)");
	if (is_negative)
		buf_put_u8(serial, '-');
	is_marked |= skip_word(&text, "0x");
	is_valid = text.len > 0 && has_whole_bytes(text);
	for (size_t i = 0; i < text.len && is_valid; i++)
	{
		const int digit = hex_digit(text.data[i]);

		is_valid = digit >= 0 || text.data[i] == ':';
		if (digit > 0 || (digit == 0 && digits.len > 0))
			buf_printf(&digits, "%X", (unsigned) digit);
	}
	if (digits.len == 0)
		buf_put_u8(&digits, '0');
	if (digits.len % 2 != 0)
		buf_put_u8(serial, '0');
	buf_append(serial, digits.data, digits.len);
	if (decimal.len > 0 && is_valid)
		is_valid =
			is_same_number(trim(decimal), is_negative, buf_bytes(&digits));
	buf_free(&digits);
	if (!is_valid)
		return SERIAL_MALFORMED;
	return !is_marked && may_be_decimal(text) ? SERIAL_AMBIGUOUS : SERIAL_VALID;
}

/* The sign comes before the "0x". */
void
certid_put_serial(Buf *out, Bytes serial)
{
	if (skip_word(&serial, "-"))
		buf_put_u8(out, '-');
	if (may_be_decimal(serial))
		buf_printf(out, "0x");
	buf_append(out, serial.data, serial.len);
}

/* Remove the label.  The issuer may have been copied from its CA's subject. */
Bytes
certid_read_issuer(Bytes text)
{
	static const char *const labels[] = {
		"issuer=", "issuer:", "subject=", "subject:"};
	Buf canonical = {0};
	bool is_name;

	text = trim(text);
	for (size_t i = 0; i < lengthof(labels); i++)
		(void) skip_word(&text, labels[i]);
	is_name = put_canonical_name(text, &canonical);
	buf_free(&canonical);
	return is_name ? text : BYTES_EMPTY;
}

/* SHA-256 of the serial number and the canonical form of the issuer. */
void
certid_fingerprint(Bytes serial, Bytes issuer,
				   uint8_t fingerprint[CREDENTIAL_FINGERPRINT_BYTES])
{
	Buf text = {0};

	buf_put_bytes(&text, serial);
	(void) put_canonical_name(issuer, &text);
	if (EVP_Digest(text.data, text.len, fingerprint, NULL, EVP_sha256(),
				   NULL) != 1)
		elog_fatal("could not compute a SHA-256");
	buf_free(&text);
}

/* The current chain must not have a new certificate or an earlier expiry. */
bool
certid_chain_covers(const CertChain *recorded, const CertChain *current)
{
	Assert(recorded->n <= CERT_MAX_CHAIN && current->n <= CERT_MAX_CHAIN);
	for (uint32_t i = 0; i < current->n; i++)
	{
		bool is_recorded = false;

		for (uint32_t k = 0; k < recorded->n && !is_recorded; k++)
			is_recorded =
				memcmp(current->fingerprints[i], recorded->fingerprints[k],
					   CREDENTIAL_FINGERPRINT_BYTES) == 0;
		if (!is_recorded)
			return false;
	}
	return current->expires_s >= recorded->expires_s;
}

/* Make an untrusted summary safe to read. */
void
certid_terminate(CertSummary *summary)
{
	summary->serial[sizeof(summary->serial) - 1] = '\0';
	summary->issuer[sizeof(summary->issuer) - 1] = '\0';
	summary->subject[sizeof(summary->subject) - 1] = '\0';
}

/* Put a refusal into words. */
const char *
certid_refusal_text(CertRefusal refusal)
{
	switch (refusal)
	{
		case CERT_EXPIRED:
			return "certificate has expired";
		case CERT_NOT_YET_VALID:
			return "certificate is not yet valid";
		case CERT_REVOKED:
			return "certificate is revoked";
		case CERT_UNKNOWN_CA:
			return "certificate is from an unknown CA";
		case CERT_ACCEPTED:
		case CERT_INVALID:
			break;
	}
	return "certificate is not acceptable";
}

/*
 * Could this be a decimal number with another value than in hexadecimal?  No
 * program pads a decimal serial number with zeros.
 */
static bool
may_be_decimal(Bytes text)
{
	for (size_t i = 0; i < text.len; i++)
	{
		if (text.data[i] < '0' || text.data[i] > '9')
			return false;
	}
	return text.len > 1 && text.data[0] != '0';
}

/* Is the text the decimal form of these valid hexadecimal digits? */
static bool
is_same_number(Bytes decimal, bool is_negative, Bytes hex)
{
	Buf digits = {0};
	BIGNUM *number = NULL;
	char *expected = NULL;
	bool is_same;

	buf_printf(&digits, "%s%.*s", is_negative ? "-" : "", (int) hex.len,
			   (const char *) hex.data);
	buf_put_u8(&digits, '\0');
	is_same = BN_hex2bn(&number, (const char *) digits.data) > 0 &&
			  (expected = BN_bn2dec(number)) != NULL &&
			  bytes_equal_cstr(decimal, expected);
	OPENSSL_free(expected);
	BN_free(number);
	buf_free(&digits);
	return is_same;
}

/*
 * If the text has colons, do they separate pairs of characters?  "1:2" could
 * mean 0x12 or 0x0102.
 */
static bool
has_whole_bytes(Bytes text)
{
	Assert(text.len > 0);
	if (bytes_find(text, ':') == NULL)
		return true;
	for (size_t i = 0; i < text.len; i++)
	{
		if ((text.data[i] == ':') != (i % 3 == 2))
			return false;
	}
	return text.len % 3 == 2;
}

/*
 * Append the sorted attributes of a name.  Returns false unless the name begins
 * with a type and "=".
 */
static bool
put_canonical_name(Bytes name, Buf *out)
{
	const char separator = skip_word(&name, "/") ? '/' : ',';
	const bool is_name = type_length(name, separator) > 0;
	MemContext *mcx = mcx_create(NULL, "distinguished name");
	Bytes *attributes = NULL;
	uint32_t n = 0;
	uint32_t cap = 0;

	do
	{
		Buf text = {.mcx = mcx};

		read_attribute(&name, separator, &text);
		array_reserve(mcx, attributes, cap, n + 1);
		attributes[n++] = buf_bytes(&text);
	} while (name.len > 0);
	qsort(attributes, n, sizeof(*attributes), bytes_compare_pointed);
	for (uint32_t i = 0; i < n; i++)
		buf_put_bytes(out, attributes[i]);
	mcx_destroy(mcx);
	return is_name;
}

/* Consume one attribute and its separator, and append its canonical form. */
static void
read_attribute(Bytes *rest, char separator, Buf *out)
{
	bool is_quoted;

	for (size_t n = type_length(*rest, separator); n > 0; n--)
		put_folded(out, take_byte(rest));
	*rest = trim(*rest);
	is_quoted = separator == ',' && skip_word(rest, "\"");
	while (rest->len > 0)
	{
		const uint8_t c = take_byte(rest);

		if (is_quoted && c == '"')
			is_quoted = false;
		else if (!is_quoted && (c == separator || c == '+') &&
				 type_length(*rest, separator) > 0)
			return;
		else
			put_folded(out, c == '\\' ? read_escape(rest) : c);
	}
}

/* The length of the type and "=" with which the text begins, or else 0. */
static size_t
type_length(Bytes text, char separator)
{
	for (size_t i = 0; i < text.len; i++)
	{
		const uint8_t c = text.data[i];

		if (c == '=')
			return i + 1;
		if (c == separator || c == '+' || c == '"')
			break;
	}
	return 0;
}

/* Append a byte in lower case, unless it is white space. */
static void
put_folded(Buf *out, uint8_t c)
{
	if (c > ' ')
		buf_put_u8(out, c >= 'A' && c <= 'Z' ? c | 0x20 : c);
}

/* Consume what follows a backslash: "C3", "xC3", or the character itself. */
static uint8_t
read_escape(Bytes *rest)
{
	Bytes hex = *rest;

	/* trim() has removed an escaped blank at the end */
	if (rest->len == 0)
		return ' ';
	(void) skip_word(&hex, "x");
	if (hex.len < 2 || hex_digit(hex.data[0]) < 0 || hex_digit(hex.data[1]) < 0)
		return take_byte(rest);
	*rest = bytes_make(hex.data + 2, hex.len - 2);
	return (uint8_t) (hex_digit(hex.data[0]) * 16 + hex_digit(hex.data[1]));
}

/* If the text begins with the word, in any case, remove it and any blanks. */
static bool
skip_word(Bytes *text, const char *word)
{
	const size_t len = strlen(word);

	if (text->len < len ||
		strncasecmp((const char *) text->data, word, len) != 0)
		return false;
	*text = trim(bytes_make(text->data + len, text->len - len));
	return true;
}

/* Remove white space from both ends. */
static Bytes
trim(Bytes text)
{
	while (text.len > 0 && text.data[0] <= ' ')
		(void) take_byte(&text);
	while (text.len > 0 && text.data[text.len - 1] <= ' ')
		text.len--;
	return text;
}

/* Remove the first byte, and return it. */
static uint8_t
take_byte(Bytes *text)
{
	Assert(text->len > 0);
	text->len--;
	return *text->data++;
}
