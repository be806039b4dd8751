/*
 * lease.c
 *    Leases as part of the versions: granting, attaching, removing, loading.
 *
 * Most leases have one key (a service instance, a lock).  That key is kept in
 * the entry itself.  Only a second key makes a tree, because a leaf takes 1 KB
 * and there may be 100 000 leases.
 *
 * An entry that was made in the current draft is changed in place.  Any other
 * entry is copied and retired.  The copies share one clock, which is retired
 * when the lease is removed.
 *
 * Thread: apply (or the loader before it) for functions that take a draft.
 */
#include "server.h"

/* system */
#include <endian.h>

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "state/lease/lease.h"

static LeaseEntry *entry_create(const LeaseRecord *record);
static LeaseEntry *entry_writable(StoreVersion *draft, int64_t id);
static LeaseOwner *owner_acquire(StoreVersion *draft, Bytes user);
static void owner_release(StoreVersion *draft, LeaseOwner *owner);
static bool get_since(Cursor *cur, int64_t *revision);
static bool get_owner(Cursor *cur, Bytes *owner);
static bool get_seconds(Cursor *cur, int64_t *sec);

/* ---- looking ---- */

const LeaseEntry *
lease_find(const StoreVersion *v, int64_t id)
{
	uint8_t key[LEASE_KEY_BYTES];
	const CowItem *item;

	lease_key(id, key);
	item = cowtree_get(&v->leases, bytes_make(key, sizeof(key)));
	return item == NULL ? NULL : lease_from_item(item);
}

bool
lease_exists(const StoreVersion *v, int64_t id)
{
	return lease_find(v, id) != NULL;
}

/*
 * A lease ends only after its keys have left it, which takes a revision.  So if
 * a key had the id at a revision, any later lease with that id was granted at a
 * higher one.
 */
const LeaseEntry *
lease_find_since(const StoreVersion *v, int64_t id, int64_t revision)
{
	const LeaseEntry *lease = lease_find(v, id);

	return lease != NULL && revision != 0 && lease->since_revision > revision ?
			   NULL :
			   lease;
}

uint64_t
lease_nkeys(const LeaseEntry *lease)
{
	return lease->only != NULL ? 1 : lease->keys.nitems;
}

/* Returns the first attached key that is not below `key`, or NULL. */
const KvVersion *
lease_keys_seek(const LeaseEntry *lease, LeaseKeyCursor *cursor, Bytes key)
{
	cursor->lease = lease;
	if (lease->only == NULL)
		return kvversion_from_item(
			cowtree_seek(&lease->keys, &cursor->cursor, key));
	if (bytes_compare(kvversion_key(lease->only), key) >= 0)
		return lease->only;
	return NULL;
}

const KvVersion *
lease_keys_next(LeaseKeyCursor *cursor)
{
	if (cursor->lease->only != NULL)
		return NULL;
	return kvversion_from_item(cowtree_next(&cursor->cursor));
}

/* ---- changing ---- */

ErrCode
lease_grant(StoreVersion *draft, int64_t id, int64_t ttl_sec)
{
	const LeaseRecord record = {
		.id = id, .granted_sec = ttl_sec, .since_revision = draft->kv_revision};

	/*
	 * the backend has refused this already; if it came through, lease_decode()
	 * would refuse the record at the next start
	 */
	if (ttl_sec < 1 || ttl_sec > LEASE_MAX_TTL_SEC)
		return ERR_LEASE_TTL_TOO_LARGE;
	if (lease_exists(draft, id))
		return ERR_LEASE_EXIST;
	cowtree_put(&draft->leases, &entry_create(&record)->item);
	return ERR_NONE;
}

/* The deadline may move back, which is safe only while no lease can expire. */
void
lease_set_granted(StoreVersion *draft, int64_t id, int64_t ttl_sec)
{
	LeaseEntry *lease = entry_writable(draft, id);

	Assert(lease != NULL && follow_is_active(&draft->follow));
	Assert(ttl_sec >= 1 && ttl_sec <= LEASE_MAX_TTL_SEC);
	lease->granted_sec = ttl_sec;
	lease->remaining_sec = 0;
	atomic_store(&lease->clock->deadline_ms,
				 clock_monotonic_ms() + ttl_sec * 1000);
}

/* For a lease whose past is known from elsewhere. */
void
lease_set_since(StoreVersion *draft, int64_t id, int64_t revision)
{
	LeaseEntry *lease = entry_writable(draft, id);

	Assert(revision > 0);
	if (lease != NULL)
		lease->since_revision = revision;
}

/* Each change invalidates the cursor, so each step searches again. */
void
lease_reset_since(StoreVersion *draft, void (*on_lease)(void *arg, int64_t id),
				  void *arg)
{
	/* a key with a zero byte behind it, which sorts just after that key */
	uint8_t after[LEASE_KEY_BYTES + 1] = {0};
	const CowItem *item;
	CowCursor cursor;

	while ((item = cowtree_seek(&draft->leases, &cursor,
								bytes_make(after, sizeof(after)))) != NULL)
	{
		const int64_t id = lease_from_item(item)->id;

		lease_set_since(draft, id, draft->kv_revision);
		if (on_lease != NULL)
			on_lease(arg, id);
		lease_key(id, after);
	}
}

