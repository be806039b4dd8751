/*
 * logop.c
 *    Log operations to bytes and back.
 *
 *  entry    := version u8, kind u16, identity, operation
 *  identity := kind u8, user bytes, credential revision varint,
 *              login index varint (if the kind has KIND_HAS_LOGIN),
 *              roles bytes (IDENTITY_MODULE only),
 *              policy bytes (if the kind has KIND_HAS_POLICY)
 *  bytes    := length varint, that many bytes
 *  range    := kind u8, begin bytes, end bytes (KEYRANGE_SPAN only)
 *  flags    := u8, a set bit that has no meaning here is refused
 *  txn      := three counts (varint), compares, success ops, failure ops
 *  op       := KvOpKind u8, then put, range, delete or txn
 *
 * Signed numbers are two's complement in a varint of up to ten bytes.
 *
 * There is exactly one encoding of an operation: numbers have their shortest
 * form, all fields are present, in this order, and nothing follows them.  So an
 * entry that can be decoded has the same bytes when it is encoded again.
 * regress/fuzz/fuzz_logop.c checks this.
 *
 * The encoding of a kind never changes, because members of two releases share
 * one log.  New fields need a new kind, in a new data format (dataformat.h).
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "common/logop.h"
#include "common/policy.h"

/* Versions 1 to 4 have been on disks, and are not used again. */
#define ENTRY_VERSION 5

/* bits in the kind of an identity */
#define KIND_HAS_POLICY 0x80
#define KIND_HAS_LOGIN 0x40
#define KIND_FLAGS (KIND_HAS_POLICY | KIND_HAS_LOGIN)

#define MAX_ROLE_NAME_BYTES 1024 /* AUTH_MAX_NAME_BYTES */

/*
 * The least bytes that a compare, an operation and a checkpoint take: range 2,
 * two numbers, number, value; kind and an empty txn; two numbers.  A count is
 * checked against them before its array is allocated.
 */
#define COMPARE_MIN_BYTES 6
#define KVOP_MIN_BYTES 4
#define CHECKPOINT_MIN_BYTES 2

enum
{
	PUT_PREV_KV = 1,
	PUT_IGNORE_VALUE = 2,
	PUT_IGNORE_LEASE = 4,
	PUT_ALL_FLAGS = 7,

	RANGE_SERIALIZABLE = 1,
	RANGE_KEYS_ONLY = 2,
	RANGE_COUNT_ONLY = 4,
	RANGE_ALL_FLAGS = 7,

	DELETE_PREV_KV = 1,
	DELETE_ALL_FLAGS = 1,

	USER_NO_PASSWORD = 1,
	USER_ALL_FLAGS = 1,

	LOGIN_IS_STORED = 1,
	LOGIN_ALL_FLAGS = 1,

	CHANGE_IS_LEARNER = 1,
	CHANGE_IS_STRICT = 2,
	CHANGE_ALL_FLAGS = 3,

	ALARM_IS_ON = 1,
	ALARM_ALL_FLAGS = 1
};

typedef struct Decoder
{
	Cursor cur;
	MemContext *mcx;

	/*
	 * Bytes of the entry that no count has claimed yet.  Nested transactions
	 * share this number.  So the arrays of all levels together take no more
	 * memory than the size of the entry allows.
	 */
	size_t unclaimed;
} Decoder;

static void put_operation(Buf *out, const LogOp *op);
static void put_member_change(Buf *out, const MemberChangeOp *change);
static void put_txn(Buf *out, const TxnOp *txn, unsigned depth);
static void put_kvops(Buf *out, const KvOp *ops, uint32_t n, unsigned depth);
static void put_put(Buf *out, const PutOp *op);
static void put_range(Buf *out, const RangeOp *op);
static void put_delete(Buf *out, const DeleteOp *op);
static void put_compare(Buf *out, const CompareOp *op);
static void put_checkpoint(Buf *out, const LogOp *op);
static void put_login(Buf *out, const LogOp *op);
static void put_keyrange(Buf *out, const KeyRange *range);
static void put_int(Buf *out, int64_t v);

