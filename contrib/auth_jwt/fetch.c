/*
 * fetch.c
 *    Fetches the issuer's JWKS over https.
 *
 * Without jwks_url, the issuer's discovery document names the URL (OpenID
 * Connect Discovery 1.0, section 4).  The document is read for each fetch, so
 * nothing is kept here.
 *
 * The bearer token goes only to a host that the operator has named, in jwks_url
 * or in issuer.  Redirects are not followed (https.h).
 *
 * A fetch has its own thread, so that logins wait neither for the network nor
 * for loading the CA certificates.  The thread shares only its Fetch, which the
 * main thread does not touch until it has joined the thread.
 */

/* system */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>

/* libraries */
#include <jansson.h>
#include <openssl/crypto.h>

#include <claviger/clock.h>
#include <claviger/file.h>
#include <claviger/https.h>
#include <claviger/source.h>

/* this module */
#include "fetch.h"

#define SCHEME "https://"
#define DISCOVERY_PATH "/.well-known/openid-configuration"
#define MAX_BEARER_BYTES (32 * 1024)

/* what the requests of one fetch share */
typedef struct Fetch
{
	int64_t deadline_ms; /* by clock_now_ms() */
	size_t max_bytes;
	char *bearer_token; /* NULL: none */
	char *text;			/* the result; NULL: failed */
	size_t text_bytes;
} Fetch;

static pthread_t thread;
static Fetch running;

static bool is_proxy_valid(const char *proxy);
static void *fetch_main(void *arg);
static bool read_bearer_token(char **token);
static char *discover(const Fetch *fetch);
static char *get(const Fetch *fetch, const char *url, size_t *bytes);
static const char *configured_url(void);
static bool is_at_configured_host(const char *url);
static bool is_https(const char *url);

/* Declare the source of the keys, and check the URLs. */
bool
fetch_init(void)
{
	const char *proxy = clav_setting("proxy");

	/* the process may exit while the thread is using OpenSSL */
	OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
	source_declare_url(CLAV_JWTS, configured_url());
	clav_declare_keys(configured_url());
	/* one name, such as kubernetes.default.svc, can differ behind each proxy */
	clav_declare_keys(proxy);
	if (!is_https(configured_url()))
		clav_log(
			CLAV_ERROR,
			"specify jwks_file, or a jwks_url or an issuer that begins with " SCHEME);
	else if (proxy[0] != '\0' && !is_proxy_valid(proxy))
		clav_log(CLAV_ERROR,
				 "proxy must have the form http://[USER:PASSWORD@]HOST:PORT");
	else
		return true;
	return false;
}

/* Start the thread. */
bool
fetch_begin(size_t max_bytes)
{
	int error;

	running = (Fetch) {
		.deadline_ms = clock_now_ms() + clav_setting_int("timeout_ms"),
		.max_bytes = max_bytes,
	};
	error = pthread_create(&thread, NULL, fetch_main, &running);
	if (error != 0)
		clav_log(CLAV_ERROR, "could not create a thread: %s", strerror(error));
	return error == 0;
}

/* Join the thread if it has finished, and hand over its result. */
bool
fetch_end(char **text, size_t *bytes)
{
	if (pthread_tryjoin_np(thread, NULL) != 0)
		return false;
	*text = running.text;
	*bytes = running.text_bytes;
	return true;
}

/*
 * curl would quote a malformed URL, including its password, in an error.  The
 * port is required because curl and the sandbox have different defaults.
 */
static bool
is_proxy_valid(const char *proxy)
{
	CURLU *parts = curl_url();
	char *port = NULL;
	bool is_valid = strncasecmp(proxy, "http://", strlen("http://")) == 0 &&
					curl_url_set(parts, CURLUPART_URL, proxy, 0) == CURLUE_OK &&
					curl_url_get(parts, CURLUPART_PORT, &port, 0) == CURLUE_OK;

	curl_free(port);
	curl_url_cleanup(parts);
	return is_valid;
}

/* Set the result of a Fetch.  Thread: fetch, like the functions it calls. */
static void *
fetch_main(void *arg)
{
	Fetch *fetch = arg;
	char *discovered = NULL;

	if (!read_bearer_token(&fetch->bearer_token))
		return NULL;
	if (clav_setting("jwks_url")[0] != '\0')
		fetch->text = get(fetch, clav_setting("jwks_url"), &fetch->text_bytes);
	else if ((discovered = discover(fetch)) != NULL)
		fetch->text = get(fetch, discovered, &fetch->text_bytes);
	free(discovered);
	free(fetch->bearer_token);
	return NULL;
}

