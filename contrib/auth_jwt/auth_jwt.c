/*
 * auth_jwt.c
 *	  Authentication method: tokens (JWT, RFC 7519) of an external issuer.
 *
 * This file decides by the claims of a token who its owner is.  token.c takes
 * the text apart, keyring.c finds the key that has signed it, and key.c
 * verifies the signature.
 */

/* system */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <claviger/claims.h>

/* this module */
#include "keyring.h"

static const ClavSetting settings[] = {
	{"jwks_file", CLAV_FILE, "", "File with the issuer's public keys (JWKS)."},
	{"jwks_url", CLAV_STRING, "", "https URL of the issuer's public keys (JWKS)."},
	{"ca_file", CLAV_FILE, "",
		"Authorities that may certify jwks_url; without it, those of the system."},
	{"timeout_ms", CLAV_INT, "3000", "How long reading jwks_url may take.", 1, 60000},
	{"refresh_ms", CLAV_INT, "400", "Pause between two readings of jwks_url.", 100, 86400000},
	{"refresh_seconds", CLAV_INT, "300",
		"Longest pause that the issuer can ask for with Cache-Control.", 0, 86400},
	{"refetch_seconds", CLAV_INT, "10",
		"Least time between two readings for tokens with an unknown key.", 1, 86400},
	{"max_stale_seconds", CLAV_INT, "3600",
		"How long the keys stay good if they cannot be read again.", 0, 30 * 86400},
	{"issuer", CLAV_STRING, "",
		"Only tokens with this \"iss\" count; without it, all."},
	{"audience", CLAV_STRING, "", "Must be in the token's \"aud\"."},
	{"algorithms", CLAV_STRING,
		"RS256,RS384,RS512,PS256,PS384,PS512,ES256,ES384,ES512,EdDSA",
		"Signatures that are accepted."},
	{"leeway", CLAV_INT, "10", "Seconds by which the issuer's clock may differ.", 0, 3600},
	{"user_claim", CLAV_STRING, "sub", "Claim with the name of the user."},
	{"roles_claim", CLAV_STRING, "", "Claim with the roles of the user."},
	{"role_prefix", CLAV_STRING, "",
		"Only roles that begin so count; it is taken off."},
	{"stored_user", CLAV_BOOL, "",
		"The user must be one of the server's; on without roles_claim."},
	{NULL, CLAV_STRING, NULL, NULL}
};

static const ClavMetric metrics[] = {
	{"fetches_total", "Requests to jwks_url."},
	{NULL, NULL}
};

static bool allow_algorithms(void);
static ClavResult judge(const Token *token, ClavGrant *grant);
static const char *claims_fault(const json_t *claims);
static bool is_for_us(const json_t *aud);
static ClavResult give(const json_t *claims, ClavGrant *grant);
static json_t *find_claim(const json_t *claims, const char *path);

static bool
start(void)
{
	if (!allow_algorithms())
		return false;
	if (clav_setting_int("stored_user") && clav_setting("roles_claim")[0] != '\0')
	{
		clav_log(CLAV_ERROR, "with stored_user=on the roles are those in the server: "
				 "leave out roles_claim");
		return false;
	}
	return keyring_start();
}

static ClavResult
authenticate(const ClavLogin *login, ClavGrant *grant)
{
	const char *text = clav_login_token(login);
	Token		token;
	ClavResult	result;

	if (text == NULL)
		return CLAV_NOT_MINE;
	clav_grant_by_token(grant);
	result = token_read(&token, text);
	if (result == CLAV_OK)
		result = judge(&token, grant);
	token_free(&token);
	return result;
}

/* Let algorithm_find() find those of the setting. */
static bool
allow_algorithms(void)
{
	char	   *names = strdup(clav_setting("algorithms"));
	char	   *rest = names;
	char	   *name;
	bool		are_known = names != NULL;

	while (are_known && (name = strsep(&rest, ",")) != NULL)
	{
		are_known = algorithm_allow(name);
		if (!are_known)
			clav_log(CLAV_ERROR, "algorithms: \"%s\" is none that can be allowed", name);
	}
	free(names);
	return are_known;
}

/*
 * Check the issuer, algorithm, signature and claims of a token, and fill the
 * grant.
 */
