/*
 * side.c
 *    Calls of the etcd API at one of the two servers.
 */
#include "server.h"

/* this program */
#include "follow.h"

static void free_message(void *message);

/* The options are set.  The first call connects. */
void
side_open(Side *side)
{
	side->remote = remote_create(&side->options);
	side->response = mcx_create(NULL, "response");
}

Bytes
side_pack(MemContext *mcx, const ProtobufCMessage *message)
{
	uint8_t *data = mcx_alloc(mcx, protobuf_c_message_get_packed_size(message));

	return bytes_make(data, protobuf_c_message_pack(message, data));
}

/* The result is valid until the next call or message of this side. */
void *
side_unpack(Side *side, Bytes message, const ProtobufCMessageDescriptor *type)
{
	ProtobufCMessage *unpacked;

	mcx_reset(side->response);
	unpacked = protobuf_c_message_unpack(type, NULL, message.len, message.data);
	if (unpacked == NULL)
		(void) remote_fail(side->remote, "the response is not a %s",
						   type->short_name);
	else
		mcx_on_reset(side->response, free_message, unpacked);
	return unpacked;
}

/* Returns the response, which has the given type. */
void *
side_call(Side *side, const char *path, const ProtobufCMessage *request,
		  const ProtobufCMessageDescriptor *type)
{
	Bytes response;

	mcx_reset(side->response);
	if (!remote_call(side->remote, path, side_pack(side->response, request),
					 &response))
		return NULL;
	return side_unpack(side, response, type);
}

Etcdserverpb__RangeResponse *
side_range(Side *side, const Etcdserverpb__RangeRequest *request)
{
	return side_call(side, "/etcdserverpb.KV/Range", &request->base,
					 &etcdserverpb__range_response__descriptor);
}

/*
 * Get the current revision by a linearizable read.  Unless `readable` is 0, the
 * call fails with REMOTE_OUT_OF_RANGE if the server lacks that revision.
 */
bool
side_revision(Side *side, int64_t readable, int64_t *current)
{
	Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
	Etcdserverpb__RangeResponse *response;

	request.key = ALL_KEYS;
	request.revision = readable;
	response = side_range(side, &request);
	if (response == NULL)
		return false;
	if (response->header == NULL || response->header->revision < 1 ||
		response->header->revision > INT64_MAX / 2)
		return remote_fail(side->remote, "the response has no revision");
	*current = response->header->revision;
	return true;
}

/* Whether the call that has failed is worth another try. */
bool
side_failure_may_pass(const Side *side)
{
	int code = remote_code(side->remote);

	return code == REMOTE_UNAVAILABLE || code == REMOTE_DEADLINE_EXCEEDED ||
		   code == REMOTE_CANCELLED || code == REMOTE_UNKNOWN ||
		   code == REMOTE_UNAUTHENTICATED ||
		   strstr(remote_error(side->remote), "too many requests") != NULL ||
		   strstr(remote_error(side->remote), "too many connections") != NULL;
}

static void
free_message(void *message)
{
	protobuf_c_message_free_unpacked(message, NULL);
}
