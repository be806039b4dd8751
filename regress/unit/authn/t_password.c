/*
 * t_password.c
 *    Password hashes, PHC strings from elsewhere, and the hashing threads.
 */
/* build: also tsan */
#include "server.h"

/* system */
#include <dirent.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <time.h>
#include <unistd.h>

/* libraries */
#include <argon2.h>
#include <cmocka.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "await_wakeup.h"
#include "authn/authenticator/hashpool.h"
#include "authn/password.h"
#include "postmaster/subsystems.h"
#include "skip_clock.h"
#include "storage/ipc/control.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/wakeup.h"

#define DEADLINE_MS 60000

static const PasswordCost cheap = {
	.memory_kib = 64, .iterations = 1, .parallelism = 1};

/*
 * Stands before libargon2's function of this name and notes what is computed;
 * this is how the tests see that a login without a hash costs the same.
 */
static _Atomic int nverified;
static argon2_context last_computed;
static pthread_mutex_t last_computed_lock = PTHREAD_MUTEX_INITIALIZER;

int
argon2id_ctx(argon2_context *context)
{
	pthread_mutex_lock(&last_computed_lock);
	last_computed = *context;
	pthread_mutex_unlock(&last_computed_lock);
	atomic_fetch_add(&nverified, 1);
	return argon2_ctx(context, Argon2_id);
}

/* ---- hashes ---- */

static bool
matches(Bytes password, Bytes phc)
{
	return password_check(password, phc) == PASSWORD_MATCHES;
}

static void
test_hash_and_verify(void **state)
{
	static const uint8_t zeros[3] = {'a', 0, 'b'};
	uint8_t longest[1024];
	Bytes passwords[] = {
		BYTES_LITERAL("secret"),
		BYTES_LITERAL("secret2"),
		bytes_make(zeros, 1),
		bytes_make(zeros, 3),
		bytes_make(longest, sizeof(longest)),
		bytes_make(longest, sizeof(longest) - 1),
	};
	char phc[PASSWORD_PHC_BYTES];

	memset(longest, 0xff, sizeof(longest));
	for (size_t i = 0; i < lengthof(passwords); i++)
	{
		assert_true(password_hash(passwords[i], &cheap, phc));
		assert_true(password_phc_is_valid(bytes_from_cstr(phc)));
		assert_memory_equal(phc, "$argon2id$v=19$m=64,t=1,p=1$", 28);
		for (size_t j = 0; j < lengthof(passwords); j++)
			assert_int_equal(matches(passwords[j], bytes_from_cstr(phc)),
							 i == j);
	}
}

/* Even its own hash does not accept an empty password, by either method. */
static void
test_empty_never_matches(void **state)
{
	const Bytes empty[] = {BYTES_EMPTY, BYTES_LITERAL("\0"),
						   BYTES_LITERAL("\0secret")};
	PasswordCost cost = cheap;
	char phc[PASSWORD_PHC_BYTES];

	for (size_t i = 0; i < 2 * lengthof(empty); i++)
	{
		cost.prefers_bcrypt = i % 2 != 0;
		assert_true(password_hash(empty[i / 2], &cost, phc));
		assert_int_equal(password_check(empty[i / 2], bytes_from_cstr(phc)),
						 PASSWORD_MISMATCH);
	}
}

static void
test_salt_is_random(void **state)
{
	char one[PASSWORD_PHC_BYTES];
	char two[PASSWORD_PHC_BYTES];

	assert_true(password_hash(BYTES_LITERAL("x"), &cheap, one));
	assert_true(password_hash(BYTES_LITERAL("x"), &cheap, two));
	assert_string_not_equal(one, two);
	/* 16 bytes of salt, 32 of hash */
	assert_int_equal(strlen(one), 28 + 22 + 1 + 43);
}

static void
test_known_responses(void **state)
{
	static const char *const vectors[] = {
		"$argon2id$v=19$m=256,t=2,p=1$c29tZXNhbHQ$nf65EOgLrQMR/uIPnA4rEsF5h7TKyQwu9U1bMCHGi/4",
		"$argon2id$v=19$m=256,t=2,p=2$c29tZXNhbHQ$bQk8UB/VmZZF4Oo79iDXuL5/0ttZwg2f/5U52iv1cDc",
	};

	for (size_t i = 0; i < lengthof(vectors); i++)
	{
		assert_true(
			matches(BYTES_LITERAL("password"), bytes_from_cstr(vectors[i])));
		assert_false(
			matches(BYTES_LITERAL("Password"), bytes_from_cstr(vectors[i])));
	}
}

