/*
 * route.c
 *    What an HTTP request asks for, and which file answers it.
 *
 *  /v3/...              an RPC in JSON (gateway.c), if enable_grpc_gateway is on
 *  /health /livez ...   healthz.c
 *  /metrics             metrics.c
 *  /debug/vars          vars.c
 *  /version             here
 *  everything else      404
 *
 * Two checks come first, as in etcd (doc/internals/etcd-api.md 12).  Without
 * TLS the Host is checked against host_whitelist, or a web page could reach the
 * server under a host name of its own (DNS rebinding).  Unlike in etcd,
 * loopback listeners check the Host without that setting too, except on the
 * pages for monitoring.  And CORS fields tell the browser which origins may
 * read the response.
 *
 * The common name of a client certificate counts as it does for gRPC, because
 * this gateway runs in the process that made the TLS handshake.  etcd's
 * gateway is a gRPC client with a certificate of its own, so etcd refuses such
 * requests.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "gateway.h"
#include "healthz.h"
#include "metrics.h"
#include "protocol/http/httprequest.h"
#include "protocol/http/httpresponse.h"
#include "protocol/http/origin.h"
#include "protocol/http/route.h"
#include "request/dispatch/dispatch.h"
#include "request/status.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

#define OLD_PREFIX "/v3beta/"
#define METRICS_CONTENT "text/plain; version=0.0.4; charset=utf-8"
#define VARS_CONTENT "application/json; charset=utf-8"

static const struct
{
	const char *path;
	RpcId rpc;
} routes[] = {
#define ROUTE(path, rpc) {path, rpc},
#include "routelist.h"
#undef ROUTE
};

static void route_start(HttpExchange *x);
static void route_body(HttpExchange *x, Bytes data);
static void route_end_of_body(HttpExchange *x);
static bool route_wants_body(const HttpExchange *x);
static void route_resume(HttpExchange *x);
static void route_stop(HttpExchange *x);
static int64_t route_next_timer_ms(const HttpExchange *x);
static void route_on_timer(HttpExchange *x, int64_t now_ms);
static size_t route_held_bytes(const HttpExchange *x);
static void route_destroy(HttpExchange *x);

const HttpHandlerOps gateway_handler = {
	.create = httprequest_create,
	.start = route_start,
	.body = route_body,
	.end_of_body = route_end_of_body,
	.wants_body = route_wants_body,
	.resume = route_resume,
	.stop = route_stop,
	.next_timer_ms = route_next_timer_ms,
	.on_timer = route_on_timer,
	.held_bytes = route_held_bytes,
	.destroy = route_destroy,
};

static void replace_old_prefix(HttpExchange *x);
static bool check_host(HttpExchange *x);
static bool is_allowed_host(const HttpExchange *x);
static bool is_monitoring_path(Bytes path);
static bool is_safe_under_any_host(const HttpExchange *x);
static void add_cors_fields(HttpExchange *x);
static bool is_of_foreign_page(const HttpExchange *x);
static void route(HttpExchange *x);
static void route_call(HttpExchange *x);
static const RpcInfo *find_route(Bytes path);
static void respond_metrics(HttpExchange *x);
static void write_metrics_with_names(Buf *out);
static void respond_version(HttpExchange *x);
static void respond_written(HttpExchange *x, const char *content_type,
							void (*write)(Buf *out));
static void respond_not_found(HttpExchange *x);
static bool list_has(const char *list, Bytes word);

/* ---- what the transport calls ---- */

/*
 * Begin an HTTP request: check its host, answer OPTIONS here, and route all
 * others.
 */
static void
route_start(HttpExchange *x)
{
	counter_add(COUNTER_HTTP_REQUESTS, 1);
	replace_old_prefix(x);
	if (!check_host(x))
		return;
	add_cors_fields(x);
	if (bytes_equal_cstr(x->head->method, "OPTIONS"))
		httpresponse_send(x, 200, NULL, BYTES_EMPTY);
	else
		route(x);
}

static void
route_body(HttpExchange *x, Bytes data)
{
	if (x->call != NULL && !x->is_finished)
		gateway_body(x->call, data);
}

static void
route_end_of_body(HttpExchange *x)
{
	if (x->call != NULL && !x->is_finished)
		gateway_end_of_body(x->call);
}

static bool
route_wants_body(const HttpExchange *x)
{
	return x->call == NULL || x->is_finished || gateway_wants_body(x->call);
}

static void
route_resume(HttpExchange *x)
{
	if (x->call != NULL && !x->is_finished)
		gateway_resume(x->call);
}

static void
route_stop(HttpExchange *x)
{
	if (x->call != NULL && !x->is_finished)
		gateway_stop(x->call);
}

static int64_t
route_next_timer_ms(const HttpExchange *x)
{
	return x->call == NULL ? -1 : gateway_next_timer_ms(x->call);
}

static void
route_on_timer(HttpExchange *x, int64_t now_ms)
{
	if (x->call != NULL && !x->is_finished)
		gateway_on_timer(x->call, now_ms);
}