static bool get_operation(Decoder *d, LogOp *op);
static bool get_trailer(Decoder *d, LogOp *op);
static bool get_member_change(Decoder *d, MemberChangeOp *change);
static bool get_txn(Decoder *d, TxnOp *txn, unsigned depth);
static bool get_kvops(Decoder *d, KvOp **ops, uint32_t n, unsigned depth);
static bool get_kvop(Decoder *d, KvOp *op, unsigned depth);
static bool get_put(Decoder *d, PutOp *op);
static bool get_range(Decoder *d, RangeOp *op);
static bool get_delete(Decoder *d, DeleteOp *op);
static bool get_compare(Decoder *d, CompareOp *op);
static bool get_checkpoint(Decoder *d, LogOp *op);
static bool get_login(Decoder *d, LogOp *op);
static bool get_identity(Decoder *d, Identity *identity);
static bool get_keyrange(Decoder *d, KeyRange *range);
static bool get_bytes(Decoder *d, Bytes *b);
static bool get_flags(Decoder *d, uint8_t all, uint8_t *flags);
static bool get_count(Decoder *d, size_t min_bytes, uint32_t *n);
static bool get_uint32(Decoder *d, uint32_t *v);
static bool get_int(Decoder *d, int64_t *v);
static bool get_time(Decoder *d, int64_t *seconds);
static bool get_uint(Decoder *d, uint64_t *v);

void
logop_encode(const LogOp *op, Buf *out)
{
	Assert(op->kind <= UINT16_MAX);
	buf_put_u8(out, ENTRY_VERSION);
	buf_put_u16(out, (uint16_t) op->kind);
	identity_encode(&op->identity, out);
	put_operation(out, op);
	Assert(op->base_index == 0 || logop_changes_auth(op->kind));
	if (op->base_index > 0)
		buf_put_varint(out, op->base_index);
	if (op->base_index > 0 && op->base_us > 0)
		buf_put_varint(out, op->base_us);
}

LogOpSubmitter
logop_submitter(LogOpKind kind)
{
	static const LogOpSubmitter submitters[] = {
#define LOGOP(symbol, number, name, submitter, format) [symbol] = submitter,
#include "common/logoplist.h"
#undef LOGOP
	};

	return kind < lengthof(submitters) ? submitters[kind] : BY_RAFT_WORKER;
}

uint32_t
logop_format(LogOpKind kind)
{
	static const uint16_t formats[] = {
#define LOGOP(symbol, number, name, submitter, format) [symbol] = format,
#include "common/logoplist.h"
#undef LOGOP
	};

	Assert(kind < lengthof(formats) && formats[kind] != 0);
	return formats[kind];
}

bool
logop_changes_auth(LogOpKind kind)
{
	return (kind >= LOGOP_AUTH_ENABLE &&
			kind <= LOGOP_ROLE_REVOKE_PERMISSION) ||
		   kind == LOGOP_ROLE_LIMIT || kind == LOGOP_AUTH_PERMISSIVE ||
		   kind == LOGOP_USER_GRANT_ROLE_UNTIL || kind == LOGOP_PERMISSIONS;
}

void
identity_encode(const Identity *identity, Buf *out)
{
	Assert(identity->kind <= IDENTITY_MODULE);
	buf_put_u8(out, (uint8_t) identity->kind |
						(identity->login_index != 0 ? KIND_HAS_LOGIN : 0) |
						(identity->policy.len > 0 ? KIND_HAS_POLICY : 0));
	buf_put_bytes(out, identity->user);
	buf_put_varint(out, identity->cred_rev);
	if (identity->login_index != 0)
		buf_put_varint(out, identity->login_index);
	if (identity->kind == IDENTITY_MODULE)
		buf_put_bytes(out, identity->roles);
	if (identity->policy.len > 0)
		buf_put_bytes(out, identity->policy);
}

bool
identity_decode(Bytes *text, Identity *identity)
{
	Decoder d = {.cur = cursor_make(*text)};
	size_t left;

	if (!get_identity(&d, identity))
		return false;
	left = cursor_left(&d.cur);
	*text = bytes_make(text->data + text->len - left, left);
	return true;
}

/* Also refuses trailing bytes, and an entry of another version. */
bool
logop_decode(Bytes data, LogOp *op, MemContext *mcx)
{
	Decoder d = {cursor_make(data), mcx, data.len};
	uint8_t version;
	uint16_t kind;

	memset(op, 0, sizeof(*op));
	if (!cursor_get_u8(&d.cur, &version) || version != ENTRY_VERSION ||
		!cursor_get_u16(&d.cur, &kind))
		return false;
	op->kind = (LogOpKind) kind;
	return get_identity(&d, &op->identity) && get_operation(&d, op) &&
		   get_trailer(&d, op) && cursor_left(&d.cur) == 0;
}

LogOpKind
logop_peek_kind(Bytes data)
{
	Cursor cur = cursor_make(data);
	uint8_t version;
	uint16_t kind;

	if (!cursor_get_u8(&cur, &version) || !cursor_get_u16(&cur, &kind))
		kind = 0;
	return (LogOpKind) kind;
}

