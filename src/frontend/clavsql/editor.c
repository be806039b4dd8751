/*
 * editor.c
 *    Lines from a terminal, with history and completion (libedit).
 *
 * libedit reads through our own function, so that a Ctrl-C ends the line
 * without a jump out of a signal handler.
 */
#include "server.h"

/* system */
#include <sys/ioctl.h>
#include <unistd.h>
#include <wchar.h>

/* libraries */
#include <histedit.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this program */
#include "complete.h"
#include "editor.h"
#include "history.h"
#include "interrupt.h"

#define HISTORY_STATEMENTS 1000
#define DEFAULT_COLUMNS 80

struct Editor
{
	Session *session;
	const Buf *statement;
	const char *prompt;
	EditLine *edit;
	History *history;
	mbstate_t read_state; /* of a character of several bytes */
};

static Editor *editor_of(EditLine *edit);
static char *get_prompt(EditLine *edit);
static int read_char(EditLine *edit, wchar_t *c);
static void add_to_history(void *arg, const char *statement);
static unsigned char complete(EditLine *edit, int c);
static unsigned char insert_candidates(EditLine *edit, Bytes word,
									   const Candidates *candidates);
static size_t common_length(const Candidates *candidates);
static void show_candidates(const Candidates *candidates);

/*
 * Set up libedit and load the history.  The editor keeps the pointer to the
 * unfinished statement, for completion.
 */
Editor *
editor_open(Session *session, const Buf *statement)
{
	Editor *editor = xcalloc(1, sizeof(*editor));
	HistEvent event;

	Assert(session->is_interactive);
	editor->session = session;
	editor->statement = statement;
	editor->edit = el_init("clavsql", stdin, stdout, stderr);
	editor->history = history_init();
	if (editor->edit == NULL || editor->history == NULL)
	{
		fputs("clavsql: the terminal cannot be used\n", stderr);
		exit(EXIT_WRONG_USAGE);
	}
	history(editor->history, &event, H_SETSIZE, HISTORY_STATEMENTS);
	history(editor->history, &event, H_SETUNIQUE, 1);
	history_file_load(add_to_history, editor);
	el_set(editor->edit, EL_CLIENTDATA, editor);
	el_set(editor->edit, EL_PROMPT, get_prompt);
	el_set(editor->edit, EL_EDITOR, "emacs");
	el_set(editor->edit, EL_HIST, history, editor->history);
	el_wset(editor->edit, EL_GETCFN, read_char);
	/* the wide form: libedit does not free its copies of narrow names */
	el_wset(editor->edit, EL_ADDFN, L"clavsql-complete", L"Complete the word",
			complete);
	el_set(editor->edit, EL_BIND, "^I", "clavsql-complete", NULL);
	el_set(editor->edit, EL_BIND, "^R", "em-inc-search-prev", NULL);
	/* the user's own keys: ~/.editrc */
	el_source(editor->edit, NULL);
	return editor;
}

void
editor_close(Editor *editor)
{
	el_end(editor->edit);
	history_end(editor->history);
	free(editor);
}

/* Read one line.  *line is replaced only if the result is EDITOR_LINE. */
EditorEnd
editor_read(Editor *editor, const char *prompt, Buf *line)
{
	const char *text;
	int len;

	editor->prompt = prompt;
	(void) interrupt_take();
	el_resize(editor->edit);
	/* else keys that are typed at the sight of the prompt have no function */
	el_set(editor->edit, EL_PREP_TERM, 1);
	text = el_gets(editor->edit, &len);
	if (interrupt_take())
	{
		puts("^C");
		return EDITOR_INTERRUPTED;
	}
	if (text == NULL || len <= 0)
	{
		putchar('\n');
		return EDITOR_END;
	}
	line->len = 0;
	buf_append(line, text, (size_t) len);
	return EDITOR_LINE;
}

void
editor_remember(Editor *editor, const char *statement)
{
	if (history_is_secret(statement))
		return;
	add_to_history(editor, statement);
	history_file_add(statement);
}

/* ---- what libedit calls ---- */

static Editor *
editor_of(EditLine *edit)
{
	void *editor;

	el_get(edit, EL_CLIENTDATA, &editor);
	return editor;
}

static char *
get_prompt(EditLine *edit)
{
	return (char *) editor_of(edit)->prompt;
}

