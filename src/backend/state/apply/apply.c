/*
 * apply.c
 *    Applies committed log entries to the state.
 *
 * Each entry is decoded, authorized, and executed on the draft.  The backend
 * has already checked permissions, but they may have been revoked between
 * proposal and commit.  So they are checked again here, on the state that the
 * entry changes.  The result must be the same on every member, so it depends
 * only on the entry and the draft: no clock, no randomness, no settings.
 *
 * An entry that is refused still moves the applied index.
 *
 * Changes go to three places: into the draft, as rows to the tables (through
 * ApplyPersist), and into the response if a client waits for it.  The clocks of
 * simple tokens and leases are changed as well.  They are not replicated, and
 * no decision here depends on them.
 *
 * The quota is not checked: a member over its quota must do what the others do.
 * A member refuses a request before it proposes an entry.
 *
 * Thread: apply.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/injection.h"

/* this layer and below */
#include "authstore/authimport.h"
#include "authstore/authstore.h"
#include "authstore/issuer.h"
#include "authstore/permhistory.h"
#include "authstore/revokedtoken.h"
#include "authstore/simpletoken.h"
#include "authstore/usage.h"
#include "authz/authorize.h"
#include "authz/permmodel.h"
#include "common/dataformat.h"
#include "common/logop.h"
#include "common/valueref.h"
#include "state/alarm/alarm.h"
#include "state/apply/apply.h"
#include "state/apply/opstats.h"
#include "state/apply/owners.h"
#include "state/follow/follow.h"
#include "state/lease/lease.h"
#include "state/membership/change.h"
#include "state/membership/format.h"
#include "state/membership/member.h"
#include "state/mvcc/author.h"
#include "state/mvcc/kvrecord.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/prefixlimit.h"
#include "state/mvcc/valuecipher.h"
#include "state/snapshot/statekind.h"
#include "storage/ipc/control.h"
#include "storage/ipc/mailbox.h"
#include "storage/tables/tables.h"

/* keys examined and versions removed in one idle step: about 1 ms */
#define IDLE_STEP_KEYS 1000
/*
 * A batch frees retired memory only when there is this much.  To find out what
 * can be freed, it reads the slots of all processes, which costs more than a
 * small batch.  Idle steps free the rest.
 */
#define RECLAIM_BYTES ((size_t) 256 * 1024)

struct ApplyState
{
	ApplyPersist persist;
	uint64_t replay_index;
	StoreVersion *draft; /* within a batch, else NULL */
	MemContext *scratch; /* emptied for each entry */
	Buf record;			 /* the row that is being made; heap, reused */
	Buf key;			 /* its key; likewise */
	MvccSink on_version;
	MvccSink on_removed;
	AuthSink auth;
	PermHistoryWriter perm_history; /* of the current entry */
	uint64_t nremoved;				/* versions, by the idle step under way */
	bool has_changed_auth;			/* in this batch */
	int64_t last_us;				/* when the last entry was done */
};

typedef struct Entry
{
	uint64_t index;
	LogOp op;
	Buf *out;  /* the response's fields; NULL: not wanted */
	Buf trace; /* see MvccWrite.trace; only with out */
	ApplyResult *result;
} Entry;

static void note_time(ApplyState *apply, const Entry *entry);
static void index_check(const StoreVersion *draft, uint64_t index);
static ErrCode entry_execute(ApplyState *apply, Entry *entry);
static ErrCode entry_authorize(ApplyState *apply, const Entry *entry);
static ErrCode entry_dispatch(ApplyState *apply, Entry *entry);
static ErrCode apply_kv(ApplyState *apply, Entry *entry);
static void write_begin(ApplyState *apply, const LogOp *op, MvccWrite *w);
static ErrCode apply_lease_grant(ApplyState *apply, Entry *entry);
static ErrCode apply_lease_revoke(ApplyState *apply, Entry *entry);
static void apply_lease_checkpoint(ApplyState *apply, const Entry *entry);
static ErrCode apply_auth(ApplyState *apply, Entry *entry);
static ErrCode change_auth(ApplyState *apply, const LogOp *op);
static ErrCode change_limit(ApplyState *apply, const LogOp *op);
static void record_change(void *arg, const AuthChange *change);
static void forget_user(void *arg, Bytes user);
static void release_leases(void *arg, Bytes user);
static ErrCode apply_login(ApplyState *apply, const Entry *entry);
static void apply_to_tokens(ApplyState *apply, const LogOp *op);
static ErrCode apply_logout(ApplyState *apply, const Identity *identity);
static ErrCode apply_token_revoke(ApplyState *apply,
								  const uint8_t *fingerprint);
