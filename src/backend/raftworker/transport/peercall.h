/*
 * peercall.h
 *    A connection of its own for one request with a long reply.
 */
#ifndef RAFTWORKER_TRANSPORT_PEERCALL_H
#define RAFTWORKER_TRANSPORT_PEERCALL_H

#include "peerconn.h"
#include "raftworker/transport/peer.h"

/* Takes over a connection whose hello was accepted. */
extern PeerCall *peercall_create(PeerConn *peerconn, int timeout_ms);

#endif /* RAFTWORKER_TRANSPORT_PEERCALL_H */
