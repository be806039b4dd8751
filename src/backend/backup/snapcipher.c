/*
 * snapcipher.c
 *    The encrypted form of a snapshot file.
 *
 *  file    := head, chunk ..., SHA-256 of all before it
 *  head    := summary, wrapped file key with its length, zeros up to 2048 bytes
 *  summary := "CLAVSNE1", cluster id, member id, time, index, term, timeline,
 *             revision, size of the database (u64 each)
 *  chunk   := an envelope of 32 KiB with the next bytes of the database; the
 *             last one is filled with zeros
 *
 * The context of a chunk is the summary and the chunk's number, so chunks
 * cannot be moved, and the file cannot be truncated.  The first chunk has a
 * header MAC (envelope.h) for the whole head.
 *
 * etcdctl saves only files whose size modulo 512 is that of the SHA-256.  The
 * hash also lets a backup job without keys check what it has saved.
 */
#include "server.h"

/* lib and utils */
#include "lib/errtext.h"

/* this layer and below */
#include "backup/snapcipher.h"
#include "common/dataformat.h"

#define MAGIC "CLAVSNE1"
#define SUMMARY_BYTES (8 + 8 * sizeof(uint64_t))
#define HEAD_BYTES 2048
#define CHUNK_BYTES ((size_t) 32 * 1024)
#define PLAIN_BYTES (CHUNK_BYTES - ENVELOPE_BYTES)

struct SnapEncryptor
{
	EnvelopeKey key;
	uint8_t head[HEAD_BYTES];
	Buf context; /* begins with the summary */
	uint64_t nchunks;
	uint64_t left_bytes; /* of the database */
};

static Bytes chunk_context(Buf *context, uint64_t number);
static void wipe_key(void *arg);

/*
 * Append the head of the file, and return an encryptor for the chunks.  Returns
 * NULL, with nothing appended, if file_key is malformed.
 */
SnapEncryptor *
snapcipher_begin(MemContext *mcx, Bytes file_key, const SnapSummary *summary,
				 Buf *out)
{
	SnapEncryptor *e = mcx_alloc0(mcx, sizeof(*e));
	const SnapMeta *meta = &summary->meta;
	size_t end = out->len + HEAD_BYTES;
	Bytes wrapped;

	mcx_on_reset(mcx, wipe_key, e);
	if (!keywrap_split_file_key(file_key, &e->key, &wrapped) ||
		wrapped.len > HEAD_BYTES - SUMMARY_BYTES - sizeof(uint16_t))
		return NULL;
	e->left_bytes = summary->database_bytes;
	buf_init(&e->context, mcx);
	buf_append(&e->context, MAGIC, strlen(MAGIC));
	buf_put_u64(&e->context, meta->cluster_id);
	buf_put_u64(&e->context, meta->member_id);
	buf_put_u64(&e->context, (uint64_t) meta->created_ms);
	buf_put_u64(&e->context, meta->applied_index);
	buf_put_u64(&e->context, meta->applied_term);
	buf_put_u64(&e->context, meta->timeline);
	buf_put_u64(&e->context, (uint64_t) summary->revision);
	buf_put_u64(&e->context, summary->database_bytes);

	buf_append(out, e->context.data, SUMMARY_BYTES);
	buf_put_bytes(out, wrapped);
	while (out->len < end)
		buf_put_u8(out, 0);
	memcpy(e->head, out->data + end - HEAD_BYTES, HEAD_BYTES);
	return e;
}

/*
 * Consume as many complete chunks from *plain as it contains.  Over all calls,
 * the caller must supply exactly the number of bytes given in the summary.
 */
void
snapcipher_encrypt(SnapEncryptor *e, Buf *plain, Buf *out)
{
	size_t done = 0;

	while (e->left_bytes > 0 &&
		   plain->len - done >= size_min(e->left_bytes, PLAIN_BYTES))
	{
		size_t n = size_min(e->left_bytes, PLAIN_BYTES);
		Bytes context = chunk_context(&e->context, e->nchunks);
		Bytes chunk;

		if (n < PLAIN_BYTES)
		{
			(void) buf_reserve(plain, PLAIN_BYTES);
			memset(plain->data + done + n, 0, PLAIN_BYTES - n);
		}
		chunk = bytes_make(plain->data + done, PLAIN_BYTES);
		if (e->nchunks++ == 0)
			envelope_encrypt_with_header(
				&e->key, context, bytes_make(e->head, HEAD_BYTES), chunk, out);
		else
			envelope_encrypt(&e->key, context, chunk, out);
		e->left_bytes -= n;
		done += n;
	}
	if (done == 0)
		return;
	plain->len -= done;
	memmove(plain->data, plain->data + done, plain->len);
}

uint64_t
snapcipher_file_bytes(uint64_t database_bytes)
{
	return HEAD_BYTES +
		   (database_bytes + PLAIN_BYTES - 1) / PLAIN_BYTES * CHUNK_BYTES;
}

