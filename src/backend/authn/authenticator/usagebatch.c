/*
 * usagebatch.c
 *    Collects the reports of backends, and proposes them for the usage record.
 *
 * Only what the record lacks becomes a log entry (authstore/usage.h).  So a
 * user who keeps using the same keys costs two entries per hour, and a flood of
 * new keys costs one entry per USAGE_BATCH_MS.
 *
 * The roles and the label of a user can alternate without end, for example
 * between two tokens.  A report that brings only such a change is therefore
 * subject to a rate limit, and waits here with the latest values.
 *
 * Reports wait here while there is no leader.  If this process dies they are
 * lost; backends report a key again when it is used after their cache has
 * expired.
 *
 * A connection without a user may stay idle for a long time.  So that DISCARD
 * USAGE does not hide it from the check of AUTH ENABLE, it is noted again after
 * each discard, until it closes or reports for a user.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/connauth.h"
#include "authstore/usage.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"

#define MAX_WAITING 1024
/* bounds the time that apply spends on one entry */
#define MAX_ENTRY_REPORTS 64
#define MAX_ENTRY_BYTES (64 * 1024)
/* room for the head of the entry, and for the lengths in a report */
#define FRAME_BYTES 32
#define RETRY_MS 1000
/* a user's changes of roles or label: so many at once, then one per interval */
#define CHANGE_BURST 20
#define CHANGE_INTERVAL_MS (30 * 1000)
#define CHANGE_BUCKETS 1024

typedef struct WaitingUsage
{
	TAILQ_ENTRY(WaitingUsage) link;
	Buf subject;
	Buf roles;
	UsageSet set;
	bool has_profile; /* the record lacks the profile, or the roles with it */
	UsageProfile profile;
	int64_t due_ms; /* by the rate limit on changes; 0: it is not subject */
} WaitingUsage;

/* what has become known about a subject */
typedef struct UsageNote
{
	Bytes subject;
	const Identity *identity;
	Bytes items;
	const Label *label; /* NULL unless a module has just accepted the user */
} UsageNote;

/* oldest first */
static TAILQ_HEAD(, WaitingUsage) waiting = TAILQ_HEAD_INITIALIZER(waiting);
static uint32_t nwaiting;

/* proposed until they are applied; both are empty if there is no proposal */
static Buf reports;
static Buf profiles;
static bool is_proposed;
static int64_t due_ms;

/* by slot: the generation of a connection that last reported without a user */
static uint64_t *anonymous;
static uint32_t nanonymous;
static uint32_t anonymous_cap;

static int64_t propose(void);
static uint64_t record_limit_bytes(void);
static void set_anonymous(int slot, uint64_t generation);
static int64_t follow_anonymous(void);
static ErrCode note_address(int slot, Bytes items);
static ErrCode note_user(const Identity *identity, Bytes items,
						 const Label *label);
static ErrCode take_note(const UsageNote *note);
static ErrCode queue_news(const StoreVersion *v, const UsageNote *note);
static UsageProfile profile_of(const StoreVersion *v, const UsageNote *note);
static bool changes_profile(const UsageEntry *entry,
							const UsageProfile *profile);
static bool is_recorded(const UsageEntry *entry, const UsageItem *item);
static WaitingUsage *find_waiting(Bytes subject);
static WaitingUsage *add_waiting(Bytes subject, bool is_only_change);
static void fill_reports(int64_t now_ms);
static void remove_waiting(WaitingUsage *usage);
static void on_applied(void *arg, const Completion *done);

/*
 * Queue a backend's report.  A backend may report only for a user as whom its
 * client has authenticated, or for the client's address.
 */
ErrCode
usagebatch_take(const AuthRequester *requester, const ServiceRequest *service)
{
	const Identity *identity = &service->identity;

	Assert(service->kind == SERVICE_USAGE);
	set_anonymous(requester->slot,
				  identity->kind == IDENTITY_NONE ? requester->generation : 0);
	if (identity->kind != IDENTITY_NONE)
		return note_user(identity, service->usage, NULL);
	return note_address(requester->slot, service->usage);
}

