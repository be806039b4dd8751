/*
 * startwarn.h
 *    Guards against ways of running the server that expose its data.
 */
#ifndef POSTMASTER_STARTWARN_H
#define POSTMASTER_STARTWARN_H

#include "net/listen.h"

/* before the first fork */
extern void startwarn_limit_core_files(void);
extern void startwarn_check_user(void);
/* call after the store is loaded; cheap enough for each loop iteration */
extern void startwarn_check_listeners(const Listener *listeners, int n);

#endif /* POSTMASTER_STARTWARN_H */