void
lease_set_owner(StoreVersion *draft, int64_t id, Bytes user)
{
	LeaseEntry *lease = entry_writable(draft, id);

	Assert(lease != NULL);
	owner_release(draft, lease->owner);
	lease->owner = user.len > 0 ? owner_acquire(draft, user) : NULL;
}

const LeaseOwner *
lease_find_owner(const StoreVersion *draft, Bytes user)
{
	/* the item is the first member */
	return (const LeaseOwner *) cowtree_get(&draft->lease_owners, user);
}

/*
 * Retire the lease with its clock and its tree.  The versions of its keys
 * belong to the key tree.
 */
void
lease_remove(StoreVersion *draft, int64_t id)
{
	uint8_t key[LEASE_KEY_BYTES];
	const CowItem *item;
	LeaseEntry *lease;

	lease_key(id, key);
	item = cowtree_delete(&draft->leases, bytes_make(key, sizeof(key)));
	Assert(item != NULL);
	if (item == NULL)
		return;
	lease = (LeaseEntry *) lease_from_item(item);
	/* drop a copy: a reader of an older StoreVersion still uses this entry */
	if (lease->keys.nitems > 0)
	{
		CowTree keys = lease->keys;

		cowtree_drop(&keys);
	}
	owner_release(draft, lease->owner);
	store_retire_stamped(lease->clock, sizeof(*lease->clock));
	store_retire(lease, sizeof(*lease), lease->changed);
}

bool
lease_set_remaining(StoreVersion *draft, int64_t id, int64_t remaining_sec)
{
	LeaseEntry *lease = entry_writable(draft, id);

	if (lease == NULL)
		return false;
	/*
	 * a lease never has more time than was granted, whatever the log entry
	 * says
	 */
	lease->remaining_sec =
		remaining_sec < 0 || remaining_sec >= lease->granted_sec ?
			0 :
			remaining_sec;
	return true;
}

/*
 * The first key is kept in the entry; with the second one, both go into the
 * tree.
 */
bool
lease_attach(StoreVersion *draft, const KvVersion *kv)
{
	LeaseEntry *lease = entry_writable(draft, kv->lease);

	Assert(kv->lease != 0 && !kvversion_is_tombstone(kv));
	if (lease == NULL)
		return false;
	if (lease->keys.nitems == 0 &&
		(lease->only == NULL ||
		 bytes_equal(kvversion_key(lease->only), kvversion_key(kv))))
	{
		lease->only = kv;
		return true;
	}
	if (lease->only != NULL)
		cowtree_put(&lease->keys, &lease->only->item);
	lease->only = NULL;
	cowtree_put(&lease->keys, &kv->item);
	return true;
}

void
lease_detach(StoreVersion *draft, int64_t id, Bytes key)
{
	LeaseEntry *lease = entry_writable(draft, id);

	Assert(id != 0);
	if (lease == NULL)
		return;
	if (lease->only == NULL)
		cowtree_delete(&lease->keys, key);
	else if (bytes_equal(kvversion_key(lease->only), key))
		lease->only = NULL;
}

/* ---- table "lease" ---- */

void
lease_key(int64_t id, uint8_t key[LEASE_KEY_BYTES])
{
	uint64_t be = htobe64((uint64_t) id);

	memcpy(key, &be, sizeof(be));
}

/* Append the record of a lease. */
void
lease_save(const StoreVersion *v, const CowItem *item, Buf *out)
{
	const LeaseEntry *lease = lease_from_item(item);

	Assert(lease->remaining_sec < lease->granted_sec);
	Assert(lease->since_revision > 0);
	buf_put_u8(out, LEASE_RECORD_VERSION);
	buf_put_varint(out, (uint64_t) lease->granted_sec);
	buf_put_varint(out, (uint64_t) lease->remaining_sec);
	buf_put_varint(out, (uint64_t) lease->since_revision);
	if (lease->owner != NULL)
		buf_put_bytes(out, cowitem_key(&lease->owner->item));
}

/* Reads bytes from disk or from a snapshot, so everything is checked. */
bool
lease_decode(Bytes key, Bytes record, LeaseRecord *lease)
{
	Cursor key_cur = cursor_make(key);
	Cursor cur = cursor_make(record);
	uint8_t version;
	uint64_t id;

	if (key.len != LEASE_KEY_BYTES || !cursor_get_u64be(&key_cur, &id) ||
		!cursor_get_u8(&cur, &version) || version != LEASE_RECORD_VERSION ||
		!get_seconds(&cur, &lease->granted_sec) ||
		!get_seconds(&cur, &lease->remaining_sec) ||
		!get_since(&cur, &lease->since_revision) ||
		!get_owner(&cur, &lease->owner))
		return false;
	lease->id = (int64_t) id;
	return cursor_left(&cur) == 0 && id != 0 && lease->granted_sec >= 1 &&
		   lease->remaining_sec < lease->granted_sec;
}

