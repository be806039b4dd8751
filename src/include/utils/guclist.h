/*
 * guclist.h
 *    Every setting: one line each.
 *
 *  GUC_STRING(name, default, when, text)
 *  GUC_INT(name, default, min, max, unit, when, text)
 *  GUC_BOOL(name, default, when, text)
 *  GUC_GROUP(title)                 heading of the settings that follow
 *  GUC_ALIAS(spelling, name)        another spelling of our setting
 *  GUC_IGNORED(name, text)          etcd flags that we accept with a warning;
 *  GUC_IGNORED_BOOL(name, text)     the latter take no separate value
 *  GUC_REFUSED(name, text)          etcd flags that stop the start, because it
 *  GUC_REFUSED_BOOL(name, text)     would be dangerous to pass over them; empty,
 *                                   off and false are accepted
 *
 * name is etcd's flag with underscores; --flag-name, CLAVIGER_FLAG_NAME,
 * ETCD_FLAG_NAME and flag_name in claviger.conf are the same setting, in this
 * order of strength.  The variable is guc_<name>.  "when": GUC_START (only at
 * start) or GUC_RELOAD (also on reload).  The sample file and
 * doc/reference/settings.md are made from this list.
 *
 * No include guard: expanded where needed.  The last six of the kinds above may
 * be left undefined by a file that does not need them.
 */
#ifndef GUC_GROUP
#define GUC_GROUP(title)
#endif
#ifndef GUC_ALIAS
#define GUC_ALIAS(spelling, name)
#endif
#ifndef GUC_IGNORED
#define GUC_IGNORED(name, text)
#endif
#ifndef GUC_IGNORED_BOOL
#define GUC_IGNORED_BOOL(name, text)
#endif
#ifndef GUC_REFUSED
#define GUC_REFUSED(name, text)
#endif
#ifndef GUC_REFUSED_BOOL
#define GUC_REFUSED_BOOL(name, text)
#endif

