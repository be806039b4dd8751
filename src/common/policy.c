/*
 * policy.c
 *	  What modules have added to the rights of an identity.
 */
#include "server.h"

/* this layer and below */
#include "common/policy.h"

#define ALL_FLAGS POLICY_REPLACE_ROLES
#define ALL_ITEM_FLAGS (LIMIT_READ | LIMIT_WRITE | LIMIT_ALLOW)

/* a key, or the first one behind it */
typedef struct Place
{
	Bytes		key;
	bool		is_behind;
} Place;

static bool find_allowed(Bytes limits, uint8_t access, Place at, KeyRange *found);
static int	compare_to_place(Bytes key, Place place);

void
policy_begin(Buf *limits, uint8_t flags)
{
	Assert((flags & ~ALL_FLAGS) == 0);
	if (limits->len == 0)
		buf_put_u8(limits, 0);
	limits->data[0] |= flags;
}

void
policy_add(Buf *limits, uint8_t flags, Bytes key, Bytes range_end)
{
	Assert(limits->len > 0 && (flags & ~ALL_ITEM_FLAGS) == 0);
	buf_put_u8(limits, flags);
	buf_put_bytes(limits, key);
	buf_put_bytes(limits, range_end);
}

void
policy_join(Buf *limits, Bytes other)
{
	if (other.len == 0)
		return;
	policy_begin(limits, other.data[0]);
	buf_append(limits, other.data + 1, other.len - 1);
}

/* Are these encoded limits complete, and all their flags known? */
bool
policy_is_valid(Bytes limits)
{
	Cursor		cur = cursor_make(limits);
	uint8_t		flags;

	if (limits.len == 0)
		return true;
	if (!cursor_get_u8(&cur, &flags) || (flags & ~ALL_FLAGS) != 0)
		return false;
	while (cursor_left(&cur) > 0)
	{
		Bytes		key;
		Bytes		range_end;

		if (!cursor_get_u8(&cur, &flags) || (flags & ~ALL_ITEM_FLAGS) != 0 ||
			!cursor_get_bytes(&cur, &key) || !cursor_get_bytes(&cur, &range_end))
			return false;
	}
	return true;
}

uint8_t
policy_open(Bytes limits, Cursor *items)
{
	uint8_t		flags = 0;

	*items = cursor_make(limits);
	if (limits.len > 0)
		(void) cursor_get_u8(items, &flags);
	return flags;
}

bool
policy_next(Cursor *items, Limit *limit)
{
	Bytes		key;
	Bytes		range_end;

	if (!cursor_get_u8(items, &limit->flags) || !cursor_get_bytes(items, &key) ||
		!cursor_get_bytes(items, &range_end))
		return false;
	limit->range = keyrange_make(key, range_end);
	return true;
}

bool
policy_deny(Bytes limits, uint8_t access, const KeyRange *range)
{
	Cursor		items;
	Limit		limit;

	(void) policy_open(limits, &items);
	while (policy_next(&items, &limit))
	{
		if ((limit.flags & LIMIT_ALLOW) == 0 && (limit.flags & access) != 0 &&
			keyrange_overlaps(&limit.range, range))
			return true;
	}
	return false;
}

/*
 * Go from the begin of the range to the end of an item that contains it, and on
 * from there.  An item of a single key ends right behind that key.
 */
bool
policy_deny_everything(Bytes limits)
{
	Cursor		items;
	Limit		limit;

	(void) policy_open(limits, &items);
	while (policy_next(&items, &limit))
	{
		/* no key is before this one */
		if ((limit.flags & LIMIT_ALLOW) == 0 && (limit.flags & (LIMIT_READ | LIMIT_WRITE)) != 0 &&
			limit.range.kind == KEYRANGE_FROM &&
			bytes_compare(limit.range.begin, BYTES_LITERAL("\0")) <= 0)
			return true;
	}
	return false;
}

bool
policy_allow(Bytes limits, uint8_t access, const KeyRange *range)
{
	Place		at = {range->begin, false};
	KeyRange	found;

	while (find_allowed(limits, access, at, &found))
	{
		if (range->kind == KEYRANGE_POINT || found.kind == KEYRANGE_FROM)
			return true;
		at = found.kind == KEYRANGE_POINT ? (Place) {found.begin, true} : (Place) {found.end, false};
		if (range->kind == KEYRANGE_SPAN && compare_to_place(range->end, at) <= 0)
			return true;
	}
	return false;
}

/* an item that allows the access and contains the place */
static bool
find_allowed(Bytes limits, uint8_t access, Place at, KeyRange *found)
{
	Cursor		items;
	Limit		limit;

	(void) policy_open(limits, &items);
	while (policy_next(&items, &limit))
	{
		int			c = compare_to_place(limit.range.begin, at);

		if ((limit.flags & LIMIT_ALLOW) == 0 || (limit.flags & access) == 0 || c > 0)
			continue;
		*found = limit.range;
		if (found->kind == KEYRANGE_FROM || (found->kind == KEYRANGE_POINT && c == 0) ||
			(found->kind == KEYRANGE_SPAN && compare_to_place(found->end, at) > 0))
			return true;
	}
	return false;
}

static int
compare_to_place(Bytes key, Place place)
{
	int			c = bytes_compare(key, place.key);

	if (!place.is_behind)
		return c;
	/* nothing is between a key and the same followed by 0x00 */
	if (key.len == place.key.len + 1 && key.data[place.key.len] == 0x00 &&
		bytes_equal(bytes_make(key.data, place.key.len), place.key))
		return 0;
	return c > 0 ? 1 : -1;
}
