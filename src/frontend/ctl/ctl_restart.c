/*
 * ctl_restart.c
 *    clav_ctl restart: stops a server, and repeats the start that made it.
 *
 * Flags and environment variables can switch on TLS or name HBA rules.  A
 * restart without them would let in clients that the server had refused.  So
 * clav_ctl start writes them to DATA/claviger.opts, and restart refuses a
 * server for which there is no such record, such as one of systemd.
 *
 * The file is a sequence of strings, each ended by a zero byte:
 *
 *      process id, working directory, data directory, log file or "",
 *      NAME=value for each setting in the environment, "--", the server's flags
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <fnmatch.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/buf.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "raftworker/bootstrap/datadir.h"

/* this program */
#include "ctl.h"

/* positions in the file */
enum
{
	OPTS_PID,
	OPTS_WORKING_DIR,
	OPTS_DATA_DIR,
	OPTS_LOG_FILE,
	OPTS_ENVIRONMENT
};

typedef struct StartRecord
{
	char **strings;
	uint32_t n;
	uint32_t cap;
	uint32_t separator; /* position of "--" */
} StartRecord;

static bool is_for_one_start(const char *setting);
static bool read_record(const char *data_dir, pid_t pid, MemContext *mcx,
						StartRecord *record);
static FILE *open_own_file(const char *path);
static bool restore_environment(const StartRecord *record, MemContext *mcx);
static bool can_start_again(const CtlOptions *again, pid_t pid);
static void print_start_command(const StartRecord *record,
								const CtlOptions *again,
								char **callers_environment);
static void print_word(const char *text);

/* Only settings are written: other variables may have a client's password. */
void
ctl_record_start(const CtlOptions *options, pid_t pid)
{
	char working_dir[PATH_MAX];
	Buf text;
	bool is_written = false;

	buf_init(&text, NULL);
	if (getcwd(working_dir, sizeof(working_dir)) != NULL)
	{
		buf_printf(&text, "%d%c%s%c%s%c%s%c", (int) pid, 0, working_dir, 0,
				   options->data_dir, 0,
				   options->log_file != NULL ? options->log_file : "", 0);
		for (char **var = environ; *var != NULL; var++)
			if (guc_variable_is_setting(*var) && !is_for_one_start(*var))
				buf_printf(&text, "%s%c", *var, 0);
		buf_printf(&text, "--%c", 0);
		for (int i = 0; i < options->nserver_args; i++)
			if (!is_for_one_start(options->server_args[i]))
				buf_printf(&text, "%s%c", options->server_args[i], 0);
		errno = datadir_publish(options->data_dir, OPTS_FILE, buf_bytes(&text));
		is_written = errno == 0;
	}
	if (!is_written)
		fprintf(stderr,
				"clav_ctl: could not write %s/" OPTS_FILE
				", which restart needs: %s\n",
				options->data_dir, strerror(errno));
	buf_free(&text);
}

/* The running server is stopped only if the new one is likely to start. */
int
ctl_restart(const CtlOptions *options)
{
	/* static, because the new environment lives in it until the program ends */
	static MemContext *mcx;
	CtlOptions again = *options;
	StartRecord record = {.n = 0};
	char **callers_environment = environ;
	pid_t pid;
	int status;

	if (options->nserver_args > 0 || options->log_file != NULL)
	{
		fprintf(
			stderr,
			"clav_ctl: restart repeats the last start; use stop and start to change the flags or the log file\n");
		return CTL_USAGE;
	}
	status = ctl_server_pid(options, &pid);
	if (status != CTL_OK)
		return status;
	if (!ctl_may_stop(options))
		return CTL_FAILED;
	/* once is enough, and a server that does not answer makes it slow */
	again.is_forced = true;
	mcx = mcx_create(NULL, "restart");
	if (!read_record(options->data_dir, pid, mcx, &record))
	{
		fprintf(
			stderr,
			"clav_ctl: there is no record that this user started the server (process %d) with clav_ctl; restart it as the same user and in the same way as it was started\n",
			(int) pid);
		return CTL_FAILED;
	}
	again.data_dir = record.strings[OPTS_DATA_DIR];
	if (record.strings[OPTS_LOG_FILE][0] != '\0')
		again.log_file = record.strings[OPTS_LOG_FILE];
	again.server_args = record.strings + record.separator + 1;
	again.nserver_args = (int) (record.n - record.separator - 1);
	if (!restore_environment(&record, mcx) || !can_start_again(&again, pid))
	{
		fprintf(stderr,
				"clav_ctl: not restarted; the server is still running\n");
		return CTL_FAILED;
	}
	status = ctl_stop(&again);
	if (status == CTL_OK)
		status = ctl_start(&again);
	if (status != CTL_OK)
		print_start_command(&record, &again, callers_environment);
	return status;
}

/*
 * Does this flag or variable turn on encrypt_existing_data?  A restart must not
 * trust the directory again.  The settings of the start must be loaded.
 */
static bool
is_for_one_start(const char *setting)
{
	return guc_encrypt_existing_data &&
		   fnmatch("@(-|--|CLAVIGER_|ETCD_)encrypt[-_]existing[-_]data?(=*)",
				   setting, FNM_EXTMATCH | FNM_CASEFOLD) == 0;
}

