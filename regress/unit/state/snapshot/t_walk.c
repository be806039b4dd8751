/*
 * t_walk.c
 *    The records of a version: what counts, in which order, and that the hash
 *    depends on nothing else.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "state/lease/lease.h"
#include "state/mvcc/mvcc.h"
#include "state/snapshot/revwalk.h"
#include "state/snapshot/snaplist.h"
#include "state/snapshot/statekind.h"
#include "state/snapshot/walk.h"

#define B(s) BYTES_LITERAL(s)

static StorePinWord words[STORE_WORDS_PER_PROCESS];
static MemContext *scratch;

static StorePinWord *
get_word(uint32_t i)
{
	return &words[i];
}

static int
setup(void **state)
{
	store_use_populate_thread(false);
	assert_true(store_create((size_t) 64 * 1024 * 1024));
	store_attach_writer();
	store_set_pin_words(get_word, lengthof(words));
	store_set_own_pin_word(&words[0]);
	store_set_own_hold_words(&words[1]);
	mvcc_compact_resume(store_draft());
	scratch = mcx_create(NULL, "test");
	return 0;
}

static int
teardown(void **state)
{
	store_set_pin_words(NULL, 0);
	store_destroy();
	mcx_destroy(scratch);
	return 0;
}

static void
put(const char *key, const char *value)
{
	PutOp op = {.key = bytes_from_cstr(key), .value = bytes_from_cstr(value)};
	MvccSink sink = {0};
	MvccWrite w;

	mvcc_write_begin(&w, store_draft(), &sink, scratch);
	assert_int_equal(mvcc_put(&w, &op, NULL), ERR_NONE);
	mvcc_write_end(&w);
	store_publish();
}

static void
del(const char *key)
{
	DeleteOp op = {.range = keyrange_make(bytes_from_cstr(key), BYTES_EMPTY)};
	MvccSink sink = {0};
	MvccWrite w;

	mvcc_write_begin(&w, store_draft(), &sink, scratch);
	mvcc_delete_range(&w, &op, NULL);
	mvcc_write_end(&w);
	store_publish();
}

static void
compact(int64_t revision)
{
	assert_int_equal(mvcc_compact_begin(store_draft(), revision), ERR_NONE);
	store_publish();
}

static void
remove_all(void)
{
	MvccSink sink = {0};

	while (!mvcc_compact_step(store_draft(), 2, &sink))
		store_publish();
	store_publish();
	store_reclaim();
}

/* the keys of a walk as "key@mod key@mod", and the hash of all records */
static uint32_t
walk_keys(const StoreVersion *v, int64_t revision, bool keys_only, Buf *text)
{
	SnapshotWalk walk;
	SnapRecord record;
	uint32_t hash = SNAPSHOT_HASH_BEGIN;

	text->len = 0;
	snapshot_walk_begin(&walk, v, revision, keys_only);
	while (snapshot_walk_next(&walk, &record))
	{
		KvRecord kv;
		int64_t mod;
		uint32_t sub;

		if (record.kind != STATE_KEYS)
		{
			assert_false(keys_only);
			hash = snapshot_hash_add(hash, &record);
			continue;
		}
		assert_true(kvrecord_key_decode(record.key, &mod, &sub));
		assert_true(kvrecord_decode(record.value, &kv));
		buf_printf(text, "%s%.*s@%" PRId64 "%s", text->len > 0 ? " " : "",
				   (int) kv.key.len, (const char *) kv.key.data, mod,
				   kv.version == 0 ? "-" : "");
		hash = snapshot_hash_add(hash, &record);
	}
	snapshot_walk_end(&walk);
	buf_put_u8(text, 0);
	return hash;
}

/* as HashKV has them */
static uint32_t
keys_of(const StoreVersion *v, int64_t revision, Buf *text)
{
	return walk_keys(v, revision, true, text);
}

/* as a snapshot and Hash have them */
static uint32_t
history_of(const StoreVersion *v, Buf *text)
{
	return walk_keys(v, v->kv_revision, false, text);
}

