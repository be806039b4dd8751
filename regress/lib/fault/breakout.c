/*
 * breakout.c
 *    Lets a tool attack its host whenever it opens one of its inputs.
 *
 * For tests, as LD_PRELOAD.  An input is a path that contains BREAKOUT_INPUT.
 * A line on standard error names the attacks that have succeeded; those on
 * files aim at BREAKOUT_TARGET.
 */
#define _GNU_SOURCE

/* system */
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

int
open(const char *path, int flags, ...)
{
	const char *target = getenv("BREAKOUT_TARGET");
	va_list args;
	int mode;

	va_start(args, flags);
	mode = (flags & O_CREAT) != 0 ? va_arg(args, int) : 0;
	va_end(args);
	if ((flags & O_PATH) == 0 && strstr(path, getenv("BREAKOUT_INPUT")) != NULL)
		fprintf(stderr, "breakout:%s%s%s%s\n",
				openat(AT_FDCWD, target, O_RDONLY) >= 0 ? " read" : "",
				openat(AT_FDCWD, target, O_WRONLY) >= 0 ? " write" : "",
				socket(AF_INET, SOCK_STREAM, 0) >= 0 ? " socket" : "",
				kill(getppid(), 0) == 0 ? " signal" : "");
	return openat(AT_FDCWD, path, flags, mode);
}
