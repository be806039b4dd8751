/*
 * line.h
 *    A line of the log: the event with a number, and with a hash if the lines
 *    form a chain.
 */
#ifndef AUDIT_LOG_LINE_H
#define AUDIT_LOG_LINE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define HASH_CHARS 64
#define MAX_EVENT_BYTES (64 * 1024)
/* the number, the hash and their names */
#define MAX_LINE_BYTES (MAX_EVENT_BYTES + 128)

/* What the next line needs to know about a line. */
typedef struct LineMark
{
	uint64_t seq;
	char hash[HASH_CHARS + 1]; /* "": the line has none */
} LineMark;

typedef struct Line
{
	LineMark mark;
	size_t bytes;
	/*
	 * the hash of the line before it, and then this line, because the hash is
	 * over both
	 */
	char text[HASH_CHARS + MAX_LINE_BYTES];
} Line;

/* Before the first line. */
extern const LineMark line_mark_none;

/*
 * Make the line that follows `last`.  The event is a JSON object with members
 * and has at most MAX_EVENT_BYTES.  Returns false if SHA-256 is not available.
 */
extern bool line_make(Line *line, const LineMark *last, const char *event,
					  bool has_hash);
extern const char *line_text(const Line *line);

/*
 * Find the last line in a text that begins and ends anywhere.  Returns false if
 * there is none.
 */
extern bool line_find_last(const char *text, size_t bytes, LineMark *mark);

#endif /* AUDIT_LOG_LINE_H */