static void
test_what_counts(void **state)
{
	Buf text;
	StoreHold hold = {0};
	uint32_t before;
	uint32_t early;
	uint32_t at_6;

	buf_init(&text, NULL);
	put("b", "1"); /* 2 */
	put("a", "2"); /* 3 */
	put("b", "3"); /* 4 */
	del("a");	   /* 5 */
	put("c", "6"); /* 6 */
	put("a", "7"); /* 7 */
	del("c");	   /* 8 */
	put("b", "9"); /* 9 */

	(void) history_of(store_pin(), &text);
	assert_string_equal((char *) text.data,
						"a@7 a@5- a@3 b@9 b@4 b@2 c@8- c@6");
	early = keys_of(store_pin(), 4, &text);
	assert_string_equal((char *) text.data, "a@3 b@4");
	at_6 = keys_of(store_pin(), 6, &text);
	assert_string_equal((char *) text.data, "b@4 c@6");
	assert_int_equal(keys_of(store_pin(), 1, &text), SNAPSHOT_HASH_BEGIN);
	assert_string_equal((char *) text.data, "");
	store_unpin();
	store_unpin();
	store_unpin();
	store_unpin();

	/* the same, before and after the removal; and for who holds the old one */
	store_hold(&hold);
	compact(6);
	before = history_of(store_pin(), &text);
	assert_string_equal((char *) text.data, "a@7 b@9 b@4 c@8- c@6");
	assert_int_equal(keys_of(store_pin(), 6, &text), at_6);
	store_unpin();
	store_unpin();
	assert_int_equal(keys_of(hold.version, 4, &text), early);
	store_release(&hold);
	remove_all();
	assert_int_equal(history_of(store_pin(), &text), before);
	assert_string_equal((char *) text.data, "a@7 b@9 b@4 c@8- c@6");
	assert_int_equal(keys_of(store_pin(), 6, &text), at_6);
	store_unpin();
	store_unpin();

	/* a deletion counts until a later revision is compacted */
	compact(8);
	before = history_of(store_pin(), &text);
	assert_string_equal((char *) text.data, "a@7 b@9 b@4 c@8-");
	store_unpin();
	remove_all();
	assert_int_equal(history_of(store_pin(), &text), before);
	store_unpin();
	compact(9);
	(void) history_of(store_pin(), &text);
	assert_string_equal((char *) text.data, "a@7 b@9");
	store_unpin();
	buf_free(&text);
}

/* the smallest difference is another hash */
static void
test_hash_differs(void **state)
{
	SnapRecord records[] = {
		{STATE_KEYS, B("k"), B("v")}, {STATE_USERS, B("k"), B("v")},
		{STATE_KEYS, B("kv"), B("")}, {STATE_KEYS, B(""), B("kv")},
		{STATE_KEYS, B("k"), B("w")}, {STATE_KEYS, B("k"), B("vv")},
	};

	for (size_t i = 0; i < lengthof(records); i++)
	{
		for (size_t j = 0; j < i; j++)
			assert_int_not_equal(snapshot_hash_add(0, &records[i]),
								 snapshot_hash_add(0, &records[j]));
	}
}

static void
user_op(LogOpKind kind, const char *user, const char *role)
{
	AuthSink sink = {0};
	LogOp op = {.kind = kind};

	if (kind == LOGOP_USER_ADD)
		op.user.name = bytes_from_cstr(user);
	else if (kind == LOGOP_ROLE_ADD)
		op.role.name = bytes_from_cstr(role);
	else
	{
		op.grant.user = bytes_from_cstr(user);
		op.grant.role = bytes_from_cstr(role);
	}
	assert_int_equal(auth_apply(store_draft(), &op, &sink), ERR_NONE);
	store_publish();
}

static void
test_all_tables(void **state)
{
	static const StateKind want[] = {
		STATE_FORMAT, STATE_AUTH_MODE, STATE_AUTH_REVISION, STATE_ROLES,
		STATE_USERS,  STATE_USERS,	   STATE_LEASES,		STATE_KEYS,
	};
	SnapshotWalk walk;
	SnapRecord record;
	size_t n = 0;

	put("k", "v");
	user_op(LOGOP_USER_ADD, "bob", NULL);
	user_op(LOGOP_USER_ADD, "alice", NULL);
	user_op(LOGOP_ROLE_ADD, NULL, "r");
	user_op(LOGOP_USER_GRANT_ROLE, "alice", "r");
	assert_int_equal(lease_grant(store_draft(), 17, 60), ERR_NONE);
	store_publish();
	snapshot_walk_begin(&walk, store_pin(), 2, false);
	while (snapshot_walk_next(&walk, &record))
	{
		assert_true(n < lengthof(want));
		assert_int_equal(record.kind, want[n]);
		if (n == 4)
			assert_true(bytes_equal(record.key, B("alice")));
		n++;
	}
	assert_int_equal(n, lengthof(want));
	assert_false(snapshot_walk_next(&walk, &record));
	snapshot_walk_end(&walk);
	store_unpin();
}

