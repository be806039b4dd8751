/*
 * metricscerts.c
 *    claviger_certificate_...: until when certificates and revocation lists are
 *    valid.
 *
 * The dates are those of the certificates in use.  These differ from the files
 * while a new file is invalid, so the postmaster publishes the dates.
 */
#include "server.h"

/* this layer and below */
#include "metrics.h"
#include "net/tls/expiry.h"

static void put_certificates(Buf *out, const CertExpiry *validity);
static void put_lists(Buf *out, const CertExpiry *validity);
static void put_label(Buf *out, const char *name, const char *value);

void
metrics_write_certificates(Buf *out)
{
	static CertExpiry validity LARGE_VARIABLE;

	expiry_read(&validity);
	if (validity.n == 0)
		return;
	put_certificates(out, &validity);
	put_lists(out, &validity);
}

/* Write when each certificate expires. */
static void
put_certificates(Buf *out, const CertExpiry *validity)
{
	static const char name[] = "claviger_certificate_expiry_time_seconds";

	metrics_put_head(
		out, name, "gauge",
		"When a certificate in use expires, in seconds since 1970.");
	for (uint32_t i = 0; i < validity->n; i++)
	{
		const ValidityDate *date = &validity->dates[i];

		if (date->is_list)
			continue;
		buf_printf(out, "%s{setting=\"%s\"", name, date->setting);
		put_label(out, "subject", date->subject);
		put_label(out, "serial", date->serial);
		buf_printf(out, "} %" PRId64 "\n", date->until_s);
	}
}

/* Write when each revocation list is to be replaced. */
static void
put_lists(Buf *out, const CertExpiry *validity)
{
	static const char name[] =
		"claviger_revocation_list_next_update_time_seconds";
	bool has_head = false;

	for (uint32_t i = 0; i < validity->n; i++)
	{
		const ValidityDate *date = &validity->dates[i];

		if (!date->is_list)
			continue;
		if (!has_head)
			metrics_put_head(
				out, name, "gauge",
				"When a revocation list is due to be replaced, in seconds since 1970; it remains in effect afterward.");
		has_head = true;
		buf_printf(out, "%s{setting=\"%s\"", name, date->setting);
		put_label(out, "issuer", date->subject);
		buf_printf(out, "} %" PRId64 "\n", date->until_s);
	}
}

/* Add a further label. */
static void
put_label(Buf *out, const char *name, const char *value)
{
	buf_printf(out, ",%s=", name);
	metrics_put_label_value(out, bytes_from_cstr(value));
}
