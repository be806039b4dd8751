/*
 * scan.c
 *    Cuts the text of a statement into tokens, by PostgreSQL's rules.
 *
 * scan_raw() finds where a token begins and ends, and allocates nothing;
 * scan_first_length() needs no more.  grammar_lex() makes values of the tokens:
 * keywords, names in lower case, and strings without their quotes and escapes.
 *
 * The text of a string constant is in no error, because it may be a password.
 * The same goes for whatever follows the word PASSWORD or SECRET.
 */
#include "server.h"

/* lib and utils */
#include "lib/utf8.h"

/* this layer and below */
#include "lex.h"
#include "parser.h"
#include "scan.h"

/*
 * PostgreSQL cuts longer names.  Here a name may be that of a role, and a
 * shorter name is another role.
 */
#define NAME_MAX_BYTES 63

typedef enum RawKind
{
	RAW_END,
	RAW_WORD,
	RAW_QUOTED_NAME,	/* "a" */
	RAW_STRING,			/* 'a' */
	RAW_ESCAPED_STRING, /* E'a' */
	RAW_DOLLAR_STRING,	/* $tag$a$tag$ */
	RAW_NUMBER,
	RAW_PARAMETER, /* $1 */
	RAW_OPERATOR,  /* of one or more characters */
	RAW_OTHER,	   /* one character */
	RAW_UNFINISHED /* a string, quoted name or comment without its end */
} RawKind;

typedef struct Raw
{
	RawKind kind;
	size_t begin;
	size_t end;
	size_t tag_bytes; /* RAW_DOLLAR_STRING: of $tag$ */
} Raw;

/*
 * A SELECT whose tokens are given in another order than that of the text.  The
 * grammar must know the tables before it can translate the select list, so
 * "SELECT a FROM t WHERE" becomes SELECT FROM t SELECT_LIST a FROM_END WHERE.
 */
typedef struct Reordering
{
	struct Reordering *outer;
	size_t list_at;
	size_t from_at;
	size_t from_end;
	bool is_in_list;
} Reordering;

/* where a word is a keyword */
enum
{
	FIRST = 1,
	QUERY = 2,
	ADMIN = 4,
	CALL = 8,
	QUERY_NO_CALL = 16,
	AFTER_ASSERT = 32
};

typedef struct Word
{
	const char *text;
	int token;
	int where;
} Word;

static const Word keywords[] = {
#define SQL_WORD(word, token, where) {word, token, where},
#include "sqlwordlist.h"
#undef SQL_WORD
};

static const char operator_characters[] = "~!@#^&|`?+-*/%<>=";

static Raw scan_raw(Bytes text, size_t at);
static bool skip_blanks(Bytes text, size_t *at);
static size_t skip_comment(Bytes text, size_t at);
static size_t quoted_end(Bytes text, size_t at, bool has_escapes);
static Raw scan_dollar(Bytes text, Raw raw);
static size_t number_end(Bytes text, size_t at);
static size_t operator_end(Bytes text, size_t at);
static int reorder(Parser *p, Raw *raw);
static size_t find_clause(Parser *p, size_t at, bool *is_from);
static int lex_word(Parser *p, const Raw *raw, GRAMMAR_STYPE *value);
static int find_word(Parser *p, const Raw *raw, const char *name);
static int lex_name(Parser *p, const Raw *raw, GRAMMAR_STYPE *value);
static int lex_number(Parser *p, const Raw *raw, GRAMMAR_STYPE *value);
static int lex_parameter(Parser *p, const Raw *raw, GRAMMAR_STYPE *value);
static int lex_operator(Parser *p, const Raw *raw, GRAMMAR_STYPE *value);
static int lex_other(Parser *p, const Raw *raw);
static void lex_unfinished(Parser *p, const Raw *raw);
static Bytes unquote(Parser *p, const Raw *raw, char quote);
static Bytes unescape(Parser *p, const Raw *raw);
static size_t escape_sequence(Parser *p, size_t at, size_t end, uint8_t **out);
static size_t escape_unicode(Parser *p, size_t at, size_t end, size_t ndigits,
							 uint8_t **out);

/* The byte at a position, or 0 behind the end.  The text has no zero bytes. */
static inline uint8_t
byte_at(Bytes text, size_t at)
{
	return at < text.len ? text.data[at] : 0;
}

static inline bool
is_digit(uint8_t c)
{
	return c >= '0' && c <= '9';
}

