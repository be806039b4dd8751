/*
 * filter.c
 *    Chooses entries by index, kind, user and keys.
 *
 * An operator who asks who has deleted a key must also find a deletion of a
 * wider range, or one inside a transaction.  So a prefix matches every range
 * that may hold a key with it, and a kind matches the parts of a transaction.
 */
#include "server.h"

/* this program */
#include "filter.h"

static Bytes user_of(const LogOp *op);
static bool accepts_operation(const Filter *filter, const DecodedEntry *entry);
static bool accepts_txn(const Filter *filter, const TxnOp *txn);
static bool accepts_part(const Filter *filter, const KvOp *op);
static bool wants_kind(const Filter *filter, EntryKind kind);
static bool wants_range(const Filter *filter, const KeyRange *range);

bool
filter_accepts(const Filter *filter, const DecodedEntry *entry)
{
	return entry->log->index >= filter->first_index &&
		   entry->log->index <= filter->last_index &&
		   (!filter->has_user ||
			bytes_equal(user_of(&entry->op), filter->user)) &&
		   accepts_operation(filter, entry);
}

/* The server proposes a login, but the login counts as its user's. */
static Bytes
user_of(const LogOp *op)
{
	return op->kind == LOGOP_LOGIN ? op->authenticate.user : op->identity.user;
}

static bool
accepts_operation(const Filter *filter, const DecodedEntry *entry)
{
	const LogOp *op = &entry->op;

	if (op->kind == LOGOP_TXN)
		return accepts_txn(filter, &op->txn);
	if (!wants_kind(filter, entry->kind))
		return false;
	switch (op->kind)
	{
		case LOGOP_PUT:
			return bytes_begin_with(op->put.key, filter->prefix);
		case LOGOP_DELETE:
			return wants_range(filter, &op->delete.range);
		case LOGOP_ROLE_GRANT_PERMISSION:
		case LOGOP_ROLE_REVOKE_PERMISSION:
			return wants_range(filter, &op->role.range);
		case LOGOP_ROLE_LIMIT:
			return bytes_begin_with(op->limit.prefix, filter->prefix) ||
				   bytes_begin_with(filter->prefix, op->limit.prefix);
		default:
			return !filter->has_prefix;
	}
}

static bool
accepts_txn(const Filter *filter, const TxnOp *txn)
{
	bool wants_txn = wants_kind(filter, KIND_LOGOP_TXN);
	bool is_found = wants_txn && !filter->has_prefix;

	for (uint32_t i = 0; wants_txn && !is_found && i < txn->ncompares; i++)
		is_found = wants_range(filter, &txn->compares[i].range);
	for (uint32_t i = 0; !is_found && i < txn->nsuccess; i++)
		is_found = accepts_part(filter, &txn->success[i]);
	for (uint32_t i = 0; !is_found && i < txn->nfailure; i++)
		is_found = accepts_part(filter, &txn->failure[i]);
	return is_found;
}

static bool
accepts_part(const Filter *filter, const KvOp *op)
{
	bool wants_txn = wants_kind(filter, KIND_LOGOP_TXN);

	switch (op->kind)
	{
		case KVOP_RANGE:
			return wants_txn && wants_range(filter, &op->range.range);
		case KVOP_PUT:
			return (wants_txn || wants_kind(filter, KIND_LOGOP_PUT)) &&
				   bytes_begin_with(op->put.key, filter->prefix);
		case KVOP_DELETE:
			return (wants_txn || wants_kind(filter, KIND_LOGOP_DELETE)) &&
				   wants_range(filter, &op->delete.range);
		case KVOP_TXN:
			return accepts_txn(filter, &op->txn);
	}
	return false;
}

static bool
wants_kind(const Filter *filter, EntryKind kind)
{
	return !filter->has_kinds || filter->kinds[kind];
}

/*
 * The range begins among the keys with the prefix, or holds the first of them.
 */
static bool
wants_range(const Filter *filter, const KeyRange *range)
{
	return bytes_begin_with(range->begin, filter->prefix) ||
		   keyrange_contains(range, filter->prefix);
}
