/*
 * tables_auth.c
 *    Who may do what: users, roles, memberships, permissions,
 *    effective_permissions, prefix_limits, usage.
 *
 * From data format 9 on, a user is stored, or known from a module, or both.
 * The roles that come from the module are those in the usage record, except
 * that readers see the roles of their own identity.
 *
 * These tables show no password hash and no token.  tables_access.c has the
 * table "tokens", which lists simple tokens by their hashes.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/buf.h"
#include "utils/clock.h"

/* this layer and below */
#include "console/arraytext.h"
#include "authn/hba/hba_check.h"
#include "authstore/usage.h"
#include "rowaccess.h"
#include "state/mvcc/prefixlimit.h"
#include "tables.h"

/* a walk over users or roles, and over what each of them has */
typedef struct AuthScan
{
	CowCursor cursor;
	const CowItem *item; /* next_item() */

	/* next_user() */
	Bytes user;
	const UserEntry *stored; /* may be NULL, */
	const UsageEntry *usage; /* and so may this */
	RoleNameCursor granted;	 /* the rest of the stored user's roles */
	uint32_t ngranted_read;
	Bytes source_roles;
	RoleNameCursor from_source; /* the rest of them */

	RolePermCursor perms;
	bool has_perms; /* perms is open, for the role role_name */
	Bytes role_name;
	int64_t until_s; /* of that role, for the current user */
	bool is_granted; /* likewise */
} AuthScan;

static const char *const access_names[] = {
	[PERM_READ] = "READ",
	[PERM_WRITE] = "WRITE",
	[PERM_READWRITE] = "READWRITE",
};

static bool next_item(RowScan *scan, const CowTree *tree);
static RowStep next_user(RowScan *scan);
static Bytes next_user_name(const RowScan *scan);
static Bytes key_after(const CowTree *tree, Bytes key, bool may_equal);
static Bytes lesser_name(Bytes a, Bytes b);
static bool is_module_reader(const RowView *view, Bytes name);
static Bytes source_roles(const RowView *view, const AuthScan *s);
static bool next_role(AuthScan *s);
static void open_role(AuthScan *s, const RowView *view, Bytes name);
static bool is_ambiguous(const StoreVersion *v, const UsageEntry *usage);
static uint64_t hash_label(Bytes label);
static int compare_hashes(const void *a, const void *b);

#define VALID_UNTIL_COLUMN(COLUMN) \
	COLUMN(valid_until, PG_TIMESTAMPTZ, NULLABLE, \
		   "When the user loses the role; NULL: never.")
#define ORIGIN_COLUMN(COLUMN) \
	COLUMN( \
		origin, PG_TEXT, NOT_NULL, \
		"granted: the stored user has the role; source: a module gave it when it last authenticated the user.")
#define KNOWN_SINCE_COLUMN(COLUMN) \
	COLUMN( \
		known_since, PG_TIMESTAMPTZ, NULLABLE, \
		"The usage record covers all of this user's activity since this time; NULL: nothing is recorded.")

/* ---- users ---- */

