/*
 * filetrust.c
 *    Did another user put this file into the server's directory?
 *
 * Volumes are often open to everybody (mode 0777).  A user of the same machine
 * could prepare settings there, a certificate whose key that user knows, or
 * symbolic links to files that the server would then empty.
 *
 * An entry is trusted if it belongs to root or to the server's user, or if only
 * these may write into the directory.  Write permission for a group counts as
 * the administrator's intent: it is how Kubernetes shares volumes (fsGroup).
 * That extends to the directories which members of the group have created in
 * such a volume, because a pod may return under another uid.
 *
 * Owners prove nothing on a volume that was in other hands.  An encrypted
 * directory therefore must not contain any link or special file.
 */
#include "server.h"

/* system */
#include <fnmatch.h>
#include <fts.h>
#include <sys/stat.h>
#include <unistd.h>

/* this layer and below */
#include "lib/errtext.h"
#include "lib/filetrust.h"

static const char *forbidden_kind(const FTSENT *entry);
static bool is_name_of_file(const FTSENT *entry);
static bool is_ignored(const FTSENT *entry);
static bool is_trusted(uid_t user);
static bool is_in_group_volume(const char *dir);
static bool is_owner_of_new_files(const char *dir, uid_t user);

/*
 * True if an untrusted user may have made the entry, with that user in *owner.
 * False also if there is no such entry.  A symbolic link counts as itself.
 */
bool
filetrust_has_untrusted_owner(const char *dir, const char *name, uid_t *owner)
{
	char path[PATH_MAX];
	struct stat entry;
	struct stat around;

	if (snprintf(path, sizeof(path), "%s/%s", dir, name) >=
			(int) sizeof(path) ||
		lstat(path, &entry) != 0 || is_trusted(entry.st_uid))
		return false;
	if (stat(dir, &around) == 0 && is_trusted(around.st_uid) &&
		(around.st_mode & S_IWOTH) == 0)
		return false;
	if (is_in_group_volume(dir))
		return false;
	*owner = entry.st_uid;
	return !is_owner_of_new_files(dir, entry.st_uid);
}

/* Is `owner` the user to whom this process's files in dir belong? */
bool
filetrust_is_own(const char *dir, uid_t owner)
{
	return owner == geteuid() || is_owner_of_new_files(dir, owner);
}

/*
 * True if this process is root and the directory belongs to another user.  That
 * user could not read root's files there, and could redirect them with links.
 */
bool
filetrust_is_unsafe_for_root(const char *dir)
{
	uid_t owner;

	return geteuid() == 0 && filetrust_has_untrusted_owner(dir, ".", &owner);
}

/*
 * Check that no path below an encrypted data directory can lead out of it or
 * block its reader.  Returns false with a line in error.  dir itself may be a
 * link or missing, and its server may be running.
 *
 * Mount points are entered, because a volume cannot create one.  lost+found and
 * hidden directories are not: no program of ours opens anything in them.
 */
bool
filetrust_check_tree(const char *dir, char *error, size_t error_size)
{
	char *roots[] = {(char *) dir, NULL};
	FTS *walk =
		fts_open(roots, FTS_PHYSICAL | FTS_COMFOLLOW | FTS_NOCHDIR, NULL);
	const char *kind;
	FTSENT *e;
	bool ok = true;

	while (ok && walk != NULL && (e = fts_read(walk)) != NULL)
	{
		if (e->fts_info == FTS_NS || e->fts_info == FTS_DNR ||
			e->fts_info == FTS_ERR)
			ok = e->fts_errno == ENOENT ||
				 errtext_fail(error, error_size, "could not examine \"%s\": %s",
							  e->fts_path, strerror(e->fts_errno));
		else if (e->fts_level == FTS_ROOTLEVEL)
			continue;
		else if ((kind = forbidden_kind(e)) != NULL)
			ok = errtext_fail(
				error, error_size,
				"\"%s\" is %s, which is not allowed in an "
				"encrypted data directory; %s",
				e->fts_path, kind,
				S_ISLNK(e->fts_statp->st_mode) ?
					"if it is yours, replace it with a copy or a mount of its target" :
					"move it elsewhere");
		else if (!S_ISDIR(e->fts_statp->st_mode) && e->fts_statp->st_nlink > 1)
			ok = errtext_fail(
				error, error_size,
				"\"%s\" has another hard link, which is not allowed in an "
				"encrypted data directory; remove the other link, or replace "
				"this file with a copy",
				e->fts_path);
		else if (is_ignored(e))
			(void) fts_set(walk, e, FTS_SKIP);
	}
	/* at the end of the tree, fts_read() sets errno to 0 */
	if (ok && errno != 0)
		ok = errtext_fail(error, error_size, "could not examine \"%s\": %s",
						  dir, strerror(errno));
	if (walk != NULL)
		(void) fts_close(walk);
	return ok;
}

