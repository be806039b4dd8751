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
 * A client's text reaches SQLite only as one token: a name in quotes
 * (text_name()), a string in quotes (text_string()), or a number with its sign.
 * All other pieces are constants of the server.
 */
#ifndef CONSOLE_PARSER_PARSER_H
#define CONSOLE_PARSER_PARSER_H

#include "console/console.h"
#include "console/sql.h"
#include "utils/mmgr.h"

/* a message of the protocol counts them in 16 bits */
#define SQL_MAX_PARAMETERS 65535

typedef struct Piece
{
	struct Piece *next;
	const char *text;
	uint32_t len;
	bool is_column; /* of a table: see scope.h */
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

	/* scan.c */
	Bytes text;
	size_t at;		 /* of what comes next */
	size_t token_at; /* of the last token */
	int token;		 /* the last token, 0 at first */
	bool has_string; /* it is a string constant, */
	bool has_secret; /* or follows the word PASSWORD */
	bool in_query;	 /* which words are keywords? */
	Bytes secret;	 /* a password, to be wiped */

	/* statement.c */
	uint32_t user_options; /* each UserOption that was given */

	/* scope.c, query.c */
	struct Scope *scope;	 /* of the innermost SELECT */
	struct NamedQuery *with; /* the newest first */
	uint32_t nsets;			 /* that appear in lists of columns */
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
extern bool parser_has_failed(const Parser *p);
/* Clients count characters, from 1. */
extern int parser_position(Bytes text, size_t at);

/* ---- texts ---- */

/* These two copy nothing: what they get must live as long as the parser. */
extern Text text_literal(Parser *p, const char *text);
extern Text text_bytes(Parser *p, Bytes bytes);

/* "name", quoted for SQLite */
extern Text text_name(Parser *p, const char *name);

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

/* Does it name a column of a table? */
extern bool text_has_column(Parser *p, Text text);

/*
 * The pieces without separators and with a zero byte, in the memory of the
 * parser.
 */
extern const char *text_join(Parser *p, Text text);
/* The pieces as SQL for SQLite, in the memory of the statement. */
extern const char *text_write(Parser *p, Text text);

#endif /* CONSOLE_PARSER_PARSER_H */
