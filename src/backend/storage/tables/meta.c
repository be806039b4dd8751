/*
 * meta.c
 *    The records of the table "meta" that tie the tables to the raft log.
 *
 * Each is a version byte, followed by a u64be or by the raft configuration.
 * The table's other records belong to the layers above.
 */
#include "server.h"

/* system */
#include <endian.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "storage/tables/meta.h"

#define META_FORMAT BYTES_LITERAL("format")
#define META_CLUSTER_ID BYTES_LITERAL("clusterId")
#define META_MEMBER_ID BYTES_LITERAL("memberId")
#define META_APPLIED_INDEX BYTES_LITERAL("appliedIndex")
#define META_APPLIED_TERM BYTES_LITERAL("appliedTerm")
#define META_KV_REVISION BYTES_LITERAL("kvRevision")
#define META_COMPACTED_REVISION BYTES_LITERAL("compactedRevision")
#define META_CONFIGURATION BYTES_LITERAL("configuration")
#define META_CONFIGURATION_INDEX BYTES_LITERAL("configurationIndex")

static void copy_row(void *rows, Bytes key, Bytes value);
static uint64_t get_number(const Buf *rows, Bytes name);
static int64_t get_revision(const Buf *rows, Bytes name);
static Bytes get_versioned(const Buf *rows, Bytes name);
static void put_number(Tables *tables, Bytes name, uint64_t number);
static int put_versioned(Tables *tables, Bytes name, Bytes contents);

/* Put all records, for the next checkpoint.  Returns the tables' code. */
int
meta_write(Tables *tables, const PersistMeta *meta)
{
	put_number(tables, META_FORMAT, TABLES_FORMAT_VERSION);
	put_number(tables, META_CLUSTER_ID, meta->cluster_id);
	put_number(tables, META_MEMBER_ID, meta->member_id);
	put_number(tables, META_APPLIED_INDEX, meta->applied_index);
	put_number(tables, META_APPLIED_TERM, meta->applied_term);
	put_number(tables, META_KV_REVISION, (uint64_t) meta->kv_revision);
	put_number(tables, META_COMPACTED_REVISION,
			   (uint64_t) meta->compacted_revision);
	put_number(tables, META_CONFIGURATION_INDEX, meta->configuration_index);
	return put_versioned(tables, META_CONFIGURATION,
						 buf_bytes(&meta->configuration));
}

/*
 * Fill meta from the table; FATAL if a record is invalid.  The format comes
 * first, because it says how to read the rest.
 */
void
meta_read(Tables *tables, PersistMeta *meta)
{
	Buf rows = {0};
	uint64_t format;
	Bytes configuration;

	/* one scan, because each verifies the whole file */
	(void) table_scan(tables, TABLE_META, copy_row, &rows);
	format = get_number(&rows, META_FORMAT);
	if (format != TABLES_FORMAT_VERSION)
		elog_fatal_hint(
			NULL,
			"Start the release that wrote them, or specify another data directory.",
			"the tables have format %" PRIu64 "; this release "
			"reads format %d",
			format, TABLES_FORMAT_VERSION);
	meta->cluster_id = get_number(&rows, META_CLUSTER_ID);
	if (meta->cluster_id == 0)
		table_refuse(TABLE_META, META_CLUSTER_ID, "a cluster id is never 0");
	meta->member_id = get_number(&rows, META_MEMBER_ID);
	if (meta->member_id == 0)
		table_refuse(TABLE_META, META_MEMBER_ID, "a member id is never 0");
	meta->applied_index = get_number(&rows, META_APPLIED_INDEX);
	meta->applied_term = get_number(&rows, META_APPLIED_TERM);
	if ((meta->applied_index == 0) != (meta->applied_term == 0))
		table_refuse(TABLE_META, META_APPLIED_TERM,
					 "term %" PRIu64
					 " is inconsistent with applied index %" PRIu64,
					 meta->applied_term, meta->applied_index);
	meta->kv_revision = get_revision(&rows, META_KV_REVISION);
	if (meta->kv_revision < 1)
		table_refuse(TABLE_META, META_KV_REVISION,
					 "a revision is never below 1");
	meta->compacted_revision = get_revision(&rows, META_COMPACTED_REVISION);
	if (meta->compacted_revision > meta->kv_revision)
		table_refuse(TABLE_META, META_COMPACTED_REVISION,
					 "compacted revision %" PRId64
					 " is beyond revision %" PRId64,
					 meta->compacted_revision, meta->kv_revision);
	meta->configuration_index = get_number(&rows, META_CONFIGURATION_INDEX);
	buf_init(&meta->configuration, NULL);
	configuration = get_versioned(&rows, META_CONFIGURATION);
	buf_append(&meta->configuration, configuration.data, configuration.len);
	buf_free(&rows);
}

/* A TableRecordFn that appends the key and the value to a Buf. */
static void
copy_row(void *rows, Bytes key, Bytes value)
{
	buf_put_bytes(rows, key);
	buf_put_bytes(rows, value);
}

/* a number of meta; FATAL if it is missing or something else */
static uint64_t
get_number(const Buf *rows, Bytes name)
{
	Cursor cur = cursor_make(get_versioned(rows, name));
	uint64_t number;

	if (!cursor_get_u64be(&cur, &number) || cursor_left(&cur) != 0)
		table_refuse(TABLE_META, name, "the record is not a number");
	return number;
}

/* the same for a revision */
static int64_t
get_revision(const Buf *rows, Bytes name)
{
	uint64_t number = get_number(rows, name);

	if (number > INT64_MAX)
		table_refuse(TABLE_META, name, "the record is not a revision");
	return (int64_t) number;
}

/* a record of meta, behind its version byte; FATAL if it has another */
static Bytes
get_versioned(const Buf *rows, Bytes name)
{
	Cursor cur = cursor_make(buf_bytes(rows));
	Bytes key;
	Bytes value;

	do
	{
		if (!cursor_get_bytes(&cur, &key) || !cursor_get_bytes(&cur, &value))
			table_refuse(TABLE_META, name, "the record is missing");
	} while (!bytes_equal(key, name));
	if (value.len == 0 || value.data[0] != TABLES_RECORD_VERSION)
		table_refuse(TABLE_META, name, "the record is of an unknown version");
	return bytes_make(value.data + 1, value.len - 1);
}

/* The reverse of get_number(). */
static void
put_number(Tables *tables, Bytes name, uint64_t number)
{
	number = htobe64(number);
	(void) put_versioned(tables, name, bytes_make(&number, sizeof(number)));
}

/* The reverse of get_versioned().  Returns the tables' code. */
static int
put_versioned(Tables *tables, Bytes name, Bytes contents)
{
	Buf record = {0};
	int rc;

	buf_put_u8(&record, TABLES_RECORD_VERSION);
	buf_append(&record, contents.data, contents.len);
	rc = tables_put(tables, TABLE_META, name, buf_bytes(&record));
	buf_free(&record);
	return rc;
}
