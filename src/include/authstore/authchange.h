/*
 * authchange.h
 *    One effect on users, roles or credentials, which one statement can express.
 *
 * A plan lists the changes that a file of permissions would make, and the
 * history of permissions (permhistory.h) keeps those that were made.
 */
#ifndef AUTHSTORE_AUTHCHANGE_H
#define AUTHSTORE_AUTHCHANGE_H

#include "authstore/authstore.h"

/* Each kind with the fields that it uses.  The numbers are stored. */
typedef enum AuthChangeKind
{
	CHANGE_CREATE_USER,			  /* user */
	CHANGE_DROP_USER,			  /* user */
	CHANGE_CREATE_ROLE,			  /* role */
	CHANGE_DROP_ROLE,			  /* role */
	CHANGE_GRANT_ROLE,			  /* user, role */
	CHANGE_GRANT_ROLE_UNTIL,	  /* user, role, until_s */
	CHANGE_REVOKE_ROLE,			  /* user, role */
	CHANGE_GRANT_KEYS,			  /* role, access, keys */
	CHANGE_REVOKE_KEYS,			  /* role, access, keys */
	CHANGE_LIMIT,				  /* max_bytes; id is the prefix */
	CHANGE_PASSWORD,			  /* user */
	CHANGE_NO_PASSWORD,			  /* user */
	CHANGE_RETAIN_PASSWORD,		  /* user, until_s */
	CHANGE_DISCARD_PASSWORD,	  /* user */
	CHANGE_ATTRIBUTE,			  /* user or role, attribute */
	CHANGE_REVOKE_TOKEN,		  /* id is its fingerprint */
	CHANGE_REVOKE_CERTIFICATE,	  /* issuer; id is the serial number */
	CHANGE_REINSTATE_CERTIFICATE, /* the same */
	CHANGE_AUTH_ENABLE,
	CHANGE_AUTH_PERMISSIVE,
	CHANGE_AUTH_DISABLE,
	CHANGE_OMITTED /* stands for the rest of a very large request */
} AuthChangeKind;

/* It has no field for a password or a hash.  Unused fields are zero. */
typedef struct AuthChange
{
	AuthChangeKind kind;
	Bytes user;
	Bytes role;
	uint32_t access; /* bits ACCESS_x */
	KeyRange keys;
	int64_t until_s;   /* since 1970; 0: no end */
	int64_t max_bytes; /* negative: the limit is removed */
	Bytes id;
	Bytes issuer;
	AuthAttrChange attribute;
	bool is_truncated; /* the history has kept only the start of keys or id */
} AuthChange;

/*
 * Call sink->on_change for what `new` has and `old` lacks (gains), or the
 * reverse (losses).  old is NULL for a new role or user.  The order of the
 * calls is part of the state machine.
 */
extern void authchange_role_gains(const RoleDef *old, const RoleDef *new,
								  const AuthSink *sink);
extern void authchange_role_losses(const RoleDef *old, const RoleDef *new,
								   const AuthSink *sink);
extern void authchange_user_gains(const UserDef *old, const UserDef *new,
								  const AuthSink *sink);
extern void authchange_user_losses(const UserDef *old, const UserDef *new,
								   const AuthSink *sink);

/* Call sink->on_change, unless it or the sink is NULL. */
extern void authchange_tell(const AuthSink *sink, AuthChange change);

#endif /* AUTHSTORE_AUTHCHANGE_H */
