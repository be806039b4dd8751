/*
 * observer.c
 *    Whose sessions, watches and denials a user may see.
 */
#include "server.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authz/authorize.h"
#include "authz/observer.h"

static bool has(const StoreVersion *v, const Identity *identity,
				AccessNeed need, Bytes name);

/*
 * Ask authorize() once for each level of visibility, so that rows can then be
 * filtered without the user's roles.
 */
Observer
observer_of(const StoreVersion *v, const Identity *identity)
{
	return (Observer) {
		.is_admin = has(v, identity, NEED_ADMIN, BYTES_EMPTY),
		.sees_all = has(v, identity, NEED_AUDITOR, BYTES_EMPTY),
		.sees_server = has(v, identity, NEED_ROLE_OR_ADMIN,
						   BYTES_LITERAL(AUTH_ROLE_STATUS)),
		.user = has(v, identity, NEED_SELF_OR_ADMIN, identity->user) ?
					identity->user :
					BYTES_EMPTY,
	};
}

/* Does the identity satisfy this one requirement? */
static bool
has(const StoreVersion *v, const Identity *identity, AccessNeed need,
	Bytes name)
{
	AccessOp op = {.need = need, .name = name};

	return authorize(v, identity, &(AccessList) {.ops = &op, .n = 1}) ==
		   ERR_NONE;
}
