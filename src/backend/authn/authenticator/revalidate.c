/*
 * revalidate.c
 *    Revalidates the tokens that modules have accepted or given a policy, and
 *    revokes session authorizations that expire.
 *
 * A module may change its decision about a token: a key was removed, a user was
 * locked out.  So the module checks the token again from time to time, and at
 * once if it calls clav_recheck_all().  If the module refuses, or the identity
 * has expired, the session authorization is revoked (authn/sessionauth.h).  The
 * raft worker then accepts no more operations for it, and the backend ends the
 * watches of this token.
 *
 * HBA rules and the policies of modules can depend on the roles of a user.
 * Then they are applied again after each change of users and roles.
 *
 * A short failure of an identity service must not cut off all clients.  So if
 * the module is unavailable, the token stays valid until its next check.  It is
 * revoked after UNCHECKED_MAX such checks in a row.
 */
#include "server.h"

/* system */
#include <sys/queue.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/hba/hba_check.h"
#include "authn/sessionauth.h"
#include "storage/cow/store.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/wakeup.h"

#define RECHECK_S 60
#define UNCHECKED_MAX 3
/* how often to look for expired tokens, changed roles and closed connections */
#define SCAN_MS 200
/* modules have a limited queue, and logins wait in it, too */
#define RUNNING_MAX 100

typedef struct RevalidationEntry
{
	LIST_ENTRY(RevalidationEntry) link;
	Revalidation revalidation; /* its texts are in mcx */
	MemContext *mcx;
	int64_t due_ms;		/* of the next check; CLOCK_MONOTONIC */
	uint32_t unchecked; /* checks in a row that gave no result */
	bool is_running;	/* a module is checking the token */
	bool is_forgotten;	/* forgotten during that check */
} RevalidationEntry;

static LIST_HEAD(, RevalidationEntry) entries;
static uint32_t nrunning;
static uint64_t rechecks;
static RevalidateFn start_check;

static void follow_new_roles(void);
static void recheck_roles(void);
static void apply_rules_to(int slot);
static void recheck_all(ModuleUse *use);
static void set_due(RevalidationEntry *entry);
static bool is_same_identity(const Identity *a, const Identity *b);
static void revoke_entry(RevalidationEntry *entry, const char *why);
static void forget(RevalidationEntry *entry);

void
revalidate_begin(RevalidateFn revalidate)
{
	start_check = revalidate;
	module_on_recheck(recheck_all);
	/*
	 * The entries of an earlier authenticator died with it, so no process would
	 * revoke those tokens later.  If it has missed a reload, nothing tells
	 * what that reload has changed.
	 */
	if (sessionauth_applied_reload() != auxprocess_reload_generation() ||
		hba_uses_method(HBA_MODULE) ||
		(hba_hook_module(0) != NULL && control_hooks_have(MODULE_LIMIT)))
		revalidate_revoke_all();
	sessionauth_note_reload(auxprocess_reload_generation());
}

uint64_t
revalidate_rechecks(void)
{
	return rechecks;
}

void
revalidate_keep(const Revalidation *revalidation)
{
	RevalidationEntry *entry;

	/* the entry of the slot's next owner must stay */
	if (control_generation(revalidation->requester.slot) !=
		revalidation->requester.generation)
		return;
	entry = xcalloc(1, sizeof(*entry));
	revalidate_forget(revalidation->requester.slot,
					  revalidation->requester.token_slot);
	entry->mcx = mcx_create(NULL, "revalidation");
	entry->revalidation = *revalidation;
	entry->revalidation.token = mcx_bytes_dup(entry->mcx, revalidation->token);
	entry->revalidation.identity =
		identity_copy(entry->mcx, &revalidation->identity);
	if (revalidation->recheck_s == 0)
		entry->revalidation.recheck_s = RECHECK_S;
	set_due(entry);
	LIST_INSERT_HEAD(&entries, entry, link);
}

bool
revalidate_forget(int slot, uint32_t token_slot)
{
	RevalidationEntry *entry;

	LIST_FOREACH (entry, &entries, link)
	{
		if (entry->revalidation.requester.slot == slot &&
			entry->revalidation.requester.token_slot == token_slot &&
			!entry->is_forgotten)
		{
			forget(entry);
			return true;
		}
	}
	return false;
}