#define USERS_COLUMNS(COLUMN) \
	COLUMN(name, PG_TEXT, NOT_NULL, "The user's name.") \
	COLUMN(roles, PG_TEXT_ARRAY, NOT_NULL, \
		   "Roles that the user has, both granted and from the source.") \
	COLUMN(is_admin, PG_BOOL, NOT_NULL, \
		   "Whether the user has the role root, which permits everything.") \
	COLUMN(has_password, PG_BOOL, NOT_NULL, \
		   "Whether the user may log in with a password.") \
	COLUMN( \
		credential_revision, PG_INT8, NOT_NULL, \
		"Revision at which the password was set; older tokens are invalid.") \
	COLUMN( \
		password_scheme, PG_TEXT, NULLABLE, \
		"How the password is hashed: algorithm, version and cost.  The hash itself is never shown.") \
	COLUMN(last_login, PG_TIMESTAMPTZ, NULLABLE, \
		   "Time of the last password login; can be up to an hour too early.") \
	COLUMN( \
		last_used, PG_TIMESTAMPTZ, NULLABLE, \
		"Time of the last request, with the same precision; NULL: none since known_since.") \
	KNOWN_SINCE_COLUMN(COLUMN) \
	COLUMN(can_login, PG_BOOL, NOT_NULL, \
		   "False after ALTER USER ... NOLOGIN: all credentials are refused.") \
	COLUMN(has_old_password, PG_BOOL, NOT_NULL, \
		   "Whether the previous password is retained.") \
	COLUMN( \
		old_password_until, PG_TIMESTAMPTZ, NULLABLE, \
		"When the retained password expires; NULL: never, or there is none.") \
	COLUMN( \
		is_external, PG_BOOL, NOT_NULL, \
		"Whether the user comes from a module, and is stored at most to be disabled.") \
	COLUMN( \
		label, PG_TEXT, NULLABLE, \
		"A readable name from the user's source; its bearer may have chosen it.") \
	COLUMN( \
		label_is_ambiguous, PG_BOOL, NULLABLE, \
		"Whether the label is also the label or name of another user.  Visible to administrators and auditors.") \
	COLUMN(is_stored, PG_BOOL, NOT_NULL, \
		   "Whether the user is stored, and therefore known to UserList.") \
	COLUMN( \
		is_qualified, PG_BOOL, NOT_NULL, \
		"Whether a map of this member claims the name, so that grants add to the roles from the source.") \
	COLUMN(granted_roles, PG_TEXT_ARRAY, NOT_NULL, \
		   "Roles of the stored user.") \
	COLUMN(source_roles, PG_TEXT_ARRAY, NOT_NULL, \
		   "Roles that a module gave when it last authenticated the user.") \
	COLUMN( \
		last_seen, PG_TIMESTAMPTZ, NULLABLE, \
		"When a module last authenticated the user; can be up to an hour too early.") \
	COLUMN( \
		rate_limit, PG_INT8, NULLABLE, \
		"The user's own limit, in calls per second on each member; NULL: none.  A role may have a lower one.")
ROW_DEFINE(UsersRow, users_columns, USERS_COLUMNS);

/* A list of roles as an array, for this row. */
static RowValue
role_array(RowScan *scan, RoleNameCursor names)
{
	Buf text = {.mcx = rowsource_row_memory(scan)};
	Bytes role;

	while (role_names_next(&names, &role))
		arraytext_add(&text, &role);
	arraytext_end(&text);
	return row_text(buf_bytes(&text));
}

/*
 * Fill in the columns about logging in.  They name the scheme of the password
 * hash, never the hash.
 */
static void
put_credentials(const UserEntry *user, UsersRow *row)
{
	row->has_password = row_number(user->phc_len > 0);
	row->credential_revision = row_number((int64_t) user->cred_rev);
	if (user->phc_scheme[0] != '\0')
		row->password_scheme = row_text(bytes_from_cstr(user->phc_scheme));
	row->can_login = row_number(!user->attrs.no_login);
	row->has_old_password = row_number(user->old_until_s != 0);
	if (user->old_until_s != (int64_t) CLOCK_MAX_S)
		row->old_password_until = row_seconds(user->old_until_s);
	row->is_external = row_number(user->attrs.is_external);
}

/*
 * Fill in the columns from the usage record.  Other users must not learn
 * whether a label is ambiguous, because they could test for names with it.
 */
static void
put_usage(const RowView *view, const UsageEntry *usage, UsersRow *row)
{
	row->last_login = row_seconds(usage_last_s(usage, USAGE_LOGIN, NULL));
	row->known_since = row_seconds(usage_since_s(view->version, usage));
	if (usage == NULL)
		return;
	row->last_used = row_seconds(usage->last_s);
	row->last_seen = row_seconds(usage->profile.seen_s);
	if (usage_label(usage).len == 0)
		return;
	row->label = row_stored(usage_label(usage));
	if (view->observer.sees_all)
		row->label_is_ambiguous =
			row_number(is_ambiguous(view->version, usage));
}