GUC_GROUP("Member")
GUC_STRING(name, "default", GUC_START, "Name of this member.")
GUC_STRING(data_dir, "", GUC_START, "Data directory. If empty, the server uses NAME.claviger in the current directory, or NAME.etcd if that exists instead.")
GUC_STRING(wal_dir, "", GUC_START, "Location of etcd's write-ahead log, used when importing etcd's data; empty means member/wal in the data directory. Claviger always keeps its own log in the data directory.")
GUC_STRING(config_file, "", GUC_START, "Settings file, in libconfig syntax (name = value;) or in etcd's YAML format. If empty, the server uses claviger.conf in the data directory, if present. When a master key is configured, this file and all other files named by settings must be outside the data directory.")
GUC_STRING(listen_client_urls, "http://localhost:2379", GUC_START, "Comma-separated URLs on which to accept client connections (http, https, unix, unixs).")
GUC_STRING(listen_client_http_urls, "", GUC_START, "Comma-separated URLs that serve only HTTP (JSON, metrics, health). If this is set, listen_client_urls serve only gRPC.")
GUC_STRING(listen_metrics_urls, "", GUC_START, "Comma-separated additional URLs that serve only /metrics and the health endpoints.")
GUC_STRING(listen_console, "auto", GUC_START, "Comma-separated URLs for the console, which uses the PostgreSQL protocol (postgresql, postgresqls, unix). With auto, the console listens on postgresql://localhost:2378 if that port is free, unless clients are served only on Unix sockets. The console also listens on the socket .s.PGSQL.2378 in the data directory. An empty value disables the console entirely.")
GUC_STRING(listen_web, "", GUC_START, "Comma-separated URLs for the web console (https, or http on a loopback address); empty disables the web console.")
GUC_STRING(advertise_client_urls, "http://localhost:2379", GUC_START, "Comma-separated URLs that the member list reports to clients. If only listen_client_urls is set, the server advertises the URLs in that list that a client can connect to.")
GUC_STRING(initial_advertise_peer_urls, "http://localhost:2380", GUC_START, "Peer URLs of this member. The member ID is derived from them.")
GUC_STRING(initial_cluster, "", GUC_START, "Initial members, as name=url,...; empty means that this is the only member.")
GUC_STRING(discovery_srv, "", GUC_START, "Domain whose SRV records _etcd-server-ssl._tcp and _etcd-server._tcp list the initial members; an alternative to initial_cluster. Unless peer_trusted_ca_file is set, member certificates are then verified against the system CAs.")
GUC_STRING(discovery_srv_name, "", GUC_START, "Suffix for the SRV service names, as in _etcd-server-ssl-SUFFIX._tcp, to distinguish several clusters in one domain.")
GUC_STRING(initial_cluster_token, "etcd-cluster", GUC_START, "Token that distinguishes clusters that have the same URLs.")
GUC_STRING(initial_cluster_state, "new", GUC_START, "Whether the cluster is new or existing. With auto, a member without data contacts the others and creates a new cluster only if none of them has data.")
GUC_BOOL(initial_auth, false, GUC_START, "Create a new cluster with authentication enabled and with a user root that has no password yet. Must be the same on all initial members.")
GUC_STRING(initial_permissions_file, "", GUC_START, "Permissions file, in the format of clavsql apply, that defines the initial users and roles of a new cluster. Must be the same on all initial members.")
GUC_BOOL(force_new_cluster, false, GUC_START, "Remove all other members at startup. Use this when the quorum is permanently lost.")
GUC_INT(heartbeat_interval, 100, 1, 50000, "ms", GUC_START, "Interval between the leader's heartbeats.")
GUC_INT(election_timeout, 1000, 5, 50000, "ms", GUC_START, "Time without a leader after which a member starts an election.")
GUC_BOOL(strict_reconfig_check, true, GUC_RELOAD, "Reject membership changes while too few members have started or are connected.")
GUC_INT(max_learners, 1, 0, 63, "", GUC_RELOAD, "Maximum number of learners in the cluster.")
GUC_ALIAS(experimental_max_learners, max_learners)
GUC_STRING(emulated_etcd_version, "3.7.1", GUC_RELOAD, "Version of etcd that the server reports to clients, as MAJOR.MINOR.PATCH; 3.4.0 or later. The default is the release whose API the server implements. The setting does not change how requests are handled.")
GUC_INT(quota_backend_bytes, 0, INT64_MIN, INT64_MAX, "bytes", GUC_START, "Storage quota; 0 means 2 GiB, and a negative value disables the quota.")
GUC_INT(max_txn_ops, 128, 1, 100000, "", GUC_START, "Maximum number of operations in a transaction.")
GUC_INT(max_request_bytes, 1572864, 1024, 104857600, "bytes", GUC_START, "Maximum size of a request.")
GUC_INT(max_concurrent_streams, 0, 0, 4294967295, "", GUC_RELOAD, "Maximum number of concurrent requests on a connection. With 0, the limit starts at 1000 and grows as the client opens watches, keepalive streams and waiting locks.")
GUC_INT(max_connections, 0, 0, 60000, "", GUC_START, "Maximum number of client connections; 0 means 10000, or fewer if the process limit is too low. Connections must also fit into the part of memory_limit that the data does not use. The metric claviger_max_connections shows the effective limit.")
GUC_INT(backend_nice, -1, -1, 19, "", GUC_START, "Increment for the nice value of backends and most other processes, so that logins and new connections take priority over busy clients. The raft worker uses this value minus 5. With -1, the value is 15 if the server is alone in its CPU cgroup or autogroup at startup, and 0 otherwise.")
GUC_INT(memory_limit, 0, 0, INT64_MAX, "bytes", GUC_START, "Total memory for the server, divided among data, connections, password hashing and caches; 0 means the machine's memory or the cgroup limit. Any other value must be at least 64 MiB.")
GUC_INT(shared_memory_size, 0, 0, INT64_MAX, "bytes", GUC_START, "Memory for the store, of which data can use three quarters; 0 means four times the quota plus 8 GiB, or less under resource limits. memory_limit also applies.")
GUC_BOOL(huge_pages, true, GUC_START, "Keep the store in transparent huge pages when the kernel provides them. This reduces the page tables and page faults of each connection.")
GUC_INT(read_snapshot_max_bytes, 0, 0, INT64_MAX, "bytes", GUC_START, "Memory that readers of old snapshots can hold before stalled readers are terminated; 0 means one eighth of the memory that the data does not use, up to 512 MiB, and more for backups.")
GUC_INT(read_snapshot_max_age, 10000, 100, 3600000, "ms", GUC_RELOAD, "Maximum time that a Range, a Txn or a console query can read from one snapshot of the store.")
GUC_INT(console_max_rows, 10000000, 1, INT64_MAX, "", GUC_RELOAD, "Maximum number of rows that a console query can return.")
GUC_STRING(auto_compaction_mode, "periodic", GUC_START, "How auto_compaction_retention is measured: periodic (time) or revision.")
GUC_STRING(auto_compaction_retention, "0", GUC_START, "Amount of history that automatic compaction keeps, as hours, a duration such as 5m, or a number of revisions; 0 disables automatic compaction.")
GUC_INT(auto_compaction_interval, 300000, 100, 86400000, "ms", GUC_START, "Interval between automatic compactions in revision mode.")

