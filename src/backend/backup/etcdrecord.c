/*
 * etcdrecord.c
 *    etcd's records of keys, leases and its own state.
 *
 *  revision := main u64be, "_", sub u64be; then "t" in the key of a deletion
 *
 * Values are protobuf messages (doc/internals/etcd-files.md 3).  Pure.
 */
#include "server.h"

/* lib and utils */
#include "lib/pbfields.h"
#include "lib/pbwire.h"

/* this layer and below */
#include "backup/snapfile.h"
#include "etcdrecord.h"
#include "storage/tables/tables.h"

enum
{
	KV_KEY = 1,
	KV_CREATE_REVISION,
	KV_MOD_REVISION,
	KV_VERSION,
	KV_VALUE,
	KV_LEASE,
	KV_FIELDS,

	LEASE_ID = 1,
	LEASE_GRANTED,
	LEASE_REMAINING,
	LEASE_FIELDS
};

#define REVISION_SEPARATOR '_'
#define DELETION_MARK 't'

static bool get_revision(Cursor *cur, int64_t *revision,
						 uint32_t *sub_revision);
static bool get_number(Bytes value, uint64_t *number);

/* A compaction counts from the moment at which it was scheduled. */
const char *
etcdrecord_take_meta(void *arg, Bytes key, Bytes value)
{
	EtcdMeta *meta = arg;
	Cursor cur = cursor_make(value);
	int64_t revision;
	uint32_t sub_revision;

	if (bytes_equal_cstr(key, "consistent_index"))
		return get_number(value, &meta->applied_index) ?
				   NULL :
				   "the applied index is malformed";
	if (bytes_equal_cstr(key, "term"))
		meta->is_index_exact = true;
	if (!bytes_equal_cstr(key, ETCD_SCHEDULED_COMPACTION) &&
		!bytes_equal_cstr(key, ETCD_FINISHED_COMPACTION))
		return NULL;
	if (!get_revision(&cur, &revision, &sub_revision))
		return "the compacted revision is malformed";
	if (meta->compacted_revision < revision)
		meta->compacted_revision = revision;
	return NULL;
}

/* An unknown key is refused: it may be a damaged "authEnabled". */
const char *
etcdrecord_take_auth(void *arg, Bytes key, Bytes value)
{
	EtcdMeta *meta = arg;

	if (bytes_equal(key, AUTH_KEY_ENABLED) && value.len == 1 &&
		value.data[0] <= 1)
		meta->auth_enabled = value.data[0] == 1;
	else if (!bytes_equal(key, AUTH_KEY_REVISION) ||
			 !get_number(value, &meta->auth_revision) ||
			 meta->auth_revision > SNAPFILE_MAX_NUMBER)
		return "the state of authentication is malformed";
	return NULL;
}

/*
 * kv->key is empty for the record that etcdutl's --bump-revision leaves; only
 * its revision counts.
 */
bool
etcdrecord_get_version(Bytes key, Bytes value, KvRecord *kv)
{
	Cursor cur = cursor_make(key);
	PbField fields[KV_FIELDS];
	uint8_t mark;

	*kv = (KvRecord) {0};
	if (!get_revision(&cur, &kv->mod_revision, &kv->sub_revision) ||
		!pbfields_read(value, "biiibi", fields))
		return false;
	kv->key = fields[KV_KEY].bytes;
	if (kv->key.len == 0)
		return value.len == 0;
	if (cursor_get_u8(&cur, &mark))
		return mark == DELETION_MARK && cursor_left(&cur) == 0;
	kv->create_revision = (int64_t) fields[KV_CREATE_REVISION].integer;
	kv->version = (int64_t) fields[KV_VERSION].integer;
	kv->value = fields[KV_VALUE].bytes;
	kv->lease = (int64_t) fields[KV_LEASE].integer;
	return kv->version > 0 && kv->version <= SNAPFILE_MAX_NUMBER &&
		   kv->mod_revision == (int64_t) fields[KV_MOD_REVISION].integer;
}

bool
etcdrecord_get_lease(Bytes key, Bytes value, LeaseRecord *lease)
{
	PbField fields[LEASE_FIELDS];
	uint64_t id;

	if (!get_number(key, &id) || !pbfields_read(value, "iii", fields))
		return false;
	*lease = (LeaseRecord) {
		.id = (int64_t) id,
		.granted_sec = (int64_t) fields[LEASE_GRANTED].integer,
		.remaining_sec = (int64_t) fields[LEASE_REMAINING].integer,
	};
	return id != 0 && id == fields[LEASE_ID].integer;
}

void
etcdrecord_put_version(const KvRecord *kv, Buf *key, Buf *value)
{
	etcdrecord_put_revision(kv->mod_revision, kv->sub_revision, key);
	pbwire_put_bytes(value, KV_KEY, kv->key);
	if (kv->version == 0)
	{
		buf_put_u8(key, DELETION_MARK);
		return;
	}
	pbwire_put_int(value, KV_CREATE_REVISION, kv->create_revision);
	pbwire_put_int(value, KV_MOD_REVISION, kv->mod_revision);
	pbwire_put_int(value, KV_VERSION, kv->version);
	pbwire_put_bytes(value, KV_VALUE, kv->value);
	pbwire_put_int(value, KV_LEASE, kv->lease);
}

/*
 * The remaining time is left out.  An etcd without checkpoints would never
 * clear it, and give the lease only that time at each renewal.
 */
void
etcdrecord_put_lease(const LeaseEntry *lease, Buf *key, Buf *value)
{
	buf_put_u64be(key, (uint64_t) lease->id);
	pbwire_put_int(value, LEASE_ID, lease->id);
	pbwire_put_int(value, LEASE_GRANTED, lease->granted_sec);
}

void
etcdrecord_put_revision(int64_t revision, uint32_t sub_revision, Buf *out)
{
	buf_put_u64be(out, (uint64_t) revision);
	buf_put_u8(out, REVISION_SEPARATOR);
	buf_put_u64be(out, sub_revision);
}

static bool
get_revision(Cursor *cur, int64_t *revision, uint32_t *sub_revision)
{
	uint64_t first;
	uint8_t separator;
	uint64_t second;

	if (!cursor_get_u64be(cur, &first) || first > SNAPFILE_MAX_NUMBER ||
		!cursor_get_u8(cur, &separator) || separator != REVISION_SEPARATOR ||
		!cursor_get_u64be(cur, &second) || second > UINT32_MAX)
		return false;
	*revision = (int64_t) first;
	*sub_revision = (uint32_t) second;
	return true;
}

static bool
get_number(Bytes value, uint64_t *number)
{
	Cursor cur = cursor_make(value);

	return cursor_get_u64be(&cur, number) && cursor_left(&cur) == 0;
}
