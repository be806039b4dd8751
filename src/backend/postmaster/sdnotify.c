/*
 * sdnotify.c
 *    Tells systemd what the server does, with the protocol of sd_notify(3).
 *
 * Each message is one datagram with lines of VARIABLE=value, sent to the socket
 * that NOTIFY_SOCKET names.  doc/internals/design/libraries.md says why the
 * server does not use libsystemd.
 */
#include "server.h"

/* system */
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "sdnotify.h"

/* pings in each interval of the watchdog, so that one may be late */
#define PINGS 3

static bool is_running;
static int64_t next_ping_ms;

static void tell(const char *message);
static bool address_of(const char *path, struct sockaddr_un *address,
					   socklen_t *len);

void
sdnotify_ready(void)
{
	is_running = true;
	tell("READY=1");
}

/* Only a change is sent. */
void
sdnotify_status(const char *reason)
{
	static const char *told = "";
	char message[256];

	if (reason == told)
		return;
	told = reason;
	snprintf(message, sizeof(message), "STATUS=%s",
			 reason != NULL ? reason : "serving clients");
	tell(message);
}

void
sdnotify_stopping(void)
{
	is_running = false;
	tell("STOPPING=1");
}

void
sdnotify_reload_begins(void)
{
	char message[64];

	/* systemd needs the time for units with Type=notify-reload */
	snprintf(message, sizeof(message), "RELOADING=1\nMONOTONIC_USEC=%" PRId64,
			 clock_monotonic_us());
	if (is_running)
		tell(message);
}

void
sdnotify_reload_ends(void)
{
	if (is_running)
		tell("READY=1");
}

void
sdnotify_ping(int64_t now_ms)
{
	int64_t interval_ms = sdnotify_watchdog_interval_ms();

	if (interval_ms < 0 || now_ms < next_ping_ms)
		return;
	next_ping_ms = now_ms + interval_ms;
	tell("WATCHDOG=1");
}

int64_t
sdnotify_watchdog_interval_ms(void)
{
	const char *usec = getenv("WATCHDOG_USEC");
	const char *pid = getenv("WATCHDOG_PID");
	long long value = usec != NULL ? atoll(usec) : 0;

	/* the variables may be inherited from a parent that they were for */
	if (value <= 0 || (pid != NULL && atoll(pid) != getpid()))
		return -1;
	return value / 1000 / PINGS + 1;
}

/* Does nothing without systemd; a failure is only logged. */
static void
tell(const char *message)
{
	const char *path = getenv("NOTIFY_SOCKET");
	struct timeval at_most = {.tv_sec = 1};
	struct sockaddr_un address;
	socklen_t len;
	int fd;

	if (path == NULL || path[0] == '\0')
		return;
	fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (fd < 0 || !address_of(path, &address, &len) ||
		setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &at_most, sizeof(at_most)) !=
			0 ||
		sendto(fd, message, strlen(message), MSG_NOSIGNAL,
			   (struct sockaddr *) &address, len) < 0)
		elog_warning("could not notify systemd at \"%s\": %m", path);
	if (fd >= 0)
		close(fd);
}

/*
 * path: of a file, or an abstract name that begins with '@'.  False with errno
 * set.
 */
static bool
address_of(const char *path, struct sockaddr_un *address, socklen_t *len)
{
	size_t n = strlen(path);

	*address = (struct sockaddr_un) {.sun_family = AF_UNIX};
	errno = ENAMETOOLONG;
	if (n >= sizeof(address->sun_path))
		return false;
	memcpy(address->sun_path, path, n);
	if (path[0] == '@')
		address->sun_path[0] = '\0';
	*len = (socklen_t) (offsetof(struct sockaddr_un, sun_path) + n);
	return true;
}
