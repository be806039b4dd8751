/*
 * door.h
 *	  Accepts connections, and decides which of them get a process.
 */
#ifndef POSTMASTER_DOOR_H
#define POSTMASTER_DOOR_H

#include <stdint.h>

#include "comm/listen.h"

/* places for the ports of listen_console */
#define DOOR_CONSOLE_CONNECTIONS 64

/* process slots that the connections of these listeners can take */
extern uint32_t door_count_slots(const Listener *listeners, int n);

/*
 * The listeners are not copied.  on_new_certificates is called if the files for
 * TLS are found changed before a fork.
 */
extern void door_init(const Listener *listeners, int n,
					  void (*on_new_certificates) (void));

/*
 * While the server takes connections, call door_turn() when door_fd() is readable,
 * a child has ended, or door_next_ms() milliseconds have passed (-1: no limit).
 * Without serves_clients, only connections for metrics get a process.
 */
extern int	door_fd(void);
extern int64_t door_next_ms(void);
extern void door_turn(bool serves_clients);

/* the backend of this slot has ended */
extern void door_on_exit(int slot);

#endif							/* POSTMASTER_DOOR_H */
