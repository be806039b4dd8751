/*
 * logoplist.h
 *    The kinds of log operations, and their properties.
 *
 * LOGOP(symbol, number, name, submitter, format, metric, permit, flags)
 *
 *  number     stored in logs, and never reused (7, 13, 31, 33 and 38 are
 *             retired); less than OPSTATS_KINDS
 *  name       for clav_logdump
 *  submitter  a LogOpSubmitter, enforced by raftworker/submission.c
 *  format     the first supported data format that has the kind (dataformat.h)
 *  metric     the label in metrics; etcd's if it has the operation
 *  permit     a LogOpPermit: the permission that the operation needs
 *  flags      LogOpFlags
 *
 * To add a kind, add a row here and put the kind into a group in logop.h.  The
 * compiler then reports each switch that must handle it.  No include guard.
 */
LOGOP(LOGOP_PUT, 1, "put", BY_BACKEND, 8, "Put", PERMIT_PUT, OP_OPEN_IF_PERMISSIVE | OP_REFUSED_IF_CORRUPT | OP_REFUSED_IF_FOLLOWING)
LOGOP(LOGOP_DELETE, 2, "delete range", BY_BACKEND, 8, "DeleteRange", PERMIT_DELETE, OP_OPEN_IF_PERMISSIVE | OP_REFUSED_IF_CORRUPT | OP_REFUSED_IF_FOLLOWING)
LOGOP(LOGOP_TXN, 3, "txn", BY_BACKEND, 8, "Txn", PERMIT_TXN, OP_OPEN_IF_PERMISSIVE | OP_REFUSED_IF_CORRUPT | OP_REFUSED_IF_FOLLOWING)
LOGOP(LOGOP_COMPACT, 4, "compact", BY_BACKEND, 8, "Compaction", PERMIT_COMPACT, OP_OPEN_IF_PERMISSIVE | OP_REFUSED_IF_CORRUPT | OP_REFUSED_IF_FOLLOWING)
LOGOP(LOGOP_FOLLOW, 5, "follow", BY_BACKEND, 8, "Follow", PERMIT_ADMIN, OP_REFUSED_IF_CORRUPT)
LOGOP(LOGOP_FOLLOW_AUTH, 6, "follow auth", BY_BACKEND, 8, "FollowAuth", PERMIT_ADMIN, OP_REFUSED_IF_CORRUPT | OP_CHANGES_AUTH)
LOGOP(LOGOP_LEASE_GRANT, 10, "lease grant", BY_BACKEND, 8, "LeaseGrant", PERMIT_IDENTITY, OP_OPEN_IF_PERMISSIVE | OP_REFUSED_IF_CORRUPT | OP_REFUSED_IF_FOLLOWING)
LOGOP(LOGOP_LEASE_REVOKE, 11, "lease revoke", BY_BACKEND, 8, "LeaseRevoke", PERMIT_LEASE, OP_OPEN_IF_PERMISSIVE | OP_REFUSED_IF_CORRUPT | OP_REFUSED_IF_FOLLOWING)
LOGOP(LOGOP_LEASE_CHECKPOINT, 12, "lease checkpoint", BY_RAFT_WORKER, 8, "LeaseCheckpoint", PERMIT_INTERNAL, OP_REFUSED_IF_FOLLOWING)
LOGOP(LOGOP_AUTH_ENABLE, 20, "auth enable", BY_BACKEND, 8, "AuthEnable", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_AUTH_DISABLE, 21, "auth disable", BY_BACKEND, 8, "AuthDisable", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_USER_ADD, 22, "user add", BY_BACKEND, 8, "AuthUserAdd", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_USER_DELETE, 23, "user delete", BY_BACKEND, 8, "AuthUserDelete", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_USER_CHANGE_PASSWORD, 24, "user change password", BY_BACKEND, 8, "AuthUserChangePassword", PERMIT_PASSWORD, OP_CHANGES_AUTH)
LOGOP(LOGOP_USER_GRANT_ROLE, 25, "user grant role", BY_BACKEND, 8, "AuthUserGrantRole", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_USER_REVOKE_ROLE, 26, "user revoke role", BY_BACKEND, 8, "AuthUserRevokeRole", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_ROLE_ADD, 27, "role add", BY_BACKEND, 8, "AuthRoleAdd", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_ROLE_DELETE, 28, "role delete", BY_BACKEND, 8, "AuthRoleDelete", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_ROLE_GRANT_PERMISSION, 29, "role grant permission", BY_BACKEND, 8, "AuthRoleGrantPermission", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_ROLE_REVOKE_PERMISSION, 30, "role revoke permission", BY_BACKEND, 8, "AuthRoleRevokePermission", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_USER_REHASH, 32, "user rehash", BY_AUXILIARY, 8, "UserRehash", PERMIT_INTERNAL, 0)
LOGOP(LOGOP_TOKEN_REVOKE, 34, "token revoke", BY_BACKEND, 8, "TokenRevoke", PERMIT_ADMIN, OP_ENDS_TOKEN)
LOGOP(LOGOP_LOGIN, 35, "login", BY_AUXILIARY, 8, "Authenticate", PERMIT_INTERNAL, OP_NOT_IN_BACKUP)
LOGOP(LOGOP_LOGINS_USED, 36, "logins used", BY_AUXILIARY, 8, "LoginsUsed", PERMIT_INTERNAL, OP_NOT_IN_BACKUP)
LOGOP(LOGOP_LOGINS_EXPIRED, 37, "logins expired", BY_AUXILIARY, 8, "LoginsExpired", PERMIT_INTERNAL, OP_NOT_IN_BACKUP)
LOGOP(LOGOP_PREFIX_LIMIT, 39, "prefix limit", BY_BACKEND, 8, "PrefixLimit", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_MEMBER_PUBLISH, 40, "member publish", BY_RAFT_WORKER, 8, "ClusterMemberAttrSet", PERMIT_INTERNAL, OP_NOT_IN_BACKUP)
LOGOP(LOGOP_MEMBER_ADD, 41, "member add", BY_BACKEND, 8, "MemberAdd", PERMIT_ADMIN, OP_NOT_IN_BACKUP)
LOGOP(LOGOP_MEMBER_REMOVE, 42, "member remove", BY_BACKEND, 8, "MemberRemove", PERMIT_ADMIN, OP_NOT_IN_BACKUP)
LOGOP(LOGOP_MEMBER_UPDATE, 43, "member update", BY_BACKEND, 8, "MemberUpdate", PERMIT_ADMIN, OP_NOT_IN_BACKUP)
LOGOP(LOGOP_MEMBER_PROMOTE, 44, "member promote", BY_BACKEND, 8, "MemberPromote", PERMIT_ADMIN, OP_NOT_IN_BACKUP)
LOGOP(LOGOP_USER_ALTER, 45, "user alter", BY_BACKEND, 8, "AlterUser", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_PASSWORDS_EXPIRED, 46, "passwords expired", BY_AUXILIARY, 8, "PasswordsExpired", PERMIT_INTERNAL, 0)
LOGOP(LOGOP_ISSUER, 47, "token issuer", BY_AUXILIARY, 8, "TokenIssuer", PERMIT_INTERNAL, 0)
/* USER_DELETE for a user whom a module can authenticate without the record */
LOGOP(LOGOP_USER_DELETE_EXTERNAL, 48, "user delete external", BY_BACKEND, 9, "DropExternalUser", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_ALARM, 50, "alarm", BY_BACKEND, 8, "Alarm", PERMIT_ADMIN, OP_NOT_IN_BACKUP)
/* a backend reports it for a client that was permitted to write */
LOGOP(LOGOP_QUOTA_REACHED, 51, "quota reached", BY_BACKEND, 8, "QuotaReached", PERMIT_IDENTITY, OP_OPEN_IF_PERMISSIVE | OP_NOT_IN_BACKUP)
LOGOP(LOGOP_CORRUPT_CHECK, 52, "compare", BY_RAFT_WORKER, 8, "Compare", PERMIT_INTERNAL, 0)
LOGOP(LOGOP_FORMAT, 53, "format", BY_BACKEND, 8, "FinalizeUpgrade", PERMIT_ADMIN, 0)
LOGOP(LOGOP_USAGE, 54, "usage", BY_AUXILIARY, 8, "Usage", PERMIT_INTERNAL, 0)
LOGOP(LOGOP_USAGE_DISCARD, 55, "usage discard", BY_BACKEND, 8, "DiscardUsage", PERMIT_ADMIN, 0)
LOGOP(LOGOP_AUTH_PERMISSIVE, 56, "auth permissive", BY_BACKEND, 8, "AuthPermissive", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_USER_GRANT_ROLE_UNTIL, 57, "user grant role until", BY_BACKEND, 8, "GrantRoleUntil", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_ROLES_EXPIRED, 58, "roles expired", BY_AUXILIARY, 8, "RolesExpired", PERMIT_INTERNAL, 0)
LOGOP(LOGOP_PERMISSIONS, 59, "permissions", BY_BACKEND, 8, "ApplyPermissions", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_LOGOUT, 60, "logout", BY_BACKEND, 8, "Logout", PERMIT_IDENTITY, OP_ENDS_TOKEN)
LOGOP(LOGOP_STATEMENT, 61, "statement", BY_BACKEND, 8, "AuthStatement", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_CERTIFICATE_REVOKE, 62, "certificate revoke", BY_BACKEND, 8, "CertificateRevoke", PERMIT_ADMIN, OP_CHANGES_AUTH)
LOGOP(LOGOP_CERTIFICATE_REINSTATE, 63, "certificate reinstate", BY_BACKEND, 8, "CertificateReinstate", PERMIT_ADMIN, OP_CHANGES_AUTH)
