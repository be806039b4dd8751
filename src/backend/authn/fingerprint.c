/*
 * fingerprint.c
 *    The fingerprint of a token, by which it is listed and revoked.
 *
 * A fingerprint is the SHA-256 of the part of a token that its holder cannot
 * alter, so that a revoked token cannot return in another spelling:
 *
 *  simple token  the random part
 *  JWT           "header.claims", which is exactly the text that is signed
 *  any other     the whole text, without surrounding white space
 *
 * The signature of a JWT is left out, because anybody can turn an ECDSA
 * signature (r, s) into the equally valid (r, -s), and because the service
 * behind a module may accept several encodings of one signature.
 *
 * These rules must never change.  Snapshots contain revoked fingerprints, which
 * cannot be converted, so a module's token would become valid again.  That is
 * why "<random>.<index>" counts as a simple token here, and nowhere else.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* this layer and below */
#include "authn/fingerprint.h"
#include "authn/token_simple.h"
#include "common/jws.h"

static_assert(TOKEN_HASH_BYTES == CREDENTIAL_FINGERPRINT_BYTES,
			  "the hash of a simple token is its fingerprint");

static bool describe_jwt(Bytes token, CredentialInfo *credential);
static uint64_t time_claim(const Jws *jws, const char *name);
static Bytes signed_part(Bytes token);

/*
 * Choose the part to digest by the form of the token.  This parses a JWT, so
 * the authenticator may pass only a credential that has been accepted.
 */
CredentialInfo
fingerprint_token(Bytes token)
{
	CredentialInfo credential = {.is_known = true};
	uint64_t index;

	token = fingerprint_trim(token);
	if (!describe_jwt(token, &credential) &&
		!token_parse_loosely(token, credential.fingerprint, &index))
		token_digest(token, credential.fingerprint);
	return credential;
}

/* Digest the signed part of a JWT. */
CredentialInfo
fingerprint_jwt(Bytes token)
{
	CredentialInfo credential = {.is_known = true};

	token_digest(signed_part(token), credential.fingerprint);
	return credential;
}

/*
 * The fingerprint of a JWT does not depend on its signature, and a simple token
 * is too random to be guessed.  Any other text may be a password.
 */
bool
fingerprint_is_safe(Bytes token)
{
	CredentialInfo credential;
	uint64_t index;

	token = fingerprint_trim(token);
	return describe_jwt(token, &credential) ||
		   token_parse(token, credential.fingerprint, &index);
}

/*
 * The authenticator asks this about forged tokens too, so no JSON is parsed.
 * As in describe_jwt(), the signature may have any form.
 */
bool
fingerprint_is_jwt(Bytes token)
{
	const Bytes text = fingerprint_trim(token);
	const size_t len = signed_part(text).len;

	return len < text.len && jws_part_contains(bytes_make(text.data, len + 1),
											   JWS_HEADER, "\"alg\"");
}

/* The text without leading and trailing white space. */
Bytes
fingerprint_trim(Bytes text)
{
	while (text.len > 0 && isspace(text.data[0]))
		text = bytes_make(text.data + 1, text.len - 1);
	while (text.len > 0 && isspace(text.data[text.len - 1]))
		text.len--;
	return text;
}

/*
 * Describe the token if it begins with the header and the claims of a JWT;
 * otherwise return false.  Two periods are not enough: all tokens of an issuer
 * may begin with "v4.public.".
 */
static bool
describe_jwt(Bytes token, CredentialInfo *credential)
{
	const size_t len = signed_part(token).len;
	Jws jws;
	bool is_well_formed;

	if (len == token.len)
		return false;
	is_well_formed =
		jws_parse(&jws, (const char *) token.data, len + 1) == NULL &&
		jws.alg != NULL;
	if (is_well_formed)
	{
		*credential = fingerprint_jwt(token);
		if ((credential->position = time_claim(&jws, "iat")) != 0)
			credential->order = TOKEN_BY_ISSUE_TIME;
		else if ((credential->position = time_claim(&jws, "exp")) != 0)
			credential->order = TOKEN_BY_EXPIRY;
	}
	jws_free(&jws);
	return is_well_formed;
}

/* The value of a claim, or 0 unless it is a positive integer. */
static uint64_t
time_claim(const Jws *jws, const char *name)
{
	const json_int_t value =
		json_integer_value(json_object_get(jws->claims, name));

	return value > 0 ? (uint64_t) value : 0;
}

/* The text before the last period, or the whole token if it contains none. */
static Bytes
signed_part(Bytes token)
{
	for (size_t len = token.len; len > 0; len--)
	{
		if (token.data[len - 1] == '.')
			return bytes_make(token.data, len - 1);
	}
	return token;
}
