/*
 * login.c
 *    Passwords: logins, and the hashes of new passwords.
 *
 *  login         is it a token?                   (externaltoken.c)
 *                  | no                 '---> yes: skip to the token or refusal
 *                may it be tried?                 (modules with admit)
 *                  |
 *                rule of claviger_hba.conf <----- module returns "not mine"
 *                  |            |
 *                hash, compare  module's response
 *                  |            |
 *                outcome: may it still succeed?   (modules with outcome)
 *                  |
 *                create the token, or sign a JWT
 *                  |
 *                event for the audit ---> refusal, when it is due
 *                  |
 *                log entry of a simple token; the reply
 *
 *  new password  is it good enough?               (modules with check_password)
 *                  |
 *                hash
 *
 * A login that must fail is hashed all the same, so that it takes as long as
 * one with a wrong password, and gets the same error: an unknown user, a user
 * without a password or with NOLOGIN, a rule that refuses, a module that locks
 * the user out.
 *
 * Lockouts apply to passwords only.  All clients with a token share the name
 * "token", and a lockout could not protect a token anyway, because a client can
 * send it with any request.  So that password, or a name that looks like a
 * token, is first checked like a token from the metadata.  If no module
 * recognizes it, the login takes the usual path.
 *
 * How long a hash takes differs between users.  So a refusal waits until the
 * slowest hash would be done (faildelay.c).  Without that, its time would tell
 * which users exist.
 *
 * Passwords wait for a hashing thread in loginqueue.c.  A refusal also waits
 * until the login's latest possible turn in that queue, which follows from the
 * number of pending logins at its arrival.  This slows down a flood, because a
 * connection's next login waits for the reply.
 *
 * Each login that was taken from a mailbox passes decide() once, also if its
 * client has gone.  Right and wrong passwords take the same steps from there
 * until the audit has the event, apart from the creation of the token.
 *
 * If the hash was made by etcd (bcrypt), or with a lower cost than hashes have
 * now, the user gets a new hash of the same password (password_is_outdated()).
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* libraries */
#include <openssl/hmac.h>
#include <openssl/rand.h>

/* lib and utils */
#include "lib/quote.h"
#include "utils/budget.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/limitlog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "auditlimit.h"
#include "authenticator.h"
#include "authn/authenticator/hashpool.h"
#include "authn/authenticator/loginqueue.h"
#include "authn/connauth.h"
#include "authn/fingerprint.h"
#include "authn/hba/hba_check.h"
#include "authn/token_simple.h"
#include "authstore/authstore.h"
#include "authstore/passwordpair.h"
#include "authstore/revokedtoken.h"
#include "authstore/usage.h"
#include "storage/cow/store.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/control.h"

/* well below the time for which a backend waits (request/servicecall.c) */
#define MAX_MODULE_TURN_MS 30000
/* after CLAV_DEFER, unless another login ends before */
#define DEFER_MS 1000
/* as retry_ms */
#define RETRY_NOW 1
/* for the HBA rules of waiting logins, before the thread turns to other work */
#define SLICE_US 2000
#define DIGEST_KEY_BYTES 32

/* a request with a password, until the reply is sent; on the heap */
typedef struct PasswordWork
{
	TAILQ_ENTRY(PasswordWork) link;
	MemContext *mcx;
	AuthRequester requester;
	ServiceKind kind;
	Buf name; /* of the user; may be a token */
	Buf secret;
	HashJob job;
	LoginQueueEntry queue_entry;
	uint32_t next_hook;	   /* of the setting `modules`, */
	uint64_t hooks_serial; /* as it was at this authconfig_hba_serial() */

	/* LOGIN */
	HbaOrigin origin;
	const char *peer;	/* address and port, for the log */
	uint32_t nadmitted; /* the first so many modules have admitted it */
	int64_t retry_ms;	/* process_due() goes on then; 0: it does not */
	bool was_deferred;
	int64_t begun_ms;
	bool is_token_check;	 /* it may still turn out to have a token */
	const char *hook_module; /* the last one that was called; in mcx */
	PolicySource reason;	 /* see note_reason(); in mcx */
	bool is_locked_out;		 /* by a module with admit or outcome */
	Bytes attribution;		 /* see AuthReply; in mcx */
	bool is_by_module;		 /* a module has accepted it, */
	Label label;			 /* and reported this label */
	bool is_disabled;		 /* its user has NOLOGIN */
	bool is_barred;			 /* it fails, whatever the password */
	bool is_trusted;		 /* it succeeds, whatever the password */
	const HbaRule *rule;	 /* the last one whose module was called */
	uint64_t rule_serial;	 /* for which `rule` is valid */
	uint64_t cred_rev;		 /* credential revision of the user, */
	uint64_t old_cred_rev;	 /* that of the retained password, or 0, */
	uint64_t auth_revision;	 /* and auth revision, when the hash was read */
	uint64_t dated_back_rev; /* for the retained password's JWT, or 0 */
	/* first part of the new token */
	char random[TOKEN_RANDOM_CHARS + 1];
	Buf token;			  /* the new token, unless it is a simple one */
	Identity identity;	  /* whose token it will be; in mcx */
	Bytes canonical_user; /* as a module has named it; in mcx */
	ModuleCredential credential;
	LoginMethod method;
	int64_t expires_s;		/* of a module's identity; 0: never */
	int64_t module_turn_ms; /* its latest possible turn at a module */

	/* from begin_hash() on */
	int64_t queued_ms;	/* 0: it is not counted in npending */
	int64_t max_rounds; /* hashes of each thread that may come first */
	bool is_hashed;

	/* from decide() on */
	ErrCode error;
	bool is_refused; /* process_due() sends the error */
} PasswordWork;

/* oldest first */
static TAILQ_HEAD(, PasswordWork) works = TAILQ_HEAD_INITIALIZER(works);
static bool has_new_work; /* for process_due(), since it began */
static int64_t npending;  /* works between begin_hash() and their reply */
static int64_t nthreads;
static LoginQueue *hash_queue;
static uint8_t digest_key[DIGEST_KEY_BYTES]; /* for digest_login() */