/*
 * Read bearer_token_file anew, because Kubernetes rotates it.  The caller frees
 * *token, which stays unchanged without the setting.  Returns false after
 * clav_log().
 */
static bool
read_bearer_token(char **token)
{
	WatchedFile file = {.path = clav_setting("bearer_token_file")};
	size_t bytes;
	size_t len;
	char *text;

	if (file.path[0] == '\0')
		return true;
	text = file_read(&file, MAX_BEARER_BYTES, &bytes);
	if (text == NULL)
		return false;
	len = strcspn(text, "\r\n");
	if (len == 0 || len + strspn(text + len, "\r\n") != bytes)
	{
		clav_log(CLAV_ERROR, "bearer_token_file must have exactly one line");
		free(text);
		return false;
	}
	text[len] = '\0';
	*token = text;
	return true;
}

/* The issuer's jwks_uri, which the caller frees; NULL after clav_log(). */
static char *
discover(const Fetch *fetch)
{
	const char *issuer = clav_setting("issuer");
	int len = (int) strlen(issuer);
	char *url;
	char *text;
	size_t bytes;
	json_t *document;
	const char *named_issuer;
	const char *jwks_uri;
	char *result = NULL;

	if (asprintf(&url, "%.*s" DISCOVERY_PATH, len - (issuer[len - 1] == '/'),
				 issuer) < 0)
		return NULL;
	text = get(fetch, url, &bytes);
	free(url);
	if (text == NULL)
		return NULL;
	document = json_loadb(
		text, bytes, JSON_REJECT_DUPLICATES | JSON_DECODE_INT_AS_REAL, NULL);
	free(text);
	named_issuer = json_string_value(json_object_get(document, "issuer"));
	jwks_uri = json_string_value(json_object_get(document, "jwks_uri"));
	/* section 4.3 */
	if (named_issuer == NULL || strcmp(named_issuer, issuer) != 0)
		clav_log(CLAV_WARNING, "\"issuer\" in the discovery document is not %s",
				 issuer);
	else if (jwks_uri == NULL || !is_https(jwks_uri))
		clav_log(CLAV_WARNING,
				 "\"jwks_uri\" in the discovery document is not an https URL");
	else
		result = strdup(jwks_uri);
	json_decref(document);
	return result;
}

/*
 * The body of a response with status 200, which the caller frees; NULL after
 * clav_log().
 */
static char *
get(const Fetch *fetch, const char *url, size_t *bytes)
{
	HttpsRequest request = {
		.url = url,
		.bearer_token = is_at_configured_host(url) ? fetch->bearer_token : NULL,
		.ca_file = clav_setting("ca_file"),
		.cert_file = "",
		.key_file = "",
		.proxy = clav_setting("proxy"),
		/* 0 would mean no limit */
		.timeout_ms = MAX(fetch->deadline_ms - clock_now_ms(), 1),
		.max_bytes = fetch->max_bytes,
	};
	HttpsResponse response;

	clav_count("fetches_total", 1);
	if (!https_request(&request, &response))
		return NULL;
	*bytes = response.text_bytes;
	if (response.status == 200)
		return response.text;
	clav_log(
		CLAV_WARNING, "the issuer returned status %ld%s", response.status,
		request.bearer_token == fetch->bearer_token ?
			"" :
			"; the host in \"jwks_uri\" gets the bearer token only if jwks_url names it");
	free(response.text);
	return NULL;
}

static const char *
configured_url(void)
{
	return clav_setting(clav_setting("jwks_url")[0] != '\0' ? "jwks_url" :
															  "issuer");
}

/*
 * Are both URLs the same up to their paths?  The texts are compared, so no
 * parser can read another host from one of them.
 */
static bool
is_at_configured_host(const char *url)
{
	const char *configured = configured_url();
	size_t len = strlen(SCHEME) + strcspn(configured + strlen(SCHEME), "/");

	return strncasecmp(url, configured, len) == 0 &&
		   (url[len] == '/' || url[len] == '\0');
}

/* curl would take the first part of the path for a missing host. */
static bool
is_https(const char *url)
{
	return strncasecmp(url, SCHEME, strlen(SCHEME)) == 0 &&
		   strcspn(url + strlen(SCHEME), "/") > 0;
}