GUC_GROUP("Archive")
GUC_STRING(archive_directory, "", GUC_START, "Existing directory to which applied log entries are copied for point-in-time recovery; empty disables archiving.")
GUC_INT(archive_timeout, 60000, 10, 86400000, "ms", GUC_START, "Maximum time before an applied entry is copied to archive_directory.")
GUC_INT(archive_max_pending_bytes, 1073741824, 65536, INT64_MAX, "bytes", GUC_START, "Maximum amount of data that can wait in the data directory while archiving is failing. Entries beyond this limit are not archived.")

GUC_GROUP("Encryption at rest")
GUC_STRING(encryption_key_file, "", GUC_RELOAD, "File that contains the master key as 64 hexadecimal digits, optionally followed by earlier keys, one per line. Setting it encrypts the log, tables, archive and snapshots. The file is read at startup and on clav_ctl rotate-key.")
GUC_STRING(encryption_key_command, "", GUC_RELOAD, "Shell command that prints the master key; an alternative to encryption_key_file.")
GUC_INT(encryption_key_timeout, 10000, 100, 50000, "ms", GUC_RELOAD, "Maximum time to wait for encryption_key_command or encryption_key_file.")
GUC_STRING(encryption_recovery_key_file, "", GUC_RELOAD, "Public recovery key (RSA, PEM). The matching private key can decrypt data and backups without the master key.")
GUC_BOOL(encrypt_existing_data, false, GUC_RELOAD, "At startup, accept and encrypt a data directory that is unencrypted or that only the recovery key can decrypt.")
GUC_BOOL(encrypt_snapshots, true, GUC_RELOAD, "Whether an encrypted member also encrypts the snapshots that clients save. Unencrypted snapshots use etcd's format.")

GUC_GROUP("Log and tables")
GUC_INT(raft_log_segment_bytes, 16777216, 1048576, 1073741824, "bytes", GUC_START, "Size of a raft log segment.")
GUC_BOOL(disk_reserve, true, GUC_START, "Reserve disk space for recovering from a full volume, and step aside or raise NOSPACE when the volume is nearly full. If this is off, the member stops when its volume is full.")
GUC_INT(checkpoint_bytes, 67108864, 1048576, INT64_MAX, "bytes", GUC_START, "Growth of the log that triggers a checkpoint. At most a sixteenth of memory_limit is used.")
GUC_INT(checkpoint_interval, 30000, 100, 3600000, "ms", GUC_START, "Time after which changes are checkpointed. A checkpoint that would write much more than has changed waits up to ten times as long. The files are checked for damage every ten intervals.")
GUC_INT(max_leases_per_user, 0, 0, INT32_MAX, "", GUC_RELOAD, "Maximum number of leases for each user without the role root; 0 means one lease per 8 KiB of the store's capacity, up to one million.")
GUC_INT(lease_checkpoint_interval, 300000, 1000, 86400000, "ms", GUC_RELOAD, "Time without a keepalive after which the remaining time of a lease is recorded in the log.")
GUC_INT(worker_restart_pause, 5000, 0, 60000, "ms", GUC_RELOAD, "Maximum delay before restarting a raft worker that exits repeatedly.")
GUC_INT(worker_stall_timeout, -1, -1, 86400000, "ms", GUC_RELOAD, "Time after which a stalled raft worker or auxiliary process is replaced (at least 10 s); 0 means never, and -1 means 60 s for the raft worker and 5 s for the other processes.")
GUC_INT(persist_queue_bytes, 0, 0, INT64_MAX, "bytes", GUC_START, "Maximum amount of data waiting to be written to the tables; 0 means between 1 and 64 MiB, depending on memory_limit.")
GUC_INT(snapshot_send_rate, 536870912, 65536, INT64_MAX, "bytes", GUC_RELOAD, "Rate, in bytes per second, at which a snapshot is sent to a lagging or joining member.")
GUC_INT(corrupt_check_time, 300000, 0, INT32_MAX, "ms", GUC_RELOAD, "Interval between corruption checks, which compare the members of a cluster. With 0, this member never requests a check, even after startup.")
GUC_ALIAS(experimental_corrupt_check_time, corrupt_check_time)
GUC_INT(snapshot_catchup_entries, 5000, 0, 100000000, "", GUC_START, "Number of log entries retained from before a checkpoint, so that slow members can catch up.")

