/*
 * lapses.c
 *	  Finds connections whose users do not exist any more.
 *
 * The front door treats such a connection as a stranger.  The postmaster cannot
 * read the store, and does not believe a backend, so the authenticator marks the
 * slot (auth/proof.h).  The mark has no effect on rights.
 */
#include "server.h"

/* this layer and below */
#include "auth/authstate.h"
#include "auth/proof.h"
#include "authenticator.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"

static void review_slot(const StoreVersion *v, int slot);
static bool has_user_at(const StoreVersion *v, int slot, uint32_t place);

/* A password or token was good.  The identity of a login has only a name. */
void
lapses_note_accepted(const Asker *asker, const Identity *identity)
{
	const StoreVersion *v = store_pin();
	Identity	login = {.user = identity->user};

	if (identity->kind == IDENTITY_NONE &&
		asker->generation == control_generation(asker->slot))
	{
		login.kind = auth_user(v, login.user) != NULL ? IDENTITY_TOKEN : IDENTITY_GRANT;
		proof_set_last_login(asker->slot, asker->generation, &login);
	}
	proof_note_accepted(asker->slot, asker->generation, identity->user);
	review_slot(v, asker->slot);
	store_unpin();
}

/* Review all slots if the users may have changed, or the door has asked. */
void
lapses_work(void)
{
	static uint64_t auth_revision;
	const StoreVersion *v = store_pin();

	if (proof_take_review_request() || v->auth_revision != auth_revision)
	{
		auth_revision = v->auth_revision;
		for (int slot = 0; slot < (int) control_sizes()->nslots; slot++)
			review_slot(v, slot);
	}
	store_unpin();
}

/* One existing user is enough, because a proxy may speak for many. */
static void
review_slot(const StoreVersion *v, int slot)
{
	uint64_t	generation = control_generation(slot);
	bool		has_user = false;

	/* a free slot has an even generation */
	if (generation % 2 == 0 || !proof_has_any(slot))
		return;
	for (uint32_t i = 0; i < proof_count(slot) && !has_user; i++)
		has_user = has_user_at(v, slot, i);
	has_user = has_user || has_user_at(v, slot, PROOF_TOKENS) ||
		has_user_at(v, slot, PROOF_LAST_LOGIN);
	proof_set_lapsed(slot, has_user ? 0 : generation);
}

/* The users of modules need not be stored. */
static bool
has_user_at(const StoreVersion *v, int slot, uint32_t place)
{
	ProofCopy	copy;
	Identity	identity;

	return proof_get(slot, place, &copy, &identity) &&
		(identity.kind == IDENTITY_GRANT || auth_user(v, identity.user) != NULL);
}
