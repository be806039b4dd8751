/*
 * limitlist.h
 *    The limits that are logged when they act on a client: one line each.
 *
 *  LIMIT(symbol, level, setting, message)
 *
 * The setting is NULL for a fixed limit.  The level is WARNING if the server
 * lacks a resource or the client gets no error, and otherwise INFO.
 * doc/reference/limits.md describes the main ones.
 *
 * No include guard: expanded where needed.
 */
/* admission */
LIMIT(LIMIT_CONNECTIONS, WARNING, "max_connections", "too many connections")
LIMIT(LIMIT_CONNECTION_MEMORY, WARNING, "memory_limit", "too many connections for the available memory")
LIMIT(LIMIT_OTHER_CONNECTIONS, WARNING, NULL, "too many connections to the console")
LIMIT(LIMIT_PENDING_CONNECTIONS, WARNING, NULL, "too many connections have sent nothing yet or are waiting for a process")
LIMIT(LIMIT_LOGIN_SLOTS, WARNING, "reserved_connections", "closing an unauthenticated connection to make room for another one")
LIMIT(LIMIT_ANONYMOUS_MEMORY, WARNING, "memory_limit", "closing an unauthenticated connection because its memory is needed")
LIMIT(LIMIT_ANONYMOUS_PER_ADDRESS, WARNING, "max_anonymous_per_address", "too many connections from one address have not authenticated")
LIMIT(LIMIT_PROXY_HEADER, WARNING, "proxy_protocol_ports", "closing a connection from a load balancer that lacks a valid PROXY protocol header")
/* connections */
LIMIT(LIMIT_HANDSHAKE_TIME, INFO, "handshake_timeout", "closing a connection whose handshake has timed out")
LIMIT(LIMIT_USER_CONNECTIONS, WARNING, "max_connections_per_user", "too many connections for one user")
LIMIT(LIMIT_FIRST_REQUEST, INFO, "first_request_timeout", "closing a connection that has made no permitted request")
LIMIT(LIMIT_SEND_TIME, INFO, "client_send_timeout", "closing a connection whose client does not read its responses")
LIMIT(LIMIT_UNREAD_RESPONSES, INFO, NULL, "closing a connection that has too many unread responses")
LIMIT(LIMIT_PING_REPLY, INFO, "grpc_keepalive_timeout", "closing a connection whose client does not answer pings")
LIMIT(LIMIT_PINGS, INFO, "grpc_keepalive_min_time", "closing a connection whose client pings too often, or without a request")
LIMIT(LIMIT_FRAMES, INFO, NULL, "closing a connection that sends too many HTTP/2 frames without a request")
LIMIT(LIMIT_STREAMS, WARNING, "max_concurrent_streams", "a connection is using all of its streams, so further requests wait in the client")
LIMIT(LIMIT_HTTP_HEADER_TIME, INFO, "http_header_timeout", "the headers of an HTTP request did not arrive in time")
LIMIT(LIMIT_HTTP_IDLE, INFO, "http_idle_timeout", "closing an idle HTTP connection")
/* requests */
LIMIT(LIMIT_HOST, INFO, "host_whitelist", "an HTTP request names a host that is not allowed")
LIMIT(LIMIT_ORIGIN, INFO, "cors", "an HTTP request comes from a web page of another origin")
LIMIT(LIMIT_HEADER_BYTES, INFO, NULL, "the headers of a request are too large")
LIMIT(LIMIT_REQUEST_BYTES, INFO, "max_request_bytes", "a request is too large")
LIMIT(LIMIT_SERVICE_BYTES, INFO, NULL, "a login or another request for a service process is too large")
LIMIT(LIMIT_PERMISSION_KEY, INFO, NULL, "the key of a permission is too long")
LIMIT(LIMIT_USER_ROLES, INFO, NULL, "a user has too many roles")
LIMIT(LIMIT_REQUEST_TIME, INFO, NULL, "the body of a request did not arrive in time")
LIMIT(LIMIT_HELD_BYTES, INFO, NULL, "the headers and unfinished requests of a connection use too much memory")
LIMIT(LIMIT_RATE, INFO, NULL, "a user with a rate limit has too many waiting calls, or a call has waited for half of its deadline")
LIMIT(LIMIT_TXN_OPS, INFO, "max_txn_ops", "a request has too many operations or fields")
LIMIT(LIMIT_TXN_DEPTH, INFO, NULL, "a transaction is nested too deeply")
LIMIT(LIMIT_TXN_READS, INFO, NULL, "a write transaction reads too much data")
LIMIT(LIMIT_TXN_COPIES, INFO, "memory_limit", "a transaction copies too much data with ignore_value")
LIMIT(LIMIT_USER_COPIES, INFO, "quota_backend_bytes", "a transaction copies more than its user's part of the room in the quota or in the memory for data")
LIMIT(LIMIT_LEASES, WARNING, "quota_backend_bytes", "leases have used up their share of the quota or of the memory for data")
LIMIT(LIMIT_USER_LEASES, INFO, "max_leases_per_user", "a user has too many leases")
LIMIT(LIMIT_PREFIX_BYTES, INFO, "ALTER PREFIX ... LIMIT", "a prefix has reached its storage limit")
LIMIT(LIMIT_LEARNERS, INFO, "max_learners", "the cluster cannot accept another learner")
LIMIT(LIMIT_LOGINS, WARNING, "auth_hash_queue", "too many logins are waiting to be checked")
LIMIT(LIMIT_LOGIN_PROPOSALS, WARNING, NULL, "too many logins are waiting for their log entries")
LIMIT(LIMIT_TOKEN_BYTES, INFO, NULL, "a token is longer than 32768 bytes")
LIMIT(LIMIT_TOKENS, INFO, "token_cache_size", "dropping a token because the cluster has too many")
LIMIT(LIMIT_USER_TOKENS, INFO, "token_max_per_user", "dropping the least recently used token of a user")
LIMIT(LIMIT_LOGOUT_MEMORY, WARNING, "memory_limit", "logged-out tokens have used up their share of the quota or of the memory for data")
LIMIT(LIMIT_PASSWORD_CHANGES, INFO, NULL, "a user changes their own password too often")
LIMIT(LIMIT_STALENESS, INFO, "auth_max_staleness", "a read needs the leader, because this member's permissions may be outdated")
/* storage; INFO, because the server warns of each shortage when it begins */
LIMIT(LIMIT_QUOTA, INFO, "quota_backend_bytes", "a write would exceed the quota")
LIMIT(LIMIT_USER_QUOTA, INFO, "quota_backend_bytes", "a write would use the part of the quota that is reserved for administrators")
LIMIT(LIMIT_USER_STORE_MEMORY, INFO, "memory_limit", "a write would use the part of the memory that is reserved for administrators")
LIMIT(LIMIT_DISK, INFO, "disk_reserve", "a write is refused for lack of disk space")
LIMIT(LIMIT_STORE_MEMORY, INFO, "memory_limit", "a write is refused because the data fills the memory")
/* responses */
LIMIT(LIMIT_RESPONSE_BYTES, INFO, NULL, "a response is too large")
LIMIT(LIMIT_SORT_BYTES, INFO, NULL, "the values that a range sorts are too large")
LIMIT(LIMIT_WAITING_RESPONSES, INFO, NULL, "too many responses to writes are waiting on one connection")
LIMIT(LIMIT_RESPONSE_MEMORY, WARNING, "memory_limit", "there is no memory for the response to a request that was carried out")
LIMIT(LIMIT_REQUEST_MEMORY, WARNING, "memory_limit", "there is no memory for a request")
LIMIT(LIMIT_WATCH_BYTES, INFO, NULL, "the watches of a connection use too much memory")
LIMIT(LIMIT_SNAPSHOT_AGE, INFO, "read_snapshot_max_age", "a request has held its snapshot for too long")
LIMIT(LIMIT_STREAM_STALLED, WARNING, "client_send_timeout", "a client that does not read its snapshot or streamed range holds up a compaction")
LIMIT(LIMIT_SNAPSHOT_BYTES, WARNING, "read_snapshot_max_bytes", "the snapshot of a request holds memory that the server needs")
LIMIT(LIMIT_CONSOLE_ROWS, INFO, "console_max_rows", "a query returns too many rows")
