/*
 * kvrecord.c
 *    Versions of keys to records of the table "key", and back.
 */
#include "server.h"

/* this layer and below */
#include "state/mvcc/author.h"
#include "state/mvcc/kvrecord.h"
#include "state/mvcc/valuecipher.h"
#include "storage/tables/tables.h"

#define FLAG_TOMBSTONE 1
#define FLAG_ATTRIBUTION 2

static bool get_revision(Cursor *cur, int64_t *v);
static bool is_valid(const KvRecord *kv, bool is_tombstone);

static_assert(KVRECORD_KEY_BYTES == TABLE_KEY_BYTES, "runs decode these keys");

void
kvrecord_key(int64_t mod_revision, uint32_t sub_revision,
			 uint8_t key[KVRECORD_KEY_BYTES])
{
	for (int i = 0; i < 8; i++)
		key[i] = (uint8_t) ((uint64_t) mod_revision >> (56 - 8 * i));
	for (int i = 0; i < 4; i++)
		key[8 + i] = (uint8_t) (sub_revision >> (24 - 8 * i));
}

bool
kvrecord_key_decode(Bytes key, int64_t *mod_revision, uint32_t *sub_revision)
{
	Cursor cur = cursor_make(key);
	uint64_t mod;

	if (key.len != KVRECORD_KEY_BYTES || !cursor_get_u64be(&cur, &mod) ||
		!cursor_get_u32be(&cur, sub_revision))
		return false;
	*mod_revision = (int64_t) mod;
	return *mod_revision > 0;
}

/* The value is the end of a record, so it is decrypted into its place. */
bool
kvrecord_encode(const KvVersion *kv, Buf *out)
{
	KvRecord record = kvrecord_without_value(kv);

	kvrecord_write(&record, out);
	return valuecipher_read(kv, out);
}

KvRecord
kvrecord_without_value(const KvVersion *kv)
{
	return (KvRecord) {
		.mod_revision = kv->mod_revision,
		.sub_revision = kv->sub_revision,
		.create_revision = kv->create_revision,
		.version = kv->version,
		.lease = kv->lease,
		.key = kvversion_key(kv),
		.attribution = author_get(kv),
	};
}

void
kvrecord_write(const KvRecord *kv, Buf *out)
{
	Attribution attribution = kv->attribution;
	const bool has_attribution =
		attribution.time_ms != 0 && (kv->version != 0 || kv->sub_revision == 0);

	buf_put_u8(out, TABLES_RECORD_VERSION);
	buf_put_u8(out, (kv->version == 0 ? FLAG_TOMBSTONE : 0) |
						(has_attribution ? FLAG_ATTRIBUTION : 0));
	buf_put_varint(out, (uint64_t) kv->create_revision);
	buf_put_varint(out, (uint64_t) kv->version);
	buf_put_varint(out, (uint64_t) kv->lease);
	buf_put_bytes(out, kv->key);
	if (has_attribution)
		(void) attribution_code(&(Codec) {.out = out}, &attribution);
	buf_append(out, kv->value.data, kv->value.len);
}

bool
kvrecord_decode(Bytes record, KvRecord *kv)
{
	Codec c = codec_decoder(record, NULL);
	uint8_t version;
	uint8_t flags;
	uint64_t lease;

	kv->attribution = (Attribution) {.time_ms = 0};
	if (!cursor_get_u8(&c.cur, &version) || version != TABLES_RECORD_VERSION ||
		!cursor_get_u8(&c.cur, &flags) ||
		(flags & ~(FLAG_TOMBSTONE | FLAG_ATTRIBUTION)) != 0 ||
		!get_revision(&c.cur, &kv->create_revision) ||
		!get_revision(&c.cur, &kv->version) ||
		!cursor_get_varint(&c.cur, &lease) ||
		!cursor_get_bytes(&c.cur, &kv->key) ||
		((flags & FLAG_ATTRIBUTION) != 0 &&
		 !attribution_code(&c, &kv->attribution)) ||
		!cursor_get_raw(&c.cur, cursor_left(&c.cur), &kv->value))
		return false;
	kv->lease = (int64_t) lease;
	return is_valid(kv, (flags & FLAG_TOMBSTONE) != 0);
}

const char *
kvrecord_read(Bytes key, Bytes record, int64_t last_revision, KvRecord *kv)
{
	static char reason[128];
	const size_t size = sizeof(reason);

	if (!kvrecord_key_decode(key, &kv->mod_revision, &kv->sub_revision))
		return "the key is not a revision";
	if (kv->mod_revision > last_revision)
	{
		snprintf(reason, size,
				 "revision %" PRId64 " is beyond the last, %" PRId64,
				 kv->mod_revision, last_revision);
		return reason;
	}
	if (!kvrecord_decode(record, kv))
	{
		snprintf(reason, size,
				 "the record of revision %" PRId64 ".%" PRIu32
				 " is not a version of a key",
				 kv->mod_revision, kv->sub_revision);
		return reason;
	}
	/* the first version creates the key, and the others come later */
	if (kv->version > 0 &&
		(kv->version == 1 ? kv->create_revision != kv->mod_revision :
							kv->create_revision >= kv->mod_revision))
	{
		snprintf(reason, size,
				 "revision %" PRId64 ".%" PRIu32 " has version %" PRId64
				 ", but was created at %" PRId64,
				 kv->mod_revision, kv->sub_revision, kv->version,
				 kv->create_revision);
		return reason;
	}
	return NULL;
}

/* a varint that is no negative number */
static bool
get_revision(Cursor *cur, int64_t *v)
{
	uint64_t number;

	if (!cursor_get_varint(cur, &number) || number > INT64_MAX)
		return false;
	*v = (int64_t) number;
	return true;
}

/* Do the fields of a record fit a deleted key, or a live one? */
static bool
is_valid(const KvRecord *kv, bool is_tombstone)
{
	if (kv->key.len == 0 || kv->key.len > UINT32_MAX ||
		kv->value.len > UINT32_MAX)
		return false;
	if (is_tombstone)
		return kv->version == 0 && kv->create_revision == 0 && kv->lease == 0 &&
			   kv->value.len == 0;
	return kv->version > 0 && kv->create_revision > 0;
}