static inline bool
begins_word(uint8_t c)
{
	return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_' ||
		   c >= 0x80;
}

static inline bool
continues_word(uint8_t c)
{
	return begins_word(c) || is_digit(c) || c == '$';
}

static inline bool
is_operator(uint8_t c)
{
	return c != 0 && strchr(operator_characters, c) != NULL;
}

/* only ASCII, as PostgreSQL does with UTF-8 */
static inline char
lower(uint8_t c)
{
	return (char) (c >= 'A' && c <= 'Z' ? c | 32 : c);
}

bool
scan_is_admin_word(const char *word)
{
	for (size_t i = 0; i < lengthof(keywords); i++)
		if ((keywords[i].where & ADMIN) != 0 &&
			strcmp(keywords[i].text, word) == 0)
			return true;
	return false;
}

/* The length of the first statement, including its semicolon. */
size_t
scan_first_length(Bytes text)
{
	size_t at = 0;

	for (;;)
	{
		Raw raw = scan_raw(text, at);

		if (raw.kind == RAW_END || raw.kind == RAW_UNFINISHED)
			return text.len;
		if (raw.kind == RAW_OTHER && text.data[raw.begin] == ';')
			return raw.end;
		at = raw.end;
	}
}

/*
 * Read the first n tokens in lower case; a token that is not a word gives an
 * empty text.  Returns the offset of the first token.
 */
size_t
scan_words(Bytes text, ScanWord *words, size_t n)
{
	size_t first = 0;
	size_t at = 0;

	for (size_t i = 0; i < n; i++)
	{
		Raw raw = scan_raw(text, at);
		size_t len = raw.end - raw.begin;

		words[i] = (ScanWord) {""};
		if (raw.kind == RAW_WORD && len < sizeof(words[i].text))
			for (size_t k = 0; k < len; k++)
				words[i].text[k] = lower(text.data[raw.begin + k]);
		if (i == 0)
			first = raw.begin;
		at = raw.end;
	}
	return first;
}

/* ---- where tokens begin and end ---- */

/* Find the kind and the bounds of the next token, without decoding it. */
static Raw
scan_raw(Bytes text, size_t at)
{
	Raw raw = {.kind = RAW_OTHER};
	bool is_whole = skip_blanks(text, &at);
	uint8_t c = byte_at(text, at);
	uint8_t next = byte_at(text, at + 1);

	raw.begin = at;
	raw.end = at + 1;
	if (!is_whole)
		raw.kind = RAW_UNFINISHED;
	else if (at >= text.len)
	{
		raw.kind = RAW_END;
		raw.end = at;
	}
	else if (c == '\'' || c == '"' || ((c | 32) == 'e' && next == '\''))
	{
		raw.kind = c == '\'' ? RAW_STRING :
				   c == '"'	 ? RAW_QUOTED_NAME :
							   RAW_ESCAPED_STRING;
		raw.end = quoted_end(text, at + (raw.kind == RAW_ESCAPED_STRING),
							 raw.kind == RAW_ESCAPED_STRING);
		if (raw.end == 0)
			raw.kind = RAW_UNFINISHED;
	}
	else if (begins_word(c))
	{
		raw.kind = RAW_WORD;
		while (continues_word(byte_at(text, raw.end)))
			raw.end++;
	}
	else if (is_digit(c) || (c == '.' && is_digit(next)))
	{
		raw.kind = RAW_NUMBER;
		raw.end = number_end(text, at);
	}
	else if (c == '$')
		raw = scan_dollar(text, raw);
	else if (is_operator(c))
	{
		raw.kind = RAW_OPERATOR;
		raw.end = operator_end(text, at);
	}
	if (raw.kind == RAW_UNFINISHED)
		raw.end = text.len;
	return raw;
}

/*
 * Blanks and comments.  False if a comment has no end; *at is its begin then.
 */
static bool
skip_blanks(Bytes text, size_t *at)
{
	for (;;)
	{
		uint8_t c = byte_at(text, *at);

		if (c != 0 && strchr(" \t\n\r\f\v", c) != NULL)
			(*at)++;
		else if (c == '-' && byte_at(text, *at + 1) == '-')
		{
			while (*at < text.len && text.data[*at] != '\n' &&
				   text.data[*at] != '\r')
				(*at)++;
		}
		else if (c == '/' && byte_at(text, *at + 1) == '*')
		{
			size_t end = skip_comment(text, *at);

			if (end == 0)
				return false;
			*at = end;
		}
		else
			return true;
	}
}

