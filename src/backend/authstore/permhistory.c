/*
 * permhistory.c
 *    The history of permissions, in the store and in the table "auth".
 *
 *  key   "history/", Queue u8, number u64 (big-endian)
 *  row   version u8, attribution, the fields of an AuthChange
 *
 * A row has no SQL text, so that a later release can word it differently.  All
 * sizes in this file are part of the state machine.
 */
#include "server.h"

/* system */
#include <endian.h>

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "authstore/permhistory.h"

#define KEY_PREFIX "history/"
#define PREFIX_BYTES (sizeof(KEY_PREFIX) - 1)
#define KEY_BYTES (PREFIX_BYTES + 1 + sizeof(uint64_t))

/* a record counts with the length of its row and this much more */
#define OVERHEAD_BYTES 48
/* of a key in a permission or a limit; all other texts are no longer anyway */
#define TEXT_MAX_BYTES 4096
/* of one log entry, for its changes with keys, and again for all others */
#define ENTRY_MAX_BYTES ((size_t) 512 * 1024)

/*
 * Each queue has its own limit.  Otherwise any user could erase the history by
 * changing their own password often enough.
 */
typedef enum Queue
{
	QUEUE_ADMINISTRATION,
	QUEUE_ROUTINE,
	QUEUE_COUNT
} Queue;

/* an item of PermHistory.rows */
typedef struct Row
{
	CowItem item;
	uint32_t len;
	uint8_t key[KEY_BYTES];
	uint8_t data[];
} Row;

static const size_t queue_max_bytes[QUEUE_COUNT] = {
	[QUEUE_ADMINISTRATION] = 4 * ENTRY_MAX_BYTES,
	[QUEUE_ROUTINE] = ENTRY_MAX_BYTES / 2,
};

static_assert(lengthof(((PermHistory *) NULL)->bytes) == QUEUE_COUNT,
			  "one for each queue");

static AuthChange truncated(const AuthChange *change);
static Queue queue_of(const StoreVersion *draft, const LogOp *op);
static void make_room(const PermHistoryWriter *writer, Queue queue,
					  size_t bytes);
static void link_row(PermHistory *log, Bytes key, Bytes data);
static const Row *seek_row(const PermHistory *log, Queue queue, uint64_t from);
static bool decode_row(Bytes key, Bytes data, PermHistoryRecord *record);
static bool code_record(Codec *c, PermHistoryRecord *record);
static Bytes make_key(Queue queue, uint64_t number, uint8_t room[KEY_BYTES]);
static uint64_t number_of(const uint8_t *key);

/* The operation must outlive the writer. */
PermHistoryWriter
permhistory_begin(StoreVersion *draft, const LogOp *op, const AuthSink *sink)
{
	Assert(sink->on_row != NULL);
	return (PermHistoryWriter) {.draft = draft, .op = op, .sink = sink};
}

/* A record needs a time, so an entry without one leaves no record. */
void
permhistory_add(PermHistoryWriter *writer, const AuthChange *change)
{
	const LogOp *op = writer->op;
	PermHistory *log = &writer->draft->perm_history;
	const bool has_keys = change->access != 0 || change->kind == CHANGE_LIMIT;
	size_t *added = has_keys ? &writer->key_bytes : &writer->other_bytes;
	const bool is_omitted = *added >= ENTRY_MAX_BYTES;
	const AuthChange omission = {CHANGE_OMITTED, .user = change->user,
								 .role = change->role};
	const Queue queue = queue_of(writer->draft, op);
	PermHistoryRecord record = {.change =
									is_omitted ? omission : truncated(change)};
	uint8_t room[KEY_BYTES];
	const Bytes key = make_key(queue, log->last_number + 1, room);
	Buf row = {0};
	bool is_valid;

	if (op->time_ms == 0 || *added == SIZE_MAX)
		return;
	record.attribution = attribution_make(&op->identity, op->time_ms);
	is_valid = code_record(&(Codec) {.out = &row}, &record);
	Assert(is_valid);
	/* an invalid row would stop the next start */
	if (is_valid)
	{
		make_room(writer, queue, row.len + OVERHEAD_BYTES);
		link_row(log, key, buf_bytes(&row));
		writer->sink->on_row(writer->sink->arg, key, buf_bytes(&row));
	}
	*added = is_omitted ? SIZE_MAX : *added + row.len + OVERHEAD_BYTES;
	buf_free(&row);
}

