/*
 * reserve.c
 *	  Shares the last part of the quota among the users.
 *
 *	0                          95 %                    99 %            quota
 *	| any user, any amount      | a portion for each    | administrators |
 *
 * So a user who writes without end is refused while the others still have room.
 * The backends cannot do this: they do not see each other's requests.
 *
 * Like the quota, the reserve belongs to this member and is checked before the
 * log.  The accounts are forgotten when the store is below the reserve again,
 * and at a restart.
 *
 * A delete stores its keys again and is never refused.  So each living key
 * counts with its later tombstone.
 *
 * The check does not see the entries that are on their way, here or at other
 * members.  So each entry gets a ceiling, which apply enforces: 99 % if its
 * whole cost is known and taken from a portion, else 96 %.
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "auth/authstate.h"
#include "mvcc/meter.h"
#include "reserve.h"

/* Parts of the quota.  etcd's usual alert fires where the reserve begins. */
#define RESERVE_PARTS 20
#define CHARGED_PARTS 25
#define ADMIN_PARTS 100
#define PORTION_PARTS 400

typedef struct Account
{
	Bytes		user;
	uint64_t	bytes;			/* taken from the reserve */
	bool		was_refused;
} Account;

static MemContext *accounts_mcx;	/* NULL: there are no accounts */
static Account *accounts;
static uint32_t naccounts;
static uint32_t cap_accounts;

static ErrCode admit(const StoreVersion *v, LogOp *op);
static ErrCode refuse(Account *account);
static Account *find_account(Bytes user);
static void forget_accounts(void);

ErrCode
reserve_admit(LogOp *op)
{
	ErrCode		error;

	if (op->identity.user.len == 0)
		return ERR_NONE;
	error = admit(store_pin(), op);
	store_unpin();
	return error;
}

static ErrCode
admit(const StoreVersion *v, LogOp *op)
{
	uint64_t	quota = (uint64_t) guc_effective_quota();
	uint64_t	begin = quota - quota / RESERVE_PARTS;
	MeterClaim	claim = meter_claim(v, op);
	uint64_t	cost = claim.bytes;
	uint64_t	after = meter_store_claimed(v) + cost;
	Account    *account;

	/* only a backend that was taken over reports this for a limited user */
	if (op->kind == LOGOP_QUOTA_REACHED && auth_is_limited(v, &op->identity, NULL))
		return ERR_NO_SPACE;
	if (cost > 0 && logop_takes_ceiling(op))
		op->ceiling = quota - quota / CHARGED_PARTS;
	if (likely(after <= begin))
	{
		forget_accounts();
		return ERR_NONE;
	}
	if (cost == 0 || !auth_is_limited(v, &op->identity, NULL))
		return ERR_NONE;
	if (cost > after - begin)
		cost = after - begin;
	account = find_account(op->identity.user);
	if (account->bytes + cost > quota / PORTION_PARTS ||
		after > quota - quota / ADMIN_PARTS)
		return refuse(account);
	account->bytes += cost;
	if (op->ceiling > 0 && cost == claim.bytes && !claim.may_grow)
		op->ceiling = quota - quota / ADMIN_PARTS;
	return ERR_NONE;
}

/* No alarm tells the operator, so the first refusal of a user is logged. */
static ErrCode
refuse(Account *account)
{
	if (!account->was_refused)
		elog_write(LOG_LEVEL_WARNING, NULL,
				   "Compact and delete keys, or raise quota_backend_bytes.",
				   "the quota is nearly reached: refusing writes of user \"%.*s\"",
				   (int) account->user.len, account->user.data);
	account->was_refused = true;
	return ERR_NO_SPACE;
}

/* Opens an account if the user has none. */
static Account *
find_account(Bytes user)
{
	for (uint32_t i = 0; i < naccounts; i++)
	{
		if (bytes_equal(accounts[i].user, user))
			return &accounts[i];
	}
	if (accounts_mcx == NULL)
		accounts_mcx = mcx_create(NULL, "reserve");
	array_reserve(accounts_mcx, accounts, cap_accounts, naccounts + 1);
	accounts[naccounts] = (Account) {.user = mcx_bytes_dup(accounts_mcx, user)};
	return &accounts[naccounts++];
}

static void
forget_accounts(void)
{
	if (accounts_mcx == NULL)
		return;
	mcx_destroy(accounts_mcx);
	accounts_mcx = NULL;
	accounts = NULL;
	naccounts = cap_accounts = 0;
}
