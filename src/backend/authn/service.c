/*
 * service.c
 *    Encodes and decodes requests for services.
 *
 * A request consists of its kind (one byte), the session authorization, the
 * identity, and its arguments.
 * A secret comes last, so that a growing buffer leaves no copy of it behind.
 * Each type of arguments has one function for both directions (lib/codec.h).
 */
#include "server.h"

/* lib and utils */
#include "lib/codec.h"

/* this layer and below */
#include "authn/service.h"

/* the kind and the session authorization */
#define HEAD_BYTES (1 + sizeof(SessionAuth))

/* Encode or decode the arguments.  Returns false if they are malformed. */
typedef bool ArgumentsCodec(Codec *c, ServiceRequest *r);

typedef struct ServiceInfo
{
	MailboxChannel channel;
	ArgumentsCodec *code;
} ServiceInfo;

static ArgumentsCodec code_none, code_password, code_check, code_token,
	code_hashes, code_explain, code_usage, code_events, code_cancel,
	code_session, code_setting, code_frame, code_rows, code_refused;

static const ServiceInfo services[SERVICE_COUNT] = {
#define SERVICE(symbol, channel, arguments, permission) \
	[symbol] = {channel, code_##arguments},
#include "authn/servicelist.h"
#undef SERVICE
};

/* The channel that carries requests of this kind. */
MailboxChannel
service_channel(ServiceKind kind)
{
	Assert(kind < SERVICE_COUNT);
	return services[kind].channel;
}

/* Append a request.  The cast is safe, because an encoder writes no field. */
void
service_encode(const ServiceRequest *request, Buf *out)
{
	Assert(request->kind < SERVICE_COUNT);
	buf_put_u8(out, (uint8_t) request->kind);
	buf_append(out, &request->auth, sizeof(request->auth));
	identity_encode(&request->identity, out);
	(void) services[request->kind].code(&(Codec) {.out = out},
										(ServiceRequest *) request);
}

/* The session authorization follows the kind, and has a fixed size. */
void
service_set_auth(Buf *text, const SessionAuth *auth)
{
	Assert(text->len > HEAD_BYTES);
	memcpy(text->data + 1, auth, sizeof(*auth));
}

/* Decode a request from untrusted bytes.  Trailing bytes are refused. */
bool
service_decode(Bytes text, ServiceRequest *request)
{
	Codec c;
	Bytes rest;

	memset(request, 0, sizeof(*request));
	if (text.len < HEAD_BYTES || text.data[0] >= SERVICE_COUNT)
		return false;
	request->kind = (ServiceKind) text.data[0];
	memcpy(&request->auth, text.data + 1, sizeof(request->auth));
	rest = bytes_make(text.data + HEAD_BYTES, text.len - HEAD_BYTES);
	if (!identity_decode(&rest, &request->identity))
		return false;
	c = codec_decoder(rest, NULL);
	return services[request->kind].code(&c, request) &&
		   cursor_left(&c.cur) == 0;
}

/* ---- the types of arguments ---- */

/* A service without arguments. */
static bool
code_none(Codec *c, ServiceRequest *r)
{
	return true;
}

/* A user name and a password. */
static bool
code_password(Codec *c, ServiceRequest *r)
{
	return codec_bytes(c, &r->password.user) &&
		   codec_bytes(c, &r->password.secret);
}

/* A credential, and whether it was used. */
static bool
code_check(Codec *c, ServiceRequest *r)
{
	return codec_flags(c, &r->check.is_use) &&
		   codec_bytes(c, &r->check.credential);
}

/* A token as the client has sent it. */
static bool
code_token(Codec *c, ServiceRequest *r)
{
	return codec_bytes(c, &r->token);
}

/* Encrypted hashes, which hashcipher_list_decrypt() validates. */
static bool
code_hashes(Codec *c, ServiceRequest *r)
{
	return codec_bytes(c, &r->hashes);
}

/* A user, roles, and the parts of an origin that a statement can name. */
static bool
code_explain(Codec *c, ServiceRequest *r)
{
	ExplainRequest *explain = &r->explain;
	HbaOrigin *origin = &explain->origin;

	if (!codec_bytes(c, &explain->user) || !codec_bytes(c, &explain->roles) ||
		!codec_flags(c, &origin->is_local, &origin->is_tls) ||
		!codec_raw(c, origin->address, sizeof(origin->address)))
		return false;
	if (codec_is_decoder(c))
		origin->is_plain = !origin->is_tls;
	return explain->user.len > 0 && role_names_are_valid(explain->roles);
}

/* Items for the record of use, which usageitem_next() validates. */
static bool
code_usage(Codec *c, ServiceRequest *r)
{
	return codec_bytes(c, &r->usage);
}

/* Audit events, which authenticator/auditqueue.c validates. */
static bool
code_events(Codec *c, ServiceRequest *r)
{
	return codec_bytes(c, &r->events);
}

/* A refused certificate, whose texts authenticator/refusedcert.c terminates. */
static bool
code_refused(Codec *c, ServiceRequest *r)
{
	return codec_uint32(c, &r->refused.reason) &&
		   r->refused.reason != CERT_ACCEPTED &&
		   r->refused.reason <= CERT_INVALID &&
		   codec_raw(c, (uint8_t *) &r->refused.summary,
					 sizeof(r->refused.summary));
}

/* The contents of PostgreSQL's CancelRequest. */
static bool
code_cancel(Codec *c, ServiceRequest *r)
{
	return codec_uint32(c, &r->cancel.pid) && codec_uint32(c, &r->cancel.key);
}

/* The id of a session. */
static bool
code_session(Codec *c, ServiceRequest *r)
{
	return codec_uint(c, &r->session.member_id) &&
		   codec_uint32(c, &r->session.pid) &&
		   codec_uint(c, &r->session.started_ms);
}

/* The name and the value of a setting. */
static bool
code_setting(Codec *c, ServiceRequest *r)
{
	return codec_bytes(c, &r->setting.name) &&
		   codec_bytes(c, &r->setting.value);
}

/* Another member's request, which memberrequest_decode() validates. */
static bool
code_frame(Codec *c, ServiceRequest *r)
{
	return codec_bytes(c, &r->frame);
}

/* A position in a table of a member. */
static bool
code_rows(Codec *c, ServiceRequest *r)
{
	return codec_uint(c, &r->rows.member_id) &&
		   codec_bytes(c, &r->rows.table) && codec_uint32(c, &r->rows.position);
}