/* Comments nest.  Returns 0 if the end is missing. */
static size_t
skip_comment(Bytes text, size_t at)
{
	size_t depth = 0;

	while (at < text.len)
	{
		uint8_t next = byte_at(text, at + 1);

		if (text.data[at] == '/' && next == '*')
		{
			depth++;
			at += 2;
		}
		else if (text.data[at] == '*' && next == '/')
		{
			at += 2;
			if (--depth == 0)
				return at;
		}
		else
			at++;
	}
	return 0;
}

/*
 * The offset after the quote that closes the one at `at`, or 0 if there is
 * none.
 */
static size_t
quoted_end(Bytes text, size_t at, bool has_escapes)
{
	uint8_t quote = text.data[at];

	for (at++; at < text.len; at++)
	{
		if (has_escapes && text.data[at] == '\\')
			at++;
		else if (text.data[at] == quote)
		{
			if (byte_at(text, at + 1) != quote)
				return at + 1;
			at++;
		}
	}
	return 0;
}

/* $1, or $tag$string$tag$ */
static Raw
scan_dollar(Bytes text, Raw raw)
{
	size_t end = raw.begin + 1;
	const uint8_t *close;

	if (is_digit(byte_at(text, end)))
	{
		while (is_digit(byte_at(text, end)))
			end++;
		raw.kind = RAW_PARAMETER;
		raw.end = end;
		return raw;
	}
	while (continues_word(byte_at(text, end)) && text.data[end] != '$')
		end++;
	if (byte_at(text, end) != '$')
		return raw;
	end++;
	raw.tag_bytes = end - raw.begin;
	close = memmem(text.data + end, text.len - end, text.data + raw.begin,
				   raw.tag_bytes);
	raw.kind = close == NULL ? RAW_UNFINISHED : RAW_DOLLAR_STRING;
	if (close != NULL)
		raw.end = (size_t) (close - text.data) + raw.tag_bytes;
	return raw;
}

/* The offset after a number, including its fraction and exponent. */
static size_t
number_end(Bytes text, size_t at)
{
	size_t exponent;

	Assert(at < text.len);
	while (is_digit(byte_at(text, at)))
		at++;
	if (byte_at(text, at) == '.')
		for (at++; is_digit(byte_at(text, at)); at++)
			;
	if ((byte_at(text, at) | 32) != 'e')
		return at;
	exponent = at + 1;
	if (byte_at(text, exponent) == '+' || byte_at(text, exponent) == '-')
		exponent++;
	if (!is_digit(byte_at(text, exponent)))
		return at;
	while (is_digit(byte_at(text, exponent)))
		exponent++;
	return exponent;
}

/*
 * A comment ends an operator.  An operator that SQL has, too, does not end in a
 * sign, so that "a=-1" compares a with -1.
 */
static size_t
operator_end(Bytes text, size_t at)
{
	size_t end = at;
	bool may_end_in_sign = false;

	/* Without a limit, each + of a long row would scan all the others. */
	while (is_operator(byte_at(text, end)) && end - at < NAME_MAX_BYTES)
	{
		uint8_t c = text.data[end];
		uint8_t next = byte_at(text, end + 1);

		if (end > at &&
			((c == '-' && next == '-') || (c == '/' && next == '*')))
			break;
		if (strchr("~!@#^&|`?%", c) != NULL)
			may_end_in_sign = true;
		end++;
	}
	while (!may_end_in_sign && end > at + 1 &&
		   (text.data[end - 1] == '-' || text.data[end - 1] == '+'))
		end--;
	return end;
}

/* ---- values of tokens ---- */

