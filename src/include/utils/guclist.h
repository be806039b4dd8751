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
 * start) or GUC_RELOAD (also on reload).  The sample file and doc/settings.md
 * are made from this list.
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
GUC_STRING(data_dir, "", GUC_START, "Data directory; empty means NAME.claviger in the current directory, or NAME.etcd if that exists instead.")
GUC_STRING(wal_dir, "", GUC_START, "Where etcd has its log, for an import of its data; empty means member/wal in the data directory. Claviger's own log always lies in the data directory.")
GUC_STRING(config_file, "", GUC_START, "Settings file: libconfig (name = value;), or YAML as etcd has it; empty means claviger.conf in the data directory if it is there. With a master key, this and all other files that settings name must be outside the data directory.")
GUC_STRING(listen_client_urls, "http://localhost:2379", GUC_START, "URLs to accept clients on, separated by commas (http, https, unix, unixs).")
GUC_STRING(listen_client_http_urls, "", GUC_START, "URLs for HTTP alone (JSON, metrics, health), separated by commas; with them, listen_client_urls serve gRPC alone.")
GUC_STRING(listen_metrics_urls, "", GUC_START, "Further URLs that serve /metrics and the health pages only, separated by commas.")
GUC_STRING(listen_console, "auto", GUC_START, "URLs for the console, which speaks PostgreSQL's protocol, separated by commas (postgresql, postgresqls, unix); auto means postgresql://localhost:2378 if it is free, and no port if clients have Unix sockets only.  The console also has the socket .s.PGSQL.2378 in the data directory; empty means no console at all.")
GUC_STRING(listen_web, "", GUC_START, "URLs for the console in a browser, separated by commas (https, or http on a loopback address); empty means none.")
GUC_STRING(advertise_client_urls, "http://localhost:2379", GUC_START, "URLs that member list tells clients, separated by commas; if only listen_client_urls is given, those of them that a client can connect to.")
GUC_STRING(initial_advertise_peer_urls, "http://localhost:2380", GUC_START, "Peer URLs of this member, from which its id is computed.")
GUC_STRING(initial_cluster, "", GUC_START, "First members as name=url,...; empty means this member alone.")
GUC_STRING(discovery_srv, "", GUC_START, "Domain whose SRV records _etcd-server-ssl._tcp and _etcd-server._tcp list the first members, in place of initial_cluster. Without peer_trusted_ca_file, the CAs of the system then certify members.")
GUC_STRING(discovery_srv_name, "", GUC_START, "Suffix of those services, as in _etcd-server-ssl-SUFFIX._tcp, for several clusters in one domain.")
GUC_STRING(initial_cluster_token, "etcd-cluster", GUC_START, "Token that tells clusters with the same URLs apart.")
GUC_STRING(initial_cluster_state, "new", GUC_START, "Whether the cluster is new or existing. With auto, a member without data asks the others, and founds a cluster only if none of them has data.")
GUC_BOOL(initial_auth, false, GUC_START, "Begin a new cluster with authentication on, and with the user root, who has no password yet; the same for all first members.")
GUC_STRING(initial_permissions_file, "", GUC_START, "A file of permissions, as clavsql apply takes it, with whose users and roles a new cluster begins; the same for all first members.")
GUC_BOOL(force_new_cluster, false, GUC_START, "Remove all other members at this start, because the quorum is lost for good.")
GUC_INT(heartbeat_interval, 100, 1, 50000, "ms", GUC_START, "Time between heartbeats of the leader.")
GUC_INT(election_timeout, 1000, 5, 50000, "ms", GUC_START, "Time without a leader after which a member stands for election.")
GUC_BOOL(strict_reconfig_check, true, GUC_RELOAD, "Refuse changes of members while too few members have started or are connected.")
GUC_INT(max_learners, 1, 0, 63, "", GUC_RELOAD, "Greatest number of learners in the cluster.")
GUC_ALIAS(experimental_max_learners, max_learners)
GUC_INT(quota_backend_bytes, 0, INT64_MIN, INT64_MAX, "bytes", GUC_START, "Quota on stored bytes; 0 means 2 GiB, negative means none.")
GUC_INT(max_txn_ops, 128, 1, 100000, "", GUC_START, "Greatest number of operations in a transaction.")
GUC_INT(max_request_bytes, 1572864, 1024, 104857600, "bytes", GUC_START, "Greatest size of a request.")
GUC_INT(max_concurrent_streams, 0, 0, 4294967295, "", GUC_RELOAD, "Greatest number of requests at one time on a connection; 0 means 1000, and more as the client opens watches, keepalive streams and waiting locks.")
GUC_INT(max_connections, 0, 0, 60000, "", GUC_START, "Greatest number of client connections; 0 means 10000, or fewer if the limit on processes is too low. Connections must also fit into the part of memory_limit that the data leaves. The metric claviger_max_connections has the number in force.")
GUC_INT(backend_nice, -1, -1, 19, "", GUC_START, "Added to the nice value of backends and most other processes, so that logins and new connections come before busy clients. The raft worker gets this value minus 5. -1 means 15 if the server starts alone in its CPU cgroup or autogroup, and 0 otherwise.")
GUC_INT(memory_limit, 0, 0, INT64_MAX, "bytes", GUC_START, "Memory for the whole server, which is divided among data, connections, password hashes and caches; 0 means the memory of the machine or the limit of its cgroup. Other values must be at least 64 MiB.")
GUC_INT(shared_memory_size, 0, 0, INT64_MAX, "bytes", GUC_START, "Memory for the store, of which data may take three quarters; 0 means four times the quota and 8 GiB more. memory_limit applies as well.")
GUC_BOOL(huge_pages, true, GUC_START, "Keep the store in transparent huge pages as far as the kernel has them. This saves each connection page tables and page faults.")
GUC_INT(read_snapshot_max_bytes, 0, 0, INT64_MAX, "bytes", GUC_START, "Memory that readers of old snapshots may hold before the oldest are ended; 0 means an eighth of the memory that the data leaves, at most 512 MiB.")
GUC_INT(read_snapshot_max_age, 10000, 100, 3600000, "ms", GUC_RELOAD, "Longest time one request may read one snapshot of the store.")
GUC_INT(console_max_rows, 10000000, 1, INT64_MAX, "", GUC_RELOAD, "Most rows that one query of the console may return.")
GUC_INT(snapshot_min_rate, 1048576, 1, INT64_MAX, "bytes", GUC_RELOAD, "Bytes that the receiver of a snapshot must take each second once read_snapshot_max_age is over.")
GUC_STRING(auto_compaction_mode, "periodic", GUC_START, "What auto_compaction_retention counts: periodic (time) or revision.")
GUC_STRING(auto_compaction_retention, "0", GUC_START, "History that automatic compaction leaves: hours or a duration (5m), or a number of revisions; 0 means it is off.")
GUC_INT(auto_compaction_interval, 300000, 100, 86400000, "ms", GUC_START, "Time between automatic compactions in mode revision.")

