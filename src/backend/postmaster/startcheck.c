/*
 * startcheck.c
 *    claviger --check: would a start with these settings succeed?
 *
 * main() has read and checked the settings themselves.  This file checks what
 * they name: addresses, certificates, log files, HBA rules, modules, keys and
 * the data directory.  It changes nothing, but for what modules do at their
 * start. It does not check whether a port is free, because a server may be
 * running with the same settings.
 */
#include "server.h"

/* system */
#include <time.h>
#include <unistd.h>

/* lib and utils */
#include "lib/errtext.h"
#include "lib/file_utils.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/runchild.h"

/* this layer and below */
#include "authn/module/manager.h"
#include "backup/etcddir.h"
#include "certcheck.h"
#include "hbareload.h"
#include "initialperms.h"
#include "machine.h"
#include "memberpolicy_inputs.h"
#include "net/listen.h"
#include "net/tls/expiry.h"
#include "postmaster/admission/clientaddr.h"
#include "postmaster/postmaster.h"
#include "postmaster/tlsreload.h"
#include "raftworker/bootstrap/encrypt.h"
#include "raftworker/transport/peer.h"
#include "raftworker/worker.h"
#include "session/sandbox.h"
#include "tokencheck.h"

typedef bool (*UrlCheck)(const char *urls, ListenerUse use, char *error,
						 size_t error_size);

static bool check_client_files(const void *arg, char *error, size_t error_size);
static bool check_listen_urls(UrlCheck check);
static bool check_ports(const char *urls, ListenerUse use, char *error,
						size_t error_size);
static bool check_certificates(void);
static bool check_peers(const char *listed_urls);
static bool check_log_files(void);
static void check_archive(void);
static bool check_tokens(void);
static bool check_rules(void);
static bool check_sandbox(void);
static bool check_keys(void);
static bool check_data_dir(void);
static bool is_empty(const char *data_dir);

int
startcheck_run(void)
{
	MemContext *mcx = mcx_create(NULL, "first members");
	bool has_addresses;
	bool has_certificates;
	bool has_log_files;
	bool has_tokens;
	bool has_data_dir;

	/* ignore log_level, which is meant for the running server */
	elog_set_level(LOG_LEVEL_INFO);
	/* check all of these, so that one run reports all errors */
	has_addresses = check_listen_urls(listen_check);
	has_certificates = check_certificates();
	has_log_files = check_log_files();
	has_tokens = check_tokens();
	check_archive();
	machine_set_budget("");
	/* the next two may end the process */
	has_data_dir = check_data_dir();
	has_certificates &= check_peers(has_data_dir && is_empty(guc_data_dir) ?
										bootstrap_listed_urls(mcx) :
										NULL);
	mcx_destroy(mcx);
	/*
	 * the rules last: a module may create its file, which must belong to the
	 * owner of the data directory
	 */
	if (!has_data_dir || !has_addresses || !has_certificates ||
		!has_log_files || !has_tokens || !check_rules() || !check_sandbox() ||
		!check_keys())
		return 1;
	if (!datadir_is_initialised(guc_data_dir))
		initialperms_read();
	if (etcddir_exists(guc_data_dir) && !datadir_is_initialised(guc_data_dir))
		import_check(guc_data_dir);
	printf("claviger: these settings are valid; data directory \"%s\"\n",
		   guc_data_dir);
	return 0;
}

/*
 * clav_ctl reports success for an empty member that waits for others, but the
 * server opens its listeners and loads its files only after the wait.  A child
 * checks the files, so that the postmaster holds no private key.
 */
void
startcheck_before_waiting(void)
{
	char error[1024];

	if (!check_listen_urls(check_ports))
		elog_fatal("could not listen for clients");
	if (!run_in_child(check_client_files, NULL, error, sizeof(error)))
		elog_fatal("%s", error);
}

/* A ChildFn: check the files that the server needs to admit clients. */
static bool
check_client_files(const void *arg, char *error, size_t error_size)
{
	return (check_certificates() && check_tokens() && check_rules()) ||
		   errtext_fail(error, error_size, "the configuration is invalid");
}

/* Apply the check to each setting that has listen URLs.  True if all pass. */
static bool
check_listen_urls(UrlCheck check)
{
	const struct
	{
		const char *urls;
		ListenerUse use;
	} lists[] = {
		{guc_listen_client_urls, LISTENER_FOR_ALL},
		{guc_listen_client_http_urls, LISTENER_FOR_HTTP},
		{guc_listen_metrics_urls, LISTENER_FOR_METRICS},
		{strcmp(guc_listen_console, "auto") == 0 ? "" : guc_listen_console,
		 LISTENER_FOR_CONSOLE},
		{guc_listen_web, LISTENER_FOR_WEB},
	};
	char error[1024];
	bool is_good = true;

	for (size_t i = 0; i < lengthof(lists); i++)
	{
		if (lists[i].urls[0] == '\0' ||
			check(lists[i].urls, lists[i].use, error, sizeof(error)))
			continue;
		elog_error("%s", error);
		is_good = false;
	}
	return is_good;
}

