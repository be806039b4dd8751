/*
 * auth_http.c
 *    Authentication method: a web service decides who the client is.
 *
 *  --> {"user": "...", "password": "...", "address": "..."}
 *      {"token": "...", "address": "..."}
 *  <-- {"user": "...", "roles": ["..."], "expires": 1790000000, "stored": false}
 *
 * README has the whole protocol.  cache.c keeps responses if the operator wants
 * that.
 */

/* system */
#include <arpa/inet.h>
#include <malloc.h>
#include <stdlib.h>
#include <string.h>

#include <claviger/claims.h>
#include <claviger/https.h>
#include <claviger/source.h>

/* this module */
#include "cache.h"

#define MAX_RESPONSE_BYTES (64 * 1024)

static const ClavSetting settings[] = {
	{"url", CLAV_STRING, NULL, "URL of the service."},
	{"credentials", CLAV_STRING, "both",
	 "What the service checks: passwords, tokens or both."},
	{"ca_file", CLAV_FILE, "",
	 "CA certificates for verifying the service; default: the system CAs."},
	{"cert_file", CLAV_LOCAL_FILE, "",
	 "Client certificate to present to the service."},
	{"key_file", CLAV_LOCAL_FILE, "", "Private key of the client certificate."},
	{"insecure", CLAV_BOOL, "off",
	 "Allow http to remote hosts, which exposes passwords on the network."},
	{"timeout_ms", CLAV_INT, "3000", "Time to wait for a response.", 1, 60000},
	{"cache_seconds", CLAV_INT, "0",
	 "How long to cache credentials that the service has accepted.", 0, 86400},
	{"on_failure", CLAV_STRING, "refuse",
	 "\"cached\": use an older response if the service does not respond."},
	{"stale_seconds", CLAV_INT, "300",
	 "Maximum age of a cached response that is used after a failure.", 0,
	 30 * 86400},
	{NULL, CLAV_STRING, NULL, NULL}};

static const ClavMetric metrics[] = {
	{"requests_total", "Requests to the service."},
	{"cached_total", "Logins that were decided by a cached response."},
	{NULL, NULL}};

static bool uses_old_responses; /* on_failure=cached */

static bool declare_credentials(void);
static bool is_url_safe(const char *url);
static bool is_loopback(const char *host);
static void free_and_wipe(void *memory);
static bool has_password(const ClavLogin *login);
static char *write_request(const ClavLogin *login);
static ClavResult ask(const char *request, const CacheId *id, ClavGrant *grant);
static ClavResult send_request(const char *request, HttpsResponse *response);
static ClavResult fill_grant(const char *response, ClavGrant *grant,
							 int64_t *expires_s);

static void
declare(void)
{
	clav_need_url(clav_setting("url"));
}

/* Check the settings and set up the cache. */
static bool
start(void)
{
	const char *on_failure = clav_setting("on_failure");

	/* jansson writes passwords into its memory */
	json_set_alloc_funcs(malloc, free_and_wipe);
	uses_old_responses = strcmp(on_failure, "cached") == 0;
	if (!uses_old_responses && strcmp(on_failure, "refuse") != 0)
	{
		clav_log(CLAV_ERROR, "on_failure=%s: value must be refuse or cached",
				 on_failure);
		return false;
	}
	if ((clav_setting("cert_file")[0] == '\0') !=
		(clav_setting("key_file")[0] == '\0'))
	{
		clav_log(CLAV_ERROR, "cert_file and key_file must be set together");
		return false;
	}
	return is_url_safe(clav_setting("url")) && declare_credentials() &&
		   cache_start();
}

/*
 * Use the cached response if it is recent enough; otherwise call the service.
 */
static ClavResult
authenticate(const ClavLogin *login, ClavGrant *grant)
{
	char *request = write_request(login);
	CacheId id;
	const char *response;
	int64_t expires_s;
	ClavResult result = CLAV_UNAVAILABLE;

	if (request == NULL)
	{
		clav_log(CLAV_INFO,
				 "a client presented neither a password nor a token");
		return CLAV_REFUSED;
	}
	if (!cache_id(request, &id))
		clav_log(CLAV_ERROR, "OpenSSL could not compute an HMAC");
	else if ((response = cache_find(&id, clav_setting_int("cache_seconds"))) !=
			 NULL)
	{
		clav_count("cached_total", 1);
		result = fill_grant(response, grant, &expires_s);
	}
	else
		result = ask(request, &id, grant);
	if (!has_password(login))
		clav_grant_by_token(grant);
	free_and_wipe(request);
	return result;
}

