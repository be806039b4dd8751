/*
 * servicecall.c
 *    Service calls: the requests of this connection to the authenticator, the
 *    admin worker and other members.  Each channel carries one call at a time.
 *
 * A call in the name of a user gets its session authorization when it is sent.
 * If the service finds that stale, the call is sent again after a new check.
 *
 * A queue stays bounded while its service is slow or stopped.  The protocols
 * limit the requests that wait, and a sweep removes the calls of those that
 * have ended.  The caller limits calls without a request, by a count of its own
 * or by servicecall_is_backlogged().
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "request/pending.h"
#include "servicecall.h"
#include "storage/ipc/mailbox.h"

/*
 * How long a login may wait for its hash.  This is long, because many clients
 * may log in at the same time, after a restart for example.  etcd has only the
 * client's own limit.
 */
#define PASSWORD_TIMEOUT_MS 60000
#define MAX_BACKGROUND_CALLS 256
#define MIN_SWEEP_LENGTH 16

/* on the heap: the call may outlive its request */
typedef struct ServiceCall
{
	STAILQ_ENTRY(ServiceCall) link;
	PendingCaller caller;
	ServiceCallDoneFn done;
	Buf text;			 /* the encoded ServiceRequest */
	SessionToken *token; /* a reference; NULL: the call names no user */
	bool was_stale;		 /* the service has refused its session authorization */
	bool is_repeated;	 /* an authenticator has died with it */
	bool is_background;	 /* it never had a request */
} ServiceCall;

typedef struct CallQueue
{
	STAILQ_HEAD(, ServiceCall) waiting;
	bool is_first_sent;
	int64_t length;
	int64_t sweep_length; /* at this length, remove_abandoned() is due */
} CallQueue;

/* a list is initialized for its first call */
static CallQueue queues[MAILBOX_CHANNELS];

static uint32_t nbackground; /* calls with is_background, in all queues */

static void remove_abandoned(CallQueue *queue);
static void send_first(MailboxChannel channel);
static ServiceCall *remove_first(CallQueue *queue);
static void destroy(ServiceCall *call);
static void take_reply(MailboxChannel channel, MailboxState state, Bytes text);
static void move_to_successor(ServiceCall *call);
static void deliver_reply(ServiceCall *first, const AuthReply *reply);

/* A mailbox holds one request, so only the first call of a queue is sent. */
ErrCode
servicecall_start(Request *req, SessionToken *token,
				  const ServiceRequest *service, ServiceCallDoneFn done)
{
	const MailboxChannel channel = service_channel(service->kind);
	ServiceRequest named = *service;
	CallQueue *queue = &queues[channel];
	ServiceCall *last;
	Buf text = {0};

	Assert(done != NULL);
	if (token != NULL)
		named.identity = token->identity;
	service_encode(&named, &text);
	if (req != NULL && text.len > MAILBOX_MAX_BYTES)
	{
		secret_wipe(text.data, text.len);
		buf_free(&text);
		return ERR_SERVICE_REQUEST_TOO_LARGE;
	}
	if (queue->length == 0)
		STAILQ_INIT(&queue->waiting);
	if (queue->length >= queue->sweep_length)
		remove_abandoned(queue);
	last = xcalloc(1, sizeof(*last));
	last->is_background = req == NULL;
	nbackground += last->is_background;
	last->caller.req = req;
	last->token = sessiontoken_retain(token);
	last->done = done;
	last->text = text;
	STAILQ_INSERT_TAIL(&queue->waiting, last, link);
	queue->length++;
	if (req != NULL)
		pending_add_service_call(&last->caller,
								 channel == MAILBOX_AUTHENTICATOR ?
									 guc_request_timeout_ms() :
									 PASSWORD_TIMEOUT_MS);
	send_first(channel);
	return ERR_NONE;
}

bool
servicecall_is_backlogged(void)
{
	return nbackground >= MAX_BACKGROUND_CALLS;
}

/* Also sends the calls that have waited for their credential or the audit. */
void
servicecall_on_replies(void)
{
	for (MailboxChannel channel = 0; channel < MAILBOX_CHANNELS; channel++)
	{
		MailboxState state;
		Bytes reply;

		while (queues[channel].is_first_sent &&
			   (state = mailbox_poll(channel, &reply)) != MAILBOX_WAITING)
			take_reply(channel, state, reply);
	}
	for (MailboxChannel channel = 0; channel < MAILBOX_CHANNELS; channel++)
		send_first(channel);
}

/*
 * Handle the reply to the first call.  The next call is sent before the request
 * continues, so that the service need not wait.  That reuses the mailbox, so
 * the reply is copied first.
 */