/* Validate a row and, if there is a draft, add its lease without keys. */
const char *
lease_load(StoreVersion *draft, Bytes key, Bytes record)
{
	LeaseRecord lease;

	if (key.len != LEASE_KEY_BYTES)
		return "the key is not a lease id";
	if (!lease_decode(key, record, &lease))
		return "the record is not a lease";
	if (draft == NULL)
		return NULL;
	if (lease_exists(draft, lease.id))
		return "a lease is recorded twice";
	cowtree_put(&draft->leases, &entry_create(&lease)->item);
	lease_set_owner(draft, lease.id, lease.owner);
	return NULL;
}

const KvVersion *
lease_load_keys(StoreVersion *draft)
{
	COWTREE_FOREACH (item, &draft->keys)
	{
		const KvVersion *kv = kvversion_from_item(item);

		if (kv->lease != 0 && !kvversion_is_tombstone(kv) &&
			!lease_attach(draft, kv))
			return kv;
	}
	return NULL;
}

/* ---- static ---- */

/* A lease whose time begins now.  It has no owner yet. */
static LeaseEntry *
entry_create(const LeaseRecord *record)
{
	LeaseEntry *lease = store_alloc(sizeof(*lease));
	LeaseClock *clock = store_alloc_stamped(sizeof(*clock));

	Assert(record->remaining_sec >= 0 &&
		   record->remaining_sec < record->granted_sec);
	*lease = (LeaseEntry) {
		.item.key_len = LEASE_KEY_BYTES,
		.item.key_offset = offsetof(LeaseEntry, key),
		.id = record->id,
		.granted_sec = record->granted_sec,
		.remaining_sec = record->remaining_sec,
		.since_revision = record->since_revision,
		.changed = store_draft()->number,
		.clock = clock,
	};
	lease_key(record->id, lease->key);
	clock->checkpoint_index = 0;
	atomic_init(&clock->deadline_ms,
				clock_monotonic_ms() + lease_restart_sec(lease) * 1000);
	return lease;
}

/*
 * The entry of a lease, copied if it was not made in this draft.  NULL if
 * there is no such lease.
 */
static LeaseEntry *
entry_writable(StoreVersion *draft, int64_t id)
{
	const LeaseEntry *lease = lease_find(draft, id);
	LeaseEntry *copy;

	if (lease == NULL || lease->changed == draft->number)
		return (LeaseEntry *) lease;
	copy = store_alloc(sizeof(*copy));
	*copy = *lease;
	copy->changed = draft->number;
	cowtree_put(&draft->leases, &copy->item);
	store_retire(lease, sizeof(*lease), lease->changed);
	return copy;
}

/* Count one more lease for a user. */
static LeaseOwner *
owner_acquire(StoreVersion *draft, Bytes user)
{
	LeaseOwner *owner = (LeaseOwner *) lease_find_owner(draft, user);

	if (owner == NULL)
	{
		owner = store_alloc_stamped(sizeof(*owner) + user.len);
		*owner = (LeaseOwner) {
			.item.key_len = (uint32_t) user.len,
			.item.key_offset = offsetof(LeaseOwner, name),
		};
		memcpy(owner->name, user.data, user.len);
		cowtree_put(&draft->lease_owners, &owner->item);
		draft->lease_owner_bytes += user.len;
	}
	owner->nleases++;
	return owner;
}

/* Count one lease less.  owner may be NULL. */
static void
owner_release(StoreVersion *draft, LeaseOwner *owner)
{
	Assert(owner == NULL || owner->nleases > 0);
	if (owner == NULL || --owner->nleases > 0)
		return;
	cowtree_delete(&draft->lease_owners, cowitem_key(&owner->item));
	draft->lease_owner_bytes -= owner->item.key_len;
	store_retire_stamped(owner, sizeof(*owner) + owner->item.key_len);
}

/* Read a revision, which must be positive. */
static bool
get_since(Cursor *cur, int64_t *revision)
{
	uint64_t v;

	if (!cursor_get_short_varint(cur, &v) || v == 0 || v > INT64_MAX)
		return false;
	*revision = (int64_t) v;
	return true;
}

/* The record of a lease without an owner ends before this field. */
static bool
get_owner(Cursor *cur, Bytes *owner)
{
	uint64_t len;

	*owner = BYTES_EMPTY;
	return cursor_left(cur) == 0 ||
		   (cursor_get_short_varint(cur, &len) && len > 0 &&
			len <= UINT32_MAX && cursor_get_raw(cur, (size_t) len, owner));
}

/*
 * Accepts only the shortest form of the number, so that equal leases have
 * equal records.
 */
static bool
get_seconds(Cursor *cur, int64_t *sec)
{
	uint64_t v;

	if (!cursor_get_short_varint(cur, &v) || v > (uint64_t) LEASE_MAX_TTL_SEC)
		return false;
	*sec = (int64_t) v;
	return true;
}
