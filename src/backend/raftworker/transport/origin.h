/*
 * origin.h
 *    Does a certificate name the address that its connection comes from?
 */
#ifndef RAFTWORKER_TRANSPORT_ORIGIN_H
#define RAFTWORKER_TRANSPORT_ORIGIN_H

#include "net/conn.h"
#include "resolve.h"

/* True also if the settings do not ask for the check.  May wait for DNS. */
extern bool origin_is_allowed(const Conn *conn, const HostAddress *from,
							  int64_t deadline_ms);

#endif /* RAFTWORKER_TRANSPORT_ORIGIN_H */
