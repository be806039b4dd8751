/*
 * validate.c
 *    Validates tokens: finds the user of a token, and that user's policy.
 *
 *  token --> simple token ---------.
 *        \-> JWT of the server ----+--> HBA rules --> policy of modules
 *         \-> module of a rule ----'                      |
 *                                   session authorization, reply
 *
 * authn/tokenlookup.c finds the user of one of the server's own tokens.  In a
 * cluster this member may lag behind, so that it has not yet applied the login
 * that made the token, or the new password of its user.  So a backend first
 * sends SERVICE_TOKEN_IF_KNOWN, which refuses nothing, and repeats its request
 * after a read barrier (request/authbarrier.c).
 *
 * A token that is not the server's own may be one of another issuer.  Its check
 * can be slow, so the backend must request it separately
 * (SERVICE_ISSUER_TOKEN).  externaltoken.c calls the modules of the rules.
 *
 * Then the modules of the setting `modules` may give the user a policy.  They
 * also get the user of a connection without a token (SERVICE_CONNECTION_USER).
 *
 * Nothing is kept after the reply.  When a session authorization is stale, its
 * backend asks again and the same steps run.  For a token of the server, the
 * old record then replaces the lookup, because the token may have expired.
 * It also stands in for another issuer while nothing that concerns it changes.
 *
 * EXPLAIN ACCESS.  The user whom the console names takes the same steps as the
 * user of a token.  The result is only a text: the backend gets no session
 * authorization for that user, and nothing is counted.
 *
 * Snapshot.  Backends cannot read the password hashes of users
 * (authstore/hashcipher.h).  For a client that may take a snapshot, the
 * authenticator decrypts them.  It also makes the key of an encrypted snapshot.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "auditlimit.h"
#include "authenticator.h"
#include "authn/connauth.h"
#include "authn/hba/hba_check.h"
#include "authn/token_simple.h"
#include "authn/tokencache.h"
#include "authn/tokenlookup.h"
#include "authstore/authstore.h"
#include "authstore/hashcipher.h"
#include "authstore/passwordpair.h"
#include "authstore/tokenvalid.h"
#include "common/policy.h"
#include "storage/cow/store.h"
#include "storage/encryption/keyring.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/raftstatus.h"

#define RECENT_LOGIN_S 60
/* between two checks by a module that names no interval */
#define RECHECK_S 60

/* a check, until its reply is sent; on the heap */
typedef struct TokenWork
{
	AuthRequester requester;
	HbaOrigin origin;
	MemContext *mcx;
	Bytes request;				/* as it was encoded; in mcx */
	ServiceRequest service;		/* borrows from it */
	uint64_t check_generation;	/* sessionauth_generation() at the start */
	uint64_t issuer_generation; /* likewise */
	uint64_t begun_serial;		/* authconfig_hba_serial() at the start */
	AuthReply reply;			/* its texts are in mcx */
	ExplainReply explanation;	/* SERVICE_EXPLAIN; its texts are in mcx */

	/* the modules that may add a policy */
	uint32_t next_hook;
	Bytes module; /* the name of the one that is called; in mcx */
	Buf policy;
	Buf sources; /* of the policy */

	bool has_modules;  /* the result depends on a module */
	int64_t recheck_s; /* the least that one has named; 0: none has */
} TokenWork;

static void serve(const AuthRequester *requester, const ServiceRequest *service,
				  Bytes text);
static void begin_work(const AuthRequester *requester, Bytes request);
static void check_credential(TokenWork *work, const StoreVersion *v);
static bool find_user(const TokenWork *work, const StoreVersion *v,
					  AuthReply *reply);
static bool issuer_still_permits(const TokenWork *work, const StoreVersion *v);
static bool is_renewal(const TokenWork *work);
static void renew(const ServiceRequest *old, const StoreVersion *v,
				  AuthReply *reply);
