/*
 * fairqueue.c
 *    Decides whose operation may enter the log next.
 *
 * One thread applies all operations, so each one in the log delays all later
 * ones.  Each user has an account of the work that is logged and not yet
 * applied.  While that is over the budget, the user's operations stay in their
 * rings, where they can still be dropped if the client goes away.  Their slots
 * wait in the user's queue, and the queues take turns:
 *
 *  turns --> alice: slot 7, slot 3, slot 9
 *            bob:   slot 4
 *
 * So more connections give a user no more turns.  A connection without a user,
 * and each process of the server, has an account of its own.  Each member of a
 * cluster counts the operations of its own clients.
 *
 * Keepalives wait for the leader instead of the log.  A user has a second
 * account for them, so that they wait only behind writes in their own ring.
 */
#include "server.h"

/* system */
#include <stdatomic.h>
#include <sys/queue.h>

/* lib and utils */
#include "lib/buf.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "fairqueue.h"

/* for cleanups: about 250 waiters in Lock queues */
#define OVERDRAFT_STEPS (FAIRQUEUE_BUDGET_STEPS / 16)

typedef struct Account
{
	Buf user;
	FairQueueClass class;
	uint32_t nslots; /* whose last operation was this user's */
	SLIST_ENTRY(Account) user_link;

	/* The difference is in progress.  Only refunded is for other threads. */
	uint64_t charged;
	_Atomic uint64_t refunded;
	uint64_t overdrawn; /* since the budget last had room */

	TAILQ_HEAD(, Sender) queue;
	TAILQ_ENTRY(Account) turn_link; /* while the queue has a slot */
} Account;

/* a process slot */
typedef struct Sender
{
	Account *account; /* of its last operation */
	Account own;	  /* for operations without a user */
	bool is_queued;
	bool is_expensive; /* the operation that waits */
	TAILQ_ENTRY(Sender) link;
} Sender;

static Sender *senders;
static SLIST_HEAD(, Account) users;
static TAILQ_HEAD(, Account) turns = TAILQ_HEAD_INITIALIZER(turns);

/* of all accounts, in bytes; like Account.charged and Account.refunded */
static uint64_t claims_charged;
static _Atomic uint64_t claims_refunded;

static Account *account_of(Bytes user, FairQueueClass class);
static uint64_t in_progress(const Account *account);

void
fairqueue_init(uint32_t nslots)
{
	senders = xcalloc(nslots, sizeof(*senders));
	for (Sender *sender = senders; sender < senders + nslots; sender++)
	{
		TAILQ_INIT(&sender->own.queue);
		sender->own.nslots = 1;
		sender->account = &sender->own;
	}
}

bool
fairqueue_begin(uint32_t slot, const Identity *identity, FairQueueClass class)
{
	Sender *sender = &senders[slot];

	Assert(!sender->is_queued);
	if (sender->account->class != class ||
		!bytes_equal(buf_bytes(&sender->account->user), identity->user))
	{
		sender->account->nslots--;
		sender->account = identity->user.len == 0 ?
							  &sender->own :
							  account_of(identity->user, class);
		sender->account->nslots++;
	}
	return in_progress(sender->account) < FAIRQUEUE_BUDGET_STEPS;
}

bool
fairqueue_overdraw(uint32_t slot, uint64_t steps)
{
	Account *account = senders[slot].account;

	if (account->overdrawn + steps > OVERDRAFT_STEPS)
		return false;
	account->overdrawn += steps;
	return true;
}

void
fairqueue_enqueue(uint32_t slot, bool is_expensive)
{
	Sender *sender = &senders[slot];

	Assert(!sender->is_queued);
	if (TAILQ_EMPTY(&sender->account->queue))
		TAILQ_INSERT_TAIL(&turns, sender->account, turn_link);
	TAILQ_INSERT_TAIL(&sender->account->queue, sender, link);
	sender->is_queued = true;
	sender->is_expensive = is_expensive;
}

/* If the slot was the first of its queue, that was the user's turn. */
void
fairqueue_dequeue(uint32_t slot)
{
	Sender *sender = &senders[slot];
	Account *account = sender->account;
	bool was_first = TAILQ_FIRST(&account->queue) == sender;

	if (!sender->is_queued)
		return;
	sender->is_queued = false;
	TAILQ_REMOVE(&account->queue, sender, link);
	if (was_first)
		TAILQ_REMOVE(&turns, account, turn_link);
	if (was_first && !TAILQ_EMPTY(&account->queue))
		TAILQ_INSERT_TAIL(&turns, account, turn_link);
}

bool
fairqueue_has_queues(void)
{
	return !TAILQ_EMPTY(&turns);
}

int
fairqueue_next_turn(bool may_be_expensive)
{
	const Account *account;

	TAILQ_FOREACH (account, &turns, turn_link)
	{
		const Sender *first = TAILQ_FIRST(&account->queue);

		if ((may_be_expensive || !first->is_expensive) &&
			in_progress(account) < FAIRQUEUE_BUDGET_STEPS)
			return (int) (first - senders);
	}
	return -1;
}

void
fairqueue_charge(RaftWaiter *who, uint64_t steps, uint64_t claim)
{
	who->account = senders[who->slot].account;
	if (in_progress(who->account) < FAIRQUEUE_BUDGET_STEPS)
		who->account->overdrawn = 0;
	who->charge = steps;
	who->account->charged += steps;
	who->claim = claim;
	claims_charged += claim;
}

void
fairqueue_refund(const RaftWaiter *who)
{
	if (who->account == NULL)
		return;
	if (who->claim > 0)
		atomic_fetch_add(&claims_refunded, who->claim);
	atomic_fetch_add(&who->account->refunded, who->charge);
}

uint64_t
fairqueue_claimed_bytes(void)
{
	const uint64_t refunded = atomic_load(&claims_refunded);

	Assert(refunded <= claims_charged);
	return claims_charged - refunded;
}

/* Find or open the account.  Idle ones are used again, so they stay few. */
static Account *
account_of(Bytes user, FairQueueClass class)
{
	Account *account;
	Account *idle = NULL;

	SLIST_FOREACH (account, &users, user_link)
	{
		if (account->class == class &&
			bytes_equal(buf_bytes(&account->user), user))
			return account;
		if (account->nslots == 0 && in_progress(account) == 0)
			idle = account;
	}
	if (idle == NULL)
	{
		idle = xcalloc(1, sizeof(*idle));
		TAILQ_INIT(&idle->queue);
		SLIST_INSERT_HEAD(&users, idle, user_link);
	}
	idle->class = class;
	idle->user.len = 0;
	buf_append(&idle->user, user.data, user.len);
	return idle;
}

static uint64_t
in_progress(const Account *account)
{
	return account->charged - atomic_load(&account->refunded);
}
