/*
 * keywalk.c
 *    Walks over the keys of a scan that its reader may see.
 */
#include "server.h"

/* this layer and below */
#include "common/rangeset.h"
#include "keywalk.h"
#include "rowaccess.h"

static RangeSet readable_part(const RangeSet *asked, const RowView *view);
static void note_use(const RangeSet *ranges, const RowView *view);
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

	rangeset_add(&list, &scan->keys);
	/* a module's policy can permit keys that no role permits */
	if (!walk->sees_all && scan->view->identity->policy.len == 0)
		list = readable_part(&list, scan->view);
	note_use(&list, scan->view);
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
 * The part of the scan's range that the reader's roles may read.  authorize()
 * still decides about each key.
 */
static RangeSet
readable_part(const RangeSet *asked, const RowView *view)
{
	RangeSet readable = {.mcx = asked->mcx};

	auth_add_permitted(view->version,
					   identity_roles(view->version, view->identity, false,
									  &(Buf) {.mcx = asked->mcx}),
					   PERM_READ, &readable);
	rangeset_normalize(&readable);
	return rangeset_intersect(asked, &readable);
}

/* A query is a use of the keys that it could have found. */
static void
note_use(const RangeSet *ranges, const RowView *view)
{
	for (uint32_t i = 0; i < ranges->n; i++)
	{
		AccessOp read = {.need = NEED_READ, .range = rangeset_get(ranges, i)};

		if (row_access(view, read))
			row_access_note_use(view, read);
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
