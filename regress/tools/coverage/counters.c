/*
 * counters.c
 *    Keeps gcov's counters in a file that all processes of a program share.
 *
 * libgcov writes its counters in exit().  That would lose nearly everything:
 * a sandboxed backend cannot open files, children end with _exit(), and tests
 * kill their servers.  So COUNTERS_FILE is mapped over the counters before
 * main(), and every increment is saved at once.  The build makes increments
 * atomic, and keeps gcc from using the fork() that resets the counters.
 *
 * With COVERAGE_DUMP in its environment, the program only converts the file to
 * gcov's .gcda files.
 */

/* system */
#include <fcntl.h>
#include <gcov.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* from counters.ld */
extern char counters_begin[];
extern char counters_end[];

extern void __wrap___gcov_exit(void);

/* Write nothing in exit(): each process would add the counts of all others. */
void
__wrap___gcov_exit(void)
{
}

/* Map the file.  This runs after the constructors that register with gcov. */
__attribute__((constructor)) static void
counters_init(void)
{
	const size_t bytes = (size_t) (counters_end - counters_begin);
	const int fd = open(COUNTERS_FILE, O_RDWR | O_CREAT, 0666);

	/* not mmap(), which the libraries that tests preload replace */
	if (fd < 0 || ftruncate(fd, (off_t) bytes) != 0 ||
		syscall(SYS_mmap, counters_begin, bytes, PROT_READ | PROT_WRITE,
				MAP_SHARED | MAP_FIXED, fd, 0L) == -1)
		perror("coverage is not recorded: " COUNTERS_FILE);
	/* some tests run programs as another user */
	(void) fchmod(fd, 0666);
	close(fd);
	if (getenv("COVERAGE_DUMP") != NULL)
	{
		__gcov_dump();
		_exit(0);
	}
}