static size_t
route_held_bytes(const HttpExchange *x)
{
	return x->call == NULL ? 0 : gateway_held_bytes(x->call);
}

static void
route_destroy(HttpExchange *x)
{
	if (x->call != NULL)
		gateway_destroy(x->call);
	if (x->health != NULL)
		healthz_destroy(x->health);
	mcx_destroy(x->mcx);
}

/* ---- checks, and the choice of the file that answers ---- */

static void
replace_old_prefix(HttpExchange *x)
{
	if (bytes_has_prefix(x->path, OLD_PREFIX))
	{
		size_t skip = strlen(OLD_PREFIX);
		char *path = mcx_printf(x->mcx, "/v3/%.*s", (int) (x->path.len - skip),
								(const char *) x->path.data + skip);

		x->path = bytes_from_cstr(path);
	}
}

/* False: the request was refused. */
static bool
check_host(HttpExchange *x)
{
	static const char text[] =
		"claviger: this Host is not in host_whitelist; a web page may be trying "
		"to reach the server under a name of its own (DNS rebinding)\n";

	if (is_allowed_host(x))
		return true;
	limitlog_report(LIMIT_HOST);
	httpresponse_send(x, 421, CONTENT_TEXT, BYTES_LITERAL(text));
	return false;
}

/*
 * With TLS the browser compares the host with the certificate.  Only the
 * operator knows all names of an address other than loopback.  A listener for
 * metrics ignores the whitelist, as in etcd (doc/internals/design/http.md).
 */
static bool
is_allowed_host(const HttpExchange *x)
{
	const HttpConn *conn = x->transport->conn;
	const Bytes host = origin_host_name(x->head->host);

	if (conn->is_tls || conn->is_for_metrics ||
		list_has(guc_host_whitelist, BYTES_LITERAL("*")))
		return true;
	if (guc_host_whitelist[0] != '\0')
		return list_has(guc_host_whitelist, host);
	return !conn->is_loopback || origin_is_own_host(host) ||
		   is_monitoring_path(x->path) || is_safe_under_any_host(x);
}

/*
 * Is this a page that Prometheus and load balancers request, under any name?
 * These pages change nothing, and contain no keys or values.
 */
static bool
is_monitoring_path(Bytes path)
{
	return healthz_is_path(path) || bytes_equal_cstr(path, "/metrics") ||
		   bytes_equal_cstr(path, "/version");
}

/*
 * A local proxy may send any Host.  That is safe if the request needs a token,
 * which a web page does not have.  The page must not guess passwords either;
 * browsers send Origin with each POST and WebSocket.  What remains for the page
 * are the pages that need no login.
 */
static bool
is_safe_under_any_host(const HttpExchange *x)
{
	const Bytes origin = httprequest_field(x, "origin");
	const bool is_enforced = store_pin()->auth_enabled;

	store_unpin();
	/* an HBA rule with trust gives the connection a user without a token */
	return is_enforced && x->transport->conn->common_name.len == 0 &&
		   (origin.len == 0 || list_has(guc_cors, origin));
}

/*
 * Tell the browser that pages of this origin may read the response, if cors
 * says so.
 */
static void
add_cors_fields(HttpExchange *x)
{
	Bytes origin = httprequest_field(x, "origin");

	if (list_has(guc_cors, BYTES_LITERAL("*")))
		origin = BYTES_LITERAL("*");
	else if (origin.len == 0 || !list_has(guc_cors, origin))
		return;
	httpresponse_add_field(x, "access-control-allow-methods",
						   BYTES_LITERAL("POST, GET, OPTIONS, PUT, DELETE"));
	httpresponse_add_field(x, "access-control-allow-origin", origin);
	httpresponse_add_field(
		x, "access-control-allow-headers",
		BYTES_LITERAL("accept, content-type, authorization"));
	if (!bytes_equal_cstr(origin, "*"))
		httpresponse_add_field(x, "vary", BYTES_LITERAL("Origin"));
}

/*
 * Must the request be refused because a web page of another origin sent it?
 *
 * Certificates: a browser adds its user's certificate to the requests of every
 * page, and does not ask the server before it POSTs text/plain (Fetch, 3.2.2:
 * "CORS-safelisted").  So a connection with a certificate serves pages of the
 * server's own origin, and of those that cors names; "*" names none of them.
 * The certificate counts even without client_cert_auth, because it lets the
 * client connect.  Tokens need no such rule: a page can send only a token that
 * it knows.
 *
 * Without a certificate such a POST would still write where authentication is
 * off, and every page can read what comes over a WebSocket.  So the server
 * itself applies cors; here "*" allows every origin.
 */
static bool
is_of_foreign_page(const HttpExchange *x)
{
	const HttpConn *conn = x->transport->conn;
	Bytes origin = httprequest_field(x, "origin");

	if (origin.len == 0 || list_has(guc_cors, origin) || origin_is_same(x))
		return false;
	return conn->has_certificate || !list_has(guc_cors, BYTES_LITERAL("*"));
}

