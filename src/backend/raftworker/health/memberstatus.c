/*
 * memberstatus.c
 *    Members tell each other their release, the digest of their access policy,
 *    their resources and quota, and their conditions.
 *
 * Each member sends its report (memberreport.h) when a stream is new, when the
 * report changes, and once a second.  A report is valid while the member is
 * connected.  RaftStatus.members shows the release, the newest data format and
 * the parts of the policy that differ.  The digests stay in this process,
 * because a backend could try guesses of a module's secret against them.
 *
 * A difference never stops a member that has served clients before, so that
 * rules can be changed member by member.  A new member, which NEW_MEMBER_FILE
 * marks, waits until its policy is that of an established member.  Another new
 * member is enough only in a cluster that was just created or restored, and in
 * which no member has served yet.
 *
 * Thread: consensus.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "common/dataformat.h"
#include "memberpolicy_digest.h"
#include "memberreport.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/transport/peer.h"
#include "raftworker/worker_internal.h"
#include "state/membership/member.h"

#define SEND_INTERVAL_MS 1000
/* a new member without any report to compare with complains after this time */
#define SILENCE_MS (3 * SEND_INTERVAL_MS)
/* the end of a connection shows in RaftStatus after this time at the latest */
#define LOOK_INTERVAL_MS 100

/* what this member knows of another one */
typedef struct Peer
{
	uint64_t id;	 /* 0: the entry is free */
	bool is_current; /* the report has come over the present connection */
	MemberReport report;
	MemberPolicyParts logged; /* the difference that the log has named last */
} Peer;

static MemberReport own;
static Peer peers[STATUS_MAX_MEMBERS];
static bool has_heard_established; /* since the start of this process */
static bool has_space_news;
static int64_t next_send_ms;
static int64_t next_look_ms;

static void send_report(void);
static void show_member(MemberStatus *status);
static void show_capacity(void);
static void insert_sorted(uint64_t *values, size_t *n, uint64_t value);
static const MemberReport *voter_report(const MemberStatus *status);
static void log_difference(Peer *peer, MemberPolicyParts parts);
static bool matches_another(bool is_new_cluster);
static void refuse_to_serve(void);
static bool can_compare(const Peer *peer);
static MemberPolicyParts unconfirmed_parts(const Peer *peer);
static Peer *find_peer(uint64_t id);

/*
 * Prepare this member's report, and start the thread that computes its policy
 * digest.  The encryption status must already be published in RaftStatus.
 */
void
memberstatus_init(void)
{
	own = (MemberReport) {
		.newest_format = dataformat_newest(),
		.is_new = datadir_has(guc_data_dir, NEW_MEMBER_FILE),
		.release = CLAVIGER_VERSION,
		.encryption = raftstatus_get()->encryption.data_key_id != 0 ?
						  MEMBER_ENCRYPTION_ON :
						  MEMBER_ENCRYPTION_OFF,
		.quota_bytes = guc_effective_quota(),
	};
	memberpolicy_digest_start();
}

/*
 * Invalidate a member's report when it reconnects, because it may have
 * restarted with another release, and send ours promptly.
 */
void
memberstatus_on_connected(uint64_t id)
{
	Peer *peer = find_peer(id);

	if (peer != NULL)
		peer->is_current = false;
	next_send_ms = next_look_ms = 0;
}

/*
 * Store a member's report.  Returns false only if the frame is malformed; a
 * report for which there is no free entry is dropped.
 */
bool
memberstatus_take_frame(uint64_t from, Bytes frame)
{
	Peer *peer = find_peer(from);
	MemberReport report;

	if (!memberreport_decode(frame, &report))
		return false;
	has_heard_established |= !report.is_new;
	for (Peer *p = peers; peer == NULL && p < peers + lengthof(peers); p++)
	{
		if (member_status(p->id) == NULL && !p->is_current)
			*(peer = p) = (Peer) {.id = from};
	}
	if (peer == NULL)
		return true;
	peer->report = report;
	peer->is_current = true;
	has_space_news = true;
	next_look_ms = 0;
	return true;
}

