/*
 * accesssettinglist.h
 *    The settings that decide which clients are served, and within which limits.
 *
 *  ACCESS_SETTING(kind, name)      kind is STRING, INT or BOOL, as in guclist.h
 *
 * clav_follow compares them between two clusters (frontend/follow/access.c).
 * Their values are sent to administrators, so they must not contain secrets.
 *
 * No include guard: expanded where needed.
 */
ACCESS_SETTING(STRING, listen_client_urls)
ACCESS_SETTING(STRING, listen_client_http_urls)
ACCESS_SETTING(STRING, listen_metrics_urls)
ACCESS_SETTING(STRING, listen_console)
ACCESS_SETTING(STRING, listen_web)
ACCESS_SETTING(STRING, listen_peer_urls)
ACCESS_SETTING(BOOL, peer_allow_unauthenticated)
ACCESS_SETTING(BOOL, client_cert_auth)
ACCESS_SETTING(BOOL, client_cert_optional)
ACCESS_SETTING(STRING, client_cert_allowed_hostname)
ACCESS_SETTING(STRING, cipher_suites)
ACCESS_SETTING(STRING, tls_min_version)
ACCESS_SETTING(STRING, tls_max_version)
ACCESS_SETTING(STRING, auth_token)
ACCESS_SETTING(INT, auth_token_ttl)
ACCESS_SETTING(BOOL, rbac)
ACCESS_SETTING(BOOL, enable_grpc_gateway)
ACCESS_SETTING(STRING, cors)
ACCESS_SETTING(STRING, host_whitelist)
ACCESS_SETTING(INT, max_txn_ops)
ACCESS_SETTING(INT, max_request_bytes)
ACCESS_SETTING(INT, max_concurrent_streams)
ACCESS_SETTING(INT, max_connections_per_user)
ACCESS_SETTING(INT, max_anonymous_per_address)
ACCESS_SETTING(INT, max_leases_per_user)
ACCESS_SETTING(INT, grpc_keepalive_min_time)
ACCESS_SETTING(INT, watch_progress_notify_interval)
ACCESS_SETTING(STRING, auto_compaction_mode)
ACCESS_SETTING(STRING, auto_compaction_retention)
