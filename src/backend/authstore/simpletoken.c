/*
 * simpletoken.c
 *    Simple tokens, in the store and in the table "auth".
 *
 * One piece of store memory is an item of three trees.  Their keys are ends of
 * the same text, with big-endian numbers:
 *
 *  kind of owner, name | index of last use | index of login
 *  |                   |                   `-- by_index: finds a token
 *  |                   `-- by_use: the least recently used comes first
 *  `-- by_owner: the same for one user
 *
 * A fourth tree, by_count, has an item for each owner.  Its first item names
 * the token that is evicted when the table is full:
 *
 *  complement of the number of tokens | by_use key of the least recently used
 *
 * Records are framed with version and checksum like those of users (record.c).
 *
 *  "login///" index    hash, ttl u32, expires, issued, age at last use, index
 *                      of last use (u64 each), identity_encode() of the owner
 *                      (the fingerprint of its credential is left zero, because
 *                      it is the hash)
 *  "voidupto"          invalid_up_to u64, unless that is 0
 *
 * The name "revoked/" has been on disks, and is not used again.
 *
 * Backends can read all of this.  No token can be made from its hash.
 */
#include "server.h"

/* system */
#include <endian.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "authstore/simpletoken.h"
#include "entry.h"

#define INDEX_BYTES sizeof(uint64_t)
#define ROW_PREFIX "login///"
#define ROW_KEY_BYTES (sizeof(ROW_PREFIX) - 1 + INDEX_BYTES)
#define CUTOFF_KEY BYTES_LITERAL("voidupto")

/* times beyond this are invalid, and sums of them could overflow */
#define MAX_TIME (UINT64_C(1) << 52)

typedef struct SimpleTokenEntry
{
	CowItem by_index;
	CowItem by_use;
	CowItem by_owner;
	size_t size;
	SimpleToken info; /* its texts are in text[] */
	uint8_t text[];	  /* the key of by_owner, then the roles */
} SimpleTokenEntry;

typedef struct OwnerEntry
{
	CowItem item;
	uint64_t key[3]; /* big-endian */
} OwnerEntry;

static const char *read_row(Bytes key, Bytes record, uint64_t applied_index,
							SimpleToken *token);
static const SimpleToken *next_use(const StoreVersion *v, Cursor *uses,
								   int64_t *age_ms);
static void trim_all(const SimpleTokenChange *change, uint64_t keep);
static void trim_owner(const SimpleTokenChange *change, const Identity *owner,
					   uint64_t keep);
static const SimpleToken *next_victim(const StoreVersion *v);
static const SimpleToken *oldest_of_owner(const StoreVersion *v,
										  const Identity *owner, uint64_t *n);
static void remove_outdated(const SimpleTokenChange *change, IdentityKind kind,
							Bytes name);
static void remove_token(const SimpleTokenChange *change,
						 const SimpleToken *token);
static void link_token(StoreVersion *draft, const SimpleToken *token);
static void unlink_token(StoreVersion *draft, const SimpleToken *token);
static void insert_token(StoreVersion *draft, const SimpleToken *token);
static void link_owner(StoreVersion *draft, const Identity *owner);
static void unlink_owner(StoreVersion *draft, const Identity *owner);
static bool describe_owner(const StoreVersion *v, const Identity *owner,
						   OwnerEntry *entry);
static void put_owner_key(const Identity *owner, Buf *out);
static const CowItem *item_at(const CowTree *tree, uint64_t index);
static uint64_t index_after(const CowTree *tree, uint64_t index);
static uint64_t index_in(Bytes key);
static void put_row(const SimpleTokenChange *change, uint64_t index);
static void remove_row(const SimpleTokenChange *change, uint64_t index);
static Bytes row_key(uint64_t index, uint8_t key[ROW_KEY_BYTES]);
static bool decode_token(Cursor *cur, SimpleToken *token);
static bool get_time(Cursor *cur, int64_t *time);
static int64_t bounded_time(uint64_t time);

/* ---- reading ---- */

const SimpleToken *
simpletoken_find(const StoreVersion *v, uint64_t index)
{
	const CowItem *item = item_at(&v->logins.by_index, index);

	return item == NULL ? NULL :
						  &container_of(item, SimpleTokenEntry, by_index)->info;
}

