/*
 * load.c
 *    Puts the records of the tables into the store when the server starts.
 *
 * storage/tables reads the tables, and each module decodes its own records.
 * state/statelist.h gives the order of the tables and the module of each
 * record.  This file ends the start if a record is missing or invalid.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "common/dataformat.h"
#include "state/apply/apply.h"
#include "state/lease/lease.h"
#include "state/membership/format.h"
#include "state/mvcc/mvcc.h"
#include "state/snapshot/statekind.h"

typedef struct Loader
{
	StoreVersion *draft;
	TableId table; /* being read */
	bool has_kind[STATE_KINDS];
} Loader;

static uint64_t load_table(Tables *tables, StoreVersion *draft, TableId table);
static void take_record(void *arg, Bytes key, Bytes record);
static void attach_keys_to_leases(StoreVersion *draft);

void
apply_load_tables(Tables *tables, const PersistMeta *meta)
{
	int64_t begin_ms = clock_monotonic_ms();
	StoreVersion *draft = store_draft();
	bool is_loaded[TABLE_COUNT] = {0};
	uint64_t nversions;

	draft->kv_revision = meta->kv_revision;
	draft->compacted_revision = meta->compacted_revision;
	draft->applied_index = meta->applied_index;
	draft->applied_term = meta->applied_term;
	store_set_configuration(buf_bytes(&meta->configuration),
							meta->configuration_index);

	for (StateKind kind = 0; kind < STATE_KEYS; kind++)
	{
		const TableId table = state_kinds[kind].table;

		if (!is_loaded[table])
			load_table(tables, draft, table);
		is_loaded[table] = true;
	}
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

/* Load all records of a table in one pass, and return their number. */
static uint64_t
load_table(Tables *tables, StoreVersion *draft, TableId table)
{
	Loader loader = {.draft = draft, .table = table};
	const uint64_t nrecords = table_scan(tables, table, take_record, &loader);

	for (StateKind kind = 0; kind < STATE_KINDS; kind++)
	{
		const StateKindInfo *info = &state_kinds[kind];

		if (info->table == table && info->is_required && !loader.has_kind[kind])
			table_refuse(table, bytes_from_cstr(info->key),
						 "the record is missing");
	}
	return nrecords;
}

/* A TableRecordFn that loads one record for a Loader. */
static void
take_record(void *arg, Bytes key, Bytes record)
{
	Loader *loader = arg;
	const StateKind kind = statekind_by_table(loader->table, key);
	const char *reason;

	/* "meta" also has the records of storage/tables/meta.c */
	if (kind == STATE_KINDS && loader->table == TABLE_META)
		return;
	if (kind == STATE_KINDS)
		table_refuse(loader->table, key, "there is no such record");
	/* the format of another release must not be reported as damage */
	if (kind == STATE_FORMAT && format_decode(key, record) != 0)
		dataformat_require(format_decode(key, record), "the data");
	reason = state_kinds[kind].load(loader->draft, key, record);
	if (unlikely(reason != NULL))
		table_refuse(loader->table, key, "%s", reason);
	loader->has_kind[kind] = true;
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
