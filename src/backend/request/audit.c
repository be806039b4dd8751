/*
 * audit.c
 *    Tells modules with an audit sink what clients ask for, and what is
 *    decided.
 *
 * An event is sent when the decision is made, before anything is carried out,
 * so that it is not lost with a client that goes away.  The authenticator
 * writes the event of each login that it receives
 * (authn/authenticator/login.c).
 *
 * The backend writes what was requested and decided.  The authenticator adds
 * the user and the address, because it knows them better
 * (authn/authenticator/auditqueue.c).
 *
 * A permitted request names all of its keys, in several events if necessary, so
 * that padding hides none.  A refused request names only what was refused, and
 * nothing of its contents if it has no user, so that it cannot fill the disk.
 *
 * Waiting events are sent in batches, and the replies come in the same order.
 * If a sink is slow, MAX_EVENTS wait in this process, plus the rest of one
 * request's.  Then further events are lost and counted, or, with
 * audit_required, their requests are refused.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "lib/base64.h"
#include "lib/jsontext.h"
#include "lib/utf8.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "audit.h"
#include "authn/fingerprint.h"
#include "authn/sessiontoken.h"
#include "authstore/permchanges.h"
#include "authz/denials.h"
#include "common/modulewire.h"
#include "request/handler.h"
#include "request/lifecycle.h"
#include "request/request_internal.h"
#include "servicecall.h"
#include "state/alarm/alarm.h"
#include "storage/ipc/control.h"

#define MAX_EVENTS 1000
/*
 * Keys that do not fit go into further events; one key always fits.  With an
 * identity of the greatest size, an event must fit into a request to the
 * authenticator.
 */
#define MAX_EVENT_BYTES (13 * 1024)
#define MAX_KEY_BYTES 512

typedef struct AuditEvent
{
	STAILQ_ENTRY(AuditEvent) link;
	Request *req;		 /* NULL: it has ended */
	SessionToken *token; /* a reference; NULL: it has no user */
	Buf text;
} AuditEvent;

/* the last member of an event: an array, which may go on in further events */
typedef struct EventList
{
	Buf *out;
	const char *name;
	Bytes head;		 /* the members before it */
	size_t event_at; /* in out, of the last event */
	bool has_items;	 /* in that event */
	Buf item;		 /* the object that is being written */
} EventList;

/* events for which the authenticator has not replied yet, oldest first */
static STAILQ_HEAD(, AuditEvent) events = STAILQ_HEAD_INITIALIZER(events);
static uint32_t nevents;
/* the first nsent events are with the authenticator */
static uint32_t nsent;

/* set by audit_init() */
static AuditSettleFn settle;

static ErrCode note_decision(Request *req, const StoreVersion *v,
							 const AccessList *access, ErrCode error,
							 bool is_enforced);
static ErrCode queue_decision(Request *req, Bytes text, ErrCode error);
static void put_parts(Buf *out, const PermStatement *s, Bytes members,
					  ErrCode error);
static void add_unchecked_login(Request *req);
static PolicySource find_source(const Request *req, const StoreVersion *v,
								const AccessOp *failed);
static CredentialInfo presented_token(const Request *req);
static bool is_on(const Request *req);
static const char *class_of(const Request *req, const AccessList *access,
							ErrCode error);
static void put_change(Buf *out, const LogOp *op);
static void put_auth_change(Buf *out, const LogOp *op);
static void put_needs(Buf *out, const AccessOp *ops, const AccessGrant *grants,
					  uint32_t nops);
static void put_permissions(Buf *out, Bytes encoded);
static void put_role(EventList *list, const RoleDef *role);
static void put_user(EventList *list, const UserDef *user);
static void begin_change(EventList *list, const char *change,
						 const char *member, Bytes name);
static void put_permission(Buf *out, uint32_t perm_type);
static EventList list_begin(Buf *out, const char *name);
static void list_add(EventList *list);
static void list_end(const EventList *list);
static bool put_need(Buf *out, const AccessOp *op, const AccessGrant *grant);
static void put_range(Buf *out, const KeyRange *range);
static void put_key(Buf *out, const char *name, Bytes key);
static bool add_event(Request *req, Bytes text);
static void send_events(void);
static void on_kept(Request *none, const ServiceRequest *service,
					const AuthReply *reply);