const SimpleToken *
simpletoken_after(const StoreVersion *v, uint64_t index)
{
	return simpletoken_find(v, index_after(&v->logins.by_index, index));
}

const SimpleToken *
simpletoken_find_hash(const StoreVersion *v,
					  const uint8_t hash[TOKEN_HASH_BYTES])
{
	CowCursor cursor;
	const CowItem *item =
		cowtree_seek(&v->logins.by_index, &cursor, BYTES_EMPTY);

	for (; item != NULL; item = cowtree_next(&cursor))
	{
		const SimpleToken *token =
			&container_of(item, SimpleTokenEntry, by_index)->info;

		if (memcmp(token->hash, hash, TOKEN_HASH_BYTES) == 0)
			return token;
	}
	return NULL;
}

uint64_t
simpletoken_count_newer(const StoreVersion *v, const SimpleToken *token)
{
	Bytes key =
		cowitem_key(&container_of(token, SimpleTokenEntry, info)->by_use);

	return v->logins.by_use.nitems - 1 -
		   cowtree_live_below(&v->logins.by_use, key);
}

/* ---- changing ---- */

/*
 * Store a new token, and evict others to stay within the per-user and total
 * limits.  The limits come from the log entry, so that all members evict the
 * same ones.
 */
void
simpletoken_add(const SimpleTokenChange *change, const LogOp *op,
				bool is_inherited)
{
	bool is_stored = op->authenticate.is_stored;
	SimpleToken token = {
		.index = change->index,
		.owner.kind = is_stored ? IDENTITY_TOKEN : IDENTITY_MODULE,
		.owner.user = op->authenticate.user,
		.owner.cred_rev = op->authenticate.cred_rev,
		.owner.roles = is_stored ? BYTES_EMPTY : op->authenticate.roles,
		.owner.is_qualified = op->authenticate.is_qualified,
		.owner.credential = {.is_known = true,
							 .method = op->authenticate.method,
							 .position = change->draft->auth_revision},
		.ttl_sec = op->authenticate.ttl_sec,
		.expires_s = op->authenticate.expires_s < 0 ?
						 1 :
						 bounded_time((uint64_t) op->authenticate.expires_s),
		.issued_ms = bounded_time((uint64_t) op->authenticate.issued_ms),
		.used_index = change->index,
		.born_ms = change->now_ms,
		.is_inherited = is_inherited,
	};
	const uint64_t nbefore = change->draft->logins.by_use.nitems;

	Assert(op->authenticate.max_logins > 0 &&
		   op->authenticate.max_per_user > 0);
	memcpy(token.hash, op->authenticate.token_hash, TOKEN_HASH_BYTES);
	trim_owner(change, &token.owner, op->authenticate.max_per_user - 1);
	if (change->draft->logins.by_use.nitems < nbefore)
		limitlog_report(LIMIT_USER_TOKENS);
	if (change->draft->logins.by_use.nitems >= op->authenticate.max_logins)
		limitlog_report(LIMIT_TOKENS);
	/* the new token counts when the owner with the most is chosen */
	insert_token(change->draft, &token);
	put_row(change, token.index);
	trim_all(change, op->authenticate.max_logins);
	Assert(simpletoken_find(change->draft, token.index) != NULL);
}

/*
 * Move each used token to the end of the eviction order.  Unknown tokens are
 * skipped.
 */
void
simpletoken_note_uses(const SimpleTokenChange *change, Bytes uses)
{
	Cursor cur = cursor_make(uses);
	const SimpleToken *old;
	int64_t age_ms;

	while ((old = next_use(change->draft, &cur, &age_ms)) != NULL)
	{
		SimpleToken token = *old;

		if (age_ms <= old->used_age_ms)
			continue;
		token.used_age_ms = age_ms;
		token.used_index = change->index;
		/* this member may have applied the login late */
		if (token.born_ms > change->now_ms - age_ms)
			token.born_ms = change->now_ms - age_ms;
		/* the retired entry keeps the texts until the draft is published */
		unlink_owner(change->draft, &token.owner);
		unlink_token(change->draft, old);
		link_token(change->draft, &token);
		link_owner(change->draft, &token.owner);
		put_row(change, token.index);
	}
}

