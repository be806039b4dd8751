/*
 * decimal.h
 *    Exact decimal numbers of limited length, with the rules of PostgreSQL's
 *    type numeric.
 *
 * A function that returns bool returns false if its result would exceed the
 * limits below, and leaves *a undefined.  Nothing is rounded to make it fit.
 */
#ifndef LIB_DECIMAL_H
#define LIB_DECIMAL_H

#include <stdbool.h>

#include "lib/bytes.h"

/* ten times such a number still fits into 128 bits */
#define DECIMAL_MAX_DIGITS 37
#define DECIMAL_MAX_SCALE 56
#define DECIMAL_BYTES (DECIMAL_MAX_SCALE + 4)

/* Not every allocator aligns to 16 bytes. */
typedef __int128 DecimalDigits __attribute__((aligned(8)));

/* 1.50 is {150, 2}. */
typedef struct Decimal
{
	DecimalDigits digits;
	int scale; /* digits after the point, from 0 */
} Decimal;

typedef enum DecimalRounding
{
	DECIMAL_NEAREST, /* a half goes away from zero */
	DECIMAL_TRUNCATE,
	DECIMAL_FLOOR,
	DECIMAL_CEILING
} DecimalRounding;

/* Read "-12.50", ".5" or "1e3".  Also returns false for any other text. */
extern bool decimal_read(Bytes text, Decimal *a);
/* Write all digits of the scale, and no exponent. */
extern void decimal_write(Decimal a, char text[DECIMAL_BYTES]);

/* Less than 0, 0 or more than 0.  1.5 is equal to 1.50. */
extern int decimal_compare(Decimal a, Decimal b);

/* These store the result in *a.  A divisor must not be zero. */
extern bool decimal_add(Decimal *a, Decimal b);
extern bool decimal_multiply(Decimal *a, Decimal b);
extern bool decimal_divide(Decimal *a, Decimal b);
extern bool decimal_remainder(Decimal *a, Decimal b);

/* Change the scale.  A scale of -2 rounds to hundreds. */
extern bool decimal_round(Decimal *a, int scale, DecimalRounding rounding);

#endif /* LIB_DECIMAL_H */
