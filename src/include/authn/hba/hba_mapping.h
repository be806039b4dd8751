/*
 * hba_mapping.h
 *    Translates the user and the groups that a module reports into a user and
 *    roles of this server.
 *
 * A token can list thousands of groups, so the caller does the work in steps.
 */
#ifndef AUTHN_HBA_HBA_MAPPING_H
#define AUTHN_HBA_HBA_MAPPING_H

#include <stdbool.h>
#include <stdint.h>

#include "authn/hba/hba.h"

typedef struct HbaMapping
{
	/* set by the caller, who zeroes the rest; valid until the last step */
	const Hba *hba;
	const HbaRule *rule;
	MemContext *mcx; /* for the result */
	Bytes subject;	 /* the module's name of the user */
	Bytes groups;	 /* role_names_add(); the steps consume them */

	/* the result, after the last step */
	Bytes user;		 /* empty: the map refuses the client */
	bool is_literal; /* a line of the map spells out that name */
	bool qualifies;	 /* that line spells it out at least up to a colon */
	Bytes roles;	 /* role_names_add() */

	/* private */
	Bytes *found;
	uint32_t nfound;
	uint32_t found_cap;
} HbaMapping;

/* Map the subject, or one group.  Returns false after the last step. */
extern bool hba_mapping_step(HbaMapping *mapping);

/* Does the rule or its map name each predefined role of this list? */
extern bool hba_mapping_can_give(const Hba *hba, const HbaRule *rule,
								 Bytes roles);

/* Might some name or group be mapped to this role? */
extern bool hba_mapping_has_role(const Hba *hba, const HbaRule *rule,
								 Bytes role);

/* LoginMethod.accepted_by for a login that the rule gave these roles. */
extern uint32_t hba_mapping_login_id(const Hba *hba, const HbaRule *rule,
									 Bytes roles);

#endif /* AUTHN_HBA_HBA_MAPPING_H */
