/*
 * expiry.c
 *    The leader ends the roles and retained passwords whose time has come.
 *
 * Apply reads no clock, so the entry has the leader's time.  It revokes only
 * what has ended by then.  So it may arrive late or twice, and a grant that was
 * extended meanwhile stays.
 *
 * No request waits for this entry, because authorize() ignores an ended role.
 * Likewise a login ignores an expired password; only its tokens last until the
 * entry is applied.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "authenticator.h"
#include "storage/ipc/auxprocess.h"

/*
 * how often to look for new grants, a new leader, and a clock that has jumped
 */
#define POLL_MS 500

static bool is_proposed;
static int64_t due_ms;

static LogOpKind find_due(int64_t now_s);
static void on_applied(void *arg, const Completion *done);

/* Propose an entry if something has expired. */
int64_t
expiry_work(void)
{
	const int64_t now_ms = clock_monotonic_ms();

	if (now_ms >= due_ms)
	{
		LogOp op = {.expired_s = clock_realtime_s()};

		due_ms = now_ms + POLL_MS;
		if (!is_proposed && auxprocess_is_leader() &&
			(op.kind = find_due(op.expired_s)) != 0)
			is_proposed = auxprocess_propose(&op, on_applied, NULL);
	}
	return due_ms - now_ms;
}

/* The kind of entry that is due, or 0.  Users are read only after a change. */
static LogOpKind
find_due(int64_t now_s)
{
	static uint64_t auth_revision;
	static int64_t role_end_s = INT64_MAX;
	static int64_t password_end_s = INT64_MAX;
	const StoreVersion *v = store_pin();

	if (v->auth_revision != auth_revision)
	{
		auth_revision = v->auth_revision;
		role_end_s = password_end_s = INT64_MAX;
		COWTREE_FOREACH (item, &v->users)
		{
			const UserEntry *user = container_of(item, UserEntry, item);

			if (user->first_end_s != 0)
				role_end_s = clock_earlier(role_end_s, user->first_end_s);
			if (user->attrs.old_cred_rev != 0)
				password_end_s =
					clock_earlier(password_end_s, user->old_until_s);
		}
	}
	store_unpin();
	if (password_end_s <= now_s)
		return LOGOP_PASSWORDS_EXPIRED;
	return role_end_s <= now_s ? LOGOP_ROLES_EXPIRED : 0;
}

static void
on_applied(void *arg, const Completion *done)
{
	is_proposed = false;
}
