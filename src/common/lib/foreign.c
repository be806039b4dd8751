/*
 * foreign.c
 *    Did another user put this file into the server's directory?
 *
 * Volumes are often open to everybody (mode 0777).  A user of the same machine
 * could prepare settings there, a certificate whose key that user knows, or
 * symbolic links to files that the server would then empty.
 *
 * An entry is trusted if it belongs to root or to the server's user, or if only
 * these may write into the directory.  Write permission for a group counts as
 * the administrator's intent: it is how Kubernetes shares volumes (fsGroup).
 */
#include "server.h"

/* system */
#include <sys/stat.h>
#include <unistd.h>

/* this layer and below */
#include "lib/foreign.h"

static bool is_trusted(uid_t user);
static bool is_owner_of_new_files(const char *dir, uid_t user);

/*
 * True if an untrusted user may have made the entry, with that user in *owner.
 * False also if there is no such entry.  A symbolic link counts as itself.
 */
bool
foreign_entry(const char *dir, const char *name, uid_t *owner)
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
	*owner = entry.st_uid;
	return !is_owner_of_new_files(dir, entry.st_uid);
}

/*
 * True if this process is root and the directory belongs to another user.  That
 * user could not read root's files there, and could redirect them with links.
 */
bool
foreign_to_root(const char *dir)
{
	uid_t owner;

	return geteuid() == 0 && foreign_entry(dir, ".", &owner);
}

static bool
is_trusted(uid_t user)
{
	return user == 0 || user == geteuid();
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
