/*
 * errlist.h
 *    Every error that a client can be told: one line each.
 *
 *  ERR(symbol, gRPC code, HTTP status, SQLSTATE, text)
 *
 * The texts are API (doc/reference/etcd-api.md 4): clients compare
 * them.  HTTP statuses follow the gRPC code (section 11).  A code is chosen
 * for what the client can do about it.  The order is free; nothing on disk or
 * wire holds these numbers.
 *
 * No include guard: expanded where needed.
 */
/* 3 InvalidArgument */
ERR(ERR_EMPTY_KEY, 3, 400, "22023", "etcdserver: key is not provided")
ERR(ERR_KEY_NOT_FOUND, 3, 400, "02000", "etcdserver: key not found")
ERR(ERR_VALUE_PROVIDED, 3, 400, "22023", "etcdserver: value is provided")
ERR(ERR_LEASE_PROVIDED, 3, 400, "22023", "etcdserver: lease is provided")
ERR(ERR_TOO_MANY_OPS, 3, 400, "54000", "etcdserver: too many operations in txn request")
ERR(ERR_TXN_READS_TOO_MUCH, 3, 400, "54000", "claviger: a transaction that writes may not read that much")
ERR(ERR_DUPLICATE_KEY, 3, 400, "21000", "etcdserver: duplicate key given in txn request")
ERR(ERR_INVALID_CLIENT_API_VERSION, 3, 400, "22023", "etcdserver: invalid client api version")
ERR(ERR_INVALID_SORT_OPTION, 3, 400, "22023", "etcdserver: invalid sort option")
ERR(ERR_REQUEST_TOO_LARGE, 3, 400, "54000", "etcdserver: request is too large")
ERR(ERR_USER_EMPTY, 3, 400, "28000", "etcdserver: user name is empty")
ERR(ERR_ROLE_EMPTY, 3, 400, "22023", "etcdserver: role name is empty")
ERR(ERR_AUTH_FAILED, 3, 400, "28P01", "etcdserver: authentication failed, invalid user ID or password")
ERR(ERR_PERMISSION_NOT_GIVEN, 3, 400, "22023", "etcdserver: permission not given")
ERR(ERR_INVALID_AUTH_MGMT, 3, 400, "22023", "etcdserver: invalid auth management")
ERR(ERR_AUTH_OLD_REVISION, 3, 400, "28000", "etcdserver: revision of auth store is old")
ERR(ERR_MEMBER_BAD_URLS, 3, 400, "22023", "etcdserver: given member URLs are invalid")
ERR(ERR_WRONG_DOWNGRADE_VERSION_FORMAT, 3, 400, "22023", "etcdserver: wrong downgrade target version format")
ERR(ERR_INVALID_DOWNGRADE_TARGET_VERSION, 3, 400, "22023", "etcdserver: invalid downgrade target version")
/* 5 NotFound */
ERR(ERR_LEASE_NOT_FOUND, 5, 404, "02000", "etcdserver: requested lease not found")
ERR(ERR_MEMBER_NOT_FOUND, 5, 404, "02000", "etcdserver: member not found")
ERR(ERR_HEALTH_UNKNOWN_SERVICE, 5, 404, "02000", "unknown service")
/* 7 PermissionDenied */
ERR(ERR_PERMISSION_DENIED, 7, 403, "42501", "etcdserver: permission denied")
ERR(ERR_LOGIN_TOO_OLD, 7, 403, "42501", "claviger: to change your own password, log in with it again; the last login was over a minute ago")
ERR(ERR_PASSWORD_IN_GRACE, 7, 403, "42501", "claviger: you cannot change your own password while the earlier one is still valid")
/* 8 ResourceExhausted */
ERR(ERR_NO_SPACE, 8, 429, "53100", "etcdserver: mvcc: database space exceeded")
ERR(ERR_TOO_MANY_REQUESTS, 8, 429, "53400", "etcdserver: too many requests")
ERR(ERR_BYTE_LIMIT, 8, 429, "53400", "claviger: the role's limit on bytes under this prefix is reached")
ERR(ERR_LEASE_LIMIT, 8, 429, "53400", "claviger: the user has too many leases")
ERR(ERR_TOO_MANY_LEASES, 8, 429, "53400", "claviger: too many leases")
ERR(ERR_TOO_MANY_CONNECTIONS, 8, 429, "53300", "claviger: too many connections")
ERR(ERR_USER_CONNECTION_LIMIT, 8, 429, "53300", "claviger: too many connections for this user")
ERR(ERR_TOO_MANY_LOGINS, 8, 429, "53400", "claviger: too many logins are waiting to be checked")
ERR(ERR_RESPONSE_TOO_LARGE, 8, 429, "54000", "claviger: the response is larger than 255 MB; request it in parts, or with RangeStream")
ERR(ERR_SNAPSHOT_TOO_OLD, 8, 429, "72000", "claviger: the request held its snapshot for too long")
ERR(ERR_SNAPSHOT_RECLAIMED, 8, 429, "72000", "claviger: the request was ended because its snapshot holds memory that the server needs")
ERR(ERR_RESPONSE_DROPPED, 8, 429, "53200", "claviger: the request was carried out, but the server has no memory for its response")
/* 9 FailedPrecondition */
ERR(ERR_NO_BYTE_LIMIT, 9, 400, "42704", "claviger: the role has no limit on this prefix")
ERR(ERR_LEASE_EXIST, 9, 400, "42710", "etcdserver: lease already exists")
ERR(ERR_MEMBER_EXIST, 9, 400, "42710", "etcdserver: member ID already exist")
ERR(ERR_PEER_URL_EXIST, 9, 400, "42710", "etcdserver: Peer URLs already exists")
ERR(ERR_MEMBER_NOT_LEARNER, 9, 400, "55000", "etcdserver: can only promote a learner member")
ERR(ERR_LEARNER_NOT_READY, 9, 400, "55000", "etcdserver: can only promote a learner member which is in sync with leader")
ERR(ERR_TOO_MANY_LEARNERS, 9, 400, "55000", "etcdserver: too many learner members in cluster")
ERR(ERR_ROOT_USER_NOT_EXIST, 9, 400, "55000", "etcdserver: root user does not exist")
ERR(ERR_ROOT_ROLE_NOT_EXIST, 9, 400, "55000", "etcdserver: root user does not have root role")
ERR(ERR_USER_ALREADY_EXIST, 9, 400, "42710", "etcdserver: user name already exists")
ERR(ERR_USER_NOT_FOUND, 9, 400, "42704", "etcdserver: user name not found")
ERR(ERR_ROLE_ALREADY_EXIST, 9, 400, "42710", "etcdserver: role name already exists")
ERR(ERR_ROLE_NOT_FOUND, 9, 400, "42704", "etcdserver: role name not found")
ERR(ERR_ROLE_NOT_GRANTED, 9, 400, "0LP01", "etcdserver: role is not granted to the user")
ERR(ERR_PERMISSION_NOT_GRANTED, 9, 400, "0LP01", "etcdserver: permission is not granted to the role")
ERR(ERR_AUTH_NOT_ENABLED, 9, 400, "55000", "etcdserver: authentication is not enabled")
ERR(ERR_NOT_LEADER, 9, 400, "25006", "etcdserver: not leader")
ERR(ERR_NOT_SUPPORTED_FOR_LEARNER, 9, 400, "55000", "etcdserver: rpc not supported for learner")
ERR(ERR_BAD_LEADER_TRANSFEREE, 9, 400, "22023", "etcdserver: bad leader transferee")
ERR(ERR_NO_INFLIGHT_DOWNGRADE, 9, 400, "55000", "etcdserver: no inflight downgrade job")
ERR(ERR_TOO_MANY_MEMBERS, 9, 400, "54000", "claviger: a cluster has at most 64 members")
ERR(ERR_NO_PEER_PORT, 9, 400, "55000", "claviger: this member cannot listen for other members; its log names the setting to change")
ERR(ERR_NEEDS_FORMAT, 9, 400, "55000", "claviger: this needs a newer data format; upgrade all members and run FINALIZE UPGRADE")
ERR(ERR_FORMAT_NOT_AGREED, 9, 400, "55000", "claviger: not all members are connected and support the data format")
ERR(ERR_PLAN_OUTDATED, 9, 400, "40001", "claviger: users or roles have changed since the plan")
/* 11 OutOfRange */
ERR(ERR_COMPACTED, 11, 400, "72000", "etcdserver: mvcc: required revision has been compacted")
ERR(ERR_FUTURE_REV, 11, 400, "22003", "etcdserver: mvcc: required revision is a future revision")
ERR(ERR_LEASE_TTL_TOO_LARGE, 11, 400, "22003", "etcdserver: too large lease TTL")
/* 14 Unavailable */
ERR(ERR_NO_LEADER, 14, 503, "57P03", "etcdserver: no leader")
ERR(ERR_LEADER_CHANGED, 14, 503, "40001", "etcdserver: leader changed")
ERR(ERR_STOPPED, 14, 503, "57P01", "etcdserver: server stopped")
ERR(ERR_TIMEOUT, 14, 503, "57014", "etcdserver: request timed out")
ERR(ERR_UNHEALTHY, 14, 503, "57P03", "etcdserver: unhealthy cluster")
ERR(ERR_PROPOSAL_DROPPED, 14, 503, "40001", "claviger: the proposal was dropped, try again")
ERR(ERR_NOT_CHECKED, 14, 503, "57P03", "claviger: the credentials could not be checked, try again")
ERR(ERR_NOT_AUDITED, 14, 503, "57P03", "claviger: the audit is not available, and no request is served without it")
ERR(ERR_TOKEN_REVOKED, 14, 503, "57P01", "claviger: the token is no longer valid, log in again")
/* 15 DataLoss, 16 Unauthenticated */
ERR(ERR_CORRUPT, 15, 500, "XX001", "etcdserver: corrupt cluster")
ERR(ERR_INVALID_AUTH_TOKEN, 16, 401, "28000", "etcdserver: invalid auth token")
/* 1 Canceled, 4 DeadlineExceeded: gRPC's own words */
ERR(ERR_DEADLINE_EXCEEDED, 4, 504, "57014", "context deadline exceeded")
ERR(ERR_WATCH_CANCELED, 1, 499, "57014", "etcdserver: watch canceled")
/* 2 Unknown, 12 Unimplemented, 13 Internal: mostly with their own text */
/* etcd knows the code 9 for it, which never reaches the wire (7.2) */
ERR(ERR_MEMBER_NOT_ENOUGH_STARTED, 2, 500, "55000", "etcdserver: re-configuration failed due to not enough started members")
ERR(ERR_UNKNOWN, 2, 500, "XX000", "unknown error")
ERR(ERR_VERIFY_ONLY_KEY, 2, 500, "55000", "auth: token signing attempted with verify-only key")
ERR(ERR_UNKNOWN_METHOD, 2, 500, "22023", "etcdserver: unknown method")
ERR(ERR_LOCK_EXPIRED, 2, 500, "57P01", "mutex: session is expired")
ERR(ERR_CAMPAIGN_EXPIRED, 2, 500, "57P01", "election: session is expired")
ERR(ERR_TIMEOUT_LEADER_TRANSFER, 2, 500, "57014", "etcdserver: request timed out, leader transfer took too long")
ERR(ERR_ELECTION_NOT_LEADER, 2, 500, "55000", "election: not leader")
ERR(ERR_ELECTION_NO_LEADER, 2, 500, "02000", "election: no leader")
ERR(ERR_LEADER_NOT_GIVEN, 2, 500, "22023", "\"leader\" field must be provided")
ERR(ERR_ONLY_HASHED_PASSWORD, 3, 400, "22023", "claviger: UserAdd takes no hashedPassword; add the user with a password, then set the hash with UserChangePassword")
ERR(ERR_BAD_HASHED_PASSWORD, 2, 500, "22023", "claviger: the hashed password is neither argon2id nor bcrypt")
ERR(ERR_PASSWORD_TOO_LONG, 3, 400, "22001", "claviger: the password is longer than 1024 bytes")
ERR(ERR_PASSWORD_REFUSED, 3, 400, "22023", "claviger: the password is not good enough")
ERR(ERR_NAME_TOO_LONG, 3, 400, "22001", "claviger: the name is longer than 1024 bytes")
ERR(ERR_UNIMPLEMENTED, 12, 501, "0A000", "unknown method")
ERR(ERR_INTERNAL, 13, 500, "XX000", "internal error")