/* Queue a login for the usage record.  It is dropped if the queue is full. */
void
usagebatch_note_login(const Identity *identity)
{
	Buf items = {0};

	usageitem_put(&items,
				  &(UsageItem) {.kind = USAGE_LOGIN, .keys = KEYRANGE_ALL});
	(void) note_user(identity, buf_bytes(&items), NULL);
	buf_free(&items);
}

/* If the queue is full, the next check of the credential brings the label. */
void
usagebatch_note_accepted(const Identity *identity, const Label *label)
{
	const bool has_profiles = usage_has_profiles(store_pin());

	store_unpin();
	if (has_profiles)
		(void) note_user(identity, BYTES_EMPTY, label);
}

/*
 * Do the pending work.  Returns the milliseconds until the next call is due, or
 * -1.
 */
int64_t
usagebatch_work(void)
{
	const int64_t next_ms = follow_anonymous();

	return clock_earlier(next_ms, propose());
}

/*
 * Propose the next batch when it is due; only one is in flight at a time.
 * Returns the milliseconds until the next call is due, or -1.
 */
static int64_t
propose(void)
{
	const int64_t now_ms = clock_monotonic_ms();

	if (is_proposed || nwaiting + reports.len + profiles.len == 0)
		return -1;
	if (now_ms < due_ms)
		return due_ms - now_ms;
	if (reports.len + profiles.len == 0)
		fill_reports(now_ms);
	if (reports.len + profiles.len == 0)
		return RETRY_MS;
	is_proposed = auxprocess_propose(
		&(LogOp) {.kind = LOGOP_USAGE,
				  .usage = {buf_bytes(&reports), record_limit_bytes(),
							buf_bytes(&profiles)}},
		on_applied, NULL);
	due_ms = now_ms + (is_proposed ? USAGE_BATCH_MS : RETRY_MS);
	return is_proposed ? -1 : RETRY_MS;
}

/*
 * The limit on the record for the next entry.  An eviction searches all
 * subjects, so a record that is too large shrinks in steps.
 */
static uint64_t
record_limit_bytes(void)
{
	const StoreVersion *v = store_pin();
	const size_t share =
		size_max(raftstatus_capacity_bytes() / CAPACITY_USAGE_PART,
				 CAPACITY_LEAST_SHARE_BYTES);
	const uint64_t limit =
		size_max(share, size_less(v->usage.bytes, MAX_ENTRY_BYTES));

	store_unpin();
	return limit;
}

/*
 * Remember that the slot's connection has no user.  Generation 0 means that it
 * has one.
 */
static void
set_anonymous(int slot, uint64_t generation)
{
	while (generation != 0 && nanonymous <= (uint32_t) slot)
	{
		array_reserve(NULL, anonymous, anonymous_cap, nanonymous + 1);
		anonymous[nanonymous++] = 0;
	}
	if ((uint32_t) slot < nanonymous)
		anonymous[slot] = generation;
}

/*
 * Report the open connections without a user again when the auth stamp has
 * changed, as it does after DISCARD USAGE.  Returns the same as propose().
 */
static int64_t
follow_anonymous(void)
{
	static uint64_t seen_stamp;
	const StoreVersion *v = store_pin();
	const bool has_changed = store_auth_stamp(v) != seen_stamp;
	Buf items = {0};

	seen_stamp = store_auth_stamp(v);
	if (!v->auth_permissive)
		nanonymous = 0;
	store_unpin();
	for (int slot = 0; has_changed && slot < (int) nanonymous; slot++)
	{
		if (anonymous[slot] == 0 || anonymous[slot] != control_generation(slot))
			continue;
		items.len = 0;
		usageitem_put(&items, &(UsageItem) {.kind = USAGE_IDENTITY,
											.keys = KEYRANGE_ALL});
		(void) note_address(slot, buf_bytes(&items));
	}
	buf_free(&items);
	return nanonymous > 0 ? USAGE_BATCH_MS / 2 : -1;
}

/* Queue items under the address of the slot's client. */
static ErrCode
note_address(int slot, Bytes items)
{
	const HbaOrigin origin = connauth_origin(slot);
	char address[ADDRESS_TEXT_BYTES];
	uint8_t subject[USAGE_SUBJECT_BYTES];

	return take_note(&(UsageNote) {
		.subject = usage_subject(USAGE_OF_ADDRESS,
								 hba_address_text(&origin, address), subject),
		.identity = &(Identity) {.kind = IDENTITY_NONE},
		.items = items,
	});
}