/* Returns false after clav_log() if the setting `credentials` is invalid. */
static bool
declare_credentials(void)
{
	static const char *const names[] = {
		[CLAV_PASSWORDS] = "passwords",
		[CLAV_TOKENS] = "tokens",
		[CLAV_PASSWORDS_AND_TOKENS] = "both",
	};
	const char *value = clav_setting("credentials");

	for (int i = CLAV_PASSWORDS; i <= CLAV_PASSWORDS_AND_TOKENS; i++)
	{
		if (strcmp(value, names[i]) != 0)
			continue;
		source_declare_url((ClavCredentials) i, clav_setting("url"));
		clav_declare_condition("url", clav_setting("url"));
		return true;
	}
	clav_log(CLAV_ERROR,
			 "credentials=%s: value must be passwords, tokens or both", value);
	return false;
}

/* Returns false after clav_log() if passwords could be read on the way. */
static bool
is_url_safe(const char *url)
{
	CURLU *parts = curl_url();
	char *scheme = NULL;
	char *host = NULL;
	bool is_safe = false;

	if (parts == NULL ||
		curl_url_set(parts, CURLUPART_URL, url, 0) != CURLUE_OK ||
		curl_url_get(parts, CURLUPART_SCHEME, &scheme, 0) != CURLUE_OK ||
		curl_url_get(parts, CURLUPART_HOST, &host, 0) != CURLUE_OK ||
		(strcmp(scheme, "https") != 0 && strcmp(scheme, "http") != 0))
		clav_log(CLAV_ERROR,
				 "url must be a URL that begins with https:// or http://");
	else if (strcmp(scheme, "http") == 0 && !is_loopback(host) &&
			 !clav_setting_int("insecure"))
		clav_log(
			CLAV_ERROR,
			"url must begin with https://, as passwords would be sent to %s "
			"in clear text",
			host);
	else
		is_safe = true;
	curl_free(scheme);
	curl_free(host);
	curl_url_cleanup(parts);
	return is_safe;
}

/*
 * curl itself takes localhost for a loopback address, whatever a name server
 * says.
 */
static bool
is_loopback(const char *host)
{
	struct in_addr address;

	return strcmp(host, "localhost") == 0 || strcmp(host, "[::1]") == 0 ||
		   (inet_pton(AF_INET, host, &address) == 1 &&
			ntohl(address.s_addr) >> 24 == 127);
}

static void
free_and_wipe(void *memory)
{
	explicit_bzero(memory, malloc_usable_size(memory));
	free(memory);
}

static bool
has_password(const ClavLogin *login)
{
	const char *user = clav_login_user(login);

	return user[0] != '\0' && strcmp(user, "token") != 0 &&
		   clav_login_password(login)[0] != '\0';
}

/*
 * The body of the request.  The caller calls free_and_wipe().  NULL if the
 * client has shown neither a password nor a token: some services take an empty
 * password for no login at all, and say yes.
 */
static char *
write_request(const ClavLogin *login)
{
	const char *user = clav_login_user(login);
	const char *password = clav_login_password(login);
	const char *token = clav_login_token(login);
	const char *address = clav_login_address(login);
	json_t *request = NULL;
	char *text;

	if (has_password(login))
		request = json_pack("{s:s, s:s, s:s}", "user", user, "password",
							password, "address", address);
	else if (token != NULL && token[0] != '\0')
		request = json_pack("{s:s, s:s}", "token", token, "address", address);
	text = json_dumps(request, JSON_COMPACT);
	json_decref(request);
	return text;
}

/*
 * Call the service and update the cache.  With on_failure=cached, an older
 * response counts while the service is unavailable.
 */
