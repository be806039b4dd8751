/*
 * nameregex.h
 *	  Regular expressions for names, with guards around the C library.
 *
 * Host rules, identity maps and modules decide about access with them.  An
 * operator writes the expression, in POSIX's extended syntax; a client chooses
 * the name.  Any thread may call these functions.
 */
#ifndef LIB_NAMEREGEX_H
#define LIB_NAMEREGEX_H

#include <stdbool.h>

#include "lib/bytes.h"

#define NAMEREGEX_PROBLEM_BYTES 128

/*
 * Returns false if the expression is invalid, or has a form that the library is
 * known to get wrong.  Then problem tells the operator what to change.
 */
extern bool nameregex_check(const char *expression, char problem[NAMEREGEX_PROBLEM_BYTES]);

/*
 * Search anywhere in a name for an expression that has passed the check.  After
 * a match, *part is the piece of the name that the first parentheses have
 * matched, or empty; part may be NULL.  The time can grow with the square of the
 * name's length.  Without memory the process ends (FATAL).
 */
extern bool nameregex_search(const char *expression, Bytes name, Bytes *part);

#endif							/* LIB_NAMEREGEX_H */
