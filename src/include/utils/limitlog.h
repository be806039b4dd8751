/*
 * limitlog.h
 *    Logs that a limit has acted on a client, and names its setting.
 */
#ifndef UTILS_LIMITLOG_H
#define UTILS_LIMITLOG_H

#include <stdint.h>

#include "utils/errcodes.h"

/* All zero at the start.  Every process writes it. */
typedef struct LimitLogState
{
	_Atomic uint64_t logged_ms[LIMIT_COUNT]; /* 0: never */
	_Atomic uint64_t nskipped[LIMIT_COUNT];
} LimitLogState;

/* Until this call, and after one with NULL, nothing is logged. */
extern void limitlog_attach(LimitLogState *shared);
/* Name the client of this process.  The text is not copied. */
extern void limitlog_set_client(const char *name);

/* Any thread may report. */
extern void limitlog_report(LimitId id);
extern void limitlog_report_client(LimitId id, const char *client);
/* Report the limit that errlist.h gives for the error, if any. */
extern void limitlog_report_error(ErrCode error);

#endif /* UTILS_LIMITLOG_H */
