/*
 * servicecall.c
 *    Service calls: the requests of this connection to the authenticator, the
 *    admin worker and other members.  Each channel carries one call at a time.
 *
 * A queue stays bounded while its service is slow or stopped.  The protocols
 * limit the requests that wait, and enqueue() removes the calls of those that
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
#define TOKEN_TIMEOUT_MS 5000
#define MAX_BACKGROUND_CALLS 256
#define MIN_SWEEP_LENGTH 16

/* on the heap: the call may outlive its request */
typedef struct ServiceCall
{
	STAILQ_ENTRY(ServiceCall) link;
	PendingCaller caller;
	ServiceCallDoneFn done;
	Buf text;			/* the encoded ServiceRequest */
	bool is_background; /* it never had a request */
} ServiceCall;

typedef struct CallQueue
{
	STAILQ_HEAD(, ServiceCall) waiting;
	int64_t length;
	int64_t sweep_length; /* at this length, remove_abandoned() is due */
} CallQueue;

/* by MailboxChannel; only the first call of each queue has been sent */
static CallQueue queues[] = {
	[MAILBOX_PASSWORDS] = {.waiting = STAILQ_HEAD_INITIALIZER(
							   queues[MAILBOX_PASSWORDS].waiting)},
	[MAILBOX_TOKENS] = {.waiting = STAILQ_HEAD_INITIALIZER(
							queues[MAILBOX_TOKENS].waiting)},
	/* stays empty: the backend calls the signer in another way */
	[MAILBOX_SIGNATURES] = {.waiting = STAILQ_HEAD_INITIALIZER(
								queues[MAILBOX_SIGNATURES].waiting)},
	[MAILBOX_AUDIT] = {.waiting = STAILQ_HEAD_INITIALIZER(
						   queues[MAILBOX_AUDIT].waiting)},
	[MAILBOX_ADMIN] = {.waiting = STAILQ_HEAD_INITIALIZER(
						   queues[MAILBOX_ADMIN].waiting)},
	[MAILBOX_MEMBERS] = {.waiting = STAILQ_HEAD_INITIALIZER(
							 queues[MAILBOX_MEMBERS].waiting)},
};

static uint32_t nbackground; /* calls with is_background, in all queues */

static ErrCode enqueue(MailboxChannel channel, Request *req,
					   const ServiceRequest *service, ServiceCallDoneFn done);
static void remove_abandoned(CallQueue *queue);
static void send_first(MailboxChannel channel);
static ServiceCall *remove_first(CallQueue *queue);
static void destroy(ServiceCall *call);
static void deliver_reply(ServiceCall *first, MailboxState state,
						  Bytes reply_bytes);

ErrCode
servicecall_start(Request *req, const ServiceRequest *service,
				  ServiceCallDoneFn done)
{
	return enqueue(service_channel(service->kind), req, service, done);
}

bool
servicecall_is_backlogged(void)
{
	return nbackground >= MAX_BACKGROUND_CALLS;
}

void
servicecall_on_replies(void)
{
	for (MailboxChannel channel = 0; channel < lengthof(queues); channel++)
	{
		CallQueue *queue = &queues[channel];
		MailboxState state;
		Bytes reply_bytes;

		while (!STAILQ_EMPTY(&queue->waiting) &&
			   (state = mailbox_poll(channel, &reply_bytes)) != MAILBOX_WAITING)
		{
			ServiceCall *first = remove_first(queue);
			Buf copy;

			/*
			 * Send the next call before the request continues, so that the
			 * authenticator need not wait.  This reuses the mailbox, so copy
			 * the reply first.
			 */
			buf_init(&copy, NULL);
			buf_append(&copy, reply_bytes.data, reply_bytes.len);
			mailbox_wipe(channel);
			send_first(channel);
			deliver_reply(first, state, buf_bytes(&copy));
			secret_wipe(copy.data, copy.len);
			buf_free(&copy);
		}
	}
}

/* A mailbox holds one request, so only the first call of a queue is sent. */
static ErrCode
enqueue(MailboxChannel channel, Request *req, const ServiceRequest *service,
		ServiceCallDoneFn done)
{
	CallQueue *queue = &queues[channel];
	ServiceCall *last;
	Buf text = {0};

	Assert(done != NULL);
	if (channel == MAILBOX_PASSWORDS && queue->length > guc_auth_hash_queue / 2)
		return ERR_TOO_MANY_LOGINS;
	service_encode(service, &text);
	if (req != NULL && text.len > MAILBOX_MAX_BYTES)
	{
		secret_wipe(text.data, text.len);
		buf_free(&text);
		return ERR_REQUEST_TOO_LARGE;
	}
	if (queue->length >= queue->sweep_length)
		remove_abandoned(queue);
	last = xcalloc(1, sizeof(*last));
	last->is_background = req == NULL;
	nbackground += last->is_background;
	last->caller.req = req;
	last->done = done;
	last->text = text;
	STAILQ_INSERT_TAIL(&queue->waiting, last, link);
	queue->length++;
	if (req != NULL)
		pending_add_service_call(&last->caller, channel == MAILBOX_TOKENS ?
													TOKEN_TIMEOUT_MS :
													PASSWORD_TIMEOUT_MS);
	if (STAILQ_FIRST(&queue->waiting) == last)
		send_first(channel);
	return ERR_NONE;
}

/*
 * Remove the calls whose request has ended, except the first, which has been
 * sent.  The queue must double until the next time, so that the cost for each
 * call is constant.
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

/* Send the first call of the queue.  Skip calls whose request has ended. */
static void
send_first(MailboxChannel channel)
{
	CallQueue *queue = &queues[channel];
	ServiceCall *first;

	while ((first = STAILQ_FIRST(&queue->waiting)) != NULL &&
		   first->caller.is_abandoned)
		destroy(remove_first(queue));
	if (first == NULL)
		return;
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

/* Decode the reply, and pass it to the callback of the call. */
static void
deliver_reply(ServiceCall *first, MailboxState state, Bytes reply_bytes)
{
	Request *req = first->caller.req;
	ServiceRequest service;
	AuthReply reply = {.error = ERR_NONE};

	if (state == MAILBOX_LOST)
		reply.error = ERR_NOT_CHECKED;
	else if (!authmsg_decode_reply(reply_bytes, &reply))
	{
		elog_error("the authenticator's reply is malformed");
		reply = (AuthReply) {.error = ERR_INTERNAL};
	}
	/* this process has encoded the text */
	if (!service_decode(buf_bytes(&first->text), &service))
		elog_fatal("a service request has changed in memory");
	if (req != NULL)
		pending_forget(req);
	first->done(req, &service, &reply);
	destroy(first);
}

static void
destroy(ServiceCall *call)
{
	nbackground -= call->is_background;
	secret_wipe(call->text.data, call->text.len);
	buf_free(&call->text);
	free(call);
}
