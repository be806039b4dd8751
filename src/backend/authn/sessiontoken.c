/*
 * sessiontoken.c
 *    The credentials that a backend's client has presented, and their state.
 *
 *            check, or found in shared memory
 *  IN_DOUBT ---------------------------------> VALID <--> EXPIRED
 *    |  ^                                        |           |
 *    |  '---- the session authorization is stale-+-----------+
 *    |                                           |           |
 *    '-- refused --> WITHDRAWN <-- token_is_valid() says no -'
 *
 * The state is not stored.  classify() derives it each time, so there is no
 * notification that could be late or lost.
 *
 * A mailbox carries one check at a time, and the other entries wait in a
 * queue.  All requests with one token share its check.
 */
#include "server.h"

/* system */
#include <search.h>

/* libraries */
#include <openssl/crypto.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/hba/hba_check.h"
#include "authn/service.h"
#include "authn/sessiontoken.h"
#include "authn/token_simple.h"
#include "authn/tokenlookup.h"
#include "authstore/tokenvalid.h"
#include "common/modulewire.h"
#include "storage/ipc/procstat_credential.h"
#include "storage/ipc/wakeup.h"

/* for entries without references; about 2000 simple tokens */
#define CACHE_MAX_BYTES (1024 * 1024)
/* pause after a check that gave no result */
#define RETRY_MS 500
/* an entry in doubt is withdrawn if its checks give no result for so long */
#define GIVE_UP_MS 10000
/* timers that are closer together share one pass over the entries */
#define SWEEP_MS 50

typedef TAILQ_HEAD(TokenList, TokenEntry) TokenList;

/* The checks that use one mailbox, which carries one at a time. */
typedef struct CheckQueue
{
	MailboxChannel channel;

	/* These lists take turns.  They hold no references. */
	TokenList urgent; /* a request waits for the check */
	TokenList background;
	bool was_urgent;

	/* A module has deferred these.  They return to their lists at resume_ms. */
	TokenList deferred;
	int64_t resume_ms;

	/* the check that is with the authenticator */
	struct TokenEntry *running; /* a reference; NULL: there is none */
	bool may_lag;
	bool has_use;
	bool is_repeated; /* an authenticator has died with it */
} CheckQueue;

typedef struct TokenEntry
{
	/* the key of the index; a comparison of texts would reveal their bytes */
	uint8_t digest[TOKEN_HASH_BYTES];
	bool has_token; /* false: the user of the connection */

	SessionToken token;
	uint8_t *identity_text; /* token.identity borrows from it */
	int procstat_handle;	/* shows the identity in the console; or -1 */
	uint32_t nrefs;
	size_t bytes;				  /* for CACHE_MAX_BYTES */
	TAILQ_ENTRY(TokenEntry) link; /* in in_use or in cached */
	bool is_indexed;			  /* new requests find it */
	bool had_user;	 /* the user of the connection was stored and enabled */
	bool is_refused; /* by a check; this is final */

	CheckQueue *queue; /* of its check; NULL: none is queued or running */
	bool is_urgent;
	bool is_deferred;
	bool is_periodic; /* only the timer has sent it to the issuer */
	TAILQ_ENTRY(TokenEntry) check_link;
	bool is_changed; /* it is in changed, which holds a reference */
	TAILQ_ENTRY(TokenEntry) changed_link;

	/* for the next check */
	bool may_lag;
	bool has_use;

	/* CLOCK_MONOTONIC */
	int64_t used_ms;
	int64_t deferred_ms;   /* its current check was first deferred; 0: never */
	int64_t accepted_ms;   /* by the last successful check */
	int64_t idle_until_ms; /* a simple token expires then, unless it is used */
	int64_t report_ms;	   /* its first use after this time is reported */
	int64_t recheck_ms;	   /* of the next check by the timer; -1: none */
	int64_t failing_ms;	   /* checks give no result since; 0: they do */

	size_t len;
	uint8_t text[];
} TokenEntry;

static void *by_digest;	   /* a tree of tsearch() */
static TokenEntry *latest; /* of the last lookup; NULL: it has left the index */

/* the most recently used first */
static TokenList in_use = TAILQ_HEAD_INITIALIZER(in_use);
static TokenList cached = TAILQ_HEAD_INITIALIZER(cached);
static size_t cached_bytes;

static TokenList changed = TAILQ_HEAD_INITIALIZER(changed);
static int64_t sweep_ms = -1;

