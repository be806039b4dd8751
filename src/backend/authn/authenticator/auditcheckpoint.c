/*
 * auditcheckpoint.c
 *    Writes the events by which a reader can tell that the audit is complete.
 *
 * A loss cannot be recorded when it happens, and a crash not at all.  So the
 * log says what it does contain: each checkpoint vouches for the time since the
 * previous one, and for no other time does anybody vouch.
 *
 *  PHASE_IDLE --> PHASE_FLUSHING --> PHASE_WRITING --> PHASE_IDLE
 *            "until" is now      the sinks have all
 *                                earlier events
 *
 * The event has the number of losses from the beginning of its period until it
 * is written.  It goes only to the sinks that were chosen at "until", and each
 * adds its filter, so a period has a known filter at each end.  If the modules
 * have changed twice, there was a third one between, and the checkpoint vouches
 * for nothing.
 *
 * doc/reference/audit-events.md has the fields, and
 * doc/internals/design/audit.md the reasons.
 */
#include "server.h"

/* lib and utils */
#include "lib/jsontext.h"
#include "utils/clock.h"
#include "utils/injection.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/hba/hba_check.h"
#include "state/membership/member.h"
#include "storage/ipc/auditfilter.h"
#include "storage/ipc/control.h"

#define INTERVAL_MS 60000
/* after a checkpoint that a sink has not kept */
#define RETRY_MS 10000
/* running watches repeat their events so often; clav_audit relies on this */
#define ROUND_MS (10 * INTERVAL_MS)

typedef enum CheckpointPhase
{
	PHASE_IDLE,
	PHASE_FLUSHING,
	PHASE_WRITING
} CheckpointPhase;

/* one end of a period */
typedef struct Mark
{
	int64_t time_ms;   /* since 1970; 0: there is no such mark */
	uint64_t nlost;	   /* COUNTER_AUDIT_LOST */
	uint64_t nchanges; /* of the modules */
} Mark;

static struct
{
	const char *reason; /* of the next checkpoint */
	int64_t due_ms;		/* CLOCK_MONOTONIC; -1: never */
	int64_t round_due_ms;
	uint64_t modules_hash;
	uint64_t nchanges;
	Mark since; /* the end of the last checkpoint that was kept */

	/* the checkpoint in progress */
	CheckpointPhase phase;
	const char *current_reason;
	Mark until;
	bool has_begun_round;
} me;

static void request_checkpoint(const char *reason);
static void cancel_checkpoint(void);
static uint64_t hash_modules(void);
static bool has_sink(void);
static void begin_checkpoint(int64_t now_ms);
static void write_checkpoint(void);
static void put_members(Buf *out);
static void on_written(void *unused, ErrCode error);

void
auditcheckpoint_begin(void)
{
	me.modules_hash = hash_modules();
	request_checkpoint("start");
}

/* The new modules are chosen, but may not have started yet. */
void
auditcheckpoint_reload(void)
{
	const uint64_t hash = hash_modules();

	if (hash != me.modules_hash)
	{
		me.modules_hash = hash;
		me.nchanges++;
		cancel_checkpoint();
	}
	request_checkpoint("reload");
}

/* Advance the checkpoint in progress, or begin one if it is due. */
int64_t
auditcheckpoint_work(void)
{
	const int64_t now_ms = clock_monotonic_ms();

	if (me.phase == PHASE_IDLE && me.due_ms >= 0 && now_ms >= me.due_ms &&
		authconfig_hooks_are_known())
		begin_checkpoint(now_ms);
	if (me.phase == PHASE_FLUSHING && auditqueue_is_flushed())
		write_checkpoint();
	if (me.phase == PHASE_IDLE && me.due_ms > now_ms)
		return me.due_ms - now_ms;
	/* a module's response will wake this process */
	return -1;
}

/* The backends have ended, and the sinks have had their time for the events. */
void
auditcheckpoint_end(void)
{
	cancel_checkpoint();
	me.reason = "stop";
	me.due_ms = 0;
	(void) auditcheckpoint_work();
}

/* Have a checkpoint written soon, after which all watches have a new event. */
static void
request_checkpoint(const char *reason)
{
	me.reason = reason;
	me.due_ms = me.round_due_ms = 0;
}

/* Give up the checkpoint in progress, unless the sinks have it already. */
static void
cancel_checkpoint(void)
{
	if (me.phase == PHASE_FLUSHING)
		me.phase = PHASE_IDLE;
}

