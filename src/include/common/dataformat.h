/*
 * dataformat.h
 *    The data formats that this release supports.
 *
 * One number covers all that members exchange or leave to another release: log
 * entries, the decisions of apply, the rows of the tables, snapshots, and the
 * frames between members.  A cluster has one format in force
 * (StoreVersion.format), and each member writes only that one.  FINALIZE
 * UPGRADE raises it.  doc/internals/design/data-formats.md says how to add a
 * format.
 */
#ifndef COMMON_DATAFORMAT_H
#define COMMON_DATAFORMAT_H

#include <stdbool.h>
#include <stdint.h>

/* A release runs its own format and the one before it. */
#define DATA_FORMAT_NEWEST 9
#define DATA_FORMAT_OLDEST 8

/* for messages that refuse data or members below DATA_FORMAT_OLDEST */
#define OLD_FORMAT_REMEDY \
	"convert it by restoring a snapshot with clav_restore of release 3.0 first"

/*
 * Follows the definition of a constant on which code branches.  When the next
 * format is added, the build fails until the branch for the old one is deleted.
 */
#define ASSERT_FORMAT_IS_NEWEST(format) \
	_Static_assert((format) == DATA_FORMAT_NEWEST, \
				   "all supported formats have this; remove " #format)

/* the first format with qualified user names (authstore/heldroles.c) */
#define DATA_FORMAT_QUALIFIED_NAMES 9
ASSERT_FORMAT_IS_NEWEST(DATA_FORMAT_QUALIFIED_NAMES);

/* The usage record has a UsageProfile for each user (authstore/usage.h). */
#define DATA_FORMAT_PROFILES 9
ASSERT_FORMAT_IS_NEWEST(DATA_FORMAT_PROFILES);

/* Members report CONDITIONS_OF_FORMAT_9 to each other (common/condition.h). */
#define DATA_FORMAT_RECORD_STATES 9
ASSERT_FORMAT_IS_NEWEST(DATA_FORMAT_RECORD_STATES);

/* DATA_FORMAT_NEWEST, or less in a test of upgrades.  Any thread. */
extern uint16_t dataformat_newest(void);

static inline bool
dataformat_is_supported(uint64_t format)
{
	return format >= DATA_FORMAT_OLDEST && format <= dataformat_newest();
}

/*
 * Why this release cannot use an unsupported format, and what to do about it.
 * The text is a constant, and completes "has format N, which is ".
 */
extern const char *dataformat_problem(uint64_t format);

/*
 * FATAL, with the number and the way out, unless this release supports the
 * format.  `owner` begins the message, as in "the table \"meta\"".
 */
extern void dataformat_require(uint64_t format, const char *owner);

#endif /* COMMON_DATAFORMAT_H */
