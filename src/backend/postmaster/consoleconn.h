/*
 * consoleconn.h
 *	  What a console session is told of its connection.
 */
#ifndef POSTMASTER_CONSOLECONN_H
#define POSTMASTER_CONSOLECONN_H

#include "backend.h"
#include "comm/conn.h"
#include "console/pgsession.h"

/* slots for the console's TCP ports, and for its Unix sockets */
#define CONSOLE_CONNECTIONS 64
#define LOCAL_CONSOLE_CONNECTIONS 16

/*
 * Also makes the key with which the client can cancel a statement, and writes
 * it to the slot.  user: of the connection; not copied.
 */
extern PgConn consoleconn_make(const Conn *conn, const BackendStart *start, Bytes user);

#endif							/* POSTMASTER_CONSOLECONN_H */
