/*
 * auth_jwt.c
 *    Authentication method: tokens (JWT, RFC 7519) of an external issuer.
 *
 * This file decides by the claims of a token who its owner is.  jwkset.c finds
 * the key that has signed it.  The server's claviger/jose.h decodes the token
 * and verifies the signature.
 *
 * A refusal hides the token from later rules.  Issuers can share their "iss"
 * and even their key IDs, so the module refuses only a token that is meant for
 * this rule and signed by one of its keys.  It declines all others.
 */

/* system */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <claviger/claims.h>

/* this module */
#include "jwkset.h"

static const ClavSetting settings[] = {
	{"jwks_file", CLAV_FILE, "", "File with the issuer's public keys (JWKS)."},
	{"jwks_url", CLAV_STRING, "",
	 "https URL of the issuer's public keys (JWKS); default: by discovery from issuer."},
	{"jwks_port", CLAV_INT, "443",
	 "Port that discovery may specify for the keys, in addition to the issuer's port.",
	 1, 65535},
	{"bearer_token_file", CLAV_LOCAL_FILE, "",
	 "File with a token for requests to the issuer."},
	{"ca_file", CLAV_FILE, "",
	 "CA certificates for verifying the issuer; default: the system CAs."},
	/* local, because it may contain a password */
	{"proxy", CLAV_LOCAL_STRING, "",
	 "HTTP proxy for fetching the keys: http://[USER:PASSWORD@]HOST:PORT."},
	{"timeout_ms", CLAV_INT, "3000", "Time allowed for fetching the keys.", 1,
	 60000},
	{"refresh_seconds", CLAV_INT, "300", "Interval between key refreshes.", 1,
	 86400},
	{"refetch_seconds", CLAV_INT, "2",
	 "Minimum interval between refreshes triggered by tokens with an unknown key.",
	 1, 86400},
	{"max_stale_seconds", CLAV_INT, "3600",
	 "How long the keys remain valid if they cannot be refreshed.", 0,
	 30 * 86400},
	{"issuer", CLAV_STRING, "",
	 "Accept only tokens with this \"iss\"; default: any issuer."},
	{"audience", CLAV_STRING, "",
	 "Comma-separated audiences; the token's \"aud\" must contain one of them."},
	{"required_claims", CLAV_STRING, "",
	 "Comma-separated claim=value pairs; a token must have all of them."},
	{"algorithms", CLAV_STRING,
	 "RS256,RS384,RS512,PS256,PS384,PS512,ES256,ES384,ES512,EdDSA",
	 "Accepted signature algorithms."},
	{"leeway", CLAV_INT, "10",
	 "Seconds by which the issuer's clock may differ.", 0, 3600},
	{"user_claim", CLAV_STRING, "sub", "Claim that contains the user name."},
	{"label_claim", CLAV_STRING, "",
	 "Claim with a readable label, which is shown beside the user name."},
	{"roles_claim", CLAV_STRING, "", "Claim that contains the user's roles."},
	{"roles_separator", CLAV_STRING, "",
	 "Characters at which a string in roles_claim is split; by default, the string is a single role name."},
	{"stored_user", CLAV_BOOL, "",
	 "Require the user to exist in the server; on if roles_claim is not set."},
	{NULL, CLAV_STRING, NULL, NULL}};

static const ClavMetric metrics[] = {
	{"fetches_total", "Requests to the issuer."},
	{"fetch_failures_total", "Failed attempts to read the issuer's keys."},
	{NULL, NULL}};

/* the settings that are lists, as arrays of strings */
static json_t *algorithms;
static json_t *audiences;
static json_t *required_claims;

static json_t *read_list(const char *setting, const char *must_contain);
static bool check_algorithms(void);
static void declare_claims(void);
static ClavResult judge(const Jws *token, ClavGrant *grant);
static const char *claims_fault(const json_t *claims);
static bool is_for_us(const json_t *aud);
static bool has_required_claims(const json_t *claims);
static bool has_value(const json_t *claim, const char *text);
static ClavResult give(const json_t *claims, ClavGrant *grant);
static bool is_left_out(const json_t *claims, const char *name);
static ClavResult token_refuse(const char *reason);
static json_t *find_claim(const json_t *claims, const char *path);

