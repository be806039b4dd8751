/*
 * pgnames.h
 *    Prepared statements and portals that the client has made by the protocol,
 *    by name.
 *
 * The empty name is that of the unnamed statement or portal, which the next one
 * replaces.  A client may forget to close what it has named, so there are
 * limits on number and size.
 */
#ifndef CONSOLE_PGWIRE_PGNAMES_H
#define CONSOLE_PGWIRE_PGNAMES_H

#include <sys/queue.h>

#include "console/execute.h"

#define PGNAMES_MAX_STATEMENTS 1000
#define PGNAMES_MAX_PORTALS 100
/* of their texts and parameters */
#define PGNAMES_MAX_BYTES (8 * 1024 * 1024)

typedef struct PgStatement
{
	TAILQ_ENTRY(PgStatement) link;
	char *name;
	size_t bytes;
	Prepared *prepared;
} PgStatement;

typedef struct PgPortal
{
	TAILQ_ENTRY(PgPortal) link;
	char *name;
	size_t bytes;
	Portal *portal;
	const ConsoleColumn *columns;
	uint32_t ncolumns;
	bool is_copy;
	bool is_csv;
	bool has_header; /* COPY: the first line has the names of the columns */
	bool has_begun;
	bool is_done;
	bool is_binary[]; /* for each column */
} PgPortal;

typedef struct PgNames
{
	TAILQ_HEAD(, PgStatement) statements;
	TAILQ_HEAD(, PgPortal) portals;
	uint32_t nstatements;
	uint32_t nportals;
	size_t bytes;
} PgNames;

extern void pgnames_init(PgNames *names);
/* Also drops all that is in them. */
extern void pgnames_fini(PgNames *names);

/* NULL: there is none of this name. */
extern PgStatement *pgnames_statement(const PgNames *names, const char *name);
extern PgPortal *pgnames_portal(const PgNames *names, const char *name);

/*
 * May a statement or portal of so many bytes be added?  False with the error
 * set if its name is in use, or a limit is reached.  The unnamed one is
 * dropped, and there is always room for the next.
 */
extern bool pgnames_admit_statement(PgNames *names, const char *name,
									size_t bytes, ConsoleError *error);
extern bool pgnames_admit_portal(PgNames *names, const char *name, size_t bytes,
								 ConsoleError *error);

/* After admission.  They take over the object. */
extern PgStatement *pgnames_add_statement(PgNames *names, const char *name,
										  size_t bytes, Prepared *prepared);
/* All columns are text at first. */
extern PgPortal *pgnames_add_portal(PgNames *names, const char *name,
									size_t bytes, const Prepared *prepared,
									Portal *portal);

/* NULL does nothing. */
extern void pgnames_drop_statement(PgNames *names, PgStatement *statement);
extern void pgnames_drop_portal(PgNames *names, PgPortal *portal);
extern void pgnames_drop_statements(PgNames *names);
extern void pgnames_drop_portals(PgNames *names);

#endif /* CONSOLE_PGWIRE_PGNAMES_H */