/*
 * Queue items under the user's name.  Returns ERR_INTERNAL if its length is
 * invalid.
 */
static ErrCode
note_user(const Identity *identity, Bytes items, const Label *label)
{
	uint8_t subject[USAGE_SUBJECT_BYTES];

	if (identity->user.len == 0 || identity->user.len > AUTH_MAX_NAME_BYTES)
		return ERR_INTERNAL;
	return take_note(&(UsageNote) {
		.subject = usage_subject(USAGE_OF_USER, identity->user, subject),
		.identity = identity,
		.items = items,
		.label = label,
	});
}

/* Call queue_news(), if the record covers this subject in the current mode. */
static ErrCode
take_note(const UsageNote *note)
{
	const StoreVersion *v = store_pin();
	ErrCode error = ERR_NONE;

	if (store_authenticates(v) &&
		(v->auth_permissive || note->identity->user.len > 0))
		error = queue_news(v, note);
	store_unpin();
	return error;
}

/*
 * Queue what the usage record lacks.  Items are stamped with this member's time
 * instead of the backend's.  Returns ERR_USAGE_QUEUE_FULL if the queue is full.
 */
static ErrCode
queue_news(const StoreVersion *v, const UsageNote *note)
{
	const Bytes roles = note->identity->roles;
	const UsageEntry *entry =
		(const UsageEntry *) cowtree_get(&v->usage.entries, note->subject);
	const UsageProfile profile = profile_of(v, note);
	const bool changes_roles =
		entry != NULL && !bytes_equal(entry->roles, roles);
	const bool is_seen_anew =
		profile.seen_s >=
		(entry != NULL ? entry->profile.seen_s : 0) + USAGE_REFRESH_S;
	const bool has_profile = is_seen_anew || changes_profile(entry, &profile) ||
							 (changes_roles && usage_has_profiles(v));
	const int64_t now_s = clock_realtime_s();
	WaitingUsage *usage = find_waiting(note->subject);
	bool is_new = is_seen_anew;
	UsageEdges edges;
	UsageItem item;

	for (Cursor items = cursor_make(note->items);
		 !is_new && usageitem_next(&items, &item);)
	{
		item.first_s = item.last_s = now_s;
		is_new = !is_recorded(entry, &item);
	}
	if (usage == NULL && !is_new && !changes_roles && !has_profile)
		return ERR_NONE;
	if (usage == NULL && (usage = add_waiting(note->subject, !is_new)) == NULL)
		return ERR_USAGE_QUEUE_FULL;
	if (is_new)
		usage->due_ms = 0;
	usage->roles.len = 0;
	buf_append(&usage->roles, roles.data, roles.len);
	usage->profile = usage_merge_profiles(&usage->profile, &profile);
	usage->has_profile |= has_profile;
	edges = usage_edges(v, note->identity->user, roles);
	for (Cursor items = cursor_make(note->items);
		 usageitem_next(&items, &item);)
	{
		item.first_s = item.last_s = now_s;
		if (changes_roles || !is_recorded(entry, &item))
			(void) usageset_add(&usage->set, &item, &edges);
	}
	usageedges_free(&edges);
	return ERR_NONE;
}

/* The profile that a note reports; empty if the data format has none. */
static UsageProfile
profile_of(const StoreVersion *v, const UsageNote *note)
{
	UsageProfile profile = {0};

	if (!usage_has_profiles(v))
		return profile;
	profile.is_module_user = note->identity->kind == IDENTITY_MODULE;
	if (note->label != NULL)
	{
		profile.seen_s = clock_realtime_s();
		profile.label = *note->label;
	}
	return profile;
}

/* Would the profile change more than the entry's seen_s?  entry may be NULL. */
static bool
changes_profile(const UsageEntry *entry, const UsageProfile *profile)
{
	const UsageProfile old =
		entry != NULL ? entry->profile : (UsageProfile) {0};
	const UsageProfile merged = usage_merge_profiles(&old, profile);

	return merged.is_module_user != old.is_module_user ||
		   !bytes_equal(label_bytes(&merged.label), label_bytes(&old.label));
}

