/*
 * pgnames.c
 *    Prepared statements and portals that the client has made by the protocol,
 *    by name.
 *
 * They are found by a search through the list, the newest first: a driver uses
 * some dozens.
 */
#include "server.h"

/* this layer and below */
#include "pgnames.h"

static bool admit(PgNames *names, const char *name, size_t bytes, bool is_many,
				  ConsoleError *error);
static char *copy_name(const char *name);

void
pgnames_init(PgNames *names)
{
	*names = (PgNames) {.bytes = 0};
	TAILQ_INIT(&names->statements);
	TAILQ_INIT(&names->portals);
}

void
pgnames_fini(PgNames *names)
{
	pgnames_drop_portals(names);
	pgnames_drop_statements(names);
	Assert(names->bytes == 0 && names->nportals == 0 &&
		   names->nstatements == 0);
}

PgStatement *
pgnames_statement(const PgNames *names, const char *name)
{
	PgStatement *statement;

	TAILQ_FOREACH (statement, &names->statements, link)
		if (strcmp(statement->name, name) == 0)
			return statement;
	return NULL;
}

PgPortal *
pgnames_portal(const PgNames *names, const char *name)
{
	PgPortal *portal;

	TAILQ_FOREACH (portal, &names->portals, link)
		if (strcmp(portal->name, name) == 0)
			return portal;
	return NULL;
}

bool
pgnames_admit_statement(PgNames *names, const char *name, size_t bytes,
						ConsoleError *error)
{
	PgStatement *old = pgnames_statement(names, name);

	if (old != NULL && name[0] != '\0')
		return console_fail(error, "42P05",
							"prepared statement \"%s\" already exists", name);
	pgnames_drop_statement(names, old);
	return admit(names, name, bytes,
				 names->nstatements >= PGNAMES_MAX_STATEMENTS, error);
}

bool
pgnames_admit_portal(PgNames *names, const char *name, size_t bytes,
					 ConsoleError *error)
{
	PgPortal *old = pgnames_portal(names, name);

	if (old != NULL && name[0] != '\0')
		return console_fail(error, "42P03", "portal \"%s\" already exists",
							name);
	pgnames_drop_portal(names, old);
	return admit(names, name, bytes, names->nportals >= PGNAMES_MAX_PORTALS,
				 error);
}

static bool
admit(PgNames *names, const char *name, size_t bytes, bool is_many,
	  ConsoleError *error)
{
	if (name[0] == '\0' ||
		(!is_many && names->bytes + bytes <= PGNAMES_MAX_BYTES))
		return true;
	(void) console_fail(error, "54000",
						"too many prepared statements and portals are open");
	strcpy(error->hint,
		   "Close those that are not needed, or run DEALLOCATE ALL.");
	return false;
}

/* Take ownership of a statement under an unused name. */
PgStatement *
pgnames_add_statement(PgNames *names, const char *name, size_t bytes,
					  Prepared *prepared)
{
	PgStatement *statement = xcalloc(1, sizeof(*statement));

	Assert(prepared != NULL);
	Assert(pgnames_statement(names, name) == NULL);
	statement->name = copy_name(name);
	statement->bytes = bytes;
	statement->prepared = prepared;
	TAILQ_INSERT_HEAD(&names->statements, statement, link);
	names->nstatements++;
	names->bytes += bytes;
	return statement;
}

/*
 * Take ownership of a portal under an unused name.  `bytes` counts against the
 * session's limit.
 */
PgPortal *
pgnames_add_portal(PgNames *names, const char *name, size_t bytes,
				   const Prepared *prepared, Portal *portal)
{
	const ConsoleColumn *columns;
	uint32_t ncolumns = execute_columns(prepared, &columns);
	PgPortal *added =
		xcalloc(1, sizeof(*added) + ncolumns * sizeof(added->is_binary[0]));

	Assert(portal != NULL);
	Assert(pgnames_portal(names, name) == NULL);
	added->name = copy_name(name);
	added->bytes = bytes;
	added->portal = portal;
	added->columns = columns;
	added->ncolumns = ncolumns;
	added->is_copy = execute_is_copy(prepared);
	if (added->is_copy)
		added->is_csv = execute_is_csv(prepared, &added->has_header);
	TAILQ_INSERT_HEAD(&names->portals, added, link);
	names->nportals++;
	names->bytes += bytes;
	return added;
}

static char *
copy_name(const char *name)
{
	size_t size = strlen(name) + 1;

	return memcpy(xmalloc(size), name, size);
}

void
pgnames_drop_statement(PgNames *names, PgStatement *statement)
{
	if (statement == NULL)
		return;
	TAILQ_REMOVE(&names->statements, statement, link);
	names->nstatements--;
	names->bytes -= statement->bytes;
	execute_forget(statement->prepared);
	free(statement->name);
	free(statement);
}

void
pgnames_drop_portal(PgNames *names, PgPortal *portal)
{
	if (portal == NULL)
		return;
	TAILQ_REMOVE(&names->portals, portal, link);
	names->nportals--;
	names->bytes -= portal->bytes;
	execute_drop(portal->portal);
	free(portal->name);
	free(portal);
}

void
pgnames_drop_statements(PgNames *names)
{
	while (!TAILQ_EMPTY(&names->statements))
		pgnames_drop_statement(names, TAILQ_FIRST(&names->statements));
}

void
pgnames_drop_portals(PgNames *names)
{
	while (!TAILQ_EMPTY(&names->portals))
		pgnames_drop_portal(names, TAILQ_FIRST(&names->portals));
}
