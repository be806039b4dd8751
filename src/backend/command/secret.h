/*
 * secret.h
 *    Has new passwords hashed, and wipes passwords after use.
 */
#ifndef COMMAND_SECRET_H
#define COMMAND_SECRET_H

#include "authn/authmsg.h"
#include "request/request.h"

/*
 * Returns the password in a string field of the request's message, and has it
 * wiped when the request ends.
 */
extern Bytes secret_take(Request *req, char *field);

/* Wipe the password now.  It keeps its length, with all bytes zero. */
extern void secret_forget(Bytes secret);

/*
 * Let the authenticator check and hash a user's new password, which is wiped.
 * The text of the reply is the hash.  The request must be permitted.
 */
extern ReqResult secret_hash(Request *req, Bytes user, Bytes password,
							 ReqReplyFn on_reply);

/* Fail the request with the error of such a reply. */
extern ReqResult secret_fail_hash(Request *req, const AuthReply *reply);

#endif /* COMMAND_SECRET_H */