GUC_GROUP("Archive")
GUC_STRING(archive_directory, "", GUC_START, "Existing directory that gets the applied entries of the log, for point-in-time recovery; empty means no archiving.")
GUC_INT(archive_timeout, 60000, 10, 86400000, "ms", GUC_START, "Longest time that an applied entry waits before it is copied to archive_directory.")
GUC_INT(archive_max_pending_bytes, 1073741824, 65536, INT64_MAX, "bytes", GUC_START, "Bytes that may wait in the data directory while the archive fails; further entries are not archived.")

GUC_GROUP("Encryption at rest")
GUC_STRING(encryption_key_file, "", GUC_RELOAD, "File with the master key, as 64 hexadecimal digits; further lines may have earlier keys. With it, log, tables, archive and snapshots are encrypted. It is read at the start and by clav_ctl rotate-key.")
GUC_STRING(encryption_key_command, "", GUC_RELOAD, "Shell command that prints the master key, in place of encryption_key_file.")
GUC_INT(encryption_key_timeout, 10000, 100, 50000, "ms", GUC_RELOAD, "Longest wait for encryption_key_command or encryption_key_file.")
GUC_STRING(encryption_recovery_key_file, "", GUC_RELOAD, "Public half of the recovery key (RSA, PEM), whose private half opens data and backups without the master key.")
GUC_BOOL(encrypt_existing_data, false, GUC_RELOAD, "At the start, accept and encrypt a data directory that is not encrypted or that only the recovery key opens.")
GUC_BOOL(encrypt_snapshots, true, GUC_RELOAD, "Whether an encrypted member also encrypts the snapshots that clients save; if not, they have etcd's format.")

