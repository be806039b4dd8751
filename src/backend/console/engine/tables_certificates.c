/*
 * tables_certificates.c
 *    The table certificates: until when those that this member uses are valid.
 */
#include "server.h"

/* this layer and below */
#include "net/tls/expiry.h"
#include "rowaccess.h"
#include "tables.h"

typedef struct CertificatesScan
{
	uint32_t i;
	CertExpiry validity;
} CertificatesScan;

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
	ROW_COLUMN("subject", PG_TEXT, "The subject; of a list, its issuer."),
	ROW_COLUMN_OR_NULL("serial", PG_TEXT,
					   "A certificate's serial number, in hexadecimal."),
	ROW_COLUMN("expires", PG_TIMESTAMPTZ,
			   "When the certificate expires, or the list is to be replaced."),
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
