/*
 * fuzz_certid.c
 *    Any bytes as a serial number, as an issuer, and as the record of a revoked
 *    certificate.
 *
 * A serial number that was read must stay the same when it is read again,
 * because operators copy it from the table permission_history.
 */
#include "server.h"

#include "authstore/revokedcert.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Run one input. */
int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const Bytes text = bytes_make(data, size);
	Buf serial = {0};
	Buf written = {0};
	Buf again = {0};
	uint8_t fingerprint[CREDENTIAL_FINGERPRINT_BYTES];

	if (certid_read_serial(text, &serial) != SERIAL_MALFORMED)
	{
		certid_put_serial(&written, buf_bytes(&serial));
		if (certid_read_serial(buf_bytes(&written), &again) != SERIAL_VALID ||
			!bytes_equal(buf_bytes(&serial), buf_bytes(&again)))
			abort();
	}
	certid_fingerprint(BYTES_EMPTY, certid_read_issuer(text), fingerprint);
	if (revokedcert_load(NULL, BYTES_LITERAL("certificate/"), text) == NULL)
		abort();
	buf_free(&serial);
	buf_free(&written);
	buf_free(&again);
	return 0;
}
