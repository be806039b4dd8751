/*
 * fairqueue.h
 *    Decides whose operation may enter the log next.
 *
 * Work is counted in steps of apply (state/apply/cost.h), about 150 ns each.
 * Thread: consensus, unless a function says otherwise.
 */
#ifndef RAFTWORKER_FAIRQUEUE_H
#define RAFTWORKER_FAIRQUEUE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/logop.h"
#include "raft/node.h"

/* about 100 ms */
#define FAIRQUEUE_BUDGET_STEPS 600000

/* A user has a separate budget for each kind of work. */
typedef enum FairQueueClass
{
	FAIRQUEUE_WRITES,
	FAIRQUEUE_KEEPALIVES
} FairQueueClass;

extern void fairqueue_init(uint32_t nslots);

/*
 * The next operation of a slot is this user's.  False if the user's budget is
 * spent.
 */
extern bool fairqueue_begin(uint32_t slot, const Identity *identity,
							FairQueueClass class);

/*
 * After fairqueue_begin() has refused a cleanup: may it pass nevertheless?  It
 * is charged like any operation, so the user's next ones wait that much longer.
 */
extern bool fairqueue_overdraw(uint32_t slot, uint64_t steps);

/*
 * The operation stays in its ring until fairqueue_next_turn() names the slot.
 */
extern void fairqueue_enqueue(uint32_t slot, bool is_expensive);
/* The slot's operation has gone.  Harmless if the slot does not wait. */
extern void fairqueue_dequeue(uint32_t slot);
extern bool fairqueue_has_queues(void);

/* The slot whose turn it is, or -1.  The caller dequeues it. */
extern int fairqueue_next_turn(bool may_be_expensive);

/*
 * The operation of who->slot enters the log, and may add `claim` bytes to the
 * store.  Fills in the rest of *who.
 */
extern void fairqueue_charge(RaftWaiter *who, uint64_t steps, uint64_t claim);
/*
 * The waiter has its response.  Any thread; the consensus loop must run an
 * iteration afterwards.
 */
extern void fairqueue_refund(const RaftWaiter *who);
/* The bytes that all users' operations in flight may add to the store. */
extern uint64_t fairqueue_claimed_bytes(void);

#endif /* RAFTWORKER_FAIRQUEUE_H */
