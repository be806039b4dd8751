/*
 * target.c
 *    Puts restored data into a directory, and keeps all that was there.
 *
 *  1. claviger.restore is created.  No server starts while it exists.
 *  2. The caller makes the new data in restore.new/.
 *  3. The former data moves to restore.old/, which then gets the name
 *     before-restore.N.  Settings, rules and certificates stay where they are.
 *  4. The new data moves up, and claviger.restore is removed.
 *
 * Only restore.new is ever deleted.  After a kill, the next restore begins at
 * step 1 again, and completes a restore.old that it finds.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "lib/filetrust.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/gucsystem.h"
#include "utils/injection.h"

/* this layer and below */
#include "authn/authenticator/rescue.h"
#include "backup/etcddir.h"
#include "raft/log.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/bootstrap/encrypt.h"
#include "raftworker/bootstrap/etcdguard.h"
#include "raftworker/worker.h"
#include "storage/encryption/filetag.h"
#include "storage/encryption/keyring.h"
#include "storage/tables/reserve.h"

/* this program */
#include "target.h"

#define NEW_DIR "restore.new"
#define OLD_DIR "restore.old"

static struct
{
	const char *dir;
	bool is_untrusted; /* see target_check_trust() */
	/* what target_begin() has found */
	bool was_missing;
	bool had_lock_file;
	bool was_half_restored;
} target;

static void keep_altered_settings(void);
static bool is_replaced(const char *name);
static bool is_visible(const char *name);
static bool is_data_elsewhere(const char *name);
static void move_entries(const char *from, const char *to,
						 bool (*fits)(const char *name));
static void remove_tree(int parent, const char *name);
static void step(int rc);

/*
 * Exit unless a restore into this directory is safe.  target_begin() repeats
 * the check once it holds the lock.
 */
void
target_check(const char *data_dir, bool may_replace)
{
	char name[NAME_MAX + 1];

	if (access(data_dir, F_OK) != 0 && errno == ENOENT)
		return;
	if (filetrust_is_unsafe_for_root(data_dir))
		elog_fatal_hint(
			"A server running as that user would be unable to read files owned by root.",
			"Run clav_restore as that user, with runuser -u.",
			"directory \"%s\" belongs to another user", data_dir);
	/* the "log" of some other program is not to be moved */
	if (!datadir_has(data_dir, MARKER_FILE) &&
		!datadir_has(data_dir, LOCK_FILE))
		(void) datadir_is_initialised(data_dir);
	if (!may_replace && !datadir_has(data_dir, UNUSED_FILE) &&
		!datadir_has(data_dir, RESTORE_FILE) &&
		datadir_find(data_dir, datadir_is_data, name))
		elog_fatal_hint(
			NULL,
			"Specify another directory, or use --replace, which keeps the data in a subdirectory.",
			"directory \"%s\" is not empty: it contains server data (\"%s\")",
			data_dir, name);
	if (!may_replace && etcddir_exists(data_dir))
		elog_fatal_hint(
			NULL,
			"Specify another directory.  With --replace, etcd's files are kept but are not imported.",
			"directory \"%s\" contains etcd data", data_dir);
	import_check_writable(data_dir);
	target.dir = data_dir;
	if (datadir_find(data_dir, is_data_elsewhere, name))
		elog_fatal_hint("The existing data could not be moved aside.",
						"Restore into another directory.",
						"\"%s/%s\" is a link or a mount point", data_dir, name);
}

/*
 * Reject a target that may contain planted files.  With a key or a keyring, the
 * target is trusted no more than an encrypted server trusts it.  That matters
 * most with --no-encryption, because the next server accepts whatever it finds.
 */
