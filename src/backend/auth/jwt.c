/*
 * jwt.c
 *	  JSON Web Tokens (RFC 7519) with the claims that etcd writes.
 *
 *	base64url(header) . base64url(claims) . base64url(signature)
 *	{"alg":"RS256","typ":"JWT"}  {"exp":1700000000,"revision":7,"username":"a"}
 *
 * The order of the checks is: length, form, header, signature, claims.  So the
 * parser of claims reads only what a key holder wrote.
 *
 * The header of a token chooses neither the method nor the key.  Its alg must be
 * the configured method, and all keys come from the configuration; a kid only
 * says which of them to try.
 */
#include "server.h"

/* libraries */
#include <jansson.h>

/* lib and utils */
#include "lib/base64.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "auth/jwt.h"
#include "jwt_internal.h"

/* what 16 KB of base64 hold */
#define MAX_PART_BYTES (JWTOKEN_MAX_BYTES / 4 * 3)

struct JwtProvider
{
	char	   *setting;		/* cut into pieces; the options point into it */
	JwtOptions	options;
	JwtKeys		keys;
};

/* the three parts of a token, and the bytes that the signature covers */
typedef struct TokenParts
{
	Bytes		header;
	Bytes		claims;
	Bytes		signature;
	Bytes		is_signed;		/* header, point, claims */
} TokenParts;

static const char *make_token(const JwtProvider *provider, json_t *claims,
							  Buf *token);
static void put_base64(Buf *token, Bytes data);
static const char *check_token(const JwtProvider *provider, Bytes token,
							   int64_t now_s, JwtClaims *claims);
static bool split_token(Bytes token, TokenParts *parts);
static json_t *decode_object(Bytes part);
static const char *check_header(const json_t *header, const JwtMethod *method);
static bool check_signature(const JwtMethod *method, const JwtKeys *keys,
							const char *kid, const TokenParts *parts);
static const char *read_claims(const json_t *object, int64_t now_s,
							   JwtClaims *claims);
static bool get_number(const json_t *object, const char *name, int64_t absent,
					   int64_t *number);

JwtProvider *
jwtoken_open(const char *setting, char *text, size_t text_size)
{
	JwtProvider *provider = xcalloc(1, sizeof(*provider));
	char		error[1024];

	provider->setting = xmalloc(strlen(setting) + 1);
	strcpy(provider->setting, setting);
	if (!jwtoption_parse(provider->setting, &provider->options, text, text_size))
	{
		jwtoken_close(provider);
		return NULL;
	}
	/* text may hold a warning already, which only an error replaces */
	if (!jwtkey_load(&provider->options, &provider->keys, error, sizeof(error)))
	{
		snprintf(text, text_size, "%s", error);
		jwtoken_close(provider);
		return NULL;
	}
	return provider;
}

void
jwtoken_close(JwtProvider *provider)
{
	jwtkey_unload(&provider->keys);
	free(provider->setting);
	free(provider);
}

bool
jwtoken_reload(JwtProvider *provider, char *error, size_t error_size)
{
	JwtKeys		fresh;

	if (!jwtkey_load(&provider->options, &fresh, error, error_size))
		return false;
	jwtkey_unload(&provider->keys);
	provider->keys = fresh;
	return true;
}

bool
jwtoken_can_sign(const JwtProvider *provider)
{
	return provider->keys.private_key != NULL;
}

bool
jwtoken_sign(const JwtProvider *provider, Bytes user, uint64_t revision,
			 int64_t now_s, Buf *token, const char **why)
{
	json_t	   *claims;

	Assert(revision <= INT64_MAX);
	*why = "the user's name is empty, too long, or has a zero byte";
	if (user.len == 0 || user.len > AUTH_MAX_NAME_BYTES ||
		memchr(user.data, '\0', user.len) != NULL)
		return false;
	/* etcd's order */
	claims = json_pack("{s:I,s:I,s:s%}",
					   "exp", (json_int_t) (now_s + provider->options.ttl_sec),
					   "revision", (json_int_t) revision,
					   "username", (const char *) user.data, user.len);
	*why = "the user's name is not UTF-8";
	if (claims == NULL)
		return false;
	*why = make_token(provider, claims, token);
	json_decref(claims);
	return *why == NULL;
}