void
revalidate_apply_rules(void)
{
	RevalidationEntry *entry = LIST_FIRST(&entries);

	while (entry != NULL)
	{
		RevalidationEntry *next = LIST_NEXT(entry, link);

		if (entry->revalidation.use != NULL &&
			!module_is_needed(entry->revalidation.use))
			revoke_entry(entry, "no rule names its module any more");
		entry = next;
	}
	for (int slot = 0; slot < (int) control_slots_used(); slot++)
		apply_rules_to(slot);
	if (hba_uses_roles())
		recheck_roles();
}

/*
 * Forget the tokens of closed connections, revoke expired tokens, and begin the
 * checks that are due.
 */
int64_t
revalidate_work(void)
{
	int64_t now_ms = clock_monotonic_ms();
	int64_t now_s = clock_realtime_ms() / 1000;
	bool roles_matter = revalidate_follow_roles();
	RevalidationEntry *entry = LIST_FIRST(&entries);

	follow_new_roles();
	while (entry != NULL)
	{
		RevalidationEntry *next = LIST_NEXT(entry, link);
		const Revalidation *revalidation = &entry->revalidation;

		if (entry->is_running)
			;
		else if (control_generation(revalidation->requester.slot) !=
				 revalidation->requester.generation)
			forget(entry);
		else if (revalidation->expires_s != 0 &&
				 revalidation->expires_s <= now_s)
			revoke_entry(entry, "its time is over");
		else if (revalidation->is_rechecked && entry->due_ms <= now_ms &&
				 nrunning < RUNNING_MAX)
		{
			entry->is_running = true;
			entry->revalidation.begun_rechecks = rechecks;
			nrunning++;
			start_check(&entry->revalidation);
		}
		entry = next;
	}
	return LIST_EMPTY(&entries) && !roles_matter ? -1 : SCAN_MS;
}

void
revalidate_revoke_all(void)
{
	for (int slot = 0; slot < (int) control_slots_used(); slot++)
	{
		for (uint32_t token_slot = sessionauth_count(slot); token_slot > 0;
			 token_slot--)
		{
			revalidate_forget(slot, token_slot - 1);
			sessionauth_revoke_token(slot, token_slot - 1);
		}
		if (sessionauth_count(slot) == 0)
			continue;
		sessionauth_revoke_group(slot, TOKEN_GROUP_ALL);
		wakeup_send(slot);
	}
}

void
revalidate_revoke_jwts(void)
{
	static SessionAuthCopy copy;

	for (int slot = 0; slot < (int) control_slots_used(); slot++)
	{
		uint32_t n = sessionauth_count(slot);

		for (uint32_t token_slot = 0; token_slot < n; token_slot++)
		{
			Identity identity;

			if (!sessionauth_get(slot, token_slot, &copy, &identity))
				continue;
			if (!sessionauth_is_in_group(&identity, TOKEN_GROUP_JWT))
				continue;
			revalidate_forget(slot, token_slot);
			sessionauth_revoke_token(slot, token_slot);
		}
		if (n == 0)
			continue;
		sessionauth_revoke_group(slot, TOKEN_GROUP_JWT);
		wakeup_send(slot);
	}
}

/*
 * Revoke the token if a module refuses it, gives its user other permissions, or
 * was unavailable UNCHECKED_MAX times in a row.
 */
void
revalidate_rechecked(Revalidation *revalidation, const AuthReply *reply,
					 int64_t recheck_s)
{
	RevalidationEntry *entry =
		container_of(revalidation, RevalidationEntry, revalidation);

	Assert(entry->is_running && nrunning > 0);
	entry->is_running = false;
	nrunning--;
	if (entry->is_forgotten)
	{
		forget(entry);
		return;
	}
	if (recheck_s != 0)
		entry->revalidation.recheck_s = recheck_s;
	set_due(entry);
	if (reply->error == ERR_NOT_CHECKED && ++entry->unchecked < UNCHECKED_MAX)
		return;
	if (reply->error != ERR_NONE)
		revoke_entry(entry, "a module does not accept it any more");
	else if (!is_same_identity(&reply->identity, &entry->revalidation.identity))
		revoke_entry(entry, "a module gives its user other permissions now");
	else
	{
		entry->unchecked = 0;
		/* only a token's issuer can change its expiry */
		if (entry->revalidation.use != NULL)
			entry->revalidation.expires_s = reply->expires_s;
	}
}

/*
 * Apply HBA rules and policies again if users or roles have changed.  Returns
 * false if neither can depend on roles.
 */
