/*
 * preauth.c
 *    The limits of a backend whose client has not authenticated.
 *
 * A client authenticates with a token or a certificate.  Where
 * authentication is off, a permitted request is enough, unless it is open to
 * everybody (health).  The backend then records this in its slot, and
 * postmaster/admission/admission.c no longer evicts the connection.
 *
 * A login alone changes nothing.  Some clients log in on a connection of its
 * own, which must not count against their user's limit; and a connection that
 * does not count must stay evictable.
 *
 * The protocols limit an unauthenticated client's unfinished requests and
 * unread responses.  This file measures the growth of the heap, which covers
 * all protocols at once:
 *
 *  above FREE_BYTES     the backend reads only with a permit from admission.c;
 *                       the number of permits bounds the total memory
 *  above BUSY_BYTES     it does not read while requests run; one of them may
 *                       authenticate the client
 *  above MAX_MESSAGES   it closes the connection
 *
 * An identity ends these limits only if its user may have one more connection
 * (max_connections_per_user).  Otherwise the first request that is not open to
 * everybody is refused, and the session ends.  The role root has no such limit.
 */
#include "server.h"

/* system */
#include <sys/eventfd.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authz/authorize.h"
#include "heaplimit.h"
#include "net/outqueue.h"
#include "preauth.h"
#include "request/lifecycle.h"
#include "request/recvlimit.h"
#include "storage/ipc/control.h"
#include "storage/ipc/workmem.h"

#define FREE_BYTES ((size_t) 256 * 1024)
#define BUSY_BYTES ((size_t) 1024 * 1024)
#define UNREAD_BYTES ((size_t) 512 * 1024)
/* as JSON in a buffer that doubles, one message takes up to 8/3 of its size */
#define MAX_MESSAGES 3
#define MIN_MESSAGE_BYTES ((size_t) 2 * 1024 * 1024)
/* by default, one user leaves this part of max_connections to the others */
#define OTHER_USERS_PART 10

/* a backend is one process with one connection */
static struct
{
	bool is_limited;
	bool is_reserved;
	bool is_for_metrics;
	ErrCode refusal;   /* not ERR_NONE: the session must end */
	bool needs_permit; /* the few slots of other kinds need none */
	bool must_wait;
	bool holds_too_much;
	int permit_fd;		/* -1: the client has authenticated */
	size_t first_bytes; /* of the heap, before the session */
} preauth;

static ErrCode on_decision(const StoreVersion *v, const Identity *identity,
						   ErrCode decision);
static ErrCode admit_user(const StoreVersion *v, const Identity *identity);
static bool claim_user_slot(void);
static uint32_t user_limit(void);
static void become_authenticated(void);
static void want_permit(bool is_wanted);

void
preauth_begin(const BackendStart *start, bool has_user)
{
	static const IdentityOps ops = {.decided = on_decision};

	preauth.permit_fd = start->permit_fd;
	preauth.is_reserved = start->is_reserved;
	preauth.is_for_metrics = start->use == LISTENER_FOR_METRICS;

	/*
	 * The console has few slots, and reads little before its login.  A
	 * certificate or a password alone earns no slot there, so the session calls
	 * preauth_end().
	 */
	if (listen_is_console(start->use))
	{
		outbox_set_room(UNREAD_BYTES);
		return;
	}
	if (has_user && !start->is_reserved && !start->is_refused &&
		claim_user_slot())
	{
		become_authenticated();
		return;
	}
	requests_report_identity(&ops);
	preauth.is_limited = true;
	preauth.needs_permit =
		!start->is_reserved && !start->is_refused && !preauth.is_for_metrics;
	preauth.first_bytes = heaplimit_allocated_bytes();
	outbox_set_room(UNREAD_BYTES);
}

void
preauth_end(void)
{
	if (preauth.permit_fd >= 0)
		become_authenticated();
}

bool
preauth_is_limited(void)
{
	return preauth.is_limited;
}

bool
preauth_is_refused(void)
{
	return preauth.refusal != ERR_NONE;
}

