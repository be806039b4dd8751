/*
 * landlock.c
 *    Limits the files and TCP ports that a process can access.
 *
 * Only the rights of Landlock's first version are used for files, so that the
 * sandbox is the same on all kernels.  That version never lets a file move to
 * another directory.  syscallfilter.c refuses the calls that later versions
 * cover.  The rules for ports are the exception: they need Linux 6.7.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <linux/landlock.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* lib and utils */
#include "utils/confine.h"

#define ALL_RIGHTS ((LANDLOCK_ACCESS_FS_MAKE_SYM << 1) - 1)
#define READ_RIGHTS (LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_READ_DIR)
#define WRITE_RIGHTS \
	(READ_RIGHTS | LANDLOCK_ACCESS_FS_WRITE_FILE | \
	 LANDLOCK_ACCESS_FS_MAKE_REG | LANDLOCK_ACCESS_FS_REMOVE_FILE | \
	 LANDLOCK_ACCESS_FS_MAKE_DIR | LANDLOCK_ACCESS_FS_REMOVE_DIR)
/* those that a rule for a single file may have */
#define FILE_RIGHTS \
	(LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_WRITE_FILE)
#define DNS_PORT 53

/* Landlock's interface for ports, which the headers of Debian 12 lack */
#define RULE_NET_PORT 2
#define ACCESS_NET_CONNECT_TCP 2

typedef struct RulesetAttr
{
	uint64_t handled_access_fs;
	uint64_t handled_access_net;
} RulesetAttr;

typedef struct NetPortAttr
{
	uint64_t allowed_access;
	uint64_t port;
} NetPortAttr;

static bool allow_paths(int ruleset, const char *const *paths, uint64_t rights);
static bool allow_path(int ruleset, const char *path, uint64_t rights);
static bool allow_port(int ruleset, uint16_t port);

/* Fails if Landlock is not built in, not enabled, or hidden by a filter. */
int
landlock_abi(void)
{
	return (int) syscall(SYS_landlock_create_ruleset, NULL, 0,
						 LANDLOCK_CREATE_RULESET_VERSION);
}

/* The rules apply to this thread, and to those that it starts later. */
bool
landlock_enforce(const Confinement *confinement)
{
	bool has_port_rules =
		confinement->nports > 0 && landlock_abi() >= LANDLOCK_ABI_WITH_PORTS;
	uint64_t unrestricted =
		confinement->has_unix_sockets ? LANDLOCK_ACCESS_FS_MAKE_SOCK : 0;
	/* an older kernel accepts a longer struct if the rest is zero */
	RulesetAttr attr = {
		.handled_access_fs = ALL_RIGHTS & ~unrestricted,
		.handled_access_net = has_port_rules ? ACCESS_NET_CONNECT_TCP : 0,
	};
	int ruleset =
		(int) syscall(SYS_landlock_create_ruleset, &attr, sizeof(attr), 0);
	bool is_good;

	if (ruleset < 0)
		return false;
	is_good = allow_paths(ruleset, confinement->readable, READ_RIGHTS) &&
			  allow_paths(ruleset, confinement->writable, WRITE_RIGHTS);
	if (confinement->broker_policy != NULL)
		is_good = is_good &&
				  allow_paths(ruleset, pathlist_system, READ_RIGHTS) &&
				  (!confinement->has_network ||
				   allow_paths(ruleset, pathlist_network, READ_RIGHTS));
	for (uint32_t i = 0; i < confinement->nports && has_port_rules; i++)
		is_good = is_good && allow_port(ruleset, confinement->ports[i]);
	is_good = is_good && (!has_port_rules || allow_port(ruleset, DNS_PORT)) &&
			  prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
			  syscall(SYS_landlock_restrict_self, ruleset, 0) == 0;
	close(ruleset);
	return is_good;
}

/* Add a rule for each path of a list, which may be NULL. */
static bool
allow_paths(int ruleset, const char *const *paths, uint64_t rights)
{
	for (; paths != NULL && *paths != NULL; paths++)
	{
		if (!allow_path(ruleset, *paths, rights))
			return false;
	}
	return true;
}

/* A path that cannot be reached gets no rule; its user reports the error. */
static bool
allow_path(int ruleset, const char *path, uint64_t rights)
{
	struct landlock_path_beneath_attr rule = {
		.allowed_access = rights,
		.parent_fd = open(path, O_PATH | O_CLOEXEC),
	};
	struct stat status;
	bool is_added;

	if (rule.parent_fd < 0)
		return errno != EMFILE && errno != ENFILE && errno != ENOMEM;
	if (fstat(rule.parent_fd, &status) == 0 && !S_ISDIR(status.st_mode))
		rule.allowed_access &= FILE_RIGHTS;
	/* EBADFD: a pipe or memory file, which Landlock does not restrict */
	is_added = syscall(SYS_landlock_add_rule, ruleset,
					   LANDLOCK_RULE_PATH_BENEATH, &rule, 0) == 0 ||
			   errno == EBADFD;
	close(rule.parent_fd);
	return is_added;
}

/* Allow outgoing TCP connections to a port. */
static bool
allow_port(int ruleset, uint16_t port)
{
	NetPortAttr rule = {.allowed_access = ACCESS_NET_CONNECT_TCP, .port = port};

	return syscall(SYS_landlock_add_rule, ruleset, RULE_NET_PORT, &rule, 0) ==
		   0;
}