GUC_GROUP("Log and tables")
GUC_INT(raft_log_segment_bytes, 16777216, 1048576, 1073741824, "bytes", GUC_START, "Size of a segment of the raft log.")
GUC_BOOL(disk_reserve, true, GUC_START, "Reserve disk space for the recovery from a full volume, and raise NOSPACE when the volume is nearly full. If this is off, the member stops when its volume is full.")
GUC_INT(checkpoint_bytes, 67108864, 1048576, INT64_MAX, "bytes", GUC_START, "Bytes written to the tables after which they are checkpointed.")
GUC_INT(checkpoint_interval, 30000, 100, 3600000, "ms", GUC_START, "Longest time between checkpoints.")
GUC_INT(max_leases_per_user, 0, 0, INT32_MAX, "", GUC_RELOAD, "Leases that a user without the role root may have; 0 means one for each 8 KiB of the quota, at most a million.")
GUC_INT(lease_checkpoint_interval, 300000, 1000, 86400000, "ms", GUC_RELOAD, "Time without a keepalive after which the rest of a lease is noted in the log.")
GUC_INT(worker_restart_pause, 5000, 0, 60000, "ms", GUC_RELOAD, "Longest pause before a raft worker that ends again and again is started anew.")
GUC_INT(worker_stall_timeout, -1, -1, 86400000, "ms", GUC_RELOAD, "Time after which a stalled raft worker or auxiliary process is replaced, 10 s at least; 0 means never, and -1 means 60 s for the raft worker and 5 s for the others.")
GUC_INT(persist_queue_bytes, 0, 0, INT64_MAX, "bytes", GUC_START, "Bytes that may wait to be written to the tables; 0 means between 1 and 64 MiB, depending on memory_limit.")
GUC_INT(snapshot_send_rate, 536870912, 65536, INT64_MAX, "bytes", GUC_RELOAD, "Bytes a second at which a snapshot is sent to a member that lags or joins.")
GUC_INT(corrupt_check_time, 300000, 0, INT32_MAX, "ms", GUC_RELOAD, "Time between corruption checks, which compare the members of a cluster; 0 means that this member requests none, not even after its start.")
GUC_ALIAS(experimental_corrupt_check_time, corrupt_check_time)
GUC_INT(snapshot_catchup_entries, 5000, 0, 100000000, "", GUC_START, "Log entries kept behind a checkpoint for slow members.")

