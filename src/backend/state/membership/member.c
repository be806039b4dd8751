/*
 * member.c
 *    Members of the cluster as items of the tree "members" and as records.
 *
 * Record: version byte, id (u64), flags (u8), name, peer URLs, client URLs
 * (each varint length and bytes).
 */
#include "server.h"

/* system */
#include <endian.h>

/* lib and utils */
#include "lib/buf.h"

/* this layer and below */
#include "state/membership/member.h"
#include "storage/ipc/raftstatus.h"
#include "storage/tables/tables.h"

/* the flags of a record */
#define FLAG_LEARNER 1
#define FLAG_REMOVED 2

static const MemberEntry *find_in(const CowTree *tree, uint64_t id);
static void retire(const CowItem *item);
static uint8_t *put_run(uint8_t *pos, Bytes run);

const MemberEntry *
member_find(const StoreVersion *v, uint64_t id)
{
	return find_in(&v->members, id);
}

const MemberEntry *
member_find_removed(const StoreVersion *v, uint64_t id)
{
	return find_in(&v->removed_members, id);
}

const MemberStatus *
member_status(uint64_t id)
{
	const RaftStatus *status = raftstatus_get();

	for (size_t i = 0; i < lengthof(status->members) && id != 0; i++)
	{
		if (atomic_load(&status->members[i].id) == id)
			return &status->members[i];
	}
	return NULL;
}

void
member_release(const MemberStatus *member, char release[STATUS_RELEASE_BYTES])
{
	/* the last byte is always zero */
	for (size_t i = 0; i < STATUS_RELEASE_BYTES; i++)
		release[i] =
			atomic_load_explicit(&member->release[i], memory_order_relaxed);
}

void
member_label(const StoreVersion *v, uint64_t id, char label[MEMBER_LABEL_BYTES])
{
	const MemberEntry *entry = member_find(v, id);
	Bytes name = entry != NULL ? member_info(entry).name : BYTES_EMPTY;

	if (name.len == 0)
		snprintf(label, MEMBER_LABEL_BYTES, "%" PRIx64, id);
	else
		snprintf(label, MEMBER_LABEL_BYTES, "%" PRIx64 " (%.*s)", id,
				 (int) size_min(name.len, MEMBER_LABEL_BYTES - 32), name.data);
}

/* This member's commit index would not do: it is newer than the report. */
uint64_t
member_lag(const MemberStatus *member)
{
	const RaftStatus *status = raftstatus_get();
	uint64_t own = atomic_load(&member->match_index);
	uint64_t foremost = own;

	for (size_t i = 0; i < lengthof(status->members); i++)
	{
		uint64_t index = atomic_load(&status->members[i].match_index);

		if (atomic_load(&status->members[i].id) != 0 && index > foremost)
			foremost = index;
	}
	return foremost - own;
}

const char *
member_name(const StoreVersion *v, uint64_t id, MemContext *mcx)
{
	const MemberEntry *entry = member_find(v, id);

	if (entry == NULL || entry->name_len == 0)
		return mcx_printf(mcx, "%" PRIx64, id);
	return mcx_strndup(mcx, member_info(entry).name.data, entry->name_len);
}

/* The texts of the result borrow from the entry. */
MemberInfo
member_info(const MemberEntry *entry)
{
	const uint8_t *p = entry->bytes;
	MemberInfo info = {
		.id = entry->id,
		.is_learner = entry->is_learner,
		.is_removed = entry->is_removed,
	};

	Assert(entry->id != 0);
	info.name = bytes_make(p, entry->name_len);
	p += entry->name_len;
	info.peer_urls = bytes_make(p, entry->peer_urls_len);
	p += entry->peer_urls_len;
	info.client_urls = bytes_make(p, entry->client_urls_len);
	return info;
}

/*
 * Add or replace a member, with copies of its texts.  A removed member moves to
 * the tree removed_members.
 */
