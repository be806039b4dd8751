/*
 * console.c
 *    What the files of the console share: errors and times.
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

bool
console_hint(ConsoleError *error, const char *hint)
{
	snprintf(error->hint, sizeof(error->hint), "%s", hint);
	return false;
}

int64_t
console_parse_ms(const char *text)
{
	static const struct
	{
		const char *name;
		int64_t ms;
	} units[] = {{"", 1},		 {"ms", 1},		 {"s", 1000},
				 {"min", 60000}, {"h", 3600000}, {"d", 86400000}};
	char *unit;
	int64_t value;

	if (text == NULL)
		return 0;
	value = strtoll(text, &unit, 10);
	while (*unit == ' ')
		unit++;
	for (size_t i = 0; i < lengthof(units); i++)
		if (strcmp(unit, units[i].name) == 0 && value > 0 && value <= INT32_MAX)
			return value * units[i].ms;
	return 0;
}
