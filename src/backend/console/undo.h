/*
 * undo.h
 *    Runs RESTORE and UNDO REVISION, and their dry runs.
 */
#ifndef CONSOLE_UNDO_H
#define CONSOLE_UNDO_H

#include "console/execute.h"
#include "console/sql.h"
#include "subrequest.h"

typedef struct Undo Undo;

/* What a portal provides.  All of it must outlive the Undo. */
typedef struct UndoCaller
{
	const Statement *statement;
	const Identity *identity;
	SubRequest *subreq;
	MemContext *mcx;

	/* A request has ended.  This may be called from within undo_step(). */
	void (*resume)(void *arg, bool may_have_written);
	void *arg;
} UndoCaller;

typedef enum UndoStep
{
	UNDO_CONTINUE, /* call again */
	UNDO_PAUSE,	   /* the same, after the event loop has run */
	UNDO_PENDING,  /* call again after UndoCaller.resume() */
	UNDO_ROW,	   /* undo_row() has a row of the result */
	UNDO_DONE,
	UNDO_FAILED
} UndoStep;

extern Undo *undo_begin(const UndoCaller *caller, ConsoleError *error);
extern UndoStep undo_step(Undo *undo, const RowSink *rows, ConsoleError *error);
extern const ConsoleValue *undo_row(const Undo *undo);
extern bool undo_is_waiting(const Undo *undo);
extern bool undo_has_failed(const Undo *undo);
extern void undo_explain_failure(const Undo *undo, ConsoleError *error);

#endif /* CONSOLE_UNDO_H */
