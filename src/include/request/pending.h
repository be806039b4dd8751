/*
 * pending.h
 *    The requests that wait for the raft worker or the authenticator.
 *
 * For the files of request/.  A request is in the table exactly while it has a
 * record for the raft worker or a service call.  A function that removes a
 * request from the table then continues or destroys the request.  A reply for a
 * request that is no longer in the table, because it has timed out or was
 * cancelled, is thrown away.
 */
#ifndef REQUEST_PENDING_H
#define REQUEST_PENDING_H

#include <stdbool.h>
#include <stdint.h>

#include "request/request.h"

extern void pending_init(void);

/*
 * Send a record to the raft worker.  The payload is copied.  If the ring has no
 * room, the record waits in a queue.
 */
extern void pending_submit_ring(Request *req, SubmitKind kind, Bytes payload);

/*
 * If this error of the raft worker only asks for a new session authorization,
 * return the request's record to the queue.  Returns false otherwise.
 */
extern bool pending_submit_again(Request *req, ErrCode error);

/* The request's identity has changed: put it into the record, if there is one.
 */
extern void pending_update_identity(Request *req);
extern bool pending_is_unsent(const Request *req);

/*
 * Send the records of the queue, as far as the ring has room.  To be called
 * after replies have come or requests have expired.
 */
extern void pending_send_unsent(void);
/* payload bytes in the queue */
extern size_t pending_unsent_bytes(void);

/* Add a request that waits for a reply of the authenticator (servicecall.h). */
extern void pending_add_service_call(PendingCaller *caller, int64_t timeout_ms);

/* Change the time when a request in the table expires. */
extern void pending_set_expiry(Request *req, int64_t at_ms);

extern bool pending_has(const Request *req);

/*
 * Remove the request from the table.  Has no effect if it is not in the table.
 */
extern void pending_forget(Request *req);
/*
 * The same for a request that ends without its reply.  Withdraws its record
 * from the ring, and counts a proposal as failed, as etcd does.
 */
extern void pending_give_up(Request *req);

/* the request with this ring id; NULL if it has ended */
extern Request *pending_find(uint64_t ring_id);

/* a request whose timeout is over, or NULL */
extern Request *pending_find_expired(int64_t now_ms);

/*
 * No request expires before this time (CLOCK_MONOTONIC ms); the first may
 * expire later.  -1: the table is empty.
 */
extern int64_t pending_next_expiry_ms(void);

extern uint32_t pending_count(void);
/* Is a request with must_arrive in the table? */
extern bool pending_has_cleanup(void);

#endif /* REQUEST_PENDING_H */
