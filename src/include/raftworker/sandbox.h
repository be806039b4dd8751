/*
 * sandbox.h
 *    The sandbox of the processes that write a member's tables and log.
 */
#ifndef RAFTWORKER_SANDBOX_H
#define RAFTWORKER_SANDBOX_H

typedef enum SandboxRole
{
	SANDBOX_WORKER,
	SANDBOX_INITIALISE, /* fills a new directory: may join or import */
	SANDBOX_REWRITE,	/* opens the keyring, and encrypts the data again */
	SANDBOX_RESTORE
} SandboxRole;

/*
 * Confine this process to the data in dir, which need not exist yet, unless
 * worker_sandbox is off.  It may also read the inputs, a list that is NULL or
 * ends with NULL.  The process must have a single thread.  FATAL on failure.
 */
extern void worker_sandbox_enter(SandboxRole role, const char *dir,
								 const char *const *inputs);

#endif /* RAFTWORKER_SANDBOX_H */
