/*
 * ctl_issue.c
 *    clav_ctl issue and renew: certificates from the CA that init has made.
 *
 * The directory of the CA is DIR/admin of a cluster, and DIR/tls or --ca-dir of
 * a single server.
 *
 *  ca.crt, ca.key                      the CA
 *  clients/USER.crt, clients/USER.key  made by issue
 *  clients/USER.SERIAL.replaced        an earlier certificate, to revoke it
 *  root.SERIAL.replaced                the same for root
 */
#include "server.h"

/* system */
#include <arpa/inet.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <openssl/x509v3.h>

/* lib and utils */
#include "lib/filetrust.h"

/* this program */
#include "ctl.h"
#include "ctl_pem.h"

static const char *alternative_names(X509 *cert);

/* Was the directory created by "init --cluster"? */
bool
ctl_is_cluster(const CtlOptions *options)
{
	return ctl_exists(ctl_text("%s/" CTL_ADMIN_DIR, options->config_dir));
}

const char *
ctl_ca_dir(const CtlOptions *options)
{
	if (ctl_is_cluster(options))
		return ctl_text("%s/" CTL_ADMIN_DIR, options->config_dir);
	return options->ca_dir != NULL ? options->ca_dir :
									 ctl_text("%s/tls", options->config_dir);
}

/* Members with client_cert_allowed_hostname refuse a certificate without it. */
const char *
ctl_client_names(const char *ca_dir)
{
	const char *path = ctl_text("%s/" CTL_CLIENT_HOST_FILE, ca_dir);
	char names[512];
	Bytes text;
	char *host;

	if (!ctl_exists(path))
		return NULL;
	text = ctl_read_file(path);
	host = (char *) ctl_text("%.*s", (int) text.len, text.data);
	host[strcspn(host, " \t\r\n")] = '\0';
	if (!certmake_alternative_names(host, names, sizeof(names)))
		ctl_fail("%s must contain one host name", path);
	return ctl_text("%s", names);
}

/*
 * Find and lock the CA's directory, and set the umask so that new files are
 * private.  Exits if the directory is unusable.  The lock is held until the
 * program exits.
 */
const char *
ctl_lock_ca_dir(const CtlOptions *options)
{
	const char *dir = ctl_ca_dir(options);
	struct stat st;
	int fd;

	umask(077);
	must(stat(options->config_dir, &st) == 0, "find", options->config_dir);
	/* the server could not read keys that another user has written */
	if (!filetrust_is_own(options->config_dir, st.st_uid))
		ctl_fail("%s belongs to another user", options->config_dir);
	if (options->ca_dir != NULL && ctl_is_cluster(options))
		ctl_fail(
			"--ca-dir is for a single server; this cluster's CAs are in %s",
			dir);
	if (!ctl_is_cluster(options) && !ctl_exists(ctl_text("%s/ca.key", dir)))
		ctl_fail(
			"%s/ca.key does not exist; specify the directory created by \"init --cluster\" with -C or -D, or a single server's CA directory with --ca-dir",
			dir);
	fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	must(fd >= 0 && flock(fd, LOCK_EX) == 0, "lock", dir);
	return dir;
}

