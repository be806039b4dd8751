/*
 * scan.h
 *    Cuts the text of a statement into tokens, by PostgreSQL's rules.
 *
 * grammar.y calls the scanner as grammar_lex().
 */
#ifndef CONSOLE_PARSER_SCAN_H
#define CONSOLE_PARSER_SCAN_H

#include "lib/bytes.h"

/*
 * The length of the first statement with its semicolon.  An unfinished string
 * or comment takes the rest.
 */
extern size_t scan_first_length(Bytes text);

/* a word in lower case; empty: something else, or too long */
typedef struct ScanWord
{
	char text[32];
} ScanWord;

/*
 * The first n tokens, if they are words.  Returns where the first one begins.
 */
extern size_t scan_words(Bytes text, ScanWord *words, size_t n);

/* Is it a key word in statements of administration? */
extern bool scan_is_admin_word(const char *word);

#endif /* CONSOLE_PARSER_SCAN_H */
