/*
 * confine.c
 *    Collects what a module declares, and confines its process to that.
 *
 * Three parts make the sandbox (doc/design/modules.md):
 *
 *  Landlock          allows reading below some directories, and some TCP ports
 *  broker.c          opens the declared files, which Landlock does not allow
 *  syscallfilter.c   refuses other processes, Unix sockets, and all changes to
 *                    the file system
 *
 * Only the rights of Landlock's first version are used for files, so that the
 * sandbox is the same on all kernels.  The filter refuses the calls that later
 * versions cover.  The rules for ports are the exception: they need Linux 6.7.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <linux/landlock.h>
#include <sys/prctl.h>
#include <sys/single_threaded.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* lib and utils */
#include "lib/array.h"

/* this program */
#include "host.h"

/* Sanitizers read /proc, and trace the process at its end. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define HAS_SANITIZER true
#else
#define HAS_SANITIZER false
#endif

#define ALL_FILE_RIGHTS ((LANDLOCK_ACCESS_FS_MAKE_SYM << 1) - 1)
#define DNS_PORT 53

/* Landlock's interface for ports, which the headers of Debian 12 lack */
#define ABI_WITH_PORTS 4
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

/* Every module may read these: libraries, locales and time zones. */
static const char *const system_paths[] = {
	"/dev/urandom",
	"/etc/crypto-policies",
	"/etc/gnutls/config",
	"/etc/ld.so.cache",
	"/etc/localtime",
	"/etc/pki/tls/openssl.cnf",
	"/etc/ssl/openssl.cnf",
	"/lib",
	"/lib64",
	"/proc/sys/crypto/fips_enabled",
	"/usr/lib",
	"/usr/lib/ssl/openssl.cnf",
	"/usr/lib64",
	"/usr/local/lib",
	"/usr/share/crypto-policies",
	"/usr/share/zoneinfo",
};

/* A module with a URL may read these too: name resolution and trusted CAs. */
static const char *const network_paths[] = {
	"/etc/gai.conf",
	"/etc/host.conf",
	"/etc/hosts",
	"/etc/nsswitch.conf",
	"/etc/pki/ca-trust",
	"/etc/pki/tls/certs",
	"/etc/resolv.conf",
	"/etc/services",
	"/etc/ssl/certs",
	"/etc/ssl/certs/ca-certificates.crt",
	"/usr/local/share/ca-certificates",
	"/usr/share/ca-certificates",
};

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
static Buf directories; /* their paths, each with its zero byte */
static Buf summary;		/* of the declarations, each after ", " */

static void check_declaring(void);
static void add_path(const char *path, bool is_writable);
static uint16_t port_of(const char *url);
static bool has_port(uint16_t port);
static bool enter(const ConfineOptions *options, long abi);
static bool detach_standard_files(void);
static bool restrict_self(long abi);
static bool allow_directory(int ruleset, const char *path);
static bool allow_port(int ruleset, uint16_t port);
static bool are_secrets_closed(const ConfineOptions *options);
static bool report(ClavLogLevel level, const char *state, const char *detail);
static bool fail(const char *what);

bool
confine_module(const ClavModule *module, const ConfineOptions *options)
{
	long abi;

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
		clav_log(CLAV_ERROR, "the sandbox cannot confine a thread that has "
							 "begun before start()");
		return false;
	}
	abi = syscall(SYS_landlock_create_ruleset, NULL, 0,
				  LANDLOCK_CREATE_RULESET_VERSION);
	if (abi < 0)
		return fail("Landlock");
	if (!enter(options, abi) || !are_secrets_closed(options))
		return false;
	if (nports > 0 && abi < ABI_WITH_PORTS)
		buf_printf(&summary, ", all other TCP ports (this kernel cannot "
							 "restrict them)");
	buf_put_u8(&summary, '\0');
	return report(nports > 0 && abi < ABI_WITH_PORTS ? CLAV_WARNING : CLAV_INFO,
				  "on", (const char *) summary.data);
}

/* ---- declarations ---- */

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