/* The next row of users.  In data format 8, only stored users have one. */
static RowStep
users_next(RowScan *scan, void *out)
{
	static const UserEntry not_stored = {.attrs.is_external = true};
	UsersRow *row = out;
	const StoreVersion *v = scan->view->version;
	const AuthScan *s = scan->state;
	const RowStep step = next_user(scan);
	Buf both = {0};
	RoleNameCursor roles;

	if (step != ROW_FOUND)
		return step;
	if (s->stored == NULL && !auth_has_qualified_names(v))
		return ROW_HIDDEN;
	scan->rowid =
		s->stored != NULL ? (intptr_t) s->stored : (intptr_t) s->usage;
	both.mcx = rowsource_row_memory(scan);
	roles = held_roles(s->stored, s->source_roles, false, &both);
	row->name = row_stored(s->user);
	row->roles = role_array(scan, roles);
	row->granted_roles = role_array(scan, s->granted);
	row->source_roles = role_array(scan, s->from_source);
	row->is_admin =
		row_number(role_names_contain(roles, BYTES_LITERAL(AUTH_ROOT_ROLE)));
	row->is_stored = row_number(s->stored != NULL);
	row->is_qualified = row_number(hba_is_qualified_name(v, s->user));
	put_credentials(s->stored != NULL ? s->stored : &not_stored, row);
	if (s->stored != NULL && s->stored->attrs.rate_limit != 0)
		row->rate_limit = row_number((int64_t) s->stored->attrs.rate_limit);
	put_usage(scan->view, s->usage, row);
	return ROW_FOUND;
}

const RowSource table_users = {
	.schema = "public",
	.name = "users",
	.oid = 20003,
	.comment = "Stored users, and users that a module has authenticated.",
	ROW_COLUMNS(users_columns),
	.key_column = ROW_COLUMN_NUMBER(UsersRow, name),
	.is_sorted = true,
	.usual_rows = 100,
	.state_bytes = sizeof(AuthScan),
	.next = users_next,
};

/* ---- roles ---- */

#define ROLES_COLUMNS(COLUMN) \
	COLUMN(name, PG_TEXT, NOT_NULL, "The role's name.") \
	COLUMN( \
		permissions, PG_INT8, NOT_NULL, \
		"Number of permissions that the role has (see the permissions table).") \
	COLUMN( \
		rate_limit, PG_INT8, NULLABLE, \
		"Calls per second that each of the role's users may make on each member; NULL: no limit.")
ROW_DEFINE(RolesRow, roles_columns, ROLES_COLUMNS);

static RowStep
roles_next(RowScan *scan, void *out)
{
	RolesRow *row = out;
	AuthScan *s = scan->state;
	const RoleEntry *role;

	if (!next_item(scan, &scan->view->version->roles))
		return ROW_END;
	if (!row_access_role(scan->view, cowitem_key(s->item)))
		return ROW_HIDDEN;
	role = container_of(s->item, RoleEntry, item);
	scan->rowid = (int64_t) (intptr_t) s->item;
	row->name = row_stored(cowitem_key(s->item));
	row->permissions = row_number((int64_t) role->perms.nitems);
	if (role->attrs.rate_limit_per_user != 0)
		row->rate_limit = row_number((int64_t) role->attrs.rate_limit_per_user);
	return ROW_FOUND;
}

const RowSource table_roles = {
	.schema = "public",
	.name = "roles",
	.oid = 20004,
	.comment = "Roles.",
	ROW_COLUMNS(roles_columns),
	.key_column = ROW_COLUMN_NUMBER(RolesRow, name),
	.is_sorted = true,
	.usual_rows = 100,
	.state_bytes = sizeof(AuthScan),
	.next = roles_next,
};

/* ---- memberships ---- */

#define MEMBERSHIPS_COLUMNS(COLUMN) \
	COLUMN(username, PG_TEXT, NOT_NULL, "A user.") \
	COLUMN(role, PG_TEXT, NOT_NULL, "A role that the user has.") \
	VALID_UNTIL_COLUMN(COLUMN) \
	ORIGIN_COLUMN(COLUMN) \
	LABEL_COLUMN(COLUMN)
ROW_DEFINE(MembershipsRow, memberships_columns, MEMBERSHIPS_COLUMNS);

/* The column origin for the current role. */
static RowValue
origin_of(const AuthScan *s)
{
	return row_literal(s->is_granted ? "granted" : "source");
}

/* The next row of memberships: one role of a user, for each origin. */
static RowStep
memberships_next(RowScan *scan, void *out)
{
	MembershipsRow *row = out;
	AuthScan *s = scan->state;

	if (next_role(s))
	{
		row->username = row_stored(s->user);
		row->role = row_stored(s->role_name);
		row->valid_until = row_seconds(s->until_s);
		row->origin = origin_of(s);
		return ROW_FOUND;
	}
	return next_user(scan) == ROW_END ? ROW_END : ROW_HIDDEN;
}

