/*
 * auditread.h
 *    Decides whether a request may reveal keys whose reads are audited.
 */
#ifndef REQUEST_AUDITREAD_H
#define REQUEST_AUDITREAD_H

#include "authz/authorize.h"
#include "request/request.h"

/*
 * Could this permitted request tell its client anything about a key with one of
 * the prefixes in storage/ipc/auditfilter.h?  v is the version on which it was
 * permitted.
 */
extern bool auditread_matches(Request *req, const StoreVersion *v,
							  const AccessList *access);

/* Has the range a key with one of those prefixes? */
extern bool auditread_overlaps(const KeyRange *range);

/* Does any sink want any event of the class "reads"? */
extern bool auditread_is_on(void);

#endif /* REQUEST_AUDITREAD_H */
