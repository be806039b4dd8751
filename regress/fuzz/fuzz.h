/*
 * fuzz.h
 *    What the fuzz targets have in common.
 */
#ifndef FUZZ_H
#define FUZZ_H

#include <stdbool.h>
#include <stdlib.h>

/* Unlike Assert(), this is in every build, so the condition may do work. */
static inline void
require(bool condition)
{
	if (!condition)
		abort();
}

#endif /* FUZZ_H */
