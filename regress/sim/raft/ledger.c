/*
 * ledger.c
 *    Each request of a client, and what became of it.
 *
 * A request gets one response, from the member that got it.  It takes effect
 * after everything that was acknowledged before it began.  A write is committed
 * once at most, in the order of its member's writes, and not at all if it was
 * refused.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "sim.h"

typedef struct Call
{
	uint32_t slot;
	uint32_t life;
	uint64_t begun_us;
	uint64_t after; /* acknowledged_last when it began */
	uint64_t index; /* of a write, when it is committed */
	bool has_response;
	bool is_refused;   /* the response says that no log has it */
	bool is_abandoned; /* and the node has been told so */
	bool has_succeeded;
} Call;

uint64_t acknowledged_last;
uint64_t nacknowledged;

static Call *calls; /* by RaftWaiter.request_id */
static uint32_t ncalls;
static uint32_t cap_calls;
static uint64_t last_committed[MAX_MEMBERS]; /* id, by slot */

static Call *take_response(const Member *m, const RaftWaiter *waiter);
static void succeed(const Member *m, Call *call, uint64_t index);
static void refuse(Call *call, const RaftWaiter *waiter);

RaftEntry *
ledger_write(const Member *m, Bytes operation)
{
	RaftWaiter waiter = ledger_read(m);
	static Buf command;
	RaftEntry *entry;

	command.len = 0;
	buf_append(&command, operation.data, operation.len);
	buf_append(&command, &waiter.request_id, sizeof(waiter.request_id));
	entry = raft_entry_create(buf_bytes(&command));
	entry->has_waiter = true;
	entry->waiter = waiter;
	return entry;
}

RaftWaiter
ledger_read(const Member *m)
{
	array_reserve(NULL, calls, cap_calls, ncalls + 1);
	calls[ncalls] = (Call) {
		.slot = m->slot,
		.life = m->life,
		.begun_us = now_us,
		.after = acknowledged_last,
	};
	return (RaftWaiter) {.request_id = ncalls++};
}

void
ledger_commit(const LogEntry *entry)
{
	uint64_t id;
	uint64_t *last;
	Call *call;

	if (raft_entry_command(entry).len == 0)
		return;
	memcpy(&id, entry->data.data + entry->data.len - sizeof(id), sizeof(id));
	call = &calls[id];
	last = &last_committed[call->slot];
	if (call->index != 0)
		violation("write %" PRIu64 " is committed twice", id);
	if (call->is_refused)
		violation("write %" PRIu64 " was refused, and is committed", id);
	if (id < *last && calls[*last].life == call->life)
		violation("write %" PRIu64 " was committed before %" PRIu64, *last, id);
	call->index = entry->index;
	*last = id;
}

void
ledger_acknowledge(const Member *m, const RaftEntry *entry)
{
	Call *call = take_response(m, &entry->waiter);

	if (raft_entry_command(&entry->log).len == 0)
	{
		refuse(call, &entry->waiter);
		return;
	}
	if (call->index != entry->log.index)
		violation("write %" PRIu64 " is acknowledged by the entry of another",
				  entry->waiter.request_id);
	succeed(m, call, call->index);
	nacknowledged++;
}

void
ledger_response(const Member *m, const NodeResponse *response)
{
	Call *call = take_response(m, &response->waiter);

	if (response->outcome == OUTCOME_READ)
	{
		succeed(m, call, m->applied);
		counts.reads++;
	}
	else if (response->outcome != OUTCOME_TIMEOUT)
		refuse(call, &response->waiter);
}

/* One client of eight gives up, after up to two seconds. */
bool
ledger_is_abandoned(const RaftWaiter *waiter)
{
	uint64_t id = waiter->request_id;

	calls[id].is_abandoned =
		id % 8 == 0 && now_us - calls[id].begun_us > id * 7919 % 2000 * 1000;
	return calls[id].is_abandoned;
}

void
ledger_check(const Member *m, uint64_t since_us)
{
	for (uint32_t id = 0; id < ncalls; id++)
	{
		const Call *call = &calls[id];
		bool may_fail = call->begun_us < since_us || call->is_abandoned;

		if (call->slot == m->slot && call->life == m->life &&
			!(may_fail ? call->has_response : call->has_succeeded))
			violation("request %u at member %" PRIu64 " has %s", id, m->id,
					  call->has_response ? "failed in a healed cluster" :
										   "no response");
	}
}

static Call *
take_response(const Member *m, const RaftWaiter *waiter)
{
	Call *call = &calls[waiter->request_id];

	if (call->has_response || call->slot != m->slot || call->life != m->life)
		violation("member %" PRIu64 " responds to request %" PRIu64
				  ", which does "
				  "not wait there",
				  m->id, waiter->request_id);
	call->has_response = true;
	return call;
}

/* The request was decided on the state at index. */
static void
succeed(const Member *m, Call *call, uint64_t index)
{
	if (index < call->after)
		violation("member %" PRIu64 " serves a request at %" PRIu64
				  ", but %" PRIu64 " was acknowledged before it began",
				  m->id, index, call->after);
	call->has_succeeded = true;
	if (index > acknowledged_last)
		acknowledged_last = index;
}

static void
refuse(Call *call, const RaftWaiter *waiter)
{
	call->is_refused = true;
	if (call->index != 0)
		violation("write %" PRIu64 " was committed, and is refused",
				  waiter->request_id);
}
