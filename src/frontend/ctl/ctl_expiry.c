/*
 * ctl_expiry.c
 *    clav_ctl expiry: lists certificates and revocation lists with their expiry
 *    dates.
 *
 * For a data directory these are the files that its settings name.  For the
 * directory of init --cluster they are the files that clav_ctl has made there.
 * Both lists end with the certificates of clients.  No private key is needed.
 */
#include "server.h"

/* system */
#include <time.h>

/* libraries */
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

/* lib and utils */
#include "utils/guc.h"

/* this program */
#include "../common/configdir.h"
#include "ctl.h"
#include "ctl_pem.h"

#define DEFAULT_DAYS 30

static time_t warning_end;
static int nlisted;
static int nexpiring;

static void list_settings(const CtlOptions *options);
static void list_members(const char *dir);
static void list_matches(const char *dir, const char *pattern);
static void list_certificates(const char *path);
static void list_crls(const char *path);
static void print_item(const char *kind, const X509_NAME *subject,
					   const X509_NAME *issuer, const char *serial,
					   const ASN1_TIME *end);
static void print_name(const char *label, const X509_NAME *name);

/*
 * clav_ctl expiry.  Returns CTL_EXPIRING if anything expires within the given
 * number of days, or has expired.
 */
int
ctl_expiry(const CtlOptions *options)
{
	int days = options->days < 0 ? DEFAULT_DAYS : options->days;
	const char *ca_dir = ctl_ca_dir(options);

	warning_end = time(NULL) + (time_t) days * CTL_DAY_S;
	if (ctl_is_cluster(options))
	{
		list_matches(ca_dir, "*ca.crt");
		list_matches(ca_dir, "ca" PEM_CHAIN_SUFFIX);
		list_members(options->config_dir);
	}
	else
		list_settings(options);
	list_matches(ca_dir, "root.crt");
	list_matches(ca_dir, CTL_CLIENTS_DIR "/*.crt");
	/* a script must not take a wrong directory for a good one */
	if (nlisted == 0)
		ctl_fail("the settings of %s do not specify any certificate",
				 options->config_dir);
	printf("%d of %d expire within %d days, or have expired\n", nexpiring,
		   nlisted, days);
	return nexpiring > 0 ? CTL_EXPIRING : CTL_OK;
}

/*
 * List the certificates and revocation lists that the server's settings name.
 */
static void
list_settings(const CtlOptions *options)
{
	const char *const *certificates[] = {
		&guc_cert_file, &guc_trusted_ca_file, &guc_peer_cert_file,
		&guc_peer_client_cert_file, &guc_peer_trusted_ca_file};
	const char *const *crls[] = {&guc_client_crl_file, &guc_peer_crl_file};

	if (!ctl_read_settings(ctl_server_args(options, NULL)))
		ctl_fail(
			"the settings are invalid; run \"claviger --check --%s %s\" for details",
			options->has_config_dir ? "config-file" : "data-dir",
			options->has_config_dir ? configdir_file() : options->data_dir);
	if (guc_auto_tls && guc_cert_file[0] == '\0')
		list_matches(guc_data_dir, "fixtures/client/cert.pem");
	for (size_t i = 0; i < lengthof(certificates); i++)
	{
		if (**certificates[i] != '\0')
			list_certificates(*certificates[i]);
	}
	for (size_t i = 0; i < lengthof(crls); i++)
	{
		if (**crls[i] != '\0')
			list_crls(*crls[i]);
	}
}

/*
 * List the certificates of current members.  The directories of removed members
 * are skipped, because nothing renews their certificates.
 */
static void
list_members(const char *dir)
{
	CtlMembers members = {0};

	if (!ctl_members_read(&members,
						  ctl_text("%s/" CTL_ADMIN_DIR "/members", dir)))
		exit(CTL_FAILED);
	for (int i = 0; i < members.n; i++)
		list_matches(ctl_text("%s/%s", dir, members.all[i].name), "tls/*.crt");
}

static void
list_matches(const char *dir, const char *pattern)
{
	for (const char *const *path = ctl_glob(dir, pattern); *path != NULL;
		 path++)
		list_certificates(*path);
}

static void
list_certificates(const char *path)
{
	STACK_OF(X509) *certs = pem_read_certificates(path);

	printf("%s\n", path);
	for (int i = 0; i < sk_X509_num(certs); i++)
	{
		X509 *cert = sk_X509_value(certs, i);

		print_item(X509_check_ca(cert) == 1 ? "CA" : "certificate",
				   X509_get_subject_name(cert), X509_get_issuer_name(cert),
				   pem_serial(cert), X509_get0_notAfter(cert));
	}
	sk_X509_pop_free(certs, X509_free);
}

/*
 * List a file's revocation lists.  Like the server, accept any number in PEM or
 * one in DER.
 */
static void
list_crls(const char *path)
{
	FILE *file = fopen(path, "re");
	X509_CRL *crl;

	must(file != NULL, "read", path);
	crl = PEM_read_X509_CRL(file, NULL, NULL, NULL);
	if (crl == NULL && fseek(file, 0, SEEK_SET) == 0)
		crl = d2i_X509_CRL_fp(file, NULL);
	must(crl != NULL, "read", path);
	printf("%s\n", path);
	for (; crl != NULL; crl = PEM_read_X509_CRL(file, NULL, NULL, NULL))
	{
		print_item("CRL", NULL, X509_CRL_get_issuer(crl), NULL,
				   X509_CRL_get0_nextUpdate(crl));
		X509_CRL_free(crl);
	}
	must(ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE, "read",
		 path);
	ERR_clear_error();
	fclose(file);
}

/*
 * Print one line and count it.  For a revocation list, subject and serial are
 * NULL, and `end` may be.
 */
static void
print_item(const char *kind, const X509_NAME *subject, const X509_NAME *issuer,
		   const char *serial, const ASN1_TIME *end)
{
	char date[32] = "never";
	const char *state = "ok";
	struct tm tm;

	if (end != NULL)
	{
		must(ASN1_TIME_to_tm(end, &tm) == 1, "read", "a date");
		strftime(date, sizeof(date), "%Y-%m-%dT%H:%M:%SZ", &tm);
		if (timegm(&tm) <= warning_end)
		{
			state = timegm(&tm) <= time(NULL) ? "EXPIRED" : "EXPIRES";
			nexpiring++;
		}
	}
	nlisted++;
	printf("  %-7s  %-20s  %-11s", state, date, kind);
	if (subject != NULL)
		print_name("subject", subject);
	print_name("issuer", issuer);
	if (serial != NULL)
		printf("  serial %s", serial);
	printf("\n");
}

/*
 * Print a name in the format of RFC 2253, which escapes quotes and control
 * characters.
 */
static void
print_name(const char *label, const X509_NAME *name)
{
	printf("  %s \"", label);
	(void) X509_NAME_print_ex_fp(stdout, name, 0, XN_FLAG_RFC2253);
	printf("\"");
}
