/*
 * revokedtoken.c
 *    The tokens that REVOKE TOKEN, LOGOUT and NOLOGIN have withdrawn.
 *
 * One tree contains five kinds of entries.  Their keys are also the keys of
 * their rows in the table "auth", and begin with "withdrawn/":
 *
 *  'r' fingerprint                  revoked by an administrator
 *  'l' fingerprint                  logged out
 *  'o' owner, position, fingerprint the same logouts by owner, oldest first
 *  'h' owner                        horizon: all tokens of the owner up to
 *                                   the position in the record are withdrawn
 *  'c' owner                        cutoff: the same, set by NOLOGIN and LOGIN
 *
 *  owner  := IdentityKind u8, TokenOrder u8, length u16, name of the user
 *  record := version u8, position u64 (0 except for a horizon or cutoff)
 *
 * Numbers in keys are big-endian.  A logout is forgotten only after the horizon
 * has passed it, so a withdrawn token never becomes valid again.  Only an
 * owner's own logouts move that owner's horizon.
 */
#include "server.h"

/* system */
#include <endian.h>

/* this layer and below */
#include "authstore/revokedtoken.h"
#include "entry.h"

#define ROW_PREFIX "withdrawn/"
#define PREFIX_BYTES (sizeof(ROW_PREFIX) - 1)
#define OWNER_HEAD_BYTES 4
#define TOKEN_BYTES (sizeof(uint64_t) + CREDENTIAL_FINGERPRINT_BYTES)

typedef enum EntryKind
{
	ENTRY_CUTOFF = 'c',
	ENTRY_HORIZON = 'h',
	ENTRY_LOGGED_OUT = 'l',
	ENTRY_BY_OWNER = 'o',
	ENTRY_REVOKED = 'r'
} EntryKind;

typedef struct RevokedTokenEntry
{
	CowItem item;
	uint64_t position;
	uint8_t key[];
} RevokedTokenEntry;

/* room for a key; on the stack, because each request builds some */
typedef struct KeyBuffer
{
	size_t len;
	uint8_t data[PREFIX_BYTES + 1 + OWNER_HEAD_BYTES + AUTH_MAX_NAME_BYTES +
				 TOKEN_BYTES];
} KeyBuffer;

static bool is_behind_horizon(const StoreVersion *v, const Identity *identity);
static bool is_behind(const StoreVersion *v, EntryKind kind,
					  const Identity *identity);
static uint64_t count_logouts(const StoreVersion *v, const Identity *owner);
static uint64_t forget_oldest(const SimpleTokenChange *change,
							  const Identity *owner);
static uint64_t count_entries(const StoreVersion *v, Bytes prefix);
static const RevokedTokenEntry *find_entry(const StoreVersion *v, Bytes key);
static void put_entry(const SimpleTokenChange *change, Bytes key,
					  uint64_t position);
static void remove_entry(const SimpleTokenChange *change, Bytes key);
static const CowItem *link_entry(StoreVersion *draft, Bytes key,
								 uint64_t position);
static uint64_t logout_bytes(Bytes key);
static bool is_valid_key(Bytes key);
static Bytes fingerprint_key(KeyBuffer *key, EntryKind kind,
							 const uint8_t *fingerprint);
static Bytes owner_key(KeyBuffer *key, EntryKind kind, const Identity *owner);
static Bytes begin_key(KeyBuffer *key, EntryKind kind);
static Bytes extend_key(KeyBuffer *key, const void *data, size_t len);

/* Look for the token's fingerprint, and for a horizon that has passed it. */
bool
revokedtoken_contains(const StoreVersion *v, const Identity *identity)
{
	const CredentialInfo *token = &identity->credential;
	Identity namesake;
	KeyBuffer key;

	if (v->revoked_tokens.nitems == 0 || !identity_has_token(identity))
		return false;
	/* no token has such a name, so a backend has made it up */
	if (identity->user.len > AUTH_MAX_NAME_BYTES)
		return true;
	if (revokedtoken_is_revoked(v, token->fingerprint) ||
		find_entry(v,
				   fingerprint_key(&key, ENTRY_LOGGED_OUT, token->fingerprint)))
		return true;
	if (is_behind_horizon(v, identity))
		return true;
	if (token->order == TOKEN_BY_REVISION)
		return false;
	/* a module may map the same token to a stored user later, or stop that */
	namesake = *identity;
	namesake.kind =
		identity->kind == IDENTITY_TOKEN ? IDENTITY_MODULE : IDENTITY_TOKEN;
	return is_behind_horizon(v, &namesake);
}

