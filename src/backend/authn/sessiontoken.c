/*
 * sessiontoken.c
 *    The credentials of this connection that the authenticator has accepted.
 *
 * Most connections use one token, those of proxies a few.  When the table is
 * full, the least recently used token is evicted.  If that token comes again,
 * the authenticator checks it again.
 *
 * A read that was served on a hit may start a watch.  Each way out of the
 * provisional state either gives the token a session authorization, or ends
 * that watch.
 */
#include "server.h"

/* libraries */
#include <openssl/crypto.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/sessionauth.h"
#include "authn/sessiontoken.h"
#include "authn/token_simple.h"
#include "storage/ipc/procstat_credential.h"

/* these entries are not evicted, and each has a request in the mailbox queue */
#define MAX_HITS (SESSIONAUTH_TOKENS / 4)
/* nor are so many of sessiontoken_spare_users() */
#define MAX_SPARED (SESSIONAUTH_TOKENS / 2)

typedef struct SessionToken
{
	Credentials credentials; /* its text is `text` */
	Buf text;				 /* on the heap; empty: the slot is free */
	uint64_t incarnation;	 /* 0: the slot is free */
	MemContext *mcx;		 /* has the texts of identity; NULL: none yet */
	Identity identity;
	int procstat_handle; /* of identity, unless mcx is NULL */
	Bytes sources;		 /* of its policy; in mcx */
	bool is_revocable;	 /* see AuthReply */
	bool is_hit;		 /* the check of a hit is under way */
	bool is_provisional; /* that is its first check */

	/* CLOCK_MONOTONIC */
	int64_t good_until_ms; /* 0: the authenticator has not accepted it */
	int64_t due_ms;		   /* of the next check in the background */
	int64_t used_ms;
} SessionToken;

static SessionToken table[SESSIONAUTH_TOKENS];
static uint32_t nhits; /* entries with is_hit */
static uint64_t last_incarnation;
static bool (*is_user_spared)(Bytes user);

static SessionToken *find(const Credentials *credentials);
static SessionToken *find_checked(const TokenCheck *check);
static SessionToken *find_or_add(const Credentials *credentials,
								 SessionToken *evicted);
static void finish_eviction(SessionToken *evicted, SessionTokenEndFn end);
static SessionToken *choose_victim(void);
static bool is_spared(const SessionToken *entry);
static void set_identity(SessionToken *entry, const Identity *identity);
static void discard(SessionToken *entry, SessionTokenEndFn end);
static SessionToken take_out(SessionToken *entry);
static void destroy(SessionToken *removed);

void
sessiontoken_spare_users(bool (*is_spared_fn)(Bytes user))
{
	is_user_spared = is_spared_fn;
}

bool
sessiontoken_same_credentials(const Credentials *a, const Credentials *b)
{
	Bytes a_text = credentials_text(a);
	Bytes b_text = credentials_text(b);

	return a->has_token == b->has_token && a_text.len == b_text.len &&
		   CRYPTO_memcmp(a_text.data, b_text.data, a_text.len) == 0;
}

const Identity *
sessiontoken_find(const Credentials *credentials, bool *is_due)
{
	SessionToken *entry = find(credentials);
	int64_t now = clock_coarse_ms();

	if (entry == NULL || entry->good_until_ms <= now)
		return NULL;
	entry->used_ms = now;
	*is_due = entry->due_ms <= now;
	if (*is_due)
		entry->due_ms = INT64_MAX;
	return &entry->identity;
}

Bytes
sessiontoken_policy_sources(const Credentials *credentials)
{
	const SessionToken *entry = find(credentials);

	return entry == NULL ? BYTES_EMPTY : entry->sources;
}

void
sessiontoken_assign(const Credentials *credentials, TokenCheck *check,
					SessionTokenEndFn end)
{
	SessionToken evicted;
	SessionToken *entry = find_or_add(credentials, &evicted);

	check->token_slot = (uint32_t) (entry - table);
	check->incarnation = entry->incarnation;
	finish_eviction(&evicted, end);
}

bool
sessiontoken_keep(const TokenCheck *check, const AuthReply *reply)
{
	SessionToken *entry = find_checked(check);
	int64_t now = clock_coarse_ms();
	bool must_end;

	/*
	 * XXX The entry was evicted meanwhile, so a request that waits for this
	 * reply is refused.  That hurts if more than SESSIONAUTH_TOKENS new tokens
	 * arrive on one connection at the same moment.
	 */
	if (entry == NULL)
		return false;
	if (reply->error != ERR_NONE)
	{
		/* watches outlive a token of the server, unless it is revoked */
		must_end = entry->is_revocable || entry->is_provisional;
		entry->good_until_ms = 0;
		if (must_end || entry->mcx == NULL)
			discard(entry, NULL);
		return must_end;
	}
	must_end = entry->mcx != NULL &&
			   (!bytes_equal(entry->identity.user, reply->identity.user) ||
				!bytes_equal(entry->identity.roles, reply->identity.roles) ||
				!bytes_equal(entry->identity.policy, reply->identity.policy));
	set_identity(entry, &reply->identity);
	entry->sources = mcx_bytes_dup(entry->mcx, reply->text);
	entry->is_revocable = reply->is_revocable;
	entry->good_until_ms = now + reply->good_ms;
	entry->due_ms = now + (reply->identity.login_index == 0 ?
							   reply->good_ms / 2 :
							   token_renewal_ms(reply->good_ms));
	return must_end;
}