static void bind_to_roles(TokenWork *work, const StoreVersion *v);
static void send_token_reply(TokenWork *work);
static void explain(TokenWork *work);
static void send_file_key(const AuthRequester *requester);
static void send_hashes(const AuthRequester *requester, Bytes list);
static ErrCode check_recent_login(Bytes token);
static int64_t token_age_s(const StoreVersion *v, Bytes token,
						   const Identity *identity);
static bool check_token(Bytes token, const StoreVersion *v, AuthReply *reply);
static bool verify_jwt(Bytes token, int64_t now_s, JwtClaims *claims);
static bool is_own_token(const StoreVersion *v, Bytes token);
static void call_issuer(TokenWork *work);
static void on_issuer(void *arg, const ExternalToken *result);
static void accept_module_user(TokenWork *work, const ExternalToken *result);
static void call_next_policy(TokenWork *work);
static void on_policy(void *arg, const ModuleReport *response);
static void refuse_user(TokenWork *work, ErrCode error, Bytes rule);
static bool are_all_kept(Bytes roles);
static void finish(TokenWork *work);
static const char *explain_identity(TokenWork *work,
									const ExplainRequest *request);
static bool lets_in(const StoreVersion *v, const HbaOrigin *origin,
					const Identity *identity, const HbaRule *rule);
static bool lets_connection_in(const StoreVersion *v, const HbaOrigin *origin,
							   const Identity *identity, const HbaRule *rule);
static void send_explanation(TokenWork *work);
static void log_refusal(const HbaOrigin *origin, const char *reason);

void
validate_begin(void)
{
	mailbox_serve(MAILBOX_TOKENS);
	mailbox_serve(MAILBOX_ISSUER_TOKENS);
	mailbox_serve(MAILBOX_AUTHENTICATOR);
	mailbox_serve(MAILBOX_VALUE_KEYS);
}

/* Serve the requests of the fair queue for one time slice. */
void
validate_work(void)
{
	MailboxChannel channel;
	MailboxRequest request;
	AuthRequester requester;
	ServiceRequest service;

	while (tokenqueue_next(&channel, &request))
	{
		if (authreply_accept(channel, &request, &requester, &service))
			serve(&requester, &service, request.text);
	}
}

/* Put a new JWT into the token cache, so that its first use is a hit. */
void
validate_preload(Bytes token)
{
	AuthReply reply;

	(void) check_token(token, store_pin(), &reply);
	store_unpin();
}

/* Call the handler of a permitted request.  The handler sends the reply. */
static void
serve(const AuthRequester *requester, const ServiceRequest *service, Bytes text)
{
	switch (service->kind)
	{
		case SERVICE_TOKEN:
		case SERVICE_TOKEN_IF_KNOWN:
		case SERVICE_ISSUER_TOKEN:
		case SERVICE_CONNECTION_USER:
		case SERVICE_EXPLAIN:
			begin_work(requester, text);
			break;
		case SERVICE_RECENT_LOGIN:
			authreply_send_error(requester, check_recent_login(service->token));
			break;
		case SERVICE_STORED_HASHES:
			send_hashes(requester, service->hashes);
			break;
		case SERVICE_FILE_KEY:
			send_file_key(requester);
			break;
		case SERVICE_USAGE:
			authreply_send_error(requester,
								 usagebatch_take(requester, service));
			break;
		default:
			elog_fatal("service %d has no handler", (int) service->kind);
	}
}

/* Whoever has a file key can make a snapshot that passes as authentic. */
static void
send_file_key(const AuthRequester *requester)
{
	Buf key = {0};

	keyring_store_refresh();
	if (keyring_current() == NULL)
		authreply_send_error(requester, ERR_INTERNAL);
	else
	{
		keywrap_make_file_key(keyring_current(), &key);
		authreply_send(requester, &(AuthReply) {.text = buf_bytes(&key)});
	}
	secret_wipe(key.data, key.len);
	buf_free(&key);
}

