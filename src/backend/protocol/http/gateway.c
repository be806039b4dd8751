/*
 * gateway.c
 *    An RPC in JSON.
 *
 * A call becomes the same Request as in protocol/grpc/.  Header fields become
 * metadata, so the same code reads the token; the JSON object becomes the bytes
 * of the message; and dispatch does the rest.  The response is one object, or
 * for a stream one line {"result":...} for each message.
 *
 * A unary call takes the first object of the body and ignores the rest; an
 * empty body is an empty message (doc/internals/etcd-api.md 10).  The objects
 * of a bidirectional stream are messages as they come; the end of the body
 * closes the client's half.  Over a WebSocket a unary call runs when its object
 * is complete, and the response is only what would be the body: there is no
 * status.
 *
 * Errors have the fields of both generations of etcd's gateway: "error",
 * "code" and "message"; in a stream {"error":{...}} with "grpc_code",
 * "http_code" and "http_status" beside "code" and "message".
 */
#include "server.h"

/* lib and utils */
#include "lib/jsontext.h"
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "gateway.h"
#include "httptext.h"
#include "protocol/http/httprequest.h"
#include "protocol/http/httpresponse.h"
#include "protocol/http/json.h"
#include "protocol/http/jsonsplit.h"
#include "request/dispatch/dispatch.h"
#include "request/dispatch/metadata.h"
#include "request/lifecycle.h"
#include "request/recvlimit.h"
#include "request/status.h"
#include "storage/ipc/workmem.h"

/* as request/dispatch/decode.c bounds the fields of a message */
#define VALUES_PER_REQUEST 256
#define VALUES_PER_OP 64

#define METADATA_PREFIX "grpc-metadata-"

struct GatewayCall
{
	HttpExchange *x;
	const RpcInfo *rpc;
	GrpcHead meta;
	int64_t deadline_ms;	 /* CLOCK_MONOTONIC, 0: none */
	int64_t announced_bytes; /* to workmem_announce() */
	JsonSplit split;
	bool has_value; /* not bidi: the object is there */
	Request *req;	/* NULL: not created yet, or answered */
	/* of streams */
	Buf rest; /* of the body, while req takes no message */
	bool body_is_complete;
	bool has_reported_end; /* request_half_close() was called */
	bool wants_room;	   /* the handler waits until less is unsent */
	bool has_json_error;   /* a message could not be written as JSON */
};

static void request_finished(Request *req);
static void stream_message(Request *req, Buf *message);
static size_t stream_backlog(const Request *req);
static void stream_ready(Request *req);

static const RequestOps request_ops = {
	.finished = request_finished,
	.message = stream_message,
	.backlog = stream_backlog,
	.ready = stream_ready,
};

static bool take_fields(GatewayCall *call);
static bool take_deadline(GatewayCall *call);
static bool ends_with_client(const GatewayCall *call);
static void make_request(GatewayCall *call);
static void finish_body(GatewayCall *call);
static void take_rest(GatewayCall *call);
static void feed(GatewayCall *call, Cursor *input);
static void take_message(GatewayCall *call);
static bool value_to_wire(GatewayCall *call, Bytes value, Buf *wire);
static void refuse_split(GatewayCall *call);
static void refuse_call(GatewayCall *call, ErrCode error, int code,
						const char *text);
static void cancel_request(GatewayCall *call);
static void begin_stream(GatewayCall *call);
static void respond_status(GatewayCall *call, GrpcStatus status);
static void put_error(Buf *out, int code, const char *text);
static void put_stream_error(Buf *out, int http_status, int code,
							 const char *text);
static bool has_memory_for_json(const Request *req);
static void respond_message(GatewayCall *call, Bytes message);
static void add_field(GatewayCall *call, const char *name, Bytes value);
static void respond(GatewayCall *call, int http_status, Bytes body);
static int http_status_of(int grpc_code);
static void wipe_and_free(Buf *buf);

/*
 * A bidirectional stream is dispatched at once; other calls wait for their
 * body.
 */
