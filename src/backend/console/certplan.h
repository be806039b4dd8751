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
 * mcx.  Returns false with the error set if an argument is malformed, or if the
 * session would lock itself out without FORCE.
 */
extern bool certplan_make_entry(const Statement *s, MemContext *mcx, LogOp *op,
								ConsoleError *error);

/* What to tell an administrator about a revocation; static, or in mcx. */
extern const char *certplan_notice(const CertificateOp *op, MemContext *mcx);

#endif /* CONSOLE_CERTPLAN_H */
