/*
 * workmem.c
 *    Carries the backends' requests for memory to the postmaster, and shows the
 *    postmaster's ledger to all processes.
 *
 *  bitmap of slots that have news | WorkMemTotals | Record[nslots]
 *
 * A request is in the backend's own process slot.  Apart from that, a backend
 * can write only the bitmap.  The postmaster also looks at all slots regularly,
 * so a compromised backend that clears bits causes only a delay.
 *
 * A reply names its request, because a backend that has given memory back must
 * not mistake an earlier grant for a new one.
 */
#include "server.h"

/* system */
#include <sys/eventfd.h>
#include <unistd.h>

/* lib and utils */
#include "lib/page.h"
#include "utils/budget.h"
#include "utils/elog.h"
#include "utils/limitlog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/wakeup.h"
#include "storage/ipc/workmem.h"

/* written by the postmaster */
typedef struct Record
{
	uint32_t taken_id;		   /* of the last request that it has read */
	_Atomic uint32_t reply_id; /* of the request that entry.grant answers */
	WorkMemEntry entry;
} Record;

/* set before the first fork, the same in all processes */
static _Atomic uint64_t *notified;
static WorkMemTotals *totals;
static Record *records;
static int notify_fd = -1;

/* of this backend */
static int64_t announced_bytes;
static size_t surplus_bytes;

static size_t bitmap_bytes(const ControlSizes *sizes);
static bool is_overdrawn(void);

size_t
workmem_shmem_size(const ControlSizes *sizes)
{
	return bitmap_bytes(sizes) + sizeof(*totals) +
		   sizes->nslots * sizeof(*records);
}

void
workmem_shmem_init(void *memory, const ControlSizes *sizes)
{
	notified = memory;
	totals = (WorkMemTotals *) ((uint8_t *) memory + bitmap_bytes(sizes));
	records = (Record *) (totals + 1);
}

void
workmem_seal(int slot)
{
	control_allow_write(notified, bitmap_bytes(control_sizes()));
}

/* A store beyond its share does not keep the administrator out. */
size_t
workmem_limit_bytes(void)
{
	return server_budget.pool_bytes -
		   size_min(atomic_load(&raftstatus_get()->store_pool_bytes),
					server_budget.store_bytes);
}

WorkMemTotals *
workmem_totals(void)
{
	return totals;
}

WorkMemEntry *
workmem_entry(int slot)
{
	return &records[slot].entry;
}

/* session/heaplimit.c adds a sixteenth to a request. */
bool
workmem_can_fit(size_t bytes)
{
	return bytes <= server_budget.request_bytes ||
		   bytes + bytes / 16 + BUDGET_CONNECTION_BYTES <=
			   (size_t) totals->shared_bytes;
}

bool
workmem_is_short(void)
{
	return totals->promised_bytes > 0 || is_overdrawn() ||
		   totals->shared_bytes - totals->user_bytes <
			   (int64_t) server_budget.request_bytes / 2;
}

LimitId
workmem_slot_limit(PoolId pool)
{
	if (pool != POOL_CLIENT)
		return LIMIT_OTHER_CONNECTIONS;
	return totals->max_slots[pool] < control_sizes()->max_connections ?
			   LIMIT_CONNECTION_MEMORY :
			   LIMIT_CONNECTIONS;
}

void
workmem_report(int slot, LimitId limit)
{
	const WorkMemAccount *account = &records[slot].entry.account;
	char client[SLOT_USER_BYTES + 8];

	snprintf(client, sizeof(client),
			 account->kind == ACCOUNT_USER ? "user \"%s\"" : "%s",
			 account->name);
	limitlog_report_client(limit, client);
}

void
workmem_notify(void)
{
	const int slot = control_own_slot();

	atomic_fetch_or(&notified[slot / 64], UINT64_C(1) << slot % 64);
	(void) eventfd_write(notify_fd, 1);
}

