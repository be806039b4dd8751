/*
 * admission.h
 *	  Accepts connections, and decides which of them get a process.
 */
#ifndef POSTMASTER_ADMISSION_ADMISSION_H
#define POSTMASTER_ADMISSION_ADMISSION_H

#include <stdbool.h>
#include <stdint.h>

#include "net/listen.h"

/*
 * max_connections, or fewer if the hard limit on open files is too low; at least
 * 1.  It depends only on settings, so it is known before any listener is open.
 */
extern uint32_t door_max_connections(void);

/* Log a warning if that is less than max_connections. */
extern void door_check_files(void);

/* With listen_console = auto: are there open files enough for its port? */
extern bool door_has_files_for_console(void);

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

#endif							/* POSTMASTER_ADMISSION_ADMISSION_H */