/* Encrypt a database that is entirely in memory, under a new file key. */
void
snapcipher_write(const DataKey *key, const SnapSummary *summary, Bytes database,
				 Buf *out)
{
	MemContext *mcx = mcx_create(NULL, "encrypted snapshot");
	Buf file_key = {.mcx = mcx};
	Buf plain = {.mcx = mcx};
	SnapEncryptor *e;

	Assert(database.len == summary->database_bytes);
	keywrap_make_file_key(key, &file_key);
	e = snapcipher_begin(mcx, buf_bytes(&file_key), summary, out);
	secret_wipe(file_key.data, file_key.len);
	for (size_t at = 0; at < database.len; at += PLAIN_BYTES)
	{
		buf_append(&plain, database.data + at,
				   size_min(PLAIN_BYTES, database.len - at));
		snapcipher_encrypt(e, &plain, out);
	}
	Assert(e->left_bytes == 0);
	mcx_destroy(mcx);
}

/*
 * Parse the summary, which needs no key.  The summary is not authenticated
 * until snapcipher_decrypt() has succeeded.
 */
bool
snapcipher_peek(Bytes file, SnapSummary *summary)
{
	Cursor cur = cursor_make(file);
	uint64_t n[8];
	Bytes magic;

	if (!cursor_get_raw(&cur, strlen(MAGIC), &magic) ||
		!bytes_equal_cstr(magic, MAGIC))
		return false;
	for (size_t i = 0; i < lengthof(n); i++)
	{
		if (!cursor_get_u64(&cur, &n[i]))
			return false;
	}
	*summary = (SnapSummary) {
		.meta = {.cluster_id = n[0],
				 .member_id = n[1],
				 .created_ms = (int64_t) n[2],
				 .applied_index = n[3],
				 .applied_term = n[4],
				 .timeline = n[5]},
		.revision = (int64_t) n[6],
		.database_bytes = n[7],
	};
	return true;
}

/*
 * Authenticate and decrypt a whole untrusted file.  The caller checks the
 * trailing SHA-256.  After a failure, out may contain the first chunks.
 */
bool
snapcipher_decrypt(Bytes file, DataKey *key, Buf *out, char *error,
				   size_t error_size)
{
	size_t start = out->len;
	SnapSummary summary;
	EnvelopeKey file_key;
	Buf context = {0};
	Cursor head;
	Bytes wrapped;
	HeaderCheck check = HEADER_FORGED;
	uint64_t n = 0;

	if (!snapcipher_peek(file, &summary) || summary.database_bytes == 0 ||
		summary.database_bytes > file.len ||
		snapcipher_file_bytes(summary.database_bytes) + SNAPFILE_HASH_BYTES !=
			file.len)
		return errtext_fail(error, error_size, "its size is wrong");
	head = cursor_make(
		bytes_make(file.data + SUMMARY_BYTES, HEAD_BYTES - SUMMARY_BYTES));
	if (!cursor_get_bytes(&head, &wrapped))
		return errtext_fail(error, error_size, "its header is damaged");
	if (!keywrap_open_file_key(wrapped, key, &file_key, error, error_size))
		return false;

	buf_append(&context, file.data, SUMMARY_BYTES);
	(void) buf_reserve(out, file.len);
	while (out->len - start < summary.database_bytes &&
		   envelope_decrypt(&file_key, chunk_context(&context, n),
							bytes_make(file.data + HEAD_BYTES + n * CHUNK_BYTES,
									   CHUNK_BYTES),
							out))
		n++;
	if (n > 0)
		check = envelope_check_header(
			&file_key, chunk_context(&context, 0),
			bytes_make(file.data, HEAD_BYTES),
			bytes_make(file.data + HEAD_BYTES, CHUNK_BYTES));
	buf_free(&context);
	secret_wipe(&file_key, sizeof(file_key));
	if (out->len - start < summary.database_bytes)
		return errtext_fail(error, error_size,
							"chunk %" PRIu64 " is not authentic", n);
	/* all releases that write format 8 or later add the MAC */
	if (check == HEADER_UNVERIFIED)
		return errtext_fail(error, error_size, "its format is %s",
							dataformat_problem(0));
	if (check == HEADER_FORGED)
		return errtext_fail(error, error_size, "its header is not authentic");
	out->len = start + summary.database_bytes;
	return true;
}

/* Replace whatever follows the summary in *context with the chunk's number. */
static Bytes
chunk_context(Buf *context, uint64_t number)
{
	Assert(context->len >= SUMMARY_BYTES);
	context->len = SUMMARY_BYTES;
	buf_put_u64(context, number);
	return buf_bytes(context);
}

static void
wipe_key(void *arg)
{
	SnapEncryptor *e = arg;

	secret_wipe(&e->key, sizeof(e->key));
}
