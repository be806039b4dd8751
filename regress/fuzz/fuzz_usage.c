/*
 * fuzz_usage.c
 *    Any bytes as the items of a backend, as LOGOP_USAGE, or as a row of the
 *    record of use.
 *
 * The first byte chooses among these three.  Whatever the record takes must be
 * valid, load again from its rows as the same state, and be counted right.  An
 * item of a backend must not be forgotten, unless the data format lacks its
 * kind.  A suggested role must grant or offer all that the record contains.
 */
#include "server.h"

/* this layer and below */
#include "authz/suggest.h"
#include "common/dataformat.h"

/* what the tests share */
#include "usage_rows.h"

/* this directory */
#include "fuzz.h"

#define USER BYTES_LITERAL("u")
#define SUBJECT BYTES_LITERAL("uu")
#define ROLE BYTES_LITERAL("r")

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The user has permissions, so that ranges are merged within their edges. */
static void
start_once(void)
{
	static bool is_started;
	const LogOp ops[] = {
		{.kind = LOGOP_USER_ADD, .user = {.name = USER}},
		{.kind = LOGOP_ROLE_ADD, .role = {.name = ROLE}},
		{.kind = LOGOP_USER_GRANT_ROLE, .grant = {USER, ROLE, 0}},
		{.kind = LOGOP_ROLE_GRANT_PERMISSION,
		 .role = {ROLE, PERM_READ,
				  keyrange_make(BYTES_LITERAL("/a/"), BYTES_LITERAL("/a/5"))}},
		{.kind = LOGOP_ROLE_GRANT_PERMISSION,
		 .role = {ROLE, PERM_WRITE,
				  keyrange_make(BYTES_LITERAL("k"), BYTES_EMPTY)}},
	};

	if (is_started)
		return;
	is_started = true;
	store_use_populate_thread(false);
	require(store_create((size_t) 1 << 30));
	store_attach_writer();
	store_draft()->auth_revision = 1;
	for (size_t i = 0; i < lengthof(ops); i++)
		require(auth_apply(store_draft(), &ops[i], NULL) == ERR_NONE);
}

static bool
is_recorded(const UsageItem *use)
{
	UsageItem item;

	for (Cursor items = usage_items(usage_of_user(store_draft(), USER));
		 usageitem_next(&items, &item);)
	{
		if (item.kind == use->kind && keyrange_covers(&item.keys, &use->keys))
			return true;
	}
	return false;
}

/* The items pass a set, which reports after each 50 of them. */
static void
try_items(Bytes items, UsageRows *rows)
{
	const UsageChange change = usage_rows_change(rows);
	UsageEdges edges = usage_edges(store_draft(), USER, BYTES_EMPTY);
	Cursor cur = cursor_make(items);
	UsageSet set = {0};
	UsageItem item;

	for (bool has_more = true; has_more;)
	{
		Buf changed = {.mcx = rows->mcx};
		Buf reports = {.mcx = rows->mcx};

		for (int i = 0; i < 50 && (has_more = usageitem_next(&cur, &item)); i++)
			require(keyrange_covers(&usageset_add(&set, &item, &edges)->keys,
									&item.keys));
		usageset_take_changed(&set, &changed, SIZE_MAX);
		require(set.nchanged == 0);
		usage_put_report(&reports, SUBJECT, BYTES_EMPTY, buf_bytes(&changed));
		usage_apply(&change, buf_bytes(&reports));
	}
	for (cur = cursor_make(items); usageitem_next(&cur, &item);)
		require(is_recorded(&item));
	usageset_free(&set);
	usageedges_free(&edges);
}

/* The input as the reports, as the profiles, and as the text of a label. */
static void
try_operation(Bytes input, const UsageChange *change)
{
	const UsageProfile profile = {true, 1, label_make(input)};
	const Label again = label_make(label_bytes(&profile.label));
	Buf profiles = {0};

	usage_apply(change, input);
	usage_apply_profiles(change, input);
	require(bytes_equal(label_bytes(&again), label_bytes(&profile.label)));
	usage_put_profile(&profiles, SUBJECT, BYTES_EMPTY, &profile);
	usage_apply_profiles(change, buf_bytes(&profiles));
	require(bytes_equal(usage_label(usage_of_user(store_draft(), USER)),
						label_bytes(&again)));
	buf_free(&profiles);
}

/* The input is the key with its length, and the record.  More use follows. */
static void
try_row(Bytes input, UsageRows *rows)
{
	Cursor cur = cursor_make(input);
	Bytes key;
	Bytes record;
	bool is_valid;

	if (!cursor_get_bytes(&cur, &key) ||
		!cursor_get_raw(&cur, cursor_left(&cur), &record))
		return;
	is_valid = usage_load(NULL, key, record) == NULL;
	require((usage_load(store_draft(), key, record) == NULL) == is_valid);
	if (!is_valid)
		return;
	usage_rows_keep(rows, key, record);
	try_items(BYTES_LITERAL("\0\0\4/a/1\0\5\0\1\0\1k\0\377\177\0"), rows);
}

/* Suggest a role for each user of the record. */
static void
try_suggestions(MemContext *mcx)
{
	COWTREE_FOREACH (at, &store_draft()->usage.entries)
	{
		const UsageEntry *entry = container_of(at, UsageEntry, item);
		Suggestion s;
		UsageItem item;

		if (!usage_is_of_user(entry))
			continue;
		s = suggest_role(store_draft(), entry, mcx);
		for (Cursor items = usage_items(entry);
			 usageitem_next(&items, &item) && item.kind <= USAGE_WRITE;)
		{
			const uint32_t access =
				item.kind == USAGE_READ ? ACCESS_READ : ACCESS_WRITE;
			bool is_covered = false;

			for (uint32_t i = 0; i < s.ngrants; i++)
				is_covered |= (s.grants[i].access & access) != 0 &&
							  keyrange_covers(&s.grants[i].keys, &item.keys);
			require(is_covered);
		}
	}
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	UsageRows rows;
	UsageChange change;
	Bytes input;

	if (size == 0)
		return 0;
	start_once();
	input = bytes_make(data + 1, size - 1);
	rows = (UsageRows) {.mcx = mcx_create(NULL, "rows")};
	change = usage_rows_change(&rows);
	if (data[0] % 3 == 0)
		try_items(input, &rows);
	else if (data[0] % 3 == 1)
		try_operation(input, &change);
	else
		try_row(input, &rows);
	try_suggestions(rows.mcx);
	require(usage_rows_reload(&rows));
	usage_discard(&change, BYTES_EMPTY, 0);
	require(store_draft()->usage.bytes == 0);
	store_publish();
	store_reclaim();
	mcx_destroy(rows.mcx);
	return 0;
}