static void set_cost(void);
static int64_t process_due(void);
static int64_t refusal_ms(const PasswordWork *work);
static void send_refusal(PasswordWork *work);
static void take_passwords(void);
static ErrCode begin(PasswordWork *work, const ServiceRequest *service);
static bool is_from_admin(const AuthRequester *from,
						  const ServiceRequest *service);
static ErrCode check_possible(void);
static void check_token(PasswordWork *work);
static void on_token(void *arg, const ExternalToken *result);
static void end_token_check(PasswordWork *work);
static void call_next_hook(PasswordWork *work);
static void on_hook(void *arg, const ModuleReport *response);
static void note_lockout(PasswordWork *work, const ModuleReport *response);
static void note_reason(PasswordWork *work, Bytes module, Bytes text);
static uint64_t password_revision(const PasswordWork *work);
static void resume_deferred(const PasswordWork *other);
static void try_next_rule(PasswordWork *work);
static void call_method(PasswordWork *work);
static Identity shown_user(const PasswordWork *work);
static bool has_certificate_for(const PasswordWork *work, const HbaRule *rule);
static bool is_stored(Bytes name);
static void on_method(void *arg, const ModuleUser *user);
static ErrCode accept_user(PasswordWork *work, const ModuleUser *user);
static void note_module_user(PasswordWork *work, const ModuleUser *user,
							 const HbaRule *rule);
static bool presents_revoked_token(const PasswordWork *work,
								   const StoreVersion *v);
static bool may_name(const PasswordWork *work, const StoreVersion *v);
static int64_t end_of_login(const ModuleReport *response);
static void begin_hash(PasswordWork *work);
static void look_up_user(PasswordWork *work);
static void feed_threads(void);
static void finish_hashes(void);
static void finish_hash(PasswordWork *work);
static void renew_hash(const PasswordWork *work);
static void decide(PasswordWork *work, ErrCode error);
static void tell_next_outcome(PasswordWork *work);
static ClavResult outcome_of(const PasswordWork *work);
static uint64_t digest_login(const PasswordWork *work);
static void on_outcome(void *arg, const ModuleReport *report);
static void audit_login(PasswordWork *work);
static void on_audited(void *arg, ErrCode error);
static Bytes loggable_name(const PasswordWork *work);
static void issue_token(PasswordWork *work);
static void prepare_token(PasswordWork *work);
static void on_issuer_setup(void *arg, const Completion *done);
static ErrCode make_token(PasswordWork *work);
static void return_token(PasswordWork *work);
static bool sign_jwt(PasswordWork *work);
static bool propose_login(PasswordWork *work);
static void on_login(void *arg, const Completion *done);
static void refuse(PasswordWork *work, ErrCode error);
static void end_work(PasswordWork *work);

void
login_begin(void)
{
	if (RAND_bytes(digest_key, sizeof(digest_key)) != 1)
		elog_fatal("no random bytes are available");
	set_cost();
	nthreads = server_budget.hash_slots;
	hash_queue = loginqueue_create();
	hashpool_start((uint32_t) nthreads);
	faildelay_measure();
	mailbox_serve(MAILBOX_PASSWORDS);
}

void
login_reload(void)
{
	set_cost();
	faildelay_measure();
}

static void
set_cost(void)
{
	hashpool_set_cost(&(PasswordCost) {
		.memory_kib = (uint32_t) guc_argon2_memory,
		.iterations = (uint32_t) guc_argon2_iterations,
		.parallelism = (uint32_t) guc_argon2_parallelism,
		.prefers_bcrypt = strcmp(guc_password_encryption, "bcrypt") == 0,
	});
}

/*
 * Take new passwords and finished hashes, and send the refusals that have been
 * held back long enough.
 */
int64_t
login_work(void)
{
	int64_t next_ms;

	finish_hashes();
	next_ms = process_due();
	/* after the replies, which free mailboxes for their next requests */
	take_passwords();
	feed_threads();
	return has_new_work ? 0 : next_ms;
}

/*
 * Send the refusals that are due, go on with new and deferred work for one time
 * slice, and drop the work of closed connections.  Returns the time until the
 * next is due, or -1.
 */
static int64_t
process_due(void)
{
	int64_t now_ms = clock_monotonic_ms();
	int64_t next_ms = -1;
	int64_t slice_end_us = 0; /* 0: the slice has not begun */
	PasswordWork *next;

	has_new_work = false;
	for (PasswordWork *work = TAILQ_FIRST(&works); work != NULL; work = next)
	{
		bool is_gone = control_generation(work->requester.slot) !=
					   work->requester.generation;

		next = TAILQ_NEXT(work, link);
		/*
		 * the mailbox is blocked for the slot's next client until this request
		 * has a reply
		 */
		if (is_gone && work->queue_entry.group != NULL)
		{
			loginqueue_remove(hash_queue, &work->queue_entry);
			decide(work, ERR_NOT_CHECKED);
		}
		else if (work->retry_ms > now_ms && !is_gone)
			next_ms = clock_earlier(next_ms, work->retry_ms - now_ms);
		else if (work->retry_ms != 0 && slice_end_us != 0 &&
				 clock_monotonic_us() >= slice_end_us)
			has_new_work = true;
		else if (work->retry_ms != 0)
		{
			if (slice_end_us == 0)
				slice_end_us = clock_monotonic_us() + SLICE_US;
			work->retry_ms = 0;
			if (is_gone)
				decide(work, ERR_NOT_CHECKED);
			else if (work->is_token_check)
				check_token(work);
			else
				call_next_hook(work);
		}
		else if (work->is_refused)
		{
			int64_t due_ms = is_gone ? 0 : refusal_ms(work);

			if (due_ms > now_ms)
				next_ms = clock_earlier(next_ms, due_ms - now_ms);
			else if (due_ms >= 0)
				send_refusal(work);
		}
	}
	return next_ms;
}

/* When a refusal may be sent; -1: that is not yet known. */
static int64_t
refusal_ms(const PasswordWork *work)
{
	int64_t due_ms = !work->is_hashed ? 0 :
										faildelay_refusal_ms(work->job.begun_ms,
															 work->queued_ms,
															 work->max_rounds);

	return due_ms < 0 || due_ms > work->module_turn_ms ? due_ms :
														 work->module_turn_ms;
}