/* Listeners for metrics serve only the pages of healthz.c and metrics.c. */
static void
route(HttpExchange *x)
{
	if (healthz_is_path(x->path))
		healthz_start(x);
	else if (bytes_equal_cstr(x->path, "/metrics"))
		respond_metrics(x);
	else if (x->transport->conn->is_for_metrics)
		respond_not_found(x);
	else if (bytes_equal_cstr(x->path, "/debug/vars"))
		respond_written(x, VARS_CONTENT, vars_write);
	else if (bytes_equal_cstr(x->path, "/version"))
		respond_version(x);
	else if (bytes_has_prefix(x->path, "/v3/") && guc_enable_grpc_gateway)
		route_call(x);
	else
		respond_not_found(x);
}

/* Start the RPC that the path names, if method and origin allow it. */
static void
route_call(HttpExchange *x)
{
	const RpcInfo *rpc = find_route(x->path);

	if (rpc == NULL)
		gateway_respond_error(x, 404, 5, "Not Found");
	else if (!bytes_equal_cstr(x->head->method, "POST") &&
			 !x->head->is_websocket)
	{
		httpresponse_add_field(x, "allow", BYTES_LITERAL("POST"));
		gateway_respond_error(x, 405, GRPC_UNIMPLEMENTED, "Method Not Allowed");
	}
	else if (is_of_foreign_page(x))
	{
		limitlog_report(LIMIT_ORIGIN);
		gateway_respond_error(
			x, 403, GRPC_PERMISSION_DENIED,
			x->transport->conn->has_certificate ?
				"claviger: a page of another origin may not use the "
				"client certificate; if it shall, name its origin in "
				"cors" :
				"claviger: a page of an origin that cors does not "
				"name may not use the API");
	}
	else
		gateway_start(x, rpc);
}

/* NULL: no RPC has this path */
static const RpcInfo *
find_route(Bytes path)
{
	for (size_t i = 0; i < lengthof(routes); i++)
		if (bytes_equal_cstr(path, routes[i].path))
			return rpc_info(routes[i].rpc);
	return NULL;
}

/*
 * A member that has not yet caught up must count as down in Prometheus.  Its
 * values are old, and might say that authentication is off.  A member that is
 * set aside responds, because its metrics tell the operator what is wrong.
 */
static void
respond_metrics(HttpExchange *x)
{
	if (x->transport->conn->is_for_metrics && !raftstatus_is_open() &&
		!raftstatus_has_effect(EFFECT_SET_ASIDE))
		httpresponse_send(x, 503, CONTENT_TEXT,
						  BYTES_LITERAL("the member waits for its cluster\n"));
	else
		respond_written(x, METRICS_CONTENT,
						x->transport->conn->is_for_metrics ?
							write_metrics_with_names :
							metrics_write);
}

/* Only a listener for metrics, which clients need not reach, reveals names. */
static void
write_metrics_with_names(Buf *out)
{
	metrics_write(out);
	metrics_write_limits(out);
}

static void
respond_version(HttpExchange *x)
{
	char minor[ETCD_VERSION_BYTES];
	char text[64 + 3 * ETCD_VERSION_BYTES];

	if (!httpresponse_require_get(x))
		return;
	guc_etcd_minor_version(".0", minor);
	snprintf(
		text, sizeof(text),
		"{\"etcdserver\":\"%s\",\"etcdcluster\":\"%s\",\"storage\":\"%s\"}",
		guc_emulated_etcd_version, minor, minor);
	httpresponse_send(x, 200, CONTENT_JSON, bytes_from_cstr(text));
}

/*
 * Answer with the text that write() appends to its buffer.  These pages need no
 * login, so client_cert_optional must not open them.
 */
static void
respond_written(HttpExchange *x, const char *content_type,
				void (*write)(Buf *out))
{
	Buf out;

	if (!httpresponse_require_get(x))
		return;
	if (x->transport->conn->is_tls && !x->transport->conn->has_certificate &&
		guc_trusted_ca_file[0] != '\0')
	{
		httpresponse_send(
			x, 403, CONTENT_TEXT,
			BYTES_LITERAL("this page needs a client certificate\n"));
		return;
	}
	buf_init(&out, NULL);
	write(&out);
	httpresponse_send(x, 200, content_type, buf_bytes(&out));
	buf_free(&out);
}

static void
respond_not_found(HttpExchange *x)
{
	httpresponse_add_field(x, "x-content-type-options",
						   BYTES_LITERAL("nosniff"));
	httpresponse_send(x, 404, CONTENT_TEXT,
					  BYTES_LITERAL("404 page not found\n"));
}

/* ---- small things ---- */

/*
 * Is word in a list separated by commas?  Blanks around its words are ignored.
 */
static bool
list_has(const char *list, Bytes word)
{
	while (*list != '\0')
	{
		size_t n = strcspn(list, ",");
		Bytes one = bytes_make(list, n);

		while (one.len > 0 && one.data[0] == ' ')
			one = bytes_make(one.data + 1, one.len - 1);
		while (one.len > 0 && one.data[one.len - 1] == ' ')
			one.len--;
		if (word.len > 0 && bytes_equal(one, word))
			return true;
		list += n + (list[n] == ',');
	}
	return false;
}