/* from the test suite of crypt_blowfish, and of jBCrypt */
static void
test_bcrypt(void **state)
{
	static const struct
	{
		const char *password;
		const char *hash;
	} vectors[] = {
		{"U*U", "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"},
		{"a", "$2a$06$m0CrhHm10qJ3lXRY.5zDGO3rS2KdeeWLuGmsfGlMfOxih58VYVfxe"},
	};
	static const char *const malformed[] = {
		"$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOe",
		"$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeWW",
		"$2x$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW",
		"$2a$03$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW",
		"$2a$16$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW",
		"$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJK:yOeW",
	};

	for (size_t i = 0; i < lengthof(vectors); i++)
	{
		Bytes hash = bytes_from_cstr(vectors[i].hash);

		assert_true(password_phc_is_valid(hash));
		assert_true(password_is_outdated(hash, &cheap));
		assert_true(password_cost(hash) > 0);
		assert_true(matches(bytes_from_cstr(vectors[i].password), hash));
		assert_false(matches(BYTES_LITERAL("U*V"), hash));
		/* a zero byte ends the password for the library only */
		assert_false(matches(BYTES_LITERAL("a\0"), hash));
		assert_false(matches(BYTES_LITERAL("\0"), hash));
	}
	for (size_t i = 0; i < lengthof(malformed); i++)
	{
		assert_false(password_phc_is_valid(bytes_from_cstr(malformed[i])));
		assert_int_equal(password_cost(bytes_from_cstr(malformed[i])), 0);
		assert_int_equal(
			password_check(BYTES_LITERAL("U*U"), bytes_from_cstr(malformed[i])),
			PASSWORD_MALFORMED);
	}
}

static void
test_memory_is_raised_to_what_the_lanes_need(void **state)
{
	PasswordCost cost = {.memory_kib = 8, .iterations = 1, .parallelism = 4};
	char phc[PASSWORD_PHC_BYTES];

	assert_true(password_hash(BYTES_LITERAL("x"), &cost, phc));
	assert_memory_equal(phc, "$argon2id$v=19$m=32,t=1,p=4$", 28);
	assert_true(matches(BYTES_LITERAL("x"), bytes_from_cstr(phc)));
}

#define SALT "c29tZXNhbHQ"
#define HASH "nf65EOgLrQMR/uIPnA4rEsF5h7TKyQwu9U1bMCHGi/4"

