/*
 * web.c
 *    Routes requests to the web console, and rejects those from other sites.
 *
 *  GET /, /main.js ...   a file of the page
 *  POST /login, /sql     webcall.c
 *
 * Three things keep other web pages out (doc/internals/design/web.md):
 *
 *  Host      Without TLS it must be a name of this server.  Otherwise a page
 *            could reach the server under its own name (DNS rebinding).
 *  Origin    A POST must come from this origin, and be JSON.  A browser adds
 *            its user's certificate to the requests of every page, and a server
 *            without authentication needs no credentials at all.
 *  policy    The browser runs only our scripts, refuses to parse text as HTML,
 *            and lets the page talk only to this server.
 *
 * The settings host_whitelist and cors are for the API, and have no effect
 * here.
 */
#include "server.h"

/* this layer and below */
#include "protocol/http/httpresponse.h"
#include "protocol/http/origin.h"
#include "web/web.h"
#include "web/webfiles.h"
#include "webcall.h"

/* header fields of every response */
static const char *const fixed_fields[][2] = {
	{"content-security-policy",
	 "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
	 "connect-src 'self'; base-uri 'none'; form-action 'none'; "
	 "frame-ancestors 'none'; require-trusted-types-for 'script'; "
	 "trusted-types 'none'"},
	{"x-content-type-options", "nosniff"},
	{"cache-control", "no-store"},
	{"referrer-policy", "same-origin"},
	{"cross-origin-opener-policy", "same-origin"},
	{"cross-origin-resource-policy", "same-origin"},
};

static void start(HttpExchange *x);
static void start_call(HttpExchange *x, WebCallKind kind);
static bool is_json(Bytes content_type);
static void respond_file(HttpExchange *x);
static void refuse(HttpExchange *x, int status, const char *text);
static void do_nothing(HttpExchange *x);
static size_t held_bytes(const HttpExchange *x);
static void destroy(HttpExchange *x);

const HttpHandlerOps web_handler = {
	.create = httprequest_create,
	.start = start,
	.wants_body = webcall_wants_body,
	.body = webcall_body,
	.end_of_body = webcall_end_of_body,
	/* a call works in on_timer(), and ends by itself */
	.resume = do_nothing,
	.stop = do_nothing,
	.next_timer_ms = webcall_next_timer_ms,
	.on_timer = webcall_on_timer,
	.held_bytes = held_bytes,
	.destroy = destroy,
};

/*
 * HttpHandlerOps.start: check the Host field and route the request.  The
 * security fields are added first, so that error responses carry them too.
 */
static void
start(HttpExchange *x)
{
	const HttpConn *conn = x->transport->conn;

	for (size_t i = 0; i < lengthof(fixed_fields); i++)
		httpresponse_add_field(x, fixed_fields[i][0],
							   bytes_from_cstr(fixed_fields[i][1]));
	/* with TLS the browser compares the host with the certificate */
	if (!conn->is_tls && !origin_is_own_host(origin_host_name(x->head->host)))
		refuse(x, 421, "the Host header does not name this server\n");
	else if (bytes_equal_cstr(x->path, "/login"))
		start_call(x, WEBCALL_LOGIN);
	else if (bytes_equal_cstr(x->path, "/sql"))
		start_call(x, WEBCALL_SQL);
	else
		respond_file(x);
}

/*
 * Start /login or /sql, provided that the request is a same-origin JSON POST.
 */
static void
start_call(HttpExchange *x, WebCallKind kind)
{
	if (!bytes_equal_cstr(x->head->method, "POST"))
	{
		httpresponse_add_field(x, "allow", BYTES_LITERAL("POST"));
		refuse(x, 405, "Method Not Allowed\n");
	}
	else if (!origin_is_same(x))
		refuse(x, 403, "the Origin header must name this server\n");
	else if (!is_json(httprequest_field(x, "content-type")))
		refuse(x, 415, "the body must be " CONTENT_JSON "\n");
	else
		webcall_start(x, kind);
}

static bool
is_json(Bytes content_type)
{
	return bytes_equal_cstr(content_type, CONTENT_JSON) ||
		   bytes_has_prefix(content_type, CONTENT_JSON ";");
}

/* Serve one of the built-in files.  The path never reaches the file system. */
static void
respond_file(HttpExchange *x)
{
	const Bytes path =
		bytes_equal_cstr(x->path, "/") ? BYTES_LITERAL("/index.html") : x->path;
	const WebFile *file = web_files;

	while (file->path != NULL && !bytes_equal_cstr(path, file->path))
		file++;
	if (file->path == NULL)
		refuse(x, 404, "404 page not found\n");
	else if (httpresponse_require_get(x))
		httpresponse_send(x, 200, file->content_type,
						  bytes_make(file->data, file->len));
}

static void
refuse(HttpExchange *x, int status, const char *text)
{
	httpresponse_send(x, status, CONTENT_TEXT, bytes_from_cstr(text));
}

static void
do_nothing(HttpExchange *x)
{
}

/* Always 0: only HTTP/2 uses this, because it runs many requests at a time. */
static size_t
held_bytes(const HttpExchange *x)
{
	return 0;
}

static void
destroy(HttpExchange *x)
{
	webcall_destroy(x);
	mcx_destroy(x->mcx);
}
