/*
 * authstore.h
 *    Users and roles in store memory, and the operations that change them.
 *
 * Users and roles are immutable items of the trees draft->users and
 * draft->roles; a change makes a new item and retires the old.  A user holds
 * role *names*: a grant to a role changes that role's item only.
 *
 * Credential revision: each user has the auth revision at which its credentials
 * were last set (by adding the user or by a new password).  A token has the
 * credential revision of its user at login, and is refused when they differ.
 * So when a user is deleted, added again or gets a new password, only the
 * tokens of this user become invalid, and at once.
 *
 * If the old password is retained, the user also keeps its credential revision.
 * Earlier tokens and new logins with the old password have that revision, so
 * exactly these become invalid when the old password is discarded.
 *
 * Rules and errors: doc/internals/etcd-auth.md 1, 2, 6, 7.
 */
#ifndef AUTHSTORE_AUTHSTORE_H
#define AUTHSTORE_AUTHSTORE_H

#include <stdbool.h>
#include <stdint.h>

#include "authstore/intervaltree.h"
#include "common/logop.h"
#include "common/rangeset.h"
#include "lib/buf.h"
#include "storage/cow/store.h"
#include "utils/errcodes.h"

#define AUTH_ROOT_USER "root"
#define AUTH_ROOT_ROLE "root"

/*
 * Predefined roles.  Like root they work by their names, whether or not such a
 * role was added.  Each permits some calls that otherwise need the role root.
 */
#define AUTH_ROLE_SNAPSHOT "clav_snapshot" /* Snapshot */
#define AUTH_ROLE_COMPACT "clav_compact"   /* Compact, Defragment */
#define AUTH_ROLE_CONSOLE "clav_console"   /* using the console */
#define AUTH_ROLE_PASSWORD "clav_password" /* changing the own password */
#define AUTH_ROLE_STATUS \
	"clav_status" /* tables about the server; hashes of readable data */
#define AUTH_ROLE_AUDITOR \
	"clav_auditor" /* seeing who may do what, and who does */

#define AUTH_MAX_NAME_BYTES 1024
#define AUTH_MAX_PASSWORD_BYTES 1024
#define AUTH_MAX_PHC_BYTES 255
#define AUTH_SCHEME_BYTES 48

/*
 * Limits, so that lengths and sizes fit into 32 bits.  They are part of the
 * state machine: every member must have the same.
 */
#define AUTH_MAX_PERM_KEY_BYTES (1u << 28)
#define AUTH_MAX_USER_ROLES (1u << 20)

typedef struct UserEntry
{
	CowItem item;			/* the name */
	uint64_t change_number; /* readpermlog_number(); 0: loaded at the start */
	uint64_t cred_rev;
	AuthAttrs attrs;
	/* when the old password expires; 0: there is none; CLOCK_MAX_S: never */
	int64_t old_until_s;
	int64_t
		first_end_s; /* the least Membership.until_s but 0; 0: there is none */
	uint32_t size;	 /* of the whole item */
	uint32_t nroles;
	uint64_t phc_nonce; /* the hash is encrypted: authstore/hashcipher.h */
	uint32_t phc_crc; /* CRC32C of the plain hash, by which members compare it.
						 Tells nothing without the salt. */
	uint32_t phc_offset;   /* from the start of the item */
	uint32_t phc_len;	   /* 0: no password can match */
	uint32_t roles_offset; /* up to the end of the item, nroles times: u32
							  length, bytes; sorted */
	bool is_admin;		   /* holds the role root */
	/*
	 * what stands before the salt, such as "$argon2id$v=19$m=65536,t=3,p=1";
	 * may be cut
	 */
	char phc_scheme[AUTH_SCHEME_BYTES];
} UserEntry;

/* a role of a user */
typedef struct Membership
{
	Bytes role;
	int64_t until_s; /* since 1970: the role ends then; 0: never */
} Membership;