static void
send_hashes(const AuthRequester *requester, Bytes list)
{
	Buf hashes;

	buf_init(&hashes, NULL);
	if (!hashcipher_list_decrypt(list, &hashes))
		authreply_send_error(requester, ERR_INTERNAL);
	else
		authreply_send(requester, &(AuthReply) {.text = buf_bytes(&hashes)});
	secret_wipe(hashes.data, hashes.len);
	buf_free(&hashes);
}

/*
 * UserChangePassword has no field for the old password, so a recent login
 * stands for it.  During password_grace that login may have used the password
 * which an administrator has replaced because it was stolen.
 */
static ErrCode
check_recent_login(Bytes token)
{
	const StoreVersion *v = store_pin();
	uint8_t phc[AUTH_MAX_PHC_BYTES];
	AuthReply found;
	ErrCode error = ERR_NONE;

	if (!check_token(token, v, &found) || found.error != ERR_NONE ||
		found.identity.kind != IDENTITY_TOKEN ||
		llabs(token_age_s(v, token, &found.identity)) > RECENT_LOGIN_S)
		error = ERR_LOGIN_TOO_OLD;
	else if (passwordpair_split(
				 user_phc(auth_user(v, found.identity.user), phc))
				 .until_s >= clock_realtime_s() - RECENT_LOGIN_S)
		error = ERR_PASSWORD_IN_GRACE;
	secret_wipe(phc, sizeof(phc));
	store_unpin();
	return error;
}

/*
 * For a valid token of the server.  A member that lags applies a login late, so
 * the time of day counts too.  A JWT has only the time of its expiry.
 */
static int64_t
token_age_s(const StoreVersion *v, Bytes token, const Identity *identity)
{
	const int64_t now_s = clock_realtime_s();
	JwtClaims claims;

	if (identity->login_index != 0)
	{
		const SimpleToken *simple = simpletoken_find(v, identity->login_index);
		const int64_t here_s = tokenlookup_age_ms(v, simple) / 1000;
		const int64_t since_issue_s = now_s - simple->issued_ms / 1000;

		return here_s > since_issue_s ? here_s : since_issue_s;
	}
	if (!verify_jwt(token, now_s, &claims))
		return INT64_MAX;
	return now_s - (claims.expires_s - token_jwt_ttl_s(authconfig_jwt()));
}

/* As tokenlookup_find(), with what only the authenticator knows. */
static bool
check_token(Bytes token, const StoreVersion *v, AuthReply *reply)
{
	static const TokenLookupOps ops = {
		.verify_jwt = verify_jwt,
		.unreported_use_ms = token_ttl_unreported_use_ms,
	};

	return tokenlookup_find(v, token, &ops, reply);
}

static bool
verify_jwt(Bytes token, int64_t now_s, JwtClaims *claims)
{
	const char *why;

	if (authconfig_jwt() == NULL)
		return false;
	counter_add(COUNTER_JWT_VERIFICATIONS, 1);
	if (!token_jwt_verify(authconfig_jwt(), token, now_s, claims, &why))
	{
		elog_debug("rejected a JWT: %s", why);
		return false;
	}
	tokencache_add(token, now_s, claims);
	return true;
}

/* ---- the check of a credential ---- */

/* Begin with a copy of an accepted request.  finish() sends the reply. */
static void
begin_work(const AuthRequester *requester, Bytes request)
{
	TokenWork *work = xcalloc(1, sizeof(*work));

	work->requester = *requester;
	work->origin = connauth_origin(requester->slot);
	work->check_generation =
		sessionauth_generation(auxprocess_reload_generation());
	work->issuer_generation = sessionauth_issuer_generation();
	work->begun_serial = authconfig_hba_serial();
	work->mcx = mcx_create(NULL, "token");
	work->request = mcx_bytes_dup(work->mcx, request);
	if (!service_decode(work->request, &work->service))
		elog_fatal("a service request has changed in memory");
	buf_init(&work->policy, work->mcx);
	buf_init(&work->sources, work->mcx);
	if (work->service.kind == SERVICE_EXPLAIN)
		explain(work);
	else
	{
		check_credential(work, store_pin());
		store_unpin();
	}
}