GUC_GROUP("TLS of the client port")
GUC_STRING(cert_file, "", GUC_RELOAD, "Server certificate for the client port (PEM, including the chain).")
GUC_STRING(key_file, "", GUC_RELOAD, "Private key for the client port (PEM).")
GUC_BOOL(auto_tls, false, GUC_START, "Generate a self-signed TLS certificate if cert_file and key_file are not set. The certificate is stored in the data directory, which must not be encrypted.")
GUC_INT(self_signed_cert_validity, 1, 1, 100, "", GUC_START, "Validity period of the auto_tls certificate, in years.")
GUC_BOOL(client_cert_auth, false, GUC_RELOAD, "Require client certificates, and use their CN as the user name.")
GUC_STRING(trusted_ca_file, "", GUC_RELOAD, "CA certificates for verifying client certificates.")
GUC_BOOL(client_cert_optional, false, GUC_RELOAD, "While authentication is enabled, allow clients to connect without a certificate. HBA rules determine which users need one.")
GUC_STRING(client_crl_file, "", GUC_RELOAD, "Revocation list for client certificates.")
GUC_STRING(client_cert_allowed_hostname, "", GUC_RELOAD, "Comma-separated subject alternative names. A client certificate must contain one of them.")
GUC_STRING(cipher_suites, "", GUC_RELOAD, "Comma-separated cipher suites; empty means OpenSSL's choice. Suites without forward secrecy are excluded.")
GUC_STRING(tls_min_version, "TLS1.2", GUC_RELOAD, "Minimum TLS version: TLS1.2 or TLS1.3.")
GUC_STRING(tls_max_version, "", GUC_RELOAD, "Maximum TLS version; empty means no limit.")
GUC_INT(handshake_timeout, 10000, 100, 600000, "ms", GUC_RELOAD, "Time allowed for a new connection to complete the TLS handshake and send its first bytes. A tenth of it is the grace period in which a client can authenticate on a full server.")
GUC_INT(reserved_connections, 8, 0, 100, "", GUC_START, "Number of login slots: connections beyond max_connections in which clients can authenticate while the server is full. There is always at least one, and they take at most a quarter of the memory for connections.")
GUC_INT(max_connections_per_user, 0, 0, 60000, "", GUC_RELOAD, "Maximum number of client connections per member for each user without the role root; 0 means no limit other than the fair share on a full server.")
GUC_INT(max_anonymous_per_address, 0, 0, 60000, "", GUC_RELOAD, "Maximum number of unauthenticated connections served for one address; 0 means no limit while the server has capacity.")
GUC_STRING(load_balancers, "", GUC_RELOAD, "Comma-separated addresses and networks of load balancers, which can send PROXY headers and are exempt from per-address limits.")
GUC_STRING(proxy_protocol_ports, "", GUC_RELOAD, "Comma-separated ports on which every connection from load_balancers must begin with a PROXY protocol header that identifies the client.")
GUC_INT(max_handshakes, 200, 1, 60000, "", GUC_RELOAD, "Maximum number of connections per kind of listener that are in their handshake and within their grace period; additional ones wait.")

GUC_GROUP("Peers")
GUC_STRING(listen_peer_urls, "", GUC_START, "Comma-separated URLs on which to accept connections from other members. If empty, the server listens on initial_advertise_peer_urls as soon as the cluster has other members.")
GUC_STRING(peer_cert_file, "", GUC_RELOAD, "Certificate that this member presents to other members (PEM, including the chain).")
GUC_STRING(peer_key_file, "", GUC_RELOAD, "Private key for peer_cert_file (PEM).")
GUC_STRING(peer_client_cert_file, "", GUC_RELOAD, "Certificate that this member presents when it connects to another member; empty means peer_cert_file.")
GUC_STRING(peer_client_key_file, "", GUC_RELOAD, "Private key for peer_client_cert_file (PEM).")
GUC_STRING(peer_trusted_ca_file, "", GUC_RELOAD, "CA certificates for verifying member certificates, on both incoming and outgoing connections.")
GUC_BOOL(peer_client_cert_auth, false, GUC_RELOAD, "Require a certificate from members that connect to this one. Setting peer_trusted_ca_file has the same effect.")
GUC_STRING(peer_crl_file, "", GUC_RELOAD, "Revocation list for member certificates.")
GUC_STRING(peer_cert_allowed_cn, "", GUC_RELOAD, "Comma-separated common names. A member certificate must have one of them.")
GUC_STRING(peer_cert_allowed_hostname, "", GUC_RELOAD, "Comma-separated subject alternative names. A member certificate must contain one of them.")
GUC_BOOL(peer_skip_client_san_verification, false, GUC_RELOAD, "Accept a member that connects from an address not listed in its certificate.")
GUC_ALIAS(experimental_peer_skip_client_san_verification, peer_skip_client_san_verification)
GUC_BOOL(set_member_localaddr, false, GUC_START, "Connect to other members from an IP address in initial_advertise_peer_urls instead of the source address chosen by routing.")
GUC_ALIAS(experimental_set_member_localaddr, set_member_localaddr)
GUC_STRING(feature_gates, "", GUC_START, "Comma-separated etcd feature gates, as NAME=BOOLEAN. SetMemberLocalAddr sets set_member_localaddr, and all other gates are ignored.")
GUC_BOOL(peer_auto_tls, false, GUC_START, "Encrypt peer connections with a self-signed certificate if peer_cert_file is not set. This does not authenticate members.")
GUC_BOOL(peer_allow_unauthenticated, false, GUC_START, "Allow members without verified certificates on non-loopback addresses. Any host that can reach the peer port can then read and modify all data.")

