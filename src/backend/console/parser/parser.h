/*
 * parser.h
 *    What the files of the grammar share: memory, errors, and the text that
 *    grows.
 *
 * The text for SQLite is put together from parts that contain parts.  If each
 * part was copied into the next, nesting would cost the square of the
 * statement's length.  So a Text is a list of pieces, and joining two lists
 * costs nothing. For that reason a Text may be used only once.
 *
 * Each piece consists of whole tokens, and text_write() keeps the pieces apart.
 * A client's text reaches SQLite only as one token: a string in quotes
 * (text_string()), or a number with its sign.  All other pieces, including all
 * names, come from the server.
 */
#ifndef CONSOLE_PARSER_PARSER_H
#define CONSOLE_PARSER_PARSER_H

#include "console/console.h"
#include "console/sql.h"
#include "utils/mmgr.h"

/* a message of the protocol counts them in 16 bits */
#define SQL_MAX_PARAMETERS 65535

/* what the rules of scope.h have to know of a piece */
typedef enum PieceKind
{
	PIECE_PLAIN,
	PIECE_COLUMN,
	PIECE_AGGREGATE, /* the name of such a function */
	PIECE_WINDOW,
	PIECE_POSITION /* for an error at run time; see text_position() */
} PieceKind;

typedef struct Piece
{
	struct Piece *next;
	const char *text;
	uint32_t len;
	PieceKind kind;

	/* of a column or function */
	const char *name;
	uint32_t at;
	uint16_t level; /* of the scope that it belongs to */
	bool is_grouped;
} Piece;

/* all zero: an empty text */
typedef struct Text
{
	Piece *first;
	Piece *last;
} Text;

typedef struct Parser
{
	MemContext *mcx;	  /* of the statement */
	MemContext *work_mcx; /* freed after parsing */
	size_t work;		  /* bytes and steps spent, up to SQL_MAX_WORK_BYTES */
	ConsoleError *error;  /* the first error stays */
	Statement *statement;
	const PgType *types; /* of the parameters, as the client says */
	uint32_t ntypes;
	uint32_t parameter_cap;
	size_t counted_at; /* text_position() has counted the characters so far */
	int counted;

	/* scan.c */
	Bytes text;
	size_t at;					   /* of what comes next */
	size_t token_at;			   /* of the last token */
	int token;					   /* the last token, 0 at first */
	bool has_string;			   /* it is a string constant, */
	bool has_secret;			   /* or follows the word PASSWORD */
	bool in_query;				   /* which words are keywords? */
	Bytes secret;				   /* a password, to be wiped */
	struct Reordering *reordering; /* of the innermost SELECT with a FROM */

	/* statement.c */
	uint32_t user_options; /* each UserOption that was given */

	/* scope.c, from.c */
	struct Scope *scope;	 /* of the innermost SELECT */
	struct NamedQuery *with; /* the newest first */
	uint32_t ntables;		 /* that have been given a name for SQLite */
	struct TableUse *uses;	 /* of names without a schema, the newest first */
	bool reads_catalogue;

	/* see parser_pretend() */
	const char *pretended; /* NULL: nothing */
	size_t pretended_at;
} Parser;

/* Zeroed memory that lives as long as the parser. */
extern void *parser_alloc(Parser *p, size_t size);

/* Account for work that allocates nothing. */
extern void parser_spend(Parser *p, size_t steps);

/*
 * Refuse the statement.  at: where in the text the mistake begins, in bytes.
 * The caller goes on with some valid result: the scanner ends the parse at the
 * next token.  Only the first error counts.
 */
extern void parser_fail(Parser *p, size_t at, const char *sqlstate,
						const char *format, ...)
	__attribute__((format(printf, 4, 5)));
/* Like parser_fail(), with a hint. */
extern void parser_fail_hint(Parser *p, size_t at, const char *sqlstate,
							 const char *message, const char *hint);
/* Like parser_fail(), with an error that another module has made. */
extern void parser_fail_with(Parser *p, size_t at, const ConsoleError *error);
/*
 * The query uses something that behaves as in PostgreSQL only as far as clients
 * need it to explore the catalogue.  It is refused unless it reads that.
 * what: "type \"name\""
 */
extern void parser_pretend(Parser *p, size_t at, const char *what);
extern bool parser_has_failed(const Parser *p);

/* A string in the memory of the parser. */
extern const char *parser_printf(Parser *p, const char *format, ...)
	__attribute__((format(printf, 2, 3)));

/* list: words with a blank between them */
extern bool parser_is_listed(const char *word, const char *list);

/* ---- texts ---- */

/* These two copy nothing: what they get must live as long as the parser. */
extern Text text_literal(Parser *p, const char *text);
extern Text text_bytes(Parser *p, Bytes bytes);

/* The position of a byte as clients count it: in characters, from 1. */
extern Text text_position(Parser *p, size_t at);

/* 'string'; bytes that are no text appear as '\x...' */
extern Text text_string(Parser *p, Bytes string);

/* The literal format, with the texts in place of each @. */
#define text_fill(p, format, ...) \
	text_fill_array(p, format, (const Text[]) {__VA_ARGS__}, \
					sizeof((const Text[]) {__VA_ARGS__}) / sizeof(Text))
extern Text text_fill_array(Parser *p, const char *format, const Text *texts,
							size_t n);

/* Both, with the separator between them if neither is empty. */
extern Text text_list(Parser *p, Text list, const char *separator, Text item);

static inline bool
text_is_empty(Text text)
{
	return text.first == NULL;
}

/*
 * The piece after this one, the first for NULL, or NULL at the end.  This and
 * text_equal() also work on a text that has become part of another.
 */
extern Piece *text_next(Parser *p, Text text, const Piece *piece);

/* Are they the same expression? */
extern bool text_equal(Parser *p, Text a, Text b);

/*
 * The pieces without separators and with a zero byte, in the memory of the
 * parser.
 */
extern const char *text_join(Parser *p, Text text);
/* The pieces as SQL for SQLite, in the memory of the parser. */
extern const char *text_write(Parser *p, Text text);

#endif /* CONSOLE_PARSER_PARSER_H */
