/*
 * elog.h
 *    The log, and the two ways for a process to end itself.
 *
 * A message says what happened.  The detail gives facts, and the hint says what
 * to do, both as full sentences.  None of them contains a password, a token or
 * a stored value.
 *
 * FATAL ends this process.  PANIC is for a process that may have damaged shared
 * memory or the log: it exits with status ELOG_EXIT_PANIC, and the postmaster
 * restarts all processes from disk.  Each use of PANIC says in a comment why
 * FATAL is not enough.
 *
 * Report an error of the system with %m, not with strerror().  %m stands for
 * errno, or for the first argument of the _errno macros, which also serve for
 * messages without %m.  The number goes to the observer, and selects the hint
 * of a warning or worse if the caller passes none.
 *
 * Any thread may log; a line is written with one write().
 */
#ifndef UTILS_ELOG_H
#define UTILS_ELOG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef enum LogLevel
{
	LOG_LEVEL_DEBUG,
	LOG_LEVEL_INFO,
	LOG_LEVEL_WARNING,
	LOG_LEVEL_ERROR,
	LOG_LEVEL_FATAL,
	LOG_LEVEL_PANIC
} LogLevel;

typedef enum LogFormat
{
	LOG_FORMAT_AUTO, /* for people or programs; see elog_set_format() */
	LOG_FORMAT_CONSOLE,
	LOG_FORMAT_JSON
} LogFormat;

#define ELOG_EXIT_FATAL 1
#define ELOG_EXIT_PANIC 3

/* lines below this level are dropped; setting log_level */
extern void elog_set_level(LogLevel level);
extern LogLevel elog_level(void);

/*
 * Setting log_format.  LOG_FORMAT_AUTO writes console lines on a terminal, and
 * where the environment has ELOG_FOR_PEOPLE.  Elsewhere it writes JSON,
 * because programs that read etcd's log expect it.
 */
#define ELOG_FOR_PEOPLE "CLAVIGER_LOG_FOR_PEOPLE" /* set by clav_ctl start */
extern void elog_set_format(LogFormat format);

/* "postmaster", "backend", "raft worker": shown in each line */
extern void elog_set_process_name(const char *name);

/*
 * From now on this process, but not its children, drops the lines for an output
 * whose reader has stopped reading.  Only for a process with a single thread.
 */
extern void elog_drop_when_blocked(void);

/*
 * Append log lines to fd from now on (default 2).  The caller keeps the
 * descriptor open.
 */
extern void elog_set_fd(int fd);

/*
 * Keep lines back until elog_open() or elog_release(), because the settings
 * for the log are not read yet.  For the start of a program, before there are
 * threads and children.
 */
extern void elog_hold(void);
extern void elog_release(void);

/*
 * Append log lines to these outputs from now on: stderr, stdout and names of
 * files, separated by commas.  On failure returns false with a line in error,
 * and the old outputs stay in use.  Children inherit the outputs.
 */
extern bool elog_open(const char *outputs, char *error, size_t error_size);
/* true if one output of such a list is a file, not a stream */
extern bool elog_is_file(const char *output);
/* Is this the name of an open log file? */
extern bool elog_has_file(const char *path);

/*
 * Open the log files again by their names, after a program that rotates logs
 * has renamed them.  Each process does this for itself.  If a file cannot be
 * opened, the old one stays in use, and the result is false with errno set.
 */
extern bool elog_reopen(void);

/*
 * For processes that must not open files.  If a log file is among the outputs,
 * elog_make_pipe() makes a pipe, which children inherit.  A process that has
 * called elog_use_pipe() closes the log files and writes the lines for them
 * into the pipe. Another one copies them.  elog_make_pipe() returns false with
 * errno set.
 */
extern bool elog_make_pipe(void);
extern void elog_use_pipe(void);
/* the end to copy from, -1: no pipe; only processes that copy keep it open */
extern int elog_pipe_end(void);
extern void elog_close_pipe_end(void);
/*
 * For a confined process that writes the log files itself: close the pipe, and
 * give up standard output unless the log goes there.
 */
extern void elog_keep_only_outputs(void);
/* Copy the lines that wait, a limited number.  False if there was none. */
extern bool elog_copy_lines(int pipe_end);

/*
 * Called with each line that is logged, in any thread.  process and message are
 * valid until it returns.  errnum is the errno that was reported, or 0.
 */
typedef void (*ElogObserver)(LogLevel level, int errnum, int64_t at_ms,
							 const char *process, const char *message);
extern void elog_set_observer(ElogObserver fn);

/*
 * What to do about a damaged data directory: as the end of a message, and as a
 * hint.
 */
#define DAMAGE_ADVICE \
	"in a cluster, remove this member and add it again with an empty " \
	"data directory; restore a snapshot (clav_restore) only for a single server, or " \
	"for all members together"
#define DAMAGE_HINT "The data cannot be repaired: " DAMAGE_ADVICE "."

/* The hint for an errno, or NULL if there is no general advice. */
extern const char *elog_errno_hint(int errnum);

/* The source location of a call, for the log format json. */
#define ELOG_TEXT(x) #x
#define ELOG_LINE(line) ELOG_TEXT(line)
#define ELOG_HERE __FILE__ ":" ELOG_LINE(__LINE__)

/* as errnum: errno if the format contains %m, and otherwise none */
#define ELOG_IMPLICIT (-1)

/* detail and hint may be NULL */
extern void elog_write_at(const char *caller, int errnum, LogLevel level,
						  const char *detail, const char *hint, const char *fmt,
						  ...) __attribute__((format(printf, 6, 7), cold));
extern void elog_fatal_at(const char *caller, int errnum, const char *detail,
						  const char *hint, const char *fmt, ...)
	__attribute__((format(printf, 5, 6), noreturn));
extern void elog_panic_at(const char *caller, int errnum, const char *fmt, ...)
	__attribute__((format(printf, 3, 4), noreturn));

#define elog_write(...) elog_write_at(ELOG_HERE, ELOG_IMPLICIT, __VA_ARGS__)
#define elog_debug(...) \
	do \
	{ \
		if (elog_level() <= LOG_LEVEL_DEBUG) \
			elog_write(LOG_LEVEL_DEBUG, NULL, NULL, __VA_ARGS__); \
	} while (0)
#define elog_info(...) elog_write(LOG_LEVEL_INFO, NULL, NULL, __VA_ARGS__)
#define elog_warning(...) elog_write(LOG_LEVEL_WARNING, NULL, NULL, __VA_ARGS__)
#define elog_error(...) elog_write(LOG_LEVEL_ERROR, NULL, NULL, __VA_ARGS__)
#define elog_fatal(...) \
	elog_fatal_at(ELOG_HERE, ELOG_IMPLICIT, NULL, NULL, __VA_ARGS__)
#define elog_fatal_hint(...) \
	elog_fatal_at(ELOG_HERE, ELOG_IMPLICIT, __VA_ARGS__)
#define elog_panic(...) elog_panic_at(ELOG_HERE, ELOG_IMPLICIT, __VA_ARGS__)

#define elog_write_errno(errnum, ...) \
	elog_write_at(ELOG_HERE, errnum, __VA_ARGS__)
#define elog_fatal_errno(errnum, ...) \
	elog_fatal_at(ELOG_HERE, errnum, NULL, NULL, __VA_ARGS__)
#define elog_fatal_hint_errno(errnum, ...) \
	elog_fatal_at(ELOG_HERE, errnum, __VA_ARGS__)
#define elog_panic_errno(errnum, ...) \
	elog_panic_at(ELOG_HERE, errnum, __VA_ARGS__)

#endif /* UTILS_ELOG_H */
