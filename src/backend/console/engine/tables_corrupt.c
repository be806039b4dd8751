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

#define CORRUPTION_CHECKS_COLUMNS(COLUMN) \
	COLUMN(at, PG_TIMESTAMPTZ, NOT_NULL, \
		   "When this member finished hashing its tables.") \
	COLUMN(log_index, PG_INT8, NOT_NULL, \
		   "The log entry at which the members were compared.") \
	COLUMN(is_latest, PG_BOOL, NOT_NULL, \
		   "Whether it is the latest corruption check.") \
	COLUMN(member, PG_TEXT, NOT_NULL, "Id of a member.") \
	COLUMN(name, PG_TEXT, NULLABLE, "Its name, unless it was removed.") \
	COLUMN(table_name, PG_TEXT, NOT_NULL, \
		   "The part of its state that was hashed.") \
	COLUMN( \
		hash, PG_TEXT, NULLABLE, \
		"The hash, if the member has reported one and the reader may take snapshots.") \
	COLUMN( \
		result, PG_TEXT, NOT_NULL, \
		"equal, differs (from the majority), no majority, missing, or other release.")
ROW_DEFINE(CorruptionChecksRow, corruption_checks_columns,
		   CORRUPTION_CHECKS_COLUMNS);

/* A round has a row for each member and table; this is row i. */
static void
put_comparison(RowScan *scan, CorruptionChecksRow *row, const Round *round,
			   uint32_t i)
{
	const CorruptionCheckScan *s = scan->state;
	const RoundMember *member = &round->members[i / DIGEST_TABLES];
	const MemberEntry *entry = member_find(scan->view->version, member->id);
	DigestTable table = i % DIGEST_TABLES;
	const AccessOp snapshot = {.need = NEED_ROLE_OR_ADMIN,
							   .name = BYTES_LITERAL(AUTH_ROLE_SNAPSHOT)};

	row->at = row_time(round->at_ms);
	row->log_index = row_number((int64_t) round->index);
	row->is_latest = row_number(round == &s->status.latest);
	row->member = row_text(bytes_from_cstr(
		mcx_printf(rowsource_row_memory(scan), "%" PRIx64, member->id)));
	if (entry != NULL)
		row->name = row_stored(member_info(entry).name);
	row->table_name = row_literal(digest_table_name(table));
	/* a hash lets its reader test guesses of the data */
	if (round_has_digest(member) && row_access(scan->view, snapshot))
	{
		row_access_note_use(scan->view, snapshot);
		row->hash = row_text(bytes_from_cstr(
			mcx_printf(rowsource_row_memory(scan), "%016" PRIx64,
					   member->digest.hashes[table])));
	}
	row->result =
		row_literal(results[round_table_status(round, member, table)]);
}

/*
 * The next row of corruption_checks: the latest round first, then the last
 * round that found a mismatch.
 */
static RowStep
corruption_checks_next(RowScan *scan, void *out)
{
	CorruptionChecksRow *row = out;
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
