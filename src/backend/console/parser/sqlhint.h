/*
 * sqlhint.h
 *    What to tell a user whose statement is not understood.
 */
#ifndef CONSOLE_PARSER_SQLHINT_H
#define CONSOLE_PARSER_SQLHINT_H

#include "parser.h"

/*
 * Refuse SQL that this server has no use for, such as CREATE TABLE, and say
 * what it has instead.
 */
extern void sqlhint_refuse_foreign(Parser *p);

/* Does the last token split a name that lacks quotes, such as team-a? */
extern bool sqlhint_splits_name(const Parser *p);

/* Refuse the statement at its last token, with the form that it should have. */
extern void sqlhint_syntax_error(Parser *p);

#endif /* CONSOLE_PARSER_SQLHINT_H */