/*
 * A UrlCheck: are the ports free?  A host that is not an address of this
 * machine passes, because it may become one while the member waits.
 */
static bool
check_ports(const char *urls, ListenerUse use, char *error, size_t error_size)
{
	Listener listeners[MAX_LISTENERS];
	int n;

	if (!listen_check(urls, use, error, error_size))
		return true;
	n = listen_open(urls, use, listeners, lengthof(listeners), error,
					error_size);
	listen_close(listeners, n);
	return n >= 0;
}

/*
 * If a listener needs TLS: can certificates and key be loaded?  Logs why not.
 */
static bool
check_certificates(void)
{
	char error[1024];
	TlsContext *tls;

	/* a wrong setting was refused before; with auto_tls the start makes one */
	if (guc_cert_file[0] == '\0')
		return true;
	/* https:// and unixs:// */
	if (strstr(guc_listen_client_urls, "s://") == NULL &&
		strstr(guc_listen_client_http_urls, "s://") == NULL &&
		strstr(guc_listen_metrics_urls, "s://") == NULL &&
		strstr(guc_listen_console, "s://") == NULL &&
		strstr(guc_listen_web, "s://") == NULL)
		return true;
	tls = tlsreload_load(error, sizeof(error));
	if (tls == NULL || !tlsreload_check_key(tls, error, sizeof(error)))
	{
		tls_context_destroy(tls);
		elog_error("%s", error);
		return false;
	}
	/* the server also starts with an expired certificate */
	expiry_warn(tls_context_validity(tls), time(NULL));
	certcheck_client_port(tls);
	tls_context_destroy(tls);
	return true;
}

/*
 * The tables stay closed, so the settings tell whether there are other members.
 * A member that is alone starts in spite of wrong peer settings.  listed_urls:
 * see certcheck_peers().
 */
static bool
check_peers(const char *listed_urls)
{
	bool has_peers = bootstrap_names_other_members();
	char error[1024];

	if (!has_peers && guc_listen_peer_urls[0] == '\0' &&
		guc_peer_cert_file[0] == '\0')
		return true;
	if (peer_check(has_peers, error, sizeof(error)))
		return certcheck_peers(has_peers, listed_urls);
	if (has_peers)
		elog_error("%s", error);
	else
		elog_warning("this member can start only as a single server: %s",
					 error);
	return !has_peers;
}

/* Can all log files be written?  Logs each one that cannot. */
static bool
check_log_files(void)
{
	char outputs[PATH_MAX];
	char *rest = outputs;
	char *output;
	bool is_good = true;

	snprintf(outputs, sizeof(outputs), "%s", guc_log_outputs);
	while ((output = strsep(&rest, ",")) != NULL)
	{
		if (output[0] == '\0' || !elog_is_file(output) ||
			file_may_write(output, false))
			continue;
		elog_error("could not write log file \"%s\": %m", output);
		is_good = false;
	}
	return is_good;
}

/* Only a warning, because the server starts while its archive fails. */
static void
check_archive(void)
{
	if (guc_archive_directory[0] != '\0' &&
		access(guc_archive_directory, W_OK) != 0)
		elog_warning("could not write to archive_directory \"%s\": %m",
					 guc_archive_directory);
}

static bool
check_tokens(void)
{
	char error[1024];

	if (tokencheck_setting(error, sizeof(error)))
		return true;
	elog_error("%s", error);
	return false;
}

static bool
check_rules(void)
{
	char error[1024];

	module_find_program();
	if (clientaddr_check_setting(error, sizeof(error)) &&
		memberpolicy_inputs_check_setting(error, sizeof(error)) &&
		hbareload_check(error, sizeof(error)))
		return true;
	elog_error("%s", error);
	return false;
}

/* Does the system let backends install their filter? */
static bool
check_sandbox(void)
{
	char error[1024];

	if (sandbox_prepare(error, sizeof(error)))
		return true;
	elog_write(LOG_LEVEL_ERROR, NULL, SANDBOX_HINT, "%s", error);
	return false;
}

/* Ends the process with an explanation if the keys do not fit the data. */
static bool
check_keys(void)
{
	char error[PATH_MAX + 256];

	if (!encrypt_load_keys(error, sizeof(error)))
	{
		elog_error("%s", error);
		return false;
	}
	if (datadir_is_initialised(guc_data_dir))
		encrypt_check_data_dir(guc_data_dir);
	else
		encrypt_check_empty_dir(guc_data_dir);
	return true;
}

/*
 * Ends the process with an explanation if the directory holds something else.
 */
static bool
check_data_dir(void)
{
	if (!file_may_write(guc_data_dir, true))
	{
		elog_error("could not write data directory \"%s\": %m", guc_data_dir);
		return false;
	}
	if (access(guc_data_dir, F_OK) == 0)
		datadir_check_owner(guc_data_dir);
	if (datadir_is_initialised(guc_data_dir))
		import_check_etcd_files(guc_data_dir);
	return true;
}

/* Would a start take the members from the settings? */
static bool
is_empty(const char *data_dir)
{
	return !datadir_is_initialised(data_dir) && !etcddir_exists(data_dir);
}
