/*
 * input.c
 *    Texts with statements and commands: scripts, arguments, the terminal.
 *
 * All of them are read line by line into one buffer.  A statement runs as soon
 * as its semicolon is read, a command at the end of its line.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <strings.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this program */
#include "clavsql.h"
#include "editor.h"
#include "interrupt.h"
#include "splitter.h"

/* a script that runs itself must end */
#define MAX_DEPTH 16
#define PROMPT_BYTES 256

typedef struct Input
{
	Session *session;
	Buf text; /* read, but not run */
	Splitter splitter;
	uint32_t line;	/* of its first character */
	Editor *editor; /* NULL: it is a script, which an error ends */
} Input;

static bool run_plain_word(Input *input, Bytes line);
static void input_begin(Input *input, Session *session);
static void input_add(Input *input, Bytes line);
static void input_finish(Input *input);
static void input_end(Input *input);
static void run_statement(Input *input, size_t len);
static bool run_command(Input *input);
static void insert_edited(Input *input);
static void drop(Input *input, size_t len);
static bool goes_on(const Input *input);
static void make_prompt(const Input *input, char *out, size_t out_size);

/*
 * Run a script; "-" is stdin.  Returns false only if the script cannot be
 * started.
 */
bool
input_run_file(Session *session, const char *path)
{
	static int depth;
	bool is_stdin = strcmp(path, "-") == 0;
	FILE *file = is_stdin ? stdin : fopen(path, "re");
	const char *source = session->source;
	uint32_t source_line = session->line;
	char *line = NULL;
	size_t size = 0;
	ssize_t len;
	Input input;

	if (file == NULL || depth >= MAX_DEPTH)
	{
		session_fail(session, "could not run \"%s\": %s", path,
					 file == NULL ? strerror(errno) :
									"scripts are nested too deeply");
		if (file != NULL)
			fclose(file);
		return false;
	}
	depth++;
	session->source = is_stdin ? "stdin" : path;
	input_begin(&input, session);
	while (goes_on(&input) && (len = getline(&line, &size, file)) > 0)
		input_add(&input, bytes_make(line, (size_t) len));
	input_finish(&input);
	session->source = source;
	session->line = source_line;
	depth--;
	if (line != NULL)
		secret_wipe(line, size);
	free(line);
	if (!is_stdin)
		fclose(file);
	return true;
}

void
input_run_text(Session *session, const char *text)
{
	Input input;

	input_begin(&input, session);
	input_add(&input, bytes_from_cstr(text));
	input_finish(&input);
}

/*
 * Read and run statements until the user quits.  Ctrl-C discards the unfinished
 * statement.
 */
void
input_run_terminal(Session *session)
{
	Input input;
	EditorEnd end;
	char prompt[PROMPT_BYTES];
	Buf line;

	input_begin(&input, session);
	buf_init(&line, NULL);
	input.editor = editor_open(session, &input.text);
	while (!session->is_over)
	{
		make_prompt(&input, prompt, sizeof(prompt));
		end = editor_read(input.editor, prompt, &line);
		if (end == EDITOR_END)
			break;
		if (end == EDITOR_INTERRUPTED)
			drop(&input, input.text.len);
		else if (!run_plain_word(&input, buf_bytes(&line)))
		{
			session->has_failed = false;
			input_add(&input, buf_bytes(&line));
		}
	}
	editor_close(input.editor);
	buf_free(&line);
	input_end(&input);
}

/*
 * Obey a line that has only "help", "exit" or "quit".  Within a statement the
 * word may be a name or a part of a string, so it only gets a hint.  Returns
 * false if the line is to be read as usual.
 */
static bool
run_plain_word(Input *input, Bytes line)
{
	static const char *const words[][2] = {
		{"help", "\\?"}, {"exit", "\\q"}, {"quit", "\\q"}};

	while (line.len > 0 && isspace(line.data[0]))
		line = bytes_make(line.data + 1, line.len - 1);
	while (line.len > 0 &&
		   (isspace(line.data[line.len - 1]) || line.data[line.len - 1] == ';'))
		line.len--;
	for (size_t i = 0; i < lengthof(words); i++)
	{
		if (line.len != strlen(words[i][0]) ||
			strncasecmp((const char *) line.data, words[i][0], line.len) != 0)
			continue;
		if (input->text.len == 0)
		{
			command_run(input->session, words[i][1], &(Buf) {0});
			return true;
		}
		printf(
			"The current statement is incomplete.  Press Ctrl-C to discard it, then type %s.\n",
			words[i][0]);
	}
	return false;
}

/* ---- text to statements ---- */

static void
input_begin(Input *input, Session *session)
{
	*input = (Input) {.session = session, .line = 1};
	buf_init(&input->text, NULL);
}

