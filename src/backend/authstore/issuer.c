/*
 * issuer.c
 *    The cluster as the issuer of JWTs: StoreVersion.issuer, and its row.
 *
 *  "tokenIssuer"  id, min_revision (u64 each)
 *
 * The record is framed with version and checksum like that of a user.
 */
#include "server.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/issuer.h"

/*
 * Several members may propose an id, and the first entry wins.  The effect on
 * the auth revision must not depend on the row, because point-in-time recovery
 * replays the entry without it.
 */
void
issuer_apply(StoreVersion *draft, const IssuerOp *op)
{
	TokenIssuer *issuer = &draft->issuer;

	Assert(op->id != 0);
	if (issuer->id == 0)
		issuer->id = op->id;
	if (issuer->min_revision < op->min_revision)
		issuer->min_revision = op->min_revision;
	if (draft->auth_revision < op->min_revision)
		draft->auth_revision = op->min_revision;
}

/* The row is written together with the id. */
bool
issuer_has_row(const StoreVersion *v)
{
	return v->issuer.id != 0;
}

/* Append the record of the row, if there is one. */
void
issuer_save(const StoreVersion *v, const CowItem *item, Buf *out)
{
	const size_t start = out->len;

	if (!issuer_has_row(v))
		return;
	buf_put_u8(out, AUTH_RECORD_VERSION);
	buf_put_u64(out, v->issuer.id);
	buf_put_u64(out, v->issuer.min_revision);
	authrecord_close(out, start, ISSUER_KEY);
}

/* Read the record of the row into the draft. */
const char *
issuer_load(StoreVersion *draft, Bytes key, Bytes record)
{
	TokenIssuer *issuer = &draft->issuer;
	Cursor cur;

	if (!authrecord_open(key, record, &cur) ||
		!cursor_get_u64(&cur, &issuer->id) ||
		!cursor_get_u64(&cur, &issuer->min_revision) || cursor_left(&cur) != 0)
		return "the record does not describe the issuer of tokens";
	return NULL;
}
