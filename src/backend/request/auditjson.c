/*
 * auditjson.c
 *    Writes keys and lists as members of an audit event.
 */
#include "server.h"

/* lib and utils */
#include "lib/base64.h"
#include "lib/jsontext.h"
#include "lib/utf8.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "auditjson.h"

static void put_member(Buf *out, const char *name, Bytes text, bool is_key);
static bool has_control_character(Bytes key);

/* Begin a list behind the members in out, which must have a memory context. */
EventList
eventlist_begin(Buf *out, const char *name)
{
	return (EventList) {.out = out,
						.name = name,
						.head = mcx_bytes_dup(out->mcx, buf_bytes(out)),
						.item.mcx = out->mcx};
}

/*
 * Close the object in list->item, and move it to the list.  At
 * AUDIT_MAX_EVENT_BYTES, begin a further event with the same members on a new
 * line.
 */
void
eventlist_add(EventList *list)
{
	Buf *out = list->out;

	buf_put_u8(&list->item, '}');
	if (list->has_items &&
		out->len - list->event_at + list->item.len > AUDIT_MAX_EVENT_BYTES)
	{
		buf_printf(out, "]\n");
		list->event_at = out->len;
		buf_append(out, list->head.data, list->head.len);
		buf_printf(out, ",\"continued\":true");
		list->has_items = false;
	}
	if (list->has_items)
		buf_put_u8(out, ',');
	else
		buf_printf(out, ",\"%s\":[", list->name);
	buf_append(out, list->item.data, list->item.len);
	list->item.len = 0;
	list->has_items = true;
}

/* Close the list.  An empty one leaves no member. */
void
eventlist_end(const EventList *list)
{
	if (list->has_items)
		buf_put_u8(list->out, ']');
}

/* A key or a range, as in etcd's API. */
void
auditjson_range(Buf *out, const KeyRange *range)
{
	auditjson_key(out, "key", range->begin);
	if (range->kind != KEYRANGE_POINT)
		auditjson_key(out, "range_end", keyrange_wire_end(range));
}

/* A key: in base64, as name_base64, unless it is printable UTF-8. */
void
auditjson_key(Buf *out, const char *name, Bytes key)
{
	put_member(out, name, key, true);
}

/* A name or a message: in base64, as name_base64, unless it is UTF-8. */
void
auditjson_text(Buf *out, const char *name, Bytes text)
{
	put_member(out, name, text, false);
}

/* Append at most AUDIT_MAX_KEY_BYTES of a text, and say if it has more. */
static void
put_member(Buf *out, const char *name, Bytes text, bool is_key)
{
	const bool is_cut = text.len > AUDIT_MAX_KEY_BYTES;
	char base64[BASE64_CHARS(AUDIT_MAX_KEY_BYTES)];

	if (is_cut)
		text.len = AUDIT_MAX_KEY_BYTES;
	if (utf8_is_valid(text) && !(is_key && has_control_character(text)))
	{
		buf_printf(out, ",\"%s\":", name);
		jsontext_put_string(out, text);
	}
	else
		buf_printf(out, ",\"%s_base64\":\"%.*s\"", name,
				   (int) base64_encode(BASE64_PLAIN, text, base64), base64);
	if (is_cut)
		buf_printf(out, ",\"%s_is_cut\":true", name);
}

/*
 * JSON needs six bytes for a control character.  A final zero byte does not
 * count, because etcd's API uses it for "all keys" and for "the next key".
 */
static bool
has_control_character(Bytes key)
{
	for (size_t i = 0; i < key.len; i++)
	{
		if (key.data[i] < ' ' && (key.data[i] != 0 || i < key.len - 1))
			return true;
	}
	return false;
}
