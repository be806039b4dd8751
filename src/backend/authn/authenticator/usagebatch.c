/*
 * usagebatch.c
 *    Collects the reports of backends, and proposes them for the usage record.
 *
 * Only what the record lacks becomes a log entry (authstore/usage.h).  So a
 * user who keeps using the same keys costs two entries per hour, and a flood of
 * new keys costs one entry per USAGE_BATCH_MS.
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

typedef struct WaitingUsage
{
	STAILQ_ENTRY(WaitingUsage) link;
	Buf subject;
	Buf roles;
	UsageSet set;
} WaitingUsage;

/* oldest first */
static STAILQ_HEAD(, WaitingUsage) waiting = STAILQ_HEAD_INITIALIZER(waiting);
static uint32_t nwaiting;

static Buf reports; /* proposed until they are applied; empty: none */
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
static ErrCode note_user(const Identity *identity, Bytes items);
static ErrCode note_items(const Identity *identity, Bytes subject,
						  Cursor items);
static bool is_recorded(const UsageEntry *entry, Bytes roles,
						const UsageItem *item);
static WaitingUsage *find_or_add(Bytes subject, Bytes roles);
static void fill_reports(void);
static void remove_first(void);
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
		return note_user(identity, service->usage);
	return note_address(requester->slot, service->usage);
}

/* Queue a login for the usage record.  It is dropped if the queue is full. */
void
usagebatch_note_login(const Identity *identity)
{
	Buf items = {0};

	usageitem_put(&items,
				  &(UsageItem) {.kind = USAGE_LOGIN, .keys = KEYRANGE_ALL});
	(void) note_user(identity, buf_bytes(&items));
	buf_free(&items);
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

	if (is_proposed || (nwaiting == 0 && reports.len == 0))
		return -1;
	if (now_ms < due_ms)
		return due_ms - now_ms;
	if (reports.len == 0)
		fill_reports();
	is_proposed = reports.len > 0 &&
				  auxprocess_propose(&(LogOp) {.kind = LOGOP_USAGE,
											   .usage = {buf_bytes(&reports),
														 record_limit_bytes()}},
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

	return note_items(&(Identity) {.kind = IDENTITY_NONE},
					  usage_subject(USAGE_OF_ADDRESS,
									hba_address_text(&origin, address),
									subject),
					  cursor_make(items));
}

/*
 * Queue items under the user's name.  Returns ERR_INTERNAL if its length is
 * invalid.
 */
static ErrCode
note_user(const Identity *identity, Bytes items)
{
	uint8_t subject[USAGE_SUBJECT_BYTES];

	if (identity->user.len == 0 || identity->user.len > AUTH_MAX_NAME_BYTES)
		return ERR_INTERNAL;
	return note_items(identity,
					  usage_subject(USAGE_OF_USER, identity->user, subject),
					  cursor_make(items));
}

/*
 * Queue the items that the usage record lacks, stamped with this member's time
 * instead of the backend's.  Returns ERR_USAGE_QUEUE_FULL if the queue is
 * full.
 */
static ErrCode
note_items(const Identity *identity, Bytes subject, Cursor items)
{
	const StoreVersion *v = store_pin();
	const UsageEntry *entry =
		(const UsageEntry *) cowtree_get(&v->usage.entries, subject);
	UsageEdges edges = usage_edges(v, identity->user, identity->roles);
	const int64_t now_s = clock_realtime_s();
	WaitingUsage *usage = NULL;
	ErrCode error = ERR_NONE;
	UsageItem item;

	while (store_authenticates(v) &&
		   (v->auth_permissive || identity->user.len > 0) &&
		   error == ERR_NONE && usageitem_next(&items, &item))
	{
		item.first_s = item.last_s = now_s;
		if (is_recorded(entry, identity->roles, &item))
			continue;
		if (usage == NULL)
			usage = find_or_add(subject, identity->roles);
		if (usage != NULL)
			(void) usageset_add(&usage->set, &item, &edges);
		else
			error = ERR_USAGE_QUEUE_FULL;
	}
	usageedges_free(&edges);
	store_unpin();
	return error;
}

/* Would reporting the item leave the entry unchanged?  entry may be NULL. */
static bool
is_recorded(const UsageEntry *entry, Bytes roles, const UsageItem *item)
{
	UsageItem old;

	if (entry == NULL || !bytes_equal(entry->roles, roles))
		return false;
	for (Cursor items = usage_items(entry); usageitem_next(&items, &old);)
	{
		if (usageitem_includes(&old, item))
			return true;
	}
	return false;
}

/*
 * Return the subject's queue entry, with its roles updated.  Returns NULL if
 * too many subjects are waiting already.
 */
static WaitingUsage *
find_or_add(Bytes subject, Bytes roles)
{
	WaitingUsage *usage;

	STAILQ_FOREACH (usage, &waiting, link)
	{
		if (bytes_equal(buf_bytes(&usage->subject), subject))
			break;
	}
	if (usage == NULL && nwaiting == MAX_WAITING)
		return NULL;
	if (usage == NULL)
	{
		usage = xcalloc(1, sizeof(*usage));
		buf_append(&usage->subject, subject.data, subject.len);
		STAILQ_INSERT_TAIL(&waiting, usage, link);
		nwaiting++;
	}
	usage->roles.len = 0;
	buf_append(&usage->roles, roles.data, roles.len);
	return usage;
}

/*
 * Move as many waiting items as fit into the next log entry.  If
 * max_request_bytes has no room for one item of a subject, that subject is left
 * out.
 */
static void
fill_reports(void)
{
	const size_t max_bytes =
		size_min(MAX_ENTRY_BYTES, (size_t) guc_max_request_bytes);
	Buf items = {0};

	Assert(!is_proposed && reports.len == 0);
	for (int i = 0; i < MAX_ENTRY_REPORTS && nwaiting > 0; i++)
	{
		WaitingUsage *usage = STAILQ_FIRST(&waiting);
		size_t used =
			reports.len + FRAME_BYTES + usage->subject.len + usage->roles.len;

		items.len = 0;
		if (used < max_bytes)
			usageset_take_changed(&usage->set, &items, max_bytes - used);
		if (items.len > 0)
			usage_put_report(&reports, buf_bytes(&usage->subject),
							 buf_bytes(&usage->roles), buf_bytes(&items));
		if (usage->set.nchanged > 0 && reports.len > 0)
			break;
		remove_first();
	}
	buf_free(&items);
}

static void
remove_first(void)
{
	WaitingUsage *usage = STAILQ_FIRST(&waiting);

	STAILQ_REMOVE_HEAD(&waiting, link);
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
	if (done->error == ERR_NONE)
		buf_free(&reports);
}
