/*
 * execute_double.h
 *    Stands for console/execute.c: a few statements, which wait, pause and fail
 *    on command.
 *
 *  count N            a column n (int8) with 1 to N, at most 100000
 *  types              a row with a value of each type, and one of nulls
 *  echo $1 $2 ..      a row with the parameters
 *  copy, copy csv     COPY of "types"; the second with a header
 *  begin, commit, rollback, set NAME VALUE, show NAME, deallocate NAME (or all)
 *  declare NAME       a cursor for "types"
 *  hang               waits until it is cancelled
 *  fail N             an error at character N
 *
 * A statement ends at the next semicolon.  User "alice" has the password
 * "secret"; "guest" needs none.
 */
#ifndef EXECUTE_DOUBLE_H
#define EXECUTE_DOUBLE_H

/* system */
#include <strings.h>

/* this layer and below */
#include "console/execute.h"

static struct
{
	/*
	 * of so many calls of execute_run() and execute_login(), one has to wait,
	 * or pauses; 0: none
	 */
	uint32_t pends_each;
	uint32_t pauses_each;

	uint32_t ncalls;
	bool is_waiting; /* for double_resume() */
	ExecuteOps ops;
	/* must be 0 in the end */
	int nprepared;
	int nportals;
	int nsessions;
} doubled;

struct ConsoleSession
{
	MemContext *mcx;
	char user[64];
	char application_name[64];
	char statement_timeout[16];
	char transaction;
	const char *cancel_reason; /* NULL: no cancel is pending */
	bool is_over;
	Prepared *cursor;
	char cursor_name[64];
};

struct Prepared
{
	ConsoleSession *session;
	char *text;
	PgType types[16];
	uint32_t nparameters;
	const ConsoleColumn *columns;
	uint32_t ncolumns;
	int nusers; /* its name, and its portals */
};

struct Portal
{
	Prepared *prepared;
	ConsoleValue values[16];
	uint32_t nrows;		   /* put so far */
	uint32_t nrows_before; /* of these, before the last suspension */
	char tag[64];
};

static const ConsoleColumn double_types[] = {
	{"b", PG_BOOL},		 {"i2", PG_INT2},		 {"i4", PG_INT4},
	{"i8", PG_INT8},	 {"f", PG_FLOAT8},		 {"t", PG_TEXT},
	{"raw", PG_BYTEA},	 {"at", PG_TIMESTAMPTZ}, {"list", PG_TEXT_ARRAY},
	{"none", PG_UNKNOWN}};
static const char *const double_texts[] = {
	"t",		"-2",
	"70000",	"5000000000",
	"1.5",		"k\xc3\xa4se",
	"\\x00ff",	"2024-02-29 12:34:56.5+00",
	"{a,NULL}", "x"};
static const ConsoleColumn double_count[] = {{"n", PG_INT8}};
static const ConsoleColumn double_show[] = {{"setting", PG_TEXT}};
static const ConsoleColumn double_echo[] = {
	{"e1", PG_TEXT}, {"e2", PG_TEXT}, {"e3", PG_TEXT}, {"e4", PG_TEXT},
	{"e5", PG_TEXT}, {"e6", PG_TEXT}, {"e7", PG_TEXT}, {"e8", PG_TEXT}};

static inline void
double_resume(void)
{
	doubled.is_waiting = false;
	doubled.ops.resume(doubled.ops.arg);
}

/* Is it the turn of this call to wait, or to pause? */
static bool
double_interrupts(ExecuteResult *result)
{
	uint32_t n = ++doubled.ncalls;

	if (doubled.pends_each > 0 && n % doubled.pends_each == 0)
	{
		doubled.is_waiting = true;
		*result = EXECUTE_PENDING;
		return true;
	}
	*result = EXECUTE_PAUSED;
	return doubled.pauses_each > 0 && n % doubled.pauses_each == 0;
}

ConsoleSession *
execute_open(MemContext *mcx, Bytes common_name, const ExecuteOps *ops)
{
	ConsoleSession *session = mcx_alloc0(mcx, sizeof(*session));

	doubled.ops = *ops;
	doubled.nsessions++;
	session->mcx = mcx;
	session->transaction = 'I';
	snprintf(session->user, sizeof(session->user), "%.*s",
			 (int) common_name.len, common_name.data);
	return session;
}

void
execute_close(ConsoleSession *session)
{
	if (session->cursor != NULL)
		execute_forget(session->cursor);
	doubled.nsessions--;
}

ExecuteResult
execute_login(ConsoleSession *session, const char *user, const char *password,
			  LoginDemand *demand, ConsoleError *error)
{
	bool is_known =
		strcmp(user, "guest") == 0 || strcmp(session->user, user) == 0;
	ExecuteResult result;

	if (double_interrupts(&result) && result == EXECUTE_PENDING)
		return result;
	*demand =
		!is_known && password == NULL ? LOGIN_NEEDS_PASSWORD : LOGIN_ACCEPTED;
	if (!is_known && password != NULL &&
		(strcmp(user, "alice") != 0 || strcmp(password, "secret") != 0))
	{
		(void) console_fail(error, "28P01", "password authentication failed");
		return EXECUTE_FAILED;
	}
	if (*demand == LOGIN_ACCEPTED)
		snprintf(session->user, sizeof(session->user), "%s", user);
	return EXECUTE_DONE;
}