/* False if there is no valid record for this process. */
static bool
read_record(const char *data_dir, pid_t pid, MemContext *mcx,
			StartRecord *record)
{
	FILE *file = open_own_file(mcx_printf(mcx, "%s/" OPTS_FILE, data_dir));
	char *string = NULL;
	size_t size = 0;
	bool is_whole;

	if (file == NULL)
		return false;
	while (getdelim(&string, &size, '\0', file) > 0)
	{
		if (record->n >= OPTS_ENVIRONMENT && record->separator == 0 &&
			strcmp(string, "--") == 0)
			record->separator = record->n;
		array_reserve(mcx, record->strings, record->cap, record->n + 1);
		record->strings[record->n++] = mcx_strdup(mcx, string);
	}
	is_whole = !ferror(file) && record->separator != 0;
	free(string);
	fclose(file);
	return is_whole && strcmp(record->strings[OPTS_PID],
							  mcx_printf(mcx, "%d", (int) pid)) == 0;
}

/*
 * NULL unless the file is this user's alone.  The author of a record chooses a
 * program's flags and environment, and so can run code as the reader.  That
 * rules out filetrust_is_own(): a squashed user stands for others too.
 */
static FILE *
open_own_file(const char *path)
{
	int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	struct stat st;
	FILE *file = NULL;

	if (fd >= 0 && fstat(fd, &st) == 0 && S_ISREG(st.st_mode) &&
		st.st_uid == geteuid() && (st.st_mode & (S_IWGRP | S_IWOTH)) == 0)
		file = fdopen(fd, "r");
	if (fd >= 0 && file == NULL)
		close(fd);
	return file;
}

/*
 * Change to the recorded working directory, and replace the settings in the
 * environment with the recorded ones.  False after a message.
 */
static bool
restore_environment(const StartRecord *record, MemContext *mcx)
{
	char **variables = NULL;
	uint32_t n = 0;
	uint32_t cap = 0;

	for (char **var = environ; *var != NULL; var++)
	{
		array_reserve(mcx, variables, cap, n + 1);
		if (!guc_variable_is_setting(*var))
			variables[n++] = *var;
	}
	array_reserve(mcx, variables, cap, n + record->n);
	for (uint32_t i = OPTS_ENVIRONMENT; i < record->separator; i++)
		variables[n++] = record->strings[i];
	variables[n] = NULL;
	environ = variables;
	if (chdir(record->strings[OPTS_WORKING_DIR]) == 0)
		return true;
	fprintf(stderr,
			"clav_ctl: could not change to %s, where the server was started: "
			"%s\n",
			record->strings[OPTS_WORKING_DIR], strerror(errno));
	return false;
}

/* Would this start replace the server with this id?  False after a message. */
static bool
can_start_again(const CtlOptions *again, pid_t pid)
{
	CtlOptions named = *again;
	StartLog log;
	pid_t found;

	if (!ctl_run_server(again, "--check") ||
		!ctl_read_settings(ctl_server_args(again, NULL)))
		return false;
	/* the directory may have been moved, or a settings file may name another */
	named.data_dir = guc_data_dir;
	if (ctl_server_pid(&named, &found) != CTL_OK || found != pid)
	{
		fprintf(
			stderr,
			"clav_ctl: the new server would use %s, and that path no longer points to its data\n",
			guc_data_dir);
		return false;
	}
	if (guc_force_new_cluster)
	{
		fprintf(
			stderr,
			"clav_ctl: the server was started with force_new_cluster, which would remove all other members again; stop it, then start it without that setting\n");
		return false;
	}
	/* the descriptors end with this program */
	return again->log_file == NULL ||
		   startlog_open(&log, again->log_file, "stderr");
}

/* A plain clav_ctl start would lack the flags, and overwrite their record. */
static void
print_start_command(const StartRecord *record, const CtlOptions *again,
					char **callers_environment)
{
	fputs(
		"clav_ctl: the restart failed; when the server has stopped, start it with:\n"
		"  cd",
		stderr);
	print_word(record->strings[OPTS_WORKING_DIR]);
	fputs(" && env", stderr);
	for (char **var = callers_environment; *var != NULL; var++)
		if (guc_variable_is_setting(*var))
			fprintf(stderr, " -u %.*s", (int) strcspn(*var, "="), *var);
	for (uint32_t i = OPTS_ENVIRONMENT; i < record->separator; i++)
		print_word(record->strings[i]);
	fputs(" clav_ctl start -D", stderr);
	print_word(again->data_dir);
	if (again->log_file != NULL)
	{
		fputs(" -l", stderr);
		print_word(again->log_file);
	}
	for (uint32_t i = record->separator; i < record->n; i++)
		print_word(record->strings[i]);
	fputc('\n', stderr);
}

/* Print a blank, and the text as one word for a shell. */
static void
print_word(const char *text)
{
	fputs(" '", stderr);
	for (const char *p = text; *p != '\0'; p++)
	{
		if (*p == '\'')
			fputs("'\\'", stderr);
		fputc(*p, stderr);
	}
	fputc('\'', stderr);
}
