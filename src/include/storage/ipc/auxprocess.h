/*
 * auxprocess.h
 *    What all auxiliary processes share: start, waiting, proposals, end.
 *
 * An auxiliary process has a slot and rings as a backend has, but no client.
 * It reads pinned versions and proposes log operations as the server
 * (IDENTITY_INTERNAL).  It changes no data itself, so it may be killed at any
 * moment; the postmaster starts it again.
 *
 *  void
 *  LessorMain(const AuxiliaryStart *start)
 *  {
 *      auxprocess_begin(start, "lessor");
 *      while (auxprocess_wait(timeout_ms))
 *          ... look at store_pin(), auxprocess_propose() ...
 *      auxprocess_end();
 *  }
 *
 * Only the main thread of a process calls these functions.  Only the two waits
 * block.  A process that blocks elsewhere for seconds is replaced as stalled.
 */
#ifndef STORAGE_IPC_AUXPROCESS_H
#define STORAGE_IPC_AUXPROCESS_H

#include <stdbool.h>
#include <stdint.h>

#include "common/logop.h"
#include "storage/ipc/ring.h"

typedef enum AuxiliaryKind
{
#define AUXILIARY(symbol, name, main_fn, pause_max_ms, condition) symbol,
#include "storage/ipc/auxlist.h"
#undef AUXILIARY
	AUX_COUNT
} AuxiliaryKind;

typedef struct AuxiliaryStart
{
	int slot;				/* given by the postmaster, marked internal */
	int death_fd;			/* reaches its end when the postmaster has ended */
	int keystore_fd;		/* the signer's: private keys; else -1 */
	int log_fd;				/* the logger's: elog_pipe_end(); else -1 */
	struct TlsContext *tls; /* the verifier's: in force at the fork, or NULL */
	uint64_t reload_generation; /* of the settings and rules at the fork */
} AuxiliaryStart;

#define AUXILIARY(symbol, name, main_fn, pause_max_ms, condition) \
	extern void main_fn(const AuxiliaryStart *start) __attribute__((noreturn));
#include "storage/ipc/auxlist.h"
#undef AUXILIARY

/*
 * Receives the result of a proposal.  done->body is valid until the function
 * returns.  Only the two waits call it.
 */
typedef void (*AuxiliaryDoneFn)(void *arg, const Completion *done);

/* Name the process, set signals, attach slot and rings.  FATAL on failure. */
extern void auxprocess_begin(const AuxiliaryStart *start, const char *name);

/*
 * The reload generation of the settings that this process has in force.  Only
 * auxprocess_wait() changes it.
 */
extern uint64_t auxprocess_reload_generation(void);

/* The descriptor from which the waits read signals. */
extern int auxprocess_signal_fd(void);

/* auxprocess_wait() returns also when fd can be read. */
extern void auxprocess_watch(int fd);

/*
 * Sleep until results or a signal arrive, or timeout_ms (-1: no limit) has
 * passed.  Delivers the results.  Returns false when the process shall stop.
 * Ends the process if the postmaster has ended.
 */
extern bool auxprocess_wait(int64_t timeout_ms);

/*
 * Propose a log operation as the server.  done, which may be NULL, gets the
 * result.  Returns false, and calls done never, if too many proposals are
 * outstanding, the ring is full, or the entry is larger than a request may be;
 * the caller tries again later.
 */
extern bool auxprocess_propose(LogOp *op, AuxiliaryDoneFn done, void *arg);

/*
 * The same for a read barrier: done is called when this member is up to date.
 */
extern bool auxprocess_read_barrier(AuxiliaryDoneFn done, void *arg);

/* The same for a record whose payload is the server's identity, then `rest`. */
extern bool auxprocess_submit(SubmitKind kind, Bytes rest, AuxiliaryDoneFn done,
							  void *arg);

/* Is the store loaded, and this member the leader?  Only then propose. */
extern bool auxprocess_is_leader(void);

extern void auxprocess_end(void) __attribute__((noreturn));

#endif /* STORAGE_IPC_AUXPROCESS_H */
