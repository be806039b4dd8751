/*
 * tokenlookup.c
 *    Finds the user of one of the server's own tokens in shared memory.
 *
 *  simple token --> its row in the store, idle time --.
 *                                                     +--> token_is_valid()
 *  JWT --> token cache, or verification --> claims ---'
 *
 * All processes of a member must give a simple token the same age.  So the
 * authenticator publishes the clock offset that the age depends on.
 */
#include "server.h"

/* system */
#include <stdatomic.h>

/* libraries */
#include <openssl/crypto.h>

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "authn/fingerprint.h"
#include "authn/token_simple.h"
#include "authn/tokencache.h"
#include "authn/tokenlookup.h"
#include "authstore/tokenvalid.h"
#include "storage/ipc/raftstatus.h"

/* tokenlookup_left_ms() of a token that has ended, however it is used */
#define ENDED_MS INT64_MIN

/* atomic: written by the authenticator */
typedef struct TokenClock
{
	_Atomic bool has_provider;
	/*
	 * time of day minus monotonic time at its start; later jumps do not count
	 */
	_Atomic int64_t offset_ms;
} TokenClock;

/* set before the first fork, the same in all processes */
static TokenClock *shared;

static void look_up_simple(const StoreVersion *v, const SimpleToken *token,
						   const TokenLookupOps *ops, AuthReply *reply);
static bool look_up_jwt(const StoreVersion *v, Bytes token,
						const TokenLookupOps *ops, AuthReply *reply);
static CredentialInfo describe_jwt(Bytes token, const JwtClaims *claims);
static bool is_for_this_cluster(const StoreVersion *v, const JwtClaims *claims);

size_t
tokenlookup_shmem_size(const ControlSizes *sizes)
{
	return sizeof(*shared);
}

void
tokenlookup_shmem_init(void *memory, const ControlSizes *sizes)
{
	shared = memory;
	token_prepare_digest();
}

bool
tokenlookup_find(const StoreVersion *v, Bytes token, const TokenLookupOps *ops,
				 AuthReply *reply)
{
	const AuthReply refusal = {.error = ERR_INVALID_AUTH_TOKEN};
	uint8_t hash[TOKEN_HASH_BYTES];
	uint64_t index;
	bool is_up_to_date;

	*reply = refusal;
	/* even where the provider is jwt, the users of modules get simple tokens */
	if (token_parse(token, hash, &index))
	{
		const SimpleToken *row = simpletoken_find(v, index);

		/* a member without a provider accepts no tokens of other members */
		if (row != NULL && atomic_load(&shared->has_provider) &&
			CRYPTO_memcmp(row->hash, hash, sizeof(hash)) == 0)
			look_up_simple(v, row, ops, reply);
		is_up_to_date = index <= v->applied_index;
	}
	else
		is_up_to_date = look_up_jwt(v, token, ops, reply);
	if (reply->error == ERR_NONE && !token_is_valid(v, &reply->identity, NULL))
		*reply = refusal;
	return is_up_to_date;
}

/*
 * A token that this member has loaded, or applied while it caught up after its
 * start, may be much older than it looks.
 */
int64_t
tokenlookup_age_ms(const StoreVersion *v, const SimpleToken *token)
{
	const uint64_t ready_index = atomic_load(&raftstatus_get()->ready_index);
	int64_t born_ms = token->born_ms;
	int64_t issued_ms = token->issued_ms - atomic_load(&shared->offset_ms);

	if (v->members.nitems > 1 && issued_ms < born_ms &&
		(ready_index == 0 || token->index <= ready_index))
		born_ms = issued_ms;
	return clock_monotonic_ms() - born_ms;
}

int64_t
tokenlookup_left_ms(const StoreVersion *v, const SimpleToken *token,
					int64_t unreported_use_ms)
{
	int64_t ttl_ms = (int64_t) token->ttl_sec * 1000;
	int64_t used_ms = unreported_use_ms > token->used_age_ms ?
						  unreported_use_ms :
						  token->used_age_ms;

	/* as in etcd, the tokens of a single member end with its restart */
	if (token->is_inherited && v->members.nitems <= 1)
		return ENDED_MS;
	if (token->expires_s != 0 && token->expires_s <= clock_realtime_ms() / 1000)
		return ENDED_MS;
	return used_ms + ttl_ms + token_renewal_ms(ttl_ms) -
		   tokenlookup_age_ms(v, token);
}