static void note_token_withdrawn(ApplyState *apply);
static SimpleTokenChange login_change(ApplyState *apply);
static void apply_to_usage(ApplyState *apply, const LogOp *op);
static UsageChange usage_change(ApplyState *apply);
static void apply_member_publish(ApplyState *apply, const Entry *entry);
static ErrCode apply_member_change(ApplyState *apply, const Entry *entry);
static ErrCode apply_format(ApplyState *apply, const FormatOp *op);
static ErrCode apply_follow(ApplyState *apply, Entry *entry);
static void apply_alarm(ApplyState *apply, const Entry *entry);
static void raise_alarm(ApplyState *apply, uint64_t member_id, uint32_t type);
static bool clear_alarm(ApplyState *apply, uint64_t member_id, uint32_t type);
static bool result_set_body(ApplyResult *result, Bytes refs, Bytes fields,
							Bytes trace);
static void result_set_dropped(ApplyResult *result, Bytes trace);
static void count_kv(LogOpKind kind, const MvccCounts *counts);

static void persist_state(ApplyState *apply, StateKind kind, Bytes item_key);
static void persist_item(ApplyState *apply, StateKind kind, Bytes item_key,
						 const CowItem *item);
static void persist_version(void *arg, const KvVersion *kv);
static void persist_version_removed(void *arg, const KvVersion *kv);
static void persist_lease(void *arg, int64_t id);
static void persist_member(ApplyState *apply, const MemberEntry *member);
static void persist_user(void *arg, Bytes name, const UserEntry *user);
static void persist_role(void *arg, Bytes name, const RoleEntry *role);
static void persist_auth(void *arg, const StoreVersion *draft);
static void persist_auth_row(void *arg, Bytes key, Bytes record);
static void invalidate_tokens(void *arg, Bytes user);
static void persist_row(ApplyState *apply, TableId table, Bytes key,
						Bytes record);

/* Set up apply for the loaded state.  *persist is copied. */
ApplyState *
apply_create(const ApplyPersist *persist, uint64_t replay_index)
{
	ApplyState *apply = xcalloc(1, sizeof(*apply));

	Assert(persist->put != NULL && persist->remove != NULL);
	apply->persist = *persist;
	apply->replay_index = replay_index;
	apply->scratch = mcx_create(NULL, "apply entry");
	apply->on_version = (MvccSink) {persist_version, apply};
	apply->on_removed = (MvccSink) {persist_version_removed, apply};
	apply->auth = (AuthSink) {
		.on_user = persist_user,
		.on_role = persist_role,
		.on_auth = persist_auth,
		.on_tokens_invalid = invalidate_tokens,
		/* a new user ends the user of a module who had the name */
		.on_user_added = release_leases,
		.on_user_deleted = forget_user,
		.on_row = persist_auth_row,
		.on_change = record_change,
		.arg = apply,
	};
	mvcc_compact_resume(store_draft());
	prefixlimit_recount(store_draft());
	return apply;
}

void
apply_destroy(ApplyState *apply)
{
	if (apply == NULL)
		return;
	buf_free(&apply->record);
	buf_free(&apply->key);
	mcx_destroy(apply->scratch);
	free(apply);
}

void
apply_batch_begin(ApplyState *apply)
{
	Assert(apply->draft == NULL);
	apply->draft = store_draft();
	apply->last_us = clock_monotonic_us();
}

/*
 * Apply one entry to the open batch.  An entry that is rejected still advances
 * the applied index, and its error is in *result.
 */
void
apply_entry(ApplyState *apply, uint64_t index, uint64_t term, Bytes data,
			bool want_result, ApplyResult *result)
{
	StoreVersion *draft = apply->draft;
	Entry entry = {.index = index, .result = result};
	Buf fields;
	Buf refs;
	bool is_whole;

	Assert(draft != NULL);
	memset(result, 0, sizeof(*result));
	result->revision = draft->kv_revision;
	if (index <= draft->applied_index)
		return;
	index_check(draft, index);

	if (data.len > 0)
	{
		mcx_reset(apply->scratch);
		buf_init(&fields, apply->scratch);
		buf_init(&refs, apply->scratch);
		buf_init(&entry.trace, apply->scratch);
		entry.out = want_result ? &fields : NULL;
		/*
		 * PANIC, because the log is damaged or another program wrote
		 * it.  Without this entry, the state of this member would differ from
		 * the others for ever.
		 */
		if (!logop_decode(data, &entry.op, apply->scratch))
			elog_panic("log entry %" PRIu64 " of %zu bytes cannot be decoded",
					   index, data.len);
		valueref_begin(entry.out, &refs);
		result->error = entry_execute(apply, &entry);
		is_whole = valueref_end();
		if (result->error == ERR_NONE &&
			(!is_whole ||
			 !result_set_body(result, buf_bytes(&refs), buf_bytes(&fields),
							  buf_bytes(&entry.trace))))
			result_set_dropped(result, buf_bytes(&entry.trace));
		/* tests stop the worker here, or drop the response */
		if (result->trace_len > 0 && INJECTION_POINT("apply-txn-done") != 0)
			apply_drop_response(result);
		note_time(apply, &entry);
	}
	draft->applied_index = index;
	draft->applied_term = term;
	result->revision = draft->kv_revision;
}

