/*
 * authenticator.c
 *	  The process that checks passwords and tokens for all backends.
 *
 *	backend --mailbox--> authenticator --> hashing threads (auth/hashpool.c)
 *	                          |      \--> logins in the store (auth/login.c)
 *	                          |       \-> processes of modules (modules.c)
 *	                          v
 *	                     raft worker: log entries for tokens
 *
 * logins.c checks passwords, tokens.c finds the users of tokens.  No other
 * process may propose the log entry that makes a token known to all members
 * (raft/worker/consensus.c).
 *
 * If this process dies, the logins that it was working on fail, and clients may repeat them.
 * Tokens are in the store and survive.  Backends go on with the tokens that
 * they know, unless modules have a say about tokens (livegrants_begin()).
 */
#include "server.h"

/* system */
#include <arpa/inet.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "auth/authstate.h"
#include "auth/proof.h"
#include "auth/rules.h"
#include "auth/token.h"
#include "auth/tokencache.h"
#include "auth/tokenlookup.h"
#include "authenticator.h"
#include "auxiliary/auxiliary.h"
#include "auxiliary/rescue.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/published.h"

static JwtProvider *jwt;
static uint64_t reload_generation;
static uint64_t serial = 1;		/* of the host rules */
static uint64_t noted_hooks;
static bool had_rbac;			/* the setting, at the last reload */


static void open_jwt(void);
static int64_t work(void);
static void reload_if_asked(void);
static void take_rules(void);
static void choose_modules(void);
static void note_hooks(void);
static Bytes known_roles(const StoreVersion *v, Bytes roles);

/* Check passwords and tokens for the backends until the server stops. */
void
AuthenticatorMain(const AuxiliaryStart *start)
{
	auxiliary_begin(start, "authenticator");
	had_rbac = guc_rbac;
	open_jwt();
	tokenlookup_begin(guc_auth_token[0] != '\0');
	rescue_begin();
	livegrants_begin();
	choose_modules();
	logins_begin();
	tokens_begin();
	audits_begin();
	while (auxiliary_wait(work()))
		continue;
	auxiliary_end();
}

/* The postmaster has checked the setting, but the files may have changed since. */
static void
open_jwt(void)
{
	char		text[1024];

	reload_generation = control_reload_generation();
	if (strncmp(guc_auth_token, "jwt", 3) != 0)
		return;
	/* an earlier authenticator may have had other keys */
	tokencache_reset(reload_generation);
	jwt = token_jwt_open(guc_auth_token, text, sizeof(text));
	if (jwt == NULL)
		elog_fatal("%s", text);
	if (text[0] != '\0')
		elog_warning("%s", text);
}

JwtProvider *
own_jwt(void)
{
	return jwt;
}

/*
 * Answer what can be answered.  Returns how long to sleep after that; -1: until
 * woken.
 */
static int64_t
work(void)
{
	int64_t		next_ms;

	reload_if_asked();
	modules_work();
	note_hooks();
	next_ms = pulse_work();
	tokens_work();
	if (!tokenqueue_is_empty())
		next_ms = 0;
	next_ms = clock_earlier(next_ms, idletime_work());
	/* after the tokens, which may add a grant with an end */
	next_ms = clock_earlier(next_ms, livegrants_work());
	next_ms = clock_earlier(next_ms, logins_work());
	next_ms = clock_earlier(next_ms, audits_work());
	next_ms = clock_earlier(next_ms, rescue_work());
	/* last, because the steps above ask modules */
	return clock_earlier(next_ms, modules_sleep_ms());
}

/*
 * After a reload, take over the new keys, host rules and modules, and revoke
 * the grants that depend on the old ones.
 */
static void
reload_if_asked(void)
{
	uint64_t	generation = control_reload_generation();
	char		error[1024];
	char	   *old_modules;

	if (generation == reload_generation)
		return;
	reload_generation = generation;
	old_modules = strdup(rules_modules());
	logins_reload();
	if (jwt != NULL)
		tokencache_reset(generation);
	if (jwt != NULL && !token_jwt_reload(jwt, error, sizeof(error)))
		elog_error("the keys of JWTs stay as they were: %s", error);
	take_rules();
	choose_modules();
	livegrants_apply_rules();
	if (strcmp(old_modules, rules_modules()) != 0 || had_rbac != guc_rbac)
		livegrants_revoke_all();
	had_rbac = guc_rbac;
	free(old_modules);
}

/* ---- host rules and modules ---- */

/* Take over the host rules that the postmaster has published. */
static void
take_rules(void)
{
	char		error[1024];
	Buf			text;

	buf_init(&text, NULL);
	/* the postmaster has parsed the same text */
	if (!published_get(PUBLISHED_RULES, &text))
		elog_error("the host rules could not be read again");
	else if (!rules_take(buf_bytes(&text), error, sizeof(error)))
		elog_error("the host rules stay as they were: %s", error);
	else
		serial++;
	buf_free(&text);
}

