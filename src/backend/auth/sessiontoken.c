/*
 * sessiontoken.c
 *	  The credentials of this connection that the authenticator has accepted.
 *
 * Most connections use one token, those of proxies a few.  When the table is
 * full, the least recently used token is evicted.  If that token comes again,
 * the authenticator checks it again.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "auth/proof.h"
#include "auth/sessiontoken.h"
#include "auth/token.h"

typedef struct SessionToken
{
	Credentials credentials;	/* its text is `text` */
	Buf			text;			/* on the heap; empty: the slot is free */
	MemContext *mcx;			/* has the texts of identity; NULL: none yet */
	Identity	identity;
	bool		is_revocable;	/* see Verdict */

	/* CLOCK_MONOTONIC */
	int64_t		good_until_ms;	/* 0: the authenticator has not accepted it */
	int64_t		due_ms;			/* of the next check in the background */
	int64_t		used_ms;
} SessionToken;

static SessionToken table[PROOF_TOKENS];

static SessionToken *find(const Credentials *credentials);
static SessionToken *choose_victim(void);
static void set_identity(SessionToken *entry, const Identity *identity);
static void discard(SessionToken *entry, SessionTokenEndFn end);
static void destroy(SessionToken *entry);

const Identity *
sessiontoken_find(const Credentials *credentials, bool *is_due)
{
	SessionToken *entry = find(credentials);
	int64_t		now = clock_coarse_ms();

	if (entry == NULL || entry->good_until_ms <= now)
		return NULL;
	entry->used_ms = now;
	*is_due = entry->due_ms <= now;
	if (*is_due)
		entry->due_ms = INT64_MAX;
	return &entry->identity;
}

uint32_t
sessiontoken_assign(const Credentials *credentials, SessionTokenEndFn end)
{
	SessionToken *entry = find(credentials);
	SessionToken evicted = {.mcx = NULL};

	if (entry == NULL)
	{
		Bytes		text = credentials_text(credentials);

		Assert(text.len > 0);
		entry = choose_victim();
		evicted = *entry;
		*entry = (SessionToken) {.mcx = NULL};
		buf_append(&entry->text, text.data, text.len);
		entry->credentials = credentials_make(credentials->has_token,
											  buf_bytes(&entry->text));
	}
	entry->used_ms = clock_coarse_ms();
	/* last, because end() may use the table */
	if (evicted.is_revocable)
		end(&evicted.credentials);
	destroy(&evicted);
	return (uint32_t) (entry - table);
}

bool
sessiontoken_keep(const Credentials *credentials, const Verdict *reply)
{
	SessionToken *entry = find(credentials);
	int64_t		now = clock_coarse_ms();
	bool		must_end;

	/* the entry was evicted meanwhile, so the token will be checked again */
	if (entry == NULL)
		return false;
	if (reply->error != ERR_NONE)
	{
		/* watches outlive a token of the server, unless it is revoked */
		must_end = entry->is_revocable;
		entry->good_until_ms = 0;
		if (must_end || entry->mcx == NULL)
			destroy(entry);
		return must_end;
	}
	must_end = entry->mcx != NULL &&
		(!bytes_equal(entry->identity.user, reply->identity.user) ||
		 !bytes_equal(entry->identity.roles, reply->identity.roles) ||
		 !bytes_equal(entry->identity.limits, reply->identity.limits));
	set_identity(entry, &reply->identity);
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
	Assert(slot < PROOF_TOKENS);
	if (table[slot].text.len > 0)
		discard(&table[slot], end);
}

static SessionToken *
find(const Credentials *credentials)
{
	for (int i = 0; i < PROOF_TOKENS; i++)
	{
		if (table[i].text.len > 0 &&
			credentials_equal(&table[i].credentials, credentials))
			return &table[i];
	}
	return NULL;
}

/* A free entry, or else the least recently used one. */
static SessionToken *
choose_victim(void)
{
	SessionToken *oldest = NULL;

	for (int i = 0; i < PROOF_TOKENS; i++)
	{
		if (table[i].text.len == 0)
			return &table[i];
		if (oldest == NULL || table[i].used_ms < oldest->used_ms)
			oldest = &table[i];
	}
	return oldest;
}

static void
set_identity(SessionToken *entry, const Identity *identity)
{
	mcx_destroy(entry->mcx);
	entry->mcx = mcx_create(NULL, "session token");
	entry->identity = identity_copy(entry->mcx, identity);
}

/* Free the slot, and then end the running requests with its credentials. */
static void
discard(SessionToken *entry, SessionTokenEndFn end)
{
	SessionToken removed = *entry;

	*entry = (SessionToken) {.mcx = NULL};
	end(&removed.credentials);
	destroy(&removed);
}

static void
destroy(SessionToken *entry)
{
	secret_wipe(entry->text.data, entry->text.len);
	buf_free(&entry->text);
	mcx_destroy(entry->mcx);
	*entry = (SessionToken) {.mcx = NULL};
}
