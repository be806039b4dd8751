/*
 * compactor.c
 *    The compactor: proposes compactions as auto_compaction_mode says.
 *
 * The compactor of every member notes the revision of the published version, so
 * that a new leader knows which revision was current one retention period ago.
 * Only the leader proposes.  The notes are lost in a restart; then the first
 * compaction comes a whole retention period later.
 *
 * One proposal is outstanding at a time.  If it is lost, or a client has
 * compacted further meanwhile, the next check proposes again.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/errcodes.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "compactpolicy.h"
#include "storage/cow/store.h"
#include "storage/ipc/auxprocess.h"
#include "storage/ipc/raftstatus.h"

/* between checks while the store is not loaded */
#define NOT_READY_MS 100

static CompactPolicy policy;
static int64_t proposed; /* revision of the outstanding proposal; 0: none */

static int64_t do_due_work(void);
static void propose(int64_t revision);
static void on_compacted(void *arg, const Completion *done);

void
CompactorMain(const AuxiliaryStart *start)
{
	auxprocess_begin(start, "compactor");
	compactpolicy_init(&policy,
					   strcmp(guc_auto_compaction_mode, "revision") == 0,
					   guc_effective_auto_compaction_retention(),
					   guc_auto_compaction_interval, clock_monotonic_ms());
	while (auxprocess_wait(do_due_work()))
		continue;
	compactpolicy_fini(&policy);
	auxprocess_end();
}

/*
 * Propose a compaction if one is due.  Returns the ms until the next check; -1:
 * never.
 */
static int64_t
do_due_work(void)
{
	int64_t now_ms = clock_monotonic_ms();
	const StoreVersion *v;
	bool is_following;
	int64_t revision;
	int64_t up_to;

	if (policy.retention == 0)
		return -1;
	/* until the store is loaded its revision is 1, which must not be noted */
	if (!raftstatus_is_open())
		return NOT_READY_MS;
	v = store_pin();
	revision = v->kv_revision;
	is_following = follow_is_active(&v->follow);
	store_unpin();
	/* until the promotion, the cluster compacts when etcd does */
	if (is_following)
		return NOT_READY_MS;
	up_to = compactpolicy_check(&policy, now_ms, revision);
	if (up_to > 0 && proposed == 0 && auxprocess_is_leader())
		propose(up_to);
	return policy.next_ms > now_ms ? policy.next_ms - now_ms : 0;
}

/* Propose a compaction, and note its revision if the proposal was sent. */
static void
propose(int64_t revision)
{
	LogOp op = {
		.kind = LOGOP_COMPACT,
		.compact_revision = revision,
	};

	Assert(revision > 0 && proposed == 0);
	(void) INJECTION_POINT("compactor-before-compact");
	if (auxprocess_propose(&op, on_compacted, NULL))
		proposed = revision;
	(void) INJECTION_POINT("compactor-proposed");
}

/*
 * ERR_COMPACTED means that a client has compacted up to this revision or
 * further.
 */
static void
on_compacted(void *arg, const Completion *done)
{
	int64_t revision = proposed;

	Assert(proposed > 0);
	proposed = 0;
	if (done->error == ERR_NONE)
		elog_info("compacted up to revision %" PRId64, revision);
	else if (done->error != ERR_COMPACTED)
	{
		elog_warning("could not compact up to revision %" PRId64 ": %s",
					 revision, err_info(done->error)->text);
		return;
	}
	compactpolicy_done(&policy, clock_monotonic_ms(), revision);
}
