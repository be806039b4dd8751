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
 * the store.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <stdarg.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "storage/tables/tables.h"

/* longest key that a message shows */
#define SHOWN_KEY_BYTES 64

typedef struct Scan
{
	TableRecordFn fn;
	void *arg;
	uint64_t nrecords;
} Scan;

static void count_record(void *arg, Bytes key, Bytes value);
static void show_key(Bytes key, Buf *out);

/* Exit with the tables' message and hint unless rc is 0. */
void
tables_require(const Tables *tables, int rc)
{
	if (rc != 0)
		elog_fatal_hint_errno(rc, NULL, tables_hint(tables), "%s",
							  tables_error(tables));
}

/* Call fn for each record, and return their number. */
uint64_t
table_scan(Tables *tables, TableId table, TableRecordFn fn, void *arg)
{
	Scan scan = {.fn = fn, .arg = arg};

	tables_require(tables, tables_scan(tables, table, count_record, &scan));
	return scan.nrecords;
}

/* Exit because of an invalid record.  The reason must not contain values. */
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

/* A TableRecordFn that counts for a Scan, and calls its function. */
static void
count_record(void *arg, Bytes key, Bytes value)
{
	Scan *scan = arg;

	scan->fn(scan->arg, key, value);
	scan->nrecords++;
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
