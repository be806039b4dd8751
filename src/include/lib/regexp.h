/*
 * regexp.h
 *    Regular expressions: PCRE2 with limits.
 *
 * HBA rules, identity maps and modules decide about access with them, and the
 * console has them as the operator ~.  A client chooses the subject, and in the
 * console also the pattern.  Any thread may call these functions.
 */
#ifndef LIB_REGEXP_H
#define LIB_REGEXP_H

#include <stdbool.h>

#include "lib/bytes.h"

#define REGEXP_PROBLEM_BYTES 128

typedef struct Regexp Regexp;

typedef enum RegexpUnit
{
	REGEXP_BYTES, /* for names: a dot matches every byte */
	REGEXP_UTF8	  /* for text: nothing matches an invalid byte */
} RegexpUnit;

typedef enum RegexpResult
{
	REGEXP_NO_MATCH,
	REGEXP_MATCH,

	/*
	 * The search reached a limit, had no memory, or was cancelled.  The subject
	 * may or may not match, so a decision about access must be a refusal.
	 */
	REGEXP_FAILED
} RegexpResult;

/*
 * Returns NULL, with the reason in problem, for an invalid or large pattern.
 * Without memory the process ends (FATAL).
 */
extern Regexp *regexp_compile(Bytes pattern, RegexpUnit unit,
							  char problem[REGEXP_PROBLEM_BYTES]);

/* Takes a Regexp, and can be the callback of a memory context or of SQLite. */
extern void regexp_free(void *regexp);

/*
 * Search anywhere in the subject.  After a match, *group is the part of the
 * subject that the first parentheses have matched, or empty.  A long search
 * calls keep_going often, and fails if that returns false.  Both may be NULL.
 * Without keep_going the search has a budget of steps that suits a name.
 */
extern RegexpResult regexp_search(const Regexp *regexp, Bytes subject,
								  Bytes *group, bool (*keep_going)(void));

#endif /* LIB_REGEXP_H */
