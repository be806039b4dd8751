/*
 * t_valuecipher.c
 *    The cipher against published vectors, and what the key of a scope opens.
 */
#include "server.h"

/* this layer and below */
#include "state/mvcc/valuecipher.h"

/* what the tests share */
#include "unit_auth.h"

#define VALUE B("a value of more than one block")

static MemContext *mcx;
static StoreVersion draft;

/* the one key that the reader has, which is tried for all scopes of a level */
static uint8_t given[VALUE_KEY_BYTES];
static uint32_t given_level;

static const uint8_t *
find(uint32_t epoch, uint32_t level, Bytes prefix)
{
	return level == given_level ? given : NULL;
}

static void
fetch(const KvVersion *const *kvs, size_t n)
{
}

static KvVersion *
write_version(Bytes name, Bytes value)
{
	KvVersion *kv = mcx_alloc0(
		mcx, sizeof(*kv) + kvversion_alloc_size(name.len, value.len));

	kv->item = (CowItem) {(uint32_t) name.len, KVVERSION_HEADER_BYTES, false};
	kv->mod_revision = ++draft.kv_revision;
	kv->value_len = (uint32_t) value.len;
	memcpy(kv->bytes, name.data, name.len);
	valuecipher_write(&draft, kv, value);
	return kv;
}

/* Read as a backend that has only `given`.  Empty if that fails. */
static Bytes
read_with_given(const KvVersion *kv, uint32_t level)
{
	static const ValueKeyOps ops = {find, fetch};
	Buf value = {.mcx = mcx};
	uint8_t unused[VALUE_KEY_BYTES];

	/* so that the thread forgets the key of its last directory */
	valuecipher_derive(0, &(ValueScopes) {0}, 0, unused);
	given_level = level;
	valuecipher_use_keys(&ops);
	(void) valuecipher_read(kv, &value);
	valuecipher_use_keys(NULL);
	return buf_bytes(&value);
}

static Bytes
unhex(const char *digits)
{
	Buf out = {.mcx = mcx};

	assert_true(buf_put_unhex(&out, bytes_from_cstr(digits)));
	return buf_bytes(&out);
}

/* RFC 3686, test vector 1, whose counter begins with our second block */
static void
test_counter_mode(void **state)
{
	KvVersion *kv = write_version(B("k"), bytes_make((uint8_t[32]) {0}, 32));

	kv->mod_revision = INT64_C(0x0000003000000000);
	memcpy(kv->bytes + 1 + 16, unhex("e4095d4fb7a7b3792d6175a3261311b8").data,
		   16);
	memcpy(given, unhex("ae6852f8121067cc4bf7a5765577f39e").data,
		   sizeof(given));
	assert_memory_equal(read_with_given(kv, 1).data + 16, "Single block msg",
						16);
}

/*
 * RFC 4493, example 2: the message is a name, and its CMAC the key of the leaf
 */
static void
test_derivation(void **state)
{
	const KvVersion *kv =
		write_version(unhex("6bc1bee22e409f96e93d7e117393172a"), VALUE);
	Bytes by_root;

	memcpy(given, unhex("2b7e151628aed2a6abf7158809cf4f3c").data,
		   sizeof(given));
	by_root = read_with_given(kv, 0);
	memcpy(given, unhex("070a16b46b4d4144f79bdd9dd04a287c").data,
		   sizeof(given));
	assert_int_equal(by_root.len, VALUE.len);
	assert_true(bytes_equal(read_with_given(kv, 1), by_root));
}

/*
 * Few letters, so that names are often prefixes of each other; some are long.
 */
static Bytes
random_name(void)
{
	Buf name = {.mcx = mcx};

	while (unit_random(8) == 0 && name.len == 0)
		buf_printf(&name, "%*s", VALUE_SCOPE_MAX_DIRECTORY_BYTES - 3, "");
	if (unit_random(8) == 0)
		buf_printf(&name, "///////");
	for (uint32_t n = 1 + unit_random(4); n > 0; n--)
		buf_put_u8(&name, (uint8_t) "/a"[unit_random(2)]);
	return buf_bytes(&name);
}