/* Look for an administrator's revocation.  Logouts do not count. */
bool
revokedtoken_is_revoked(const StoreVersion *v,
						const uint8_t fingerprint[CREDENTIAL_FINGERPRINT_BYTES])
{
	KeyBuffer key;

	return find_entry(v, fingerprint_key(&key, ENTRY_REVOKED, fingerprint)) !=
		   NULL;
}

/* A fingerprint reveals neither owner nor age, so the entry is permanent. */
void
revokedtoken_revoke(const SimpleTokenChange *change,
					const uint8_t fingerprint[CREDENTIAL_FINGERPRINT_BYTES])
{
	KeyBuffer key;

	put_entry(change, fingerprint_key(&key, ENTRY_REVOKED, fingerprint), 0);
}

/* The error that revokedtoken_log_out() would return.  For any process. */
ErrCode
revokedtoken_check_logout(const StoreVersion *v, const Identity *identity)
{
	/* while authentication is off, apply has not checked the identity */
	if (identity->user.len > AUTH_MAX_NAME_BYTES ||
		revokedtoken_contains(v, identity))
		return ERR_INVALID_AUTH_TOKEN;
	if (identity->credential.order == TOKEN_UNORDERED &&
		count_logouts(v, identity) >= REVOKEDTOKEN_MAX_UNORDERED)
		return ERR_TOO_MANY_REVOKED_TOKENS;
	return ERR_NONE;
}

/*
 * List the token.  If that exceeds a limit, advance the horizon of its owner.
 */
ErrCode
revokedtoken_log_out(const SimpleTokenChange *change, const Identity *identity)
{
	const StoreVersion *v = change->draft;
	const CredentialInfo *token = &identity->credential;
	const uint64_t position = htobe64(token->position);
	KeyBuffer key;
	uint64_t nowned;
	uint64_t nkept;
	const ErrCode error = revokedtoken_check_logout(v, identity);

	Assert(identity_has_token(identity));
	if (error != ERR_NONE)
		return error;
	nowned = count_logouts(v, identity);
	nkept = token->order == TOKEN_UNORDERED ? REVOKEDTOKEN_MAX_UNORDERED :
											  REVOKEDTOKEN_KEPT;

	put_entry(change,
			  fingerprint_key(&key, ENTRY_LOGGED_OUT, token->fingerprint), 0);
	(void) owner_key(&key, ENTRY_BY_OWNER, identity);
	(void) extend_key(&key, &position, sizeof(position));
	put_entry(change,
			  extend_key(&key, token->fingerprint, sizeof(token->fingerprint)),
			  0);
	/* a restored snapshot may have brought more than the limit */
	for (nowned++; nowned > nkept; nowned--)
		put_entry(change, owner_key(&key, ENTRY_HORIZON, identity),
				  forget_oldest(change, identity));
	Assert(revokedtoken_contains(v, identity));
	return ERR_NONE;
}

/*
 * A stored user needs no cutoffs of its own kind.  The credential revision ends
 * the server's tokens, and those of other issuers are checked for both kinds.
 * A cutoff replaces the previous one, so that a wrong clock can be corrected.
 */
void
revokedtoken_cut_off(const SimpleTokenChange *change, Bytes user, int64_t now_s)
{
	Identity owner = {.kind = IDENTITY_MODULE, .user = user};
	KeyBuffer key;

	Assert(user.len <= AUTH_MAX_NAME_BYTES && now_s >= 0);
	owner.credential.order = TOKEN_BY_REVISION;
	put_entry(change, owner_key(&key, ENTRY_CUTOFF, &owner),
			  change->draft->auth_revision - 1);
	owner.credential.order = TOKEN_BY_ISSUE_TIME;
	put_entry(change, owner_key(&key, ENTRY_CUTOFF, &owner), (uint64_t) now_s);
}

/*
 * Modules can supply any number of names, so the limits of single users do not
 * bound the list.  Two kinds of logouts are safe however large it is: those
 * that replace an older one, and the few of each user whom an administrator has
 * created.  Otherwise more bytes must be free than the user's logouts take, so
 * that the users with the most are refused first and leave room for the others.
 */
bool
revokedtoken_has_room(const StoreVersion *v, const Identity *identity,
					  uint64_t max_bytes)
{
	KeyBuffer key;
	uint64_t nowned;
	uint64_t bytes_each;

	/* apply stores nothing for these */
	if (!identity_has_token(identity) ||
		identity->user.len > AUTH_MAX_NAME_BYTES)
		return true;
	nowned = count_logouts(v, identity);
	if (nowned < REVOKEDTOKEN_KEPT ?
			identity->kind == IDENTITY_TOKEN :
			identity->credential.order != TOKEN_UNORDERED)
		return true;
	/* an estimate from above: a logout has two entries, one with the name */
	bytes_each = 2 * (logout_bytes(owner_key(&key, ENTRY_BY_OWNER, identity)) +
					  TOKEN_BYTES);
	return v->logout_bytes + nowned * bytes_each < max_bytes;
}

