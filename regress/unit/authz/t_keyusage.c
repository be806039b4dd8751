/*
 * t_keyusage.c
 *    A short summary of the keys that a user has used, which leaves none out.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authz/keyusage.h"

static bool
use(UsageSet *set, uint8_t access, const char *key, const char *end)
{
	KeyRange range = keyrange_make(bytes_from_cstr(key), bytes_from_cstr(end));
	UsageItem item = keyusage_item(access, &range);

	return keyusage_add(set, &item);
}

static bool
allows(const UsageSet *set, uint8_t access, const char *key)
{
	for (uint32_t i = 0; i < set->n; i++)
	{
		KeyRange range = keyusage_range(&set->items[i]);

		if ((set->items[i].access & access) == access &&
			keyrange_contains(&range, bytes_from_cstr(key)))
			return true;
	}
	return false;
}

static void
test_few_keys_stay_keys(void **state)
{
	UsageSet set = {0};

	assert_true(use(&set, USAGE_READ, "/a/1", NULL));
	assert_false(use(&set, USAGE_READ, "/a/1", NULL));
	assert_true(use(&set, USAGE_WRITE, "/a/1", NULL));
	assert_true(use(&set, USAGE_READ, "/a/2", NULL));
	assert_int_equal(set.n, 2);
	assert_true(allows(&set, USAGE_READ | USAGE_WRITE, "/a/1"));
	assert_false(allows(&set, USAGE_WRITE, "/a/2"));
	assert_false(allows(&set, USAGE_READ, "/a/3"));
}

static void
test_many_keys_are_a_directory(void **state)
{
	UsageSet set = {0};
	char key[32];

	for (int i = 0; i < 1000; i++)
	{
		snprintf(key, sizeof(key), "/registry/pods/%d", i);
		(void) use(&set, USAGE_READ, key, NULL);
	}
	assert_int_equal(set.n, 1);
	assert_true(allows(&set, USAGE_READ, "/registry/pods/x"));
	assert_false(allows(&set, USAGE_READ, "/registry/"));
	/* a range that is no prefix */
	assert_true(use(&set, USAGE_READ, "/b/10", "/b/20"));
	assert_true(allows(&set, USAGE_READ, "/b/15"));
	assert_false(allows(&set, USAGE_READ, "/c"));
	assert_true(use(&set, USAGE_READ, "x", "\xff"));
	assert_true(allows(&set, USAGE_READ, "anything"));
	assert_int_equal(set.n, 1);
}

/* Whatever comes, the set stays small and allows all that was used. */
static void
test_nothing_is_lost(void **state)
{
	unsigned seed = 20261223;

	for (int round = 0; round < 300; round++)
	{
		static char keys[200][40];
		UsageSet set = {0};

		for (int i = 0; i < 200; i++)
		{
			snprintf(keys[i], sizeof(keys[i]), "%s%d/%d/%d",
					 rand_r(&seed) % 2 ? "/" : "", rand_r(&seed) % 20,
					 rand_r(&seed) % 20, rand_r(&seed) % 20);
			(void) use(&set, i % 2 ? USAGE_READ : USAGE_WRITE, keys[i], NULL);
			assert_true(set.n <= USAGE_MAX_ITEMS);
			for (int k = 0; k <= i; k++)
				assert_true(
					allows(&set, k % 2 ? USAGE_READ : USAGE_WRITE, keys[k]));
		}
	}
}

/* The writer dies inside keyusage_keep(), because it cannot read its item. */
static void
test_writer_dies(void **state)
{
	const int flags = MAP_SHARED | MAP_ANONYMOUS;
	const Bytes user = BYTES_LITERAL("alice");
	UsageItem items[USAGE_MAX_ITEMS];
	int status;

	keyusage_shmem_init(mmap(NULL, keyusage_shmem_size(NULL),
							 PROT_READ | PROT_WRITE, flags, -1, 0),
						NULL);
	keyusage_keep(user, &(UsageItem) {USAGE_READ, false, 1, "a"});
	if (fork() == 0)
	{
		signal(SIGSEGV, _exit);
		keyusage_keep(user,
					  mmap(NULL, sizeof(UsageItem), PROT_NONE, flags, -1, 0));
		_exit(0);
	}
	assert_true(wait(&status) > 0);
	assert_int_equal(WEXITSTATUS(status), SIGSEGV);

	/* the alarm ends a reader that waits for the dead writer */
	alarm(60);
	assert_int_equal(keyusage_get(user, items), 1);
	keyusage_keep(user, &(UsageItem) {USAGE_READ, false, 1, "b"});
	assert_int_equal(keyusage_get(user, items), 2);
	alarm(0);
}

/*
 * A client chooses the length, so the work must not grow with it.  The rest of
 * this key cannot be read.
 */
static void
test_only_the_beginning_of_a_key_is_read(void **state)
{
	size_t page = (size_t) getpagesize();
	uint8_t *key = mmap(NULL, 2 * page, PROT_READ | PROT_WRITE,
						MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	KeyRange range = {.kind = KEYRANGE_SPAN,
					  .begin = bytes_make(key, 2 * page),
					  .end = BYTES_LITERAL("b")};
	UsageItem item;

	assert_true(key != MAP_FAILED);
	memset(key, 0xff, page);
	key[0] = 'a';
	assert_int_equal(mprotect(key + page, page, PROT_NONE), 0);
	item = keyusage_item(USAGE_READ, &range);
	assert_true(item.is_prefix);
	assert_int_equal(item.len, USAGE_TEXT_BYTES);
	munmap(key, 2 * page);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_few_keys_stay_keys),
		cmocka_unit_test(test_many_keys_are_a_directory),
		cmocka_unit_test(test_nothing_is_lost),
		cmocka_unit_test(test_writer_dies),
		cmocka_unit_test(test_only_the_beginning_of_a_key_is_read),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
