/*
 * policy.c
 *    The policy that modules add to the permissions of an identity.
 */
#include "server.h"

/* this layer and below */
#include "common/policy.h"

#define ALL_FLAGS POLICY_REPLACE_ROLES
#define ALL_ITEM_FLAGS (POLICY_READ | POLICY_WRITE | POLICY_ALLOW)

/* a key, or the first one behind it */
typedef struct Position
{
	Bytes key;
	bool is_behind;
} Position;

static bool find_allowed(Bytes policy, uint8_t access, Position at,
						 KeyRange *found);
static int compare_to_position(Bytes key, Position position);

void
policy_begin(Buf *policy, uint8_t flags)
{
	Assert((flags & ~ALL_FLAGS) == 0);
	if (policy->len == 0)
		buf_put_u8(policy, 0);
	policy->data[0] |= flags;
}

void
policy_add(Buf *policy, uint8_t flags, Bytes key, Bytes range_end)
{
	Assert(policy->len > 0 && (flags & ~ALL_ITEM_FLAGS) == 0);
	buf_put_u8(policy, flags);
	buf_put_bytes(policy, key);
	buf_put_bytes(policy, range_end);
}

void
policy_join(Buf *policy, Bytes other)
{
	if (other.len == 0)
		return;
	policy_begin(policy, other.data[0]);
	buf_append(policy, other.data + 1, other.len - 1);
}

/* Is this encoded policy complete, and are all its flags known? */
bool
policy_is_valid(Bytes policy)
{
	Cursor cur = cursor_make(policy);
	uint8_t flags;

	if (policy.len == 0)
		return true;
	if (!cursor_get_u8(&cur, &flags) || (flags & ~ALL_FLAGS) != 0)
		return false;
	while (cursor_left(&cur) > 0)
	{
		Bytes key;
		Bytes range_end;

		if (!cursor_get_u8(&cur, &flags) || (flags & ~ALL_ITEM_FLAGS) != 0 ||
			!cursor_get_bytes(&cur, &key) ||
			!cursor_get_bytes(&cur, &range_end))
			return false;
	}
	return true;
}

uint8_t
policy_open(Bytes policy, Cursor *items)
{
	uint8_t flags = 0;

	*items = cursor_make(policy);
	if (policy.len > 0)
		(void) cursor_get_u8(items, &flags);
	return flags;
}

bool
policy_next(Cursor *items, PolicyItem *item)
{
	Bytes key;
	Bytes range_end;

	if (!cursor_get_u8(items, &item->flags) || !cursor_get_bytes(items, &key) ||
		!cursor_get_bytes(items, &range_end))
		return false;
	item->range = keyrange_make(key, range_end);
	return true;
}

bool
policy_denies(Bytes policy, uint8_t access, const KeyRange *range)
{
	Cursor items;
	PolicyItem item;

	(void) policy_open(policy, &items);
	while (policy_next(&items, &item))
	{
		if ((item.flags & POLICY_ALLOW) == 0 && (item.flags & access) != 0 &&
			keyrange_overlaps(&item.range, range))
			return true;
	}
	return false;
}

/* Does one item deny all keys, for reading or for writing? */
bool
policy_denies_everything(Bytes policy)
{
	Cursor items;
	PolicyItem item;

	(void) policy_open(policy, &items);
	while (policy_next(&items, &item))
	{
		/* no key is before this one */
		if ((item.flags & POLICY_ALLOW) == 0 &&
			(item.flags & (POLICY_READ | POLICY_WRITE)) != 0 &&
			item.range.kind == KEYRANGE_FROM &&
			bytes_compare(item.range.begin, BYTES_LITERAL("\0")) <= 0)
			return true;
	}
	return false;
}

/*
 * Go from the begin of the range to the end of an item that contains it, and on
 * from there.  An item of a single key ends right behind that key.
 */
bool
policy_allows(Bytes policy, uint8_t access, const KeyRange *range)
{
	Position at = {range->begin, false};
	KeyRange found;

	while (find_allowed(policy, access, at, &found))
	{
		if (range->kind == KEYRANGE_POINT || found.kind == KEYRANGE_FROM)
			return true;
		at = found.kind == KEYRANGE_POINT ? (Position) {found.begin, true} :
											(Position) {found.end, false};
		if (range->kind == KEYRANGE_SPAN &&
			compare_to_position(range->end, at) <= 0)
			return true;
	}
	return false;
}

