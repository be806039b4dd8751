/*
 * t_seqlock.c
 *    Sequence locks: every order of a read and two writes, a writer that dies,
 *    and a race between two processes.
 */
#include "server.h"

/* system */
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

/* lib and utils */
#include "lib/seqlock.h"

#define WORDS 32
#define WRITES 100000

typedef struct Shared
{
	Seqlock lock;
	_Atomic uint64_t version; /* of the same words; 0 during a write */
	uint64_t words[WORDS];	  /* each is the number of the last write */
} Shared;

/* Even steps begin a write, and odd steps end it. */
static void
run_writer(Seqlock *lock, int from_step, int to_step)
{
	for (int step = from_step; step < to_step; step++)
	{
		if (step % 2 == 0)
			seqlock_write_begin(lock);
		else
			seqlock_write_end(lock);
	}
}

/* A read succeeds exactly if it overlaps no write. */
static void
test_all_orders(void **state)
{
	for (int begin = 0; begin <= 4; begin++)
	{
		for (int end = begin; end <= 4; end++)
		{
			Seqlock lock = {0};
			uint64_t sequence;

			run_writer(&lock, 0, begin);
			sequence = seqlock_read_begin(&lock);
			assert_int_equal(sequence == SEQLOCK_UNWRITTEN, begin == 0);
			run_writer(&lock, begin, end);
			assert_int_equal(seqlock_read_end(&lock, sequence),
							 begin == end && begin % 2 == 0);
		}
	}
}

/* The data stays invalid until the next writer has finished. */
static void
test_writer_dies(void **state)
{
	Seqlock lock = {0};

	seqlock_write_begin(&lock);
	seqlock_write_begin(&lock);
	assert_true(seqlock_is_writing(&lock));
	assert_false(seqlock_read_end(&lock, seqlock_read_begin(&lock)));
	seqlock_write_end(&lock);
	assert_false(seqlock_is_writing(&lock));
	assert_true(seqlock_read_end(&lock, seqlock_read_begin(&lock)));
}

/* The child process of test_race(). */
static void
write_all(Shared *shared)
{
	for (uint64_t n = 1; n <= WRITES; n++)
	{
		seqlock_write_begin(&shared->lock);
		seqlock_version_set(&shared->version, 0);
		for (int i = 0; i < WORDS; i++)
			shared->words[i] = n;
		seqlock_version_set(&shared->version, n);
		seqlock_write_end(&shared->lock);
	}
	_exit(0);
}

/* Neither a lock nor a version accepts a mixture of two writes. */
static void
test_race(void **state)
{
	Shared *shared = mmap(NULL, sizeof(Shared), PROT_READ | PROT_WRITE,
						  MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	uint64_t newest = 0;
	pid_t writer;

	assert_true(shared != MAP_FAILED);
	writer = fork();
	assert_true(writer >= 0);
	if (writer == 0)
		write_all(shared);
	while (newest < WRITES)
	{
		uint64_t sequence = seqlock_read_begin(&shared->lock);
		uint64_t version = atomic_load(&shared->version);
		uint64_t copy[WORDS];

		memcpy(copy, shared->words, sizeof(copy));
		if (seqlock_read_end(&shared->lock, sequence) ||
			(version != 0 &&
			 seqlock_version_reread(&shared->version) == version))
		{
			for (int i = 0; i < WORDS; i++)
				assert_int_equal(copy[i], version);
			newest = version;
		}
	}
	assert_int_equal(waitpid(writer, NULL, 0), writer);
	munmap(shared, sizeof(Shared));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_all_orders),
		cmocka_unit_test(test_writer_dies),
		cmocka_unit_test(test_race),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
