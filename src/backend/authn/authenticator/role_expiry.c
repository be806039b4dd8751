/*
 * role_expiry.c
 *    The leader revokes the roles that were granted until a time that has come.
 *
 * Apply reads no clock, so the entry has the leader's time.  It revokes only
 * what has ended by then.  So it may arrive late or twice, and a grant that was
 * extended meanwhile stays.
 *
 * No request waits for this entry, because authorize() ignores an ended role.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "authenticator.h"
#include "storage/ipc/auxprocess.h"

/* how often to look for new grants, a new leader, and a clock that has jumped
 */
#define POLL_MS 500

static bool is_proposed;
static int64_t due_ms;

static int64_t find_first_end_s(void);
static void on_applied(void *arg, const Completion *done);

int64_t
role_expiry_work(void)
{
	const int64_t now_ms = clock_monotonic_ms();

	if (now_ms >= due_ms)
	{
		LogOp op = {.kind = LOGOP_ROLES_EXPIRED,
					.expired_s = clock_realtime_s()};
		int64_t end_s;

		due_ms = now_ms + POLL_MS;
		if (!is_proposed && auxprocess_is_leader() &&
			(end_s = find_first_end_s()) != 0 && end_s <= op.expired_s)
			is_proposed = auxprocess_propose(&op, on_applied, NULL);
	}
	return due_ms - now_ms;
}

/* 0: no role has an end.  The users are read only after a change. */
static int64_t
find_first_end_s(void)
{
	static uint64_t auth_revision;
	static int64_t first_end_s;
	const StoreVersion *v = store_pin();

	if (v->auth_revision != auth_revision)
	{
		auth_revision = v->auth_revision;
		first_end_s = 0;
		COWTREE_FOREACH (item, &v->users)
		{
			const int64_t end_s =
				container_of(item, UserEntry, item)->first_end_s;

			if (end_s != 0 && (first_end_s == 0 || end_s < first_end_s))
				first_end_s = end_s;
		}
	}
	store_unpin();
	return first_end_s;
}

static void
on_applied(void *arg, const Completion *done)
{
	is_proposed = false;
}