void
member_put(StoreVersion *draft, const MemberInfo *info)
{
	size_t text = info->name.len + info->peer_urls.len + info->client_urls.len;
	size_t key_offset = offsetof(MemberEntry, bytes) + text;
	size_t size = key_offset + MEMBER_KEY_BYTES;
	MemberEntry *entry = store_alloc_stamped(size);
	uint8_t *pos = entry->bytes;

	Assert(info->id != 0);
	Assert(info->is_removed || member_find_removed(draft, info->id) == NULL);
	*entry = (MemberEntry) {
		.item.key_len = MEMBER_KEY_BYTES,
		.item.key_offset = (uint32_t) key_offset,
		.id = info->id,
		.size = (uint32_t) size,
		.is_learner = info->is_learner,
		.is_removed = info->is_removed,
		.name_len = (uint32_t) info->name.len,
		.peer_urls_len = (uint32_t) info->peer_urls.len,
		.client_urls_len = (uint32_t) info->client_urls.len,
	};
	pos = put_run(pos, info->name);
	pos = put_run(pos, info->peer_urls);
	pos = put_run(pos, info->client_urls);
	member_key(info->id, pos);

	if (info->is_removed)
	{
		retire(
			cowtree_delete(&draft->members, bytes_make(pos, MEMBER_KEY_BYTES)));
		retire(cowtree_put(&draft->removed_members, &entry->item));
	}
	else
		retire(cowtree_put(&draft->members, &entry->item));
	draft->members_stamp++;
}

/* The peer URLs stay: the member has to be reached until raft has let it go. */
const MemberEntry *
member_remove(StoreVersion *draft, uint64_t id)
{
	const MemberEntry *entry = member_find(draft, id);
	MemberInfo info;

	if (entry == NULL)
		return NULL;
	info = member_info(entry);
	info.is_removed = true;
	info.client_urls = BYTES_EMPTY;
	member_put(draft, &info);
	return member_find_removed(draft, id);
}

void
member_key(uint64_t id, uint8_t key[MEMBER_KEY_BYTES])
{
	uint64_t be = htobe64(id);

	memcpy(key, &be, sizeof(be));
}

void
member_encode(const MemberInfo *info, Buf *out)
{
	buf_put_u8(out, TABLES_RECORD_VERSION);
	buf_put_u64(out, info->id);
	buf_put_u8(out, (uint8_t) ((info->is_learner ? FLAG_LEARNER : 0) |
							   (info->is_removed ? FLAG_REMOVED : 0)));
	buf_put_bytes(out, info->name);
	buf_put_bytes(out, info->peer_urls);
	buf_put_bytes(out, info->client_urls);
}

/*
 * Decode a row of the table; *info borrows from the record.  Returns false if
 * the record is malformed.
 */
bool
member_decode(Bytes record, MemberInfo *info)
{
	Cursor cur = cursor_make(record);
	uint8_t version;
	uint8_t flags;

	if (!cursor_get_u8(&cur, &version) || version != TABLES_RECORD_VERSION ||
		!cursor_get_u64(&cur, &info->id) || !cursor_get_u8(&cur, &flags) ||
		!cursor_get_bytes(&cur, &info->name) ||
		!cursor_get_bytes(&cur, &info->peer_urls) ||
		!cursor_get_bytes(&cur, &info->client_urls))
		return false;
	info->is_learner = (flags & FLAG_LEARNER) != 0;
	info->is_removed = (flags & FLAG_REMOVED) != 0;
	return cursor_left(&cur) == 0 && info->id != 0 &&
		   (flags & ~(FLAG_LEARNER | FLAG_REMOVED)) == 0;
}

/* Append the record of a current or removed member. */
void
member_save(const StoreVersion *v, const CowItem *item, Buf *out)
{
	const MemberInfo info = member_info(container_of(item, MemberEntry, item));

	member_encode(&info, out);
}

/*
 * Check a row of the table and, unless draft is NULL, add its member.  Returns
 * NULL, or the reason for a refusal.
 */
const char *
member_load(StoreVersion *draft, Bytes key, Bytes record)
{
	Cursor cur = cursor_make(key);
	MemberInfo info;
	uint64_t id;

	if (key.len != MEMBER_KEY_BYTES || !cursor_get_u64be(&cur, &id))
		return "the key is not a member id";
	if (!member_decode(record, &info) || info.id != id)
		return "the record is not this member";
	if (draft != NULL)
		member_put(draft, &info);
	return NULL;
}

static const MemberEntry *
find_in(const CowTree *tree, uint64_t id)
{
	uint8_t key[MEMBER_KEY_BYTES];

	member_key(id, key);
	/* the item is the first member of the struct */
	return (const MemberEntry *) cowtree_get(tree,
											 bytes_make(key, sizeof(key)));
}

static void
retire(const CowItem *item)
{
	if (item != NULL)
		store_retire_stamped(item, ((const MemberEntry *) item)->size);
}

/* Copy the bytes to pos.  Returns the position behind them. */
static uint8_t *
put_run(uint8_t *pos, Bytes run)
{
	if (run.len > 0)
		memcpy(pos, run.data, run.len);
	return pos + run.len;
}
