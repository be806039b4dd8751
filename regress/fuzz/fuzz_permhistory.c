/*
 * fuzz_permhistory.c
 *    Any bytes as a row of the history of permissions.
 *
 * A row that the loader accepts must be readable, and must become a statement.
 */
#include "server.h"

/* this layer and below */
#include "authstore/permhistory.h"
#include "console/changetext.h"

#define KEY BYTES_LITERAL("history/\0\0\0\0\0\0\0\0\1")

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static bool has_store; /* kept while it is empty, which is much faster */
	const Bytes row = bytes_make(data, size);
	MemContext *mcx = mcx_create(NULL, "statement");
	PermHistoryRecord record;
	bool is_loaded;

	if (!has_store)
		store_create_private();
	is_loaded = permhistory_load(store_draft(), KEY, row) == NULL;
	if (is_loaded != (permhistory_load(NULL, KEY, row) == NULL))
		abort();
	if (is_loaded && (!permhistory_seek(store_draft(), 0, &record) ||
					  changetext_statement(mcx, &record.change)[0] == '\0'))
		abort();
	mcx_destroy(mcx);
	has_store = !is_loaded;
	if (is_loaded)
		store_destroy();
	return 0;
}