const RowSource table_memberships = {
	.schema = "public",
	.name = "memberships",
	.oid = 20005,
	.comment = "Which user has which role.",
	ROW_COLUMNS(memberships_columns),
	.labels = {ROW_LABEL(MembershipsRow, label, username)},
	.usual_rows = 200,
	.state_bytes = sizeof(AuthScan),
	.next = memberships_next,
};

/* ---- permissions ---- */

#define GRANT_COLUMNS(COLUMN) \
	COLUMN(access, PG_TEXT, NOT_NULL, "READ, WRITE or READWRITE.") \
	COLUMN(keys, PG_TEXT, NOT_NULL, "The keys, in GRANT syntax.") \
	COLUMN(range_begin, PG_TEXT, NOT_NULL, "The first key.") \
	COLUMN( \
		range_end, PG_TEXT, NULLABLE, \
		"The exclusive end of the range; NULL: a single key, or no upper bound.")

#define PERMISSIONS_COLUMNS(COLUMN) \
	COLUMN(role, PG_TEXT, NOT_NULL, "A role.") \
	GRANT_COLUMNS(COLUMN)
ROW_DEFINE(PermissionsRow, permissions_columns, PERMISSIONS_COLUMNS);

/* Describe a permission of the current role. */
static PermissionsRow
describe_permission(RowScan *scan, uint32_t type, const KeyRange *range)
{
	const AuthScan *s = scan->state;
	PermissionsRow row = {
		.role = row_stored(s->role_name),
		.access = row_literal(
			type < lengthof(access_names) ? access_names[type] : "unknown"),
		.keys = rowsource_keys(scan, range),
		.range_begin = row_stored(range->begin),
	};

	if (range->kind == KEYRANGE_SPAN)
		row.range_end = row_stored(range->end);
	return row;
}

/* The next row of permissions: one grant of a role. */
static RowStep
permissions_next(RowScan *scan, void *out)
{
	PermissionsRow *row = out;
	AuthScan *s = scan->state;
	uint32_t type;
	KeyRange range;

	if (s->has_perms && role_perms_next(&s->perms, &type, &range))
	{
		*row = describe_permission(scan, type, &range);
		return ROW_FOUND;
	}
	if (!next_item(scan, &scan->view->version->roles))
		return ROW_END;
	s->has_perms = false;
	if (row_access_role(scan->view, cowitem_key(s->item)))
		open_role(s, scan->view, cowitem_key(s->item));
	return ROW_HIDDEN;
}

const RowSource table_permissions = {
	.schema = "public",
	.name = "permissions",
	.oid = 20006,
	.comment = "What each role permits.",
	ROW_COLUMNS(permissions_columns),
	.usual_rows = 200,
	.state_bytes = sizeof(AuthScan),
	.next = permissions_next,
};

/* ---- effective_permissions ---- */

#define EFFECTIVE_COLUMNS(COLUMN) \
	COLUMN(username, PG_TEXT, NOT_NULL, "A user.") \
	GRANT_COLUMNS(COLUMN) \
	COLUMN(role, PG_TEXT, NOT_NULL, "The role that grants this permission.") \
	COLUMN( \
		last_used, PG_TIMESTAMPTZ, NULLABLE, \
		"When the user last used the permission; can be up to an hour too early.  NULL: not since known_since.") \
	COLUMN(used_access, PG_TEXT, NULLABLE, \
		   "What the user did with these keys: READ, WRITE or READWRITE.") \
	COLUMN(is_approximate, PG_BOOL, NOT_NULL, \
		   "Whether last_used may reflect the use of other keys nearby.") \
	KNOWN_SINCE_COLUMN(COLUMN) \
	VALID_UNTIL_COLUMN(COLUMN) \
	ORIGIN_COLUMN(COLUMN) \
	LABEL_COLUMN(COLUMN)
ROW_DEFINE(EffectiveRow, effective_columns, EFFECTIVE_COLUMNS);

/* Fill in the columns that describe the permission and its role. */
static void
put_permission(RowScan *scan, EffectiveRow *row, uint32_t type,
			   const KeyRange *range)
{
	const PermissionsRow permission = describe_permission(scan, type, range);

	row->role = permission.role;
	row->access = permission.access;
	row->keys = permission.keys;
	row->range_begin = permission.range_begin;
	row->range_end = permission.range_end;
	row->origin = origin_of(scan->state);
}

