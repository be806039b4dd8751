/*
 * dataformat.c
 *    The data formats that this release supports.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "common/dataformat.h"

/*
 * With the injection point, one build plays all releases of an upgrade:
 * "error:N" takes the newest N formats away.
 */
uint16_t
dataformat_newest(void)
{
	return DATA_FORMAT_NEWEST - INJECTION_POINT("previous-release");
}

void
dataformat_require(uint64_t format, const char *owner)
{
	if (dataformat_is_supported(format))
		return;
	elog_fatal_hint(
		NULL,
		"Start a release that supports this format.  See doc/upgrade.md for how to change releases.",
		"%s has format %" PRIu64 ", which is %s than this release "
		"supports (%d to %d)",
		owner, format, format < DATA_FORMAT_OLDEST ? "older" : "newer",
		DATA_FORMAT_OLDEST, dataformat_newest());
}
