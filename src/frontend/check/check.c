/*
 * check.c
 *    clav_check: verifies a stopped data directory
 *    (doc/reference/inspecting.md).
 *
 * Only the server's own code can tell whether a server would start.  That code
 * writes, for example to install a snapshot, and it ends the process when
 * it finds damage.  So a child process runs it on a copy (copy.c, examine.c).
 * The parent removes the copy, however the child ends, and prints the result.
 */
#include "server.h"

/* system */
#include <err.h>
#include <ftw.h>
#include <getopt.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

/* this program */
#include "../common/keyoptions.h"
#include "../common/snapinput.h"
#include "check.h"

#define EXIT_USAGE 2
#define WALK_DESCRIPTORS 4

#define REPLACE_ADVICE \
	"Keep a copy of the directory.  In a cluster, remove this member and add it\n" \
	"again with an empty directory.  Restore a snapshot with clav_restore only for\n" \
	"a single server, or for all members together."

typedef struct Options
{
	const char *data_dir;
	const char *temp_dir;
} Options;

static const struct option long_options[] = {
	{"data-dir", required_argument, NULL, 'D'},
	{"temp-dir", required_argument, NULL, 'T'},
	KEYOPTIONS_LONG,
	{"help", no_argument, NULL, 'h'},
	{"version", no_argument, NULL, 'V'},
	{NULL, 0, NULL, 0}};

static const char *const outcome_texts[] = {
	[OUTCOME_VALID] = "valid: a server can start with this data",
	[OUTCOME_REFUSED] =
		"unusable: a server of this release would reject this data\n"
		"\n"
		"If the data was written by another release, use that release.  Otherwise:\n" REPLACE_ADVICE,
	[OUTCOME_UNKNOWN] = "unknown: the check could not be completed",
	[OUTCOME_FLAWED] =
		"flawed: a server can load this data, but see the errors above\n"
		"\n"
		"Unless an error above has its own hint:\n" REPLACE_ADVICE,
};

static Options read_options(int argc, char **argv);
static void make_scratch_dir(const Options *options, char *path);
static CheckOutcome check_in_child(const char *data_dir,
								   const char *scratch_dir,
								   const sigset_t *signals);
static bool wait_for_child(pid_t pid, const sigset_t *signals, int *status);
static int remove_entry(const char *path, const struct stat *st, int type,
						struct FTW *walk);
static void print_help(void);

int
main(int argc, char **argv)
{
	static const int awaited[] = {SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM};
	Options options;
	char scratch_dir[PATH_MAX];
	sigset_t signals;
	CheckOutcome outcome;

	umask(0077);
	setlinebuf(stdout);
	guc_init_defaults();
	options = read_options(argc, argv);
	elog_set_process_name("clav_check");
	elog_set_format(LOG_FORMAT_CONSOLE);
	elog_set_level(LOG_LEVEL_WARNING);

	/* no signal may end this process while the copy exists */
	signal(SIGPIPE, SIG_IGN);
	signal(SIGCHLD, SIG_DFL);
	sigemptyset(&signals);
	for (size_t i = 0; i < lengthof(awaited); i++)
		sigaddset(&signals, awaited[i]);
	sigprocmask(SIG_BLOCK, &signals, NULL);

	make_scratch_dir(&options, scratch_dir);
	outcome = check_in_child(options.data_dir, scratch_dir, &signals);
	if (nftw(scratch_dir, remove_entry, WALK_DESCRIPTORS,
			 FTW_DEPTH | FTW_PHYS) != 0)
		warn("could not remove the copy of the data in \"%s\"", scratch_dir);
	printf("result:   %s\n", outcome_texts[outcome]);
	return (int) outcome;
}

/* Exits after --help, --version and a mistake. */
static Options
read_options(int argc, char **argv)
{
	Options options = {0};
	int c;

	while ((c = getopt_long(argc, argv, "C:D:T:hV", long_options, NULL)) != -1)
	{
		switch (c)
		{
			case 'D':
				options.data_dir = optarg;
				break;
			case 'T':
				options.temp_dir = optarg;
				break;
			case 'h':
				print_help();
				exit(EXIT_SUCCESS);
			case 'V':
				printf("clav_check %s\n", CLAVIGER_VERSION);
				exit(EXIT_SUCCESS);
			default:
				if (!keyoptions_take(c, optarg))
					exit(EXIT_USAGE);
		}
	}
	options.data_dir =
		keyoptions_read_config(options.data_dir, OUTCOME_UNKNOWN);
	if (options.data_dir == NULL || optind < argc)
		errx(EXIT_USAGE, "specify one data directory with --data-dir");
	if (options.temp_dir == NULL || options.temp_dir[0] == '\0')
		options.temp_dir = snapinput_temporary_dir();
	return options;
}

