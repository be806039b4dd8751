/*
 * rowaccess.h
 *    What a user may see in the tables of the console.
 *
 * authorize() decides, on the version that the query reads: an administrator
 * sees all, and so does everyone while authentication is off.  An auditor sees
 * all about users and their access, but no data.
 */
#ifndef CONSOLE_ENGINE_ROWACCESS_H
#define CONSOLE_ENGINE_ROWACCESS_H

#include "authstore/authstore.h"
#include "authz/authorize.h"
#include "rowsource.h"
#include "storage/ipc/control.h"

static inline bool
row_access(const RowView *view, AccessOp op)
{
	const AccessList list = {.ops = &op, .n = 1};

	return authorize(view->version, view->identity, &list) == ERR_NONE;
}

/*
 * May the user read all of these keys?  For an empty range, the result is true
 * for some users only.
 */
static inline bool
row_access_keys(const RowView *view, const KeyRange *range)
{
	return row_access(view, (AccessOp) {.need = NEED_READ, .range = *range});
}

static inline bool
row_access_key(const RowView *view, Bytes key)
{
	return row_access(
		view, (AccessOp) {.need = NEED_READ,
						  .range = {.kind = KEYRANGE_POINT, .begin = key}});
}

/* The query uses this, which authorize() allows. */
static inline void
row_access_note_use(const RowView *view, AccessOp op)
{
	if (view->on_use != NULL)
		view->on_use(view->version, view->identity,
					 &(AccessList) {.ops = &op, .n = 1});
}

/* Auditors and administrators see all users, roles and what they do. */
static inline bool
row_access_auditor(const RowView *view)
{
	if (view->observer.sees_all)
		row_access_note_use(view, (AccessOp) {.need = NEED_AUDITOR});
	return view->observer.sees_all;
}

/* users see themselves */
static inline bool
row_access_user(const RowView *view, Bytes name)
{
	return (!bytes_equal(name, view->observer.user) &&
			row_access_auditor(view)) ||
		   row_access(view,
					  (AccessOp) {.need = NEED_SELF_OR_ADMIN, .name = name});
}

/*
 * The same for a name from control_copy_user().  A name that fills its field
 * may be the beginning of another user's, so only auditors pass.
 */
static inline bool
row_access_slot_user(const RowView *view, const char field[SLOT_USER_BYTES])
{
	size_t len = strnlen(field, SLOT_USER_BYTES);

	return (len > 0 && len < SLOT_USER_BYTES - 1 &&
			bytes_equal(bytes_make(field, len), view->observer.user)) ||
		   row_access_auditor(view);
}

/* and the roles that they hold */
static inline bool
row_access_role(const RowView *view, Bytes name)
{
	return row_access_auditor(view) ||
		   row_access(view,
					  (AccessOp) {.need = NEED_ROLE_OR_ADMIN, .name = name});
}

/* Settings, all sessions, metrics.  Seeing them is a use of clav_status. */
static inline bool
row_access_server(const RowView *view)
{
	if (view->observer.sees_server)
		row_access_note_use(
			view, (AccessOp) {.need = NEED_ROLE_OR_ADMIN,
							  .name = BYTES_LITERAL(AUTH_ROLE_STATUS)});
	return view->observer.sees_server;
}

/*
 * The row of a user or an address, as in sessions.  A user whose name is an
 * address does not own its rows.
 */
static inline bool
row_access_account(const RowView *view, bool is_user,
				   const char name[SLOT_USER_BYTES])
{
	return row_access_server(view) ||
		   (is_user ? row_access_slot_user(view, name) :
					  row_access_auditor(view));
}

#endif /* CONSOLE_ENGINE_ROWACCESS_H */
