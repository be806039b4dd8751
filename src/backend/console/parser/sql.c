/*
 * sql.c
 *    Reads a statement: checks its text, parses it (grammar.y), and cleans up.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* lib and utils */
#include "lib/utf8.h"
#include "utils/clock.h"

/* this layer and below */
#include "common/timetext.h"
#include "lex.h"
#include "parser.h"
#include "scan.h"
#include "scope.h"
#include "console/sql.h"
#include "sqlhint.h"

static bool is_valid_text(Parser *p);

size_t
sql_first_length(Bytes text)
{
	return scan_first_length(text);
}

size_t
sql_first_word(Bytes text)
{
	ScanWord word;

	return scan_words(text, &word, 1);
}

bool
sql_read_until(const Statement *s, int64_t now_s, int64_t *until_s,
			   ConsoleError *error)
{
	const Bytes text = bytes_from_cstr(s->until);
	int64_t until_ms;
	WrittenInterval interval;

	*until_s = 0;
	if (s->until == NULL || bytes_equal_nocase(text, "infinity"))
		return true;
	if (timetext_read(text, now_s * 1000, &until_ms))
		*until_s = until_ms / 1000;
	/* an interval needs a unit, or '17:00' would mean 17 hours */
	else if (timetext_read_interval(text, &interval) &&
			 isalpha(text.data[text.len - 1]) && interval.seconds > 0 &&
			 interval.seconds < (double) CLOCK_MAX_S)
		*until_s = now_s + (int64_t) interval.seconds;
	if (*until_s > 0 && *until_s <= (int64_t) CLOCK_MAX_S)
		return true;
	(void) console_fail(error, "22007", "invalid time after UNTIL");
	strcpy(error->hint,
		   "Write '2027-01-31T00:00:00Z', '8 hours' or 'infinity'.");
	return false;
}

bool
sql_is_plain_name(const char *name)
{
	return name[strspn(name, "abcdefghijklmnopqrstuvwxyz_0123456789")] ==
			   '\0' &&
		   name[0] > '9' && !scan_is_admin_word(name);
}

/*
 * Parse one statement into mcx.  `types` has the parameter types that the
 * client has declared.  Returns NULL on error.
 */
Statement *
sql_parse(Bytes text, const PgType *types, uint32_t ntypes, MemContext *mcx,
		  ConsoleError *error)
{
	MemContext *work_mcx = mcx_create(mcx, "sql");
	Parser p = {
		.mcx = mcx,
		.work_mcx = work_mcx,
		.error = error,
		.text = text,
		.types = types,
		.ntypes = ntypes,
	};

	Assert(ntypes == 0 || types != NULL);
	*error = (ConsoleError) {.position = 0};
	p.statement = mcx_alloc0(mcx, sizeof(*p.statement));
	p.statement->name = "";
	if (is_valid_text(&p))
	{
		scope_open(&p);
		sqlhint_refuse_foreign(&p);
		if (!parser_has_failed(&p))
			grammar_parse(&p);
	}

	/* The Statement has a copy of its own, unless it failed. */
	secret_wipe((void *) (uintptr_t) p.secret.data, p.secret.len);
	if (parser_has_failed(&p))
		secret_wipe((void *) (uintptr_t) p.statement->password.data,
					p.statement->password.len);
	mcx_destroy(work_mcx);
	return parser_has_failed(&p) ? NULL : p.statement;
}

/* Check that the statement is not too long, and is UTF-8 without zero bytes. */
static bool
is_valid_text(Parser *p)
{
	size_t n;

	if (p->text.len > SQL_MAX_BYTES)
	{
		parser_fail(p, 0, "54001", "statement is longer than %d bytes",
					SQL_MAX_BYTES);
		return false;
	}
	for (size_t i = 0; i < p->text.len; i += n)
	{
		n = utf8_sequence(p->text.data + i, p->text.len - i);
		if (n == 0 || p->text.data[i] == 0)
		{
			parser_fail(p, i, "22021",
						"invalid byte sequence for encoding \"UTF8\"");
			return false;
		}
	}
	return true;
}
