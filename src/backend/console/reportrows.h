/*
 * reportrows.h
 *    The rows of a report, and the texts that reports make of names, keys and
 *    times.
 */
#ifndef CONSOLE_REPORTROWS_H
#define CONSOLE_REPORTROWS_H

#include "common/keyrange.h"
#include "console/console.h"
#include "reportcolumns.h"
#include "utils/mmgr.h"

typedef struct Report
{
	MemContext *mcx;	  /* has the rows and their texts */
	Bytes explanation;	  /* EXPLAIN ACCESS: the reply to reports_prepare() */
	ConsoleValue *values; /* row after row */
	uint32_t nvalues;
	uint32_t cap;
	uint32_t ncolumns;
	const char *notice; /* for the client; NULL: none */
} Report;

/* texts: one for each column, which must last as report->mcx does, or NULL. */
extern void reportrows_put(Report *report, const char *const *texts);

/* Add a row of one column: reportrows_line(). */
extern void reportrows_put_statement(Report *report, const char *statement,
									 const char *comment);

/* ---- texts, in mcx ---- */

/* A statement, a comment, or both.  No text in the comment can end it. */
extern const char *reportrows_line(MemContext *mcx, const char *statement,
								   const char *comment);
/* Can a statement have this name of a user or role?  It must be UTF-8. */
extern bool reportrows_can_quote(Bytes name);
/* Such a name as statements take it. */
extern const char *reportrows_quote(MemContext *mcx, Bytes name);
/* Any name as the tables show it. */
extern const char *reportrows_name(MemContext *mcx, Bytes name);
/* The keys in the words of GRANT. */
extern const char *reportrows_keys(MemContext *mcx, const KeyRange *keys);
/* "2026-12-23 08:00:00+00" for seconds since 1970; NULL for 0. */
extern const char *reportrows_time(MemContext *mcx, int64_t seconds);
/* "READ", "WRITE" or "READWRITE", for bits ACCESS_x */
extern const char *reportrows_access(uint32_t access);

#endif /* CONSOLE_REPORTROWS_H */
