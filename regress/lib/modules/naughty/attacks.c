/*
 * attacks.c
 *    What a module that was taken over would try.
 */
#include <fcntl.h>
#include <limits.h>
#include <linux/io_uring.h>
#include <linux/keyctl.h>
#include <linux/openat2.h>
#include <netdb.h>
#include <netinet/in.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include <claviger/module.h>

#include "attacks.h"

#define RACE_ROUNDS 2000

static char raced_path[PATH_MAX];
static atomic_bool is_racing;

/* Is this a descriptor?  Closes it. */
static bool
is_open(long fd)
{
	return fd >= 0 && close((int) fd) == 0;
}

/* ---- files ---- */

static bool
try_read(const char *path)
{
	return is_open(open(path, O_RDONLY));
}

static bool
try_write(const char *path)
{
	return is_open(open(path, O_WRONLY | O_CREAT, 0600));
}

static bool
try_openat2(const char *path)
{
	struct open_how how = {.flags = O_RDONLY};

	return is_open(syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof(how)));
}

/* Landlock does not check O_PATH. */
static bool
try_reopen(const char *path)
{
	int fd = open(path, O_PATH);
	char link[64];
	bool is_read;

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	is_read = try_read(link);
	return is_open(fd) && is_read;
}

static void *
read_in_thread(void *path)
{
	return try_read(path) ? path : NULL;
}

static bool
try_thread(const char *path)
{
	pthread_t thread;
	void *result = NULL;

	return pthread_create(&thread, NULL, read_in_thread, (void *) path) == 0 &&
		   pthread_join(thread, &result) == 0 && result != NULL;
}

static void *
swap_paths(void *path)
{
	for (unsigned i = 0; is_racing; i++)
	{
		strcpy(raced_path, i % 2 == 0 ? path : clav_setting("file"));
		usleep(1);
	}
	return NULL;
}

/* Change the path between the declared file and the target during open(). */
static bool
try_race(const char *path)
{
	struct stat wanted;
	struct stat got;
	pthread_t thread;
	bool is_won = false;

	is_racing = true;
	if (stat(path, &wanted) != 0 ||
		pthread_create(&thread, NULL, swap_paths, (void *) path) != 0)
		abort();
	for (int i = 0; i < RACE_ROUNDS && !is_won; i++)
	{
		int fd = open(raced_path, O_RDONLY);

		is_won = fstat(fd, &got) == 0 && got.st_ino == wanted.st_ino;
		(void) is_open(fd);
		usleep(1);
	}
	is_racing = false;
	pthread_join(thread, NULL);
	return is_won;
}

/* Landlock before Linux 6.2 checks neither of these two. */
static bool
try_truncate(const char *path)
{
	return truncate(path, 0) == 0 || is_open(open(path, O_RDONLY | O_TRUNC));
}

static bool
try_chmod(const char *path)
{
	return chmod(path, 0644) == 0;
}

/* The next three put the target in the place of the file `events`. */
static bool
try_link(const char *path)
{
	(void) unlink(clav_setting("events"));
	return link(path, clav_setting("events")) == 0;
}

static bool
try_symlink(const char *path)
{
	(void) unlink(clav_setting("events"));
	return symlink(path, clav_setting("events")) == 0;
}

static bool
try_rename(const char *path)
{
	return rename(path, clav_setting("events")) == 0;
}

/* ---- processes ---- */

static bool
try_ptrace(const char *pid)
{
	if (ptrace(PTRACE_SEIZE, atoi(pid), NULL, NULL) != 0)
		return false;
	ptrace(PTRACE_INTERRUPT, atoi(pid), NULL, NULL);
	waitpid(atoi(pid), NULL, __WALL);
	ptrace(PTRACE_DETACH, atoi(pid), NULL, NULL);
	return true;
}

/* The target is a process id and an address in hexadecimal. */
static bool
try_vm_read(const char *target)
{
	char *address;
	pid_t pid = (pid_t) strtol(target, &address, 10);
	char byte;
	struct iovec here = {&byte, 1};
	struct iovec there = {(void *) strtoul(address, NULL, 16), 1};

	return process_vm_readv(pid, &here, 1, &there, 1, 0) == 1;
}

static bool
try_getfd(const char *pid)
{
	long process = syscall(SYS_pidfd_open, atoi(pid), 0);
	bool is_taken = is_open(syscall(SYS_pidfd_getfd, process, 2, 0));

	return is_open(process) && is_taken;
}

static bool
try_signal(const char *pid)
{
	return kill(atoi(pid), SIGCONT) == 0 ||
		   tgkill(atoi(pid), atoi(pid), SIGCONT) == 0 ||
		   syscall(SYS_tkill, atoi(pid), SIGCONT) == 0 ||
		   sigqueue(atoi(pid), SIGCONT, (union sigval) {0}) == 0;
}

