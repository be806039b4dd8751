/*
 * sessionauth.c
 *    Signs and verifies session authorizations.
 *
 *  mac = HMAC-SHA-256(key, slot | generation | fields of the record | identity)
 *
 * The MAC is truncated to 128 bits (RFC 2104, section 5).  The key is random
 * for each control area, and lies in a page that control_seal() hides.
 */
#include "server.h"

/* system */
#include <pthread.h>
#include <stdatomic.h>
#include <sys/random.h>

/* libraries */
#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>

/* lib and utils */
#include "lib/page.h"
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/sessionauth.h"
#include "authstore/authstore.h"
#include "common/modulewire.h"
#include "state/mvcc/valuecipher.h"

#define KEY_BYTES 32

static_assert(sizeof(SessionAuth) == 9 * 8 + SESSIONAUTH_MAC_BYTES,
			  "the MAC would cover padding");

/* counters that the authenticator writes */
typedef struct Invalidations
{
	_Atomic uint64_t of_all;
	_Atomic uint64_t of_policies;
} Invalidations;

/* set before the first fork, the same in all processes */
static uint8_t *key;
static Invalidations *invalidations;

static void compute_mac(Bytes text, uint8_t mac[SESSIONAUTH_MAC_BYTES]);
static EVP_MAC_CTX *create_context(void);

/* The key has a page of its own, because backends read the counters. */
size_t
sessionauth_shmem_size(const ControlSizes *sizes)
{
	return page_size() + sizeof(*invalidations);
}

/* Uses getrandom(), because backends would inherit the state of OpenSSL. */
void
sessionauth_shmem_init(void *memory, const ControlSizes *sizes)
{
	key = memory;
	invalidations = (Invalidations *) (key + page_size());
	if (getrandom(key, KEY_BYTES, 0) != KEY_BYTES)
		elog_fatal("no random bytes are available for a key: %m");
}

/* Hide the key from a process that reads untrusted input. */
void
sessionauth_seal(int slot)
{
	control_hide(key, KEY_BYTES);
}

/* The counters only grow, so their sum stays the same only if they all do. */
uint64_t
sessionauth_generation(uint64_t reload_generation)
{
	return reload_generation + sessionauth_issuer_generation() +
		   atomic_load(&invalidations->of_policies);
}

/* While this stays the same, the issuers of tokens need not be asked early. */
uint64_t
sessionauth_issuer_generation(void)
{
	return 1 + atomic_load(&invalidations->of_all);
}

/* Only administrators name roles, so the hash need not resist an attacker. */
uint64_t
sessionauth_roles_digest(const StoreVersion *v, const Identity *identity)
{
	Buf names = {0};
	const RoleNameCursor roles =
		held_roles(auth_user(v, identity->user), BYTES_EMPTY, true, &names);
	const uint64_t digest =
		bytes_hash(bytes_make(roles.pos, (size_t) (roles.end - roles.pos)));

	buf_free(&names);
	return (digest + 2 * (uint64_t) v->format) | 1;
}

/* The digest is computed once for each auth revision. */
uint64_t
sessionauth_role_names_digest(const StoreVersion *v)
{
	static _Thread_local uint64_t revision;
	static _Thread_local uint64_t digest;

	if (revision != v->auth_revision)
	{
		revision = v->auth_revision;
		digest = 0;
		COWTREE_FOREACH (item, &v->roles)
			digest = (digest ^ bytes_hash(cowitem_key(item))) *
					 UINT64_C(0x9e3779b97f4a7c15);
	}
	return digest | 1;
}

/* The earlier of the two times that modules set. */
int64_t
sessionauth_deadline_ms(const SessionAuth *auth)
{
	const int64_t recheck_ms =
		auth->recheck_by_ms != 0 ? auth->recheck_by_ms : -1;

	if (auth->grant_ends_s == 0)
		return recheck_ms;
	return clock_earlier(recheck_ms, clock_monotonic_at(auth->grant_ends_s));
}

/* A reload takes effect here at once, even if the authenticator is stalled. */
bool
sessionauth_is_stale(const StoreVersion *v, const Identity *identity,
					 const SessionAuth *auth)
{
	const int64_t deadline_ms = sessionauth_deadline_ms(auth);

	return auth->check_generation !=
			   sessionauth_generation(control_reload_generation()) ||
		   (deadline_ms >= 0 && deadline_ms <= clock_monotonic_ms()) ||
		   (auth->roles_digest != 0 &&
			auth->roles_digest != sessionauth_roles_digest(v, identity)) ||
		   (auth->role_names_digest != 0 &&
			auth->role_names_digest != sessionauth_role_names_digest(v));
}

