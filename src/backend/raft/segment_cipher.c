/*
 * segment_cipher.c
 *    Encrypts the entries of a segment.
 *
 * In an encrypted segment the data of each record is an envelope.  Checksums
 * cover the envelope, so torn writes and damage are told apart without a key.
 * The context ties an entry to its place and to the header of its segment.
 * Otherwise a forged header could revive entries that the segment has replaced.
 */
#include "server.h"

/* system */
#include <endian.h>

/* this layer and below */
#include "raft/segment.h"
#include "storage/encryption/keyring.h"

#define LABEL UINT64_C(0x7972746e65676f6c) /* "logentry" */

typedef struct EntryContext
{
	uint64_t fields[8];
} EntryContext;

static EntryContext context_of(const SegmentHeader *header,
							   const LogEntry *entry);

/*
 * Like segment_batch_encode(), but encrypts the data of each entry with the
 * current data key.  The result is valid only in the segment with this header.
 */
void
segment_encrypt_batch(const SegmentHeader *header, SegmentChain *chain,
					  const LogEntry *entries, uint32_t n, Buf *out)
{
	const EnvelopeKey *key = &keyring_current()->key;
	LogEntry *encrypted = xmalloc(n * sizeof(*encrypted));
	Buf envelopes = {0};
	size_t size = 0;

	Assert(header->is_encrypted);
	for (uint32_t i = 0; i < n; i++)
		size += ENVELOPE_BYTES + entries[i].data.len;
	/* at once, so that the envelopes keep their addresses */
	(void) buf_reserve(&envelopes, size);
	for (uint32_t i = 0; i < n; i++)
	{
		EntryContext context = context_of(header, &entries[i]);

		encrypted[i] = entries[i];
		encrypted[i].data = bytes_make(envelopes.data + envelopes.len,
									   ENVELOPE_BYTES + entries[i].data.len);
		envelope_encrypt(key, bytes_make(&context, sizeof(context)),
						 entries[i].data, &envelopes);
	}
	segment_batch_encode(chain, encrypted, n, out);
	buf_free(&envelopes);
	free(encrypted);
}

/*
 * Make entry->data point to its plaintext in `room`, which is overwritten.  An
 * entry of an unencrypted segment is left as it is.  Returns false if the entry
 * is not authentic.
 */
bool
segment_decrypt_entry(const SegmentHeader *header, LogEntry *entry, Buf *room)
{
	EntryContext context = context_of(header, entry);

	if (!header->is_encrypted)
		return true;
	room->len = 0;
	if (!keyring_decrypt(bytes_make(&context, sizeof(context)), entry->data,
						 room))
		return false;
	entry->data = buf_bytes(room);
	return true;
}

/*
 * The fields that bind an entry to its position, in little-endian byte order.
 */
static EntryContext
context_of(const SegmentHeader *header, const LogEntry *entry)
{
	EntryContext context = {{LABEL, header->cluster_id, header->number,
							 header->first_index, header->salt, entry->index,
							 entry->term, entry->type}};

	for (size_t i = 0; i < lengthof(context.fields); i++)
		context.fields[i] = htole64(context.fields[i]);
	return context;
}
