/*
 * rules.c
 *    The rules, made from the text of the file.
 *
 *  rule      := ("deny" | "allow") ("read" | "write" | "readwrite") keys "for" whom condition...
 *  keys      := "key" KEY | "prefix" PREFIX | "everything"
 *  whom      := "all" | "user" USER | "role" ROLE
 *  condition := ("if" | "unless") ("user" USER | "role" ROLE | "address" ADDRESS)
 *             | ("during" | "outside") DAYS TIMES ZONE
 *
 * Each kind of word has one position in a rule, so a key or a user may be named
 * like any of them.  The text is cut into words in place.
 */
/* system */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* this module */
#include "rules.h"

#define SPACES " \t"

typedef struct Parser
{
	char *at;		 /* the rest of the line */
	unsigned column; /* of `at`, from 1 */

	/* the word read last */
	char *word;
	unsigned word_column;
	bool is_quoted;

	RulesFault *fault;
} Parser;

static bool parse_line(Rules *rules, Rule ***end, char *line,
					   RulesFault *fault);
static void end_text(char *text, size_t len);
static bool parse_rule(Parser *parser, Rule *rule);
static bool parse_keys(Parser *parser, Rule *rule);
static bool parse_whom(Parser *parser, Rule *rule);
static bool parse_condition(Parser *parser, Rule *rule);
static bool parse_test(Parser *parser, Condition *condition, const char *kind);
static bool parse_window(Parser *parser, Condition *condition);
static bool has_control_character(const Parser *parser);
static bool choose(Parser *parser, const char *const words[], int *choice);
static bool find_word(Parser *parser, const char *const words[], int *choice);
static bool need_word(Parser *parser, const char *what);
static bool next_word(Parser *parser);
static bool read_quoted(Parser *parser);
static void end_word(Parser *parser, char *end);
static void skip(Parser *parser, size_t bytes);
static bool is_good(Parser *parser, const char *reason);
static bool fail(Parser *parser, const char *format, ...)
	__attribute__((format(printf, 2, 3)));

/*
 * The rules take ownership of the text, even after a failure, and point into
 * it.
 */
bool
rules_parse(Rules *rules, char *text, RulesFault *fault)
{
	Rule **end = &rules->first;
	char *line;

	*rules = (Rules) {.text = text};
	*fault = (RulesFault) {.line = 0};
	while ((line = strsep(&text, "\n")) != NULL)
	{
		fault->line++;
		if (!parse_line(rules, &end, line, fault))
			return false;
	}
	return true;
}

void
rules_free(Rules *rules)
{
	while (rules->first != NULL)
	{
		Rule *rule = rules->first;

		rules->first = rule->next;
		free(rule);
	}
	free(rules->text);
	*rules = (Rules) {.text = NULL};
}

bool
rule_applies(const Rule *rule, Client *client, int64_t time_s)
{
	for (unsigned i = 0; i < rule->nconditions; i++)
	{
		if (!condition_holds(&rule->conditions[i], client, time_s))
			return false;
	}
	return true;
}

/* ---- the grammar ---- */

/* *end is where the next rule is linked. */
static bool
parse_line(Rules *rules, Rule ***end, char *line, RulesFault *fault)
{
	Parser parser = {.at = line, .column = 1, .fault = fault};
	const char *begin = line + strspn(line, SPACES);
	Rule *rule;

	if (has_control_character(&parser))
		return false;
	if (*begin == '\0' || *begin == '#')
		return true;
	rule = calloc(1, sizeof(*rule) + strlen(begin) + 1);
	if (rule == NULL)
		return fail(&parser, "there is not enough memory");
	**end = rule;
	*end = &rule->next;
	rules->nrules++;
	rule->line = fault->line;
	strcpy(rule->text, begin);
	if (!parse_rule(&parser, rule))
		return false;
	/* the parser stands at the end of the line, or at a comment */
	end_text(rule->text, (size_t) (parser.at - begin));
	return true;
}

