/*
 * random.h
 *    Random numbers from the kernel, so that no state is inherited by a fork.
 */
#ifndef LIB_RANDOM_H
#define LIB_RANDOM_H

#include <stdint.h>
#include <sys/random.h>

#include "utils/elog.h"

/* Return 64 random bits.  A failure is FATAL.  Thread: any. */
static inline uint64_t
random_uint64(void)
{
	uint64_t number;

	if (getrandom(&number, sizeof(number), 0) != (ssize_t) sizeof(number))
		elog_fatal("could not get random bytes: %m");
	return number;
}

/* A random identifier.  It is odd, so it is not 0 even if it is truncated. */
static inline uint64_t
random_id(void)
{
	return random_uint64() | 1;
}

#endif /* LIB_RANDOM_H */
