/*
 * agreed.c
 *    The one sequence: what any member has committed.
 *
 * The first member that commits an index fixes what is there for all.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "sim.h"

uint64_t agreed_last = 1;

static Agreed *agreed;
static size_t agreed_cap;

const Agreed *
agreed_at(uint64_t index)
{
	Assert(index > 1 && index <= agreed_last);
	return &agreed[index];
}

void
agreed_commit(uint64_t member, const LogEntry *entry)
{
	const Agreed *known;

	if (entry->index > agreed_last)
	{
		if (entry->index != agreed_last + 1)
			violation("member %" PRIu64 " commits %" PRIu64 " after %" PRIu64,
					  member, entry->index, agreed_last);
		if (entry->index >= agreed_cap)
		{
			agreed_cap = agreed_cap == 0 ? 4096 : agreed_cap * 2;
			agreed = xrealloc(agreed, agreed_cap * sizeof(*agreed));
		}
		agreed[++agreed_last] =
			(Agreed) {entry->term, entry->type, bytes_keep(entry->data)};
		if (entry->type == ENTRY_COMMAND)
			ledger_commit(entry);
		return;
	}
	known = &agreed[entry->index];
	if (known->term != entry->term || known->type != entry->type ||
		!bytes_equal(known->data, entry->data))
		violation("member %" PRIu64 " commits another entry at %" PRIu64
				  ": term %" PRIu64 " instead of %" PRIu64,
				  member, entry->index, entry->term, known->term);
}

Bytes
agreed_operation(uint64_t index)
{
	const Agreed *entry = agreed_at(index);
	Bytes command = raft_entry_command(&(LogEntry) {
		.type = entry->type,
		.data = entry->data,
	});

	if (command.len > 0)
		command.len -= sizeof(uint64_t);
	return command;
}
