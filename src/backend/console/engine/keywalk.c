/*
 * keywalk.c
 *    Walks over the keys of a scan that its reader may see.
 */
#include "server.h"

/* this layer and below */
#include "common/rangeset.h"
#include "keywalk.h"
#include "rowaccess.h"

static void add_readable(RangeSet *list, const RowScan *scan);
static void add_role(RangeSet *list, const RowScan *scan, Bytes name);
static void clip(KeyRange *range, const KeyRange *to);
static void seek(KeyWalk *walk, const RowScan *scan);

/*
 * Choose the ranges to walk.  Unless walk->sees_all is set, the caller must
 * still check the permission on each key.
 */
void
keywalk_begin(KeyWalk *walk, RowScan *scan, bool has_deleted)
{
	RangeSet list = {.mcx = rowsource_scan_memory(scan)};

	Assert(scan->view != NULL);
	walk->has_deleted = has_deleted;
	walk->sees_all = row_access_keys(scan->view, &scan->keys);

	/* a module's policy can permit keys that no role permits */
	if (walk->sees_all || scan->view->identity->policy.len > 0)
		rangeset_add(&list, &scan->keys);
	else
		add_readable(&list, scan);
	rangeset_normalize(&list);
	walk->ranges = list.ranges;
	walk->n = list.n;
	seek(walk, scan);
}

/* The next key in ascending order, or NULL at the end. */
const KvVersion *
keywalk_next(KeyWalk *walk, const RowScan *scan)
{
	while (walk->n > 0)
	{
		const KvVersion *kv = kvversion_from_item(walk->item);

		if (kv != NULL && !keyrange_is_past(walk->ranges, kvversion_key(kv)))
		{
			walk->item = walk->has_deleted ? cowtree_next(&walk->cursor) :
											 cowtree_next_live(&walk->cursor);
			return kv;
		}
		walk->ranges++;
		walk->n--;
		seek(walk, scan);
	}
	return NULL;
}

/*
 * Add the ranges that the reader's roles may read.  authorize() still decides
 * about each key.
 */
static void
add_readable(RangeSet *list, const RowScan *scan)
{
	const Identity *reader = scan->view->identity;
	const UserEntry *user = auth_user(scan->view->version, reader->user);
	RoleNameCursor names = {NULL, NULL};
	Bytes name;

	if (reader->kind == IDENTITY_MODULE)
		names = role_names_begin(reader->roles);
	else if (user != NULL)
		names = user_roles(user);
	while (role_names_next(&names, &name))
		add_role(list, scan, name);
}

/* Add the parts of the scan's range that this role may read. */
static void
add_role(RangeSet *list, const RowScan *scan, Bytes name)
{
	const RoleEntry *role = auth_role(scan->view->version, name);
	RolePermCursor perms;
	uint32_t type;
	KeyRange range;

	if (role == NULL)
		return;
	role_perms_begin(role, &perms);
	while (role_perms_next(&perms, &type, &range))
	{
		if (type == PERM_WRITE || !keyrange_overlaps(&range, &scan->keys))
			continue;
		clip(&range, &scan->keys);
		rangeset_add(list, &range);
	}
}

/* Cut a range down to its part within `to`.  The two must overlap. */
static void
clip(KeyRange *range, const KeyRange *to)
{
	if (range->kind == KEYRANGE_POINT)
		return;
	if (bytes_compare(range->begin, to->begin) < 0)
		range->begin = to->begin;
	if (to->kind == KEYRANGE_SPAN && (range->kind == KEYRANGE_FROM ||
									  bytes_compare(range->end, to->end) > 0))
	{
		range->kind = KEYRANGE_SPAN;
		range->end = to->end;
	}
}

/* To the first of the ranges. */
static void
seek(KeyWalk *walk, const RowScan *scan)
{
	const CowTree *keys = &scan->view->version->keys;

	if (walk->n == 0)
		walk->item = NULL;
	else if (walk->has_deleted)
		walk->item = cowtree_seek(keys, &walk->cursor, walk->ranges->begin);
	else
		walk->item =
			cowtree_seek_live(keys, &walk->cursor, walk->ranges->begin);
}