GUC_GROUP("TLS of the client port")
GUC_STRING(cert_file, "", GUC_RELOAD, "Certificate of the client port (PEM, with its chain).")
GUC_STRING(key_file, "", GUC_RELOAD, "Private key of the client port (PEM).")
GUC_BOOL(auto_tls, false, GUC_START, "Make a self-signed certificate for TLS if cert_file and key_file are not given; it is kept in the data directory, which must not be encrypted.")
GUC_INT(self_signed_cert_validity, 1, 1, 100, "", GUC_START, "Years for which the certificate of auto_tls is valid.")
GUC_BOOL(client_cert_auth, false, GUC_RELOAD, "Demand client certificates and take their CN as user name.")
GUC_STRING(trusted_ca_file, "", GUC_RELOAD, "CA certificates that client certificates are checked against.")
GUC_BOOL(client_cert_optional, false, GUC_RELOAD, "While authentication is on, let clients connect without a certificate; HBA rules decide which users need one.")
GUC_STRING(client_crl_file, "", GUC_RELOAD, "Revocation list for client certificates.")
GUC_STRING(client_cert_allowed_hostname, "", GUC_RELOAD, "Subject alternative names that client certificates must have, separated by commas.")
GUC_STRING(cipher_suites, "", GUC_RELOAD, "Cipher suites, separated by commas; empty means OpenSSL's choice. Those without forward secrecy are left out.")
GUC_STRING(tls_min_version, "TLS1.2", GUC_RELOAD, "Lowest TLS version: TLS1.2 or TLS1.3.")
GUC_STRING(tls_max_version, "", GUC_RELOAD, "Highest TLS version; empty means no limit.")
GUC_INT(handshake_timeout, 10000, 100, 600000, "ms", GUC_RELOAD, "Time for TLS handshake and first bytes of a new connection.")
GUC_INT(reserved_connections, 8, 0, 100, "", GUC_START, "Connections beyond max_connections that only users with the role root may keep.")
GUC_INT(max_connections_per_user, 0, 0, 60000, "", GUC_RELOAD, "Greatest number of client connections of a user without the role root, at each member; 0 means nine tenths of the connections that currently fit.")
GUC_INT(max_anonymous_per_address, 0, 0, 60000, "", GUC_RELOAD, "Greatest number of connections without an identity that are served for one address; 0 means any number while the server has room.")
GUC_INT(max_anonymous_uploads, 0, 0, 60000, "", GUC_RELOAD, "Greatest number of connections without an identity that may hold more than 256 kB at one time; others wait. 0 means up to 64, depending on free memory.")
GUC_STRING(load_balancers, "", GUC_RELOAD, "Addresses and networks, separated by commas, whose connections are not limited by address.")
GUC_STRING(proxy_protocol_ports, "", GUC_RELOAD, "Ports, separated by commas, on which every connection from load_balancers must begin with a PROXY protocol header that names its client.")
GUC_INT(max_handshakes, 200, 1, 60000, "", GUC_RELOAD, "Greatest number of connections that have not finished their handshake.")

GUC_GROUP("Peers")
GUC_STRING(listen_peer_urls, "", GUC_START, "URLs to accept other members on, separated by commas; empty means initial_advertise_peer_urls, as soon as there are other members.")
GUC_STRING(peer_cert_file, "", GUC_RELOAD, "Certificate that this member shows to other members (PEM, with its chain).")
GUC_STRING(peer_key_file, "", GUC_RELOAD, "Private key of peer_cert_file (PEM).")
GUC_STRING(peer_client_cert_file, "", GUC_RELOAD, "Certificate that this member shows when it dials; empty means peer_cert_file.")
GUC_STRING(peer_client_key_file, "", GUC_RELOAD, "Private key of peer_client_cert_file (PEM).")
GUC_STRING(peer_trusted_ca_file, "", GUC_RELOAD, "CA certificates that the certificates of members are checked against, in both directions.")
GUC_BOOL(peer_client_cert_auth, false, GUC_RELOAD, "Demand a certificate of a member that dials; peer_trusted_ca_file alone does that too.")
GUC_STRING(peer_crl_file, "", GUC_RELOAD, "Revocation list for the certificates of members.")
GUC_STRING(peer_cert_allowed_cn, "", GUC_RELOAD, "Common names of which a member's certificate must have one, separated by commas.")
GUC_STRING(peer_cert_allowed_hostname, "", GUC_RELOAD, "Subject alternative names of which a member's certificate must have one, separated by commas.")
GUC_BOOL(peer_skip_client_san_verification, false, GUC_RELOAD, "Accept a member that dials from an address which its certificate does not name.")
GUC_ALIAS(experimental_peer_skip_client_san_verification, peer_skip_client_san_verification)
GUC_BOOL(set_member_localaddr, false, GUC_START, "Dial other members from an IP address in initial_advertise_peer_urls, instead of the address that the route gives.")
GUC_ALIAS(experimental_set_member_localaddr, set_member_localaddr)
GUC_STRING(feature_gates, "", GUC_START, "Feature gates of etcd, as NAME=BOOLEAN with commas; SetMemberLocalAddr sets set_member_localaddr, and the others are ignored.")
GUC_BOOL(peer_auto_tls, false, GUC_START, "Encrypt with a self-signed certificate if peer_cert_file is not given; this authenticates no member.")
GUC_BOOL(peer_allow_unauthenticated, false, GUC_START, "Allow members without checked certificates on other than loopback addresses; every host that reaches the peer port can then read and change all data.")

