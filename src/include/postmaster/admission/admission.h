/*
 * admission.h
 *    Accepts connections, and carries out the ledger's decisions about them.
 */
#ifndef POSTMASTER_ADMISSION_ADMISSION_H
#define POSTMASTER_ADMISSION_ADMISSION_H

#include <stdbool.h>
#include <stdint.h>

#include "net/listen.h"

/* which connections get a backend */
typedef enum AdmissionMode
{
	ADMIT_NONE, /* running backends still get memory */
	ADMIT_METRICS,
	ADMIT_ALL
} AdmissionMode;

/* process slots that the connections of these listeners can take */
extern uint32_t admission_count_slots(const Listener *listeners, int n);

/*
 * The listeners are not copied.  nslots counts all process slots.
 * on_new_certificates is called if the files for TLS are found changed before a
 * fork.
 */
extern void admission_init(const Listener *listeners, int n, uint32_t nslots,
						   void (*on_new_certificates)(void));

/*
 * While there may be backends, call admission_work() when admission_fd() is
 * readable, a child has ended, or admission_next_ms() milliseconds have passed
 * (-1: no limit), and at least once a second.
 */
extern int admission_fd(void);
extern int64_t admission_next_ms(void);
extern void admission_work(AdmissionMode mode);

/* the backend of this slot has ended */
extern void admission_on_exit(int slot);

#endif /* POSTMASTER_ADMISSION_ADMISSION_H */
