/*
 * health.c
 *    The standard gRPC health service: Check, Watch and List.
 *
 * Any client may call it, because a load balancer has no user.  Only one
 * service is registered: the whole server, whose name is the empty string.  The
 * status is SERVING unless a condition has EFFECT_FAILS_READYZ.  While the
 * store is not loaded, dispatch refuses the request before it reaches this
 * file.
 */
#include "server.h"

/* libraries */
#include "health.pb-c.h"

/* lib and utils */
#include "lib/pbwire.h"
#include "utils/clock.h"

/* this layer and below */
#include "command/command.h"
#include "readpinned.h"
#include "request/handler.h"
#include "storage/ipc/raftstatus.h"

#define SERVICE_UNKNOWN \
	GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVICE_UNKNOWN
#define SERVING GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING
#define NOT_SERVING \
	GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__NOT_SERVING

/* how often a Watch checks whether the status has changed */
#define WATCH_POLL_MS 1000

enum
{
	CHECK_STATUS = 1,

	LIST_STATUSES = 1,
	/* protobuf encodes an entry of a map as a message with key and value */
	MAP_KEY = 1,
	MAP_VALUE = 2
};

static ReqResult send_changed_status(Request *req);
static void send_status(Request *req, uint32_t status);
static uint32_t current_status(void);
static ReqResult serve_read(Request *req);
static ErrCode read_response(Request *req, const StoreVersion *v);
static ErrCode check_response(Request *req, const StoreVersion *v);
static ErrCode list_response(Request *req, const StoreVersion *v);

ReqResult
command_health_check(Request *req)
{
	return readpinned_run_need(req, NEED_NOBODY, BYTES_EMPTY, check_response);
}

ReqResult
command_health_list(Request *req)
{
	return readpinned_run_need(req, NEED_NOBODY, BYTES_EMPTY, list_response);
}

/* For the page /readyz: does the raft worker complete a linearizable read? */
ReqResult
command_health_read(Request *req)
{
	return request_worker_barrier(req, serve_read);
}

/*
 * Send the status now and whenever it changes.  The stream stays open for an
 * unknown service too, because by the protocol the service may be registered
 * later.
 */
ReqResult
command_health_watch(Request *req)
{
	const Grpc__Health__V1__HealthCheckRequest *message = req->message;
	AccessList access;
	ErrCode error;

	required_init(&access, req->mcx);
	required_add(&access, NEED_NOBODY);
	error = request_authorize(req, store_pin(), &access);
	store_unpin();
	if (error != ERR_NONE)
		return request_fail(req, error);
	if (message->service[0] != '\0')
	{
		send_status(req, SERVICE_UNKNOWN);
		return request_park(req);
	}
	req->handler.state = mcx_alloc0(req->mcx, sizeof(uint32_t));
	return send_changed_status(req);
}

/* The timer of a Watch.  The handler's state is the last status sent, or 0. */
static ReqResult
send_changed_status(Request *req)
{
	uint32_t *sent = req->handler.state;
	uint32_t status = current_status();

	if (status != *sent)
		send_status(req, status);
	*sent = status;
	return request_wait_until(req, clock_monotonic_ms() + WATCH_POLL_MS,
							  send_changed_status);
}

/* Send one message of a Watch. */
static void
send_status(Request *req, uint32_t status)
{
	Buf fields = {0};

	pbwire_put_uint(&fields, CHECK_STATUS, status);
	request_send(req, &fields);
	buf_free(&fields);
}

/* The status of the server as a whole. */
static uint32_t
current_status(void)
{
	return raftstatus_has_effect(EFFECT_FAILS_READYZ) ? NOT_SERVING : SERVING;
}

static ReqResult
serve_read(Request *req)
{
	return readpinned_run_need(req, NEED_NOBODY, BYTES_EMPTY, read_response);
}

/*
 * The response has no fields: pinning a version after the barrier is the test.
 */
static ErrCode
read_response(Request *req, const StoreVersion *v)
{
	return ERR_NONE;
}

/* Only the empty service name, the server as a whole, is known. */
static ErrCode
check_response(Request *req, const StoreVersion *v)
{
	const Grpc__Health__V1__HealthCheckRequest *message = req->message;

	if (message->service[0] != '\0')
		return ERR_HEALTH_UNKNOWN_SERVICE;
	pbwire_put_uint(&req->response.body, CHECK_STATUS, current_status());
	return ERR_NONE;
}

static ErrCode
list_response(Request *req, const StoreVersion *v)
{
	Buf status;
	Buf entry;

	buf_init(&status, req->mcx);
	buf_init(&entry, req->mcx);
	pbwire_put_uint(&status, CHECK_STATUS, current_status());
	pbwire_put_bytes_always(&entry, MAP_KEY, BYTES_EMPTY);
	pbwire_put_bytes_always(&entry, MAP_VALUE, buf_bytes(&status));
	pbwire_put_bytes_always(&req->response.body, LIST_STATUSES,
							buf_bytes(&entry));
	return ERR_NONE;
}