GUC_GROUP("Authentication")
GUC_STRING(auth_token, "simple", GUC_START, "Token provider: simple; jwt,sign-method=METHOD,pub-key=FILE,priv-key=FILE,ttl=TIME; or empty for certificates only.")
GUC_INT(auth_token_ttl, 300, 1, 31536000, "s", GUC_START, "Idle time after which a simple token opens no new request; running watches go on.")
GUC_BOOL(token_expiry_ends_streams, false, GUC_RELOAD, "End watches, keepalive streams and waiting locks when their token expires, so that the client must log in again.")
GUC_INT(auth_max_staleness, 60, -1, 31536000, "s", GUC_RELOAD, "Time for which a member that cannot reach the leader authorizes serializable reads and new watches by the permissions that it knows; 0: it always checks with the leader; -1: no limit.")
GUC_INT(token_cache_size, 65536, 256, 16777216, "", GUC_START, "Simple tokens that the cluster holds.")
GUC_INT(token_max_per_user, 10000, 1, 16777216, "", GUC_START, "Tokens that one user may hold.")
GUC_STRING(password_encryption, "argon2id", GUC_RELOAD, "Hash of new passwords: argon2id, or bcrypt to keep a way back to etcd. With bcrypt, logins replace no hash.")
GUC_INT(argon2_memory, 19456, 8, 4194304, "KiB", GUC_RELOAD, "Memory of one password hash.")
GUC_INT(argon2_iterations, 2, 1, 1000, "", GUC_RELOAD, "Passes of one password hash.")
GUC_INT(argon2_parallelism, 1, 1, 64, "", GUC_RELOAD, "Lanes of one password hash.")
GUC_INT(password_grace, 0, 0, 31536000, "s", GUC_RELOAD, "Time for which the earlier password of a user works after a change, so that programs can get the new one one after the other.")
GUC_BOOL(core_files, false, GUC_START, "Let crashed processes write core files, as far as ulimit -c allows. They may contain values, passwords and keys.")
GUC_BOOL(backend_sandbox, true, GUC_START, "Forbid the processes that serve clients all system calls that serving does not need. Without it the server also starts where the system has no such filter (seccomp).")
GUC_BOOL(worker_sandbox, true, GUC_START, "Confine the raft worker to its data, the archive, its certificates and the network, as far as the kernel allows.")
GUC_BOOL(memory_encryption, true, GUC_START, "Encrypt values in shared memory, so that the process of a connection can read only what its client may read.")
GUC_INT(auth_hash_slots, 0, 0, 1024, "", GUC_START, "Password hashes computed at one time on this machine; 0 means one for each CPU that the server may use, as far as memory_limit allows.")
GUC_INT(auth_hash_queue, 1000, 1, 1000000, "", GUC_START, "Logins that may wait for a password hash.")

GUC_STRING(hba_file, "", GUC_RELOAD, "HBA rules: which user may connect from where, and with which authentication method; empty means claviger_hba.conf in the data directory if it is there.")
GUC_STRING(ident_file, "", GUC_RELOAD, "Identity maps for the HBA rules; empty means claviger_ident.conf in the data directory if it is there.")
GUC_STRING(modules, "", GUC_RELOAD, "Modules that every login, password or request goes through, with their options: NAME OPTION=VALUE ...; NAME ...")
GUC_BOOL(rbac, true, GUC_RELOAD, "Let the roles of users decide which keys they may read and write; otherwise modules decide alone, and what none of them allows is denied to all but administrators.")
GUC_BOOL(audit_required, false, GUC_RELOAD, "Respond to a request only when the modules that keep an audit have its event.")
GUC_STRING(local_policy, "", GUC_RELOAD, "Parts of the access policy that are meant to differ from those of the other members, such as hba_file, separated by commas; or all.")
GUC_INT(module_timeout, 4000, 10, 600000, "ms", GUC_RELOAD, "Time after which a module that has not replied is ended, and the request fails.")
GUC_INT(module_login_lifetime, 3600, 0, 31536000, "s", GUC_RELOAD, "Time after which a client whose password a module has checked must log in again, if the module sets no end; 0 means never.")
GUC_INT(module_processes, 4, 1, 64, "", GUC_RELOAD, "Greatest number of processes of one module.")
GUC_BOOL(module_sandbox, true, GUC_START, "Confine modules to the files and the network that they declare. Without it modules also start where the system has no Landlock or no seccomp.")