/* A slow issuer of tokens must not delay the checks that do not need it. */
static CheckQueue server_checks = {
	.channel = MAILBOX_TOKENS,
	.urgent = TAILQ_HEAD_INITIALIZER(server_checks.urgent),
	.background = TAILQ_HEAD_INITIALIZER(server_checks.background),
};
static CheckQueue issuer_checks = {
	.channel = MAILBOX_ISSUER_TOKENS,
	.urgent = TAILQ_HEAD_INITIALIZER(issuer_checks.urgent),
	.background = TAILQ_HEAD_INITIALIZER(issuer_checks.background),
	.deferred = TAILQ_HEAD_INITIALIZER(issuer_checks.deferred),
};

static TokenEntry *entry_of(const SessionToken *token);
static CredentialState classify(const TokenEntry *entry, const StoreVersion *v);
static bool is_withdrawn(const TokenEntry *entry, const StoreVersion *v);
static bool is_enabled_user(const StoreVersion *v, Bytes name);
static bool needs_record(const TokenEntry *entry);
static int64_t expiry_ms(const TokenEntry *entry, const StoreVersion *v);
static TokenEntry *find(const Credentials *credentials);
static TokenEntry *create(const Credentials *credentials);
static void look_up_shared(TokenEntry *entry, const StoreVersion *v);
static void accept_reply(TokenEntry *entry, const AuthReply *reply);
static void unindex(TokenEntry *entry);
static void evict(TokenEntry *entry);
static int compare_entries(const void *a, const void *b);
static void note_changed(TokenEntry *entry);
static void queue_check(TokenEntry *entry, CheckQueue *queue);
static void queue_recheck(TokenEntry *entry);
static void resolve_doubt(TokenEntry *entry);
static void make_urgent(TokenEntry *entry);
static TokenList *waiting_list(const TokenEntry *entry);
static bool defer_check(TokenEntry *entry);
static int64_t resume_time_ms(void);
static void resume_checks(void);
static void start_next_check(CheckQueue *queue);
static void send_check(CheckQueue *queue);
static void take_reply(CheckQueue *queue);
static void note_result(TokenEntry *entry, const AuthReply *reply);
static void add_successor(TokenEntry *entry, const AuthReply *reply);
static void note_no_result(TokenEntry *entry);
static void sweep(TokenList *list);
static bool is_unused(const TokenEntry *entry, int64_t now_ms);
static void set_timer(const TokenEntry *entry);

/*
 * A withdrawn credential gets a new entry, because it may yield another
 * identity now, as a module's token does after its user was created again.
 */
SessionToken *
sessiontoken_acquire(const Credentials *credentials)
{
	const StoreVersion *v = store_pin();
	TokenEntry *entry = find(credentials);

	if (entry != NULL && is_withdrawn(entry, v))
	{
		if (entry->nrefs == 0)
			evict(entry);
		else
			unindex(entry);
		entry = NULL;
	}
	if (entry != NULL)
		(void) sessiontoken_retain(&entry->token);
	else
	{
		entry = create(credentials);
		look_up_shared(entry, v);
	}
	entry->had_user =
		!entry->has_token && is_enabled_user(v, credentials->common_name);
	store_unpin();
	entry->used_ms = clock_coarse_ms();
	TAILQ_REMOVE(&in_use, entry, link);
	TAILQ_INSERT_HEAD(&in_use, entry, link);
	latest = entry;
	return &entry->token;
}

/* This creates no entry, and gives the authenticator no work. */
Bytes
sessiontoken_peek_user(const Credentials *credentials)
{
	static char name[SLOT_USER_BYTES];
	const TokenEntry *entry;
	AuthReply found;

	if (!credentials->has_token)
		return credentials->common_name;
	if (credentials->token.len == 0 ||
		credentials->token.len > SESSIONTOKEN_MAX_BYTES)
		return BYTES_EMPTY;
	entry = find(credentials);
	if (entry != NULL && entry->token.identity.kind != IDENTITY_NONE)
		return entry->token.identity.user;
	name[0] = '\0';
	if (tokenlookup_find(store_pin(), credentials->token, NULL, &found) &&
		found.error == ERR_NONE)
		control_copy_user(name, found.identity.user);
	store_unpin();
	return bytes_from_cstr(name);
}

/* The first reference takes the entry out of the cache. */
SessionToken *
sessiontoken_retain(SessionToken *token)
{
	TokenEntry *entry = entry_of(token);

	if (entry != NULL && entry->nrefs++ == 0)
	{
		TAILQ_REMOVE(&cached, entry, link);
		cached_bytes -= entry->bytes;
		TAILQ_INSERT_HEAD(&in_use, entry, link);
	}
	return token;
}

/*
 * Only accepted credentials are cached, so unauthenticated clients cannot fill
 * the cache.
 */