/* Name all modules that the settings and the rules need. */
static void
choose_modules(void)
{
	const HbaRule *rule = NULL;

	/* the postmaster has set all bits */
	noted_hooks = UINT64_MAX;
	modules_begin_choice();
	for (uint32_t i = 0; hook_module(i) != NULL; i++)
		continue;
	while (rules_current() != NULL &&
		   (rule = hba_next_module(rules_current(), rule)) != NULL)
		(void) modules_use(rule->module, rule->settings);
	modules_end_choice();
	if (modules_fd() >= 0)
		auxiliary_watch(modules_fd());
}

/* Tell the backends what to ask for; see control_note_hooks(). */
static void
note_hooks(void)
{
	uint64_t	functions = guc_rbac ? 0 : MODULE_HAS(MODULE_LIMIT);
	const ModuleUse *use;

	for (uint32_t i = 0; (use = hook_module(i)) != NULL; i++)
	{
		for (uint32_t call = MODULE_START; call < MODULE_CALLS; call++)
			functions |= modules_have(use, call) ? MODULE_HAS(call) : 0;
	}
	if (functions != noted_hooks)
		control_note_hooks(functions);
	noted_hooks = functions;
}

ModuleUse *
hook_module(uint32_t i)
{
	const HbaModule *hook = rules_hook(i);

	return hook == NULL ? NULL : modules_use(hook->module, hook->settings);
}

uint64_t
rules_serial(void)
{
	return serial;
}

/*
 * Host rules, limits, leases and the console know a user by name.  So a name
 * belongs either to a stored user or to the user of a module, never to both.
 * authorize() enforces the same for a user who is added later.
 */
ErrCode
identity_of_grant(const ModuleReport *grant, const StoreVersion *v, Identity *identity)
{
	const UserEntry *user = auth_user(v, grant->user);
	const char *reason;

	*identity = (Identity) {
		.kind = grant->is_stored ? IDENTITY_TOKEN : IDENTITY_GRANT,
		.user = grant->user,
		.cred_rev = user == NULL ? 0 : user->cred_rev,
		.roles = grant->is_stored ? BYTES_EMPTY : grant->roles,
	};
	if (!token_owner_fits(identity->user, identity->roles))
		identity->roles = known_roles(v, identity->roles);
	if (grant->is_stored && user == NULL)
		reason = "no stored user has this name";
	else if (!grant->is_stored && user != NULL)
		reason = "the module gives roles of its own, but a stored user has this name";
	else if (!token_owner_fits(identity->user, identity->roles))
		reason = "the name and the roles have more than 1024 bytes together";
	else
		return ERR_NONE;
	elog_warning("user \"%.*s\" of a module is refused: %s", (int) grant->user.len,
				 grant->user.data, reason);
	return ERR_AUTH_FAILED;
}

/* A name that only a host rule has is kept, because the rule may reject it. */
bool
grant_keeps_role(const StoreVersion *v, Bytes name)
{
	return auth_role_is_known(v, name) ||
		(rules_name_roles() && hba_names_role(rules_current(), name));
}

/*
 * Leave out the names that mean nothing here, such as most groups of a directory.
 * The result is valid until the next call.
 */
static Bytes
known_roles(const StoreVersion *v, Bytes roles)
{
	static Buf	known;
	RoleNameCursor names = role_names_begin(roles);
	Bytes		name;

	known.len = 0;
	while (role_names_next(&names, &name))
	{
		if (grant_keeps_role(v, name))
			role_names_add(&known, name);
	}
	return buf_bytes(&known);
}

/* The client's IP address, or "local".  The result points into text. */
Bytes
address_text(const HbaOrigin *origin, char text[ADDRESS_TEXT_BYTES])
{
	bool		is_ipv4 = hba_address_is_ipv4(origin->address);

	if (origin->is_local ||
		inet_ntop(is_ipv4 ? AF_INET : AF_INET6, origin->address + (is_ipv4 ? 12 : 0),
				  text, ADDRESS_TEXT_BYTES) == NULL)
		strcpy(text, "local");
	return bytes_from_cstr(text);
}

/* ---- answers ---- */

void
answer(const Asker *asker, const Verdict *verdict)
{
	/* static, so that all answers share one allocation */
	static Buf	text;

	Assert(verdict->error == ERR_NONE || verdict->error == ERR_PASSWORD_REFUSED ||
		   verdict->text.len == 0);
	if (verdict->error == ERR_NONE && verdict->identity.user.len > 0)
		proof_note_accepted(asker->slot, asker->generation,
							verdict->identity.user);
	text.len = 0;
	verdict_encode(verdict, &text);
	mailbox_answer(asker->lane, asker->slot, asker->id, buf_bytes(&text));
	secret_wipe(text.data, text.len);
}

void
answer_error(const Asker *asker, ErrCode error)
{
	answer(asker, &(Verdict) {.error = error});
}