void
target_check_trust(const char *data_dir)
{
	char error[PATH_MAX + 256];

	target.is_untrusted = keywrap_has_keys() ||
						  datadir_has(data_dir, KEYRING_FILE) ||
						  datadir_has(data_dir, OLD_DIR "/" KEYRING_FILE);
	if (!target.is_untrusted)
		return;
	if (!filetrust_check_tree(data_dir, error, sizeof(error)))
		elog_fatal("%s", error);
	for (int i = 0; guc_config_entries[i] != NULL; i++)
	{
		if (datadir_has(data_dir, guc_config_entries[i]))
			elog_fatal_hint(NULL,
							"If you trust it, move it " GUC_MOVE_HINT
							".  Otherwise remove it.",
							"\"%s/%s\" cannot be authenticated", data_dir,
							guc_config_entries[i]);
	}
}

/*
 * Remember data_dir as the target, and write the path of its work directory to
 * work_dir.  The sandbox needs that path before the directory exists.
 */
void
target_work_dir(const char *data_dir, char *work_dir)
{
	target.dir = data_dir;
	datadir_path(work_dir, data_dir, NEW_DIR);
}

/*
 * Lock the directory and perform step 1.  target_commit() or target_abandon()
 * must follow.
 */
void
target_begin(const char *data_dir, bool may_replace)
{
	char work_dir[PATH_MAX];

	target.dir = data_dir;
	target.was_missing = datadir_create(data_dir);
	target.had_lock_file = datadir_has(data_dir, LOCK_FILE);
	(void) datadir_lock(data_dir);
	/* a server may have run here while the snapshot was read */
	target_check(data_dir, may_replace);
	/* the replaced data is kept, but its reserve would be of no use */
	datadir_use_reserve(data_dir, "tables", reserve_release);
	target.was_half_restored = datadir_has(data_dir, RESTORE_FILE);
	datadir_path(work_dir, data_dir, NEW_DIR);
	remove_tree(AT_FDCWD, work_dir);
	if ((errno = datadir_touch(data_dir, RESTORE_FILE)) != 0 ||
		mkdir(work_dir, 0700) != 0)
	{
		int error = errno;

		target_abandon();
		elog_fatal_errno(error, "could not write to directory \"%s\": %m",
						 data_dir);
	}
}

/*
 * Remove the new data and whatever target_begin() created.  The marker of an
 * earlier, interrupted restore is kept.
 */
void
target_abandon(void)
{
	char work_dir[PATH_MAX];

	Assert(target.dir != NULL);
	datadir_path(work_dir, target.dir, NEW_DIR);
	remove_tree(AT_FDCWD, work_dir);
	if (!target.was_half_restored)
		(void) datadir_remove(target.dir, RESTORE_FILE);
	if (!target.had_lock_file)
		(void) datadir_remove(target.dir, LOCK_FILE);
	if (target.was_missing)
		(void) rmdir(target.dir);
}

/*
 * Perform steps 3 and 4.  Each move is durable before the next step begins, and
 * the marker that blocks the server is removed last.
 */
const char *
target_commit(void)
{
	static char kept[PATH_MAX];
	char path[PATH_MAX];
	char name[NAME_MAX + 1];
	int n = 1;

	Assert(target.dir != NULL);
	if (is_replaced(SYSTEM_FILE) && datadir_has(target.dir, SYSTEM_FILE))
		keep_altered_settings();
	if (datadir_has(target.dir, OLD_DIR) ||
		datadir_find(target.dir, is_replaced, name))
	{
		datadir_path(path, target.dir, OLD_DIR);
		step(mkdir(path, 0700) == 0 || errno == EEXIST ? 0 : errno);
		step(file_sync_dir(target.dir));
		move_entries(target.dir, path, is_replaced);
		do
			snprintf(name, sizeof(name), "before-restore.%d", n++);
		while (datadir_has(target.dir, name));
		step(datadir_rename(target.dir, OLD_DIR, name));
		datadir_path(kept, target.dir, name);
	}
	datadir_path(path, target.dir, NEW_DIR);
	move_entries(path, target.dir, is_visible);
	step(import_write_stamp(target.dir));
	etcdguard_create(target.dir);
	step(datadir_remove(target.dir, NEW_DIR));
	step(datadir_remove(target.dir, RESTORE_FILE));
	/* the restore that was killed may have put the former data aside */
	if (target.was_half_restored && datadir_has(target.dir, "before-restore.1"))
		datadir_path(kept, target.dir, "before-restore.*");
	return kept[0] != '\0' ? kept : NULL;
}

