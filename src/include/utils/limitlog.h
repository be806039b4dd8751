/*
 * limitlog.h
 *    Rate-limited log lines: those about limits, and all others that a client
 *    can cause at will.
 */
#ifndef UTILS_LIMITLOG_H
#define UTILS_LIMITLOG_H

#include <stdbool.h>
#include <stdint.h>

#include "utils/elog.h"
#include "utils/errcodes.h"

#define LIMITLOG_ADDRESSES 128
#define LIMITLOG_LINES_PER_ADDRESS 64

/* what was logged about one address since the last limitlog_flush() */
typedef struct LimitLogAddress
{
	_Atomic uint64_t network; /* 0: the entry is free */
	_Atomic uint64_t nsuppressed;
	/* a hash for each line; 0: unused */
	_Atomic uint32_t causes[LIMITLOG_LINES_PER_ADDRESS];
} LimitLogAddress;

/* All zero at the start.  Every process writes it. */
typedef struct LimitLogState
{
	_Atomic uint64_t logged_ms[LIMIT_COUNT]; /* 0: never */
	_Atomic uint64_t nskipped[LIMIT_COUNT];
	_Atomic uint64_t logged_network[LIMIT_COUNT];
	/* the last entry is shared by the addresses that have found no room */
	LimitLogAddress addresses[LIMITLOG_ADDRESSES + 1];
} LimitLogState;

/* Until this call, and after one with NULL, no limit is logged. */
extern void limitlog_attach(LimitLogState *shared);
/* Name the client of this process.  The text is not copied. */
extern void limitlog_set_client(const char *name);

/* Any thread may report. */
extern void limitlog_report(LimitId id);
extern void limitlog_report_client(LimitId id, const char *client);
/* Report the limit that errlist.h gives for the error, if any. */
extern void limitlog_report_error(ErrCode error);

/*
 * May a line about this client be logged?  If not, it is counted.  Any thread.
 *
 * client is an address with or without a port, or NULL for the client of this
 * process, if any.  cause tells the lines about one address apart, so it should
 * not contain a port or a process ID.  Before limitlog_attach(), the result is
 * always true.
 */
extern bool limitlog_admit(LogLevel level, const char *client,
						   const char *cause);
/* Count a line that the caller has suppressed by a rule of its own. */
extern void limitlog_suppress(LogLevel level, const char *client);

/* elog_write() for a line that a client can cause at will */
#define limitlog_write(client, cause, level, ...) \
	do \
	{ \
		if (limitlog_admit(level, client, cause)) \
			elog_write(level, __VA_ARGS__); \
	} while (0)

/*
 * Report the suppressed lines of each address, and begin a new interval.  Only
 * the postmaster calls these; the second does nothing until the interval ends.
 */
extern void limitlog_flush(void);
extern void limitlog_flush_if_due(void);

#endif /* UTILS_LIMITLOG_H */
