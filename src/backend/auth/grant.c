/*
 * grant.c
 *	  The valid tokens that clients have sent on this connection, with their users.
 *
 * Most connections use one token, those of proxies a few.  When the table is
 * full, the least recently used token is removed.  If it comes again, the
 * authenticator checks it again.
 */
#include "server.h"

/* libraries */
#include <openssl/crypto.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "auth/grant.h"
#include "auth/proof.h"
#include "auth/token.h"

typedef struct KnownToken
{
	char	   *token;			/* on the heap */
	size_t		token_len;		/* 0: the place is free */
	MemContext *mcx;			/* has the texts of identity */
	Identity	identity;
	uint64_t	login_index;
	bool		is_revocable;

	/* CLOCK_MONOTONIC */
	int64_t		good_until_ms;	/* 0: the authenticator has not answered */
	int64_t		due_ms;			/* when Grant.is_due is set next */
	int64_t		used_ms;
} KnownToken;

static KnownToken known[PROOF_TOKENS];

static KnownToken *find(Bytes token);
static KnownToken *free_place(Buf *lost);
static void forget(KnownToken *entry);

/* Find a token that is still good, and note that it was used now. */
bool
grant_find(Bytes token, Grant *grant)
{
	KnownToken *entry = find(token);
	int64_t		now = clock_coarse_ms();

	if (entry == NULL)
		return false;
	if (entry->good_until_ms <= now)
		return false;
	entry->used_ms = now;
	*grant = (Grant) {
		.identity = entry->identity,
		.login_index = entry->login_index,
		.is_due = entry->due_ms <= now,
	};
	if (grant->is_due)
		entry->due_ms = INT64_MAX;
	return true;
}

/*
 * Return the place of a token.  A new token may push out the least recently
 * used one.
 */
uint32_t
grant_place(Bytes token, Buf *lost)
{
	KnownToken *entry = find(token);

	if (entry == NULL && token.len > 0)
	{
		entry = free_place(lost);
		entry->token = xmalloc(token.len);
		entry->token_len = token.len;
		memcpy(entry->token, token.data, token.len);
	}
	if (entry == NULL)
		return 0;
	entry->used_ms = clock_coarse_ms();
	return (uint32_t) (entry - known);
}

/* Store a verdict with its token, and set the time of the next check. */
bool
grant_keep(Bytes token, const Verdict *verdict)
{
	KnownToken *entry = find(token);
	int64_t		now = clock_coarse_ms();
	bool		has_other_rights;

	/* others have taken its place meanwhile: it will be checked again */
	if (entry == NULL)
		return false;
	if (verdict->error != ERR_NONE)
	{
		bool		was_revocable = entry->is_revocable;

		/* a watch may go on with a token of the server; grant_revoke() ends it */
		entry->good_until_ms = 0;
		if (was_revocable || entry->mcx == NULL)
			forget(entry);
		return was_revocable;
	}
	has_other_rights = entry->mcx != NULL &&
		(!bytes_equal(entry->identity.user, verdict->identity.user) ||
		 !bytes_equal(entry->identity.roles, verdict->identity.roles) ||
		 !bytes_equal(entry->identity.limits, verdict->identity.limits));
	mcx_destroy(entry->mcx);
	entry->mcx = mcx_create(NULL, "grant");
	entry->identity = identity_copy(entry->mcx, &verdict->identity);
	entry->login_index = verdict->login_index;
	entry->is_revocable = verdict->is_revocable;
	entry->good_until_ms = now + verdict->good_ms;
	entry->due_ms = now + (verdict->login_index == 0 ? verdict->good_ms / 2 :
						   token_renewal_ms(verdict->good_ms));
	return has_other_rights;
}

void
grant_revoke(uint32_t place, Buf *token)
{
	KnownToken *entry = &known[place];

	if (entry->token_len == 0)
		return;
	buf_append(token, entry->token, entry->token_len);
	forget(entry);
}

/* The entry of a token, or NULL.  Compares the bytes in constant time. */
static KnownToken *
find(Bytes token)
{
	for (int i = 0; i < PROOF_TOKENS && token.len > 0; i++)
	{
		if (known[i].token_len == token.len &&
			CRYPTO_memcmp(known[i].token, token.data, token.len) == 0)
			return &known[i];
	}
	return NULL;
}

/*
 * Return an empty place; if there is none, forget the least recently used
 * token.  If that token was revocable, it is appended to *lost.
 */
static KnownToken *
free_place(Buf *lost)
{
	KnownToken *oldest = &known[0];

	for (int i = 0; i < PROOF_TOKENS; i++)
	{
		if (known[i].token_len == 0)
			return &known[i];
		if (known[i].used_ms < oldest->used_ms)
			oldest = &known[i];
	}
	if (oldest->is_revocable)
		buf_append(lost, oldest->token, oldest->token_len);
	forget(oldest);
	return oldest;
}

static void
forget(KnownToken *entry)
{
	secret_wipe(entry->token, entry->token_len);
	free(entry->token);
	mcx_destroy(entry->mcx);
	*entry = (KnownToken) {0};
}
