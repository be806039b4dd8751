/*
 * regexp.c
 *	  Regular expressions for PostgreSQL's operator ~.
 *
 * The pattern becomes a program for a machine that is in many states at once
 * (Thompson's construction).  The machine takes the text character by
 * character, and goes from the set of its states to the next set:
 *
 *	a(b|c)*		0 CHAR a   1 SPLIT 2, 7   2 SPLIT 3, 5   3 CHAR b   4 JUMP 6   5 CHAR c   6 JUMP 1   7 MATCH
 *
 * No state is in a set twice.  So a character costs at most as many steps as
 * the program is long.
 *
 * A repetition {n,m} is the same piece m times.  The parser therefore reads the
 * piece again and again; the limit on the program also limits this work.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/utf8.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "fiber.h"
#include "regexp.h"

#define MAX_PROGRAM 4096
#define MAX_PIECES 50000
#define MAX_DEPTH 50
#define MAX_REPEAT 255
#define STEPS_BETWEEN_RESTS 100000

typedef enum OpKind
{
	OP_CLASS,					/* a character in the ranges [x, x + y) */
	OP_NOT_CLASS,
	OP_ANY,
	OP_BEGIN,					/* only at the beginning of the text */
	OP_END,
	OP_SPLIT,					/* go on at x and at y */
	OP_JUMP,					/* go on at x */
	OP_MATCH
} OpKind;

typedef struct Op
{
	OpKind		kind;
	uint32_t	x;
	uint32_t	y;
} Op;

typedef struct Range
{
	uint32_t	low;
	uint32_t	high;
} Range;

/* a set of states, with the order in which they came in */
typedef struct StateSet
{
	uint32_t	n;
	uint32_t	states[MAX_PROGRAM];
	uint32_t	place[MAX_PROGRAM]; /* of each state in states[], if it is in the set */
} StateSet;

struct Regexp
{
	Op		   *ops;
	uint32_t	nops;
	uint32_t	ops_cap;
	Range	   *ranges;
	uint32_t	nranges;
	uint32_t	ranges_cap;
	StateSet	sets[2];
	uint32_t	stack[2 * MAX_PROGRAM]; /* of add_state() */
};

typedef struct Parser
{
	Regexp	   *regexp;
	const uint8_t *pos;
	const uint8_t *end;
	int			depth;
	uint32_t	npieces;
	const char *problem;
} Parser;

static void parse_choice(Parser *p);
static void parse_sequence(Parser *p);
static void parse_repeated(Parser *p);
static void parse_piece(Parser *p);
static void parse_group(Parser *p);
static void parse_brackets(Parser *p);
static bool parse_named_class(Parser *p);
static void parse_escape(Parser *p);
static bool parse_counts(Parser *p, uint32_t *low, uint32_t *high);
static bool parse_number(Parser *p, uint32_t *n);
static uint32_t take_character(Parser *p);
static bool add_letter_class(Parser *p, uint8_t letter);
static uint32_t add_op(Parser *p, OpKind kind, uint32_t x, uint32_t y);
static void insert_op(Parser *p, uint32_t at, OpKind kind, uint32_t x, uint32_t y);
static void add_range(Parser *p, uint32_t low, uint32_t high);
static void fail(Parser *p, const char *problem);
static void add_state(Regexp *r, StateSet *set, uint32_t state, bool is_begin, bool is_end);
static bool takes(const Regexp *r, const Op *op, uint32_t c);

/*
 * Returns NULL, with a static text in *problem, if the pattern is invalid or
 * too complex.
 */
Regexp *
regexp_compile(Bytes pattern, const char **problem)
{
	Regexp	   *r = xcalloc(1, sizeof(*r));
	Parser		p = {.regexp = r,.pos = pattern.data,.end = pattern.data + pattern.len};

	parse_choice(&p);
	if (p.pos < p.end)
		fail(&p, "parentheses () not balanced");
	add_op(&p, OP_MATCH, 0, 0);
	if (p.problem == NULL)
		return r;
	*problem = p.problem;
	regexp_free(r);
	return NULL;
}

void
regexp_free(Regexp *regexp)
{
	free(regexp->ops);
	free(regexp->ranges);
	free(regexp);
}

/* ---- the machine ---- */

/*
 * Does the pattern match anywhere in the text?  All states advance together, so
 * the time is linear in the text.  Also returns false if the query is
 * cancelled.
 */