/*
 * If the former keyring authenticates claviger.auto.conf, add a copy to the new
 * data, with a tag under the new keyring.
 */
static void
keep_altered_settings(void)
{
	char path[PATH_MAX];
	char work_dir[PATH_MAX];
	char error[PATH_MAX + 512];
	Buf text = {0};

	datadir_path(path, target.dir, SYSTEM_FILE);
	datadir_path(work_dir, target.dir, NEW_DIR);
	if (file_read(path, FILE_NO_LIMIT, &text) == 0 &&
		encrypt_read_keyring(target.dir, error, sizeof(error)) &&
		!keyring_is_converting() &&
		filetag_check(SYSTEM_FILE, buf_bytes(&text)) &&
		encrypt_read_keyring(work_dir, error, sizeof(error)))
	{
		filetag_set(SYSTEM_FILE, &text);
		step(file_replace(work_dir, SYSTEM_FILE, buf_bytes(&text)));
	}
	else
		elog_write(LOG_LEVEL_WARNING, NULL,
				   "Repeat the ALTER SYSTEM statements that you need.",
				   "\"%s\" %sis moved aside with the previous data", path,
				   keywrap_has_keys() ? "cannot be authenticated, and " : "");
	buf_free(&text);
}

/* Does this entry of the target move to before-restore.N? */
static bool
is_replaced(const char *name)
{
	if (strcmp(name, SYSTEM_FILE) == 0)
		return target.is_untrusted;
	if (strcmp(name, ETCD_DIR) == 0)
		return target.is_untrusted && etcdguard_is_name_taken(target.dir);
	return datadir_is_data(name) || strcmp(name, RESCUE_FILE) == 0;
}

static bool
is_visible(const char *name)
{
	return !datadir_ignores(name);
}

/* Is this data of the target a symbolic link or a mount point? */
static bool
is_data_elsewhere(const char *name)
{
	char path[PATH_MAX];
	struct statx st;

	datadir_path(path, target.dir, name);
	return datadir_is_data(name) &&
		   statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, STATX_TYPE, &st) == 0 &&
		   (S_ISLNK(st.stx_mode) ||
			(st.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0);
}

/*
 * Durably move the entries that fits() accepts.  An existing entry is never
 * overwritten.
 */
static void
move_entries(const char *from, const char *to, bool (*fits)(const char *name))
{
	char name[NAME_MAX + 1];
	char from_path[PATH_MAX];
	char to_path[PATH_MAX];

	while (datadir_find(from, fits, name))
	{
		datadir_path(from_path, from, name);
		datadir_path(to_path, to, name);
		step(datadir_has(to, name)			 ? EEXIST :
			 rename(from_path, to_path) == 0 ? 0 :
											   errno);
	}
	step(file_sync_dir(to));
	step(file_sync_dir(from));
}

/* Remove a file, or a directory with its contents.  Follows no link. */
static void
remove_tree(int parent, const char *name)
{
	int fd =
		openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	struct dirent *e;

	while (dir != NULL && (e = readdir(dir)) != NULL)
	{
		if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0)
			remove_tree(fd, e->d_name);
	}
	if (dir != NULL)
		closedir(dir);
	if (unlinkat(parent, name, fd < 0 ? 0 : AT_REMOVEDIR) != 0 &&
		errno != ENOENT)
		elog_error("could not remove \"%s\": %m", name);
}

/*
 * Check the result (0 or an errno value) of a step of target_commit(); FATAL on
 * failure.
 */
static void
step(int rc)
{
	if (rc == 0)
		rc = INJECTION_POINT("restore-step");
	if (rc != 0)
		elog_fatal_hint_errno(
			rc, "No data was lost.",
			"Fix the problem, and run clav_restore again.",
			"could not move the restored data into place in \"%s\": %m",
			target.dir);
}
