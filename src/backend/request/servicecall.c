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
typedef struct Consultation
{
	STAILQ_ENTRY(Consultation) link;
	PendingCaller caller;
	ConsultDoneFn done;
	Buf			text;			/* the inquiry */
} Consultation;

typedef struct Line
{
	STAILQ_HEAD(, Consultation) waiting;
	int64_t		length;
} Line;

/* by MailboxLane; the authenticator has the first inquiry of each line */
static Line lines[] = {
	[MAILBOX_PASSWORDS] = {.waiting = STAILQ_HEAD_INITIALIZER(lines[MAILBOX_PASSWORDS].waiting)},
	[MAILBOX_TOKENS] = {.waiting = STAILQ_HEAD_INITIALIZER(lines[MAILBOX_TOKENS].waiting)},
	/* the backend asks the signer in another way, and has this lane free */
	[MAILBOX_SIGNATURES] = {.waiting = STAILQ_HEAD_INITIALIZER(lines[MAILBOX_SIGNATURES].waiting)},
	[MAILBOX_AUDIT] = {.waiting = STAILQ_HEAD_INITIALIZER(lines[MAILBOX_AUDIT].waiting)},
	[MAILBOX_STEWARD] = {.waiting = STAILQ_HEAD_INITIALIZER(lines[MAILBOX_STEWARD].waiting)},
};

static ErrCode enqueue(MailboxLane lane, Request *req, const Inquiry *inquiry,
					   ConsultDoneFn done);
static MailboxLane lane_of(InquiryKind kind);
static void send_first(MailboxLane lane);
static Consultation *remove_first(Line *line);
static void destroy(Consultation *consultation);
static void hand_over(Consultation *first, MailboxState state, Bytes answer);

ErrCode
consult(Request *req, const Inquiry *inquiry, ConsultDoneFn done)
{
	return enqueue(lane_of(inquiry->kind), req, inquiry, done);
}

void
consult_after_tokens(const Inquiry *inquiry, ConsultDoneFn done)
{
	Assert(inquiry->kind == INQUIRY_USAGE);
	(void) enqueue(MAILBOX_TOKENS, NULL, inquiry, done);
}

void
consult_on_verdicts(void)
{
	for (MailboxLane lane = 0; lane < lengthof(lines); lane++)
	{
		Line	   *line = &lines[lane];
		MailboxState state;
		Bytes		answer;

		while (!STAILQ_EMPTY(&line->waiting) &&
			   (state = mailbox_look(lane, &answer)) != MAILBOX_WAITING)
		{
			Consultation *first = remove_first(line);
			Buf			copy;

			/*
			 * Send the next inquiry before the request continues, so that the
			 * authenticator need not wait.  This reuses the mailbox, so copy
			 * the answer first.
			 */
			buf_init(&copy, NULL);
			buf_append(&copy, answer.data, answer.len);
			mailbox_wipe(lane);
			send_first(lane);
			hand_over(first, state, buf_bytes(&copy));
			secret_wipe(copy.data, copy.len);
			buf_free(&copy);
		}
	}
}

/* A mailbox holds one question, so only the first inquiry of a line is sent. */
static ErrCode
enqueue(MailboxLane lane, Request *req, const Inquiry *inquiry,
		ConsultDoneFn done)
{
	Line	   *line = &lines[lane];
	Consultation *last;

	Assert(done != NULL);
	if (lane == MAILBOX_PASSWORDS && line->length > guc_auth_hash_queue / 2)
		return ERR_TOO_MANY_LOGINS;
	last = xcalloc(1, sizeof(*last));
	last->caller.req = req;
	last->done = done;
	buf_init(&last->text, NULL);
	inquiry_encode(inquiry, &last->text);
	STAILQ_INSERT_TAIL(&line->waiting, last, link);
	line->length++;
	if (req != NULL)
		pending_consultation(&last->caller, lane == MAILBOX_TOKENS ?
							 TOKEN_TIMEOUT_MS : PASSWORD_TIMEOUT_MS);
	if (STAILQ_FIRST(&line->waiting) == last)
		send_first(lane);
	return ERR_NONE;
}

/* The mailbox that carries inquiries of this kind. */
static MailboxLane
lane_of(InquiryKind kind)
{
	switch (kind)
	{
		case INQUIRY_LOGIN:
		case INQUIRY_HASH:
			return MAILBOX_PASSWORDS;
		case INQUIRY_AUDIT:
		case INQUIRY_USAGE:
			return MAILBOX_AUDIT;
		case INQUIRY_CANCEL:
		case INQUIRY_KILL:
		case INQUIRY_SET:
		case INQUIRY_RELOAD:
			return MAILBOX_STEWARD;
		default:
			return MAILBOX_TOKENS;
	}
}

/* Send the first inquiry of the line, without those whose request has ended. */
static void
send_first(MailboxLane lane)
{
	Line	   *line = &lines[lane];
	Consultation *first;

	while ((first = STAILQ_FIRST(&line->waiting)) != NULL &&
		   first->caller.is_abandoned)
		destroy(remove_first(line));
	if (first == NULL)
		return;
	if (first->caller.req != NULL)
		first->caller.req->audit.login_name = NULL;
	mailbox_ask(lane, buf_bytes(&first->text));
}

static Consultation *
remove_first(Line *line)
{
	Consultation *first = STAILQ_FIRST(&line->waiting);

	Assert(first != NULL && line->length > 0);
	STAILQ_REMOVE_HEAD(&line->waiting, link);
	line->length--;
	return first;
}

/* Give the verdict to the function that the inquiry was made with. */
static void
hand_over(Consultation *first, MailboxState state, Bytes answer)
{
	Request    *req = first->caller.req;
	Inquiry		inquiry;
	Verdict		verdict = {.error = ERR_NONE};

	if (state == MAILBOX_LOST)
		verdict.error = ERR_NOT_CHECKED;
	else if (!verdict_decode(answer, &verdict))
	{
		elog_error("the authenticator's answer makes no sense");
		verdict = (Verdict) {.error = ERR_INTERNAL};
	}
	/* this process has encoded the text */
	if (!inquiry_decode(buf_bytes(&first->text), &inquiry))
		elog_fatal("an inquiry has changed in memory");
	if (req != NULL)
		pending_forget(req);
	first->done(req, &inquiry, &verdict);
	destroy(first);
}

static void
destroy(Consultation *consultation)
{
	secret_wipe(consultation->text.data, consultation->text.len);
	buf_free(&consultation->text);
	free(consultation);
}