/*
 * Remove the listed tokens, except those for which a later use has been applied
 * since the expiry was proposed.
 */
void
simpletoken_expire(const SimpleTokenChange *change, Bytes uses)
{
	Cursor cur = cursor_make(uses);
	const SimpleToken *token;
	int64_t age_ms;

	while ((token = next_use(change->draft, &cur, &age_ms)) != NULL)
	{
		if (token->used_age_ms <= age_ms)
			remove_token(change, token);
	}
}

/*
 * Remove the identity's own token.  The raft worker has verified the user but
 * not login_index, so the token's owner is compared here.
 */
void
simpletoken_log_out(const SimpleTokenChange *change, const Identity *identity)
{
	const SimpleToken *token =
		simpletoken_find(change->draft, identity->login_index);

	if (token != NULL && token->owner.kind == identity->kind &&
		bytes_equal(token->owner.user, identity->user))
		remove_token(change, token);
}

/* Remove the token with this hash, if there is one. */
void
simpletoken_remove(const SimpleTokenChange *change,
				   const uint8_t hash[TOKEN_HASH_BYTES])
{
	const SimpleToken *token = simpletoken_find_hash(change->draft, hash);

	if (token != NULL)
		remove_token(change, token);
}

void
simpletoken_invalidate_all(const SimpleTokenChange *change, Bytes user)
{
	Buf record = {0};

	if (user.len > 0)
	{
		remove_outdated(change, IDENTITY_TOKEN, user);
		remove_outdated(change, IDENTITY_MODULE, user);
		return;
	}
	trim_all(change, 0);
	change->draft->logins.invalid_up_to = change->index;
	simpletoken_save_cutoff(change->draft, NULL, &record);
	change->on_row(change->arg, CUTOFF_KEY, buf_bytes(&record));
	buf_free(&record);
}

/* ---- rows ---- */

/* Append the record of invalid_up_to, if there is one. */
void
simpletoken_save_cutoff(const StoreVersion *v, const CowItem *item, Buf *out)
{
	const size_t start = out->len;

	if (v->logins.invalid_up_to == 0)
		return;
	buf_put_u8(out, AUTH_RECORD_VERSION);
	buf_put_u64(out, v->logins.invalid_up_to);
	authrecord_close(out, start, CUTOFF_KEY);
}

/* The reverse of simpletoken_save_cutoff(). */
const char *
simpletoken_load_cutoff(StoreVersion *draft, Bytes key, Bytes record)
{
	Cursor cur;
	uint64_t index;

	if (!authrecord_open(key, record, &cur) || !cursor_get_u64(&cur, &index) ||
		cursor_left(&cur) != 0 || index == 0 || index > draft->applied_index)
		return "the record is not the index of an applied entry";
	draft->logins.invalid_up_to = index;
	return NULL;
}

/* Append the record of an item of by_index. */
void
simpletoken_save(const StoreVersion *v, const CowItem *item, Buf *out)
{
	const SimpleToken *token =
		&container_of(item, SimpleTokenEntry, by_index)->info;
	const size_t start = out->len;
	uint8_t key[ROW_KEY_BYTES];

	buf_put_u8(out, AUTH_RECORD_VERSION);
	buf_append(out, token->hash, TOKEN_HASH_BYTES);
	buf_put_u32(out, token->ttl_sec);
	buf_put_u64(out, (uint64_t) token->expires_s);
	buf_put_u64(out, (uint64_t) token->issued_ms);
	buf_put_u64(out, (uint64_t) token->used_age_ms);
	buf_put_u64(out, token->used_index);
	identity_encode(&token->owner, out);
	authrecord_close(out, start, row_key(token->index, key));
}

/*
 * Validate a stored row and add it to the draft, whose applied_index must be
 * set.  A token's idle time restarts now.
 */
const char *
simpletoken_load(StoreVersion *draft, Bytes key, Bytes record)
{
	SimpleToken token;
	const char *problem = read_row(key, record, draft->applied_index, &token);

	if (problem != NULL)
		return problem;
	token.born_ms = clock_monotonic_ms() - token.used_age_ms;
	insert_token(draft, &token);
	return NULL;
}

const char *
simpletoken_check_row(Bytes key, Bytes record, uint64_t applied_index)
{
	SimpleToken token;

	return read_row(key, record, applied_index, &token);
}

