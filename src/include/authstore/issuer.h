/*
 * issuer.h
 *    The cluster as the issuer of JWTs: StoreVersion.issuer, and its row.
 *
 * Each JWT names the random id of the cluster that signed it.  The id is
 * replicated, but no backup contains it, so a restored cluster chooses a new
 * one and refuses the tokens of its predecessor.  See
 * doc/internals/design/jwt.md.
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

/* for state/statelist.h */
extern void issuer_save(const StoreVersion *v, const CowItem *item, Buf *out);
extern const char *issuer_load(StoreVersion *draft, Bytes key, Bytes record);

#endif /* AUTHSTORE_ISSUER_H */