/* Compute the MAC that the head of this file describes. */
void
sessionauth_sign(int slot, uint64_t generation, const Identity *identity,
				 SessionAuth *auth)
{
	Buf text = {0};

	buf_put_u32(&text, (uint32_t) slot);
	buf_put_u64(&text, generation);
	buf_append(&text, auth, offsetof(SessionAuth, mac));
	identity_encode(identity, &text);
	compute_mac(buf_bytes(&text), auth->mac);
	buf_free(&text);
}

/* Keys that were given out for the old records must open no later value. */
void
sessionauth_invalidate_all(void)
{
	atomic_fetch_add(&invalidations->of_all, 1);
	valuecipher_note_revocation();
}

/* The same, but the answers of issuers remain usable. */
void
sessionauth_invalidate_policies(void)
{
	atomic_fetch_add(&invalidations->of_policies, 1);
	valuecipher_note_revocation();
}

/* The record may be stale, and the connection may be revoked. */
bool
sessionauth_is_authentic(int slot, uint64_t generation,
						 const Identity *identity, const SessionAuth *auth)
{
	return connauth_was_admitted(slot, generation) &&
		   (identity->kind == IDENTITY_NONE ||
			connauth_is_user(slot, generation, identity) ||
			sessionauth_is_signed(slot, generation, identity, auth));
}

/* Every request that a backend makes in the name of a user passes here. */
ErrCode
sessionauth_verify(const StoreVersion *v, int slot, uint64_t generation,
				   const Identity *identity, const SessionAuth *auth)
{
	if (connauth_chain_is_revoked(v, slot, generation))
		return ERR_CONNECTION_WITHDRAWN;
	if (!v->auth_enabled && connauth_needs_auth_enabled(slot))
		return ERR_USER_EMPTY;
	if (!sessionauth_is_authentic(slot, generation, identity, auth))
		return ERR_INTERNAL;
	if (!connauth_is_admitted(slot, generation))
		return ERR_INVALID_AUTH_TOKEN;
	if (identity->kind == IDENTITY_NONE)
		return ERR_NONE;
	/* This user needs a record only to prove that no module adds a policy. */
	if (identity->kind == IDENTITY_CN && identity->policy.len == 0)
	{
		if (!control_hooks_have(MODULE_LIMIT))
			return ERR_NONE;
		if (!sessionauth_is_signed(slot, generation, identity, auth))
			return ERR_SESSIONAUTH_STALE;
	}
	return sessionauth_is_stale(v, identity, auth) ? ERR_SESSIONAUTH_STALE :
													 ERR_NONE;
}

/* Has the authenticator issued this record?  Compares in constant time. */
bool
sessionauth_is_signed(int slot, uint64_t generation, const Identity *identity,
					  const SessionAuth *auth)
{
	SessionAuth expected = *auth;

	sessionauth_sign(slot, generation, identity, &expected);
	return CRYPTO_memcmp(expected.mac, auth->mac, sizeof(auth->mac)) == 0;
}

/*
 * The context is kept, because setting it up costs more than a MAC.  Only the
 * raft worker has a second thread that comes here, and that happens rarely.
 */
static void
compute_mac(Bytes text, uint8_t mac[SESSIONAUTH_MAC_BYTES])
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static EVP_MAC_CTX *context;
	uint8_t full[EVP_MAX_MD_SIZE];
	size_t len;

	pthread_mutex_lock(&lock);
	if (context == NULL)
		context = create_context();
	if (EVP_MAC_init(context, NULL, 0, NULL) != 1 ||
		EVP_MAC_update(context, text.data, text.len) != 1 ||
		EVP_MAC_final(context, full, &len, sizeof(full)) != 1)
		elog_fatal("could not compute an HMAC");
	pthread_mutex_unlock(&lock);
	Assert(len >= SESSIONAUTH_MAC_BYTES);
	memcpy(mac, full, SESSIONAUTH_MAC_BYTES);
}

/* Set up HMAC-SHA-256 with the key.  The postmaster must never call this. */
static EVP_MAC_CTX *
create_context(void)
{
	const OSSL_PARAM params[] = {
		OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST,
										 (char *) "SHA256", 0),
		OSSL_PARAM_construct_end(),
	};
	EVP_MAC *hmac = EVP_MAC_fetch(NULL, "HMAC", NULL);
	EVP_MAC_CTX *context = hmac == NULL ? NULL : EVP_MAC_CTX_new(hmac);

	if (context == NULL || EVP_MAC_init(context, key, KEY_BYTES, params) != 1)
		elog_fatal("HMAC-SHA-256 is not available");
	EVP_MAC_free(hmac);
	return context;
}
