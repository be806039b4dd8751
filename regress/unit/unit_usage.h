/*
 * unit_usage.h
 *    What the tests of the record of use and of files of permissions share:
 *    a store for each test, hostile keys, and short ways to record a use.
 */
#ifndef UNIT_USAGE_H
#define UNIT_USAGE_H

/* this layer and below */
#include "authstore/usage.h"
#include "common/dataformat.h"

/* what the tests share */
#include "unit_auth.h"

/* a time in 2023 */
#define T0 INT64_C(1700000000)

#define STORE_TEST(fn) \
	cmocka_unit_test_setup_teardown(fn, setup_store, teardown_store)

static MemContext *mcx;

/* Authentication is on, and the only user is root. */
static inline int
setup_store(void **state)
{
	mcx = mcx_create(NULL, "test");
	unit_store_open();
	enable_auth();
	return 0;
}

static inline int
teardown_store(void **state)
{
	unit_store_close();
	mcx_destroy(mcx);
	return 0;
}

/* The store memory in use when all that was retired has been freed. */
static inline size_t
settled_bytes(void)
{
	store_publish();
	while (store_reclaim() > 0)
		;
	return store_bytes_used();
}

/* ---- keys, in mcx ---- */

static inline KeyRange
key_of(const char *key)
{
	return keyrange_make(bytes_from_cstr(key), BYTES_EMPTY);
}

static inline KeyRange
prefix_of(const char *prefix)
{
	return keyrange_prefix_alloc(mcx, bytes_from_cstr(prefix));
}

/* Pieces that end ranges, strings, comments and statements; some long keys. */
static inline Bytes
hostile_key(void)
{
	const Bytes pieces[] = {B("/"),	   B("/"),	 B("a"),	B("ab"), B("0"),
							B("-"),	   B("\0"),	 B("\xff"), B("'"),	 B("\""),
							B("\n"),   B("\r"),	 B("\\x"),	B(";"),	 B("--"),
							B("\xfe"), B("app"), B("/*"),	B("$$"), B("\\")};
	Buf key = {.mcx = mcx};

	if (unit_random(8) == 0)
	{
		const uint8_t fill = unit_random(2) == 0 ? 0xff : 'a';

		while (key.len < USAGE_KEY_BYTES - 3)
			buf_put_u8(&key, fill);
	}
	for (uint32_t n = 1 + unit_random(6); n > 0; n--)
	{
		const Bytes piece = pieces[unit_random(lengthof(pieces))];

		buf_append(&key, piece.data, piece.len);
	}
	return buf_bytes(&key);
}

/* Mostly one key, and never none. */
static inline KeyRange
hostile_range(void)
{
	const Bytes a = hostile_key();
	const Bytes b = hostile_key();

	switch (unit_random(32))
	{
		case 0:
			return keyrange_make(a, OPEN_END);
		case 1:
		case 2:
			return keyrange_make(a, bytes_compare(a, b) < 0 ? b : BYTES_EMPTY);
		case 3:
		case 4:
		case 5:
			return keyrange_prefix_alloc(mcx, a);
		default:
			return keyrange_make(a, BYTES_EMPTY);
	}
}

static inline void
give_range(const char *role, PermType type, KeyRange keys)
{
	give_perm(role, type, keys.begin, keyrange_wire_end(&keys));
}

/* ---- the record ---- */

static inline UsageItem
use_of(UsageKind kind, KeyRange keys, int64_t time_s)
{
	return (UsageItem) {kind, false, keys, time_s, time_s};
}

static inline void
ignore_row(void *arg, Bytes key, Bytes record)
{
}

/* kind: USAGE_OF_x.  The item is shortened as in a backend. */
static inline void
put_use(Buf *reports, char kind, Bytes name, Bytes roles, UsageItem item)
{
	UsageEdges edges = usage_edges(store_draft(), name, roles);
	uint8_t subject[USAGE_SUBJECT_BYTES];
	UsageSet set = {0};
	Buf items = {0};

	(void) usageset_add(&set, &item, &edges);
	usageset_encode(&set, &items);
	usage_put_report(reports, usage_subject(kind, name, subject), roles,
					 buf_bytes(&items));
	buf_free(&items);
	usageset_free(&set);
	usageedges_free(&edges);
}

#endif /* UNIT_USAGE_H */
