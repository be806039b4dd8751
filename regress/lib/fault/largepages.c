/*
 * largepages.c
 *    Makes a server believe in pages of 64 kB, as some arm64 kernels have them.
 *
 * For tests, as LD_PRELOAD.  Mappings begin at such a page.  mprotect() and
 * madvise() refuse an address inside of one, and act on whole pages.
 */
#define _GNU_SOURCE

/* system */
#include <errno.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "preload.h"

#define PAGE_BYTES ((size_t) 64 * 1024)

static long (*real_sysconf)(int);

static size_t
round_up(size_t n)
{
	return (n + PAGE_BYTES - 1) & ~(PAGE_BYTES - 1);
}

static int
act_on_pages(long call, void *at, size_t bytes, int how)
{
	if ((uintptr_t) at % PAGE_BYTES == 0)
		return (int) syscall(call, at, round_up(bytes), how);
	errno = EINVAL;
	return -1;
}

int
getpagesize(void)
{
	return PAGE_BYTES;
}

long
sysconf(int name)
{
	if (real_sysconf == NULL)
		FIND(sysconf);
	if (name == _SC_PHYS_PAGES)
		return real_sysconf(name) / (PAGE_BYTES / real_sysconf(_SC_PAGESIZE));
	return name == _SC_PAGESIZE ? (long) PAGE_BYTES : real_sysconf(name);
}

void *
mmap(void *at, size_t bytes, int protection, int flags, int fd, off_t offset)
{
	bytes = round_up(bytes);
	if (at == NULL)
	{
		long room = syscall(SYS_mmap, NULL, bytes + PAGE_BYTES, PROT_NONE,
							MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

		if (room == -1)
			return MAP_FAILED;
		munmap((void *) room, bytes + PAGE_BYTES);
		/* the kernel follows the hint, unless another thread was faster */
		at = (void *) round_up((size_t) room);
	}
	return (void *) syscall(SYS_mmap, at, bytes, protection, flags, fd, offset);
}

int
mprotect(void *at, size_t bytes, int protection)
{
	return act_on_pages(SYS_mprotect, at, bytes, protection);
}

int
madvise(void *at, size_t bytes, int advice)
{
	return act_on_pages(SYS_madvise, at, bytes, advice);
}
