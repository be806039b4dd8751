/*
 * decode.c
 *    Decodes the messages of clients.
 *
 * protobuf-c unpacks the message, but it was not written for hostile input.  So
 * this file walks over the bytes first, along the same descriptors, and refuses
 * what protobuf-c handles badly:
 *
 *  - Depth.  protobuf-c recurses for each nested message: 1.5 MB of nested
 *    transactions would overflow the stack.
 *  - Number of elements.  protobuf-c allocates all of them: 700 000 empty
 *    operations cost 100 MB.
 *  - Number of fields.  protobuf-c keeps 32 bytes for each field while it
 *    unpacks, and 40 for each unknown one: 64 kB of two-byte fields would cost
 *    2 MB for as long as a login waits for its hash.
 *  - A message field that is given twice.  protobuf-c merges the two into a new
 *    array, in quadratic time.  No encoder writes such a field.
 *  - Strings.  protobuf-c does not check UTF-8, and returns strings without
 *    their length, so that "root\0x" would become "root".  A zero byte is
 *    refused.
 *
 * Only a transaction can be nested too deep or have too many elements.  The
 * error is etcd's, "too many operations in txn request".  (etcd limits the
 * depth by the number of operations; the limit here is that of the log's
 * decoder.) All other errors are Internal errors, as in grpc-go.
 */
#include "server.h"

/* lib and utils */
#include "lib/buf.h"
#include "lib/utf8.h"
#include "utils/guc.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "common/logop.h"
#include "decode.h"

/* each level of nested transactions has two levels of messages */
#define MAX_MESSAGE_DEPTH (2 * LOGOP_MAX_TXN_DEPTH + 1)

/* no message type of the API has half as many fields */
#define MAX_FIELDS 64

/* limits for a whole request; one operation has at most 16 fields */
#define FIELDS_PER_REQUEST 256
#define FIELDS_PER_OP 64

#define WIRE_VARINT 0
#define WIRE_FIXED64 1
#define WIRE_LENGTH 2
#define WIRE_FIXED32 5

typedef struct Scan
{
	const char *why;  /* the error; NULL: none so far */
	ErrCode excess;	  /* ERR_TXN_TOO_DEEP, ERR_TOO_MANY_OPS or ERR_NONE */
	uint64_t nfields; /* at all depths */
} Scan;

static void scan_message(Scan *scan, const ProtobufCMessageDescriptor *type,
						 Bytes wire, unsigned depth);
static bool scan_field(Scan *scan, const ProtobufCFieldDescriptor *field,
					   unsigned wire_type, Cursor *cur, unsigned depth);
static bool skip_scalar(Cursor *cur, unsigned wire_type);
static bool count_field(Scan *scan, const ProtobufCFieldDescriptor *field,
						uint32_t seen);
static bool count_any_field(Scan *scan);
static void scan_string(Scan *scan, Bytes text);
static void *arena_alloc(void *mcx, size_t size);
static void arena_free(void *mcx, void *p);

/*
 * The bytes are scanned for the limits first, so that protobuf-c never unpacks
 * a message that exceeds them.
 */
ErrCode
decode_message(const ProtobufCMessageDescriptor *type, Bytes wire,
			   MemContext *mcx, void **message, const char **why)
{
	ProtobufCAllocator arena = {arena_alloc, arena_free, mcx};
	Scan scan = {NULL, ERR_NONE, 0};

	Assert(mcx != NULL);
	scan_message(&scan, type, wire, 1);
	if (scan.why != NULL)
	{
		*why = scan.why;
		return ERR_INTERNAL;
	}
	if (scan.excess != ERR_NONE)
		return scan.excess;
	*message = protobuf_c_message_unpack(type, &arena, wire.len, wire.data);
	if (*message == NULL)
	{
		*why = "a field has the wrong type";
		return ERR_INTERNAL;
	}
	return ERR_NONE;
}

/*
 * Check the fields of one message, which is `depth` levels deep (1: the
 * outermost).
 */
