/*
 * jsonout.c
 *    From a message on the wire to JSON.
 *
 * The response may be large, so it is not unpacked: that would copy every
 * value.  This file reads the protobuf bytes themselves.  For each message it
 * first notes where each field begins, and then writes the fields in the order
 * of their numbers.
 *
 * The input comes from the server's own handlers, but it is checked all the
 * same: the getters know what is left, and a wrong wire type ends the
 * conversion.
 */
#include "server.h"

/* lib and utils */
#include "lib/base64.h"
#include "lib/jsontext.h"
#include "lib/pbwire.h"
#include "lib/utf8.h"

/* this layer and below */
#include "protocol/http/json.h"

#define MAX_FIELDS 64
/* more than the deepest transaction that dispatch accepts needs */
#define MAX_DEPTH 200

/* a field with its value, one of the two by its wire type */
typedef struct WireField
{
	uint32_t id;
	unsigned wire_type;
	uint64_t number;
	Bytes bytes;
} WireField;

/* where a field begins in its message */
typedef struct FieldPosition
{
	const uint8_t *first; /* NULL: the field is not there */
	uint32_t count;
} FieldPosition;

static bool put_message(const ProtobufCMessageDescriptor *type, Bytes wire,
						unsigned depth, Buf *out);
static bool find_positions(const ProtobufCMessageDescriptor *type, Bytes wire,
						   FieldPosition *positions);
static bool next_field(Cursor *cur, WireField *field);
static bool last_value(const ProtobufCFieldDescriptor *field,
					   const FieldPosition *position, const uint8_t *end,
					   WireField *value);
static bool is_shown(const ProtobufCFieldDescriptor *field,
					 const WireField *value);
static bool put_array(const ProtobufCFieldDescriptor *field,
					  const FieldPosition *position, const uint8_t *end,
					  unsigned depth, Buf *out);
static bool put_value(const ProtobufCFieldDescriptor *field,
					  const WireField *value, unsigned depth, Buf *out);
static void put_enum(const ProtobufCEnumDescriptor *type, int value, Buf *out);
static void put_base64(Buf *out, Bytes bytes);
static bool expects_bytes(const ProtobufCFieldDescriptor *field);

bool
jsonout_from_wire(const ProtobufCMessageDescriptor *type, Bytes wire, Buf *out)
{
	return put_message(type, wire, 1, out);
}

/* ---- messages ---- */

/*
 * Append a protobuf message as a JSON object, in the order of its type's
 * fields.  Returns false if it is malformed.
 */
static bool
put_message(const ProtobufCMessageDescriptor *type, Bytes wire, unsigned depth,
			Buf *out)
{
	FieldPosition positions[MAX_FIELDS] = {{NULL, 0}};
	const uint8_t *end = cursor_make(wire).end;
	char separator = '{';

	if (type->n_fields > MAX_FIELDS || depth > MAX_DEPTH ||
		!find_positions(type, wire, positions))
		return false;
	for (unsigned i = 0; i < type->n_fields; i++)
	{
		const ProtobufCFieldDescriptor *field = &type->fields[i];
		bool is_repeated = field->label == PROTOBUF_C_LABEL_REPEATED;
		WireField value;

		if (positions[i].count == 0)
			continue;
		if (!is_repeated)
		{
			if (!last_value(field, &positions[i], end, &value))
				return false;
			if (!is_shown(field, &value))
				continue;
		}
		buf_put_u8(out, (uint8_t) separator);
		separator = ',';
		jsontext_put_string(out, bytes_from_cstr(field->name));
		buf_put_u8(out, ':');
		if (!(is_repeated ? put_array(field, &positions[i], end, depth, out) :
							put_value(field, &value, depth, out)))
			return false;
	}
	if (separator == '{')
		buf_put_u8(out, '{');
	buf_put_u8(out, '}');
	return true;
}

/*
 * Note for each known field where it first occurs in the message, and how
 * often.
 */
static bool
find_positions(const ProtobufCMessageDescriptor *type, Bytes wire,
			   FieldPosition *positions)
{
	Cursor cur = cursor_make(wire);

	while (cursor_left(&cur) > 0)
	{
		const uint8_t *start = cur.pos;
		const ProtobufCFieldDescriptor *known;
		WireField field;
		FieldPosition *position;

		if (!next_field(&cur, &field))
			return false;
		known = protobuf_c_message_descriptor_get_field(type, field.id);
		if (known == NULL)
			continue;
		position = &positions[known - type->fields];
		if (position->count++ == 0)
			position->first = start;
	}
	return true;
}

static bool
next_field(Cursor *cur, WireField *field)
{
	uint64_t tag;

	*field = (WireField) {0};
	if (!cursor_get_varint(cur, &tag) || tag > UINT32_MAX || tag >> 3 == 0)
		return false;
	field->id = (uint32_t) (tag >> 3);
	field->wire_type = tag & 7;
	if (field->wire_type == PBWIRE_VARINT)
		return cursor_get_varint(cur, &field->number);
	/* fixed widths do not occur in the API */
	return field->wire_type == PBWIRE_BYTES &&
		   cursor_get_bytes(cur, &field->bytes);
}

