/*
 * publish.c
 *    Publishes this member's name and URLs to the cluster.
 */
#include "server.h"

/* lib and utils */
#include "lib/buf.h"
#include "utils/guc.h"

/* this layer and below */
#include "common/logop.h"
#include "raftworker/worker.h"
#include "raftworker/worker_internal.h"
#include "state/membership/member.h"
#include "storage/cow/store.h"

static const char *client_urls = "";

static bool is_published(const StoreVersion *v, const LogOp *op);

void
raftworker_set_client_urls(const char *urls)
{
	client_urls = urls;
}

/*
 * Make the entry that publishes name and URLs; the caller owns it.  Returns
 * NULL if the store has them already.
 */
RaftEntry *
publish_entry(const StoreVersion *v, uint64_t member_id)
{
	LogOp op = {
		.kind = LOGOP_MEMBER_PUBLISH,
		.identity.kind = IDENTITY_INTERNAL,
		.member =
			{
				.id = member_id,
				.name = bytes_from_cstr(guc_name),
				.client_urls = bytes_from_cstr(client_urls),
				.peer_urls = bytes_from_cstr(guc_initial_advertise_peer_urls),
			},
	};
	RaftEntry *entry;
	Buf encoded;

	if (is_published(v, &op))
		return NULL;
	buf_init(&encoded, NULL);
	logop_encode(&op, &encoded);
	entry = raft_entry_create(buf_bytes(&encoded));
	buf_free(&encoded);
	return entry;
}

/* The peer URLs do not count, because only MemberUpdate changes them. */
static bool
is_published(const StoreVersion *v, const LogOp *op)
{
	const MemberEntry *member = member_find(v, op->member.id);
	MemberInfo info;

	if (member == NULL)
		return member_find_removed(v, op->member.id) != NULL;
	info = member_info(member);
	return bytes_equal(info.name, op->member.name) &&
		   bytes_equal(info.client_urls, op->member.client_urls);
}