static void
test_malformed_phc_strings(void **state)
{
	static const char *const bad[] = {
		"",
		"$",
		"x",
		"argon2id$v=19$m=256,t=2,p=1$" SALT "$" HASH,
		"$argon2i$v=19$m=256,t=2,p=1$" SALT "$" HASH,
		"$argon2d$v=19$m=256,t=2,p=1$" SALT "$" HASH,
		"$argon2id$m=256,t=2,p=1$" SALT "$" HASH,
		"$argon2id$v=16$m=256,t=2,p=1$" SALT "$" HASH,
		"$argon2id$v=19$t=2,m=256,p=1$" SALT "$" HASH,
		"$argon2id$v=19$m=256,t=2$" SALT "$" HASH,
		"$argon2id$v=19$m=256,t=2,p=1,$" SALT "$" HASH,
		"$argon2id$v=19$m=0256,t=2,p=1$" SALT "$" HASH,
		"$argon2id$v=19$m=+256,t=2,p=1$" SALT "$" HASH,
		"$argon2id$v=19$m=,t=2,p=1$" SALT "$" HASH,
		"$argon2id$v=19$m=256,t=0,p=1$" SALT "$" HASH,
		"$argon2id$v=19$m=256,t=2,p=0$" SALT "$" HASH,
		/* cost out of bounds, or not what 32 bits hold */
		"$argon2id$v=19$m=7,t=2,p=1$" SALT "$" HASH,
		"$argon2id$v=19$m=15,t=2,p=2$" SALT "$" HASH,
		"$argon2id$v=19$m=4194305,t=2,p=1$" SALT "$" HASH,
		"$argon2id$v=19$m=4294967552,t=2,p=1$" SALT "$" HASH,
		"$argon2id$v=19$m=18446744073709551872,t=2,p=1$" SALT "$" HASH,
		"$argon2id$v=19$m=256,t=1001,p=1$" SALT "$" HASH,
		"$argon2id$v=19$m=4096,t=2,p=65$" SALT "$" HASH,
		/* salt and hash */
		"$argon2id$v=19$m=256,t=2,p=1$$" HASH,
		"$argon2id$v=19$m=256,t=2,p=1$" SALT "$",
		"$argon2id$v=19$m=256,t=2,p=1$" SALT,
		"$argon2id$v=19$m=256,t=2,p=1$" SALT "$" HASH "$",
		"$argon2id$v=19$m=256,t=2,p=1$" SALT "$" HASH " ",
		"$argon2id$v=19$m=256,t=2,p=1$" SALT "=$" HASH,
		"$argon2id$v=19$m=256,t=2,p=1$c29tZXM$" HASH, /* 5 bytes */
		"$argon2id$v=19$m=256,t=2,p=1$" SALT "$bQk8UB/VmZZF4Oo79iDX", /* 15 */
		"$argon2id$v=19$m=256,t=2,p=1$" SALT "AA$" HASH,
		/* stray bits in the last character */
		"$argon2id$v=19$m=256,t=2,p=1$c29tZXNhbHR$" HASH,
		"$argon2id$v=19$m=256,t=2,p=1$AAAAAAAAAAAAAAAAAAAAAB$" HASH,
		"$argon2id$v=19$m=256,t=2,p=1$" SALT
		"$nf65EOgLrQMR/uIPnA4rEsF5h7TKyQwu9U1bMCHGi/5",
		/* url-safe base64 is another alphabet */
		"$argon2id$v=19$m=256,t=2,p=1$" SALT
		"$nf65EOgLrQMR_uIPnA4rEsF5h7TKyQwu9U1bMCHGi-4",
	};
	static const char good[] = "$argon2id$v=19$m=256,t=2,p=1$" SALT "$" HASH;
	char long_one[PASSWORD_PHC_BYTES + 200];

	assert_true(password_phc_is_valid(bytes_from_cstr(good)));
	for (size_t i = 0; i < lengthof(bad); i++)
	{
		if (password_phc_is_valid(bytes_from_cstr(bad[i])))
			fail_msg("taken for valid: %s", bad[i]);
		assert_false(
			matches(BYTES_LITERAL("password"), bytes_from_cstr(bad[i])));
	}
	/* every prefix, and a zero byte at the end */
	for (size_t len = 0; len < sizeof(good) - 23; len++)
		assert_false(password_phc_is_valid(bytes_make(good, len)));
	assert_false(password_phc_is_valid(bytes_make(good, sizeof(good))));
	memset(long_one, 'A', sizeof(long_one));
	memcpy(long_one, good, sizeof(good) - 1);
	assert_false(password_phc_is_valid(bytes_make(long_one, sizeof(long_one))));
	assert_true(password_phc_is_valid(BYTES_LITERAL(
		"$argon2id$v=19$m=256,t=2,p=1$AAAAAAAAAAAAAAAAAAAAAA$" HASH)));
	/* at the bounds, which only needs to be read */
	assert_true(password_phc_is_valid(
		BYTES_LITERAL("$argon2id$v=19$m=4194304,t=1000,p=64$" SALT "$" HASH)));
}

static void
test_unmatchable(void **state)
{
	char phc[PASSWORD_PHC_BYTES];
	char again[PASSWORD_PHC_BYTES];
	int before = atomic_load(&nverified);

	assert_true(password_make_unmatchable(&cheap, phc));
	assert_true(password_make_unmatchable(&cheap, again));
	assert_string_not_equal(phc, again);
	assert_memory_equal(phc, "$argon2id$v=19$m=64,t=1,p=1$", 28);
	assert_int_equal(strlen(phc), 28 + 22 + 1 + 43);
	assert_true(password_phc_is_valid(bytes_from_cstr(phc)));
	assert_int_equal(password_check(BYTES_EMPTY, bytes_from_cstr(phc)),
					 PASSWORD_MISMATCH);
	assert_int_equal(atomic_load(&nverified), before + 1);
}

/* ---- the hashing threads ---- */

#define NTHREADS 2

static const ControlSizes sizes = {.nslots = 1};

static int
open_pool(void **state)
{
	if (!control_create(&sizes, server_subsystems) || !ring_create_fds())
		return -1;
	control_attach_slot(control_claim_slot());
	hashpool_set_cost(&cheap);
	/* regress/t/limits/priorities.t tests that one lane lowers its priority */
	hashpool_start(NTHREADS);
	return 0;
}

static HashJob *
make_job(HashJobKind kind, const char *password, const char *phc)
{
	HashJob *job = xcalloc(1, sizeof(*job));

	job->kind = kind;
	job->owner = job;
	job->password_len = strlen(password);
	memcpy(job->password, password, job->password_len);
	snprintf(job->phc, sizeof(job->phc), "%s", phc);
	/* results are the pool's: whatever stands here is not believed */
	job->matches = true;
	job->error = ERR_UNKNOWN;
	return job;
}

