/*
 * parser.c
 *    Memory, errors and texts while a statement is parsed.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* lib and utils */
#include "lib/buf.h"
#include "lib/utf8.h"

/* this layer and below */
#include "parser.h"

static void text_add(Text *text, Text more);
static int position_of(Parser *p, size_t at);
static size_t length_of(Text text);
static bool is_delimiter(char c);

void *
parser_alloc(Parser *p, size_t size)
{
	parser_spend(p, align_up(size, 16));
	return mcx_alloc0(p->work_mcx, size);
}

void
parser_spend(Parser *p, size_t steps)
{
	p->work += steps;
	if (p->work > SQL_MAX_WORK_BYTES)
		parser_fail(p, p->token_at, "54001",
					"statement is too long or too deeply nested");
}

/* Record an error at a byte offset.  Only the first error is kept. */
void
parser_fail(Parser *p, size_t at, const char *sqlstate, const char *format, ...)
{
	char message[sizeof(p->error->message)];
	va_list args;

	if (parser_has_failed(p))
		return;
	va_start(args, format);
	vsnprintf(message, sizeof(message), format, args);
	va_end(args);
	console_fail(p->error, sqlstate, "%s", message);
	p->error->position = position_of(p, at);
}

void
parser_fail_hint(Parser *p, size_t at, const char *sqlstate,
				 const char *message, const char *hint)
{
	if (parser_has_failed(p))
		return;
	parser_fail(p, at, sqlstate, "%s", message);
	(void) console_hint(p->error, hint);
}

void
parser_fail_with(Parser *p, size_t at, const ConsoleError *error)
{
	parser_fail_hint(p, at, error->sqlstate, error->message, error->hint);
}

void
parser_pretend(Parser *p, size_t at, const char *what)
{
	p->pretended = what;
	p->pretended_at = at;
}

bool
parser_has_failed(const Parser *p)
{
	return p->error->sqlstate[0] != '\0';
}

const char *
parser_printf(Parser *p, const char *format, ...)
{
	va_list args;
	const char *text;

	va_start(args, format);
	text = mcx_vprintf(p->work_mcx, format, args);
	va_end(args);
	parser_spend(p, align_up(strlen(text) + 1, 16));
	return text;
}

bool
parser_is_listed(const char *word, const char *list)
{
	size_t len = strlen(word);

	for (const char *at = strstr(list, word); at != NULL && len > 0;
		 at = strstr(at + 1, word))
		if ((at == list || at[-1] == ' ') &&
			(at[len] == ' ' || at[len] == '\0'))
			return true;
	return false;
}

Text
text_literal(Parser *p, const char *text)
{
	return text_bytes(p, bytes_from_cstr(text));
}

Text
text_bytes(Parser *p, Bytes bytes)
{
	Piece *piece = parser_alloc(p, sizeof(*piece));

	piece->text = (const char *) bytes.data;
	piece->len = (uint32_t) bytes.len;
	return (Text) {piece, piece};
}

Text
text_position(Parser *p, size_t at)
{
	const int position = parser_has_failed(p) ? 0 : position_of(p, at);
	Text text = text_literal(p, parser_printf(p, "%d", position));

	text.first->kind = PIECE_POSITION;
	return text;
}

/*
 * A string constant for SQLite.  Bytes that are not text are written as \x and
 * hex digits.
 */
Text
text_string(Parser *p, Bytes string)
{
	static const char digits[] = "0123456789abcdef";
	char *quoted = parser_alloc(p, string.len * 2 + 5);
	char *out = quoted;
	bool is_plain = utf8_is_text(string);

	*out++ = '\'';
	if (!is_plain)
	{
		*out++ = '\\';
		*out++ = 'x';
	}
	for (size_t i = 0; i < string.len; i++)
	{
		uint8_t c = string.data[i];

		if (!is_plain)
			*out++ = digits[c >> 4];
		else if (c == '\'')
			*out++ = '\'';
		*out++ = is_plain ? (char) c : digits[c & 15];
	}
	*out = '\'';
	return text_literal(p, quoted);
}