/* clav_ctl issue: a client certificate whose CN is the user. */
int
ctl_issue(const CtlOptions *options)
{
	const char *user = options->operands[0];
	int days = options->days < 0 ? CTL_LEAF_DAYS : options->days;
	const char *dir;
	const char *stem;
	int days_left;
	Pair ca;

	if (user[0] == '\0' || user[0] == '.' || strchr(user, '/') != NULL ||
		days == 0)
	{
		fprintf(stderr, "clav_ctl: %s\n",
				days == 0 ? "a certificate must be valid for at least one day" :
							"the user name must be usable as a file name");
		return CTL_USAGE;
	}
	dir = ctl_lock_ca_dir(options);
	if (ctl_is_cluster(options))
		ctl_cluster_check_ca(options);
	stem = ctl_text("%s/" CTL_CLIENTS_DIR "/%s", dir, user);
	if (!options->is_forced && (ctl_exists(ctl_text("%s.crt", stem)) ||
								ctl_exists(ctl_text("%s.key", stem))))
		ctl_fail(
			"%s.crt or its key already exists; use --force to replace them",
			stem);
	ca = pem_read_pair(ctl_text("%s/ca", dir));
	days_left = pem_days_left(ca.cert);
	if (options->days < 0 && days_left > 0 && days_left < days)
		days = days_left;
	if (days_left < days)
		ctl_fail(
			"the CA expires within %d days; reduce --days, or run \"clav_ctl change-ca\"",
			days);
	ctl_make_dir(ctl_text("%s/" CTL_CLIENTS_DIR, dir));
	pem_issue(stem,
			  &(CertRequest) {user, ctl_client_names(dir), "clientAuth", days},
			  &ca);
	printf(
		"the certificate for %s is valid for %d days; the client needs these files:\n"
		"  --cacert=%s/ca%s --cert=%s.crt --key=%s.key\n",
		user, days, dir, ca.chain != NULL ? PEM_CHAIN_SUFFIX : ".crt", stem,
		stem);
	pem_free_pair(&ca);
	return CTL_OK;
}

int
ctl_renew(const CtlOptions *options)
{
	return ctl_renew_locked(options, ctl_lock_ca_dir(options));
}

/*
 * Issue new certificates for the server or the cluster, with the CA's directory
 * locked.  A single server's new certificate names the same hosts as its old
 * one.
 */
int
ctl_renew_locked(const CtlOptions *options, const char *ca_dir)
{
	const char *server = ctl_text("%s/tls/server", options->config_dir);
	const char *names = NULL;
	Pair ca;
	X509 *old;

	if (ctl_is_cluster(options))
		return ctl_cluster_renew(options);
	ca = pem_read_pair(ctl_text("%s/ca", ca_dir));
	old = pem_read_certificate(ctl_text("%s.crt", server));
	for (int i = 0; i < sk_X509_num(ca.trusted); i++)
	{
		if (pem_is_issuer(sk_X509_value(ca.trusted, i), old))
			names = alternative_names(old);
	}
	if (names == NULL)
		ctl_fail("%s.crt names no host, or was not issued by a CA in %s/ca.crt",
				 server, ca_dir);
	pem_issue(ctl_text("%s/root", ca_dir),
			  &(CertRequest) {"root", NULL, "clientAuth", CTL_LEAF_DAYS}, &ca);
	pem_issue(server,
			  &(CertRequest) {"claviger", names, "serverAuth,clientAuth",
							  CTL_LEAF_DAYS},
			  &ca);
	printf(
		"%s.crt and %s/root.crt were renewed and are valid for %d days; a running server loads its new certificate automatically\n",
		server, ca_dir, CTL_LEAF_DAYS);
	X509_free(old);
	pem_free_pair(&ca);
	return CTL_OK;
}

/* The hosts of a certificate, for CertRequest; NULL if it has none. */
static const char *
alternative_names(X509 *cert)
{
	GENERAL_NAMES *names =
		X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
	const char *list = "";

	for (int i = 0; i < sk_GENERAL_NAME_num(names); i++)
	{
		int type;
		const ASN1_STRING *value =
			GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names, i), &type);
		char address[INET6_ADDRSTRLEN];
		const uint8_t *data;
		int len;

		/* the values of some other types are not strings */
		if (type != GEN_DNS && type != GEN_IPADD)
			continue;
		data = ASN1_STRING_get0_data(value);
		len = ASN1_STRING_length(value);
		if (type == GEN_DNS)
			list = ctl_text("%s,DNS:%.*s", list, len, data);
		else if (len == 4 || len == 16)
			list = ctl_text("%s,IP:%s", list,
							inet_ntop(len == 4 ? AF_INET : AF_INET6, data,
									  address, sizeof(address)));
	}
	GENERAL_NAMES_free(names);
	return list[0] == '\0' ? NULL : list + 1;
}