static void publish_unsent(void);
static void finish_first(bool is_kept);

void
audit_init(AuditSettleFn fn)
{
	settle = fn;
}

ErrCode
audit_decision(Request *req, const StoreVersion *v, const AccessList *access,
			   ErrCode error)
{
	return note_decision(req, v, access, error, true);
}

ErrCode
audit_unenforced(Request *req, const StoreVersion *v, const AccessList *access,
				 ErrCode error)
{
	return note_decision(req, v, access, error, false) == ERR_NOT_AUDITED ?
			   ERR_NOT_AUDITED :
			   ERR_NONE;
}

bool
audit_is_awaited(Request *req, ErrCode *error)
{
	/*
	 * Many events could displace those of later requests.  But no request waits
	 * behind the backlog of a slow module.
	 */
	const bool would_displace = req->audit.nevents > AUDIT_MAX_BATCH &&
								req->audit.nevents > nevents / 2 &&
								!request_is_stream(req);

	*error = req->audit.has_failed && guc_audit_required ? ERR_NOT_AUDITED :
														   ERR_NONE;
	req->audit.delays_response = (guc_audit_required || would_displace) &&
								 req->audit.nevents > 0 &&
								 !req->audit.has_failed;
	return req->audit.delays_response;
}

void
audit_forget(Request *req)
{
	AuditEvent *event;

	if (req->audit.login_name != NULL &&
		req->response.error != ERR_AUTH_NOT_ENABLED &&
		control_hooks_have(MODULE_AUDIT))
		add_unchecked_login(req);
	if (req->audit.nevents == 0)
		return;
	STAILQ_FOREACH (event, &events, link)
	{
		if (event->req == req)
			event->req = NULL;
	}
	req->audit.nevents = 0;
}

uint32_t
audit_pending(void)
{
	return nevents;
}

bool
requests_need_audit(void)
{
	return guc_audit_required && nevents > 0;
}

/* A refusal is noted for the console even if no module keeps an audit. */
static ErrCode
note_decision(Request *req, const StoreVersion *v, const AccessList *access,
			  ErrCode error, bool is_enforced)
{
	AccessReport report = {.failed = NULL};
	PolicySource source = {.module = BYTES_EMPTY};
	CredentialInfo token = {.is_known = false};
	Buf members;
	Buf text;

	if (error != ERR_NONE)
	{
		(void) explain_decision(v, &req->auth.identity, access, &report);
		source = find_source(req, v, report.failed);
		token = presented_token(req);
		denials_note(&(DenialCause) {
			.rpc = (uint16_t) req->rpc->id,
			.user = req->auth.identity.user,
			.failed = report.failed,
			.source = source,
			.error = error,
			.is_enforced = is_enforced,
			.token = token,
			.password = token_password(v, &req->auth.identity),
		});
	}
	if (!is_on(req))
		return error;
	if (error == ERR_NONE)
		(void) explain_decision(v, &req->auth.identity, access, &report);
	buf_init(&text, request_scratch(req));
	buf_init(&members, text.mcx);
	buf_printf(&members, ",\"decision\":\"%s\"",
			   error == ERR_NONE ? "permitted" : "denied");
	if (error != ERR_NONE)
	{
		buf_printf(&members, ",\"error\":");
		jsontext_put_string(&members, bytes_from_cstr(err_info(error)->text));
	}
	/* the authenticator names a token only together with its user */
	if (token.is_known && req->auth.identity.kind == IDENTITY_NONE)
	{
		buf_printf(&members, ",\"refused_token\":\"");
		buf_put_hex(&members,
					bytes_make(token.fingerprint, sizeof(token.fingerprint)));
		buf_put_u8(&members, '"');
	}
	if (!is_enforced)
		buf_printf(&members, ",\"enforced\":false");
	if (source.module.len > 0)
		put_key(&members, "module", source.module);
	if (source.rule.len > 0)
		put_key(&members, "rule", source.rule);
	buf_append(&members, req->audit.members.data, req->audit.members.len);
	if (access->op != NULL && access->op->kind == LOGOP_STATEMENT)
	{
		put_parts(&text, &access->op->statement, buf_bytes(&members), error);
		return queue_decision(req, buf_bytes(&text), error);
	}
	buf_printf(&text,
			   "\"class\":\"%s\",\"rpc\":", class_of(req, access, error));
	/* one search finds every new password, whichever statement has set it */
	if (access->op != NULL && logop_changes_password(access->op))
		buf_printf(&text, "\"Auth/UserChangePassword\"");
	else
		buf_printf(&text, "\"%s/%s\"", strrchr(req->rpc->service, '.') + 1,
				   req->rpc->method);
	buf_append(&text, members.data, members.len);
	if (error == ERR_NONE || req->auth.identity.kind != IDENTITY_NONE)
	{
		if (access->op != NULL)
			put_change(&text, access->op);
		if (access->scan != NULL)
			put_needs(&text,
					  &(AccessOp) {.need = NEED_READ, .range = *access->scan},
					  NULL, 1);
		else if (error == ERR_NONE)
			put_needs(&text, access->ops, report.grants, access->n);
		else if (report.failed != NULL)
			put_needs(&text, report.failed, NULL, 1);
	}
	return queue_decision(req, buf_bytes(&text), error);
}