/* Declare the ports that a fetch connects to. */
static void
declare(void)
{
	char discovered[sizeof("https://HOST:65535")];

	if (clav_setting("jwks_file")[0] != '\0')
		return;
	if (clav_setting("proxy")[0] != '\0')
	{
		clav_need_url(clav_setting("proxy"));
		return;
	}
	if (clav_setting("jwks_url")[0] != '\0')
	{
		clav_need_url(clav_setting("jwks_url"));
		return;
	}
	clav_need_url(clav_setting("issuer"));
	snprintf(discovered, sizeof(discovered), "https://HOST:%hu",
			 (unsigned short) clav_setting_int("jwks_port"));
	clav_need_url(discovered);
}

static bool
start(void)
{
	audiences = read_list("audience", "");
	required_claims = read_list("required_claims", "=");
	algorithms = read_list("algorithms", "");
	if (audiences == NULL || required_claims == NULL || algorithms == NULL ||
		!check_algorithms())
		return false;
	if (json_array_size(audiences) + json_array_size(required_claims) == 0)
	{
		clav_log(
			CLAV_ERROR,
			"specify audience or required_claims, so that tokens for other services are not accepted");
		return false;
	}
	if (clav_setting_int("stored_user") &&
		clav_setting("roles_claim")[0] != '\0')
	{
		clav_log(
			CLAV_ERROR,
			"with stored_user=on, the roles stored in the server apply: omit roles_claim");
		return false;
	}
	declare_claims();
	return jwkset_start();
}

static ClavResult
authenticate(const ClavLogin *login, ClavGrant *grant)
{
	const char *text = clav_login_token(login);
	Jws token;
	const char *fault;
	ClavResult result;

	if (text == NULL)
		return CLAV_NOT_MINE;
	clav_grant_by_token(grant);
	fault = jws_parse(&token, text, strlen(text));
	if (!token.is_jws)
		result = CLAV_NOT_MINE;
	else if (fault != NULL)
		result = token_decline(fault);
	else if (token.claims == NULL)
		result = token_decline(
			"its claims are not a JSON object, or contain a duplicate name");
	else
		result = judge(&token, grant);
	jws_free(&token);
	return result;
}

/*
 * Split a setting at its commas; a backslash takes the next character
 * literally. Returns NULL after clav_log() if an item is empty or lacks
 * must_contain.
 */
static json_t *
read_list(const char *setting, const char *must_contain)
{
	const char *text = clav_setting(setting);
	char *item = malloc(strlen(text) + 1);
	json_t *list = json_array();
	bool is_valid = item != NULL && list != NULL;

	for (bool has_more = *text != '\0'; is_valid && has_more;
		 has_more = *text++ == ',')
	{
		size_t len = 0;

		for (; *text != '\0' && *text != ','; text++)
		{
			if (text[0] == '\\' && text[1] != '\0')
				text++;
			item[len++] = *text;
		}
		item[len] = '\0';
		is_valid = len > 0 && strstr(item, must_contain) != NULL &&
				   json_array_append_new(list, json_string(item)) == 0;
	}
	free(item);
	if (is_valid)
		return list;
	clav_log(CLAV_ERROR, "%s: an item of the list is empty or malformed",
			 setting);
	json_decref(list);
	return NULL;
}

/* Does the setting name only algorithms with public keys? */
static bool
check_algorithms(void)
{
	size_t i;
	json_t *name;

	json_array_foreach (algorithms, i, name)
	{
		const JwsAlg *alg = jws_alg_find(json_string_value(name));

		if (alg == NULL || jws_alg_is_hmac(alg))
		{
			clav_log(CLAV_ERROR,
					 "algorithms: \"%s\" is not a supported algorithm",
					 json_string_value(name));
			return false;
		}
	}
	if (json_array_size(algorithms) == 0)
		clav_log(CLAV_ERROR, "algorithms: the list is empty");
	return json_array_size(algorithms) > 0;
}

/*
 * Tell the server which claims judge() requires.  The tenants of a provider can
 * share their keys, so each claim but the audience is also a condition.
 */
