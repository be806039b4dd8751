/*
 * sessionauth.c
 *    Session authorizations: the identities as which the client of each process
 *    slot is authenticated.
 *
 *  for each slot:  a Connection, on pages of its own
 *  then for each slot:  tokens[SESSIONAUTH_TOKENS]
 *  then for each slot:  SlotNote
 *  then once:  the last reload that the authenticator has applied
 *
 * Each entry names the generation of the slot that it is for, which is written
 * last and cleared first.  So a reader that finds its generation before and
 * after the comparison has compared a whole entry, and nothing passes to the
 * next owner.
 *
 * After control_seal() a backend can only read these records.
 */
#include "server.h"

/* system */
#include <stdalign.h>
#include <stdatomic.h>

/* lib and utils */
#include "lib/page.h"
#include "utils/clock.h"

/* this layer and below */
#include "authn/sessionauth.h"
#include "authstore/authstore.h"
#include "authstore/revokedcert.h"
#include "common/modulewire.h"
#include "state/mvcc/valuecipher.h"

typedef struct SessionAuth
{
	_Atomic uint64_t generation; /* 0: empty */
	_Atomic uint32_t is_revoked;
	_Atomic uint32_t revocation; /* number of the last one in this token slot,
									counted for each process slot; 0: none */
	uint32_t kind;				 /* IdentityKind */
	uint32_t user_len;
	uint32_t roles_len;
	uint32_t policy_len;
	uint64_t cred_rev;
	CredentialInfo credential;
	_Atomic uint64_t login_index; /* of a simple token; else 0 */
	char user[AUTH_MAX_NAME_BYTES];
	/* roles, then policy */
	uint8_t privileges[SESSIONAUTH_MAX_PRIVILEGE_BYTES];
} SessionAuth;

/* A ConnectionAuth.  It is written once for each generation. */
typedef struct ConnectionRecord
{
	_Atomic uint64_t generation;
	bool is_admitted;
	bool is_tls;
	bool needs_auth_enabled;
	bool has_chain; /* Connection.chain belongs to this record */
	HbaCertificate certificate;
	SessionAuth user; /* empty if the connection has none */
} ConnectionRecord;

/* Usually only its first page is touched. */
typedef struct Connection
{
	/* written by the backend before it is sealed, in this order */
	_Atomic uint64_t newest_generation; /* that has had a record */
	ConnectionRecord unverified;

	/* written by the verifier */
	_Atomic uint64_t revoked_generation;
	ConnectionRecord verified;
	CertChain chain;
} Connection;

typedef struct SlotAuths
{
	SessionAuth tokens[SESSIONAUTH_TOKENS];
} SlotAuths;

typedef struct SlotNote
{
	/* written by the postmaster while no process has the slot */
	HbaOrigin origin;
	_Atomic uint32_t revocations; /* by the authenticator */
	/* as SessionAuth.revocation; by the authenticator */
	_Atomic uint32_t group_revocations[TOKEN_GROUPS];
	_Atomic uint32_t ntoken_slots; /* that the owner has used, from 0 on; by the
									  authenticator */
	_Atomic uint64_t accepted_generation; /* by the authenticator */
	_Atomic uint64_t accepted_key; /* of its user; by the authenticator */
} SlotNote;

/* set before the first fork, the same in all processes */
static uint8_t *connections;
static SlotAuths *records;
static SlotNote *notes;
static _Atomic uint64_t *applied_reload; /* written by the authenticator */

/* see sessionauth_note_hit(); 0: none */
static uint64_t hit_key;

static Connection *connection_of(int slot);
static const ConnectionRecord *find_record(int slot, uint64_t generation);
static const SessionAuth *connection_user(int slot, uint64_t generation);
static bool has_connection_credential(int slot, uint64_t generation,
									  const Identity *identity);
static bool is_admitted(int slot, uint64_t generation, bool revoked_counts);
static void put_record(ConnectionRecord *record, uint64_t generation,
					   const ConnectionAuth *auth);
static void announce_revocation(int slot, _Atomic uint32_t *revocation);
static uint64_t key_of(Bytes user);
static void put(SessionAuth *auth, uint64_t generation,
				const Identity *identity);
static bool is_authenticated_as(int slot, uint64_t generation,
								const Identity *identity, bool revoked_counts);
static bool matches(const SessionAuth *auth, uint64_t generation,
					const Identity *identity);

