/*
 * token_ttl.c
 *    The authenticator measures for how long simple tokens have not been used.
 *
 *  use at this member --> list of uses --LOGOP_LOGINS_USED--> all members
 *  the leader finds idle tokens --LOGOP_LOGINS_EXPIRED--> all members
 *
 * A member reports a use as the age that the token had then.  Each member
 * measures ages with its own monotonic clock, so the clocks need not agree, and
 * a report that arrives late prolongs nothing.  Only for tokens that were
 * issued while this process was not running does the age come from the time of
 * day.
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
#include "storage/ipc/raftstatus.h"

#define NBUCKETS 1024
#define REPORTS_PER_TTL 4
/*
 * the most tokens that the leader looks at in one iteration, and the most in
 * one log entry
 */
#define ITERATION_TOKENS 2048
/* the leader waits so long for the report of a use at the last moment */
#define GRACE_MS 2000

#define DEFAULT_MAX_TOKENS 65536
#define DEFAULT_MAX_USER_TOKENS 10000
/* a token's places in the trees, and its owner's */
#define TOKEN_INDEX_BYTES 256

/* a use that the store does not have yet; on the heap */
typedef struct Use
{
	LIST_ENTRY(Use) link;
	uint64_t index;
	int64_t age_ms;
} Use;

static LIST_HEAD(, Use) uses[NBUCKETS];

static int64_t due_ms;
static uint32_t nproposed;
static bool has_more; /* a list of the last iteration was full */
static uint64_t swept_index;

static void list_uses(const StoreVersion *v, Buf *list);
static bool needs_report(const StoreVersion *v, const SimpleToken *token);
static void list_expired(const StoreVersion *v, Buf *list);
static bool is_full(const Buf *list);
static void propose(LogOpKind kind, Buf *list);
static void on_applied(void *arg, const Completion *done);
static Use *find_use(uint64_t index);

/*
 * By default, as many tokens as fit into their share.  Names and the roles from
 * modules vary in length, so the mean size of the present tokens counts.
 */
uint32_t
token_ttl_max_tokens(const StoreVersion *v)
{
	const size_t share =
		size_max(raftstatus_capacity_bytes() / CAPACITY_TOKENS_PART,
				 CAPACITY_LEAST_SHARE_BYTES);
	const size_t each =
		TOKEN_INDEX_BYTES +
		v->logins.bytes / size_max(v->logins.by_index.nitems, 1);

	if (guc_token_cache_size > 0)
		return (uint32_t) guc_token_cache_size;
	return (uint32_t) size_max(size_min(share / each, DEFAULT_MAX_TOKENS), 1);
}

/* By default, one user cannot take so many tokens that others lose theirs. */
uint32_t
token_ttl_max_per_user(const StoreVersion *v)
{
	const size_t share = token_ttl_max_tokens(v) / CAPACITY_USER_PART;

	if (guc_token_max_per_user > 0)
		return (uint32_t) guc_token_max_per_user;
	return (uint32_t) size_max(size_min(share, DEFAULT_MAX_USER_TOKENS), 1);
}

int64_t
token_ttl_unreported_use_ms(const SimpleToken *token)
{
	const Use *use = find_use(token->index);

	return use != NULL ? use->age_ms : 0;
}

int64_t
token_ttl_left_ms(const StoreVersion *v, const SimpleToken *token)
{
	return tokenlookup_left_ms(v, token, token_ttl_unreported_use_ms(token));
}

void
token_ttl_note_use(const StoreVersion *v, const SimpleToken *token)
{
	Use *use = find_use(token->index);

	if (use == NULL)
	{
		use = xcalloc(1, sizeof(*use));
		use->index = token->index;
		LIST_INSERT_HEAD(&uses[use->index % NBUCKETS], use, link);
	}
	use->age_ms = tokenlookup_age_ms(v, token);
}

int64_t
token_ttl_work(void)
{
	int64_t now_ms = clock_monotonic_ms();

	if (nproposed == 0 && now_ms >= due_ms)
	{
		const StoreVersion *v = store_pin();
		Buf list;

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
		Use *next;

		for (Use *use = LIST_FIRST(&uses[i]); use != NULL && !is_full(list);
			 use = next)
		{
			const SimpleToken *token = simpletoken_find(v, use->index);

			next = LIST_NEXT(use, link);
			if (token == NULL || token->used_age_ms >= use->age_ms)
			{
				LIST_REMOVE(use, link);
				free(use);
			}
			else if (needs_report(v, token))
				login_uses_add(list, use->index, use->age_ms);
		}
	}
}

/* Is the token on its way to expiring, or to being evicted by newer ones? */
static bool
needs_report(const StoreVersion *v, const SimpleToken *token)
{
	int64_t nnewer = (int64_t) simpletoken_count_newer(v, token);

	return tokenlookup_age_ms(v, token) - token->used_age_ms >=
			   (int64_t) token->ttl_sec * 1000 / REPORTS_PER_TTL ||
		   2 * nnewer >= token_ttl_max_per_user(v) ||
		   2 * nnewer >= token_ttl_max_tokens(v);
}

/* Continues where the last iteration has stopped. */
static void
list_expired(const StoreVersion *v, Buf *list)
{
	for (int i = 0; i < ITERATION_TOKENS && !is_full(list); i++)
	{
		const SimpleToken *token = simpletoken_after(v, swept_index);

		swept_index = token == NULL ? 0 : token->index;
		if (token == NULL)
			return;
		if (token_ttl_left_ms(v, token) <= -GRACE_MS)
			login_uses_add(list, token->index, token->used_age_ms);
	}
}

static bool
is_full(const Buf *list)
{
	return list->len >= size_min(ITERATION_TOKENS * LOGIN_USE_BYTES,
								 (size_t) guc_max_request_bytes / 2);
}

/*
 * Empties the list.  If the log does not accept the entry, a later iteration
 * builds the list again.
 */
static void
propose(LogOpKind kind, Buf *list)
{
	LogOp op = {.kind = kind, .login_uses = buf_bytes(list)};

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
	Use *use;

	LIST_FOREACH (use, &uses[index % NBUCKETS], link)
	{
		if (use->index == index)
			break;
	}
	return use;
}