/* The hash of the record of role "r" with one permission. */
static uint32_t
hash_of_role(PermType type)
{
	LogOp op = {
		.kind = LOGOP_ROLE_GRANT_PERMISSION,
		.role = {B("r"), type, keyrange_make(B("k"), BYTES_EMPTY)},
	};
	Buf record;

	assert_int_equal(auth_apply(store_draft(), &op, &(AuthSink) {0}), ERR_NONE);
	buf_init(&record, scratch);
	role_encode(auth_role(store_draft(), B("r")), &record);
	return snapshot_hash_add(
		0, &(SnapRecord) {STATE_ROLES, B("r"), buf_bytes(&record)});
}

static void
test_hash_sees_permissions(void **state)
{
	user_op(LOGOP_ROLE_ADD, NULL, "r");
	assert_int_not_equal(hash_of_role(PERM_READ), hash_of_role(PERM_READWRITE));
}

/* it is in the order of revisions, and outlasts its version and the removal */
static void
test_state_list(void **state)
{
	SnapList *list;
	Buf records = {.mcx = scratch};
	Buf text = {.mcx = scratch};
	SnapRecord record;
	KvRecord kv;

	put("z", "replaced"); /* 2 */
	put("z", "kept");	  /* 3 */
	put("d", "deleted");  /* 4 */
	del("d");			  /* 5 */
	put("a", "kept");	  /* 6 */
	put("m", "deleted");  /* 7 */
	del("m");			  /* 8 */
	put("z", "newest");	  /* 9 */
	compact(8);
	list = snaplist_create(store_pin());
	store_unpin();
	del("a");
	remove_all();

	for (uint64_t i = 0; i < snaplist_head(list)->nrecords; i++)
		snaplist_put_record(list, i, &records);
	snaplist_destroy(list);
	for (Cursor cur = cursor_make(buf_bytes(&records));
		 snapwire_get_record(&cur, &record);)
	{
		assert_null(statekind_check(&record, 9, 0));
		if (record.kind != STATE_KEYS)
			continue;
		assert_null(kvrecord_read(record.key, record.value, 9, &kv));
		buf_printf(&text, "%c@%" PRId64 " ", kv.key.data[0], kv.mod_revision);
	}
	buf_put_u8(&text, 0);
	assert_string_equal((char *) text.data, "z@3 a@6 m@8 z@9 ");
}

/* Each version of a RevisionWalk as "key@mod.sub ". */
static const char *
list_by_revision(size_t batch_keys)
{
	RevisionWalk *walk = revwalk_create(store_draft(), batch_keys);
	Buf text = {.mcx = scratch};
	const KvVersion *kv;

	while (revwalk_step(walk, &kv))
	{
		if (kv != NULL)
			buf_printf(&text, "%.*s@%" PRId64 ".%u ", (int) kv->item.key_len,
					   kv->bytes, kv->mod_revision, kv->sub_revision);
	}
	revwalk_destroy(walk);
	buf_put_u8(&text, 0);
	return (const char *) text.data;
}

/* Keys are written in an order that is not theirs, three in each revision. */
static void
test_batches(void **state)
{
	Buf want = {.mcx = scratch};
	MvccSink sink = {0};
	MvccWrite w;

	assert_string_equal(list_by_revision(1), "");
	for (int i = 0; i < 99; i++)
	{
		const char *key = mcx_printf(scratch, "%d", i * 37 % 101);

		if (i % 3 == 0)
			mvcc_write_begin(&w, store_draft(), &sink, scratch);
		assert_int_equal(
			mvcc_put(&w, &(PutOp) {.key = bytes_from_cstr(key)}, NULL),
			ERR_NONE);
		if (i % 3 == 2)
			mvcc_write_end(&w);
		buf_printf(&want, "%s@%d.%d ", key, 2 + i / 3, i % 3);
	}
	buf_put_u8(&want, 0);
	assert_string_equal(list_by_revision(1), (char *) want.data);
	compact(30);
	for (size_t batch_keys = 1; batch_keys < 110; batch_keys++)
		assert_string_equal(list_by_revision(batch_keys), (char *) want.data);
}

int
main(void)
{
#define TEST(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(test_what_counts),
		TEST(test_hash_differs),
		TEST(test_hash_sees_permissions),
		TEST(test_all_tables),
		TEST(test_state_list),
		TEST(test_batches),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