Identity
identity_copy(MemContext *mcx, const Identity *identity)
{
	Identity copy = *identity;

	copy.user = mcx_bytes_dup(mcx, identity->user);
	copy.roles = mcx_bytes_dup(mcx, identity->roles);
	copy.policy = mcx_bytes_dup(mcx, identity->policy);
	return copy;
}

void
role_names_add(Buf *roles, Bytes name)
{
	Assert(name.len > 0 && name.len <= MAX_ROLE_NAME_BYTES);
	buf_put_u32(roles, (uint32_t) name.len);
	buf_append(roles, name.data, name.len);
}

/*
 * Are the encoded names complete, of a valid length, and in strictly ascending
 * order?
 */
bool
role_names_are_valid(Bytes roles)
{
	Cursor cur = cursor_make(roles);
	Bytes last = BYTES_EMPTY;

	while (cursor_left(&cur) > 0)
	{
		uint32_t len;
		Bytes name;

		if (!cursor_get_u32(&cur, &len) || len == 0 ||
			len > MAX_ROLE_NAME_BYTES || !cursor_get_raw(&cur, len, &name) ||
			bytes_compare(last, name) >= 0)
			return false;
		last = name;
	}
	return true;
}

void
login_uses_add(Buf *uses, uint64_t index, int64_t age_ms)
{
	Assert(age_ms >= 0);
	buf_put_u64(uses, index);
	buf_put_u64(uses, (uint64_t) age_ms);
}

/* ---- writing ---- */

/* Append the fields that belong to the operation's kind. */
static void
put_operation(Buf *out, const LogOp *op)
{
	switch (op->kind)
	{
		case LOGOP_PUT:
			put_put(out, &op->put);
			break;
		case LOGOP_DELETE:
			put_delete(out, &op->delete);
			break;
		case LOGOP_TXN:
			put_txn(out, &op->txn, 1);
			break;
		case LOGOP_COMPACT:
			put_int(out, op->compact_revision);
			break;
		case LOGOP_LEASE_GRANT:
			put_int(out, op->lease.id);
			put_int(out, op->lease.ttl_sec);
			buf_put_varint(out, op->lease.max_owned);
			break;
		case LOGOP_LEASE_REVOKE:
		case LOGOP_LEASE_RENEW:
			put_int(out, op->lease.id);
			break;
		case LOGOP_LEASE_CHECKPOINT:
			put_checkpoint(out, op);
			break;
		case LOGOP_AUTH_ENABLE:
		case LOGOP_AUTH_DISABLE:
		case LOGOP_AUTH_PERMISSIVE:
		case LOGOP_CORRUPT_CHECK:
		case LOGOP_LOGOUT:
			break;
		case LOGOP_USER_ADD:
			buf_put_bytes(out, op->user.name);
			buf_put_bytes(out, op->user.phc);
			buf_put_u8(out, op->user.no_password ? USER_NO_PASSWORD : 0);
			break;
		case LOGOP_USER_CHANGE_PASSWORD:
			buf_put_bytes(out, op->user.name);
			buf_put_bytes(out, op->user.phc);
			break;
		case LOGOP_USER_DELETE:
			buf_put_bytes(out, op->user.name);
			break;
		case LOGOP_USER_GRANT_ROLE:
		case LOGOP_USER_REVOKE_ROLE:
			buf_put_bytes(out, op->grant.user);
			buf_put_bytes(out, op->grant.role);
			break;
		case LOGOP_ROLE_ADD:
		case LOGOP_ROLE_DELETE:
			buf_put_bytes(out, op->role.name);
			break;
		case LOGOP_ROLE_GRANT_PERMISSION:
			buf_put_bytes(out, op->role.name);
			buf_put_varint(out, op->role.perm_type);
			put_keyrange(out, &op->role.range);
			break;
		case LOGOP_ROLE_REVOKE_PERMISSION:
			buf_put_bytes(out, op->role.name);
			put_keyrange(out, &op->role.range);
			break;
		case LOGOP_ROLE_LIMIT:
			buf_put_bytes(out, op->limit.role);
			buf_put_bytes(out, op->limit.prefix);
			put_int(out, op->limit.max_bytes);
			break;
		case LOGOP_LOGIN:
			put_login(out, op);
			break;
		case LOGOP_LOGINS_USED:
		case LOGOP_LOGINS_EXPIRED:
			buf_put_bytes(out, op->login_uses);
			break;
		case LOGOP_TOKEN_REVOKE:
			buf_append(out, op->authenticate.token_hash, TOKEN_HASH_BYTES);
			break;
		case LOGOP_USER_REHASH:
			buf_put_bytes(out, op->rehash.user);
			buf_put_varint(out, op->rehash.cred_rev);
			buf_put_bytes(out, op->rehash.phc);
			break;
		case LOGOP_MEMBER_PUBLISH:
			buf_put_varint(out, op->member.id);
			buf_put_bytes(out, op->member.name);
			buf_put_bytes(out, op->member.client_urls);
			buf_put_bytes(out, op->member.peer_urls);
			break;
		case LOGOP_MEMBER_ADD:
		case LOGOP_MEMBER_REMOVE:
		case LOGOP_MEMBER_UPDATE:
		case LOGOP_MEMBER_PROMOTE:
			put_member_change(out, &op->change);
			break;
		case LOGOP_ALARM:
			buf_put_u8(out, op->alarm.is_on ? ALARM_IS_ON : 0);
			buf_put_varint(out, op->alarm.member_id);
			buf_put_varint(out, op->alarm.type);
			break;
		case LOGOP_QUOTA_REACHED:
			buf_put_varint(out, op->alarm.member_id);
			break;
		case LOGOP_FORMAT:
			buf_put_varint(out, op->format.number);
			buf_put_varint(out, op->format.nmember_ids);
			break;
		case LOGOP_USER_GRANT_ROLE_UNTIL:
			buf_put_bytes(out, op->grant.user);
			buf_put_bytes(out, op->grant.role);
			put_int(out, op->grant.until_s);
			break;
		case LOGOP_ROLES_EXPIRED:
			put_int(out, op->expired_s);
			break;
		case LOGOP_PERMISSIONS:
			buf_append(out, op->permissions.digest, PERMISSIONS_DIGEST_BYTES);
			buf_put_bytes(out, op->permissions.changes);
			break;
		case LOGOP_USAGE:
			buf_put_bytes(out, op->usage);
			break;
		case LOGOP_USAGE_DISCARD:
			buf_put_bytes(out, op->discard.subjects);
			put_int(out, op->discard.now_s);
			break;
	}
}