void
gateway_start(HttpExchange *x, const RpcInfo *rpc)
{
	GatewayCall *call = mcx_alloc0(x->mcx, sizeof(*call));

	Assert(x->call == NULL && !x->is_finished);
	call->x = x;
	call->rpc = rpc;
	x->call = call;
	buf_init(&call->rest, NULL);
	jsonsplit_init(&call->split, json_max_bytes(),
				   VALUES_PER_REQUEST +
					   VALUES_PER_OP * (uint32_t) guc_max_txn_ops);
	if (x->head->is_websocket)
		httpresponse_begin_websocket(x);
	if (!take_fields(call) || !take_deadline(call))
		return;
	if (x->transport->conn->on_headers != NULL)
		x->transport->conn->on_headers(rpc, &call->meta);
	if (x->head->body_bytes > 0)
		call->announced_bytes =
			(int64_t) size_min((size_t) x->head->body_bytes, json_max_bytes());
	workmem_announce(call->announced_bytes);
	if (rpc->kind != RPC_BIDI)
		return;
	make_request(call);
	dispatch_open(call->req);
}

/* Bytes that came while the request took no message must go first. */
bool
gateway_wants_body(const GatewayCall *call)
{
	return call->rest.len == 0;
}

/*
 * Take a piece of the body.  The call may run, and be answered, before this
 * returns.
 */
void
gateway_body(GatewayCall *call, Bytes data)
{
	Cursor input = cursor_make(data);

	Assert(call->rest.len == 0);
	feed(call, &input);
	if (cursor_left(&input) > 0 && call->rpc->kind == RPC_BIDI &&
		!call->x->is_finished)
		buf_append(&call->rest, input.pos, cursor_left(&input));
	/* the client keeps the WebSocket open for the response: run the call now */
	if (call->x->head->is_websocket && call->has_value &&
		!call->body_is_complete)
	{
		call->body_is_complete = true;
		finish_body(call);
	}
}

/* The body is complete; for a WebSocket, the client has closed. */
void
gateway_end_of_body(GatewayCall *call)
{
	bool was_complete = call->body_is_complete;

	call->body_is_complete = true;
	if (call->x->head->is_websocket && ends_with_client(call))
	{
		cancel_request(call);
		httpresponse_end(call->x);
	}
	else if (call->rpc->kind == RPC_BIDI)
		take_rest(call);
	else if (!was_complete)
		finish_body(call);
}

/*
 * Go on with what had to wait: an error, the handler of a stream, messages of
 * the client.
 */
void
gateway_resume(GatewayCall *call)
{
	if (call->has_json_error)
		refuse_call(call, ERR_INTERNAL, -1, NULL);
	if (call->wants_room && call->req != NULL &&
		call->x->transport->ops->backlog(call->x->transport) <
			REQUEST_BACKLOG_BYTES / 2)
	{
		call->wants_room = false;
		request_writable(call->req);
	}
	if (call->rpc->kind == RPC_BIDI)
		take_rest(call);
}

void
gateway_stop(GatewayCall *call)
{
	bool has_begun = call->body_is_complete || call->req != NULL;

	/* over a WebSocket the request may never arrive */
	if ((call->rpc->flags & RPC_FLAG_ENDLESS) ||
		(call->x->head->is_websocket && !has_begun))
		refuse_call(call, ERR_STOPPED, -1, NULL);
}

int64_t
gateway_next_timer_ms(const GatewayCall *call)
{
	return call->deadline_ms == 0 ? -1 : call->deadline_ms;
}

void
gateway_on_timer(GatewayCall *call, int64_t now_ms)
{
	if (call->deadline_ms != 0 && now_ms >= call->deadline_ms)
		refuse_call(call, ERR_DEADLINE_EXCEEDED, -1, NULL);
}

size_t
gateway_held_bytes(const GatewayCall *call)
{
	return call->split.value.cap + call->rest.cap;
}