/* Merges the queues, which share one sequence of numbers. */
bool
permhistory_seek(const StoreVersion *v, uint64_t from,
				 PermHistoryRecord *record)
{
	const Row *first = NULL;

	for (Queue queue = 0; queue < QUEUE_COUNT; queue++)
	{
		const Row *row = seek_row(&v->perm_history, queue, from);

		if (row != NULL &&
			(first == NULL || number_of(row->key) < number_of(first->key)))
			first = row;
	}
	return first != NULL &&
		   decode_row(cowitem_key(&first->item),
					  bytes_make(first->data, first->len), record);
}

/* Reads the whole queue, because a wrong clock can put times out of order. */
uint32_t
permhistory_count_own_passwords(const StoreVersion *v, Bytes user,
								int64_t from_ms, int64_t to_ms)
{
	PermHistoryRecord record = {0};
	const Row *row;
	uint32_t n = 0;

	while ((row = seek_row(&v->perm_history, QUEUE_ROUTINE,
						   record.number + 1)) != NULL &&
		   decode_row(cowitem_key(&row->item), bytes_make(row->data, row->len),
					  &record))
		n += record.change.kind == CHANGE_PASSWORD &&
			 bytes_equal(record.change.user, user) &&
			 record.attribution.time_ms >= from_ms &&
			 record.attribution.time_ms <= to_ms;
	return n;
}

/* Append a record, which the store keeps in its encoded form. */
void
permhistory_save(const StoreVersion *v, const CowItem *item, Buf *out)
{
	const Row *row = container_of(item, Row, item);

	buf_append(out, row->data, row->len);
}

/* Validate a row from the tables or a snapshot, and add it to the draft. */
const char *
permhistory_load(StoreVersion *draft, Bytes key, Bytes row)
{
	PermHistoryRecord record;

	if (!decode_row(key, row, &record))
		return "the record is not a change of permissions";
	if (draft == NULL)
		return NULL;
	if (cowtree_get(&draft->perm_history.rows, key) != NULL)
		return "a change of permissions is recorded twice";
	link_row(&draft->perm_history, key, row);
	return NULL;
}

/* A copy of the change whose keys have at most TEXT_MAX_BYTES. */
static AuthChange
truncated(const AuthChange *change)
{
	AuthChange copy = *change;
	Bytes *const texts[] = {&copy.keys.begin, &copy.keys.end, &copy.id};

	for (size_t i = 0; i < lengthof(texts); i++)
	{
		copy.is_truncated |= texts[i]->len > TEXT_MAX_BYTES;
		texts[i]->len = size_min(texts[i]->len, TEXT_MAX_BYTES);
	}
	return copy;
}

/* Routine changes are those that a user without the role root can cause. */
static Queue
queue_of(const StoreVersion *draft, const LogOp *op)
{
	const bool is_own_password =
		op->kind == LOGOP_USER_CHANGE_PASSWORD &&
		bytes_equal(op->user.name, op->identity.user) &&
		!auth_user(draft, op->user.name)->is_admin;

	return is_own_password || op->kind == LOGOP_PASSWORDS_EXPIRED ?
			   QUEUE_ROUTINE :
			   QUEUE_ADMINISTRATION;
}

/* Remove the oldest records of a queue until so many bytes fit. */
static void
make_room(const PermHistoryWriter *writer, Queue queue, size_t bytes)
{
	PermHistory *log = &writer->draft->perm_history;
	const Row *row;

	while (log->bytes[queue] + bytes > queue_max_bytes[queue] &&
		   (row = seek_row(log, queue, 0)) != NULL)
	{
		Assert(log->bytes[queue] >= row->len + OVERHEAD_BYTES);
		log->bytes[queue] -= row->len + OVERHEAD_BYTES;
		writer->sink->on_row(writer->sink->arg, cowitem_key(&row->item),
							 BYTES_EMPTY);
		cowtree_delete(&log->rows, cowitem_key(&row->item));
		store_retire_stamped(row, sizeof(*row) + row->len);
	}
}

