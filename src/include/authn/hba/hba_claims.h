/*
 * hba_claims.h
 *    The stored users whose names the maps claim (hba_owner.h).
 *
 * Ownership follows the maps, so a new line can take a stored user away from a
 * certificate, and give its grants to an issuer.  These functions announce or
 * prevent that.  The caller has pinned the version.
 */
#ifndef AUTHN_HBA_HBA_CLAIMS_H
#define AUTHN_HBA_HBA_CLAIMS_H

#include <stdbool.h>
#include <stdint.h>

#include "authn/hba/hba.h"
#include "storage/cow/store.h"

/*
 * Append a list of the stored users whose names are qualified by the rules in
 * force, or will be after FINALIZE UPGRADE.  After about max_bytes, the rest is
 * only counted.  Returns the number of all.
 */
extern uint32_t hba_claims_list(const StoreVersion *v, size_t max_bytes,
								Buf *out);

/* Write the whole list to the server log. */
extern void hba_claims_log(const StoreVersion *v);

/*
 * May the rules in force replace `old`, which may be NULL?  Returns false with
 * a line in error if another source could then log in as a stored user who has
 * the role root or clav_snapshot.  Otherwise, logs the stored users whose owner
 * changes, and appends a short form of that to *warning.
 */
extern bool hba_claims_check_change(const StoreVersion *v, const Hba *old,
									Buf *warning, char *error,
									size_t error_size);

#endif /* AUTHN_HBA_HBA_CLAIMS_H */
