/*
 * authenticator.c
 *    The process that checks passwords and tokens for all backends.
 *
 *  backend --mailbox--> authenticator --> hashing threads (hashpool.c)
 *                            |      \--> the store (authstore/simpletoken.c)
 *                            |       \-> modules (authn/module/manager.c)
 *                            v
 *                       raft worker: log entries for tokens
 *
 * login.c checks passwords, validate.c finds the users of tokens.  No backend
 * may propose the log entry that makes a simple token known to all members
 * (raftworker/submission.c).
 *
 * If this process dies, the logins that it was working on fail, and clients may
 * repeat them.  Tokens are in the store and survive.  Backends go on with the
 * tokens that they know, unless modules take part in validating tokens
 * or the earlier authenticator has missed a reload (revalidate_begin()), or a
 * key of JWTs is gone (authconfig.c).
 */
#include "server.h"

/* lib and utils */
#include "lib/thread.h"
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/authenticator/rescue.h"
#include "authn/hba/hba_check.h"
#include "authn/sessionauth.h"
#include "authn/tokenlookup.h"
#include "state/mvcc/valuecipher.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/control.h"

static uint64_t reload_generation;
static bool had_rbac; /* the setting, at the last reload */

static int64_t work(void);
static void reload_if_requested(void);

/* Check passwords and tokens for the backends until the server stops. */
void
AuthenticatorMain(const AuxiliaryStart *start)
{
	int64_t sleep_ms = 0;

	auxprocess_begin(start, "authenticator");
	had_rbac = guc_rbac;
	reload_generation = start->reload_generation;
	authconfig_open_jwt(reload_generation);
	tokenlookup_begin(guc_auth_token[0] != '\0');
	rescue_begin();
	revalidate_begin(validate_recheck);
	/* the last authenticator may have died in the middle of a revocation */
	valuecipher_note_revocation();
	login_begin();
	/* after the hashing threads have started, and before the modules do */
	thread_lower_priority(guc_backend_nice);
	authconfig_choose_modules();
	validate_begin();
	auditqueue_begin();
	/* the first wait takes the settings of a reload since the fork */
	while (auxprocess_wait(sleep_ms))
		sleep_ms = work();
	auxprocess_end();
}

/*
 * Do all work that is due.  Returns how long to sleep after that; -1: until
 * woken.
 */
static int64_t
work(void)
{
	int64_t next_ms;

	reload_if_requested();
	module_work();
	authconfig_note_hooks();
	next_ms = staleness_probe_work();
	issuer_setup_work();
	validate_work();
	if (!tokenqueue_is_empty() || mailbox_has_more(MAILBOX_VALUE_KEYS))
		next_ms = 0;
	next_ms = clock_earlier(next_ms, token_ttl_work());
	next_ms = clock_earlier(next_ms, expiry_work());
	/* after validate_work(), which may add a token that expires */
	next_ms = clock_earlier(next_ms, revalidate_work());
	next_ms = clock_earlier(next_ms, login_work());
	next_ms = clock_earlier(next_ms, auditqueue_work());
	next_ms = clock_earlier(next_ms, rescue_work());
	next_ms = clock_earlier(next_ms, usagebatch_work());
	/* last, because the steps above send requests to modules */
	return clock_earlier(next_ms, module_sleep_ms());
}

/*
 * After a reload, take over the new keys, HBA rules and modules, and revoke the
 * session authorizations that depend on the old ones.  The modules depend on
 * the settings, so this follows the generation of those.
 */
static void
reload_if_requested(void)
{
	uint64_t generation = auxprocess_reload_generation();
	char *old_modules;

	if (generation == reload_generation)
		return;
	reload_generation = generation;
	old_modules = strdup(hba_modules_setting());
	login_reload();
	authconfig_reload(generation);
	revalidate_apply_rules();
	if (strcmp(old_modules, hba_modules_setting()) != 0 || had_rbac != guc_rbac)
		revalidate_revoke_all();
	/* a client that has gone may have kept keys that the new rules would refuse
	 */
	valuecipher_note_revocation();
	sessionauth_note_reload(generation);
	had_rbac = guc_rbac;
	free(old_modules);
}
