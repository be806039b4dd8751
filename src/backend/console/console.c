/*
 * console.c
 *    What the files of the console share: errors.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* this layer and below */
#include "console/console.h"

/* Reset and fill *error.  Always returns false, for the caller to pass on. */
bool
console_fail(ConsoleError *error, const char *sqlstate, const char *format, ...)
{
	va_list args;

	Assert(strlen(sqlstate) == 5);
	*error = (ConsoleError) {.position = 0};
	strcpy(error->sqlstate, sqlstate);
	va_start(args, format);
	vsnprintf(error->message, sizeof(error->message), format, args);
	va_end(args);
	return false;
}
