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
	const Bytes row = bytes_make(data, size);
	PermHistoryRecord record;
	MemContext *mcx;

	if (permhistory_load(NULL, KEY, row) != NULL)
		return 0;
	store_use_populate_thread(false);
	if (!store_create((size_t) 64 * 1024 * 1024))
		abort();
	store_attach_writer();
	mcx = mcx_create(NULL, "statement");
	if (permhistory_load(store_draft(), KEY, row) != NULL ||
		!permhistory_seek(store_draft(), 0, &record) ||
		changetext_statement(mcx, &record.change)[0] == '\0')
		abort();
	mcx_destroy(mcx);
	store_destroy();
	return 0;
}