static void
send_refusal(PasswordWork *work)
{
	Buf source;

	buf_init(&source, work->mcx);
	if (work->error == ERR_AUTH_FAILED || work->error == ERR_NOT_CHECKED)
		policy_add_source(&source, &work->reason);
	if (work->error == ERR_AUTH_FAILED)
	{
		Bytes password = buf_bytes(&work->secret);
		const char *detail =
			work->is_disabled ? "The user is disabled by NOLOGIN." : NULL;
		const char *hint =
			bytes_strip_line_end(password).len == password.len ?
				NULL :
				"The password ends with a newline, which is ignored only after a token.";

		counter_add(COUNTER_LOGINS_FAILED, 1);
		/* quoted, so that a name cannot imitate the rest of the line */
		if (auditlimit_may_log(&work->origin))
			elog_write(LOG_LEVEL_WARNING, detail, hint,
					   "login of user %s from %s failed",
					   quote_text(work->mcx, loggable_name(work)), work->peer);
	}
	authreply_send(&work->requester, &(AuthReply) {.error = work->error,
												   .text = buf_bytes(&source)});
	end_work(work);
}

/*
 * Take each login and each new password from the mailboxes.  process_due() goes
 * on with the oldest first.  A time slice here would starve the high slots.
 */
static void
take_passwords(void)
{
	MailboxRequest request;

	while (mailbox_next(MAILBOX_PASSWORDS, &request))
	{
		AuthRequester requester;
		ServiceRequest service;
		PasswordWork *work;
		ErrCode error;

		if (!authreply_accept(MAILBOX_PASSWORDS, &request, &requester,
							  &service))
			continue;
		Assert(service.kind == SERVICE_LOGIN || service.kind == SERVICE_HASH);
		work = xcalloc(1, sizeof(*work));
		TAILQ_INSERT_TAIL(&works, work, link);
		work->mcx = mcx_create(NULL, "password");
		work->requester = requester;
		error = begin(work, &service);
		if (error == ERR_NONE)
			work->retry_ms = RETRY_NOW;
		else
			decide(work, error);
		has_new_work = true;
	}
}

/* Copy a request into work.  Returns an error if no login can succeed now. */
static ErrCode
begin(PasswordWork *work, const ServiceRequest *service)
{
	work->kind = service->kind;
	work->origin = connauth_origin(work->requester.slot);
	work->peer =
		hba_peer_text(&work->origin, mcx_alloc(work->mcx, PEER_TEXT_BYTES));
	buf_init(&work->name, NULL);
	buf_append(&work->name, service->password.user.data,
			   service->password.user.len);
	buf_init(&work->secret, NULL);
	buf_append(&work->secret, service->password.secret.data,
			   service->password.secret.len);
	work->queue_entry = (LoginQueueEntry) {
		.origin = &work->origin,
		.user = work->kind == SERVICE_HASH &&
						is_from_admin(&work->requester, service) ?
					BYTES_LITERAL(AUTH_ROOT_USER) :
					buf_bytes(&work->name),
		.slot = work->requester.slot,
		.generation = work->requester.generation,
	};
	if (service->kind != SERVICE_LOGIN)
		return ERR_NONE;
	work->is_token_check = true;
	work->begun_ms = clock_monotonic_ms();
	/* the HBA rules rely on the certificate that the listener demands */
	return connauth_is_admitted(work->requester.slot,
								work->requester.generation) ?
			   check_possible() :
			   ERR_AUTH_FAILED;
}

/* An administrator has one turn in the queue for the passwords of all users. */
static bool
is_from_admin(const AuthRequester *from, const ServiceRequest *service)
{
	AccessOp need = {.need = NEED_ADMIN};
	const ErrCode error = authorize(store_pin(), &service->identity,
									&(AccessList) {.ops = &need, .n = 1});

	store_unpin();
	return error == ERR_NONE &&
		   sessionauth_is_authentic(from->slot, from->generation,
									&service->identity, &service->auth);
}

/* Do not compute a hash if every login must fail now. */
static ErrCode
check_possible(void)
{
	bool is_enabled = store_authenticates(store_pin());

	store_unpin();
	if (!is_enabled)
		return ERR_AUTH_NOT_ENABLED;
	/* there are no tokens: clients need a certificate */
	if (guc_auth_token[0] == '\0')
		return ERR_AUTH_FAILED;
	return authconfig_jwt() != NULL && !token_jwt_can_sign(authconfig_jwt()) ?
			   ERR_VERIFY_ONLY_KEY :
			   ERR_NONE;
}

/* ---- a token of another issuer in place of the password or the name ---- */

/*
 * Have the login's token checked, if it may have one.  An ordinary name with a
 * password is no token, so that its login depends on no issuer.
 */
static void
check_token(PasswordWork *work)
{
	const Bytes name = buf_bytes(&work->name);
	const Bytes password = buf_bytes(&work->secret);
	const bool is_in_password = bytes_equal_cstr(name, MODULE_TOKEN_USER);

	if (!hba_uses_method(HBA_MODULE) ||
		(!is_in_password &&
		 (name.len < MODULE_MIN_TOKEN_CHARS ||
		  !(password_is_empty(password) || fingerprint_is_jwt(name)))))
	{
		end_token_check(work);
		return;
	}
	work->credential =
		is_in_password ? MODULE_TOKEN_AS_PASSWORD : MODULE_TOKEN_AS_NAME;
	work->rule_serial = authconfig_hba_serial();
	work->module_turn_ms = clock_monotonic_ms();
	externaltoken_check(&work->requester,
						bytes_strip_line_end(is_in_password ? password : name),
						0, on_token, work);
}

