/*
 * hba_owner.h
 *    Qualified names: user names that belong to one source of identity.
 *
 * A line of a map *claims* a name if it gives users of that form, and spells
 * them out up to and including a colon, as in sso:\1.  It claims the name for
 * the source of each rule that uses the map.  A map that no rule uses claims
 * its names for nobody, so that removing a rule frees no name.
 *
 * A name is *qualified* if it is claimed by one map only, and for one source.
 * Only a claiming line can then yield the name, and the client has the
 * roles of the stored user as well (doc/internals/design/identities.md,
 * "Qualified names").
 *
 * These functions look only at the rules, so any process can call them.
 */
#ifndef AUTHN_HBA_HBA_OWNER_H
#define AUTHN_HBA_HBA_OWNER_H

#include <stdbool.h>

#include "authn/hba/hba.h"

/* valid as long as the rules */
typedef struct HbaClaim
{
	const char *map;
	const HbaRule *rule;		  /* NULL: no rule uses the map */
	const struct IdentLine *line; /* private */
} HbaClaim;

/*
 * Advance to the next claim on a name.  *claim is zeroed at first.  Returns
 * false after the last one.  hba may be NULL.
 */
extern bool hba_next_claim(const Hba *hba, Bytes name, HbaClaim *claim);

/* Is the name qualified?  If so, *owner is its first claim.  hba may be NULL.
 */
extern bool hba_find_owner(const Hba *hba, Bytes name, HbaClaim *owner);

/*
 * Find two claims on a name that come from different maps, or of whose sources
 * neither includes the other.
 */
extern bool hba_find_contest(const Hba *hba, Bytes name, HbaClaim claims[2]);

/* Have both rules' modules declared the same file, service or keys? */
extern bool hba_has_same_keys(const HbaRule *a, const HbaRule *b);

/*
 * Is each account of the narrow rule's source also one of the wide rule's?  For
 * modules, the keys must be equal, and the narrow rule must have all conditions
 * of the wide one (clav_declare_condition()).  NULL includes only NULL.
 */
extern bool hba_includes_source(const HbaRule *wide, const HbaRule *narrow);

/* whose name a user has, as seen from a rule */
typedef enum HbaNameOwner
{
	NAME_UNQUALIFIED,
	NAME_OF_RULE, /* qualified, and claimed by the rule's map */
	NAME_OF_OTHER /* qualified, so the rule must not yield it */
} HbaNameOwner;

/* Only user->name and user->is_unqualified are used. */
extern HbaNameOwner hba_name_owner(const Hba *hba, const HbaRule *rule,
								   const HbaUser *user);

/* Can a line of the rule's map give this name without claiming it? */
extern bool hba_yields_without_claim(const Hba *hba, const HbaRule *rule,
									 Bytes name);

/*
 * Does a map that gives roles claim the name?  Its clients need no stored user.
 * hba may be NULL.
 */
extern bool hba_claims_with_roles(const Hba *hba, Bytes name);

#endif /* AUTHN_HBA_HBA_OWNER_H */
