/*
 * memberrows.c
 *    The rows that other members have in cluster-wide tables, such as sessions.
 *
 * The backend asks one member after the other, for each table, for each page.
 * After a failure it skips that member, so a statement waits only once for a
 * member that does not reply.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "console/memberrows.h"
#include "rowpage.h"
#include "state/membership/member.h"
#include "tables.h"

/* a page ends with the row that reaches this size; a row is under 2 kB */
#define PAGE_BYTES (MEMBERREQUEST_MAX_REPLY_BYTES - 4 * 1024)
/* limits for one table of one member */
#define MAX_TABLE_MIB 4
#define MAX_TABLE_S 10
/* of a reason that another member gives */
#define MAX_REASON_BYTES 300

struct MemberRows
{
	MemContext *mcx;
	const SqlExecQuery *query;
	Buf pages; /* a list for rowpage_begin_reading() */

	uint64_t members[STATUS_MAX_MEMBERS];
	uint32_t nmembers;

	/* the table that is being fetched */
	uint32_t member; /* index in members */
	uint32_t table;	 /* for sqlexec_cluster_wide_table() */
	uint32_t position;
	int64_t nrows;
	size_t pages_before; /* pages.len when it began */
	int64_t began_ms;
};

static const char *take_page(MemberRows *rows, const RowSource *source,
							 Cursor reply);
static const char *give_up_member(MemberRows *rows, Bytes reason);
static const char *make_warning(const MemberRows *rows, Bytes reason);
static void next_table(MemberRows *rows);
static void begin_table(MemberRows *rows, uint32_t member, uint32_t table);
static const RowSource *find_table(Bytes name);

/*
 * Note which members to ask.  Returns NULL if the query reads no cluster-wide
 * table, or if there is no other member.  The query must outlive the result.
 */
MemberRows *
memberrows_create(const SqlExecQuery *query, MemContext *mcx)
{
	MemberRows *rows;
	const StoreVersion *v;

	if (sqlexec_cluster_wide_table(query, 0) == NULL)
		return NULL;
	rows = mcx_alloc0(mcx, sizeof(*rows));
	rows->mcx = mcx;
	rows->query = query;
	buf_init(&rows->pages, mcx);
	v = store_pin();
	COWTREE_FOREACH (item, &v->members)
	{
		uint64_t id = container_of(item, MemberEntry, item)->id;

		if (id != atomic_load(&raftstatus_get()->member_id) &&
			rows->nmembers < lengthof(rows->members))
			rows->members[rows->nmembers++] = id;
	}
	store_unpin();
	begin_table(rows, 0, 0);
	return rows->nmembers > 0 ? rows : NULL;
}

/*
 * Describe the next page to fetch.  The position advances only with its reply.
 */
bool
memberrows_next_request(const MemberRows *rows, MemberRequest *request)
{
	if (rows->member == rows->nmembers)
		return false;
	*request = (MemberRequest) {
		.kind = MEMBERREQUEST_ROWS,
		.member_id = rows->members[rows->member],
		.table = bytes_from_cstr(
			sqlexec_cluster_wide_table(rows->query, rows->table)),
		.position = rows->position,
	};
	return true;
}

/*
 * Process a reply, which begins with an SQLSTATE.  A failed or malformed reply
 * does not fail the query: rows are left out, and a warning is returned.
 */
const char *
memberrows_take_reply(MemberRows *rows, Bytes reply)
{
	const char *table = sqlexec_cluster_wide_table(rows->query, rows->table);
	Cursor cur = cursor_make(reply);
	Bytes sqlstate = BYTES_EMPTY;
	const char *warning;

	Assert(rows->member < rows->nmembers);
	if (cursor_get_raw(&cur, strlen("00000"), &sqlstate) &&
		bytes_equal_cstr(sqlstate, "00000"))
		return take_page(rows, find_table(bytes_from_cstr(table)), cur);
	if (!bytes_equal_cstr(sqlstate, "0A000"))
		return give_up_member(rows, bytes_make(cur.pos, cursor_left(&cur)));
	/* an earlier release lacks this table, but may have the others */
	warning = make_warning(rows, bytes_make(cur.pos, cursor_left(&cur)));
	next_table(rows);
	return warning;
}

