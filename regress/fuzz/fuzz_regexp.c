/*
 * fuzz_regexp.c
 *	  A pattern and a text, separated by a zero byte.
 *
 * Where the C library accepts the pattern too, and means the same by it, both must find the same.  That also
 * tests regexcheck(): it must know all patterns about which the library is wrong.
 */
/* needs: console/engine/regexp console/engine/fiber */
#include "server.h"

/* system */
#include <regex.h>

/* lib and utils */
#include "lib/regexcheck.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "console/engine/regexp.h"

extern int	LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Without what the library lacks, or takes otherwise: escapes, non-greedy forms, characters of several bytes. */
static bool
is_common(const char *pattern, const char *text)
{
	static const char plain[] = "abc012|().^$[]-*+?";

	return strspn(pattern, plain) == strlen(pattern) && strlen(pattern) < 20 &&
		strstr(pattern, "*?") == NULL && strstr(pattern, "+?") == NULL &&
		strstr(pattern, "??") == NULL && strstr(pattern, "(?") == NULL &&
		strpbrk(text, "\n") == NULL && strspn(text, plain) == strlen(text);
}

/* The library takes another road if it has to tell what parentheses have matched. */
static void
compare(const char *pattern, const char *text, bool matches)
{
	regex_t		other;
	regmatch_t	parts[2];

	if (regcomp(&other, pattern, REG_EXTENDED) != 0)
		return;
	if ((regexec(&other, text, 0, NULL, 0) == 0) != matches ||
		(regexec(&other, text, lengthof(parts), parts, 0) == 0) != matches)
		abort();
	regfree(&other);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char	   *pattern = xcalloc(1, size + 2);
	const char *text;
	const char *problem;
	Regexp	   *regexp;
	bool		is_safe;

	if (size > 0)
		memcpy(pattern, data, size);
	text = pattern + strlen(pattern) + 1;
	is_safe = regexcheck(pattern) == NULL;
	regexp = regexp_compile(bytes_from_cstr(pattern), &problem);
	if (regexp != NULL)
	{
		bool		matches = regexp_matches(regexp, bytes_from_cstr(text));

		if (is_safe && is_common(pattern, text))
			compare(pattern, text, matches);
		regexp_free(regexp);
	}
	free(pattern);
	return 0;
}
