/*
 * t_policy.c
 *    Ranges that modules deny or allow, against a search over all short keys.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "common/policy.h"

#define ROUNDS 20000

/*
 * keys and ends of ranges: all texts of up to 2 letters of these, and the open
 * end
 */
static const char letters[] = "abc";
static char keys[1 + 3 + 9][3];
static size_t nkeys;

static void
make_keys(void)
{
	nkeys = 1; /* the empty one */
	for (size_t i = 0; i < 3; i++)
		keys[nkeys++][0] = letters[i];
	for (size_t i = 0; i < 9; i++)
	{
		keys[nkeys][0] = letters[i / 3];
		keys[nkeys++][1] = letters[i % 3];
	}
}

static Bytes
any_key(unsigned *seed)
{
	return bytes_from_cstr(keys[1 + (size_t) rand_r(seed) % (nkeys - 1)]);
}

static Bytes
any_end(unsigned *seed)
{
	int kind = rand_r(seed) % 4;

	return kind == 0 ? BYTES_EMPTY :
		   kind == 1 ? BYTES_LITERAL("\0") :
					   any_key(seed);
}

static void
test_like_a_search(void **state)
{
	unsigned seed = 20261223;

	make_keys();
	for (int round = 0; round < ROUNDS; round++)
	{
		Buf limits;
		KeyRange range = keyrange_make(any_key(&seed), any_end(&seed));
		KeyRange items[4];
		int n = rand_r(&seed) % 4 + 1;
		bool is_allow = rand_r(&seed) % 2 == 0;
		bool touches = false;
		bool covers = true;

		buf_init(&limits, NULL);
		policy_begin(&limits, 0);
		for (int i = 0; i < n; i++)
		{
			Bytes key = any_key(&seed);
			Bytes end = any_end(&seed);

			items[i] = keyrange_make(key, end);
			policy_add(&limits, POLICY_READ | (is_allow ? POLICY_ALLOW : 0),
					   key, end);
			/* other kinds of access do not count */
			policy_add(&limits, POLICY_WRITE, BYTES_LITERAL("a"),
					   BYTES_LITERAL("\0"));
		}
		assert_true(policy_is_valid(buf_bytes(&limits)));
		for (size_t k = 1; k < nkeys; k++)
		{
			bool is_in_item = false;

			if (!keyrange_contains(&range, bytes_from_cstr(keys[k])))
				continue;
			for (int i = 0; i < n; i++)
				is_in_item |=
					keyrange_contains(&items[i], bytes_from_cstr(keys[k]));
			touches |= is_in_item;
			covers &= is_in_item;
		}
		/*
		 * between two short keys are longer ones, so the search may see too
		 * little
		 */
		if (!is_allow && touches)
			assert_true(policy_denies(buf_bytes(&limits), POLICY_READ, &range));
		if (is_allow && !covers)
			assert_false(
				policy_allows(buf_bytes(&limits), POLICY_READ, &range));
		if (range.kind == KEYRANGE_POINT)
			assert_int_equal(
				is_allow ?
					policy_allows(buf_bytes(&limits), POLICY_READ, &range) :
					policy_denies(buf_bytes(&limits), POLICY_READ, &range),
				is_allow ? covers : touches);
		assert_int_equal(
			policy_denies(buf_bytes(&limits), POLICY_WRITE, &range),
			!keyrange_is_empty(&range));
		buf_free(&limits);
	}
}

static void
test_ranges_together(void **state)
{
	const KeyRange whole =
		keyrange_make(BYTES_LITERAL("a"), BYTES_LITERAL("c"));
	const KeyRange open =
		keyrange_make(BYTES_LITERAL("a"), BYTES_LITERAL("\0"));
	Buf limits;

	buf_init(&limits, NULL);
	policy_begin(&limits, POLICY_REPLACE_ROLES);
	assert_false(policy_allows(buf_bytes(&limits), POLICY_READ, &whole));
	policy_add(&limits, POLICY_READ | POLICY_ALLOW, BYTES_LITERAL("b"),
			   BYTES_LITERAL("d"));
	policy_add(&limits, POLICY_READ | POLICY_ALLOW, BYTES_LITERAL("a"),
			   BYTES_LITERAL("b"));
	assert_true(policy_allows(buf_bytes(&limits), POLICY_READ, &whole));
	assert_false(policy_allows(buf_bytes(&limits), POLICY_WRITE, &whole));
	assert_false(policy_allows(buf_bytes(&limits), POLICY_READ, &open));
	policy_add(&limits, POLICY_READ | POLICY_ALLOW, BYTES_LITERAL("c"),
			   BYTES_LITERAL("\0"));
	assert_true(policy_allows(buf_bytes(&limits), POLICY_READ, &open));
	buf_free(&limits);
}

