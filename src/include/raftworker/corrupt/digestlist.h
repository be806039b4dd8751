/*
 * digestlist.h
 *    The tables that members compare: DIGEST_TABLE(symbol, name).
 *
 * The list is part of DIGEST_DEFINITION.  No include guard.
 */
DIGEST_TABLE(DIGEST_KEYS, "keys")
DIGEST_TABLE(DIGEST_LEASES, "leases")
DIGEST_TABLE(DIGEST_AUTH, "auth")
DIGEST_TABLE(DIGEST_USERS, "users")
DIGEST_TABLE(DIGEST_ROLES, "roles")
DIGEST_TABLE(DIGEST_SIMPLE_TOKENS, "logins")
DIGEST_TABLE(DIGEST_MEMBERS, "members")
DIGEST_TABLE(DIGEST_ALARMS, "alarms")