bool
regexp_matches(Regexp *r, Bytes text)
{
	StateSet   *now = &r->sets[0];
	StateSet   *next = &r->sets[1];
	uint64_t	steps = 0;
	size_t		len;

	now->n = 0;
	for (size_t i = 0;; i += len)
	{
		StateSet   *old = now;
		uint32_t	c;

		/* a match may begin at each character */
		add_state(r, now, 0, i == 0, i == text.len);
		for (uint32_t k = 0; k < now->n; k++)
		{
			if (r->ops[now->states[k]].kind == OP_MATCH)
				return true;
		}
		if (i == text.len)
			return false;
		len = utf8_sequence(text.data + i, text.len - i);
		c = text.data[i];
		if (len > 1)
			c &= 0x7f >> len;
		for (size_t k = 1; k < len; k++)
			c = c << 6 | (text.data[i + k] & 0x3f);
		len = size_max(len, 1);
		next->n = 0;
		for (uint32_t k = 0; k < now->n; k++)
		{
			if (takes(r, &r->ops[now->states[k]], c))
				add_state(r, next, now->states[k] + 1, false, i + len == text.len);
		}
		steps += now->n + 1;
		if (steps > STEPS_BETWEEN_RESTS)
		{
			if (!fiber_rest())
				return false;
			steps = 0;
		}
		now = next;
		next = old;
	}
}

static bool
set_has(const StateSet *set, uint32_t state)
{
	return set->place[state] < set->n && set->states[set->place[state]] == state;
}

/* Add a state, and all that can be reached from it without a character. */
static void
add_state(Regexp *r, StateSet *set, uint32_t state, bool is_begin, bool is_end)
{
	uint32_t	depth = 0;

	r->stack[depth++] = state;
	while (depth > 0)
	{
		const Op   *op;

		state = r->stack[--depth];
		if (set_has(set, state))
			continue;
		set->place[state] = set->n;
		set->states[set->n++] = state;
		/* each state gets here once, and adds two at most */
		Assert(depth + 2 <= lengthof(r->stack));
		op = &r->ops[state];
		if (op->kind == OP_SPLIT)
			r->stack[depth++] = op->y;
		if (op->kind == OP_SPLIT || op->kind == OP_JUMP)
			r->stack[depth++] = op->x;
		else if ((op->kind == OP_BEGIN && is_begin) || (op->kind == OP_END && is_end))
			r->stack[depth++] = state + 1;
	}
}

static bool
takes(const Regexp *r, const Op *op, uint32_t c)
{
	if (op->kind != OP_CLASS && op->kind != OP_NOT_CLASS)
		return op->kind == OP_ANY;
	for (uint32_t i = op->x; i < op->x + op->y; i++)
	{
		if (c >= r->ranges[i].low && c <= r->ranges[i].high)
			return op->kind == OP_CLASS;
	}
	return op->kind == OP_NOT_CLASS;
}

/* ---- the parser ---- */

/* a|b|c */
static void
parse_choice(Parser *p)
{
	Regexp	   *r = p->regexp;
	uint32_t	begin = r->nops;
	uint32_t	jumps = UINT32_MAX;	/* the last JUMP; each has the one before it in x */

	if (++p->depth > MAX_DEPTH)
		fail(p, "regular expression is too complex");
	parse_sequence(p);
	while (p->problem == NULL && p->pos < p->end && *p->pos == '|')
	{
		p->pos++;
		/* SPLIT to the left side, which jumps over the right one */
		insert_op(p, begin, OP_SPLIT, begin + 1, r->nops + 2);
		jumps = add_op(p, OP_JUMP, jumps, 0);
		begin = r->nops;
		parse_sequence(p);
	}
	while (p->problem == NULL && jumps != UINT32_MAX)
	{
		uint32_t	before = r->ops[jumps].x;

		r->ops[jumps].x = r->nops;
		jumps = before;
	}
	p->depth--;
}

static void
parse_sequence(Parser *p)
{
	while (p->problem == NULL && p->pos < p->end && *p->pos != '|' && *p->pos != ')')
		parse_repeated(p);
}

/*
 * A piece and its quantifier: * + ? {2,3}, and ? for the non-greedy form, which
 * finds the same texts.
 */
static void
parse_repeated(Parser *p)
{
	const uint8_t *piece = p->pos;
	const uint8_t *behind;
	uint32_t	begin = p->regexp->nops;
	uint32_t	low;
	uint32_t	high;

	parse_piece(p);
	if (p->problem != NULL || !parse_counts(p, &low, &high))
		return;
	behind = p->pos;
	if (high == 0)
		p->regexp->nops = begin;
	else if (low == 0 && high == UINT32_MAX)
	{
		insert_op(p, begin, OP_SPLIT, begin + 1, p->regexp->nops + 2);
		add_op(p, OP_JUMP, begin, 0);
	}
	else if (low == 0)
		insert_op(p, begin, OP_SPLIT, begin + 1, p->regexp->nops + 1);
	for (uint32_t i = 1; i < (high == UINT32_MAX ? low : high) && p->problem == NULL; i++)
	{
		p->pos = piece;
		begin = p->regexp->nops;
		parse_piece(p);
		if (i >= low)
			insert_op(p, begin, OP_SPLIT, begin + 1, p->regexp->nops + 1);
	}
	/* the last one again */
	if (low > 0 && high == UINT32_MAX)
		add_op(p, OP_SPLIT, begin, p->regexp->nops + 1);
	p->pos = behind;
}

