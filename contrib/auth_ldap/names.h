/*
 * names.h
 *    User names as parts of LDAP names and filters.
 */
#ifndef AUTH_LDAP_NAMES_H
#define AUTH_LDAP_NAMES_H

/*
 * Replace each $username and $dn in a template.  All other text stays as it is.
 * The caller frees the result; NULL: out of memory.
 */
extern char *names_fill(const char *template, const char *username,
						const char *dn);

/*
 * The first value in the name of an entry: "alice" of "uid=alice,dc=org".  The
 * caller frees the result; NULL if that value is no text.
 */
extern char *names_first_value(const char *dn);

#endif /* AUTH_LDAP_NAMES_H */
