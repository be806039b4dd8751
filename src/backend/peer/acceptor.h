/*
 * acceptor.h
 *	  The thread that accepts connections and reads their hellos.
 */
#ifndef PEER_ACCEPTOR_H
#define PEER_ACCEPTOR_H

#include "comm/listen.h"

#define ACCEPTOR_MAX_LISTENERS 16

/* The listeners must stay open until task_stop_all().  False: no thread. */
extern bool acceptor_start(const Listener *listeners, int nlisteners);

#endif							/* PEER_ACCEPTOR_H */