/* Has a report arrived since the last call? */
bool
memberstatus_take_space_news(void)
{
	const bool had_news = has_space_news;

	has_space_news = false;
	return had_news;
}

/*
 * What a member, which may be this one, has last reported about resources, or
 * NULL.  *is_current, unless the pointer is NULL, tells whether the member is
 * still connected.  The result is valid until the next frame is taken.
 */
const SpaceReport *
memberstatus_space(uint64_t id, bool *is_current)
{
	const Peer *peer = find_peer(id);
	const bool is_own = id == consensus->own_id;

	if (is_current != NULL)
		*is_current = is_own || (peer != NULL && peer->is_current &&
								 peer_state(id) == PEER_CONNECTED);
	return is_own ? &own.space : peer != NULL ? &peer->report.space : NULL;
}

/* Copy this member's report, and send it now unless only sizes changed. */
void
memberstatus_set_space(const SpaceReport *space)
{
	const SpaceReport *old = &own.space;

	if (space->resources.disk != old->resources.disk ||
		space->resources.lacks_memory != old->resources.lacks_memory ||
		space->resources.expects_room != old->resources.expects_room ||
		space->resources.is_exhausted != old->resources.is_exhausted ||
		space->naside != old->naside ||
		memcmp(space->aside, old->aside, space->naside * sizeof(uint64_t)) != 0)
		next_send_ms = next_look_ms = 0;
	own.space = *space;
}

/*
 * Send this member's report when it is due, and publish those of all members in
 * RaftStatus.  Cheap enough to call in every iteration of the loop.
 */
void
memberstatus_work(void)
{
	const ConditionSet conditions = raftstatus_conditions();
	int64_t now_ms = clock_coarse_ms();

	if (memberpolicy_digest_take(&own.policy) || conditions != own.conditions)
		next_send_ms = next_look_ms = 0;
	own.conditions = conditions;
	if (now_ms < next_look_ms)
		return;
	next_look_ms = now_ms + LOOK_INTERVAL_MS;
	if (now_ms >= next_send_ms)
	{
		/*
		 * Send news twice.  The receiver forgets a report that arrives before
		 * its own stream to this member is open.
		 */
		next_send_ms =
			now_ms + (next_send_ms == 0 ? LOOK_INTERVAL_MS : SEND_INTERVAL_MS);
		send_report();
	}
	for (size_t i = 0; i < STATUS_MAX_MEMBERS; i++)
	{
		if (peers[i].is_current && peer_state(peers[i].id) != PEER_CONNECTED)
			peers[i].is_current = false;
	}
	for (size_t i = 0; i < STATUS_MAX_MEMBERS; i++)
		show_member(&raftstatus_get()->members[i]);
	show_capacity();
}

/*
 * May this member begin to serve clients?  A new member may once its policy
 * matches that of another member, or if it has always been alone.  It then
 * removes NEW_MEMBER_FILE and is no longer new.
 */
bool
memberstatus_may_serve(void)
{
	const StoreVersion *v = store_pin();
	bool was_always_alone = v->members.nitems + v->removed_members.nitems <= 1;
	bool is_new_cluster = v->configuration_index == BOOTSTRAP_FIRST_INDEX;
	int rc;

	store_unpin();
	if (!own.is_new)
		return true;
	if (!was_always_alone && !matches_another(is_new_cluster))
	{
		refuse_to_serve();
		return false;
	}
	/* if the file stays, the next start only compares again */
	if ((rc = datadir_remove(guc_data_dir, NEW_MEMBER_FILE)) != 0)
		elog_write_errno(rc, LOG_LEVEL_WARNING, NULL, NULL,
						 "could not remove \"%s/" NEW_MEMBER_FILE "\": %m",
						 guc_data_dir);
	own.is_new = false;
	next_send_ms = next_look_ms = 0;
	return true;
}

