/*
 * activity.h
 *    Shows what a backend does, in its process slot and in its title.
 */
#ifndef REQUEST_ACTIVITY_H
#define REQUEST_ACTIVITY_H

#include <stdbool.h>

#include "lib/bytes.h"
#include "request/request.h"

/* Write the whole title: when the slot has its peer, and after a reload. */
extern void activity_write_title(void);

/* The user of the latest request or login; empty: that of the connection. */
extern void activity_show_user(Bytes user);
/* Once after the handshake (authn/connuser.h).  The text must stay. */
extern void activity_show_connection_user(Bytes user);

/* The latest request; RPC_NONE: the backend is idle. */
extern void activity_show_rpc(RpcId id);

/* A statement of the console stands for the requests that it makes. */
extern void activity_begin_statement(const char *tag);
extern void activity_end_statement(void);
extern bool activity_is_in_statement(void);

#endif /* REQUEST_ACTIVITY_H */
