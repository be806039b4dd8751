/*
 * decimal.c
 *    Exact decimal numbers of limited length.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* this layer and below */
#include "lib/decimal.h"

/* 10 to the power of DECIMAL_MAX_DIGITS */
#define LIMIT \
	((DecimalDigits) INT64_C(1000000000000000000) * \
	 INT64_C(1000000000000000000) * 10)

static bool fits(const Decimal *a);
static bool extend(Decimal *a, int scale);
static int leading_group(Decimal a, int *weight);
static DecimalDigits magnitude(DecimalDigits digits);

bool
decimal_read(Bytes text, Decimal *a)
{
	const uint8_t *c = text.data;
	const uint8_t *end = text.len == 0 ? c : c + text.len;
	const bool is_negative = c < end && *c == '-';
	bool has_digit = false;
	bool has_point = false;

	*a = (Decimal) {0, 0};
	if (c < end && (*c == '-' || *c == '+'))
		c++;
	for (; c < end && (isdigit(*c) || (*c == '.' && !has_point)); c++)
	{
		if (*c == '.')
		{
			has_point = true;
			continue;
		}
		has_digit = true;
		a->digits = a->digits * 10 + (*c - '0');
		a->scale += has_point;
		if (!fits(a))
			return false;
	}
	if (end - c >= 2 && (*c | 0x20) == 'e')
	{
		const int sign = *++c == '-' ? -1 : 1;
		int exponent = 0;

		if (end - c >= 2 && (*c == '-' || *c == '+'))
			c++;
		for (; c < end && isdigit(*c) && exponent < 100; c++)
			exponent = exponent * 10 + (*c - '0');
		a->scale -= sign * exponent;
	}
	if (is_negative)
		a->digits = -a->digits;
	return has_digit && c == end && extend(a, 0);
}

void
decimal_write(Decimal a, char text[DECIMAL_BYTES])
{
	char reversed[DECIMAL_BYTES];
	int n = 0;

	Assert(fits(&a) && a.scale >= 0);
	for (DecimalDigits rest = magnitude(a.digits); rest > 0 || n <= a.scale;
		 rest /= 10)
		reversed[n++] = (char) ('0' + rest % 10);
	if (a.digits < 0)
		*text++ = '-';
	while (n > 0)
	{
		if (n == a.scale)
			*text++ = '.';
		*text++ = reversed[--n];
	}
	*text = '\0';
}

int
decimal_compare(Decimal a, Decimal b)
{
	/* A number that is too long for the other's scale is the larger one. */
	if (!extend(&a, b.scale))
		return a.digits < 0 ? -1 : 1;
	if (!extend(&b, a.scale))
		return b.digits < 0 ? 1 : -1;
	return (a.digits > b.digits) - (a.digits < b.digits);
}

bool
decimal_add(Decimal *a, Decimal b)
{
	if (!extend(a, b.scale) || !extend(&b, a->scale))
		return false;
	a->digits += b.digits;
	return fits(a);
}

bool
decimal_multiply(Decimal *a, Decimal b)
{
	if (b.digits != 0 && magnitude(a->digits) > LIMIT / magnitude(b.digits))
		return false;
	a->digits *= b.digits;
	a->scale += b.scale;
	return fits(a);
}

/*
 * As in PostgreSQL, a quotient has at least 16 significant digits, estimated in
 * groups of four, and at least the scale of each operand.
 */
bool
decimal_divide(Decimal *a, Decimal b)
{
	const bool is_negative = (a->digits < 0) != (b.digits < 0);
	const DecimalDigits divisor = magnitude(b.digits);
	int a_weight;
	int b_weight;
	const bool is_smaller =
		leading_group(*a, &a_weight) <= leading_group(b, &b_weight);
	int scale = 16 - 4 * (a_weight - b_weight - is_smaller);
	DecimalDigits rest;

	Assert(divisor != 0);
	scale = scale > a->scale ? scale : a->scale;
	scale = scale > b.scale ? scale : b.scale;
	rest = magnitude(a->digits) % divisor;
	a->digits = magnitude(a->digits) / divisor;
	for (a->scale -= b.scale; a->scale < scale; a->scale++)
	{
		a->digits = a->digits * 10 + rest * 10 / divisor;
		rest = rest * 10 % divisor;
		if (!fits(a))
			return false;
	}
	a->digits += rest * 2 >= divisor;
	if (is_negative)
		a->digits = -a->digits;
	return fits(a);
}

bool
decimal_remainder(Decimal *a, Decimal b)
{
	Assert(b.digits != 0);
	if (!extend(a, b.scale) || !extend(&b, a->scale))
		return false;
	a->digits %= b.digits;
	return true;
}

bool
decimal_round(Decimal *a, int scale, DecimalRounding rounding)
{
	const int sign = a->digits < 0 ? -1 : 1;
	int dropped = 0; /* the first of the digits that go */
	bool is_exact = true;

	if (scale < -DECIMAL_MAX_SCALE || !extend(a, scale))
		return false;
	for (; a->scale > scale; a->scale--)
	{
		dropped = (int) magnitude(a->digits % 10);
		is_exact = is_exact && dropped == 0;
		a->digits /= 10;
	}
	if (rounding == DECIMAL_NEAREST ?
			dropped >= 5 :
			!is_exact &&
				rounding == (sign < 0 ? DECIMAL_FLOOR : DECIMAL_CEILING))
		a->digits += sign;
	return extend(a, 0);
}

static bool
fits(const Decimal *a)
{
	return magnitude(a->digits) < LIMIT && a->scale <= DECIMAL_MAX_SCALE;
}

/* Append zeros until the number has at least this scale. */
static bool
extend(Decimal *a, int scale)
{
	for (; fits(a) && a->scale < scale; a->scale++)
		a->digits *= 10;
	return fits(a);
}

/*
 * The first digit in base 10000 that is not zero.  *weight is its power of
 * 10000.  Both are 0 for zero.
 */
static int
leading_group(Decimal a, int *weight)
{
	DecimalDigits group = magnitude(a.digits);

	*weight = 0;
	if (group == 0)
		return 0;
	if (a.scale % 4 != 0)
	{
		/* The last group is incomplete. */
		DecimalDigits unit = a.scale % 4 == 1 ? 10 :
							 a.scale % 4 == 2 ? 100 :
												1000;

		*weight = group < unit ? -1 : 0;
		group = group < unit ? group * 10000 / unit : group / unit;
	}
	for (*weight -= a.scale / 4; group >= 10000; group /= 10000)
		++*weight;
	return (int) group;
}

static DecimalDigits
magnitude(DecimalDigits digits)
{
	return digits < 0 ? -digits : digits;
}