static void
put_member_change(Buf *out, const MemberChangeOp *change)
{
	buf_put_varint(out, change->id);
	buf_put_bytes(out, change->peer_urls);
	buf_put_u8(out, (uint8_t) ((change->is_learner ? CHANGE_IS_LEARNER : 0) |
							   (change->is_strict ? CHANGE_IS_STRICT : 0)));
	buf_put_varint(out, change->max_learners);
	buf_put_bytes(out, change->active_voter_ids);
	buf_put_varint(out, change->nsilent);
}

/* depth is 1 for the outermost transaction. */
static void
put_txn(Buf *out, const TxnOp *txn, unsigned depth)
{
	Assert(depth > 0);
	/*
	 * The command layer refuses deeper transactions.  If one gets here all the
	 * same, this process must end: the entry would be committed, and no member
	 * could decode it.
	 */
	if (depth > LOGOP_MAX_TXN_DEPTH)
		elog_fatal("transaction nested deeper than %d levels",
				   LOGOP_MAX_TXN_DEPTH);
	buf_put_varint(out, txn->ncompares);
	buf_put_varint(out, txn->nsuccess);
	buf_put_varint(out, txn->nfailure);
	for (uint32_t i = 0; i < txn->ncompares; i++)
		put_compare(out, &txn->compares[i]);
	put_kvops(out, txn->success, txn->nsuccess, depth);
	put_kvops(out, txn->failure, txn->nfailure, depth);
}

/*
 * Append the operations of one branch of a transaction, each behind its kind.
 */
static void
put_kvops(Buf *out, const KvOp *ops, uint32_t n, unsigned depth)
{
	for (uint32_t i = 0; i < n; i++)
	{
		buf_put_u8(out, (uint8_t) ops[i].kind);
		switch (ops[i].kind)
		{
			case KVOP_RANGE:
				put_range(out, &ops[i].range);
				break;
			case KVOP_PUT:
				put_put(out, &ops[i].put);
				break;
			case KVOP_DELETE:
				put_delete(out, &ops[i].delete);
				break;
			case KVOP_TXN:
				put_txn(out, &ops[i].txn, depth + 1);
				break;
		}
	}
}

static void
put_put(Buf *out, const PutOp *op)
{
	buf_put_bytes(out, op->key);
	buf_put_bytes(out, op->value);
	put_int(out, op->lease);
	buf_put_u8(out, (uint8_t) ((op->prev_kv ? PUT_PREV_KV : 0) |
							   (op->ignore_value ? PUT_IGNORE_VALUE : 0) |
							   (op->ignore_lease ? PUT_IGNORE_LEASE : 0)));
}

