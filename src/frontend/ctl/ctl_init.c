/*
 * ctl_init.c
 *    clav_ctl init: prepares a data directory and its configuration.
 *
 * The server itself creates the tables and the log (claviger --init-only), so
 * that only one program knows their format.  clav_ctl adds the sample settings
 * file and, with --tls, certificates and the settings that use them.  These
 * go into the configuration directory if there is one, as with --encrypt.
 */
#include "server.h"

/* system */
#include <err.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "lib/filetrust.h"
#include "lib/pathwalk.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/hba/hba.h"
#include "backup/etcddir.h"
#include "common/modulewire.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/worker.h"

/* this program */
#include "../common/configdir.h"
#include "ctl.h"
#include "ctl_pem.h"

/* what clav_ctl init --tls creates, for the settings and for the user */
typedef struct TlsSetup
{
	const char *dir;
	const char *hosts;
	const char *endpoint; /* a URL that the server's certificate covers */
	const char *listen;	  /* the URL to listen on */
} TlsSetup;

static void check_options(const CtlOptions *options);
static bool is_prefix_list(const char *list);
static void check_cluster_options(const CtlOptions *options);
static void check_directories(const CtlOptions *options);
static int init_server(const CtlOptions *options);
static void check_server(const CtlOptions *options, const char *dir,
						 const char *path);
static void check_existing_settings(const CtlOptions *options,
									const char *path);
static void check_existing_data(const CtlOptions *options);
static int init_members(const CtlOptions *options);
static void plan_tls(const CtlOptions *options, const char *dir, TlsSetup *tls);
static bool create_tls(const TlsSetup *tls);
static bool write_settings(const char *path, const Buf *added);
static void put_sandbox_setting(Buf *out, const char *name, bool is_on);
static void put_tls_settings(Buf *out, const TlsSetup *tls);
static void print_tls_steps(const TlsSetup *tls);

/* clav_ctl init.  Returns the exit status. */
int
ctl_init(const CtlOptions *options)
{
	umask(077);
	check_options(options);
	check_cluster_options(options);
	if (options->old_member != NULL && options->new_member == NULL)
		return ctl_cluster_remove(options);
	if (options->new_member == NULL)
		check_directories(options);
	if (options->cluster != NULL || options->new_member != NULL)
		return init_members(options);
	return init_server(options);
}

/* Keep a server from starting in this directory without its settings. */
void
ctl_require_config_file(const char *data_dir)
{
	(void) datadir_create(data_dir);
	must(datadir_has(data_dir, EXTERNAL_FILE) ||
			 (errno = datadir_touch(data_dir, EXTERNAL_FILE)) == 0,
		 "write to", data_dir);
}

/*
 * End the program if this is the parent of members' directories.  Taken for a
 * data directory, it would become a server without TLS or authentication.
 */
void
ctl_reject_cluster_dir(const char *data_dir)
{
	if (!datadir_has(data_dir, MARKER_FILE) &&
		(datadir_has(data_dir, CTL_ADMIN_DIR "/members") ||
		 *ctl_glob(data_dir, "*/" EXTERNAL_FILE) != NULL))
		ctl_fail(
			"%s contains the directories of a cluster's members; specify the directory of one member",
			data_dir);
}

/* Append the sample settings file.  This resets all settings to defaults. */
void
ctl_put_sample_settings(Buf *out)
{
	char *text;
	size_t len;
	FILE *stream = open_memstream(&text, &len);

	must(stream != NULL, "generate", SETTINGS_FILE);
	guc_init_defaults();
	guc_print_sample(stream);
	must(fclose(stream) == 0, "generate", SETTINGS_FILE);
	buf_append(out, text, len);
	free(text);
}

