/*
 * confine.c
 *    Collects what a module declares, and confines its process to that.
 *
 * The sandbox consists of three parts of utils/sandbox
 * (doc/internals/design/modules.md):
 *
 *  landlock.c        allows reading below some directories, and some TCP ports
 *  broker.c          opens the declared files, which Landlock does not allow
 *  syscallfilter.c   refuses other processes and Unix sockets
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <sys/single_threaded.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/array.h"
#include "utils/confine.h"

/* this program */
#include "host.h"

static const struct
{
	const char *prefix;
	uint16_t port;
} schemes[] = {
	{"http://", 80},
	{"https://", 443},
	{"ldap://", 389},
	{"ldaps://", 636},
};

static bool is_declaring;
static uint16_t *ports;
static uint32_t nports;
static uint32_t ports_cap;
static bool has_syslog;
static bool has_stdout;
static PathList directories;
static PathList files;
static PathList writable_files; /* are among files too */
static const ConfineOptions *own_options;
static Buf summary; /* of the declarations, each after ", " */

static void check_declaring(void);
static void add_path(const char *path, bool is_writable);
static uint16_t port_of(const char *url);
static bool has_port(uint16_t port);
static bool enter(const ConfineOptions *options);
static bool detach_standard_files(void);
static unsigned rights_of(const char *path);
static bool is_among(const char *path, const char *const *paths, uint32_t n);
static bool are_secrets_closed(const ConfineOptions *options);
static bool report(ClavLogLevel level, const char *state, const char *detail);
static bool fail(const char *what);

/*
 * Collect the module's declarations, enter the sandbox and report its state to
 * the server.  Returns true also if the sandbox is turned off.  After false,
 * which has been logged, the module must not be started.
 */
bool
confine_module(const ClavModule *module, const ConfineOptions *options)
{
	int abi;

	if (options->is_off)
		return report(CLAV_WARNING, "off", "");
	if (module->unconfined != NULL)
		return report(CLAV_WARNING, "off: ", module->unconfined);
	if (HAS_SANITIZER)
		return report(CLAV_INFO, "off: ", "this build has a sanitizer");
	is_declaring = true;
	settings_declare_files();
	if (module->declare != NULL)
		module->declare();
	is_declaring = false;
	/* Landlock confines only this thread, and those that it starts later */
	if (!__libc_single_threaded)
	{
		clav_log(
			CLAV_ERROR,
			"the sandbox cannot confine a thread that was created before start()");
		return false;
	}
	abi = landlock_abi();
	if (abi < 0)
		return fail("Landlock");
	if (!enter(options) || !are_secrets_closed(options))
		return false;
	if (nports > 0 && abi < LANDLOCK_ABI_WITH_PORTS)
		buf_printf(&summary, ", all other TCP ports (this kernel cannot "
							 "restrict them)");
	buf_put_u8(&summary, '\0');
	return report(nports > 0 && abi < LANDLOCK_ABI_WITH_PORTS ? CLAV_WARNING :
																CLAV_INFO,
				  "on", (const char *) summary.data);
}

/* ---- declarations ---- */

/*
 * Declare a file or a directory.  A relative path is ignored, and a directory
 * is only ever readable.
 */
void
clav_need_file(const char *path, ClavAccess access)
{
	bool is_writable = (access & CLAV_WRITE) != 0;

	check_declaring();
	if (path[0] != '/')
		return;
	add_path(path, is_writable);
	buf_printf(&summary, ", %s %s", is_writable ? "write" : "read", path);
}

/*
 * Allow outgoing TCP connections to the URL's port, on any host.  A URL whose
 * port is unknown is ignored.
 */
void
clav_need_url(const char *url)
{
	uint16_t port = port_of(url);

	check_declaring();
	if (port == 0 || has_port(port))
		return;
	array_reserve(NULL, ports, ports_cap, nports + 1);
	ports[nports++] = port;
	buf_printf(&summary, ", TCP port %d", port);
}

void
clav_need_syslog(void)
{
	check_declaring();
	has_syslog = true;
	buf_printf(&summary, ", syslog");
}

/*
 * Keep standard output open.  The descriptor has to be inherited, because a
 * socket or another user's pipe cannot be opened by name.
 */
void
clav_need_stdout(void)
{
	check_declaring();
	has_stdout = true;
	buf_printf(&summary, ", standard output");
}

/*
 * Exit unless declare() is running.  A later declaration would have no effect,
 * and the module's author should notice that.
 */
static void
check_declaring(void)
{
	if (is_declaring)
		return;
	clav_log(CLAV_ERROR, "the module calls clav_need_*() outside of declare()");
	exit(1);
}

/* A directory gets a rule of Landlock.  The broker opens all other paths. */
static void
add_path(const char *path, bool is_writable)
{
	struct stat status;

	if (stat(path, &status) == 0 && S_ISDIR(status.st_mode))
		pathlist_add(&directories, "%s", path);
	else
	{
		pathlist_add(&files, "%s", path);
		if (is_writable)
			pathlist_add(&writable_files, "%s", path);
	}
}

