/*
 * dataformat.h
 *    The data formats that this release supports.
 *
 * One number covers all that members exchange or leave to another release: log
 * entries, the decisions of apply, the rows of the tables, snapshots, and the
 * frames between members.  A cluster has one format in force
 * (StoreVersion.format), and each member writes only that one.  FINALIZE
 * UPGRADE raises it.  doc/design/formats.md says how to add a format.
 */
#ifndef COMMON_DATAFORMAT_H
#define COMMON_DATAFORMAT_H

#include <stdbool.h>
#include <stdint.h>

/* the format of tables and snapshots that name none; never changes */
#define DATA_FORMAT_FIRST 4

#define DATA_FORMAT_OLDEST 4
#define DATA_FORMAT_NEWEST 7

/* DATA_FORMAT_NEWEST, or less in a test of upgrades.  Any thread. */
extern uint16_t dataformat_newest(void);

static inline bool
dataformat_is_supported(uint64_t format)
{
	return format >= DATA_FORMAT_OLDEST && format <= dataformat_newest();
}

/*
 * FATAL, with the numbers of both sides, unless this release supports the
 * format.  `owner` begins the message, as in "the table \"meta\"".
 */
extern void dataformat_require(uint64_t format, const char *owner);

#endif /* COMMON_DATAFORMAT_H */
