/*
 * errlist.h
 *    Every error that a client can be told: one line each.
 *
 *  ERR(symbol, gRPC code, HTTP status, SQLSTATE, effect, limit, text)
 *
 * The texts are API (doc/reference/etcd-api.md 4): clients compare
 * them.  HTTP statuses follow the gRPC code (section 11).  A code is chosen
 * for what the client can do about it.  Nothing on disk or wire holds the
 * numbers of the symbols.
 *
 * The effect (ErrEffect) says whether a write that fails with the error may
 * have changed the store.  The limit is the line of limitlist.h that is logged
 * when a request fails with the error.  It is LIMIT_NONE if no limit is the
 * cause, and for refused connections, which are logged where they are counted.
 *
 * Each cause has a line of its own.  Where etcd has one error for several of
 * our causes, their lines share its text and codes.  A tool that receives the
 * text gets the first of these lines (err_from_text()), so that line must not
 * have EFFECT_NONE unless all of them do.  An error that is sent with another
 * text (request_fail_text()) arrives as ERR_UNKNOWN.
 *
 * No include guard: expanded where needed.
 */
/* 3 InvalidArgument */
ERR(ERR_EMPTY_KEY, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: key is not provided")
ERR(ERR_KEY_NOT_FOUND, 3, 400, "02000", EFFECT_NONE, LIMIT_NONE, "etcdserver: key not found")
ERR(ERR_VALUE_PROVIDED, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: value is provided")
ERR(ERR_LEASE_PROVIDED, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: lease is provided")
ERR(ERR_TOO_MANY_OPS, 3, 400, "54000", EFFECT_NONE, LIMIT_TXN_OPS, "etcdserver: too many operations in txn request")
ERR(ERR_TXN_TOO_DEEP, 3, 400, "54000", EFFECT_NONE, LIMIT_TXN_DEPTH, "etcdserver: too many operations in txn request")
ERR(ERR_TXN_READS_TOO_MUCH, 3, 400, "54000", EFFECT_NONE, LIMIT_TXN_READS, "claviger: a transaction that writes may not read that much")
ERR(ERR_DUPLICATE_KEY, 3, 400, "21000", EFFECT_NONE, LIMIT_NONE, "etcdserver: duplicate key given in txn request")
ERR(ERR_INVALID_CLIENT_API_VERSION, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: invalid client api version")
ERR(ERR_INVALID_SORT_OPTION, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: invalid sort option")
ERR(ERR_REQUEST_TOO_LARGE, 3, 400, "54000", EFFECT_NONE, LIMIT_REQUEST_BYTES, "etcdserver: request is too large")
ERR(ERR_SERVICE_REQUEST_TOO_LARGE, 3, 400, "54000", EFFECT_NONE, LIMIT_SERVICE_BYTES, "etcdserver: request is too large")
ERR(ERR_PERMISSION_KEY_TOO_LONG, 3, 400, "54000", EFFECT_NONE, LIMIT_PERMISSION_KEY, "claviger: the key of a permission is longer than 256 MiB")
ERR(ERR_TOO_MANY_USER_ROLES, 3, 400, "54000", EFFECT_NONE, LIMIT_USER_ROLES, "claviger: the user has too many roles")
ERR(ERR_USER_EMPTY, 3, 400, "28000", EFFECT_NONE, LIMIT_NONE, "etcdserver: user name is empty")
ERR(ERR_ROLE_EMPTY, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: role name is empty")
ERR(ERR_AUTH_FAILED, 3, 400, "28P01", EFFECT_NONE, LIMIT_NONE, "etcdserver: authentication failed, invalid user ID or password")
ERR(ERR_PERMISSION_NOT_GIVEN, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: permission not given")
ERR(ERR_INVALID_AUTH_MGMT, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: invalid auth management")
ERR(ERR_AUTH_OLD_REVISION, 3, 400, "28000", EFFECT_NONE, LIMIT_NONE, "etcdserver: revision of auth store is old")
ERR(ERR_MEMBER_BAD_URLS, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: given member URLs are invalid")
ERR(ERR_WRONG_DOWNGRADE_VERSION_FORMAT, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: wrong downgrade target version format")
ERR(ERR_INVALID_DOWNGRADE_TARGET_VERSION, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: invalid downgrade target version")
/* 5 NotFound */
ERR(ERR_LEASE_NOT_FOUND, 5, 404, "02000", EFFECT_NONE, LIMIT_NONE, "etcdserver: requested lease not found")
ERR(ERR_MEMBER_NOT_FOUND, 5, 404, "02000", EFFECT_NONE, LIMIT_NONE, "etcdserver: member not found")
ERR(ERR_HEALTH_UNKNOWN_SERVICE, 5, 404, "02000", EFFECT_NONE, LIMIT_NONE, "unknown service")
/* 7 PermissionDenied */
ERR(ERR_PERMISSION_DENIED, 7, 403, "42501", EFFECT_NONE, LIMIT_NONE, "etcdserver: permission denied")
ERR(ERR_LOGIN_TOO_OLD, 7, 403, "42501", EFFECT_NONE, LIMIT_NONE, "claviger: to change your own password, log in with it again; the last login was over a minute ago")
ERR(ERR_PASSWORD_IN_GRACE, 7, 403, "42501", EFFECT_NONE, LIMIT_NONE, "claviger: you cannot change your own password while the earlier one is still valid")
ERR(ERR_PASSWORD_CHANGED_OFTEN, 7, 403, "42501", EFFECT_NONE, LIMIT_PASSWORD_CHANGES, "claviger: you have changed your own password too often in the last hour")
/* 8 ResourceExhausted */
/* the alarm NOSPACE is on, for whatever reason */
ERR(ERR_NO_SPACE, 8, 429, "53100", EFFECT_NONE, LIMIT_NONE, "etcdserver: mvcc: database space exceeded")
ERR(ERR_QUOTA_EXCEEDED, 8, 429, "53100", EFFECT_NONE, LIMIT_QUOTA, "etcdserver: mvcc: database space exceeded")
ERR(ERR_USER_QUOTA_EXCEEDED, 8, 429, "53100", EFFECT_NONE, LIMIT_USER_QUOTA, "etcdserver: mvcc: database space exceeded")
ERR(ERR_DISK_FULL, 8, 429, "53100", EFFECT_NONE, LIMIT_DISK, "etcdserver: mvcc: database space exceeded")
ERR(ERR_USER_STORE_FULL, 8, 429, "53100", EFFECT_NONE, LIMIT_USER_STORE_MEMORY, "etcdserver: mvcc: database space exceeded")
ERR(ERR_STORE_FULL, 8, 429, "53100", EFFECT_NONE, LIMIT_STORE_MEMORY, "etcdserver: mvcc: database space exceeded")
ERR(ERR_NO_SPACE_TO_DEFRAGMENT, 8, 429, "53100", EFFECT_NONE, LIMIT_NONE, "claviger: not enough disk space to defragment; delete more keys and compact, or enlarge the volume")
ERR(ERR_TOO_MANY_REQUESTS, 8, 429, "53400", EFFECT_NONE, LIMIT_HELD_BYTES, "etcdserver: too many requests")
ERR(ERR_LOGIN_QUEUE_FULL, 8, 429, "53400", EFFECT_NONE, LIMIT_LOGIN_PROPOSALS, "etcdserver: too many requests")
ERR(ERR_USAGE_QUEUE_FULL, 8, 429, "53400", EFFECT_NONE, LIMIT_NONE, "etcdserver: too many requests")
ERR(ERR_WATCHES_TOO_LARGE, 8, 429, "53400", EFFECT_NONE, LIMIT_WATCH_BYTES, "claviger: the watches of this connection use too much memory")
ERR(ERR_BYTE_LIMIT, 8, 429, "53400", EFFECT_NONE, LIMIT_PREFIX_BYTES, "claviger: the storage limit of this prefix is reached; old revisions and deleted keys count until they are compacted, so an administrator must compact the history or raise the limit with ALTER PREFIX")
ERR(ERR_LEASE_LIMIT, 8, 429, "53400", EFFECT_NONE, LIMIT_USER_LEASES, "claviger: the user has too many leases")
ERR(ERR_TOO_MANY_LEASES, 8, 429, "53400", EFFECT_NONE, LIMIT_LEASES, "claviger: too many leases")
ERR(ERR_TOO_MANY_CONNECTIONS, 8, 429, "53300", EFFECT_NONE, LIMIT_NONE, "claviger: too many connections")
ERR(ERR_USER_CONNECTION_LIMIT, 8, 429, "53300", EFFECT_NONE, LIMIT_NONE, "claviger: too many connections for this user")
ERR(ERR_TOO_MANY_LOGINS, 8, 429, "53400", EFFECT_NONE, LIMIT_LOGINS, "claviger: too many logins are waiting to be checked")
ERR(ERR_RESPONSE_TOO_LARGE, 8, 429, "54000", EFFECT_NONE, LIMIT_RESPONSE_BYTES, "claviger: the response takes 2 GiB or more; request it in parts, or with RangeStream")
ERR(ERR_SORT_TOO_LARGE, 8, 429, "54000", EFFECT_NONE, LIMIT_SORT_BYTES, "claviger: the values to be sorted take 2 GiB or more; request a smaller range, or sort by key")
ERR(ERR_SNAPSHOT_TOO_OLD, 8, 429, "72000", EFFECT_NONE, LIMIT_SNAPSHOT_AGE, "claviger: the request held its snapshot for too long")
/* never sent: command/kv.c repeats the read when the connection has room */
ERR(ERR_READ_NOT_SHORT, 8, 429, "53000", EFFECT_NONE, LIMIT_NONE, "claviger: the connection has room only for a short read")
ERR(ERR_OUT_OF_MEMORY, 8, 429, "53200", EFFECT_NONE, LIMIT_REQUEST_MEMORY, "claviger: the server has no memory for this request (memory_limit); split it up, or try again later")
ERR(ERR_WATCH_OUT_OF_MEMORY, 8, 429, "53200", EFFECT_NONE, LIMIT_REQUEST_MEMORY, "claviger: the server has no memory for the events of one revision (memory_limit); watch with fragment, or without prev_kv")
ERR(ERR_TXN_COPIES_TOO_MUCH, 8, 429, "53200", EFFECT_NONE, LIMIT_TXN_COPIES, "claviger: the transaction copies too much data with ignore_value (memory_limit); split it up")
ERR(ERR_USER_COPIES_TOO_MUCH, 8, 429, "53100", EFFECT_NONE, LIMIT_USER_COPIES, "claviger: the transaction copies too much data with ignore_value for the room in the store; split it up")
ERR(ERR_RESPONSE_DROPPED, 8, 429, "53200", EFFECT_APPLIED, LIMIT_RESPONSE_MEMORY, "claviger: the request was carried out, but the server has no memory for its response")
ERR(ERR_RESPONSE_DROPPED_TOO_LARGE, 8, 429, "53200", EFFECT_APPLIED, LIMIT_RESPONSE_BYTES, "claviger: the request was carried out, but its response takes 2 GiB or more")
ERR(ERR_RESPONSE_DROPPED_UNREAD, 8, 429, "53200", EFFECT_APPLIED, LIMIT_WAITING_RESPONSES, "claviger: the request was carried out, but too many responses are waiting on this connection")
ERR(ERR_RESPONSE_DROPPED_RECLAIMED, 8, 429, "53200", EFFECT_APPLIED, LIMIT_SNAPSHOT_BYTES, "claviger: the request was carried out, but its response holds memory that the server needs")
ERR(ERR_RESPONSE_DROPPED_NO_KEY, 8, 429, "53200", EFFECT_APPLIED, LIMIT_NONE, "claviger: the request was carried out, but a value of its response could not be decrypted")
ERR(ERR_RESPONSE_TIMEOUT, 8, 429, "53200", EFFECT_APPLIED, LIMIT_NONE, "claviger: the request was carried out, but its response timed out")
/* 9 FailedPrecondition */
ERR(ERR_NO_BYTE_LIMIT, 9, 400, "42704", EFFECT_NONE, LIMIT_NONE, "claviger: this prefix has no storage limit")
ERR(ERR_TOO_MANY_BYTE_LIMITS, 9, 400, "54000", EFFECT_NONE, LIMIT_NONE, "claviger: at most 1000 prefixes can have a storage limit")
ERR(ERR_LIMIT_PREFIX_TOO_LONG, 9, 400, "22023", EFFECT_NONE, LIMIT_NONE, "claviger: a prefix with a storage limit can be at most 256 bytes long")
ERR(ERR_CERTIFICATE_NOT_REVOKED, 9, 400, "42704", EFFECT_NONE, LIMIT_NONE, "claviger: the certificate is not revoked")
ERR(ERR_LEASE_EXIST, 9, 400, "42710", EFFECT_NONE, LIMIT_NONE, "etcdserver: lease already exists")
ERR(ERR_MEMBER_EXIST, 9, 400, "42710", EFFECT_NONE, LIMIT_NONE, "etcdserver: member ID already exist")
ERR(ERR_PEER_URL_EXIST, 9, 400, "42710", EFFECT_NONE, LIMIT_NONE, "etcdserver: Peer URLs already exists")
ERR(ERR_MEMBER_NOT_LEARNER, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "etcdserver: can only promote a learner member")
ERR(ERR_LEARNER_NOT_READY, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "etcdserver: can only promote a learner member which is in sync with leader")
ERR(ERR_TOO_MANY_LEARNERS, 9, 400, "55000", EFFECT_NONE, LIMIT_LEARNERS, "etcdserver: too many learner members in cluster")
ERR(ERR_ROOT_USER_NOT_EXIST, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "etcdserver: root user does not exist")
ERR(ERR_ROOT_ROLE_NOT_EXIST, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "etcdserver: root user does not have root role")
ERR(ERR_USER_ALREADY_EXIST, 9, 400, "42710", EFFECT_NONE, LIMIT_NONE, "etcdserver: user name already exists")
ERR(ERR_USER_NOT_FOUND, 9, 400, "42704", EFFECT_NONE, LIMIT_NONE, "etcdserver: user name not found")
ERR(ERR_ROLE_ALREADY_EXIST, 9, 400, "42710", EFFECT_NONE, LIMIT_NONE, "etcdserver: role name already exists")
ERR(ERR_ROLE_NOT_FOUND, 9, 400, "42704", EFFECT_NONE, LIMIT_NONE, "etcdserver: role name not found")
ERR(ERR_ROLE_NOT_GRANTED, 9, 400, "0LP01", EFFECT_NONE, LIMIT_NONE, "etcdserver: role is not granted to the user")
ERR(ERR_PERMISSION_NOT_GRANTED, 9, 400, "0LP01", EFFECT_NONE, LIMIT_NONE, "etcdserver: permission is not granted to the role")
ERR(ERR_AUTH_NOT_ENABLED, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "etcdserver: authentication is not enabled")
ERR(ERR_NOT_LEADER, 9, 400, "25006", EFFECT_NONE, LIMIT_NONE, "etcdserver: not leader")
ERR(ERR_NOT_SUPPORTED_FOR_LEARNER, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "etcdserver: rpc not supported for learner")
ERR(ERR_BAD_LEADER_TRANSFEREE, 9, 400, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: bad leader transferee")
ERR(ERR_NO_INFLIGHT_DOWNGRADE, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "etcdserver: no inflight downgrade job")
ERR(ERR_TOO_MANY_REVOKED_TOKENS, 9, 400, "54000", EFFECT_NONE, LIMIT_NONE, "claviger: the list of revoked tokens is full")
ERR(ERR_LOGOUT_MEMORY, 9, 400, "54000", EFFECT_NONE, LIMIT_LOGOUT_MEMORY, "claviger: the list of revoked tokens is full")
ERR(ERR_TOO_MANY_MEMBERS, 9, 400, "54000", EFFECT_NONE, LIMIT_NONE, "claviger: a cluster has at most 64 members")
ERR(ERR_NO_PEER_PORT, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "claviger: this member cannot listen for other members; its log names the setting to change")
ERR(ERR_CANNOT_RETAIN, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "claviger: the user has no password that can be retained")
ERR(ERR_ALREADY_RETAINED, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "claviger: an old password of the user is still retained")
ERR(ERR_NOLOGIN_LOCKS_OUT, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "claviger: disabling root or the last administrator could lock you out; add FORCE to do it anyway")
ERR(ERR_USER_IS_EXTERNAL, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "claviger: the name belongs to a disabled external user; ALTER USER ... LOGIN releases it")
ERR(ERR_ROOT_DISABLED, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "claviger: the user root is disabled; run ALTER USER root LOGIN first")
ERR(ERR_NEEDS_FORMAT, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "claviger: this needs a newer data format; upgrade all members and run FINALIZE UPGRADE")
ERR(ERR_FORMAT_NOT_AGREED, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "claviger: not all members are connected and support the data format")
ERR(ERR_PARTLY_DONE, 9, 400, "40003", EFFECT_UNKNOWN, LIMIT_NONE, "claviger: only some parts of the statement were carried out")
ERR(ERR_FOLLOW_NOT_EMPTY, 9, 400, "55000", EFFECT_NONE, LIMIT_NONE, "claviger: only a cluster that has never had keys and has no leases can follow an etcd")
ERR(ERR_FOLLOW_CONFLICT, 9, 400, "40001", EFFECT_NONE, LIMIT_NONE, "claviger: the operation is not the next one of the current follower")
ERR(ERR_PLAN_OUTDATED, 9, 400, "40001", EFFECT_NONE, LIMIT_NONE, "claviger: users or roles have changed since the plan")
/* 11 OutOfRange */
ERR(ERR_COMPACTED, 11, 400, "72000", EFFECT_NONE, LIMIT_NONE, "etcdserver: mvcc: required revision has been compacted")
ERR(ERR_FUTURE_REV, 11, 400, "22003", EFFECT_NONE, LIMIT_NONE, "etcdserver: mvcc: required revision is a future revision")
ERR(ERR_LEASE_TTL_TOO_LARGE, 11, 400, "22003", EFFECT_NONE, LIMIT_NONE, "etcdserver: too large lease TTL")
/* 14 Unavailable */
ERR(ERR_TIMEOUT_NO_LEADER, 14, 503, "57P03", EFFECT_UNKNOWN, LIMIT_NONE, "etcdserver: no leader")
ERR(ERR_NO_LEADER, 14, 503, "57P03", EFFECT_NONE, LIMIT_NONE, "etcdserver: no leader")
ERR(ERR_LEADER_CHANGED, 14, 503, "40001", EFFECT_NONE, LIMIT_NONE, "etcdserver: leader changed")
ERR(ERR_STOPPED, 14, 503, "57P01", EFFECT_UNKNOWN, LIMIT_NONE, "etcdserver: server stopped")
ERR(ERR_STOPPING, 14, 503, "57P01", EFFECT_NONE, LIMIT_NONE, "etcdserver: server stopped")
ERR(ERR_TIMEOUT, 14, 503, "57014", EFFECT_UNKNOWN, LIMIT_NONE, "etcdserver: request timed out")
ERR(ERR_REQUEST_INCOMPLETE, 14, 503, "57014", EFFECT_NONE, LIMIT_REQUEST_TIME, "etcdserver: request timed out")
ERR(ERR_STREAM_STALLED, 14, 503, "72000", EFFECT_NONE, LIMIT_STREAM_STALLED, "claviger: the stream was read too slowly, and held up a compaction")
ERR(ERR_SNAPSHOT_RECLAIMED, 14, 503, "72000", EFFECT_NONE, LIMIT_SNAPSHOT_BYTES, "claviger: the request was ended because its snapshot holds memory that the server needs")
ERR(ERR_UNHEALTHY, 14, 503, "57P03", EFFECT_NONE, LIMIT_NONE, "etcdserver: unhealthy cluster")
ERR(ERR_PROPOSAL_DROPPED, 14, 503, "40001", EFFECT_NONE, LIMIT_NONE, "claviger: the proposal was dropped, try again")
ERR(ERR_STREAM_NO_LEADER, 14, 503, "57P03", EFFECT_NONE, LIMIT_NONE, "claviger: no leader")
ERR(ERR_RESUME_WATCHES, 14, 503, "57P01", EFFECT_NONE, LIMIT_NONE, "claviger: a permission was revoked, resume the watches")
ERR(ERR_NOT_CHECKED, 14, 503, "57P03", EFFECT_NONE, LIMIT_NONE, "claviger: the credentials could not be checked, try again")
ERR(ERR_SESSIONAUTH_STALE, 14, 503, "57P03", EFFECT_NONE, LIMIT_NONE, "claviger: the credentials must be checked again")
ERR(ERR_ISSUER_NEEDED, 14, 503, "57P03", EFFECT_NONE, LIMIT_NONE, "claviger: the token must be checked by a module")
ERR(ERR_NO_VALUE_KEY, 14, 503, "57P03", EFFECT_NONE, LIMIT_NONE, "claviger: a value could not be decrypted, try again")
ERR(ERR_CONNECTION_WITHDRAWN, 14, 503, "57P01", EFFECT_NONE, LIMIT_NONE, "claviger: the credential of this connection is no longer valid, connect again")
ERR(ERR_NOT_AUDITED, 14, 503, "57P03", EFFECT_NONE, LIMIT_NONE, "claviger: the audit is not available, and no request is served without it")
ERR(ERR_FOLLOWING, 14, 503, "25006", EFFECT_NONE, LIMIT_NONE, "claviger: the cluster follows an etcd, and has not been promoted yet")
ERR(ERR_TOKEN_REVOKED, 14, 503, "57P01", EFFECT_NONE, LIMIT_NONE, "claviger: the token is no longer valid, log in again")
/* 15 DataLoss, 16 Unauthenticated */
ERR(ERR_CORRUPT, 15, 500, "XX001", EFFECT_NONE, LIMIT_NONE, "etcdserver: corrupt cluster")
ERR(ERR_INVALID_AUTH_TOKEN, 16, 401, "28000", EFFECT_NONE, LIMIT_NONE, "etcdserver: invalid auth token")
/* 1 Canceled, 4 DeadlineExceeded: gRPC's own words */
ERR(ERR_DEADLINE_EXCEEDED, 4, 504, "57014", EFFECT_UNKNOWN, LIMIT_NONE, "context deadline exceeded")
ERR(ERR_NO_LEADER_IN_TIME, 4, 504, "57014", EFFECT_NONE, LIMIT_NONE, "context deadline exceeded")
ERR(ERR_WATCH_CANCELED, 1, 499, "57014", EFFECT_NONE, LIMIT_NONE, "etcdserver: watch canceled")
/* 2 Unknown, 12 Unimplemented, 13 Internal: mostly with their own text */
/* etcd knows the code 9 for it, which never reaches the wire (7.2) */
ERR(ERR_MEMBER_NOT_ENOUGH_STARTED, 2, 500, "55000", EFFECT_NONE, LIMIT_NONE, "etcdserver: re-configuration failed due to not enough started members")
ERR(ERR_UNKNOWN, 2, 500, "XX000", EFFECT_UNKNOWN, LIMIT_NONE, "unknown error")
ERR(ERR_VERIFY_ONLY_KEY, 2, 500, "55000", EFFECT_NONE, LIMIT_NONE, "auth: token signing attempted with verify-only key")
ERR(ERR_UNKNOWN_METHOD, 2, 500, "22023", EFFECT_NONE, LIMIT_NONE, "etcdserver: unknown method")
ERR(ERR_LOCK_EXPIRED, 2, 500, "57P01", EFFECT_NONE, LIMIT_NONE, "mutex: session is expired")
ERR(ERR_CAMPAIGN_EXPIRED, 2, 500, "57P01", EFFECT_NONE, LIMIT_NONE, "election: session is expired")
ERR(ERR_TIMEOUT_LEADER_TRANSFER, 2, 500, "57014", EFFECT_UNKNOWN, LIMIT_NONE, "etcdserver: request timed out, leader transfer took too long")
ERR(ERR_ELECTION_NOT_LEADER, 2, 500, "55000", EFFECT_NONE, LIMIT_NONE, "election: not leader")
ERR(ERR_ELECTION_NO_LEADER, 2, 500, "02000", EFFECT_NONE, LIMIT_NONE, "election: no leader")
ERR(ERR_LEADER_NOT_GIVEN, 2, 500, "22023", EFFECT_NONE, LIMIT_NONE, "\"leader\" field must be provided")
ERR(ERR_ONLY_HASHED_PASSWORD, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "claviger: UserAdd takes no hashedPassword; add the user with a password, then set the hash with UserChangePassword")
ERR(ERR_BAD_HASHED_PASSWORD, 2, 500, "22023", EFFECT_NONE, LIMIT_NONE, "claviger: the hashed password is neither argon2id nor bcrypt")
ERR(ERR_PASSWORD_TOO_LONG, 3, 400, "22001", EFFECT_NONE, LIMIT_NONE, "claviger: the password is longer than 1024 bytes")
ERR(ERR_PASSWORD_REFUSED, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "claviger: the password is not good enough")
ERR(ERR_FOLLOW_INVALID, 3, 400, "22023", EFFECT_NONE, LIMIT_NONE, "claviger: the operation of the follower is not valid")
ERR(ERR_NAME_TOO_LONG, 3, 400, "22001", EFFECT_NONE, LIMIT_NONE, "claviger: the name is longer than 1024 bytes")
ERR(ERR_TABLES_UNREADABLE, 13, 500, "XX001", EFFECT_NONE, LIMIT_NONE, "claviger: a file of the tables is damaged or unreadable; see the member's log")
ERR(ERR_UNIMPLEMENTED, 12, 501, "0A000", EFFECT_NONE, LIMIT_NONE, "unknown method")
ERR(ERR_INTERNAL, 13, 500, "XX000", EFFECT_UNKNOWN, LIMIT_NONE, "internal error")