Bytes
memberrows_pages(const MemberRows *rows)
{
	return buf_bytes(&rows->pages);
}

/*
 * Serve one page to another member.  Rows are filtered by request->observer,
 * which the requesting member has determined.
 */
bool
memberrows_put_page(const MemberRequest *request, Buf *out)
{
	const RowSource *source = find_table(request->table);
	RowView view = {.identity = &(Identity) {.kind = IDENTITY_NONE},
					.observer = request->observer};
	RowStep step = ROW_HIDDEN;
	const RowValue *row;
	uint32_t *position;
	RowScan *scan;
	Buf page;

	if (source == NULL)
		return false;
	view.version = store_pin();
	scan = rowsource_open(source, &view);
	position = scan->state;
	*position = request->position;
	buf_init(&page, NULL);
	rowpage_put_head(source, &page);
	while (page.len < PAGE_BYTES &&
		   (step = rowsource_step(scan, &row)) != ROW_END)
	{
		if (step == ROW_FOUND)
			rowpage_put_row(source, row, &page);
	}
	buf_put_u32(out, step == ROW_END ? 0 : *position);
	buf_append(out, page.data, page.len);
	buf_free(&page);
	rowsource_close(scan);
	store_unpin();
	return true;
}

/* Keep a page, and choose the next one.  Returns a warning, or NULL. */
static const char *
take_page(MemberRows *rows, const RowSource *source, Cursor reply)
{
	bool has_position = cursor_get_u32(&reply, &rows->position);
	Bytes page = bytes_make(reply.pos, cursor_left(&reply));
	int64_t nrows = rowpage_count_rows(source, page);
	const char *warning = NULL;

	if (!has_position || nrows < 0)
		return give_up_member(rows,
							  BYTES_LITERAL("the member's reply is malformed"));
	buf_put_bytes(&rows->pages, page);
	rows->nrows += nrows;
	if (rows->position != 0)
	{
		if (rows->pages.len - rows->pages_before < MAX_TABLE_MIB << 20 &&
			clock_monotonic_ms() - rows->began_ms < MAX_TABLE_S * 1000)
			return NULL;
		warning = make_warning(
			rows, bytes_from_cstr(mcx_printf(
					  rows->mcx,
					  "its table %s was truncated after %" PRId64
					  " rows, at the limit of %d MiB or %d s",
					  source->name, rows->nrows, MAX_TABLE_MIB, MAX_TABLE_S)));
	}
	next_table(rows);
	return warning;
}

/* Skip the member's remaining tables.  Returns the warning. */
static const char *
give_up_member(MemberRows *rows, Bytes reason)
{
	const char *warning = make_warning(rows, reason);

	begin_table(rows, rows->member + 1, 0);
	return warning;
}

static const char *
make_warning(const MemberRows *rows, Bytes reason)
{
	const char *name =
		member_name(store_pin(), rows->members[rows->member], rows->mcx);

	store_unpin();
	return mcx_printf(rows->mcx,
					  "the result is missing rows from member %s: %s", name,
					  mcx_strndup(rows->mcx, reason.data,
								  size_min(reason.len, MAX_REASON_BYTES)));
}

/* Continue with the member's next table, or else with the next member. */
static void
next_table(MemberRows *rows)
{
	if (sqlexec_cluster_wide_table(rows->query, rows->table + 1) != NULL)
		begin_table(rows, rows->member, rows->table + 1);
	else
		begin_table(rows, rows->member + 1, 0);
}

static void
begin_table(MemberRows *rows, uint32_t member, uint32_t table)
{
	rows->member = member;
	rows->table = table;
	rows->position = 0;
	rows->nrows = 0;
	rows->pages_before = rows->pages.len;
	rows->began_ms = clock_monotonic_ms();
}

/* Return the cluster-wide table with this name, or NULL. */
static const RowSource *
find_table(Bytes name)
{
	const RowSource *source;

	for (uint32_t i = 0; (source = tables_get(i)) != NULL; i++)
	{
		if (source->is_cluster_wide && bytes_equal_cstr(name, source->name))
			break;
	}
	return source;
}
