/*
 * fuzz_service.c
 *    A backend's requests for services.  An accepted request is encoded to the
 *    same bytes again.  The rows of other members, which stand for all services
 *    that need a user, go exactly to the client with its genuine record.
 */
#include "server.h"

/* this layer and below */
#include "authn/service.h"

#include "signed_client.h"

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const Bytes input = bytes_make(data, size);
	ServiceRequest request;
	Buf out = {0};
	bool is_genuine;
	ErrCode error;

	if (!service_decode(input, &request))
		return 0;
	service_encode(&request, &out);
	if (!bytes_equal(buf_bytes(&out), input))
		abort();
	buf_free(&out);

	if (genuine.check_generation == 0)
		connect_client();
	is_genuine = receive_input(data, size, 1) &&
				 identity_equal(&request.identity, &client);
	error = service_accept(store_draft(), service_channel(request.kind), &from,
						   &request);
	if (data[0] == SERVICE_MEMBER_ROWS && (error == ERR_NONE) != is_genuine)
		abort();
	return 0;
}