/* The next token for the parser; 0 at the end, and after an error. */
int
grammar_lex(GRAMMAR_STYPE *value, GRAMMAR_LTYPE *location, Parser *p)
{
	Raw raw;
	int token = reorder(p, &raw);

	p->has_secret = p->token == PASSWORD || p->token == SECRET;
	p->has_string = false;
	p->token_at = raw.begin;
	p->at = raw.end;
	*location = (uint32_t) raw.begin;
	parser_spend(p, 1);
	switch (token != 0 ? RAW_END : raw.kind)
	{
		case RAW_END:
			break;
		case RAW_WORD:
			token = lex_word(p, &raw, value);
			break;
		case RAW_QUOTED_NAME:
			token = lex_name(p, &raw, value);
			break;
		case RAW_STRING:
		case RAW_ESCAPED_STRING:
		case RAW_DOLLAR_STRING:
			p->has_string = true;
			value->string =
				raw.kind == RAW_STRING ?
					unquote(p, &raw, '\'') :
				raw.kind == RAW_ESCAPED_STRING ?
					unescape(p, &raw) :
					bytes_make(p->text.data + raw.begin + raw.tag_bytes,
							   raw.end - raw.begin - 2 * raw.tag_bytes);
			if (p->has_secret)
				p->secret = value->string;
			token = STRING;
			break;
		case RAW_NUMBER:
			token = lex_number(p, &raw, value);
			break;
		case RAW_PARAMETER:
			token = lex_parameter(p, &raw, value);
			break;
		case RAW_OPERATOR:
			token = lex_operator(p, &raw, value);
			break;
		case RAW_OTHER:
			token = lex_other(p, &raw);
			break;
		case RAW_UNFINISHED:
			lex_unfinished(p, &raw);
			break;
	}
	if (p->token == ';' && token != ';' && token != 0)
		parser_fail(
			p, raw.begin, "42601",
			"cannot insert multiple commands into a prepared statement");
	if (parser_has_failed(p))
		return GRAMMAR_error;
	if (p->token == 0 && token == '(')
		p->in_query = true;
	p->token = token;
	return token;
}

/*
 * Find the next token in the order of a Reordering.  Returns 0, or the token
 * that the grammar gets in its place.
 */
static int
reorder(Parser *p, Raw *raw)
{
	Reordering *select = p->reordering;
	bool is_from = false;

	if (p->token == SELECT)
	{
		const size_t from_at = find_clause(p, p->at, &is_from);

		if (is_from)
		{
			select = parser_alloc(p, sizeof(*select));
			*select = (Reordering) {p->reordering, p->at, .from_at = from_at};
			select->from_end = find_clause(p, from_at + 4, &is_from);
			p->reordering = select;
			p->at = from_at;
		}
	}
	else if (p->token == SELECT_LIST)
	{
		select->is_in_list = true;
		p->at = select->list_at;
	}
	else if (p->token == FROM_END)
	{
		p->at = select->from_end;
		select = p->reordering = select->outer;
	}
	*raw = scan_raw(p->text, p->at);
	if (select == NULL ||
		raw->begin < (select->is_in_list ? select->from_at : select->from_end))
		return 0;
	return select->is_in_list ? FROM_END : SELECT_LIST;
}

/* Where the next clause of a SELECT begins, or where the SELECT ends. */
static size_t
find_clause(Parser *p, size_t at, bool *is_from)
{
	static const char *const clauses[] = {
		"from",	  "where", "group", "having",	 "order", "limit",
		"offset", "fetch", "union", "intersect", "except"};
	bool is_name = false; /* the next word is no keyword */
	uint32_t depth = 0;

	for (;;)
	{
		const Raw raw = scan_raw(p->text, at);
		const Bytes word =
			bytes_make(p->text.data + raw.begin, raw.end - raw.begin);
		const int c = raw.kind == RAW_OTHER ? word.data[0] : 0;
		const bool is_keyword = raw.kind == RAW_WORD && !is_name && depth == 0;

		parser_spend(p, 1 + (raw.end - at) / 16);
		*is_from = is_keyword && bytes_equal_nocase(word, "from");
		if (raw.kind == RAW_END || raw.kind == RAW_UNFINISHED || c == ';' ||
			(c == ')' && depth == 0) || parser_has_failed(p))
			return raw.begin;
		for (size_t i = 0; is_keyword && i < lengthof(clauses); i++)
			if (bytes_equal_nocase(word, clauses[i]))
				return raw.begin;
		depth += (c == '(') - (c == ')');
		/* No clause begins in IS DISTINCT FROM or WITHIN GROUP. */
		is_name =
			c == '.' || (is_keyword && (bytes_equal_nocase(word, "as") ||
										bytes_equal_nocase(word, "within") ||
										bytes_equal_nocase(word, "distinct")));
		at = raw.end;
	}
}