/* Continue with the result of check_token(). */
static void
on_token(void *arg, const ExternalToken *result)
{
	PasswordWork *work = arg;
	const Bytes reason = result->reason.rule;
	const bool is_invalid = result->error == ERR_INVALID_AUTH_TOKEN;
	const int64_t now_ms = clock_monotonic_ms();

	work->module_turn_ms += clock_earlier(result->turn_ms, MAX_MODULE_TURN_MS);
	if (work->rule_serial != authconfig_hba_serial())
		check_token(work);
	else if (result->error == ERR_NONE)
	{
		work->identity = identity_copy(work->mcx, &result->user.identity);
		note_module_user(work, &result->user, result->rule);
		decide(work, ERR_NONE);
	}
	else if (result->error == ERR_ISSUER_NEEDED &&
			 now_ms - work->begun_ms < guc_module_timeout)
		work->retry_ms = now_ms + MODULE_DEFER_MS;
	else if (!is_invalid || result->is_recognized)
	{
		if (is_invalid && auditlimit_may_log(&work->origin))
			elog_info("token from %s rejected: %.*s", work->peer,
					  (int) reason.len, reason.data);
		note_reason(work, result->reason.module, reason);
		decide(work, is_invalid ? ERR_AUTH_FAILED : ERR_NOT_CHECKED);
	}
	else
		end_token_check(work);
}

/* The login has no token, so continue with its password. */
static void
end_token_check(PasswordWork *work)
{
	Assert(work->is_token_check && work->nadmitted == 0);
	work->is_token_check = false;
	work->credential = MODULE_CREDENTIAL_OTHER;
	call_next_hook(work);
}

/*
 * ---- the modules that every login, or every new password, goes through ----
 */

/*
 * Call the next module that may refuse this login or new password.  After the
 * last one, go on with the HBA rules or the hash.
 */
static void
call_next_hook(PasswordWork *work)
{
	bool is_login = work->kind == SERVICE_LOGIN;
	ModuleCall call = is_login ? MODULE_ADMIT : MODULE_CHECK_PASSWORD;
	char address[ADDRESS_TEXT_BYTES];
	ModuleUse *use;

	/* if the modules have changed during a call, start again */
	if (work->hooks_serial != authconfig_hba_serial())
		work->next_hook = 0;
	work->hooks_serial = authconfig_hba_serial();
	for (; (use = authconfig_hook_module(work->next_hook)) != NULL;
		 work->next_hook++)
	{
		work->nadmitted = work->next_hook;
		if (!module_has_function(use, call))
			continue;
		work->hook_module =
			mcx_strdup(work->mcx, hba_hook_module(work->next_hook)->module);
		module_send(
			use,
			&(ModuleRequest) {
				.call = call,
				.user = buf_bytes(&work->name),
				.loggable_user = loggable_name(work),
				.password = is_login ? BYTES_EMPTY : buf_bytes(&work->secret),
				.address = hba_address_text(&work->origin, address),
				.is_address_shared = work->origin.is_shared,
				.cred_rev = password_revision(work),
			},
			on_hook, work);
		return;
	}
	work->nadmitted = UINT32_MAX;
	if (is_login)
		try_next_rule(work);
	else
		begin_hash(work);
}

/* Handle a module's response to call_next_hook(). */
static void
on_hook(void *arg, const ModuleReport *response)
{
	PasswordWork *work = arg;

	if (response->result == CLAV_DEFER && work->kind == SERVICE_LOGIN)
	{
		work->retry_ms = clock_monotonic_ms() + DEFER_MS;
		work->was_deferred = true;
		return;
	}
	/* the next deferred login may get the same response now */
	if (work->was_deferred)
		resume_deferred(work);
	if (response->result == CLAV_REFUSED && work->kind == SERVICE_HASH)
	{
		authreply_send(&work->requester, &(AuthReply) {
											 .error = ERR_PASSWORD_REFUSED,
											 .text = response->text,
										 });
		end_work(work);
	}
	else if (response->result == CLAV_REFUSED)
	{
		note_lockout(work, response);
		work->is_barred = true;
		begin_hash(work);
	}
	else if (response->result == CLAV_OK)
	{
		work->next_hook++;
		call_next_hook(work);
	}
	else
	{
		/*
		 * a module whose purpose is to refuse must not be skipped when it fails
		 */
		decide(work, ERR_NOT_CHECKED);
	}
}

/* The module that was called last has locked the client out. */
static void
note_lockout(PasswordWork *work, const ModuleReport *response)
{
	Assert(response->result == CLAV_REFUSED && work->hook_module != NULL);
	work->is_locked_out = true;
	note_reason(work, bytes_from_cstr(work->hook_module), response->text);
}

/* Remember why the login fails, for the audit and the table denials. */
static void
note_reason(PasswordWork *work, Bytes module, Bytes text)
{
	text.len = size_min(text.len, POLICY_MAX_RULE_BYTES);
	work->reason = (PolicySource) {
		.module = mcx_bytes_dup(work->mcx, module),
		.rule = mcx_bytes_dup(work->mcx, text),
	};
}

/* The current credential revision of the named user; 0: there is no user. */
static uint64_t
password_revision(const PasswordWork *work)
{
	const UserEntry *user = auth_user(store_pin(), buf_bytes(&work->name));
	const uint64_t revision = user == NULL ? 0 : user->cred_rev;

	store_unpin();
	return revision;
}

/*
 * Retry one deferred login from the address of another login: the oldest with
 * the same name, or else the oldest.  Retrying all of them each time would be
 * quadratic in their number.
 */
static void
resume_deferred(const PasswordWork *other)
{
	PasswordWork *chosen = NULL;
	PasswordWork *work;

	TAILQ_FOREACH (work, &works, link)
	{
		if (work->retry_ms <= RETRY_NOW || work->is_token_check ||
			memcmp(work->origin.address, other->origin.address,
				   sizeof(work->origin.address)) != 0)
			continue;
		if (bytes_equal(buf_bytes(&work->name), buf_bytes(&other->name)))
		{
			chosen = work;
			break;
		}
		if (chosen == NULL)
			chosen = work;
	}
	if (chosen == NULL)
		return;
	chosen->retry_ms = RETRY_NOW;
	has_new_work = true;
}

/* ---- the rule that decides how the user is authenticated ---- */

/*
 * Find the next HBA rule for this login, and call its module.  With any other
 * method the password is hashed, even if the rule has decided already.
 */