void
sessiontoken_release(SessionToken *token)
{
	TokenEntry *entry = entry_of(token);

	Assert(entry == NULL || entry->nrefs > 0);
	if (entry == NULL || --entry->nrefs > 0)
		return;
	Assert(LIST_EMPTY(&token->requests));
	TAILQ_REMOVE(&in_use, entry, link);
	TAILQ_INSERT_HEAD(&cached, entry, link);
	cached_bytes += entry->bytes;
	if (!entry->is_indexed || token->identity.kind == IDENTITY_NONE)
		evict(entry);
	while (cached_bytes > CACHE_MAX_BYTES)
		evict(TAILQ_LAST(&cached, TokenList));
}

/* Classify the entry, and set in motion what its state calls for. */
CredentialState
sessiontoken_state(SessionToken *token)
{
	TokenEntry *entry = entry_of(token);
	const CredentialState state = classify(entry, store_pin());

	store_unpin();
	if (state == CREDENTIAL_WITHDRAWN)
		note_changed(entry);
	else if (state == CREDENTIAL_IN_DOUBT && entry->failing_ms == 0 &&
			 token->identity.kind != IDENTITY_NONE)
		resolve_doubt(entry);
	return state;
}

/* A token from shared memory is valid before it has a session authorization. */
bool
sessiontoken_can_act(SessionToken *token)
{
	const CredentialState state = sessiontoken_state(token);

	if ((state == CREDENTIAL_VALID || state == CREDENTIAL_EXPIRED) &&
		(token->is_signed || !needs_record(entry_of(token))))
		return true;
	make_urgent(entry_of(token));
	return false;
}

/* Uses are reported in the background, and at most once a second. */
void
sessiontoken_note_use(SessionToken *token)
{
	TokenEntry *entry = entry_of(token);

	if (token->identity.login_index == 0 ||
		clock_coarse_ms() < entry->report_ms)
		return;
	entry->has_use = true;
	queue_check(entry, &server_checks);
}

/* One request that has passed its read barrier is enough for all others. */
void
sessiontoken_check(SessionToken *token, bool may_lag)
{
	TokenEntry *entry = entry_of(token);

	entry->may_lag &= may_lag;
	entry->has_use = true;
	queue_check(entry, &server_checks);
	make_urgent(entry);
}

/* Is a check of this entry queued or running? */
bool
sessiontoken_is_checking(const SessionToken *token)
{
	return entry_of(token)->queue != NULL;
}

/* Results for other entries are noted too, but no request is continued here. */
bool
sessiontoken_await_check(SessionToken *token, int64_t until_ms)
{
	TokenEntry *entry = entry_of(token);
	int64_t wake_ms;

	Assert(entry->nrefs > 0);
	queue_check(entry, &server_checks);
	make_urgent(entry);
	if (waiting_list(entry) != NULL)
	{
		TAILQ_REMOVE(waiting_list(entry), entry, check_link);
		TAILQ_INSERT_HEAD(waiting_list(entry), entry, check_link);
	}
	do
	{
		take_reply(&server_checks);
		take_reply(&issuer_checks);
		resume_checks();
		wake_ms = clock_earlier(until_ms, resume_time_ms());
	} while (entry->queue != NULL &&
			 (wakeup_await(wake_ms) || wake_ms < until_ms));
	return entry->queue == NULL && token->error == ERR_NONE;
}

/* For the console, whose connection runs one statement at a time. */
bool
sessiontoken_confirm(SessionToken *token)
{
	CredentialState state = sessiontoken_state(token);
	const int64_t until_ms = clock_coarse_ms() + guc_request_timeout_ms();

	while (state == CREDENTIAL_IN_DOUBT &&
		   sessiontoken_await_check(token, until_ms))
		state = sessiontoken_state(token);
	return state == CREDENTIAL_VALID || state == CREDENTIAL_EXPIRED;
}

/* Walk the list in_use. */
SessionToken *
sessiontoken_next_in_use(const SessionToken *token)
{
	TokenEntry *next = token == NULL ? TAILQ_FIRST(&in_use) :
									   TAILQ_NEXT(entry_of(token), link);

	return next == NULL ? NULL : &next->token;
}

/* The sweep finds withdrawals that concern streams with nothing to send. */
void
sessiontoken_work(void)
{
	static uint64_t seen_generation;
	static uint64_t seen_stamp;
	uint64_t generation;
	uint64_t stamp;

	take_reply(&server_checks);
	take_reply(&issuer_checks);
	resume_checks();
	if (sweep_ms >= 0 && clock_coarse_ms() >= sweep_ms)
	{
		sweep_ms = -1;
		sweep(&cached);
		seen_generation = 0;
	}
	if (TAILQ_EMPTY(&in_use))
		return;
	generation = sessionauth_generation(control_reload_generation());
	stamp = store_auth_stamp(store_pin());
	store_unpin();
	if (generation != seen_generation || stamp != seen_stamp)
		sweep(&in_use);
	seen_generation = generation;
	seen_stamp = stamp;
}