bool
revalidate_follow_roles(void)
{
	static uint64_t seen_stamp;
	bool has_policy = control_hooks_have(MODULE_LIMIT);
	uint64_t stamp;
	RevalidationEntry *entry;

	if (!has_policy && !hba_uses_roles())
		return false;
	stamp = store_auth_stamp(store_pin());
	store_unpin();
	if (stamp == seen_stamp)
		return true;
	seen_stamp = stamp;
	for (int slot = 0; hba_uses_roles() && slot < (int) control_slots_used();
		 slot++)
	{
		apply_rules_to(slot);
		/* backends check their lasting requests, the verifier their users */
		wakeup_send(slot);
	}
	if (!has_policy)
		return true;
	rechecks++;
	LIST_FOREACH (entry, &entries, link)
	{
		/* the roles of a module identity do not come from the store */
		if (entry->revalidation.identity.kind != IDENTITY_MODULE)
			entry->due_ms = 0;
	}
	return true;
}

/*
 * A role that is added while another is deleted counts from the next regular
 * check.
 */
static void
follow_new_roles(void)
{
	static uint64_t seen_roles;
	uint64_t nroles = store_pin()->roles.nitems;

	store_unpin();
	if (nroles > seen_roles)
		recheck_roles();
	seen_roles = nroles;
}

/*
 * The issuer of a token may give a role that moduleuser_identity() has left out
 * so far.
 */
static void
recheck_roles(void)
{
	RevalidationEntry *entry;

	rechecks++;
	LIST_FOREACH (entry, &entries, link)
	{
		if (entry->revalidation.use != NULL &&
			entry->revalidation.identity.kind == IDENTITY_MODULE)
			entry->due_ms = 0;
	}
}

/*
 * Apply the HBA rules to all tokens of a slot's client, including those of the
 * server.
 */
static void
apply_rules_to(int slot)
{
	static SessionAuthCopy copy;
	const HbaOrigin origin = sessionauth_origin(slot);
	uint32_t n = sessionauth_count(slot);

	for (uint32_t token_slot = 0; token_slot < n; token_slot++)
	{
		Identity identity;
		bool is_permitted;

		/* the verifier checks the user of the connection */
		if (!sessionauth_get(slot, token_slot, &copy, &identity) ||
			identity.kind == IDENTITY_CN)
			continue;
		is_permitted = hba_permits_token(store_pin(), &origin, &identity);
		store_unpin();
		if (is_permitted)
			continue;
		revalidate_forget(slot, token_slot);
		sessionauth_revoke_token(slot, token_slot);
		wakeup_send(slot);
	}
}

/*
 * A module has called clav_recheck_all(): make each token that depends on it
 * due now.
 */
static void
recheck_all(ModuleUse *use)
{
	RevalidationEntry *entry;

	rechecks++;
	/* the module may be the issuer of a token, or give all tokens a policy */
	LIST_FOREACH (entry, &entries, link)
	{
		if (entry->revalidation.use == use ||
			module_has_function(use, MODULE_LIMIT))
			entry->due_ms = 0;
	}
}

/*
 * The next check is due at once if a recheck was requested after the last check
 * began.
 */
static void
set_due(RevalidationEntry *entry)
{
	entry->due_ms =
		entry->revalidation.begun_rechecks != rechecks ?
			0 :
			clock_monotonic_ms() + entry->revalidation.recheck_s * 1000;
}

static bool
is_same_identity(const Identity *a, const Identity *b)
{
	return a->kind == b->kind && a->cred_rev == b->cred_rev &&
		   bytes_equal(a->user, b->user) && bytes_equal(a->roles, b->roles) &&
		   bytes_equal(a->policy, b->policy);
}

/* Revoke the session authorization, wake its backend, and forget the entry. */
static void
revoke_entry(RevalidationEntry *entry, const char *why)
{
	const AuthRequester *requester = &entry->revalidation.requester;

	if (control_generation(requester->slot) == requester->generation)
	{
		elog_info("a token of user %.*s is no longer valid: %s",
				  (int) entry->revalidation.identity.user.len,
				  entry->revalidation.identity.user.data, why);
		sessionauth_revoke_token(requester->slot, requester->token_slot);
		wakeup_send(requester->slot);
	}
	forget(entry);
}

/* During a check the entry is only marked; revalidate_rechecked() frees it. */
static void
forget(RevalidationEntry *entry)
{
	entry->is_forgotten = true;
	if (entry->is_running)
		return;
	LIST_REMOVE(entry, link);
	secret_wipe((void *) entry->revalidation.token.data,
				entry->revalidation.token.len);
	mcx_destroy(entry->mcx);
	free(entry);
}
