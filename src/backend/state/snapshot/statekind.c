/*
 * statekind.c
 *    Finds the kind of a record, and passes the record to its module.
 *
 * The loader, a restore and a member that fetches a snapshot all decode a
 * record with the same function, so the latter two never write one that would
 * stop the next start.
 */
#include "server.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/issuer.h"
#include "authstore/permhistory.h"
#include "authstore/revokedcert.h"
#include "authstore/revokedtoken.h"
#include "authstore/simpletoken.h"
#include "authstore/usage.h"
#include "state/alarm/alarm.h"
#include "state/follow/follow.h"
#include "state/lease/lease.h"
#include "state/membership/format.h"
#include "state/membership/member.h"
#include "state/mvcc/kvrecord.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/prefixlimit.h"
#include "state/snapshot/statekind.h"

_Static_assert(STATE_FORMAT == 0 && STATE_KEYS == STATE_KINDS - 1,
			   "the format is first in statelist.h, and the keys are last");
_Static_assert(STATE_KINDS < 64, "a StateSet has a bit for each kind");

const StateKindInfo state_kinds[STATE_KINDS] = {
#define REQUIRED(key) key, true, false, 0
#define OPTIONAL(key) key, false, false, 0
#define TREE(prefix, field) prefix, false, false, offsetof(StoreVersion, field)
#define ROW_TREE(prefix, field) \
	prefix, false, true, offsetof(StoreVersion, field)
#define STATE_KIND(symbol, digest, loss, backup, name, tag, table, records, \
				   save, load, fields) \
	{name, tag, TABLE_##table, BACKUP_##backup, records, save, load},
#include "state/statelist.h"
#undef STATE_KIND
};

static bool find_after(StateKind kind, const StoreVersion *v, Bytes after,
					   const CowItem **item);
static bool has_key(const StateKindInfo *info, Bytes key);

/* The kind of a record in a snapshot, or STATE_KINDS if it has none. */
StateKind
statekind_by_tag(uint8_t tag, Bytes key)
{
	/* nearly all records are versions of keys, so those skip the search */
	if (tag == state_kinds[STATE_KEYS].tag)
		return STATE_KEYS;
	for (StateKind kind = 0; kind < STATE_KINDS; kind++)
	{
		if (state_kinds[kind].tag == tag && has_key(&state_kinds[kind], key))
			return kind;
	}
	return STATE_KINDS;
}

/* The same for a row of a table. */
StateKind
statekind_by_table(TableId table, Bytes key)
{
	if (table == TABLE_KEY)
		return STATE_KEYS;
	for (StateKind kind = 0; kind < STATE_KINDS; kind++)
	{
		if (state_kinds[kind].table == table &&
			has_key(&state_kinds[kind], key))
			return kind;
	}
	return STATE_KINDS;
}

/* The kinds with this value in the column `backup`. */
StateSet
statekind_with_backup(StateBackup backup)
{
	StateSet kinds = 0;

	for (StateKind kind = 0; kind < STATE_KINDS; kind++)
		kinds |= state_kinds[kind].backup == backup ? STATE_BIT(kind) : 0;
	return kinds;
}

/*
 * The key of an item's record; item_key is empty for a kind without a tree.
 * The result replaces the contents of room.
 */
Bytes
statekind_key(StateKind kind, Bytes item_key, Buf *room)
{
	const StateKindInfo *info = &state_kinds[kind];

	room->len = 0;
	if (!info->items_have_prefix)
		buf_append(room, info->key, strlen(info->key));
	buf_append(room, item_key.data, item_key.len);
	Assert(has_key(info, buf_bytes(room)));
	return buf_bytes(room);
}

/*
 * Replace *key with the next greater key in a small table, and *record with its
 * record.  An empty key precedes all others.  False at the end.  Unlike a walk,
 * this keeps no position in v, and interleaves the kinds that share the table.
 * The records contain password hashes, so a backend cannot call it.
 */