static ClavResult
ask(const char *request, const CacheId *id, ClavGrant *grant)
{
	HttpsResponse response;
	const char *old_response = NULL;
	int64_t expires_s;
	ClavResult result = send_request(request, &response);

	/* whatever the service has decided supersedes its earlier response */
	if (result != CLAV_UNAVAILABLE)
		cache_remove(id);
	else if (uses_old_responses)
		old_response = cache_find(id, clav_setting_int("stale_seconds"));
	if (result == CLAV_OK)
	{
		result = fill_grant(response.text, grant, &expires_s);
		if (result == CLAV_OK &&
			(uses_old_responses || clav_setting_int("cache_seconds") > 0))
			cache_put(id, response.text, expires_s);
	}
	free(response.text);
	if (old_response == NULL)
		return result;
	clav_log(CLAV_WARNING,
			 "accepted a client based on an older response from the service");
	clav_count("cached_total", 1);
	return fill_grant(old_response, grant, &expires_s);
}

/*
 * Send the request, and translate the HTTP status of the response.
 * CLAV_UNAVAILABLE after clav_log().
 */
static ClavResult
send_request(const char *request, HttpsResponse *response)
{
	HttpsRequest https = {
		.url = clav_setting("url"),
		.json = request,
		.ca_file = clav_setting("ca_file"),
		.cert_file = clav_setting("cert_file"),
		.key_file = clav_setting("key_file"),
		.timeout_ms = clav_setting_int("timeout_ms"),
		.max_bytes = MAX_RESPONSE_BYTES,
	};

	clav_count("requests_total", 1);
	if (!https_request(&https, response))
		return CLAV_UNAVAILABLE;
	switch (response->status)
	{
		case 200:
			return CLAV_OK;
		case 401:
		case 403:
			clav_explain("the service rejected it with status %ld",
						 response->status);
			return CLAV_REFUSED;
		case 404:
			return CLAV_NOT_MINE;
		default:
			clav_log(CLAV_WARNING, "the service returned status %ld",
					 response->status);
			return CLAV_UNAVAILABLE;
	}
}

/*
 * Fill the grant from the service's response.  CLAV_UNAVAILABLE after
 * clav_log() if it is malformed.  Then the grant may have some roles already,
 * so no other response may be tried.
 */
static ClavResult
fill_grant(const char *response, ClavGrant *grant, int64_t *expires_s)
{
	json_t *json = json_loads(
		response, JSON_REJECT_DUPLICATES | JSON_DECODE_INT_AS_REAL, NULL);
	const char *user = claim_user(json_object_get(json, "user"));
	const json_t *stored = json_object_get(json, "stored");
	const json_t *expires = json_object_get(json, "expires");
	const char *fault = NULL;

	*expires_s = INT64_MAX;
	if (user == NULL)
		fault = "\"user\" is not a valid name";
	else if (stored != NULL && !json_is_boolean(stored))
		fault = "\"stored\" is neither true nor false";
	else if (expires != NULL && !claim_time(expires, expires_s))
		fault = "\"expires\" is not a valid time";
	else if (json_is_true(stored))
		clav_grant_stored_user(grant, user);
	else
	{
		clav_grant_user(grant, user);
		if (!claim_roles(json_object_get(json, "roles"), "", grant))
			fault = "\"roles\" is not a list of names";
	}
	clav_grant_label(grant, json_string_value(json_object_get(json, "label")));
	if (expires != NULL)
		clav_grant_expires(grant, *expires_s);
	json_decref(json);
	if (fault != NULL)
	{
		clav_log(CLAV_WARNING, "the service's response is malformed: %s",
				 fault);
		return CLAV_UNAVAILABLE;
	}
	if (clav_time() < *expires_s)
		return CLAV_OK;
	clav_explain("the service accepted it, but it has already expired");
	return CLAV_REFUSED;
}

__attribute__((visibility("default"))) const ClavModule clav_module = {
	.api = CLAV_MODULE_API,
	.name = "auth_http",
	.text = "Authenticates clients through a web service.",
	.settings = settings,
	.metrics = metrics,
	.declare = declare,
	.start = start,
	.authenticate = authenticate,
};
