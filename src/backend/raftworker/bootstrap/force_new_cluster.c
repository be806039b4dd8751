/*
 * force_new_cluster.c
 *    Makes this member the only one of its cluster (force_new_cluster).
 *
 * The lost members may have committed any entry of this member's log, so all
 * entries are applied.  Then the other members are marked as removed, and
 * raft's configuration is replaced.  All tokens are invalidated, because the
 * lost members may have revoked any of them.  These changes have no log entry;
 * every later member gets them with its first snapshot.
 *
 * Tables with entries that were never committed must not return to the old
 * cluster.  So the file claviger.force is written first, and stays until a
 * worker finds the work complete on disk.  After a crash the work goes on, with
 * or without the setting.  An encrypted member insists on it (encrypt.c).
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "authstore/issuer.h"
#include "authstore/simpletoken.h"
#include "raftworker/archive/archiver.h"
#include "raftworker/bootstrap/datadir.h"
#include "raftworker/worker.h"
#include "raftworker/worker_internal.h"
#include "state/membership/member.h"

static uint64_t read_log(const LogOptions *options, const PersistMeta *meta,
						 ApplyState *apply);
static void apply_now(void *arg, const LogEntry *entry);
static bool is_alone(const StoreVersion *v, uint64_t own_id);
static bool has_tokens(const StoreVersion *v);
static void invalidate_tokens(StoreVersion *draft);
static void write_auth_row(void *arg, Bytes key, Bytes record);
static void remove_others(StoreVersion *draft, uint64_t own_id);
static uint64_t find_other(const StoreVersion *v, uint64_t own_id);
static void become_sole_voter(const StoreVersion *v, uint64_t own_id);
static void write_member(const MemberInfo *info);
static void submit(void);

void
bootstrap_force_new_cluster(const char *data_dir)
{
	int rc = datadir_touch(data_dir, FORCE_FILE);

	if (rc != 0)
		elog_fatal_errno(rc, "could not create \"%s/%s\": %m", data_dir,
						 FORCE_FILE);
	elog_write(
		LOG_LEVEL_WARNING, NULL,
		"Remove the setting before the next start, or any members that have joined by then will also be removed.",
		"force_new_cluster: this member becomes the only one");
}

/* Before any other thread writes.  Starts over if it has changed the tables. */
void
force_if_requested(const LogOptions *options, const PersistMeta *meta)
{
	uint64_t last_index;

	if (!datadir_has(guc_data_dir, FORCE_FILE))
		return;
	/* the new cluster relies on nothing that this member has acknowledged */
	(void) datadir_remove(options->dir, ROLLBACK_FILE);
	/*
	 * first, because this also syncs the log, and the tables must not be ahead
	 */
	last_index = read_log(options, meta, NULL);
	if (last_index == meta->applied_index && !has_tokens(store_draft()) &&
		is_alone(store_draft(), meta->member_id))
	{
		if ((errno = datadir_remove(guc_data_dir, FORCE_FILE)) != 0)
			elog_fatal("could not remove \"%s/%s\": %m", guc_data_dir,
					   FORCE_FILE);
		return;
	}
	/* the changes below are never published */
	persist_disable_repairs();
	persist_start_thread();
	(void) read_log(options, meta,
					apply_create(&applythread_persist, last_index));
	(void) INJECTION_POINT("force-log-applied");
	invalidate_tokens(store_draft());
	remove_others(store_draft(), meta->member_id);
	become_sole_voter(store_draft(), meta->member_id);
	submit();
	if ((errno = persist_stop()) != 0)
		elog_fatal("could not store the new cluster: %m");
	(void) INJECTION_POINT("force-tables-written");
	worker_start_over();
}

/* Returns the last index.  The entries are applied unless apply is NULL. */
static uint64_t
read_log(const LogOptions *options, const PersistMeta *meta, ApplyState *apply)
{
	char error[2048];
	RaftLog *log =
		log_load(options, meta->applied_index, apply != NULL ? apply_now : NULL,
				 apply, error, sizeof(error));
	uint64_t last_index;

	if (log == NULL)
		elog_fatal_errno(errno, "%s", error);
	last_index = log_last_index(log);
	log_close(log);
	return last_index;
}

