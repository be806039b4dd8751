/*
 * ctl_init.c
 *    clav_ctl init: prepares a data directory.
 *
 * The server itself creates the tables and the log (claviger --init-only), so
 * that only one program knows their format.  clav_ctl adds the sample settings
 * file and, with --tls, certificates and the settings that use them.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/foreign.h"
#include "utils/guc.h"

/* this program */
#include "ctl.h"

/* what clav_ctl init --tls has made, for the settings and for the user */
typedef struct TlsSetup
{
	char dir[PATH_MAX];
	char endpoint[512]; /* a URL that the server's certificate covers */
	const char *listen; /* the URL to listen on */
} TlsSetup;

static int init_members(const CtlOptions *options);
static bool prepare_tls(const CtlOptions *options, const char *data_dir,
						TlsSetup *tls);
static bool write_settings(const char *data_dir, const TlsSetup *tls,
						   Bytes encryption);
static void print_tls_settings(FILE *out, const TlsSetup *tls);
static void print_first_steps(const char *data_dir, const TlsSetup *tls);

/*
 * clav_ctl init: let the server fill the data directory, then write
 * certificates and settings.
 */
int
ctl_init(const CtlOptions *options)
{
	char data_dir[PATH_MAX];
	static Buf encryption; /* lines for the settings file */
	TlsSetup tls;

	if ((options->with_auth && options->cluster == NULL) ||
		(options->source_dir != NULL && options->new_member == NULL))
	{
		fprintf(
			stderr,
			"clav_ctl: --auth goes with --cluster, and --from with --add\n");
		return CTL_USAGE;
	}
	if (options->key_dir != NULL && options->new_member != NULL)
	{
		fprintf(stderr, "clav_ctl: with --add, encryption is set as for the "
						"other members; leave --encrypt out\n");
		return CTL_USAGE;
	}
	if (options->cluster != NULL || options->new_member != NULL)
		return init_members(options);
	if (foreign_to_root(options->data_dir))
	{
		fprintf(stderr,
				"clav_ctl: %s belongs to another user; run this as that "
				"user, with runuser -u\n",
				options->data_dir);
		return CTL_FAILED;
	}
	ctl_encrypt_init(options, &encryption);
	if (!ctl_run_server(options, "--init-only"))
		return CTL_FAILED;
	/*
	 * the settings need absolute paths, so that the server can start in any
	 * directory
	 */
	if (realpath(options->data_dir, data_dir) == NULL)
	{
		fprintf(stderr, "clav_ctl: could not find %s again: %s\n",
				options->data_dir, strerror(errno));
		return CTL_FAILED;
	}
	if (options->with_tls && !prepare_tls(options, data_dir, &tls))
		return CTL_FAILED;
	if (!write_settings(data_dir, options->with_tls ? &tls : NULL,
						buf_bytes(&encryption)))
		return CTL_FAILED;
	printf("data directory %s is ready; settings are in %s/claviger.conf\n",
		   data_dir, data_dir);
	print_first_steps(data_dir, options->with_tls ? &tls : NULL);
	return CTL_OK;
}

static int
init_members(const CtlOptions *options)
{
	if (options->nserver_args > 0 ||
		(options->cluster != NULL && options->new_member != NULL))
	{
		fprintf(stderr,
				"clav_ctl: use either --cluster or --add, and no settings "
				"behind \"--\"\n");
		return CTL_USAGE;
	}
	return options->cluster != NULL ? ctl_cluster_init(options) :
									  ctl_cluster_add(options);
}

/*
 * Make the certificates, and the URL for clients.  It has the first name of
 * the certificate.  For localhost, the server listens only there.
 */