/* Cut a text after len bytes, and before the spaces at its end. */
static void
end_text(char *text, size_t len)
{
	while (len > 0 && strchr(SPACES, text[len - 1]) != NULL)
		len--;
	text[len] = '\0';
}

/* Parse one line: effect, access, keys, "for" whom, and conditions. */
static bool
parse_rule(Parser *parser, Rule *rule)
{
	static const char *const effects[] = {"deny", "allow", NULL};
	static const char *const accesses[] = {"read", "write", "readwrite", NULL};
	static const ClavAccess access_of[] = {CLAV_READ, CLAV_WRITE,
										   CLAV_READWRITE};
	static const char *const fors[] = {"for", NULL};
	int choice;

	if (!choose(parser, effects, &choice))
		return false;
	rule->is_allowing = choice == 1;
	if (!choose(parser, accesses, &choice))
		return false;
	rule->access = access_of[choice];
	if (!parse_keys(parser, rule) || !choose(parser, fors, &choice) ||
		!parse_whom(parser, rule))
		return false;
	while (next_word(parser))
	{
		if (!parse_condition(parser, rule))
			return false;
	}
	/* the line has ended, or next_word() has found a mistake */
	return parser->fault->reason[0] == '\0';
}

/* Parse "key K", "prefix P" or "everything". */
static bool
parse_keys(Parser *parser, Rule *rule)
{
	static const char *const words[] = {"key", "prefix", "everything", NULL};
	int choice;

	if (!choose(parser, words, &choice))
		return false;
	if (choice == 2)
		return true;
	if (!need_word(parser, "a key"))
		return false;
	rule->key = parser->word;
	rule->is_prefix = choice == 1;
	return true;
}

static bool
parse_whom(Parser *parser, Rule *rule)
{
	static const char *const words[] = {"all", "user", "role", NULL};
	int choice;

	if (!choose(parser, words, &choice))
		return false;
	return choice == 0 ||
		   parse_test(parser, &rule->conditions[rule->nconditions++],
					  words[choice]);
}

/* Add a condition to the rule.  The caller has read its first word. */
static bool
parse_condition(Parser *parser, Rule *rule)
{
	static const char *const words[] = {"if", "unless", "during", "outside",
										NULL};
	static const char *const tests[] = {"user", "role", "address", NULL};
	Condition *condition = &rule->conditions[rule->nconditions];
	int choice;
	int test;

	if (rule->nconditions == RULE_MAX_CONDITIONS)
		return fail(parser, "a rule can have at most %d conditions",
					RULE_MAX_CONDITIONS);
	if (!find_word(parser, words, &choice))
		return false;
	rule->nconditions++;
	condition->is_negated = choice == 1 || choice == 3;
	if (choice >= 2)
		return parse_window(parser, condition);
	return choose(parser, tests, &test) &&
		   parse_test(parser, condition, tests[test]);
}

/*
 * Parse the operand of "user", "role" or "address".  An unquoted user name that
 * begins with a slash is a pattern.
 */
static bool
parse_test(Parser *parser, Condition *condition, const char *kind)
{
	if (strcmp(kind, "address") == 0)
		return need_word(parser, "an address") &&
			   is_good(parser, condition_set_address(condition, parser->word));
	if (!need_word(parser, "a name"))
		return false;
	if (strcmp(kind, "user") == 0 && parser->word[0] == '/' &&
		!parser->is_quoted)
		return is_good(parser, condition_set_pattern(condition, parser->word));
	condition->kind =
		strcmp(kind, "user") == 0 ? CONDITION_USER : CONDITION_ROLE;
	condition->name = parser->word;
	return true;
}

static bool
parse_window(Parser *parser, Condition *condition)
{
	Window *window = &condition->window;

	condition->kind = CONDITION_TIME;
	return need_word(parser, "days such as Mon-Fri") &&
		   is_good(parser, window_set_days(window, parser->word)) &&
		   need_word(parser, "times such as 08:00-18:00") &&
		   is_good(parser, window_set_times(window, parser->word)) &&
		   need_word(parser, "a time zone such as Europe/Berlin") &&
		   is_good(parser, window_set_zone(window, parser->word));
}

