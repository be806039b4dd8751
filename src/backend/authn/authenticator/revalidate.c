/*
 * revalidate.c
 *	  Tokens of other issuers that clients go on using, and grants that have an end.
 *
 * A module may change its mind about a token: a key was removed, a user was
 * locked out.  So the module is asked again from time to time, and at once if
 * it calls clav_recheck_all().  If it refuses, or the grant has come to its
 * end, the proof is revoked (authn/sessionauth.h).  The raft worker then takes no more
 * operations for it, and the backend ends the watches of this token.
 *
 * Host rules and the limits of modules can depend on the roles of a user.  Then they are applied again after each
 * change of users and roles.
 *
 * If the module cannot be reached, the grant stays until its next check, at most UNCHECKED_MAX of
 * them in a row: a short failure of an identity service must not cut off everybody.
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
#include "storage/ipc/wakeup.h"

#define RECHECK_S 60
#define UNCHECKED_MAX 3
/* grants end, roles change, and clients go: look this often */
#define LOOK_MS 200
/* modules have a limited queue, and logins wait in it, too */
#define ASKED_MAX 100

typedef struct RevalidationEntry
{
	LIST_ENTRY(RevalidationEntry) link;
	Revalidation grant;			/* its texts are in mcx */
	MemContext *mcx;
	int64_t		due_ms;			/* next question; CLOCK_MONOTONIC */
	uint32_t	unchecked;		/* checks in a row that gave no answer */
	bool		is_asked;		/* the module works on it */
	bool		is_void;		/* forgotten while it was asked */
} RevalidationEntry;

static LIST_HEAD(, RevalidationEntry) entries;
static uint32_t nasked;
static uint64_t rechecks;
static RevalidateFn ask_modules;

static bool follow_roles(void);
static void follow_new_roles(void);
static void recheck_roles(void);
static void apply_rules_to(int slot);
static void recheck_all(ModuleUse *use);
static void set_due(RevalidationEntry *entry);
static bool is_same_identity(const Identity *a, const Identity *b);
static void revoke(RevalidationEntry *entry, const char *why);
static void forget(RevalidationEntry *entry);

void
revalidate_begin(RevalidateFn revalidate)
{
	ask_modules = revalidate;
	module_on_recheck(recheck_all);
	/* an authenticator that has died took its entries along, so nobody would revoke these grants later */
	if (hba_uses_method(HBA_MODULE) || (hba_hook_module(0) != NULL && control_hooks_have(MODULE_LIMIT)))
		revalidate_revoke_all();
}

uint64_t
revalidate_rechecks(void)
{
	return rechecks;
}

void
revalidate_keep(const Revalidation *grant)
{
	RevalidationEntry *entry = xcalloc(1, sizeof(*entry));

	revalidate_forget(grant->requester.slot, grant->requester.place);
	entry->mcx = mcx_create(NULL, "live grant");
	entry->grant = *grant;
	entry->grant.token = mcx_bytes_dup(entry->mcx, grant->token);
	entry->grant.identity = identity_copy(entry->mcx, &grant->identity);
	if (grant->recheck_s == 0)
		entry->grant.recheck_s = RECHECK_S;
	set_due(entry);
	LIST_INSERT_HEAD(&entries, entry, link);
}

void
revalidate_forget(int slot, uint32_t place)
{
	RevalidationEntry *entry;

	LIST_FOREACH(entry, &entries, link)
	{
		if (entry->grant.requester.slot == slot && entry->grant.requester.place == place &&
			!entry->is_void)
		{
			forget(entry);
			return;
		}
	}
}

void
revalidate_apply_rules(void)
{
	RevalidationEntry *entry = LIST_FIRST(&entries);

	while (entry != NULL)
	{
		RevalidationEntry *next = LIST_NEXT(entry, link);

		if (entry->grant.use != NULL && !module_is_needed(entry->grant.use))
			revoke(entry, "no rule names its module any more");
		entry = next;
	}
	for (int slot = 0; slot < (int) control_sizes()->nslots; slot++)
		apply_rules_to(slot);
	if (hba_uses_roles())
		recheck_roles();
}

/*
 * Forget the grants of clients that have gone, revoke expired grants, and begin
 * the checks that are due.
 */
int64_t
revalidate_work(void)
{
	int64_t		now_ms = clock_monotonic_ms();
	int64_t		now_s = clock_realtime_ms() / 1000;
	bool		roles_matter = follow_roles();
	RevalidationEntry *entry = LIST_FIRST(&entries);

	follow_new_roles();
	while (entry != NULL)
	{
		RevalidationEntry *next = LIST_NEXT(entry, link);
		const Revalidation *grant = &entry->grant;

		if (entry->is_asked)
			;
		else if (control_generation(grant->requester.slot) != grant->requester.generation)
			forget(entry);
		else if (grant->expires_s != 0 && grant->expires_s <= now_s)
			revoke(entry, "its time is over");
		else if (grant->is_rechecked && entry->due_ms <= now_ms && nasked < ASKED_MAX)
		{
			entry->is_asked = true;
			entry->grant.begun_rechecks = rechecks;
			nasked++;
			ask_modules(&entry->grant);
		}
		entry = next;
	}
	return LIST_EMPTY(&entries) && !roles_matter ? -1 : LOOK_MS;
}

void
revalidate_revoke_all(void)
{
	for (int slot = 0; slot < (int) control_sizes()->nslots; slot++)
	{
		for (uint32_t place = sessionauth_count(slot); place > 0; place--)
		{
			revalidate_forget(slot, place - 1);
			sessionauth_revoke_token(slot, place - 1);
		}
		if (sessionauth_count(slot) > 0)
			wakeup_send(slot);
	}
}

