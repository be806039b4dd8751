/*
 * etcdwal.c
 *    Finds the members in etcd's log, and the entries that its database may
 *    lack.
 *
 * The entries are not applied: that would need etcd's rules of the release that
 * wrote them.  Format: doc/internals/etcd-files.md 6.  Pure.
 */
#include "server.h"

/* libraries */
#include <isa-l/crc.h>

/* lib and utils */
#include "lib/pbfields.h"

/* this layer and below */
#include "etcdwal.h"

/* numbers of protobuf fields */
enum
{
	RECORD_TYPE = 1,
	RECORD_CRC,
	RECORD_DATA,
	RECORD_FIELDS,

	ENTRY_TYPE = 1,
	ENTRY_TERM,
	ENTRY_INDEX,
	ENTRY_REQUEST,
	ENTRY_FIELDS,

	METADATA_MEMBER = 1,
	METADATA_CLUSTER,
	METADATA_FIELDS,

	CHANGE_ID = 1,
	CHANGE_TYPE,
	CHANGE_MEMBER,
	CHANGE_JSON,
	CHANGE_FIELDS,

	SNAPSHOT_INDEX = 1,
	SNAPSHOT_TERM,
	SNAPSHOT_FIELDS,

	REQUEST_V2 = 2
};

typedef enum RecordType
{
	TYPE_METADATA = 1,
	TYPE_ENTRY,
	TYPE_STATE,
	TYPE_CRC,
	TYPE_SNAPSHOT
} RecordType;

/* the type of an entry that is no change of members */
#define NORMAL_ENTRY 0
/* of the entries that add the first members; the first leader has a later one
 */
#define BOOTSTRAP_TERM 1
/* a frame's word has the length below this bit, and the padding above */
#define LENGTH_BITS 56

/* fields of a request that change nothing that is imported */
static const uint64_t harmless_fields[] = {
	1,	  100,				/* id, header */
	3,	  10,	11,			/* range, alarm, checkpoint of leases */
	1012, 1013,				/* login, status of authentication */
	1102, 1106, 1107, 1202, /* reads of users and roles */
	1300, 1301, 1302		/* versions and attributes of members */
};

static bool take_record(EtcdWal *wal, Bytes record);
static bool take_metadata(EtcdWal *wal, Bytes data);
static bool take_snapshot(EtcdWal *wal, Bytes data);
static bool take_entry(EtcdWal *wal, Bytes data);
static bool take_first_member(EtcdWal *wal, Bytes change);
static bool take_request(EtcdWal *wal, Bytes request);
static bool is_harmless(uint64_t field);

bool
etcdwal_read(EtcdWal *wal, Bytes file)
{
	Cursor cur = cursor_make(file);
	uint64_t word;

	while (cursor_get_u64(&cur, &word))
	{
		uint64_t len = word & ((UINT64_C(1) << LENGTH_BITS) - 1);
		Bytes record;
		Bytes padding;

		/* the unused rest of a file is zeros */
		if (word == 0)
			return true;
		if (len > INT_MAX || !cursor_get_raw(&cur, len, &record) ||
			!cursor_get_raw(&cur, (word >> LENGTH_BITS) & 7, &padding) ||
			!take_record(wal, record))
			return false;
	}
	return cursor_left(&cur) == 0;
}

static bool
take_record(EtcdWal *wal, Bytes record)
{
	PbField fields[RECORD_FIELDS];
	uint64_t type;
	Bytes data;

	if (!pbfields_read(record, "iib", fields))
		return false;
	type = fields[RECORD_TYPE].integer;
	data = fields[RECORD_DATA].bytes;
	/* the oldest file continues the checksum of files that etcd has removed */
	if (type == TYPE_CRC && wal->crc == 0)
		wal->crc = (uint32_t) fields[RECORD_CRC].integer;
	if (data.len > 0)
		wal->crc = ~crc32_iscsi((uint8_t *) (uintptr_t) data.data,
								(int) data.len, ~wal->crc);
	if (wal->crc != fields[RECORD_CRC].integer)
		return false;
	if (type == TYPE_ENTRY)
		return take_entry(wal, data);
	if (type == TYPE_SNAPSHOT)
		return take_snapshot(wal, data);
	if (type == TYPE_METADATA)
		return take_metadata(wal, data);
	return type == TYPE_STATE || type == TYPE_CRC;
}

static bool
take_metadata(EtcdWal *wal, Bytes data)
{
	PbField fields[METADATA_FIELDS];

	if (!pbfields_read(data, "ii", fields))
		return false;
	wal->member_id = fields[METADATA_MEMBER].integer;
	wal->cluster_id = fields[METADATA_CLUSTER].integer;
	return true;
}

static bool
take_snapshot(EtcdWal *wal, Bytes data)
{
	PbField fields[SNAPSHOT_FIELDS];

	if (!pbfields_read(data, "ii", fields))
		return false;
	if (fields[SNAPSHOT_TERM].integer > BOOTSTRAP_TERM)
		wal->has_run = true;
	if (wal->snapshot_index < fields[SNAPSHOT_INDEX].integer)
		wal->snapshot_index = fields[SNAPSHOT_INDEX].integer;
	if (wal->last_index < wal->snapshot_index)
		wal->last_index = wal->snapshot_index;
	return true;
}

static bool
take_entry(EtcdWal *wal, Bytes data)
{
	PbField fields[ENTRY_FIELDS];

	if (!pbfields_read(data, "iiib", fields))
		return false;
	wal->last_index = fields[ENTRY_INDEX].integer;
	/* an entry of a new leader replaces all entries from its index on */
	if (wal->first_change >= wal->last_index)
		wal->first_change = 0;
	if (fields[ENTRY_TERM].integer == BOOTSTRAP_TERM &&
		fields[ENTRY_TYPE].integer != NORMAL_ENTRY && !wal->has_run)
		return take_first_member(wal, fields[ENTRY_REQUEST].bytes);
	wal->has_run = true;
	if (fields[ENTRY_TYPE].integer != NORMAL_ENTRY)
	{
		wal->has_member_changes = true;
		return true;
	}
	return wal->last_index <= wal->applied_index ||
		   take_request(wal, fields[ENTRY_REQUEST].bytes);
}

/* The type of these changes is 0: add a voter. */
static bool
take_first_member(EtcdWal *wal, Bytes change)
{
	PbField fields[CHANGE_FIELDS];

	if (!pbfields_read(change, "iiib", fields) ||
		fields[CHANGE_TYPE].integer != 0)
		return false;
	buf_put_u64(&wal->first_members, fields[CHANGE_MEMBER].integer);
	buf_put_bytes(&wal->first_members, fields[CHANGE_JSON].bytes);
	return true;
}

/*
 * Note the request of the last entry.  An unknown request counts as a change.
 */
static bool
take_request(EtcdWal *wal, Bytes request)
{
	Cursor cur = cursor_make(request);
	PbField field;

	while (pbfields_next(&cur, &field))
	{
		/* the further fields of a request of API v2 have other meanings */
		if (field.number == REQUEST_V2)
			return true;
		if (is_harmless(field.number))
			continue;
		if (wal->first_change == 0)
			wal->first_change = wal->last_index;
		buf_put_bytes(&wal->changes, request);
		return true;
	}
	return cursor_left(&cur) == 0;
}

static bool
is_harmless(uint64_t field)
{
	for (size_t i = 0; i < lengthof(harmless_fields); i++)
	{
		if (harmless_fields[i] == field)
			return true;
	}
	return false;
}