/* Make a directory with mode 0700; path has PATH_MAX bytes. */
static void
make_scratch_dir(const Options *options, char *path)
{
	char data[PATH_MAX];
	char temp[PATH_MAX];

	if (realpath(options->data_dir, data) == NULL)
		err(OUTCOME_UNKNOWN, "could not open \"%s\"", options->data_dir);
	if (realpath(options->temp_dir, temp) == NULL)
		err(OUTCOME_UNKNOWN, "could not open \"%s\"", options->temp_dir);
	if (snprintf(path, PATH_MAX, "%s/clav_check.XXXXXX", temp) >= PATH_MAX)
		errx(EXIT_USAGE, "the --temp-dir path is too long");
	if (bytes_has_prefix(bytes_from_cstr(path), data) &&
		path[strlen(data)] == '/')
		errx(EXIT_USAGE, "--temp-dir must be outside the data directory");
	if (mkdtemp(path) == NULL)
		err(OUTCOME_UNKNOWN,
			"could not create a directory in --temp-dir \"%s\"", temp);
}

static CheckOutcome
check_in_child(const char *data_dir, const char *scratch_dir,
			   const sigset_t *signals)
{
	volatile CheckOutcome *outcome =
		mmap(NULL, sizeof(CheckOutcome), PROT_READ | PROT_WRITE,
			 MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	pid_t pid = -1;
	int status;

	if (outcome != MAP_FAILED)
	{
		*outcome = OUTCOME_UNKNOWN;
		pid = fork();
	}
	if (pid < 0)
	{
		warn("could not start a process");
		return OUTCOME_UNKNOWN;
	}
	if (pid == 0)
	{
		sigprocmask(SIG_UNBLOCK, signals, NULL);
		keyoptions_load();
		keyoptions_check_dir(data_dir);
		copy_and_enter(data_dir, scratch_dir);
		/* a core file would hold all keys */
		(void) prctl(PR_SET_DUMPABLE, 0);
		examine_copy(outcome);
		_exit(EXIT_SUCCESS);
	}
	if (!wait_for_child(pid, signals, &status))
		return OUTCOME_UNKNOWN;
	/* a child that has failed cannot vouch for the data */
	if (status != 0 && *outcome != OUTCOME_UNKNOWN &&
		*outcome != OUTCOME_FLAWED)
		return OUTCOME_REFUSED;
	return *outcome;
}

/*
 * Returns false if a signal has ended the child.  Damage can cause a crash, but
 * a crash does not prove damage.
 */
static bool
wait_for_child(pid_t pid, const sigset_t *signals, int *status)
{
	int signo;
	pid_t ended;

	while ((ended = waitpid(pid, status, WNOHANG)) == 0)
	{
		if (sigwait(signals, &signo) == 0 && signo != SIGCHLD)
			kill(pid, SIGKILL);
	}
	if (ended < 0 || !WIFSIGNALED(*status))
		return ended == pid;
	warnx("the check was terminated by a signal: %s",
		  strsignal(WTERMSIG(*status)));
	return false;
}

static int
remove_entry(const char *path, const struct stat *st, int type,
			 struct FTW *walk)
{
	return remove(path);
}

static void
print_help(void)
{
	printf(
		"clav_check verifies the data directory of a stopped server.\n"
		"\n"
		"usage: clav_check --data-dir DIR [OPTION ...]\n"
		"\n"
		"  -D, --data-dir DIR    data directory to check; it is not modified\n"
		"  -C, --config-dir DIR  configuration directory; supplies -D and the master key\n"
		"  -T, --temp-dir DIR    directory for a temporary copy of the tables and the log\n"
		"                        (default $TMPDIR, or /var/tmp if that is not set)\n" KEYOPTIONS_HELP
		"  -h, --help    -V, --version\n"
		"\n"
		"Exit status: 0 the data is valid, 1 a server would reject the data, 2 usage\n"
		"error, 3 the check could not be completed, 4 a server would load the data, but\n"
		"the check found errors.\n");
}