/* A later call would have no effect, and the author is to notice that. */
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
		buf_append(&directories, path, strlen(path) + 1);
	else
		broker_allow(path, is_writable);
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

/* The broker is forked first, so that it stays outside.  False after a log. */
static bool
enter(const ConfineOptions *options, long abi)
{
	int channel;
	int listener;

	for (size_t i = 0; i < lengthof(system_paths); i++)
		add_path(system_paths[i], false);
	for (size_t i = 0; i < lengthof(network_paths) && nports > 0; i++)
		add_path(network_paths[i], false);
	if (options->is_serving && !detach_standard_files())
		return fail("/dev/null");
	if ((channel = broker_start(options)) < 0)
		return fail("a second process and /proc");
	if (!restrict_self(abi))
		return fail("Landlock");
	if ((listener = syscallfilter_install(nports > 0, has_syslog)) < 0)
		return fail("seccomp with notifications");
	return broker_hand_over(channel, listener) || fail("a second process");
}

/* They are the server's: its log, and perhaps the operator's terminal. */
static bool
detach_standard_files(void)
{
	int fd = open("/dev/null", O_RDWR);

	return fd >= 0 && dup2(fd, STDIN_FILENO) >= 0 &&
		   dup2(fd, STDOUT_FILENO) >= 0 && dup2(fd, STDERR_FILENO) >= 0 &&
		   (fd <= STDERR_FILENO || close(fd) == 0);
}

/* Put the rules of Landlock into force.  False with errno set. */
static bool
restrict_self(long abi)
{
	bool has_port_rules = abi >= ABI_WITH_PORTS && nports > 0;
	/* an older kernel accepts a longer struct if the rest is zero */
	RulesetAttr attr = {
		.handled_access_fs = ALL_FILE_RIGHTS,
		.handled_access_net = has_port_rules ? ACCESS_NET_CONNECT_TCP : 0,
	};
	int ruleset =
		(int) syscall(SYS_landlock_create_ruleset, &attr, sizeof(attr), 0);
	bool is_good = true;

	if (ruleset < 0)
		return false;
	for (size_t at = 0; at < directories.len && is_good;)
	{
		const char *path = (const char *) directories.data + at;

		is_good = allow_directory(ruleset, path);
		at += strlen(path) + 1;
	}
	for (uint32_t i = 0; i < nports && has_port_rules; i++)
		is_good = is_good && allow_port(ruleset, ports[i]);
	is_good = is_good && (!has_port_rules || allow_port(ruleset, DNS_PORT)) &&
			  prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
			  syscall(SYS_landlock_restrict_self, ruleset, 0) == 0;
	close(ruleset);
	return is_good;
}

static bool
allow_directory(int ruleset, const char *path)
{
	struct landlock_path_beneath_attr rule = {
		.allowed_access =
			LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_READ_DIR,
		.parent_fd = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC),
	};
	bool is_added;

	if (rule.parent_fd < 0)
		return false;
	is_added = syscall(SYS_landlock_add_rule, ruleset,
					   LANDLOCK_RULE_PATH_BENEATH, &rule, 0) == 0;
	close(rule.parent_fd);
	return is_added;
}

static bool
allow_port(int ruleset, uint16_t port)
{
	NetPortAttr rule = {.allowed_access = ACCESS_NET_CONNECT_TCP, .port = port};

	return syscall(SYS_landlock_add_rule, ruleset, RULE_NET_PORT, &rule, 0) ==
		   0;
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

		if (fd < 0 && !broker_is_allowed(secret))
			continue;
		if (fd >= 0)
			close(fd);
		clav_log(CLAV_ERROR,
				 "the sandbox would let it read \"%s\", which has keys or data "
				 "of the server: move that, or give the module its own files",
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
	clav_log(CLAV_ERROR,
			 "the sandbox needs %s: %s; with --module-sandbox=false (for "
			 "clav_module: --no-sandbox) modules run without it, and can read "
			 "the server's keys and data",
			 what, strerror(errno));
	return false;
}
