/*
 * postmaster.h
 *    The first process: sockets, children, shared memory, reload, stop.
 */
#ifndef POSTMASTER_POSTMASTER_H
#define POSTMASTER_POSTMASTER_H

/* runs until told to stop; returns the exit status of the program */
extern int PostmasterMain(void);

/*
 * Check whether PostmasterMain() would start to serve, and change nothing.
 * Logs what is wrong; returns the exit status.
 */
extern int startcheck_run(void);

/* FATAL if the certificates, token keys or HBA rules would fail the start. */
extern void startcheck_before_waiting(void);

/* only fill an empty data directory; returns the exit status */
extern int postmaster_initialise(void);

#endif /* POSTMASTER_POSTMASTER_H */