static void
try_next_rule(PasswordWork *work)
{
	const Identity shown = shown_user(work);
	const HbaRule *rule = NULL;
	char address[ADDRESS_TEXT_BYTES];
	bool lacks_certificate;

	if (hba_current() == NULL)
	{
		work->method = (LoginMethod) {.accepted_by = LOGIN_BY_PASSWORD};
		begin_hash(work);
		return;
	}
	/* if the rules have changed during a module's call, start again */
	if (work->rule_serial != authconfig_hba_serial())
		work->rule = NULL;
	work->method.declined_by =
		work->rule == NULL ?
			0 :
			hba_add_declined(work->method.declined_by, work->rule);
	rule =
		hba_find_for_identity(store_pin(), &work->origin, &shown, work->rule);
	store_unpin();
	lacks_certificate = rule != NULL && !has_certificate_for(work, rule);
	work->rule = rule;
	work->rule_serial = authconfig_hba_serial();
	if (rule != NULL && rule->method == HBA_MODULE && !lacks_certificate)
		call_method(work);
	else
	{
		bool may_log_in = rule != NULL && !lacks_certificate;

		work->is_trusted =
			may_log_in && rule->method == HBA_TRUST && is_stored(shown.user);
		work->method.accepted_by =
			work->is_trusted ? LOGIN_BY_TRUST : LOGIN_BY_PASSWORD;
		work->is_barred =
			!work->is_trusted && (!may_log_in || rule->method != HBA_PASSWORD);
		if (may_log_in)
			work->attribution = bytes_from_cstr(
				mcx_printf(work->mcx, ",\"hba_line\":%d", rule->line));
		(void) hba_address_text(&work->origin, address);
		if (rule == NULL && auditlimit_may_log(&work->origin))
			elog_info("login from %s rejected: no HBA rule permits it",
					  address);
		else if (rule != NULL && work->is_barred &&
				 auditlimit_may_log(&work->origin))
			elog_info(
				"login from %s rejected by the HBA rule on line %d%s", address,
				rule->line,
				lacks_certificate ?
					": the client lacks the certificate that clientcert requires" :
					"");
		begin_hash(work);
	}
}

/* Send the credentials to the module of work->rule; on_method() continues. */
static void
call_method(PasswordWork *work)
{
	ModuleUse *use = module_use(work->rule->module, work->rule->settings);
	const ModuleRequest request = {
		.user = buf_bytes(&work->name),
		.loggable_user = loggable_name(work),
		.password = buf_bytes(&work->secret),
	};

	work->module_turn_ms =
		clock_monotonic_ms() +
		clock_earlier(module_latest_turn_ms(use), MAX_MODULE_TURN_MS);
	moduleuser_authenticate(&work->queue_entry, work->rule, request, on_method,
							work);
}

/*
 * The name of a login, as HBA rules see it.  The name may be a token for a
 * module, and the time of a regular expression grows with its length.  So the
 * name is cut, to one byte more than any user's name has.
 */
static Identity
shown_user(const PasswordWork *work)
{
	size_t len = size_min(work->name.len, AUTH_MAX_NAME_BYTES + 1);

	return (Identity) {.kind = IDENTITY_TOKEN,
					   .user = bytes_make(work->name.data, len)};
}

/*
 * A module may name another user than the login does, so may_name() compares
 * the certificate's name later.
 */
static bool
has_certificate_for(const PasswordWork *work, const HbaRule *rule)
{
	const Identity shown = shown_user(work);
	bool has_it;

	if (rule->method == HBA_MODULE)
		return rule->clientcert == HBA_CLIENTCERT_OFF ||
			   work->origin.certificate.is_verified;
	has_it = hba_permits_certificate(store_pin(), &work->origin, &shown);
	store_unpin();
	return has_it;
}

static bool
is_stored(Bytes name)
{
	bool is_there = auth_user(store_pin(), name) != NULL;

	store_unpin();
	return is_there;
}

/* Handle the response of an HBA rule's module to try_next_rule(). */
static void
on_method(void *arg, const ModuleUser *user)
{
	PasswordWork *work = arg;
	const ModuleReport *response = &user->report;
	ErrCode error = ERR_AUTH_FAILED;

	/*
	 * If the rules have changed meanwhile, this module may no longer be the one
	 * that decides.
	 */
	if (response->result == CLAV_NOT_MINE ||
		work->rule_serial != authconfig_hba_serial())
	{
		try_next_rule(work);
		return;
	}
	work->credential = (ModuleCredential) response->n;
	/* a token says nothing about the password of its user */
	if (response->n == MODULE_CREDENTIAL_OTHER)
		work->canonical_user = mcx_bytes_dup(work->mcx, response->user);
	/* whatever the module says, only a token as the name needs no password */
	if (response->result == CLAV_OK &&
		(response->n == MODULE_TOKEN_AS_NAME ||
		 !password_is_empty(buf_bytes(&work->secret))))
		error = accept_user(work, user);
	else if (response->result == CLAV_UNAVAILABLE ||
			 response->result == CLAV_DEFER)
		error = ERR_NOT_CHECKED;
	if (response->result != CLAV_OK)
		note_reason(work, bytes_from_cstr(work->rule->module),
					bytes_from_cstr(mcx_printf(
						work->mcx, "line %d: the module %s", work->rule->line,
						error == ERR_NOT_CHECKED ? "is unavailable" :
												   "refuses the login")));
	decide(work, error);
}

/* The module of work->rule has accepted the login.  Does the server agree? */
static ErrCode
accept_user(PasswordWork *work, const ModuleUser *user)
{
	const StoreVersion *v = store_pin();
	const HbaRule *rule = work->rule;
	const char *refusal = user->refusal;

	work->identity = identity_copy(work->mcx, &user->identity);
	work->auth_revision = v->auth_revision;
	work->expires_s = end_of_login(&user->report);
	if (refusal == NULL && !may_name(work, v))
		refusal =
			"the user's first HBA rule is another one or does not match the name in the login, or the client lacks the certificate that clientcert requires";
	if (refusal == NULL && presents_revoked_token(work, v))
		refusal = "the token was revoked";
	if (refusal == NULL)
	{
		work->method =
			hba_module_method(v, &work->origin, &work->identity, rule);
		if (user->is_literal)
			work->method.accepted_by |= LOGIN_IS_LITERAL;
		note_module_user(work, user, rule);
	}
	else
	{
		const char *text =
			mcx_printf(work->mcx, "line %d: user %s: %s", rule->line,
					   quote_text(work->mcx, user->report.user), refusal);

		limitlog_write(work->peer, text, LOG_LEVEL_WARNING, NULL, NULL,
					   "a user from module %s was rejected: %s", rule->module,
					   text);
		note_reason(work, bytes_from_cstr(rule->module), bytes_from_cstr(text));
	}
	store_unpin();
	return refusal == NULL ? ERR_NONE : ERR_AUTH_FAILED;
}

