/*
 * logpipe.c
 *    The pipe that carries log lines to the process that has the log files.
 *
 * All backends write to one pipe.  The kernel keeps each write() as one packet
 * (O_DIRECT), because a message has at most PIPE_BUF bytes.
 *
 * While nobody reads, the pipe becomes full.  A backend then waits a moment,
 * and afterwards drops its lines until there is room again: a log that cannot
 * be written must not stop the server.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <unistd.h>

/* this layer and below */
#include "logpipe.h"

/*
 * the most that a process without privileges may ask for; a packet takes a page
 */
#define PIPE_BYTES (1024 * 1024)
#define PATIENCE_MS 1000

static_assert(LOGPIPE_MAX_BYTES <= PIPE_BUF, "a message is one packet");

static int ends[2] = {-1, -1};

bool
logpipe_create(void)
{
	if (pipe2(ends, O_CLOEXEC | O_DIRECT) != 0)
		return false;
	/* with the usual size, fewer lines can wait */
	(void) fcntl(ends[1], F_SETPIPE_SZ, PIPE_BYTES);
	/* the writing end is a file description of its own, and blocks */
	return fcntl(ends[0], F_SETFL, O_NONBLOCK) == 0;
}

int
logpipe_reader(void)
{
	return ends[0];
}

void
logpipe_close_reader(void)
{
	if (ends[0] >= 0)
		close(ends[0]);
	ends[0] = -1;
}

/* For a process that never calls logpipe_write(). */
void
logpipe_close_writer(void)
{
	if (ends[1] >= 0)
		close(ends[1]);
	ends[1] = -1;
}

void
logpipe_write(uint8_t output, char *message, size_t len)
{
	static bool is_stuck;
	struct pollfd room = {.fd = ends[1], .events = POLLOUT};

	Assert(len <= LOGPIPE_MAX_BYTES);
	is_stuck = poll(&room, 1, is_stuck ? 0 : PATIENCE_MS) == 0;
	message[0] = (char) output;
	/* without a reader the server is about to end */
	if (!is_stuck && write(ends[1], message, len) < 0)
		return;
}

size_t
logpipe_read(int reader, char message[LOGPIPE_MAX_BYTES])
{
	ssize_t n = read(reader, message, LOGPIPE_MAX_BYTES);

	if (n <= 0)
		return 0;
	/* a backend that was taken over could otherwise spoil the next line */
	if (n < 2 || memchr(message + 1, '\n', (size_t) n - 1) != message + n - 1)
		return LOGPIPE_HEAD_BYTES;
	return (size_t) n;
}