/* Changed entries must not wait for the next event. */
int64_t
sessiontoken_next_work_ms(void)
{
	return TAILQ_EMPTY(&changed) ? clock_earlier(sweep_ms, resume_time_ms()) :
								   0;
}

/* The caller takes over the reference of the list. */
SessionToken *
sessiontoken_next_changed(CredentialState *state)
{
	TokenEntry *entry = TAILQ_FIRST(&changed);

	if (entry == NULL)
		return NULL;
	/* first, or a withdrawn entry would be put on the list again */
	*state = sessiontoken_state(&entry->token);
	TAILQ_REMOVE(&changed, entry, changed_link);
	entry->is_changed = false;
	return &entry->token;
}

/* Only these checks report uses.  None is queued unless one is running. */
bool
sessiontoken_has_checks(void)
{
	return server_checks.running != NULL;
}

/* ---- the state ---- */

/* The whole entry of a SessionToken, which may be NULL. */
static TokenEntry *
entry_of(const SessionToken *token)
{
	return token == NULL ?
			   NULL :
			   (TokenEntry *) container_of(token, TokenEntry, token);
}

/*
 * The one function that tells the states of a credential apart.  While
 * authentication is not enforced, a change of users interrupts nobody.
 */
static CredentialState
classify(const TokenEntry *entry, const StoreVersion *v)
{
	const SessionToken *token = &entry->token;
	int64_t expires_ms;

	if (entry->is_refused || (v->auth_enabled && is_withdrawn(entry, v)))
		return CREDENTIAL_WITHDRAWN;
	if (token->identity.kind == IDENTITY_NONE ||
		(needs_record(entry) &&
		 sessionauth_is_stale(v, &token->identity, &token->auth)))
		return CREDENTIAL_IN_DOUBT;
	expires_ms = expiry_ms(entry, v);
	if (expires_ms < 0 || expires_ms > clock_monotonic_ms())
		return CREDENTIAL_VALID;
	/* The authenticator decides, because it knows of uses elsewhere. */
	return guc_token_expiry_ends_streams ? CREDENTIAL_IN_DOUBT :
										   CREDENTIAL_EXPIRED;
}

/*
 * Has the replicated state withdrawn the credential?  After DROP USER or
 * NOLOGIN a certificate still yields a name, as in etcd, but that is another
 * identity, which authorize() refuses.  A revoked certificate ends the whole
 * connection.
 */
static bool
is_withdrawn(const TokenEntry *entry, const StoreVersion *v)
{
	const Identity *identity = &entry->token.identity;

	if (identity->kind == IDENTITY_CN)
		return entry->had_user && !is_enabled_user(v, identity->user);
	return identity->kind != IDENTITY_NONE &&
		   !token_is_valid(v, identity, NULL);
}

/* Is a user of this name stored, and allowed to log in? */
static bool
is_enabled_user(const StoreVersion *v, Bytes name)
{
	const UserEntry *user = auth_user(v, name);

	return user != NULL && !user->attrs.no_login;
}

/* Does sessionauth_verify() demand a session authorization for this entry? */
static bool
needs_record(const TokenEntry *entry)
{
	return entry->has_token || entry->token.identity.policy.len > 0 ||
		   control_hooks_have(MODULE_LIMIT);
}

/* When a token of the server expires, as far as is known here; -1: never. */
static int64_t
expiry_ms(const TokenEntry *entry, const StoreVersion *v)
{
	const SessionToken *token = &entry->token;

	if (token->auth.jwt_key_id != 0)
		return clock_monotonic_at(token->auth.jwt_expires_s);
	if (token->identity.login_index == 0)
		return -1;
	return simpletoken_find(v, token->identity.login_index) != NULL ?
			   entry->idle_until_ms :
			   0;
}

/* ---- the table ---- */

/* Find an entry.  Most connections have one credential, and need no digest. */
static TokenEntry *
find(const Credentials *credentials)
{
	const Bytes text = credentials_text(credentials);
	TokenEntry wanted;
	TokenEntry *const *found;

	if (latest != NULL && latest->has_token == credentials->has_token &&
		latest->len == text.len &&
		CRYPTO_memcmp(latest->text, text.data, text.len) == 0)
		return latest;
	wanted.has_token = credentials->has_token;
	token_digest(text, wanted.digest);
	found = tfind(&wanted, &by_digest, compare_entries);
	return found == NULL ? NULL : *found;
}