size_t
sessionauth_shmem_size(const ControlSizes *sizes)
{
	return sizes->nslots * (page_align(sizeof(Connection)) + sizeof(SlotAuths) +
							sizeof(SlotNote)) +
		   sizeof(*applied_reload);
}

void
sessionauth_shmem_init(void *memory, const ControlSizes *sizes)
{
	connections = memory;
	records = (SlotAuths *) (connections +
							 sizes->nslots * page_align(sizeof(Connection)));
	notes = (SlotNote *) (records + sizes->nslots);
	applied_reload = (_Atomic uint64_t *) (notes + sizes->nslots);
}

uint64_t
sessionauth_applied_reload(void)
{
	return atomic_load(applied_reload);
}

void
sessionauth_note_reload(uint64_t reload_generation)
{
	atomic_store(applied_reload, reload_generation);
}

/*
 * Postmaster.  A generation of 0 invalidates an entry.  The Connection stays,
 * for the operations that the dead backend has submitted.
 */
void
sessionauth_reap(int slot)
{
	SlotAuths *record = &records[slot];

	for (TokenGroup group = 0; group < TOKEN_GROUPS; group++)
		atomic_store(&notes[slot].group_revocations[group], 0);
	/* the rest was never touched */
	for (uint32_t i = atomic_exchange(&notes[slot].ntoken_slots, 0); i > 0; i--)
	{
		atomic_store(&record->tokens[i - 1].generation, 0);
		atomic_store(&record->tokens[i - 1].revocation, 0);
	}
}

void
sessionauth_set_origin(int slot, const HbaOrigin *origin)
{
	notes[slot].origin = *origin;
}

HbaOrigin
sessionauth_origin(int slot)
{
	HbaOrigin origin = notes[slot].origin;
	uint64_t generation = control_generation(slot);
	ConnectionAuth auth;

	if (!sessionauth_get_connection(slot, generation, &auth))
		return origin;
	/* a listener for both */
	if (!origin.is_tls && !origin.is_plain && !origin.is_local)
	{
		origin.is_tls = auth.is_tls;
		origin.is_plain = !auth.is_tls;
	}
	if (!sessionauth_is_revoked(slot, generation))
		origin.certificate = auth.certificate;
	else /* events that are still queued name the certificate all the same */
		strcpy(origin.certificate.serial, auth.certificate.serial);
	return origin;
}

void
sessionauth_set_unverified(const ConnectionAuth *auth)
{
	Connection *connection = connection_of(control_own_slot());
	uint64_t generation = control_generation(control_own_slot());

	atomic_store(&connection->newest_generation, generation);
	put_record(&connection->unverified, generation, auth);
}

void
sessionauth_allow_verifier(void)
{
	control_allow_write(connections,
						(size_t) ((uint8_t *) records - connections));
}

void
sessionauth_set_verified(int slot, uint64_t generation,
						 const ConnectionAuth *auth)
{
	Connection *connection = connection_of(slot);

	/* the previous owner's record must not be read with the new chain */
	atomic_store(&connection->verified.generation, 0);
	if (auth->chain != NULL)
		connection->chain = *auth->chain;
	put_record(&connection->verified, generation, auth);
}

/* A late call for an earlier owner must not undo that for the present one. */
void
sessionauth_revoke_connection(int slot, uint64_t generation)
{
	if (generation > atomic_load(&connection_of(slot)->revoked_generation))
		atomic_store(&connection_of(slot)->revoked_generation, generation);
}

bool
sessionauth_is_revoked(int slot, uint64_t generation)
{
	return atomic_load(&connection_of(slot)->revoked_generation) >= generation;
}

/* The verifier reads hostile input, so the bounds of its texts are checked. */
bool
sessionauth_get_connection(int slot, uint64_t generation, ConnectionAuth *auth)
{
	const ConnectionRecord *record = find_record(slot, generation);
	char *name = auth->certificate.common_name;

	if (record == NULL)
		return false;
	*auth = (ConnectionAuth) {
		.is_admitted = record->is_admitted,
		.is_tls = record->is_tls,
		.needs_auth_enabled = record->needs_auth_enabled,
		.is_from_verifier = record == &connection_of(slot)->verified,
		.certificate = record->certificate,
		.chain = record->has_chain ? &connection_of(slot)->chain : NULL,
		.user = bytes_make(record->user.user, size_min(record->user.user_len,
													   AUTH_MAX_NAME_BYTES)),
	};
	name[sizeof(auth->certificate.common_name) - 1] = '\0';
	auth->certificate.serial[CERT_SERIAL_BYTES - 1] = '\0';
	return atomic_load(&record->generation) == generation;
}

