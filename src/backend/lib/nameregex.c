/*
 * nameregex.c
 *	  Regular expressions for names, with guards around the C library.
 *
 * These are the faults that we know of in glibc 2.36.  nameregex_check() refuses
 * the forms that cause the first four:
 *
 *	a repeated anchor        (^ci-)+ misses ci-ci-7
 *	a repeated part that     ((b{0,2}|b+a)?)* with the name ba never returns
 *	may be empty
 *	GNU's anchors            ^xa*\B matches xa
 *	a back reference         the time can grow exponentially
 *
 * nameregex_search() avoids the others:
 *
 *	a newline in the name    ^ and $ inside an expression match beside it
 *	a second search          a regex_t keeps the states of earlier searches,
 *	                         megabytes for each name that a client chooses
 *	no memory                is reported as "no match"
 *
 * The scanner follows the grammar of extended regular expressions (POSIX.1-2017,
 * XBD section 9.5.3).  It builds nothing, and only notes two properties of each
 * part.
 */
#include "server.h"

/* system */
#include <regex.h>

/* lib and utils */
#include "lib/nameregex.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* the characters behind a backslash that match a place in the name */
#define GNU_ANCHORS "bB<>`'"
#define MAX_DEPTH 100

typedef struct Part
{
	bool		may_be_empty;
	bool		has_anchor;
} Part;

typedef struct Scanner
{
	const char *pos;
	int			depth;			/* open parentheses */
	const char *problem;
} Scanner;

static char *plain_copy(Bytes name);
static Part scan_choice(Scanner *s);
static Part scan_repeated(Scanner *s);
static Part scan_atom(Scanner *s);
static void skip_brackets(Scanner *s);
static void skip_past(Scanner *s, const char *end);
static bool is_one_of(char c, const char *set);

/* The scanner comes first, because regcomp() can take very long with what it refuses. */
bool
nameregex_check(const char *expression, char problem[NAMEREGEX_PROBLEM_BYTES])
{
	Scanner		s = {.pos = expression};
	regex_t		compiled;
	int			fault;

	(void) scan_choice(&s);
	if (s.problem != NULL)
	{
		snprintf(problem, NAMEREGEX_PROBLEM_BYTES, "%s", s.problem);
		return false;
	}
	fault = regcomp(&compiled, expression, REG_EXTENDED);
	if (fault == 0)
		regfree(&compiled);
	else
		regerror(fault, &compiled, problem, NAMEREGEX_PROBLEM_BYTES);
	return fault == 0;
}

/* The expression is compiled for this one search. */
bool
nameregex_search(const char *expression, Bytes name, Bytes *part)
{
	char	   *text = plain_copy(name);
	regex_t		compiled;
	regmatch_t	found[2];
	bool		matches;

	if (regcomp(&compiled, expression, REG_EXTENDED) != 0)
		elog_fatal("out of memory in a regular expression");
	errno = 0;
	matches = regexec(&compiled, text, lengthof(found), found, 0) == 0;
	if (!matches && errno == ENOMEM)
		elog_fatal("out of memory in a regular expression");
	regfree(&compiled);
	free(text);
	if (matches && part != NULL)
		*part = found[1].rm_so < 0 ? BYTES_EMPTY :
			bytes_make(name.data + found[1].rm_so, (size_t) (found[1].rm_eo - found[1].rm_so));
	return matches;
}

/*
 * The name as a C string for regexec(); the caller frees it.  Newlines and zero
 * bytes become control characters of the same classes, such as [:space:], to
 * which the library gives no special meaning.
 */
static char *
plain_copy(Bytes name)
{
	uint8_t    *text = xcalloc(name.len + 1, 1);

	for (size_t i = 0; i < name.len; i++)
		text[i] = name.data[i] == '\n' ? '\v' : name.data[i] == '\0' ? '\1' : name.data[i];
	return (char *) text;
}

/* ---- the scanner ---- */

/* ab|cd.  Outside of parentheses, a ) is a character. */
static Part
scan_choice(Scanner *s)
{
	Part		choice = {0};
	bool		branch_may_be_empty = true;

	while (s->problem == NULL && *s->pos != '\0' && !(s->depth > 0 && *s->pos == ')'))
	{
		if (*s->pos == '|')
		{
			s->pos++;
			choice.may_be_empty |= branch_may_be_empty;
			branch_may_be_empty = true;
		}
		else
		{
			Part		part = scan_repeated(s);

			choice.has_anchor |= part.has_anchor;
			branch_may_be_empty &= part.may_be_empty;
		}
	}
	choice.may_be_empty |= branch_may_be_empty;
	return choice;
}

/* An atom and all quantifiers behind it.  A ? repeats nothing. */
static Part
scan_repeated(Scanner *s)
{
	Part		part = scan_atom(s);

	while (is_one_of(*s->pos, "?*+{"))
	{
		char		quantifier = *s->pos++;

		if (quantifier != '?' && part.has_anchor)
			s->problem = "^ and $ must not stand in parentheses that are repeated";
		else if (quantifier != '?' && part.may_be_empty)
			s->problem = "a part that may be empty must not be repeated";
		if (quantifier == '{')
		{
			/* also {,3} */
			part.may_be_empty |= strtol(s->pos, NULL, 10) == 0;
			skip_past(s, "}");
		}
		else if (quantifier != '+')
			part.may_be_empty = true;
	}
	return part;
}

/* A character, an anchor, brackets or parentheses. */
static Part
scan_atom(Scanner *s)
{
	char		c = *s->pos++;
	bool		is_anchor = c == '^' || c == '$';

	if (c == '(')
	{
		Part		inner;

		if (++s->depth > MAX_DEPTH)
			s->problem = "parentheses are nested too deeply";
		inner = scan_choice(s);
		s->depth--;
		skip_past(s, ")");
		return inner;
	}
	if (c == '[')
		skip_brackets(s);
	else if (c == '\\' && *s->pos != '\0')
	{
		c = *s->pos++;
		if (is_one_of(c, GNU_ANCHORS))
			s->problem = "the only anchors are ^ and $";
		else if (c >= '1' && c <= '9')
			s->problem = "back references are not supported";
	}
	return (Part) {.may_be_empty = is_anchor,.has_anchor = is_anchor};
}

/*
 * From behind a [ to behind its ].  A ] at the beginning is a character, and
 * [:alpha:], [.-.] and [=a=] have ends of their own.
 */
static void
skip_brackets(Scanner *s)
{
	if (*s->pos == '^')
		s->pos++;
	if (*s->pos == ']')
		s->pos++;
	while (*s->pos != '\0' && *s->pos != ']')
	{
		if (*s->pos++ == '[' && is_one_of(*s->pos, ":.="))
		{
			const char	end[] = {*s->pos++, ']', '\0'};

			skip_past(s, end);
		}
	}
	skip_past(s, "]");
}

/* Move behind the next occurrence of a text, or to the end. */
static void
skip_past(Scanner *s, const char *end)
{
	const char *found = strstr(s->pos, end);

	s->pos = found != NULL ? found + strlen(end) : s->pos + strlen(s->pos);
}

static bool
is_one_of(char c, const char *set)
{
	return c != '\0' && strchr(set, c) != NULL;
}
