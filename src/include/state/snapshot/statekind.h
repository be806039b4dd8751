/*
 * statekind.h
 *    The kinds of replicated state (state/statelist.h), and their records.
 */
#ifndef STATE_SNAPSHOT_STATEKIND_H
#define STATE_SNAPSHOT_STATEKIND_H

#include "storage/cow/store.h"
#include "storage/tables/tables.h"

typedef enum StateKind
{
#define STATE_KIND(symbol, ...) symbol,
#include "state/statelist.h"
#undef STATE_KIND
	STATE_KINDS
} StateKind;

/* a set of kinds */
typedef uint64_t StateSet;
#define STATE_BIT(kind) ((StateSet) 1 << (kind))
#define STATE_ALL (STATE_BIT(STATE_KINDS) - 1)

/*
 * Does a snapshot file contain the kind, and when does a restore use it?  A
 * file may have passed through etcd, which keeps our records without updating
 * them (backup/ownbucket.h).
 */
typedef enum StateBackup
{
	BACKUP_NEVER,			 /* it belongs to one cluster, not to its data */
	BACKUP_ALWAYS,			 /* nothing that etcd does makes it stale */
	BACKUP_IF_SAME_AUTH,	 /* unless etcd has changed users or roles */
	BACKUP_IF_UNUSED,		 /* the same, and unless etcd has run at all */
	BACKUP_IF_SAME_REVISION, /* unless etcd has run or bumped the revision */
	BACKUP_MERGED,			 /* snapread.c merges it with etcd's records */
	BACKUP_SEPARATE			 /* the file has it in another form */
} StateBackup;

typedef struct StateKindInfo
{
	const char *name;
	uint8_t tag;
	TableId table;
	StateBackup backup;
	const char *key; /* of its one record, or the prefix of all */
	bool is_required;
	bool items_have_prefix;
	size_t tree_offset; /* in StoreVersion; 0: it has at most one record */

	/*
	 * Append the record of an item of the tree.  Without a tree, item is NULL.
	 * The result must be the same on every member.
	 */
	void (*save)(const StoreVersion *v, const CowItem *item, Buf *out);

	/*
	 * Add a record to the draft, and return NULL, or why it is invalid.  The
	 * key matches `key` above; all other bytes are untrusted.  To check a
	 * record in a process without a store, a kind with a tree is called with a
	 * NULL draft.  Any other kind gets a scratch one, and must not allocate
	 * store memory.
	 */
	const char *(*load)(StoreVersion *draft, Bytes key, Bytes record);
} StateKindInfo;

/* a record of a snapshot, which is also a row of its kind's table */
typedef struct SnapRecord
{
	StateKind kind;
	Bytes key;
	Bytes value;
} SnapRecord;

/* The record is valid during the call.  Returns 0 to continue. */
typedef int (*SnapRecordFn)(void *arg, const SnapRecord *record);

extern const StateKindInfo state_kinds[STATE_KINDS];

/* statekind.c describes each function. */
extern StateKind statekind_by_tag(uint8_t tag, Bytes key);
extern StateKind statekind_by_table(TableId table, Bytes key);
extern StateSet statekind_with_backup(StateBackup backup);
extern Bytes statekind_key(StateKind kind, Bytes item_key, Buf *room);
extern bool statekind_next_row(const StoreVersion *v, TableId table, Buf *key,
							   Buf *record);
extern const char *statekind_check(const SnapRecord *record, int64_t revision,
								   uint64_t index);
extern const char *statekind_load(StoreVersion *draft,
								  const SnapRecord *record);
extern void statekind_copy(StoreVersion *to, const StoreVersion *from,
						   StateBackup backup);

/* The kind's tree in a version, or NULL if it has none. */
static inline const CowTree *
statekind_tree(StateKind kind, const StoreVersion *v)
{
	const size_t offset = state_kinds[kind].tree_offset;

	return offset == 0 ? NULL : (const CowTree *) ((const char *) v + offset);
}

#endif /* STATE_SNAPSHOT_STATEKIND_H */
