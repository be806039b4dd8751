/*
 * logline.c
 *    The two formats of a log line.
 *
 *  console  2026-12-17T20:51:52.123Z [4711] postmaster LOG: message; DETAIL:
 *           Facts.; HINT: What to do.
 *  json     {"level":"info","ts":"2026-12-17T20:51:52.123456Z",
 *           "caller":"postmaster/postmaster.c:512","process":"postmaster",
 *           "pid":4711,"msg":"message","detail":"Facts.","hint":"What to do."}
 *
 * The JSON fields level, ts, caller and msg are as in etcd.  Control characters
 * are escaped in both formats, so that a client cannot forge a line with the
 * bytes it sends.  In JSON, bytes that are not UTF-8 become U+FFFD.
 */
#include "server.h"

/* lib and utils */
#include "lib/jsontext.h"
#include "lib/utf8.h"

/* this layer and below */
#include "logline.h"

#define LIMIT (LOGLINE_MAX_BYTES - LOGLINE_PRIORITY_BYTES)
/* bytes kept free behind the message, for detail and hint */
#define DETAIL_ROOM 1000
#define HINT_ROOM 500
#define JSON_END "\"}\n"

/* the name of each level in our format, and in etcd's */
static const struct
{
	const char *console;
	const char *json;
} levels[] = {
	[LOG_LEVEL_DEBUG] = {"DEBUG", "debug"},
	[LOG_LEVEL_INFO] = {"LOG", "info"},
	[LOG_LEVEL_WARNING] = {"WARNING", "warn"},
	[LOG_LEVEL_ERROR] = {"ERROR", "error"},
	[LOG_LEVEL_FATAL] = {"FATAL", "fatal"},
	[LOG_LEVEL_PANIC] = {"PANIC", "panic"},
};

static size_t put_time(char *line, const struct timespec *when);
static size_t put_clean(char *line, size_t used, const char *text);
static size_t put_field(char *line, size_t used, size_t room, const char *name,
						const char *text);
static size_t put_json(char *line, size_t used, size_t limit, const char *text);
static const char *short_caller(const char *caller);

size_t
logline_console(char *line, const LogEvent *event)
{
	size_t used = put_time(line, &event->time);

	Assert(event->level < lengthof(levels) && event->message != NULL);
	used += (size_t) snprintf(line + used, LIMIT - used, ".%03ldZ [%d] %s %s: ",
							  event->time.tv_nsec / 1000000, event->pid,
							  event->process, levels[event->level].console);
	used = put_clean(line, used, event->message);
	if (event->detail != NULL)
	{
		used = put_clean(line, used, "; DETAIL: ");
		used = put_clean(line, used, event->detail);
	}
	if (event->hint != NULL)
	{
		used = put_clean(line, used, "; HINT: ");
		used = put_clean(line, used, event->hint);
	}
	line[used++] = '\n';
	return used;
}

/* Like logline_console(), but the line is a JSON object. */
size_t
logline_json(char *line, const LogEvent *event)
{
	size_t used = (size_t) snprintf(line, LIMIT,
									"{\"level\":\"%s\","
									"\"ts\":\"",
									levels[event->level].json);

	Assert(event->level < lengthof(levels) && event->message != NULL);
	used += put_time(line + used, &event->time);
	used += (size_t) snprintf(line + used, LIMIT - used,
							  ".%06ldZ\","
							  "\"caller\":\"%s\",\"process\":\"%s\","
							  "\"pid\":%d",
							  event->time.tv_nsec / 1000,
							  short_caller(event->caller), event->process,
							  event->pid);
	used = put_field(line, used, DETAIL_ROOM, "msg", event->message);
	if (event->detail != NULL)
		used = put_field(line, used, HINT_ROOM, "detail", event->detail);
	if (event->hint != NULL)
		used = put_field(line, used, 0, "hint", event->hint);
	return used +
		   (size_t) snprintf(line + used, LOGLINE_MAX_BYTES - used, "}\n");
}

/* Write the time in UTC, to the second.  Returns the number of bytes. */
static size_t
put_time(char *line, const struct timespec *when)
{
	struct tm utc;

	gmtime_r(&when->tv_sec, &utc);
	return strftime(line, LIMIT, "%Y-%m-%dT%H:%M:%S", &utc);
}

/*
 * Append text with control characters escaped.  Text beyond the end of the
 * line is cut off.
 */
static size_t
put_clean(char *line, size_t used, const char *text)
{
	Assert(used < LIMIT);
	for (; *text != '\0'; text++)
	{
		unsigned char c = (unsigned char) *text;
		bool plain = c >= 0x20 && c != 0x7f;
		size_t n = utf8_sequence((const uint8_t *) text, strnlen(text, 4));
		uint32_t control = utf8_control((const uint8_t *) text, n);

		if (used + (control != 0 ? 6 : plain ? 1 : 4) >= LIMIT)
			break;
		if (control != 0)
		{
			used += (size_t) snprintf(line + used, LIMIT - used, "\\u%04x",
									  control);
			text += n - 1;
		}
		else if (plain)
			line[used++] = (char) c;
		else
			used += (size_t) snprintf(line + used, LIMIT - used, "\\x%02x", c);
	}
	return used;
}

/* Append ,"name":"text".  The text is cut so that `room` bytes stay free. */
static size_t
put_field(char *line, size_t used, size_t room, const char *name,
		  const char *text)
{
	used += (size_t) snprintf(line + used, LIMIT - used, ",\"%s\":\"", name);
	used = put_json(line, used, LIMIT - room - strlen(JSON_END), text);
	line[used++] = '"';
	return used;
}

/*
 * Append text as the inside of a JSON string.  It is cut between two
 * characters, never inside one.
 */
static size_t
put_json(char *line, size_t used, size_t limit, const char *text)
{
	size_t left = strlen(text);

	Assert(used <= limit);
	while (left > 0)
	{
		const JsonChar c =
			jsontext_char((const uint8_t *) text, left, JSON_ESCAPE_CONTROLS);

		if (used + c.len > limit)
			break;
		memcpy(line + used, c.text, c.len);
		used += c.len;
		text += c.consumed;
		left -= c.consumed;
	}
	return used;
}

/* The last directory and the file name, as in etcd's log. */
static const char *
short_caller(const char *caller)
{
	const char *start = caller;
	const char *slash = strchr(caller, '/');

	for (; slash != NULL; slash = strchr(slash + 1, '/'))
	{
		if (strchr(slash + 1, '/') != NULL)
			start = slash + 1;
	}
	return start;
}