/* The port of SCHEME://[USER@]HOST[:PORT][/...], or 0 if it has none. */
static uint16_t
port_of(const char *url)
{
	const char *host = strstr(url, "://");
	const char *end;
	const char *digits;

	if (host == NULL)
		return 0;
	host += strlen("://");
	end = host + strcspn(host, "/?#");
	for (digits = end; digits[-1] >= '0' && digits[-1] <= '9';)
		digits--;
	if (digits < end && digits[-1] == ':')
	{
		unsigned long port = strtoul(digits, NULL, 10);

		return port <= UINT16_MAX ? (uint16_t) port : 0;
	}
	for (size_t i = 0; i < lengthof(schemes); i++)
	{
		if (strncasecmp(url, schemes[i].prefix, strlen(schemes[i].prefix)) == 0)
			return schemes[i].port;
	}
	return 0;
}

static bool
has_port(uint16_t port)
{
	for (uint32_t i = 0; i < nports; i++)
	{
		if (ports[i] == port)
			return true;
	}
	return false;
}

/* ---- the sandbox ---- */

/*
 * Enter the sandbox.  The broker is forked first, so that it stays outside.
 * Returns false after logging the failure.
 */
static bool
enter(const ConfineOptions *options)
{
	Confinement confinement = {
		.has_network = nports > 0,
		.ports = ports,
		.nports = nports,
		.has_syslog = has_syslog,
		.readable = directories.paths,
		.broker_policy = rights_of,
	};
	int channel;
	int listener;

	own_options = options;
	if (options->is_serving && !detach_standard_files())
		return fail("/dev/null");
	if ((channel = broker_start(&confinement)) < 0)
		return fail("a second process and /proc");
	if (!landlock_enforce(&confinement))
		return fail("Landlock");
	if ((listener = syscallfilter_install(&confinement)) < 0)
		return fail("seccomp with notifications");
	return broker_hand_over(channel, listener) || fail("a second process");
}

/*
 * Redirect the standard descriptors to /dev/null.  They are inherited from the
 * server, and lead to its log and perhaps to the operator's terminal.
 */
static bool
detach_standard_files(void)
{
	int fd = open("/dev/null", O_RDWR);

	return fd >= 0 && dup2(fd, STDIN_FILENO) >= 0 &&
		   (has_stdout || dup2(fd, STDOUT_FILENO) >= 0) &&
		   dup2(fd, STDERR_FILENO) >= 0 &&
		   (fd <= STDERR_FILENO || close(fd) == 0);
}

/*
 * The BrokerPolicy: grant the declared files, unless one has become a link to a
 * secret of the server.
 */
static unsigned
rights_of(const char *path)
{
	if (!pathlist_contains(files.paths, path) ||
		is_among(path, own_options->secrets, own_options->nsecrets))
		return 0;
	return pathlist_contains(writable_files.paths, path) ?
			   BROKER_READ | BROKER_WRITE :
			   BROKER_READ;
}

/* Does one of the paths lead to the same file as this one? */
static bool
is_among(const char *path, const char *const *paths, uint32_t n)
{
	struct stat wanted;
	struct stat found;

	if (stat(path, &wanted) != 0)
		return false;
	for (uint32_t i = 0; i < n; i++)
	{
		if (stat(paths[i], &found) == 0 && found.st_dev == wanted.st_dev &&
			found.st_ino == wanted.st_ino)
			return true;
	}
	return false;
}

/*
 * Check from inside the sandbox that no secret of the server is a declared
 * file, or lies below a directory that the module may read.  False after a log.
 */
static bool
are_secrets_closed(const ConfineOptions *options)
{
	for (uint32_t i = 0; i < options->nsecrets; i++)
	{
		const char *secret = options->secrets[i];
		int fd = open(secret, O_RDONLY | O_NONBLOCK | O_CLOEXEC);

		if (fd < 0 && !is_among(secret, files.paths, files.n))
			continue;
		if (fd >= 0)
			close(fd);
		clav_log(
			CLAV_ERROR,
			"the sandbox would let the module read \"%s\", which contains the server's keys or data: move those, or give the module its own files",
			secret);
		return false;
	}
	return true;
}

/* Tell the server what is in force.  Returns true. */
static bool
report(ClavLogLevel level, const char *state, const char *detail)
{
	char text[MODULE_MAX_SANDBOX_BYTES];

	snprintf(text, sizeof(text), "%s%s", state, detail);
	host_report(&(ModuleReport) {.kind = MODULE_SANDBOX,
								 .result = (uint8_t) level,
								 .text = bytes_from_cstr(text)});
	return true;
}

/* Log that the system lacks something, with errno.  Returns false. */
static bool
fail(const char *what)
{
	clav_log(
		CLAV_ERROR,
		"the sandbox requires %s: %s; with --module-sandbox=false (for clav_module: --no-sandbox) modules run without it, and can read the server's keys and data",
		what, strerror(errno));
	return false;
}
