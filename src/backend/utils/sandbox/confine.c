/*
 * confine.c
 *    Confines a process as far as the system allows.
 */
#include "server.h"

/* system */
#include <signal.h>
#include <sys/stat.h>
#include <time.h>

/* libraries */
#include <openssl/crypto.h>

/* lib and utils */
#include "lib/pathwalk.h"
#include "utils/confine.h"
#include "utils/elog.h"

static const char *const everything[] = {"/", NULL};

static bool grants_path(const char *path, const void *arg);
static bool leads_to_any(const char *descriptor, const char *const *paths);
static bool warn_of_missing(const char *feature, const char *consequence);

/*
 * The broker is forked first, so that it stays outside.  The filter comes last,
 * because it refuses the system calls of Landlock.
 */
bool
confine_process(const Confinement *confinement)
{
	Confinement possible = *confinement;
	bool is_complete = true;
	int channel = -1;
	int listener;

	if (HAS_SANITIZER)
		return false;
	/* libraries read these settings on first use */
	tzset();
	(void) OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CONFIG, NULL);
	/* run_in_child() fails if a tool has inherited SIG_IGN */
	signal(SIGCHLD, SIG_DFL);

	if (possible.broker_policy != NULL && !broker_is_available())
	{
		is_complete = warn_of_missing(
			"seccomp with notifications",
			"This process can read and write all files that its user can access.");
		possible.broker_policy = NULL;
		possible.writable = everything;
	}
	if (possible.broker_policy != NULL &&
		(channel = broker_start(&possible)) < 0)
		elog_fatal("could not start the file broker: %m");
	inherited_close(grants_path, confinement);
	if (landlock_abi() < 0)
		is_complete = warn_of_missing(
			"Landlock",
			channel < 0 && possible.writable != NULL ?
				"This process can read and write all files that its user can access." :
				"This process can read all files that its user can access.");
	else if (!landlock_enforce(&possible))
		elog_fatal("could not restrict the file access of this process: %m");
	if (!syscallfilter_is_available())
		return warn_of_missing("seccomp",
							   "This process can make any system call.");
	if ((listener = syscallfilter_install(&possible)) < 0 ||
		(channel >= 0 && !broker_hand_over(channel, listener)))
		elog_fatal("could not restrict the system calls of this process: %m");
	return is_complete;
}

/* The InheritedFilter of a Confinement. */
static bool
grants_path(const char *path, const void *arg)
{
	const Confinement *confinement = arg;

	return leads_to_any(path, confinement->readable) ||
		   leads_to_any(path, confinement->writable) ||
		   (confinement->broker_policy != NULL &&
			confinement->broker_policy(path) != 0) ||
		   (confinement->keeps_locks && inherited_holds_lock(path));
}

/* Is one of the paths the descriptor's, below it, or a link to its file? */
static bool
leads_to_any(const char *descriptor, const char *const *paths)
{
	const size_t len = strlen(descriptor);

	for (; paths != NULL && *paths != NULL; paths++)
	{
		const char *path = *paths;
		struct stat st;

		if (strncmp(path, descriptor, len) == 0 &&
			(path[len] == '\0' || path[len] == '/'))
			return true;
		if (lstat(path, &st) == 0 && S_ISLNK(st.st_mode) &&
			pathwalk_is_same(descriptor, path))
			return true;
	}
	return false;
}

/* Log that the system lacks a feature, with errno.  Returns false. */
static bool
warn_of_missing(const char *feature, const char *consequence)
{
	elog_write(LOG_LEVEL_WARNING, consequence,
			   "Enable it in the kernel, and allow its system calls in the "
			   "container or service.",
			   "the sandbox is incomplete, because %s is not available: %m",
			   feature);
	return false;
}
