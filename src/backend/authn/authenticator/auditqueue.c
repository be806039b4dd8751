/*
 * auditqueue.c
 *	  Completes the events of backends, and gives them to the modules that keep
 *	  an audit. Also keeps what users have used (authz/keyusage.h).
 *
 *	backend: what was asked and decided    \
 *	this file: time, user, how, address     --> one JSON object --> each module with an audit sink
 *
 * If events wait in a backend, it sends several at once, each on a line.
 *
 * The backend says as whom it has acted.  The event names that user only if the
 * client of the slot has proved that identity.  Otherwise the name stands under
 * "unproved": somebody has taken over the backend, or another token has taken
 * the place of the proof while the event waited.
 */
#include "server.h"

/* system */
#include <time.h>

/* libraries */
#include <jansson.h>

/* lib and utils */
#include "lib/jsontext.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/sessionauth.h"
#include "authz/keyusage.h"
#include "storage/cow/store.h"

/* count lost events so long after the first event since the last count */
#define COUNT_MS 10000

typedef struct AuditWork
{
	Asker		asker;
	bool		is_own;			/* an event of the authenticator: there is no asker */
	Buf			events;			/* one on each line */
	uint32_t	next_hook;
	AuditDoneFn done;			/* of an own event; may be NULL */
	void	   *arg;
} AuditWork;

static uint64_t lost_before;	/* events at the last count */
static bool has_events;			/* since the last report_losses() */

static int64_t report_losses(void);
static bool complete_all(const Asker *asker, const Inquiry *inquiry, Buf *events);
static void begin_event(Buf *event);
static void complete(const Asker *asker, Bytes who, Bytes members, Buf *event);
static bool are_sound(Bytes members);
static void put_user(const Asker *asker, Bytes who, Buf *event);
static void ask_next_sink(AuditWork *work);
static void on_sink(void *arg, const ModuleReport *report);
static void finish(AuditWork *work, ErrCode error);

void
audits_begin(void)
{
	lost_before = counter_get(COUNTER_AUDIT_LOST);
	mailbox_serve(MAILBOX_AUDIT);
}

/* Take the events and summaries of used keys that backends have sent. */
int64_t
audits_work(void)
{
	MailboxQuestion question;

	while (mailbox_next(MAILBOX_AUDIT, &question))
	{
		AuditWork  *work = xcalloc(1, sizeof(*work));
		Inquiry		inquiry = {.kind = 0};

		work->asker = (Asker) {
			.lane = MAILBOX_AUDIT,
			.slot = question.slot,
			.generation = question.generation,
			.id = question.id,
		};
		buf_init(&work->events, NULL);
		if (inquiry_decode(question.text, &inquiry) && inquiry.kind == INQUIRY_USAGE)
		{
			finish(work, audits_keep_usage(&work->asker, &inquiry));
			continue;
		}
		if (inquiry.kind != INQUIRY_AUDIT || !complete_all(&work->asker, &inquiry, &work->events))
		{
			elog_error("the event of slot %d for the audit makes no sense", work->asker.slot);
			finish(work, ERR_INTERNAL);
			continue;
		}
		ask_next_sink(work);
	}
	return report_losses();
}

/* For SUGGEST ROLE; only of users whom the client has proved to be. */
ErrCode
audits_keep_usage(const Asker *asker, const Inquiry *inquiry)
{
	Bytes		who = inquiry->user;
	Identity	identity;
	UsageItem	item;

	if (inquiry->secret.len != sizeof(item) || !identity_decode(&who, &identity) ||
		!proof_covers(asker->slot, asker->generation, &identity))
		return ERR_INTERNAL;
	memcpy(&item, inquiry->secret.data, sizeof(item));
	if (item.len > USAGE_TEXT_BYTES)
		return ERR_INTERNAL;
	usage_keep(identity.user, &item);
	return ERR_NONE;
}

void
audits_note_rescue(const char *asker)
{
	AuditWork  *work = xcalloc(1, sizeof(*work));

	work->is_own = true;
	buf_init(&work->events, NULL);
	begin_event(&work->events);
	buf_printf(&work->events, ",\"address\":\"local\",\"class\":\"auth\",\"rpc\":\"Control/Rescue\","
			   "\"decision\":\"permitted\",\"target_user\":\"" AUTH_ROOT_USER "\",\"name\":");
	json_put_string(&work->events, bytes_from_cstr(asker));
	buf_put_u8(&work->events, '}');
	ask_next_sink(work);
}

void
audits_note_login(const HbaOrigin *origin, Bytes name, ErrCode error, AuditDoneFn done, void *arg)
{
	AuditWork  *work = xcalloc(1, sizeof(*work));
	char		address[ADDRESS_TEXT_BYTES];

	*work = (AuditWork) {.is_own = true,.done = done,.arg = arg};
	buf_init(&work->events, NULL);
	begin_event(&work->events);
	buf_printf(&work->events, ",\"address\":");
	json_put_string(&work->events, address_text(origin, address));
	buf_printf(&work->events, ",\"class\":\"logins\",\"rpc\":\"Auth/Authenticate\","
			   "\"decision\":\"%s\",\"name\":", error == ERR_NONE ? "permitted" : "denied");
	json_put_string(&work->events, name);
	if (error != ERR_NONE && error != ERR_AUTH_FAILED)
	{
		buf_printf(&work->events, ",\"error\":");
		json_put_string(&work->events, bytes_from_cstr(err_info(error)->text));
	}
	buf_put_u8(&work->events, '}');
	ask_next_sink(work);
}