/*
 * An unknown token goes to the modules of the HBA rules.  The user of a known
 * token must pass the HBA rules, and gets a policy from modules.
 */
static void
check_credential(TokenWork *work, const StoreVersion *v)
{
	AuthReply *reply = &work->reply;
	const SimpleToken *simple;

	if (work->service.kind == SERVICE_TOKEN && issuer_still_permits(work, v))
	{
		reply->identity = work->service.identity;
		reply->auth = work->service.auth;
		bind_to_roles(work, v);
		call_next_policy(work);
		return;
	}
	if (!find_user(work, v, reply))
	{
		if (work->service.kind == SERVICE_ISSUER_TOKEN)
		{
			call_issuer(work);
			return;
		}
		reply->error = ERR_ISSUER_NEEDED;
	}
	if (reply->error == ERR_NONE && reply->identity.kind != IDENTITY_CN &&
		!hba_permits_token(v, &work->origin, &reply->identity))
	{
		log_refusal(
			&work->origin,
			hba_permits_certificate(v, &work->origin, &reply->identity) ?
				"no HBA rule permits its user on this connection" :
				"the client lacks the certificate that clientcert requires");
		reply->error = ERR_INVALID_AUTH_TOKEN;
	}
	if (reply->error != ERR_NONE)
	{
		finish(work);
		return;
	}
	simple = simpletoken_find(v, reply->identity.login_index);
	if (work->service.check.is_use && reply->idle_ms > 0)
	{
		token_ttl_note_use(v, simple);
		reply->idle_ms = token_ttl_left_ms(v, simple);
	}
	reply->identity = identity_copy(work->mcx, &reply->identity);
	bind_to_roles(work, v);
	call_next_policy(work);
}

/*
 * Set the reply by what the server itself knows.  Returns false if the token
 * may be one of another issuer.
 *
 * A token that is newer than this member's state is neither accepted nor
 * refused while the member cannot catch up.  The token may be valid, so no
 * module must see it either.
 */
static bool
find_user(const TokenWork *work, const StoreVersion *v, AuthReply *reply)
{
	const ServiceRequest *service = &work->service;
	const bool has_leader = atomic_load(&raftstatus_get()->leader_id) != 0;
	bool is_early;

	if (service->kind == SERVICE_CONNECTION_USER)
	{
		reply->identity =
			connauth_identity(work->requester.slot, work->requester.generation);
		if (reply->identity.kind != IDENTITY_CN ||
			!bytes_equal(reply->identity.user, service->check.credential))
			reply->error = ERR_INVALID_AUTH_TOKEN;
		return true;
	}
	if (is_renewal(work) &&
		(service->identity.login_index != 0 || service->auth.jwt_key_id != 0))
	{
		renew(service, v, reply);
		return true;
	}
	is_early = !check_token(service->check.credential, v, reply);
	if (service->kind == SERVICE_TOKEN_IF_KNOWN ?
			is_early || reply->error != ERR_NONE :
			is_early && !has_leader)
		reply->error = ERR_NOT_CHECKED;
	return reply->error != ERR_INVALID_AUTH_TOKEN ||
		   !hba_uses_method(HBA_MODULE) ||
		   is_own_token(v, service->check.credential);
}

/*
 * Does an invalid token look like one of this cluster?  Its client has to log
 * in again, and must be told so even while a module is down.
 */
static bool
is_own_token(const StoreVersion *v, Bytes token)
{
	uint8_t hash[TOKEN_HASH_BYTES];
	uint64_t index;

	return token_parse(token, hash, &index) ||
		   token_jwt_names_cluster(token, v->issuer.id);
}

/*
 * Is the old record for another issuer's token stale only because of a new
 * policy, or of a reload that has left the HBA rules alone?  Asking the issuer
 * again would flood it, and would turn a reload during its outage into one of
 * ours.
 */