/* False: the piece stands there once. */
static bool
parse_counts(Parser *p, uint32_t *low, uint32_t *high)
{
	uint8_t		c = p->pos < p->end ? *p->pos : 0;

	if (c != '*' && c != '+' && c != '?' && c != '{')
		return false;
	p->pos++;
	*low = c == '+';
	*high = c == '?' ? 1 : UINT32_MAX;
	if (c == '{')
	{
		bool		is_valid = parse_number(p, low);

		*high = *low;
		if (is_valid && p->pos < p->end && *p->pos == ',')
		{
			p->pos++;
			if (!parse_number(p, high))
				*high = UINT32_MAX;
		}
		if (!is_valid || p->pos == p->end || *p->pos++ != '}' || *high < *low ||
			*low > MAX_REPEAT || (*high > MAX_REPEAT && *high != UINT32_MAX))
			fail(p, "invalid repetition count(s)");
	}
	if (p->pos < p->end && *p->pos == '?')
		p->pos++;
	return true;
}

static bool
parse_number(Parser *p, uint32_t *n)
{
	const uint8_t *begin = p->pos;

	for (*n = 0; p->pos < p->end && *p->pos >= '0' && *p->pos <= '9'; p->pos++)
		*n = *n > MAX_REPEAT ? *n : *n * 10 + (*p->pos - '0');
	return p->pos > begin;
}

/* Compile one character, class, anchor or group, without its quantifier. */
static void
parse_piece(Parser *p)
{
	uint32_t	c;

	Assert(p->pos < p->end);
	/* empty pieces add nothing to the program, but take time */
	if (++p->npieces > MAX_PIECES)
	{
		fail(p, "regular expression is too complex");
		return;
	}
	switch (*p->pos)
	{
		case '(':
			parse_group(p);
			return;
		case '[':
			parse_brackets(p);
			return;
		case '\\':
			parse_escape(p);
			return;
		case '*':
		case '+':
		case '?':
			fail(p, "quantifier operand invalid");
			return;
		case '.':
			p->pos++;
			add_op(p, OP_ANY, 0, 0);
			return;
		case '^':
		case '$':
			add_op(p, *p->pos == '^' ? OP_BEGIN : OP_END, 0, 0);
			p->pos++;
			return;
		default:
			c = take_character(p);
			add_range(p, c, c);
			add_op(p, OP_CLASS, p->regexp->nranges - 1, 1);
	}
}

/* Compile (...) or (?:...).  Groups capture nothing. */
static void
parse_group(Parser *p)
{
	Assert(*p->pos == '(');
	p->pos++;
	if (p->end - p->pos >= 2 && p->pos[0] == '?')
	{
		if (p->pos[1] != ':')
			fail(p, "lookahead is not supported");
		p->pos += 2;
	}
	parse_choice(p);
	if (p->pos == p->end)
		fail(p, "parentheses () not balanced");
	else
		p->pos++;
}

/* [a-z_[:digit:]]; a ] at the beginning is a character */
static void
parse_brackets(Parser *p)
{
	uint32_t	first = p->regexp->nranges;
	const uint8_t *begin;
	OpKind		kind = OP_CLASS;

	p->pos++;
	if (p->pos < p->end && *p->pos == '^')
	{
		kind = OP_NOT_CLASS;
		p->pos++;
	}
	begin = p->pos;
	while (p->pos < p->end && (*p->pos != ']' || p->pos == begin) && p->problem == NULL)
	{
		uint32_t	low;
		uint32_t	high;

		if (parse_named_class(p))
			continue;
		low = high = take_character(p);
		if (p->end - p->pos >= 2 && p->pos[0] == '-' && p->pos[1] != ']')
		{
			p->pos++;
			high = take_character(p);
		}
		if (high < low)
			fail(p, "invalid character range");
		add_range(p, low, high);
	}
	if (p->pos == p->end)
		fail(p, "brackets [] not balanced");
	else
		p->pos++;
	add_op(p, kind, first, p->regexp->nranges - first);
}