/* Queue the events of a decision.  Returns `error`, or ERR_NOT_AUDITED. */
static ErrCode
queue_decision(Request *req, Bytes text, ErrCode error)
{
	/*
	 * permissions may be checked twice, as before and after hashing a password
	 */
	if (!request_is_stream(req) && bytes_equal(text, req->audit.last_event))
		return error;
	if (!add_event(req, text))
		return guc_audit_required ? ERR_NOT_AUDITED : error;
	req->audit.last_event = text;
	return error;
}

/*
 * An event with these members for each part of a statement, under the name of
 * etcd's call for that change.  So one search finds a change, however it was
 * made.  Of a statement that is denied, only the first part is noted.
 */
static void
put_parts(Buf *out, const PermStatement *s, Bytes members, ErrCode error)
{
	static const char *const calls[] = {
		[PERMSTATEMENT_CREATE_USER] = "Auth/UserAdd",
		[PERMSTATEMENT_DROP_USER] = "Auth/UserDelete",
		[PERMSTATEMENT_CREATE_ROLE] = "Auth/RoleAdd",
		[PERMSTATEMENT_DROP_ROLE] = "Auth/RoleDelete",
		[PERMSTATEMENT_GRANT_ROLE] = "Auth/UserGrantRole",
		[PERMSTATEMENT_GRANT_ROLE_UNTIL] = "Console/Administer",
		[PERMSTATEMENT_REVOKE_ROLE] = "Auth/UserRevokeRole",
		[PERMSTATEMENT_GRANT_KEYS] = "Auth/RoleGrantPermission",
		[PERMSTATEMENT_REVOKE_KEYS] = "Auth/RoleRevokePermission",
		[PERMSTATEMENT_LIMIT_ROLE] = "Console/Administer",
	};

	for (PermPart part = permstatement_parts(s); permstatement_next(&part);)
	{
		const LogOp op = permstatement_part_op(&part);

		Assert(part.kind < lengthof(calls));
		buf_printf(out, "\"class\":\"%s\",\"rpc\":\"%s\"",
				   error == ERR_NONE ? "auth" : "denied", calls[part.kind]);
		buf_append(out, members.data, members.len);
		put_auth_change(out, &op);
		if (part.kind == PERMSTATEMENT_REVOKE_KEYS)
			put_permission(out, op.role.perm_type);
		buf_put_u8(out, '\n');
		if (error != ERR_NONE)
			break;
	}
}

/*
 * The event of a login that has failed or was cancelled before the
 * authenticator got it.
 */