/* Add an entry with one reference and no identity. */
static TokenEntry *
create(const Credentials *credentials)
{
	const Bytes text = credentials_text(credentials);
	TokenEntry *entry = xmalloc(sizeof(*entry) + text.len);

	Assert(text.len > 0 && text.len <= SESSIONTOKEN_MAX_BYTES);
	*entry = (TokenEntry) {
		.has_token = credentials->has_token,
		.procstat_handle = -1,
		.nrefs = 1,
		.bytes = sizeof(*entry) + text.len,
		.is_indexed = true,
		.may_lag = credentials->has_token,
		.recheck_ms = -1,
		.len = text.len,
	};
	memcpy(entry->text, text.data, text.len);
	token_digest(text, entry->digest);
	if (tsearch(entry, &by_digest, compare_entries) == NULL)
		elog_fatal_errno(ENOMEM, "out of memory");
	TAILQ_INSERT_HEAD(&in_use, entry, link);
	return entry;
}

/*
 * Give a new entry its identity without the authenticator, if possible.  This
 * only ever accepts.  The session authorization follows in the background.
 */
static void
look_up_shared(TokenEntry *entry, const StoreVersion *v)
{
	const Bytes text = bytes_make(entry->text, entry->len);
	const uint64_t generation =
		sessionauth_generation(control_reload_generation());
	AuthReply found;
	HbaOrigin origin;

	if (!needs_record(entry))
	{
		found = (AuthReply) {.identity = connauth_own_identity()};
		if (bytes_equal(found.identity.user, text))
			accept_reply(entry, &found);
		return;
	}
	/* The audit names only users whom the authenticator has accepted. */
	if (!entry->has_token || control_hooks_have(MODULE_LIMIT) ||
		control_hooks_have(MODULE_AUDIT) || !hba_is_up_to_date())
		return;
	origin = connauth_origin(control_own_slot());
	if (!tokenlookup_find(v, text, NULL, &found) || found.error != ERR_NONE ||
		!hba_permits_token(v, &origin, &found.identity))
		return;
	found.auth.check_generation = generation;
	if (hba_uses_roles())
		found.auth.roles_digest = sessionauth_roles_digest(v, &found.identity);
	accept_reply(entry, &found);
	counter_add(COUNTER_TOKEN_CACHE_HITS, 1);
	sessiontoken_check(&entry->token, false);
}

/* Keep the identity, if it is the first, and the times of a positive result. */
static void
accept_reply(TokenEntry *entry, const AuthReply *reply)
{
	const int64_t now_ms = clock_monotonic_ms();
	SessionToken *token = &entry->token;

	Assert(entry->nrefs > 0 && reply->identity.kind != IDENTITY_NONE);
	if (token->identity.kind == IDENTITY_NONE)
	{
		Buf encoded = {0};
		Bytes text;

		identity_encode(&reply->identity, &encoded);
		text = buf_bytes(&encoded);
		if (!identity_decode(&text, &token->identity))
			elog_fatal("an identity has changed in memory");
		entry->identity_text = encoded.data;
		entry->procstat_handle = procstat_credential_add(&token->identity);
		entry->bytes +=
			encoded.cap + token->sources.cap + token->attribution.cap;
	}
	/* a renewal without the issuer postpones nothing */
	if (reply->auth.recheck_by_ms == 0)
		entry->recheck_ms = -1;
	else if (reply->auth.recheck_by_ms != token->auth.recheck_by_ms)
		entry->recheck_ms =
			clock_earlier(entry->recheck_ms > now_ms ? entry->recheck_ms : -1,
						  now_ms + (reply->auth.recheck_by_ms - now_ms) /
									   SESSIONAUTH_RECHECK_INTERVALS);
	token->auth = reply->auth;
	entry->may_lag = false;
	entry->failing_ms = 0;
	entry->accepted_ms = now_ms;
	entry->idle_until_ms = now_ms + reply->idle_ms;
}

/* Hide the entry from new requests. */
static void
unindex(TokenEntry *entry)
{
	if (entry->is_indexed)
		(void) tdelete(entry, &by_digest, compare_entries);
	entry->is_indexed = false;
	if (latest == entry)
		latest = NULL;
}

/* Free an entry of the cache. */
static void
evict(TokenEntry *entry)
{
	Assert(entry->nrefs == 0 && !entry->is_changed);
	unindex(entry);
	TAILQ_REMOVE(&cached, entry, link);
	cached_bytes -= entry->bytes;
	if (entry->queue != NULL)
		TAILQ_REMOVE(waiting_list(entry), entry, check_link);
	procstat_credential_remove(entry->procstat_handle);
	secret_wipe(entry->text, entry->len);
	buf_free(&entry->token.sources);
	buf_free(&entry->token.attribution);
	free(entry->identity_text);
	sessiontoken_release(entry->token.successor);
	free(entry);
}