GUC_GROUP("Authentication")
GUC_STRING(auth_token, "simple", GUC_START, "Token provider: simple; jwt,sign-method=METHOD,pub-key=FILE,priv-key=FILE,ttl=TIME; or empty for certificates only.")
GUC_INT(auth_token_ttl, 300, 1, 31536000, "s", GUC_START, "Idle time after which a simple token is no longer accepted for new requests. Running watches continue.")
GUC_BOOL(token_expiry_ends_streams, false, GUC_RELOAD, "Terminate watches, keepalive streams and waiting locks when their token expires, so that the client must log in again.")
GUC_INT(auth_max_staleness, 60, -1, 31536000, "s", GUC_RELOAD, "How long a member that cannot reach the leader continues to authorize serializable reads and new watches from its own copy of the permissions. With 0, it always checks with the leader; -1 means no limit.")
GUC_INT(token_cache_size, 0, 0, 16777216, "", GUC_START, "Maximum number of simple tokens in the cluster; 0 means as many as fit into a sixteenth of the store's capacity, up to 65536.")
GUC_INT(token_max_per_user, 0, 0, 16777216, "", GUC_START, "Maximum number of simple tokens per user; 0 means a quarter of the maximum for the cluster, up to 10000.")
GUC_STRING(password_encryption, "argon2id", GUC_RELOAD, "Hash algorithm for new passwords: argon2id, or bcrypt if you may need to return to etcd. With bcrypt, logins never replace a stored hash.")
GUC_INT(argon2_memory, 19456, 8, 4194304, "KiB", GUC_RELOAD, "Memory used to compute one password hash.")
GUC_INT(argon2_iterations, 2, 1, 1000, "", GUC_RELOAD, "Number of passes for each password hash.")
GUC_INT(argon2_parallelism, 1, 1, 64, "", GUC_RELOAD, "Number of lanes for each password hash.")
GUC_INT(password_grace, 0, 0, 31536000, "s", GUC_RELOAD, "How long a user's previous password remains valid after a change, so that applications can switch to the new password one at a time.")
GUC_BOOL(core_files, false, GUC_START, "Allow crashed processes to write core files, subject to ulimit -c. Core files can contain values, passwords and keys.")
GUC_BOOL(backend_sandbox, true, GUC_START, "Restrict the processes that serve clients to the system calls that they need. Turn this off to run the server on a system without seccomp.")
GUC_BOOL(worker_sandbox, true, GUC_START, "Confine the raft worker to its data, the archive, its certificates and the network, to the extent that the kernel supports this.")
GUC_BOOL(memory_encryption, true, GUC_START, "Encrypt values in shared memory, so that the process serving a connection can read only the values that its client is permitted to read.")
GUC_INT(auth_hash_slots, 0, 0, 1024, "", GUC_START, "Number of password hashes computed concurrently on this machine; 0 means one per CPU available to the server, subject to memory_limit.")
GUC_INT(auth_hash_queue, 1000, 1, 1000000, "", GUC_START, "Maximum number of logins waiting for a password hash.")

GUC_STRING(hba_file, "", GUC_RELOAD, "File of HBA rules, which determine who can connect from where and with which authentication method. If empty, the server uses claviger_hba.conf in the data directory, if present.")
GUC_STRING(ident_file, "", GUC_RELOAD, "File of identity maps for the HBA rules. If empty, the server uses claviger_ident.conf in the data directory, if present.")
GUC_STRING(modules, "", GUC_RELOAD, "Modules that process every login, password or request, with their options: NAME OPTION=VALUE ...; NAME ...")
GUC_BOOL(rbac, true, GUC_RELOAD, "Use roles to determine which keys a user can read and write. If this is off, only modules decide, and access that no module allows is denied to everyone except administrators.")
GUC_BOOL(audit_required, false, GUC_RELOAD, "Run a request only after the audit modules have recorded its event.")
GUC_STRING(local_policy, "", GUC_RELOAD, "Comma-separated parts of the access policy, such as hba_file, that intentionally differ from those of the other members. The value all covers every part.")
GUC_INT(module_timeout, 4000, 10, 600000, "ms", GUC_RELOAD, "Time after which a module that has not replied is terminated and the request fails.")
GUC_INT(module_login_lifetime, 3600, 0, 31536000, "s", GUC_RELOAD, "Time after which a client whose password was checked by a module must log in again, unless the module sets an expiration time; 0 means never.")
GUC_INT(module_processes, 4, 1, 64, "", GUC_RELOAD, "Maximum number of processes per module.")
GUC_BOOL(module_sandbox, true, GUC_START, "Confine modules to the files and network access that they declare. Turn this off to run modules on a system that lacks Landlock or seccomp.")

