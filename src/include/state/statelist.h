/*
 * statelist.h
 *    The kinds of replicated state: one line each.
 *
 * Apply's writes to the tables, the loader, InstallSnapshot, backups, restores
 * and the corruption check all work from this list.  The recipe is "Adding
 * replicated state" in doc/internals/recipes.md.
 *
 *  STATE_KIND(symbol, digest, loss, backup, name, tag, table, records, save, load, fields)
 *
 *  digest   DIGEST_x, the hash of raftworker/corrupt/digestlist.h that covers it
 *  loss     ETCDLOSS_x, the line of backup/etcdlosslist.h that warns that etcd
 *           cannot keep it; NONE if etcd keeps it or has no use for it
 *  backup   BACKUP_x; see StateBackup in state/snapshot/statekind.h
 *  name     what tools call its records
 *  tag      marks its records in snapshots; never reuse one (8, 12 and 13 are
 *           reserved).  Kinds may share a tag if their keys differ.
 *  table    TABLE_x, where its records are on disk
 *  records  REQUIRED(key)             exactly one
 *           OPTIONAL(key)             one, unless save() appends nothing
 *           TREE(prefix, field)       one for each item of a CowTree, with the
 *                                     prefix and the item's key as its key
 *           ROW_TREE(prefix, field)   the same, where the items' keys already
 *                                     begin with the prefix
 *  save     encodes a record; see StateKindInfo
 *  load     decodes it
 *  fields   FIELD(x) for each field of StoreVersion that load() sets
 *
 * Snapshots list the kinds in this order, and the tables are loaded in the order
 * of their first lines.  The format is first, and the keys are last.  The kinds
 * in between are sorted by tag and key, as a snapshot file requires.  A record
 * belongs to the first line that it matches.
 *
 * No include guard: expanded where needed.
 */
STATE_KIND(STATE_FORMAT, MEMBERS, NONE, SEPARATE, "meta", 6, META, REQUIRED("dataFormat"), format_save, format_load, FIELD(format))
STATE_KIND(STATE_AUTH_MODE, AUTH, PERMISSIVE, IF_SAME_AUTH, "auth", 1, AUTH, REQUIRED("authEnabled"), auth_save_mode, auth_load_mode, FIELD(auth_enabled) FIELD(auth_permissive))
STATE_KIND(STATE_AUTH_REVISION, AUTH, NONE, IF_SAME_AUTH, "auth", 1, AUTH, REQUIRED("authRevision"), auth_save_revision, auth_load_revision, FIELD(auth_revision))
STATE_KIND(STATE_REVOKED_CERTS, AUTH, REVOCATIONS, ALWAYS, "auth", 1, AUTH, ROW_TREE("certificate/", revoked_certificates), revokedcert_save, revokedcert_load, FIELD(revoked_certificates))
STATE_KIND(STATE_PREFIX_LIMITS, AUTH, LIMITS, ALWAYS, "auth", 1, AUTH, TREE("limit/", prefix_limits), prefixlimit_save, prefixlimit_load, FIELD(prefix_limits))
STATE_KIND(STATE_ROLES, ROLES, NONE, IF_SAME_AUTH, "role", 2, ROLES, TREE("", roles), auth_save_role, auth_load_role, FIELD(roles))
STATE_KIND(STATE_USERS, USERS, NONE, IF_SAME_AUTH, "user", 3, USERS, TREE("", users), auth_save_user, auth_load_user, FIELD(users))
STATE_KIND(STATE_LEASES, LEASES, LEASES, MERGED, "lease", 4, LEASE, TREE("", leases), lease_save, lease_load, FIELD(leases) FIELD(lease_owners) FIELD(lease_owner_bytes))
STATE_KIND(STATE_USAGE_START, AUTH, RECORDS, IF_UNUSED, "usage", 7, AUTH, OPTIONAL("usage"), usage_save, usage_load, FIELD(usage.since_s))
STATE_KIND(STATE_USAGE, AUTH, RECORDS, IF_UNUSED, "usage", 7, AUTH, TREE("usage", usage.entries), usage_save, usage_load, FIELD(usage.entries) FIELD(usage.bytes))
STATE_KIND(STATE_REVOKED_TOKENS, AUTH, TOKENS, ALWAYS, "revoked token", 9, AUTH, ROW_TREE("withdrawn/", revoked_tokens), revokedtoken_save, revokedtoken_load, FIELD(revoked_tokens) FIELD(logout_bytes))
STATE_KIND(STATE_PERM_HISTORY, AUTH, RECORDS, ALWAYS, "permission history", 10, AUTH, ROW_TREE("history/", perm_history.rows), permhistory_save, permhistory_load, FIELD(perm_history.rows) FIELD(perm_history.last_number) FIELD(perm_history.bytes))
STATE_KIND(STATE_FOLLOW, MEMBERS, NONE, IF_SAME_REVISION, "follow", 11, META, OPTIONAL("follow"), follow_save, follow_load, FIELD(follow.phase) FIELD(follow.source_id) FIELD(follow.session) FIELD(follow.sequence) FIELD(follow.compacted) FIELD(follow.next_sub))
STATE_KIND(STATE_MEMBERS, MEMBERS, NONE, NEVER, "member", 14, MEMBER, TREE("", members), member_save, member_load, FIELD(members))
STATE_KIND(STATE_REMOVED_MEMBERS, MEMBERS, NONE, NEVER, "member", 14, MEMBER, TREE("", removed_members), member_save, member_load, FIELD(removed_members))
STATE_KIND(STATE_ALARMS, ALARMS, NONE, NEVER, "alarm", 15, ALARM, TREE("", alarms), alarm_save, alarm_load, FIELD(alarms))
STATE_KIND(STATE_TOKENS, SIMPLE_TOKENS, TOKENS, NEVER, "login", 16, AUTH, TREE("login///", logins.by_index), simpletoken_save, simpletoken_load, FIELD(logins.by_index) FIELD(logins.by_use) FIELD(logins.by_owner) FIELD(logins.by_count) FIELD(logins.bytes))
STATE_KIND(STATE_TOKEN_CUTOFF, SIMPLE_TOKENS, TOKENS, NEVER, "login", 17, AUTH, OPTIONAL("voidupto"), simpletoken_save_cutoff, simpletoken_load_cutoff, FIELD(logins.invalid_up_to))
STATE_KIND(STATE_ISSUER, SIMPLE_TOKENS, TOKENS, NEVER, "issuer", 18, AUTH, OPTIONAL("tokenIssuer"), issuer_save, issuer_load, FIELD(issuer.id) FIELD(issuer.min_revision))
STATE_KIND(STATE_KEYS, KEYS, RECORDS, SEPARATE, "key", 5, KEY, TREE("", keys), NULL, mvcc_load, FIELD(keys) FIELD(authors) FIELD(live_bytes) FIELD(history_bytes) FIELD(tombstones_due))