ExecuteResult
execute_admit(ConsoleSession *session, ConsoleError *error)
{
	return EXECUTE_DONE;
}

const char *
execute_user(const ConsoleSession *session)
{
	return session->user;
}

bool
execute_warns_of_permissive(ConsoleError *warning)
{
	return false;
}

bool
execute_is_admin(const ConsoleSession *session)
{
	return false;
}

bool
execute_sees_all(const ConsoleSession *session)
{
	return false;
}

const char *
execute_setting(const ConsoleSession *session, const char *name)
{
	if (strcmp(name, "key_output") == 0)
		return "hex";
	return strcmp(name, "application_name") == 0  ? session->application_name :
		   strcmp(name, "statement_timeout") == 0 ? session->statement_timeout :
													NULL;
}

void
execute_end_implicit_transaction(ConsoleSession *session)
{
}

void
execute_set_default(ConsoleSession *session, const char *name,
					const char *value)
{
	if (strcmp(name, "application_name") == 0)
		snprintf(session->application_name, sizeof(session->application_name),
				 "%s", value);
	if (strcmp(name, "statement_timeout") == 0)
		snprintf(session->statement_timeout, sizeof(session->statement_timeout),
				 "%s", value);
}

char
execute_transaction(const ConsoleSession *session)
{
	return session->transaction;
}

void
execute_note_failure(ConsoleSession *session)
{
	if (session->transaction == 'T')
		session->transaction = 'E';
}

bool
execute_is_over(const ConsoleSession *session)
{
	return session->is_over;
}

int64_t
execute_next_timer_ms(const ConsoleSession *session)
{
	return -1;
}

void
execute_on_timer(ConsoleSession *session, int64_t now_ms)
{
}

void
execute_cancel(ConsoleSession *session, const char *reason)
{
	session->cancel_reason = reason;
}

size_t
execute_first_length(Bytes text)
{
	const uint8_t *end =
		text.len == 0 ? NULL : memchr(text.data, ';', text.len);

	return end == NULL ? text.len : (size_t) (end - text.data) + 1;
}

static bool
double_is(const Prepared *prepared, const char *word)
{
	return strncasecmp(prepared->text, word, strlen(word)) == 0;
}

Prepared *
execute_prepare(ConsoleSession *session, Bytes text, const PgType *types,
				uint32_t ntypes, ConsoleError *error)
{
	Prepared *prepared = xcalloc(1, sizeof(*prepared));
	const char *at;

	while (text.len > 0 && (text.data[0] == ' ' || text.data[0] == '\n'))
		text = bytes_make(text.data + 1, text.len - 1);
	if (text.len > 0 && text.data[text.len - 1] == ';')
		text.len--;
	prepared->text = xcalloc(1, text.len + 1);
	if (text.len > 0)
		memcpy(prepared->text, text.data, text.len);
	prepared->session = session;
	prepared->nusers = 1;
	doubled.nprepared++;
	if (double_is(prepared, "fail"))
	{
		(void) console_fail(error, "42601", "syntax error");
		error->position = atoi(prepared->text + 4);
		execute_forget(prepared);
		return NULL;
	}
	for (at = prepared->text;
		 (at = strchr(at, '$')) != NULL && prepared->nparameters < 8; at++)
		prepared->nparameters++;
	for (uint32_t i = 0; i < prepared->nparameters && i < ntypes; i++)
		prepared->types[i] = types[i];
	prepared->columns = double_is(prepared, "count") ? double_count :
						double_is(prepared, "echo")	 ? double_echo :
						double_is(prepared, "show ") ? double_show :
													   double_types;
	prepared->ncolumns =
		double_is(prepared, "count") || double_is(prepared, "show ") ? 1 :
		double_is(prepared, "echo") ? prepared->nparameters :
		double_is(prepared, "types") || double_is(prepared, "copy") ?
									  lengthof(double_types) :
									  0;
	return prepared;
}

uint32_t
execute_parameters(const Prepared *prepared, const PgType **types)
{
	*types = prepared->types;
	return prepared->nparameters;
}

uint32_t
execute_columns(const Prepared *prepared, const ConsoleColumn **columns)
{
	*columns = prepared->columns;
	return prepared->ncolumns;
}

bool
execute_is_copy(const Prepared *prepared)
{
	return double_is(prepared, "copy");
}

bool
execute_is_csv(const Prepared *prepared, bool *has_header)
{
	*has_header = double_is(prepared, "copy csv");
	return *has_header;
}

void
execute_forget(Prepared *prepared)
{
	if (--prepared->nusers > 0)
		return;
	doubled.nprepared--;
	free(prepared->text);
	free(prepared);
}

