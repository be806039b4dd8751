/*
 * directory.h
 *    Connections to LDAP servers.
 *
 * Each function is done after about the time that directory_init() has set;
 * only looking up the address of a host may take longer.  If a server gives no
 * valid response, the function has called clav_log().
 */
#ifndef AUTH_LDAP_DIRECTORY_H
#define AUTH_LDAP_DIRECTORY_H

#include <ldap.h>

#include <claviger/module.h>

#define FOUND_LIMIT 1000

/* What a search has found: names of entries, or values of an attribute. */
typedef struct Found
{
	int max; /* the search ends here; up to FOUND_LIMIT */
	int n;	 /* max may mean that there are more */
	char *texts[FOUND_LIMIT];
} Found;

/*
 * Called once, before all others, with the time for connecting and for each
 * operation.
 */
extern void directory_init(int64_t limit_ms);

/* NULL: no connection. */
extern LDAP *directory_open(const char *uri);
extern void directory_close(LDAP *ld);

/*
 * Is this the password of the entry dn?  If so, the connection acts for it from
 * now on.  The password must not be empty: that would be an anonymous bind,
 * which succeeds.
 */
extern ClavResult directory_bind(LDAP *ld, const char *dn,
								 const char *password);

/*
 * Search below base, for entries (attribute is NULL) or for the values of an
 * attribute. Returns false if the result is not complete.  found_free() frees
 * the results in *found.
 */
extern bool directory_search(LDAP *ld, const char *base, const char *filter,
							 const char *attribute, Found *found);

/*
 * Read the values of an attribute of one entry, or its name (attribute is
 * NULL). Finds nothing if the entry is missing or hidden.  Returns false on a
 * failure.
 */
extern bool directory_read(LDAP *ld, const char *dn, const char *attribute,
						   Found *found);
extern void found_free(Found *found);

#endif /* AUTH_LDAP_DIRECTORY_H */