/* Copy a valid row into store memory, and put it into the tree. */
static void
link_row(PermHistory *log, Bytes key, Bytes data)
{
	Row *row = store_alloc_stamped(sizeof(*row) + data.len);

	Assert(key.len == KEY_BYTES && key.data[PREFIX_BYTES] < QUEUE_COUNT);
	row->item =
		(CowItem) {.key_len = KEY_BYTES, .key_offset = offsetof(Row, key)};
	row->len = (uint32_t) data.len;
	memcpy(row->key, key.data, KEY_BYTES);
	memcpy(row->data, data.data, data.len);
	cowtree_put(&log->rows, &row->item);
	log->bytes[key.data[PREFIX_BYTES]] += data.len + OVERHEAD_BYTES;
	log->last_number = size_max(log->last_number, number_of(key.data));
}

/* The first row of a queue whose number is at least `from`, or NULL. */
static const Row *
seek_row(const PermHistory *log, Queue queue, uint64_t from)
{
	uint8_t room[KEY_BYTES];
	CowCursor cursor;
	const Row *row = (const Row *) cowtree_seek(&log->rows, &cursor,
												make_key(queue, from, room));

	return row != NULL && row->key[PREFIX_BYTES] == queue ? row : NULL;
}

/* The record borrows from data.  False if key or data are malformed. */
static bool
decode_row(Bytes key, Bytes data, PermHistoryRecord *record)
{
	Codec c = codec_decoder(data, NULL);

	if (key.len != KEY_BYTES || !bytes_has_prefix(key, KEY_PREFIX) ||
		key.data[PREFIX_BYTES] >= QUEUE_COUNT || data.len > ENTRY_MAX_BYTES)
		return false;
	*record = (PermHistoryRecord) {.number = number_of(key.data)};
	return record->number > 0 && record->number <= INT64_MAX / 2 &&
		   code_record(&c, record) && cursor_left(&c.cur) == 0;
}

/* All kinds have the same fields, and CHANGE_ATTRIBUTE has one more. */
static bool
code_record(Codec *c, PermHistoryRecord *record)
{
	AuthChange *change = &record->change;
	unsigned version = AUTH_RECORD_VERSION;

	return codec_enum(c, &version, UINT8_MAX) &&
		   version == AUTH_RECORD_VERSION &&
		   attribution_code(c, &record->attribution) &&
		   codec_enum(c, &change->kind, CHANGE_OMITTED) &&
		   codec_bytes(c, &change->user) && codec_bytes(c, &change->role) &&
		   codec_enum(c, &change->access, ACCESS_READ | ACCESS_WRITE) &&
		   logop_code_keyrange(c, &change->keys) &&
		   codec_int(c, &change->until_s) &&
		   (uint64_t) change->until_s <= CLOCK_MAX_S &&
		   codec_int(c, &change->max_bytes) && codec_bytes(c, &change->id) &&
		   codec_bytes(c, &change->issuer) &&
		   codec_flags(c, &change->is_truncated) &&
		   (change->kind != CHANGE_ATTRIBUTE ||
			authattr_code_change(c, &change->attribute));
}

/* Build the key of a row in room. */
static Bytes
make_key(Queue queue, uint64_t number, uint8_t room[KEY_BYTES])
{
	const uint64_t big_endian = htobe64(number);

	memcpy(room, KEY_PREFIX, PREFIX_BYTES);
	room[PREFIX_BYTES] = (uint8_t) queue;
	memcpy(room + PREFIX_BYTES + 1, &big_endian, sizeof(big_endian));
	return bytes_make(room, KEY_BYTES);
}

/* The number in a key of KEY_BYTES. */
static uint64_t
number_of(const uint8_t *key)
{
	uint64_t big_endian;

	memcpy(&big_endian, key + PREFIX_BYTES + 1, sizeof(big_endian));
	return be64toh(big_endian);
}
