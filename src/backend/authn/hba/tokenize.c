/*
 * tokenize.c
 *    Cuts claviger_hba.conf and claviger_ident.conf into lines, fields and
 *    words.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/buf.h"

/* this layer and below */
#include "tokenize.h"

typedef struct Scanner
{
	HbaReader *reader;
	HbaLine *line;
	Bytes text; /* the line, with those that continue it */
	size_t at;
	uint32_t field_cap;
} Scanner;

static Bytes take_line(HbaReader *reader, int *number);
static bool scan_field(Scanner *s);
static bool scan_word(Scanner *s, HbaWord *word);
static void skip_blanks(Scanner *s);
static bool at_end(const Scanner *s);
static uint8_t here(const Scanner *s);

bool
tokenize_next_line(HbaReader *reader, HbaLine *line)
{
	while (reader->rest.len > 0 && reader->error[0] == '\0')
	{
		Scanner s = {.reader = reader, .line = line};

		*line = (HbaLine) {.n = 0};
		s.text = take_line(reader, &line->number);
		line->text = s.text;
		for (skip_blanks(&s); !at_end(&s); skip_blanks(&s))
			if (!scan_field(&s))
				return false;
		if (line->n > 0)
			return true;
	}
	return false;
}

bool
tokenize_complain(HbaReader *reader, const HbaLine *line, int column,
				  const char *format, ...)
{
	int n =
		snprintf(reader->error, reader->error_size,
				 "%s line %d column %d: ", reader->name, line->number, column);
	va_list args;

	if (n < 0 || (size_t) n >= reader->error_size)
		return false;
	va_start(args, format);
	vsnprintf(reader->error + n, reader->error_size - (size_t) n, format, args);
	va_end(args);
	return false;
}

bool
tokenize_word_is(const HbaWord *word, const char *keyword)
{
	return !word->is_quoted && bytes_equal_cstr(word->text, keyword);
}

/* Also takes the lines that continue it; the end of a line becomes a blank. */
static Bytes
take_line(HbaReader *reader, int *number)
{
	Buf whole;

	buf_init(&whole, reader->mcx);
	*number = reader->number;
	for (;;)
	{
		const uint8_t *start = reader->rest.data;
		const uint8_t *end = memchr(start, '\n', reader->rest.len);
		size_t len = end == NULL ? reader->rest.len : (size_t) (end - start);
		size_t taken = len + (end != NULL);
		bool goes_on;

		reader->rest = bytes_make(start + taken, reader->rest.len - taken);
		reader->number++;
		if (len > 0 && start[len - 1] == '\r')
			len--;
		goes_on = len > 0 && start[len - 1] == '\\' && reader->rest.len > 0;
		buf_append(&whole, start, len - goes_on);
		if (!goes_on)
			return buf_bytes(&whole);
		buf_put_u8(&whole, ' ');
	}
}

/* False with the error set. */
static bool
scan_field(Scanner *s)
{
	HbaLine *line = s->line;
	HbaField field = {.n = 0};
	uint32_t cap = 0;

	for (;;)
	{
		array_reserve(s->reader->mcx, field.words, cap, field.n + 1);
		if (!scan_word(s, &field.words[field.n]))
			return false;
		field.n++;
		skip_blanks(s);
		if (at_end(s) || here(s) != ',')
			break;
		s->at++;
		skip_blanks(s);
	}
	array_reserve(s->reader->mcx, line->fields, s->field_cap, line->n + 1);
	line->fields[line->n++] = field;
	return true;
}

/* A word may be quoted in part: name="a b". */
static bool
scan_word(Scanner *s, HbaWord *word)
{
	Buf text;
	bool in_quotes = false;

	buf_init(&text, s->reader->mcx);
	*word = (HbaWord) {.column = (int) s->at + 1};
	word->is_quoted = !at_end(s) && here(s) == '"';
	while (s->at < s->text.len && (in_quotes || !at_end(s)))
	{
		uint8_t c = here(s);

		if (!in_quotes && (c == ',' || c == ' ' || c == '\t'))
			break;
		s->at++;
		if (c != '"')
			buf_put_u8(&text, c);
		else if (in_quotes && s->at < s->text.len && here(s) == '"')
		{
			buf_put_u8(&text, c);
			s->at++;
		}
		else
			in_quotes = !in_quotes;
	}
	word->text = buf_bytes(&text);
	if (in_quotes)
		return tokenize_complain(s->reader, s->line, word->column,
								 "unterminated quoted string");
	if (word->text.len == 0 && !word->is_quoted)
		return tokenize_complain(s->reader, s->line, word->column,
								 "a word is missing before or after a comma");
	return true;
}

static void
skip_blanks(Scanner *s)
{
	while (s->at < s->text.len && (here(s) == ' ' || here(s) == '\t'))
		s->at++;
}

/* The end of the line, or a comment. */
static bool
at_end(const Scanner *s)
{
	return s->at >= s->text.len || here(s) == '#';
}

static uint8_t
here(const Scanner *s)
{
	return s->text.data[s->at];
}
