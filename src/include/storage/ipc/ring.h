/*
 * ring.h
 *    The two rings between a backend and the raft worker.
 *
 * Submission ring (backend to worker): a ring of bytes with records of any
 * length.  The worker copies a record out, so its bytes are free again at once.
 * When the ring is empty, the backend starts at the front again, so a quiet
 * backend uses few pages.  The worker checks each record like input from
 * outside, because a backend may be broken or taken over by a client.
 *
 * Completion ring (worker to backend): an entry for each request that a backend
 * may have outstanding (RING_MAX_OUTSTANDING), so it is never full.  The body
 * of a reply is in store memory, which the backend can only read.  It is freed
 * when the backend has consumed the entry.
 *
 * Wakeups: the worker sleeps on an eventfd of its own, and wakes the others as
 * wakeup.h says.  Both sides say in shared memory that they are about to
 * sleep, so that a busy partner costs no system call.
 */
#ifndef STORAGE_IPC_RING_H
#define STORAGE_IPC_RING_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/bytes.h"
#include "storage/ipc/control.h"
#include "utils/errcodes.h"

#define RING_MAX_OUTSTANDING 1024

typedef enum SubmitKind
{
	SUBMIT_LOGOP = 1, /* payload: an encoded LogOp; replicate it */
	SUBMIT_READ = 2, /* no payload: reply when a linearizable read may be served
						from the published version */
	SUBMIT_CLUSTER =
		3, /* member change, leadership transfer: raftworker/worker.h */
	SUBMIT_LEASE_BATCH = 4, /* payload: state/lease/leasebatch.h */
	SUBMIT_WATCH =
		5, /* payload: ranges that the backend watches, state/watch/registry.h;
			  served by any member, the apply thread replies */
	SUBMIT_DEFRAGMENT = 6, /* payload: the client's identity; the reply comes at
							  once, with a sequence number as count;
							  RaftStatus.defragmented tells when it is done */
	SUBMIT_AUTHORIZED = 7, /* payload: a SessionAuth, the kind (u8) of a record
							  that contains an identity, and its payload */
	SUBMIT_WITHDRAWN = 8   /* set by ring_withdraw() in place of another kind */
} SubmitKind;

typedef struct Submission
{
	uint64_t request_id; /* chosen by the backend, and returned unchanged */
	SubmitKind kind;
	Bytes payload;		/* valid until the next ring_submission_next() */
	bool was_throttled; /* the filter has throttled it before */
} Submission;

typedef struct Completion
{
	uint64_t request_id;
	ErrCode error;	  /* ERR_NONE: done */
	int64_t revision; /* header revision */
	int64_t count;	  /* depends on the operation; see apply.h */
	uint64_t index;	  /* log index, 0 for reads */
	const void *body; /* store memory, or NULL */
	size_t body_len;
	uint32_t trace_len;	 /* of MvccWrite.trace, which follows the body */
	uint32_t nvaluerefs; /* at the front of body; see common/valueref.h */
} Completion;

/* a payload may be this much longer than max_request_bytes */
#define RING_PAYLOAD_SLACK (64 * 1024)

/* subsystemlist.h */
extern size_t ring_shmem_size(const ControlSizes *sizes);
extern void ring_shmem_init(void *memory, const ControlSizes *sizes);
extern void ring_reap(int slot);
extern void ring_seal(int slot);

/* ---- postmaster, before the first fork ---- */

/* the eventfds of the worker and of wakeup.h; false with errno set */
extern bool ring_create_fds(void);
extern void ring_close_fds(void);

/* ---- backend side ---- */

/* After control_attach_slot().  Submissions may follow at once. */
extern void ring_attach_backend(void);

/*
 * Queue a record.  Returns false if the ring has no room now or
 * RING_MAX_OUTSTANDING are outstanding: the caller tries again when replies
 * have come, of which at least one is on its way.  A payload over
 * max_request_bytes + 64 KB is a programming error.
 */
extern bool ring_submit(SubmitKind kind, uint64_t request_id, Bytes payload);

/*
 * The position of the record of the last successful ring_submit(), for
 * ring_withdraw().
 */
extern uint64_t ring_last_position(void);