/* Build the identity of a connection's user.  No other code does that. */
Identity
sessionauth_connection_identity(int slot, uint64_t generation)
{
	Identity identity = {.kind = IDENTITY_CN};
	ConnectionAuth auth;

	if (!sessionauth_get_connection(slot, generation, &auth) ||
		auth.user.len == 0)
		return (Identity) {.kind = IDENTITY_NONE};
	identity.user = auth.user;
	identity.credential.is_known = auth.chain != NULL;
	if (auth.chain != NULL)
		memcpy(identity.credential.fingerprint, auth.chain->fingerprints[0],
			   CREDENTIAL_FINGERPRINT_BYTES);
	return identity;
}

/* The identity of the user of this process's connection. */
Identity
sessionauth_own_identity(void)
{
	const int slot = control_own_slot();

	return sessionauth_connection_identity(slot, control_generation(slot));
}

/* Compare the chain that the verifier has recorded with the revocations. */
bool
sessionauth_chain_is_revoked(const StoreVersion *v, int slot,
							 uint64_t generation)
{
	const ConnectionRecord *record = find_record(slot, generation);

	return record != NULL && record->has_chain &&
		   revokedcert_in_chain(v, &connection_of(slot)->chain);
}

bool
sessionauth_is_admitted(int slot, uint64_t generation)
{
	return is_admitted(slot, generation, false);
}

bool
sessionauth_needs_auth_enabled(int slot)
{
	uint64_t generation = control_generation(slot);
	const ConnectionRecord *record = find_record(slot, generation);

	return record != NULL && (record->needs_auth_enabled ||
							  !is_admitted(slot, generation, false));
}

void
sessionauth_set_token(int slot, uint64_t generation, uint32_t token_slot,
					  const Identity *identity)
{
	SessionAuth *auth = &records[slot].tokens[token_slot];

	Assert(token_slot < SESSIONAUTH_TOKENS &&
		   identity->user.len <= AUTH_MAX_NAME_BYTES);
	Assert(identity->roles.len + identity->policy.len <=
		   SESSIONAUTH_MAX_PRIVILEGE_BYTES);

	/*
	 * A token is validated again when it is renewed.  Rewriting the same entry
	 * would make the raft worker refuse the operations that it checks
	 * meanwhile.
	 */
	auth->credential = identity->credential;
	if (matches(auth, generation, identity))
		atomic_store(&auth->is_revoked, 0);
	else
		put(auth, generation, identity);
	if (atomic_load(&notes[slot].ntoken_slots) <= token_slot)
		atomic_store(&notes[slot].ntoken_slots, token_slot + 1);
}

void
sessionauth_set_login(int slot, uint32_t token_slot, uint64_t login_index)
{
	Assert(token_slot < SESSIONAUTH_TOKENS);
	records[slot].tokens[token_slot].login_index = login_index;
}

uint64_t
sessionauth_login(int slot, uint32_t token_slot)
{
	Assert(token_slot < SESSIONAUTH_TOKENS);
	return records[slot].tokens[token_slot].login_index;
}

void
sessionauth_revoke_token(int slot, uint32_t token_slot)
{
	Assert(token_slot < SESSIONAUTH_TOKENS);
	atomic_store(&records[slot].tokens[token_slot].is_revoked, 1);
	announce_revocation(slot, &records[slot].tokens[token_slot].revocation);
}

void
sessionauth_revoke_group(int slot, TokenGroup group)
{
	announce_revocation(slot, &notes[slot].group_revocations[group]);
}

bool
sessionauth_is_in_group(const Identity *identity, TokenGroup group)
{
	if (group == TOKEN_GROUP_JWT)
		return identity->kind == IDENTITY_TOKEN && identity->login_index == 0;
	return identity->kind == IDENTITY_TOKEN ||
		   identity->kind == IDENTITY_MODULE;
}

/*
 * A backend calls this in each iteration of its loop, so the flag is in a page
 * that the backend uses anyway.
 */
