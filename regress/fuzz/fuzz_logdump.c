/*
 * fuzz_logdump.c
 *    The lines of clav_logdump for arbitrary entries: they are printable ASCII,
 *    the JSON form is valid, and no hash of a password or token shows in them.
 *    Only a revoked token is named by its fingerprint
 *    (doc/reference/inspecting.md).
 */
#include "server.h"

/* libraries */
#include <jansson.h>

/* this layer and below */
#include "../../src/frontend/logdump/filter.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static Bytes
make_line(const DecodedEntry *entry, bool is_json, MemContext *mcx)
{
	Line line = {.text.mcx = mcx, .is_json = is_json};

	line_begin(&line);
	describe_entry(&line, entry, true);
	line_end(&line);
	for (size_t i = 0; i + 1 < line.text.len; i++)
	{
		if (line.text.data[i] < ' ' || line.text.data[i] > '~')
			abort();
	}
	return buf_bytes(&line.text);
}

static void
change_secrets(LogOp *op)
{
	if (op->kind == LOGOP_USER_ADD || op->kind == LOGOP_USER_CHANGE_PASSWORD)
		op->user.phc = BYTES_LITERAL("other");
	else if (op->kind == LOGOP_USER_REHASH)
		op->rehash.phc = BYTES_LITERAL("other");
	else if (op->kind == LOGOP_LOGIN)
		memset(op->authenticate.token_hash, 'x', TOKEN_HASH_BYTES);
}

static void
try_entry(const LogEntry *log, MemContext *mcx)
{
	Filter filter = {
		.last_index = UINT64_MAX,
		.has_prefix = true,
		.prefix = BYTES_LITERAL("a"),
	};
	DecodedEntry entry = describe_decode(log, mcx);
	Bytes text = make_line(&entry, false, mcx);
	Bytes json = make_line(&entry, true, mcx);
	json_t *object =
		json_loadb((const char *) json.data, json.len,
				   JSON_REJECT_DUPLICATES | JSON_DECODE_INT_AS_REAL, NULL);

	(void) filter_accepts(&filter, &entry);
	change_secrets(&entry.op);
	if (object == NULL || !bytes_equal(text, make_line(&entry, false, mcx)))
		abort();
	json_decref(object);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	MemContext *mcx = mcx_create(NULL, "fuzz");

	try_entry(&(LogEntry) {1, 1, ENTRY_COMMAND, {data, size}}, mcx);
	try_entry(&(LogEntry) {1, 1, ENTRY_CONFIGURATION, {data, size}}, mcx);
	mcx_destroy(mcx);
	return 0;
}
