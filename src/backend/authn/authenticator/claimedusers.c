/*
 * claimedusers.c
 *    Decides when to log the stored users whose names the maps claim.
 *
 * A reload is compared with the rules that it replaces.  A start has nothing to
 * compare with, and neither do the users that arrive from a followed etcd.  So
 * the whole list is logged then (authn/hba/hba_claims.h).
 */
#include "server.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/hba/hba_claims.h"
#include "storage/ipc/raftstatus.h"

/* The start includes an import of etcd's data directory, and a restore. */
void
claimedusers_work(void)
{
	static uint64_t seen_revision; /* 0 until the store is loaded */
	static Buf logged;
	const StoreVersion *v;

	if (!raftstatus_is_open())
		return;
	v = store_pin();
	if (seen_revision == 0 ||
		(v->auth_revision != seen_revision && v->follow.phase != FOLLOW_NONE &&
		 v->follow.phase != FOLLOW_PROMOTED))
	{
		Buf list = {0};

		(void) hba_claims_list(v, SIZE_MAX / 2, &list);
		if (!bytes_equal(buf_bytes(&list), buf_bytes(&logged)))
			hba_claims_log(v);
		buf_free(&logged);
		logged = list;
	}
	seen_revision = v->auth_revision;
	store_unpin();
}
