/*
 * inherited.c
 *    Closes the descriptors that a program has received from its parent.
 *
 * No sandbox restricts a descriptor that is already open, and a shell or a
 * supervisor can leave any file, directory or socket open in the programs that
 * it starts.  Standard input counts as such a descriptor; standard output and
 * standard error do not.
 *
 * The descriptors are recorded before main() can open any.  One with FD_CLOEXEC
 * has not survived an exec(), so it belongs to a library.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <sys/select.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/confine.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* those that are still open in this process */
static int *fds;
static size_t nfds;

static void record_all(void) __attribute__((constructor));
static void record(int fd);
static bool is_null_device(int fd);
static bool is_kept(int fd, InheritedFilter is_needed, const void *arg);
static void release(int fd);

/* Without inherited descriptors, which is usual, this makes no system call. */
void
inherited_close(InheritedFilter is_needed, const void *arg)
{
	for (size_t i = nfds; i-- > 0;)
	{
		if (is_needed != NULL && is_kept(fds[i], is_needed, arg))
			continue;
		release(fds[i]);
		fds[i] = fds[--nfds];
	}
}

/* Only /proc shows whether a lock belongs to a particular descriptor. */
bool
inherited_holds_lock(const char *path)
{
	char info_path[64];
	Buf info = {0};
	int fd;
	bool has_lock;

	if (sscanf(path, "/proc/self/fd/%d", &fd) != 1)
		return false;
	snprintf(info_path, sizeof(info_path), "/proc/self/fdinfo/%d", fd);
	has_lock =
		file_read(info_path, FILE_NO_LIMIT, &info) == 0 &&
		memmem(info.data, info.len, "\nlock:", strlen("\nlock:")) != NULL;
	buf_free(&info);
	return has_lock;
}

/* Find the open descriptors; without /proc, only those below FD_SETSIZE. */
static void
record_all(void)
{
	DIR *dir = opendir("/proc/self/fd");
	const struct dirent *entry;

	if (dir == NULL)
	{
		for (int fd = 0; fd < FD_SETSIZE; fd++)
			record(fd);
		return;
	}
	while ((entry = readdir(dir)) != NULL)
	{
		if (entry->d_name[0] != '.')
			record(atoi(entry->d_name));
	}
	closedir(dir);
}

/* Add a descriptor to the list if it is inherited and gives any access. */
static void
record(int fd)
{
	if (fd == STDOUT_FILENO || fd == STDERR_FILENO || fcntl(fd, F_GETFD) != 0 ||
		is_null_device(fd))
		return;
	fds = xrealloc(fds, (nfds + 1) * sizeof(*fds));
	fds[nfds++] = fd;
}

/* Is this descriptor /dev/null, as standard input usually is? */
static bool
is_null_device(int fd)
{
	struct stat null;
	struct stat st;

	return fstat(fd, &st) == 0 && stat("/dev/null", &null) == 0 &&
		   S_ISCHR(st.st_mode) && st.st_rdev == null.st_rdev;
}

/* Does the filter accept one of the paths that name this descriptor? */
static bool
is_kept(int fd, InheritedFilter is_needed, const void *arg)
{
	char in_dev[32];
	char in_proc[32];

	snprintf(in_dev, sizeof(in_dev), "/dev/fd/%d", fd);
	snprintf(in_proc, sizeof(in_proc), "/proc/self/fd/%d", fd);
	return is_needed(in_dev, arg) || is_needed(in_proc, arg) ||
		   (fd == STDIN_FILENO && is_needed("/dev/stdin", arg));
}

/* Standard input is replaced, so that no other file gets its number. */
static void
release(int fd)
{
	int null;

	if (fd != STDIN_FILENO)
	{
		close(fd);
		return;
	}
	if ((null = open("/dev/null", O_RDONLY | O_CLOEXEC)) < 0 ||
		dup2(null, fd) < 0)
		elog_fatal("could not open \"/dev/null\": %m");
	close(null);
}