static void
scan_message(Scan *scan, const ProtobufCMessageDescriptor *type, Bytes wire,
			 unsigned depth)
{
	uint32_t seen[MAX_FIELDS] = {0};
	Cursor cur = cursor_make(wire);

	if (type->n_fields > MAX_FIELDS)
	{
		scan->why = "the message type has too many fields";
		return;
	}
	while (scan->why == NULL && cursor_left(&cur) > 0)
	{
		const ProtobufCFieldDescriptor *field;
		uint64_t tag;

		if (!cursor_get_varint(&cur, &tag) || tag > UINT32_MAX || tag >> 3 == 0)
		{
			scan->why = "invalid tag";
			return;
		}
		if (!count_any_field(scan))
			return;
		field = protobuf_c_message_descriptor_get_field(type,
														(unsigned) (tag >> 3));
		if (field != NULL &&
			!count_field(scan, field, ++seen[field - type->fields]))
			return;
		if (!scan_field(scan, field, tag & 7, &cur, depth))
			return;
	}
}

/*
 * Check the content of one field, and move the cursor behind it.  field is NULL
 * if the type does not have it.  Returns false if the rest of the message
 * cannot be read.
 */
static bool
scan_field(Scan *scan, const ProtobufCFieldDescriptor *field,
		   unsigned wire_type, Cursor *cur, unsigned depth)
{
	Bytes content;

	if (wire_type != WIRE_LENGTH)
	{
		if (skip_scalar(cur, wire_type))
			return true;
		scan->why = "truncated or unknown field";
		return false;
	}
	if (!cursor_get_bytes(cur, &content))
	{
		scan->why = "unexpected end of the message";
		return false;
	}
	if (field == NULL)
		return true;
	if (field->type == PROTOBUF_C_TYPE_STRING)
		scan_string(scan, content);
	else if (field->type == PROTOBUF_C_TYPE_MESSAGE)
	{
		/* no need to look inside: decode_message() unpacks nothing then */
		if (depth >= MAX_MESSAGE_DEPTH)
			scan->excess = ERR_TXN_TOO_DEEP;
		else
			scan_message(scan, field->descriptor, content, depth + 1);
	}
	return true;
}

/* Move the cursor behind a field that has no length of its own. */
static bool
skip_scalar(Cursor *cur, unsigned wire_type)
{
	uint64_t number;
	uint32_t number32;

	switch (wire_type)
	{
		case WIRE_VARINT:
			return cursor_get_varint(cur, &number);
		case WIRE_FIXED64:
			return cursor_get_u64(cur, &number);
		case WIRE_FIXED32:
			return cursor_get_u32(cur, &number32);
		default:
			return false; /* groups and undefined types */
	}
}

/*
 * Count the elements of a message field; this is number `seen` in its message.
 * Returns false if the field is given twice without being repeated.
 */
static bool
count_field(Scan *scan, const ProtobufCFieldDescriptor *field, uint32_t seen)
{
	if (field->type != PROTOBUF_C_TYPE_MESSAGE || seen == 1)
		return true;
	if (field->label != PROTOBUF_C_LABEL_REPEATED)
	{
		scan->why = "a message field is given twice";
		return false;
	}
	if (seen > (uint64_t) guc_max_txn_ops)
		scan->excess = ERR_TOO_MANY_OPS;
	return true;
}

/*
 * Count a field of any type.  A request with too many operations has too many
 * fields as well; then the error about the operations stays.
 */
static bool
count_any_field(Scan *scan)
{
	uint64_t max =
		FIELDS_PER_REQUEST + FIELDS_PER_OP * (uint64_t) guc_max_txn_ops;

	if (++scan->nfields <= max)
		return true;
	if (scan->excess == ERR_NONE)
	{
		limitlog_report(LIMIT_TXN_OPS);
		scan->why = "too many fields";
	}
	return false;
}

static void
scan_string(Scan *scan, Bytes text)
{
	if (!utf8_is_valid(text))
		scan->why = "string field contains invalid UTF-8";
	else if (bytes_find(text, 0) != NULL)
		scan->why = "string field contains a zero byte";
}

static void *
arena_alloc(void *mcx, size_t size)
{
	return mcx_alloc(mcx, size);
}

static void
arena_free(void *mcx, void *p)
{
	(void) mcx;
	(void) p; /* freed with the memory context */
}