GUC_GROUP("HTTP/2")
GUC_INT(client_send_timeout, 30000, 100, 3600000, "ms", GUC_RELOAD, "Time after which a client that is not reading its responses is disconnected. gRPC streams are exempt, unless they hold up a compaction.")
GUC_INT(first_request_timeout, 60000, 0, 3600000, "ms", GUC_RELOAD, "Time allowed for a new connection to send its first permitted request, regardless of how long that request runs; 0 means no limit.")
GUC_INT(grpc_keepalive_min_time, 5000, 0, 86400000, "ms", GUC_RELOAD, "Minimum interval allowed between a client's pings.")
GUC_INT(grpc_keepalive_interval, 7200000, 0, INT32_MAX, "ms", GUC_RELOAD, "Idle time after which the server pings a client (at least 1 s); 0 disables pings.")
GUC_INT(grpc_keepalive_timeout, 20000, 0, 3600000, "ms", GUC_RELOAD, "Time after which the server closes a connection whose ping has not been acknowledged; 0 disables pings.")
GUC_INT(watch_progress_notify_interval, 600000, 100, INT32_MAX, "ms", GUC_RELOAD, "Time without events after which a progress notification is sent to watches that requested one.")
GUC_ALIAS(experimental_watch_progress_notify_interval, watch_progress_notify_interval)

GUC_GROUP("HTTP")
GUC_BOOL(enable_grpc_gateway, true, GUC_RELOAD, "Serve the JSON API under /v3/.")
GUC_STRING(cors, "", GUC_RELOAD, "Comma-separated origins whose web pages can make cross-origin requests to the HTTP API; * allows any origin, except where clients present certificates.")
GUC_STRING(host_whitelist, "", GUC_RELOAD, "Comma-separated host names that plain HTTP requests can use; * allows any. If empty, a loopback listener accepts localhost, IP addresses and the hosts in the server's URLs. It accepts other hosts for health checks and metrics and, while authentication is enabled, from clients that are not web pages. Other listeners accept any host. A metrics listener ignores this setting.")
GUC_STRING(metrics, "basic", GUC_START, "Level of detail for metrics: basic, or extensive to include the duration of each RPC.")
GUC_INT(warning_apply_duration, 100, 1, 86400000, "ms", GUC_RELOAD, "Duration above which an applied operation or a range request is counted as slow in the metrics.")
GUC_ALIAS(experimental_warning_apply_duration, warning_apply_duration)
GUC_INT(warning_unary_request_duration, 300, 1, 86400000, "ms", GUC_RELOAD, "Duration above which a request is logged with a warning, at most once per second per connection.")
GUC_ALIAS(experimental_warning_unary_request_duration, warning_unary_request_duration)
GUC_INT(http_header_timeout, 10000, 100, 600000, "ms", GUC_RELOAD, "Time allowed from the first byte of an HTTP/1.1 request to the end of its headers.")
GUC_INT(http_idle_timeout, 300000, 100, 86400000, "ms", GUC_RELOAD, "Idle time after which the server closes an HTTP/1.1 connection or pings a WebSocket.")

GUC_GROUP("Logging")
GUC_STRING(log_level, "info", GUC_RELOAD, "Minimum level to log: debug, info, warning (or warn), error, panic, fatal.")
GUC_STRING(log_format, "auto", GUC_RELOAD, "Log format: json (with etcd's fields), console (human-readable) or auto.")
GUC_INT(log_min_duration, -1, -1, 86400000, "ms", GUC_RELOAD, "Log every request and console statement that takes at least this long; 0 logs all of them, and -1 logs none.")
GUC_BOOL(update_process_title, true, GUC_RELOAD, "Show the user, address and request of each connection in ps.")
GUC_STRING(log_outputs, "stderr", GUC_START, "Comma-separated log destinations, each of which is stderr, stdout or a file name.")

/* ---- other spellings ---- */
GUC_ALIAS(experimental_snapshot_catchup_entries, snapshot_catchup_entries)
GUC_ALIAS(experimental_snapshot_catch_up_entries, snapshot_catchup_entries)
GUC_ALIAS(log_output, log_outputs)