/* Apply one entry of the log, unless the tables contain it already. */
static void
apply_now(void *arg, const LogEntry *entry)
{
	ApplyResult result;

	if (entry->index <= store_draft()->applied_index)
		return;
	apply_batch_begin(arg);
	apply_entry(arg, entry->index, entry->term, raft_entry_command(entry),
				false, &result);
	spool_add(entry, &result);
	spool_end_batch();
	apply_batch_end(arg);
	submit();
}

static bool
is_alone(const StoreVersion *v, uint64_t own_id)
{
	EngineMember only;

	return find_other(v, own_id) == 0 &&
		   member_find_removed(v, own_id) == NULL &&
		   engine_configuration_decode(v->configuration, &only, 1) == 1 &&
		   only.id == own_id && only.role == MEMBER_VOTER;
}

/* Is there anything left for invalidate_tokens() to do? */
static bool
has_tokens(const StoreVersion *v)
{
	return simpletoken_after(v, 0) != NULL || issuer_has_row(v);
}

/* Remove all simple tokens, and the id that JWTs must name. */
static void
invalidate_tokens(StoreVersion *draft)
{
	const SimpleTokenChange change = {
		.draft = draft,
		.index = draft->applied_index,
		.on_row = write_auth_row,
	};

	simpletoken_invalidate_all(&change, BYTES_EMPTY);
	if (issuer_has_row(draft))
		write_auth_row(NULL, ISSUER_KEY, BYTES_EMPTY);
}

/* Write a row of the table "auth"; an empty record removes it. */
static void
write_auth_row(void *arg, Bytes key, Bytes record)
{
	if (record.len == 0)
		persist_remove(TABLE_AUTH, key);
	else
		persist_put(TABLE_AUTH, key, record);
}

static void
remove_others(StoreVersion *draft, uint64_t own_id)
{
	uint64_t id;

	while ((id = find_other(draft, own_id)) != 0)
	{
		MemberInfo info = member_info(member_remove(draft, id));

		write_member(&info);
		elog_info("member %" PRIx64 " was forcibly removed", id);
	}
}

/* 0: there is none. */
static uint64_t
find_other(const StoreVersion *v, uint64_t own_id)
{
	COWTREE_FOREACH (item, &v->members)
	{
		uint64_t id = container_of(item, MemberEntry, item)->id;

		if (id != own_id)
			return id;
	}
	return 0;
}

/*
 * The only data that is left may be that of a learner or of a removed member.
 */
static void
become_sole_voter(const StoreVersion *v, uint64_t own_id)
{
	const MemberEntry *own = member_find(v, own_id);
	EngineMember voter = {.id = own_id, .role = MEMBER_VOTER};
	Buf configuration = {0};

	if (own == NULL)
		own = member_find_removed(v, own_id);
	if (own != NULL)
	{
		MemberInfo info = member_info(own);

		info.is_learner = info.is_removed = false;
		write_member(&info);
	}
	snprintf(voter.address, sizeof(voter.address), "%" PRIx64, own_id);
	engine_configuration_encode(&voter, 1, &configuration);
	persist_configuration(buf_bytes(&configuration), v->applied_index);
	buf_free(&configuration);
}

static void
write_member(const MemberInfo *info)
{
	uint8_t key[MEMBER_KEY_BYTES];
	Buf record = {0};

	member_key(info->id, key);
	member_encode(info, &record);
	persist_put(TABLE_MEMBER, bytes_make(key, sizeof(key)), buf_bytes(&record));
	buf_free(&record);
}

static void
submit(void)
{
	const StoreVersion *v = store_draft();

	persist_submit(v->applied_index, v->applied_term, v->kv_revision,
				   v->compacted_revision);
}
