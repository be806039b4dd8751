/*
 * renewal.h
 *    A keepalive on its way from a backend to the raft worker
 *    (SUBMIT_LEASE_RENEW).
 *
 * The backend checks whether the client may renew the lease.  That can mean
 * looking at many permissions, so the raft worker, which handles the keepalives
 * of all clients, does not check again.  It only compares what the decision
 * depended on: the auth revision and the keys of the lease.  If one of them has
 * changed since, the backend checks again.
 *
 * Such a renewal makes no log entry, so only a single member uses it
 * (state/lease/lease.h).
 */
#ifndef STATE_LEASE_RENEWAL_H
#define STATE_LEASE_RENEWAL_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

typedef struct LeaseRenewal
{
	int64_t id;
	uint64_t auth_revision; /* 0: auth was off */
	uint64_t changed; /* LeaseEntry.changed; 0: there was no such lease, or auth
						 was off */
} LeaseRenewal;

/*
 * A renewal of a lease as it is in v, where the caller has checked
 * permissions.
 */
extern LeaseRenewal lease_renewal_make(const StoreVersion *v, int64_t id);

extern void lease_renewal_encode(const LeaseRenewal *renewal, Buf *out);
extern bool lease_renewal_decode(Bytes payload, LeaseRenewal *renewal);

/*
 * Renew the lease. *ttl_sec is the result of lease_renew(), or 0 if the lease
 * does not exist.  ERR_AUTH_OLD_REVISION: permissions or keys have changed, so
 * the backend must check again.
 */
extern ErrCode lease_renewal_execute(const StoreVersion *v,
									 const LeaseRenewal *renewal,
									 int64_t now_ms, int64_t *ttl_sec);

#endif /* STATE_LEASE_RENEWAL_H */
