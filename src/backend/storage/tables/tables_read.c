/*
 * tables_read.c
 *    Reads the tables at start, and refuses invalid records.
 *
 * A table may be damaged, or written by another release or by another program.
 * A record that is missing, cannot be decoded or is out of order stops the
 * start.  The message names table and key and says what to do.  A user that has
 * lost its password, or a role that has lost a bound, would be worse than a
 * server that does not start.  Messages never show values.
 *
 * This file does not interpret the records: state/apply/load.c puts them into
 * the store.  Only the table "meta" is read here.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <stdarg.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "persist_internal.h"
#include "storage/encryption/keyring.h"

/* longest key that a message shows */
#define SHOWN_KEY_BYTES 64

typedef struct Scan
{
	TableRecordFn fn;
	void *arg;
	uint64_t nrecords;
} Scan;

static bool scan_record(void *arg, Bytes key, Bytes value);
static uint64_t get_number(const TableReader *reader, Bytes name);
static int64_t get_revision(const TableReader *reader, Bytes name);
static void get_versioned(const TableReader *reader, Bytes name, Buf *out);
static void show_key(Bytes key, Buf *out);

void
table_get(const TableReader *reader, TableId table, Bytes key, Buf *out)
{
	bool found;
	int rc = reader->ops->get(reader->env, table, key, out, &found);

	if (rc != 0)
		elog_fatal_hint(NULL, tables_hint(rc),
						"could not read \"%.*s\" in table \"%s\": %s",
						(int) key.len, (const char *) key.data,
						table_name(table), reader->ops->text(reader->env, rc));
	if (!found)
		table_refuse(table, key, "the record is missing");
}

uint64_t
table_scan(const TableReader *reader, TableId table, TableRecordFn fn,
		   void *arg)
{
	Scan scan = {.fn = fn, .arg = arg};
	int rc = reader->ops->scan(reader->env, table, scan_record, &scan);

	if (rc != 0)
		elog_fatal_hint(NULL, tables_hint(rc),
						"could not read table \"%s\" after %" PRIu64
						" records: %s",
						table_name(table), scan.nrecords,
						reader->ops->text(reader->env, rc));
	return scan.nrecords;
}

static bool
scan_record(void *arg, Bytes key, Bytes value)
{
	Scan *scan = arg;

	scan->fn(scan->arg, key, value);
	scan->nrecords++;
	return true;
}

void
table_refuse(TableId table, Bytes key, const char *fmt, ...)
{
	char reason[256];
	Buf text;
	va_list args;

	va_start(args, fmt);
	vsnprintf(reason, sizeof(reason), fmt, args);
	va_end(args);
	buf_init(&text, NULL);
	show_key(key, &text);
	elog_fatal_hint(NULL, DAMAGE_HINT, "table \"%s\" is invalid at key %s: %s",
					table_name(table), (char *) text.data, reason);
}

/* A table that cannot be read is reported by the next reader. */
bool
tables_are_encrypted(const TableReader *reader)
{
	Buf row = {0};
	bool found;
	int rc =
		reader->ops->get(reader->env, TABLE_META, META_DIGEST, &row, &found);

	buf_free(&row);
	return rc == 0 && found;
}

/* The format comes first, because it says how to read the rest. */
void
tables_read_meta(const TableReader *reader, PersistMeta *meta)
{
	uint64_t format;

	if (keyring_current() == NULL && tables_are_encrypted(reader))
		elog_fatal_hint(
			NULL,
			"Restore claviger.keyring, and set encryption_key_file or encryption_key_command.",
			"the tables are encrypted, but there is no keyring");
	format = get_number(reader, META_FORMAT);
	if (format != TABLES_FORMAT_VERSION)
		elog_fatal_hint(
			NULL,
			"Start the release that wrote them, or specify another data directory.",
			"the tables have format %" PRIu64 "; this release "
			"reads format %d",
			format, TABLES_FORMAT_VERSION);
	meta->cluster_id = get_number(reader, META_CLUSTER_ID);
	if (meta->cluster_id == 0)
		table_refuse(TABLE_META, META_CLUSTER_ID, "a cluster id is never 0");
	meta->member_id = get_number(reader, META_MEMBER_ID);
	if (meta->member_id == 0)
		table_refuse(TABLE_META, META_MEMBER_ID, "a member id is never 0");
	meta->applied_index = get_number(reader, META_APPLIED_INDEX);
	meta->applied_term = get_number(reader, META_APPLIED_TERM);
	if ((meta->applied_index == 0) != (meta->applied_term == 0))
		table_refuse(TABLE_META, META_APPLIED_TERM,
					 "term %" PRIu64
					 " is inconsistent with applied index %" PRIu64,
					 meta->applied_term, meta->applied_index);
	meta->kv_revision = get_revision(reader, META_KV_REVISION);
	if (meta->kv_revision < 1)
		table_refuse(TABLE_META, META_KV_REVISION,
					 "a revision is never below 1");
	meta->compacted_revision = get_revision(reader, META_COMPACTED_REVISION);
	if (meta->compacted_revision > meta->kv_revision)
		table_refuse(TABLE_META, META_COMPACTED_REVISION,
					 "compacted revision %" PRId64
					 " is beyond revision %" PRId64,
					 meta->compacted_revision, meta->kv_revision);
	meta->configuration_index = get_number(reader, META_CONFIGURATION_INDEX);
	buf_init(&meta->configuration, NULL);
	get_versioned(reader, META_CONFIGURATION, &meta->configuration);
}

/* a number of meta; FATAL if it is missing or something else */
static uint64_t
get_number(const TableReader *reader, Bytes name)
{
	Buf record;
	Cursor cur;
	uint64_t number;

	buf_init(&record, NULL);
	get_versioned(reader, name, &record);
	cur = cursor_make(buf_bytes(&record));
	if (record.len != sizeof(number) || !cursor_get_u64be(&cur, &number))
		table_refuse(TABLE_META, name, "the record is not a number");
	buf_free(&record);
	return number;
}

static int64_t
get_revision(const TableReader *reader, Bytes name)
{
	uint64_t number = get_number(reader, name);

	if (number > INT64_MAX)
		table_refuse(TABLE_META, name, "the record is not a revision");
	return (int64_t) number;
}

/* a record of meta, behind its version byte; FATAL if it has another */
static void
get_versioned(const TableReader *reader, Bytes name, Buf *out)
{
	table_get(reader, TABLE_META, name, out);
	if (out->len == 0 || out->data[0] != TABLES_RECORD_VERSION)
		table_refuse(TABLE_META, name, "the record is of an unknown version");
	memmove(out->data, out->data + 1, --out->len);
}

/* in hex, and as text if it can be read; ends with a zero */
static void
show_key(Bytes key, Buf *out)
{
	size_t n = size_min(key.len, SHOWN_KEY_BYTES);
	bool is_text = n > 0;

	buf_printf(out, "0x");
	for (size_t i = 0; i < n; i++)
	{
		buf_printf(out, "%02x", key.data[i]);
		is_text = is_text && isprint(key.data[i]);
	}
	if (key.len > n)
		buf_printf(out, "... (%zu bytes)", key.len);
	if (is_text)
		buf_printf(out, " (\"%.*s%s\")", (int) n, (const char *) key.data,
				   key.len > n ? "..." : "");
	buf_put_u8(out, '\0');
}