/* NULL if the type is harmless.  A socket is, because it cannot be opened. */
static const char *
forbidden_kind(const FTSENT *entry)
{
	const struct stat *st = entry->fts_statp;

	if (S_ISLNK(st->st_mode))
		return "a symbolic link";
	if (S_ISSOCK(st->st_mode))
		return NULL;
	if (strcmp(entry->fts_name, ".s.PGSQL.2378") == 0)
		return "a file in place of the console's socket";
	if (S_ISDIR(st->st_mode))
		return is_name_of_file(entry) ? "a directory in place of a file" : NULL;
	return S_ISREG(st->st_mode) ? NULL : "a FIFO or a device";
}

/* Might the server create a file with this name, long after its start? */
static bool
is_name_of_file(const FTSENT *entry)
{
	const char *parent =
		entry->fts_level == 2 ? entry->fts_parent->fts_name : "";

	return fnmatch("@(.*.tmp|claviger.*.new)", entry->fts_name, FNM_EXTMATCH) ==
			   0 ||
		   (fnmatch("@(log|tables|archive)", parent, FNM_EXTMATCH) == 0 &&
			!is_ignored(entry));
}

/* Is this a name that the root of a volume may bring along? */
static bool
is_ignored(const FTSENT *entry)
{
	return entry->fts_name[0] == '.' ||
		   strcmp(entry->fts_name, "lost+found") == 0;
}

static bool
is_trusted(uid_t user)
{
	return user == 0 || user == geteuid();
}

/*
 * Is dir in a volume that a trusted user shares with a group of this process?
 * Each directory up to that user's must be as fsGroup leaves it: setgid, and
 * writable for that group but not for others.  The mode of dir alone proves
 * nothing, because its owner has chosen it.  The sticky bit marks a directory
 * whose users do not trust each other, and root trusts no group.
 */
static bool
is_in_group_volume(const char *dir)
{
	const mode_t shared = S_ISGID | S_IWGRP;
	char path[PATH_MAX];
	struct stat st;
	gid_t group;

	if (geteuid() == 0 || realpath(dir, path) == NULL || stat(path, &st) != 0)
		return false;
	group = st.st_gid;
	if (group != getegid() && !group_member(group))
		return false;
	/* the empty path after the last directory ends the loop */
	while (lstat(path, &st) == 0 && st.st_gid == group &&
		   (st.st_mode & (shared | S_IWOTH | S_ISVTX)) == shared)
	{
		if (is_trusted(st.st_uid))
			return true;
		*strrchr(path, '/') = '\0';
	}
	return false;
}

/*
 * Does the file system give this user all new files?  An NFS server may do so
 * (squash), and then the owner of a file says nothing.  Makes a file to see.
 */
static bool
is_owner_of_new_files(const char *dir, uid_t user)
{
	char path[PATH_MAX];
	struct stat st;
	int fd;
	bool is_owner;

	if (snprintf(path, sizeof(path), "%s/.claviger.XXXXXX", dir) >=
		(int) sizeof(path))
		return false;
	fd = mkstemp(path);
	if (fd < 0)
		return false;
	is_owner = fstat(fd, &st) == 0 && st.st_uid == user;
	close(fd);
	unlink(path);
	return is_owner;
}
