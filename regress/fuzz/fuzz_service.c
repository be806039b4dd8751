/*
 * fuzz_service.c
 *    A backend's requests for services.  An accepted request is encoded to the
 *    same bytes again.
 */
#include "server.h"

/* this layer and below */
#include "authn/service.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const Bytes input = bytes_make(data, size);
	ServiceRequest request;
	Buf out = {0};

	if (!service_decode(input, &request))
		return 0;
	service_encode(&request, &out);
	if (!bytes_equal(buf_bytes(&out), input))
		abort();
	buf_free(&out);
	return 0;
}
