/*
 * b_bare.c
 *    A gRPC server that does no work: the limit of Claviger's architecture.
 *
 *  b_bare PORT
 *
 * Like Claviger, it forks for each connection, waits with epoll, and lets
 * nghttp2 read and write the frames.  It looks at no request.  Each login gets
 * the same token, and each other call the same key with a value of 256 bytes.
 */
#include "server.h"

/* system */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <unistd.h>

/* libraries */
#include <nghttp2/nghttp2.h>

/* lib and utils */
#include "lib/buf.h"
#include "lib/waitset.h"
#include "utils/elog.h"

#include "proto/etcdserverpb.pb-c.h"

#define FIELD(name, value) \
	{(uint8_t *) name, (uint8_t *) value, sizeof(name) - 1, sizeof(value) - 1, \
	 NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE}
#define PREFIX_BYTES 5

typedef struct Answer
{
	size_t len;
	uint8_t bytes[512];
} Answer;

static Answer login_response;
static Answer range_response;
/* clav_bench sends no other request while it logs in */
static bool is_login;

static void make_responses(void);
static void pack(const ProtobufCMessage *message, Answer *answer);
static nghttp2_session *create_session(void);
static void serve(int fd, nghttp2_session *h2);
static int on_header(nghttp2_session *h2, const nghttp2_frame *frame,
					 const uint8_t *name, size_t name_len, const uint8_t *value,
					 size_t value_len, uint8_t flags, void *arg);
static int on_frame(nghttp2_session *h2, const nghttp2_frame *frame, void *arg);
static ssize_t read_response(nghttp2_session *h2, int32_t id, uint8_t *out,
							 size_t size, uint32_t *flags,
							 nghttp2_data_source *source, void *arg);

int
main(int argc, char **argv)
{
	int listener = socket(AF_INET, SOCK_STREAM, 0);
	struct sockaddr_in address = {
		.sin_family = AF_INET,
		.sin_port = htons(argc == 2 ? (uint16_t) atoi(argv[1]) : 0),
		.sin_addr.s_addr = htonl(INADDR_LOOPBACK),
	};

	if (address.sin_port == 0)
		elog_fatal("usage: b_bare PORT");
	if (setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &(int) {1},
				   sizeof(int)) != 0 ||
		bind(listener, (struct sockaddr *) &address, sizeof(address)) != 0 ||
		listen(listener, SOMAXCONN) != 0)
		elog_fatal("could not listen: %s", strerror(errno));
	signal(SIGCHLD, SIG_IGN);
	make_responses();
	for (;;)
	{
		int fd = accept(listener, NULL, NULL);

		if (fd >= 0 && fork() == 0)
		{
			serve(fd, create_session());
			_exit(0);
		}
		close(fd);
	}
}

static void
make_responses(void)
{
	static uint8_t value[256];
	Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
	Etcdserverpb__AuthenticateResponse login =
		ETCDSERVERPB__AUTHENTICATE_RESPONSE__INIT;
	Etcdserverpb__RangeResponse range = ETCDSERVERPB__RANGE_RESPONSE__INIT;
	Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;

	header.cluster_id = header.member_id = UINT64_MAX;
	header.revision = kv.create_revision = kv.mod_revision = 10000;
	header.raft_term = kv.version = 1;
	kv.key = (ProtobufCBinaryData) {14, (uint8_t *) "bench/00000000"};
	kv.value = (ProtobufCBinaryData) {sizeof(value), value};
	range.header = login.header = &header;
	range.kvs = &(Mvccpb__KeyValue *) {&kv};
	range.count = range.n_kvs = 1;
	login.token = (char *) "aaaaaaaaaaaaaaaa.10";
	pack(&login.base, &login_response);
	pack(&range.base, &range_response);
}

static void
pack(const ProtobufCMessage *message, Answer *answer)
{
	size_t len = protobuf_c_message_pack(message, answer->bytes + PREFIX_BYTES);

	memcpy(answer->bytes + 1, &(uint32_t) {htonl((uint32_t) len)},
		   sizeof(uint32_t));
	answer->len = PREFIX_BYTES + len;
}

/* With the options by which Claviger spares nghttp2 work. */
static nghttp2_session *
create_session(void)
{
	nghttp2_session_callbacks *callbacks;
	nghttp2_option *option;
	nghttp2_session *h2;
	nghttp2_settings_entry setting = {NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES,
									  1};

	if (nghttp2_session_callbacks_new(&callbacks) != 0 ||
		nghttp2_option_new(&option) != 0)
		elog_fatal("out of memory");
	nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
	nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
	nghttp2_option_set_no_closed_streams(option, 1);
	nghttp2_option_set_no_http_messaging(option, 1);
	if (nghttp2_session_server_new2(&h2, callbacks, NULL, option) != 0 ||
		nghttp2_submit_settings(h2, NGHTTP2_FLAG_NONE, &setting, 1) != 0)
		elog_fatal("out of memory");
	return h2;
}

/* Returns when the connection is over. */
static void
serve(int fd, nghttp2_session *h2)
{
	static uint8_t input[64 * 1024];
	int waitset = waitset_open();
	int ready[WAITSET_READY];
	Buf output;

	buf_init(&output, NULL);
	waitset_watch(waitset, fd, EPOLLIN);
	for (;;)
	{
		const uint8_t *frame;
		ssize_t n;

		(void) waitset_wait(waitset, -1, ready);
		n = recv(fd, input, sizeof(input), 0);
		if (n <= 0 || nghttp2_session_mem_recv(h2, input, (size_t) n) < 0)
			return;
		output.len = 0;
		while ((n = nghttp2_session_mem_send(h2, &frame)) > 0)
			buf_append(&output, frame, (size_t) n);
		if (output.len > 0 && send(fd, output.data, output.len, 0) < 0)
			return;
	}
}

static int
on_header(nghttp2_session *h2, const nghttp2_frame *frame, const uint8_t *name,
		  size_t name_len, const uint8_t *value, size_t value_len,
		  uint8_t flags, void *arg)
{
	if (bytes_equal(bytes_make(name, name_len), BYTES_LITERAL(":path")))
		is_login =
			bytes_equal(bytes_make(value, value_len),
						BYTES_LITERAL("/etcdserverpb.Auth/Authenticate"));
	return 0;
}

static int
on_frame(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
	static const nghttp2_nv head[] = {
		FIELD(":status", "200"),
		FIELD("content-type", "application/grpc"),
	};
	nghttp2_data_provider body = {
		.source.ptr = is_login ? &login_response : &range_response,
		.read_callback = read_response,
	};

	if (frame->hd.type != NGHTTP2_DATA ||
		(frame->hd.flags & NGHTTP2_FLAG_END_STREAM) == 0)
		return 0;
	return nghttp2_submit_response(h2, frame->hd.stream_id, head,
								   lengthof(head), &body);
}

/* The windows of clav_bench always have room for a whole answer. */
static ssize_t
read_response(nghttp2_session *h2, int32_t id, uint8_t *out, size_t size,
			  uint32_t *flags, nghttp2_data_source *source, void *arg)
{
	static const nghttp2_nv trailer[] = {FIELD("grpc-status", "0")};
	const Answer *answer = source->ptr;

	if (size < answer->len ||
		nghttp2_submit_trailer(h2, id, trailer, lengthof(trailer)) != 0)
		return NGHTTP2_ERR_CALLBACK_FAILURE;
	memcpy(out, answer->bytes, answer->len);
	*flags = NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
	return (ssize_t) answer->len;
}