/* A single key reaches to the same key followed by 0x00. */
static void
test_single_keys_are_part_of_ranges(void **state)
{
	const KeyRange only =
		keyrange_make(BYTES_LITERAL("a"), BYTES_LITERAL("a\0"));
	const KeyRange more = keyrange_make(BYTES_LITERAL("a"), BYTES_LITERAL("b"));
	Buf limits;

	buf_init(&limits, NULL);
	policy_begin(&limits, POLICY_REPLACE_ROLES);
	policy_add(&limits, POLICY_READ | POLICY_ALLOW, BYTES_LITERAL("a"),
			   BYTES_EMPTY);
	assert_true(policy_allows(buf_bytes(&limits), POLICY_READ, &only));
	assert_false(policy_allows(buf_bytes(&limits), POLICY_READ, &more));
	policy_add(&limits, POLICY_READ | POLICY_ALLOW, BYTES_LITERAL("a\0"),
			   BYTES_LITERAL("b"));
	assert_true(policy_allows(buf_bytes(&limits), POLICY_READ, &more));
	buf_free(&limits);
}

/* Where nothing is allowed, this is not allowed either. */
static void
test_ranges_without_keys(void **state)
{
	const KeyRange inside =
		keyrange_make(BYTES_LITERAL("b"), BYTES_LITERAL("a"));
	const KeyRange outside =
		keyrange_make(BYTES_LITERAL("d"), BYTES_LITERAL("d"));
	Buf limits;

	buf_init(&limits, NULL);
	policy_begin(&limits, POLICY_REPLACE_ROLES);
	assert_false(policy_allows(buf_bytes(&limits), POLICY_READ, &inside));
	policy_add(&limits, POLICY_READ | POLICY_ALLOW, BYTES_LITERAL("d"),
			   BYTES_LITERAL("d"));
	policy_add(&limits, POLICY_READ | POLICY_ALLOW, BYTES_LITERAL("b"),
			   BYTES_LITERAL("c"));
	assert_true(policy_allows(buf_bytes(&limits), POLICY_READ, &inside));
	assert_false(policy_allows(buf_bytes(&limits), POLICY_READ, &outside));
	buf_free(&limits);
}

static void
test_malformed(void **state)
{
	Buf limits;

	buf_init(&limits, NULL);
	policy_begin(&limits, 0);
	policy_add(&limits, POLICY_READ, BYTES_LITERAL("key"),
			   BYTES_LITERAL("end"));
	assert_true(policy_is_valid(BYTES_EMPTY));
	for (size_t len = 2; len < limits.len; len++)
		assert_false(policy_is_valid(bytes_make(limits.data, len)));
	limits.data[0] = 2;
	assert_false(policy_is_valid(buf_bytes(&limits)));
	limits.data[0] = 0;
	limits.data[1] = 8;
	assert_false(policy_is_valid(buf_bytes(&limits)));
	buf_free(&limits);
}

/* Items that allow, and items without a name, get no source of their own. */
static void
test_sources(void **state)
{
	const KeyRange c = {.kind = KEYRANGE_POINT, .begin = BYTES_LITERAL("c")};
	Buf policy = {0};
	Buf sources = {0};
	Cursor list;
	PolicySource source;

	policy_begin(&policy, 0);
	policy_add(&policy, POLICY_READ, BYTES_LITERAL("a"), BYTES_EMPTY);
	policy_add(&policy, POLICY_READ | POLICY_ALLOW, BYTES_LITERAL("b"),
			   BYTES_EMPTY);
	policy_add(&policy, POLICY_WRITE, BYTES_LITERAL("b"), BYTES_LITERAL("d"));
	policy_add(&policy, POLICY_READ, BYTES_LITERAL("c"), BYTES_EMPTY);
	policy_add_sources(&sources, BYTES_LITERAL("m"), buf_bytes(&policy),
					   BYTES_LITERAL("\ntwo\nthree\ncut"));
	list = cursor_make(buf_bytes(&sources));
	assert_true(policy_next_source(&list, &source));
	assert_true(bytes_equal_cstr(source.module, "m"));
	assert_true(bytes_equal_cstr(source.rule, "three"));
	assert_true(policy_denies(source.policy, POLICY_WRITE, &c));
	assert_false(policy_denies(source.policy, POLICY_READ, &c));
	assert_true(policy_next_source(&list, &source));
	assert_int_equal(source.rule.len, 0);
	assert_true(bytes_equal(source.policy, buf_bytes(&policy)));
	assert_false(policy_next_source(&list, &source));
	buf_free(&policy);
	buf_free(&sources);
}

/* Long names of many rules do not make the list too large for a mailbox. */
static void
test_sources_are_bounded(void **state)
{
	Buf policy = {0};
	Buf rules = {0};
	Buf sources = {0};

	policy_begin(&policy, 0);
	for (int i = 0; i < 500; i++)
	{
		policy_add(&policy, POLICY_READ, BYTES_LITERAL("a"), BYTES_EMPTY);
		buf_printf(&rules, "%5000d\n", i);
	}
	policy_add_sources(&sources, BYTES_LITERAL("m"), buf_bytes(&policy),
					   buf_bytes(&rules));
	assert_in_range(sources.len, POLICY_MAX_NAMES_BYTES + policy.len,
					POLICY_MAX_NAMES_BYTES + policy.len + 300);
	buf_free(&policy);
	buf_free(&rules);
	buf_free(&sources);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_like_a_search),
		cmocka_unit_test(test_ranges_together),
		cmocka_unit_test(test_single_keys_are_part_of_ranges),
		cmocka_unit_test(test_ranges_without_keys),
		cmocka_unit_test(test_malformed),
		cmocka_unit_test(test_sources),
		cmocka_unit_test(test_sources_are_bounded),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