static void
add_unchecked_login(Request *req)
{
	ErrCode error =
		req->response.error != ERR_NONE ? req->response.error : ERR_NOT_CHECKED;
	Buf text;

	buf_init(&text, req->mcx);
	buf_printf(
		&text,
		"\"class\":\"logins\",\"rpc\":\"Auth/Authenticate\",\"decision\":\"denied\",\"name\":");
	jsontext_put_string(&text, bytes_from_cstr(req->audit.login_name));
	buf_printf(&text, ",\"error\":");
	jsontext_put_string(&text, bytes_from_cstr(err_info(error)->text));
	(void) add_event(req, buf_bytes(&text));
}

/*
 * The module and the rule behind a refusal; empty if it has another reason.  A
 * module either leaves the client without an identity, or denies a need.
 */
static PolicySource
find_source(const Request *req, const StoreVersion *v, const AccessOp *failed)
{
	Cursor refusal = cursor_make(buf_bytes(&req->auth.refusal));
	PolicySource source;

	if (req->auth.identity_error == ERR_NONE)
		return explain_find_source(v, &req->auth.identity, failed,
								   req->auth.token == NULL ?
									   BYTES_EMPTY :
									   buf_bytes(&req->auth.token->sources));
	if (req->auth.identity_error != ERR_INVALID_AUTH_TOKEN &&
		policy_next_source(&refusal, &source))
		return source;
	return (PolicySource) {.module = BYTES_EMPTY};
}

/* Describe the token of a request, even if it has not given an identity. */
static CredentialInfo
presented_token(const Request *req)
{
	const Credentials *credentials = &req->protocol.credentials;

	if (!credentials->has_token || credentials->token.len == 0)
		return (CredentialInfo) {.is_known = false};
	return req->auth.identity.credential.is_known ?
			   req->auth.identity.credential :
			   fingerprint_token(credentials->token);
}

/*
 * RPCs without a user do not count: health checks come every second, and read
 * nothing.
 */
static bool
is_on(const Request *req)
{
	return control_hooks_have(MODULE_AUDIT) &&
		   (req->rpc->flags & RPC_FLAG_OPEN) == 0;
}

/* The class of an audit event: denied, auth, writes or reads. */
static const char *
class_of(const Request *req, const AccessList *access, ErrCode error)
{
	if (error != ERR_NONE)
		return "denied";
	if (strcmp(req->rpc->service, "etcdserverpb.Auth") == 0 ||
		(access->op != NULL &&
		 logop_has(access->op->kind, OP_CHANGES_AUTH | OP_ENDS_TOKEN)))
		return "auth";
	/* LeaseGrant writes, although it needs no permission on a key */
	if (req->rpc->id == RPC_LEASE_LEASE_GRANT)
		return "writes";
	for (uint32_t i = 0; i < access->n; i++)
	{
		const AccessOp *op = &access->ops[i];

		if (op->need == NEED_WRITE || op->need == NEED_LEASE_WRITE ||
			op->need == NEED_ADMIN ||
			(op->need == NEED_ROLE_OR_ADMIN &&
			 bytes_equal_cstr(op->name, AUTH_ROLE_COMPACT)))
			return "writes";
	}
	return "reads";
}

