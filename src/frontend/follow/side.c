/*
 * side.c
 *    Calls at one of the two clusters, repeated at another member if one fails.
 *
 * Every call of this program may be repeated.  A member is used only after it
 * has answered a linearizable read with the expected cluster id.  So even its
 * local answers are as recent as those of the previous member, and an address
 * that has moved to the other cluster is never mistaken for the old one.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/pbfields.h"
#include "utils/clock.h"
#include "utils/elog.h"

/* this program */
#include "follow.h"

#define PATH_RANGE "/etcdserverpb.KV/Range"
/* a RangeRequest for the key "\0" */
#define RANGE_OF_ONE_KEY BYTES_LITERAL("\x0a\x01\x00")

#define RETRY_PAUSE_US 200000
/* before the first response, a failure usually means a wrong option */
#define FIRST_RETRY_MS 3000

/* fields of ResponseHeader, which is field 1 of each response */
enum
{
	HEADER_CLUSTER_ID = 1,
	HEADER_MEMBER_ID,
	HEADER_REVISION,
	HEADER_FIELDS
};

static bool read_linearizably(Side *side, int64_t *revision);
static void free_message(void *message);

/* The caller has set its fields.  The first call connects. */
void
side_open(Side *side)
{
	const size_t size = strlen(side->endpoints) + 1;
	char *rest = memcpy(xmalloc(size), side->endpoints, size);

	Assert(side->remote == NULL);
	side->members = xcalloc(size, sizeof(char *));
	while (rest != NULL)
		side->members[side->nmembers++] = strsep(&rest, ",");
	side->options.endpoint = side->members[0];
	side->remote = remote_create(&side->options);
	side->response = mcx_create(NULL, "response");
}

/*
 * Another connection to the same cluster, by these endpoints.  It does not
 * repeat a failed call.  The caller passes it to side_free().
 */
Side *
side_clone(const Side *side, const char *endpoints)
{
	Side *clone = xmalloc(sizeof(Side));

	*clone = (Side) {endpoints, side->options, side->is_claviger,
					 .cluster_id = side->cluster_id};
	side_open(clone);
	return clone;
}

/* Close and free a side from side_clone(). */
void
side_free(Side *side)
{
	remote_destroy(side->remote);
	mcx_destroy(side->response);
	/* the first name begins the block that holds all of them */
	free(side->members[0]);
	free(side->members);
	free(side);
}

/* Make sure that the current member may be used.  Tries only once. */
bool
side_connect(Side *side)
{
	return (side->is_current && remote_is_connected(side->remote)) ||
		   read_linearizably(side, &(int64_t) {0});
}

/* Is the call that has failed worth another try? */
bool
side_failure_may_pass(const Side *side)
{
	const int code = remote_code(side->remote);
	const ErrCode error = remote_errcode(side->remote);

	return code == REMOTE_UNAVAILABLE || code == REMOTE_DEADLINE_EXCEEDED ||
		   code == REMOTE_CANCELLED || code == REMOTE_UNKNOWN ||
		   code == REMOTE_UNAUTHENTICATED || error == ERR_TOO_MANY_REQUESTS ||
		   error == ERR_TOO_MANY_CONNECTIONS ||
		   error == ERR_USER_CONNECTION_LIMIT ||
		   error == ERR_NOT_SUPPORTED_FOR_LEARNER;
}

/*
 * A call has failed.  Turn to the next member, and return whether to try again.
 * Unless retry_ms is 0, each member is tried at least once.
 */
bool
side_retry(Side *side)
{
	const int64_t now_ms = clock_monotonic_ms();
	const int64_t limit_ms =
		side->has_answered ? side->retry_ms : FIRST_RETRY_MS;

	if (!side_failure_may_pass(side))
		return false;
	remote_disconnect(side->remote);
	side->is_current = false;
	side->current = (side->current + 1) % side->nmembers;
	side->options.endpoint = side->members[side->current];
	if (side->nfailures++ == 0)
		side->failing_since_ms = now_ms;
	if (side->retry_ms == 0 || (side->nfailures >= side->nmembers &&
								now_ms - side->failing_since_ms >= limit_ms))
	{
		side->nfailures = 0;
		return false;
	}
	/* once all members have failed, the cluster may just be slow */
	if (side->nfailures >= side->nmembers &&
		side->options.timeout_ms < REMOTE_TIMEOUT_MS / 4)
		side->options.timeout_ms *= 2;
	if (side->nfailures <= side->nmembers)
		elog_warning("retrying: %s", remote_error(side->remote));
	if (side->nfailures >= side->nmembers)
		usleep(RETRY_PAUSE_US);
	return true;
}

