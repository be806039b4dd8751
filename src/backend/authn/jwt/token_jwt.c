/*
 * token_jwt.c
 *    The server's own JSON Web Tokens (RFC 7519), with etcd's claims.
 *
 *  {"alg":"RS256","typ":"JWT"}
 *  {"exp":1700000000,"jti":"...","revision":7,"username":"a"}
 *
 * The claim jti is random, so that each login can be revoked by itself.
 * The claim clav_cluster names the cluster (authstore/issuer.h).
 * The claims clav_method and clav_declined contain the LoginMethod.
 * The claim clav_position is the revision of the login, if that is later.
 *
 * The order of the checks is: length, form, signature, header, claims.  The
 * authenticator has no sandbox, so it parses no JSON that a forger has written.
 *
 * The header of a token chooses neither the algorithm nor the key.  Its alg
 * must be the configured one, and all keys come from the configuration.
 */
#include "server.h"

/* libraries */
#include <jansson.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/jwt/token_jwt.h"
#include "authn/token_simple.h"
#include "common/jws.h"
#include "jwt_internal.h"

struct JwtProvider
{
	char *setting; /* cut into pieces; the options point into it */
	JwtOptions options;
	JwtKeys keys;
};

static const char *check_signature(const JwtProvider *provider, Bytes token,
								   Jws *jws, uint64_t *key_id);
static const char *read_claims(const json_t *object, int64_t now_s,
							   JwtClaims *claims);
static bool read_method(const json_t *object, LoginMethod *method);
static void set_number(json_t *object, const char *name, uint64_t number);
static bool get_number(const json_t *object, const char *name, int64_t absent,
					   int64_t *number);

JwtProvider *
token_jwt_open(const char *setting, char *text, size_t text_size)
{
	JwtProvider *provider = xcalloc(1, sizeof(*provider));
	char error[1024];

	provider->setting = xmalloc(strlen(setting) + 1);
	strcpy(provider->setting, setting);
	if (!token_jwt_parse_options(provider->setting, &provider->options, text,
								 text_size))
	{
		token_jwt_close(provider);
		return NULL;
	}
	/* text may hold a warning already, which only an error replaces */
	if (!token_jwt_load_keys(&provider->options, &provider->keys, error,
							 sizeof(error)))
	{
		snprintf(text, text_size, "%s", error);
		token_jwt_close(provider);
		return NULL;
	}
	return provider;
}

void
token_jwt_close(JwtProvider *provider)
{
	token_jwt_unload_keys(&provider->keys);
	free(provider->setting);
	free(provider);
}

bool
token_jwt_reload(JwtProvider *provider, char *error, size_t error_size)
{
	JwtKeys fresh;

	if (!token_jwt_load_keys(&provider->options, &fresh, error, error_size))
		return false;
	token_jwt_unload_keys(&provider->keys);
	provider->keys = fresh;
	return true;
}

uint64_t
token_jwt_key_id(const JwtProvider *provider, uint32_t i)
{
	if (i >= provider->keys.nkeys)
		return 0;
	return strtoull(provider->keys.keys[i].kid, NULL, 16) | 1;
}

/* Is this key still among those that verify tokens? */
bool
token_jwt_has_key(const JwtProvider *provider, uint64_t key_id)
{
	for (uint32_t i = 0; i < provider->keys.nkeys; i++)
	{
		if (token_jwt_key_id(provider, i) == key_id)
			return true;
	}
	return false;
}

const char *
token_jwt_alg_name(const JwtProvider *provider)
{
	return jws_alg_name(provider->options.alg);
}

int64_t
token_jwt_ttl_s(const JwtProvider *provider)
{
	return provider->options.ttl_sec;
}

bool
token_jwt_can_sign(const JwtProvider *provider)
{
	return provider->keys.private_key != NULL;
}

bool
token_jwt_sign(const JwtProvider *provider, Bytes user, const JwtLogin *login,
			   int64_t now_s, Buf *token, const char **why)
{
	const JwtKeys *keys = &provider->keys;
	char id[TOKEN_RANDOM_CHARS + 1];
	uint8_t id_hash[TOKEN_HASH_BYTES];
	json_t *claims;
	char *text;

	Assert(login->revision <= INT64_MAX);
	*why = "there is no private key to sign with";
	if (keys->private_key == NULL)
		return false;
	*why = "the user name is empty, is too long, or contains a zero byte";
	if (user.len == 0 || user.len > AUTH_MAX_NAME_BYTES ||
		bytes_find(user, '\0') != NULL)
		return false;
	token_make_random(id, id_hash);
	claims = json_pack("{s:I,s:s,s:I,s:s%}", "exp",
					   (json_int_t) (now_s + provider->options.ttl_sec), "jti",
					   id, "revision", (json_int_t) login->revision, "username",
					   (const char *) user.data, user.len);
	*why = "the user name is not valid UTF-8";
	if (claims == NULL)
		return false;
	set_number(claims, "clav_cluster", login->cluster);
	set_number(claims, "clav_position", login->position);
	set_number(claims, "clav_method", login->method.accepted_by);
	set_number(claims, "clav_declined", login->method.declined_by);
	/* with several keys the header names the key */
	text = jws_sign(claims, provider->options.alg, keys->private_key,
					keys->nkeys > 1 ? keys->keys[keys->private_at].kid : NULL);
	json_decref(claims);
	*why = "could not create the signature";
	if (text == NULL)
		return false;
	buf_append(token, text, strlen(text));
	secret_wipe(text, strlen(text));
	free(text);
	*why = NULL;
	return true;
}

