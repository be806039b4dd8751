/*
 * consoleconn.h
 *    What a console session is told of its connection.
 */
#ifndef SESSION_CONSOLECONN_H
#define SESSION_CONSOLECONN_H

#include "console/pgsession.h"
#include "net/conn.h"
#include "session/backend.h"

/*
 * Also makes the key with which the client can cancel a statement, and writes
 * it to the slot.  user: of the connection; not copied.
 */
extern PgConn consoleconn_make(const Conn *conn, const BackendStart *start,
							   Bytes user);

#endif /* SESSION_CONSOLECONN_H */
