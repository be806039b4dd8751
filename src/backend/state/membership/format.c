/*
 * format.c
 *    The data format in force, on which the members have agreed.
 *
 * The member that receives FINALIZE UPGRADE checks what all others have told it
 * about their releases (raftworker/health/memberstatus.c).  Apply cannot repeat
 * that check, because connections are not replicated.  Apply only makes sure
 * that the check has covered all members.
 */
#include "server.h"

/* this layer and below */
#include "common/dataformat.h"
#include "state/membership/format.h"
#include "storage/tables/tables.h"

static uint32_t newest_format_of(const CowItem *item);
static uint64_t count_ids(const StoreVersion *v);

FormatOp
format_plan(const StoreVersion *v)
{
	FormatOp op = {.number = v->format, .nmember_ids = count_ids(v)};

	COWTREE_FOREACH (item, &v->members)
		op.number = (uint32_t) size_max(op.number, newest_format_of(item));
	return op;
}

const MemberEntry *
format_find_blocker(const StoreVersion *v, uint32_t format)
{
	COWTREE_FOREACH (item, &v->members)
	{
		if (newest_format_of(item) < format)
			return container_of(item, MemberEntry, item);
	}
	return NULL;
}

ErrCode
format_check_proposal(const StoreVersion *v, const FormatOp *op)
{
	return dataformat_is_supported(op->number) &&
				   op->nmember_ids == count_ids(v) &&
				   format_find_blocker(v, op->number) == NULL ?
			   ERR_NONE :
			   ERR_FORMAT_NOT_AGREED;
}

/*
 * A member may have gone back to an old release after the check.  It ends here,
 * before it applies any entry of the new format.
 */
ErrCode
format_apply(StoreVersion *draft, const FormatOp *op)
{
	if (op->number <= draft->format)
		return ERR_NONE;
	if (count_ids(draft) > op->nmember_ids)
		return ERR_FORMAT_NOT_AGREED;
	dataformat_require(op->number, "the cluster");
	draft->format = op->number;
	return ERR_NONE;
}

void
format_encode(uint32_t format, Buf *out)
{
	Assert(dataformat_is_supported(format));
	buf_put_u8(out, TABLES_RECORD_VERSION);
	buf_put_u64be(out, format);
}

uint64_t
format_decode(Bytes key, Bytes record)
{
	Cursor cur = cursor_make(record);
	uint8_t version;
	uint64_t format;

	if (!bytes_equal(key, FORMAT_KEY) || !cursor_get_u8(&cur, &version) ||
		version != TABLES_RECORD_VERSION || !cursor_get_u64be(&cur, &format) ||
		cursor_left(&cur) > 0)
		return 0;
	return format;
}

/* Append the record of the format in force. */
void
format_save(const StoreVersion *v, const CowItem *item, Buf *out)
{
	format_encode(v->format, out);
}

/* The reverse of format_save(), for a format that this release supports. */
const char *
format_load(StoreVersion *draft, Bytes key, Bytes record)
{
	const uint64_t format = format_decode(key, record);

	if (format == 0)
		return "the record is not a data format";
	if (format < DATA_FORMAT_OLDEST)
		return "its data format is too old; " OLD_FORMAT_REMEDY;
	if (!dataformat_is_supported(format))
		return "this release does not support its data format";
	draft->format = (uint32_t) format;
	return NULL;
}

/* For an item of StoreVersion.members.  0: the member is not connected. */
static uint32_t
newest_format_of(const CowItem *item)
{
	const MemberStatus *status =
		member_status(container_of(item, MemberEntry, item)->id);

	return status != NULL ? atomic_load(&status->newest_format) : 0;
}

/* No id is used twice, so the number grows with each member that is added. */
static uint64_t
count_ids(const StoreVersion *v)
{
	return v->members.nitems + v->removed_members.nitems;
}
