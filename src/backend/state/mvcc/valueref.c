/*
 * valueref.c
 *    Leaves keys and values out of the large responses that apply makes.
 *
 * A transaction of a few bytes may return 64 MB.  All writers would wait while
 * the apply thread copies them, and the copy would take shared memory.  So the
 * response gets value references instead (common/valueref.h).
 *
 * Only a compaction frees a key or a value.  An entry reads nothing that an
 * earlier compaction frees.  The caller holds later ones back until the backend
 * has taken the response (raftworker/memory.c).
 *
 * Thread: apply.  Other processes never make value references.
 */
#include "server.h"

/* lib and utils */
#include "lib/pbwire.h"

/* this layer and below */
#include "common/valueref.h"
#include "mvcc_internal.h"

/* a response up to this size has no value references */
#define COPIED_BYTES (16 * 1024)
#define MIN_VALUEREF_BYTES (2 * sizeof(ValueRef))

static const Buf *borrower;
static Buf *refs;

void
valueref_begin(const Buf *out, Buf *list)
{
	Assert(borrower == NULL && list->len == 0);
	borrower = out;
	refs = list;
}

void
valueref_end(void)
{
	borrower = NULL;
	refs = NULL;
}

/* Append a field whose bytes belong to a KvVersion. */
void
valueref_put_field(Buf *out, unsigned field, Bytes bytes)
{
	ValueRef ref = {.bytes = bytes};

	if (out != borrower || bytes.len < MIN_VALUEREF_BYTES ||
		out->len + bytes.len <= COPIED_BYTES)
	{
		pbwire_put_bytes(out, field, bytes);
		return;
	}
	pbwire_tag(out, field, PBWIRE_BYTES);
	buf_put_varint(out, bytes.len);
	ref.offset = out->len;
	buf_append(refs, &ref, sizeof(ref));
}

/* The bytes that are left out of the response from this offset on. */
size_t
valueref_bytes_from(const Buf *out, size_t start)
{
	size_t n = out == borrower ? refs->len / sizeof(ValueRef) : 0;
	const ValueRef *list = n > 0 ? (const ValueRef *) refs->data : NULL;
	size_t bytes = 0;

	while (n > 0 && list[--n].offset >= start)
		bytes += list[n].bytes.len;
	return bytes;
}

/* The caller has inserted bytes into the response at this offset. */
void
valueref_shift(const Buf *out, size_t start, size_t inserted)
{
	size_t n = out == borrower ? refs->len / sizeof(ValueRef) : 0;
	ValueRef *list = n > 0 ? (ValueRef *) refs->data : NULL;

	while (n > 0 && list[--n].offset >= start)
		list[n].offset += inserted;
}
