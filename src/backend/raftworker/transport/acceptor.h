/*
 * acceptor.h
 *    The thread that accepts connections and reads their hellos.
 */
#ifndef RAFTWORKER_TRANSPORT_ACCEPTOR_H
#define RAFTWORKER_TRANSPORT_ACCEPTOR_H

#include "net/listen.h"

#define ACCEPTOR_MAX_LISTENERS 16

/* The listeners must stay open until task_stop_all().  False: no thread. */
extern bool acceptor_start(const Listener *listeners, int nlisteners);

#endif /* RAFTWORKER_TRANSPORT_ACCEPTOR_H */
