/*
 * membercall.h
 *    Carries the console's requests to the admin workers of other members.
 */
#ifndef RAFTWORKER_MEMBERCALL_H
#define RAFTWORKER_MEMBERCALL_H

#include "raftworker/transport/peer.h"

/*
 * Begin to serve MAILBOX_MEMBERS, in threads that peer_stop() ends.  Once,
 * after peer_init().
 */
extern void membercall_start(void);

/*
 * Reply to a call whose first frame begins with MEMBERREQUEST_MAGIC.  from: as
 * in PeerOps.on_call.  Thread: one for each call.
 */
extern void membercall_serve(PeerCall *call, uint64_t from, Bytes frame);

#endif /* RAFTWORKER_MEMBERCALL_H */