bool
jwtoken_verify(const JwtProvider *provider, Bytes token, int64_t now_s,
			   JwtClaims *claims, const char **why)
{
	*why = "the token is longer than 16 KB";
	if (token.len > JWTOKEN_MAX_BYTES)
		return false;
	*why = check_token(provider, token, now_s, claims);
	return *why == NULL;
}

/* ---- making a token ---- */

/* Returns NULL, or the reason of the failure. */
static const char *
make_token(const JwtProvider *provider, json_t *claims, Buf *token)
{
	const JwtMethod *method = provider->options.method;
	const JwtKeys *keys = &provider->keys;
	uint8_t		signature[JWTKEY_MAX_SIGNATURE_BYTES];
	/* a control character takes six bytes in JSON */
	char		json[AUTH_MAX_NAME_BYTES * 6 + 128];
	size_t		begin = token->len;
	size_t		len;

	Assert(keys->private_key == NULL || keys->private_at < keys->nkeys);
	if (keys->private_key == NULL)
		return "there is no private key to sign with";
	/* etcd's header; with several keys it also names the key */
	if (keys->nkeys > 1)
		len = (size_t) snprintf(json, sizeof(json),
								"{\"alg\":\"%s\",\"kid\":\"%s\",\"typ\":\"JWT\"}",
								method->name,
								keys->keys[keys->private_at].kid);
	else
		len = (size_t) snprintf(json, sizeof(json),
								"{\"alg\":\"%s\",\"typ\":\"JWT\"}",
								method->name);
	put_base64(token, bytes_make(json, len));
	buf_put_u8(token, '.');
	len = json_dumpb(claims, json, sizeof(json), JSON_COMPACT);
	Assert(len > 0 && len <= sizeof(json));
	put_base64(token, bytes_make(json, len));
	len = jwtmethod_sign(method, keys->private_key,
						 bytes_make(token->data + begin, token->len - begin),
						 signature);
	if (len == 0)
	{
		token->len = begin;
		return "OpenSSL could not sign";
	}
	buf_put_u8(token, '.');
	put_base64(token, bytes_make(signature, len));
	secret_wipe(signature, len);
	return NULL;
}

static void
put_base64(Buf *token, Bytes data)
{
	char	   *out = (char *) buf_reserve(token, BASE64_CHARS(data.len));

	token->len += base64_encode(BASE64_URL, data, out);
}

/* ---- checking a token ---- */

/* Returns NULL, or the reason of the refusal. */
static const char *
check_token(const JwtProvider *provider, Bytes token, int64_t now_s,
			JwtClaims *claims)
{
	const JwtMethod *method = provider->options.method;
	TokenParts	parts;
	json_t	   *object;
	const char *why;

	Assert(provider->keys.nkeys > 0);
	if (!split_token(token, &parts))
		return "the token does not have three parts";
	object = decode_object(parts.header);
	if (object == NULL)
		return "the header is malformed";
	why = check_header(object, method);
	if (why == NULL &&
		!check_signature(method, &provider->keys,
						 json_string_value(json_object_get(object, "kid")),
						 &parts))
		why = "the signature is not that of a known key";
	json_decref(object);
	if (why != NULL)
		return why;

	object = decode_object(parts.claims);
	if (object == NULL)
		return "the claims are malformed";
	why = read_claims(object, now_s, claims);
	json_decref(object);
	return why;
}

/* Cut a token at its first two dots.  Returns false if it has fewer. */
static bool
split_token(Bytes token, TokenParts *parts)
{
	const uint8_t *end = token.data + token.len;
	const uint8_t *first;
	const uint8_t *second;

	if (token.len == 0)
		return false;
	first = memchr(token.data, '.', token.len);
	if (first == NULL)
		return false;
	second = memchr(first + 1, '.', (size_t) (end - first - 1));
	if (second == NULL)
		return false;
	parts->header = bytes_make(token.data, (size_t) (first - token.data));
	parts->claims = bytes_make(first + 1, (size_t) (second - first - 1));
	/* a third point fails later, because it is no digit of base64url */
	parts->signature = bytes_make(second + 1, (size_t) (end - second - 1));
	parts->is_signed = bytes_make(token.data, (size_t) (second - token.data));
	return true;
}