typedef struct RoleEntry
{
	CowItem item;			/* the name */
	uint64_t change_number; /* as in a UserEntry */
	AuthAttrs attrs;
	uint32_t size;
	CowTree perms;	   /* PermEntry, by (key, range_end) */
	IntervalTree read; /* intervals that may be read */
	IntervalTree write;
} RoleEntry;

typedef struct RolePerm
{
	uint32_t perm_type; /* PermType, or unknown: grants nothing */
	KeyRange range;
} RolePerm;

/*
 * The permissions of a role outside the store, in arrays that may grow
 * (lib/array.h).  Files, statements and imports produce such definitions.  A
 * definition has no attributes: storing it keeps those of the stored role.
 */
typedef struct RoleDef
{
	Bytes name;
	RolePerm *perms; /* sorted by keyrange_compare(), without duplicates */
	uint32_t nperms;
	uint32_t perms_cap;
} RoleDef;

/* The same for a user, without credentials. */
typedef struct UserDef
{
	Bytes name;
	Membership *roles; /* sorted by name */
	uint32_t nroles;
	uint32_t roles_cap;
} UserDef;

/* The role's bits ACCESS_x on exactly these keys.  role may be NULL. */
extern uint32_t roledef_access(const RoleDef *role, const KeyRange *keys);
/* NULL if the user lacks the role.  user may be NULL. */
extern const Membership *userdef_membership(const UserDef *user, Bytes role);
/* Compare a KeyRange with a RolePerm, for a binary search. */
extern int roleperm_compare(const void *keys, const void *perm);

struct AuthChange;

/* ---- reading ---- */
extern const UserEntry *auth_user(const StoreVersion *v, Bytes name);

/* Are tokens with this credential revision valid?  user may be NULL. */
extern bool user_accepts_revision(const UserEntry *user, uint64_t cred_rev);
/* root, and the predefined roles above */
extern bool auth_role_is_predefined(Bytes role);
/* The name of the ith predefined role, a constant; empty after the last one. */
extern Bytes auth_predefined_role(uint32_t i);
/* Can a user get this role?  Those above can be had without being added. */
extern bool auth_role_is_known(const StoreVersion *v, Bytes name);
extern const RoleEntry *auth_role(const StoreVersion *v, Bytes name);

/* a range that a permission may have (doc/internals/etcd-auth.md 5) */
extern bool auth_range_is_valid(const KeyRange *range);

/* The arrays are in mcx; names and keys borrow from the entry. */
extern RoleDef role_def(const RoleEntry *role, MemContext *mcx);
extern UserDef user_def(const UserEntry *user, MemContext *mcx);

/*
 * The password hash of a user.  out has room for AUTH_MAX_PHC_BYTES.  Not in a
 * sealed backend, which can only read the encrypted text.
 */
extern Bytes user_phc(const UserEntry *user, uint8_t *out);
extern Bytes user_encrypted_phc(const UserEntry *user);

/* a walk over a sorted list of role names, as in a user and in an Identity */
typedef struct RoleNameCursor
{
	const uint8_t *pos;
	const uint8_t *end;
} RoleNameCursor;

/* A cursor at the first of these names.  An empty list may have no data. */
static inline RoleNameCursor
role_names_begin(Bytes names)
{
	return (RoleNameCursor) {
		names.data, names.len == 0 ? names.data : names.data + names.len};
}
/* also the roles that have ended, until LOGOP_ROLES_EXPIRED revokes them */
extern RoleNameCursor user_roles(const UserEntry *user);
/*
 * The roles that have not ended by the clock of this process; not for apply.
 * The cursor may borrow from `names`, an empty Buf that the caller frees.
 */
extern RoleNameCursor user_roles_now(const UserEntry *user, Buf *names);
/* When the next role ends after now_s; 0: none does.  user may be NULL. */
extern int64_t user_next_end_s(const UserEntry *user, int64_t now_s);
/* Membership.until_s of role i, in the order of user_roles(). */
extern int64_t user_role_until_s(const UserEntry *user, uint32_t i);
/*
 * The user's nroles roles, with room for one more.  The caller frees the array;
 * the names borrow from the user.
 */
