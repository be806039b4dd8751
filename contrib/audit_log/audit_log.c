/*
 * audit_log.c
 *    Writes down who did what: JSON lines in a file, in syslog, or on stdout.
 *
 * line.c numbers the events and chains them by hashes, trail.c writes the file,
 * syslogger.c sends them to syslog, and output.c to standard output.  This file
 * decides which events are kept.
 */
/* system */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

/* libraries */
#include <jansson.h>

#include <claviger/clock.h>
#include <claviger/module.h>

/* this module */
#include "line.h"
#include "output.h"
#include "syslogger.h"
#include "trail.h"

#define POLL_MS 1000
#define MAX_SYNC_S 3600
/* between two log lines about events that could not be kept */
#define COMPLAINT_PAUSE_MS 60000

/* the words of the option "only"; snapshots are a part of the class reads */
static const char *const classes[] = {"denied", "writes",	 "reads", "auth",
									  "logins", "snapshots", NULL};

static LineMark last; /* the last line that was written */
static int64_t
	sync_ms; /* pause between syncs; 0: after each line; -1: no syncs */

static const ClavSetting settings[] = {
	{"file", CLAV_LOCAL_STRING, "",
	 "File to write events to.  It is created if it does not exist."},
	{"sync", CLAV_STRING, "1",
	 "When to sync events to disk: on (before the client gets its response), off, or a delay in seconds."},
	{"chain", CLAV_BOOL, "off",
	 "Add hashes, so that a removed or altered line can be detected."},
	{"stdout", CLAV_BOOL, "off",
	 "Write the events to the server's standard output."},
	{"syslog", CLAV_BOOL, "off", "Send the events to syslog."},
	{"syslog_socket", CLAV_LOCAL_STRING, "/dev/log",
	 "Address of the syslog service."},
	{"timeout_ms", CLAV_INT, "3000",
	 "Time allowed for syslog or the reader of stdout to accept an event.", 1,
	 60000},
	{"only", CLAV_STRING, "",
	 "Comma-separated event classes to record: denied, writes, reads, auth, logins, snapshots.  Default: all."},
	{NULL, CLAV_STRING, NULL, NULL}};

static const ClavMetric metrics[] = {
	{"events_total", "Events recorded."},
	{"failures_total", "Events that could not be recorded."},
	{NULL, NULL}};

static const char *fault_of_settings(void);
static bool read_sync(const char *text);
static bool are_classes(const char *list);
static const char *fault_of_event(const char *event, bool *is_wanted);
static bool has_word(const char *list, const char *word);
static bool keep(const char *event);
static const char *begin_file(void);
static const char *write_to_file(const char *event, Line *line);
static void note_new_file(void);
static bool complain(const char *where, const char *fault);

static void
declare(void)
{
	clav_need_file(clav_setting("file"), CLAV_READWRITE);
	if (clav_setting_int("syslog"))
		clav_need_syslog();
	if (clav_setting_int("stdout"))
		clav_need_stdout();
}

/* Check the settings, and that the log file can be opened. */
static bool
start(void)
{
	const char *file = clav_setting("file");
	const char *only = clav_setting("only");
	const char *fault = fault_of_settings();

	/*
	 * a write beyond the limit of the process (ulimit -f) must fail as on a
	 * full disk
	 */
	signal(SIGXFSZ, SIG_IGN);
	last = line_mark_none;
	for (int i = 0; only[0] != '\0' && classes[i] != NULL; i++)
	{
		if (!has_word(only, classes[i]))
			clav_audit_skip(classes[i]);
	}
	if (fault != NULL)
		clav_log(CLAV_ERROR, "%s", fault);
	if (fault != NULL || file[0] == '\0')
		return fault == NULL;
	fault = begin_file();
	trail_end();
	if (fault != NULL)
		clav_log(CLAV_ERROR, "%s: %s", file, fault);
	return fault == NULL;
}

static ClavResult
audit(const char *event)
{
	bool is_wanted;
	const char *fault = fault_of_event(event, &is_wanted);

	if (fault != NULL)
		complain("the server's event", fault);
	else if (!is_wanted || keep(event))
		return CLAV_OK;
	return CLAV_UNAVAILABLE;
}

/*
 * Follow a rotation of the file, and sync it when that is due.  Returns the
 * milliseconds until the next call, or -1 for no call.
 */
static int64_t
work(void)
{
	static int64_t next_sync_ms;
	const char *file = clav_setting("file");
	const char *fault;

	if (file[0] == '\0')
		return -1;
	/*
	 * the chain goes on in the new file, even if the server restarts before the
	 * next event
	 */
	if (last.seq > 0 && trail_has_moved(file))
		note_new_file();
	if (sync_ms > 0 && clock_now_ms() >= next_sync_ms)
	{
		fault = trail_sync();
		if (fault != NULL)
			complain(file, fault);
		next_sync_ms = clock_now_ms() + sync_ms;
	}
	return POLL_MS;
}

/* ---- settings ---- */

/* Returns what is wrong, or NULL. */
static const char *
fault_of_settings(void)
{
	const char *file = clav_setting("file");
	const bool has_file_or_stdout =
		file[0] != '\0' || clav_setting_int("stdout") != 0;

	if (!read_sync(clav_setting("sync")))
		return "sync must be on, off, or a number of seconds from 1 to 3600";
	if (!are_classes(clav_setting("only")))
		return "the option \"only\" must list event classes: denied, writes, reads, auth, logins, snapshots";
	if (!has_file_or_stdout && clav_setting_int("syslog") == 0)
		return "one of stdout=on, file=PATH or syslog=on is required";
	if (!has_file_or_stdout && clav_setting_int("chain") != 0)
		return "chain=on requires a file or stdout=on";
	if (file[0] != '\0' && file[0] != '/')
		return "file must be an absolute path";
	return NULL;
}

