/*
 * t_proctitle.c
 *    Titles as the kernel shows them, with arguments and environments of each
 *    size.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <setjmp.h>
#include <spawn.h>
#include <stdarg.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "lib/proctitle.h"

/* argv[0] of the child */
#define CHILD "c"

/*
 * Is the title this text, cut to an area of this size, with only zeros behind?
 */
static bool
title_is(const char *text, size_t area_bytes)
{
	char got[1024] = "";
	char want[1024] = "";
	int fd = open("/proc/self/cmdline", O_RDONLY);
	ssize_t n = read(fd, got, sizeof(got));

	close(fd);
	memcpy(want, text, strnlen(text, area_bytes - 1));
	return n > 0 && memcmp(got, want, sizeof(got)) == 0;
}

static bool
check_in_child(char **argv)
{
	size_t secret_bytes = environ[0] == NULL ? 0 : strlen(environ[0]) + 1;
	size_t area_bytes = sizeof(CHILD) + secret_bytes;
	bool is_good;

	proctitle_init(1, argv);
	proctitle_set("alice 10.0.0.7 ");
	proctitle_set_activity(&(ProcActivity) {"RoleRevokePermission"});
	is_good =
		title_is("claviger: alice 10.0.0.7 RoleRevokePermission", area_bytes);
	proctitle_set_activity(&(ProcActivity) {"idle"});
	is_good &= title_is("claviger: alice 10.0.0.7 idle", area_bytes);
	proctitle_set("x");
	return is_good && title_is("claviger: x", area_bytes) &&
		   strcmp(argv[0], CHILD) == 0 &&
		   (secret_bytes == 0 ||
			strspn(getenv("S"), "s") == secret_bytes - sizeof("S="));
}

static void
test_sizes(void **state)
{
	static const size_t lengths[] = {0, 2, 22, 23, 24, 30, 46, 47, 48, 500};

	for (size_t i = 0; i < lengthof(lengths); i++)
	{
		char secret[512];
		char *argv[] = {(char *) CHILD, NULL};
		char *env[] = {lengths[i] > 0 ? secret : NULL, NULL};
		pid_t pid;
		int status;

		memset(secret, 's', sizeof(secret));
		memcpy(secret, "S=", 2);
		secret[lengths[i]] = '\0';
		assert_int_equal(
			posix_spawn(&pid, "/proc/self/exe", NULL, NULL, argv, env), 0);
		assert_int_equal(waitpid(pid, &status, 0), pid);
		assert_int_equal(status, 0);
	}
}

int
main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_sizes),
	};

	if (strcmp(argv[0], CHILD) == 0)
		return check_in_child(argv) ? 0 : 1;
	return cmocka_run_group_tests(tests, NULL, NULL);
}
