/*
 * selfcert.c
 *    Makes a certificate if auto_tls is on and no certificate is configured.
 *
 *  DATA/fixtures/client/cert.pem, key.pem
 *
 * etcd keeps them in the same place.  As in etcd, existing files are used
 * whatever their hosts and dates are, because clients may trust exactly this
 * certificate.  To get a new one, remove the directory and start the server
 * again.
 *
 * Unlike in etcd, client_cert_auth and trusted_ca_file work with it.
 */
#include "server.h"

/* system */
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <openssl/evp.h>
#include <openssl/x509.h>

/* lib and utils */
#include "lib/errtext.h"
#include "lib/file_utils.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/runchild.h"

/* this layer and below */
#include "net/tls/certmake.h"
#include "net/tls/tls.h"
#include "selfcert.h"

#define DAYS_A_YEAR 365

static char cert_path[PATH_MAX];
static char key_path[PATH_MAX];

static bool is_requested(void);
static bool make_certificate(const void *names, char *error, size_t error_size);
static bool make_directories(void);
static bool make_files(const char *names);
static bool write_new(const char *path, X509 *cert, EVP_PKEY *key);
static bool collect_hosts(const Listener *listeners, int n, char *names,
						  size_t size);

bool
selfcert_prepare(const Listener *listeners, int n, char *error,
				 size_t error_size)
{
	char names[2048];

	if (guc_auto_tls && !is_requested())
		elog_warning("auto_tls is ignored: cert_file and key_file are set");
	if (!is_requested())
		return true;
	if (snprintf(cert_path, sizeof(cert_path), "%s/fixtures/client/cert.pem",
				 guc_data_dir) >= (int) sizeof(cert_path) - 4)
		return errtext_fail(error, error_size,
							"the name of the data directory is too long");
	snprintf(key_path, sizeof(key_path), "%s/fixtures/client/key.pem",
			 guc_data_dir);
	if (access(cert_path, F_OK) == 0 && access(key_path, F_OK) == 0)
		return true;
	if (!collect_hosts(listeners, n, names, sizeof(names)))
		return errtext_fail(error, error_size,
							"auto_tls: the listener names are too long");
	if (!run_in_child(make_certificate, names, error, error_size))
		return false;
	elog_info("auto_tls: created the self-signed certificate %s for %s",
			  cert_path, names);
	return true;
}

const char *
selfcert_cert_file(void)
{
	return is_requested() ? cert_path : guc_cert_file;
}

const char *
selfcert_key_file(void)
{
	return is_requested() ? key_path : guc_key_file;
}

/* ---- static ---- */

/* Does the server use the certificate that this file makes? */
static bool
is_requested(void)
{
	return guc_auto_tls && guc_cert_file[0] == '\0' && guc_key_file[0] == '\0';
}

/* Runs in a child of the postmaster; see utils/runchild.h. */
static bool
make_certificate(const void *names, char *error, size_t error_size)
{
	char reason[256];

	errno = 0;
	if (make_directories() && make_files(names))
		return true;
	if (errno != 0)
		snprintf(reason, sizeof(reason), "%s", strerror(errno));
	else
		tls_error_text(reason, sizeof(reason));
	return errtext_fail(error, error_size,
						"auto_tls: could not create \"%s\": %s", cert_path,
						reason);
}

/* False with errno set. */
static bool
make_directories(void)
{
	static const char *const names[] = {"fixtures", "fixtures/client"};
	char path[PATH_MAX];

	for (size_t i = 0; i < lengthof(names); i++)
	{
		snprintf(path, sizeof(path), "%s/%s", guc_data_dir, names[i]);
		if ((errno = file_make_dir(path)) != 0 && errno != EEXIST)
			return false;
	}
	errno = 0;
	return true;
}

/* The certificate is written last, so if it exists, the key does, too. */
static bool
make_files(const char *names)
{
	CertRequest request = {
		.common_name = "claviger",
		.alternative_names = names,
		.usage = "serverAuth",
		.days = (long) guc_self_signed_cert_validity * DAYS_A_YEAR,
	};
	X509 *cert;
	EVP_PKEY *key;
	bool ok;

	if (!certmake_issue(&request, NULL, NULL, &cert, &key))
		return false;
	ok = (unlink(cert_path) == 0 || errno == ENOENT) &&
		 write_new(key_path, NULL, key) && write_new(cert_path, cert, NULL);
	X509_free(cert);
	EVP_PKEY_free(key);
	return ok;
}

/* Writes a complete file or none, even if the server is killed. */
static bool
write_new(const char *path, X509 *cert, EVP_PKEY *key)
{
	char temporary[PATH_MAX];

	snprintf(temporary, sizeof(temporary), "%s.new", path);
	return (unlink(temporary) == 0 || errno == ENOENT) &&
		   certmake_write(temporary, cert, key) &&
		   (errno = file_rename(temporary, path)) == 0;
}

/*
 * Write the hosts of all TLS listeners to names: "DNS:localhost,IP:10.0.0.1".
 * False if they do not fit.
 */
static bool
collect_hosts(const Listener *listeners, int n, char *names, size_t size)
{
	char hosts[2048] = "localhost";
	size_t used = strlen(hosts);

	for (int i = 0; i < n && used < sizeof(hosts); i++)
	{
		bool is_known = !listeners[i].is_tls || listeners[i].host[0] == '\0' ||
						strcmp(listeners[i].host, "localhost") == 0;

		for (int k = 0; k < i && !is_known; k++)
			is_known = strcmp(listeners[k].host, listeners[i].host) == 0;
		if (!is_known)
			used += (size_t) snprintf(hosts + used, sizeof(hosts) - used, ",%s",
									  listeners[i].host);
	}
	return used < sizeof(hosts) &&
		   certmake_alternative_names(hosts, names, size);
}
