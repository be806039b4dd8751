/*
 * corrupt_report.c
 *    Log lines that describe a mismatch between members.
 *
 * The lines have no hashes, because readers of the log could test guesses of
 * the data with them.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "raftworker/corrupt/corrupt_report.h"
#include "state/membership/member.h"

void
corrupt_report_mismatch(const StoreVersion *v, const Round *round,
						const RoundMember *member)
{
	const Digest *majority = round_majority(round);
	char label[MEMBER_LABEL_BYTES];
	Buf tables;

	Assert(round_has_mismatch(round) && round_has_digest(member));
	buf_init(&tables, NULL);
	for (DigestTable t = 0; t < DIGEST_TABLES; t++)
	{
		if (round_table_status(round, member, t) == ROUND_MEMBER_EQUAL)
			continue;
		buf_printf(&tables, "%s%s", tables.len > 0 ? ", " : "",
				   digest_table_name(t));
	}
	Assert(tables.len > 0);
	member_label(v, member->id, label);
	elog_error("member %s %s at index %" PRIu64 ": %.*s", label,
			   majority != NULL ? "differs from the majority" :
								  "has no majority for its state",
			   round->index, (int) tables.len, (const char *) tables.data);
	buf_free(&tables);
}