static HashJob *
await_job(void)
{
	int64_t deadline = clock_monotonic_ms() + DEADLINE_MS;
	HashJob *job;

	while ((job = hashpool_collect()) == NULL)
	{
		(void) await_wakeup(DEADLINE_MS);
		assert_true(clock_monotonic_ms() < deadline);
	}
	assert_ptr_equal(job->owner, job);
	for (size_t i = 0; i < job->password_len; i++)
		assert_int_equal(job->password[i], 0);
	return job;
}

/* submit, wait, and return the job */
static HashJob *
run_job(HashJobKind kind, const char *password, const char *phc)
{
	HashJob *job = make_job(kind, password, phc);

	hashpool_submit(job);
	assert_ptr_equal(await_job(), job);
	return job;
}

static bool
verify_in_pool(const char *password, const char *phc)
{
	HashJob *job = run_job(HASH_JOB_VERIFY, password, phc);
	bool matches = job->matches;

	assert_int_equal(job->error, ERR_NONE);
	free(job);
	return matches;
}

static void
test_pool_makes_and_verifies(void **state)
{
	HashJob *made = run_job(HASH_JOB_MAKE, "secret", "");

	assert_int_equal(made->error, ERR_NONE);
	assert_true(matches(BYTES_LITERAL("secret"), bytes_from_cstr(made->phc)));
	assert_true(verify_in_pool("secret", made->phc));
	assert_false(verify_in_pool("Secret", made->phc));
	assert_false(verify_in_pool("", made->phc));
	assert_null(hashpool_collect());
	assert_int_equal(hashpool_count(), 0);
	free(made);
}

static long
resident_pages(void)
{
	FILE *f = fopen("/proc/self/statm", "r");
	long total;
	long resident;

	assert_non_null(f);
	assert_int_equal(fscanf(f, "%ld %ld", &total, &resident), 2);
	fclose(f);
	return resident;
}

/* what a hash needed is given back at once, also after many */
static void
test_memory_of_a_hash_is_given_back(void **state)
{
	const PasswordCost large = {
		.memory_kib = 19456, .iterations = 1, .parallelism = 1};
	char phc[PASSWORD_PHC_BYTES];
	long before;

	assert_true(password_hash(BYTES_LITERAL("secret"), &large, phc));
	before = resident_pages();
	for (int i = 0; i < 3; i++)
		assert_true(matches(BYTES_LITERAL("secret"), bytes_from_cstr(phc)));
	/* sanitizers keep books of their own: a tenth of the 19 MB */
	assert_true(resident_pages() - before < 19456 / 4 / 10);
}

/* the same work for a wrong password, no hash, and a hash that is damaged */
static void
test_no_hash_costs_as_much_as_a_wrong_password(void **state)
{
	static const char *const phcs[] = {"", "damaged", ""};
	HashJob *made = run_job(HASH_JOB_MAKE, "secret", "");
	int before = atomic_load(&nverified);
	argon2_context wrong;

	assert_false(verify_in_pool("wrong", made->phc));
	assert_int_equal(atomic_load(&nverified), ++before);
	wrong = last_computed;
	assert_int_equal(wrong.m_cost, cheap.memory_kib);
	assert_int_equal(wrong.t_cost, cheap.iterations);
	for (size_t i = 0; i < lengthof(phcs); i++)
	{
		assert_false(verify_in_pool("secret", phcs[i]));
		assert_int_equal(atomic_load(&nverified), ++before);
		assert_int_equal(last_computed.m_cost, wrong.m_cost);
		assert_int_equal(last_computed.t_cost, wrong.t_cost);
		assert_int_equal(last_computed.lanes, wrong.lanes);
		assert_int_equal(last_computed.saltlen, wrong.saltlen);
		assert_int_equal(last_computed.outlen, wrong.outlen);
	}
	free(made);
}

static void
test_many_jobs(void **state)
{
	HashJob *jobs[20];

	for (size_t i = 0; i < lengthof(jobs); i++)
	{
		jobs[i] = make_job(HASH_JOB_VERIFY, "x", "");
		hashpool_submit(jobs[i]);
		assert_int_equal(hashpool_count(), i + 1);
	}
	for (size_t i = lengthof(jobs); i > 0; i--)
	{
		assert_int_equal(hashpool_count(), i);
		free(await_job());
	}
	assert_null(hashpool_collect());
}

static bool
read_status_mask(const char *tid, const char *field, uint64_t *mask)
{
	char path[300];
	char line[256];
	FILE *file;
	bool found = false;
	size_t len = strlen(field);

	snprintf(path, sizeof(path), "/proc/self/task/%s/status", tid);
	file = fopen(path, "r");
	if (file == NULL)
		return false;
	while (!found && fgets(line, sizeof(line), file) != NULL)
	{
		found = strncmp(line, field, len) == 0;
		if (found)
			*mask = strtoull(line + len, NULL, 16);
	}
	fclose(file);
	return found;
}