static void
put_range(Buf *out, const RangeOp *op)
{
	Assert(op->sort_order <= SORT_DESCEND && op->sort_target <= SORT_BY_VALUE);
	put_keyrange(out, &op->range);
	put_int(out, op->limit);
	put_int(out, op->revision);
	put_int(out, op->min_mod_revision);
	put_int(out, op->max_mod_revision);
	put_int(out, op->min_create_revision);
	put_int(out, op->max_create_revision);
	buf_put_u8(out, (uint8_t) op->sort_order);
	buf_put_u8(out, (uint8_t) op->sort_target);
	buf_put_u8(out, (uint8_t) ((op->serializable ? RANGE_SERIALIZABLE : 0) |
							   (op->keys_only ? RANGE_KEYS_ONLY : 0) |
							   (op->count_only ? RANGE_COUNT_ONLY : 0)));
}

static void
put_delete(Buf *out, const DeleteOp *op)
{
	put_keyrange(out, &op->range);
	buf_put_u8(out, op->prev_kv ? DELETE_PREV_KV : 0);
}

static void
put_compare(Buf *out, const CompareOp *op)
{
	put_keyrange(out, &op->range);
	buf_put_varint(out, op->result);
	buf_put_varint(out, op->target);
	put_int(out, op->number);
	buf_put_bytes(out, op->value);
}

static void
put_checkpoint(Buf *out, const LogOp *op)
{
	buf_put_varint(out, op->checkpoint.n);
	for (uint32_t i = 0; i < op->checkpoint.n; i++)
	{
		put_int(out, op->checkpoint.leases[i].id);
		put_int(out, op->checkpoint.leases[i].remaining_sec);
	}
}

static void
put_login(Buf *out, const LogOp *op)
{
	buf_put_u8(out, op->authenticate.is_stored ? LOGIN_IS_STORED : 0);
	buf_put_bytes(out, op->authenticate.user);
	buf_put_varint(out, op->authenticate.cred_rev);
	buf_append(out, op->authenticate.token_hash, TOKEN_HASH_BYTES);
	buf_put_varint(out, op->authenticate.ttl_sec);
	buf_put_bytes(out, op->authenticate.roles);
	put_int(out, op->authenticate.expires_s);
	put_int(out, op->authenticate.issued_ms);
	buf_put_varint(out, op->authenticate.max_logins);
	buf_put_varint(out, op->authenticate.max_per_user);
}

static void
put_keyrange(Buf *out, const KeyRange *range)
{
	Assert(range->kind <= KEYRANGE_FROM);
	buf_put_u8(out, (uint8_t) range->kind);
	buf_put_bytes(out, range->begin);
	if (range->kind == KEYRANGE_SPAN)
		buf_put_bytes(out, range->end);
}

static void
put_int(Buf *out, int64_t v)
{
	buf_put_varint(out, (uint64_t) v);
}

/* ---- reading ---- */

/*
 * Read the fields that belong to op->kind.  Returns false for an unknown kind
 * too.
 */
