/*
 * follow.h
 *    What the parts of clav_follow share.  See README.
 *
 * A function without a result for it ends the program after a failure.
 */
#ifndef FOLLOW_H
#define FOLLOW_H

#include "proto/clavigerpb.pb-c.h"
#include "proto/etcdserverpb.pb-c.h"

#include "../common/remote.h"
#include "backup/snapfile.h"
#include "common/followop.h"
#include "utils/clock.h"

/* as key and as range_end: all keys */
#define ALL_KEYS ((ProtobufCBinaryData) {1, (uint8_t *) ""})

#define PATH_FOLLOW "/clavigerpb.Migration/Follow"

#define REPORT_INTERVAL_MS 5000
/* after this silence of a member, the next one is tried while writes pause */
#define FENCED_CALL_MS 2000

#define HINT_REVIEW_USERS \
	"Review etcd's users and roles: before etcd 3.6, a fenced etcd may let any client change them."
#define HINT_START_OVER "Recreate the new cluster with empty data directories."

/* a connection to one of the two clusters */
typedef struct Side
{
	/* set by the caller */
	const char *endpoints; /* comma-separated */
	RemoteOptions options; /* but for the endpoint */
	bool is_claviger;
	int64_t retry_ms;	 /* for how long a failed call is repeated */
	uint64_t cluster_id; /* 0: take that of the first response */

	/* for side.c */
	Remote *remote;
	MemContext *response; /* reset by each call */
	char **members;
	uint32_t nmembers;
	uint32_t current;
	bool is_current; /* that member has passed a linearizable read */
	bool has_answered;
	uint32_t nfailures; /* in a row */
	int64_t failing_since_ms;
} Side;

typedef struct LeaseIds
{
	int64_t *ids; /* sorted */
	size_t n;
} LeaseIds;

/* a FollowList that is being filled */
typedef struct Batch
{
	Buf items;
	uint32_t n;
} Batch;

/* for the comparison of who may do what (review.h) */
typedef struct ReviewOptions
{
	const char *etcd_config; /* NULL: not given */
	Buf accepted;			 /* the values of all options --accept */
	bool skips_login_check;
	bool is_for_switch; /* false: only the copy is at stake */
} ReviewOptions;

typedef struct Follower
{
	Side from; /* etcd, also on the way back */
	Side to;   /* Claviger */
	ReviewOptions review;
	int64_t next_report_ms;

	/* target.c: the position after all that is sent or in the batches */
	FollowState state;
	int64_t revision;
	Batch keys;
	Batch leases;
	size_t batch_bytes;
	int replaced_status; /* exit status if another follower takes over */

	/* replay.c */
	Side watch; /* a second connection to etcd */
	bool is_watching;

	/* snapshot.c */
	size_t snapshot_bytes; /* of the last one; 0: there was none */
	int64_t snapshot_ms;   /* the time to read it */

	/* accounts.c */
	Buf sent_accounts;
	uint64_t sent_auth_revision;
	bool etcd_authenticates;

	/* leases.c: those whose time was sent; heap */
	LeaseIds sent_leases;
} Follower;

typedef struct SwitchOptions
{
	const char *stop_command;
	unsigned timeout_s; /* of each step while etcd is fenced */
	bool passwords_unchanged;
	const char *output; /* switch-back, export-crl: the file for etcd */
	bool is_dry_run;
} SwitchOptions;

/* changes when etcd's users or roles do */
typedef struct AuthStamp
{
	uint8_t digest[32];
	bool covers_passwords;
} AuthStamp;

/* the cluster that a switch fences and stops */
typedef struct OldCluster
{
	/* set by the caller */
	Side *side;
	uint64_t fence;	  /* the member id in the alarm */
	int64_t revision; /* the last one before the fence */
	/* NULL: only the fence and the revision are checked */
	Follower *copy;
	/* of the copied users; NULL: they are compared with a snapshot */
	const AuthStamp *stamp;

	/* for stop.c: a connection to each endpoint */
	Side **members;
	uint32_t nmembers;
} OldCluster;

typedef enum OldState
{
	OLD_UNCHANGED,
	OLD_SILENT,
	OLD_UNFENCED, /* it has accepted a write, or it could */
	OLD_USERS_CHANGED
} OldState;

/* The same bytes in our own type. */
static inline Bytes
as_bytes(ProtobufCBinaryData data)
{
	return bytes_make(data.data, data.len);
}

/* The kind of the cluster, for messages. */
static inline const char *
side_name(const Side *side)
{
	return side->is_claviger ? "Claviger" : "etcd";
}

/* Were users and roles the same both times, as far as the stamps cover them? */
static inline bool
authstamp_equal(const AuthStamp *a, const AuthStamp *b)
{
	return memcmp(a->digest, b->digest, sizeof(a->digest)) == 0;
}

