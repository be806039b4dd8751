/*
 * tokenize.h
 *    Cuts claviger_hba.conf and claviger_ident.conf into lines, fields and
 *    words.
 *
 * For hba.c and ident.c.  The form is that of PostgreSQL's files: fields are
 * separated by blanks, the words of a field by commas, a # begins a comment,
 * and a \ at the end of a line continues it.  In double quotes, a word may have
 * any character; "" is one quote.
 */
#ifndef AUTHN_HBA_TOKENIZE_H
#define AUTHN_HBA_TOKENIZE_H

#include <stdbool.h>

#include "lib/bytes.h"
#include "utils/mmgr.h"

typedef struct HbaWord
{
	Bytes text;
	bool is_quoted; /* it begins with a quote: no keyword */
	int column;		/* from 1 */
} HbaWord;

typedef struct HbaField
{
	HbaWord *words;
	uint32_t n; /* at least 1 */
} HbaField;

typedef struct HbaLine
{
	int number; /* from 1; of its first line, if it is continued */
	Bytes text;
	HbaField *fields;
	uint32_t n; /* at least 1 */
} HbaLine;

/* The position in a file, and where an error goes. */
typedef struct HbaReader
{
	const char *name; /* of the file, for messages */
	Bytes rest;
	int number;		 /* of the line that follows */
	MemContext *mcx; /* for words that had quotes, and arrays */
	char *error;
	size_t error_size;
} HbaReader;

/* Read the next line that has fields.  False at the end and after an error. */
extern bool tokenize_next_line(HbaReader *reader, HbaLine *line);

/* Set the error, with file, line and column.  Returns false. */
extern bool tokenize_complain(HbaReader *reader, const HbaLine *line,
							  int column, const char *format, ...)
	__attribute__((format(printf, 4, 5)));

/* Is the word this keyword?  Quoted words are none. */
extern bool tokenize_word_is(const HbaWord *word, const char *keyword);

#endif /* AUTHN_HBA_TOKENIZE_H */