/* Set sync_ms from "on", "off" or a number of seconds. */
static bool
read_sync(const char *text)
{
	char *end;
	long seconds = strtol(text, &end, 10);

	if (strcmp(text, "on") == 0 || strcmp(text, "off") == 0)
	{
		sync_ms = text[1] == 'n' ? 0 : -1;
		return true;
	}
	sync_ms = seconds * 1000;
	return *end == '\0' && seconds >= 1 && seconds <= MAX_SYNC_S;
}

/* Has the list known classes only? */
static bool
are_classes(const char *list)
{
	size_t bytes = 0;

	if (list[0] == '\0')
		return true;
	for (int i = 0; classes[i] != NULL; i++)
	{
		if (has_word(list, classes[i]))
			bytes += strlen(classes[i]) + 1;
	}
	/* each word once, and a comma after each but the last */
	return bytes == strlen(list) + 1;
}

/* Is the word an item of this comma-separated list? */
static bool
has_word(const char *list, const char *word)
{
	size_t bytes = strlen(word);

	for (;;)
	{
		size_t item_bytes = strcspn(list, ",");

		if (item_bytes == bytes && memcmp(list, word, bytes) == 0)
			return true;
		if (list[item_bytes] == '\0')
			return false;
		list += item_bytes + 1;
	}
}

/* ---- events ---- */

/*
 * Returns what is wrong with an event, or NULL.  An event without a class is
 * always wanted.
 */
static const char *
fault_of_event(const char *event, bool *is_wanted)
{
	const char *only = clav_setting("only");
	const char *fault = NULL;
	const char *class;
	const char *rpc;
	json_t *object;

	*is_wanted = true;
	if (strlen(event) > MAX_EVENT_BYTES)
		return "it is larger than 64 kB";
	for (const char *c = event; *c != '\0'; c++)
	{
		if ((unsigned char) *c < ' ')
			return "it contains a control character";
	}
	object = json_loads(event, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, NULL);
	if (json_object_size(object) == 0)
		fault = "it is not a non-empty JSON object";
	else if (json_object_get(object, "seq") != NULL ||
			 json_object_get(object, "hash") != NULL)
		fault = "it has a member that this module adds";
	class = json_string_value(json_object_get(object, "class"));
	rpc = json_string_value(json_object_get(object, "rpc"));
	*is_wanted = only[0] == '\0' || class == NULL || has_word(only, class) ||
				 (rpc != NULL && strcmp(rpc, "Maintenance/Snapshot") == 0 &&
				  has_word(only, "snapshots"));
	json_decref(object);
	return fault;
}

/* Returns false after complain(). */
static bool
keep(const char *event)
{
	static Line line;
	const char *file = clav_setting("file");
	const char *syslog_socket = clav_setting("syslog_socket");
	const char *fault = NULL;

	if (file[0] != '\0')
		fault = write_to_file(event, &line);
	else if (line_make(&line, &last, event, clav_setting_int("chain") != 0))
		last = line.mark;
	else
		return complain("chain=on", "SHA-256 is not available");
	if (fault != NULL)
		return complain(file, fault);
	if (clav_setting_int("syslog") != 0)
		fault = syslogger_send(syslog_socket,
							   (int) clav_setting_int("timeout_ms"), &line);
	if (fault != NULL)
		return complain(syslog_socket, fault);
	if (clav_setting_int("stdout") != 0)
		fault = output_write(&line, (int) clav_setting_int("timeout_ms"));
	if (fault != NULL)
		return complain("standard output", fault);
	clav_count("events_total", 1);
	return true;
}

/*
 * Number the event and append it under the file's lock.  Returns NULL, or the
 * text of an error.
 */
static const char *
write_to_file(const char *event, Line *line)
{
	const char *fault = begin_file();

	if (fault == NULL &&
		!line_make(line, &last, event, clav_setting_int("chain") != 0))
		fault = "SHA-256 is not available";
	if (fault == NULL)
		fault = trail_write(line);
	if (fault == NULL)
		last = line->mark;
	trail_end();
	return fault == NULL && sync_ms == 0 ? trail_sync() : fault;
}

/* trail_end() must follow in any case. */
static const char *
begin_file(void)
{
	const char *fault = trail_begin(clav_setting("file"), &last);

	if (fault == NULL && clav_setting_int("chain") != 0 && last.hash[0] == '\0')
		return "its last line has no hash; chain=on requires a new file";
	return fault;
}

static void
note_new_file(void)
{
	char event[128];
	time_t now = time(NULL);
	struct tm utc;

	strftime(
		event, sizeof(event),
		"{\"time\":\"%FT%TZ\",\"class\":\"log\",\"text\":\"a new file begins\"}",
		gmtime_r(&now, &utc));
	(void) keep(event);
}

/* ---- faults ---- */

/*
 * Returns false.  On a full disk each event fails, so only one log line is
 * written in a minute.
 */
static bool
complain(const char *where, const char *fault)
{
	static int64_t next_ms;

	clav_count("failures_total", 1);
	if (clock_now_ms() < next_ms)
		return false;
	next_ms = clock_now_ms() + COMPLAINT_PAUSE_MS;
	clav_log(CLAV_ERROR, "could not record an event: %s: %s", where, fault);
	return false;
}

__attribute__((visibility("default"))) const ClavModule clav_module = {
	.api = CLAV_MODULE_API,
	.name = "audit_log",
	.text =
		"Records who did what, as JSON lines in a file, in syslog or on stdout.",
	.settings = settings,
	.metrics = metrics,
	/* the lines have one order */
	.max_processes = 1,
	.declare = declare,
	.start = start,
	.audit = audit,
	.work = work,
};