/* The order of the index.  A token never matches a user's name. */
static int
compare_entries(const void *a, const void *b)
{
	const TokenEntry *left = a;
	const TokenEntry *right = b;

	if (left->has_token != right->has_token)
		return left->has_token - right->has_token;
	return memcmp(left->digest, right->digest, sizeof(left->digest));
}

/* Have sessiontoken_next_changed() return the entry. */
static void
note_changed(TokenEntry *entry)
{
	if (entry->is_changed)
		return;
	(void) sessiontoken_retain(&entry->token);
	entry->is_changed = true;
	TAILQ_INSERT_TAIL(&changed, entry, changed_link);
}

/* ---- checks by the authenticator ---- */

/* Have the entry checked, unless that is under way or would change nothing. */
static void
queue_check(TokenEntry *entry, CheckQueue *queue)
{
	if (entry->queue != NULL || entry->is_refused)
		return;
	entry->queue = queue;
	entry->is_periodic = entry->is_deferred = false;
	entry->deferred_ms = 0;
	TAILQ_INSERT_TAIL(waiting_list(entry), entry, check_link);
	start_next_check(queue);
}

/* Start the check by the timer.  A doubt may be resolved without the issuer. */
static void
queue_recheck(TokenEntry *entry)
{
	if (entry->token.auth.issuer_generation == 0 || entry->failing_ms != 0)
		queue_check(entry, &server_checks);
	else if (entry->queue == NULL)
	{
		queue_check(entry, &issuer_checks);
		entry->is_periodic = true;
	}
}

/* Check an entry that is in doubt, without waiting for its periodic check. */
static void
resolve_doubt(TokenEntry *entry)
{
	if (entry->is_periodic && waiting_list(entry) != NULL)
	{
		TAILQ_REMOVE(waiting_list(entry), entry, check_link);
		entry->queue = NULL;
	}
	queue_check(entry, &server_checks);
}

/* A request waits for the entry's check, if there is one. */
static void
make_urgent(TokenEntry *entry)
{
	if (!entry->is_urgent && !entry->is_deferred && waiting_list(entry) != NULL)
	{
		TAILQ_REMOVE(&entry->queue->background, entry, check_link);
		TAILQ_INSERT_TAIL(&entry->queue->urgent, entry, check_link);
	}
	entry->is_urgent = entry->queue != NULL;
}

/* The list in which the entry waits for its check to start, or NULL. */
static TokenList *
waiting_list(const TokenEntry *entry)
{
	if (entry->queue == NULL || entry == entry->queue->running)
		return NULL;
	if (entry->is_deferred)
		return &entry->queue->deferred;
	return entry->is_urgent ? &entry->queue->urgent : &entry->queue->background;
}

/*
 * Repeat the entry's check after a pause, which leaves the mailbox to the other
 * tokens of a shared connection.  Returns false after module_timeout.
 */
static bool
defer_check(TokenEntry *entry)
{
	const int64_t now_ms = clock_monotonic_ms();

	Assert(entry->queue == NULL);
	if (entry->deferred_ms == 0)
		entry->deferred_ms = now_ms;
	if (now_ms - entry->deferred_ms >= guc_module_timeout)
		return false;
	if (TAILQ_EMPTY(&issuer_checks.deferred))
		issuer_checks.resume_ms = now_ms + MODULE_DEFER_MS;
	entry->queue = &issuer_checks;
	entry->is_deferred = true;
	TAILQ_INSERT_TAIL(waiting_list(entry), entry, check_link);
	return true;
}

/* When the deferred checks continue; -1: there are none. */
static int64_t
resume_time_ms(void)
{
	return TAILQ_EMPTY(&issuer_checks.deferred) ? -1 : issuer_checks.resume_ms;
}

/* Queue the deferred checks again if their pause is over. */
static void
resume_checks(void)
{
	TokenEntry *entry;

	while ((entry = TAILQ_FIRST(&issuer_checks.deferred)) != NULL &&
		   clock_monotonic_ms() >= issuer_checks.resume_ms)
	{
		TAILQ_REMOVE(waiting_list(entry), entry, check_link);
		entry->is_deferred = false;
		TAILQ_INSERT_TAIL(waiting_list(entry), entry, check_link);
		start_next_check(&issuer_checks);
	}
}

