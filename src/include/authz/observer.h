/*
 * observer.h
 *    Whose sessions, watches and denials a user may see.
 *
 * The member that has the user's connection decides that.  Other members get
 * the result, so they need not know the user.
 */
#ifndef AUTHZ_OBSERVER_H
#define AUTHZ_OBSERVER_H

#include <stdbool.h>

#include "common/identity.h"
#include "storage/cow/store.h"

typedef struct Observer
{
	bool is_admin; /* may end sessions; implies sees_all */
	bool sees_all; /* an auditor: sees the rows of all users, with their keys */
	bool sees_server; /* sees the rows of other users without their keys */
	Bytes user;		  /* sees the rows with this name; empty: none */
} Observer;

/* The result borrows from the identity.  Any thread. */
extern Observer observer_of(const StoreVersion *v, const Identity *identity);

#endif /* AUTHZ_OBSERVER_H */