bool
token_jwt_verify(const JwtProvider *provider, Bytes token, int64_t now_s,
				 JwtClaims *claims, const char **why)
{
	Jws jws;

	*why = "the token is longer than 16 KB";
	if (token.len > TOKEN_JWT_MAX_BYTES)
		return false;
	*why = check_signature(provider, token, &jws, &claims->key_id);
	if (*why == NULL)
		*why = read_claims(jws.claims, now_s, claims);
	claims->is_verify_only = !token_jwt_can_sign(provider);
	jws_free(&jws);
	return *why == NULL;
}

/* Look for the claim clav_cluster exactly as token_jwt_sign() writes it. */
bool
token_jwt_names_cluster(Bytes token, uint64_t cluster)
{
	char claim[64];

	snprintf(claim, sizeof(claim), "\"clav_cluster\":%" PRIu64 ",", cluster);
	return cluster != 0 && jws_part_contains(token, JWS_CLAIMS, claim);
}

/*
 * Verify the token and parse it into *jws, which the caller always frees.
 * Returns NULL and sets *key_id, or returns the reason for the refusal.
 */
static const char *
check_signature(const JwtProvider *provider, Bytes token, Jws *jws,
				uint64_t *key_id)
{
	const JwtKeys *keys = &provider->keys;
	const Jwk *candidates[TOKEN_JWT_MAX_KEYS + 2] = {NULL};
	uint32_t signer;
	const char *why;

	for (uint32_t i = 0; i < keys->nkeys; i++)
		candidates[i] = keys->keys[i].jwk;
	/* many tools drop the line end of a secret's file, but etcd does not */
	candidates[keys->nkeys] = keys->stripped_secret;
	why = jws_parse_verified(jws, token, provider->options.alg, candidates,
							 &signer);
	if (why != NULL)
		return why;
	if (signer == keys->nkeys)
		return "the issuer omits the trailing newline of the HMAC secret";
	*key_id = token_jwt_key_id(provider, signer);
	/* other issuers have names of their own, but ours must be the right one */
	for (uint32_t i = 0; jws->kid != NULL && i < keys->nkeys; i++)
	{
		if (strcmp(keys->keys[i].kid, jws->kid) == 0 &&
			token_jwt_key_id(provider, i) != *key_id)
			return JWS_BAD_SIGNATURE;
	}
	return NULL;
}

/*
 * Check the types and times of the claims, and copy them.  Returns NULL, or why
 * the token is refused.  A token without exp never expires.
 */
static const char *
read_claims(const json_t *object, int64_t now_s, JwtClaims *claims)
{
	const json_t *user = json_object_get(object, "username");
	size_t user_len = json_string_length(user);
	int64_t revision;
	int64_t not_before_s;
	int64_t cluster;
	int64_t position;

	if (object == NULL)
		return "the claims are malformed";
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
	if (!get_number(object, "clav_cluster", 0, &cluster))
		return "the claim clav_cluster is not a whole number";
	if (!get_number(object, "clav_position", revision, &position))
		return "the claim clav_position is not a whole number";
	if (!read_method(object, &claims->method))
		return "the claim clav_method or clav_declined is malformed";
	if (now_s >= claims->expires_s)
		return "the token has expired";
	if (now_s < not_before_s)
		return "the token is not valid yet";
	claims->cluster = (uint64_t) cluster;
	claims->revision = (uint64_t) revision;
	claims->position = (uint64_t) position;
	claims->user_len = (uint32_t) user_len;
	memcpy(claims->user, json_string_value(user), user_len);
	return NULL;
}

/* Read the method of the login.  Returns false if a claim is malformed. */
static bool
read_method(const json_t *object, LoginMethod *method)
{
	int64_t accepted_by;
	int64_t declined_by;

	if (!get_number(object, "clav_method", LOGIN_UNKNOWN, &accepted_by) ||
		!get_number(object, "clav_declined", 0, &declined_by))
		return false;
	*method = (LoginMethod) {(uint32_t) accepted_by, (uint32_t) declined_by};
	return accepted_by <= UINT32_MAX && declined_by <= UINT32_MAX;
}

/* Add a claim, unless its value is 0. */
static void
set_number(json_t *object, const char *name, uint64_t number)
{
	Assert(number <= INT64_MAX);
	if (number != 0 &&
		json_object_set_new(object, name, json_integer((json_int_t) number)) !=
			0)
		elog_fatal_errno(ENOMEM, "out of memory");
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