/* What the operation changes, and how. */
static void
put_change(Buf *out, const LogOp *op)
{
	switch (op->kind)
	{
		case LOGOP_ANY_KV:
		case LOGOP_LEASE_REVOKE:
		case LOGOP_LEASE_RENEW:
			/* put_needs() names the keys and the lease */
			break;
		case LOGOP_COMPACT:
			buf_printf(out, ",\"revision\":%" PRId64, op->compact_revision);
			break;
		case LOGOP_LEASE_GRANT:
			/* it is permitted before the lease has an id */
			break;
		case LOGOP_ANY_AUTH:
			put_auth_change(out, op);
			break;
		case LOGOP_TOKEN_REVOKE:
			buf_printf(out, ",\"target_token\":\"");
			buf_put_hex(
				out, bytes_make(op->authenticate.token_hash, TOKEN_HASH_BYTES));
			buf_put_u8(out, '"');
			break;
		case LOGOP_LOGOUT:
			/* it has no target but the session that sends it */
			break;
		case LOGOP_ALARM:
			buf_printf(out, ",\"alarm\":\"%s\",\"action\":\"%s\"",
					   alarm_name(op->alarm.type),
					   op->alarm.is_on ? "raise" : "clear");
			buf_printf(out, ",\"target_member\":\"%" PRIx64 "\"",
					   op->alarm.member_id);
			break;
		case LOGOP_MEMBER_ADD:
		case LOGOP_MEMBER_REMOVE:
		case LOGOP_MEMBER_UPDATE:
		case LOGOP_MEMBER_PROMOTE:
			buf_printf(out, ",\"target_member\":\"%" PRIx64 "\"",
					   op->change.id);
			if (op->change.peer_urls.len > 0)
				put_key(out, "peer_urls", op->change.peer_urls);
			break;
		case LOGOP_USAGE_DISCARD:
			put_key(out, "subjects", op->discard.subjects);
			break;
		case LOGOP_FORMAT:
			buf_printf(out, ",\"data_format\":%" PRIu32, op->format.number);
			break;
		case LOGOP_LEASE_CHECKPOINT:
		case LOGOP_LOGIN:
		case LOGOP_ISSUER:
		case LOGOP_LOGINS_USED:
		case LOGOP_LOGINS_EXPIRED:
		case LOGOP_USAGE:
		case LOGOP_MEMBER_PUBLISH:
		case LOGOP_QUOTA_REACHED:
		case LOGOP_CORRUPT_CHECK:
			/* no client can request these */
			break;
	}
}

/* Which users and roles are changed, and how. */
static void
put_auth_change(Buf *out, const LogOp *op)
{
	AuthTarget target = logop_auth_target(op);

	if (target.user != NULL)
		put_key(out, "target_user", *target.user);
	if (target.role != NULL)
		put_key(out, "target_role", *target.role);
	if (target.action != NULL)
		buf_printf(out, ",\"action\":\"%s\"", target.action);
	if (target.until_s != NULL)
		buf_printf(out, ",\"until\":%" PRId64, *target.until_s);
	if (target.perm_type != NULL)
		put_permission(out, *target.perm_type);
	if (target.range != NULL)
		put_range(out, target.range);
	if (target.prefix != NULL)
		put_key(out, "prefix", *target.prefix);
	if (target.max_bytes != NULL)
		buf_printf(out, ",\"max_bytes\":%" PRId64, *target.max_bytes);
	if (target.changes != NULL)
		put_permissions(out, *target.changes);
	if (target.certificate != NULL)
	{
		put_key(out, "target_serial", target.certificate->serial);
		put_key(out, "target_issuer", target.certificate->issuer);
	}
}

/* Append the member "keys" to the event in out.  grants may be NULL. */
static void
put_needs(Buf *out, const AccessOp *ops, const AccessGrant *grants,
		  uint32_t nops)
{
	EventList list = list_begin(out, "keys");

	for (uint32_t i = 0; i < nops; i++)
	{
		if (put_need(&list.item, &ops[i], grants != NULL ? &grants[i] : NULL))
			list_add(&list);
	}
	list_end(&list);
}

/*
 * Append the member "changes": each changed role and user with all that it has.
 */
static void
put_permissions(Buf *out, Bytes encoded)
{
	EventList list = list_begin(out, "changes");
	PermChanges changes;

	if (!permchanges_decode(encoded, out->mcx, &changes))
		return;
	for (uint32_t i = 0; i < changes.nroles; i++)
		put_role(&list, &changes.roles[i]);
	for (uint32_t i = 0; i < changes.nusers; i++)
		put_user(&list, &changes.users[i]);
	for (uint32_t i = 0; i < changes.ndropped; i++)
	{
		begin_change(&list, "drop role", "target_role",
					 changes.dropped_roles[i]);
		list_add(&list);
	}
	list_end(&list);
}