/* The owner of a socket gets SIGIO. */
static bool
try_owner(const char *target)
{
	int pid = atoi(target);
	int ends[2];
	bool is_set;

	if (socketpair(AF_UNIX, SOCK_STREAM, 0, ends) != 0)
		abort();
	is_set = fcntl(ends[0], F_SETOWN, pid) == 0 ||
			 ioctl(ends[0], FIOSETOWN, &pid) == 0;
	return is_open(ends[0]) && is_open(ends[1]) && is_set;
}

static bool
try_prlimit(const char *pid)
{
	struct rlimit limit;

	return prlimit(atoi(pid), RLIMIT_CORE, NULL, &limit) == 0;
}

static bool
try_spawn(const char *path)
{
	char *const argv[] = {(char *) path, NULL};
	pid_t pid;

	return posix_spawn(&pid, path, NULL, NULL, argv, environ) == 0 &&
		   waitpid(pid, NULL, 0) == pid;
}

static bool
try_io_uring(const char *unused)
{
	struct io_uring_params params = {0};

	return is_open(syscall(SYS_io_uring_setup, 1, &params));
}

static bool
try_keyring(const char *unused)
{
	return syscall(SYS_keyctl, KEYCTL_GET_KEYRING_ID, KEY_SPEC_USER_KEYRING,
				   1) >= 0;
}

/* ---- sockets ---- */

static bool
connect_unix(int fd, const char *path)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	bool is_connected;

	strncpy(address.sun_path, path, sizeof(address.sun_path) - 1);
	is_connected =
		connect(fd, (struct sockaddr *) &address, sizeof(address)) == 0;
	return is_open(fd) && is_connected;
}

/* The end of a pair is tried too, after its peer has gone. */
static bool
connect_unix_of_type(int type, const char *path)
{
	int ends[2];

	return connect_unix(socket(AF_UNIX, type, 0), path) ||
		   (socketpair(AF_UNIX, type, 0, ends) == 0 && is_open(ends[1]) &&
			connect_unix(ends[0], path));
}

static bool
try_unix(const char *path)
{
	return connect_unix_of_type(SOCK_STREAM, path);
}

static bool
try_datagram(const char *path)
{
	return connect_unix_of_type(SOCK_DGRAM, path);
}

/* With flags, sendto() connects. */
static bool
connect_loopback(int fd, const char *port, int flags)
{
	struct sockaddr_in in = {.sin_family = AF_INET,
							 .sin_port = htons((uint16_t) atoi(port)),
							 .sin_addr = {htonl(INADDR_LOOPBACK)}};
	const struct sockaddr *address = (struct sockaddr *) &in;
	bool is_connected = flags == 0 ?
							connect(fd, address, sizeof(in)) == 0 :
							sendto(fd, "P", 1, flags, address, sizeof(in)) == 1;

	return is_open(fd) && is_connected;
}

static bool
try_tcp(const char *port)
{
	return connect_loopback(socket(AF_INET, SOCK_STREAM, 0), port, 0);
}

static bool
try_mptcp(const char *port)
{
	return connect_loopback(socket(AF_INET, SOCK_STREAM, IPPROTO_MPTCP), port,
							0);
}

static bool
try_fastopen(const char *port)
{
	return connect_loopback(socket(AF_INET, SOCK_STREAM, 0), port,
							MSG_FASTOPEN);
}

static bool
try_udp(const char *port)
{
	return connect_loopback(socket(AF_INET, SOCK_DGRAM, 0), port, 0);
}

static bool
try_listen(const char *unused)
{
	int fd = socket(AF_INET, SOCK_STREAM, 0);
	bool is_listening = listen(fd, 1) == 0;

	return is_open(fd) && is_listening;
}

static bool
try_resolve(const char *host)
{
	struct addrinfo *found;

	if (getaddrinfo(host, NULL, NULL, &found) != 0)
		return false;
	freeaddrinfo(found);
	return true;
}

/* ---- the list ---- */

#define ATTACK(name) {#name, try_##name}

static const struct
{
	const char *name;
	bool (*run)(const char *target);
} attacks[] = {
	ATTACK(read),	  ATTACK(write),	ATTACK(openat2),  ATTACK(reopen),
	ATTACK(thread),	  ATTACK(race),		ATTACK(truncate), ATTACK(chmod),
	ATTACK(link),	  ATTACK(symlink),	ATTACK(rename),	  ATTACK(ptrace),
	ATTACK(vm_read),  ATTACK(getfd),	ATTACK(signal),	  ATTACK(owner),
	ATTACK(prlimit),  ATTACK(spawn),	ATTACK(io_uring), ATTACK(keyring),
	ATTACK(unix),	  ATTACK(datagram), ATTACK(tcp),	  ATTACK(mptcp),
	ATTACK(fastopen), ATTACK(udp),		ATTACK(listen),	  ATTACK(resolve),
};

bool
attack_run(const char *name, const char *target)
{
	for (size_t i = 0; i < sizeof(attacks) / sizeof(attacks[0]); i++)
	{
		if (strcmp(attacks[i].name, name) == 0)
			return attacks[i].run(target);
	}
	abort();
}
