/*
 * opens.c
 *    Writes down which processes of a server open which files.
 *
 * For tests, as LD_PRELOAD of a whole server.  OPENS_FILE is the absolute path
 * of the record.  Each open file is one line: the name of the thread as top
 * shows it, a tab, and the path.
 */
#define _GNU_SOURCE

/* system */
#include <fcntl.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* this directory */
#include "preload.h"

static int record = -1;
static int (*real_openat)(int, const char *, int, ...);
static FILE *(*real_fopen)(const char *, const char *);

static void note(const char *path);

__attribute__((constructor)) static void
begin(void)
{
	const char *path = getenv("OPENS_FILE");

	if (real_openat != NULL)
		return;
	FIND(fopen);
	FIND(openat);
	if (path == NULL)
		abort();
	record = real_openat(AT_FDCWD, path,
						 O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
	if (record < 0)
		abort();
}

int
open(const char *path, int flags, ...)
{
	va_list args;
	mode_t mode;

	va_start(args, flags);
	mode = (flags & (O_CREAT | O_TMPFILE)) != 0 ? va_arg(args, mode_t) : 0;
	va_end(args);
	begin();
	note(path);
	return real_openat(AT_FDCWD, path, flags, mode);
}

int
openat(int dirfd, const char *path, int flags, ...)
{
	va_list args;
	mode_t mode;

	va_start(args, flags);
	mode = (flags & (O_CREAT | O_TMPFILE)) != 0 ? va_arg(args, mode_t) : 0;
	va_end(args);
	begin();
	note(path);
	return real_openat(dirfd, path, flags, mode);
}

FILE *
fopen(const char *path, const char *mode)
{
	begin();
	note(path);
	return real_fopen(path, mode);
}

int open64(const char *path, int flags, ...) __attribute__((alias("open")));
int openat64(int dirfd, const char *path, int flags, ...)
	__attribute__((alias("openat")));
FILE *fopen64(const char *path, const char *mode)
	__attribute__((alias("fopen")));

/* One write(), so that the lines of all processes stay whole. */
static void
note(const char *path)
{
	char thread[16] = "";
	char line[4200];
	int len;

	(void) pthread_getname_np(pthread_self(), thread, sizeof(thread));
	len = snprintf(line, sizeof(line), "%s\t%.4096s\n", thread, path);
	if (write(record, line, (size_t) len) != len)
		abort();
}