static void
put_role(EventList *list, const RoleDef *role)
{
	begin_change(list, "set role", "target_role", role->name);
	list_add(list);
	for (uint32_t i = 0; i < role->nperms; i++)
	{
		begin_change(list, "permission", "target_role", role->name);
		put_permission(&list->item, role->perms[i].perm_type);
		put_range(&list->item, &role->perms[i].range);
		list_add(list);
	}
	for (uint32_t i = 0; i < role->nlimits; i++)
	{
		begin_change(list, "limit", "target_role", role->name);
		put_key(&list->item, "prefix", role->limits[i].prefix);
		buf_printf(&list->item, ",\"max_bytes\":%" PRId64,
				   role->limits[i].max_bytes);
		list_add(list);
	}
}

static void
put_user(EventList *list, const UserDef *user)
{
	begin_change(list, "set user", "target_user", user->name);
	list_add(list);
	for (uint32_t i = 0; i < user->nroles; i++)
	{
		begin_change(list, "membership", "target_user", user->name);
		put_key(&list->item, "target_role", user->roles[i].role);
		buf_printf(&list->item, ",\"until\":%" PRId64, user->roles[i].until_s);
		list_add(list);
	}
}

static void
begin_change(EventList *list, const char *change, const char *member,
			 Bytes name)
{
	buf_printf(&list->item, "{\"change\":\"%s\"", change);
	put_key(&list->item, member, name);
}

static void
put_permission(Buf *out, uint32_t perm_type)
{
	static const char *const permissions[] = {
		[PERM_READ] = "read",
		[PERM_WRITE] = "write",
		[PERM_READWRITE] = "readwrite",
	};

	if (perm_type < lengthof(permissions))
		buf_printf(out, ",\"permission\":\"%s\"", permissions[perm_type]);
}

static EventList
list_begin(Buf *out, const char *name)
{
	return (EventList) {.out = out,
						.name = name,
						.head = mcx_bytes_dup(out->mcx, buf_bytes(out)),
						.item.mcx = out->mcx};
}

/*
 * Close the object in list->item, and move it to the list.  At MAX_EVENT_BYTES,
 * begin a further event with the same members on a new line.
 */
static void
list_add(EventList *list)
{
	Buf *out = list->out;

	buf_put_u8(&list->item, '}');
	if (list->has_items &&
		out->len - list->event_at + list->item.len > MAX_EVENT_BYTES)
	{
		buf_printf(out, "]\n");
		list->event_at = out->len;
		buf_append(out, list->head.data, list->head.len);
		buf_printf(out, ",\"continued\":true");
		list->has_items = false;
	}
	if (list->has_items)
		buf_put_u8(out, ',');
	else
		buf_printf(out, ",\"%s\":[", list->name);
	buf_append(out, list->item.data, list->item.len);
	list->item.len = 0;
	list->has_items = true;
}

static void
list_end(const EventList *list)
{
	if (list->has_items)
		buf_put_u8(list->out, ']');
}

/* Begin the object of a need.  False if it concerns no keys. */
static bool
put_need(Buf *out, const AccessOp *op, const AccessGrant *grant)
{
	bool writes = op->need == NEED_WRITE || op->need == NEED_LEASE_WRITE;

	if (op->need == NEED_LEASE_READ || op->need == NEED_LEASE_WRITE)
		buf_printf(out, "{\"access\":\"%s\",\"lease\":\"%" PRIx64 "\"",
				   writes ? "write" : "read", (uint64_t) op->lease);
	else if (op->need == NEED_READ || op->need == NEED_WRITE)
	{
		buf_printf(out, "{\"access\":\"%s\"", writes ? "write" : "read");
		put_range(out, &op->range);
	}
	else
		return false;
	if (grant != NULL && grant->role.len > 0)
	{
		buf_printf(out, ",\"role\":");
		jsontext_put_string(out, grant->role);
	}
	return true;
}

static void
put_range(Buf *out, const KeyRange *range)
{
	put_key(out, "key", range->begin);
	if (range->kind != KEYRANGE_POINT)
		put_key(out, "range_end", keyrange_wire_end(range));
}