uint64_t
sessionauth_take_revoked(void)
{
	static uint32_t seen;
	static bool has_seen;
	int slot = control_own_slot();
	uint32_t now;
	uint64_t revoked = 0;

	if (likely(has_seen && !atomic_load(&control_slot(slot)->has_revocations)))
		return 0;
	/*
	 * before the count is read, so that a later revocation sets the flag again
	 */
	atomic_store(&control_slot(slot)->has_revocations, false);
	now = atomic_load(&notes[slot].revocations);
	/* before the token slots; the authenticator writes in the other order */
	for (TokenGroup group = 0; group < TOKEN_GROUPS; group++)
	{
		uint32_t revocation =
			atomic_load(&notes[slot].group_revocations[group]);

		if (revocation > seen && revocation <= now)
			revoked |= SESSIONAUTH_GROUP_BIT(group);
	}
	/*
	 * the count continues from the slot's last owner, whose entries are invalid
	 */
	for (uint32_t i = 0;
		 i < sessionauth_count(slot) && (!has_seen || now != seen); i++)
	{
		const SessionAuth *auth = &records[slot].tokens[i];

		if (atomic_load(&auth->revocation) > (has_seen ? seen : 0))
			revoked |= UINT64_C(1) << i;
	}
	seen = now;
	has_seen = true;
	return revoked;
}

/*
 * A late result for an earlier owner of the slot must not replace that for the
 * present one.
 */
void
sessionauth_note_accepted(int slot, uint64_t generation, Bytes user)
{
	if (generation < atomic_load(&notes[slot].accepted_generation))
		return;
	atomic_store(&notes[slot].accepted_key, key_of(user));
	atomic_store(&notes[slot].accepted_generation, generation);
}

bool
sessionauth_has_any(int slot)
{
	uint64_t generation = control_generation(slot);

	return atomic_load(&notes[slot].accepted_generation) == generation ||
		   atomic_load(&connection_user(slot, generation)->generation) ==
			   generation;
}

uint64_t
sessionauth_user_key(int slot)
{
	SessionAuthCopy copy;
	Identity identity;

	if (atomic_load(&notes[slot].accepted_generation) ==
		control_generation(slot))
		return atomic_load(&notes[slot].accepted_key);
	if (hit_key != 0 && slot == control_own_slot())
		return hit_key;
	return sessionauth_get(slot, SESSIONAUTH_TOKENS, &copy, &identity) ?
			   key_of(identity.user) :
			   0;
}

void
sessionauth_note_hit(Bytes user)
{
	hit_key = key_of(user);
}

uint32_t
sessionauth_count(int slot)
{
	return atomic_load(&notes[slot].ntoken_slots);
}

bool
sessionauth_covers(int slot, uint64_t generation, const Identity *identity)
{
	return is_authenticated_as(slot, generation, identity, false);
}

bool
sessionauth_has_covered(int slot, uint64_t generation, const Identity *identity)
{
	return is_authenticated_as(slot, generation, identity, true);
}

/*
 * Copy the session authorization in a token slot; SESSIONAUTH_TOKENS stands for
 * the user of the connection.  *identity borrows from *copy.  Returns false if
 * the slot's current client has no valid entry there.
 */
bool
sessionauth_get(int slot, uint32_t token_slot, SessionAuthCopy *copy,
				Identity *identity)
{
	uint64_t generation = control_generation(slot);
	const SessionAuth *auth = token_slot == SESSIONAUTH_TOKENS ?
								  connection_user(slot, generation) :
								  &records[slot].tokens[token_slot];
	uint32_t user_len;
	uint32_t roles_len;
	uint32_t policy_len;

	Assert(token_slot <= SESSIONAUTH_TOKENS);
	if (atomic_load(&auth->generation) != generation ||
		atomic_load(&auth->is_revoked) != 0 ||
		!is_admitted(slot, generation, false))
		return false;
	/* the verifier, which reads hostile input, may have written the lengths */
	user_len = (uint32_t) size_min(auth->user_len, sizeof(copy->user));
	roles_len = (uint32_t) size_min(auth->roles_len, sizeof(copy->privileges));
	policy_len = (uint32_t) size_min(auth->policy_len,
									 sizeof(copy->privileges) - roles_len);
	memcpy(copy->user, auth->user, user_len);
	memcpy(copy->privileges, auth->privileges, roles_len + policy_len);
	*identity = (Identity) {
		.kind = token_slot == SESSIONAUTH_TOKENS ? IDENTITY_CN :
												   (IdentityKind) auth->kind,
		.user = bytes_make(copy->user, user_len),
		.cred_rev = auth->cred_rev,
		.credential = auth->credential,
		.login_index = token_slot == SESSIONAUTH_TOKENS ? 0 : auth->login_index,
		.roles = bytes_make(copy->privileges, roles_len),
		.policy = bytes_make(copy->privileges + roles_len, policy_len),
	};
	if (identity->kind == IDENTITY_CN)
		identity->credential =
			sessionauth_connection_identity(slot, generation).credential;
	return atomic_load(&auth->generation) == generation;
}

