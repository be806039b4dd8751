/*
 * fuzz_signing.c
 *    Requests to the signer.
 *
 * A request that is accepted encodes to the same bytes again, and fits into the
 * signer's memory for a request.
 */
#include "server.h"

/* this layer and below */
#include "net/tls/signing.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	SigningRequest request;
	Buf out;

	if (!signing_decode(bytes_make(data, size), &request))
		return 0;
	buf_init(&out, NULL);
	signing_encode(&request, &out);
	if (size > SIGNING_MAX_REQUEST_BYTES ||
		!bytes_equal(bytes_make(data, size), buf_bytes(&out)))
		abort();
	buf_free(&out);
	return 0;
}