/* End the program with the reason of the last failure. */
void
side_give_up(const Side *side)
{
	const ErrCode error = remote_errcode(side->remote);
	const ClientFailure failure = remote_failure(side->remote);
	const char *hint = NULL;

	if (failure == CLIENT_FAILURE_SERVER_CERTIFICATE)
		hint =
			"Check the CA in --from-cacert or --to-cacert, and that the server's certificate contains this host name.";
	else if ((failure == CLIENT_FAILURE_BROKEN ||
			  failure == CLIENT_FAILURE_OWN_CERTIFICATE) &&
			 side->options.cert_file == NULL && !side->has_answered)
		hint = "The server may require https, or a client certificate.";
	else if (error == ERR_AUTH_NOT_ENABLED)
		hint = "Omit the login file for this cluster.";
	else if (error == ERR_PERMISSION_DENIED || error == ERR_USER_EMPTY)
		hint =
			"Specify the login file or certificate of a user with the role root.";
	elog_fatal_hint(NULL, hint, "%s", remote_error(side->remote));
}

/* A call with encoded messages.  The response is valid until the next call. */
bool
side_exchange(Side *side, const char *path, Bytes request, Bytes *response)
{
	while (!side_connect(side) ||
		   !remote_call(side->remote, path, request, response))
	{
		if (!side_retry(side))
			return false;
	}
	side->nfailures = 0;
	return true;
}

/* Encode a message into mcx. */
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
	if (!side_exchange(side, path, side_pack(side->response, request),
					   &response))
		return NULL;
	return side_unpack(side, response, type);
}

/* side_call() for KV.Range. */
Etcdserverpb__RangeResponse *
side_range(Side *side, const Etcdserverpb__RangeRequest *request)
{
	return side_call(side, PATH_RANGE, &request->base,
					 &etcdserverpb__range_response__descriptor);
}

/* The key at which the next page begins.  It is stored in the given buffer. */
ProtobufCBinaryData
side_next_page(const Etcdserverpb__RangeResponse *page, Buf *key)
{
	const ProtobufCBinaryData last = page->kvs[page->n_kvs - 1]->key;

	key->len = 0;
	buf_append(key, last.data, last.len);
	buf_put_u8(key, 0);
	return (ProtobufCBinaryData) {key->len, key->data};
}

/* Try once to watch all keys.  remote_next() then returns the responses. */
bool
side_begin_watch(Side *side, int64_t start_revision)
{
	Etcdserverpb__WatchCreateRequest create =
		ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
	Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
	Bytes message;

	create.key = create.range_end = ALL_KEYS;
	create.start_revision = start_revision;
	request.request_union_case =
		ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
	request.create_request = &create;
	mcx_reset(side->response);
	message = side_pack(side->response, &request.base);
	return side_connect(side) &&
		   remote_begin(side->remote, CALL_OPEN_STREAM,
						"/etcdserverpb.Watch/Watch", &message, 1);
}

/* Get the cluster's current revision by a linearizable read. */
bool
side_read_revision(Side *side, int64_t *revision)
{
	while (!read_linearizably(side, revision))
	{
		if (!side_retry(side))
			return false;
	}
	side->nfailures = 0;
	return true;
}

/* The same, but a failure ends the program. */
int64_t
side_revision(Side *side)
{
	int64_t revision;

	if (!side_read_revision(side, &revision))
		side_give_up(side);
	return revision;
}

/* Can etcd still be read at this revision?  Then all later events exist. */
bool
side_has_history(Side *side, int64_t revision)
{
	Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;

	Assert(revision > 0 && !side->is_claviger);
	request.key = ALL_KEYS;
	request.revision = revision;
	if (side_range(side, &request) != NULL)
		return true;
	if (remote_code(side->remote) != REMOTE_OUT_OF_RANGE)
		side_give_up(side);
	return false;
}

/* One try.  A cluster that follows serves only its own call linearizably. */
static bool
read_linearizably(Side *side, int64_t *revision)
{
	PbField outer[2];
	PbField header[HEADER_FIELDS];
	Bytes response;

	side->is_current = false;
	if (!remote_call(side->remote, side->is_claviger ? PATH_FOLLOW : PATH_RANGE,
					 side->is_claviger ? BYTES_EMPTY : RANGE_OF_ONE_KEY,
					 &response))
		return false;
	if (!pbfields_read(response, "b", outer) ||
		!pbfields_read(outer[1].bytes, "iii", header) ||
		header[HEADER_REVISION].integer < 1 ||
		header[HEADER_REVISION].integer > INT64_MAX / 2)
		return remote_fail(side->remote, "the response has no revision");
	if (side->cluster_id == 0)
		side->cluster_id = header[HEADER_CLUSTER_ID].integer;
	if (side->cluster_id != header[HEADER_CLUSTER_ID].integer)
		return remote_fail(side->remote,
						   "the server belongs to cluster %" PRIx64
						   ", not to %" PRIx64,
						   header[HEADER_CLUSTER_ID].integer, side->cluster_id);
	*revision = (int64_t) header[HEADER_REVISION].integer;
	side->is_current = side->has_answered = true;
	return true;
}

/* For mcx_on_reset(). */
static void
free_message(void *message)
{
	protobuf_c_message_free_unpacked(message, NULL);
}