/* ---- ignored: member ---- */
GUC_IGNORED(max_anonymous_uploads, "A token is checked before the body of its request is read.")
GUC_IGNORED(snapshot_count, "The tables are updated continuously from the log; see checkpoint_bytes.")
GUC_IGNORED(max_wals, "Log segments are recycled as soon as they are no longer needed.")
GUC_IGNORED(max_snapshots, "Log segments are recycled as soon as they are no longer needed.")
GUC_IGNORED_BOOL(initial_election_tick_advance, "A single voter elects itself immediately.")
GUC_IGNORED_BOOL(memory_mlock, "Memory is not locked.")
GUC_IGNORED_BOOL(experimental_memory_mlock, "Memory is not locked.")
GUC_IGNORED(backend_bbolt_freelist_type, "The tables do not use bbolt; see checkpoint_bytes and checkpoint_interval.")
GUC_IGNORED(experimental_backend_bbolt_freelist_type, "The tables do not use bbolt; see checkpoint_bytes and checkpoint_interval.")
GUC_IGNORED(backend_batch_interval, "The tables do not use bbolt; see checkpoint_bytes and checkpoint_interval.")
GUC_IGNORED(backend_batch_limit, "The tables do not use bbolt; see checkpoint_bytes and checkpoint_interval.")
GUC_IGNORED_BOOL(socket_reuse_port, "Listening sockets are opened once, by one process.")
GUC_IGNORED_BOOL(socket_reuse_address, "Listening sockets are opened once, by one process.")
GUC_IGNORED(raft_read_timeout, "A connection between members is closed after two election timeouts without traffic.")
GUC_IGNORED(raft_write_timeout, "A connection between members is closed after two election timeouts without traffic.")

/* ---- ignored: clustering ---- */
GUC_REFUSED(discovery, "There is no discovery service, so the member would run alone instead of joining the others.")
GUC_IGNORED(discovery_proxy, "There is no discovery service; see discovery_srv.")
GUC_REFUSED(discovery_token, "There is no discovery service, so the member would run alone instead of joining the others.")
GUC_REFUSED(discovery_endpoints, "There is no discovery service, so the member would run alone instead of joining the others.")
GUC_IGNORED(discovery_dial_timeout, "There is no discovery service; see discovery_srv.")
GUC_IGNORED(discovery_request_timeout, "There is no discovery service; see discovery_srv.")
GUC_IGNORED(discovery_keepalive_time, "There is no discovery service; see discovery_srv.")
GUC_IGNORED(discovery_keepalive_timeout, "There is no discovery service; see discovery_srv.")
GUC_IGNORED_BOOL(discovery_insecure_transport, "There is no discovery service; see discovery_srv.")
GUC_IGNORED_BOOL(discovery_insecure_skip_tls_verify, "There is no discovery service; see discovery_srv.")
GUC_IGNORED(discovery_cert, "There is no discovery service; see discovery_srv.")
GUC_IGNORED(discovery_key, "There is no discovery service; see discovery_srv.")
GUC_IGNORED(discovery_cacert, "There is no discovery service; see discovery_srv.")
GUC_IGNORED(discovery_user, "There is no discovery service; see discovery_srv.")
GUC_IGNORED(discovery_password, "There is no discovery service; see discovery_srv.")
GUC_IGNORED(discovery_fallback, "There is no discovery service; see discovery_srv.")
GUC_IGNORED_BOOL(pre_vote, "Always on.")
GUC_IGNORED(v2_deprecation, "There is no v2 store.")

/* ---- ignored: security ---- */
GUC_IGNORED(client_cert_file, "The server never connects to its own client port.")
GUC_IGNORED(client_key_file, "The server never connects to its own client port.")

/* ---- ignored: auth ---- */
GUC_IGNORED(bcrypt_cost, "Passwords are hashed with argon2id; see argon2_memory and argon2_iterations. If password_encryption is bcrypt, the cost is 10.")

/* ---- ignored: monitoring ---- */
GUC_IGNORED_BOOL(enable_pprof, "There is no equivalent of Go profiling; see log_level.")
GUC_IGNORED_BOOL(debug, "There is no equivalent of Go profiling; see log_level.")
GUC_IGNORED(logger, "There is one logger; see log_format.")
GUC_IGNORED(log_package_levels, "There is one logger; see log_level.")
GUC_IGNORED_BOOL(enable_log_rotation, "Use an external program to rotate log files. The server reopens them on reload.")
GUC_IGNORED(log_rotation_config_json, "Use an external program to rotate log files.")
GUC_IGNORED_BOOL(enable_distributed_tracing, "Traces are not sent.")
GUC_IGNORED(distributed_tracing_address, "Traces are not sent.")
GUC_IGNORED(distributed_tracing_service_name, "Traces are not sent.")
GUC_IGNORED(distributed_tracing_instance_id, "Traces are not sent.")
GUC_IGNORED(distributed_tracing_sampling_rate, "Traces are not sent.")
GUC_IGNORED_BOOL(experimental_enable_distributed_tracing, "Traces are not sent.")
GUC_IGNORED(experimental_distributed_tracing_address, "Traces are not sent.")
GUC_IGNORED(experimental_distributed_tracing_service_name, "Traces are not sent.")
GUC_IGNORED(experimental_distributed_tracing_instance_id, "Traces are not sent.")
GUC_IGNORED(experimental_distributed_tracing_sampling_rate, "Traces are not sent.")

