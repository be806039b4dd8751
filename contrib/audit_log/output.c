/*
 * output.c
 *    Writes lines to the server's standard output.
 *
 * The server log may go to the same place, so a line must be a single write()
 * that the kernel does not split.  Linux does not split a line of our size for
 * a file, a terminal or a Unix socket.  It splits a write of more than PIPE_BUF
 * bytes if a pipe fills up, so such a line waits until the pipe is empty.
 *
 * O_NONBLOCK would affect all processes that share the descriptor, so this file
 * polls first.  If a write blocks nevertheless, module_timeout ends the
 * process.
 *
 * XXX A long line is still split if the pipe is smaller than the line, or if
 * other processes fill the whole pipe between the check and the write.
 */
/* system */
#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdbool.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <claviger/clock.h>

/* this module */
#include "output.h"

#define NULL_DEVICE makedev(1, 3)
#define DRAIN_PAUSE_US 500

static bool is_stalled; /* the last wait for the reader has timed out */
static bool is_in_line; /* the last byte written was not a newline */

static const char *write_all(const char *text, size_t bytes, bool is_pipe,
							 int64_t deadline_ms);
static bool wait_for_room(bool must_be_empty, int64_t deadline_ms);

/* Only the first line of an outage waits for the reader. */
const char *
output_write(const char *line, size_t bytes, int timeout_ms)
{
	const int64_t deadline_ms = clock_now_ms() + (is_stalled ? 0 : timeout_ms);
	const char *fault = NULL;
	struct stat status;

	if (fstat(STDOUT_FILENO, &status) != 0)
		return strerror(errno);
	if (S_ISCHR(status.st_mode) && status.st_rdev == NULL_DEVICE)
		return "it is closed, or redirected to /dev/null";
	/* a line that a full disk has cut off must not spoil the next one */
	if (is_in_line)
		fault = write_all("\n", 1, false, deadline_ms);
	if (fault != NULL)
		return fault;
	return write_all(line, bytes, S_ISFIFO(status.st_mode), deadline_ms);
}

/* Write the text, normally in one call.  Returns NULL, or the text of an error.
 */
static const char *
write_all(const char *text, size_t bytes, bool is_pipe, int64_t deadline_ms)
{
	while (bytes > 0)
	{
		ssize_t n;

		is_stalled = !wait_for_room(is_pipe && bytes > PIPE_BUF, deadline_ms);
		if (is_stalled)
			return "the reader did not accept the line within timeout_ms";
		n = write(STDOUT_FILENO, text, bytes);
		if (n < 0 && errno != EAGAIN && errno != EINTR)
			return strerror(errno);
		if (n <= 0)
			continue;
		is_in_line = text[n - 1] != '\n';
		text += n;
		bytes -= (size_t) n;
	}
	return NULL;
}

/* Wait until a write can succeed or fail at once.  False after the deadline. */
static bool
wait_for_room(bool must_be_empty, int64_t deadline_ms)
{
	for (;;)
	{
		struct pollfd entry = {.fd = STDOUT_FILENO, .events = POLLOUT};
		const int64_t left_ms = deadline_ms - clock_now_ms();
		int unread;

		if (poll(&entry, 1, left_ms > 0 ? (int) left_ms : 0) > 0 &&
			(!must_be_empty || entry.revents != POLLOUT ||
			 ioctl(STDOUT_FILENO, FIONREAD, &unread) != 0 || unread == 0))
			return true;
		if (left_ms <= 0)
			return false;
		usleep(DRAIN_PAUSE_US);
	}
}
