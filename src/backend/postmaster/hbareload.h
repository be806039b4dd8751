/*
 * hbareload.h
 *    Reads the HBA rules and the setting `modules`, and puts them into force.
 */
#ifndef POSTMASTER_HBARELOAD_H
#define POSTMASTER_HBARELOAD_H

#include <stdbool.h>
#include <stddef.h>

#include "lib/buf.h"

/*
 * Read claviger_hba.conf and claviger_ident.conf, and let each module that is
 * named check its options.  Returns false with a line in error after a mistake.
 */
extern bool hbareload_check(char *error, size_t error_size);

/*
 * For a reload, after hbareload_check(): returns false with a line in error if
 * the new maps would hand a stored administrator to another source
 * (authn/hba/hba_claims.h).  has_store: the raft worker is running.
 */
extern bool hbareload_check_claims(bool has_store, char *error,
								   size_t error_size);

/* The stored users whose owner that reload changes, as a line; or empty. */
extern Bytes hbareload_claims_warning(void);

/*
 * Put into force what hbareload_check() has found good.  On a failure returns
 * false with a line in error, and the old rules stay.
 */
extern bool hbareload_take(char *error, size_t error_size);

/* A line about the rules in force, valid until the next call; or NULL. */
extern const char *hbareload_warning(void);

/*
 * Log a problem with the issuers of the rules, and return its text, which is
 * valid until the next call; NULL if there is none.
 */
extern const char *hbareload_warn_of_issuers(void);

/* Publish the rules for processes that run already. */
extern void hbareload_publish(void);

/* Add the inputs of the policy digest for the rules and modules in force. */
extern void hbareload_describe(Buf *inputs);

#endif /* POSTMASTER_HBARELOAD_H */
