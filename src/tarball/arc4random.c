/*
 * arc4random.c
 *    The one function of glibc 2.36 that Debian's libcrypt needs.
 *
 * make-tarball adds this file to its copy of libcrypt.a.
 */
#include "server.h"

/* system */
#include <sys/random.h>

/* Fill the buffer with random bytes from the kernel.  Aborts if it cannot. */
void
arc4random_buf(void *buffer, size_t size)
{
	for (size_t done = 0; done < size;)
	{
		ssize_t n = getrandom((char *) buffer + done, size - done, 0);

		if (n > 0)
			done += (size_t) n;
		else if (errno != EINTR)
			abort();
	}
}