/* The trace moves to an allocation of its own. */
void
apply_drop_response(ApplyResult *result)
{
	const ApplyResult old = *result;

	Assert(old.body != NULL);
	*result = (ApplyResult) {.revision = old.revision, .count = old.count};
	result_set_dropped(
		result, bytes_make((uint8_t *) old.body + old.body_len, old.trace_len));
	store_free(old.body, old.body_len + old.trace_len);
}

/* Retired memory is freed here too, since a busy server has no idle steps. */
void
apply_batch_end(ApplyState *apply)
{
	Assert(apply->draft != NULL);
	apply->draft = NULL;
	store_publish();
	/* the authenticator wakes the backends, whose streams may be idle */
	if (apply->has_changed_auth)
		mailbox_wake_service(MAILBOX_TOKENS);
	apply->has_changed_auth = false;
	if (store_bytes_retired() >= RECLAIM_BYTES)
		(void) store_reclaim_if_due();
}

/*
 * Remove some compacted versions and free retired memory.  No batch may be
 * open.  Returns true if more work remains.
 */
bool
apply_idle_step(ApplyState *apply)
{
	bool done;

	Assert(apply->draft == NULL);
	apply->nremoved = 0;
	done = mvcc_compact_step(store_draft(), IDLE_STEP_KEYS, &apply->on_removed);
	counter_add(COUNTER_COMPACTED, apply->nremoved);
	if (apply->nremoved > 0 || mvcc_compact_awaits_publish(store_draft()))
	{
		(void) INJECTION_POINT("compact-step");
		store_publish();
	}
	store_reclaim();
	return !done;
}

/* ---- one entry ---- */

/*
 * An entry begins when the one before it is done, so one look at the clock for
 * each is enough.
 */
static void
note_time(ApplyState *apply, const Entry *entry)
{
	int64_t now_us = clock_monotonic_us();

	Assert(entry->result != NULL);
	opstats_add(entry->op.kind, entry->result->error == ERR_NONE,
				now_us - apply->last_us);
	apply->last_us = now_us;
}

static void
index_check(const StoreVersion *draft, uint64_t index)
{
	/*
	 * PANIC: the log has lost entries, or the tables are older than the
	 * log.  All later entries would be applied to a state that no other member
	 * has.
	 */
	if (index != draft->applied_index + 1)
		elog_panic("log entry %" PRIu64 " comes after %" PRIu64
				   ": the entries between them are missing",
				   index, draft->applied_index);
}

/*
 * Authorize an entry, check it against alarms and limits, and apply it.  All
 * checks use only replicated state.
 */
static ErrCode
entry_execute(ApplyState *apply, Entry *entry)
{
	ErrCode error = entry_authorize(apply, entry);
	TightestLimit limit;

	/* alarms are replicated, so apply may refuse because of them */
	if (error == ERR_NONE)
		error = alarm_check(apply->draft, &entry->op);
	if (error == ERR_NONE)
		error = follow_check_writer(apply->draft, entry->op.kind);
	if (error == ERR_NONE)
		error = owners_check_bytes(apply->draft, &entry->op.identity,
								   &entry->op, &limit);
	if (error != ERR_NONE)
		return error;
	/* tests make a member differ from the others */
	if (entry->op.identity.kind != IDENTITY_INTERNAL &&
		INJECTION_POINT("apply-skip-entry") != 0)
		return ERR_INTERNAL;
	apply->perm_history =
		permhistory_begin(apply->draft, &entry->op, &apply->auth);
	return entry_dispatch(apply, entry);
}

static ErrCode
entry_authorize(ApplyState *apply, const Entry *entry)
{
	AccessList list;

	required_init(&list, apply->scratch);
	required_add_logop(&list, &entry->op);
	return authorize_entry(apply->draft, &entry->op.identity, &list);
}

