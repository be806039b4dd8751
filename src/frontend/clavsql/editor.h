/*
 * editor.h
 *    Lines from a terminal, with history and completion (libedit).
 */
#ifndef CLAVSQL_EDITOR_H
#define CLAVSQL_EDITOR_H

#include "clavsql.h"

typedef struct Editor Editor;

typedef enum EditorEnd
{
	EDITOR_LINE,
	EDITOR_INTERRUPTED, /* Ctrl-C */
	EDITOR_END			/* Ctrl-D in an empty line */
} EditorEnd;

/* statement: the lines before the one that is typed, for completion */
extern Editor *editor_open(Session *session, const Buf *statement);
extern void editor_close(Editor *editor);

/* The line ends with '\n'. */
extern EditorEnd editor_read(Editor *editor, const char *prompt, Buf *line);

/* Put a statement into the history, unless it has a password. */
extern void editor_remember(Editor *editor, const char *statement);

#endif /* CLAVSQL_EDITOR_H */