void
sessiontoken_revoke(uint32_t slot, SessionTokenEndFn end)
{
	Assert(slot < SESSIONAUTH_TOKENS);
	if (table[slot].text.len > 0)
		discard(&table[slot], end);
}

bool
sessiontoken_may_hit(const Credentials *credentials)
{
	const SessionToken *entry = find(credentials);

	return nhits < MAX_HITS || (entry != NULL && entry->is_hit);
}

bool
sessiontoken_begin_hit(const Credentials *credentials, const Identity *identity,
					   SessionTokenEndFn end)
{
	SessionToken evicted;
	SessionToken *entry = find_or_add(credentials, &evicted);
	bool is_first = !entry->is_hit;

	if (is_first)
	{
		Assert(nhits < MAX_HITS);
		nhits++;
		entry->is_hit = true;
		entry->is_provisional = entry->mcx == NULL;
		if (entry->is_provisional)
			set_identity(entry, identity);
	}
	finish_eviction(&evicted, end);
	return is_first;
}

void
sessiontoken_end_hit(const TokenCheck *check, bool is_accepted,
					 SessionTokenEndFn end)
{
	SessionToken *entry = find_checked(check);

	if (entry == NULL || !entry->is_hit)
		return;
	if (entry->is_provisional && !is_accepted)
	{
		discard(entry, end);
		return;
	}
	entry->is_hit = entry->is_provisional = false;
	nhits--;
}

bool
sessiontoken_is_provisional(const Credentials *credentials)
{
	const SessionToken *entry = nhits > 0 ? find(credentials) : NULL;

	return entry != NULL && entry->is_provisional;
}

static SessionToken *
find(const Credentials *credentials)
{
	for (int i = 0; i < SESSIONAUTH_TOKENS; i++)
	{
		if (table[i].text.len > 0 &&
			sessiontoken_same_credentials(&table[i].credentials, credentials))
			return &table[i];
	}
	return NULL;
}

/* The entry that the check was begun for; NULL: it was evicted or revoked. */
static SessionToken *
find_checked(const TokenCheck *check)
{
	SessionToken *entry = &table[check->token_slot];

	Assert(check->token_slot < SESSIONAUTH_TOKENS && check->incarnation != 0);
	return entry->incarnation == check->incarnation ? entry : NULL;
}

/*
 * The caller passes *evicted to finish_eviction() when the table is in order.
 */
static SessionToken *
find_or_add(const Credentials *credentials, SessionToken *evicted)
{
	SessionToken *entry = find(credentials);

	*evicted = (SessionToken) {.mcx = NULL};
	if (entry == NULL)
	{
		Bytes text = credentials_text(credentials);

		Assert(text.len > 0);
		entry = choose_victim();
		*evicted = take_out(entry);
		entry->incarnation = ++last_incarnation;
		buf_append(&entry->text, text.data, text.len);
		entry->credentials =
			credentials_make(credentials->has_token, buf_bytes(&entry->text));
	}
	entry->used_ms = clock_coarse_ms();
	return entry;
}

static void
finish_eviction(SessionToken *evicted, SessionTokenEndFn end)
{
	if (evicted->is_revocable)
		end(&evicted->credentials);
	destroy(evicted);
}

/* A free entry, or else the least recently used one. */
static SessionToken *
choose_victim(void)
{
	SessionToken *oldest = NULL;
	int nspared = 0;

	for (int i = 0; i < SESSIONAUTH_TOKENS; i++)
	{
		if (table[i].text.len == 0)
			return &table[i];
	}
	for (int i = 0; i < SESSIONAUTH_TOKENS; i++)
	{
		if (table[i].is_hit ||
			(oldest != NULL && table[i].used_ms >= oldest->used_ms))
			continue;
		if (nspared < MAX_SPARED && is_spared(&table[i]))
			nspared++;
		else
			oldest = &table[i];
	}
	Assert(oldest != NULL);
	return oldest;
}

/* Is this the only accepted token of a user who is to keep one? */
static bool
is_spared(const SessionToken *entry)
{
	if (is_user_spared == NULL || entry->mcx == NULL)
		return false;
	for (const SessionToken *other = table; other < table + SESSIONAUTH_TOKENS;
		 other++)
	{
		if (other != entry && other->mcx != NULL &&
			bytes_equal(other->identity.user, entry->identity.user))
			return false;
	}
	return is_user_spared(entry->identity.user);
}

static void
set_identity(SessionToken *entry, const Identity *identity)
{
	if (entry->mcx != NULL)
		procstat_credential_remove(entry->procstat_handle);
	entry->procstat_handle = procstat_credential_add(identity);
	mcx_destroy(entry->mcx);
	entry->mcx = mcx_create(NULL, "session token");
	entry->identity = identity_copy(entry->mcx, identity);
}

/* Free the slot, and then end the running requests, unless end is NULL. */
static void
discard(SessionToken *entry, SessionTokenEndFn end)
{
	SessionToken removed = take_out(entry);

	if (end != NULL)
		end(&removed.credentials);
	destroy(&removed);
}

/* Free the slot.  The caller destroys the result. */
static SessionToken
take_out(SessionToken *entry)
{
	SessionToken removed = *entry;

	nhits -= entry->is_hit;
	*entry = (SessionToken) {.mcx = NULL};
	return removed;
}

static void
destroy(SessionToken *removed)
{
	secret_wipe(removed->text.data, removed->text.len);
	buf_free(&removed->text);
	if (removed->mcx != NULL)
		procstat_credential_remove(removed->procstat_handle);
	mcx_destroy(removed->mcx);
}
