/*
 * keycheck.h
 *    Checks that the key file still contains the master key.
 */
#ifndef BGWORKER_KEYCHECK_H
#define BGWORKER_KEYCHECK_H

#include <stdint.h>

/* Never blocks.  Returns the milliseconds until the next call, or -1. */
extern int64_t keycheck_work(void);

#endif /* BGWORKER_KEYCHECK_H */