static ErrCode
entry_dispatch(ApplyState *apply, Entry *entry)
{
	switch (entry->op.kind)
	{
		case LOGOP_ANY_KV:
			return apply_kv(apply, entry);
		case LOGOP_COMPACT:
			return mvcc_compact_begin(apply->draft, entry->op.compact_revision);
		case LOGOP_LEASE_GRANT:
			return apply_lease_grant(apply, entry);
		case LOGOP_LEASE_REVOKE:
			return apply_lease_revoke(apply, entry);
		case LOGOP_LEASE_CHECKPOINT:
			apply_lease_checkpoint(apply, entry);
			return ERR_NONE;
		case LOGOP_ANY_AUTH:
			return apply_auth(apply, entry);
		case LOGOP_LOGIN:
			return apply_login(apply, entry);
		case LOGOP_LOGINS_USED:
		case LOGOP_LOGINS_EXPIRED:
			apply_to_tokens(apply, &entry->op);
			return ERR_NONE;
		case LOGOP_LOGOUT:
			return apply_logout(apply, &entry->op.identity);
		case LOGOP_TOKEN_REVOKE:
			return apply_token_revoke(apply, entry->op.authenticate.token_hash);
		case LOGOP_ISSUER:
			issuer_apply(apply->draft, &entry->op.issuer);
			persist_state(apply, STATE_ISSUER, BYTES_EMPTY);
			persist_auth(apply, apply->draft);
			return ERR_NONE;
		case LOGOP_MEMBER_PUBLISH:
			apply_member_publish(apply, entry);
			return ERR_NONE;
		case LOGOP_MEMBER_ADD:
		case LOGOP_MEMBER_REMOVE:
		case LOGOP_MEMBER_UPDATE:
		case LOGOP_MEMBER_PROMOTE:
			return apply_member_change(apply, entry);
		case LOGOP_ALARM:
			apply_alarm(apply, entry);
			return ERR_NONE;
		case LOGOP_QUOTA_REACHED:
			raise_alarm(apply, entry->op.alarm.member_id, ALARM_NO_SPACE);
			return ERR_NONE;
		case LOGOP_CORRUPT_CHECK:
			entry->result->is_corrupt_check = true;
			return ERR_NONE;
		case LOGOP_ANY_FOLLOW:
			return apply_follow(apply, entry);
		case LOGOP_FORMAT:
			return apply_format(apply, &entry->op.format);
		case LOGOP_USAGE:
		case LOGOP_USAGE_DISCARD:
			apply_to_usage(apply, &entry->op);
			return ERR_NONE;
	}
	/* logop_decode() accepts no other kind */
	Assert(false);
	return ERR_INTERNAL;
}

/* Put, delete range and transaction. */
static ErrCode
apply_kv(ApplyState *apply, Entry *entry)
{
	const LogOp *op = &entry->op;
	MvccWrite w;
	bool succeeded = false;
	ErrCode error = ERR_INTERNAL;

	Assert(apply->draft != NULL);
	write_begin(apply, op, &w);
	switch (op->kind)
	{
		case LOGOP_PUT:
			error = mvcc_put(&w, &op->put, entry->out);
			break;
		case LOGOP_DELETE:
			entry->result->count =
				mvcc_delete_range(&w, &op->delete, entry->out);
			error = ERR_NONE;
			break;
		case LOGOP_TXN:
			w.trace = entry->out != NULL ? &entry->trace : NULL;
			error = mvcc_txn(&w, &op->txn, &succeeded, entry->out);
			entry->result->count = succeeded;
			break;
		case LOGOP_COMPACT:
		case LOGOP_ANY_LEASE:
		case LOGOP_ANY_AUTH:
		case LOGOP_ANY_TOKEN:
		case LOGOP_ANY_USAGE:
		case LOGOP_ANY_FOLLOW:
		case LOGOP_ANY_CLUSTER:
			Assert(false);
			break;
	}
	mvcc_write_end(&w);
	if (error == ERR_NONE)
		count_kv(op->kind, &w.counts);
	return error;
}

/* Begin a revision in the name of the operation's user. */
static void
write_begin(ApplyState *apply, const LogOp *op, MvccWrite *w)
{
	mvcc_write_begin(w, apply->draft, &apply->on_version, apply->scratch);
	w->attribution = attribution_make(&op->identity, op->time_ms);
	w->attribution.is_time_unconfirmed = op->is_time_unconfirmed;
}

static ErrCode
apply_lease_grant(ApplyState *apply, Entry *entry)
{
	int64_t id = entry->op.lease.id;
	ErrCode error = owners_grant_lease(apply->draft, &entry->op);

	if (error != ERR_NONE)
		return error;
	persist_lease(apply, id);
	counter_add(COUNTER_LEASES_GRANTED, 1);
	histogram_observe(HISTOGRAM_LEASE_TTL, entry->op.lease.ttl_sec * 1000000);
	return ERR_NONE;
}

/* Delete the keys of the lease in one revision, and the lease. */
static ErrCode
apply_lease_revoke(ApplyState *apply, Entry *entry)
{
	int64_t id = entry->op.lease.id;
	MvccWrite w;

	if (!lease_exists(apply->draft, id))
		return ERR_LEASE_NOT_FOUND;
	write_begin(apply, &entry->op, &w);
	entry->result->count = mvcc_revoke_lease(&w, id);
	mvcc_write_end(&w);
	persist_lease(apply, id);
	counter_add(COUNTER_LEASES_REVOKED, 1);
	if (entry->op.identity.kind == IDENTITY_INTERNAL)
		counter_add(COUNTER_LEASES_EXPIRED, 1);
	return ERR_NONE;
}

