/*
 * diskhang.c
 *    A disk that does not answer, for tests, as LD_PRELOAD: fdatasync() comes
 *    back only when the file named by DISKHANG_WHILE is gone.  So does
 *    statvfs(), as on a network file system.
 */
#define _GNU_SOURCE

/* system */
#include <sys/statvfs.h>
#include <unistd.h>

/* this directory */
#include "preload.h"

static const char *file;
static int (*real_fdatasync)(int);
static int (*real_statvfs)(const char *, struct statvfs *);

static void __attribute__((constructor))
start(void)
{
	file = getenv("DISKHANG_WHILE");
	FIND(fdatasync);
	FIND(statvfs);
}

static void
hang(void)
{
	while (file != NULL && access(file, F_OK) == 0)
		usleep(10000);
}

int
fdatasync(int fd)
{
	hang();
	return real_fdatasync(fd);
}

int
statvfs(const char *path, struct statvfs *result)
{
	hang();
	return real_statvfs(path, result);
}
