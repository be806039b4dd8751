/*
 * memberpolicy_inputs.h
 *    Tells the raft worker which access policy is in force at this member.
 */
#ifndef POSTMASTER_MEMBERPOLICY_INPUTS_H
#define POSTMASTER_MEMBERPOLICY_INPUTS_H

#include <stdbool.h>
#include <stddef.h>

#include "net/listen.h"

/* Is the setting local_policy valid?  False with a line in error. */
extern bool memberpolicy_inputs_check_setting(char *error, size_t error_size);

/*
 * Publish PUBLISHED_MEMBER_POLICY.  Call this when shared memory is new, and
 * after settings, rules, keys or certificates were loaded.  The listeners are
 * those for clients.
 */
extern void memberpolicy_inputs_publish(const Listener *listeners,
										int nlisteners);

#endif /* POSTMASTER_MEMBERPOLICY_INPUTS_H */
