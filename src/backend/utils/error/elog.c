/*
 * elog.c
 *    Writes log lines: levels, outputs, the journal, rotated log files.
 *
 * Each event is one write() to each output.  logline.c makes the line.  If
 * standard error is the journal of systemd, the line begins with its priority
 * ("<6>"), which the journal removes.
 *
 * A backend does not have the log files open.  Its lines for them go through a
 * pipe (logpipe.c) to the logger.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <poll.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <syslog.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "logline.h"
#include "logpipe.h"

#define MAX_OUTPUTS 8
#define MAX_HELD 200
#define COPIES_PER_ITERATION 1000
/* a reader that takes nothing for so long has stopped reading */
#define BLOCKED_MS 200
#define OPEN_FLAGS (O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC)

typedef struct LogOutput
{
	int fd;
	char *path;		   /* NULL: not opened by us */
	bool is_journal;   /* gets priorities */
	bool is_piped;	   /* its lines go into the pipe; no fd */
	bool was_terminal; /* if is_piped */
	bool is_blocked;   /* its last line was dropped */
} LogOutput;

/* priorities of syslog, which the journal uses */
static const int priorities[] = {
	[LOG_LEVEL_DEBUG] = LOG_DEBUG,	   [LOG_LEVEL_INFO] = LOG_INFO,
	[LOG_LEVEL_WARNING] = LOG_WARNING, [LOG_LEVEL_ERROR] = LOG_ERR,
	[LOG_LEVEL_FATAL] = LOG_CRIT,	   [LOG_LEVEL_PANIC] = LOG_CRIT,
};

/* a reload sets these two while other threads log */
static _Atomic LogLevel min_level = LOG_LEVEL_INFO;
static _Atomic LogFormat format = LOG_FORMAT_CONSOLE;
static const char *process_name = "claviger";
static LogOutput outputs[MAX_OUTPUTS] = {{.fd = STDERR_FILENO}};
static int noutputs = 1;
static pid_t dropping_pid; /* see elog_drop_when_blocked() */

/* between elog_hold() and elog_release() */
static bool is_holding;
static LogEvent held[MAX_HELD];
static int nheld;

static ElogObserver observer;

static void log_event(const char *caller, int errnum, LogLevel level,
					  const char *detail, const char *hint, const char *fmt,
					  va_list args);
static void write_event(const LogEvent *event);
static bool wait_writable(LogOutput *output);
static bool wants_json(const LogOutput *output);
static void give_up_stdout(void);
static void hold_event(const LogEvent *event);
static LogOutput output_of(int fd);
static void replace_outputs(const LogOutput *by, int n);
static void close_outputs(LogOutput *list, int n);
static bool open_output(const char *name, LogOutput *output);

void
elog_set_level(LogLevel level)
{
	min_level = level;
}

LogLevel
elog_level(void)
{
	return min_level;
}

void
elog_set_format(LogFormat new_format)
{
	format = new_format;
}

void
elog_set_process_name(const char *name)
{
	Assert(name != NULL);
	process_name = name;
}

/* Remember the pid, so that children do not inherit the behaviour. */
void
elog_drop_when_blocked(void)
{
	dropping_pid = getpid();
}

/* The caller owns the descriptor. */
void
elog_set_fd(int fd)
{
	LogOutput output = output_of(fd);

	Assert(fd >= 0);
	replace_outputs(&output, 1);
}

void
elog_hold(void)
{
	is_holding = true;
}

/* Write the lines that elog_hold() has kept back. */
void
elog_release(void)
{
	is_holding = false;
	for (int i = 0; i < nheld; i++)
	{
		if (held[i].level >= min_level)
			write_event(&held[i]);
		free((char *) held[i].message);
		free((char *) held[i].detail);
		free((char *) held[i].hint);
	}
	nheld = 0;
}

/* The outputs are replaced only after all new ones are open. */
bool
elog_open(const char *names, char *error, size_t error_size)
{
	LogOutput opened[MAX_OUTPUTS];
	char *list = strdup(names);
	char *rest = list;
	char *name;
	int n = 0;

	while (list != NULL && (name = strsep(&rest, ",")) != NULL)
	{
		if (name[0] == '\0')
			continue;
		errno = E2BIG;
		if (n < MAX_OUTPUTS && open_output(name, &opened[n]))
		{
			n++;
			continue;
		}
		snprintf(error, error_size, "could not open log file \"%s\": %s", name,
				 strerror(errno));
		close_outputs(opened, n);
		free(list);
		return false;
	}
	free(list);
	replace_outputs(opened, n);
	elog_release();
	return true;
}

/* etcd's names for streams are not files. */
bool
elog_is_file(const char *output)
{
	/* under systemd, standard error is the journal */
	static const char *const streams[] = {"stderr", "stdout", "default",
										  "systemd/journal"};

	for (size_t i = 0; i < lengthof(streams); i++)
	{
		if (strcmp(output, streams[i]) == 0)
			return false;
	}
	return true;
}