void
gateway_destroy(GatewayCall *call)
{
	cancel_request(call);
	workmem_announce(-call->announced_bytes);
	jsonsplit_free(&call->split);
	buf_free(&call->rest);
	if (call->meta.token.len > 0)
		secret_wipe((void *) (uintptr_t) call->meta.token.data,
					call->meta.token.len);
	if (call->meta.authorization.len > 0)
		secret_wipe((void *) (uintptr_t) call->meta.authorization.data,
					call->meta.authorization.len);
}

void
gateway_respond_error(HttpExchange *x, int http_status, int code,
					  const char *text)
{
	Buf out;

	buf_init(&out, x->mcx);
	put_error(&out, code, text);
	httpresponse_send(x, http_status, CONTENT_JSON, buf_bytes(&out));
}

/* ---- from HTTP to the request ---- */

/*
 * "Authorization" and "Grpc-Metadata-X" become metadata, as in etcd's gateway.
 * Authorization is added first, so that it wins over
 * Grpc-Metadata-Authorization.  False: refused.
 */
static bool
take_fields(GatewayCall *call)
{
	const HttpHead *head = call->x->head;
	MemContext *mcx = call->x->mcx;
	size_t prefix = strlen(METADATA_PREFIX);

	for (uint32_t i = 0; i < head->nfields; i++)
		if (bytes_equal_cstr(head->fields[i].name, "authorization") ||
			bytes_equal_cstr(head->fields[i].name, "grpc-timeout"))
			metadata_add(&call->meta, mcx, head->fields[i].name,
						 head->fields[i].value);
	for (uint32_t i = 0; i < head->nfields; i++)
	{
		Bytes name = head->fields[i].name;

		if (name.len > prefix &&
			memcmp(name.data, METADATA_PREFIX, prefix) == 0)
			metadata_add(&call->meta, mcx,
						 bytes_make(name.data + prefix, name.len - prefix),
						 head->fields[i].value);
	}
	if (!call->meta.is_too_large)
		return true;
	limitlog_report(LIMIT_HEADER_BYTES);
	refuse_call(call, ERR_NONE, GRPC_RESOURCE_EXHAUSTED,
				"claviger: the headers of the request are too large");
	return false;
}

/* Read Grpc-Timeout. False: refused. */
static bool
take_deadline(GatewayCall *call)
{
	int64_t timeout_ms;
	const char *why;

	if (!call->meta.has_timeout)
		return true;
	if (!metadata_timeout_ms(call->meta.timeout, &timeout_ms, &why))
	{
		refuse_call(call, ERR_NONE, GRPC_INVALID_ARGUMENT,
					mcx_printf(call->x->mcx, "invalid grpc-timeout: %s", why));
		return false;
	}
	call->deadline_ms = clock_monotonic_ms() + timeout_ms;
	return true;
}

/*
 * Should the call end now that the client has closed its WebSocket? The client
 * reads no more, but a request that it has sent is still carried out.  A
 * stream that would never end by itself is ended.  Without a request there is
 * nothing to do; no empty message is assumed.
 */
static bool
ends_with_client(const GatewayCall *call)
{
	if (call->rpc->kind == RPC_UNARY)
		return !call->has_value && jsonsplit_is_between(&call->split);
	return call->rpc->id != RPC_LEASE_LEASE_KEEP_ALIVE &&
		   ((call->rpc->flags & RPC_FLAG_ENDLESS) != 0 || !call->has_value);
}

static void
make_request(GatewayCall *call)
{
	HttpTransport *transport = call->x->transport;
	Request *req =
		request_create(transport->mcx, call->rpc, &request_ops, call);

	Assert(call->req == NULL);
	metadata_fill_request(&call->meta, transport->conn->common_name, req);
	req->protocol.deadline_ms = call->deadline_ms;
	call->req = req;
	(void) INJECTION_POINT("gateway-request-made");
}