uint32_t
execute_cursor(const ConsoleSession *session, const char *name, MemContext *mcx,
			   const ConsoleColumn **columns)
{
	if (session->cursor == NULL || strcmp(session->cursor_name, name) != 0)
		return 0;
	return execute_columns(session->cursor, columns);
}

Portal *
execute_bind(Prepared *prepared, const ConsoleValue *values,
			 ConsoleError *error)
{
	Portal *portal = xcalloc(1, sizeof(*portal));

	for (uint32_t i = 0; i < prepared->nparameters; i++)
	{
		uint8_t *copy = xmalloc(values[i].text.len + 1);

		if (values[i].text.len > 0)
			memcpy(copy, values[i].text.data, values[i].text.len);
		portal->values[i] =
			(ConsoleValue) {values[i].is_null, {copy, values[i].text.len}};
	}
	portal->prepared = prepared;
	prepared->nusers++;
	doubled.nportals++;
	return portal;
}

void
execute_drop(Portal *portal)
{
	for (uint32_t i = 0; i < portal->prepared->nparameters; i++)
		free((void *) (uintptr_t) portal->values[i].text.data);
	execute_forget(portal->prepared);
	free(portal);
	doubled.nportals--;
}

const char *
execute_tag(const Portal *portal)
{
	return portal->tag;
}

const char *
execute_notice(const Portal *portal)
{
	return NULL;
}

/* Row number i, from 0.  False if there is none. */
static bool
double_row(const Portal *portal, uint32_t i, ConsoleValue *values, char *text,
		   size_t size)
{
	const Prepared *prepared = portal->prepared;

	if (double_is(prepared, "count"))
	{
		snprintf(text, size, "%u", i + 1);
		values[0] = (ConsoleValue) {.text = bytes_from_cstr(text)};
		return i < size_min((size_t) atoi(prepared->text + 5), 100000);
	}
	if (double_is(prepared, "show "))
		values[0].text = bytes_from_cstr(
			execute_setting(prepared->session, prepared->text + 5));
	else if (double_is(prepared, "echo"))
		memcpy(values, portal->values, sizeof(portal->values));
	else
	{
		for (size_t c = 0; c < lengthof(double_types); c++)
			values[c] =
				(ConsoleValue) {i > 0, bytes_from_cstr(double_texts[c])};
		return i < 2;
	}
	return i == 0;
}

/* What a statement without rows does. */
static void
double_act(Portal *portal)
{
	Prepared *prepared = portal->prepared;
	ConsoleSession *session = prepared->session;
	char first[64] = "";
	char second[64] = "";

	sscanf(prepared->text, "%*s %63s %63s", first, second);
	if (double_is(prepared, "begin"))
		session->transaction = 'T';
	else if (double_is(prepared, "commit") || double_is(prepared, "rollback"))
		session->transaction = 'I';
	else if (double_is(prepared, "set"))
		execute_set_default(session, first, second);
	else if (double_is(prepared, "deallocate"))
		(void) doubled.ops.deallocate(doubled.ops.arg,
									  strcmp(first, "all") == 0 ? NULL : first);
	else if (double_is(prepared, "declare"))
	{
		if (session->cursor != NULL)
			execute_forget(session->cursor);
		session->cursor =
			execute_prepare(session, BYTES_LITERAL("types"), NULL, 0, NULL);
		strcpy(session->cursor_name, first);
	}
	for (size_t i = 0;
		 prepared->text[i] != '\0' && prepared->text[i] != ' ' && i < 60; i++)
		portal->tag[i] = (char) (prepared->text[i] & ~0x20);
}

ExecuteResult
execute_run(Portal *portal, uint32_t max_rows, const RowSink *rows,
			ConsoleError *error)
{
	Prepared *prepared = portal->prepared;
	ConsoleSession *session = prepared->session;
	ExecuteResult result;
	ConsoleValue values[16] = {{.is_null = false}};
	char text[32];

	if (session->cancel_reason != NULL)
	{
		(void) console_fail(error, "57014", "%s", session->cancel_reason);
		session->cancel_reason = NULL;
		return EXECUTE_FAILED;
	}
	if (double_is(prepared, "hang"))
		return EXECUTE_PENDING;
	if (double_interrupts(&result))
		return result;
	if (prepared->ncolumns == 0)
	{
		double_act(portal);
		return EXECUTE_DONE;
	}
	for (; double_row(portal, portal->nrows, values, text, sizeof(text));
		 portal->nrows++)
	{
		if (max_rows > 0 && portal->nrows - portal->nrows_before == max_rows)
		{
			portal->nrows_before = portal->nrows;
			return EXECUTE_SUSPENDED;
		}
		if (!rows->put(rows->arg, values, prepared->ncolumns))
			return EXECUTE_FULL;
	}
	snprintf(portal->tag, sizeof(portal->tag), "%s %u",
			 execute_is_copy(prepared) ? "COPY" : "SELECT",
			 portal->nrows - portal->nrows_before);
	return EXECUTE_DONE;
}

#endif /* EXECUTE_DOUBLE_H */
