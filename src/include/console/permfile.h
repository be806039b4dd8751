/*
 * permfile.h
 *    A file of permissions: statements that describe users and roles.
 */
#ifndef CONSOLE_PERMFILE_H
#define CONSOLE_PERMFILE_H

#include "authstore/permbatch.h"
#include "console/console.h"

/*
 * The users and roles with which a new cluster begins.  has_root: the user root
 * exists, and must keep the role root.  The result is in mcx, and does not
 * depend on the time.  False with the error set.
 */
extern bool permfile_read_initial(Bytes text, bool has_root, MemContext *mcx,
								  PermBatch *changes, ConsoleError *error);

#endif /* CONSOLE_PERMFILE_H */
