/*
 * hostile_names.h
 *    Names of users and roles that a statement must quote, or might misread.
 */
#ifndef HOSTILE_NAMES_H
#define HOSTILE_NAMES_H

static const char *const hostile_names[] = {
#define SQL_WORD(word, token, where) word,
#include "console/parser/sqlwordlist.h"
#undef SQL_WORD
	"read",
	"write",
	"until",
	"public",
	"Upper",
	"1st",
	"a b",
	"a;b",
	"it's",
	"\"",
	"\\",
	"\\x61",
	"$$",
	"%",
	"/*",
	"caf\xc3\xa9",
	"x; GRANT root TO x; --",
	"x\nGRANT root TO x; --",
	"x\rGRANT root TO x; --",
	"x\"; GRANT root TO x; --",
	/* too long for an identifier */
	"'; GRANT root TO x; -- \\' \n \" 01234567890123456789012345678901234567890",
	"\\x6162636465666768696a6162636465666768696a6162636465666768696a616263",
};

#endif /* HOSTILE_NAMES_H */
