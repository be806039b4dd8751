/*
 * memberlist.c
 *    MemberList, and members as fields of other responses.
 */
#include "server.h"

/* libraries */
#include "etcdserverpb.pb-c.h"

/* lib and utils */
#include "lib/pbwire.h"

/* this layer and below */
#include "command/command.h"
#include "memberlist.h"
#include "readpinned.h"
#include "request/handler.h"
#include "state/membership/urls.h"

enum
{
	LIST_MEMBERS = 2,

	MEMBER_ID = 1,
	MEMBER_NAME = 2,
	MEMBER_PEER_URLS = 3,
	MEMBER_CLIENT_URLS = 4,
	MEMBER_IS_LEARNER = 5
};

static ReqResult serve_list(Request *req);
static ErrCode list_response(Request *req, const StoreVersion *v);
static void put_urls(Buf *out, unsigned field, Bytes urls);

/*
 * Clients before 3.5 do not send `linearizable`, and get this member's own
 * list.
 */
ReqResult
command_member_list(Request *req)
{
	const Etcdserverpb__MemberListRequest *message = req->message;

	if (!message->linearizable)
		return serve_list(req);
	return request_read_barrier(req, serve_list);
}

void
memberlist_put_one(Buf *out, unsigned field, const MemberInfo *member)
{
	Buf message;

	buf_init(&message, NULL);
	pbwire_put_uint(&message, MEMBER_ID, member->id);
	pbwire_put_bytes(&message, MEMBER_NAME, member->name);
	put_urls(&message, MEMBER_PEER_URLS, member->peer_urls);
	put_urls(&message, MEMBER_CLIENT_URLS, member->client_urls);
	pbwire_put_uint(&message, MEMBER_IS_LEARNER, member->is_learner);
	pbwire_put_bytes_always(out, field, buf_bytes(&message));
	buf_free(&message);
}

void
memberlist_put_all(Buf *out, unsigned field, const StoreVersion *v)
{
	CowCursor cursor;
	const CowItem *item;

	for (item = cowtree_seek(&v->members, &cursor, BYTES_EMPTY); item != NULL;
		 item = cowtree_next(&cursor))
	{
		MemberInfo member = member_info(container_of(item, MemberEntry, item));

		memberlist_put_one(out, field, &member);
	}
}

static ReqResult
serve_list(Request *req)
{
	return readpinned_run_need(req, NEED_IDENTITY, BYTES_EMPTY, list_response);
}

static ErrCode
list_response(Request *req, const StoreVersion *v)
{
	memberlist_put_all(&req->response.body, LIST_MEMBERS, v);
	return ERR_NONE;
}

/* Write a list that is separated by commas as a repeated field. */
static void
put_urls(Buf *out, unsigned field, Bytes urls)
{
	Bytes url;

	while (urls_next(&urls, &url))
		pbwire_put_bytes(out, field, url);
}
