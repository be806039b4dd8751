/*
 * errnohint.c
 *    Hints for an operator about errors of the system.
 *
 * A full disk or a file with the wrong owner does not mean that the data is
 * damaged, so no hint advises to remove or restore data.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* The hint for an errno, or NULL if there is no general advice. */
const char *
elog_errno_hint(int errnum)
{
	switch (errnum)
	{
		case ENOSPC:
			return "The disk is full: free up some space.";
		case EDQUOT:
			return "The server's user has exceeded its disk quota: raise the quota or free up some space.";
		case EROFS:
			return "The file system is read-only: mount it read-write, or list the directory in ReadWritePaths= of the systemd unit.  The kernel log may have more details.";
		case EACCES:
		case EPERM:
			return "The server's user lacks permission: check the owner and mode of the file and its parent directories.";
		case EMFILE:
			return "The process has too many files open: raise its limit (ulimit -n, or LimitNOFILE in a systemd unit).";
		case ENFILE:
			return "The machine has too many files open: raise fs.file-max.";
		case ENOMEM:
			return "There is not enough memory: add memory to the machine, or raise the limit of the server's cgroup or of its process (ulimit -v and -d).";
		case EAGAIN:
			return "If a process or thread could not be started, raise the limit on processes (ulimit -u, or TasksMax in a systemd unit) or on memory (ulimit -v and -d).";
		case EFBIG:
			return "A file has reached its maximum size: raise the limit (ulimit -f, or LimitFSIZE in a systemd unit), which also applies to shared memory.";
		case EIO:
			return "The disk reported an error: check the kernel log.";
		default:
			return NULL;
	}
}
