/*
 * syslogger.c
 *    Sends lines to the syslog service.
 *
 * syslog(3) does not tell whether the service is there, and waits without end
 * if it is slow.  So this file writes to the service's socket itself, in the
 * format of the C library (RFC 3164).
 */
/* system */
#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

/* this module */
#include "syslogger.h"

static bool send_line(int fd, const char *line, size_t bytes);

/* Send one line.  Returns NULL, or the text of an error. */
const char *
syslogger_send(const char *socket_path, int timeout_ms, const char *line,
			   size_t bytes)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	struct timeval timeout = {timeout_ms / 1000, timeout_ms % 1000 * 1000};
	/*
	 * a new socket for each line, because the service may have been restarted
	 */
	int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	const char *fault = NULL;

	strncpy(address.sun_path, socket_path, sizeof(address.sun_path) - 1);
	if (strlen(socket_path) >= sizeof(address.sun_path))
		fault = strerror(ENAMETOOLONG);
	else if (fd < 0 ||
			 setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout,
						sizeof(timeout)) != 0 ||
			 connect(fd, (struct sockaddr *) &address, sizeof(address)) != 0 ||
			 !send_line(fd, line, bytes))
		fault = errno == EAGAIN ?
					"the service did not accept the line within timeout_ms" :
					strerror(errno);
	if (fd >= 0)
		close(fd);
	return fault;
}

/* Send the line as one datagram with a syslog header. */
static bool
send_line(int fd, const char *line, size_t bytes)
{
	char head[64];
	char date[32];
	time_t now = time(NULL);
	struct tm local;
	struct iovec parts[] = {
		{.iov_base = head},
		{.iov_base = (char *) line, .iov_len = bytes - 1}, /* without newline */
	};
	struct msghdr message = {.msg_iov = parts, .msg_iovlen = 2};

	strftime(date, sizeof(date), "%b %e %T", localtime_r(&now, &local));
	parts[0].iov_len = (size_t) snprintf(
		head, sizeof(head), "<%d>%s claviger-audit: ", LOG_AUTHPRIV | LOG_INFO,
		date);
	return sendmsg(fd, &message, MSG_NOSIGNAL) >= 0;
}