static bool
get_operation(Decoder *d, LogOp *op)
{
	uint8_t flags;
	Bytes hash;

	switch (op->kind)
	{
		case LOGOP_PUT:
			return get_put(d, &op->put);
		case LOGOP_DELETE:
			return get_delete(d, &op->delete);
		case LOGOP_TXN:
			return get_txn(d, &op->txn, 1);
		case LOGOP_COMPACT:
			return get_int(d, &op->compact_revision);
		case LOGOP_LEASE_GRANT:
			return get_int(d, &op->lease.id) &&
				   get_int(d, &op->lease.ttl_sec) &&
				   get_uint32(d, &op->lease.max_owned);
		case LOGOP_LEASE_REVOKE:
		case LOGOP_LEASE_RENEW:
			return get_int(d, &op->lease.id);
		case LOGOP_LEASE_CHECKPOINT:
			return get_checkpoint(d, op);
		case LOGOP_AUTH_ENABLE:
		case LOGOP_AUTH_DISABLE:
		case LOGOP_AUTH_PERMISSIVE:
		case LOGOP_CORRUPT_CHECK:
		case LOGOP_LOGOUT:
			return true;
		case LOGOP_USER_ADD:
			if (!get_bytes(d, &op->user.name) || !get_bytes(d, &op->user.phc) ||
				!get_flags(d, USER_ALL_FLAGS, &flags))
				return false;
			op->user.no_password = (flags & USER_NO_PASSWORD) != 0;
			return true;
		case LOGOP_USER_CHANGE_PASSWORD:
			return get_bytes(d, &op->user.name) && get_bytes(d, &op->user.phc);
		case LOGOP_USER_DELETE:
			return get_bytes(d, &op->user.name);
		case LOGOP_USER_GRANT_ROLE:
		case LOGOP_USER_REVOKE_ROLE:
			return get_bytes(d, &op->grant.user) &&
				   get_bytes(d, &op->grant.role);
		case LOGOP_ROLE_ADD:
		case LOGOP_ROLE_DELETE:
			return get_bytes(d, &op->role.name);
		case LOGOP_ROLE_GRANT_PERMISSION:
			return get_bytes(d, &op->role.name) &&
				   get_uint32(d, &op->role.perm_type) &&
				   get_keyrange(d, &op->role.range);
		case LOGOP_ROLE_REVOKE_PERMISSION:
			return get_bytes(d, &op->role.name) &&
				   get_keyrange(d, &op->role.range);
		case LOGOP_ROLE_LIMIT:
			return get_bytes(d, &op->limit.role) &&
				   get_bytes(d, &op->limit.prefix) &&
				   get_int(d, &op->limit.max_bytes);
		case LOGOP_LOGIN:
			return get_login(d, op);
		case LOGOP_LOGINS_USED:
		case LOGOP_LOGINS_EXPIRED:
			return get_bytes(d, &op->login_uses) &&
				   op->login_uses.len % LOGIN_USE_BYTES == 0;
		case LOGOP_TOKEN_REVOKE:
			if (!cursor_get_raw(&d->cur, TOKEN_HASH_BYTES, &hash))
				return false;
			memcpy(op->authenticate.token_hash, hash.data, TOKEN_HASH_BYTES);
			return true;
		case LOGOP_USER_REHASH:
			return get_bytes(d, &op->rehash.user) &&
				   get_uint(d, &op->rehash.cred_rev) &&
				   get_bytes(d, &op->rehash.phc);
		case LOGOP_MEMBER_PUBLISH:
			return get_uint(d, &op->member.id) &&
				   get_bytes(d, &op->member.name) &&
				   get_bytes(d, &op->member.client_urls) &&
				   get_bytes(d, &op->member.peer_urls);
		case LOGOP_MEMBER_ADD:
		case LOGOP_MEMBER_REMOVE:
		case LOGOP_MEMBER_UPDATE:
		case LOGOP_MEMBER_PROMOTE:
			return get_member_change(d, &op->change);
		case LOGOP_ALARM:
			if (!get_flags(d, ALARM_ALL_FLAGS, &flags))
				return false;
			op->alarm.is_on = (flags & ALARM_IS_ON) != 0;
			return get_uint(d, &op->alarm.member_id) &&
				   get_uint32(d, &op->alarm.type);
		case LOGOP_QUOTA_REACHED:
			return get_uint(d, &op->alarm.member_id);
		case LOGOP_FORMAT:
			return get_uint32(d, &op->format.number) &&
				   get_uint(d, &op->format.nmember_ids);
		case LOGOP_USER_GRANT_ROLE_UNTIL:
			return get_bytes(d, &op->grant.user) &&
				   get_bytes(d, &op->grant.role) &&
				   get_time(d, &op->grant.until_s);
		case LOGOP_ROLES_EXPIRED:
			return get_time(d, &op->expired_s);
		case LOGOP_PERMISSIONS:
			if (!cursor_get_raw(&d->cur, PERMISSIONS_DIGEST_BYTES, &hash))
				return false;
			memcpy(op->permissions.digest, hash.data, PERMISSIONS_DIGEST_BYTES);
			return get_bytes(d, &op->permissions.changes);
		case LOGOP_USAGE:
			return get_bytes(d, &op->usage);
		case LOGOP_USAGE_DISCARD:
			return get_bytes(d, &op->discard.subjects) &&
				   get_time(d, &op->discard.now_s);
	}
	return false;
}

/* The optional last fields: a base index and its time. */
static bool
get_trailer(Decoder *d, LogOp *op)
{
	if (cursor_left(&d->cur) == 0)
		return true;
	return logop_changes_auth(op->kind) && get_uint(d, &op->base_index) &&
		   op->base_index > 0 &&
		   (cursor_left(&d->cur) == 0 ||
			(get_uint(d, &op->base_us) && op->base_us > 0));
}

static bool
get_member_change(Decoder *d, MemberChangeOp *change)
{
	uint8_t flags;

	if (!get_uint(d, &change->id) || !get_bytes(d, &change->peer_urls) ||
		!get_flags(d, CHANGE_ALL_FLAGS, &flags))
		return false;
	change->is_learner = (flags & CHANGE_IS_LEARNER) != 0;
	change->is_strict = (flags & CHANGE_IS_STRICT) != 0;
	return get_uint32(d, &change->max_learners) &&
		   get_bytes(d, &change->active_voter_ids) &&
		   get_uint32(d, &change->nsilent);
}

/*
 * Read a transaction.  Its counts are checked against the bytes that are left
 * before anything is allocated.
 */