/* End the program if the options do not go together. */
static void
check_options(const CtlOptions *options)
{
	if (options->with_auth && options->new_member != NULL)
		errx(
			CTL_USAGE,
			"--auth cannot be used with --add, which copies the authentication settings of the other members");
	if (options->with_auth && options->cluster == NULL && !options->with_tls)
		errx(CTL_USAGE, "--auth requires --tls or --cluster");
	if (options->audit_file != NULL && !options->with_auth)
		errx(CTL_USAGE, "--audit-file requires --auth");
	if (options->audit_reads != NULL && !options->with_auth)
		errx(CTL_USAGE, "--audit-reads requires --auth");
	if (options->audit_reads != NULL && !is_prefix_list(options->audit_reads))
		errx(
			CTL_USAGE,
			"--audit-reads needs prefixes such as /pay/,/hr/ without spaces, quotes, semicolons or backslashes");
	if (options->audit_reads != NULL && ctl_has_own_modules(options))
		errx(
			CTL_USAGE,
			"--modules replaces the audit log, so it cannot be used with --audit-reads");
	if (options->source_dir != NULL && options->new_member == NULL)
		errx(CTL_USAGE, "--from requires --add");
	if (options->key_dir != NULL && options->new_member != NULL)
		errx(
			CTL_USAGE,
			"--encrypt cannot be used with --add, which copies the encryption settings of the other members");
	if (options->data_dir == NULL && options->new_member == NULL &&
		options->old_member == NULL)
		errx(
			CTL_USAGE,
			"no data directory specified; use -D DIR or set CLAVIGER_DATA_DIR");
}

/* The same for the options that only a cluster has. */
static void
check_cluster_options(const CtlOptions *options)
{
	const bool is_new = options->cluster != NULL;

	if ((options->ca_cert != NULL) != (options->ca_key != NULL) ||
		(options->ca_cert != NULL && !is_new))
		errx(
			CTL_USAGE,
			"--ca-cert and --ca-key must be used together, and require --cluster; "
			"if you do not have the key, " PEM_EXTERNAL_HINT);
	if (options->with_passwords && !options->with_auth)
		errx(CTL_USAGE, "--passwords requires --auth");
	if (options->requires_certificate && !options->with_auth)
		errx(CTL_USAGE, "--require-cert requires --auth");
	if (options->etcd_config != NULL && !is_new)
		errx(
			CTL_USAGE,
			"--etcd-config requires --cluster, which can have a single member");
	if (options->with_web && !(is_new && options->with_auth))
		errx(CTL_USAGE, "--web requires --cluster and --auth");
	if (options->old_member != NULL && is_new)
		errx(CTL_USAGE, "use either --cluster or --remove");
	if (options->hosts != NULL && options->new_member != NULL)
		warnx("--hosts is ignored: --add uses " CTL_ADMIN_DIR "/hosts");
	if (!options->is_for_systemd)
		return;
	if (!options->has_config_dir || (!is_new && options->new_member == NULL))
		errx(CTL_USAGE, "--systemd requires -C, and --cluster or --add");
	if (is_new && strcmp(options->data_dir, CTL_UNIT_DATA_DIR) != 0)
		errx(CTL_USAGE,
			 "with --systemd, the data directory is " CTL_UNIT_DATA_DIR
			 "; omit -D");
}

/* Can this be the option "reads" of audit_log, without any quoting? */
static bool
is_prefix_list(const char *list)
{
	for (const char *c = list; *c != '\0'; c++)
	{
		if ((unsigned char) *c <= ' ' || strchr("\"';\\", *c) != NULL)
			return false;
	}
	return strstr(ctl_text(",%s,", list), ",,") == NULL &&
		   strlen(list) < MODULE_MAX_READ_PREFIX_BYTES;
}

/* End the program if a path is in the data directory, or cannot be written. */
static void
check_directories(const CtlOptions *options)
{
	const char *outside[] = {options->key_dir, options->audit_file,
							 options->has_config_dir ? options->config_dir :
													   NULL};
	const char *written[] = {options->key_dir, options->config_dir,
							 options->cluster == NULL ? options->data_dir :
														NULL};

	for (size_t i = 0; i < lengthof(outside); i++)
	{
		if (outside[i] != NULL &&
			pathwalk_enters(outside[i], options->data_dir))
			errx(CTL_USAGE, "%s must be outside the data directory",
				 outside[i]);
	}
	for (size_t i = 0; i < lengthof(written); i++)
	{
		if (written[i] != NULL && filetrust_is_unsafe_for_root(written[i]))
			ctl_fail(
				"%s belongs to another user; run this as that user, with runuser -u",
				written[i]);
	}
	if (options->cluster == NULL)
		ctl_check_writable(options->data_dir, true);
	if (options->has_config_dir || options->cluster != NULL)
		ctl_check_writable(options->config_dir, false);
	ctl_encrypt_check(options);
}

