/*
 * call.h
 *	  A connection of its own for one question with a long answer.
 */
#ifndef PEER_CALL_H
#define PEER_CALL_H

#include "channel.h"
#include "peer/peer.h"

/* Takes over a channel whose hello was accepted. */
extern PeerCall *call_create(Channel *channel, int timeout_ms);

#endif							/* PEER_CALL_H */