/* These are the paths that elog_reopen() opens. */
bool
elog_has_file(const char *path)
{
	for (int i = 0; i < noutputs; i++)
	{
		if (outputs[i].path != NULL && strcmp(outputs[i].path, path) == 0)
			return true;
	}
	return false;
}

bool
elog_reopen(void)
{
	int failure = 0;

	for (int i = 0; i < noutputs; i++)
	{
		int fd;

		if (outputs[i].path == NULL)
			continue;
		fd = open(outputs[i].path, OPEN_FLAGS, 0600);
		/*
		 * dup3() replaces the descriptor in one step, because other threads
		 * write meanwhile
		 */
		if (fd < 0 || dup3(fd, outputs[i].fd, O_CLOEXEC) < 0)
			failure = errno;
		if (fd >= 0)
			close(fd);
	}
	errno = failure;
	return failure == 0;
}

bool
elog_make_pipe(void)
{
	for (int i = 0; i < noutputs; i++)
	{
		if (outputs[i].path != NULL)
			return logpipe_create();
	}
	return true;
}

/* Give up the log files, if any are open, and standard output. */
void
elog_use_pipe(void)
{
	give_up_stdout();
	for (int i = 0; i < noutputs; i++)
	{
		LogOutput *output = &outputs[i];

		if (output->path == NULL)
			continue;
		output->was_terminal = isatty(output->fd);
		output->is_piped = true;
		close_outputs(output, 1);
		output->path = NULL;
		output->fd = -1;
	}
}

int
elog_pipe_end(void)
{
	return logpipe_reader();
}

void
elog_close_pipe_end(void)
{
	logpipe_close_reader();
}

/* The counterpart of elog_use_pipe(); a process calls only one of them. */
void
elog_keep_only_outputs(void)
{
	give_up_stdout();
	logpipe_close_writer();
}

bool
elog_copy_lines(int pipe_end)
{
	char message[LOGPIPE_MAX_BYTES];
	int n;

	for (n = 0; n < COPIES_PER_ITERATION; n++)
	{
		size_t len = logpipe_read(pipe_end, message);
		uint8_t i = (uint8_t) message[0];

		if (len == 0)
			break;
		if (len == LOGPIPE_HEAD_BYTES || i >= noutputs ||
			outputs[i].path == NULL)
			continue;
		/* a log that cannot be written must not stop the server */
		if (write(outputs[i].fd, message + LOGPIPE_HEAD_BYTES,
				  len - LOGPIPE_HEAD_BYTES) < 0)
			continue;
	}
	return n > 0;
}

void
elog_write_at(const char *caller, int errnum, LogLevel level,
			  const char *detail, const char *hint, const char *fmt, ...)
{
	va_list args;

	/* while lines are kept back, the settings may still lower the level */
	if (level < min_level && !is_holding)
		return;
	va_start(args, fmt);
	log_event(caller, errnum, level, detail, hint, fmt, args);
	va_end(args);
}

void
elog_fatal_at(const char *caller, int errnum, const char *detail,
			  const char *hint, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	log_event(caller, errnum, LOG_LEVEL_FATAL, detail, hint, fmt, args);
	va_end(args);
	elog_release();
	_exit(ELOG_EXIT_FATAL);
}

void
elog_panic_at(const char *caller, int errnum, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	log_event(caller, errnum, LOG_LEVEL_PANIC, NULL, NULL, fmt, args);
	va_end(args);
	_exit(ELOG_EXIT_PANIC);
}

void
elog_set_observer(ElogObserver fn)
{
	observer = fn;
}

/*
 * Write an event, or keep it back. errno stays as it was, so that a caller may
 * log before it looks at errno.
 */
static void
log_event(const char *caller, int errnum, LogLevel level, const char *detail,
		  const char *hint, const char *fmt, va_list args)
{
	char message[LOGLINE_MESSAGE_BYTES];
	LogEvent event = {
		.level = level,
		.pid = (int) getpid(),
		.process = process_name,
		.caller = caller,
		.message = message,
		.detail = detail,
		.hint = hint,
	};
	int saved_errno = errno;

	clock_gettime(CLOCK_REALTIME, &event.time);
	if (errnum == ELOG_IMPLICIT)
		errnum = strstr(fmt, "%m") != NULL ? saved_errno : 0;
	errno = errnum; /* for %m */
	vsnprintf(message, sizeof(message), fmt, args);
	if (hint == NULL && level >= LOG_LEVEL_WARNING)
		event.hint = elog_errno_hint(errnum);
	if (is_holding)
		hold_event(&event);
	else
		write_event(&event);
	if (observer != NULL)
		observer(level, errnum,
				 (int64_t) event.time.tv_sec * 1000 +
					 event.time.tv_nsec / 1000000,
				 process_name, message);
	errno = saved_errno;
}