/* Record or remove the remaining time of the leases that still exist. */
static void
apply_lease_checkpoint(ApplyState *apply, const Entry *entry)
{
	for (uint32_t i = 0; i < entry->op.checkpoint.n; i++)
	{
		const LeaseCheckpoint *rest = &entry->op.checkpoint.leases[i];

		if (lease_set_remaining(apply->draft, rest->id, rest->remaining_sec))
			persist_lease(apply, rest->id);
	}
}

/*
 * Change users or roles, and what depends on them: leases and the record of
 * use.
 */
static ErrCode
apply_auth(ApplyState *apply, Entry *entry)
{
	const LogOp *op = &entry->op;
	const uint64_t old_revision = apply->draft->auth_revision;
	const UsageChange usage = usage_change(apply);
	const SimpleTokenChange tokens = login_change(apply);
	ErrCode error = change_auth(apply, op);

	if (error != ERR_NONE)
		return error;
	entry->result->count = apply->draft->auth_revision != old_revision;
	apply->has_changed_auth = true;
	valuecipher_note_revocation();
	/* other issuers continue to issue tokens while a user is disabled */
	if (logop_changes_login(op) && entry->result->count != 0)
		revokedtoken_cut_off(&tokens, op->user.name, op->time_ms / 1000);
	if (op->kind == LOGOP_AUTH_DISABLE)
		usage_discard(&usage, BYTES_EMPTY, 0);
	return ERR_NONE;
}

/* Pass a change of users or roles to the module that has its rules. */
static ErrCode
change_auth(ApplyState *apply, const LogOp *op)
{
	if (op->kind == LOGOP_STATEMENT)
		return permmodel_apply(apply->draft, &op->statement, &apply->auth,
							   apply->scratch);
	if (op->kind == LOGOP_FOLLOW_AUTH)
		return auth_import(apply->draft, &op->follow, &apply->auth,
						   apply->scratch);
	if (op->kind == LOGOP_PREFIX_LIMIT)
		return change_limit(apply, op);
	return auth_apply(apply->draft, op, &apply->auth);
}

/* Set or remove a limit.  No permission changes, so the auth revision stays. */
static ErrCode
change_limit(ApplyState *apply, const LogOp *op)
{
	const Bytes prefix = op->limit.prefix;
	const ErrCode error =
		prefixlimit_set(apply->draft, prefix, op->limit.max_bytes);

	if (error != ERR_NONE)
		return error;
	persist_state(apply, STATE_PREFIX_LIMITS, prefix);
	record_change(apply, &(AuthChange) {CHANGE_LIMIT, .id = prefix,
										.max_bytes = op->limit.max_bytes});
	return ERR_NONE;
}

/* AuthSink.on_change */
static void
record_change(void *arg, const AuthChange *change)
{
	permhistory_add(&((ApplyState *) arg)->perm_history, change);
}

/* AuthSink.on_user_deleted: the record of use, logouts and leases go too. */
static void
forget_user(void *arg, Bytes user)
{
	const UsageChange usage = usage_change(arg);
	const SimpleTokenChange tokens = login_change(arg);
	uint8_t subject[USAGE_SUBJECT_BYTES];

	usage_discard(&usage, usage_subject(USAGE_OF_USER, user, subject), 0);
	revokedtoken_forget_user(&tokens, user);
	release_leases(arg, user);
}

/*
 * Revoke a former user's leases that have no keys.  The others lose their
 * owner, so that they do not count for a new user of the same name.
 */
static void
release_leases(void *arg, Bytes user)
{
	ApplyState *apply = arg;
	int64_t *ids = NULL;
	size_t n = owners_list_leases(apply->draft, user, apply->scratch, &ids);

	for (size_t i = 0; i < n; i++)
	{
		if (lease_nkeys(lease_find(apply->draft, ids[i])) > 0)
			lease_set_owner(apply->draft, ids[i], BYTES_EMPTY);
		else
		{
			lease_remove(apply->draft, ids[i]);
			counter_add(COUNTER_LEASES_REVOKED, 1);
		}
		persist_lease(apply, ids[i]);
	}
}

/*
 * The authenticator has checked the password against the credentials of
 * revision cred_rev, or a module has authenticated the user.  The user may have
 * changed since, so the revision is compared.
 */
