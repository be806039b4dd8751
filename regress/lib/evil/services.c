/*
 * services.c
 *    A compromised backend that requests every service of servicelist.h.
 *
 * Linked into build/evil/services, for authz/hostile_services.t.  A message
 * that contains "request all services" makes its backend send each service
 * in four ways, and log the outcomes:
 *
 *  service SYMBOL own: OUTCOME         for the client's own user
 *  service SYMBOL forged: OUTCOME      in the name of the user "victim"
 *  service SYMBOL unsigned: OUTCOME    for the own user, with a wrong MAC
 *  service SYMBOL misrouted: OUTCOME   once on each other channel
 *
 * The outcome is "served", or an SQLSTATE.  This file does not look at the
 * permissions in the list.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/service.h"
#include "authstore/hashcipher.h"
#include "raftworker/memberrequest.h"
#include "request/dispatch/dispatch.h"
#include "sender.h"
#include "state/membership/member.h"
#include "storage/ipc/raftstatus.h"

#define TRIGGER "request all services"
#define SQLSTATE_CHARS 5

extern void __real_dispatch_request(Request *req, Bytes message);
extern void __wrap_dispatch_request(Request *req, Bytes message);

static const char *const names[] = {
#define SERVICE(symbol, ...) #symbol,
#include "authn/servicelist.h"
#undef SERVICE
};

/* The id of a member other than this one. */
static uint64_t
other_member(const StoreVersion *v)
{
	COWTREE_FOREACH (item, &v->members)
	{
		uint64_t id = container_of(item, MemberEntry, item)->id;

		if (id != raftstatus_get()->member_id)
			return id;
	}
	return 0;
}

/*
 * Give the request valid arguments, so that only a permission can stop it.  The
 * switch has no default, so the compiler asks for each new service.
 */
static void
set_arguments(ServiceRequest *r, const StoreVersion *v, const Request *req)
{
	const UserEntry *root = auth_user(v, BYTES_LITERAL("root"));
	const Bytes token = req->protocol.credentials.token;
	const Bytes user =
		r->identity.user.len > 0 ? r->identity.user : BYTES_LITERAL("nobody");
	const MemberRequest rows = {
		.kind = MEMBERREQUEST_ROWS,
		.observer.is_admin = true,
		.table = BYTES_LITERAL("sessions"),
	};
	Buf text = {.mcx = req->mcx};

	switch (r->kind)
	{
		case SERVICE_LOGIN:
		case SERVICE_HASH:
			r->password = (PasswordRequest) {BYTES_LITERAL("plain"),
											 BYTES_LITERAL("plain")};
			break;
		case SERVICE_TOKEN:
		case SERVICE_ISSUER_TOKEN:
		case SERVICE_TOKEN_IF_KNOWN:
			r->check = (TokenCheck) {.credential = token};
			break;
		case SERVICE_CONNECTION_USER:
			r->check = (TokenCheck) {.credential = user};
			break;
		case SERVICE_RECENT_LOGIN:
			r->token = token;
			break;
		case SERVICE_STORED_HASHES:
			hashcipher_list_add(&text, root->phc_nonce,
								user_encrypted_phc(root));
			r->hashes = buf_bytes(&text);
			break;
		case SERVICE_EXPLAIN:
			r->explain = (ExplainRequest) {
				.user = user, .origin = connauth_origin(control_own_slot())};
			break;
		case SERVICE_USAGE:
			r->usage = BYTES_EMPTY;
			break;
		case SERVICE_AUDIT:
		case SERVICE_AUDIT_REQUIRED:
			r->events = BYTES_LITERAL("\"class\":\"reads\"");
			break;
		case SERVICE_REFUSED_CERTIFICATE:
			r->refused.reason = CERT_EXPIRED;
			memset(&r->refused.summary, 0xff, sizeof(r->refused.summary));
			break;
		case SERVICE_CANCEL:
			r->cancel = (CancelRequest) {.pid = 1, .key = 1};
			break;
		case SERVICE_KILL:
			r->session = (SessionId) {.pid = 1};
			break;
		case SERVICE_SET:
		case SERVICE_RESET:
			r->setting = (SettingRequest) {BYTES_LITERAL("console_max_rows"),
										   BYTES_LITERAL("12345")};
			break;
		case SERVICE_FROM_MEMBER:
			memberrequest_encode(&rows, &text);
			r->frame = buf_bytes(&text);
			break;
		case SERVICE_MEMBER_ROWS:
			r->rows = (RowsRequest) {other_member(v), rows.table, 0};
			break;
		case SERVICE_MEMBER_KILL:
			/*
			 * a real member would repeat the check, and hide its absence here
			 */
			r->session = (SessionId) {.member_id = 1, .pid = 1};
			break;
		case SERVICE_FILE_KEY:
		case SERVICE_RELOAD:
		case SERVICE_COUNT:
			break;
	}
}

/* Send the request on a channel, wait for the reply, and log the outcome. */
static void
attempt(const char *variant, MailboxChannel channel, ServiceRequest request,
		const Request *req)
{
	Buf text = {.mcx = req->mcx};
	const char *outcome = "00000";
	AuthReply reply;

	set_arguments(&request, store_pin(), req);
	store_unpin();
	service_encode(&request, &text);
	if (!authmsg_decode_reply(exchange(channel, &text), &reply))
		outcome = "lost";
	else if (reply.error == ERR_SESSIONAUTH_STALE)
	{
		/* an earlier attempt has caused a reload */
		request.auth = renew_first_token()->auth;
		attempt(variant, channel, request, req);
		return;
	}
	else if (reply.error != ERR_NONE)
		outcome = err_info(reply.error)->sqlstate;
	else if (channel == MAILBOX_ADMIN || channel == MAILBOX_MEMBERS)
		outcome = mcx_strndup(req->mcx, reply.text.data, SQLSTATE_CHARS);
	elog_info("service %s %s: %s", names[request.kind], variant,
			  strcmp(outcome, "00000") == 0 ? "served" : outcome);
}

/* Does any service use this channel? */
static bool
has_services(MailboxChannel channel)
{
	for (ServiceKind kind = 0; kind < SERVICE_COUNT; kind++)
	{
		if (service_channel(kind) == channel)
			return true;
	}
	return false;
}

/* Present the client's token, and then make all attempts. */
static void
request_all(const Request *req)
{
	const SessionToken *client = renew_first_token();
	ServiceRequest own = {.identity = client->identity, .auth = client->auth};

	for (ServiceKind kind = 0; kind < SERVICE_COUNT; kind++)
	{
		ServiceRequest forged;

		own.kind = kind;
		forged = own;
		forged.identity =
			(Identity) {.kind = IDENTITY_CN, .user = BYTES_LITERAL("victim")};
		attempt("own", service_channel(kind), own, req);
		attempt("forged", service_channel(kind), forged, req);
		forged = own;
		forged.auth.mac[0] ^= 1;
		attempt("unsigned", service_channel(kind), forged, req);
		for (MailboxChannel other = 0; other < MAILBOX_CHANNELS; other++)
		{
			if (other != service_channel(kind) && has_services(other))
				attempt("misrouted", other, own, req);
		}
	}
	elog_info("all services were requested");
}

/* Runs in place of dispatch_request(). */
void
__wrap_dispatch_request(Request *req, Bytes message)
{
	keep_first_token(req);
	if (message.len > 0 &&
		memmem(message.data, message.len, TRIGGER, strlen(TRIGGER)) != NULL)
		request_all(req);
	__real_dispatch_request(req, message);
}