/* Backends lose events, too, and only count them.  Returns in how many ms to look again; -1: with the next event. */
static int64_t
report_losses(void)
{
	static int64_t due_ms;		/* 0: there was no event since the last count */
	int64_t		now_ms = clock_monotonic_ms();
	uint64_t	lost;

	if (due_ms == 0 && has_events)
		due_ms = now_ms + COUNT_MS;
	has_events = false;
	if (due_ms == 0 || now_ms < due_ms)
		return due_ms == 0 ? -1 : due_ms - now_ms;
	due_ms = 0;
	lost = counter_get(COUNTER_AUDIT_LOST);
	if (lost > lost_before)
		elog_write(LOG_LEVEL_WARNING, NULL, "With audit_required, clients wait for the audit instead.",
				   "%" PRIu64 " events are missing in the audit: there were too many, or a module has failed",
				   lost - lost_before);
	lost_before = lost;
	return -1;
}

/* Returns false if no backend in order sends this. */
static bool
complete_all(const Asker *asker, const Inquiry *inquiry, Buf *events)
{
	Bytes		rest = inquiry->secret;

	for (int n = 0; n < AUDIT_MAX_BATCH; n++)
	{
		const uint8_t *end = memchr(rest.data, '\n', rest.len);
		Bytes		members = bytes_make(rest.data, end == NULL ? rest.len : (size_t) (end - rest.data));

		if (!are_sound(members))
			return false;
		if (n > 0)
			buf_put_u8(events, '\n');
		complete(asker, inquiry->user, members, events);
		if (end == NULL)
			return true;
		rest = bytes_make(end + 1, rest.len - members.len - 1);
	}
	return false;
}

static void
begin_event(Buf *event)
{
	int64_t		now_ms = clock_realtime_ms();
	time_t		now_s = (time_t) (now_ms / 1000);
	char		text[32];
	struct tm	tm;

	gmtime_r(&now_s, &tm);
	strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%S", &tm);
	buf_printf(event, "{\"time\":\"%s.%03dZ\"", text, (int) (now_ms % 1000));
}

/*
 * Append one event as a JSON object.  Time, user and address are added here, so
 * that a backend cannot forge them.
 */
static void
complete(const Asker *asker, Bytes who, Bytes members, Buf *event)
{
	const HbaOrigin origin = proof_origin(asker->slot);
	char		text[ADDRESS_TEXT_BYTES];

	begin_event(event);
	put_user(asker, who, event);
	buf_printf(event, ",\"address\":");
	json_put_string(event, address_text(&origin, text));
	buf_put_u8(event, ',');
	buf_append(event, members.data, members.len);
	buf_put_u8(event, '}');
}

/* A backend that was taken over could end the object, or name another user. */
static bool
are_sound(Bytes members)
{
	static const char *const own[] = {"time", "user", "by", "unproved", "address"};
	Buf			text;
	json_t	   *object;
	bool		is_good;

	buf_init(&text, NULL);
	buf_put_u8(&text, '{');
	buf_append(&text, members.data, members.len);
	buf_put_u8(&text, '}');
	object = json_loadb((const char *) text.data, text.len,
						JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, NULL);
	is_good = json_object_size(object) > 0;
	for (size_t i = 0; i < lengthof(own); i++)
		is_good &= json_object_get(object, own[i]) == NULL;
	json_decref(object);
	buf_free(&text);
	return is_good;
}

/*
 * Append the user of an event.  A name that the client has not proved is
 * written as "unproved".
 */
static void
put_user(const Asker *asker, Bytes who, Buf *event)
{
	static const char *const ways[] = {
		[IDENTITY_TOKEN] = "token",
		[IDENTITY_CN] = "connection",
		[IDENTITY_GRANT] = "module",
	};
	Identity	identity;

	if (!identity_decode(&who, &identity) || identity.kind == IDENTITY_NONE)
		return;
	if (!proof_has_covered(asker->slot, asker->generation, &identity))
	{
		buf_printf(event, ",\"user\":null,\"unproved\":");
		json_put_string(event, identity.user);
		return;
	}
	buf_printf(event, ",\"user\":");
	json_put_string(event, identity.user);
	buf_printf(event, ",\"by\":\"%s\"", ways[identity.kind]);
}

/*
 * Pass the events to the next module that keeps an audit.  After the last one,
 * answer the backend.
 */
static void
ask_next_sink(AuditWork *work)
{
	ModuleUse  *use;

	has_events = true;
	while ((use = hook_module(work->next_hook)) != NULL)
	{
		work->next_hook++;
		if (!modules_have(use, MODULE_AUDIT))
			continue;
		modules_ask(use, &(ModuleQuestion) {
			.call = MODULE_AUDIT,
			.event = buf_bytes(&work->events),
		}, on_sink, work);
		return;
	}
	finish(work, ERR_NONE);
}

static void
on_sink(void *arg, const ModuleReport *report)
{
	if (report->result == CLAV_OK)
		ask_next_sink(arg);
	else
		finish(arg, ERR_NOT_AUDITED);
}

static void
finish(AuditWork *work, ErrCode error)
{
	if (!work->is_own)
		answer_error(&work->asker, error);
	else if (error != ERR_NONE)
		counter_add(COUNTER_AUDIT_LOST, 1);
	if (work->done != NULL)
		work->done(work->arg, error);
	buf_free(&work->events);
	free(work);
}