/* Returns NULL, or why the row is invalid. */
static const char *
read_row(Bytes key, Bytes record, uint64_t applied_index, SimpleToken *token)
{
	Cursor cur;

	if (key.len != ROW_KEY_BYTES)
		return "the key is not that of a login";
	*token = (SimpleToken) {.index = index_in(key), .is_inherited = true};
	if (token->index == 0 || token->index > applied_index)
		return "the key is not the index of an applied entry";
	if (!authrecord_open(key, record, &cur) || !decode_token(&cur, token) ||
		cursor_left(&cur) != 0)
		return "the record is not that of a login";
	return NULL;
}

/* ---- static: the trees ---- */

/* The next token of the list that still exists; NULL at the end. */
static const SimpleToken *
next_use(const StoreVersion *v, Cursor *uses, int64_t *age_ms)
{
	uint64_t index;
	uint64_t age;

	while (cursor_get_u64(uses, &index) && cursor_get_u64(uses, &age))
	{
		const SimpleToken *token = simpletoken_find(v, index);

		*age_ms = bounded_time(age);
		if (token != NULL)
			return token;
	}
	return NULL;
}

/* Evict tokens until only `keep` are left. */
static void
trim_all(const SimpleTokenChange *change, uint64_t keep)
{
	while (change->draft->logins.by_index.nitems > keep)
		remove_token(change, next_victim(change->draft));
}

/* Remove an owner's least recently used tokens until only `keep` are left. */
static void
trim_owner(const SimpleTokenChange *change, const Identity *owner,
		   uint64_t keep)
{
	const SimpleToken *token;
	uint64_t n;

	while ((token = oldest_of_owner(change->draft, owner, &n)) != NULL &&
		   n > keep)
		remove_token(change, token);
}

/*
 * The token to evict from a table that is not empty: the least recently used
 * among those of the owners with the most tokens.
 */
static const SimpleToken *
next_victim(const StoreVersion *v)
{
	const CowTree *tree = &v->logins.by_count;
	CowCursor cursor;

	Assert(tree->nitems > 0);
	return simpletoken_find(
		v, index_in(cowitem_key(cowtree_seek(tree, &cursor, BYTES_EMPTY))));
}

/* An owner's least recently used token, or NULL; *n counts all of them. */
static const SimpleToken *
oldest_of_owner(const StoreVersion *v, const Identity *owner, uint64_t *n)
{
	const CowTree *tree = &v->logins.by_owner;
	const CowItem *item;
	CowCursor cursor;
	Buf end;
	Bytes begin;

	buf_init(&end, NULL);
	put_owner_key(owner, &end);
	buf_put_u64be(&end, UINT64_MAX);
	begin = bytes_make(end.data, end.len - INDEX_BYTES);
	*n = cowtree_live_below(tree, buf_bytes(&end)) -
		 cowtree_live_below(tree, begin);
	item = cowtree_seek(tree, &cursor, begin);
	buf_free(&end);
	return *n == 0 ? NULL :
					 &container_of(item, SimpleTokenEntry, by_owner)->info;
}

/*
 * Remove a name's tokens of one kind that a change of its stored user has
 * ended.  A qualified token lasts until that user is disabled.
 */
static void
remove_outdated(const SimpleTokenChange *change, IdentityKind kind, Bytes name)
{
	const UserEntry *user = auth_user(change->draft, name);
	const CowTree *tree = &change->draft->logins.by_owner;
	const CowItem *item;
	CowCursor cursor;
	Buf first = {0};

	put_owner_key(&(Identity) {.kind = kind, .user = name}, &first);
	item = cowtree_seek(tree, &cursor, buf_bytes(&first));
	while (item != NULL)
	{
		const SimpleToken *token =
			&container_of(item, SimpleTokenEntry, by_owner)->info;

		if (token->owner.kind != kind || !bytes_equal(token->owner.user, name))
			break;
		if (kind == IDENTITY_TOKEN ?
				user_accepts_revision(user, token->owner.cred_rev) :
				token->owner.is_qualified && user_admits_module(user, true))
			item = cowtree_next(&cursor);
		else
		{
			/* the retired entry keeps its key until the draft is published */
			remove_token(change, token);
			item = cowtree_seek(tree, &cursor, cowitem_key(item));
		}
	}
	buf_free(&first);
}