/*
 * Forget the logouts of the server's own tokens, which the credential revision
 * keeps invalid.  A module would accept its tokens for a new user of this name.
 */
void
revokedtoken_forget_user(const SimpleTokenChange *change, Bytes user)
{
	const Identity owner = {
		.kind = IDENTITY_TOKEN,
		.user = user,
		.credential.order = TOKEN_BY_REVISION,
	};
	KeyBuffer key;

	while (count_logouts(change->draft, &owner) > 0)
		(void) forget_oldest(change, &owner);
	remove_entry(change, owner_key(&key, ENTRY_HORIZON, &owner));
}

/* Append the record of an entry. */
void
revokedtoken_save(const StoreVersion *v, const CowItem *item, Buf *out)
{
	buf_put_u8(out, AUTH_RECORD_VERSION);
	buf_put_u64(out, container_of(item, RevokedTokenEntry, item)->position);
}

/* Check a row, and add its entry to the draft if there is one. */
const char *
revokedtoken_load(StoreVersion *draft, Bytes key, Bytes record)
{
	Cursor cur = cursor_make(record);
	uint8_t version;
	uint64_t position;

	if (!is_valid_key(key) || !cursor_get_u8(&cur, &version) ||
		version != AUTH_RECORD_VERSION || !cursor_get_u64(&cur, &position) ||
		cursor_left(&cur) != 0)
		return "the record is not that of a revoked token";
	if (draft != NULL)
		(void) link_entry(draft, key, position);
	return NULL;
}

/* Has the horizon or the cutoff of the identity's owner passed its token? */
static bool
is_behind_horizon(const StoreVersion *v, const Identity *identity)
{
	return is_behind(v, ENTRY_HORIZON, identity) ||
		   is_behind(v, ENTRY_CUTOFF, identity);
}

/* Has the owner's entry of this kind passed the identity's token? */
static bool
is_behind(const StoreVersion *v, EntryKind kind, const Identity *identity)
{
	KeyBuffer key;
	const RevokedTokenEntry *entry =
		find_entry(v, owner_key(&key, kind, identity));

	return entry != NULL && identity->credential.position <= entry->position;
}

/* The number of logouts that the list holds for an owner. */
static uint64_t
count_logouts(const StoreVersion *v, const Identity *owner)
{
	KeyBuffer key;

	return count_entries(v, owner_key(&key, ENTRY_BY_OWNER, owner));
}

/* Remove the oldest logout of an owner who has one, and return its position. */
static uint64_t
forget_oldest(const SimpleTokenChange *change, const Identity *owner)
{
	KeyBuffer key;
	KeyBuffer other;
	CowCursor cursor;
	const Bytes prefix = owner_key(&key, ENTRY_BY_OWNER, owner);
	const Bytes oldest = cowitem_key(
		cowtree_seek(&change->draft->revoked_tokens, &cursor, prefix));
	const uint8_t *token = oldest.data + prefix.len;
	uint64_t position;

	Assert(oldest.len == prefix.len + TOKEN_BYTES);
	memcpy(&position, token, sizeof(position));
	remove_entry(change, fingerprint_key(&other, ENTRY_LOGGED_OUT,
										 token + sizeof(position)));
	remove_entry(change, extend_key(&key, token, TOKEN_BYTES));
	return be64toh(position);
}

/* The number of entries whose key begins with the prefix, in O(log n). */
static uint64_t
count_entries(const StoreVersion *v, Bytes prefix)
{
	/* longer than any key, and so above all that have the prefix */
	uint8_t end[sizeof(KeyBuffer)];

	memset(end, UINT8_MAX, sizeof(end));
	memcpy(end, prefix.data, prefix.len);
	return cowtree_live_below(&v->revoked_tokens,
							  bytes_make(end, sizeof(end))) -
		   cowtree_live_below(&v->revoked_tokens, prefix);
}

/* The entry with this key, or NULL. */
static const RevokedTokenEntry *
find_entry(const StoreVersion *v, Bytes key)
{
	const CowItem *item = cowtree_get(&v->revoked_tokens, key);

	return item == NULL ? NULL : container_of(item, RevokedTokenEntry, item);
}

