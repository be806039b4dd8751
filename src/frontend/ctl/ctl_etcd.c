/*
 * ctl_etcd.c
 *    init --etcd-config: what a new cluster takes over from the etcd it replaces.
 *
 * These are the limits that applications rely on, and the conditions for
 * clients.  Addresses, names and the members' own certificates are new.  The
 * dry run of clav_follow reports whatever still differs.
 */
#include "server.h"

/* libraries */
#include <openssl/err.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "net/tls/certinfo.h"

/* this program */
#include "../common/etcdconfig.h"
#include "ctl.h"
#include "ctl_pem.h"

static const char *const adopted_settings[] = {
	"heartbeat_interval",
	"election_timeout",
	"max_learners",
	"quota_backend_bytes",
	"max_txn_ops",
	"max_request_bytes",
	"max_concurrent_streams",
	"auto_compaction_mode",
	"auto_compaction_retention",
	"client_cert_allowed_hostname",
	"cipher_suites",
	"tls_min_version",
	"tls_max_version",
	"auth_token_ttl",
	"grpc_keepalive_min_time",
	"grpc_keepalive_interval",
	"grpc_keepalive_timeout",
	"watch_progress_notify_interval",
	"enable_grpc_gateway",
	"cors",
};

static bool is_adopted(const char *name);
static bool is_exported_list(Bytes list);

/*
 * Read options->etcd_config, and complete the options from it.  Leaves etcd's
 * values in the guc_ variables.  The result lasts until the program ends.
 */
void
ctl_etcd_adopt(CtlOptions *options)
{
	MemContext *mcx = ctl_context();
	CtlEtcd *etcd = &options->etcd;
	EtcdConfig config;
	GucInfo info;

	Assert(options->cluster != NULL);
	elog_set_process_name("clav_ctl");
	elog_set_format(LOG_FORMAT_CONSOLE);
	config = etcdconfig_load(options->etcd_config, mcx);
	etcd->flags =
		mcx_alloc(mcx, (lengthof(adopted_settings) + 1) * sizeof(char *));
	for (size_t i = 0; guc_describe(i, &info); i++)
	{
		if (is_adopted(info.name) &&
			strcmp(info.value, info.default_value) != 0)
			etcd->flags[etcd->nflags++] =
				ctl_text("--%s=%s", info.name, info.value);
	}
	etcd->trusted_cas = config.trusted_cas;
	if (is_exported_list(config.revocation_list))
		elog_warning(
			"etcd's revocation list was exported from Claviger, and cannot be taken over; use REVOKE CERTIFICATE for its entries, which the dry run of clav_follow lists");
	else
		etcd->revocation_list = config.revocation_list;
	if (!options->with_auth)
		return;
	/* etcd cannot check the argon2id hashes that would replace its own */
	etcd->flags[etcd->nflags++] = "--password_encryption=bcrypt";
	options->with_passwords |= guc_auth_token[0] != '\0';
	options->requires_certificate |= config.requires_certificate;
	etcd->ignores_common_names =
		!guc_client_cert_auth &&
		(config.trusted_cas.len > 0 || options->ca_cert != NULL);
}

static bool
is_adopted(const char *name)
{
	for (size_t i = 0; i < lengthof(adopted_settings); i++)
	{
		if (strcmp(adopted_settings[i], name) == 0)
			return true;
	}
	return false;
}

/* Is this a revocation list from `clav_follow export-crl`? */
static bool
is_exported_list(Bytes list)
{
	X509_CRL *crl =
		list.len > 0 ? d2i_X509_CRL(NULL, &list.data, (long) list.len) : NULL;
	const bool is_exported = crl != NULL && certinfo_is_exported_list(crl);

	X509_CRL_free(crl);
	ERR_clear_error();
	return is_exported;
}