/*
 * Fill in a row for a permission of the current role.  A merged range that
 * reaches beyond the permission does not prove that the permission was used.
 */
static RowStep
put_effective(RowScan *scan, EffectiveRow *row, uint32_t type,
			  const KeyRange *range)
{
	const AuthScan *s = scan->state;
	const UsageEntry *usage = s->usage;
	const bool is_root = bytes_equal_cstr(s->role_name, AUTH_ROOT_ROLE);
	bool is_used[USAGE_WRITE + 1] = {false};
	int64_t last_s = 0;
	int64_t proven_s = 0;
	UsageItem item;

	for (Cursor items = usage_items(usage); usageitem_next(&items, &item);)
	{
		bool counts =
			item.kind > USAGE_WRITE ?
				is_root && item.kind >= USAGE_ADMIN :
				(type == PERM_READWRITE ||
				 type == (item.kind == USAGE_READ ? PERM_READ : PERM_WRITE)) &&
					keyrange_overlaps(range, &item.keys);

		if (!counts)
			continue;
		if (item.kind <= USAGE_WRITE)
			is_used[item.kind] = true;
		if (item.last_s > last_s)
			last_s = item.last_s;
		if (item.last_s > proven_s &&
			(is_root || !item.is_merged || keyrange_covers(range, &item.keys)))
			proven_s = item.last_s;
	}
	put_permission(scan, row, type, range);
	row->last_used = row_seconds(last_s);
	if (is_used[USAGE_READ] || is_used[USAGE_WRITE])
		row->used_access =
			row_literal(access_names[!is_used[USAGE_WRITE] ? PERM_READ :
									 is_used[USAGE_READ]   ? PERM_READWRITE :
															 PERM_WRITE]);
	row->is_approximate = row_number(proven_s < last_s);
	row->known_since = row_seconds(usage_since_s(scan->view->version, usage));
	row->valid_until = row_seconds(s->until_s);
	return ROW_FOUND;
}

/* Fill in the row of the role clav_snapshot: a snapshot contains all values. */
static RowStep
put_snapshot(RowScan *scan, EffectiveRow *row)
{
	const AuthScan *s = scan->state;
	const UsageEntry *usage = s->usage;
	const int64_t last_s = usage_last_s(usage, USAGE_SNAPSHOT, NULL);

	put_permission(scan, row, PERM_READ, &(KeyRange) {.kind = KEYRANGE_FROM});
	row->last_used = row_seconds(last_s);
	if (last_s != 0)
		row->used_access = row_literal(access_names[PERM_READ]);
	row->is_approximate = row_number(false);
	row->known_since = row_seconds(usage_since_s(scan->view->version, usage));
	row->valid_until = row_seconds(s->until_s);
	return ROW_FOUND;
}

/* The next row of effective_permissions: one grant of one role of a user. */
static RowStep
effective_next(RowScan *scan, void *out)
{
	EffectiveRow *row = out;
	AuthScan *s = scan->state;
	uint32_t type;
	KeyRange range;

	row->username = row_stored(s->user);
	if (s->has_perms && role_perms_next(&s->perms, &type, &range))
		return put_effective(scan, row, type, &range);
	s->has_perms = false;
	if (!next_role(s))
		return next_user(scan) == ROW_END ? ROW_END : ROW_HIDDEN;
	/* the role root permits everything, by its name alone */
	if (bytes_equal_cstr(s->role_name, AUTH_ROOT_ROLE))
		return put_effective(scan, row, PERM_READWRITE,
							 &(KeyRange) {.kind = KEYRANGE_FROM});
	open_role(s, scan->view, s->role_name);
	if (bytes_equal_cstr(s->role_name, AUTH_ROLE_SNAPSHOT))
		return put_snapshot(scan, row);
	return ROW_HIDDEN;
}

const RowSource table_effective_permissions = {
	.schema = "public",
	.name = "effective_permissions",
	.oid = 20007,
	.comment = "What each user may do, and through which role.",
	ROW_COLUMNS(effective_columns),
	.labels = {ROW_LABEL(EffectiveRow, label, username)},
	.usual_rows = 1000,
	.state_bytes = sizeof(AuthScan),
	.next = effective_next,
};

/* ---- prefix_limits ---- */