bool
statekind_next_row(const StoreVersion *v, TableId table, Buf *key, Buf *record)
{
	Buf after = {0};
	Buf room = {0};
	Buf saved = {0};

	Assert(table < TABLE_SMALL_COUNT);
	buf_append(&after, key->data, key->len);
	record->len = 0;
	for (StateKind kind = 0; kind < STATE_KINDS; kind++)
	{
		const CowItem *item;
		Bytes found;

		if (state_kinds[kind].table != table ||
			!find_after(kind, v, buf_bytes(&after), &item))
			continue;
		found = statekind_key(
			kind, item != NULL ? cowitem_key(item) : BYTES_EMPTY, &room);
		if (record->len > 0 && bytes_compare(found, buf_bytes(key)) > 0)
			continue;
		saved.len = 0;
		state_kinds[kind].save(v, item, &saved);
		/* an optional record is absent */
		if (saved.len == 0)
			continue;
		key->len = record->len = 0;
		buf_append(key, found.data, found.len);
		buf_append(record, saved.data, saved.len);
	}
	Assert(record->len == 0 ||
		   bytes_compare(buf_bytes(key), buf_bytes(&after)) > 0);
	buf_free(&after);
	buf_free(&room);
	buf_free(&saved);
	return record->len > 0;
}

/*
 * Returns NULL if the server would load the record from a snapshot with this
 * last revision and log index, or else the reason.  Needs no store; one thread
 * at a time.
 */
const char *
statekind_check(const SnapRecord *record, int64_t revision, uint64_t index)
{
	KvRecord kv;

	/* these two need the position, which a NULL draft cannot provide */
	if (record->kind == STATE_KEYS)
		return kvrecord_read(record->key, record->value, revision, &kv);
	if (record->kind == STATE_TOKENS)
		return simpletoken_check_row(record->key, record->value, index);
	if (state_kinds[record->kind].tree_offset != 0)
		return statekind_load(NULL, record);
	return statekind_load(
		&(StoreVersion) {.kv_revision = revision, .applied_index = index},
		record);
}

/*
 * Add a record to a draft, whose revision and applied index must be set.
 * Returns NULL, or why the record is invalid.  Versions of keys must come in
 * the order of their revisions.  The caller is the writer of a store.
 */
const char *
statekind_load(StoreVersion *draft, const SnapRecord *record)
{
	Assert(record->kind < STATE_KINDS);
	return state_kinds[record->kind].load(draft, record->key, record->value);
}

/*
 * Copy the fields of all kinds with this value in the column `backup`.  The two
 * versions then share their trees.
 */
void
statekind_copy(StoreVersion *to, const StoreVersion *from, StateBackup backup)
{
#define FIELD(field) memcpy(&to->field, &from->field, sizeof(to->field));
#define STATE_KIND(symbol, digest, loss, when, name, tag, table, records, \
				   save, load, fields) \
	if (BACKUP_##when == backup) \
	{ \
		fields \
	}
#include "state/statelist.h"
#undef STATE_KIND
}

/*
 * Can the kind have a record with a greater key than `after`?  *item is set to
 * the first such item of its tree, or to NULL if it has no tree.
 */
static bool
find_after(StateKind kind, const StoreVersion *v, Bytes after,
		   const CowItem **item)
{
	const StateKindInfo *info = &state_kinds[kind];
	const CowTree *tree = statekind_tree(kind, v);
	const Bytes prefix =
		info->items_have_prefix ? BYTES_EMPTY : bytes_from_cstr(info->key);
	CowCursor cursor;

	*item = NULL;
	if (tree != NULL && bytes_begin_with(after, prefix))
	{
		const Bytes rest =
			after.len == prefix.len ?
				BYTES_EMPTY :
				bytes_make(after.data + prefix.len, after.len - prefix.len);

		*item = cowtree_seek(tree, &cursor, rest);
		if (*item != NULL && bytes_equal(cowitem_key(*item), rest))
			*item = cowtree_next(&cursor);
		return *item != NULL;
	}
	if (bytes_compare(prefix, after) <= 0)
		return false;
	return tree == NULL ||
		   (*item = cowtree_seek(tree, &cursor, BYTES_EMPTY)) != NULL;
}

/* Can a record of this kind have this key? */
static bool
has_key(const StateKindInfo *info, Bytes key)
{
	const Bytes own = bytes_from_cstr(info->key);

	return info->tree_offset != 0 ? bytes_begin_with(key, own) :
									bytes_equal(key, own);
}
