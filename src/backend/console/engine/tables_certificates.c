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

#define CERTIFICATES_COLUMNS(COLUMN) \
	COLUMN(setting, PG_TEXT, NOT_NULL, "The setting that names the file.") \
	COLUMN(kind, PG_TEXT, NOT_NULL, "certificate or revocation list.") \
	COLUMN( \
		subject, PG_TEXT, NOT_NULL, \
		"The subject of a certificate, or the issuer of a revocation list.") \
	COLUMN(serial, PG_TEXT, NULLABLE, \
		   "A certificate's serial number, in hexadecimal.") \
	COLUMN(expires, PG_TIMESTAMPTZ, NOT_NULL, \
		   "When the certificate expires, or the list is due to be replaced.")
ROW_DEFINE(CertificatesRow, certificates_columns, CERTIFICATES_COLUMNS);

static RowStep
certificates_next(RowScan *scan, void *out)
{
	CertificatesRow *row = out;
	CertificatesScan *s = scan->state;
	const ValidityDate *date;

	if (s->i >= s->validity.n)
		return ROW_END;
	date = &s->validity.dates[s->i++];
	row->setting = row_text(bytes_from_cstr(date->setting));
	row->kind = row_literal(date->is_list ? "revocation list" : "certificate");
	row->subject = row_text(bytes_from_cstr(date->subject));
	if (!date->is_list)
		row->serial = row_text(bytes_from_cstr(date->serial));
	row->expires = row_time(date->until_s * 1000);
	return ROW_FOUND;
}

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

#define REVOKED_COLUMNS(COLUMN) \
	COLUMN(serial, PG_TEXT, NOT_NULL, "The serial number, in hexadecimal.") \
	COLUMN(issuer, PG_TEXT, NOT_NULL, \
		   "The issuer, as the statement spelled it.") \
	COLUMN(revoked_at, PG_TIMESTAMPTZ, NOT_NULL, "When it was revoked.") \
	COLUMN(revoked_by, PG_TEXT, NOT_NULL, \
		   "Who revoked it; empty: no user was logged in.")
ROW_DEFINE(RevokedRow, revoked_columns, REVOKED_COLUMNS);

/* The next revocation, for administrators and auditors. */
static RowStep
revoked_next(RowScan *scan, void *out)
{
	RevokedRow *row = out;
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
	row->serial = row_text(revoked->certificate.serial);
	row->issuer = row_text(revoked->certificate.issuer);
	row->revoked_at = row_time(revoked->certificate.at_s * 1000);
	row->revoked_by = row_bytes(revoked->revoked_by);
	return ROW_FOUND;
}

const RowSource table_revoked_certificates = {
	.schema = "public",
	.name = "revoked_certificates",
	.oid = 20080,
	.comment = "Client certificates that REVOKE CERTIFICATE has revoked.",
	ROW_COLUMNS(revoked_columns),
	.state_bytes = sizeof(RevokedScan),
	.next = revoked_next,
};
