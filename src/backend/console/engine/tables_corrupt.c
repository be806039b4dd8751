/*
 * tables_corrupt.c
 *    The table corruption_checks: the members' hashes, and mismatches.
 */
#include "server.h"

/* this layer and below */
#include "raftworker/corrupt/corrupt_status.h"
#include "rowaccess.h"
#include "state/membership/member.h"
#include "tables.h"

typedef struct CorruptionCheckScan
{
	uint32_t i; /* rows given */
	CorruptStatus status;
} CorruptionCheckScan;

static const char *const results[] = {
	[ROUND_MEMBER_MISSING] = "missing",
	[ROUND_MEMBER_OTHER_RELEASE] = "other release",
	[ROUND_MEMBER_UNDECIDED] = "no majority",
	[ROUND_MEMBER_EQUAL] = "equal",
	[ROUND_MEMBER_MISMATCH] = "differs",
};

/* A round has a row for each member and table; this is row i. */
static void
put_comparison(RowScan *scan, RowValue *row, const Round *round, uint32_t i)
{
	const CorruptionCheckScan *s = scan->state;
	const RoundMember *member = &round->members[i / DIGEST_TABLES];
	const MemberEntry *entry = member_find(scan->view->version, member->id);
	DigestTable table = i % DIGEST_TABLES;
	const AccessOp snapshot = {.need = NEED_ROLE_OR_ADMIN,
							   .name = BYTES_LITERAL(AUTH_ROLE_SNAPSHOT)};

	row[0] = row_time(round->at_ms);
	row[1] = row_number((int64_t) round->index);
	row[2] = row_number(round == &s->status.latest);
	row[3] = row_text(bytes_from_cstr(
		mcx_printf(rowsource_row_memory(scan), "%" PRIx64, member->id)));
	if (entry != NULL)
		row[4] = row_stored(member_info(entry).name);
	row[5] = row_literal(digest_table_name(table));
	/* a hash lets its reader test guesses of the data */
	if (round_has_digest(member) && row_access(scan->view, snapshot))
	{
		row_access_note_use(scan->view, snapshot);
		row[6] = row_text(bytes_from_cstr(
			mcx_printf(rowsource_row_memory(scan), "%016" PRIx64,
					   member->digest.hashes[table])));
	}
	row[7] = row_literal(results[round_table_status(round, member, table)]);
}

/*
 * The next row of corruption_checks: the latest round first, then the last
 * round that found a mismatch.
 */
static RowStep
corruption_checks_next(RowScan *scan, RowValue *row)
{
	CorruptionCheckScan *s = scan->state;
	const Round *latest = &s->status.latest;
	const Round *difference = &s->status.mismatch;
	uint32_t i = s->i++;

	if (!row_access_server(scan->view))
		return ROW_END;
	if (i == 0)
		corrupt_status_read(&s->status);
	if (i < latest->nmembers * DIGEST_TABLES)
	{
		put_comparison(scan, row, latest, i);
		return ROW_FOUND;
	}
	i -= latest->nmembers * DIGEST_TABLES;
	if (difference->index == latest->index ||
		i >= difference->nmembers * DIGEST_TABLES)
		return ROW_END;
	put_comparison(scan, row, difference, i);
	return ROW_FOUND;
}

static const RowColumn corruption_checks_columns[] = {
	ROW_COLUMN("at", PG_TIMESTAMPTZ,
			   "When this member finished hashing its tables."),
	ROW_COLUMN("log_index", PG_INT8,
			   "The log entry at which the members were compared."),
	ROW_COLUMN("is_latest", PG_BOOL,
			   "Whether it is the latest corruption check."),
	ROW_COLUMN("member", PG_TEXT, "Id of a member."),
	ROW_COLUMN_OR_NULL("name", PG_TEXT, "Its name, unless it was removed."),
	ROW_COLUMN("table_name", PG_TEXT, "The part of its state that was hashed."),
	ROW_COLUMN_OR_NULL(
		"hash", PG_TEXT,
		"The hash, if the member has reported one and the reader may take snapshots."),
	ROW_COLUMN(
		"result", PG_TEXT,
		"equal, differs (from the majority), no majority, missing, or other release."),
};

const RowSource table_corruption_checks = {
	.schema = "public",
	.name = "corruption_checks",
	.oid = 20040,
	.comment =
		"The latest corruption check, and the latest that found a mismatch.",
	ROW_COLUMNS(corruption_checks_columns),
	.usual_rows = 3 * DIGEST_TABLES,
	.state_bytes = sizeof(CorruptionCheckScan),
	.next = corruption_checks_next,
};
