/*
 * filter.c
 *    Chooses entries by index, kind, user and keys.
 *
 * An operator who asks who has deleted a key must also find a deletion of a
 * wider range, or one inside a transaction.  So a prefix matches every range
 * that may hold a key with it, and a kind matches the parts of a transaction.
 */
#include "server.h"

/* this layer and below */
#include "authstore/permbatch.h"

/* this program */
#include "filter.h"

static Bytes user_of(const LogOp *op);
static bool accepts_operation(const Filter *filter, const DecodedEntry *entry);
static bool accepts_txn(const Filter *filter, const TxnOp *txn);
static bool accepts_part(const Filter *filter, const KvOp *op);
static bool accepts_statement(const Filter *filter, const PermStatement *s);
static bool wants_target(const Filter *filter, AuthTarget target);
static bool wants_changes(const Filter *filter, Bytes encoded);
static bool wants_prefix(const Filter *filter, Bytes prefix);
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
	bool has_keys = false;

	switch (op->kind)
	{
		case LOGOP_TXN:
			return accepts_txn(filter, &op->txn);
		case LOGOP_PUT:
			has_keys = bytes_begin_with(op->put.key, filter->prefix);
			break;
		case LOGOP_DELETE:
			has_keys = wants_range(filter, &op->delete.range);
			break;
		case LOGOP_ANY_AUTH:
			if (op->kind == LOGOP_STATEMENT)
				return accepts_statement(filter, &op->statement);
			has_keys = wants_target(filter, logop_auth_target(op));
			break;
		case LOGOP_COMPACT:
		case LOGOP_ANY_LEASE:
		case LOGOP_ANY_TOKEN:
		case LOGOP_ANY_USAGE:
		case LOGOP_ANY_FOLLOW:
		case LOGOP_ANY_CLUSTER:
			break;
	}
	return wants_kind(filter, entry->kind) && (has_keys || !filter->has_prefix);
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

/* Like a transaction, a statement is also found by the kinds of its parts. */
static bool
accepts_statement(const Filter *filter, const PermStatement *s)
{
	for (PermPart part = permstatement_parts(s); permstatement_next(&part);)
	{
		const LogOp op = permstatement_part_op(&part);

		if ((wants_kind(filter, KIND_LOGOP_STATEMENT) ||
			 wants_kind(filter, describe_kind_of(op.kind))) &&
			(!filter->has_prefix ||
			 wants_target(filter, logop_auth_target(&op))))
			return true;
	}
	return false;
}

/* Does a change of roles name keys with the filter's prefix? */
static bool
wants_target(const Filter *filter, AuthTarget target)
{
	return (target.range != NULL && wants_range(filter, target.range)) ||
		   (target.prefix != NULL && wants_prefix(filter, *target.prefix)) ||
		   (target.changes != NULL && wants_changes(filter, *target.changes));
}

/* The same for the roles that a file of permissions sets. */
static bool
wants_changes(const Filter *filter, Bytes encoded)
{
	MemContext *mcx = mcx_create(NULL, "changes of permissions");
	PermBatch changes;
	bool is_found = false;

	if (!permbatch_decode(encoded, mcx, &changes))
		changes.nroles = 0;
	for (uint32_t i = 0; i < changes.nroles; i++)
	{
		const RoleDef *role = &changes.roles[i];

		for (uint32_t j = 0; j < role->nperms; j++)
			is_found |= wants_range(filter, &role->perms[j].range);
	}
	mcx_destroy(mcx);
	return is_found;
}

/* Can a key have both this prefix and the filter's? */
static bool
wants_prefix(const Filter *filter, Bytes prefix)
{
	return bytes_begin_with(prefix, filter->prefix) ||
		   bytes_begin_with(filter->prefix, prefix);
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
