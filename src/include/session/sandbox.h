/*
 * sandbox.h
 *    Forbids a backend all system calls that serving does not need.
 */
#ifndef SESSION_SANDBOX_H
#define SESSION_SANDBOX_H

#include <stdbool.h>
#include <stddef.h>

/* what the operator can do if sandbox_prepare() fails */
#define SANDBOX_HINT \
	"To start the server anyway, use --backend-sandbox=false; doc/access/security.md describes the consequences."

/*
 * Postmaster, before the first fork: make the filters, and try one in a child.
 * Does nothing if the setting backend_sandbox is off.  False with a line in
 * error if the system has no such filters.
 */
extern bool sandbox_prepare(char *error, size_t error_size);

/*
 * In a backend, when all its descriptors are there.  It can read() signal_fd
 * only, and shutdown() client_fd only (-1: none).  Closes the descriptors that
 * the server has inherited.  Cannot be undone.  Installs no filter if
 * sandbox_prepare() has not succeeded; FATAL if the system refuses now.
 */
extern void sandbox_enter(int signal_fd, int client_fd);

/* The same for the verifier, which can also read event_fd and wake backends. */
extern void sandbox_enter_verifier(int signal_fd, int event_fd);

#endif /* SESSION_SANDBOX_H */