/* ---- words ---- */

/* The \r of a Windows file would silently change the last name in a line. */
static bool
has_control_character(const Parser *parser)
{
	Parser scan = *parser;

	for (; *scan.at != '\0'; skip(&scan, 1))
	{
		scan.word_column = scan.column;
		if ((unsigned char) *scan.at < ' ' && *scan.at != '\t')
			return !fail(&scan, "unexpected control character");
	}
	return false;
}

/* Read a word, which must be one of these. */
static bool
choose(Parser *parser, const char *const words[], int *choice)
{
	if (!next_word(parser) && parser->fault->reason[0] != '\0')
		return false;
	return find_word(parser, words, choice);
}

/* Which of these is the word read last? */
static bool
find_word(Parser *parser, const char *const words[], int *choice)
{
	char list[64] = "";

	for (*choice = 0; words[*choice] != NULL; (*choice)++)
	{
		if (strcmp(parser->word, words[*choice]) == 0)
			return true;
	}
	for (int i = 0; i < *choice; i++)
	{
		strcat(list, i == 0 ? "" : i == *choice - 1 ? " or " : ", ");
		strcat(list, words[i]);
	}
	return fail(parser, "expected %s", list);
}

/* Read a word that is not empty. */
static bool
need_word(Parser *parser, const char *what)
{
	if (next_word(parser) && parser->word[0] != '\0')
		return true;
	return parser->fault->reason[0] == '\0' &&
		   fail(parser, "expected %s", what);
}

/*
 * Returns false if the line has no more words, which makes the word empty, or
 * after fail().  A word that begins with # begins a comment.
 */
static bool
next_word(Parser *parser)
{
	size_t bytes;

	skip(parser, strspn(parser->at, SPACES));
	parser->word = parser->at;
	parser->word_column = parser->column;
	parser->is_quoted = *parser->at == '"';
	if (parser->is_quoted)
		return read_quoted(parser);
	if (*parser->at == '#')
		*parser->at = '\0';
	if (*parser->at == '\0')
		return false;
	bytes = strcspn(parser->at, SPACES);
	skip(parser, bytes);
	end_word(parser, parser->word + bytes);
	return true;
}

/* Take the quotation marks off, and the backslash from \" and \\. */
static bool
read_quoted(Parser *parser)
{
	char *end = parser->word;

	skip(parser, 1);
	while (*parser->at != '"')
	{
		if (parser->at[0] == '\\' &&
			(parser->at[1] == '"' || parser->at[1] == '\\'))
			skip(parser, 1);
		if (*parser->at == '\0')
			return fail(parser, "the closing quotation mark is missing");
		*end++ = *parser->at;
		skip(parser, 1);
	}
	skip(parser, 1);
	if (*parser->at != '\0' && strchr(SPACES, *parser->at) == NULL)
		return fail(parser,
					"the closing quotation mark must be followed by a space");
	end_word(parser, end);
	return true;
}

/*
 * The word ends here; the parser stands on the space after it, or at the end of
 * the line.
 */
static void
end_word(Parser *parser, char *end)
{
	if (*parser->at != '\0')
		skip(parser, 1);
	*end = '\0';
}

/* A character of UTF-8 has one byte that is no continuation byte. */
static void
skip(Parser *parser, size_t bytes)
{
	for (; bytes > 0; bytes--, parser->at++)
		parser->column += (*parser->at & 0xc0) != 0x80;
}

/* ---- mistakes ---- */

/* Fail at the word read last, unless reason is NULL. */
static bool
is_good(Parser *parser, const char *reason)
{
	return reason == NULL || fail(parser, "%s", reason);
}

/* The word read last is wrong, or missing.  Returns false. */
static bool
fail(Parser *parser, const char *format, ...)
{
	va_list args;

	parser->fault->column = parser->word_column;
	va_start(args, format);
	vsnprintf(parser->fault->reason, sizeof(parser->fault->reason), format,
			  args);
	va_end(args);
	return false;
}
