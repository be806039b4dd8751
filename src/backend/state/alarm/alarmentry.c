/*
 * alarmentry.c
 *    Alarms as items of the tree "alarms": raising and clearing them.
 *
 * Thread: apply, or the loader before it.
 */
#include "server.h"

/* lib and utils */
#include "lib/buf.h"

/* this layer and below */
#include "state/alarm/alarm.h"
#include "storage/tables/tables.h"

static bool type_is_known(uint32_t type);

bool
alarm_raise(StoreVersion *draft, uint64_t member_id, uint32_t type)
{
	AlarmEntry *entry;
	uint8_t key[ALARM_KEY_BYTES];

	Assert(type_is_known(type));
	alarm_key(member_id, type, key);
	if (cowtree_get(&draft->alarms, bytes_make(key, sizeof(key))) != NULL)
		return false;
	entry = store_alloc_stamped(sizeof(*entry));
	*entry = (AlarmEntry) {
		.item.key_len = ALARM_KEY_BYTES,
		.item.key_offset = offsetof(AlarmEntry, key),
		.member_id = member_id,
		.type = type & ~ALARM_AUTOMATIC,
		.is_automatic = (type & ALARM_AUTOMATIC) != 0,
	};
	memcpy(entry->key, key, sizeof(key));
	cowtree_put(&draft->alarms, &entry->item);
	return true;
}

bool
alarm_clear(StoreVersion *draft, uint64_t member_id, uint32_t type)
{
	const CowItem *item;
	uint8_t key[ALARM_KEY_BYTES];

	Assert(type_is_known(type));
	alarm_key(member_id, type, key);
	item = cowtree_delete(&draft->alarms, bytes_make(key, sizeof(key)));
	if (item == NULL)
		return false;
	store_retire_stamped(item, sizeof(AlarmEntry));
	return true;
}

void
alarm_key(uint64_t member_id, uint32_t type, uint8_t key[ALARM_KEY_BYTES])
{
	for (int i = 0; i < 8; i++)
		key[i] = (uint8_t) (member_id >> (56 - 8 * i));
	for (int i = 0; i < 4; i++)
		key[8 + i] = (uint8_t) (type >> (24 - 8 * i));
}

/* Append the record of an alarm, whose key holds all of its contents. */
void
alarm_save(const StoreVersion *v, const CowItem *item, Buf *out)
{
	buf_put_u8(out, TABLES_RECORD_VERSION);
}

/* Validate a row, and raise its alarm in the draft if there is one. */
const char *
alarm_load(StoreVersion *draft, Bytes key, Bytes record)
{
	Cursor cur = cursor_make(key);
	uint64_t member_id;
	uint32_t type;

	if (key.len != ALARM_KEY_BYTES || !cursor_get_u64be(&cur, &member_id) ||
		!cursor_get_u32be(&cur, &type) || !type_is_known(type))
		return "the key is not an alarm";
	if (record.len != 1 || record.data[0] != TABLES_RECORD_VERSION)
		return "the record is of an unknown version";
	if (draft != NULL)
		alarm_raise(draft, member_id, type);
	return NULL;
}

static bool
type_is_known(uint32_t type)
{
	return (type & ~ALARM_AUTOMATIC) == ALARM_NO_SPACE || type == ALARM_CORRUPT;
}
