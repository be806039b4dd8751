/*
 * consoleconn.h
 *    What a console session is told of its connection.
 */
#ifndef SESSION_CONSOLECONN_H
#define SESSION_CONSOLECONN_H

#include "console/pgsession.h"
#include "net/conn.h"
#include "session/backend.h"

/* slots for the console's TCP ports, and for its Unix sockets */
#define CONSOLE_CONNECTIONS 64
#define LOCAL_CONSOLE_CONNECTIONS 16

/*
 * Also makes the key with which the client can cancel a statement, and writes
 * it to the slot.  user: of the connection; not copied.
 */
extern PgConn consoleconn_make(const Conn *conn, const BackendStart *start,
							   Bytes user);

/*
 * After a login: keep the connection from eviction, and count it for its user,
 * who gets half of the slots.  False: the user has too many, and the connection
 * must end.  A connection of the web console calls this for each request.
 */
extern bool consoleconn_claim_slot(void);

#endif /* SESSION_CONSOLECONN_H */