/* Keep what the audit and the usage record show about an accepted user. */
static void
note_module_user(PasswordWork *work, const ModuleUser *user,
				 const HbaRule *rule)
{
	work->attribution = moduleuser_attribution(user, rule, work->mcx);
	work->is_by_module = true;
	work->label = user->label;
}

/* A module has accepted the login.  Was that for a token that is revoked? */
static bool
presents_revoked_token(const PasswordWork *work, const StoreVersion *v)
{
	Identity identity = work->identity;

	identity.credential = fingerprint_token(
		buf_bytes(work->credential == MODULE_TOKEN_AS_NAME ? &work->name :
															 &work->secret));
	return revokedtoken_contains(v, &identity);
}

/*
 * The module or its map may name another user than the login does.  A module
 * may also find a token in the login, which must be acceptable by itself.
 */
static bool
may_name(const PasswordWork *work, const StoreVersion *v)
{
	const Identity shown = shown_user(work);

	return hba_permits_module_user(v, &work->origin, &work->identity, &shown,
								   work->rule) &&
		   (work->credential == MODULE_CREDENTIAL_OTHER ||
			hba_check_external_token(v, &work->origin, &work->identity,
									 work->rule) == HBA_TOKEN_PERMITTED);
}

/*
 * The module cannot revalidate a password later, so a token from its login
 * expires after module_login_lifetime.
 */
static int64_t
end_of_login(const ModuleReport *response)
{
	if (response->expires_s != 0 || guc_module_login_lifetime == 0)
		return response->expires_s;
	return clock_realtime_ms() / 1000 + guc_module_login_lifetime;
}

/* ---- hashes ---- */

/*
 * Queue the password for a hashing thread; finish_hash() continues.  If the
 * queue is full, this work or another is refused.
 */
static void
begin_hash(PasswordWork *work)
{
	HashJob *job = &work->job;

	if (work->secret.len > AUTH_MAX_PASSWORD_BYTES)
	{
		decide(work, work->kind == SERVICE_LOGIN ? ERR_AUTH_FAILED :
												   ERR_PASSWORD_TOO_LONG);
		return;
	}
	if (work->kind == SERVICE_LOGIN)
	{
		look_up_user(work);
		faildelay_measure_retained();
	}
	job->kind = work->kind == SERVICE_LOGIN ? HASH_JOB_VERIFY : HASH_JOB_MAKE;
	job->owner = work;
	job->password_len = work->secret.len;
	if (work->secret.len > 0)
		memcpy(job->password, work->secret.data, work->secret.len);
	work->queued_ms = clock_monotonic_ms();
	work->max_rounds = npending < nthreads ? 0 : 2 * npending / nthreads;
	npending++;
	loginqueue_add(hash_queue, &work->queue_entry);
	feed_threads();
	if (loginqueue_count(hash_queue) > guc_auth_hash_queue)
		decide(container_of(loginqueue_displace(hash_queue), PasswordWork,
							queue_entry),
			   ERR_TOO_MANY_LOGINS);
}

/*
 * The pool gets a job only for an idle thread, so that the queue decides the
 * order.
 */
static void
feed_threads(void)
{
	LoginQueueEntry *queue_entry;

	while (hashpool_count() < nthreads &&
		   (queue_entry = loginqueue_take(hash_queue)) != NULL)
		hashpool_submit(
			&container_of(queue_entry, PasswordWork, queue_entry)->job);
}

/*
 * Copy the user's hash into the job.  If the login must fail, the job gets no
 * hash; it then takes the same time, and no password matches.
 */
static void
look_up_user(PasswordWork *work)
{
	const StoreVersion *v = store_pin();
	const UserEntry *user = auth_user(v, buf_bytes(&work->name));

	work->auth_revision = v->auth_revision;
	if (user != NULL && user->attrs.no_login)
	{
		work->is_disabled = work->is_barred = true;
		work->is_trusted = false;
	}
	if (user != NULL && !work->is_barred)
	{
		uint8_t text[AUTH_MAX_PHC_BYTES];
		PasswordPair pair = passwordpair_split(user_phc(user, text));

		static_assert(AUTH_MAX_PHC_BYTES < PASSWORD_PHC_BYTES,
					  "a job has room for a hash");
		work->cred_rev = user->cred_rev;
		work->old_cred_rev = user->attrs.old_cred_rev;
		if (!user->attrs.no_password && pair.current.len > 0)
			memcpy(work->job.phc, pair.current.data, pair.current.len);
		if (!user->attrs.no_password && pair.earlier.len > 0 &&
			pair.until_s > clock_realtime_ms() / 1000)
			memcpy(work->job.earlier_phc, pair.earlier.data, pair.earlier.len);
	}
	store_unpin();
}

static void
finish_hashes(void)
{
	HashJob *job;

	while ((job = hashpool_collect()) != NULL)
	{
		PasswordWork *work = job->owner;

		faildelay_note(job);
		if (work != NULL)
			finish_hash(work);
	}
}

/* Act on a finished hash. */
static void
finish_hash(PasswordWork *work)
{
	const HashJob *job = &work->job;

	if (job->new_phc[0] != '\0')
		renew_hash(work);
	if (job->error != ERR_NONE)
		decide(work, job->error);
	else if (work->kind == SERVICE_HASH)
	{
		authreply_send(&work->requester,
					   &(AuthReply) {.text = bytes_from_cstr(job->phc)});
		end_work(work);
	}
	else
	{
		work->is_hashed = true;
		/* date the token back, so that it is withdrawn with the old password */
		if (job->matches_earlier && !work->is_trusted)
		{
			work->dated_back_rev = work->cred_rev - 1;
			work->cred_rev = work->old_cred_rev;
		}
		work->identity = (Identity) {
			.kind = IDENTITY_TOKEN,
			.user = buf_bytes(&work->name),
			.cred_rev = work->cred_rev,
		};
		decide(work,
			   job->matches || work->is_trusted ? ERR_NONE : ERR_AUTH_FAILED);
	}
}