static ClavResult
judge(const Token *token, ClavGrant *grant)
{
	const char *issuer = clav_setting("issuer");
	const char *iss = json_string_value(json_object_get(token->claims, "iss"));
	const char *alg = json_string_value(json_object_get(token->header, "alg"));
	const Algorithm *algorithm = alg == NULL ? NULL : algorithm_find(alg);
	const char *fault;
	ClavResult	result;

	if (issuer[0] != '\0' && (iss == NULL || strcmp(iss, issuer) != 0))
		return CLAV_NOT_MINE;
	if (json_object_get(token->header, "crit") != NULL)
		return token_refuse("it needs extensions (\"crit\")");
	if (algorithm == NULL)
		return token_refuse("its algorithm is not allowed");
	result = keyring_verify(token, algorithm);
	if (result != CLAV_OK)
		return result;
	fault = claims_fault(token->claims);
	return fault == NULL ? give(token->claims, grant) : token_refuse(fault);
}

/* RFC 7519, section 4.1.  NULL: the token is good here and now. */
static const char *
claims_fault(const json_t *claims)
{
	const json_t *nbf = json_object_get(claims, "nbf");
	const json_t *iat = json_object_get(claims, "iat");
	int64_t		now = time(NULL);
	int64_t		leeway = clav_setting_int("leeway");
	int64_t		time_s;

	if (!claim_time(json_object_get(claims, "exp"), &time_s))
		return "it has no time at which it expires (\"exp\")";
	if (now >= time_s + leeway)
		return "it has expired";
	if (nbf != NULL && (!claim_time(nbf, &time_s) || now < time_s - leeway))
		return "it is not valid yet (\"nbf\")";
	if (iat != NULL && (!claim_time(iat, &time_s) || now < time_s - leeway))
		return "it was made in the future (\"iat\")";
	if (!is_for_us(json_object_get(claims, "aud")))
		return "it is for another audience (\"aud\")";
	return NULL;
}

/*
 * Does the claim "aud", a string or an array, name our audience?  True if no
 * audience is configured.
 */
static bool
is_for_us(const json_t *aud)
{
	const char *audience = clav_setting("audience");
	const char *name = json_string_value(aud);
	size_t		i;
	json_t	   *one;

	if (audience[0] == '\0' || (name != NULL && strcmp(name, audience) == 0))
		return true;
	json_array_foreach(aud, i, one)
	{
		name = json_string_value(one);
		if (name != NULL && strcmp(name, audience) == 0)
			return true;
	}
	return false;
}

/* Fill the grant with the user, roles and expiry of verified claims. */
static ClavResult
give(const json_t *claims, ClavGrant *grant)
{
	const char *roles_claim = clav_setting("roles_claim");
	const char *user = claim_user(find_claim(claims, clav_setting("user_claim")));
	bool		is_stored = clav_setting("stored_user")[0] == '\0' ? roles_claim[0] == '\0' :
		clav_setting_int("stored_user") != 0;
	int64_t		expires_s = 0;

	if (user == NULL)
		return token_refuse("user_claim is no name of a user");
	if (is_stored)
		clav_grant_stored_user(grant, user);
	else
		clav_grant_user(grant, user);
	if (roles_claim[0] != '\0' &&
		!claim_roles(find_claim(claims, roles_claim), clav_setting("role_prefix"), grant))
		return token_refuse("roles_claim is no list of roles");
	claim_time(json_object_get(claims, "exp"), &expires_s);
	clav_grant_expires(grant, expires_s + clav_setting_int("leeway"));
	return CLAV_OK;
}

/*
 * The claim at a path such as realm_access.roles.  Names of claims may have
 * dots themselves, such as https://example.org/roles, so each dot may be part
 * of a name.  NULL: none.
 */
static json_t *
find_claim(const json_t *claims, const char *path)
{
	json_t	   *found = json_object_get(claims, path);

	for (const char *dot = strchr(path, '.'); found == NULL && dot != NULL;
		 dot = strchr(dot + 1, '.'))
		found = find_claim(json_object_getn(claims, path, (size_t) (dot - path)), dot + 1);
	return found;
}

__attribute__((visibility("default")))
const ClavModule clav_module = {
	.api = CLAV_MODULE_API,
	.name = "auth_jwt",
	.text = "Tokens (JWT) of an external issuer.",
	.settings = settings,
	.metrics = metrics,
	.start = start,
	.authenticate = authenticate,
	.work = keyring_refresh,
};
