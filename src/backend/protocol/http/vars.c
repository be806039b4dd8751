/*
 * vars.c
 *    /debug/vars: the state of raft and the limit on descriptors, in JSON.
 *
 * Names and forms are those of etcd's page (Go's expvar).  Two of its variables
 * are left out: memstats describes Go's heap, and cmdline would tell every
 * client where the keys and the data are stored.
 */
#include "server.h"

/* this layer and below */
#include "metrics.h"
#include "storage/cow/store.h"
#include "storage/ipc/raftstatus.h"

static void put_raft_status(Buf *out);

void
vars_write(Buf *out)
{
	uint64_t max_fds = atomic_load(&raftstatus_get()->resources.max_fds);

	buf_printf(out, "{\n");
	if (max_fds > 0)
		buf_printf(out, "\"file_descriptor_limit\": %" PRIu64 ",\n", max_fds);
	buf_printf(out, "\"raft.status\": ");
	put_raft_status(out);
	buf_printf(out, "\n}\n");
}

/* The form is that of etcd's raft library: ids are hexadecimal strings. */
static void
put_raft_status(Buf *out)
{
	const RaftStatus *status = raftstatus_get();
	uint64_t member = atomic_load(&status->member_id);
	uint64_t leader = atomic_load(&status->leader_id);
	uint64_t applied = store_pin()->applied_index;

	store_unpin();
	buf_printf(out,
			   "{\"id\":\"%" PRIx64 "\",\"term\":%" PRIu64
			   ",\"commit\":%" PRIu64 ",\"lead\":\"%" PRIx64
			   "\",\"raftState\":\"%s\",\"applied\":%" PRIu64 "}",
			   member, atomic_load(&status->term),
			   atomic_load(&status->commit_index), leader,
			   leader == member && leader != 0 ? "StateLeader" :
												 "StateFollower",
			   applied);
}
