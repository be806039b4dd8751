/*
 * splitter.h
 *    Finds where a statement ends: at a semicolon that is in no string, quoted
 *    name or comment.
 */
#ifndef CLAVSQL_SPLITTER_H
#define CLAVSQL_SPLITTER_H

#include <stdbool.h>
#include <stddef.h>

#include "lib/bytes.h"

/* what the text is in at its end */
typedef enum SplitInside
{
	INSIDE_NOTHING,
	INSIDE_STRING,		  /* '...' */
	INSIDE_ESCAPE_STRING, /* E'...', where \' is no end */
	INSIDE_NAME,		  /* "..." */
	INSIDE_DOLLAR,		  /* $tag$...$tag$ */
	INSIDE_COMMENT		  /* with others inside */
} SplitInside;

/* Begin with {0}.  The caller may look at `inside` and `has_words`. */
typedef struct Splitter
{
	SplitInside inside;
	bool has_words;	  /* more than white space and comments */
	size_t pos;		  /* all before it is read */
	unsigned depth;	  /* INSIDE_COMMENT */
	size_t tag_begin; /* INSIDE_DOLLAR: the first $...$ */
	size_t tag_len;
} Splitter;

typedef enum SplitEnd
{
	SPLIT_UNFINISHED, /* all is read; add lines and go on */
	SPLIT_SEMICOLON,  /* pos is behind it */
	SPLIT_BACKSLASH	  /* pos is at it: a command for the client */
} SplitEnd;

/*
 * Read on from splitter->pos.  The text is that of the last call with more
 * lines at its end.  Each line is whole.
 */
extern SplitEnd split_next(Splitter *splitter, Bytes text);

#endif /* CLAVSQL_SPLITTER_H */
