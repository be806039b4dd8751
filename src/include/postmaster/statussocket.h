/*
 * statussocket.h
 *    How clav_ctl asks a running postmaster for the state of its member.
 */
#ifndef POSTMASTER_STATUSSOCKET_H
#define POSTMASTER_STATUSSOCKET_H

#include <stdbool.h>

#include "common/condition.h"
#include "postmaster/pidfile.h"

typedef struct StatusReply
{
	ConditionSet conditions;
	ClusterCondition cluster; /* all zeros until the data is loaded */
	/* as in RaftStatus; -1 from release 3.0.0, which verifies nothing */
	int64_t verified_us;
	uint64_t verify_steps;
} StatusReply;

extern int statussocket_open(PidFile *pidfile);
extern bool statussocket_reply(int listener, const StatusReply *reply);
extern int statussocket_ask(const PidFile *pidfile, int timeout_sec,
							StatusReply *reply);

#endif /* POSTMASTER_STATUSSOCKET_H */
