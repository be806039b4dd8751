/*
 * regexcheck.h
 *	  Regular expressions that the C library must not be trusted with.
 *
 * Host rules, identity maps and modules decide about access with regexec().
 * That of glibc 2.36 fails on three forms:
 *
 *	an anchor that is repeated      (^ci-)+ misses ci-ci-7, and
 *	                                ^([a-z]+(\.|$)){3}$ matches a.bc
 *	a repeated part that may be     ((b{0,2}|b+a)?)* with the text ba never
 *	empty                           returns
 *	a back reference                the time can grow exponentially
 *
 * regress/fuzz/fuzz_regexp.c compares what remains with another engine.
 */
#ifndef LIB_REGEXCHECK_H
#define LIB_REGEXCHECK_H

/*
 * Look for these forms in an expression that regcomp() has accepted with
 * REG_EXTENDED.  Returns NULL if it has none; else a literal for the operator,
 * which says what to change.
 */
extern const char *regexcheck(const char *expression);

#endif							/* LIB_REGEXCHECK_H */