/* If the mailbox is free, send the next check of the queue. */
static void
start_next_check(CheckQueue *queue)
{
	TokenEntry *entry = TAILQ_FIRST(&queue->urgent);

	if (entry == NULL ||
		(queue->was_urgent && !TAILQ_EMPTY(&queue->background)))
		entry = TAILQ_FIRST(&queue->background);
	if (queue->running != NULL || entry == NULL)
		return;
	TAILQ_REMOVE(waiting_list(entry), entry, check_link);
	(void) sessiontoken_retain(&entry->token);
	queue->running = entry;
	queue->was_urgent = entry->is_urgent;
	queue->is_repeated = false;
	send_check(queue);
}

/*
 * Send the running check.  The old session authorization goes along, because a
 * token that has expired proves nothing any more.
 */
static void
send_check(CheckQueue *queue)
{
	const TokenEntry *entry = queue->running;
	Buf text = {0};

	queue->may_lag = entry->may_lag;
	queue->has_use = entry->has_use;
	service_encode(
		&(ServiceRequest) {
			.kind = queue == &issuer_checks ? SERVICE_ISSUER_TOKEN :
					!entry->has_token		? SERVICE_CONNECTION_USER :
					entry->may_lag			? SERVICE_TOKEN_IF_KNOWN :
											  SERVICE_TOKEN,
			.identity = entry->token.identity,
			.auth = entry->token.auth,
			.check = {bytes_make(entry->text, entry->len), entry->has_use},
		},
		&text);
	mailbox_send(queue->channel, buf_bytes(&text));
	secret_wipe(text.data, text.len);
	buf_free(&text);
}

/*
 * Finish the running check if its reply has come.  If the authenticator has
 * died, its successor is asked, but only once: the token may be the cause.
 */
static void
take_reply(CheckQueue *queue)
{
	TokenEntry *entry = queue->running;
	MailboxState state;
	AuthReply reply;
	Bytes text;

	if (entry == NULL ||
		(state = mailbox_poll(queue->channel, &text)) == MAILBOX_WAITING)
		return;
	if (state == MAILBOX_LOST || !authmsg_decode_reply(text, &reply))
		reply = (AuthReply) {.error = ERR_NOT_CHECKED};
	/* A request that has joined meanwhile may ask for more than was sent. */
	if ((state == MAILBOX_LOST && !queue->is_repeated) ||
		(reply.error != ERR_NONE && queue->may_lag != entry->may_lag) ||
		(reply.error == ERR_NONE && queue->has_use != entry->has_use &&
		 reply.identity.login_index != 0))
	{
		queue->is_repeated |= state == MAILBOX_LOST;
		send_check(queue);
		return;
	}
	queue->running = NULL;
	entry->queue = NULL;
	if (reply.error == ERR_ISSUER_NEEDED && queue == &issuer_checks &&
		!defer_check(entry))
		reply.error = ERR_NOT_CHECKED;
	/* this does nothing for a deferred check */
	if (reply.error == ERR_ISSUER_NEEDED)
		queue_check(entry, &issuer_checks);
	/* a request that waits meanwhile may not need the issuer that has failed */
	else if (reply.error == ERR_NOT_CHECKED && entry->is_periodic &&
			 entry->is_urgent)
		queue_check(entry, &server_checks);
	else
	{
		entry->is_urgent = false;
		note_result(entry, &reply);
		set_timer(entry);
		note_changed(entry);
	}
	mailbox_wipe(queue->channel);
	sessiontoken_release(&entry->token);
	start_next_check(queue);
}

/* Apply the authenticator's reply to the entry. */
static void
note_result(TokenEntry *entry, const AuthReply *reply)
{
	SessionToken *token = &entry->token;

	token->error = reply->error;
	if (reply->error == ERR_NONE && token->identity.kind != IDENTITY_NONE &&
		!identity_equal(&token->identity, &reply->identity))
		token->error = ERR_TOKEN_REVOKED;
	if (reply->error != ERR_NOT_CHECKED || !token->is_signed)
	{
		token->sources.len = 0;
		buf_append(&token->sources, reply->text.data, reply->text.len);
	}
	if (entry->has_use)
		entry->report_ms =
			clock_coarse_ms() + token_renewal_ms(reply->idle_ms > 0 ?
													 reply->idle_ms :
													 guc_auth_token_ttl * 1000);
	entry->has_use = false;
	if (token->error == ERR_NONE)
	{
		if (token->attribution.len == 0)
			buf_append(&token->attribution, reply->attribution.data,
					   reply->attribution.len);
		accept_reply(entry, reply);
		token->is_signed = true;
	}
	else if (token->error == ERR_NOT_CHECKED)
		note_no_result(entry);
	else
		entry->is_refused = true;
	if (token->error == ERR_TOKEN_REVOKED)
		add_successor(entry, reply);
	if (entry->is_refused)
		unindex(entry);
}