/* A digest of the setting `modules`, as it is in force. */
static uint64_t
hash_modules(void)
{
	const HbaModule *hook;
	Buf text = {0};
	uint64_t hash;

	for (uint32_t i = 0; (hook = hba_hook_module(i)) != NULL; i++)
		module_setting_add(&text, bytes_from_cstr(hook->module),
						   hook->settings);
	hash = bytes_hash(buf_bytes(&text));
	buf_free(&text);
	return hash;
}

/* Does any module keep an audit? */
static bool
has_sink(void)
{
	const ModuleUse *use;

	for (uint32_t i = 0; (use = authconfig_hook_module(i)) != NULL; i++)
	{
		if (module_has_function(use, MODULE_AUDIT))
			return true;
	}
	return false;
}

/* End the current period.  Without a sink, nothing is due until a reload. */
static void
begin_checkpoint(int64_t now_ms)
{
	if (!has_sink())
	{
		me.due_ms = -1;
		control_reports()->audit_is_failing = false;
		return;
	}
	me.phase = PHASE_FLUSHING;
	me.current_reason = me.reason;
	me.reason = "timer";
	me.until = (Mark) {
		.time_ms = clock_realtime_ms(),
		.nlost = counter_get(COUNTER_AUDIT_LOST),
		.nchanges = me.nchanges,
	};
	/* after the count, so that a lost repetition belongs to the next period */
	me.has_begun_round = now_ms >= me.round_due_ms;
	if (me.has_begun_round)
	{
		me.round_due_ms = now_ms + ROUND_MS;
		auditfilter_begin_round();
	}
	me.due_ms = clock_earlier(now_ms + INTERVAL_MS, me.round_due_ms);
	/* tests cannot wait for minutes */
	if (INJECTION_POINT("audit-checkpoint-soon") != 0)
		me.due_ms = me.round_due_ms = now_ms + 500;
	auditqueue_flush();
}

/* Pass the event to the sinks.  It has no class, so that none discards it. */
static void
write_checkpoint(void)
{
	const int64_t previous_start_ms = control_reports()->previous_start_ms;
	Buf text = {0};

	Assert(me.nchanges == me.until.nchanges);
	buf_printf(&text, ",\"rpc\":\"Control/Checkpoint\",\"reason\":\"%s\"",
			   me.current_reason);
	put_members(&text);
	if (me.since.time_ms != 0 && me.nchanges - me.since.nchanges <= 1)
		auditqueue_put_time(&text, "since", me.since.time_ms);
	auditqueue_put_time(&text, "until", me.until.time_ms);
	buf_printf(&text, ",\"lost\":%" PRIu64,
			   counter_get(COUNTER_AUDIT_LOST) - me.since.nlost);
	if (me.has_begun_round)
		buf_printf(&text, ",\"watches_repeat\":true");
	auditqueue_put_time(&text, "started", control_reports()->started_ms);
	if (me.since.time_ms == 0 && previous_start_ms != 0)
		auditqueue_put_time(&text, "previous_start", previous_start_ms);
	me.phase = PHASE_WRITING;
	auditqueue_note_checkpoint(buf_bytes(&text), on_written);
	buf_free(&text);
}

/*
 * Append this member's id, and the names of all members by their ids.  The
 * number of former members reveals one that no checkpoint has listed.
 */
static void
put_members(Buf *out)
{
	const StoreVersion *v = store_pin();
	const char *separator = "";

	buf_printf(out, ",\"member\":\"%" PRIx64 "\",\"members\":{",
			   atomic_load(&raftstatus_get()->member_id));
	COWTREE_FOREACH (item, &v->members)
	{
		const MemberInfo info = member_info((const MemberEntry *) item);

		buf_printf(out, "%s\"%" PRIx64 "\":", separator, info.id);
		jsontext_put_string(
			out, bytes_make(info.name.data,
							size_min(info.name.len, MEMBER_LABEL_BYTES)));
		separator = ",";
	}
	buf_printf(out, "},\"removed_members\":%" PRIu64,
			   v->removed_members.nitems);
	store_unpin();
}

/* After a failure, the next checkpoint covers this period too. */
static void
on_written(void *unused, ErrCode error)
{
	Assert(me.phase == PHASE_WRITING);
	me.phase = PHASE_IDLE;
	if (error == ERR_NONE)
		me.since = me.until;
	else
		me.due_ms = clock_earlier(me.due_ms, clock_monotonic_ms() + RETRY_MS);
}
