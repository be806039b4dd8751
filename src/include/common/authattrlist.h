/*
 * authattrlist.h
 *    The optional attributes of users and roles: one line each.
 *
 * AUTHATTR(symbol, tag, format, owner, field, max, set, reset)
 *
 *  tag     stored in records and logs; the position in this list
 *  format  the first supported data format that has it (dataformat.h)
 *  owner   an AuthAttrOwner
 *  field   its name in AuthAttrs and in the output of clav_dump
 *  max     the largest value; 1 makes it a flag.  The value 0 means "not set".
 *  set     the clause of ALTER USER or ALTER ROLE that sets it, in lowercase;
 *          the value follows, except for a flag.  NULL: only apply sets it.
 *  reset   the clause that removes it, or NULL likewise
 *
 * See "Adding an attribute of a user or role" in doc/internals/recipes.md.  No
 * include guard.
 */
/* etcd's option: the user can never have a password */
AUTHATTR(AUTHATTR_NO_PASSWORD, 0, 8, ATTR_OF_USER, no_password, 1, NULL, NULL)
/* all credentials are refused */
AUTHATTR(AUTHATTR_NO_LOGIN, 1, 8, ATTR_OF_USER, no_login, 1, "nologin", "login")
/*
 * NOLOGIN has created the entry, to disable a user whom a module may supply.
 * It has no_login and no_password.
 */
AUTHATTR(AUTHATTR_IS_EXTERNAL, 2, 8, ATTR_OF_USER, is_external, 1, NULL, NULL)
/* the credential revision of the retained password */
AUTHATTR(AUTHATTR_OLD_CRED_REV, 3, 8, ATTR_OF_USER, old_cred_rev, UINT64_MAX, NULL, NULL)
/* calls per second on each member (request/ratelimit.c) */
AUTHATTR(AUTHATTR_RATE_LIMIT, 4, 9, ATTR_OF_USER, rate_limit, 1000000, "rate limit", "rate limit none")
/* the same, separately for each user who has the role */
AUTHATTR(AUTHATTR_ROLE_RATE_LIMIT, 5, 9, ATTR_OF_ROLE, rate_limit_per_user, 1000000, "rate limit", "rate limit none")