/* The token of an unquoted word.  Its value is the word in lower case. */
static int
lex_word(Parser *p, const Raw *raw, GRAMMAR_STYPE *value)
{
	size_t len = raw->end - raw->begin;
	char *name = parser_alloc(p, len + 1);
	int token;

	Assert(raw->kind == RAW_WORD);
	for (size_t i = 0; i < len; i++)
		name[i] = lower(p->text.data[raw->begin + i]);
	value->name = name;
	token = find_word(p, raw, name);
	if (token == NAME && len > NAME_MAX_BYTES)
		parser_fail_hint(
			p, raw->begin, "42622", "identifier is longer than 63 bytes",
			"Write long names and keys as string constants: 'name'.");
	return token;
}

/*
 * The token of a word: a keyword if the word is one at this position, otherwise
 * NAME.
 */
static int
find_word(Parser *p, const Raw *raw, const char *name)
{
	int where = p->token == 0 ? FIRST : p->in_query ? QUERY : ADMIN;

	if (p->token == AS || p->token == '.')
		return NAME;
	if (p->token == EXPLAIN || p->token == VERBOSE)
		where |= FIRST;
	if (p->token == ASSERT)
		where |= AFTER_ASSERT;
	if (where == QUERY)
	{
		size_t next = raw->end;

		where |= skip_blanks(p->text, &next) && byte_at(p->text, next) == '(' ?
					 CALL :
					 QUERY_NO_CALL;
	}
	for (size_t i = 0; i < lengthof(keywords); i++)
		if ((keywords[i].where & where) != 0 &&
			strcmp(keywords[i].text, name) == 0)
		{
			if (where == FIRST)
				p->in_query = (keywords[i].where & QUERY) != 0 ||
							  keywords[i].token == COPY ||
							  keywords[i].token == DECLARE;
			return keywords[i].token;
		}
	return NAME;
}

/* "a""b": keeps its case */
static int
lex_name(Parser *p, const Raw *raw, GRAMMAR_STYPE *value)
{
	Bytes name = unquote(p, raw, '"');

	if (name.len == 0)
		parser_fail(p, raw->begin, "42601", "zero-length delimited identifier");
	else if (name.len > NAME_MAX_BYTES)
		parser_fail_hint(
			p, raw->begin, "42622", "identifier is longer than 63 bytes",
			"Write long names and keys as string constants: 'name'.");
	value->name = (const char *) name.data;
	return NAME;
}

static int
lex_number(Parser *p, const Raw *raw, GRAMMAR_STYPE *value)
{
	size_t len = raw->end - raw->begin;
	char *number = parser_alloc(p, len + 1);

	memcpy(number, p->text.data + raw->begin, len);
	value->name = number;
	if (continues_word(byte_at(p->text, raw->end)))
		parser_fail(p, raw->begin, "42601",
					"trailing junk after numeric literal");
	return NUMBER;
}

static int
lex_parameter(Parser *p, const Raw *raw, GRAMMAR_STYPE *value)
{
	uint32_t number = 0;

	for (size_t i = raw->begin + 1;
		 i < raw->end && number <= SQL_MAX_PARAMETERS; i++)
		number = number * 10 + (p->text.data[i] - '0');
	if (number == 0 || number > SQL_MAX_PARAMETERS)
		parser_fail(p, raw->begin, "42P02", "there is no such parameter");
	value->number = number;
	return PARAMETER;
}

/*
 * The token of an operator.  Operators that the grammar does not name are
 * OPERATOR_NAME.
 */
static int
lex_operator(Parser *p, const Raw *raw, GRAMMAR_STYPE *value)
{
	size_t len = raw->end - raw->begin;
	char *name = parser_alloc(p, len + 1);

	Assert(raw->kind == RAW_OPERATOR);
	memcpy(name, p->text.data + raw->begin, len);
	value->name = name;
	if (len == 1 && strchr("+-*/%^<>=", *name) != NULL)
		return *name;
	if (strcmp(name, "<=") == 0)
		return LESS_EQUAL;
	if (strcmp(name, ">=") == 0)
		return GREATER_EQUAL;
	if (strcmp(name, "<>") == 0 || strcmp(name, "!=") == 0)
		return NOT_EQUAL;
	return OPERATOR_NAME;
}

/*
 * Punctuation.  A byte that belongs to no token is returned, too, and the
 * parser refuses it.
 */