/* Add or replace an entry and its row. */
static void
put_entry(const SimpleTokenChange *change, Bytes key, uint64_t position)
{
	Buf record = {0};

	Assert(is_valid_key(key));
	revokedtoken_save(change->draft, link_entry(change->draft, key, position),
					  &record);
	change->on_row(change->arg, key, buf_bytes(&record));
	buf_free(&record);
}

/* Remove an entry and its row, if they exist. */
static void
remove_entry(const SimpleTokenChange *change, Bytes key)
{
	const CowItem *old = cowtree_delete(&change->draft->revoked_tokens, key);

	if (old == NULL)
		return;
	Assert(change->draft->logout_bytes >= logout_bytes(key));
	change->draft->logout_bytes -= logout_bytes(key);
	store_retire_stamped(old, sizeof(RevokedTokenEntry) + key.len);
	change->on_row(change->arg, key, BYTES_EMPTY);
}

/* Add or replace an entry in the tree, and return it. */
static const CowItem *
link_entry(StoreVersion *draft, Bytes key, uint64_t position)
{
	RevokedTokenEntry *entry = store_alloc_stamped(sizeof(*entry) + key.len);
	const CowItem *old;

	*entry = (RevokedTokenEntry) {
		.item.key_len = (uint32_t) key.len,
		.item.key_offset = offsetof(RevokedTokenEntry, key),
		.position = position,
	};
	memcpy(entry->key, key.data, key.len);
	old = cowtree_put(&draft->revoked_tokens, &entry->item);
	if (old != NULL)
		store_retire_stamped(old, sizeof(*entry) + key.len);
	else
		draft->logout_bytes += logout_bytes(key);
	return &entry->item;
}

/* What the entry with a valid key counts for in StoreVersion.logout_bytes. */
static uint64_t
logout_bytes(Bytes key)
{
	const uint8_t kind = key.data[PREFIX_BYTES];

	return kind == ENTRY_REVOKED || kind == ENTRY_CUTOFF ?
			   0 :
			   sizeof(RevokedTokenEntry) + key.len;
}

/* Does the key have one of the five forms? */
static bool
is_valid_key(Bytes key)
{
	Cursor cur = cursor_make(key);
	Bytes part;
	uint8_t kind;
	size_t name_len;

	if (!bytes_has_prefix(key, ROW_PREFIX) ||
		!cursor_get_raw(&cur, PREFIX_BYTES, &part) ||
		!cursor_get_u8(&cur, &kind))
		return false;
	if (kind == ENTRY_REVOKED || kind == ENTRY_LOGGED_OUT)
		return cursor_left(&cur) == CREDENTIAL_FINGERPRINT_BYTES;
	if ((kind != ENTRY_BY_OWNER && kind != ENTRY_HORIZON &&
		 kind != ENTRY_CUTOFF) ||
		!cursor_get_raw(&cur, OWNER_HEAD_BYTES, &part))
		return false;
	name_len = (size_t) part.data[2] << 8 | part.data[3];
	return name_len <= AUTH_MAX_NAME_BYTES &&
		   cursor_left(&cur) ==
			   name_len + (kind == ENTRY_BY_OWNER ? TOKEN_BYTES : 0);
}

/* Build the key of a fingerprint.  The result borrows from the buffer. */
static Bytes
fingerprint_key(KeyBuffer *key, EntryKind kind, const uint8_t *fingerprint)
{
	(void) begin_key(key, kind);
	return extend_key(key, fingerprint, CREDENTIAL_FINGERPRINT_BYTES);
}

/* Build a key up to the end of its owner. */
static Bytes
owner_key(KeyBuffer *key, EntryKind kind, const Identity *owner)
{
	const uint8_t head[OWNER_HEAD_BYTES] = {
		(uint8_t) owner->kind,
		(uint8_t) owner->credential.order,
		(uint8_t) (owner->user.len >> 8),
		(uint8_t) owner->user.len,
	};

	(void) begin_key(key, kind);
	(void) extend_key(key, head, sizeof(head));
	return extend_key(key, owner->user.data, owner->user.len);
}

/* Build the prefix of all keys of a kind. */
static Bytes
begin_key(KeyBuffer *key, EntryKind kind)
{
	key->len = 0;
	(void) extend_key(key, ROW_PREFIX, PREFIX_BYTES);
	return extend_key(key, &(uint8_t) {(uint8_t) kind}, 1);
}

/* Append bytes to a key, and return the whole key. */
static Bytes
extend_key(KeyBuffer *key, const void *data, size_t len)
{
	Assert(len <= sizeof(key->data) - key->len);
	if (len > 0)
		memcpy(key->data + key->len, data, len);
	key->len += len;
	return bytes_make(key->data, key->len);
}