static void
remove_token(const SimpleTokenChange *change, const SimpleToken *token)
{
	remove_row(change, token->index);
	unlink_owner(change->draft, &token->owner);
	unlink_token(change->draft, token);
	link_owner(change->draft, &token->owner);
}

/* Add a token to the trees, and count it for its owner. */
static void
insert_token(StoreVersion *draft, const SimpleToken *token)
{
	unlink_owner(draft, &token->owner);
	link_token(draft, token);
	link_owner(draft, &token->owner);
}

/* Copy the token into store memory, and put it into the three trees. */
static void
link_token(StoreVersion *draft, const SimpleToken *token)
{
	const Identity *owner = &token->owner;
	SimpleTokenEntry *entry;
	Buf text;
	size_t key_len;
	size_t key_end; /* from the start of the entry */

	Assert(simpletoken_find(draft, token->index) == NULL);
	buf_init(&text, NULL);
	put_owner_key(owner, &text);
	buf_put_u64be(&text, token->used_index);
	buf_put_u64be(&text, token->index);
	key_len = text.len;
	key_end = offsetof(SimpleTokenEntry, text) + key_len;
	buf_append(&text, owner->roles.data, owner->roles.len);

	entry = store_alloc_stamped(sizeof(*entry) + text.len);
	*entry = (SimpleTokenEntry) {
		.by_index.key_len = INDEX_BYTES,
		.by_index.key_offset =
			key_end - INDEX_BYTES - offsetof(SimpleTokenEntry, by_index),
		.by_use.key_len = 2 * INDEX_BYTES,
		.by_use.key_offset =
			key_end - 2 * INDEX_BYTES - offsetof(SimpleTokenEntry, by_use),
		.by_owner.key_len = (uint32_t) key_len,
		.by_owner.key_offset =
			key_end - key_len - offsetof(SimpleTokenEntry, by_owner),
		.size = sizeof(*entry) + text.len,
		.info = *token,
	};
	memcpy(entry->text, text.data, text.len);
	buf_free(&text);
	entry->info.owner.user.data =
		entry->text + key_len - 2 * INDEX_BYTES - owner->user.len;
	entry->info.owner.roles.data = entry->text + key_len;
	cowtree_put(&draft->logins.by_index, &entry->by_index);
	cowtree_put(&draft->logins.by_use, &entry->by_use);
	cowtree_put(&draft->logins.by_owner, &entry->by_owner);
	draft->logins.bytes += entry->size;
}

/*
 * Remove a token from the three trees.  It stays readable until the draft is
 * published.
 */
static void
unlink_token(StoreVersion *draft, const SimpleToken *token)
{
	const SimpleTokenEntry *entry = container_of(token, SimpleTokenEntry, info);

	cowtree_delete(&draft->logins.by_index, cowitem_key(&entry->by_index));
	cowtree_delete(&draft->logins.by_use, cowitem_key(&entry->by_use));
	cowtree_delete(&draft->logins.by_owner, cowitem_key(&entry->by_owner));
	Assert(draft->logins.by_owner.nitems == draft->logins.by_index.nitems);
	draft->logins.bytes -= entry->size;
	store_retire_stamped(entry, entry->size);
}

/* After an owner's tokens have changed: put the owner into by_count. */
static void
link_owner(StoreVersion *draft, const Identity *owner)
{
	OwnerEntry described;
	OwnerEntry *entry;

	if (!describe_owner(draft, owner, &described))
		return;
	entry = store_alloc_stamped(sizeof(*entry));
	*entry = described;
	cowtree_put(&draft->logins.by_count, &entry->item);
	Assert(draft->logins.by_count.nitems <= draft->logins.by_index.nitems);
}

/* Before an owner's tokens change: remove the owner from by_count. */
static void
unlink_owner(StoreVersion *draft, const Identity *owner)
{
	OwnerEntry described;
	const CowItem *old;

	if (!describe_owner(draft, owner, &described))
		return;
	old = cowtree_delete(&draft->logins.by_count, cowitem_key(&described.item));
	Assert(old != NULL);
	store_retire_stamped(old, sizeof(OwnerEntry));
}