bool
sessionauth_permits(int slot, uint64_t generation, const AccessList *access)
{
	static SessionAuthCopy copy;
	Identity identity = {.kind = IDENTITY_NONE};
	const StoreVersion *v = store_pin();
	bool is_permitted = authorize(v, &identity, access) == ERR_NONE;

	for (uint32_t i = 0; i < sessionauth_count(slot) && !is_permitted; i++)
		is_permitted = sessionauth_get(slot, i, &copy, &identity) &&
					   authorize(v, &identity, access) == ERR_NONE;
	/* the user of the connection has no policy */
	if (!is_permitted && !control_hooks_have(MODULE_LIMIT))
		is_permitted =
			sessionauth_get(slot, SESSIONAUTH_TOKENS, &copy, &identity) &&
			authorize(v, &identity, access) == ERR_NONE;
	if (!is_admitted(slot, generation, false) ||
		sessionauth_chain_is_revoked(v, slot, generation) ||
		(!v->auth_enabled && sessionauth_needs_auth_enabled(slot)))
		is_permitted = false;
	store_unpin();
	/*
	 * A backend that has ended since its request must not get the permissions
	 * of the next client in its slot.
	 */
	return is_permitted && control_generation(slot) == generation;
}

/* In permissive mode each client may, as with authentication off. */
bool
sessionauth_permits_snapshot(int slot, uint64_t generation)
{
	AccessOp need = {
		.need = NEED_ROLE_OR_ADMIN,
		.name = BYTES_LITERAL(AUTH_ROLE_SNAPSHOT),
	};
	const bool is_open =
		store_pin()->auth_permissive && !sessionauth_needs_auth_enabled(slot);

	store_unpin();
	return is_open || sessionauth_permits(slot, generation,
										  &(AccessList) {.ops = &need, .n = 1});
}

/*
 * Is the client of this slot and generation authenticated as the identity?
 * With revoked_counts, a session authorization that was revoked since is
 * enough.
 */
static bool
is_authenticated_as(int slot, uint64_t generation, const Identity *identity,
					bool revoked_counts)
{
	const SlotAuths *record = &records[slot];

	if (!is_admitted(slot, generation, revoked_counts))
		return false;
	if (identity->kind == IDENTITY_NONE)
		return true;
	if (identity->kind == IDENTITY_CN &&
		!has_connection_credential(slot, generation, identity))
		return false;
	if (identity->kind == IDENTITY_CN && !control_hooks_have(MODULE_LIMIT))
		return matches(connection_user(slot, generation), generation, identity);
	/* no client is authenticated as IDENTITY_INTERNAL */
	for (uint32_t i = 0; i < sessionauth_count(slot); i++)
	{
		if (matches(&record->tokens[i], generation, identity) &&
			(revoked_counts || atomic_load(&record->tokens[i].is_revoked) == 0))
			return true;
	}
	return false;
}

static Connection *
connection_of(int slot)
{
	return (Connection *) (connections +
						   (size_t) slot * page_align(sizeof(Connection)));
}

/* The record that counts for this owner of the slot, or NULL. */
static const ConnectionRecord *
find_record(int slot, uint64_t generation)
{
	const Connection *connection = connection_of(slot);

	/* a slot that has never had an owner */
	if (generation == 0)
		return NULL;
	if (atomic_load(&connection->verified.generation) == generation)
		return &connection->verified;
	if (atomic_load(&connection->unverified.generation) == generation)
		return &connection->unverified;
	return NULL;
}

/* The entry has another generation if the connection has no user. */
static const SessionAuth *
connection_user(int slot, uint64_t generation)
{
	const ConnectionRecord *record = find_record(slot, generation);

	return record != NULL ? &record->user :
							&connection_of(slot)->unverified.user;
}

