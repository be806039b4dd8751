/*
 * t_lease.c
 *    Leases: entries and what hangs on them, records, clocks, batches.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "lib/buf.h"
#include "utils/clock.h"

/* this layer and below */
#include "state/lease/lease.h"
#include "state/lease/leasebatch.h"
#include "storage/cow/store.h"

#define B(s) BYTES_LITERAL(s)
#define STORE_BYTES ((size_t) 64 * 1024 * 1024)

static StorePinWord pin_word;

static StorePinWord *
get_pin_word(uint32_t i)
{
	return &pin_word;
}

static int
setup(void **state)
{
	assert_true(store_create(STORE_BYTES));
	store_use_populate_thread(false);
	store_attach_writer();
	atomic_store(&pin_word.epoch, 0);
	store_set_pin_words(get_pin_word, 1);
	store_set_own_pin_word(&pin_word);
	return 0;
}

static int
teardown(void **state)
{
	store_set_pin_words(NULL, 0);
	store_destroy();
	return 0;
}

/* a version of a key, as mvcc would make it */
static KvVersion *
version(int64_t lease, const char *key)
{
	size_t len = strlen(key);
	KvVersion *kv = store_alloc(sizeof(*kv) + len);

	memset(kv, 0, sizeof(*kv));
	kv->item.key_len = (uint32_t) len;
	kv->item.key_offset = offsetof(KvVersion, bytes);
	kv->version = 1;
	kv->lease = lease;
	memcpy(kv->bytes, key, len);
	return kv;
}

/* the keys of a lease, with blanks between them */
static const char *
keys_of(const StoreVersion *v, int64_t id)
{
	static char text[256];
	LeaseKeyCursor cursor;
	size_t used = 0;

	text[0] = '\0';
	for (const KvVersion *kv =
			 lease_keys_seek(lease_find(v, id), &cursor, BYTES_EMPTY);
		 kv != NULL; kv = lease_keys_next(&cursor))
		used += (size_t) snprintf(text + used, sizeof(text) - used, "%s%.*s",
								  used > 0 ? " " : "", (int) kv->item.key_len,
								  (const char *) kv->bytes);
	return text;
}

static void
test_grant_and_its_bounds(void **state)
{
	StoreVersion *draft = store_draft();

	assert_int_equal(lease_grant(draft, 1, 0), ERR_LEASE_TTL_TOO_LARGE);
	assert_int_equal(lease_grant(draft, 1, LEASE_MAX_TTL_SEC + 1),
					 ERR_LEASE_TTL_TOO_LARGE);
	assert_int_equal(draft->leases.nitems, 0);
	assert_int_equal(lease_grant(draft, INT64_MIN, LEASE_MAX_TTL_SEC),
					 ERR_NONE);
	assert_int_equal(lease_grant(draft, 1, 1), ERR_NONE);
	assert_int_equal(lease_grant(draft, 1, 5), ERR_LEASE_EXIST);
	assert_int_equal(lease_find(draft, 1)->granted_sec, 1);
	assert_null(lease_find(draft, 2));
	assert_int_equal(draft->live_bytes, 0);
	assert_true(lease_remaining_ms(lease_find(draft, INT64_MIN), 0) >
				LEASE_MAX_TTL_SEC * 1000 - 1);
}

static void
test_keys_and_old_versions(void **state)
{
	StoreVersion *draft = store_draft();
	const StoreVersion *old;

	assert_int_equal(lease_grant(draft, 1, 100), ERR_NONE);
	assert_false(lease_attach(draft, version(2, "x")));
	assert_true(lease_attach(draft, version(1, "b")));
	assert_string_equal(keys_of(draft, 1), "b");
	lease_detach(draft, 1, B("c"));
	assert_string_equal(keys_of(draft, 1), "b");
	assert_true(lease_attach(draft, version(1, "b")));
	assert_int_equal(lease_nkeys(lease_find(draft, 1)), 1);
	store_publish();
	draft = store_draft();
	old = store_pin();

	assert_true(lease_attach(draft, version(1, "a")));
	assert_true(lease_attach(draft, version(1, "c")));
	assert_string_equal(keys_of(draft, 1), "a b c");
	assert_string_equal(keys_of(old, 1), "b");
	/* one clock for both */
	assert_ptr_equal(lease_find(draft, 1)->clock, lease_find(old, 1)->clock);
	lease_detach(draft, 1, B("b"));
	lease_detach(draft, 1, B("b"));
	lease_detach(draft, 7, B("b"));
	assert_string_equal(keys_of(draft, 1), "a c");
	store_publish();
	draft = store_draft();
	lease_detach(draft, 1, B("a"));
	lease_detach(draft, 1, B("c"));
	assert_string_equal(keys_of(draft, 1), "");
	assert_int_equal(lease_nkeys(lease_find(draft, 1)), 0);
	assert_true(lease_attach(draft, version(1, "d")));
	assert_string_equal(keys_of(draft, 1), "d");
	lease_remove(draft, 1);
	store_publish();
	store_reclaim();
	/* who still looks at it sees what there was */
	assert_string_equal(keys_of(old, 1), "b");
	store_unpin();
}

