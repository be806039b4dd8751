/*
 * auditjson.h
 *    Writes keys and lists as members of an audit event.
 */
#ifndef REQUEST_AUDITJSON_H
#define REQUEST_AUDITJSON_H

#include "common/keyrange.h"
#include "lib/buf.h"

/*
 * Keys that do not fit go into further events; one key always fits.  With an
 * identity of the greatest size, an event must fit into a request to the
 * authenticator.
 */
#define AUDIT_MAX_EVENT_BYTES (13 * 1024)
#define AUDIT_MAX_KEY_BYTES 512

/* the last member of an event: an array, which may go on in further events */
typedef struct EventList
{
	Buf *out;
	const char *name;
	Bytes head;		 /* the members before it */
	size_t event_at; /* in out, of the last event */
	bool has_items;	 /* in that event */
	Buf item;		 /* the object that is being written */
} EventList;

extern EventList eventlist_begin(Buf *out, const char *name);
extern void eventlist_add(EventList *list);
extern void eventlist_end(const EventList *list);

/* These append members, each after a comma. */
extern void auditjson_range(Buf *out, const KeyRange *range);
extern void auditjson_key(Buf *out, const char *name, Bytes key);
extern void auditjson_text(Buf *out, const char *name, Bytes text);

#endif /* REQUEST_AUDITJSON_H */