void
preauth_measure_memory(void)
{
	size_t bytes;
	bool is_busy;

	if (likely(!preauth.is_limited))
		return;
	bytes = size_less(heaplimit_allocated_bytes(), preauth.first_bytes);
	is_busy = bytes > BUSY_BYTES && requests_outstanding() > 0;
	preauth.holds_too_much =
		!is_busy && bytes > MAX_MESSAGES * size_max(recvlimit_max_bytes(),
													MIN_MESSAGE_BYTES);
	preauth.must_wait = is_busy || preauth.holds_too_much;
	/* a permit is kept, because freed memory may stay with the process */
	if (preauth.needs_permit && bytes > FREE_BYTES)
	{
		want_permit(true);
		preauth.must_wait |= !atomic_load(&control_self()->has_permit);
	}
}

bool
preauth_must_wait(void)
{
	return preauth.is_limited && preauth.must_wait;
}

bool
preauth_holds_too_much(void)
{
	return preauth.is_limited && preauth.holds_too_much;
}

/* IdentityOps.decided */
static ErrCode
on_decision(const StoreVersion *v, const Identity *identity, ErrCode decision)
{
	if (preauth.refusal != ERR_NONE)
		return preauth.refusal;
	preauth.refusal = admit_user(v, identity);
	if (preauth.refusal != ERR_NONE)
	{
		counter_add(COUNTER_CONNECTIONS_REFUSED, 1);
		return preauth.refusal;
	}
	if (v->auth_enabled ? identity->kind != IDENTITY_NONE :
						  decision == ERR_NONE)
		become_authenticated();
	return decision;
}

/*
 * May the connection stay with this identity?  Returns ERR_NONE or the refusal.
 */
static ErrCode
admit_user(const StoreVersion *v, const Identity *identity)
{
	AccessOp need = {.need = NEED_ADMIN};
	const AccessList admin = {.ops = &need, .n = 1};
	char client[128];

	if (v->auth_enabled && authorize(v, identity, &admin) == ERR_NONE)
		return ERR_NONE;
	if (preauth.is_reserved)
		return ERR_TOO_MANY_CONNECTIONS;
	if (!v->auth_enabled || identity->kind == IDENTITY_NONE ||
		claim_user_slot())
		return ERR_NONE;
	snprintf(client, sizeof(client), "user \"%.*s\"", (int) identity->user.len,
			 identity->user.data);
	limitlog_report_client(LIMIT_USER_CONNECTIONS, client);
	return ERR_USER_CONNECTION_LIMIT;
}

/*
 * Count this connection for the user that its client is authenticated as, until
 * the backend ends.  Returns false if that user is at the limit.
 *
 * There is no counter that a crash could leave wrong: the postmaster clears the
 * slot of a dead backend.  The claim comes before the count, so simultaneous
 * connections never exceed the limit, but may all be refused its last slot.
 */
static bool
claim_user_slot(void)
{
	const uint64_t user_key = connauth_user_key(control_own_slot());
	const int nslots = (int) control_slots_used();
	uint32_t nused = 0;
	uint32_t nown = 0;

	if (user_key == 0 || preauth.is_for_metrics)
		return true;
	atomic_store(&control_self()->counted_user, user_key);

	/*
	 * Count first.  Reading a slot itself costs a page fault, which a server
	 * with few connections can spare.
	 */
	for (int slot = 0; slot < nslots; slot++)
		nused += control_slot_is_owned(slot);
	if (nused <= user_limit())
		return true;
	for (int slot = 0; slot < nslots; slot++)
		nown += control_slot_is_owned(slot) &&
				atomic_load(&control_slot(slot)->counted_user) == user_key;
	if (nown <= user_limit())
		return true;
	atomic_store(&control_self()->counted_user, 0);
	return false;
}

static uint32_t
user_limit(void)
{
	uint32_t all = workmem_max_connections();

	if (guc_max_connections_per_user > 0)
		return (uint32_t) guc_max_connections_per_user;
	return all - all / OTHER_USERS_PART;
}

static void
become_authenticated(void)
{
	preauth.is_limited = false;
	requests_report_identity(NULL);
	outbox_set_room(OUTBOX_MAX_BYTES);
	atomic_store(&control_self()->claims_identity, true);
	want_permit(false);
	close(preauth.permit_fd);
	preauth.permit_fd = -1;
}

/* Wakes the postmaster if the need for a permit has changed. */
static void
want_permit(bool is_wanted)
{
	if (atomic_exchange(&control_self()->wants_permit, is_wanted) != is_wanted)
		(void) eventfd_write(preauth.permit_fd, 1);
}
