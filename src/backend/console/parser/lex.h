/*
 * lex.h
 *    Between the scanner and the grammar: tokens, and the function that gives
 *    the next one.
 */
#ifndef CONSOLE_PARSER_LEX_H
#define CONSOLE_PARSER_LEX_H

/* The generated header needs the types of from.h, and includes nothing. */
#include "from.h"

#include "console/grammar.h"

/*
 * scan.c.  Returns 0 at the end, and an error token once the parser has failed.
 */
extern int grammar_lex(GRAMMAR_STYPE *value, GRAMMAR_LTYPE *location,
					   Parser *p);

#endif /* CONSOLE_PARSER_LEX_H */