/* If a field occurs more than once, proto3 uses the last value. */
static bool
last_value(const ProtobufCFieldDescriptor *field, const FieldPosition *position,
		   const uint8_t *end, WireField *value)
{
	Cursor cur = {position->first, end};
	uint32_t seen = 0;
	WireField one;

	Assert(position->first != NULL && position->count > 0);
	while (seen < position->count)
	{
		if (!next_field(&cur, &one))
			return false;
		if (one.id != field->id)
			continue;
		*value = one;
		seen++;
	}
	return (value->wire_type == PBWIRE_BYTES) == expects_bytes(field);
}

/*
 * Fields with the default value are left out, except messages and arms of a
 * oneof.
 */
static bool
is_shown(const ProtobufCFieldDescriptor *field, const WireField *value)
{
	if (field->type == PROTOBUF_C_TYPE_MESSAGE ||
		(field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF))
		return true;
	return value->wire_type == PBWIRE_BYTES ? value->bytes.len > 0 :
											  value->number != 0;
}

/* Append all values of a repeated field, packed or not, as a JSON array. */
static bool
put_array(const ProtobufCFieldDescriptor *field, const FieldPosition *position,
		  const uint8_t *end, unsigned depth, Buf *out)
{
	Cursor cur = {position->first, end};
	char separator = '[';
	uint32_t seen = 0;

	Assert(field->label == PROTOBUF_C_LABEL_REPEATED && position->count > 0);
	while (seen < position->count)
	{
		WireField value;
		Cursor packed;

		if (!next_field(&cur, &value))
			return false;
		if (value.id != field->id)
			continue;
		seen++;
		if ((value.wire_type == PBWIRE_BYTES) == expects_bytes(field))
		{
			buf_put_u8(out, (uint8_t) separator);
			separator = ',';
			if (!put_value(field, &value, depth, out))
				return false;
			continue;
		}
		if (value.wire_type != PBWIRE_BYTES)
			return false;
		/* numbers without tags in one run */
		packed = cursor_make(value.bytes);
		while (cursor_left(&packed) > 0)
		{
			if (!cursor_get_varint(&packed, &value.number))
				return false;
			buf_put_u8(out, (uint8_t) separator);
			separator = ',';
			value.wire_type = PBWIRE_VARINT;
			if (!put_value(field, &value, depth, out))
				return false;
		}
	}
	if (separator == '[')
		buf_put_u8(out, '[');
	buf_put_u8(out, ']');
	return true;
}

/* ---- values ---- */

/*
 * Append one protobuf value as JSON.  Returns false for a type that the API
 * does not use.
 */
static bool
put_value(const ProtobufCFieldDescriptor *field, const WireField *value,
		  unsigned depth, Buf *out)
{
	switch (field->type)
	{
		case PROTOBUF_C_TYPE_MESSAGE:
			return put_message(field->descriptor, value->bytes, depth + 1, out);
		case PROTOBUF_C_TYPE_BYTES:
			put_base64(out, value->bytes);
			return true;
		case PROTOBUF_C_TYPE_STRING:
			jsontext_put_string(out, value->bytes);
			return true;
		case PROTOBUF_C_TYPE_BOOL:
			buf_printf(out, "%s", value->number != 0 ? "true" : "false");
			return true;
		case PROTOBUF_C_TYPE_ENUM:
			put_enum(field->descriptor, (int) value->number, out);
			return true;
			/* 64 bits are strings: a JavaScript number has 53 */
		case PROTOBUF_C_TYPE_INT64:
			buf_printf(out, "\"%" PRId64 "\"", (int64_t) value->number);
			return true;
		case PROTOBUF_C_TYPE_UINT64:
			buf_printf(out, "\"%" PRIu64 "\"", value->number);
			return true;
		case PROTOBUF_C_TYPE_INT32:
			buf_printf(out, "%" PRId32, (int32_t) value->number);
			return true;
		case PROTOBUF_C_TYPE_UINT32:
			buf_printf(out, "%" PRIu32, (uint32_t) value->number);
			return true;
		default:
			return false;
	}
}

/* Append the name of an enum value, or its number if it has no name. */
static void
put_enum(const ProtobufCEnumDescriptor *type, int value, Buf *out)
{
	const ProtobufCEnumValue *named =
		protobuf_c_enum_descriptor_get_value(type, value);

	if (named != NULL)
		jsontext_put_string(out, bytes_from_cstr(named->name));
	else
		buf_printf(out, "%d", value);
}

/* Append a JSON string in base64 with padding. */
static void
put_base64(Buf *out, Bytes bytes)
{
	size_t padded = (bytes.len + 2) / 3 * 4;
	char *to = (char *) buf_reserve(out, padded + 2);
	size_t n = 1;

	to[0] = '"';
	n += base64_encode(BASE64_PLAIN, bytes, to + 1);
	while (n <= padded)
		to[n++] = '=';
	to[n++] = '"';
	out->len += n;
}

static bool
expects_bytes(const ProtobufCFieldDescriptor *field)
{
	return field->type == PROTOBUF_C_TYPE_MESSAGE ||
		   field->type == PROTOBUF_C_TYPE_BYTES ||
		   field->type == PROTOBUF_C_TYPE_STRING;
}