/* Compute an owner's item of by_count.  False if the owner has no token. */
static bool
describe_owner(const StoreVersion *v, const Identity *owner, OwnerEntry *entry)
{
	uint64_t n;
	const SimpleToken *oldest = oldest_of_owner(v, owner, &n);

	if (oldest == NULL)
		return false;
	*entry = (OwnerEntry) {
		.item.key_len = sizeof(entry->key),
		.item.key_offset = offsetof(OwnerEntry, key),
		.key = {htobe64(~n), htobe64(oldest->used_index),
				htobe64(oldest->index)},
	};
	return true;
}

/*
 * Append the owner's part of a key.  It includes the length of the name, so
 * that one owner's key is never a prefix of another's.
 */
static void
put_owner_key(const Identity *owner, Buf *out)
{
	buf_put_u8(out, (uint8_t) owner->kind);
	buf_put_bytes(out, owner->user);
}

static const CowItem *
item_at(const CowTree *tree, uint64_t index)
{
	uint64_t key = htobe64(index);

	return cowtree_get(tree, bytes_make(&key, sizeof(key)));
}

/* The next greater index in the tree; 0: there is none. */
static uint64_t
index_after(const CowTree *tree, uint64_t index)
{
	uint64_t key = htobe64(index + 1);
	CowCursor cursor;
	const CowItem *item =
		cowtree_seek(tree, &cursor, bytes_make(&key, sizeof(key)));

	return item == NULL ? 0 : index_in(cowitem_key(item));
}

/* Keys of trees and rows end with the index. */
static uint64_t
index_in(Bytes key)
{
	uint64_t index;

	Assert(key.len >= INDEX_BYTES);
	memcpy(&index, key.data + key.len - INDEX_BYTES, INDEX_BYTES);
	return be64toh(index);
}

/* ---- static: rows ---- */

static void
put_row(const SimpleTokenChange *change, uint64_t index)
{
	uint8_t room[ROW_KEY_BYTES];
	Bytes key = row_key(index, room);
	Buf record;

	buf_init(&record, NULL);
	simpletoken_save(change->draft,
					 item_at(&change->draft->logins.by_index, index), &record);
	change->on_row(change->arg, key, buf_bytes(&record));
	buf_free(&record);
}

static void
remove_row(const SimpleTokenChange *change, uint64_t index)
{
	uint8_t room[ROW_KEY_BYTES];

	change->on_row(change->arg, row_key(index, room), BYTES_EMPTY);
}

static Bytes
row_key(uint64_t index, uint8_t key[ROW_KEY_BYTES])
{
	index = htobe64(index);
	memcpy(mempcpy(key, ROW_PREFIX, strlen(ROW_PREFIX)), &index, INDEX_BYTES);
	return bytes_make(key, ROW_KEY_BYTES);
}

/*
 * Decode and validate the fields of a token.  The owner borrows from the
 * record.
 */
static bool
decode_token(Cursor *cur, SimpleToken *token)
{
	Bytes hash;
	Bytes rest;

	if (!cursor_get_raw(cur, TOKEN_HASH_BYTES, &hash) ||
		!cursor_get_u32(cur, &token->ttl_sec) ||
		!get_time(cur, &token->expires_s) ||
		!get_time(cur, &token->issued_ms) ||
		!get_time(cur, &token->used_age_ms) ||
		!cursor_get_u64(cur, &token->used_index) ||
		!cursor_get_raw(cur, cursor_left(cur), &rest) ||
		!identity_decode(&rest, &token->owner))
		return false;
	memcpy(token->hash, hash.data, TOKEN_HASH_BYTES);
	return rest.len == 0 && token->owner.policy.len == 0 &&
		   simpletoken_owner_fits(token->owner.user, token->owner.roles) &&
		   (token->owner.kind == IDENTITY_TOKEN ||
			token->owner.kind == IDENTITY_MODULE);
}

static bool
get_time(Cursor *cur, int64_t *time)
{
	uint64_t value;

	if (!cursor_get_u64(cur, &value) || value > MAX_TIME)
		return false;
	*time = (int64_t) value;
	return true;
}

static int64_t
bounded_time(uint64_t time)
{
	return (int64_t) (time < MAX_TIME ? time : MAX_TIME);
}
