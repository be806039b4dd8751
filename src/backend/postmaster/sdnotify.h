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
/* the text for `systemctl status`: MemberCondition.reason, which is kept */
extern void sdnotify_status(const char *reason);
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
