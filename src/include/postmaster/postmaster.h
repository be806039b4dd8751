/*
 * postmaster.h
 *    The first process: sockets, children, shared memory, reload, stop.
 */
#ifndef POSTMASTER_POSTMASTER_H
#define POSTMASTER_POSTMASTER_H

/* the listeners for clients, metrics and the consoles together */
#define MAX_LISTENERS 32

/* runs until told to stop; returns the exit status of the program */
extern int PostmasterMain(void);

/*
 * Check whether PostmasterMain() would start to serve, and change nothing.
 * Logs what is wrong; returns the exit status.
 */
extern int startcheck_run(void);

/* FATAL if the ports, certificates, token keys or HBA rules are unusable. */
extern void startcheck_before_waiting(void);

/* only fill an empty data directory; returns the exit status */
extern int postmaster_initialise(void);

#endif /* POSTMASTER_POSTMASTER_H */
