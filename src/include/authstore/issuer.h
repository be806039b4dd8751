/*
 * issuer.h
 *    The cluster as the issuer of JWTs: StoreVersion.issuer, and its row.
 *
 * Each JWT names the random id of the cluster that signed it.  The id is
 * replicated, but no backup contains it, so a restored cluster chooses a new
 * one and refuses the tokens of its predecessor.  See doc/design/jwt.md.
 */
#ifndef AUTHSTORE_ISSUER_H
#define AUTHSTORE_ISSUER_H

#include <stdbool.h>

#include "common/logop.h"
#include "lib/buf.h"
#include "storage/cow/store.h"

/* the key of the row in the table "auth" */
#define ISSUER_KEY BYTES_LITERAL("tokenIssuer")

/* Apply a LOGOP_ISSUER, which may raise the auth revision.  Thread: apply. */
extern void issuer_apply(StoreVersion *draft, const IssuerOp *op);

/* Does this version have the row? */
extern bool issuer_has_row(const StoreVersion *v);

/* Append the record of the row, which must exist. */
extern void issuer_encode(const StoreVersion *v, Buf *out);

/* Read that record.  Returns NULL, or why it is invalid. */
extern const char *issuer_load(StoreVersion *draft, Bytes record);

#endif /* AUTHSTORE_ISSUER_H */
