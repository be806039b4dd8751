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
 * repeat them.  Tokens are in the store and survive.  The next process may read
 * other keys and files, so backends have their credentials checked again.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/guc.h"
#include "utils/injection.h"
#include "utils/priority.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/authenticator/rescue.h"
#include "authn/sessionauth.h"
#include "authn/tokenlookup.h"
#include "state/mvcc/valuecipher.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/control.h"
#include "storage/ipc/wakeup.h"

/* a burst of changes wakes all backends only this often */
#define ANNOUNCE_MS 200

static uint64_t reload_generation;

static int64_t work(void);
static void reload_if_requested(void);
static int64_t announce_changes(void);
static void on_recheck(const ModuleUse *use);

/* Check passwords and tokens for the backends until the server stops. */
void
AuthenticatorMain(const AuxiliaryStart *start)
{
	int64_t sleep_ms = 0;

	auxprocess_begin(start, "authenticator");
	reload_generation = start->reload_generation;
	authconfig_open_jwt(reload_generation);
	/* after the token cache was emptied */
	sessionauth_invalidate_all();
	tokenlookup_begin(guc_auth_token[0] != '\0');
	rescue_begin();
	module_on_recheck(on_recheck);
	login_begin();
	/* after the hashing threads have started, and before the modules do */
	priority_lower(0);
	authconfig_choose_modules();
	validate_begin();
	auditqueue_begin();
	(void) INJECTION_POINT("authenticator-before-checkpoints");
	auditcheckpoint_begin();
	/* the first wait takes the settings of a reload since the fork */
	while (auxprocess_wait(sleep_ms))
		sleep_ms = work();
	auditqueue_drain();
	auditcheckpoint_end();
	auditqueue_end();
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
	moduleuser_work();
	authconfig_note_hooks();
	next_ms = staleness_probe_work();
	issuer_setup_work();
	claimedusers_work();
	next_ms = clock_earlier(next_ms, keyissue_work());
	validate_work();
	if (!tokenqueue_is_empty() || mailbox_has_more(MAILBOX_VALUE_KEYS))
		next_ms = 0;
	next_ms = clock_earlier(next_ms, token_ttl_work());
	next_ms = clock_earlier(next_ms, expiry_work());
	next_ms = clock_earlier(next_ms, announce_changes());
	next_ms = clock_earlier(next_ms, login_work());
	next_ms = clock_earlier(next_ms, externaltoken_work());
	next_ms = clock_earlier(next_ms, auditqueue_work());
	next_ms = clock_earlier(next_ms, auditcheckpoint_work());
	next_ms = clock_earlier(next_ms, rescue_work());
	next_ms = clock_earlier(next_ms, usagebatch_work());
	/* last, because the steps above send requests to modules */
	return moduleuser_has_work() ? 0 :
								   clock_earlier(next_ms, module_sleep_ms());
}

/*
 * After a reload, take over the new keys, HBA rules and modules.  The modules
 * depend on the settings, so this follows the generation of those.
 */
static void
reload_if_requested(void)
{
	uint64_t generation = auxprocess_reload_generation();

	if (generation == reload_generation)
		return;
	reload_generation = generation;
	login_reload();
	authconfig_reload(generation);
	auditcheckpoint_reload();
	/* a backend may have keys that the new rules would refuse */
	valuecipher_note_revocation();
}

/*
 * Wake all processes after a change that may withdraw a credential, so that the
 * verifier looks at its connections, and backends at their idle streams.
 * Returns how long to sleep at most; -1: until woken.
 */
static int64_t
announce_changes(void)
{
	static uint64_t announced;
	static int64_t next_ms;
	const int64_t now_ms = clock_monotonic_ms();
	const uint64_t changes =
		store_pin()->auth_revision + sessionauth_generation(reload_generation);

	store_unpin();
	if (changes == announced)
		return -1;
	if (now_ms < next_ms)
		return next_ms - now_ms;
	announced = changes;
	next_ms = now_ms + ANNOUNCE_MS;
	for (int slot = 0; slot < (int) control_slots_used(); slot++)
		wakeup_send(slot);
	return -1;
}

/* A module has called clav_recheck_all(). */
static void
on_recheck(const ModuleUse *use)
{
	if (module_has_function(use, MODULE_AUTHENTICATE))
		sessionauth_invalidate_all();
	else
		sessionauth_invalidate_policies();
}