/* Does the entry, which may be NULL, already include the item? */
static bool
is_recorded(const UsageEntry *entry, const UsageItem *item)
{
	UsageItem old;

	for (Cursor items = usage_items(entry); usageitem_next(&items, &old);)
	{
		if (usageitem_includes(&old, item))
			return true;
	}
	return false;
}

/* The subject's queue entry, or NULL. */
static WaitingUsage *
find_waiting(Bytes subject)
{
	WaitingUsage *usage;

	TAILQ_FOREACH (usage, &waiting, link)
	{
		if (bytes_equal(buf_bytes(&usage->subject), subject))
			break;
	}
	return usage;
}

/*
 * Add an empty queue entry, or return NULL if too many subjects are waiting.
 * Mere changes may wait for long, so they get only half of the queue.  Their
 * rate limit is a token bucket, which subjects with the same hash share.
 */
static WaitingUsage *
add_waiting(Bytes subject, bool is_only_change)
{
	/* the time at which each bucket is full again */
	static int64_t full_ms[CHANGE_BUCKETS];
	WaitingUsage *usage;

	if (nwaiting >= (is_only_change ? MAX_WAITING / 2 : MAX_WAITING))
		return NULL;
	usage = xcalloc(1, sizeof(*usage));
	buf_append(&usage->subject, subject.data, subject.len);
	TAILQ_INSERT_TAIL(&waiting, usage, link);
	nwaiting++;
	if (is_only_change)
	{
		int64_t *bucket = &full_ms[bytes_hash(subject) % CHANGE_BUCKETS];
		const int64_t now_ms = clock_monotonic_ms();

		/* the debt is capped, so that no subject can hold up another for long
		 */
		if (*bucket < now_ms + CHANGE_BURST * CHANGE_INTERVAL_MS)
			*bucket =
				(*bucket > now_ms ? *bucket : now_ms) + CHANGE_INTERVAL_MS;
		else
			*bucket = now_ms + (CHANGE_BURST + 1) * CHANGE_INTERVAL_MS;
		usage->due_ms = *bucket - CHANGE_BURST * CHANGE_INTERVAL_MS;
	}
	return usage;
}

/*
 * Move as much of what is due as fits into the next log entry.  If
 * max_request_bytes has no room for one item of a subject, that subject is left
 * out.
 */
static void
fill_reports(int64_t now_ms)
{
	const size_t max_bytes =
		size_min(MAX_ENTRY_BYTES, (size_t) guc_max_request_bytes);
	WaitingUsage *next = TAILQ_FIRST(&waiting);
	Buf items = {0};

	Assert(!is_proposed && reports.len + profiles.len == 0);
	for (int n = 0; n < MAX_ENTRY_REPORTS && next != NULL;)
	{
		WaitingUsage *usage = next;
		const Bytes subject = buf_bytes(&usage->subject);
		const Bytes roles = buf_bytes(&usage->roles);
		const size_t head_bytes = FRAME_BYTES + subject.len + roles.len;
		const size_t used =
			reports.len + profiles.len + head_bytes +
			(usage->has_profile ? head_bytes + usage->profile.label.len : 0);

		next = TAILQ_NEXT(usage, link);
		if (usage->due_ms > now_ms)
			continue;
		n++;
		items.len = 0;
		if (used < max_bytes)
			usageset_take_changed(&usage->set, &items, max_bytes - used);
		if (items.len > 0)
			usage_put_report(&reports, subject, roles, buf_bytes(&items));
		if (used < max_bytes && usage->has_profile)
		{
			usage_put_profile(&profiles, subject, roles, &usage->profile);
			usage->has_profile = false;
		}
		if ((usage->set.nchanged > 0 || usage->has_profile) &&
			reports.len + profiles.len > 0)
			break;
		remove_waiting(usage);
	}
	buf_free(&items);
}

static void
remove_waiting(WaitingUsage *usage)
{
	TAILQ_REMOVE(&waiting, usage, link);
	nwaiting--;
	buf_free(&usage->subject);
	buf_free(&usage->roles);
	usageset_free(&usage->set);
	free(usage);
}

/*
 * Finish a proposal.  After an error the same reports are proposed again,
 * because applying them twice is harmless.
 */
static void
on_applied(void *arg, const Completion *done)
{
	is_proposed = false;
	if (done->error != ERR_NONE)
		return;
	buf_free(&reports);
	buf_free(&profiles);
}
