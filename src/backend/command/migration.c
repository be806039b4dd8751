/*
 * migration.c
 *    Migration.Follow, by which clav_follow copies an etcd into this cluster.
 */
#include "server.h"

/* libraries */
#include "clavigerpb.pb-c.h"

/* lib and utils */
#include "lib/codec.h"
#include "lib/pbwire.h"
#include "utils/guc.h"

/* this layer and below */
#include "authn/hba/hba_check.h"
#include "authn/password.h"
#include "authstore/authstore.h"
#include "command/accesspolicy.h"
#include "command/command.h"
#include "net/tls/tls.h"
#include "readpinned.h"
#include "request/handler.h"
#include "request/quota.h"
#include "storage/ipc/published.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/workmem.h"

/* fields of FollowResponse */
enum
{
	RESPONSE_STATE = 2,
	RESPONSE_USER,
	RESPONSE_AUTH_ENABLED,
	RESPONSE_NUSERS,
	RESPONSE_STORED_BYTES,
	RESPONSE_QUOTA_BYTES,
	RESPONSE_MAX_REQUEST_BYTES,
	RESPONSE_POLICY = 10
};

static bool hashes_are_etcds(const FollowOp *op);
static ReqResult read_state(Request *req);
static ErrCode put_state(Request *req, const StoreVersion *v);
static ErrCode put_policy(Request *req, const StoreVersion *v);
static Bytes without_keys(Bytes file, MemContext *mcx);
static uint64_t count_key_users(const StoreVersion *v);

/* Propose the operation, or without one, read the state linearizably. */
ReqResult
command_follow(Request *req)
{
	const Clavigerpb__FollowRequest *message = req->message;
	Codec c = codec_decoder(
		bytes_make(message->operation.data, message->operation.len), NULL);
	LogOp op = {.kind = LOGOP_FOLLOW};

	if (message->operation.len == 0)
		return request_read_barrier(req, read_state);
	if (!followop_code(&c, &op.follow) || cursor_left(&c.cur) != 0 ||
		!hashes_are_etcds(&op.follow))
		return request_fail(req, ERR_FOLLOW_INVALID);
	if (op.follow.permissions.len > 0)
		op.kind = LOGOP_FOLLOW_AUTH;
	return request_propose(req, &op, NULL);
}

/* Is each password hash a bcrypt hash of an acceptable cost? */
static bool
hashes_are_etcds(const FollowOp *op)
{
	Codec passwords = codec_decoder(op->passwords.items, NULL);
	FollowPassword password;

	while (followop_code_password(&passwords, &password))
	{
		if (password.phc.len > 0 && !password_is_bcrypt(password.phc))
			return false;
	}
	return true;
}

/* Called after the read barrier. */
static ReqResult
read_state(Request *req)
{
	return readpinned_run_need(req, NEED_ADMIN, BYTES_EMPTY, put_state);
}

/* Write the fields of the response. */
static ErrCode
put_state(Request *req, const StoreVersion *v)
{
	const Clavigerpb__FollowRequest *message = req->message;
	Buf *out = &req->response.body;
	Buf encoded = {.mcx = req->mcx};
	FollowState state = v->follow;

	(void) followop_code_state(&(Codec) {.out = &encoded}, &state);
	pbwire_put_bytes(out, RESPONSE_STATE, buf_bytes(&encoded));
	pbwire_put_bytes(out, RESPONSE_USER, req->auth.identity.user);
	pbwire_put_uint(out, RESPONSE_AUTH_ENABLED, v->auth_enabled);
	pbwire_put_uint(out, RESPONSE_NUSERS, count_key_users(v));
	pbwire_put_uint(out, RESPONSE_STORED_BYTES, raftstatus_used_bytes(v));
	pbwire_put_uint(out, RESPONSE_QUOTA_BYTES, raftstatus_capacity_bytes());
	pbwire_put_uint(out, RESPONSE_MAX_REQUEST_BYTES,
					(uint64_t) guc_max_request_bytes);
	return message->wants_policy ? put_policy(req, v) : ERR_NONE;
}

/* Describe whom this member serves, by the rules and CAs that are in force. */
static ErrCode
put_policy(Request *req, const StoreVersion *v)
{
	AccessPolicy policy = {
		.has_hba = hba_current() != NULL,
		.hba_maps = hba_maps_text(),
		.capacity_bytes = (int64_t) raftstatus_capacity_bytes(),
		.max_connections = workmem_totals()->max_slots[POOL_CLIENT],
		.max_user_leases = quota_leases_per_user(v),
	};
	Buf published = {.mcx = req->mcx};
	Buf rules = {.mcx = req->mcx};
	Buf encoded = {.mcx = req->mcx};
	Codec c = codec_encoder(&encoded);
	TlsTrust trust = {0};
	const HbaModule *module;

	accesspolicy_take_settings(&policy, req->mcx);
	/* the postmaster may be replacing the text, so the client should retry */
	if (accesspolicy_has_tls(&policy) &&
		(!published_get(PUBLISHED_TRUST, &published) ||
		 !tls_trust_split(buf_bytes(&published), &trust)))
		return ERR_TOO_MANY_REQUESTS;
	policy.trusted_cas = without_keys(trust.authorities, req->mcx);
	policy.revocation_lists = without_keys(trust.lists, req->mcx);
	if (policy.has_hba)
		hba_put_rules(hba_current(), &rules);
	policy.hba_rules = buf_bytes(&rules);
	for (uint32_t i = 0; (module = hba_hook_module(i)) != NULL; i++)
		namelist_add(&policy.modules, bytes_from_cstr(module->module),
					 req->mcx);
	accesspolicy_take_state(&policy, v, req->mcx);
	(void) accesspolicy_code(&c, &policy);
	pbwire_put_bytes(&req->response.body, RESPONSE_POLICY, buf_bytes(&encoded));
	return ERR_NONE;
}

/*
 * The blocks of a PEM file, apart from private keys that somebody has stored
 * beside the certificates.  A file without any block is DER, and stays whole.
 */
static Bytes
without_keys(Bytes file, MemContext *mcx)
{
	const char *rest = mcx_strndup(mcx, file.data, file.len);
	const char *begin = strstr(rest, "-----BEGIN ");
	const char *end;
	Buf blocks = {.mcx = mcx};

	if (begin == NULL)
		return file;
	for (; begin != NULL && (end = strstr(begin, "-----END ")) != NULL;
		 begin = strstr(end, "-----BEGIN "))
	{
		const size_t label_len = strcspn(end, "\n");

		if (memmem(end, label_len, "KEY", 3) == NULL)
			buf_printf(&blocks, "%.*s\n", (int) (end + label_len - begin),
					   begin);
	}
	return buf_bytes(&blocks);
}

/* Count the users who have root's role, or one that is not predefined. */
static uint64_t
count_key_users(const StoreVersion *v)
{
	uint64_t n = 0;

	COWTREE_FOREACH (item, &v->users)
	{
		const UserEntry *user = container_of(item, UserEntry, item);

		n += !user_has_only_maintenance_roles(user);
	}
	return n;
}
