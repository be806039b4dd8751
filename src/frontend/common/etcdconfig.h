/*
 * etcdconfig.h
 *    Reads the configuration of an etcd member, for the option --etcd-config.
 */
#ifndef FRONTEND_COMMON_ETCDCONFIG_H
#define FRONTEND_COMMON_ETCDCONFIG_H

#include "lib/bytes.h"
#include "utils/mmgr.h"

typedef struct EtcdConfig
{
	bool requires_certificate; /* on its TLS listeners */
	Bytes trusted_cas;		   /* the contents of trusted-ca-file, or empty */
	Bytes revocation_list;	   /* the same for client-crl-file */
	bool checks_peers;		   /* on its TLS peer listeners */
	/* the peers' CA also issues client certificates, or it cannot be read */
	bool may_take_clients_for_peers;
} EtcdConfig;

/*
 * Assign etcd's settings to the guc_ variables, and the defaults to all others.
 * The file is etcd's YAML file, a list of its flags and ETCD_ variables, or the
 * contents of /proc/PID/cmdline and /proc/PID/environ.  A file that a setting
 * names is looked for beside it first.  A NULL path gives the defaults.  The
 * result is in mcx.  FATAL on failure.
 */
extern EtcdConfig etcdconfig_load(const char *path, MemContext *mcx);

#endif /* FRONTEND_COMMON_ETCDCONFIG_H */
