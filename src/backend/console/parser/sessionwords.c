/*
 * sessionwords.c
 *    Statements about the session: SET, SHOW, transactions, cursors, and the
 *    options of COPY.
 *
 * PostgreSQL has many words for these that occur in no other statement.  They
 * are no keywords here: the grammar gives lists of names, and this file knows
 * which of the lists are valid.
 */
#include "server.h"

/* this layer and below */
#include "sqlhint.h"
#include "statement.h"

#define TRANSACTION_WORDS \
	"transaction work isolation level serializable repeatable read " \
	"committed uncommitted write only not deferrable"

static bool begin_with(const NameList *words, const char *expected);
static Bytes read_only_of(const NameList *modes);

void
statement_check_words(Parser *p, uint32_t at, const NameList *words,
					  const char *allowed)
{
	for (uint32_t i = 0; words != NULL && i < words->n; i++)
		statement_check_word(p, at, words->items[i], allowed);
}

void
statement_check_word(Parser *p, uint32_t at, const char *word,
					 const char *allowed)
{
	if (!parser_is_listed(word, allowed))
		parser_fail(p, at, "0A000", "option \"%s\" is not supported", word);
}

void
statement_transaction(Parser *p, StatementKind kind, const char *tag,
					  uint32_t at, const NameList *modes)
{
	statement_is(p, kind, tag);
	statement_check_words(p, at, modes, TRANSACTION_WORDS);
	statement_value(p, read_only_of(modes));
}

/* SET with a value; `words` are the words before the value. */
void
statement_set(Parser *p, const NameList *words, Bytes value)
{
	const char *name = words->items[words->n - 1];

	Assert(words->n > 0);
	if (words->n == 2 && begin_with(words, "time zone"))
		name = "timezone";
	else if (words->n == 1 && strcmp(name, "names") == 0)
		name = "client_encoding";
	else if (words->n > 2 ||
			 (words->n == 2 &&
			  !parser_is_listed(words->items[0], "session local")))
		sqlhint_syntax_error(p);
	statement_is(p, STATEMENT_SET, "SET");
	statement_name(p, name);
	if (!bytes_equal_cstr(value, "default"))
		statement_value(p, value);
}

/*
 * The forms of SET without a name and a value: transaction modes and TIME ZONE.
 */
void
statement_set_words(Parser *p, uint32_t at, const NameList *words)
{
	uint32_t from =
		begin_with(words, "transaction")							? 1 :
		begin_with(words, "session characteristics as transaction") ? 4 :
																	  0;
	Bytes read_only = read_only_of(words);

	statement_is(p, STATEMENT_SET, "SET");
	if (from > 0 && words->n > from)
	{
		statement_check_words(p, at, words,
							  "session characteristics as " TRANSACTION_WORDS);
		statement_name(p, read_only.len == 0 ? "transaction_mode" :
						  from == 1			 ? "transaction_read_only" :
											   "default_transaction_read_only");
		statement_value(p, read_only);
	}
	else if (words->n == 3 && begin_with(words, "time zone"))
	{
		statement_name(p, "timezone");
		if (!parser_is_listed(words->items[2], "local default"))
			statement_value(p, bytes_from_cstr(words->items[2]));
	}
	else
		sqlhint_syntax_error(p);
}

/* SHOW, including the settings whose names have several words. */
void
statement_show(Parser *p, const NameList *words)
{
	const char *name = words->items[0];

	Assert(words->n > 0);
	if (words->n == 3 && begin_with(words, "transaction isolation level"))
		name = "transaction_isolation";
	else if (words->n == 2 && begin_with(words, "time zone"))
		name = "timezone";
	else if (words->n == 2 && begin_with(words, "session authorization"))
		name = "session_authorization";
	else if (words->n > 1)
		sqlhint_syntax_error(p);
	statement_is(p, STATEMENT_SHOW, "SHOW");
	statement_name(p, name);
}

/* Are these the first words of the list?  They have a blank between them. */
static bool
begin_with(const NameList *words, const char *expected)
{
	for (uint32_t i = 0; i < words->n; i++)
	{
		size_t len = strlen(words->items[i]);

		if (strncmp(expected, words->items[i], len) != 0)
			return false;
		if (expected[len] == '\0')
			return true;
		if (expected[len] != ' ')
			return false;
		expected += len + 1;
	}
	return false;
}

/* "on" for READ ONLY, "off" for READ WRITE; empty if the modes have neither. */
static Bytes
read_only_of(const NameList *modes)
{
	Bytes value = BYTES_EMPTY;

	for (uint32_t i = 0; modes != NULL && i < modes->n; i++)
	{
		if (parser_is_listed(modes->items[i], "only write"))
			value = bytes_from_cstr(modes->items[i][0] == 'o' ? "on" : "off");
	}
	return value;
}

/* FETCH; a count of NULL means all rows. */
void
statement_fetch(Parser *p, uint32_t at, const char *direction,
				const char *count, const char *cursor)
{
	if (!parser_is_listed(direction, "next forward"))
		parser_fail(p, at, "55000", "cursor can only scan forward");
	statement_is(p, STATEMENT_FETCH, "FETCH");
	statement_name(p, cursor);
	if (count == NULL)
		p->statement->number = INT64_MAX;
	else
		statement_number(p, at, count);
}

/* FORMAT csv, HEADER true; also csv header */
void
statement_copy(Parser *p, uint32_t at, const char *to, const char *target,
			   const NameList *options)
{
	if (strcmp(to, "to") != 0 || strcmp(target, "stdout") != 0)
		parser_fail_hint(
			p, at, "0A000", "COPY to or from a file is not supported",
			"Use COPY (query) TO STDOUT, or \\copy (query) to 'file' in psql.");
	statement_is(p, STATEMENT_COPY, "COPY");
	statement_check_words(p, at, options, "format text csv header true on");
	for (uint32_t i = 0; options != NULL && i < options->n; i++)
	{
		p->statement->has_csv |= strcmp(options->items[i], "csv") == 0;
		p->statement->has_header |= strcmp(options->items[i], "header") == 0;
	}
}