/* Let the server fill the data directory, then write its configuration. */
static int
init_server(const CtlOptions *options)
{
	static Buf settings; /* the lines that follow the sample */
	const char *data_dir = ctl_absolute_path(options->data_dir);
	const char *dir = ctl_absolute_path(options->config_dir);
	const char *path = ctl_text(
		"%s/%s", dir,
		options->has_config_dir ? basename(configdir_file()) : SETTINGS_FILE);
	TlsSetup tls = {0};
	bool is_written;

	check_server(options, dir, path);
	if (options->with_tls)
		plan_tls(options, dir, &tls);
	buf_init(&settings, mcx_create(NULL, "settings"));
	if (options->has_config_dir)
		buf_printf(&settings, "data_dir = \"%s\";\n", data_dir);
	put_sandbox_setting(&settings, "module_sandbox", guc_module_sandbox);
	put_sandbox_setting(&settings, "backend_sandbox", guc_backend_sandbox);

	if (options->has_config_dir)
		ctl_make_dir(dir);
	ctl_encrypt_init(options, &settings);
	if (options->with_auth)
		setenv("CLAVIGER_INITIAL_AUTH", "true", true);
	if (!ctl_run_server(options, "--init-only") ||
		(options->with_tls && !create_tls(&tls)))
		return CTL_FAILED;
	if (options->with_tls)
		put_tls_settings(&settings, &tls);
	if (options->with_tls && !options->requires_certificate)
		buf_printf(&settings, "client_cert_optional = true;\n");
	if (options->with_auth)
		ctl_memberpolicy_create(options, dir, false, &settings);
	is_written = write_settings(path, &settings);
	if (options->has_config_dir)
		ctl_require_config_file(data_dir);
	if (is_written && !ctl_check_start(options, data_dir, path))
		return CTL_FAILED;
	printf("data directory %s is ready; settings are in %s\n"
		   "start the server:\n"
		   "  clav_ctl start -%c %s -l %s.log\n",
		   data_dir, path, options->has_config_dir ? 'C' : 'D', dir, data_dir);
	if (options->with_tls)
		print_tls_steps(&tls);
	if (options->with_auth)
		ctl_memberpolicy_print_logins(options);
	return CTL_OK;
}

/*
 * End the program if a single server cannot be prepared, before anything has
 * been written.  path is the settings file in the configuration directory dir.
 * Leaves the settings of the environment and the command line loaded.
 */
static void
check_server(const CtlOptions *options, const char *dir, const char *path)
{
	const char *const created[] = {
		path, ctl_text("%s/" HBA_FILE, dir), ctl_text("%s/" IDENT_FILE, dir),
		ctl_text("%s/" MARKER_FILE, options->data_dir)};

	ctl_reject_cluster_dir(ctl_absolute_path(options->data_dir));
	for (size_t i = 0; i < lengthof(created) && options->with_auth; i++)
	{
		if (ctl_exists(created[i]))
			ctl_fail("--auth is only for a new server, but %s already exists",
					 created[i]);
	}
	if (options->has_config_dir)
	{
		check_existing_settings(options, path);
		check_existing_data(options);
	}
	ctl_peek_settings(options);
	/* FATAL if the directory contains something else */
	(void) datadir_is_initialised(options->data_dir);
	if (options->with_auth)
	{
		ctl_memberpolicy_check_audit(options, dir);
		ctl_check_auth(options, true);
	}
}

/*
 * The server that fills the directory reads the settings of -C if they exist.
 * End the program if they are those of another server.
 */
static void
check_existing_settings(const CtlOptions *options, const char *path)
{
	if (!ctl_exists(path))
	{
		unsetenv(CONFIG_FILE_VARIABLE);
		return;
	}
	ctl_peek_settings(&(CtlOptions) {.program = options->program});
	if (strcmp(ctl_absolute_path(guc_data_dir),
			   ctl_absolute_path(options->data_dir)) != 0)
		ctl_fail(
			"%s is for the data directory %s; set its data_dir, or specify another directory with -C",
			path, guc_data_dir);
}

/*
 * Refuse settings that the new ones would hide and, for --encrypt, unencrypted
 * data.  This runs before any key is created.
 */
static void
check_existing_data(const CtlOptions *options)
{
	const char *dir = options->data_dir;

	if (options->key_dir == NULL && datadir_has(dir, SETTINGS_FILE))
		ctl_fail("%s already contains settings; move them " GUC_MOVE_HINT, dir);
	if (options->key_dir == NULL || datadir_has(dir, KEYRING_FILE))
		return;
	if (datadir_has(dir, MARKER_FILE) || datadir_has(dir, SETTINGS_FILE))
		ctl_fail(
			"%s belongs to an unencrypted server; to convert it, follow \"Encrypting a running cluster\" in administration/encryption.md",
			dir);
	ctl_peek_settings(options);
	if (etcddir_exists(dir) && !guc_encrypt_existing_data)
		ctl_fail(
			"%s contains etcd data; to import and encrypt it, add \"-- --encrypt-existing-data\"",
			dir);
}

