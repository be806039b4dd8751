/*
 * line.h
 *    One line of named fields, as text or as JSON.
 */
#ifndef LOGDUMP_LINE_H
#define LOGDUMP_LINE_H

#include "lib/buf.h"

typedef struct Line
{
	Buf text;
	bool is_json;
	bool is_first; /* no field yet in the open list or object */
} Line;

extern void line_begin(Line *line);
extern void line_end(Line *line);

/* The items of a list have the name NULL.  bracket is one of [ { and ] }. */
extern void line_open(Line *line, const char *name, char bracket);
extern void line_close(Line *line, char bracket);

/* for any bytes that come from a file */
extern void line_bytes(Line *line, const char *name, Bytes bytes);
/* for words of this program, which need no escapes */
extern void line_word(Line *line, const char *name, const char *word);
extern void line_uint(Line *line, const char *name, uint64_t number);
extern void line_int(Line *line, const char *name, int64_t number);
/* in hexadecimal, as etcdctl shows members and leases */
extern void line_id(Line *line, const char *name, uint64_t id);

/* These two leave the field out if it is 0 or false. */
extern void line_optional(Line *line, const char *name, int64_t number);
extern void line_flag(Line *line, const char *name, bool is_set);

#endif /* LOGDUMP_LINE_H */