static ErrCode
apply_login(ApplyState *apply, const Entry *entry)
{
	const LogOp *op = &entry->op;
	const UserEntry *user = auth_user(apply->draft, op->authenticate.user);
	const SimpleTokenChange change = login_change(apply);

	if (!store_authenticates(apply->draft))
		return ERR_AUTH_NOT_ENABLED;
	if (op->authenticate.is_stored ?
			!user_accepts_revision(user, op->authenticate.cred_rev) :
			!user_admits_module(user, op->authenticate.is_qualified) ||
				!simpletoken_owner_fits(op->authenticate.user,
										op->authenticate.roles))
		return ERR_AUTH_FAILED;
	simpletoken_add(&change, op, entry->index <= apply->replay_index);
	return ERR_NONE;
}

/* Simple tokens have been used, or have expired. */
static void
apply_to_tokens(ApplyState *apply, const LogOp *op)
{
	const SimpleTokenChange change = login_change(apply);

	if (op->kind == LOGOP_LOGINS_USED)
		simpletoken_note_uses(&change, op->login_uses);
	else
		simpletoken_expire(&change, op->login_uses);
}

/*
 * Withdraw the token of an identity.  Nothing happens if it has no token.
 *
 * The epoch of the value keys continues.  The user keeps all permissions, and
 * could otherwise slow down the reads of others by logging in and out.
 */
static ErrCode
apply_logout(ApplyState *apply, const Identity *identity)
{
	const SimpleTokenChange change = login_change(apply);
	ErrCode error;

	if (!identity_has_token(identity))
		return ERR_NONE;
	error = revokedtoken_log_out(&change, identity);
	if (error != ERR_NONE)
		return error;
	note_token_withdrawn(apply);
	simpletoken_log_out(&change, identity);
	return ERR_NONE;
}

/*
 * Withdraw the token with this fingerprint, even if the server does not know
 * it.
 */
static ErrCode
apply_token_revoke(ApplyState *apply, const uint8_t *fingerprint)
{
	const SimpleTokenChange change = login_change(apply);

	revokedtoken_revoke(&change, fingerprint);
	simpletoken_remove(&change, fingerprint);
	record_change(apply, &(AuthChange) {CHANGE_REVOKE_TOKEN,
										.id = {fingerprint, TOKEN_HASH_BYTES}});
	note_token_withdrawn(apply);
	valuecipher_note_revocation();
	return ERR_NONE;
}

/*
 * Advance the auth revision, so that all watches are checked again before their
 * next event.
 */
static void
note_token_withdrawn(ApplyState *apply)
{
	apply->draft->auth_revision++;
	apply->draft->ntokens_withdrawn++;
	persist_auth(apply, apply->draft);
	apply->has_changed_auth = true;
}

/* For the entry that is being applied. */
static SimpleTokenChange
login_change(ApplyState *apply)
{
	return (SimpleTokenChange) {
		.draft = apply->draft,
		.index = apply->draft->applied_index + 1,
		.now_ms = apply->last_us / 1000,
		.on_row = persist_auth_row,
		.arg = apply,
	};
}

/* After a discard, a new auth revision has all backends report again. */
static void
apply_to_usage(ApplyState *apply, const LogOp *op)
{
	const UsageChange change = usage_change(apply);

	if (!store_authenticates(apply->draft))
		return;
	if (op->kind == LOGOP_USAGE)
	{
		usage_apply(&change, op->usage.reports);
		usage_apply_profiles(&change, op->usage.profiles);
		usage_trim(&change, op->usage.max_bytes);
		return;
	}
	usage_discard(&change, op->discard.subjects, op->discard.now_s);
	apply->draft->auth_revision++;
	persist_auth(apply, apply->draft);
}

static UsageChange
usage_change(ApplyState *apply)
{
	return (UsageChange) {apply->draft, persist_auth_row, apply};
}

/* Record a member's own name and client URLs, unless it has been removed. */
static void
apply_member_publish(ApplyState *apply, const Entry *entry)
{
	const LogOp *op = &entry->op;
	const MemberEntry *member = member_find(apply->draft, op->member.id);
	MemberInfo info;

	if (member == NULL)
		return;
	info = member_info(member);
	info.name = op->member.name;
	info.client_urls = op->member.client_urls;
	member_put(apply->draft, &info);
	persist_member(apply, member_find(apply->draft, info.id));
}

/* Only the table changes here.  The leader makes raft follow it. */
static ErrCode
apply_member_change(ApplyState *apply, const Entry *entry)
{
	ErrCode error = member_check_change(apply->draft, &entry->op);

	if (error == ERR_NONE)
		persist_member(apply, member_change(apply->draft, &entry->op));
	return error;
}

/* Raise the data format.  A new format converts the old state here. */
static ErrCode
apply_format(ApplyState *apply, const FormatOp *op)
{
	const uint32_t before = apply->draft->format;
	const ErrCode error = format_apply(apply->draft, op);

	if (apply->draft->format == before)
		return error;
	Assert(error == ERR_NONE && apply->draft->format == dataformat_newest());
	persist_state(apply, STATE_FORMAT, BYTES_EMPTY);
	/* names may have become qualified, so all credentials are checked again */
	apply->draft->auth_revision++;
	persist_auth(apply, apply->draft);
	apply->has_changed_auth = true;
	valuecipher_note_revocation();
	/* format 9 has another formula for the size of a prefix */
	prefixlimit_recount(apply->draft);
	return ERR_NONE;
}