static bool
get_txn(Decoder *d, TxnOp *txn, unsigned depth)
{
	Assert(depth > 0);
	if (depth > LOGOP_MAX_TXN_DEPTH ||
		!get_count(d, COMPARE_MIN_BYTES, &txn->ncompares) ||
		!get_count(d, KVOP_MIN_BYTES, &txn->nsuccess) ||
		!get_count(d, KVOP_MIN_BYTES, &txn->nfailure))
		return false;
	txn->compares = NULL;
	if (txn->ncompares > 0)
		txn->compares =
			mcx_alloc0(d->mcx, txn->ncompares * sizeof(*txn->compares));
	for (uint32_t i = 0; i < txn->ncompares; i++)
	{
		if (!get_compare(d, &txn->compares[i]))
			return false;
	}
	return get_kvops(d, &txn->success, txn->nsuccess, depth) &&
		   get_kvops(d, &txn->failure, txn->nfailure, depth);
}

static bool
get_kvops(Decoder *d, KvOp **ops, uint32_t n, unsigned depth)
{
	*ops = NULL;
	if (n == 0)
		return true;
	*ops = mcx_alloc0(d->mcx, n * sizeof(**ops));
	for (uint32_t i = 0; i < n; i++)
	{
		if (!get_kvop(d, &(*ops)[i], depth))
			return false;
	}
	return true;
}

/* Read one operation of a transaction, with its kind. */
static bool
get_kvop(Decoder *d, KvOp *op, unsigned depth)
{
	uint8_t kind;

	if (!cursor_get_u8(&d->cur, &kind))
		return false;
	op->kind = (KvOpKind) kind;
	switch (op->kind)
	{
		case KVOP_RANGE:
			return get_range(d, &op->range);
		case KVOP_PUT:
			return get_put(d, &op->put);
		case KVOP_DELETE:
			return get_delete(d, &op->delete);
		case KVOP_TXN:
			return get_txn(d, &op->txn, depth + 1);
	}
	return false;
}

static bool
get_put(Decoder *d, PutOp *op)
{
	uint8_t flags;

	if (!get_bytes(d, &op->key) || !get_bytes(d, &op->value) ||
		!get_int(d, &op->lease) || !get_flags(d, PUT_ALL_FLAGS, &flags))
		return false;
	op->prev_kv = (flags & PUT_PREV_KV) != 0;
	op->ignore_value = (flags & PUT_IGNORE_VALUE) != 0;
	op->ignore_lease = (flags & PUT_IGNORE_LEASE) != 0;
	return true;
}

static bool
get_range(Decoder *d, RangeOp *op)
{
	uint8_t order;
	uint8_t target;
	uint8_t flags;

	if (!get_keyrange(d, &op->range) || !get_int(d, &op->limit) ||
		!get_int(d, &op->revision) || !get_int(d, &op->min_mod_revision) ||
		!get_int(d, &op->max_mod_revision) ||
		!get_int(d, &op->min_create_revision) ||
		!get_int(d, &op->max_create_revision) ||
		!cursor_get_u8(&d->cur, &order) || order > SORT_DESCEND ||
		!cursor_get_u8(&d->cur, &target) || target > SORT_BY_VALUE ||
		!get_flags(d, RANGE_ALL_FLAGS, &flags))
		return false;
	op->sort_order = (SortOrder) order;
	op->sort_target = (SortTarget) target;
	op->serializable = (flags & RANGE_SERIALIZABLE) != 0;
	op->keys_only = (flags & RANGE_KEYS_ONLY) != 0;
	op->count_only = (flags & RANGE_COUNT_ONLY) != 0;
	return true;
}

static bool
get_delete(Decoder *d, DeleteOp *op)
{
	uint8_t flags;

	if (!get_keyrange(d, &op->range) || !get_flags(d, DELETE_ALL_FLAGS, &flags))
		return false;
	op->prev_kv = (flags & DELETE_PREV_KV) != 0;
	return true;
}

static bool
get_compare(Decoder *d, CompareOp *op)
{
	return get_keyrange(d, &op->range) && get_uint32(d, &op->result) &&
		   get_uint32(d, &op->target) && get_int(d, &op->number) &&
		   get_bytes(d, &op->value);
}

/* Read the remaining times of leases. */
static bool
get_checkpoint(Decoder *d, LogOp *op)
{
	uint32_t n;

	if (!get_count(d, CHECKPOINT_MIN_BYTES, &n))
		return false;
	op->checkpoint.n = n;
	op->checkpoint.leases = NULL;
	if (n > 0)
		op->checkpoint.leases =
			mcx_alloc0(d->mcx, n * sizeof(*op->checkpoint.leases));
	for (uint32_t i = 0; i < n; i++)
	{
		LeaseCheckpoint *lease = &op->checkpoint.leases[i];

		if (!get_int(d, &lease->id) || !get_int(d, &lease->remaining_sec))
			return false;
	}
	return true;
}

