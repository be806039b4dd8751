/*
 * fuzz_permhistory.c
 *    Any bytes as a row of the history of permissions, also of release 2.0.
 *
 * A row that the loader accepts must be readable, and must become a statement.
 */
#include "server.h"

/* this layer and below */
#include "authstore/permhistory.h"
#include "backup/snapconvert.h"
#include "common/dataformat.h"
#include "console/changetext.h"

#define KEY BYTES_LITERAL("history/\0\0\0\0\0\0\0\0\1")

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Load the row from a snapshot of this format into an empty store. */
static void
try_row(Bytes row, uint32_t format)
{
	static bool has_store; /* kept while it is empty, which is much faster */
	const uint8_t tag = state_kinds[STATE_PERM_HISTORY].tag;
	MemContext *mcx = mcx_create(NULL, "statement");
	PermHistoryRecord record;
	bool is_loaded;

	if (!has_store)
		store_create_private();
	store_draft()->format = format;
	is_loaded =
		snapconvert_load_record(store_draft(), NULL, tag, KEY, row) == NULL;
	if (format == DATA_FORMAT_NEWEST &&
		is_loaded != (permhistory_load(NULL, KEY, row) == NULL))
		abort();
	if (is_loaded && (!permhistory_seek(store_draft(), 0, &record) ||
					  changetext_statement(mcx, &record.change)[0] == '\0'))
		abort();
	mcx_destroy(mcx);
	has_store = !is_loaded;
	if (is_loaded)
		store_destroy();
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	try_row(bytes_make(data, size), 7);
	try_row(bytes_make(data, size), DATA_FORMAT_NEWEST);
	return 0;
}