/* Send this member's report, without what an older member would misread. */
static void
send_report(void)
{
	static Buf frame;
	MemberReport report = own;

	if (store_pin()->format < DATA_FORMAT_RECORD_STATES)
		report.conditions &= ~CONDITIONS_OF_FORMAT_9;
	store_unpin();
	frame.len = 0;
	memberreport_encode(&report, &frame);
	for (size_t i = 0; i < STATUS_MAX_MEMBERS; i++)
	{
		uint64_t id = atomic_load(&raftstatus_get()->members[i].id);

		if (peer_state(id) == PEER_CONNECTED)
			(void) peer_send(id, PEER_FRAME_STATUS, buf_bytes(&frame));
	}
}

/* Publish what is known of the member that has this entry of RaftStatus. */
static void
show_member(MemberStatus *status)
{
	static const MemberReport none = {.conditions = CONDITION_UNREACHABLE};
	uint64_t id = atomic_load(&status->id);
	Peer *peer = find_peer(id);
	const MemberReport *report = id == consensus->own_id ? &own : &none;
	const SpaceReport *space = memberstatus_space(id, NULL);
	MemberPolicyParts parts = 0;

	if (id == 0)
		return;
	if (peer != NULL && peer->is_current)
		report = &peer->report;
	if (peer != NULL && can_compare(peer))
	{
		parts = memberreport_compare(&own.policy, &report->policy) &
				~report->policy.local;
		log_difference(peer, parts);
	}
	for (size_t i = 0; i < STATUS_RELEASE_BYTES; i++)
		atomic_store_explicit(&status->release[i], report->release[i],
							  memory_order_relaxed);
	atomic_store(&status->policy_difference, parts);
	atomic_store(&status->encryption, report->encryption);
	atomic_store(&status->conditions, report->conditions);
	atomic_store(&status->is_short,
				 space != NULL && (space->resources.disk == DISK_SHORT ||
								   space->resources.lacks_memory));
	atomic_store(&status->newest_format, report->newest_format);
}

/*
 * Publish the median of the quotas that the voters have reported.  Of an even
 * number the larger one counts, so that the absence of one member does not give
 * the decision to a member with a low quota.
 *
 * Also publish the memory that limits the data.  A voter with clearly less than
 * the median is set aside when it is full, and so limits nobody.
 */
static void
show_capacity(void)
{
	RaftStatus *status = raftstatus_get();
	uint64_t quotas[STATUS_MAX_MEMBERS] = {0};
	uint64_t memories[STATUS_MAX_MEMBERS] = {0};
	size_t nquotas = 0;
	size_t nmemories = 0;
	MemberResources median = {0};
	size_t least = 0;

	for (size_t i = 0; i < STATUS_MAX_MEMBERS; i++)
	{
		const MemberReport *report = voter_report(&status->members[i]);

		if (report == NULL)
			continue;
		insert_sorted(quotas, &nquotas, (uint64_t) report->quota_bytes);
		insert_sorted(memories, &nmemories,
					  report->space.resources.memory_capacity);
	}
	median.memory_capacity = memories[nmemories / 2];
	while (asideplan_fits_memory(&median, memories[least]))
		least++;
	Assert(least <= nmemories / 2);
	atomic_store(&status->median_quota_bytes, (int64_t) quotas[nquotas / 2]);
	atomic_store(&status->voters_memory_bytes, memories[least]);
}

/* Add a value to *n in ascending order, unless it is 0 (not reported). */
static void
insert_sorted(uint64_t *values, size_t *n, uint64_t value)
{
	size_t at;

	if (value == 0)
		return;
	for (at = (*n)++; at > 0 && values[at - 1] > value; at--)
		values[at] = values[at - 1];
	values[at] = value;
}