/* whatever leases come and go, their memory comes back */
static void
test_memory_comes_back(void **state)
{
	size_t before;

	store_publish();
	while (store_reclaim() > 0)
		store_publish();
	before = store_bytes_used();
	for (int round = 0; round < 3; round++)
	{
		KvVersion *kvs[500];

		for (int64_t id = 1; id <= 50; id++)
		{
			assert_int_equal(lease_grant(store_draft(), id, 100), ERR_NONE);
			for (int k = 0; k < 10; k++)
			{
				char key[16];
				KvVersion *kv;

				snprintf(key, sizeof(key), "k%d", k);
				kv = kvs[(id - 1) * 10 + k] = version(id, key);
				assert_true(lease_attach(store_draft(), kv));
				if (k % 3 == 0)
					store_publish();
				if (k % 4 == 0)
					lease_detach(store_draft(), id, kvversion_key(kv));
			}
			assert_true(lease_set_remaining(store_draft(), id, 50));
		}
		for (int64_t id = 1; id <= 50; id++)
		{
			lease_remove(store_draft(), id);
			if (id % 7 == 0)
				store_publish();
		}
		for (int i = 0; i < 500; i++)
			store_free(kvs[i], sizeof(KvVersion) + kvs[i]->item.key_len);
		store_publish();
		while (store_reclaim() > sizeof(StoreVersion))
			store_publish();
	}
	assert_int_equal(store_draft()->live_bytes, 0);
	assert_int_equal(store_draft()->leases.nitems, 0);
	assert_in_range(store_bytes_used(), before, before + 4096);
	assert_null(store_check());
}

static void
test_records(void **state)
{
	StoreVersion *draft = store_draft();
	uint8_t key[LEASE_KEY_BYTES];
	const LeaseEntry *lease;
	int64_t begun_ms = clock_monotonic_ms();
	Buf record;

	buf_init(&record, NULL);
	assert_int_equal(lease_grant(draft, -2, 300), ERR_NONE);
	assert_true(lease_set_remaining(draft, -2, 77));
	lease_save(draft, &lease_find(draft, -2)->item, &record);
	lease_key(-2, key);
	/* twice is one too many */
	assert_non_null(
		lease_load(draft, bytes_make(key, sizeof(key)), buf_bytes(&record)));
	lease_remove(draft, -2);
	assert_null(
		lease_load(draft, bytes_make(key, sizeof(key)), buf_bytes(&record)));
	lease = lease_find(draft, -2);
	assert_int_equal(lease->granted_sec, 300);
	assert_int_equal(lease->remaining_sec, 77);
	assert_true(lease_remaining_ms(lease, begun_ms) >= 76000);
	assert_true(lease_remaining_ms(lease, clock_monotonic_ms()) <= 77000);
	lease_remove(draft, -2);
	for (size_t n = 0; n < record.len; n++)
		assert_non_null(lease_load(draft, bytes_make(key, sizeof(key)),
								   bytes_make(record.data, n)));
	buf_put_u8(&record, 0);
	assert_non_null(
		lease_load(draft, bytes_make(key, sizeof(key)), buf_bytes(&record)));
	/* never more than was granted, nor less than nothing */
	assert_int_equal(lease_grant(draft, 3, 10), ERR_NONE);
	assert_true(lease_set_remaining(draft, 3, 10));
	assert_int_equal(lease_find(draft, 3)->remaining_sec, 0);
	assert_true(lease_set_remaining(draft, 3, -1));
	assert_int_equal(lease_find(draft, 3)->remaining_sec, 0);
	assert_true(lease_set_remaining(draft, 3, 9));
	assert_int_equal(lease_find(draft, 3)->remaining_sec, 9);
	assert_false(lease_set_remaining(draft, 4, 9));
	buf_free(&record);
}

