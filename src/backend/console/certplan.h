/*
 * certplan.h
 *    Plans REVOKE CERTIFICATE and REINSTATE CERTIFICATE.
 */
#ifndef CONSOLE_CERTPLAN_H
#define CONSOLE_CERTPLAN_H

#include "common/logop.h"
#include "console/console.h"
#include "console/sql.h"

/*
 * Make the statement's log operation, which borrows from the statement and from
 * mcx.  Returns false with the error set if an argument is malformed.
 */
extern bool certplan_make_entry(const Statement *s, MemContext *mcx, LogOp *op,
								ConsoleError *error);

/*
 * Return what to tell an administrator about a revocation; the text is static,
 * or in mcx.  Unless it is forced, returns NULL with the error set if the
 * session would lock itself out, or if the issuer is unknown.  Both reveal who
 * is connected, so only an administrator may see them.
 */
extern const char *certplan_check_revocation(const CertificateOp *op,
											 bool is_forced, MemContext *mcx,
											 ConsoleError *error);

#endif /* CONSOLE_CERTPLAN_H */