/* Run a call that has one message, now that its body is complete. */
static void
finish_body(GatewayCall *call)
{
	Buf wire;

	if (!call->has_value && !jsonsplit_is_between(&call->split))
	{
		refuse_call(call, ERR_NONE, GRPC_INVALID_ARGUMENT, "unexpected EOF");
		return;
	}
	buf_init(&wire, NULL);
	/* no object at all is a message without fields */
	if (!call->has_value ||
		value_to_wire(call, buf_bytes(&call->split.value), &wire))
	{
		if (call->has_value)
			jsonsplit_next(&call->split);
		make_request(call);
		dispatch_request(call->req, buf_bytes(&wire));
	}
	wipe_and_free(&wire);
}

/*
 * Give the request the messages that wait in `rest`, as far as it takes them.
 * Then tell it of the end, if the client has sent all.
 */
static void
take_rest(GatewayCall *call)
{
	Cursor input = cursor_make(buf_bytes(&call->rest));

	feed(call, &input);
	if (call->x->is_finished || call->req == NULL)
		return;
	if (cursor_left(&input) > 0)
	{
		memmove(call->rest.data, input.pos, cursor_left(&input));
		call->rest.len = cursor_left(&input);
		return;
	}
	buf_free(&call->rest);
	if (!call->body_is_complete || call->has_reported_end)
		return;
	if (!jsonsplit_is_between(&call->split))
		refuse_call(call, ERR_NONE, GRPC_INVALID_ARGUMENT, "unexpected EOF");
	else if (request_takes_messages(call->req))
	{
		call->has_reported_end = true;
		request_half_close(call->req);
	}
}

/*
 * Cut objects out of the input.  Objects of a bidi stream go to the request,
 * as long as it takes any.  The call may be answered afterwards.
 */
static void
feed(GatewayCall *call, Cursor *input)
{
	bool is_bidi = call->rpc->kind == RPC_BIDI;

	while (cursor_left(input) > 0 && !call->x->is_finished && !call->has_value)
	{
		if (is_bidi &&
			(call->req == NULL || !request_takes_messages(call->req)))
			return;
		switch (jsonsplit_feed(&call->split, input))
		{
			case JSONSPLIT_MORE:
				return;
			case JSONSPLIT_VALUE:
				if (is_bidi)
					take_message(call);
				else
					call->has_value = true;
				break;
			case JSONSPLIT_BAD:
				refuse_split(call);
				return;
		}
	}
}

/* Give the complete object to the request as its next message. */
static void
take_message(GatewayCall *call)
{
	Buf wire;

	buf_init(&wire, NULL);
	if (value_to_wire(call, buf_bytes(&call->split.value), &wire))
	{
		jsonsplit_next(&call->split);
		dispatch_message(call->req, buf_bytes(&wire));
	}
	buf_free(&wire);
}

/* Convert JSON to the bytes of the message. False: the call was refused. */
static bool
value_to_wire(GatewayCall *call, Bytes value, Buf *wire)
{
	char error[256];

	/* room for all: a buffer that grows would leave unwiped copies behind */
	buf_reserve(wire, value.len + 64);
	if (!jsonin_to_wire(call->rpc->request, value, wire, error, sizeof(error)))
	{
		refuse_call(call, ERR_NONE, GRPC_INVALID_ARGUMENT, error);
		return false;
	}
	if (wire->len <= recvlimit_max_bytes())
		return true;
	limitlog_report(LIMIT_REQUEST_BYTES);
	refuse_call(
		call, ERR_NONE, GRPC_RESOURCE_EXHAUSTED,
		mcx_printf(call->x->mcx,
				   "grpc: received message larger than max (%zu vs. %zu)",
				   wire->len, recvlimit_max_bytes()));
	return false;
}

/* Refuse a body that could not be cut into JSON values. */
static void
refuse_split(GatewayCall *call)
{
	const JsonSplit *split = &call->split;

	if (split->is_too_large)
		limitlog_report(LIMIT_REQUEST_BYTES);
	refuse_call(
		call, ERR_NONE,
		split->is_too_large ? GRPC_RESOURCE_EXHAUSTED : GRPC_INVALID_ARGUMENT,
		split->is_too_large ?
			mcx_printf(call->x->mcx,
					   "claviger: the request is larger than max (%zu)",
					   split->max_bytes) :
			mcx_printf(call->x->mcx, "proto: syntax error (line 1:1): %s",
					   split->why));
}