/* A key or a name.  In base64, as name_base64, if it is no UTF-8. */
static void
put_key(Buf *out, const char *name, Bytes key)
{
	bool is_cut = key.len > MAX_KEY_BYTES;
	char text[BASE64_CHARS(MAX_KEY_BYTES)];

	if (is_cut)
		key.len = MAX_KEY_BYTES;
	if (utf8_is_valid(key))
	{
		buf_printf(out, ",\"%s\":", name);
		jsontext_put_string(out, key);
	}
	else
		buf_printf(out, ",\"%s_base64\":\"%.*s\"", name,
				   (int) base64_encode(BASE64_PLAIN, key, text), text);
	if (is_cut)
		buf_printf(out, ",\"%s_is_cut\":true", name);
}

/*
 * Queue an event for the audit, with its continuations on the further lines of
 * text.  If the queue is full, mark the request and return false.
 */
static bool
add_event(Request *req, Bytes text)
{
	/* the many events of one statement must not refuse its own later ones */
	if (nevents - (request_is_stream(req) ? 0 : req->audit.nevents) >=
		MAX_EVENTS)
	{
		counter_add(COUNTER_AUDIT_LOST, 1);
		req->audit.has_failed = true;
		return false;
	}
	for (size_t at = 0; at < text.len;)
	{
		const uint8_t *end = memchr(text.data + at, '\n', text.len - at);
		size_t len = (end != NULL ? (size_t) (end - text.data) : text.len) - at;
		AuditEvent *event = xcalloc(1, sizeof(*event));

		event->req = req;
		event->token = sessiontoken_retain(req->auth.token);
		buf_append(&event->text, text.data + at, len);
		req->audit.nevents++;
		nevents++;
		STAILQ_INSERT_TAIL(&events, event, link);
		at += len + 1;
	}
	if (nsent == 0)
		send_events();
	publish_unsent();
	return true;
}

/* Send the first events of the same user, if there are any. */
static void
send_events(void)
{
	const AuditEvent *first = STAILQ_FIRST(&events);
	const AuditEvent *event;
	Buf lines;

	buf_init(&lines, NULL);
	STAILQ_FOREACH (event, &events, link)
	{
		if (nsent == AUDIT_MAX_BATCH ||
			(nsent > 0 && lines.len + event->text.len > MAX_EVENT_BYTES) ||
			event->token != first->token)
			break;
		if (nsent > 0)
			buf_put_u8(&lines, '\n');
		buf_append(&lines, event->text.data, event->text.len);
		nsent++;
	}
	if (nsent > 0)
	{
		ServiceRequest service = {.kind = SERVICE_AUDIT,
								  .events = buf_bytes(&lines)};

		(void) servicecall_start(NULL, first->token, &service, on_kept);
	}
	buf_free(&lines);
}

/* The authenticator has replied for the events that were sent. */
static void
on_kept(Request *none, const ServiceRequest *service, const AuthReply *reply)
{
	Assert(none == NULL && service->kind == SERVICE_AUDIT && nsent > 0);
	for (; nsent > 0; nsent--)
		finish_first(reply->error == ERR_NONE);
	send_events();
	publish_unsent();
}

/* The postmaster counts them as lost if this process ends or is killed. */
static void
publish_unsent(void)
{
	if (control_self() != NULL)
		atomic_store(&control_self()->unsent_events, nevents - nsent);
}

/*
 * Remove the oldest event, which was kept or lost, and continue its request if
 * that waits for the audit.
 */
static void
finish_first(bool is_kept)
{
	AuditEvent *event = STAILQ_FIRST(&events);
	Request *req = event->req;

	Assert(nevents > 0 && settle != NULL);
	STAILQ_REMOVE_HEAD(&events, link);
	nevents--;
	sessiontoken_release(event->token);
	buf_free(&event->text);
	free(event);
	if (!is_kept)
		counter_add(COUNTER_AUDIT_LOST, 1);
	if (req == NULL)
		return;
	req->audit.nevents--;
	req->audit.has_failed |= !is_kept;
	/* a stream does not go on without its audit */
	if (req->audit.has_failed && guc_audit_required && request_is_stream(req) &&
		!req->audit.delays_response)
		settle(req, request_fail(req, ERR_NOT_AUDITED));
	else if (req->audit.delays_response &&
			 (req->audit.nevents == 0 || req->audit.has_failed))
		settle(req, request_end(req));
}
