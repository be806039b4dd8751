/*
 * token_ttl.c
 *	  The authenticator measures for how long simple tokens have not been used.
 *
 *	use at this member --> list of uses --LOGOP_LOGINS_USED--> all members
 *	the leader finds idle logins --LOGOP_LOGINS_EXPIRED--> all members
 *
 * Members speak of a use as the age that the login had then.  Each measures
 * ages with its own monotonic clock, so their clocks need not agree, and a
 * report that arrives late prolongs nothing.  Only for logins that were made
 * while this process was not there, the time of day must tell the age.
 *
 * A use is reported when the one in the store is a quarter of the ttl old.  So
 * a busy token costs four rows in each ttl, and if this process dies, a token
 * loses at most a quarter of its time.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/token_simple.h"
#include "authn/tokenlookup.h"
#include "storage/ipc/auxprocess.h"

#define NBUCKETS 1024
#define REPORTS_PER_TTL 4
/* logins that the leader looks at in one turn, and most in one log entry */
#define TURN_LOGINS 2048
/* the leader waits so long for the report of a use at the last moment */
#define GRACE_MS 2000

/* a use that the store does not have yet; on the heap */
typedef struct Use
{
	LIST_ENTRY(Use) link;
	uint64_t	index;
	int64_t		age_ms;
} Use;

static LIST_HEAD(, Use) uses[NBUCKETS];

static int64_t due_ms;
static uint32_t nproposed;
static bool has_more;			/* a list of the last turn was full */
static uint64_t swept_index;

static void list_uses(const StoreVersion *v, Buf *list);
static bool needs_report(const StoreVersion *v, const SimpleToken *login);
static void list_expired(const StoreVersion *v, Buf *list);
static bool is_full(const Buf *list);
static void propose(LogOpKind kind, Buf *list);
static void on_applied(void *arg, const Completion *done);
static Use *find_use(uint64_t index);

int64_t
token_ttl_unreported_use_ms(const SimpleToken *login)
{
	const Use  *use = find_use(login->index);

	return use != NULL ? use->age_ms : 0;
}

int64_t
token_ttl_left_ms(const StoreVersion *v, const SimpleToken *login)
{
	return tokenlookup_left_ms(v, login, token_ttl_unreported_use_ms(login));
}

void
token_ttl_note_use(const StoreVersion *v, const SimpleToken *login)
{
	Use		   *use = find_use(login->index);

	if (use == NULL)
	{
		use = xcalloc(1, sizeof(*use));
		use->index = login->index;
		LIST_INSERT_HEAD(&uses[use->index % NBUCKETS], use, link);
	}
	use->age_ms = tokenlookup_age_ms(v, login);
}

int64_t
token_ttl_work(void)
{
	int64_t		now_ms = clock_monotonic_ms();

	if (nproposed == 0 && now_ms >= due_ms)
	{
		const StoreVersion *v = store_pin();
		Buf			list;

		due_ms = now_ms + token_renewal_ms(guc_auth_token_ttl * 1000);
		has_more = false;
		buf_init(&list, NULL);
		list_uses(v, &list);
		propose(LOGOP_LOGINS_USED, &list);
		if (auxprocess_is_leader())
			list_expired(v, &list);
		propose(LOGOP_LOGINS_EXPIRED, &list);
		buf_free(&list);
		store_unpin();
	}
	return nproposed > 0 ? -1 : due_ms - now_ms;
}

/* A use stays until the store has it, so a lost report is repeated. */
static void
list_uses(const StoreVersion *v, Buf *list)
{
	for (size_t i = 0; i < NBUCKETS; i++)
	{
		Use		   *next;

		for (Use *use = LIST_FIRST(&uses[i]); use != NULL && !is_full(list); use = next)
		{
			const SimpleToken *login = simpletoken_find(v, use->index);

			next = LIST_NEXT(use, link);
			if (login == NULL || login->used_age_ms >= use->age_ms)
			{
				LIST_REMOVE(use, link);
				free(use);
			}
			else if (needs_report(v, login))
				login_uses_add(list, use->index, use->age_ms);
		}
	}
}

/* Is the login on its way to expire, or to give way to newer ones? */
static bool
needs_report(const StoreVersion *v, const SimpleToken *login)
{
	int64_t		fresher = (int64_t) simpletoken_count_newer(v, login);

	return tokenlookup_age_ms(v, login) - login->used_age_ms >= (int64_t) login->ttl_sec * 1000 / REPORTS_PER_TTL ||
		2 * fresher >= guc_token_max_per_user || 2 * fresher >= guc_token_cache_size;
}

/* Goes on where the last turn has stopped. */
static void
list_expired(const StoreVersion *v, Buf *list)
{
	for (int i = 0; i < TURN_LOGINS && !is_full(list); i++)
	{
		const SimpleToken *login = simpletoken_after(v, swept_index);

		swept_index = login == NULL ? 0 : login->index;
		if (login == NULL)
			return;
		if (token_ttl_left_ms(v, login) <= -GRACE_MS)
			login_uses_add(list, login->index, login->used_age_ms);
	}
}

static bool
is_full(const Buf *list)
{
	return list->len >= size_min(TURN_LOGINS * LOGIN_USE_BYTES, (size_t) guc_max_request_bytes / 2);
}

/*
 * Empties the list.  If the log does not take it, a later turn makes it again.
 */
static void
propose(LogOpKind kind, Buf *list)
{
	LogOp		op = {.kind = kind,.login_uses = buf_bytes(list)};

	if (list->len > 0 && auxprocess_propose(&op, on_applied, NULL))
		nproposed++;
	has_more |= is_full(list);
	list->len = 0;
}

static void
on_applied(void *arg, const Completion *done)
{
	nproposed--;
	if (has_more && done->error == ERR_NONE)
		due_ms = 0;
}

static Use *
find_use(uint64_t index)
{
	Use		   *use;

	LIST_FOREACH(use, &uses[index % NBUCKETS], link)
	{
		if (use->index == index)
			break;
	}
	return use;
}