/*
 * End the call with an error of errlist.h, or if that is ERR_NONE with a code
 * of gRPC and a text.
 */
static void
refuse_call(GatewayCall *call, ErrCode error, int code, const char *text)
{
	GrpcStatus status = {code, 200, text};

	if (error != ERR_NONE)
		status = status_of_interruption(call->req, error);
	else
		dispatch_note_refusal(
			&call->meta, call->x->transport->conn->common_name,
			code == GRPC_RESOURCE_EXHAUSTED ? TRAFFIC_TOO_LARGE :
											  TRAFFIC_INVALID);
	cancel_request(call);
	respond_status(call, status);
}

static void
cancel_request(GatewayCall *call)
{
	Request *req = call->req;

	call->req = NULL;
	if (req != NULL)
		request_cancel(req);
}

/* ---- from the request to HTTP ---- */

/*
 * JSON is longer than the message, and is copied as its buffer grows.  A small
 * response waits for that memory, like any other allocation.
 */
static bool
has_memory_for_json(const Request *req)
{
	const size_t bytes = 5 * req->response.encoded.len;

	return bytes <= server_budget.request_bytes || mmgr_try_reserve(bytes);
}

/* RequestOps.finished: answer the exchange, and destroy the request. */
static void
request_finished(Request *req)
{
	GatewayCall *call = req->protocol.state;
	HttpTransport *transport = call->x->transport;

	Assert(call->req == req);
	call->req = NULL;
	/* the session ends after these, so the client must not reuse it */
	if ((req->response.error == ERR_TOO_MANY_CONNECTIONS ||
		 req->response.error == ERR_USER_CONNECTION_LIMIT) &&
		transport->ops->close_after != NULL)
		transport->ops->close_after(transport);
	if (req->response.error != ERR_NONE)
		respond_status(call, status_of_request(req));
	else if (call->rpc->kind == RPC_UNARY && !has_memory_for_json(req))
	{
		limitlog_report_error(ERR_RESPONSE_DROPPED);
		refuse_call(call, ERR_RESPONSE_DROPPED, -1, NULL);
	}
	else if (call->rpc->kind == RPC_UNARY)
		respond_message(call, buf_bytes(&req->response.encoded));
	else
	{
		/* a stream may end before its first message */
		if (!call->x->has_begun)
			begin_stream(call);
		httpresponse_end(call->x);
	}
	request_destroy(req);
}

/* RequestOps.message: write one line. */
static void
stream_message(Request *req, Buf *message)
{
	GatewayCall *call = req->protocol.state;
	Buf line;

	buf_init(&line, NULL);
	buf_printf(&line, "{\"result\":");
	if (jsonout_from_wire(call->rpc->response, buf_bytes(message), &line))
	{
		buf_append(&line, "}\n", 2);
		if (!call->x->has_begun)
			begin_stream(call);
		httpresponse_write(call->x, buf_bytes(&line));
		(void) INJECTION_POINT("gateway-stream-written");
	}
	else
	{
		elog_error("a message of %s could not be converted to JSON",
				   call->rpc->method);
		/* the handler is running: refuse the call in gateway_resume() */
		call->has_json_error = true;
		call->x->transport->ops->wake(call->x->transport);
	}
	buf_free(&line);
	message->len = 0;
}

/*
 * RequestOps.backlog.  If the result stops the handler, gateway_resume() calls
 * the handler again.
 */
static size_t
stream_backlog(const Request *req)
{
	GatewayCall *call = req->protocol.state;
	HttpTransport *transport = call->x->transport;
	size_t backlog = transport->ops->backlog(transport);

	if (backlog >= REQUEST_BACKLOG_BYTES)
		call->wants_room = true;
	return backlog;
}

