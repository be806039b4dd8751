/*
 * main.c
 *    claviger: reads the settings and becomes the postmaster.
 *
 *  claviger [--name=value ...]           serve (initialises an empty directory)
 *  claviger --init-only [--name=value]   only initialise (clav_ctl init)
 *  claviger --check [--name=value ...]   would a start with these succeed?
 *  claviger --print-sample | --print-manual
 */
#include "server.h"

/* system */
#include <sys/utsname.h>

/* libraries */
#include <openssl/crypto.h>

/* lib and utils */
#include "lib/proctitle.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "buildid.h"
#include "machine.h"
#include "postmaster/heapholes.h"
#include "postmaster/postmaster.h"

static void give_openssl_memory(void) CONSTRUCTOR(1);
static void *openssl_malloc(size_t size, const char *file, int line);
static void *openssl_realloc(void *old, size_t size, const char *file,
							 int line);
static void openssl_free(void *p, const char *file, int line);
static void print_version(void);
static bool take_flag(int *argc, char **argv, const char *flag);

int
main(int argc, char **argv)
{
	GucCommand command;
	char error[1024];
	bool init_only;
	bool only_checks;

	heapholes_disable_tcache(argv);
	/* for the children; the postmaster keeps its command line */
	proctitle_init(argc, argv);
	init_only = take_flag(&argc, argv, "--init-only");
	only_checks = take_flag(&argc, argv, "--check");
	/* this output is for people, not for a log */
	if (init_only || only_checks)
		setenv(ELOG_FOR_PEOPLE, "1", 1);
	elog_hold();
	guc_init_defaults();
	if (take_flag(&argc, argv, "--print-sample"))
	{
		guc_print_sample(stdout);
		return 0;
	}
	if (take_flag(&argc, argv, "--print-manual"))
	{
		guc_print_manual(stdout);
		return 0;
	}
	if (!guc_load(argc, argv, &command, error, sizeof(error)))
	{
		elog_release();
		fprintf(stderr, "claviger: %s\n", error);
		return 2;
	}
	if (command == GUC_SHOW_HELP)
	{
		guc_print_help(stdout);
		return 0;
	}
	if (command == GUC_SHOW_VERSION)
	{
		print_version();
		return 0;
	}
	machine_adapt_to_limits();
	if (only_checks)
	{
		elog_release();
		return startcheck_run();
	}

	if (!elog_open(guc_log_outputs, error, sizeof(error)))
		elog_fatal("%s", error);
	if (init_only)
		return postmaster_initialise();
	return PostmasterMain();
}

/*
 * If OpenSSL gets no memory, the process ends, as everywhere (mmgr.h).  OpenSSL
 * itself would go on with tables that are half filled.  The postmaster would
 * pass them on to every backend, and no TLS handshake would succeed until a
 * restart.  This must precede every other call of OpenSSL, including the one in
 * src/tarball/openssl_config.c.
 */
static void
give_openssl_memory(void)
{
	if (CRYPTO_set_mem_functions(openssl_malloc, openssl_realloc,
								 openssl_free) != 1)
		elog_fatal(
			"OpenSSL has allocated memory before the server could set it up");
}

/* Like OpenSSL's own functions, these return NULL if the size is 0. */
static void *
openssl_malloc(size_t size, const char *file, int line)
{
	return size == 0 ? NULL : xmalloc(size);
}

static void *
openssl_realloc(void *old, size_t size, const char *file, int line)
{
	if (size > 0)
		return xrealloc(old, size);
	free(old);
	return NULL;
}

static void
openssl_free(void *p, const char *file, int line)
{
	free(p);
}

/*
 * Scripts read the first lines as etcd prints them.  etcd also prints the
 * version of Go, which has no counterpart here.  No settings have been read, so
 * the version of etcd is the default.
 */
static void
print_version(void)
{
	struct utsname machine = {.machine = "unknown"};

	(void) uname(&machine);
	printf("etcd Version: %s\nGit SHA: %s\nclaviger %s (commit %s, Linux %s)\n",
		   guc_emulated_etcd_version, CLAVIGER_COMMIT, CLAVIGER_VERSION,
		   CLAVIGER_COMMIT, machine.machine);
}

/* Is this flag, which is no setting, in argv?  If so, remove it. */
static bool
take_flag(int *argc, char **argv, const char *flag)
{
	Assert(*argc >= 0 && flag[0] == '-');
	for (int i = 1; i < *argc; i++)
	{
		if (strcmp(argv[i], flag) == 0)
		{
			memmove(&argv[i], &argv[i + 1],
					(size_t) (*argc - i) * sizeof(*argv));
			(*argc)--;
			return true;
		}
	}
	return false;
}
