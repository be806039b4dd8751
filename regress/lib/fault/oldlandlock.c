/*
 * oldlandlock.c
 *    Lets Landlock report version 2, as Linux 6.1 does.
 *
 * For tests, as LD_PRELOAD.  A ruleset with more than that version knows is
 * refused, as that kernel would refuse it.
 */
#define _GNU_SOURCE

/* system */
#include <errno.h>
#include <linux/landlock.h>
#include <stdarg.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <unistd.h>

/* this directory */
#include "preload.h"

#define OLD_ABI 2
#define OLD_FILE_RIGHTS ((LANDLOCK_ACCESS_FS_REFER << 1) - 1)

long
syscall(long number, ...)
{
	long (*real_syscall)(long, ...);
	long a[6];
	va_list args;

	va_start(args, number);
	for (int i = 0; i < 6; i++)
		a[i] = va_arg(args, long);
	va_end(args);
	if (number == SYS_landlock_create_ruleset)
	{
		const uint64_t *attr = (const uint64_t *) a[0];

		if (attr == NULL)
			return OLD_ABI;
		if (attr[0] > OLD_FILE_RIGHTS || (a[1] > 8 && attr[1] != 0))
		{
			errno = E2BIG;
			return -1;
		}
	}
	FIND(syscall);
	return real_syscall(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}