static void
test_a_key_opens_its_scope_and_no_more(void **state)
{
	uint32_t nopened = 0;

	unit_seed(1);
	for (int i = 0; i < 20000; i++)
	{
		const Bytes name = random_name();
		const KvVersion *kv = write_version(random_name(), VALUE);
		ValueScopes scopes;
		uint32_t level;
		bool is_within;

		valuecipher_scopes(name, &scopes);
		level = unit_random(scopes.leaf + 1);
		valuecipher_derive(kv->epoch, &scopes, level, given);
		is_within =
			level == scopes.leaf ?
				bytes_equal(kvversion_key(kv), name) :
				bytes_begin_with(kvversion_key(kv), scopes.prefixes[level]);
		nopened += is_within;
		/* an attacker may take the key for one of any level */
		for (uint32_t as = 0; as <= VALUE_SCOPE_MAX_DIRECTORIES + 1; as++)
			assert_int_equal(bytes_equal(read_with_given(kv, as), VALUE),
							 is_within && as == level);
		mcx_reset(mcx);
	}
	assert_in_range(nopened, 2000, 18000);
}

static void
test_a_revocation_ends_the_epoch(void **state)
{
	const KvVersion *before = write_version(B("/a/k"), VALUE);
	const KvVersion *again = write_version(B("/a/k"), VALUE);
	const KvVersion *after;
	ValueScopes scopes;

	assert_memory_not_equal(before->bytes + 4, again->bytes + 4, VALUE.len);
	valuecipher_note_revocation();
	valuecipher_note_revocation();
	after = write_version(B("/a/k"), VALUE);
	assert_int_equal(after->epoch, before->epoch + 1);
	assert_int_equal(write_version(B("/a/k"), VALUE)->epoch, after->epoch);
	valuecipher_scopes(B("/a/k"), &scopes);
	valuecipher_derive(before->epoch, &scopes, 0, given);
	assert_true(bytes_equal(read_with_given(again, 0), VALUE));
	assert_false(bytes_equal(read_with_given(after, 0), VALUE));
}

/* The same leaf key has another pad in each version and in each epoch. */
static void
test_pads_of_wrapped_keys_differ(void **state)
{
	static const uint8_t name[KVVERSION_SHORT_KEY_BYTES + 1];
	uint8_t pads[5][VALUE_KEY_BYTES] = {{0}};
	KvVersion *kv = write_version(bytes_make(name, sizeof(name)), VALUE);
	ValueScopes scopes;

	valuecipher_scopes(kvversion_key(kv), &scopes);
	for (size_t i = 1; i < lengthof(pads); i++)
	{
		int order;

		kv->mod_revision += i == 2;
		kv->sub_revision += i == 3;
		draft.value_epoch += i == 4;
		valuecipher_write(&draft, kv, VALUE);
		assert_true(valuecipher_compare(kv, VALUE, &order) && order == 0);
		valuecipher_derive(kv->epoch, &scopes, scopes.leaf, pads[i]);
		for (size_t j = 0; j < VALUE_KEY_BYTES; j++)
			pads[i][j] ^= kv->bytes[sizeof(name) + VALUE.len + j];
		for (size_t j = 0; j < i; j++)
			assert_memory_not_equal(pads[i], pads[j], VALUE_KEY_BYTES);
	}
}

static void
test_compare(void **state)
{
	const Bytes texts[] = {B(""), B("a"), B("ab"), B("b")};

	for (int i = 0; i < (int) lengthof(texts); i++)
	{
		for (int j = 0; j < (int) lengthof(texts); j++)
		{
			int order;

			assert_true(valuecipher_compare(write_version(B("k"), texts[i]),
											texts[j], &order));
			assert_int_equal((order > 0) - (order < 0), (i > j) - (i < j));
		}
	}
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_counter_mode),
		cmocka_unit_test(test_derivation),
		cmocka_unit_test(test_a_key_opens_its_scope_and_no_more),
		cmocka_unit_test(test_a_revocation_ends_the_epoch),
		cmocka_unit_test(test_pads_of_wrapped_keys_differ),
		cmocka_unit_test(test_compare),
	};
	int nfailed;

	mcx = mcx_create(NULL, "test");
	valuecipher_shmem_init(xcalloc(1, valuecipher_shmem_size(NULL)), NULL);
	nfailed = cmocka_run_group_tests(tests, NULL, NULL);
	mcx_destroy(mcx);
	return nfailed;
}