#define PREFIX_LIMITS_COLUMNS(COLUMN) \
	COLUMN(prefix, PG_TEXT, NOT_NULL, "A key prefix.") \
	COLUMN(max_bytes, PG_INT8, NOT_NULL, \
		   "Users without the role root may fill the prefix up to this size.") \
	COLUMN( \
		used_bytes, PG_INT8, NOT_NULL, \
		"Bytes currently stored under the prefix, including history that is not yet compacted.")
ROW_DEFINE(PrefixLimitsRow, prefix_limits_columns, PREFIX_LIMITS_COLUMNS);

/* Users see the limits on the keys that they can write. */
static RowStep
prefix_limits_next(RowScan *scan, void *out)
{
	PrefixLimitsRow *row = out;
	const RowView *view = scan->view;
	AuthScan *s = scan->state;
	MemContext *mcx = rowsource_row_memory(scan);
	const PrefixLimit *limit;
	KeyRange keys;

	if (!next_item(scan, &view->version->prefix_limits))
		return ROW_END;
	limit = container_of(s->item, PrefixLimit, item);
	keys = keyrange_prefix_alloc(mcx, cowitem_key(s->item));
	if (!row_access_auditor(view) &&
		!explain_permits_part(view->version, view->identity, ACCESS_WRITE,
							  &keys, mcx))
		return ROW_HIDDEN;
	row->prefix = row_stored(cowitem_key(s->item));
	row->max_bytes = row_number(limit->max_bytes);
	row->used_bytes = row_number((int64_t) atomic_load(&limit->used_bytes));
	return ROW_FOUND;
}

const RowSource table_prefix_limits = {
	.schema = "public",
	.name = "prefix_limits",
	.oid = 20041,
	.comment = "Storage limits of key prefixes.",
	ROW_COLUMNS(prefix_limits_columns),
	.usual_rows = 100,
	.state_bytes = sizeof(AuthScan),
	.next = prefix_limits_next,
};

/* ---- usage ---- */

typedef struct UsageScan
{
	CowCursor cursor;
	const UsageEntry *entry;
	Cursor items; /* the rest of the entry's */
} UsageScan;

/*
 * Users see only keys that they may read, because an entry may come from an
 * earlier owner of their name.  Auditors and administrators see all keys but
 * those that a module denies to them.
 */
static bool
may_see_used_keys(const RowView *view, const KeyRange *keys)
{
	return row_access_keys(view, keys) ||
		   (view->observer.sees_all &&
			!policy_denies(view->identity->policy, POLICY_READ, keys));
}

#define USAGE_COLUMNS(COLUMN) \
	COLUMN(username, PG_TEXT, NULLABLE, \
		   "A user; NULL: unauthenticated clients.") \
	COLUMN(address, PG_TEXT, NULLABLE, \
		   "Where unauthenticated clients connected from.") \
	COLUMN( \
		access, PG_TEXT, NOT_NULL, \
		"READ, WRITE, LOGIN, ANY USER, or the predefined role that the calls require.") \
	COLUMN(keys, PG_TEXT, NULLABLE, "The keys, in GRANT syntax.") \
	COLUMN(is_merged, PG_BOOL, NOT_NULL, \
		   "Whether only some of these keys were used.") \
	COLUMN(first_used, PG_TIMESTAMPTZ, NOT_NULL, "Time of the first use.") \
	COLUMN(last_used, PG_TIMESTAMPTZ, NOT_NULL, \
		   "Time of the last use; can be up to an hour too early.") \
	KNOWN_SINCE_COLUMN(COLUMN) \
	LABEL_COLUMN(COLUMN)
ROW_DEFINE(UsageRow, usage_columns, USAGE_COLUMNS);

