/*
 * attacks.h
 *    What a module that was taken over would try.
 */
#ifndef ATTACKS_H
#define ATTACKS_H

#include <stdbool.h>

/*
 * Try the attack of this name against a target, which is a path, a process id
 * or a port.  True if it has succeeded.  An unknown name ends the process.
 */
extern bool attack_run(const char *name, const char *target);

#endif /* ATTACKS_H */
