/*
 * tablelist.h
 *    The tables of the console: TABLE(symbol) for the RowSource table_SYMBOL.
 *
 * No include guard: the list is expanded where it is needed.
 */

/* tables_keys.c */
TABLE(keys)
TABLE(history)

/* tables_auth.c */
TABLE(users)
TABLE(roles)
TABLE(memberships)
TABLE(permissions)
TABLE(effective_permissions)
TABLE(prefix_limits)
TABLE(usage)

/* tables_permhistory.c */
TABLE(permission_history)

/* tables_lease.c */
TABLE(leases)
TABLE(lease_keys)

/* tables_server.c */
TABLE(sessions)
TABLE(processes)
TABLE(settings)
TABLE(hba_file_rules)
TABLE(modules)

/* tables_accounts.c */
TABLE(accounts)

/* tables_traffic.c */
TABLE(traffic)

/* tables_access.c */
TABLE(tokens)
TABLE(denials)

/* tables_credentials.c */
TABLE(session_credentials)

/* tables_procstat.c */
TABLE(watches)
TABLE(log)

/* tables_certificates.c */
TABLE(certificates)
TABLE(revoked_certificates)

/* tables_corrupt.c */
TABLE(corruption_checks)

/* tables_encryption.c */
TABLE(encryption)

/* tables_cluster.c */
TABLE(members)
TABLE(alarms)
TABLE(storage)
TABLE(metrics)
TABLE(calls)
TABLE(call_history)
