/*
 * regexcheck.c
 *	  Regular expressions that the C library must not be trusted with.
 *
 * The scanner follows the grammar of extended regular expressions (POSIX.1-2017,
 * XBD section 9.5.3) with GNU's escapes.  It builds nothing, and only notes two
 * properties of each part.
 */
#include "server.h"

/* this layer and below */
#include "lib/regexcheck.h"

/* the letters behind a backslash that match a place, not a character */
#define GNU_ANCHORS "bB<>`'"

typedef struct Part
{
	bool		may_be_empty;
	bool		has_anchor;
} Part;

typedef struct Scanner
{
	const char *pos;
	const char *problem;
} Scanner;

static Part scan_choice(Scanner *s, bool is_in_parentheses);
static Part scan_repeated(Scanner *s);
static Part scan_atom(Scanner *s);
static void skip_brackets(Scanner *s);
static void skip_past(Scanner *s, const char *end);
static bool is_one_of(char c, const char *set);

const char *
regexcheck(const char *expression)
{
	Scanner		s = {.pos = expression};

	(void) scan_choice(&s, false);
	return s.problem;
}

/* ab|cd.  Outside of parentheses, a ) is a character. */
static Part
scan_choice(Scanner *s, bool is_in_parentheses)
{
	Part		choice = {0};
	bool		branch_may_be_empty = true;

	while (*s->pos != '\0' && !(is_in_parentheses && *s->pos == ')'))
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
			s->problem = "an anchor such as ^ or $ must not stand in parentheses that are repeated";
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
		Part		inner = scan_choice(s, true);

		skip_past(s, ")");
		return inner;
	}
	if (c == '[')
		skip_brackets(s);
	else if (c == '\\' && *s->pos != '\0')
	{
		c = *s->pos++;
		is_anchor = is_one_of(c, GNU_ANCHORS);
		if (c >= '1' && c <= '9')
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