static bool
issuer_still_permits(const TokenWork *work, const StoreVersion *v)
{
	const Identity *identity = &work->service.identity;
	SessionAuth auth = work->service.auth;

	auth.check_generation = sessionauth_generation(control_reload_generation());
	return auth.issuer_generation == work->issuer_generation &&
		   is_renewal(work) && !sessionauth_is_stale(v, identity, &auth);
}

/* Does the request contain an earlier session authorization? */
static bool
is_renewal(const TokenWork *work)
{
	return sessionauth_is_signed(work->requester.slot,
								 work->requester.generation,
								 &work->service.identity, &work->service.auth);
}

/*
 * Accept a token of the server again by its old session authorization, unless
 * it was withdrawn.  The times in the reply tell the backend if it has expired.
 */
static void
renew(const ServiceRequest *old, const StoreVersion *v, AuthReply *reply)
{
	const SimpleToken *simple = simpletoken_find(v, old->identity.login_index);
	const int64_t left_ms = simple == NULL ? 0 : token_ttl_left_ms(v, simple);
	const bool is_jwt = old->auth.jwt_key_id != 0;
	const bool has_expired =
		is_jwt ? old->auth.jwt_expires_s <= clock_realtime_ms() / 1000 :
				 left_ms <= 0;

	*reply = (AuthReply) {
		.identity = old->identity,
		.auth.grant_ends_s = old->auth.grant_ends_s,
		.auth.jwt_key_id = old->auth.jwt_key_id,
		.auth.jwt_expires_s = old->auth.jwt_expires_s,
		.idle_ms = has_expired ? 0 : left_ms,
	};
	reply->identity.policy = BYTES_EMPTY;
	/* AUTH DISABLE invalidates simple tokens, but interrupts nobody. */
	if ((v->auth_enabled && !token_is_valid(v, &old->identity, NULL)) ||
		(is_jwt &&
		 !token_jwt_has_key(authconfig_jwt(), old->auth.jwt_key_id)) ||
		(has_expired && guc_token_expiry_ends_streams))
		reply->error = ERR_INVALID_AUTH_TOKEN;
}

/* A result that depends on a stored user's roles is stale when they change. */
static void
bind_to_roles(TokenWork *work, const StoreVersion *v)
{
	const Identity *identity = &work->reply.identity;

	if (hba_uses_roles() || control_hooks_have(MODULE_LIMIT))
		work->reply.auth.roles_digest = sessionauth_roles_digest(v, identity);
}

/* ---- modules ---- */

/*
 * Have the modules check the token.  While the rules are unchanged, a renewal
 * goes only to the source that has accepted it.  The failure of another issuer
 * then cannot hide that this one has withdrawn the token.
 */
static void
call_issuer(TokenWork *work)
{
	const SessionAuth *old = &work->service.auth;
	const Bytes token = work->service.check.credential;
	const bool is_same =
		old->issuer_generation == work->issuer_generation && is_renewal(work);

	externaltoken_check(&work->requester, token, is_same ? old->source_id : 0,
						on_issuer, work);
}

/* Continue with the result of externaltoken_check(). */
static void
on_issuer(void *arg, const ExternalToken *result)
{
	TokenWork *work = arg;
	const Bytes reason = result->reason.rule;

	if (result->error == ERR_NONE)
	{
		accept_module_user(work, result);
		call_next_policy(work);
		return;
	}
	if (result->error == ERR_INVALID_AUTH_TOKEN)
		log_refusal(&work->origin,
					mcx_strndup(work->mcx, reason.data, reason.len));
	work->module = mcx_bytes_dup(work->mcx, result->reason.module);
	refuse_user(work, result->error, reason);
}