/* The range ends where the next item begins or ends. */
KeyRange
policy_uniform_range(Bytes policy, Bytes key)
{
	KeyRange uniform = {.kind = KEYRANGE_FROM, .begin = key};
	Cursor items;
	PolicyItem item;

	(void) policy_open(policy, &items);
	while (policy_next(&items, &item))
	{
		int c = bytes_compare(item.range.begin, key);
		Bytes edge = c <= 0 && item.range.kind == KEYRANGE_SPAN ?
						 item.range.end :
						 item.range.begin;

		if (c == 0 && item.range.kind == KEYRANGE_POINT)
			return item.range;
		if (bytes_compare(edge, key) > 0 && !keyrange_is_past(&uniform, edge))
			uniform = (KeyRange) {KEYRANGE_SPAN, key, edge};
	}
	return uniform;
}

void
policy_add_source(Buf *sources, const PolicySource *source)
{
	buf_put_bytes(sources, source->module);
	buf_put_bytes(
		sources, bytes_make(source->rule.data,
							size_min(source->rule.len, POLICY_MAX_RULE_BYTES)));
	buf_put_bytes(sources, source->policy);
}

/*
 * Each named item that denies becomes a source.  The whole policy follows them,
 * for the items without a name.
 */
void
policy_add_sources(Buf *sources, Bytes module, Bytes policy, Bytes rules)
{
	Cursor items;
	PolicyItem item;
	Buf part = {0};

	(void) policy_open(policy, &items);
	while (rules.len > 0 && sources->len < POLICY_MAX_NAMES_BYTES &&
		   policy_next(&items, &item))
	{
		const uint8_t *end = bytes_find(rules, '\n');
		Bytes rule;

		if (end == NULL)
			break;
		rule = bytes_make(rules.data, (size_t) (end - rules.data));
		rules = bytes_make(end + 1, rules.len - rule.len - 1);
		if (rule.len == 0 || (item.flags & POLICY_ALLOW) != 0)
			continue;
		part.len = 0;
		policy_begin(&part, 0);
		policy_add(&part, item.flags, item.range.begin,
				   keyrange_wire_end(&item.range));
		policy_add_source(sources,
						  &(PolicySource) {module, rule, buf_bytes(&part)});
	}
	buf_free(&part);
	if (policy.len > 0)
		policy_add_source(sources,
						  &(PolicySource) {.module = module, .policy = policy});
}

bool
policy_next_source(Cursor *sources, PolicySource *source)
{
	return cursor_get_bytes(sources, &source->module) &&
		   cursor_get_bytes(sources, &source->rule) &&
		   cursor_get_bytes(sources, &source->policy) &&
		   policy_is_valid(source->policy);
}

/* an item that allows the access and contains the position */
static bool
find_allowed(Bytes policy, uint8_t access, Position at, KeyRange *found)
{
	Cursor items;
	PolicyItem item;

	(void) policy_open(policy, &items);
	while (policy_next(&items, &item))
	{
		int c = compare_to_position(item.range.begin, at);

		if ((item.flags & POLICY_ALLOW) == 0 || (item.flags & access) == 0 ||
			c > 0)
			continue;
		*found = item.range;
		if (found->kind == KEYRANGE_FROM ||
			(found->kind == KEYRANGE_POINT && c == 0) ||
			(found->kind == KEYRANGE_SPAN &&
			 compare_to_position(found->end, at) > 0))
			return true;
	}
	return false;
}

static int
compare_to_position(Bytes key, Position position)
{
	int c = bytes_compare(key, position.key);

	if (!position.is_behind)
		return c;
	/* nothing is between a key and the same followed by 0x00 */
	if (key.len == position.key.len + 1 && key.data[position.key.len] == 0x00 &&
		bytes_equal(bytes_make(key.data, position.key.len), position.key))
		return 0;
	return c > 0 ? 1 : -1;
}