static int
lex_other(Parser *p, const Raw *raw)
{
	uint8_t c = p->text.data[raw->begin];
	size_t next = raw->end;

	if (c == ':' && byte_at(p->text, next) == ':')
	{
		p->at++;
		return TYPECAST;
	}
	if (c == '[' && skip_blanks(p->text, &next) &&
		byte_at(p->text, next) == ']')
	{
		p->at = next + 1;
		return BRACKETS;
	}
	return strchr(",()[].;:", c) != NULL ? c : GRAMMAR_UNDEF;
}

static void
lex_unfinished(Parser *p, const Raw *raw)
{
	uint8_t c = p->text.data[raw->begin];

	parser_fail(p, raw->begin, "42601", "unterminated %s",
				c == '"' ? "quoted identifier" :
				c == '/' ? "/* comment" :
				c == '$' ? "dollar-quoted string" :
						   "quoted string");
}

/* The inside, with each doubled quote as one; a zero byte follows. */
static Bytes
unquote(Parser *p, const Raw *raw, char quote)
{
	uint8_t *whole = parser_alloc(p, raw->end - raw->begin);
	uint8_t *out = whole;

	for (size_t i = raw->begin + 1; i < raw->end - 1; i++)
	{
		*out++ = p->text.data[i];
		if (p->text.data[i] == (uint8_t) quote)
			i++;
	}
	return bytes_make(whole, (size_t) (out - whole));
}

/* E'...' */
static Bytes
unescape(Parser *p, const Raw *raw)
{
	uint8_t *whole = parser_alloc(p, raw->end - raw->begin);
	uint8_t *out = whole;
	size_t end = raw->end - 1;

	for (size_t i = raw->begin + 2; i < end;)
	{
		uint8_t c = p->text.data[i];

		if (c == '\\')
			i = escape_sequence(p, i + 1, end, &out);
		else
		{
			*out++ = c;
			i += c == '\'' ? 2 : 1;
		}
	}
	return bytes_make(whole, (size_t) (out - whole));
}

/*
 * Decode the sequence after a backslash.  Returns where the text goes on.  A
 * sequence is never shorter than its bytes.
 */
static size_t
escape_sequence(Parser *p, size_t at, size_t end, uint8_t **out)
{
	static const char letters[] = "bfnrt";
	static const char meanings[] = "\b\f\n\r\t";
	uint8_t c = p->text.data[at];
	const char *letter = strchr(letters, c);
	unsigned value = 0;
	size_t from = at;

	if (c == 'u' || c == 'U')
		return escape_unicode(p, at + 1, end, c == 'u' ? 4 : 8, out);
	if (c == 'x' && hex_digit(byte_at(p->text, at + 1)) >= 0)
	{
		for (at++; at < from + 3 && hex_digit(p->text.data[at]) >= 0; at++)
			value = value * 16 + (unsigned) hex_digit(p->text.data[at]);
		*(*out)++ = (uint8_t) value;
		return at;
	}
	if (c >= '0' && c <= '7')
	{
		for (; at < from + 3 && p->text.data[at] >= '0' &&
			   p->text.data[at] <= '7';
			 at++)
			value = value * 8 + (p->text.data[at] - '0');
		*(*out)++ = (uint8_t) value;
		return at;
	}
	*(*out)++ = letter == NULL ? c : (uint8_t) meanings[letter - letters];
	return at + 1;
}

/* \u00e4 or \U000000e4 */
static size_t
escape_unicode(Parser *p, size_t at, size_t end, size_t ndigits, uint8_t **out)
{
	uint32_t c = 0;
	size_t n = 0;

	for (; n < ndigits && at + n < end && hex_digit(p->text.data[at + n]) >= 0;
		 n++)
		c = c << 4 | (uint32_t) hex_digit(p->text.data[at + n]);
	if (n < ndigits || c == 0 || c > 0x10ffff || (c >= 0xd800 && c < 0xe000))
	{
		parser_fail(p, at - 2, "22025", "invalid Unicode escape");
		return end;
	}
	if (c < 0x80)
		*(*out)++ = (uint8_t) c;
	else
	{
		int more = c < 0x800 ? 1 : c < 0x10000 ? 2 : 3;

		*(*out)++ = (uint8_t) ((0xff00 >> (more + 1) & 0xff) | c >> (6 * more));
		while (more-- > 0)
			*(*out)++ = (uint8_t) (0x80 | (c >> (6 * more) & 0x3f));
	}
	return at + ndigits;
}