static int
read_nice(const char *tid)
{
	char path[300];
	FILE *file;
	int nice_value = -100;

	snprintf(path, sizeof(path), "/proc/self/task/%s/stat", tid);
	file = fopen(path, "r");
	if (file == NULL)
		return nice_value;
	assert_int_equal(fscanf(file,
							"%*d (%*[^)]) %*c %*d %*d %*d %*d %*d %*u "
							"%*u %*u %*u %*u %*u %*u %*d %*d %*d %d",
							&nice_value),
					 1);
	fclose(file);
	return nice_value;
}

/* A flood uses up the time of the fast lane, which then comes back. */
static void
test_flood_leaves_the_fast_lane(void **state)
{
	int64_t deadline = clock_monotonic_ms() + DEADLINE_MS;
	int64_t fast_ms = 0;
	HashJob *job;

	hashpool_set_cost(&(PasswordCost) {
		.memory_kib = 8192, .iterations = 2, .parallelism = 1});
	for (bool is_fast = true; is_fast; free(job))
	{
		job = run_job(HASH_JOB_MAKE, "x", "");
		is_fast = job->is_fast;
		fast_ms += is_fast ? job->took_ms : 0;
		assert_true(clock_monotonic_ms() < deadline);
	}
	assert_true(fast_ms >= 1000);
	hashpool_set_cost(&cheap);
	for (bool is_fast = false; !is_fast; free(job))
	{
		usleep(10000);
		job = run_job(HASH_JOB_MAKE, "x", "");
		is_fast = job->is_fast;
		assert_true(clock_monotonic_ms() < deadline);
	}
}

/* A hash during which the host was paused is soon forgotten. */
static void
test_pause_does_not_close_the_fast_lane(void **state)
{
	HashJob *job = make_job(HASH_JOB_MAKE, "x", "");

	skip_per_reading_s = 15;
	hashpool_submit(job);
	while (hashpool_collect() == NULL)
		sched_yield();
	skip_per_reading_s = 0;
	assert_true(job->is_fast && job->took_ms >= 15000);
	free(job);
	skipped_s += 11;
	job = run_job(HASH_JOB_MAKE, "x", "");
	assert_true(job->is_fast);
	free(job);
}

/* Signals go to the event loop.  With a lower priority, logins would starve. */
static void
test_threads_block_signals_and_keep_the_priority(void **state)
{
	DIR *tasks;
	struct dirent *entry;
	char own[32];
	int nfound = 0;

	assert_false(verify_in_pool("x", ""));
	snprintf(own, sizeof(own), "%d", (int) getpid());
	tasks = opendir("/proc/self/task");
	assert_non_null(tasks);
	while ((entry = readdir(tasks)) != NULL)
	{
		uint64_t blocked = 0;

		if (entry->d_name[0] == '.' || strcmp(entry->d_name, own) == 0)
			continue;
		/* sanitizers have threads of their own, which may block signals too */
		if (!read_status_mask(entry->d_name, "SigBlk:", &blocked) ||
			(blocked & (UINT64_C(1) << (SIGTERM - 1))) == 0 ||
			(blocked & (UINT64_C(1) << (SIGHUP - 1))) == 0)
			continue;
		assert_int_equal(read_nice(entry->d_name), read_nice(own));
		nfound++;
	}
	closedir(tasks);
	assert_true(nfound >= NTHREADS);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_hash_and_verify),
		cmocka_unit_test(test_empty_never_matches),
		cmocka_unit_test(test_salt_is_random),
		cmocka_unit_test(test_memory_of_a_hash_is_given_back),
		cmocka_unit_test(test_known_responses),
		cmocka_unit_test(test_bcrypt),
		cmocka_unit_test(test_memory_is_raised_to_what_the_lanes_need),
		cmocka_unit_test(test_malformed_phc_strings),
		cmocka_unit_test(test_unmatchable),
		cmocka_unit_test(test_pool_makes_and_verifies),
		cmocka_unit_test(test_no_hash_costs_as_much_as_a_wrong_password),
		cmocka_unit_test(test_many_jobs),
		cmocka_unit_test(test_flood_leaves_the_fast_lane),
		cmocka_unit_test(test_pause_does_not_close_the_fast_lane),
		cmocka_unit_test(test_threads_block_signals_and_keep_the_priority),
	};

	return cmocka_run_group_tests(tests, open_pool, NULL);
}
