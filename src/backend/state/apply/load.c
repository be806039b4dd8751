/*
 * load.c
 *    Puts the records of the tables into the store when the server starts.
 *
 * storage/tables reads the tables, and each module decodes its own records.
 * This file knows the order of the tables and ends the start if a record is not
 * valid.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/issuer.h"
#include "authstore/permhistory.h"
#include "authstore/revokedtoken.h"
#include "authstore/simpletoken.h"
#include "authstore/usage.h"
#include "common/dataformat.h"
#include "state/alarm/alarm.h"
#include "state/apply/apply.h"
#include "state/follow/follow.h"
#include "state/lease/lease.h"
#include "state/membership/format.h"
#include "state/membership/member.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/prefixlimit.h"

typedef struct Loader
{
	StoreVersion *draft;
	TableId table; /* being read */
} Loader;

static void take_format(void *arg, Bytes key, Bytes record);
static void load_auth(Tables *tables, StoreVersion *draft, Bytes key);
static uint64_t load_table(Tables *tables, StoreVersion *draft, TableId table);
static void take_record(void *arg, Bytes key, Bytes record);
static const char *load_record(StoreVersion *draft, TableId table, Bytes key,
							   Bytes record);
static void attach_keys_to_leases(StoreVersion *draft);

void
apply_load_tables(Tables *tables, const PersistMeta *meta)
{
	int64_t begin_ms = clock_monotonic_ms();
	StoreVersion *draft = store_draft();
	uint64_t format = 0;
	uint64_t nversions;

	draft->kv_revision = meta->kv_revision;
	draft->compacted_revision = meta->compacted_revision;
	draft->applied_index = meta->applied_index;
	draft->applied_term = meta->applied_term;
	store_set_configuration(buf_bytes(&meta->configuration),
							meta->configuration_index);

	/* first, because the format says how to read the other tables */
	(void) table_scan(tables, TABLE_META, take_format, &format);
	if (format == 0)
		table_refuse(TABLE_META, FORMAT_KEY, "the record is missing");
	dataformat_require(format, "the data");
	draft->format = (uint32_t) format;
	load_table(tables, draft, TABLE_META);
	load_auth(tables, draft, AUTH_KEY_ENABLED);
	load_auth(tables, draft, AUTH_KEY_REVISION);
	load_table(tables, draft, TABLE_AUTH);
	/* roles before users, whose permissions follow from them */
	load_table(tables, draft, TABLE_ROLES);
	load_table(tables, draft, TABLE_USERS);
	load_table(tables, draft, TABLE_MEMBER);
	load_table(tables, draft, TABLE_LEASE);
	load_table(tables, draft, TABLE_ALARM);
	(void) INJECTION_POINT("load-before-keys");
	nversions = load_table(tables, draft, TABLE_KEY);
	(void) INJECTION_POINT("load-after-keys");
	attach_keys_to_leases(draft);
	store_publish();
	elog_info("tables loaded in %" PRId64 " ms: %" PRIu64
			  " key versions, revision %" PRId64 ", applied index %" PRIu64,
			  clock_monotonic_ms() - begin_ms, nversions, meta->kv_revision,
			  meta->applied_index);
}

/* Pick the data format out of the table "meta". */
static void
take_format(void *arg, Bytes key, Bytes record)
{
	uint64_t *format = arg;

	if (bytes_equal(key, FORMAT_KEY) &&
		(*format = format_decode(key, record)) == 0)
		table_refuse(TABLE_META, key, "the record is not a data format");
}

/* Two records of "auth" must exist, so each is read by its key. */
static void
load_auth(Tables *tables, StoreVersion *draft, Bytes key)
{
	Loader loader = {.draft = draft, .table = TABLE_AUTH};
	Buf record;

	buf_init(&record, NULL);
	table_get(tables, TABLE_AUTH, key, &record);
	take_record(&loader, key, buf_bytes(&record));
	buf_free(&record);
}

static uint64_t
load_table(Tables *tables, StoreVersion *draft, TableId table)
{
	Loader loader = {.draft = draft, .table = table};

	return table_scan(tables, table, take_record, &loader);
}

static void
take_record(void *arg, Bytes key, Bytes record)
{
	const Loader *loader = arg;
	const char *reason = load_record(loader->draft, loader->table, key, record);

	if (unlikely(reason != NULL))
		table_refuse(loader->table, key, "%s", reason);
}

/* Returns NULL, or why the record is not valid. */
static const char *
load_record(StoreVersion *draft, TableId table, Bytes key, Bytes record)
{
	switch (table)
	{
		case TABLE_META:
			return bytes_equal(key, FOLLOW_KEY) ?
					   follow_load(draft, key, record) :
					   NULL;
		case TABLE_AUTH:
			if (simpletoken_owns_row(key))
				return simpletoken_load(draft, key, record,
										clock_monotonic_ms());
			if (bytes_equal(key, ISSUER_KEY))
				return issuer_load(draft, record);
			if (revokedtoken_owns_row(key))
				return revokedtoken_load(draft, key, record);
			if (permhistory_owns_row(key))
				return permhistory_load(draft, key, record);
			if (prefixlimit_owns_row(key))
				return prefixlimit_load(draft, key, record);
			if (usage_owns_row(key))
				return usage_load(draft, key, record);
			return auth_load(draft, key, record);
		case TABLE_ROLES:
			return role_load(draft, key, record) ? NULL :
												   "the record is not a role";
		case TABLE_USERS:
			return user_load(draft, key, record) ? NULL :
												   "the record is not a user";
		case TABLE_MEMBER:
			return member_load(draft, key, record);
		case TABLE_LEASE:
			if (key.len != LEASE_KEY_BYTES)
				return "the key is not a lease id";
			return lease_load(draft, key, record) ? NULL :
													"the record is not a lease";
		case TABLE_ALARM:
			return alarm_load(draft, key, record);
		case TABLE_KEY:
			return mvcc_load(draft, key, record);
		default:
			return "this table has no loader";
	}
}

/* FATAL if a lease is missing: nothing would ever delete its keys. */
static void
attach_keys_to_leases(StoreVersion *draft)
{
	const KvVersion *kv = lease_load_keys(draft);
	uint8_t key[KVRECORD_KEY_BYTES];

	if (kv == NULL)
		return;
	kvrecord_key(kv->mod_revision, kv->sub_revision, key);
	table_refuse(TABLE_KEY, bytes_make(key, sizeof(key)),
				 "revision %" PRId64 ".%" PRIu32
				 " is attached to lease %" PRIx64 ", which does not exist",
				 kv->mod_revision, kv->sub_revision, (uint64_t) kv->lease);
}