static void
stream_ready(Request *req)
{
	GatewayCall *call = req->protocol.state;

	call->x->transport->ops->wake(call->x->transport);
}

static void
begin_stream(GatewayCall *call)
{
	add_field(call, "grpc-metadata-content-type",
			  BYTES_LITERAL("application/grpc"));
	httpresponse_begin(call->x, 200, CONTENT_JSON);
}

/* Answer with an error, in the form that the kind of call needs. */
static void
respond_status(GatewayCall *call, GrpcStatus status)
{
	HttpExchange *x = call->x;
	int http_status = http_status_of(status.code);
	Buf out;

	if (status.code == 16)
		add_field(call, "www-authenticate", bytes_from_cstr(status.text));
	buf_init(&out, x->mcx);
	if (call->rpc->kind == RPC_UNARY)
		put_error(&out, status.code, status.text);
	else
	{
		put_stream_error(&out, http_status, status.code, status.text);
		buf_put_u8(&out, '\n');
	}
	respond(call, http_status, buf_bytes(&out));
}

static void
put_error(Buf *out, int code, const char *text)
{
	buf_printf(out, "{\"error\":");
	jsontext_put_string(out, bytes_from_cstr(text));
	buf_printf(out, ",\"code\":%d,\"message\":", code);
	jsontext_put_string(out, bytes_from_cstr(text));
	buf_put_u8(out, '}');
}

static void
put_stream_error(Buf *out, int http_status, int code, const char *text)
{
	buf_printf(
		out, "{\"error\":{\"grpc_code\":%d,\"http_code\":%d,\"message\":", code,
		http_status);
	jsontext_put_string(out, bytes_from_cstr(text));
	buf_printf(out, ",\"http_status\":");
	jsontext_put_string(out, bytes_from_cstr(httptext_reason(http_status)));
	buf_printf(out, ",\"code\":%d}}", code);
}

/* Convert the one response of a call to JSON, and send it with status 200. */
static void
respond_message(GatewayCall *call, Bytes message)
{
	Buf out;

	(void) INJECTION_POINT("gateway-before-response");
	buf_init(&out, NULL);
	if (jsonout_from_wire(call->rpc->response, message, &out))
	{
		add_field(call, "grpc-metadata-content-type",
				  BYTES_LITERAL("application/grpc"));
		respond(call, 200, buf_bytes(&out));
	}
	else
	{
		elog_error("a response of %s could not be converted to JSON",
				   call->rpc->method);
		refuse_call(call, ERR_INTERNAL, -1, NULL);
	}
	wipe_and_free(&out);
}

/*
 * Add a field to the head of the response.  The head of a WebSocket, and of a
 * stream that fails later, has been sent; the field is then left out.
 */
static void
add_field(GatewayCall *call, const char *name, Bytes value)
{
	if (!call->x->has_begun)
		httpresponse_add_field(call->x, name, value);
}

/*
 * Send the body as the whole response, or as the last part of one that has
 * begun.
 */
static void
respond(GatewayCall *call, int http_status, Bytes body)
{
	HttpExchange *x = call->x;

	if (!x->has_begun)
		httpresponse_send(x, http_status, CONTENT_JSON, body);
	else
	{
		httpresponse_write(x, body);
		httpresponse_end(x);
	}
}

/* ---- small things ---- */

/* The HTTP status for a code of gRPC (doc/internals/etcd-api.md 11). */
static int
http_status_of(int grpc_code)
{
	static const int statuses[] = {200, 499, 500, 400, 504, 404, 409, 403, 429,
								   400, 409, 400, 501, 500, 503, 500, 401};

	return grpc_code >= 0 && (size_t) grpc_code < lengthof(statuses) ?
			   statuses[grpc_code] :
			   500;
}

static void
wipe_and_free(Buf *buf)
{
	if (buf->data != NULL)
		secret_wipe(buf->data, buf->len);
	buf_free(buf);
}
