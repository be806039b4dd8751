/*
 * sandbox.c
 *    Decides what the raft worker, and other writers of its data, may access.
 *
 * The data directory may also contain settings and private keys, and
 * certificates, tables and the archive are replaced or mounted while the server
 * runs.  Landlock can express neither, so a broker grants these files by name
 * (doc/internals/design/sandbox.md).  A file that the worker uses directly in
 * the data directory must be listed here.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <fnmatch.h>

/* lib and utils */
#include "utils/confine.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/gucsystem.h"
#include "utils/injection.h"

/* this layer and below */
#include "authn/authenticator/rescue.h"
#include "backup/etcddir.h"
#include "common/memberpolicy.h"
#include "net/listen.h"
#include "raftworker/archive/archive.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/snapshot_install.h"
#include "raftworker/sandbox.h"
#include "raftworker/transport/peer.h"
#include "storage/ipc/control.h"
#include "storage/ipc/takesettings.h"
#include "storage/ipc/wakeup.h"

/* Subdirectories of the data directory, with the files in them. */
static const char *const data_dirs[] = {
	"log", "tables", PART_DIR, NEW_DIR, OLD_DIR, MISMATCHED_DIR, SPOOL_DIR,
};

/* Files that every role may change. */
static const char *const data_files[] = {MARKER_FILE, MARKER_NEW_FILE,
										 NEW_MEMBER_FILE, FORCE_FILE, NULL};

/* Files that every role except the raft worker may change. */
static const char *const initial_files[] = {
	KEYRING_FILE, PROGRESS_FILE, RESTORE_FILE, IMPORTED_FILE, STAMP_FILE, NULL,
};

/* Files that the start of an encrypted server protects with a new key. */
static const char *const rewritten_files[] = {SYSTEM_FILE, RESCUE_FILE, NULL};

/* set before the broker is forked */
static SandboxRole own_role;
static const char *data_dir;
static PathList directories;  /* data_dir and data_dirs */
static PathList socket_files; /* on which this member may listen */

static bool has_unix_peers(void);
static bool find_unix_urls(const char *urls, PathList *paths);
static void allow_core_files(PathList *writable);
static unsigned rights_of(const char *path);
static unsigned data_rights(const char *path);
static unsigned import_rights(const char *path);
static unsigned archive_rights(const char *path);
static bool is_configured_file(const char *path);
static const char *final_name(const char *name);
static const char *name_in(const char *dir, const char *path);

/* Landlock grants only what is read once, and the system's libraries. */
void
worker_sandbox_enter(SandboxRole role, const char *dir,
					 const char *const *inputs)
{
	const bool is_worker = role == SANDBOX_WORKER;
	const bool has_peers = is_worker || role == SANDBOX_INITIALISE;
	static PathList readable;
	static PathList writable;
	Confinement confinement = {.broker_policy = rights_of};

	if (!guc_worker_sandbox || HAS_SANITIZER)
	{
		if (is_worker && !guc_worker_sandbox)
			elog_warning("the raft worker's sandbox is off");
		return;
	}
	own_role = role;
	data_dir = dir;
	for (size_t i = 0; i < lengthof(data_dirs); i++)
		pathlist_add(&directories, "%s/%s", dir, data_dirs[i]);
	pathlist_add(&directories, "%s", dir);
	for (; inputs != NULL && *inputs != NULL; inputs++)
		pathlist_add(&readable, "%s", *inputs);
	if (role == SANDBOX_INITIALISE)
		etcddir_list_paths(dir, guc_wal_dir, &readable);
	/* while it is open, the kernel keeps the inode to which the rule belongs */
	if (is_worker && open("/proc/self", O_PATH | O_CLOEXEC) >= 0)
		pathlist_add(&readable, "/proc/self");
	if (is_worker && guc_core_files)
		allow_core_files(&writable);

	confinement.readable = readable.paths;
	confinement.writable = writable.paths;
	confinement.broker_directories = directories.paths;
	/* a restore resolves the names of the members */
	confinement.has_network =
		has_peers ||
		(role == SANDBOX_RESTORE &&
		 (guc_initial_cluster[0] != '\0' || guc_discovery_srv[0] != '\0'));
	confinement.is_server = confinement.has_network;
	confinement.has_unix_sockets = has_peers && has_unix_peers();
	confinement.wakeup_signal = is_worker ? WAKEUP_SIGNAL : 0;
	if (confine_process(&confinement) && is_worker)
		elog_info("the raft worker's sandbox is on");
	if (confinement.has_unix_sockets && is_worker)
		elog_warning(
			"the sandbox lets the raft worker connect to all Unix sockets, because a peer URL names one");
}

/* Do the settings name a peer URL with a Unix socket?  Fills socket_files. */
static bool
has_unix_peers(void)
{
	return find_unix_urls(guc_listen_peer_urls, &socket_files) ||
		   find_unix_urls(guc_initial_advertise_peer_urls, &socket_files) ||
		   strstr(guc_initial_cluster, "=unix") != NULL;
}

/*
 * Add the paths of the Unix sockets in a list of URLs.  False if it has none.
 */
static bool
find_unix_urls(const char *urls, PathList *paths)
{
	char *rest = strdupa(urls);
	ListenUrl url;

	for (const char *text; (text = strsep(&rest, ", ")) != NULL;)
	{
		if (listen_parse_url(text, strlen(text), LISTENER_FOR_ALL, &url) &&
			url.is_unix)
			pathlist_add(paths, "%s", url.path);
	}
	return paths->n > 0;
}

