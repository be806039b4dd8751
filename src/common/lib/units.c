/*
 * units.c
 *    Numbers with units: times as Go writes them, and sizes.
 *
 * etcd's flags carry Go's durations, so settings and the options of a token
 * provider take the same.  A fraction is taken only if it is a whole number of
 * nanoseconds or bytes.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* this layer and below */
#include "lib/units.h"

typedef struct Unit
{
	const char *name;
	int64_t factor;
} Unit;

static const Unit time_units[] = {
	{"ns", 1},
	{"us", INT64_C(1000)},
	{"\xc2\xb5s", INT64_C(1000)}, /* U+00B5, the micro sign */
	{"\xce\xbcs", INT64_C(1000)}, /* U+03BC, the Greek letter */
	{"ms", INT64_C(1000000)},
	{"s", INT64_C(1000000000)},
	{"m", INT64_C(60000000000)},
	{"h", INT64_C(3600000000000)},
};

static const Unit size_units[] = {
	{"bytes", 1},
	{"B", 1},
	{"kB", INT64_C(1000)},
	{"KB", INT64_C(1000)},
	{"MB", INT64_C(1000000)},
	{"GB", INT64_C(1000000000)},
	{"TB", INT64_C(1000000000000)},
	{"KiB", INT64_C(1) << 10},
	{"MiB", INT64_C(1) << 20},
	{"GiB", INT64_C(1) << 30},
	{"TiB", INT64_C(1) << 40},
};

/* fraction digits: a factor times ten to this power still fits */
#define MAX_FRACTION_DIGITS 6

static int64_t find_factor(UnitKind kind, const char *name, size_t len);
static bool parse_term(UnitKind kind, const char **pos, int64_t *term);
static bool multiply_add(int64_t a, int64_t b, int64_t c, int64_t *result);

int64_t
unit_factor(UnitKind kind, const char *name)
{
	return find_factor(kind, name, strlen(name));
}

bool
unit_parse(UnitKind kind, const char *text, int64_t *sum)
{
	bool is_negative = *text == '-';
	int64_t total = 0;

	if (is_negative)
		text++;
	do
	{
		int64_t term;

		if (!parse_term(kind, &text, &term) ||
			!multiply_add(total, 1, term, &total))
			return false;
	} while (*text != '\0');
	*sum = is_negative ? -total : total;
	return true;
}

/* 0 if no unit of this kind has the name */
static int64_t
find_factor(UnitKind kind, const char *name, size_t len)
{
	const Unit *units = kind == UNIT_TIME ? time_units : size_units;
	size_t n = kind == UNIT_TIME ? lengthof(time_units) : lengthof(size_units);

	for (size_t i = 0; i < n; i++)
	{
		if (strlen(units[i].name) == len &&
			strncmp(units[i].name, name, len) == 0)
			return units[i].factor;
	}
	return 0;
}

/* digits [. digits] [blank] unit */
static bool
parse_term(UnitKind kind, const char **pos, int64_t *term)
{
	const char *p = *pos;
	const char *name;
	int64_t factor;
	int64_t whole = 0;
	int64_t fraction = 0;
	int64_t scale = 1;

	if (!isdigit((unsigned char) *p))
		return false;
	for (; isdigit((unsigned char) *p); p++)
	{
		if (!multiply_add(whole, 10, *p - '0', &whole))
			return false;
	}
	if (*p == '.')
	{
		int ndigits = 0;

		for (p++; isdigit((unsigned char) *p); p++)
		{
			if (++ndigits > MAX_FRACTION_DIGITS)
				return false;
			fraction = fraction * 10 + (*p - '0');
			scale *= 10;
		}
		if (ndigits == 0)
			return false;
	}
	if (*p == ' ')
		p++;
	for (name = p; isalpha((unsigned char) *p) || (*p & 0x80) != 0; p++)
		;
	factor = find_factor(kind, name, (size_t) (p - name));
	/* fraction < scale, so its product fits if the factor's does */
	if (factor == 0 || factor > INT64_MAX / scale ||
		(fraction * factor) % scale != 0)
		return false;
	*pos = p;
	return multiply_add(whole, factor, fraction * factor / scale, term);
}

/* a * b + c, none of them negative; false if that does not fit */
static bool
multiply_add(int64_t a, int64_t b, int64_t c, int64_t *result)
{
	if (a > (INT64_MAX - c) / b)
		return false;
	*result = a * b + c;
	return true;
}