GUC_GROUP("HTTP/2")
GUC_INT(client_send_timeout, 30000, 100, 3600000, "ms", GUC_RELOAD, "Time after which a client that reads nothing of its responses is disconnected.")
GUC_INT(first_request_timeout, 60000, 0, 3600000, "ms", GUC_RELOAD, "Time for a new connection to send a request that is permitted, however long that request then runs; 0 means any.")
GUC_INT(grpc_keepalive_min_time, 5000, 0, 86400000, "ms", GUC_RELOAD, "Shortest time a client may leave between pings.")
GUC_INT(grpc_keepalive_interval, 7200000, 0, INT32_MAX, "ms", GUC_RELOAD, "Idle time after which the server pings a client, 1 s at least; 0 means no pings.")
GUC_INT(grpc_keepalive_timeout, 20000, 0, 3600000, "ms", GUC_RELOAD, "Time after which an unacknowledged ping closes the connection; 0 means no pings.")
GUC_INT(watch_progress_notify_interval, 600000, 100, INT32_MAX, "ms", GUC_RELOAD, "Time without events after which a watch that has requested it gets a progress notification.")
GUC_ALIAS(experimental_watch_progress_notify_interval, watch_progress_notify_interval)

GUC_GROUP("HTTP")
GUC_BOOL(enable_grpc_gateway, true, GUC_RELOAD, "Serve the API in JSON under /v3/.")
GUC_STRING(cors, "", GUC_RELOAD, "Foreign origins whose web pages may use the HTTP API, separated by commas; * means any, but not where clients show certificates.")
GUC_STRING(host_whitelist, "", GUC_RELOAD, "Host names under which plain HTTP requests are served, separated by commas; * means any.  If it is empty, a loopback listener accepts localhost, IP addresses and the hosts of the server's URLs, and while authentication is on also other hosts from clients that are not web pages; other listeners accept any.")
GUC_STRING(metrics, "basic", GUC_START, "Metrics: basic, or extensive for times of each RPC as well.")
GUC_INT(warning_apply_duration, 100, 1, 86400000, "ms", GUC_RELOAD, "Time after which an applied operation or a range counts as slow in the metrics.")
GUC_ALIAS(experimental_warning_apply_duration, warning_apply_duration)
GUC_INT(warning_unary_request_duration, 300, 1, 86400000, "ms", GUC_RELOAD, "Time after which a request is logged with a warning, at most once a second for each connection.")
GUC_ALIAS(experimental_warning_unary_request_duration, warning_unary_request_duration)
GUC_INT(http_header_timeout, 10000, 100, 600000, "ms", GUC_RELOAD, "Time from the first byte of an HTTP/1.1 request to the end of its headers.")
GUC_INT(http_idle_timeout, 300000, 100, 86400000, "ms", GUC_RELOAD, "Idle time after which an HTTP/1.1 connection is closed, and a WebSocket pinged.")

GUC_GROUP("Logging")
GUC_STRING(log_level, "info", GUC_RELOAD, "Lowest level logged: debug, info, warning (or warn), error, panic, fatal.")
GUC_STRING(log_format, "auto", GUC_RELOAD, "Format of log lines: json with etcd's fields, console for people, or auto.")
GUC_INT(log_min_duration, -1, -1, 86400000, "ms", GUC_RELOAD, "Log each request and console statement that takes at least this time; 0 logs all, -1 none.")
GUC_BOOL(update_process_title, true, GUC_RELOAD, "Show the user, address and request of each connection in ps.")
GUC_STRING(log_outputs, "stderr", GUC_START, "Where log lines go: stderr, stdout and files, separated by commas.")

/* ---- other spellings ---- */
GUC_ALIAS(experimental_snapshot_catchup_entries, snapshot_catchup_entries)
GUC_ALIAS(experimental_snapshot_catch_up_entries, snapshot_catchup_entries)
GUC_ALIAS(log_output, log_outputs)