/*
 * Revoke the grant if the module refuses it, gives other rights, or has not
 * answered UNCHECKED_MAX times in a row.
 */
void
revalidate_rechecked(Revalidation *grant, const AuthReply *reply, int64_t recheck_s)
{
	RevalidationEntry *entry = container_of(grant, RevalidationEntry, grant);

	Assert(entry->is_asked && nasked > 0);
	entry->is_asked = false;
	nasked--;
	if (entry->is_void)
	{
		forget(entry);
		return;
	}
	if (recheck_s != 0)
		entry->grant.recheck_s = recheck_s;
	set_due(entry);
	if (reply->error == ERR_NOT_CHECKED && ++entry->unchecked < UNCHECKED_MAX)
		return;
	if (reply->error != ERR_NONE)
		revoke(entry, "a module does not accept it any more");
	else if (!is_same_identity(&reply->identity, &entry->grant.identity))
		revoke(entry, "a module gives its user other rights now");
	else
	{
		entry->unchecked = 0;
		/* the end of a login is not asked again */
		if (entry->grant.use != NULL)
			entry->grant.expires_s = reply->expires_s;
	}
}

/* Apply rules and limits again if users or roles have changed.  Returns false if neither can depend on roles. */
static bool
follow_roles(void)
{
	static uint64_t seen_stamp;
	bool		has_limits = control_hooks_have(MODULE_LIMIT);
	uint64_t	stamp;
	RevalidationEntry *entry;

	if (!has_limits && !hba_uses_roles())
		return false;
	stamp = store_auth_stamp(store_pin());
	store_unpin();
	if (stamp == seen_stamp)
		return true;
	seen_stamp = stamp;
	for (int slot = 0; hba_uses_roles() && slot < (int) control_sizes()->nslots; slot++)
	{
		apply_rules_to(slot);
		/* a backend itself checks the user of its connection */
		wakeup_send(slot);
	}
	if (!has_limits)
		return true;
	rechecks++;
	LIST_FOREACH(entry, &entries, link)
	{
		/* the roles of a grant are not stored */
		if (entry->grant.identity.kind != IDENTITY_GRANT)
			entry->due_ms = 0;
	}
	return true;
}

/* A role that is added while another is deleted counts from the next regular check. */
static void
follow_new_roles(void)
{
	static uint64_t seen_roles;
	uint64_t	nroles = store_pin()->roles.nitems;

	store_unpin();
	if (nroles > seen_roles)
		recheck_roles();
	seen_roles = nroles;
}

/* The issuer of a token may give a role that moduleuser_identity() has left out so far. */
static void
recheck_roles(void)
{
	RevalidationEntry *entry;

	rechecks++;
	LIST_FOREACH(entry, &entries, link)
	{
		if (entry->grant.use != NULL && entry->grant.identity.kind == IDENTITY_GRANT)
			entry->due_ms = 0;
	}
}

/* Look at all tokens that the client of a slot has shown, also those of the server. */
static void
apply_rules_to(int slot)
{
	static SessionAuthCopy copy;
	const HbaOrigin origin = sessionauth_origin(slot);
	uint32_t	n = sessionauth_count(slot);

	for (uint32_t place = 0; place < n; place++)
	{
		Identity	identity;
		bool		is_permitted;

		/* the backend itself looks whether its connection still has this user */
		if (!sessionauth_get(slot, place, &copy, &identity) || identity.kind == IDENTITY_CN)
			continue;
		is_permitted = hba_permits_token(store_pin(), &origin, &identity);
		store_unpin();
		if (is_permitted)
			continue;
		revalidate_forget(slot, place);
		sessionauth_revoke_token(slot, place);
		wakeup_send(slot);
	}
}

/* A module asks for it: make each grant that depends on the module due now. */
static void
recheck_all(ModuleUse *use)
{
	RevalidationEntry *entry;

	rechecks++;
	/* the module may be the issuer of a token, or limit all of them */
	LIST_FOREACH(entry, &entries, link)
	{
		if (entry->grant.use == use || module_have(use, MODULE_LIMIT))
			entry->due_ms = 0;
	}
}

/* At once if the answer may be older than the last wish of a module. */
static void
set_due(RevalidationEntry *entry)
{
	entry->due_ms = entry->grant.begun_rechecks != rechecks ? 0 :
		clock_monotonic_ms() + entry->grant.recheck_s * 1000;
}

static bool
is_same_identity(const Identity *a, const Identity *b)
{
	return a->kind == b->kind && a->cred_rev == b->cred_rev &&
		bytes_equal(a->user, b->user) && bytes_equal(a->roles, b->roles) &&
		bytes_equal(a->limits, b->limits);
}

/* Void the proof of a grant, wake its backend, and forget the grant. */
static void
revoke(RevalidationEntry *entry, const char *why)
{
	const AuthRequester *requester = &entry->grant.requester;

	if (control_generation(requester->slot) == requester->generation)
	{
		elog_info("a token of user %.*s is void: %s", (int) entry->grant.identity.user.len,
				  entry->grant.identity.user.data, why);
		sessionauth_revoke_token(requester->slot, requester->place);
		wakeup_send(requester->slot);
	}
	forget(entry);
}

/* While the module works on it, it only becomes void. */
static void
forget(RevalidationEntry *entry)
{
	entry->is_void = true;
	if (entry->is_asked)
		return;
	LIST_REMOVE(entry, link);
	secret_wipe((void *) entry->grant.token.data, entry->grant.token.len);
	mcx_destroy(entry->mcx);
	free(entry);
}
