/*
 * memberrequest.c
 *    Encodes and decodes the console's requests to a member.
 *
 *  magic u8, kind u8, member_id u64, rank u8, sees_server u8, user,
 *  table, position u32, pid u32, started_ms u64     texts with their length
 *
 * A later release may append fields, which this one ignores.  So a field that
 * must not be ignored needs a new kind.
 */
#include "server.h"

/* this layer and below */
#include "raftworker/memberrequest.h"

/* member, process id and start time, because process ids are not unique */
#define SESSION_ID_FORMAT "%" PRIx64 "-%" PRIu32 "-%" PRIu64

/* these numbers are sent to other members */
typedef enum ObserverRank
{
	RANK_USER = 0,
	RANK_ADMIN = 1,
	RANK_AUDITOR = 2
} ObserverRank;

void
memberrequest_encode(const MemberRequest *request, Buf *out)
{
	buf_put_u8(out, MEMBERREQUEST_MAGIC);
	buf_put_u8(out, request->kind);
	buf_put_u64(out, request->member_id);
	buf_put_u8(out, request->observer.is_admin ? RANK_ADMIN :
					request->observer.sees_all ? RANK_AUDITOR :
												 RANK_USER);
	buf_put_u8(out, request->observer.sees_server);
	buf_put_bytes(out, request->observer.user);
	buf_put_bytes(out, request->table);
	buf_put_u32(out, request->position);
	buf_put_u32(out, request->pid);
	buf_put_u64(out, request->started_ms);
}

/*
 * Decode a request.  The kind is not checked, so the caller must handle unknown
 * kinds.  An unknown rank is treated as an ordinary user.
 */
bool
memberrequest_decode(Bytes text, MemberRequest *request)
{
	Cursor cur = cursor_make(text);
	uint8_t magic;
	uint8_t rank;
	uint8_t sees_server;

	if (text.len > MEMBERREQUEST_MAX_BYTES || !cursor_get_u8(&cur, &magic) ||
		magic != MEMBERREQUEST_MAGIC || !cursor_get_u8(&cur, &request->kind) ||
		!cursor_get_u64(&cur, &request->member_id) ||
		!cursor_get_u8(&cur, &rank) || !cursor_get_u8(&cur, &sees_server))
		return false;
	request->observer.is_admin = rank == RANK_ADMIN;
	request->observer.sees_all = rank == RANK_ADMIN || rank == RANK_AUDITOR;
	request->observer.sees_server = sees_server == 1;
	return cursor_get_bytes(&cur, &request->observer.user) &&
		   cursor_get_bytes(&cur, &request->table) &&
		   cursor_get_u32(&cur, &request->position) &&
		   cursor_get_u32(&cur, &request->pid) &&
		   cursor_get_u64(&cur, &request->started_ms);
}

const char *
memberrequest_session_id(MemContext *mcx, uint64_t member_id, int32_t pid,
						 int64_t started_ms)
{
	return mcx_printf(mcx, SESSION_ID_FORMAT, member_id, (uint32_t) pid,
					  (uint64_t) started_ms);
}

/*
 * Parse a session id.  Formatting the numbers again and comparing the result
 * rejects overflows, signs and spaces.
 */
bool
memberrequest_for_session(const char *id, MemberRequest *request)
{
	char again[64];
	char *end;

	*request = (MemberRequest) {.kind = MEMBERREQUEST_KILL};
	request->member_id = strtoull(id, &end, 16);
	request->pid = (uint32_t) strtoull(end + (*end == '-'), &end, 10);
	request->started_ms = strtoull(end + (*end == '-'), &end, 10);
	snprintf(again, sizeof(again), SESSION_ID_FORMAT, request->member_id,
			 request->pid, request->started_ms);
	return strcmp(again, id) == 0 && request->started_ms != 0;
}