/* 1: a character; 0: the end of the input; -1: a Ctrl-C */
static int
read_char(EditLine *edit, wchar_t *c)
{
	Editor *editor = editor_of(edit);

	for (;;)
	{
		char byte;
		size_t n;

		if (!interrupt_wait(STDIN_FILENO, -1))
			return -1;
		if (read(STDIN_FILENO, &byte, 1) != 1)
			return 0;
		n = mbrtowc(c, &byte, 1, &editor->read_state);
		if (n <= 1)
			return 1;
		if (n == (size_t) -1)
			/* not UTF-8: the byte is lost */
			memset(&editor->read_state, 0, sizeof(editor->read_state));
	}
}

static void
add_to_history(void *arg, const char *statement)
{
	Editor *editor = arg;
	HistEvent event;

	history(editor->history, &event, H_ENTER, statement);
}

/* ---- completion ---- */

/* The callback of libedit for the Tab key. */
static unsigned char
complete(EditLine *edit, int c UNUSED)
{
	Editor *editor = editor_of(edit);
	const LineInfo *info = el_line(edit);
	Candidates candidates = {.mcx = mcx_create(NULL, "completion")};
	const char *offers;
	size_t begin;
	unsigned char result;
	Buf text;

	buf_init(&text, candidates.mcx);
	buf_append(&text, editor->statement->data, editor->statement->len);
	buf_append(&text, info->buffer, (size_t) (info->cursor - info->buffer));
	offers = complete_offers(buf_bytes(&text), &begin);
	candidates_find(editor->session, offers,
					bytes_make(text.data + begin, text.len - begin),
					&candidates);
	result = insert_candidates(
		edit, bytes_make(text.data + begin, text.len - begin), &candidates);
	mcx_destroy(candidates.mcx);
	/* a Ctrl-C has ended a query for names, not the line */
	(void) interrupt_take();
	return result;
}

/* Replace the word by what all candidates have in common, or show them. */
static unsigned char
insert_candidates(EditLine *edit, Bytes word, const Candidates *candidates)
{
	size_t common = common_length(candidates);
	char *text;
	size_t nchars = 0;

	if (candidates->n == 0)
		return CC_ERROR;
	if (candidates->n > 1 && (common <= word.len || candidates->is_cut))
	{
		show_candidates(candidates);
		return CC_REDISPLAY;
	}
	/* a name is whole, unless it is a level of keys or a directory */
	text = mcx_printf(
		candidates->mcx, "%.*s%s", (int) common, candidates->items[0],
		candidates->n > 1 || candidates->items[0][common - 1] == '/' ? "" :
																	   " ");
	/* libedit counts characters */
	for (size_t i = 0; i < word.len; i++)
		nchars += (word.data[i] & 0xc0) != 0x80;
	el_deletestr(edit, (int) nchars);
	if (el_insertstr(edit, text) != 0)
		return CC_ERROR;
	return CC_REFRESH;
}

/* in bytes, but whole characters */
static size_t
common_length(const Candidates *candidates)
{
	size_t len = candidates->n == 0 ? 0 : strlen(candidates->items[0]);

	for (uint32_t i = 1; i < candidates->n; i++)
	{
		size_t same = 0;

		while (same < len &&
			   candidates->items[i][same] == candidates->items[0][same])
			same++;
		len = same;
	}
	while (len > 0 && (candidates->items[0][len] & 0xc0) == 0x80)
		len--;
	return len;
}

/* Print the candidates in as many columns as the terminal has room for. */
static void
show_candidates(const Candidates *candidates)
{
	struct winsize size = {0};
	size_t width = 0;
	size_t per_line;

	Assert(candidates->n > 0);
	for (uint32_t i = 0; i < candidates->n; i++)
		width = size_max(width, strlen(candidates->items[i]) + 2);
	(void) ioctl(STDOUT_FILENO, TIOCGWINSZ, &size);
	per_line =
		size_max(1, (size.ws_col == 0 ? DEFAULT_COLUMNS : size.ws_col) / width);
	for (uint32_t i = 0; i < candidates->n; i++)
		printf("%s%-*s", i % per_line == 0 ? "\n" : "", (int) width,
			   candidates->items[i]);
	puts(candidates->is_cut ? "\n..." : "");
	fflush(stdout);
}