void
workmem_announce(int64_t message_bytes)
{
	if (message_bytes > 0 && is_overdrawn())
		mmgr_trim();
	announced_bytes += message_bytes;
	Assert(announced_bytes >= 0);
}

/* Surplus messages only wait, in their buffers and then in decoded form. */
bool
workmem_set_surplus(size_t message_bytes)
{
	if (2 * message_bytes > surplus_bytes &&
		(mmgr_is_short() ||
		 !mmgr_try_reserve(server_budget.request_bytes + 2 * message_bytes)))
		return false;
	surplus_bytes = 2 * message_bytes;
	return true;
}

/* The headroom must be able to serve what has not been granted yet. */
size_t
workmem_least_claim(void)
{
	return surplus_bytes +
		   size_min(BUDGET_REQUEST_COPIES * (size_t) announced_bytes,
					server_budget.request_bytes);
}

/*
 * The postmaster may read the sizes with the previous id.  That does no harm,
 * because the backend ignores that reply, and the request is read again.
 */
void
workmem_ask(size_t kept_bytes, size_t total_bytes, bool may_withdraw)
{
	WorkMemRequest *request = &control_self()->work_mem;

	Assert(kept_bytes <= total_bytes);
	atomic_store(&request->may_withdraw, may_withdraw);
	atomic_store(&request->kept_bytes, kept_bytes);
	atomic_store(&request->total_bytes, total_bytes);
	atomic_fetch_add(&request->id, 1);
	workmem_notify();
}

const WorkMemGrant *
workmem_poll(void)
{
	const Record *record = &records[control_own_slot()];

	return atomic_load(&record->reply_id) ==
				   atomic_load(&control_self()->work_mem.id) ?
			   &record->entry.grant :
			   NULL;
}

int
workmem_create_fd(void)
{
	if ((notify_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) < 0)
		elog_fatal("could not create an event descriptor: %m");
	return notify_fd;
}

void
workmem_close_fd(void)
{
	close(notify_fd);
	notify_fd = -1;
}

int
workmem_next_notified(int first)
{
	const int nslots = (int) control_slots_used();

	for (int slot = first; slot < nslots; slot = (slot / 64 + 1) * 64)
	{
		const uint64_t bits = atomic_load(&notified[slot / 64]) >> slot % 64;

		if (bits == 0)
			continue;
		slot += __builtin_ctzll(bits);
		atomic_fetch_and(&notified[slot / 64], ~(UINT64_C(1) << slot % 64));
		return slot < nslots ? slot : -1;
	}
	return -1;
}

bool
workmem_take_request(int slot, int64_t *kept_bytes, int64_t *total_bytes)
{
	const WorkMemRequest *request = &control_slot(slot)->work_mem;
	const uint32_t id = atomic_load(&request->id);
	const size_t most = (size_t) 1 << 47;

	if (id == records[slot].taken_id)
		return false;
	records[slot].taken_id = id;
	*kept_bytes = (int64_t) size_min(atomic_load(&request->kept_bytes), most);
	*total_bytes = (int64_t) size_min(atomic_load(&request->total_bytes), most);
	return true;
}

WorkMemEntry *
workmem_begin(int slot)
{
	records[slot] = (Record) {.entry.grant.is_in_login = true};
	return &records[slot].entry;
}

void
workmem_reply(int slot)
{
	atomic_store(&records[slot].reply_id, records[slot].taken_id);
	wakeup_send(slot);
}

static size_t
bitmap_bytes(const ControlSizes *sizes)
{
	return page_align((sizes->nslots + 63) / 64 * sizeof(*notified));
}

/*
 * Has the store grown into memory that users still hold?  This does not wait
 * for the postmaster to notice.  False in a program without shared memory.
 */
static bool
is_overdrawn(void)
{
	return totals != NULL && totals->user_bytes + totals->login_bytes >
								 (int64_t) workmem_limit_bytes();
}
