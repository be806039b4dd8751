/*
 * ctl_revoke.c
 *    clav_ctl revoke: sends REVOKE CERTIFICATE for the certificate in a file.
 *
 * clavsql sends the statement, so that all of its ways to connect and to log in
 * are available.
 */
#include "server.h"

/* system */
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <openssl/x509v3.h>

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "common/certid.h"
#include "net/tls/certinfo.h"

/* this program */
#include "ctl.h"
#include "ctl_pem.h"

static void put_statement(const char *path, bool is_forced, Buf *sql);
static bool run_clavsql(const CtlOptions *options, const char *sql);

/* clav_ctl revoke FILE [-- OPTION OF CLAVSQL ...].  Returns the exit status. */
int
ctl_revoke(const CtlOptions *options)
{
	Buf sql = {0};
	bool is_done;

	if (options->noperands == 0 ||
		(options->noperands > 1 && strcmp(options->operands[1], "--") != 0))
	{
		fprintf(
			stderr,
			"usage: clav_ctl revoke [-D DIR] [--force] FILE [-- CLAVSQL_OPTION ...]\n");
		return CTL_USAGE;
	}
	put_statement(options->operands[0], options->is_forced, &sql);
	printf("%s\n", (const char *) sql.data);
	fflush(stdout);
	is_done = run_clavsql(options, (const char *) sql.data);
	buf_free(&sql);
	if (!is_done && options->noperands == 1 && options->data_dir != NULL &&
		ctl_is_cluster(options))
		ctl_fail(
			"%s is a cluster directory; run this command on the host of any member, with -D and that member's data directory",
			options->data_dir);
	return is_done ? CTL_OK : CTL_FAILED;
}

/* Append the statement for the first certificate of a file, and a NUL. */
static void
put_statement(const char *path, bool is_forced, Buf *sql)
{
	STACK_OF(X509) *certs = pem_read_certificates(path);
	X509 *cert = sk_X509_value(certs, 0);
	Buf serial = {0};
	Buf issuer = {0};

	/* a chain names one client, but a bundle would be revoked only in part */
	for (int i = 1; i < sk_X509_num(certs); i++)
	{
		if (X509_check_ca(sk_X509_value(certs, i)) == 0)
			ctl_fail(
				"%s contains a client certificate that is not the first one; put each certificate to revoke into a file of its own",
				path);
	}
	if (!is_forced && X509_check_ca(cert) != 0)
		ctl_fail(
			"%s is a CA certificate, so all of its clients would be refused; use --force to revoke it anyway",
			path);
	certinfo_put_name(X509_get_issuer_name(cert), &issuer);
	buf_printf(sql, "REVOKE CERTIFICATE SERIAL '");
	certinfo_put_serial(X509_get0_serialNumber(cert), &serial);
	certid_put_serial(sql, buf_bytes(&serial));
	buf_printf(sql, "' ISSUER ");
	buf_put_quoted(sql, buf_bytes(&issuer), '\'', '\'');
	buf_printf(sql, "%s;", is_forced ? " FORCE" : "");
	buf_put_u8(sql, '\0');
	buf_free(&issuer);
	buf_free(&serial);
	sk_X509_pop_free(certs, X509_free);
}

/* Run the statement, by default as root.  Returns true if it has succeeded. */
static bool
run_clavsql(const CtlOptions *options, const char *sql)
{
	char path[PATH_MAX];
	const char **args = xcalloc((size_t) options->noperands + 5, sizeof(*args));
	int n = 0;
	int status;
	pid_t pid;

	ctl_program_path(options, "clavsql", path, sizeof(path));
	args[n++] = path;
	args[n++] = "-c";
	args[n++] = sql;
	for (int i = 2; i < options->noperands; i++)
		args[n++] = options->operands[i];
	setenv("CLAVIGER_USER", "root", false);
	if (options->data_dir != NULL)
		setenv("CLAVIGER_DATA_DIR", options->data_dir, true);
	errno = posix_spawn(&pid, path, NULL, NULL, (char **) args, environ);
	must(errno == 0, "run", path);
	free(args);
	return waitpid(pid, &status, 0) == pid && status == 0;
}