static bool
prepare_tls(const CtlOptions *options, const char *data_dir, TlsSetup *tls)
{
	const char *host = options->hosts + strspn(options->hosts, ",");
	int len = (int) strcspn(host, ",");
	bool is_ipv6 = memchr(host, ':', (size_t) len) != NULL;

	if (snprintf(tls->dir, sizeof(tls->dir), "%s/tls", data_dir) >=
			(int) sizeof(tls->dir) ||
		snprintf(tls->endpoint, sizeof(tls->endpoint), "https://%s%.*s%s:2379",
				 is_ipv6 ? "[" : "", len, host,
				 is_ipv6 ? "]" : "") >= (int) sizeof(tls->endpoint))
	{
		fprintf(stderr, "clav_ctl: the data directory's or the first host's "
						"name is too long\n");
		return false;
	}
	tls->listen = strcmp(tls->endpoint, "https://localhost:2379") == 0 ?
					  tls->endpoint :
					  "https://0.0.0.0:2379";
	if (mkdir(tls->dir, 0700) != 0 && errno != EEXIST)
	{
		fprintf(stderr, "clav_ctl: could not create %s: %s\n", tls->dir,
				strerror(errno));
		return false;
	}
	return ctl_make_certificates(tls->dir, options->hosts);
}

/*
 * An existing settings file is not changed, because a person may have edited
 * it.
 */
static bool
write_settings(const char *data_dir, const TlsSetup *tls, Bytes encryption)
{
	char path[PATH_MAX];
	int fd;
	FILE *file;

	if (snprintf(path, sizeof(path), "%s/claviger.conf", data_dir) >=
		(int) sizeof(path))
		return false;
	fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0 && errno == EEXIST)
	{
		fprintf(stderr, "clav_ctl: %s exists and is left as it is\n", path);
		if (tls != NULL)
		{
			fprintf(stderr, "clav_ctl: add these lines to use the new "
							"certificates:\n");
			print_tls_settings(stderr, tls);
		}
		if (encryption.len > 0)
			fprintf(stderr, "clav_ctl: add these lines for the keys:\n%.*s",
					(int) encryption.len, (const char *) encryption.data);
		return true;
	}
	file = fd < 0 ? NULL : fdopen(fd, "w");
	if (file == NULL)
	{
		fprintf(stderr, "clav_ctl: could not create %s: %s\n", path,
				strerror(errno));
		return false;
	}
	guc_init_defaults();
	guc_print_sample(file);
	if (tls != NULL)
	{
		fprintf(file, "\n/* added by clav_ctl init --tls */\n");
		print_tls_settings(file, tls);
	}
	if (encryption.len > 0)
		fprintf(file, "\n/* added by clav_ctl init --encrypt */\n%.*s",
				(int) encryption.len, (const char *) encryption.data);
	if (fclose(file) != 0)
	{
		fprintf(stderr, "clav_ctl: could not write %s: %s\n", path,
				strerror(errno));
		return false;
	}
	return true;
}

static void
print_tls_settings(FILE *out, const TlsSetup *tls)
{
	fprintf(out,
			"listen_client_urls = \"%s\";\n"
			"advertise_client_urls = \"%s\";\n"
			"cert_file = \"%s/server.crt\";\n"
			"key_file = \"%s/server.key\";\n"
			"trusted_ca_file = \"%s/ca.crt\";\n"
			"client_cert_auth = true;\n"
			"client_cert_optional = true;\n",
			tls->listen, tls->endpoint, tls->dir, tls->dir, tls->dir);
}

/* Complete commands, to be copied from the terminal. */
static void
print_first_steps(const char *data_dir, const TlsSetup *tls)
{
	printf("start the server:\n"
		   "  clav_ctl start -D %s -l %s.log\n",
		   data_dir, data_dir);
	if (tls == NULL)
		return;
	printf(
		"connect as the user root:\n"
		"  etcdctl --endpoints=%s --cacert=%s/ca.crt --cert=%s/root.crt "
		"--key=%s/root.key endpoint health\n"
		"keep %s/ca.key elsewhere: it can make certificates for every user\n",
		tls->endpoint, tls->dir, tls->dir, tls->dir, tls->dir);
}