/* Each output gets its own format. */
static void
write_event(const LogEvent *event)
{
	char buffer[LOGLINE_PRIORITY_BYTES + LOGLINE_MAX_BYTES];
	char *line = buffer + LOGLINE_PRIORITY_BYTES;

	Assert(event->level < lengthof(priorities));
	for (int i = 0; i < noutputs; i++)
	{
		size_t before = outputs[i].is_journal ? LOGLINE_PRIORITY_BYTES : 0;
		size_t len = wants_json(&outputs[i]) ? logline_json(line, event) :
											   logline_console(line, event);

		if (event->pid == dropping_pid && !wait_writable(&outputs[i]))
			continue;
		buffer[0] = '<';
		buffer[1] = (char) ('0' + priorities[event->level]);
		buffer[2] = '>';
		if (outputs[i].is_piped)
			logpipe_write((uint8_t) i, line - LOGPIPE_HEAD_BYTES,
						  len + LOGPIPE_HEAD_BYTES);
		/* a log that cannot be written must not stop the server */
		else if (write(outputs[i].fd, line - before, len + before) < 0)
			continue;
	}
}

/*
 * Does the output have room?  Only the first line of an outage waits for it.
 * O_NONBLOCK would also affect all other processes that share the descriptor.
 *
 * XXX The write still blocks if another process takes the last room first.
 */
static bool
wait_writable(LogOutput *output)
{
	struct pollfd entry = {.fd = output->fd, .events = POLLOUT};

	Assert(!output->is_piped);
	output->is_blocked =
		poll(&entry, 1, output->is_blocked ? 0 : BLOCKED_MS) <= 0;
	return !output->is_blocked;
}

static bool
wants_json(const LogOutput *output)
{
	if (format == LOG_FORMAT_AUTO)
		return getenv(ELOG_FOR_PEOPLE) == NULL &&
			   !(output->is_piped ? output->was_terminal : isatty(output->fd));
	return format == LOG_FORMAT_JSON;
}

/*
 * Standard output may carry the audit, which a compromised process must not
 * write.  So keep it only if the log needs it.
 *
 * If the server was started without standard output, the descriptor is one of
 * its own, all of which have FD_CLOEXEC.
 */
static void
give_up_stdout(void)
{
	for (int i = 0; i < noutputs; i++)
	{
		if (outputs[i].fd == STDOUT_FILENO)
			return;
	}
	if (fcntl(STDOUT_FILENO, F_GETFD) == 0 &&
		dup2(STDERR_FILENO, STDOUT_FILENO) < 0)
		close(STDOUT_FILENO);
}

/* Copy the event.  If there is no memory, the line is lost. */
static void
hold_event(const LogEvent *event)
{
	LogEvent *copy = &held[nheld];

	if (nheld == MAX_HELD)
		return;
	*copy = *event;
	copy->message = strdup(event->message);
	copy->detail = event->detail != NULL ? strdup(event->detail) : NULL;
	copy->hint = event->hint != NULL ? strdup(event->hint) : NULL;
	if (copy->message != NULL)
		nheld++;
}

/*
 * Is this descriptor the journal? systemd writes the device and inode of the
 * journal's socket into JOURNAL_STREAM.  They are compared, because the
 * variable may be inherited while the output was redirected.
 */
static LogOutput
output_of(int fd)
{
	LogOutput output = {.fd = fd};
	const char *stream = getenv("JOURNAL_STREAM");
	unsigned long long device;
	unsigned long long inode;
	struct stat st;

	if (stream != NULL && sscanf(stream, "%llu:%llu", &device, &inode) == 2 &&
		fstat(fd, &st) == 0)
		output.is_journal = st.st_dev == device && st.st_ino == inode;
	return output;
}

static void
replace_outputs(const LogOutput *by, int n)
{
	Assert(n <= MAX_OUTPUTS);
	close_outputs(outputs, noutputs);
	memcpy(outputs, by, (size_t) n * sizeof(*by));
	noutputs = n;
}

/* Close the files that elog_open() has opened, not the streams. */
static void
close_outputs(LogOutput *list, int n)
{
	for (int i = 0; i < n; i++)
	{
		if (list[i].path == NULL)
			continue;
		close(list[i].fd);
		free(list[i].path);
	}
}

/* False with errno set. */
static bool
open_output(const char *name, LogOutput *output)
{
	if (!elog_is_file(name))
	{
		*output = output_of(strcmp(name, "stdout") == 0 ? STDOUT_FILENO :
														  STDERR_FILENO);
		return true;
	}
	*output = (LogOutput) {
		.fd = open(name, OPEN_FLAGS, 0600),
		.path = strdup(name),
	};
	if (output->fd < 0 || output->path == NULL)
		free(output->path);
	return output->fd >= 0 && output->path != NULL;
}