/* Put the user of another issuer's token into the reply. */
static void
accept_module_user(TokenWork *work, const ExternalToken *result)
{
	const StoreVersion *v = store_pin();
	const ModuleReport *response = &result->user.report;
	const Identity *earlier = &work->service.identity;
	Identity identity = result->user.identity;

	/* A new password must not change the identity of a stream. */
	if (is_renewal(work) && identity.kind == earlier->kind &&
		bytes_equal(identity.user, earlier->user) &&
		token_is_valid(v, earlier, NULL))
		identity.cred_rev = earlier->cred_rev;
	work->reply = (AuthReply) {
		.identity = identity_copy(work->mcx, &identity),
		.attribution =
			moduleuser_attribution(&result->user, result->rule, work->mcx),
		.auth.issuer_generation = work->issuer_generation,
		.auth.source_id = externaltoken_source_id(result->rule),
		.auth.grant_ends_s = response->expires_s,
	};
	bind_to_roles(work, v);
	/* a role that was left out may be created later */
	if (identity.kind == IDENTITY_MODULE &&
		identity.roles.len != response->roles.len)
		work->reply.auth.role_names_digest = sessionauth_role_names_digest(v);
	store_unpin();
	usagebatch_note_accepted(&identity, &result->user.label);
	auditqueue_note_label(&identity, &result->user.label);
	work->has_modules = true;
	work->recheck_s = response->recheck_s;
}

/* Call the next module that may add to the user's policy. */
static void
call_next_policy(TokenWork *work)
{
	Identity *identity = &work->reply.identity;
	char address[ADDRESS_TEXT_BYTES];
	ModuleUse *use;

	while ((use = authconfig_hook_module(work->next_hook)) != NULL)
	{
		Buf roles;
		const char *name = hba_hook_module(work->next_hook++)->module;

		if (!module_has_function(use, MODULE_LIMIT))
			continue;
		work->module = bytes_from_cstr(mcx_strdup(work->mcx, name));
		buf_init(&roles, work->mcx);
		identity_put_roles(store_pin(), identity, &roles);
		store_unpin();
		module_send(use,
					&(ModuleRequest) {
						.call = MODULE_LIMIT,
						.user = identity->user,
						.loggable_user = identity->user,
						.roles = buf_bytes(&roles),
						.address = hba_address_text(&work->origin, address),
						.is_address_shared = work->origin.is_shared,
					},
					on_policy, work);
		return;
	}
	if (!guc_rbac)
	{
		policy_begin(&work->policy, POLICY_REPLACE_ROLES);
		/* last, so that a rule that denies is found first */
		policy_add_source(
			&work->sources,
			&(PolicySource) {
				.rule = BYTES_LITERAL("rbac is off, and no module allows it"),
				.policy = buf_bytes(&work->policy),
			});
	}
	identity->policy = buf_bytes(&work->policy);
	work->reply.text = buf_bytes(&work->sources);
	if (identity->roles.len + identity->policy.len >
		SESSIONAUTH_MAX_PRIVILEGE_BYTES)
	{
		limitlog_write(
			NULL, "too many ranges", LOG_LEVEL_ERROR, NULL, NULL,
			"the modules assign more than %d bytes of ranges and roles to a user",
			SESSIONAUTH_MAX_PRIVILEGE_BYTES);
		work->module = BYTES_EMPTY;
		refuse_user(
			work, ERR_PERMISSION_DENIED,
			BYTES_LITERAL("the modules give too many ranges and roles"));
	}
	else
		finish(work);
}

static void
on_policy(void *arg, const ModuleReport *response)
{
	TokenWork *work = arg;

	if (response->result != CLAV_OK)
	{
		if (response->result == CLAV_REFUSED &&
			work->service.kind != SERVICE_EXPLAIN)
			log_refusal(&work->origin, "a module denies its user all access");
		refuse_user(work,
					response->result == CLAV_REFUSED ? ERR_PERMISSION_DENIED :
													   ERR_NOT_CHECKED,
					response->text);
		return;
	}
	if (work->reply.identity.kind == IDENTITY_MODULE &&
		!are_all_kept(response->roles))
	{
		refuse_user(work, ERR_PERMISSION_DENIED,
					BYTES_LITERAL("a rule names a role that does not exist"));
		return;
	}
	policy_join(&work->policy, response->policy);
	policy_add_sources(&work->sources, work->module, response->policy,
					   response->text);
	if (response->recheck_s != 0 &&
		(work->recheck_s == 0 || response->recheck_s < work->recheck_s))
		work->recheck_s = response->recheck_s;
	work->has_modules = true;
	call_next_policy(work);
}

