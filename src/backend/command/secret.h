/*
 * secret.h
 *    Wipes passwords in decoded messages after use.
 */
#ifndef COMMAND_SECRET_H
#define COMMAND_SECRET_H

#include "request/request.h"

/*
 * Returns the password in a string field of the request's message, and has it
 * wiped when the request ends.
 */
extern Bytes secret_take(Request *req, char *field);

/* Wipe the password now.  It keeps its length, with all bytes zero. */
extern void secret_forget(Bytes secret);

#endif /* COMMAND_SECRET_H */
