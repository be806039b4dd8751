/*
 * admission.h
 *    Accepts connections, and decides which of them get a process.
 */
#ifndef POSTMASTER_ADMISSION_ADMISSION_H
#define POSTMASTER_ADMISSION_ADMISSION_H

#include <stdbool.h>
#include <stdint.h>

#include "net/listen.h"

/* process slots that the connections of these listeners can take */
extern uint32_t admission_count_slots(const Listener *listeners, int n,
									  uint32_t max_connections);

/*
 * The listeners are not copied.  on_new_certificates is called if the files for
 * TLS are found changed before a fork.
 */
extern void admission_init(const Listener *listeners, int n,
						   uint32_t max_connections,
						   void (*on_new_certificates)(void));

/*
 * While the server takes connections, call admission_work() when admission_fd()
 * is readable, a child has ended, or admission_next_ms() milliseconds have
 * passed (-1: no limit). Without serves_clients, only connections for metrics
 * get a process.
 */
extern int admission_fd(void);
extern int64_t admission_next_ms(void);
extern void admission_work(bool serves_clients);

/* Call in a new child that is not a backend. */
extern void admission_close_permit_fd(void);

/* has the client of the backend in this slot authenticated? */
extern bool admission_has_identity(int slot);

/* the backend of this slot has ended */
extern void admission_on_exit(int slot);

#endif /* POSTMASTER_ADMISSION_ADMISSION_H */
