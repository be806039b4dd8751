/*
 * ctl_initcheck.c
 *    Will the server that clav_ctl init prepares start on this host?
 *
 * Some causes of failure are known before init writes its first file, such as a
 * directory that cannot be created or a kernel that cannot confine modules.
 * The server's own check finds the others, once the settings exist.
 */
#include "server.h"

/* system */
#include <err.h>
#include <fnmatch.h>
#include <pwd.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this program */
#include "ctl.h"
#include "ctl_pem.h"

static const char *find_module_problem(const CtlOptions *options);
static bool run_quietly(const CtlOptions *options, const char **args);

void
ctl_check_writable(const char *dir, bool may_make_parents)
{
	if (dir != NULL && !file_may_write(dir, may_make_parents))
		ctl_fail("could not %s %s: %s", errno == ENOENT ? "create" : "write to",
				 dir, strerror(errno));
}

void
ctl_check_auth(const CtlOptions *options, bool runs_here)
{
	const char *problem;

	if (getpwuid(geteuid()) == NULL)
		ctl_fail("user id %u has no user name, which the console rule requires",
				 (unsigned) geteuid());
	problem = find_module_problem(options);
	if (problem != NULL && runs_here)
		ctl_fail("%s", problem);
	if (problem != NULL)
		warnx("if the members' hosts are like this one: %s", problem);
}

/*
 * The trial must not open the audit file: the server may later run as another
 * user, and a systemd unit may have yet to create the directory.
 */
bool
ctl_check_start(const CtlOptions *options, const char *data_dir,
				const char *settings_file)
{
	const char **args =
		xcalloc((size_t) options->nserver_args + 8, sizeof(*args));
	int n = 0;
	bool is_valid;

	args[n++] = "claviger";
	args[n++] = "--check";
	args[n++] = "--data-dir";
	args[n++] = data_dir;
	if (options->has_config_dir)
	{
		args[n++] = "--config-file";
		args[n++] = settings_file;
	}
	/* a member has them in its file; a single server gets them at each start */
	for (int i = 0; options->cluster == NULL && i < options->nserver_args; i++)
		args[n++] = options->server_args[i];
	if (options->with_auth && !ctl_has_own_modules(options))
		args[n++] = "--modules=auth_delay; audit_log stdout=on";
	is_valid = run_quietly(options, args);
	free(args);
	if (!is_valid)
		warnx(
			"all files were written, but the server would not start; correct %s instead of running init again",
			settings_file);
	return is_valid;
}

bool
ctl_has_own_modules(const CtlOptions *options)
{
	for (int i = 0; i < options->nserver_args; i++)
	{
		if (fnmatch("--modules?(=*)", options->server_args[i], FNM_EXTMATCH) ==
			0)
			return true;
	}
	return false;
}

/* Load the modules of init --auth, and start one.  NULL if that succeeds. */
static const char *
find_module_problem(const CtlOptions *options)
{
	if (!run_quietly(options,
					 (const char *[]) {"clav_module", "audit_log", NULL}) ||
		!run_quietly(options,
					 (const char *[]) {"clav_module", "auth_delay", NULL}))
		return "--auth needs the modules auth_delay and audit_log; install claviger-contrib, or run \"make install-contrib\"";
	if (guc_module_sandbox &&
		!run_quietly(options, (const char *[]) {"clav_module", "auth_delay",
												"start", NULL}))
		return "modules cannot be sandboxed, so the server would not start; to turn module_sandbox off, add \"-- --module-sandbox=false\" to the end of this command";
	return NULL;
}

/*
 * Run a program of this installation, and show its output only if it fails.
 * Replaces args[0], the program's name, with its path.
 */
static bool
run_quietly(const CtlOptions *options, const char **args)
{
	const int output = memfd_create("output", MFD_CLOEXEC);
	char path[PATH_MAX];
	Buf text = {0};
	int status;
	pid_t pid;

	ctl_program_path(options, args[0], path, sizeof(path));
	args[0] = path;
	fflush(stdout);
	pid = output < 0 ? -1 : fork();
	must(pid >= 0, "run", path);
	if (pid == 0)
	{
		dup2(output, STDOUT_FILENO);
		dup2(output, STDERR_FILENO);
		execv(path, (char **) args);
		warn("could not run %s", path);
		_exit(CTL_FAILED);
	}
	must(waitpid(pid, &status, 0) == pid, "wait for", path);
	if (status != 0 && lseek(output, 0, SEEK_SET) == 0 &&
		file_read_fd(output, FILE_NO_LIMIT, &text) == 0)
		(void) file_write_all(STDERR_FILENO, buf_bytes(&text));
	buf_free(&text);
	close(output);
	return status == 0;
}
