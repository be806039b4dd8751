/*
 * binding.h
 *    Which members does a peer's certificate name?
 */
#ifndef RAFTWORKER_TRANSPORT_BINDING_H
#define RAFTWORKER_TRANSPORT_BINDING_H

#include <stdbool.h>

#include "net/conn.h"

/* Any thread that owns the connection.  Neither function waits for DNS. */
extern bool binding_has_peer_uri(const Conn *conn);
extern bool binding_names_member(const Conn *conn, const char *urls);

#endif /* RAFTWORKER_TRANSPORT_BINDING_H */