/* If the log does not accept the new hash now, the next login tries again. */
static void
renew_hash(const PasswordWork *work)
{
	LogOp op = {
		.kind = LOGOP_USER_REHASH,
		.rehash.user = buf_bytes(&work->name),
		.rehash.cred_rev = work->cred_rev,
		.rehash.phc = bytes_from_cstr(work->job.new_phc),
	};

	Assert(work->job.matches);
	(void) auxprocess_propose(&op, NULL, NULL);
}

/* ---- the end of a login ---- */

/* The work has its result: ERR_NONE for a login that gets a token. */
static void
decide(PasswordWork *work, ErrCode error)
{
	if (work->kind != SERVICE_LOGIN)
	{
		refuse(work, error);
		return;
	}
	work->error = error;
	work->next_hook = 0;
	tell_next_outcome(work);
}

/*
 * Tell the next module that has admitted the login how it went.  After the last
 * one, go on with the audit.
 */
static void
tell_next_outcome(PasswordWork *work)
{
	char address[ADDRESS_TEXT_BYTES];
	ModuleUse *use;

	while (work->next_hook < work->nadmitted &&
		   (use = authconfig_hook_module(work->next_hook++)) != NULL)
	{
		if (!module_has_function(use, MODULE_OUTCOME))
			continue;
		work->hook_module =
			mcx_strdup(work->mcx, hba_hook_module(work->next_hook - 1)->module);
		module_send(use,
					&(ModuleRequest) {
						.call = MODULE_OUTCOME,
						.result = (uint8_t) outcome_of(work),
						.user = buf_bytes(&work->name),
						.loggable_user = loggable_name(work),
						.canonical_user = work->canonical_user,
						.address = hba_address_text(&work->origin, address),
						.is_address_shared = work->origin.is_shared,
						.cred_rev = password_revision(work),
						.digest = digest_login(work),
					},
					on_outcome, work);
		return;
	}
	prepare_token(work);
}

/*
 * The result for a module's outcome().  Only a guess is CLAV_REFUSED.  An empty
 * password is none, and would be a cheap way to fill a module's table.
 */
static ClavResult
outcome_of(const PasswordWork *work)
{
	if (work->error == ERR_NONE)
		return CLAV_OK;
	return work->error == ERR_AUTH_FAILED && !work->is_locked_out &&
				   work->credential == MODULE_CREDENTIAL_OTHER &&
				   work->secret.len > 0 ?
			   CLAV_REFUSED :
			   CLAV_UNAVAILABLE;
}

/*
 * A keyed digest of the name and the password.  Modules do not have the key, so
 * they cannot test guesses against it.
 */
static uint64_t
digest_login(const PasswordWork *work)
{
	uint8_t name_key[DIGEST_KEY_BYTES];
	uint8_t mac[DIGEST_KEY_BYTES];
	uint64_t digest;

	if (HMAC(EVP_sha256(), digest_key, sizeof(digest_key), work->name.data,
			 work->name.len, name_key, NULL) == NULL ||
		HMAC(EVP_sha256(), name_key, sizeof(name_key), work->secret.data,
			 work->secret.len, mac, NULL) == NULL)
		elog_fatal("HMAC-SHA-256 is not available");
	memcpy(&digest, mac, sizeof(digest));
	secret_wipe(name_key, sizeof(name_key));
	return digest;
}

/*
 * If the module could not count a guess, the client must not learn whether the
 * password was right.
 */
static void
on_outcome(void *arg, const ModuleReport *report)
{
	PasswordWork *work = arg;

	if (report->result != CLAV_OK && report->result != CLAV_REFUSED)
		work->error = ERR_NOT_CHECKED;
	else if (report->result == CLAV_REFUSED && work->error == ERR_NONE)
		work->error = ERR_AUTH_FAILED;
	/* without an explanation, CLAV_REFUSED may only echo a wrong password */
	if (report->result == CLAV_REFUSED && report->text.len > 0)
		note_lockout(work, report);
	resume_deferred(work);
	tell_next_outcome(work);
}

/*
 * With audit_required, the login goes on only when its event is kept.  A
 * refusal always waits for the sink, and so does any login during a flood.
 */
static void
audit_login(PasswordWork *work)
{
	const LoginEvent event = {
		.origin = &work->origin,
		.name =
			work->error == ERR_NONE ? work->identity.user : loggable_name(work),
		.error = work->error,
		.identity = &work->identity,
		.attribution = work->attribution,
		.label = label_bytes(&work->label),
		.reason = work->reason,
	};

	if (guc_audit_required || work->error != ERR_NONE ||
		auditqueue_has_backlog())
		auditqueue_note_login(&event, on_audited, work);
	else
	{
		auditqueue_note_login(&event, NULL, NULL);
		on_audited(work, ERR_NONE);
	}
}

/*
 * Without the event, right and wrong passwords get the same error at the same
 * time.
 */
static void
on_audited(void *arg, ErrCode error)
{
	PasswordWork *work = arg;

	if (error != ERR_NONE && guc_audit_required)
		refuse(work, error);
	else if (work->error != ERR_NONE)
		refuse(work, work->error);
	else
		issue_token(work);
}

/* The user of a login that may have failed, as others may see the name. */
static Bytes
loggable_name(const PasswordWork *work)
{
	const StoreVersion *v = store_pin();
	const Bytes name = usage_knows_user(v, work->canonical_user) ?
						   work->canonical_user :
						   usage_loggable_name(v, buf_bytes(&work->name));

	store_unpin();
	return name;
}

/* Only a simple token needs a log entry: each member can check the others. */
static void
issue_token(PasswordWork *work)
{
	Assert(work->kind == SERVICE_LOGIN && !work->is_barred);
	usagebatch_note_login(&work->identity);
	if (work->is_by_module)
		usagebatch_note_accepted(&work->identity, &work->label);
	if (work->token.len > 0)
		return_token(work);
	else if (!propose_login(work))
		refuse(work, ERR_LOGIN_QUEUE_FULL);
}