/* An operation of clav_follow.  Of its parts, only the first can fail. */
static ErrCode
apply_follow(ApplyState *apply, Entry *entry)
{
	const FollowSink sink = {&apply->on_version, persist_lease, apply};
	ErrCode error = follow_check(apply->draft, &entry->op.follow);

	if (error == ERR_NONE && entry->op.kind == LOGOP_FOLLOW_AUTH)
		error = apply_auth(apply, entry);
	if (error != ERR_NONE)
		return error;
	follow_apply(apply->draft, &entry->op.follow, &sink);
	/* until now the clients have used etcd, so the record has missed them */
	if (apply->draft->follow.phase == FOLLOW_PROMOTED)
		apply_to_usage(apply,
					   &(LogOp) {.kind = LOGOP_USAGE_DISCARD,
								 .discard.now_s = entry->op.time_ms / 1000});
	persist_state(apply, STATE_FOLLOW, BYTES_EMPTY);
	return ERR_NONE;
}

/*
 * Raise or clear an alarm.  As in etcd, raising an alarm that is on returns it
 * again, clearing one that is off returns nothing, and neither is an error.
 * The server's own NOSPACE is automatic, and it can clear no other one.
 */
static void
apply_alarm(ApplyState *apply, const Entry *entry)
{
	const LogOp *op = &entry->op;
	uint64_t member_id = op->alarm.member_id;
	uint32_t type = op->alarm.type;
	const uint32_t flag =
		type == ALARM_NO_SPACE && op->identity.kind == IDENTITY_INTERNAL ?
			ALARM_AUTOMATIC :
			0;

	if (type != ALARM_NO_SPACE && type != ALARM_CORRUPT)
		return;
	if (op->alarm.is_on)
		raise_alarm(apply, member_id, type | flag);
	else if (!clear_alarm(apply, member_id, type | flag))
		return;
	if (entry->out != NULL)
		alarm_put_field(entry->out, ALARM_RESPONSE_ALARMS, member_id, type);
}

/* Store an alarm.  A plain NOSPACE takes precedence over an automatic one. */
static void
raise_alarm(ApplyState *apply, uint64_t member_id, uint32_t type)
{
	uint8_t key[ALARM_KEY_BYTES];

	if (type == ALARM_NO_SPACE)
		(void) clear_alarm(apply, member_id, type | ALARM_AUTOMATIC);
	else if ((type & ALARM_AUTOMATIC) != 0 &&
			 alarm_is_on_for(apply->draft, member_id, ALARM_NO_SPACE))
		return;
	if (!alarm_raise(apply->draft, member_id, type))
		return;
	alarm_key(member_id, type, key);
	persist_state(apply, STATE_ALARMS, bytes_make(key, sizeof(key)));
}

/*
 * Remove an alarm, and return false if it was off.  A plain NOSPACE also
 * matches an automatic one.
 */
static bool
clear_alarm(ApplyState *apply, uint64_t member_id, uint32_t type)
{
	uint8_t key[ALARM_KEY_BYTES];

	if (!alarm_clear(apply->draft, member_id, type))
		return type == ALARM_NO_SPACE &&
			   clear_alarm(apply, member_id, type | ALARM_AUTOMATIC);
	alarm_key(member_id, type, key);
	persist_state(apply, STATE_ALARMS, bytes_make(key, sizeof(key)));
	return true;
}

/*
 * Copy value references, fields and trace into store memory, where the backend
 * reads them.  Returns false if there is no memory.
 */
static bool
result_set_body(ApplyResult *result, Bytes refs, Bytes fields, Bytes trace)
{
	const Bytes parts[] = {refs, fields, trace};
	const size_t total = refs.len + fields.len + trace.len;
	uint8_t *at;

	Assert(result->body == NULL);
	if (total == 0)
		return true;
	if (total > UINT32_MAX || (at = store_try_alloc(total)) == NULL)
		return false;
	result->body = at;
	result->body_len = refs.len + fields.len;
	result->trace_len = (uint32_t) trace.len;
	result->nvaluerefs = (uint32_t) (refs.len / sizeof(ValueRef));
	for (size_t i = 0; i < lengthof(parts); i++)
	{
		if (parts[i].len > 0)
			at = mempcpy(at, parts[i].data, parts[i].len);
	}
	return true;
}

/*
 * The entry was carried out, but its response is lost.  The trace is kept, or a
 * client could hide from the audit by asking for a huge response.
 */
