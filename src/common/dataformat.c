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
 * With the injection point, one build plays both releases of an upgrade:
 * with "error:1", it supports only the previous format.
 */
uint16_t
dataformat_newest(void)
{
	return DATA_FORMAT_NEWEST - INJECTION_POINT("previous-release");
}

/* The remedy is in the text, because some callers can give no hint. */
const char *
dataformat_problem(uint64_t format)
{
	Assert(!dataformat_is_supported(format));
	if (format >= DATA_FORMAT_OLDEST)
		return "newer than this release supports; use a later release";
	return "older than this release supports; " OLD_FORMAT_REMEDY;
}

/* For callers that cannot continue without the data. */
void
dataformat_require(uint64_t format, const char *owner)
{
	if (!dataformat_is_supported(format))
		elog_fatal_hint(NULL,
						"See \"Messages\" in doc/administration/upgrade.md.",
						"%s has format %" PRIu64 ", which is %s", owner, format,
						dataformat_problem(format));
}
