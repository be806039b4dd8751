/*
 * servicecall.c
 *	  Inquiries of this connection to the authenticator and the steward, one
 *	  after the other.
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

/* on the heap: the inquiry may outlive its request */
typedef struct ServiceCall
{
	STAILQ_ENTRY(ServiceCall) link;
	PendingCaller caller;
	ServiceCallDoneFn done;
	Buf			text;			/* the inquiry */
} ServiceCall;

typedef struct Line
{
	STAILQ_HEAD(, ServiceCall) waiting;
	int64_t		length;
} Line;

/* by MailboxChannel; the authenticator has the first inquiry of each line */
static Line lines[] = {
	[MAILBOX_PASSWORDS] = {.waiting = STAILQ_HEAD_INITIALIZER(lines[MAILBOX_PASSWORDS].waiting)},
	[MAILBOX_TOKENS] = {.waiting = STAILQ_HEAD_INITIALIZER(lines[MAILBOX_TOKENS].waiting)},
	/* the backend asks the signer in another way, and has this lane free */
	[MAILBOX_SIGNATURES] = {.waiting = STAILQ_HEAD_INITIALIZER(lines[MAILBOX_SIGNATURES].waiting)},
	[MAILBOX_AUDIT] = {.waiting = STAILQ_HEAD_INITIALIZER(lines[MAILBOX_AUDIT].waiting)},
	[MAILBOX_ADMIN] = {.waiting = STAILQ_HEAD_INITIALIZER(lines[MAILBOX_ADMIN].waiting)},
};

static ErrCode enqueue(MailboxChannel channel, Request *req, const AuthRequest *authreq,
					   ServiceCallDoneFn done);
static MailboxChannel lane_of(AuthRequestKind kind);
static void send_first(MailboxChannel channel);
static ServiceCall *remove_first(Line *line);
static void destroy(ServiceCall *consultation);
static void hand_over(ServiceCall *first, MailboxState state, Bytes answer);

ErrCode
servicecall_start(Request *req, const AuthRequest *authreq, ServiceCallDoneFn done)
{
	return enqueue(lane_of(authreq->kind), req, authreq, done);
}

void
servicecall_start_after_tokens(const AuthRequest *authreq, ServiceCallDoneFn done)
{
	Assert(authreq->kind == AUTHREQ_USAGE);
	(void) enqueue(MAILBOX_TOKENS, NULL, authreq, done);
}

void
servicecall_on_replies(void)
{
	for (MailboxChannel channel = 0; channel < lengthof(lines); channel++)
	{
		Line	   *line = &lines[channel];
		MailboxState state;
		Bytes		answer;

		while (!STAILQ_EMPTY(&line->waiting) &&
			   (state = mailbox_poll(channel, &answer)) != MAILBOX_WAITING)
		{
			ServiceCall *first = remove_first(line);
			Buf			copy;

			/*
			 * Send the next inquiry before the request continues, so that the
			 * authenticator need not wait.  This reuses the mailbox, so copy
			 * the answer first.
			 */
			buf_init(&copy, NULL);
			buf_append(&copy, answer.data, answer.len);
			mailbox_wipe(channel);
			send_first(channel);
			hand_over(first, state, buf_bytes(&copy));
			secret_wipe(copy.data, copy.len);
			buf_free(&copy);
		}
	}
}

/* A mailbox holds one question, so only the first inquiry of a line is sent. */
static ErrCode
enqueue(MailboxChannel channel, Request *req, const AuthRequest *authreq,
		ServiceCallDoneFn done)
{
	Line	   *line = &lines[channel];
	ServiceCall *last;

	Assert(done != NULL);
	if (channel == MAILBOX_PASSWORDS && line->length > guc_auth_hash_queue / 2)
		return ERR_TOO_MANY_LOGINS;
	last = xcalloc(1, sizeof(*last));
	last->caller.req = req;
	last->done = done;
	buf_init(&last->text, NULL);
	authmsg_encode_request(authreq, &last->text);
	STAILQ_INSERT_TAIL(&line->waiting, last, link);
	line->length++;
	if (req != NULL)
		pending_add_service_call(&last->caller, channel == MAILBOX_TOKENS ?
							 TOKEN_TIMEOUT_MS : PASSWORD_TIMEOUT_MS);
	if (STAILQ_FIRST(&line->waiting) == last)
		send_first(channel);
	return ERR_NONE;
}

/* The mailbox that carries inquiries of this kind. */
static MailboxChannel
lane_of(AuthRequestKind kind)
{
	switch (kind)
	{
		case AUTHREQ_LOGIN:
		case AUTHREQ_HASH:
			return MAILBOX_PASSWORDS;
		case AUTHREQ_AUDIT:
		case AUTHREQ_USAGE:
			return MAILBOX_AUDIT;
		case AUTHREQ_CANCEL:
		case AUTHREQ_KILL:
		case AUTHREQ_SET:
		case AUTHREQ_RELOAD:
			return MAILBOX_ADMIN;
		default:
			return MAILBOX_TOKENS;
	}
}

/* Send the first inquiry of the line, without those whose request has ended. */
static void
send_first(MailboxChannel channel)
{
	Line	   *line = &lines[channel];
	ServiceCall *first;

	while ((first = STAILQ_FIRST(&line->waiting)) != NULL &&
		   first->caller.is_abandoned)
		destroy(remove_first(line));
	if (first == NULL)
		return;
	if (first->caller.req != NULL)
		first->caller.req->audit.login_name = NULL;
	mailbox_send(channel, buf_bytes(&first->text));
}

static ServiceCall *
remove_first(Line *line)
{
	ServiceCall *first = STAILQ_FIRST(&line->waiting);

	Assert(first != NULL && line->length > 0);
	STAILQ_REMOVE_HEAD(&line->waiting, link);
	line->length--;
	return first;
}

/* Give the verdict to the function that the inquiry was made with. */
static void
hand_over(ServiceCall *first, MailboxState state, Bytes answer)
{
	Request    *req = first->caller.req;
	AuthRequest		authreq;
	AuthReply		reply = {.error = ERR_NONE};

	if (state == MAILBOX_LOST)
		reply.error = ERR_NOT_CHECKED;
	else if (!authmsg_decode_reply(answer, &reply))
	{
		elog_error("the authenticator's answer makes no sense");
		reply = (AuthReply) {.error = ERR_INTERNAL};
	}
	/* this process has encoded the text */
	if (!authmsg_decode_request(buf_bytes(&first->text), &authreq))
		elog_fatal("an inquiry has changed in memory");
	if (req != NULL)
		pending_forget(req);
	first->done(req, &authreq, &reply);
	destroy(first);
}

static void
destroy(ServiceCall *consultation)
{
	secret_wipe(consultation->text.data, consultation->text.len);
	buf_free(&consultation->text);
	free(consultation);
}