extern Membership *user_copy_memberships(const UserEntry *user);
extern bool role_names_next(RoleNameCursor *cursor, Bytes *name);

/*
 * True if the user has no role, or only predefined ones other than root.  Roles
 * that have ended count too, so apply may call this.
 */
static inline bool
user_has_only_maintenance_roles(const UserEntry *user)
{
	RoleNameCursor roles = user_roles(user);
	Bytes role;

	while (role_names_next(&roles, &role))
	{
		if (!auth_role_is_predefined(role))
			return false;
	}
	return !user->is_admin;
}

extern bool role_names_contain(RoleNameCursor names, Bytes role);
extern void role_names_merge(RoleNameCursor a, RoleNameCursor b, Buf *names);
extern bool user_has_role(const UserEntry *user, Bytes role);

/*
 * Do the limits on leases and bytes bind this identity, which authorize() has
 * accepted?  Not if it has the role root, or while authentication is off.
 */
extern bool auth_is_limited(const StoreVersion *v, const Identity *identity);

/* ---- the roles of a client (heldroles.c) ---- */

/*
 * The roles of a client, sorted: those that its source has given, and those of
 * its stored user.  With uses_clock, which apply must not set, roles that have
 * ended are left out.  The result borrows from v, from the identity or from
 * `names`, an empty Buf that the caller frees.
 */
extern RoleNameCursor identity_roles(const StoreVersion *v,
									 const Identity *identity, bool uses_clock,
									 Buf *names);
/* Append these roles, including those that have ended, as in an Identity. */
extern void identity_put_roles(const StoreVersion *v, const Identity *identity,
							   Buf *out);
/* identity_roles() for the parts.  user may be NULL; given is as in an
 * Identity. */
extern RoleNameCursor held_roles(const UserEntry *user, Bytes given,
								 bool uses_clock, Buf *names);
/* The lowest RATE LIMIT of a client's user and roles; 0: none has one. */
extern uint64_t identity_rate_limit(const StoreVersion *v,
									const Identity *identity);

/* May a module give roles to a client of this user's name?  user may be NULL.
 */
static inline bool
user_admits_module(const UserEntry *user, bool is_qualified)
{
	return user == NULL || (is_qualified && !user->attrs.no_login);
}

/* Does the format in force have qualified names? */
extern bool auth_has_qualified_names(const StoreVersion *v);
/* Could a map qualify this name?  For apply, which does not know the maps. */
extern bool auth_name_may_be_qualified(const StoreVersion *v, Bytes name);
/* Is this an entry of format 8 that accepts only LOGIN?  user may be NULL. */
extern bool user_is_placeholder(const StoreVersion *v, const UserEntry *user);
/* Has NOLOGIN created this entry, and does it hold nothing else? */
extern bool user_is_only_disabled(const UserEntry *user);

/*
 * a walk over a role's permissions as granted, sorted by key, then range_end
 */
typedef struct RolePermCursor
{
	CowCursor cursor;
	const CowItem *item;
} RolePermCursor;
extern void role_perms_begin(const RoleEntry *role, RolePermCursor *cursor);
extern bool role_perms_next(RolePermCursor *cursor, uint32_t *perm_type,
							KeyRange *range);
/* The permission for exactly this range, if any.  perm_type may be NULL. */
extern bool role_find_perm(const RoleEntry *role, const KeyRange *range,
						   uint32_t *perm_type);

/*
 * Add the ranges that these roles grant for PERM_READ or PERM_WRITE, or with
 * PERM_READWRITE for either.  The role root adds only what was granted to it.
 * The set borrows from v, and is not normalized.
 */
extern void auth_add_permitted(const StoreVersion *v, RoleNameCursor roles,
							   PermType access, RangeSet *set);

/* ---- changing (Thread: apply) ---- */

/*
 * Callbacks for each change, so that the tables follow. entry NULL means
 * deleted. on_auth is called when auth was enabled or disabled, or the
 * revision has changed.
 */