/* True once in a while: the caller then logs its progress. */
static inline bool
report_is_due(Follower *f)
{
	const int64_t now_ms = clock_monotonic_ms();

	if (now_ms < f->next_report_ms)
		return false;
	f->next_report_ms = now_ms + REPORT_INTERVAL_MS;
	return true;
}

/* ---- side.c: after NULL or false, the side's remote has the reason ---- */
extern void side_open(Side *side);
extern Side *side_clone(const Side *side, const char *endpoints);
extern void side_free(Side *side);
extern bool side_connect(Side *side);
extern bool side_failure_may_pass(const Side *side);
extern bool side_retry(Side *side);
extern NORETURN void side_give_up(const Side *side);
extern bool side_exchange(Side *side, const char *path, Bytes request,
						  Bytes *response);
extern Bytes side_pack(MemContext *mcx, const ProtobufCMessage *message);
extern void *side_unpack(Side *side, Bytes message,
						 const ProtobufCMessageDescriptor *type);
extern void *side_call(Side *side, const char *path,
					   const ProtobufCMessage *request,
					   const ProtobufCMessageDescriptor *type);
extern Etcdserverpb__RangeResponse *side_range(
	Side *side, const Etcdserverpb__RangeRequest *request);
extern ProtobufCBinaryData side_next_page(
	const Etcdserverpb__RangeResponse *page, Buf *key);
extern bool side_begin_watch(Side *side, int64_t start_revision);
extern bool side_read_revision(Side *side, int64_t *revision);
extern int64_t side_revision(Side *side);
extern bool side_has_history(Side *side, int64_t revision);

/* ---- target.c ---- */
extern const Clavigerpb__FollowResponse *target_status(Side *to,
													   FollowState *state);
extern void target_read_position(Follower *f);
extern void target_begin_session(Follower *f);
extern void target_check_session(Follower *f);
extern void target_check_quota(Follower *f, uint64_t data_bytes);
extern void target_add_key(Follower *f, FollowKey *key);
extern void target_add_lease(Follower *f, FollowLease lease);
extern void target_flush(Follower *f);
extern void target_set_phase(Follower *f, FollowPhase phase);
extern void target_send_accounts(Follower *f, Bytes permissions,
								 FollowList passwords);

/* ---- fence.c ---- */
extern void fence_raise(Side *from, uint64_t session);
extern void fence_lift(Side *from, uint64_t session);
extern void fence_check_permission(Side *from, uint64_t session);
extern void fence_lift_abandoned(Follower *f);
extern bool fence_read(Side *from, uint64_t session, bool *is_intact);
extern bool fence_is_raised(Side *side, uint64_t id);
extern void fence_check_can_raise(Side *side);
extern void fence_check_no_alarms(Side *side);

/* ---- accounts.c ---- */
extern void accounts_check(Follower *f, const StoreVersion *etcd);
extern void accounts_copy(Follower *f, const StoreVersion *etcd);
extern bool accounts_are_copied(Follower *f, const StoreVersion *etcd);
extern bool accounts_read_stamp(Side *from, bool may_list, AuthStamp *stamp);

/* ---- leases.c ---- */
extern bool leases_copy(Follower *f);
extern bool leases_compare(const Follower *f, Side *side, bool *is_same);
extern NORETURN void leases_keep(Side *from, Side *to);

/* ---- snapshot.c ---- */
extern SnapFile *snapshot_fetch(Follower *f, Side *side);
extern void snapshot_copy(Follower *f);
extern bool snapshot_compare_accounts(Follower *f, Side *side, bool *is_same);

/* ---- replay.c ---- */
extern void replay_take_over(Follower *f, bool may_abort);
extern void replay_catch_up(Follower *f);
extern bool replay_until(Follower *f, int64_t revision);
extern void replay_pause(Follower *f);
extern NORETURN void replay_run(Follower *f);

/* ---- review.c ---- */
extern void review_move_in(Follower *f, const SnapFile *file);
extern void review_move_out(Follower *f, const SnapFile *file);
extern void review_export_crl(Follower *f, const char *path);

/* ---- child.c ---- */
extern void *child_prepare(size_t shared_bytes);
extern int child_run(void (*work)(void *), void *arg, bool is_interruptible,
					 unsigned timeout_s);
extern bool child_is_interrupted(void);

/* ---- stop.c ---- */
extern void stop_check_command(const char *command);
extern void stop_connect(OldCluster *old);
extern OldState stop_inspect(const OldCluster *old, Side *side);
extern OldState stop_run(OldCluster *old, const char *command);
extern void stop_warn_of_survivors(const OldCluster *old,
								   uint64_t new_cluster_id);

/* ---- switch.c ---- */
extern int switch_run(Follower *f, const SwitchOptions *options);
extern void switch_abort(Follower *f);

/* ---- switchback.c ---- */
extern int switchback_run(Follower *f, const SwitchOptions *options);

/* ---- compare.c ---- */
extern bool compare_keys(Side *from, Side *to, int64_t revision);
extern bool compare_snapshots(Side *from, Side *to, int64_t revision);

#endif /* FOLLOW_H */