static void
declare_claims(void)
{
	size_t i;
	json_t *item;

	clav_declare_condition("user_claim", clav_setting("user_claim"));
	if (clav_setting("issuer")[0] != '\0')
	{
		clav_declare_claim("iss", clav_setting("issuer"));
		clav_declare_condition("issuer", clav_setting("issuer"));
	}
	json_array_foreach (audiences, i, item)
		clav_declare_claim("aud", json_string_value(item));
	json_array_foreach (required_claims, i, item)
	{
		const char *text = json_string_value(item);
		const char *equals = strchr(text, '=');
		char *path = strndup(text, (size_t) (equals - text));

		clav_declare_condition("required_claims", text);
		if (path != NULL)
			clav_declare_claim(path, equals + 1);
		free(path);
	}
}

/*
 * Check a token and fill the grant.  The checks that need no key come first, so
 * that a token for another rule neither waits for a fetch nor causes one.
 */
static ClavResult
judge(const Jws *token, ClavGrant *grant)
{
	const char *issuer = clav_setting("issuer");
	const char *iss = json_string_value(json_object_get(token->claims, "iss"));
	const JwsAlg *alg = jws_alg_find(token->alg);
	const char *fault;
	ClavResult result;

	if (issuer[0] != '\0' && (iss == NULL || strcmp(iss, issuer) != 0))
		return CLAV_NOT_MINE;
	if (!is_for_us(json_object_get(token->claims, "aud")))
		return token_decline("it is for another audience (\"aud\")");
	if (!has_required_claims(token->claims))
		return CLAV_NOT_MINE;
	if (alg == NULL || !has_value(algorithms, token->alg))
		return token_decline("its algorithm is not allowed");
	fault = jws_check_header(token, alg);
	if (fault != NULL)
		return token_decline(fault);
	result = jwkset_verify(token, alg);
	if (result != CLAV_OK)
		return result;
	fault = claims_fault(token->claims);
	if (fault != NULL)
		return token_refuse(fault);
	return give(token->claims, grant);
}

/* RFC 7519, section 4.1.  NULL: the token is good here and now. */
static const char *
claims_fault(const json_t *claims)
{
	const json_t *nbf = json_object_get(claims, "nbf");
	const json_t *iat = json_object_get(claims, "iat");
	const json_t *email_verified = json_object_get(claims, "email_verified");
	int64_t now = clav_time();
	int64_t leeway = clav_setting_int("leeway");
	int64_t time_s;

	if (!claim_time(json_object_get(claims, "exp"), &time_s))
		return "it has no expiration time (\"exp\")";
	if (now >= time_s + leeway)
		return "it has expired";
	if (nbf != NULL && (!claim_time(nbf, &time_s) || now < time_s - leeway))
		return "it is not valid yet (\"nbf\")";
	if (iat != NULL && (!claim_time(iat, &time_s) || now < time_s - leeway))
		return "it was issued in the future (\"iat\")";
	/* OpenID Connect Core, section 5.1; some issuers never send this claim */
	if (strcmp(clav_setting("user_claim"), "email") == 0 &&
		email_verified != NULL && !has_value(email_verified, "true"))
		return "the issuer has not verified its address (\"email_verified\")";
	return NULL;
}

/*
 * Does the claim "aud" name one of our audiences?  True if none is configured.
 */
static bool
is_for_us(const json_t *aud)
{
	size_t i;
	json_t *audience;

	json_array_foreach (audiences, i, audience)
	{
		if (has_value(aud, json_string_value(audience)))
			return true;
	}
	return json_array_size(audiences) == 0;
}

/* Returns false after clav_explain(). */
static bool
has_required_claims(const json_t *claims)
{
	bool has_all = true;

	for (size_t i = 0; has_all && i < json_array_size(required_claims); i++)
	{
		const char *item =
			json_string_value(json_array_get(required_claims, i));
		const char *equals = strchr(item, '=');
		char *path = strndup(item, (size_t) (equals - item));
		const json_t *claim = path == NULL ? NULL : find_claim(claims, path);

		has_all = has_value(claim, equals + 1);
		if (!has_all)
			clav_explain("its claim \"%.*s\" %s", (int) (equals - item), item,
						 json_is_real(claim) ?
							 "is a number, but not a 64-bit integer" :
							 "lacks the required value");
		free(path);
	}
	return has_all;
}