/* The report of this member or a connected one; NULL unless it is a voter. */
static const MemberReport *
voter_report(const MemberStatus *status)
{
	const uint64_t id = atomic_load(&status->id);
	const Peer *peer = find_peer(id);

	if (!atomic_load(&status->is_voter))
		return NULL;
	if (id == consensus->own_id)
		return &own;
	return peer != NULL && peer->is_current ? &peer->report : NULL;
}

/*
 * Log the parts in which a member's policy differs, whenever that set changes.
 */
static void
log_difference(Peer *peer, MemberPolicyParts parts)
{
	char label[MEMBER_LABEL_BYTES];
	Buf names = {0};

	if (parts == peer->logged)
		return;
	peer->logged = parts;
	member_label(store_pin(), peer->id, label);
	store_unpin();
	if (parts == 0)
	{
		elog_info("the access policy of member %s no longer differs", label);
		return;
	}
	memberpolicy_put_part_names(parts, &names);
	elog_write(
		LOG_LEVEL_WARNING,
		"A client may be refused by one member and served by the other.",
		"Use the same settings and files on both members, and reload.  If the difference is intended, list the parts in local_policy.",
		"the access policy of member %s differs from that of this member in %.*s",
		label, (int) names.len, names.data);
	buf_free(&names);
}

/*
 * Does a suitable member confirm this member's policy?  No confirmation is
 * needed if all parts are local.
 */
static bool
matches_another(bool is_new_cluster)
{
	bool takes_new = is_new_cluster && !has_heard_established;

	if (own.policy.known != 0 && own.policy.local == own.policy.known)
		return true;
	for (const Peer *peer = peers; peer < peers + lengthof(peers); peer++)
	{
		if (can_compare(peer) && (!peer->report.is_new || takes_new) &&
			unconfirmed_parts(peer) == 0)
			return true;
	}
	return false;
}

/*
 * Tell the operator why this member is waiting, once the reports have had time
 * to arrive.
 */
static void
refuse_to_serve(void)
{
	static int64_t since_ms;
	MemberPolicyParts parts = 0;
	bool has_compared = false;
	Buf names = {0};

	for (const Peer *peer = peers; peer < peers + lengthof(peers); peer++)
	{
		if (!can_compare(peer))
			continue;
		has_compared = true;
		parts |= unconfirmed_parts(peer);
	}
	if (since_ms == 0)
		since_ms = clock_coarse_ms();
	if (!has_compared && clock_coarse_ms() < since_ms + SILENCE_MS)
		return;
	if (!raftstatus_note(CONDITION_POLICY_DIFFERS, true))
		return;
	if (parts == 0)
		buf_printf(&names, "No member that has served clients is connected");
	else
	{
		buf_printf(&names, "These parts differ: ");
		memberpolicy_put_part_names(parts, &names);
	}
	buf_append(&names, ".", 2);
	elog_write(
		LOG_LEVEL_ERROR, (const char *) names.data,
		"Copy the settings and files of another member, and reload.  If the difference is intended, list the parts in local_policy.",
		"this new member serves no clients until its access policy matches that of another member");
	buf_free(&names);
}

/*
 * Are both digests available?  A removed member may stay connected for a
 * moment, and is ignored.
 */
static bool
can_compare(const Peer *peer)
{
	return peer->is_current && peer->report.policy.known != 0 &&
		   own.policy.known != 0 && member_status(peer->id) != NULL;
}

/*
 * The parts for which the peer does not confirm this member's policy.  Its
 * local parts are among them, because they say nothing about the rest of the
 * cluster.
 */
static MemberPolicyParts
unconfirmed_parts(const Peer *peer)
{
	const MemberPolicyDigest *other = &peer->report.policy;

	return memberreport_compare(&own.policy, other) |
		   (other->local & ~own.policy.local);
}

static Peer *
find_peer(uint64_t id)
{
	for (size_t i = 0; i < lengthof(peers) && id != 0; i++)
	{
		if (peers[i].id == id)
			return &peers[i];
	}
	return NULL;
}