/* The user gets no access at all, because of work->module and this rule. */
static void
refuse_user(TokenWork *work, ErrCode error, Bytes rule)
{
	work->sources.len = 0;
	policy_add_source(&work->sources,
					  &(PolicySource) {.module = work->module, .rule = rule});
	work->reply.error = error;
	work->reply.text = buf_bytes(&work->sources);
	finish(work);
}

/*
 * A module has found that the user lacks these roles.  Returns false after a
 * log line if the user may have one of them after all, as a group that was left
 * out.
 */
static bool
are_all_kept(Bytes roles)
{
	const StoreVersion *v = store_pin();
	RoleNameCursor names = role_names_begin(roles);
	Bytes name;
	bool is_kept = true;

	while (is_kept && role_names_next(&names, &name))
		is_kept = moduleuser_keeps_role(v, name);
	store_unpin();
	if (!is_kept)
		limitlog_write(
			NULL, "missing role", LOG_LEVEL_ERROR, NULL,
			"Create the role, or remove the module's rule that refers to it.",
			"users with roles from a module are denied access: a module refers to the role \"%.*s\", which does not exist",
			(int) name.len, name.data);
	return is_kept;
}

/*
 * Send the reply and free the work.  After a reload other rules and modules may
 * decide, so the work begins again.
 */
static void
finish(TokenWork *work)
{
	if (work->begun_serial != authconfig_hba_serial())
		begin_work(&work->requester, work->request);
	else if (work->service.kind == SERVICE_EXPLAIN)
		send_explanation(work);
	else
		send_token_reply(work);
	secret_wipe((void *) work->request.data, work->request.len);
	mcx_destroy(work->mcx);
	free(work);
}

/* ---- EXPLAIN ACCESS ---- */

/* Take the named user through the steps that follow the lookup of a token. */
static void
explain(TokenWork *work)
{
	work->origin = work->service.explain.origin;
	work->explanation.refusal =
		bytes_from_cstr(explain_identity(work, &work->service.explain));
	if (work->explanation.refusal.len > 0)
		finish(work);
	else
		call_next_policy(work);
}

/*
 * Give the work the identity of a client that has the credentials which its HBA
 * rule asks for.  Returns why such a client gets no identity, or NULL.
 */
static const char *
explain_identity(TokenWork *work, const ExplainRequest *request)
{
	const StoreVersion *v = store_pin();
	const ModuleReport named = {
		.is_stored =
			request->roles.len == 0 && auth_user(v, request->user) != NULL,
		.user = request->user,
		.roles = request->roles,
	};
	Identity identity;
	const char *refusal = moduleuser_resolve(
		&named, v, hba_is_qualified_name(v, request->user), &identity);
	const HbaRule *rule = NULL;
	HbaCertificate *certificate = &work->origin.certificate;

	/* the certificate that a rule with clientcert asks for */
	*certificate = (HbaCertificate) {.is_verified = work->origin.is_tls};
	if (request->user.len < sizeof(certificate->common_name))
		snprintf(certificate->common_name, sizeof(certificate->common_name),
				 "%.*s", (int) request->user.len, request->user.data);
	if (refusal == NULL && hba_current() != NULL)
		rule = hba_find_for_report(v, &work->origin, &identity);
	if (rule != NULL)
		work->explanation.hba_rule =
			bytes_from_cstr(mcx_printf(work->mcx, "line %d, method %s",
									   rule->line, hba_method_name(rule)));
	if (refusal == NULL && !lets_in(v, &work->origin, &identity, rule))
	{
		identity.kind = IDENTITY_CN;
		if (rule == NULL)
			refusal = "no HBA rule fits";
		else if (!named.is_stored ||
				 !lets_connection_in(v, &work->origin, &identity, rule))
			refusal = "the HBA rule does not let the user in";
	}
	store_unpin();
	if (refusal == NULL)
		work->reply.identity = identity_copy(work->mcx, &identity);
	return refusal;
}