/*
 * Withdraw a record whose reply is no longer needed, so that the worker need
 * not execute it.  If the worker has taken the record already, it learns of the
 * withdrawal from ring_is_abandoned(); request ids must count up for that.  A
 * withdrawn record gets a reply too, so that the count of outstanding requests
 * stays right.
 */
extern void ring_withdraw(uint64_t position, uint64_t request_id);

/*
 * Get the next completion, or return false if there is none.  Its body is valid
 * until ring_completion_done(), which the caller must call before it gets the
 * next one.  FATAL if the worker has closed the rings of this process because
 * of an invalid record: no request would get a reply any more.
 */
extern bool ring_completion_next(Completion *completion);
extern void ring_completion_done(void);
/*
 * Call this before sleeping.  Returns false if there is a completion or a
 * notification of watches (ProcSlot.watch_from); then the event loop must not
 * sleep.
 */
extern bool ring_arm_completions(void);

/* the memory of this process's submission ring; empty without a slot */
extern Bytes ring_own_pages(void);
/* an upper bound on how much of it has pages */
extern size_t ring_touched_bytes(void);
/* give these back to the kernel, if they are many and the ring is empty */
extern void ring_release_pages(void);

/* ---- raft worker side (consensus thread unless said otherwise) ---- */
extern void ring_attach_worker(void);
/* free memory and descriptors; other threads must not post replies any more */
extern void ring_detach_worker(void);
/* an eventfd; the caller reads it when it is readable */
extern int ring_submission_fd(void);

/*
 * Get the next record of any backend; the backends are served round robin.
 * Returns false when all rings are empty.  *slot and *generation say where the
 * reply goes.
 */
extern bool ring_submission_next(uint32_t *slot, uint64_t *generation,
								 Submission *submission);
extern bool ring_arm_submissions(void);

typedef enum RingFilterResult
{
	RING_FILTER_TAKE,
	RING_FILTER_TAKE_ONE, /* take it, and go on with the next slot */
	RING_FILTER_THROTTLE  /* leave it in the ring */
} RingFilterResult;

/*
 * The worker calls the filter for each record before it takes the record out of
 * its ring; NULL: no filter.  After RING_FILTER_THROTTLE the worker skips the
 * slot until ring_submission_resume().  If the backend submits or withdraws a
 * record, the filter is called again earlier.
 */
typedef RingFilterResult (*RingFilter)(uint32_t slot,
									   const Submission *submission);
extern void ring_set_submission_filter(RingFilter filter);
/*
 * As ring_submission_next(), but from this slot, which the filter has
 * throttled.
 */
extern bool ring_submission_resume(uint32_t slot, uint64_t *generation,
								   Submission *submission);

/*
 * Has the backend withdrawn this request, or ended?  Never false for such a
 * request.  May also be true for a request after which RING_MAX_OUTSTANDING
 * others were submitted.
 */
extern bool ring_is_abandoned(uint32_t slot, uint64_t generation,
							  uint64_t request_id);

/*
 * Reply to a request.  The body is store memory from store_alloc(body_len +
 * trace_len), and the ring takes it over.  It is freed when the backend has
 * consumed the entry or has ended.  To save system calls, the worker posts all
 * replies of a batch first, and then wakes each sleeping backend once with
 * ring_flush_completions().  Thread: consensus and apply (with a mutex for each
 * slot); the apply thread frees the bodies in ring_collect_bodies().
 */
extern void ring_complete(uint32_t slot, uint64_t generation,
						  const Completion *completion);
extern void ring_flush_completions(void);
/* wake this backend with the next flush, even without a reply for it */
extern void ring_notify(uint32_t slot);
extern void ring_collect_bodies(void); /* Thread: apply */

/* the bodies that the present owner of a slot has not taken */
typedef struct RingUnread
{
	size_t bytes;
	int64_t since_ms;		 /* clock_coarse_ms() of the oldest; 0: none */
	uint64_t valueref_index; /* of the oldest with a ValueRef; 0: none */
} RingUnread;

/* Both as of the last ring_collect_bodies().  Thread: apply. */
extern RingUnread ring_unread(uint32_t slot);
extern size_t ring_unread_bytes(void); /* of all slots */

#endif /* STORAGE_IPC_RING_H */
