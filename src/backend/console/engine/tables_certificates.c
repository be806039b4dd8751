/*
 * tables_certificates.c
 *    The tables certificates (those that this member uses) and
 *    revoked_certificates (those of clients).
 */
#include "server.h"

/* this layer and below */
#include "authstore/revokedcert.h"
#include "net/tls/expiry.h"
#include "rowaccess.h"
#include "tables.h"

typedef struct CertificatesScan
{
	uint32_t i;
	CertExpiry validity;
} CertificatesScan;

/*
 * Copy the validity dates.  A user who may not see server state gets no rows.
 */
static void
certificates_begin(RowScan *scan)
{
	CertificatesScan *s = scan->state;

	if (row_access_server(scan->view))
		expiry_read(&s->validity);
}

static RowStep
certificates_next(RowScan *scan, RowValue *row)
{
	CertificatesScan *s = scan->state;
	const ValidityDate *date;

	if (s->i >= s->validity.n)
		return ROW_END;
	date = &s->validity.dates[s->i++];
	row[0] = row_text(bytes_from_cstr(date->setting));
	row[1] = row_literal(date->is_list ? "revocation list" : "certificate");
	row[2] = row_text(bytes_from_cstr(date->subject));
	if (!date->is_list)
		row[3] = row_text(bytes_from_cstr(date->serial));
	row[4] = row_time(date->until_s * 1000);
	return ROW_FOUND;
}

static const RowColumn certificates_columns[] = {
	ROW_COLUMN("setting", PG_TEXT, "The setting that names the file."),
	ROW_COLUMN("kind", PG_TEXT, "certificate or revocation list."),
	ROW_COLUMN(
		"subject", PG_TEXT,
		"The subject of a certificate, or the issuer of a revocation list."),
	ROW_COLUMN_OR_NULL("serial", PG_TEXT,
					   "A certificate's serial number, in hexadecimal."),
	ROW_COLUMN(
		"expires", PG_TIMESTAMPTZ,
		"When the certificate expires, or the list is due to be replaced."),
};

const RowSource table_certificates = {
	.schema = "public",
	.name = "certificates",
	.oid = 20051,
	.comment = "Certificates and revocation lists that this member uses.",
	ROW_COLUMNS(certificates_columns),
	.state_bytes = sizeof(CertificatesScan),
	.begin = certificates_begin,
	.next = certificates_next,
};

/* ---- revoked_certificates ---- */

typedef struct RevokedScan
{
	CowCursor cursor;
	bool has_begun;
} RevokedScan;

/* The next revocation, for administrators and auditors. */
static RowStep
revoked_next(RowScan *scan, RowValue *row)
{
	RevokedScan *s = scan->state;
	const CowTree *tree = &scan->view->version->revoked_certificates;
	const CowItem *item = s->has_begun ?
							  cowtree_next(&s->cursor) :
							  cowtree_seek(tree, &s->cursor, BYTES_EMPTY);
	const RevokedCert *revoked;

	s->has_begun = true;
	if (item == NULL || !row_access_auditor(scan->view))
		return ROW_END;
	revoked = container_of(item, RevokedCert, item);
	row[0] = row_text(revoked->certificate.serial);
	row[1] = row_text(revoked->certificate.issuer);
	row[2] = row_time(revoked->certificate.at_s * 1000);
	row[3] = row_bytes(revoked->revoked_by);
	return ROW_FOUND;
}

static const RowColumn revoked_columns[] = {
	ROW_COLUMN("serial", PG_TEXT, "The serial number, in hexadecimal."),
	ROW_COLUMN("issuer", PG_TEXT, "The issuer, as the statement spelled it."),
	ROW_COLUMN("revoked_at", PG_TIMESTAMPTZ, "When it was revoked."),
	ROW_COLUMN("revoked_by", PG_TEXT,
			   "Who revoked it; empty: no user was logged in."),
};

const RowSource table_revoked_certificates = {
	.schema = "public",
	.name = "revoked_certificates",
	.oid = 20080,
	.comment = "Client certificates that REVOKE CERTIFICATE has revoked.",
	ROW_COLUMNS(revoked_columns),
	.state_bytes = sizeof(RevokedScan),
	.next = revoked_next,
};
