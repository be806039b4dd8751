/*
 * pidfile.h
 *    DATA/claviger.pid: how clav_ctl finds the server.
 *
 * One field a line: process id, start (ms since 1970), phase, the addresses
 * that the server listens on, the last reload (when it began, "ok" or "failed",
 * and a text), the phase's conditions in hexadecimal, and the name of the
 * status socket.  The file is information only; what keeps two servers apart is
 * the lock (datadir_lock()).
 *
 * The phase says how far the start or the stop has come.  It is "joining",
 * "importing", "stopping", or the state that results from the conditions with
 * EFFECT_REFUSES_ALL.  The other conditions are not written, because the disk
 * may be their cause; see statussocket.c.
 *
 * clav_ctl recognises the result of its own signal by the time: a reload that
 * began after the signal was sent has read the settings of that moment or newer
 * ones.
 */
#ifndef POSTMASTER_PIDFILE_H
#define POSTMASTER_PIDFILE_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#include "common/condition.h"

typedef struct PidFile
{
	pid_t pid;
	long long started_ms;
	char state[16]; /* the phase */
	ConditionSet conditions;
	char socket_name[16]; /* empty: there is none */
	char addresses[1024]; /* separated by blanks */

	long long reloaded_us; /* CLOCK_MONOTONIC; 0: no reload yet */
	bool reload_failed;
	/* the reason, or after a success a remark for the operator */
	char reload_text[1024];
} PidFile;

/* replaces the file in one step if the disk has room; false with errno set */
extern bool pidfile_write(const char *data_dir, const PidFile *pidfile);
/* false if the file is missing or malformed */
extern bool pidfile_read(const char *data_dir, PidFile *pidfile);
extern void pidfile_remove(const char *data_dir);

#endif /* POSTMASTER_PIDFILE_H */