/* ---- ignored: features and unsafe ---- */
GUC_IGNORED(compact_hash_check_time, "A corruption check runs after each start and every corrupt_check_time.")
GUC_IGNORED(experimental_compact_hash_check_time, "A corruption check runs after each start and every corrupt_check_time.")
GUC_IGNORED_BOOL(experimental_initial_corrupt_check, "A corruption check runs after each start and every corrupt_check_time.")
GUC_IGNORED_BOOL(experimental_compact_hash_check_enabled, "A corruption check runs after each start and every corrupt_check_time.")
GUC_IGNORED(compaction_batch_limit, "Compaction removes keys between batches.")
GUC_IGNORED(compaction_sleep_interval, "Compaction removes keys between batches.")
GUC_IGNORED(experimental_compaction_batch_limit, "Compaction removes keys between batches.")
GUC_IGNORED(experimental_compaction_sleep_interval, "Compaction removes keys between batches.")
GUC_IGNORED(bootstrap_defrag_threshold_megabytes, "There is nothing to defragment at startup.")
GUC_IGNORED(experimental_bootstrap_defrag_threshold_megabytes, "There is nothing to defragment at startup.")
GUC_IGNORED_BOOL(next_cluster_version_compatible, "There is one cluster version.")
GUC_IGNORED(downgrade_check_time, "There is one cluster version.")
GUC_IGNORED(experimental_downgrade_check_time, "There is one cluster version.")
GUC_IGNORED_BOOL(unsafe_no_fsync, "The log is always flushed before a response.")
GUC_IGNORED_BOOL(experimental_enable_lease_checkpoint, "The remaining time of leases is always recorded; see lease_checkpoint_interval.")
GUC_IGNORED_BOOL(experimental_enable_lease_checkpoint_persist, "The remaining time of leases is always recorded; see lease_checkpoint_interval.")
GUC_IGNORED_BOOL(experimental_stop_grpc_service_on_defrag, "There is no such mode.")
GUC_IGNORED_BOOL(experimental_txn_mode_write_with_shared_buffer, "There is no such mode.")
GUC_IGNORED_BOOL(enable_v2, "There is no v2 API and no proxy.")
GUC_IGNORED(experimental_enable_v2v3, "There is no v2 API and no proxy.")
GUC_REFUSED(proxy, "There is no proxy mode, so the member would store its own data instead of forwarding requests.")
GUC_IGNORED(proxy_failure_wait, "There is no v2 API and no proxy.")
GUC_IGNORED(proxy_refresh_interval, "There is no v2 API and no proxy.")
GUC_IGNORED(proxy_dial_timeout, "There is no v2 API and no proxy.")
GUC_IGNORED(proxy_write_timeout, "There is no v2 API and no proxy.")
GUC_IGNORED(proxy_read_timeout, "There is no v2 API and no proxy.")

/* ---- ignored: what etcd itself ignores ---- */
GUC_IGNORED_BOOL(cluster_active_size, "etcd ignores it too.")
GUC_IGNORED_BOOL(cluster_remove_delay, "etcd ignores it too.")
GUC_IGNORED_BOOL(cluster_sync_interval, "etcd ignores it too.")
GUC_IGNORED_BOOL(config, "etcd ignores it too.")
GUC_IGNORED_BOOL(force, "etcd ignores it too.")
GUC_IGNORED_BOOL(max_result_buffer, "etcd ignores it too.")
GUC_IGNORED_BOOL(max_retry_attempts, "etcd ignores it too.")
GUC_IGNORED_BOOL(peer_heartbeat_interval, "etcd ignores it too.")
GUC_IGNORED_BOOL(peer_election_timeout, "etcd ignores it too.")
GUC_IGNORED_BOOL(retry_interval, "etcd ignores it too.")
GUC_IGNORED_BOOL(snapshot, "etcd ignores it too.")
GUC_IGNORED_BOOL(v, "etcd ignores it too.")
GUC_IGNORED_BOOL(vv, "etcd ignores it too.")
GUC_IGNORED_BOOL(test.coverprofile, "etcd ignores it too.")
GUC_IGNORED_BOOL(test.outputdir, "etcd ignores it too.")

#undef GUC_GROUP
#undef GUC_ALIAS
#undef GUC_IGNORED
#undef GUC_IGNORED_BOOL
#undef GUC_REFUSED
#undef GUC_REFUSED_BOOL