void
tokenlookup_begin(bool has_provider)
{
	atomic_store(&shared->offset_ms,
				 clock_realtime_ms() - clock_monotonic_ms());
	atomic_store(&shared->has_provider, has_provider);
}

/* Leaves the reply as it is if the token has expired. */
static void
look_up_simple(const StoreVersion *v, const SimpleToken *token,
			   const TokenLookupOps *ops, AuthReply *reply)
{
	int64_t use_ms = ops != NULL ? ops->unreported_use_ms(token) : 0;
	int64_t left_ms = tokenlookup_left_ms(v, token, use_ms);

	if (left_ms <= 0)
		return;
	*reply = (AuthReply) {
		.identity = token->owner,
		.idle_ms = left_ms,
		.auth.grant_ends_s = token->expires_s,
	};
	reply->identity.login_index = token->index;
	reply->identity.credential.is_known = true;
	reply->identity.credential.order = TOKEN_BY_REVISION;
	memcpy(reply->identity.credential.fingerprint, token->hash,
		   TOKEN_HASH_BYTES);
}

/* Leaves the reply as it is unless the signature is known to be right. */
static bool
look_up_jwt(const StoreVersion *v, Bytes token, const TokenLookupOps *ops,
			AuthReply *reply)
{
	static JwtClaims claims; /* the reply borrows from it */
	int64_t now_s = clock_realtime_ms() / 1000;
	const UserEntry *user;
	bool is_up_to_date;

	if (!tokencache_find(token, now_s, &claims) &&
		(ops == NULL || !ops->verify_jwt(token, now_s, &claims)))
		return true;
	is_up_to_date = claims.revision <= v->auth_revision &&
					(claims.cluster == 0 || v->issuer.id != 0);
	if (!is_for_this_cluster(v, &claims))
		return is_up_to_date;
	*reply = (AuthReply) {
		.identity.kind = IDENTITY_TOKEN,
		.identity.credential = describe_jwt(token, &claims),
		.identity.user = bytes_make(claims.user, claims.user_len),
		.identity.cred_rev = claims.revision,
		.auth.jwt_key_id = claims.key_id,
		.auth.jwt_expires_s = claims.expires_s,
	};

	/*
	 * The token is for the credentials that its user had at its auth revision.
	 * If the user's credentials are newer, token_is_valid() finds the mismatch.
	 */
	user = auth_user(v, reply->identity.user);
	if (user != NULL && user->cred_rev <= claims.revision)
		reply->identity.cred_rev = user->cred_rev;
	else if (user != NULL && user->attrs.old_cred_rev != 0 &&
			 user->attrs.old_cred_rev <= claims.revision)
		reply->identity.cred_rev = user->attrs.old_cred_rev;
	return is_up_to_date;
}

/* Describe a verified JWT.  Only our own revisions are known to increase. */
static CredentialInfo
describe_jwt(Bytes token, const JwtClaims *claims)
{
	CredentialInfo credential = fingerprint_jwt(token);

	credential.method = claims->method;
	if (claims->cluster != 0)
	{
		credential.order = TOKEN_BY_REVISION;
		credential.position = claims->position;
	}
	else if (claims->expires_s != INT64_MAX)
	{
		credential.order = TOKEN_BY_EXPIRY;
		credential.position = (uint64_t) claims->expires_s;
	}
	return credential;
}

/*
 * Does a correctly signed JWT belong to the history of this cluster?  The key
 * alone does not prove that, because it outlives a restore.
 */
static bool
is_for_this_cluster(const StoreVersion *v, const JwtClaims *claims)
{
	/* a new password would not invalidate such a token */
	const bool is_from_future = claims->revision > v->auth_revision;

	if (claims->cluster != 0)
		return claims->cluster == v->issuer.id && !is_from_future;
	/* another issuer may be ahead until LOGOP_ISSUER has raised our revision */
	return claims->is_verify_only &&
		   (!is_from_future || v->issuer.min_revision == 0);
}