/* init --cluster or --add.  Returns the exit status. */
static int
init_members(const CtlOptions *options)
{
	CtlOptions completed = *options;

	if (options->new_member != NULL &&
		(options->cluster != NULL || options->nserver_args > 0))
	{
		fprintf(
			stderr,
			"clav_ctl: --add copies the settings of a member, so it cannot be used with --cluster or with settings\n");
		return CTL_USAGE;
	}
	if (options->cluster == NULL)
		return ctl_cluster_add(options);
	if (options->etcd_config != NULL)
		ctl_etcd_adopt(&completed);
	return ctl_cluster_init(&completed);
}

/*
 * Choose the URL for clients, or end the program if no certificates can be
 * created.  The URL has the first name of the certificate.  For localhost, the
 * server listens only there.
 */
static void
plan_tls(const CtlOptions *options, const char *dir, TlsSetup *tls)
{
	const char *hosts =
		options->hosts != NULL ? options->hosts : "localhost,127.0.0.1";
	const char *host = hosts + strspn(hosts, ",");
	int len = (int) strcspn(host, ",");
	bool is_ipv6 = memchr(host, ':', (size_t) len) != NULL;

	tls->dir = ctl_text("%s/tls", dir);
	tls->hosts = hosts;
	tls->endpoint = ctl_text("https://%s%.*s%s:2379", is_ipv6 ? "[" : "", len,
							 host, is_ipv6 ? "]" : "");
	tls->listen = strcmp(tls->endpoint, "https://localhost:2379") == 0 ?
					  tls->endpoint :
					  "https://0.0.0.0:2379";
	ctl_check_certificates(tls->dir, hosts);
}

/* Create the certificates.  Returns false after a message. */
static bool
create_tls(const TlsSetup *tls)
{
	ctl_make_dir(tls->dir);
	return ctl_make_certificates(tls->dir, tls->hosts);
}

/*
 * An existing settings file is not changed, because a person may have edited
 * it.  Returns false in that case.
 */
static bool
write_settings(const char *path, const Buf *added)
{
	Buf text = {.mcx = added->mcx};

	ctl_put_sample_settings(&text);
	if (added->len > 0)
		buf_printf(&text, "\n/* added by clav_ctl init */\n%.*s",
				   (int) added->len, added->data);
	if ((errno = file_create(path, buf_bytes(&text))) == EEXIST)
	{
		warnx("%s already exists and was left unchanged", path);
		if (added->len > 0)
			warnx("add these lines if they are missing:\n%.*s",
				  (int) added->len - 1, added->data);
		return false;
	}
	must(errno == 0, "write", path);
	return true;
}

/*
 * Record that a sandbox is off.  Unlike other flags of init, these describe the
 * host, and the command that init prints would fail without them.
 */
static void
put_sandbox_setting(Buf *out, const char *name, bool is_on)
{
	if (is_on)
		return;
	buf_printf(out, "%s = false;\n", name);
	warnx("%s is off, and will stay off in the new settings file", name);
}

/* Append the settings that use the new certificates. */
static void
put_tls_settings(Buf *out, const TlsSetup *tls)
{
	buf_printf(out,
			   "listen_client_urls = \"%s\";\n"
			   "advertise_client_urls = \"%s\";\n"
			   "cert_file = \"%s/server.crt\";\n"
			   "key_file = \"%s/server.key\";\n"
			   "trusted_ca_file = \"%s/ca.crt\";\n"
			   "client_cert_auth = true;\n",
			   tls->listen, tls->endpoint, tls->dir, tls->dir, tls->dir);
}

/* Complete commands, to be copied from the terminal. */
static void
print_tls_steps(const TlsSetup *tls)
{
	printf(
		"connect as the user root:\n"
		"  etcdctl --endpoints=%s --cacert=%s/ca.crt --cert=%s/root.crt --key=%s/root.key endpoint health\n"
		"keep %s/ca.key elsewhere: it can issue certificates for every user\n",
		tls->endpoint, tls->dir, tls->dir, tls->dir, tls->dir);
}