/*
 * Returns NULL unless the part is one JSON object.  jansson refuses duplicate
 * names, zero bytes, text that is not UTF-8, and integers beyond 64 bits.
 */
static json_t *
decode_object(Bytes part)
{
	char		text[MAX_PART_BYTES];
	size_t		len;
	json_t	   *object;

	if (!base64_decode(BASE64_URL, part, (uint8_t *) text, sizeof(text), &len))
		return NULL;
	object = json_loadb(text, len, JSON_REJECT_DUPLICATES, NULL);
	if (json_is_object(object))
		return object;
	json_decref(object);
	return NULL;
}

/* Returns NULL, or why the header of a token is refused. */
static const char *
check_header(const json_t *header, const JwtMethod *method)
{
	const char *alg = json_string_value(json_object_get(header, "alg"));
	const json_t *kid = json_object_get(header, "kid");

	if (alg == NULL || strcmp(alg, method->name) != 0)
		return "the header's alg is not the configured sign-method";
	/* RFC 7515, 4.1.11: crit lists extensions, and we support none */
	if (json_object_get(header, "crit") != NULL)
		return "the header has a member crit";
	if (kid != NULL && !json_is_string(kid))
		return "the header's kid is not a string";
	return NULL;
}

/*
 * A kid that names one of our keys selects that key.  Any other token is tried
 * with each key: etcd writes no kid, nor do we with a single key, and other
 * issuers have names of their own.
 */
static bool
check_signature(const JwtMethod *method, const JwtKeys *keys, const char *kid,
				const TokenParts *parts)
{
	uint8_t		signature[JWTKEY_MAX_SIGNATURE_BYTES];
	size_t		len;

	if (!base64_decode(BASE64_URL, parts->signature, signature,
					   sizeof(signature), &len))
		return false;
	for (uint32_t i = 0; kid != NULL && i < keys->nkeys; i++)
	{
		if (strcmp(keys->keys[i].kid, kid) == 0)
			return jwtmethod_verify(method, keys->keys[i].pkey,
									parts->is_signed,
									bytes_make(signature, len));
	}
	for (uint32_t i = 0; i < keys->nkeys; i++)
	{
		if (jwtmethod_verify(method, keys->keys[i].pkey, parts->is_signed,
							 bytes_make(signature, len)))
			return true;
	}
	return false;
}

/*
 * Check the types and times of the claims, and copy them.  Returns NULL, or why
 * the token is refused.  A token without exp never expires.
 */
static const char *
read_claims(const json_t *object, int64_t now_s, JwtClaims *claims)
{
	const json_t *user = json_object_get(object, "username");
	size_t		user_len = json_string_length(user);
	int64_t		revision;
	int64_t		not_before_s;

	if (!json_is_string(user))
		return "the claim username is missing or not a string";
	if (user_len == 0 || user_len > AUTH_MAX_NAME_BYTES)
		return "the claim username is empty or too long";
	if (!get_number(object, "revision", -1, &revision) || revision < 0)
		return "the claim revision is missing or not a whole number";
	if (!get_number(object, "exp", INT64_MAX, &claims->expires_s))
		return "the claim exp is not a whole number";
	if (!get_number(object, "nbf", 0, &not_before_s))
		return "the claim nbf is not a whole number";
	if (now_s >= claims->expires_s)
		return "the token has expired";
	if (now_s < not_before_s)
		return "the token is not valid yet";
	claims->revision = (uint64_t) revision;
	claims->user_len = (uint32_t) user_len;
	memcpy(claims->user, json_string_value(user), user_len);
	return NULL;
}

/* False if the member is there and is not a whole number of 0 or more. */
static bool
get_number(const json_t *object, const char *name, int64_t absent,
		   int64_t *number)
{
	const json_t *value = json_object_get(object, name);

	*number = value == NULL ? absent : (int64_t) json_integer_value(value);
	return value == NULL || (json_is_integer(value) && *number >= 0);
}
