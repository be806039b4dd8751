/*
 * sdnotify.h
 *    Tells systemd what the server does: units with Type=notify, and watchdogs.
 *
 * Nothing happens if the environment has no NOTIFY_SOCKET.  Only the postmaster
 * calls these, because systemd listens to the main process of a unit.
 */
#ifndef POSTMASTER_SDNOTIFY_H
#define POSTMASTER_SDNOTIFY_H

#include <stdbool.h>
#include <stdint.h>

extern void sdnotify_ready(void);
/* the data is loaded, but the cluster has no leader */
extern void sdnotify_waiting(void);
extern void sdnotify_policy_mismatch(void);
extern void sdnotify_set_aside(void);
/* the raft worker has died, and all starts over from disk */
extern void sdnotify_starting_over(void);
extern void sdnotify_stopping(void);

/* around a reload; once the server has been ready */
extern void sdnotify_reload_begins(void);
extern void sdnotify_reload_ends(void);

/*
 * Ping the watchdog if it is time.  Call this at least every
 * sdnotify_watchdog_interval_ms() (-1: there is no watchdog), and only while
 * the server makes progress: without pings systemd ends and restarts it.
 */
extern void sdnotify_ping(int64_t now_ms);
extern int64_t sdnotify_watchdog_interval_ms(void);

#endif /* POSTMASTER_SDNOTIFY_H */