/*
 * Make the token of a successful login, and go on with the audit.  A JWT has to
 * wait until the cluster has an id to put into it.
 */
static void
prepare_token(PasswordWork *work)
{
	if (work->error == ERR_NONE)
	{
		if (!issuer_setup_is_due())
			work->error = make_token(work);
		else if (issuer_setup_propose(on_issuer_setup, work))
			return;
		else
			work->error = ERR_LOGIN_QUEUE_FULL;
	}
	audit_login(work);
}

/* Continue a login that has waited for the id of the cluster. */
static void
on_issuer_setup(void *arg, const Completion *done)
{
	PasswordWork *work = arg;

	work->error = done->error;
	prepare_token(work);
}

/*
 * Create the token of a login, so that the audit event can name it.  A client
 * that has presented another issuer's token gets that one back, because a token
 * of the server would stay valid after the issuer has revoked its own.
 */
static ErrCode
make_token(PasswordWork *work)
{
	CredentialInfo *credential = &work->identity.credential;

	if (work->credential == MODULE_TOKEN_AS_PASSWORD)
		buf_append(&work->token, work->secret.data, work->secret.len);
	else if (work->credential == MODULE_TOKEN_AS_NAME)
		buf_append(&work->token, work->name.data, work->name.len);
	/* a JWT of the server names a stored user, who has the stored roles only */
	else if (authconfig_jwt() != NULL &&
			 work->identity.kind == IDENTITY_TOKEN && work->expires_s == 0)
	{
		if (!sign_jwt(work))
			return ERR_VERIFY_ONLY_KEY;
	}
	else
	{
		token_make_random(work->random, credential->fingerprint);
		credential->is_known = true;
		return ERR_NONE;
	}
	/* the module has checked the token without its line end */
	work->token.len = bytes_strip_line_end(buf_bytes(&work->token)).len;
	if (work->token.len == 0)
		return ERR_AUTH_FAILED;
	*credential = fingerprint_token(buf_bytes(&work->token));
	return ERR_NONE;
}

/* Reply with work->token. */
static void
return_token(PasswordWork *work)
{
	AuthReply reply = {.text = buf_bytes(&work->token),
					   .revision = store_pin()->kv_revision,
					   .identity.user = work->identity.user};

	store_unpin();
	authreply_send(&work->requester, &reply);
	end_work(work);
}

/* Put a JWT into work->token.  A failure is logged. */
static bool
sign_jwt(PasswordWork *work)
{
	const StoreVersion *v = store_pin();
	JwtLogin login = {.cluster = v->issuer.id, .method = work->method};
	const char *why;
	bool is_signed;

	/*
	 * The revision of the credentials that were checked, not the current one:
	 * the password may have been changed since.
	 */
	login.revision =
		work->auth_revision > 0 ? work->auth_revision : v->auth_revision;
	/* logouts need the true order of the logins */
	if (work->dated_back_rev != 0)
	{
		login.position = login.revision;
		login.revision = work->dated_back_rev;
	}
	is_signed = token_jwt_sign(authconfig_jwt(), work->identity.user, &login,
							   clock_realtime_ms() / 1000, &work->token, &why);
	store_unpin();
	if (is_signed)
		validate_preload(buf_bytes(&work->token));
	else
		elog_warning("could not sign a token: %s", why);
	return is_signed;
}

/* Returns false if the log does not take the entry now. */
static bool
propose_login(PasswordWork *work)
{
	const Identity *identity = &work->identity;
	const StoreVersion *v = store_pin();
	LogOp op = {
		.kind = LOGOP_LOGIN,
		.authenticate.user = identity->user,
		.authenticate.cred_rev = identity->cred_rev,
		.authenticate.ttl_sec = (uint32_t) guc_auth_token_ttl,
		.authenticate.is_stored = identity->kind == IDENTITY_TOKEN,
		.authenticate.roles = identity->roles,
		.authenticate.is_qualified = identity->is_qualified,
		.authenticate.method = work->method,
		.authenticate.expires_s = work->expires_s,
		.authenticate.issued_ms = clock_realtime_ms(),
		.authenticate.max_logins = token_ttl_max_tokens(v),
		.authenticate.max_per_user = token_ttl_max_per_user(v),
	};

	store_unpin();
	memcpy(op.authenticate.token_hash, identity->credential.fingerprint,
		   TOKEN_HASH_BYTES);
	return auxprocess_propose(&op, on_login, work);
}

/*
 * The log entry of a simple token was applied or has failed: reply to the
 * backend.
 */
static void
on_login(void *arg, const Completion *done)
{
	PasswordWork *work = arg;
	char token[TOKEN_TEXT_BYTES];

	if (done->error != ERR_NONE)
	{
		refuse(work, done->error);
		return;
	}
	(void) INJECTION_POINT("login-applied");
	token_make_text(work->random, done->index, token);
	authreply_send(&work->requester, &(AuthReply) {
										 .text = bytes_from_cstr(token),
										 .revision = done->revision,
										 .identity.user = work->identity.user,
									 });
	secret_wipe(token, sizeof(token));
	end_work(work);
}

/*
 * The work stays until process_due() sends the error.  So one work may refuse
 * another, also within that function's loop.
 */
static void
refuse(PasswordWork *work, ErrCode error)
{
	Assert(error != ERR_NONE && !work->is_refused);
	work->error = error;
	work->is_refused = true;
	has_new_work = true;
}

/* Wipe the secrets, and free work. */
static void
end_work(PasswordWork *work)
{
	Assert(work->queue_entry.group == NULL);
	TAILQ_REMOVE(&works, work, link);
	if (work->queued_ms != 0)
		npending--;
	secret_wipe(work->secret.data, work->secret.len);
	buf_free(&work->secret);
	/* it may be a token */
	secret_wipe(work->name.data, work->name.len);
	buf_free(&work->name);
	secret_wipe(work->token.data, work->token.len);
	buf_free(&work->token);
	mcx_destroy(work->mcx);
	secret_wipe(work, sizeof(*work));
	free(work);
}