/* A backend must not escape a revocation by naming another certificate. */
static bool
has_connection_credential(int slot, uint64_t generation,
						  const Identity *identity)
{
	const CredentialInfo own =
		sessionauth_connection_identity(slot, generation).credential;

	return identity->credential.is_known == own.is_known &&
		   memcmp(identity->credential.fingerprint, own.fingerprint,
				  sizeof(own.fingerprint)) == 0;
}

/*
 * May the client of this slot and generation act at all?  The client of a dead
 * backend may not once a later owner has replaced its record.
 */
static bool
is_admitted(int slot, uint64_t generation, bool revoked_counts)
{
	const ConnectionRecord *record = find_record(slot, generation);

	if (record == NULL)
		return atomic_load(&connection_of(slot)->newest_generation) <
			   generation;
	if (!revoked_counts && record->has_chain &&
		clock_realtime_s() >= connection_of(slot)->chain.expires_s)
		return false;
	return record->is_admitted &&
		   (revoked_counts || !sessionauth_is_revoked(slot, generation)) &&
		   atomic_load(&record->generation) == generation;
}

static void
put_record(ConnectionRecord *record, uint64_t generation,
		   const ConnectionAuth *auth)
{
	Assert(auth->user.len <= AUTH_MAX_NAME_BYTES);
	atomic_store(&record->generation, 0);
	record->is_admitted = auth->is_admitted;
	record->is_tls = auth->is_tls;
	record->needs_auth_enabled = auth->needs_auth_enabled;
	record->has_chain = auth->chain != NULL;
	record->certificate = auth->certificate;
	record->user.user_len = 0;
	if (auth->user.len > 0)
		put(&record->user, generation,
			&(Identity) {.kind = IDENTITY_CN, .user = auth->user});
	atomic_store(&record->generation, generation);
}

/* Give *revocation the next number, and set the flag of the slot's process. */
static void
announce_revocation(int slot, _Atomic uint32_t *revocation)
{
	valuecipher_note_revocation();
	atomic_store(revocation, atomic_load(&notes[slot].revocations) + 1);
	atomic_fetch_add(&notes[slot].revocations, 1);
	atomic_store(&control_slot(slot)->has_revocations, true);
}

/* FNV-1a.  Two names with one hash would only share a connection limit. */
static uint64_t
key_of(Bytes user)
{
	uint64_t hash = UINT64_C(0xcbf29ce484222325);

	for (size_t i = 0; i < user.len; i++)
		hash = (hash ^ user.data[i]) * UINT64_C(0x100000001b3);
	return hash;
}

/*
 * Write a session authorization.  Its generation is 0 meanwhile, so that
 * readers in other processes do not accept half of it.
 */
static void
put(SessionAuth *auth, uint64_t generation, const Identity *identity)
{
	atomic_store(&auth->generation, 0);
	/* revocation stays: the process of the slot may not have seen it */
	atomic_store(&auth->is_revoked, 0);
	auth->kind = (uint32_t) identity->kind;
	auth->cred_rev = identity->cred_rev;
	auth->user_len = (uint32_t) identity->user.len;
	auth->roles_len = (uint32_t) identity->roles.len;
	auth->policy_len = (uint32_t) identity->policy.len;
	memcpy(auth->user, identity->user.data, identity->user.len);
	if (identity->roles.len > 0)
		memcpy(auth->privileges, identity->roles.data, identity->roles.len);
	if (identity->policy.len > 0)
		memcpy(auth->privileges + identity->roles.len, identity->policy.data,
			   identity->policy.len);
	atomic_store(&auth->generation, generation);
}

/*
 * Is this the session authorization of exactly this identity?  The generation
 * is read twice, because put() may run in another process.
 */
static bool
matches(const SessionAuth *auth, uint64_t generation, const Identity *identity)
{
	return atomic_load(&auth->generation) == generation &&
		   auth->kind == (uint32_t) identity->kind &&
		   auth->cred_rev == identity->cred_rev &&
		   auth->user_len == identity->user.len &&
		   auth->roles_len == identity->roles.len &&
		   auth->policy_len == identity->policy.len &&
		   memcmp(auth->user, identity->user.data, identity->user.len) == 0 &&
		   (identity->roles.len == 0 ||
			memcmp(auth->privileges, identity->roles.data,
				   identity->roles.len) == 0) &&
		   (identity->policy.len == 0 ||
			memcmp(auth->privileges + identity->roles.len,
				   identity->policy.data, identity->policy.len) == 0) &&
		   atomic_load(&auth->generation) == generation;
}
