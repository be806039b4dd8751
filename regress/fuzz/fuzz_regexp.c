/*
 * fuzz_regexp.c
 *	  A pattern and a text, separated by a zero byte.
 *
 * The console's engine and lib/nameregex.h, which uses the C library, must agree whether a short pattern of their
 * common syntax matches.
 */
/* needs: console/engine/regexp console/engine/fiber */
#include "server.h"

/* lib and utils */
#include "lib/nameregex.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "console/engine/regexp.h"

extern int	LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define PLAIN "abc012|().^$[]-*+?"

/*
 * Without what one of the two lacks, or takes otherwise: escapes, braces, non-greedy forms, collating symbols such as
 * [[.-.]], characters of several bytes.
 */
static bool
is_common(const char *pattern, const char *text)
{
	return strspn(pattern, PLAIN) == strlen(pattern) && strlen(pattern) < 20 &&
		strstr(pattern, "*?") == NULL && strstr(pattern, "+?") == NULL &&
		strstr(pattern, "??") == NULL && strstr(pattern, "(?") == NULL &&
		strstr(pattern, "[.") == NULL &&
		strspn(text, PLAIN "\n") == strlen(text);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char	   *pattern = xcalloc(1, size + 2);
	const char *text;
	const char *problem;
	Regexp	   *regexp;
	char		why[NAMEREGEX_PROBLEM_BYTES];

	if (size > 0)
		memcpy(pattern, data, size);
	text = pattern + strlen(pattern) + 1;
	regexp = regexp_compile(bytes_from_cstr(pattern), &problem);
	if (regexp != NULL)
	{
		bool		matches = regexp_matches(regexp, bytes_from_cstr(text));

		if (is_common(pattern, text) && nameregex_check(pattern, why) &&
			nameregex_search(pattern, bytes_from_cstr(text), NULL) != matches)
			abort();
		regexp_free(regexp);
	}
	free(pattern);
	return 0;
}