/* Run what is complete with these lines.  The last one may lack its end. */
static void
input_add(Input *input, Bytes line)
{
	bool has_edited = false;

	buf_append(&input->text, line.data, line.len);
	while (goes_on(input))
	{
		SplitEnd end = split_next(&input->splitter, buf_bytes(&input->text));
		bool had_failed = input->session->has_failed;

		if (end == SPLIT_UNFINISHED)
			break;
		input->session->has_failed = false;
		if (end == SPLIT_SEMICOLON)
			run_statement(input, input->splitter.pos);
		else
			has_edited |= run_command(input);
		/* an error ends an edited text, as it ends a script */
		if (has_edited && input->session->has_failed)
			drop(input, input->text.len);
		input->session->has_failed |= had_failed;
	}
	/* comments and blank lines do not wait for a statement */
	if (!input->splitter.has_words && input->splitter.inside == INSIDE_NOTHING)
		drop(input, input->text.len);
}

/* The last statement needs no semicolon. */
static void
input_finish(Input *input)
{
	if (goes_on(input) && input->splitter.has_words)
		run_statement(input, input->text.len);
	input_end(input);
}

static void
input_end(Input *input)
{
	/* a statement may have had a password */
	secret_wipe(input->text.data, input->text.cap);
	buf_free(&input->text);
}

/* Run the first len bytes of the input as a statement, and remove them. */
static void
run_statement(Input *input, size_t len)
{
	Session *session = input->session;
	const char *text = (const char *) input->text.data;
	size_t begin = 0;

	Assert(len <= input->text.len);
	session->line = input->line;
	for (; begin < len && isspace((unsigned char) text[begin]); begin++)
		session->line += text[begin] == '\n';
	if (input->splitter.has_words)
	{
		secret_wipe(session->last.data, session->last.len);
		session->last.len = 0;
		buf_append(&session->last, text + begin, len - begin);
		buf_put_u8(&session->last, '\0');
		if (input->editor != NULL)
			editor_remember(input->editor, (char *) session->last.data);
		(void) query_run(session, (char *) session->last.data);
	}
	drop(input, len);
}

/*
 * A command ends with its line.  The statement before it stays, unless used.
 * Returns true if the command has added an edited text to the input.
 */
static bool
run_command(Input *input)
{
	size_t begin = input->splitter.pos;
	const char *text = (const char *) input->text.data + begin;
	const char *end = memchr(text, '\n', input->text.len - begin);
	size_t len = end == NULL ? input->text.len - begin : (size_t) (end - text);
	char *line = xcalloc(1, len + 1);
	Buf statement;

	memcpy(line, text, len);
	memset(input->text.data + begin, ' ', len);
	buf_init(&statement, NULL);
	if (input->splitter.has_words)
		buf_append(&statement, input->text.data, begin);
	if (input->editor != NULL)
		editor_remember(input->editor, line);
	input->session->line = input->line;
	for (size_t i = 0; i < begin; i++)
		input->session->line += input->text.data[i] == '\n';
	command_run(input->session, line, &statement);
	if (statement.len == 0)
		drop(input, begin + len);
	free(line);
	buf_free(&statement);
	if (input->session->edited.len == 0)
		return false;
	insert_edited(input);
	return true;
}

/* Put the text from \e before the rest of the input. */
static void
insert_edited(Input *input)
{
	Buf *edited = &input->session->edited;
	Buf rest = input->text;

	Assert(input->splitter.pos == 0);
	buf_append(edited, rest.data, rest.len);
	input->text = *edited;
	buf_init(edited, NULL);
	secret_wipe(rest.data, rest.cap);
	buf_free(&rest);
}

/* Forget the beginning of the text; a new statement begins behind it. */
static void
drop(Input *input, size_t len)
{
	for (size_t i = 0; i < len; i++)
		input->line += input->text.data[i] == '\n';
	input->text.len -= len;
	memmove(input->text.data, input->text.data + len, input->text.len);
	input->splitter = (Splitter) {0};
}

static bool
goes_on(const Input *input)
{
	const Session *session = input->session;

	if (session->is_over)
		return false;
	return input->editor != NULL || session->keeps_going ||
		   !(session->has_failed || session->is_unreachable);
}

/*
 * "alice@localhost> ", and below it "'> " in a string or "-> " in a statement.
 */
static void
make_prompt(const Input *input, char *out, size_t out_size)
{
	static const char *const inside[] = {
		[INSIDE_NOTHING] = "-> ",		[INSIDE_STRING] = "'> ",
		[INSIDE_ESCAPE_STRING] = "'> ", [INSIDE_NAME] = "\"> ",
		[INSIDE_DOLLAR] = "$> ",		[INSIDE_COMMENT] = "*> "};
	const PGconn *conn = input->session->conn;
	char where[PROMPT_BYTES];
	int width;

	if (conn == NULL)
	{
		snprintf(out, out_size, "(not connected)> ");
		return;
	}
	connect_describe(conn, where, sizeof(where));
	width = snprintf(out, out_size, "%.60s@%.60s> ", PQuser(conn),
					 where[0] == '/' ? "local" : where);
	if (input->text.len > 0)
		snprintf(out, out_size, "%*s", width, inside[input->splitter.inside]);
}
