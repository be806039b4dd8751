/*
 * claviger/roles.h
 *    Roles by the names that a service has for them.
 */
#ifndef CLAVIGER_ROLES_H
#define CLAVIGER_ROLES_H

#include <stdlib.h>
#include <string.h>

#include <claviger/module.h>

/* Give the role if its name begins with the prefix, which is taken off. */
static inline void
roles_give(ClavGrant *grant, const char *name, const char *prefix)
{
	if (strncmp(name, prefix, strlen(prefix)) == 0)
		clav_grant_role(grant, name + strlen(prefix));
}

/* The same for each name of a text such as "reader,writer". */
static inline void
roles_give_all(ClavGrant *grant, const char *text, const char *separator,
			   const char *prefix)
{
	char *names = strdup(text);
	char *rest = names;

	/* without memory this login fails, and the process with it */
	if (names == NULL)
		abort();
	while (rest != NULL)
		roles_give(grant, strsep(&rest, separator), prefix);
	free(names);
}

#endif /* CLAVIGER_ROLES_H */
