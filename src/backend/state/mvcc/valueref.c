/*
 * valueref.c
 *    Leaves keys and values out of the responses that apply makes.
 *
 * Such a response lies in store memory, where no value may be plain.  And a
 * transaction of a few bytes may return 64 MB: all writers would wait while the
 * apply thread copies them.  So the response gets value references instead
 * (common/valueref.h), for all values and for the keys of a large response.
 *
 * Only a compaction frees a key or a value.  An entry reads nothing that an
 * earlier compaction frees.  The caller holds later ones back until the backend
 * has taken the response (raftworker/health/mempressure.c).
 *
 * Thread: apply.  Other processes never make value references.
 */
#include "server.h"

/* lib and utils */
#include "lib/pbwire.h"
#include "utils/budget.h"

/* this layer and below */
#include "common/valueref.h"
#include "mvcc_internal.h"
#include "state/mvcc/valuecipher.h"

/* a response up to this size has its keys */
#define COPIED_BYTES (16 * 1024)
#define MIN_VALUEREF_BYTES (2 * sizeof(ValueRef))

static const Buf *borrower;
static Buf *refs;
static bool is_dropped;

void
valueref_begin(const Buf *out, Buf *list)
{
	Assert(borrower == NULL && list->len == 0);
	borrower = out;
	refs = list;
	is_dropped = false;
}

bool
valueref_end(void)
{
	borrower = NULL;
	refs = NULL;
	return !is_dropped;
}

/*
 * Is `out` a response of apply that has no room for more_bytes?  The caller
 * then skips its part of the response, and the entry is carried out as usual.
 */
bool
valueref_drops_response(const Buf *out, size_t more_bytes)
{
	if (out == NULL || out != borrower)
		return false;
	is_dropped |= out->len + refs->len + more_bytes > server_budget.entry_bytes;
	return is_dropped;
}

/*
 * Append a field with the key or the value of a version, unless that is empty.
 */
bool
valueref_put_field(Buf *out, unsigned field, const KvVersion *kv, bool is_value)
{
	ValueRef ref = {.kv = kv, .is_value = is_value};
	const size_t len = valueref_len(&ref);

	if (len == 0)
		return true;
	pbwire_tag(out, field, PBWIRE_BYTES);
	buf_put_varint(out, len);
	if (out != borrower || (!is_value && (len < MIN_VALUEREF_BYTES ||
										  out->len + len <= COPIED_BYTES)))
		return valueref_read(&ref, 1, out);
	ref.offset = out->len;
	buf_append(refs, &ref, sizeof(ref));
	return true;
}

size_t
valueref_len(const ValueRef *ref)
{
	return ref->is_value ? ref->kv->value_len : ref->kv->item.key_len;
}

bool
valueref_read(const ValueRef *ref, size_t n, Buf *out)
{
	if (!ref->is_value)
	{
		buf_append(out, kvversion_key(ref->kv).data, ref->kv->item.key_len);
		return true;
	}
	if (n > 1 && !valuecipher_has_key(ref->kv))
	{
		const KvVersion *kvs[MVCC_PREFETCH_VERSIONS];

		n = size_min(n, lengthof(kvs));
		for (size_t i = 0; i < n; i++)
			kvs[i] = ref[i].kv;
		valuecipher_prefetch(kvs, n);
	}
	return valuecipher_read(ref->kv, out);
}

/* The bytes that are left out of the response from this offset on. */
size_t
valueref_bytes_from(const Buf *out, size_t start)
{
	size_t n = out == borrower ? refs->len / sizeof(ValueRef) : 0;
	const ValueRef *list = n > 0 ? (const ValueRef *) refs->data : NULL;
	size_t bytes = 0;

	while (n > 0 && list[--n].offset >= start)
		bytes += valueref_len(&list[n]);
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