/* ---- ignored: member ---- */
GUC_IGNORED(snapshot_count, "The tables follow the log all the time; see checkpoint_bytes.")
GUC_IGNORED(max_wals, "Log segments are recycled as soon as nothing needs them.")
GUC_IGNORED(max_snapshots, "Log segments are recycled as soon as nothing needs them.")
GUC_IGNORED_BOOL(initial_election_tick_advance, "A single voter elects itself at once.")
GUC_IGNORED_BOOL(memory_mlock, "Memory is not locked.")
GUC_IGNORED_BOOL(experimental_memory_mlock, "Memory is not locked.")
GUC_IGNORED(backend_bbolt_freelist_type, "The tables are in Berkeley DB; see checkpoint_bytes and checkpoint_interval.")
GUC_IGNORED(experimental_backend_bbolt_freelist_type, "The tables are in Berkeley DB; see checkpoint_bytes and checkpoint_interval.")
GUC_IGNORED(backend_batch_interval, "The tables are in Berkeley DB; see checkpoint_bytes and checkpoint_interval.")
GUC_IGNORED(backend_batch_limit, "The tables are in Berkeley DB; see checkpoint_bytes and checkpoint_interval.")
GUC_IGNORED_BOOL(socket_reuse_port, "Listening sockets are opened once, by one process.")
GUC_IGNORED_BOOL(socket_reuse_address, "Listening sockets are opened once, by one process.")
GUC_IGNORED(raft_read_timeout, "A connection between members ends after two election timeouts of silence.")
GUC_IGNORED(raft_write_timeout, "A connection between members ends after two election timeouts of silence.")

/* ---- ignored: clustering ---- */
GUC_REFUSED(discovery, "No cluster is discovered: the member would run alone, beside those it was to join.")
GUC_IGNORED(discovery_proxy, "There is no discovery service; see discovery_srv.")
GUC_REFUSED(discovery_token, "No cluster is discovered: the member would run alone, beside those it was to join.")
GUC_REFUSED(discovery_endpoints, "No cluster is discovered: the member would run alone, beside those it was to join.")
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
GUC_IGNORED(client_cert_file, "The server never dials its own client port.")
GUC_IGNORED(client_key_file, "The server never dials its own client port.")

/* ---- ignored: auth ---- */
GUC_IGNORED(bcrypt_cost, "Passwords are hashed with argon2id; see argon2_memory and argon2_iterations. With password_encryption bcrypt the cost is 10.")

/* ---- ignored: monitoring ---- */
GUC_IGNORED_BOOL(enable_pprof, "Go profiling has no counterpart; see log_level.")
GUC_IGNORED_BOOL(debug, "Go profiling has no counterpart; see log_level.")
GUC_IGNORED(logger, "There is one logger; see log_format.")
GUC_IGNORED(log_package_levels, "There is one logger; see log_level.")
GUC_IGNORED_BOOL(enable_log_rotation, "Log files are rotated by other programs, and opened again on reload.")
GUC_IGNORED(log_rotation_config_json, "Log files are rotated by other programs.")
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
GUC_IGNORED(bootstrap_defrag_threshold_megabytes, "There is nothing to defragment at start.")
GUC_IGNORED(experimental_bootstrap_defrag_threshold_megabytes, "There is nothing to defragment at start.")
GUC_IGNORED_BOOL(next_cluster_version_compatible, "There is one cluster version.")
GUC_IGNORED(downgrade_check_time, "There is one cluster version.")
GUC_IGNORED(experimental_downgrade_check_time, "There is one cluster version.")
GUC_IGNORED_BOOL(unsafe_no_fsync, "The log is always flushed before a response.")
GUC_IGNORED_BOOL(experimental_enable_lease_checkpoint, "The remaining time of leases is always noted; see lease_checkpoint_interval.")
GUC_IGNORED_BOOL(experimental_enable_lease_checkpoint_persist, "The remaining time of leases is always noted; see lease_checkpoint_interval.")
GUC_IGNORED_BOOL(experimental_stop_grpc_service_on_defrag, "There is no such mode.")
GUC_IGNORED_BOOL(experimental_txn_mode_write_with_shared_buffer, "There is no such mode.")
GUC_IGNORED_BOOL(enable_v2, "There is no v2 API and no proxy.")
GUC_IGNORED(experimental_enable_v2v3, "There is no v2 API and no proxy.")
GUC_REFUSED(proxy, "There is no proxy: the member would keep data of its own instead of passing requests on.")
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
