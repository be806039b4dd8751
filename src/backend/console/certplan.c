/*
 * certplan.c
 *    Plans REVOKE CERTIFICATE and REINSTATE CERTIFICATE.
 *
 * A revocation with a wrong issuer would succeed and match nothing, so an
 * issuer that this member does not recognize needs FORCE.  The server does not
 * know which certificates a CA has issued, so it can only warn about a serial
 * number.  Nor can it count the administrators who still have a certificate,
 * but one remains as long as the author of the statement keeps access.
 */
#include "server.h"

/* libraries */
#include <openssl/bn.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authstore/revokedcert.h"
#include "certplan.h"
#include "net/tls/expiry.h"

static bool read_serial(Bytes text, Buf *serial, ConsoleError *error);
static bool is_used_by(int slot, const CertificateOp *op);
static bool is_trusted_ca(Bytes name, MemContext *mcx);

/* Check the arguments, and compute the fingerprint. */
bool
certplan_make_entry(const Statement *s, MemContext *mcx, LogOp *op,
					ConsoleError *error)
{
	const bool revokes = s->kind == STATEMENT_REVOKE_CERTIFICATE;
	CertificateOp certificate = {.at_s = clock_realtime_s()};
	Buf serial = {.mcx = mcx};

	if (s->value.len >= CERTIFICATE_OP_MAX_BYTES ||
		s->issuer.len >= CERTIFICATE_OP_MAX_BYTES)
		return console_fail(error, "22001",
							"the serial number or the issuer is too long");
	if (!read_serial(s->value, &serial, error))
		return false;
	certificate.serial = buf_bytes(&serial);
	certificate.issuer = certid_read_issuer(s->issuer);
	if (certificate.issuer.len == 0)
		return console_fail(
			error, "22023",
			"the issuer must be a distinguished name, such as 'CN=Our CA,O=Acme'");
	certid_fingerprint(certificate.serial, certificate.issuer,
					   certificate.fingerprint);
	*op = (LogOp) {
		.kind =
			revokes ? LOGOP_CERTIFICATE_REVOKE : LOGOP_CERTIFICATE_REINSTATE,
		.certificate = certificate,
	};
	return true;
}

/* Refuse a doubtful revocation, or say how much of it could be confirmed. */
const char *
certplan_check_revocation(const CertificateOp *op, bool is_forced,
						  MemContext *mcx, ConsoleError *error)
{
	const bool is_trusted = is_trusted_ca(op->issuer, mcx);
	const bool is_revoked =
		revokedcert_find(store_pin(), op->fingerprint) != NULL;
	unsigned nconnections = 0;

	store_unpin();
	for (int slot = 0; slot < (int) control_slots_used(); slot++)
		nconnections += is_used_by(slot, op);
	if (!is_forced && is_used_by(control_own_slot(), op))
	{
		(void) console_fail(
			error, "55000",
			"this session depends on the certificate, so revoking it could lock out the last administrator");
		strcpy(
			error->hint,
			"Connect with another certificate or through the Unix socket, or add FORCE.");
		return NULL;
	}
	if (!is_forced && !is_trusted && nconnections == 0)
	{
		(void) console_fail(
			error, "42704",
			"the issuer was not found in trusted_ca_file, and no client of this member is using the certificate");
		if (is_revoked)
			strcpy(
				error->detail,
				"This serial number and issuer are already listed in revoked_certificates.");
		strcpy(
			error->hint,
			"Check the spelling.  If the issuer is an intermediate CA, add FORCE, or give the certificate's file to clav_ctl revoke --force.  Certificates of members are revoked with peer_crl_file.");
		return NULL;
	}
	if (is_revoked)
		return "the certificate was already revoked";
	if (nconnections > 0)
		return mcx_printf(
			mcx, "the certificate was in use by %u connection%s on this member",
			nconnections, nconnections == 1 ? "" : "s");
	if (is_trusted)
		return "no client of this member is using the certificate, so the serial number could not be checked";
	return "no client of this member is using the certificate, so neither its issuer nor its serial number could be checked";
}

/*
 * Append the serial number to a buffer that has a memory context.  Returns
 * false with an error, whose hint spells both readings of an ambiguous number.
 */
static bool
read_serial(Bytes text, Buf *serial, ConsoleError *error)
{
	const SerialResult result = certid_read_serial(text, serial);
	const char *digits = mcx_strndup(serial->mcx, serial->data, serial->len);
	const char *sign = digits[0] == '-' ? "-" : "";
	BIGNUM *number = NULL;
	char *converted;

	if (result == SERIAL_VALID)
		return true;
	if (result == SERIAL_MALFORMED)
		return console_fail(
			error, "22023",
			"the serial number must be one hexadecimal number, such as '0x4F1A' or '4f:1a'");
	digits += strspn(digits, "-0");
	if (BN_dec2bn(&number, digits) == 0 ||
		(converted = BN_bn2hex(number)) == NULL)
		elog_fatal("could not convert a serial number");
	(void) console_fail(error, "22023",
						"the serial number could be decimal or hexadecimal");
	snprintf(
		error->hint, sizeof(error->hint),
		"If it is hexadecimal, as in the console's tables and the output of openssl x509 -serial, write SERIAL '%s0x%s'.  If it is decimal, write SERIAL '%s0x%s'.",
		sign, digits, sign, converted);
	OPENSSL_free(converted);
	BN_free(number);
	return false;
}

/* Is the certificate in the chain of this slot's client? */
static bool
is_used_by(int slot, const CertificateOp *op)
{
	ConnectionAuth auth;

	if (control_pid(slot) <= 0 ||
		!connauth_get(slot, control_generation(slot), &auth) ||
		auth.chain == NULL)
		return false;
	for (uint32_t i = 0; i < auth.chain->n && i < CERT_MAX_CHAIN; i++)
	{
		if (memcmp(auth.chain->fingerprints[i], op->fingerprint,
				   sizeof(op->fingerprint)) == 0)
			return true;
	}
	return false;
}

/* Does the table certificates list a CA for clients with this subject? */
static bool
is_trusted_ca(Bytes name, MemContext *mcx)
{
	CertExpiry *known = mcx_alloc0(mcx, sizeof(*known));
	uint8_t digest[CREDENTIAL_FINGERPRINT_BYTES];

	certid_fingerprint(BYTES_EMPTY, name, digest);
	expiry_read(known);
	for (uint32_t i = 0; i < known->n; i++)
	{
		const ValidityDate *date = &known->dates[i];

		if (strcmp(date->setting, "trusted_ca_file") == 0 &&
			memcmp(date->subject_digest, digest, sizeof(digest)) == 0)
			return true;
	}
	return false;
}
