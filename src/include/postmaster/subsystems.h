/*
 * subsystems.h
 *    The server's modules with memory in the control area.
 */
#ifndef POSTMASTER_SUBSYSTEMS_H
#define POSTMASTER_SUBSYSTEMS_H

#include "storage/ipc/control.h"

/* for control_create() */
extern const Subsystem server_subsystems[SUBSYSTEM_COUNT];

#endif /* POSTMASTER_SUBSYSTEMS_H */