/* Make an entry for the reply, if it changes only what modules permit. */
static void
add_successor(TokenEntry *entry, const AuthReply *reply)
{
	const Bytes text = bytes_make(entry->text, entry->len);
	Identity updated = entry->token.identity;
	TokenEntry *successor;

	Assert(entry->is_refused && entry->token.successor == NULL);
	updated.roles = reply->identity.roles;
	updated.is_qualified = reply->identity.is_qualified;
	updated.policy = reply->identity.policy;
	if (!entry->is_indexed || !identity_equal(&updated, &reply->identity))
		return;
	unindex(entry);
	successor = create(&(Credentials) {
		.has_token = entry->has_token, .token = text, .common_name = text});
	successor->had_user = entry->had_user;
	successor->used_ms = entry->used_ms;
	successor->recheck_ms = entry->recheck_ms;
	successor->token.auth = entry->token.auth;
	/* other roles get a new login event */
	if (bytes_equal(updated.roles, entry->token.identity.roles))
	{
		successor->token.is_audited = entry->token.is_audited;
		buf_append(&successor->token.attribution, entry->token.attribution.data,
				   entry->token.attribution.len);
	}
	note_result(successor, reply);
	set_timer(successor);
	entry->token.successor = &successor->token;
	if (latest == NULL)
		latest = successor;
}

/*
 * A module is unavailable.  A short failure of an identity service must not cut
 * off its clients, so the old session authorization serves until it is stale.
 */
static void
note_no_result(TokenEntry *entry)
{
	const int64_t now_ms = clock_monotonic_ms();
	const int64_t deadline_ms = sessionauth_deadline_ms(&entry->token.auth);
	const bool is_usable =
		classify(entry, store_pin()) != CREDENTIAL_IN_DOUBT &&
		entry->token.is_signed;

	store_unpin();
	entry->recheck_ms = now_ms + RETRY_MS;
	if (is_usable && deadline_ms > now_ms)
		entry->recheck_ms += (deadline_ms - now_ms) / 2;
	if (is_usable)
		return;
	if (entry->failing_ms == 0)
		entry->failing_ms = now_ms;
	entry->is_refused = entry->token.identity.kind == IDENTITY_NONE ||
						(deadline_ms >= 0 && deadline_ms <= now_ms) ||
						now_ms - entry->failing_ms >= GIVE_UP_MS;
}

/* ---- timers ---- */

/*
 * Start the checks that are due in one list, and drop cached entries that have
 * long been unused.  The latest stays, so that an idle session is still listed
 * with its credential.
 */
static void
sweep(TokenList *list)
{
	const int64_t now_ms = clock_monotonic_ms();
	TokenEntry *next;

	for (TokenEntry *entry = TAILQ_FIRST(list); entry != NULL; entry = next)
	{
		next = TAILQ_NEXT(entry, link);
		if (entry->nrefs > 0)
			(void) sessiontoken_state(&entry->token);
		else if (entry != latest && is_unused(entry, now_ms))
		{
			evict(entry);
			continue;
		}
		if (entry->recheck_ms >= 0 && entry->recheck_ms <= now_ms)
			queue_recheck(entry);
		set_timer(entry);
	}
}

/* Has a cached entry been idle for long, or since its issuer was last asked? */
static bool
is_unused(const TokenEntry *entry, int64_t now_ms)
{
	return now_ms - entry->used_ms >= guc_auth_token_ttl * 1000 ||
		   (entry->token.auth.issuer_generation != 0 &&
			entry->recheck_ms <= now_ms &&
			entry->used_ms <= entry->accepted_ms);
}

/* Schedule a sweep for the next time at which the entry needs attention. */
static void
set_timer(const TokenEntry *entry)
{
	const int64_t now_ms = clock_monotonic_ms();
	const int64_t times_ms[] = {
		sessionauth_deadline_ms(&entry->token.auth),
		expiry_ms(entry, store_pin()),
	};
	int64_t at_ms = now_ms + guc_auth_token_ttl * 1000;

	store_unpin();
	/* The end of a check sets the timer again. */
	if (entry->queue != NULL || entry->is_refused)
		return;
	at_ms = clock_earlier(at_ms, entry->recheck_ms);
	/* A time that has only just passed may have been missed by the caller. */
	for (size_t i = 0; i < lengthof(times_ms); i++)
	{
		if (times_ms[i] > now_ms - SWEEP_MS)
			at_ms = clock_earlier(at_ms, times_ms[i]);
	}
	sweep_ms = clock_earlier(sweep_ms, at_ms + SWEEP_MS);
}
