/*
 * keyrange.c
 *    Ranges of keys: made from etcd's (key, range_end), and compared.
 *
 * Only this file knows what range_end 0x00 and an empty range_end mean.
 */
#include "server.h"

/* this layer and below */
#include "common/keyrange.h"

static const uint8_t open_end[1] = {0x00};

static bool is_open_end(Bytes range_end);

/* The result borrows both. */
KeyRange
keyrange_make(Bytes key, Bytes range_end)
{
	if (range_end.len == 0)
		return (KeyRange) {.kind = KEYRANGE_POINT, .begin = key};
	if (is_open_end(range_end))
		return (KeyRange) {.kind = KEYRANGE_FROM, .begin = key};
	return (KeyRange) {.kind = KEYRANGE_SPAN, .begin = key, .end = range_end};
}

/* The end is the prefix up to its last byte below 0xff, with that byte plus 1.
 */
KeyRange
keyrange_prefix(Bytes prefix, uint8_t *end)
{
	size_t len = prefix.len;

	if (len == 0)
		return KEYRANGE_ALL;
	while (len > 0 && prefix.data[len - 1] == 0xff)
		len--;
	if (len == 0)
		return (KeyRange) {.kind = KEYRANGE_FROM, .begin = prefix};
	memcpy(end, prefix.data, len);
	end[len - 1]++;
	return (KeyRange) {KEYRANGE_SPAN, prefix, bytes_make(end, len)};
}

/* The result still borrows the prefix. */
KeyRange
keyrange_prefix_alloc(MemContext *mcx, Bytes prefix)
{
	return keyrange_prefix(prefix, mcx_alloc(mcx, prefix.len));
}

Bytes
keyrange_common_prefix(const KeyRange *range)
{
	Bytes begin = range->begin;
	size_t len = 0;

	if (range->kind == KEYRANGE_POINT)
		return begin;
	if (range->kind == KEYRANGE_SPAN)
	{
		len = bytes_common_length(begin, range->end);
		/* unless the end is the first key behind a longer prefix */
		if (len == begin.len || range->end.len != len + 1 ||
			range->end.data[len] != begin.data[len] + 1)
			return bytes_make(begin.data, len);
		len++;
	}
	while (len < begin.len && begin.data[len] == 0xff)
		len++;
	return bytes_make(begin.data, len);
}

Bytes
keyrange_common_directory(const KeyRange *a, const KeyRange *b)
{
	const size_t common = bytes_common_length(keyrange_common_prefix(a),
											  keyrange_common_prefix(b));
	size_t len = common;

	while (len > 1 && a->begin.data[len - 1] != '/')
		len--;
	return bytes_make(a->begin.data, len > 1 ? len : common);
}

bool
keyrange_is_empty(const KeyRange *range)
{
	return range->kind == KEYRANGE_SPAN &&
		   bytes_compare(range->begin, range->end) >= 0;
}

bool
keyrange_contains(const KeyRange *range, Bytes key)
{
	if (range->kind == KEYRANGE_POINT)
		return bytes_equal(range->begin, key);
	return bytes_compare(range->begin, key) <= 0 &&
		   !keyrange_is_past(range, key);
}

bool
keyrange_is_past(const KeyRange *range, Bytes key)
{
	switch (range->kind)
	{
		case KEYRANGE_POINT:
			return bytes_compare(key, range->begin) > 0;
		case KEYRANGE_SPAN:
			return bytes_compare(key, range->end) >= 0;
		case KEYRANGE_FROM:
			return false;
	}
	/* an invalid kind contains no key */
	return true;
}

bool
keyrange_overlaps(const KeyRange *a, const KeyRange *b)
{
	return !keyrange_is_empty(a) && !keyrange_is_empty(b) &&
		   !keyrange_is_past(a, b->begin) && !keyrange_is_past(b, a->begin);
}

bool
keyrange_covers(const KeyRange *outer, const KeyRange *inner)
{
	if (!keyrange_contains(outer, inner->begin))
		return false;
	if (inner->kind == KEYRANGE_POINT || outer->kind == KEYRANGE_FROM)
		return true;
	return inner->kind == KEYRANGE_SPAN && outer->kind == KEYRANGE_SPAN &&
		   bytes_compare(inner->end, outer->end) <= 0;
}

int
keyrange_compare(const KeyRange *a, const KeyRange *b)
{
	int order = bytes_compare(a->begin, b->begin);

	return order != 0 ?
			   order :
			   bytes_compare(keyrange_wire_end(a), keyrange_wire_end(b));
}

Bytes
keyrange_wire_end(const KeyRange *range)
{
	switch (range->kind)
	{
		case KEYRANGE_POINT:
			return BYTES_EMPTY;
		case KEYRANGE_SPAN:
			return range->end;
		case KEYRANGE_FROM:
			return bytes_make(open_end, sizeof(open_end));
	}
	return BYTES_EMPTY;
}

static bool
is_open_end(Bytes range_end)
{
	return range_end.len == 1 && range_end.data[0] == 0x00;
}