/*
 * Landlock also applies when the kernel writes a core file, which some kernels
 * open for reading too.  The broker still refuses the worker's own writes.
 */
static void
allow_core_files(PathList *writable)
{
	char pattern[PATH_MAX];
	char *slash;

	if (datadir_read("/proc/sys/kernel", "core_pattern", pattern,
					 sizeof(pattern)) != 0 ||
		pattern[0] == '|' || pattern[0] == '@')
		return;
	pattern[strcspn(pattern, "%")] = '\0';
	if ((slash = strrchr(pattern, '/')) != NULL)
		slash[1] = '\0';
	else
		strcpy(pattern, ".");
	pathlist_add(writable, "%s", pattern);
	elog_write(
		LOG_LEVEL_WARNING, NULL,
		"Set kernel.core_pattern to a program, or to a directory without keys.",
		"the sandbox lets the raft worker read all files below \"%s\", because core files are written there",
		pattern);
}

/* ---- in the broker ---- */

/*
 * The BrokerPolicy.  It only compares strings, so no file system can block it.
 */
static unsigned
rights_of(const char *path)
{
	unsigned rights = data_rights(path);

	if (rights == 0 && own_role == SANDBOX_WORKER)
		rights = archive_rights(path);
	if (rights == 0 && own_role == SANDBOX_INITIALISE)
		rights = import_rights(path);
	if (rights != 0)
		return rights;
	if (elog_has_file(path))
		return BROKER_WRITE;
	if (pathlist_contains(socket_files.paths, path) ||
		INJECTION_IS_TRIGGER(path))
		return BROKER_REMOVE;
	return is_configured_file(path) ? BROKER_READ : 0;
}

/* The data directory itself is opened to list or sync it. */
static unsigned
data_rights(const char *path)
{
	const char *name = name_in(data_dir, path);

	if (strcmp(path, data_dir) == 0)
		return BROKER_READ;
	for (size_t i = 0; i < lengthof(data_dirs); i++)
	{
		if (strcmp(path, directories.paths[i]) == 0 ||
			name_in(directories.paths[i], path) != NULL)
			return BROKER_ALL;
	}
	if (name != NULL && (pathlist_contains(data_files, name) ||
						 (own_role != SANDBOX_WORKER &&
						  pathlist_contains(initial_files, final_name(name)))))
		return BROKER_ALL;
	if (name != NULL && own_role == SANDBOX_REWRITE &&
		pathlist_contains(rewritten_files, final_name(name)))
		return BROKER_ALL;
	return 0;
}

/* An import adds one file to etcd's directory, and syncs the directory. */
static unsigned
import_rights(const char *path)
{
	char dir[PATH_MAX];
	const char *name;

	datadir_path(dir, data_dir, ETCD_DIR);
	if ((name = name_in(dir, path)) == NULL)
		return strcmp(path, dir) == 0 ? BROKER_READ : 0;
	return strcmp(final_name(name), SUPERSEDED_FILE) == 0 ?
			   BROKER_ALL | BROKER_NOFOLLOW :
			   0;
}

/* Only archive files: others may keep backups there, or plant links. */
static unsigned
archive_rights(const char *path)
{
	const char *name = name_in(guc_archive_directory, path);
	ArchiveName parsed;

	if (guc_archive_directory[0] == '\0')
		return 0;
	if (name == NULL)
		return strcmp(path, guc_archive_directory) == 0 ? BROKER_READ : 0;
	return archive_parse_name(final_name(name), &parsed) ?
			   BROKER_ALL | BROKER_NOFOLLOW :
			   0;
}

/*
 * Is this a file of the peer settings, or an input of the policy digest?  A
 * reload can change both.  The worker cannot forge the published texts.
 */
static bool
is_configured_file(const char *path)
{
	static uint64_t generation;
	static Buf policy;
	MemberPolicyParts local;
	MemberPolicyInput input;
	Cursor cur;

	if (own_role != SANDBOX_WORKER)
		return own_role == SANDBOX_INITIALISE && peer_reads_file(path);
	if (generation != control_reload_generation())
	{
		generation = control_reload_generation();
		published_take_settings();
	}
	policy.len = 0;
	(void) published_get(PUBLISHED_MEMBER_POLICY, &policy);
	cur = cursor_make(buf_bytes(&policy));
	(void) cursor_get_u32(&cur, &local);
	while (memberpolicy_next_input(&cur, &input))
	{
		if (bytes_equal(input.path, bytes_from_cstr(path)))
			return true;
	}
	return peer_reads_file(path);
}

/* file_replace() writes NAME as .NAME.tmp.  The result may be static. */
static const char *
final_name(const char *name)
{
	static char final[PATH_MAX];

	if (fnmatch(".?*.tmp", name, 0) != 0)
		return name;
	snprintf(final, sizeof(final), "%.*s",
			 (int) (strlen(name) - strlen("..tmp")), name + 1);
	return final;
}

/* The name of the entry of dir that path denotes, or NULL if it is none. */
static const char *
name_in(const char *dir, const char *path)
{
	size_t len = strlen(dir);
	const char *name;

	if (strncmp(path, dir, len) != 0 || path[len] != '/')
		return NULL;
	name = path + len + 1;
	return strchr(name, '/') == NULL && strcmp(name, "..") != 0 ? name : NULL;
}