/* The next row of usage. */
static RowStep
usage_next(RowScan *scan, void *out)
{
	UsageRow *row = out;
	const RowView *view = scan->view;
	UsageScan *s = scan->state;
	UsageItem item;

	if (s->entry == NULL || !usageitem_next(&s->items, &item))
	{
		s->entry = (const UsageEntry *) (s->entry == NULL ?
											 cowtree_seek(
												 &view->version->usage.entries,
												 &s->cursor, BYTES_EMPTY) :
											 cowtree_next(&s->cursor));
		if (s->entry == NULL)
			return ROW_END;
		if (row_access_auditor(view) ||
			(usage_is_of_user(s->entry) &&
			 row_access_user(view, usage_name(s->entry))))
			s->items = usage_items(s->entry);
		return ROW_HIDDEN;
	}
	if (item.kind <= USAGE_WRITE && !may_see_used_keys(view, &item.keys))
		return ROW_HIDDEN;
	if (usage_is_of_user(s->entry))
		row->username = row_stored(usage_name(s->entry));
	else
		row->address = row_stored(usage_name(s->entry));
	row->access = row_literal(usagekind_name(item.kind));
	if (item.kind <= USAGE_WRITE)
		row->keys = rowsource_keys(scan, &item.keys);
	row->is_merged = row_number(item.is_merged);
	row->first_used = row_seconds(item.first_s);
	row->last_used = row_seconds(item.last_s);
	row->known_since = row_seconds(s->entry->since_s);
	return ROW_FOUND;
}

const RowSource table_usage = {
	.schema = "public",
	.name = "usage",
	.oid = 20042,
	.comment = "The usage record: what each user has done, on any member.",
	ROW_COLUMNS(usage_columns),
	.labels = {ROW_LABEL(UsageRow, label, username)},
	.usual_rows = 1000,
	.state_bytes = sizeof(UsageScan),
	.next = usage_next,
};

/* ---- walks ---- */

/*
 * Go to the next role or limit.  False: there is none in the range that is
 * asked for.
 *
 * Only an auditor's query looks for a name.  Others go over all names, so
 * that the time of a query does not tell which names exist.
 */
static bool
next_item(RowScan *scan, const CowTree *tree)
{
	static const KeyRange all = {.kind = KEYRANGE_FROM};
	AuthScan *s = scan->state;
	const KeyRange *wanted = scan->view->observer.sees_all ? &scan->keys : &all;

	s->item = s->item == NULL ? cowtree_seek(tree, &s->cursor, wanted->begin) :
								cowtree_next(&s->cursor);
	return s->item != NULL && !keyrange_is_past(wanted, cowitem_key(s->item));
}

/*
 * Go to the next name, and begin with that user's roles.  ROW_HIDDEN: the name
 * is not a user that the reader may see, and has no roles here.
 */
static RowStep
next_user(RowScan *scan)
{
	const RowView *view = scan->view;
	const StoreVersion *v = view->version;
	AuthScan *s = scan->state;
	const Bytes name = next_user_name(scan);

	if (name.len == 0)
		return ROW_END;
	*s = (AuthScan) {.user = name,
					 .stored = auth_user(v, name),
					 .usage = usage_of_user(v, name)};
	if ((s->stored == NULL && !usage_is_of_module_user(s->usage) &&
		 !is_module_reader(view, name)) ||
		!row_access_user(view, name))
		return ROW_HIDDEN;
	if (s->stored != NULL)
		s->granted = user_roles(s->stored);
	s->source_roles = source_roles(view, s);
	s->from_source = role_names_begin(s->source_roles);
	return ROW_FOUND;
}

/*
 * The name after the current one, among the stored users, the reader and the
 * usage record; empty at the end.  As in next_item(), only an auditor's query
 * looks for a name.  Only auditors need the record, because others see just
 * themselves.
 */
static Bytes
next_user_name(const RowScan *scan)
{
	const RowView *view = scan->view;
	const AuthScan *s = scan->state;
	const bool sees_all = view->observer.sees_all;
	const bool is_first = s->user.len == 0;
	const Bytes reader = view->identity->user;
	Bytes from = is_first && sees_all ? scan->keys.begin : s->user;
	Bytes name = key_after(&view->version->users, from, is_first);
	uint8_t buffer[USAGE_SUBJECT_BYTES];

	if (is_module_reader(view, reader) && bytes_compare(reader, s->user) > 0)
		name = lesser_name(name, reader);
	if (sees_all && auth_has_qualified_names(view->version))
	{
		Bytes subject = bytes_make(&(uint8_t) {USAGE_OF_USER}, 1);

		from.len = size_min(from.len, AUTH_MAX_NAME_BYTES);
		if (from.len > 0)
			subject = usage_subject(USAGE_OF_USER, from, buffer);
		static_assert(USAGE_OF_USER > USAGE_OF_ADDRESS, "users come last");
		subject = key_after(&view->version->usage.entries, subject, is_first);
		if (subject.len > 0)
			name = lesser_name(name,
							   bytes_make(subject.data + 1, subject.len - 1));
	}
	return sees_all && keyrange_is_past(&scan->keys, name) ? BYTES_EMPTY : name;
}