static void
take_reply(MailboxChannel channel, MailboxState state, Bytes text)
{
	CallQueue *queue = &queues[channel];
	ServiceCall *first = STAILQ_FIRST(&queue->waiting);
	AuthReply reply = {.error = ERR_NOT_CHECKED};
	Buf copy = {0};
	bool is_done;

	buf_append(&copy, text.data, text.len);
	mailbox_wipe(channel);
	queue->is_first_sent = false;
	if (state != MAILBOX_LOST &&
		!authmsg_decode_reply(buf_bytes(&copy), &reply))
	{
		elog_error("the authenticator's reply is malformed");
		reply = (AuthReply) {.error = ERR_INTERNAL};
	}
	first->was_stale =
		reply.error == ERR_SESSIONAUTH_STALE && first->token != NULL;
	move_to_successor(first);
	is_done = !first->was_stale || (!sessiontoken_can_act(first->token) &&
									!sessiontoken_is_checking(first->token));
	if (first->was_stale &&
		sessiontoken_state(first->token) == CREDENTIAL_WITHDRAWN)
		reply.error = ERR_INVALID_AUTH_TOKEN;
	/* the new identity may be longer */
	is_done |= first->text.len > MAILBOX_MAX_BYTES;
	/* Ask the next authenticator, but only once: the call may be the cause. */
	if (state == MAILBOX_LOST && !first->is_repeated &&
		(channel == MAILBOX_PASSWORDS || channel == MAILBOX_AUTHENTICATOR))
	{
		first->is_repeated = true;
		is_done = false;
	}
	if (is_done)
		(void) remove_first(queue);
	send_first(channel);
	if (is_done)
		deliver_reply(first, &reply);
	secret_wipe(copy.data, copy.len);
	buf_free(&copy);
}

/* Repeat a stale call in the name of its credential's newest successor. */
static void
move_to_successor(ServiceCall *call)
{
	while (call->was_stale && call->token->successor != NULL)
	{
		SessionToken *successor = sessiontoken_retain(call->token->successor);
		ServiceRequest service;
		Buf text = {0};

		if (!service_decode(buf_bytes(&call->text), &service))
			elog_fatal("a service request has changed in memory");
		service.identity = successor->identity;
		service_encode(&service, &text);
		secret_wipe(call->text.data, call->text.len);
		buf_free(&call->text);
		call->text = text;
		sessiontoken_release(call->token);
		call->token = successor;
	}
}

/*
 * Remove the calls whose request has ended, except the first, which may have
 * been sent.  The queue must double until the next time, so that the cost for
 * each call is constant.
 */
static void
remove_abandoned(CallQueue *queue)
{
	for (int64_t i = 0, n = queue->length; i < n; i++)
	{
		ServiceCall *call = remove_first(queue);

		if (i > 0 && call->caller.is_abandoned)
			destroy(call);
		else
		{
			STAILQ_INSERT_TAIL(&queue->waiting, call, link);
			queue->length++;
		}
	}
	queue->sweep_length = 2 * queue->length + MIN_SWEEP_LENGTH;
}

/*
 * Send the first call of the queue, unless it is sent or waits for a session
 * authorization or the audit.  Skip calls whose request has ended.
 */
static void
send_first(MailboxChannel channel)
{
	CallQueue *queue = &queues[channel];
	ServiceCall *first;

	if (queue->is_first_sent)
		return;
	while ((first = STAILQ_FIRST(&queue->waiting)) != NULL &&
		   first->caller.is_abandoned)
		destroy(remove_first(queue));
	if (first == NULL ||
		(first->caller.req != NULL && request_awaits_audit(first->caller.req)))
		return;
	if (first->token != NULL)
	{
		if ((first->was_stale || !first->token->is_signed) &&
			sessiontoken_is_checking(first->token))
			return;
		service_set_auth(&first->text, &first->token->auth);
	}
	queue->is_first_sent = true;
	if (first->caller.req != NULL)
		first->caller.req->audit.login_name = NULL;
	mailbox_send(channel, buf_bytes(&first->text));
}

static ServiceCall *
remove_first(CallQueue *queue)
{
	ServiceCall *first = STAILQ_FIRST(&queue->waiting);

	Assert(first != NULL && queue->length > 0);
	STAILQ_REMOVE_HEAD(&queue->waiting, link);
	queue->length--;
	return first;
}

/* Pass the reply to the callback of the call. */
static void
deliver_reply(ServiceCall *first, const AuthReply *reply)
{
	Request *req = first->caller.req;
	ServiceRequest service;

	/* this process has encoded the text */
	if (!service_decode(buf_bytes(&first->text), &service))
		elog_fatal("a service request has changed in memory");
	if (req != NULL)
		pending_forget(req);
	first->done(req, &service, reply);
	destroy(first);
}

static void
destroy(ServiceCall *call)
{
	sessiontoken_release(call->token);
	nbackground -= call->is_background;
	secret_wipe(call->text.data, call->text.len);
	buf_free(&call->text);
	free(call);
}