static void
test_clock(void **state)
{
	StoreVersion *draft = store_draft();
	const LeaseEntry *lease;

	assert_int_equal(lease_grant(draft, 1, 10), ERR_NONE);
	lease = lease_find(draft, 1);
	atomic_store(&lease->clock->deadline_ms, 5000);
	assert_int_equal(lease_remaining_ms(lease, 4000), 1000);
	assert_int_equal(lease_remaining_ms(lease, 6000), 0);
	assert_false(lease_expire(lease, 4999));
	lease_renew(lease, 4999);
	assert_int_equal(lease_remaining_ms(lease, 4999), 10000);

	/* an outage is not counted, but adds nothing to the granted time */
	lease_postpone_all(draft, 50000, 40000);
	assert_int_equal(lease_remaining_ms(lease, 50000), 4999);
	lease_postpone_all(draft, 50000, 40000);
	assert_int_equal(lease_remaining_ms(lease, 50000), 10000);
	lease_postpone_all(draft, 70000, 10000);
	assert_int_equal(lease_remaining_ms(lease, 60000), 0);

	assert_false(lease_is_expired(lease));
	assert_true(lease_expire(lease, 60000));
	lease_postpone_all(draft, 70000, 60000);
	assert_true(lease_is_expired(lease));
	assert_int_equal(lease_remaining_ms(lease, 0), 0);

	/* a new leader gives the granted time, the recorded time or the grace */
	lease_restart_all(draft, 100000, 2000);
	assert_int_equal(lease_remaining_ms(lease, 100000), 10000);
	assert_true(lease_set_remaining(draft, 1, 4));
	lease_restart_all(draft, 100000, 2000);
	assert_int_equal(lease_remaining_ms(lease, 100000), 4000);
	lease_restart_all(draft, 100000, 7000);
	assert_int_equal(lease_remaining_ms(lease, 100000), 7000);
	lease_restart_all(draft, 100000, 60000);
	assert_int_equal(lease_remaining_ms(lease, 100000), 10000);
}

/* Is a batch of this kind with n leases accepted, and unchanged? */
static bool
batch_decodes(LeaseBatchKind kind, uint32_t n)
{
	const LeaseBatchItem item = {.id = -7, .expected_sec = LEASE_MAX_TTL_SEC};
	LeaseBatch batch;
	Buf one = {0};
	Buf all = {0};
	bool is_valid;

	leasebatch_encode(kind, &item, 1, &one);
	identity_encode(&(Identity) {.kind = IDENTITY_NONE}, &all);
	leasebatch_encode(kind, NULL, 0, &all);
	for (uint32_t i = 0; i < n; i++)
		buf_append(&all, one.data + 1, one.len - 1);
	assert_false(leasebatch_decode(bytes_make(all.data, all.len - 1), &batch));
	is_valid = leasebatch_decode(buf_bytes(&all), &batch);
	assert_true(!is_valid || (batch.kind == kind && batch.n == n));
	for (uint32_t i = 0; is_valid && i < n; i++)
		assert_memory_equal(&batch.items[i], &item, sizeof(item));
	buf_free(&one);
	buf_free(&all);
	return is_valid;
}

static void
test_batches(void **state)
{
	for (uint32_t n = 0; n <= LEASEBATCH_MAX_LEASES + 1; n++)
	{
		assert_int_equal(batch_decodes(LEASEBATCH_RENEW, n),
						 n > 0 && n <= LEASEBATCH_MAX_LEASES);
		assert_int_equal(batch_decodes(LEASEBATCH_TIME_TO_LIVE, n), n == 1);
		assert_int_equal(batch_decodes(LEASEBATCH_BARRIER, n), n == 0);
		assert_false(batch_decodes(0, n));
	}
}

static void
test_replies(void **state)
{
	LeaseReply reply = {.error = ERR_NO_SPACE,
						.result = {LEASEBATCH_MAX_LEASES, LEASE_MAX_TTL_SEC}};
	LeaseResult result;
	Buf frame = {0};

	leasebatch_encode_reply(&reply, &frame);
	assert_true(leasebatch_decode_reply(buf_bytes(&frame), &reply));
	/* an error without a number must not turn into a success */
	assert_int_equal(reply.error, ERR_INTERNAL);
	result = leasebatch_unpack_result(leasebatch_pack_result(reply.result));
	assert_int_equal(result.n, LEASEBATCH_MAX_LEASES);
	assert_int_equal(result.ttl_sec, LEASE_MAX_TTL_SEC);
	reply.result.ttl_sec++;
	frame.len = 0;
	leasebatch_encode_reply(&reply, &frame);
	assert_false(leasebatch_decode_reply(buf_bytes(&frame), &reply));
	buf_free(&frame);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int
main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_grant_and_its_bounds),
		TEST(test_keys_and_old_versions),
		TEST(test_memory_comes_back),
		TEST(test_records),
		TEST(test_clock),
		TEST(test_batches),
		TEST(test_replies),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