typedef struct AuthSink
{
	void (*on_user)(void *arg, Bytes name, const UserEntry *entry);
	void (*on_role)(void *arg, Bytes name, const RoleEntry *entry);
	void (*on_auth)(void *arg, const StoreVersion *draft);
	/*
	 * some or all tokens of this user are invalid now; empty: all of all users
	 */
	void (*on_tokens_invalid)(void *arg, Bytes user);
	/* after on_user, if the name may have been another user's until now */
	void (*on_user_added)(void *arg, Bytes name);
	/* after on_tokens_invalid, unless a module still has the user */
	void (*on_user_deleted)(void *arg, Bytes name);
	/* another row of the table "auth"; an empty record removes it */
	void (*on_row)(void *arg, Bytes key, Bytes record);
	/* each single effect, for the history (authchange.h) */
	void (*on_change)(void *arg, const struct AuthChange *change);
	void *arg;
} AuthSink;

/*
 * Carry out one LOGOP_AUTH_*, LOGOP_USER_*, LOGOP_ROLE* or LOGOP_PERMISSIONS.
 * The caller has authorized it.  Returns the etcd error, and then nothing is
 * changed.
 */
extern ErrCode auth_apply(StoreVersion *draft, const LogOp *op,
						  const AuthSink *sink);

/*
 * Store changes that the model of permissions has computed for this draft
 * (authz/permmodel.h), with one new auth revision.  Cannot fail.
 */
struct PermBatch;
extern void auth_apply_changes(StoreVersion *draft,
							   const struct PermBatch *changes,
							   const AuthSink *sink);

/*
 * Give a user, who must exist, exactly this password, unless that is already
 * so.  An old password is not retained.  phc has at most AUTH_MAX_PHC_BYTES.
 */
extern void auth_set_password(StoreVersion *draft, Bytes user,
							  const FollowPassword *password,
							  const AuthSink *sink);

/* Could auth_apply_changes() store these changes?  Returns the etcd error. */
extern ErrCode auth_check_changes(const StoreVersion *v,
								  const struct PermBatch *changes);

/*
 * ---- records: how tables and the log's snapshots keep a user or a role ----
 */
extern void user_encode(const UserEntry *user, Buf *out);
/* the same with this text for the password hash */
extern void user_encode_with_phc(const UserEntry *user, Bytes phc, Buf *out);
/*
 * The record of a user without a password yet, in a cluster that begins with
 * users.  Its auth revision is as after "user add" and "user grant-role".
 */
#define AUTH_INITIAL_REVISION 3
extern void user_encode_def(const UserDef *user, Buf *out);
extern void role_encode_def(const RoleDef *role, Buf *out);
extern void role_encode(const RoleEntry *role, Buf *out);
/*
 * Add to the draft.  False if the record is invalid; then the server must not
 * start.  Without a draft the record is only checked.
 */
extern bool user_load(StoreVersion *draft, Bytes name, Bytes record);
extern bool role_load(StoreVersion *draft, Bytes name, Bytes record);

/* the frame of these records and others: version, fields, checksum */
#define AUTH_RECORD_VERSION 1
extern void authrecord_close(Buf *out, size_t start, Bytes name);
extern bool authrecord_open(Bytes name, Bytes record, Cursor *cur);

/* for state/statelist.h */
extern void auth_save_mode(const StoreVersion *v, const CowItem *item,
						   Buf *out);
extern const char *auth_load_mode(StoreVersion *draft, Bytes key, Bytes record);
extern void auth_save_revision(const StoreVersion *v, const CowItem *item,
							   Buf *out);
extern const char *auth_load_revision(StoreVersion *draft, Bytes key,
									  Bytes record);
extern void auth_save_role(const StoreVersion *v, const CowItem *item,
						   Buf *out);
extern const char *auth_load_role(StoreVersion *draft, Bytes key, Bytes record);
extern void auth_save_user(const StoreVersion *v, const CowItem *item,
						   Buf *out);
extern const char *auth_load_user(StoreVersion *draft, Bytes key, Bytes record);

#endif /* AUTHSTORE_AUTHSTORE_H */
