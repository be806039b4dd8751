/*
 * entry.h
 *    Creates users, roles and permissions in store memory.
 *
 * For authstore.c, which has the rules, and record.c, which has the
 * records. Other code reads users and roles through authstore/authstore.h.
 *
 * Thread: apply, or the loader before it.
 */
#ifndef AUTHSTORE_ENTRY_H
#define AUTHSTORE_ENTRY_H

#include <stdbool.h>
#include <stdint.h>

#include "authstore/authstore.h"

/* the parts of a user; roles are sorted, without duplicates */
typedef struct UserParts
{
	Bytes name;
	uint64_t cred_rev;
	AuthAttrs attrs;
	Bytes phc;
	Membership *roles;
	uint32_t nroles;
} UserParts;

/*
 * The parts of a stored user, with phc as the password hash.  The caller frees
 * the array of roles; the names borrow from the user.
 */
extern UserParts user_parts(const UserEntry *user, Bytes phc);

/* copies all parts */
extern UserEntry *user_make(const UserParts *parts);
extern void user_retire(const UserEntry *user);

/* one exact permission of a role; read-only outside entry.c */
typedef struct PermEntry
{
	CowItem item;		/* see permentry in entry.c */
	uint32_t size;		/* of the whole item */
	uint32_t perm_type; /* PermType, or unknown: grants nothing */
	uint32_t begin_offset;
	uint32_t begin_len;
	uint32_t end_len; /* etcd's range_end: the end of the item's key */
	uint8_t bytes[];
} PermEntry;

/* a role without permissions */
extern RoleEntry *role_make(Bytes name);

/*
 * a copy that may be changed until it is put into the draft; retire the old
 * one then
 */
extern RoleEntry *role_copy(const RoleEntry *old);

/* retire the item only: its trees belong to the copy now */
extern void role_retire(const RoleEntry *role);

/* retire the item and all its trees */
extern void role_drop(const RoleEntry *role);

/* add, or replace the type of the same (key, range_end) */
extern void role_put_perm(RoleEntry *mine, uint32_t perm_type,
						  const KeyRange *range);
extern void role_remove_perm(RoleEntry *mine, const KeyRange *range);

/* a new role with these permissions and attributes */
extern RoleEntry *role_from_def(const RoleDef *def, AuthAttrs attrs);

/*
 * Read a record, which may be hostile.  The result borrows from name and
 * record, and has its arrays in mcx.  False if the record is invalid.
 */
extern bool user_decode(Bytes name, Bytes record, MemContext *mcx,
						UserParts *parts);
extern bool role_decode(Bytes name, Bytes record, MemContext *mcx,
						RoleDef *role, AuthAttrs *attrs);

#endif /* AUTHSTORE_ENTRY_H */