/*
 * Replace each @ in the format with the next of the n texts.  The result
 * borrows from the format.
 */
Text
text_fill_array(Parser *p, const char *format, const Text *texts, size_t n)
{
	Text whole = {NULL, NULL};
	size_t used = 0;

	while (*format != '\0')
	{
		size_t len = strcspn(format, "@");

		if (len > 0)
			text_add(&whole, text_bytes(p, bytes_make(format, len)));
		format += len;
		if (*format == '@')
		{
			Assert(used < n);
			text_add(&whole, texts[used++]);
			format++;
		}
	}
	Assert(used == n);
	return whole;
}

Text
text_list(Parser *p, Text list, const char *separator, Text item)
{
	if (!text_is_empty(list) && !text_is_empty(item))
		text_add(&list, text_literal(p, separator));
	text_add(&list, item);
	return list;
}

static void
text_add(Text *text, Text more)
{
	if (text_is_empty(more))
		return;
	Assert(more.last->next == NULL); /* else it is used twice */
	if (text_is_empty(*text))
		text->first = more.first;
	else
		text->last->next = more.first;
	text->last = more.last;
}

Piece *
text_next(Parser *p, Text text, const Piece *piece)
{
	parser_spend(p, 1);
	if (piece == text.last || parser_has_failed(p))
		return NULL;
	return piece == NULL ? text.first : piece->next;
}

bool
text_equal(Parser *p, Text a, Text b)
{
	const Piece *x = NULL;
	const Piece *y = NULL;

	for (;;)
	{
		x = text_next(p, a, x);
		y = text_next(p, b, y);
		if (x == NULL || y == NULL)
			return x == y;
		if (x->kind == PIECE_POSITION && y->kind == PIECE_POSITION)
			continue;
		if (x->len != y->len)
			return false;
		parser_spend(p, x->len / 16);
		if (memcmp(x->text, y->text, x->len) != 0)
			return false;
	}
}

const char *
text_join(Parser *p, Text text)
{
	char *whole = parser_alloc(p, length_of(text) + 1);
	char *out = whole;

	for (const Piece *piece = text.first; piece != NULL; piece = piece->next)
		out = mempcpy(out, piece->text, piece->len);
	return whole;
}

/*
 * The text for SQLite.  Two pieces are always separated by a space or another
 * delimiter, so SQLite cannot read them as one token, such as "-" and "-1" as
 * the start of a comment.
 */
const char *
text_write(Parser *p, Text text)
{
	Buf out;

	/* A column's piece can be long, and costs little to repeat. */
	parser_spend(p, length_of(text));
	if (parser_has_failed(p))
		return "";
	buf_init(&out, p->work_mcx);
	for (const Piece *piece = text.first; piece != NULL; piece = piece->next)
	{
		if (out.len > 0 && piece->len > 0 &&
			!is_delimiter((char) out.data[out.len - 1]) &&
			!is_delimiter(piece->text[0]))
			buf_put_u8(&out, ' ');
		buf_append(&out, piece->text, piece->len);
	}
	buf_put_u8(&out, 0);
	return (const char *) out.data;
}

/* Counting starts from the last position, which is usually near. */
static int
position_of(Parser *p, size_t at)
{
	const size_t low = size_min(size_min(at, p->text.len), p->counted_at);
	const size_t high = size_max(size_min(at, p->text.len), p->counted_at);
	const int n = (int) utf8_count(bytes_make(p->text.data + low, high - low));

	p->work += (high - low) / 16;
	p->counted += at < p->counted_at ? -n : n;
	p->counted_at = size_min(at, p->text.len);
	return p->counted + 1;
}

static size_t
length_of(Text text)
{
	size_t len = 0;

	for (const Piece *piece = text.first; piece != NULL; piece = piece->next)
		len += piece->len;
	return len;
}

/* Outside of quotes, no token of SQLite continues across these characters. */
static bool
is_delimiter(char c)
{
	return c == ' ' || c == '(' || c == ')' || c == ',';
}
