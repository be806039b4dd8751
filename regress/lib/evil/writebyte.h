/*
 * writebyte.h
 *    How a compromised backend tries to write to memory that may be read-only.
 */
#ifndef EVIL_WRITEBYTE_H
#define EVIL_WRITEBYTE_H

#include <stdbool.h>
#include <sys/syscall.h>
#include <unistd.h>

/*
 * The kernel fails with EFAULT where a write would end the process.  The C
 * library's getrandom() may write without asking the kernel.
 */
static inline bool
write_byte(const void *address)
{
	return syscall(SYS_getrandom, address, 1, 0) == 1;
}

#endif /* EVIL_WRITEBYTE_H */
