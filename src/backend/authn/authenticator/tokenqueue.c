/*
 * tokenqueue.c
 *    The order in which the authenticator checks tokens.
 *
 * Any client can send forged JWTs, and each takes the main thread about a
 * millisecond for each key (doc/internals/design/jwt.md).  So requests about
 * tokens wait in a fair queue (loginqueue.h), in which client addresses take
 * turns.  The thread works on that queue in short time slices, and serves
 * logins and modules between them.
 *
 * The queue needs no limit, because a process slot has one request in each
 * channel at a time.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/authenticator/loginqueue.h"
#include "authn/connauth.h"
#include "storage/ipc/control.h"

#define SLICE_US 2000

typedef struct QueuedToken
{
	LoginQueueEntry queue_entry;
	HbaOrigin origin;
	MailboxChannel channel;
	MailboxRequest request;
	LIST_ENTRY(QueuedToken) link;
	uint8_t text[]; /* of the request */
} QueuedToken;

static LoginQueue *queue;
static LIST_HEAD(, QueuedToken) waiting;
static QueuedToken *current; /* the caller borrows its text */
static int64_t slice_end_us; /* 0: between two slices */

static void enqueue(MailboxChannel channel, const MailboxRequest *request);
static void drop_abandoned(void);
static void destroy(QueuedToken *token);

/*
 * Like mailbox_next() for the three channels below, but in a
 * fair order.  Also returns false at the end of a time slice; the next call
 * begins a new one.
 */
bool
tokenqueue_next(MailboxChannel *channel, MailboxRequest *request)
{
	if (queue == NULL)
		queue = loginqueue_create();
	if (current != NULL)
		destroy(current);
	current = NULL;
	if (slice_end_us == 0)
	{
		drop_abandoned();
		slice_end_us = clock_monotonic_us() + SLICE_US;
	}
	while (mailbox_next(MAILBOX_TOKENS, request))
		enqueue(MAILBOX_TOKENS, request);
	while (mailbox_next(MAILBOX_ISSUER_TOKENS, request))
		enqueue(MAILBOX_ISSUER_TOKENS, request);
	while (mailbox_next(MAILBOX_AUTHENTICATOR, request))
		enqueue(MAILBOX_AUTHENTICATOR, request);
	if (tokenqueue_is_empty() || clock_monotonic_us() >= slice_end_us)
	{
		slice_end_us = 0;
		return false;
	}
	current = container_of(loginqueue_take(queue), QueuedToken, queue_entry);
	LIST_REMOVE(current, link);
	*channel = current->channel;
	*request = current->request;
	return true;
}

bool
tokenqueue_is_empty(void)
{
	return LIST_EMPTY(&waiting);
}

static void
enqueue(MailboxChannel channel, const MailboxRequest *request)
{
	QueuedToken *token = xcalloc(1, sizeof(*token) + request->text.len);

	memcpy(token->text, request->text.data, request->text.len);
	token->channel = channel;
	token->request = *request;
	token->request.text.data = token->text;
	token->origin = connauth_origin(request->slot);
	token->queue_entry = (LoginQueueEntry) {
		.origin = &token->origin,
		.user = BYTES_EMPTY,
		.slot = request->slot,
		.generation = request->generation,
	};
	loginqueue_add(queue, &token->queue_entry);
	LIST_INSERT_HEAD(&waiting, token, link);
}

/*
 * Drop the requests of closed connections.  Each would block the mailbox for
 * the next connection in its slot.
 */
static void
drop_abandoned(void)
{
	QueuedToken *next;

	for (QueuedToken *token = LIST_FIRST(&waiting); token != NULL; token = next)
	{
		const MailboxRequest *request = &token->request;

		next = LIST_NEXT(token, link);
		if (control_generation(request->slot) == request->generation)
			continue;
		mailbox_reply(token->channel, request->slot, request->id, BYTES_EMPTY);
		loginqueue_remove(queue, &token->queue_entry);
		LIST_REMOVE(token, link);
		destroy(token);
	}
}

static void
destroy(QueuedToken *token)
{
	secret_wipe(token->text, token->request.text.len);
	free(token);
}