/*
 * Is the claim this string, boolean or integer, or an array that contains it?
 * The claim may be NULL.
 */
static bool
has_value(const json_t *claim, const char *text)
{
	size_t n = json_is_array(claim) ? json_array_size(claim) : 1;

	for (size_t i = 0; i < n; i++)
	{
		const json_t *value =
			json_is_array(claim) ? json_array_get(claim, i) : claim;
		const char *found = json_string_value(value);
		char number[24];

		if (json_is_boolean(value))
			found = json_is_true(value) ? "true" : "false";
		if (json_is_integer(value))
		{
			snprintf(number, sizeof(number), "%" JSON_INTEGER_FORMAT,
					 json_integer_value(value));
			found = number;
		}
		if (found != NULL && strcmp(found, text) == 0)
			return true;
	}
	return false;
}

/* Fill the grant with the user, label, roles and expiry of verified claims. */
static ClavResult
give(const json_t *claims, ClavGrant *grant)
{
	const char *roles_claim = clav_setting("roles_claim");
	const char *label_claim = clav_setting("label_claim");
	const char *user =
		claim_user(find_claim(claims, clav_setting("user_claim")));
	const char *iss = json_string_value(json_object_get(claims, "iss"));
	bool is_stored = clav_setting("stored_user")[0] == '\0' ?
						 roles_claim[0] == '\0' :
						 clav_setting_int("stored_user") != 0;
	int64_t expires_s = 0;

	if (user == NULL)
		return token_refuse("user_claim is not a valid user name");
	/* a group that is left out might be one that a rule rejects */
	if (roles_claim[0] != '\0' && is_left_out(claims, roles_claim))
		return token_refuse(
			"the issuer has left out the claim with its roles, probably because the user has too many groups (group overage)");
	if (is_stored)
		clav_grant_stored_user(grant, user);
	else
		clav_grant_user(grant, user);
	if (roles_claim[0] != '\0' &&
		!claim_roles(find_claim(claims, roles_claim),
					 clav_setting("roles_separator"), grant))
		return token_refuse("roles_claim is not a list of roles");
	if (label_claim[0] != '\0')
		clav_grant_label(grant,
						 json_string_value(find_claim(claims, label_claim)));
	claim_time(json_object_get(claims, "exp"), &expires_s);
	if (iss != NULL)
		clav_grant_issuer(grant, iss);
	clav_grant_expires(grant, expires_s + clav_setting_int("leeway"));
	return CLAV_OK;
}

/*
 * Does the token say that a claim must be obtained elsewhere (OpenID Connect
 * Core, section 5.6.2)?  Entra ID may send "hasgroups" instead.
 */
static bool
is_left_out(const json_t *claims, const char *name)
{
	const json_t *elsewhere = json_object_get(claims, "_claim_names");

	return find_claim(claims, name) == NULL &&
		   (json_object_get(elsewhere, name) != NULL ||
			(strcmp(name, "groups") == 0 &&
			 has_value(json_object_get(claims, "hasgroups"), "true")));
}

/* Explain why no rule may accept the token, and return CLAV_REFUSED. */
static ClavResult
token_refuse(const char *reason)
{
	clav_explain("%s", reason);
	return CLAV_REFUSED;
}

/*
 * The claim at a path such as realm_access.roles.  Names of claims may have
 * dots themselves, such as https://example.org/roles, so each dot may be part
 * of a name.  NULL: none.
 */
static json_t *
find_claim(const json_t *claims, const char *path)
{
	json_t *found = json_object_get(claims, path);

	for (const char *dot = strchr(path, '.'); found == NULL && dot != NULL;
		 dot = strchr(dot + 1, '.'))
		found = find_claim(
			json_object_getn(claims, path, (size_t) (dot - path)), dot + 1);
	return found;
}

__attribute__((visibility("default"))) const ClavModule clav_module = {
	.api = CLAV_MODULE_API,
	.name = "auth_jwt",
	.text = "Accepts tokens (JWTs) from an external issuer.",
	.settings = settings,
	.metrics = metrics,
	/* each further process would ask the issuer for itself */
	.max_processes = 1,
	.declare = declare,
	.start = start,
	.authenticate = authenticate,
	.work = jwkset_refresh,
};