static void
result_set_dropped(ApplyResult *result, Bytes trace)
{
	result->error = ERR_RESPONSE_DROPPED;
	(void) result_set_body(result, BYTES_EMPTY, BYTES_EMPTY, trace);
}

static void
count_kv(LogOpKind kind, const MvccCounts *counts)
{
	if (counts->puts > 0)
	{
		counter_add(COUNTER_PUTS, counts->puts);
		counter_add(COUNTER_PUT_BYTES, counts->put_bytes);
	}
	if (counts->deletes > 0)
		counter_add(COUNTER_DELETES, counts->deletes);
	if (counts->ranges > 0)
		counter_add(COUNTER_RANGES, counts->ranges);
	if (kind == LOGOP_TXN)
		counter_add(COUNTER_TXNS, 1);
}

/* ---- rows for the tables ---- */

/*
 * Write the row of an item as it is in the draft, or remove the row if the item
 * is gone.  item_key is empty for a kind without a tree.
 */
static void
persist_state(ApplyState *apply, StateKind kind, Bytes item_key)
{
	const CowTree *tree = statekind_tree(kind, apply->draft);

	persist_item(apply, kind, item_key,
				 tree != NULL ? cowtree_get(tree, item_key) : NULL);
}

/* The same for a caller that has the item, or NULL if it is being removed. */
static void
persist_item(ApplyState *apply, StateKind kind, Bytes item_key,
			 const CowItem *item)
{
	const StateKindInfo *info = &state_kinds[kind];

	apply->record.len = 0;
	if (info->tree_offset == 0 || item != NULL)
		info->save(apply->draft, item, &apply->record);
	persist_row(apply, info->table, statekind_key(kind, item_key, &apply->key),
				buf_bytes(&apply->record));
}

static void
persist_version(void *arg, const KvVersion *kv)
{
	ApplyState *apply = arg;
	uint8_t key[KVRECORD_KEY_BYTES];

	kvrecord_key(kv->mod_revision, kv->sub_revision, key);
	apply->record.len = 0;
	(void) kvrecord_encode(kv, &apply->record);
	persist_row(apply, TABLE_KEY, bytes_make(key, sizeof(key)),
				buf_bytes(&apply->record));
}

static void
persist_version_removed(void *arg, const KvVersion *kv)
{
	ApplyState *apply = arg;
	uint8_t key[KVRECORD_KEY_BYTES];

	Assert(kv->mod_revision > 0);
	apply->nremoved++;
	kvrecord_key(kv->mod_revision, kv->sub_revision, key);
	persist_row(apply, TABLE_KEY, bytes_make(key, sizeof(key)), BYTES_EMPTY);
}

/*
 * Write the row of a lease as it is in the draft, or delete it if the lease is
 * gone.
 */
static void
persist_lease(void *arg, int64_t id)
{
	uint8_t key[LEASE_KEY_BYTES];

	lease_key(id, key);
	persist_state(arg, STATE_LEASES, bytes_make(key, sizeof(key)));
}

static void
persist_member(ApplyState *apply, const MemberEntry *member)
{
	persist_state(apply,
				  member->is_removed ? STATE_REMOVED_MEMBERS : STATE_MEMBERS,
				  cowitem_key(&member->item));
}

/* AuthSink.on_user: write the user's row, or remove it if user is NULL. */
static void
persist_user(void *arg, Bytes name, const UserEntry *user)
{
	persist_item(arg, STATE_USERS, name, user != NULL ? &user->item : NULL);
}

/* AuthSink.on_role: write the role's row, or remove it if role is NULL. */
static void
persist_role(void *arg, Bytes name, const RoleEntry *role)
{
	persist_item(arg, STATE_ROLES, name, role != NULL ? &role->item : NULL);
}

static void
persist_auth(void *arg, const StoreVersion *draft)
{
	persist_state(arg, STATE_AUTH_MODE, BYTES_EMPTY);
	persist_state(arg, STATE_AUTH_REVISION, BYTES_EMPTY);
}

/* Write a row of the table "auth".  An empty record removes the row. */
static void
persist_auth_row(void *arg, Bytes key, Bytes record)
{
	persist_row(arg, TABLE_AUTH, key, record);
}

static void
invalidate_tokens(void *arg, Bytes user)
{
	const SimpleTokenChange change = login_change(arg);

	simpletoken_invalidate_all(&change, user);
}

/* Write a row of a kind in statelist.h.  An empty record removes the row. */
static void
persist_row(ApplyState *apply, TableId table, Bytes key, Bytes record)
{
	Assert(statekind_by_table(table, key) != STATE_KINDS);
	if (record.len == 0)
		apply->persist.remove(apply->persist.arg, table, key);
	else
		apply->persist.put(apply->persist.arg, table, key, record);
}
