/*
 * logoplist.h
 *    Kinds of log operations: LOGOP(symbol, number, name, submitter, format).
 *
 * The numbers are in logs on disk and are never reused; 31 and 33 are taken.
 * The submitter is a LogOpSubmitter (logop.h), and the format is the first data
 * format that has the kind (dataformat.h).  raftworker/submission.c enforces
 * both.  No include guard.
 */
LOGOP(LOGOP_PUT, 1, "put", BY_BACKEND, 4)
LOGOP(LOGOP_DELETE, 2, "delete range", BY_BACKEND, 4)
LOGOP(LOGOP_TXN, 3, "txn", BY_BACKEND, 4)
LOGOP(LOGOP_COMPACT, 4, "compact", BY_BACKEND, 4)
LOGOP(LOGOP_LEASE_GRANT, 10, "lease grant", BY_BACKEND, 4)
LOGOP(LOGOP_LEASE_REVOKE, 11, "lease revoke", BY_BACKEND, 4)
LOGOP(LOGOP_LEASE_CHECKPOINT, 12, "lease checkpoint", BY_AUXILIARY, 4)
LOGOP(LOGOP_LEASE_RENEW, 13, "lease renew", BY_BACKEND, 4)
LOGOP(LOGOP_AUTH_ENABLE, 20, "auth enable", BY_BACKEND, 4)
LOGOP(LOGOP_AUTH_DISABLE, 21, "auth disable", BY_BACKEND, 4)
LOGOP(LOGOP_USER_ADD, 22, "user add", BY_BACKEND, 4)
LOGOP(LOGOP_USER_DELETE, 23, "user delete", BY_BACKEND, 4)
LOGOP(LOGOP_USER_CHANGE_PASSWORD, 24, "user change password", BY_BACKEND, 4)
LOGOP(LOGOP_USER_GRANT_ROLE, 25, "user grant role", BY_BACKEND, 4)
LOGOP(LOGOP_USER_REVOKE_ROLE, 26, "user revoke role", BY_BACKEND, 4)
LOGOP(LOGOP_ROLE_ADD, 27, "role add", BY_BACKEND, 4)
LOGOP(LOGOP_ROLE_DELETE, 28, "role delete", BY_BACKEND, 4)
LOGOP(LOGOP_ROLE_GRANT_PERMISSION, 29, "role grant permission", BY_BACKEND, 4)
LOGOP(LOGOP_ROLE_REVOKE_PERMISSION, 30, "role revoke permission", BY_BACKEND, 4)
LOGOP(LOGOP_USER_REHASH, 32, "user rehash", BY_AUXILIARY, 4)
LOGOP(LOGOP_TOKEN_REVOKE, 34, "token revoke", BY_BACKEND, 4)
LOGOP(LOGOP_LOGIN, 35, "login", BY_AUXILIARY, 4)
LOGOP(LOGOP_LOGINS_USED, 36, "logins used", BY_AUXILIARY, 4)
LOGOP(LOGOP_LOGINS_EXPIRED, 37, "logins expired", BY_AUXILIARY, 4)
LOGOP(LOGOP_ROLE_LIMIT, 38, "role limit", BY_BACKEND, 4)
LOGOP(LOGOP_MEMBER_PUBLISH, 40, "member publish", BY_RAFT_WORKER, 4)
LOGOP(LOGOP_MEMBER_ADD, 41, "member add", BY_BACKEND, 4)
LOGOP(LOGOP_MEMBER_REMOVE, 42, "member remove", BY_BACKEND, 4)
LOGOP(LOGOP_MEMBER_UPDATE, 43, "member update", BY_BACKEND, 4)
LOGOP(LOGOP_MEMBER_PROMOTE, 44, "member promote", BY_BACKEND, 4)
LOGOP(LOGOP_ALARM, 50, "alarm", BY_BACKEND, 4)
LOGOP(LOGOP_QUOTA_REACHED, 51, "quota reached", BY_BACKEND, 4)
LOGOP(LOGOP_CORRUPT_CHECK, 52, "compare", BY_RAFT_WORKER, 4)
LOGOP(LOGOP_FORMAT, 53, "format", BY_BACKEND, 4)
LOGOP(LOGOP_USAGE, 54, "usage", BY_AUXILIARY, 5)
LOGOP(LOGOP_USAGE_DISCARD, 55, "usage discard", BY_BACKEND, 5)
LOGOP(LOGOP_AUTH_PERMISSIVE, 56, "auth permissive", BY_BACKEND, 5)
LOGOP(LOGOP_USER_GRANT_ROLE_UNTIL, 57, "user grant role until", BY_BACKEND, 5)
LOGOP(LOGOP_ROLES_EXPIRED, 58, "roles expired", BY_AUXILIARY, 5)
LOGOP(LOGOP_PERMISSIONS, 59, "permissions", BY_BACKEND, 5)
