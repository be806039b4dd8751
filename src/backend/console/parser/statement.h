/*
 * statement.h
 *    The parts of statements that are no queries: checked, and put into the
 *    Statement.
 *
 * grammar.y calls these functions.  What they refuse is noted in the parser, as
 * in parser.h.  Texts are copied into the memory of the statement.
 */
#ifndef CONSOLE_PARSER_STATEMENT_H
#define CONSOLE_PARSER_STATEMENT_H

#include "parser.h"
#include "query.h"

/* tag: a literal */
extern void statement_is(Parser *p, StatementKind kind, const char *tag);
extern void statement_name(Parser *p, const char *name);
/* a statement about users or roles */
extern void statement_names(Parser *p, StatementKind kind, const char *tag,
							const NameList *names);
extern void statement_roles(Parser *p, const NameList *roles);
extern void statement_value(Parser *p, Bytes value);
extern void statement_number(Parser *p, uint32_t at, const char *number);
/* a number of bytes with its unit: '10MB' */
extern void statement_size(Parser *p, uint32_t at, Bytes size);

/* ---- users and permissions ---- */

/* a user or role whose name is a string constant */
extern const char *statement_account(Parser *p, uint32_t at, Bytes string);
extern void statement_password(Parser *p, uint32_t at, Bytes password);

typedef enum UserOption
{
	USER_OPTION_PASSWORD = 1 << 0,
	USER_OPTION_LOGIN = 1 << 1, /* or NOLOGIN */
	USER_OPTION_ROLES = 1 << 2
} UserOption;

/* CREATE USER takes each of these once */
extern void statement_option(Parser *p, uint32_t at, UserOption option);
/* NOLOGIN: excludes a password */
extern void statement_no_login(Parser *p, uint32_t at);
extern void statement_attribute(Parser *p, uint32_t at, AuthAttr attr,
								const char *number);
/* READ, WRITE, READWRITE, or PostgreSQL's SELECT, INSERT, UPDATE, DELETE */
extern void statement_access(Parser *p, uint32_t at, const NameList *names);
/* AUTH ENABLE PERMISSIVE, or AUTH ENABLE FORCE */
extern void statement_auth_mode(Parser *p, uint32_t at, const char *word);
/* EXPLAIN stands before the statement */
extern void statement_explain(Parser *p, uint32_t at);
/* APPLY PERMISSIONS: add a file, whose name may be NULL */
extern void statement_file(Parser *p, uint32_t at, Bytes text,
						   const char *name);
/* WITHIN: add an item */
extern void statement_scope(Parser *p, uint32_t at, ScopeKind kind, Bytes text);

/* ---- keys: '\x2f61' means bytes, as everywhere in the console ---- */
extern Bytes statement_bytes(Parser *p, Bytes string);
extern void statement_key(Parser *p, uint32_t at, Bytes key);
extern void statement_prefix(Parser *p, Bytes prefix);
/* without its end */
extern void statement_range(Parser *p, uint32_t at, Bytes begin, Bytes end);
/* empty: all */
extern void statement_keys_from(Parser *p, Bytes begin);

/* ---- the session: sessionwords.c ---- */

/* Refuse words that are not in the list. */
extern void statement_check_words(Parser *p, uint32_t at, const NameList *words,
								  const char *allowed);
extern void statement_check_word(Parser *p, uint32_t at, const char *word,
								 const char *allowed);
extern void statement_transaction(Parser *p, StatementKind kind,
								  const char *tag, uint32_t at,
								  const NameList *modes);
/*
 * SET [SESSION | LOCAL] name TO value, SET TIME ZONE 'value', SET NAMES 'value'
 */
extern void statement_set(Parser *p, const NameList *words, Bytes value);
/* SET TRANSACTION modes, SET TIME ZONE value */
extern void statement_set_words(Parser *p, uint32_t at, const NameList *words);
extern void statement_show(Parser *p, const NameList *words);
/* count NULL: ALL */
extern void statement_fetch(Parser *p, uint32_t at, const char *direction,
							const char *count, const char *cursor);
/* COPY ... to stdout options */
extern void statement_copy(Parser *p, uint32_t at, const char *to,
						   const char *target, const NameList *options);

#endif /* CONSOLE_PARSER_STATEMENT_H */