/* Within brackets: [:alpha:] and \d. */
static bool
parse_named_class(Parser *p)
{
	static const struct
	{
		const char *name;
		const char *ranges;		/* pairs */
	}			classes[] = {
		{"[:alpha:]", "azAZ"}, {"[:digit:]", "09"}, {"[:alnum:]", "azAZ09"}, {"[:upper:]", "AZ"},
		{"[:lower:]", "az"}, {"[:space:]", "\t\r  "}, {"[:punct:]", "!/:@[`{~"}, {"[:xdigit:]", "09afAF"},
	};

	for (size_t i = 0; i < lengthof(classes); i++)
	{
		size_t		len = strlen(classes[i].name);

		if ((size_t) (p->end - p->pos) < len || memcmp(p->pos, classes[i].name, len) != 0)
			continue;
		for (const char *r = classes[i].ranges; *r != '\0'; r += 2)
			add_range(p, (uint8_t) r[0], (uint8_t) r[1]);
		p->pos += len;
		return true;
	}
	if (p->end - p->pos < 2 || p->pos[0] != '\\' || !add_letter_class(p, p->pos[1]))
		return false;
	p->pos += 2;
	return true;
}

/* The ranges of \d, \s or \w; false: another letter. */
static bool
add_letter_class(Parser *p, uint8_t letter)
{
	const char *ranges = letter == 'd' ? "09" : letter == 's' ? "\t\r  " : letter == 'w' ? "azAZ09__" : "";

	for (const char *r = ranges; *r != '\0'; r += 2)
		add_range(p, (uint8_t) r[0], (uint8_t) r[1]);
	return ranges[0] != '\0';
}

/* Compile a class such as \d, or an escaped character. */
static void
parse_escape(Parser *p)
{
	uint32_t	first = p->regexp->nranges;
	uint8_t		c = p->end - p->pos >= 2 ? p->pos[1] : 0;
	bool		is_upper = c == 'D' || c == 'S' || c == 'W';

	Assert(*p->pos == '\\');
	if (c == 0 || (c >= '1' && c <= '9'))
		fail(p, c == 0 ? "invalid escape \\ sequence" : "back references are not supported");
	else if (add_letter_class(p, is_upper ? c | 0x20 : c))
		p->pos += 2;
	else
	{
		uint32_t	character = take_character(p);

		add_range(p, character, character);
	}
	add_op(p, is_upper ? OP_NOT_CLASS : OP_CLASS, first, p->regexp->nranges - first);
}

/* The next character, or the one behind a backslash. */
static uint32_t
take_character(Parser *p)
{
	size_t		len;
	uint32_t	c;

	if (*p->pos == '\\' && p->end - p->pos >= 2)
	{
		p->pos++;
		c = *p->pos == 'n' ? '\n' : *p->pos == 't' ? '\t' : *p->pos == 'r' ? '\r' : 0;
		if (c != 0)
		{
			p->pos++;
			return c;
		}
	}
	len = utf8_sequence(p->pos, (size_t) (p->end - p->pos));
	c = *p->pos++;
	if (len > 1)
		c &= 0x7f >> len;
	for (size_t i = 1; i < len; i++)
		c = c << 6 | (*p->pos++ & 0x3f);
	return c;
}

/* ---- the program ---- */

/* Returns its number. */
static uint32_t
add_op(Parser *p, OpKind kind, uint32_t x, uint32_t y)
{
	Regexp	   *r = p->regexp;

	if (r->nops == MAX_PROGRAM)
	{
		fail(p, "regular expression is too complex");
		return 0;
	}
	array_reserve(NULL, r->ops, r->ops_cap, r->nops + 1);
	r->ops[r->nops] = (Op) {kind, x, y};
	return r->nops++;
}

/*
 * Put an operation before others, which move by one.  They only lead to each other or
 * behind the last.
 */
static void
insert_op(Parser *p, uint32_t at, OpKind kind, uint32_t x, uint32_t y)
{
	Regexp	   *r = p->regexp;

	add_op(p, OP_MATCH, 0, 0);
	if (p->problem != NULL)
		return;
	memmove(&r->ops[at + 1], &r->ops[at], (r->nops - 1 - at) * sizeof(*r->ops));
	for (uint32_t i = at + 1; i < r->nops; i++)
	{
		if (r->ops[i].kind == OP_SPLIT || r->ops[i].kind == OP_JUMP)
			r->ops[i].x++;
		if (r->ops[i].kind == OP_SPLIT)
			r->ops[i].y++;
	}
	r->ops[at] = (Op) {kind, x, y};
}

static void
add_range(Parser *p, uint32_t low, uint32_t high)
{
	Regexp	   *r = p->regexp;

	if (r->nranges == MAX_PROGRAM)
	{
		fail(p, "regular expression is too complex");
		return;
	}
	array_reserve(NULL, r->ranges, r->ranges_cap, r->nranges + 1);
	r->ranges[r->nranges++] = (Range) {low, high};
}

/* The first problem counts. */
static void
fail(Parser *p, const char *problem)
{
	if (p->problem == NULL)
		p->problem = problem;
}