static bool
get_login(Decoder *d, LogOp *op)
{
	uint8_t flags;
	Bytes hash;

	if (!get_flags(d, LOGIN_ALL_FLAGS, &flags) ||
		!get_bytes(d, &op->authenticate.user) ||
		!get_uint(d, &op->authenticate.cred_rev) ||
		!cursor_get_raw(&d->cur, TOKEN_HASH_BYTES, &hash) ||
		!get_uint32(d, &op->authenticate.ttl_sec) ||
		!get_bytes(d, &op->authenticate.roles) ||
		!role_names_are_valid(op->authenticate.roles) ||
		!get_int(d, &op->authenticate.expires_s) ||
		!get_int(d, &op->authenticate.issued_ms) ||
		!get_uint32(d, &op->authenticate.max_logins) ||
		!get_uint32(d, &op->authenticate.max_per_user) ||
		op->authenticate.max_logins == 0 || op->authenticate.max_per_user == 0)
		return false;
	op->authenticate.is_stored = (flags & LOGIN_IS_STORED) != 0;
	memcpy(op->authenticate.token_hash, hash.data, TOKEN_HASH_BYTES);
	return true;
}

/*
 * Read an identity.  Only a module identity has roles; a bit in the kind says
 * whether a policy follows.
 */
static bool
get_identity(Decoder *d, Identity *identity)
{
	uint8_t kind;

	if (!cursor_get_u8(&d->cur, &kind) ||
		(kind & ~KIND_FLAGS) > IDENTITY_MODULE ||
		!get_bytes(d, &identity->user) || !get_uint(d, &identity->cred_rev))
		return false;
	identity->kind = (IdentityKind) (kind & ~KIND_FLAGS);
	identity->roles = BYTES_EMPTY;
	identity->policy = BYTES_EMPTY;
	identity->login_index = 0;
	if ((kind & KIND_HAS_LOGIN) != 0 &&
		(!get_uint(d, &identity->login_index) || identity->login_index == 0))
		return false;
	if (identity->kind == IDENTITY_MODULE &&
		(!get_bytes(d, &identity->roles) ||
		 !role_names_are_valid(identity->roles)))
		return false;
	return (kind & KIND_HAS_POLICY) == 0 ||
		   (get_bytes(d, &identity->policy) && identity->policy.len > 0 &&
			policy_is_valid(identity->policy));
}

static bool
get_keyrange(Decoder *d, KeyRange *range)
{
	uint8_t kind;

	if (!cursor_get_u8(&d->cur, &kind) || kind > KEYRANGE_FROM ||
		!get_bytes(d, &range->begin))
		return false;
	range->kind = (KeyRangeKind) kind;
	return range->kind != KEYRANGE_SPAN || get_bytes(d, &range->end);
}

/* The length is limited to 32 bits, as in a stored version. */
static bool
get_bytes(Decoder *d, Bytes *b)
{
	uint64_t len;

	return get_uint(d, &len) && len <= UINT32_MAX &&
		   cursor_get_raw(&d->cur, (size_t) len, b);
}

/* Unknown flags are refused. */
static bool
get_flags(Decoder *d, uint8_t all, uint8_t *flags)
{
	return cursor_get_u8(&d->cur, flags) && (*flags & ~all) == 0;
}

/* Read a count of items that take at least min_bytes each. */
static bool
get_count(Decoder *d, size_t min_bytes, uint32_t *n)
{
	Assert(min_bytes > 0);
	if (!get_uint32(d, n) || *n > d->unclaimed / min_bytes)
		return false;
	d->unclaimed -= *n * min_bytes;
	return true;
}

static bool
get_uint32(Decoder *d, uint32_t *v)
{
	uint64_t wide;

	if (!get_uint(d, &wide) || wide > UINT32_MAX)
		return false;
	*v = (uint32_t) wide;
	return true;
}

static bool
get_int(Decoder *d, int64_t *v)
{
	uint64_t bits;

	if (!get_uint(d, &bits))
		return false;
	*v = (int64_t) bits;
	return true;
}

/* Seconds since 1970, up to CLOCK_MAX_S. */
static bool
get_time(Decoder *d, int64_t *seconds)
{
	return get_int(d, seconds) && (uint64_t) *seconds <= CLOCK_MAX_S;
}

/* Accepts only the shortest form, so that an operation has one encoding. */
static bool
get_uint(Decoder *d, uint64_t *v)
{
	return cursor_get_short_varint(&d->cur, v);
}
