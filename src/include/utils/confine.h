/*
 * confine.h
 *    Confines a process with Landlock and seccomp
 *    (doc/internals/design/sandbox.md).
 */
#ifndef UTILS_CONFINE_H
#define UTILS_CONFINE_H

#include <stdbool.h>
#include <stdint.h>

/* Sanitizers read /proc, write reports, and trace the process at its end. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define HAS_SANITIZER true
#else
#define HAS_SANITIZER false
#endif

/* the first version of Landlock that restricts TCP ports (Linux 6.7) */
#define LANDLOCK_ABI_WITH_PORTS 4

/* A list of paths for a Confinement. */
#define CONFINE_PATHS(...) ((const char *const[]) {__VA_ARGS__, NULL})

/* A list that grows.  All zeros at first; paths ends with NULL. */
typedef struct PathList
{
	const char **paths;
	uint32_t n;
	uint32_t cap;
} PathList;

/* What the broker does with a path on behalf of the confined process. */
#define BROKER_READ 0x01
#define BROKER_WRITE 0x02 /* open for writing, or create */
#define BROKER_REMOVE 0x04
#define BROKER_ALL 0x07 /* also mkdir(), and rename() within its directory */
#define BROKER_NOFOLLOW 0x08 /* do not open it if it is a symbolic link */

/*
 * The rights for a path, which is untrusted.  Runs in the broker's main thread,
 * and in confine_process().
 */
typedef unsigned (*BrokerPolicy)(const char *path);

/*
 * What a confined process may do, besides using the descriptors that it has and
 * starting threads.  It can never fork, run a program, trace another process,
 * or create a link or a device.
 */
typedef struct Confinement
{
	/*
	 * Files, and directories with everything below them.  Each list is NULL or
	 * ends with NULL.  Symbolic links in these paths are followed, and a path
	 * that does not exist grants nothing.
	 */
	const char *const *readable;
	const char *const *writable; /* and readable */

	bool has_network;	   /* outgoing TCP, and UDP */
	const uint16_t *ports; /* if there are any, TCP is limited to these */
	uint32_t nports;
	bool has_syslog;	   /* Unix datagram sockets */
	bool has_unix_sockets; /* Unix stream sockets */
	bool is_server;		   /* listen, and wait for signals and timers */
	int wakeup_signal; /* not 0: send it to any process, SIGINT to the parent */

	/*
	 * Not NULL: a broker grants further paths, and refuses all other changes to
	 * files.  The process can also read the system's files (pathlist.c).  A
	 * path may be relative to a descriptor of one of broker_directories.
	 */
	BrokerPolicy broker_policy;
	const char *const *broker_directories;

	/* for tools: keep inherited descriptors that hold a lock, for flock(1) */
	bool keeps_locks;
} Confinement;

/* ---- confine.c ---- */

/*
 * Confine this process, which must have a single thread, for the rest of its
 * life.  The process loses the descriptors that its program has inherited,
 * unless the confinement grants their files or keeps their locks.  If the
 * system lacks Landlock or seccomp, this logs a warning, applies the other, and
 * returns false.  Any other failure is FATAL.  A build with a sanitizer
 * confines nothing, and returns false.
 */
extern bool confine_process(const Confinement *confinement);

/* ---- broker.c ---- */

/* the exit status of a process whose broker has ended */
#define BROKER_LOST_STATUS 76

/* Can this process have a broker?  False with errno set. */
extern bool broker_is_available(void);

/*
 * Fork the broker.  Returns a socket for broker_hand_over(), or -1 with errno.
 */
extern int broker_start(const Confinement *confinement);

/*
 * Pass the result of syscallfilter_install() to the broker, and close both
 * descriptors.  From now on, each of the two processes ends with the other.
 * False with errno set.
 */
extern bool broker_hand_over(int channel, int listener);

/* ---- inherited.c ---- */

/* Does the process need this path, which is like /dev/fd/7 or /dev/stdin? */
typedef bool (*InheritedFilter)(const char *path, const void *arg);

/* Has the program's parent taken a lock through the descriptor of this path? */
extern bool inherited_holds_lock(const char *path);

/*
 * Close the descriptors that were open when the program began, except standard
 * output, standard error, and those that is_needed() accepts (NULL: none).
 * Standard input becomes /dev/null; FATAL if that cannot be opened.  For a
 * process with a single thread.  A further call can close more.
 */
extern void inherited_close(InheritedFilter is_needed, const void *arg);

/* ---- pathlist.c ---- */

extern const char *const pathlist_system[];
extern const char *const pathlist_network[];

extern void pathlist_add(PathList *list, const char *fmt, ...)
	__attribute__((format(printf, 2, 3)));
extern bool pathlist_contains(const char *const *paths, const char *path);

/* ---- landlock.c ---- */

/* The kernel's version of Landlock, or -1 with errno set. */
extern int landlock_abi(void);

/* Enforce the paths and ports.  False with errno set. */
extern bool landlock_enforce(const Confinement *confinement);

/* ---- syscallfilter.c ---- */

/* Does the system have seccomp filters?  False with errno set. */
extern bool syscallfilter_is_available(void);

/*
 * Enforce the filter.  Returns a negative number with errno set on failure.
 * With a broker, the result is the descriptor that receives notifications.
 */
extern int syscallfilter_install(const Confinement *confinement);

#endif /* UTILS_CONFINE_H */