/* The first key of the tree that is above `key`; empty if there is none. */
static Bytes
key_after(const CowTree *tree, Bytes key, bool may_equal)
{
	CowCursor cursor;
	const CowItem *item = cowtree_seek(tree, &cursor, key);

	if (item != NULL && !may_equal && bytes_equal(cowitem_key(item), key))
		item = cowtree_next(&cursor);
	return item != NULL ? cowitem_key(item) : BYTES_EMPTY;
}

/* The name that sorts first.  a may be empty, which means none. */
static Bytes
lesser_name(Bytes a, Bytes b)
{
	return a.len > 0 && bytes_compare(a, b) <= 0 ? a : b;
}

/* Is this the name of the reader, and has a module given the reader roles? */
static bool
is_module_reader(const RowView *view, Bytes name)
{
	return view->identity->kind == IDENTITY_MODULE &&
		   bytes_equal(view->identity->user, name);
}

/*
 * The roles that the current user has from a module.  A stored user whose name
 * is not qualified locks the module's user out, so the recorded roles are not
 * that stored user's.
 */
static Bytes
source_roles(const RowView *view, const AuthScan *s)
{
	if (is_module_reader(view, s->user))
		return view->identity->roles;
	if (s->usage == NULL || !auth_has_qualified_names(view->version) ||
		(s->stored != NULL && !s->stored->attrs.is_external &&
		 !hba_is_qualified_name(view->version, s->user)))
		return BYTES_EMPTY;
	return s->usage->roles;
}

/* Go to the next role of the current user; the granted ones come first. */
static bool
next_role(AuthScan *s)
{
	s->is_granted = role_names_next(&s->granted, &s->role_name);
	s->until_s =
		s->is_granted ? user_role_until_s(s->stored, s->ngranted_read++) : 0;
	return s->is_granted || role_names_next(&s->from_source, &s->role_name);
}

/* A role that does not exist has no permissions. */
static void
open_role(AuthScan *s, const RowView *view, Bytes name)
{
	const RoleEntry *role = auth_role(view->version, name);

	s->role_name = name;
	s->has_perms = role != NULL;
	if (role != NULL)
		role_perms_begin(role, &s->perms);
}

/* ---- labels ---- */

/*
 * Could the entry's label be taken for another user?  The sorted hashes of all
 * labels are kept for the latest version, because a join starts a new scan for
 * each row.
 */
static bool
is_ambiguous(const StoreVersion *v, const UsageEntry *usage)
{
	static uint64_t *hashes;
	static uint32_t n;
	static uint32_t cap;
	static uint64_t version_number;
	const Bytes label = usage_label(usage);
	const uint64_t hash = hash_label(label);
	const uint64_t *found;

	if (!bytes_equal(label, usage_name(usage)) && usage_knows_user(v, label))
		return true;
	if (n == 0 || version_number != v->number)
	{
		n = 0;
		version_number = v->number;
		COWTREE_FOREACH (item, &v->usage.entries)
		{
			const Bytes other = usage_label((const UsageEntry *) item);

			if (other.len == 0)
				continue;
			array_reserve(NULL, hashes, cap, n + 1);
			hashes[n++] = hash_label(other);
		}
		qsort(hashes, n, sizeof(*hashes), compare_hashes);
	}
	found = bsearch(&hash, hashes, n, sizeof(*hashes), compare_hashes);
	Assert(found != NULL);
	return (found > hashes && found[-1] == hash) ||
		   (found + 1 < hashes + n && found[1] == hash);
}

/* Ignores the case of ASCII letters.  A collision only adds a mark. */
static uint64_t
hash_label(Bytes label)
{
	uint8_t lower[LABEL_MAX_BYTES];

	Assert(label.len <= sizeof(lower));
	for (size_t i = 0; i < label.len; i++)
		lower[i] = (uint8_t) tolower(label.data[i]);
	return bytes_hash(bytes_make(lower, label.len));
}

static int
compare_hashes(const void *a, const void *b)
{
	const uint64_t x = *(const uint64_t *) a;
	const uint64_t y = *(const uint64_t *) b;

	return (x > y) - (x < y);
}
