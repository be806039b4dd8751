/*
 * etcdlosslist.h
 *    The parts of the replicated state that etcd cannot keep: one line each.
 *
 *  ETCDLOSS(symbol, opens, list, title)
 *
 *  opens   clients can do more without it
 *  list    the function of backup/etcdloss.c that finds it in a snapshot
 *  title   its row in "What is lost in etcd" of doc/administration/migration.md
 *
 * No include guard: expanded where needed.
 */
ETCDLOSS(ETCDLOSS_REVOCATIONS, true, list_revocations, "A revoked certificate")
ETCDLOSS(ETCDLOSS_PERMISSIVE, true, list_permissive, "Permissive mode")
ETCDLOSS(ETCDLOSS_LIMITS, true, list_limits, "Storage limits")
ETCDLOSS(ETCDLOSS_RATE_LIMITS, true, list_rate_limits, "Rate limits")
ETCDLOSS(ETCDLOSS_QUALIFIED, true, list_qualified, "A qualified name")
ETCDLOSS(ETCDLOSS_NAMES, false, list_names, "A user or role whose name is not valid UTF-8")
ETCDLOSS(ETCDLOSS_NOLOGIN, false, list_nologin, "A user disabled with `NOLOGIN`")
ETCDLOSS(ETCDLOSS_HASHES, false, list_hashes, "A password with an argon2id hash")
ETCDLOSS(ETCDLOSS_OLD_PASSWORDS, false, list_old_passwords, "An old password retained during a password rotation")
ETCDLOSS(ETCDLOSS_TEMPORARY_ROLES, false, list_temporary_roles, "A temporary role")
ETCDLOSS(ETCDLOSS_PREDEFINED_ROLES, false, list_predefined_roles, "A predefined role other than `root`")
ETCDLOSS(ETCDLOSS_TOKENS, false, list_tokens, "A token")
ETCDLOSS(ETCDLOSS_LEASES, false, list_leases, "A lease")
ETCDLOSS(ETCDLOSS_RECORDS, false, list_records, "The usage record, the permission history, and the author and time of each revision")