/* Would the user be let in with a token?  rule is that of the report. */
static bool
lets_in(const StoreVersion *v, const HbaOrigin *origin,
		const Identity *identity, const HbaRule *rule)
{
	if (rule == NULL)
		return hba_current() == NULL;
	if (rule->method == HBA_MODULE &&
		hba_check_external_token(v, origin, identity, rule) ==
			HBA_TOKEN_PERMITTED)
		return true;
	return rule == hba_find_for_identity(v, origin, identity, NULL) &&
		   hba_permits_token(v, origin, identity);
}

/* The same for the user of a certificate or a Unix socket. */
static bool
lets_connection_in(const StoreVersion *v, const HbaOrigin *origin,
				   const Identity *identity, const HbaRule *rule)
{
	return (hba_is_certificate_rule(rule) || rule->method == HBA_PEER) &&
		   hba_owner_in_force(v, rule, identity->user) != NAME_OF_OTHER &&
		   (rule->issuer != NULL ||
			rule == hba_find_for_identity(v, origin, identity, NULL));
}

/*
 * The identity goes inside the text, because authreply_send() notes the
 * identity of a reply as the connection's user.
 */
static void
send_explanation(TokenWork *work)
{
	ExplainReply *explanation = &work->explanation;
	Buf text;

	explanation->error = work->reply.error;
	explanation->sources = work->reply.text;
	explanation->identity = work->reply.identity;
	if (explanation->error != ERR_NONE)
		explanation->identity.policy = BYTES_EMPTY;
	buf_init(&text, work->mcx);
	authmsg_encode_explanation(explanation, &text);
	authreply_send(&work->requester, &(AuthReply) {.text = buf_bytes(&text)});
}

/* ---- the reply ---- */

/* Send the session authorization, or the refusal. */
static void
send_token_reply(TokenWork *work)
{
	const AuthRequester *to = &work->requester;
	const Bytes earlier = work->service.identity.user;
	const int64_t interval_s =
		work->recheck_s != 0 ? work->recheck_s : RECHECK_S;
	const int64_t recheck_by_ms =
		clock_monotonic_ms() +
		SESSIONAUTH_RECHECK_INTERVALS * 1000 * interval_s;
	AuthReply *reply = &work->reply;
	SessionAuth *auth = &reply->auth;

	if (reply->error == ERR_NONE && auth->grant_ends_s != 0 &&
		auth->grant_ends_s <= clock_realtime_ms() / 1000)
		*reply = (AuthReply) {.error = ERR_INVALID_AUTH_TOKEN};
	if (reply->error != ERR_NONE)
	{
		if (reply->error != ERR_NOT_CHECKED &&
			reply->error != ERR_ISSUER_NEEDED && is_renewal(work))
		{
			char peer[PEER_TEXT_BYTES];
			char user[AUTH_MAX_NAME_BYTES + 1];

			snprintf(user, sizeof(user), "%.*s", (int) earlier.len,
					 earlier.data);
			limitlog_write(hba_peer_text(&work->origin, peer), user,
						   LOG_LEVEL_INFO, NULL, NULL,
						   "a token of user %s is no longer valid", user);
		}
		authreply_send(
			to, &(AuthReply) {.error = reply->error, .text = reply->text});
		return;
	}
	auth->check_generation = work->check_generation;
	/* only the issuer itself can extend the deadline of its token */
	if (work->has_modules &&
		(auth->recheck_by_ms == 0 || recheck_by_ms < auth->recheck_by_ms))
		auth->recheck_by_ms = recheck_by_ms;
	sessionauth_sign(to->slot, to->generation, &reply->identity, auth);
	authreply_send(to, reply);
}

static void
log_refusal(const HbaOrigin *origin, const char *reason)
{
	char address[ADDRESS_TEXT_BYTES];

	(void) hba_address_text(origin, address);
	if (auditlimit_may_log(origin))
		elog_info("token from %s rejected: %s", address, reason);
}
