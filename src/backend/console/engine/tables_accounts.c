/*
 * tables_accounts.c
 *    The table accounts: the postmaster's ledger (storage/ipc/workmem.h).
 *
 * The postmaster publishes one entry for each connection and goes on writing,
 * so a scan copies all entries first and then adds them up.
 */
#include "server.h"

/* lib and utils */
#include "utils/budget.h"

/* this layer and below */
#include "rowaccess.h"
#include "storage/ipc/workmem.h"
#include "tables.h"

/* what the accounts divide among themselves */
typedef enum Resource
{
	RESOURCE_SLOTS, /* of the client listeners */
	RESOURCE_BYTES,
	RESOURCE_COUNT
} Resource;

/* one row */
typedef struct AccountSum
{
	WorkMemAccount account;
	uint32_t first_slot; /* the lowest process slot of its connections */
	uint32_t nconsoles;
	uint32_t nlogins;
	int64_t memory_bytes; /* includes what login slots pay for */
	int64_t wanted_bytes;
	int64_t charged[RESOURCE_COUNT];
} AccountSum;

typedef struct AccountsScan
{
	uint32_t position; /* rows with a lower first_slot have been returned */
	uint32_t next;	   /* index in sums */
	uint32_t nsums;
	AccountSum *sums;				  /* by first_slot; NULL: not read yet */
	int64_t *charged[RESOURCE_COUNT]; /* of all sums, in ascending order */
} AccountsScan;

#define ACCOUNTS_COLUMNS(COLUMN) \
	MEMBER_COLUMN(COLUMN) \
	COLUMN(name, PG_TEXT, NOT_NULL, "The user, or else the client's address.") \
	COLUMN( \
		kind, PG_TEXT, NOT_NULL, \
		"user; address: authentication is not enforced; or unauthenticated: connections without an account.") \
	COLUMN( \
		listener, PG_TEXT, NULLABLE, \
		"Of unauthenticated connections: client, metrics, console or local_console.") \
	COLUMN(connections, PG_INT4, NOT_NULL, \
		   "Client connections that count toward max_connections.") \
	COLUMN(console_connections, PG_INT4, NOT_NULL, \
		   "Connections to the console and the web console.") \
	COLUMN(login_connections, PG_INT4, NOT_NULL, \
		   "Connections in login slots.") \
	COLUMN(memory_bytes, PG_INT8, NOT_NULL, \
		   "Memory that is granted to all of these connections.") \
	COLUMN(wanted_bytes, PG_INT8, NOT_NULL, \
		   "Additional memory that the connections are waiting for.") \
	COLUMN( \
		share_connections, PG_INT4, NULLABLE, \
		"Client connections that the account could have now, if larger accounts gave way; NULL: no account.") \
	COLUMN( \
		share_bytes, PG_INT8, NULLABLE, \
		"Memory that the account could have now, if larger accounts gave way; NULL: no account.") \
	COLUMN( \
		over_share, PG_BOOL, NULLABLE, \
		"The account would lose connections if one more user claimed a full share; NULL: no account.") \
	LABEL_COLUMN(COLUMN)
ROW_DEFINE(AccountsRow, accounts_columns, ACCOUNTS_COLUMNS);

static RowStep accounts_next(RowScan *scan, void *out);
static void read_ledger(AccountsScan *s, MemContext *mcx);
static AccountSum read_entry(uint32_t slot);
static void add_sum(AccountSum *sum, const AccountSum *more);
static int64_t fair_share(const AccountsScan *s, const AccountSum *sum,
						  Resource resource, int64_t capacity);
static bool is_over_share(const AccountsScan *s, const AccountSum *sum,
						  Resource resource, int64_t capacity);
static int compare_accounts(const void *a, const void *b);
static int compare_first_slots(const void *a, const void *b);
static int compare_amounts(const void *a, const void *b);

static const char *const kind_names[] = {
	[ACCOUNT_NONE] = "unauthenticated",
	[ACCOUNT_USER] = "user",
	[ACCOUNT_ADDRESS] = "address",
};

const RowSource table_accounts = {
	.schema = "public",
	.name = "accounts",
	.oid = 20100,
	.comment =
		"Connections, memory and fair share of each user or address, on all members.",
	ROW_COLUMNS(accounts_columns),
	.labels = {{ROW_COLUMN_NUMBER(AccountsRow, label),
				ROW_COLUMN_NUMBER(AccountsRow, name),
				ROW_COLUMN_NUMBER(AccountsRow, kind)}},
	.is_cluster_wide = true,
	.usual_rows = 100,
	.state_bytes = sizeof(AccountsScan),
	.next = accounts_next,
};

/*
 * The next row of accounts.  The position is a process slot and not an index,
 * so that an account that ends between two pages does not shift the others.
 */
static RowStep
accounts_next(RowScan *scan, void *out)
{
	AccountsRow *row = out;
	const WorkMemTotals *totals = workmem_totals();
	AccountsScan *s = scan->state;
	const AccountSum *sum;

	if (s->sums == NULL)
		read_ledger(s, rowsource_scan_memory(scan));
	if (s->next == s->nsums)
		return ROW_END;
	sum = &s->sums[s->next++];
	if (sum->first_slot < s->position ||
		!row_access_account(scan->view, sum->account.kind == ACCOUNT_USER,
							sum->account.name))
		return ROW_HIDDEN;
	scan->rowid = s->position = sum->first_slot + 1;
	row->name = row_bytes(bytes_from_cstr(sum->account.name));
	row->kind = row_literal(kind_names[sum->account.kind]);
	row->connections = row_number(sum->charged[RESOURCE_SLOTS]);
	row->console_connections = row_number(sum->nconsoles);
	row->login_connections = row_number(sum->nlogins);
	row->memory_bytes = row_number(sum->memory_bytes);
	row->wanted_bytes = row_number(sum->wanted_bytes);
	if (sum->account.kind == ACCOUNT_NONE)
	{
		row->listener = row_literal(workmem_pool_name(sum->account.pool));
		return ROW_FOUND;
	}
	row->share_connections = row_number(
		fair_share(s, sum, RESOURCE_SLOTS, totals->max_slots[POOL_CLIENT]));
	row->share_bytes =
		row_number(fair_share(s, sum, RESOURCE_BYTES, totals->shared_bytes));
	row->over_share = row_number(
		is_over_share(s, sum, RESOURCE_SLOTS, totals->max_slots[POOL_CLIENT]) ||
		is_over_share(s, sum, RESOURCE_BYTES, totals->shared_bytes));
	return ROW_FOUND;
}

/* Fill in the scan's arrays, which are allocated in mcx. */
static void
read_ledger(AccountsScan *s, MemContext *mcx)
{
	const uint32_t nslots = control_slots_used();
	uint32_t n = 0;

	s->sums = mcx_alloc(mcx, nslots * sizeof(*s->sums));
	for (uint32_t i = control_sizes()->auxiliary_slots; i < nslots; i++)
		if (control_slot_is_owned((int) i))
			s->sums[n++] = read_entry(i);
	qsort(s->sums, n, sizeof(*s->sums), compare_accounts);
	for (uint32_t i = 0; i < n; i++)
	{
		if (i > 0 && compare_accounts(&s->sums[s->nsums - 1], &s->sums[i]) == 0)
			add_sum(&s->sums[s->nsums - 1], &s->sums[i]);
		else
			s->sums[s->nsums++] = s->sums[i];
	}
	qsort(s->sums, s->nsums, sizeof(*s->sums), compare_first_slots);
	for (Resource resource = 0; resource < RESOURCE_COUNT; resource++)
	{
		int64_t *amounts = mcx_alloc(mcx, nslots * sizeof(*amounts));

		for (uint32_t i = 0; i < s->nsums; i++)
			amounts[i] = s->sums[i].charged[resource];
		qsort(amounts, s->nsums, sizeof(*amounts), compare_amounts);
		s->charged[resource] = amounts;
	}
}

/* The row that the connection in this process slot would have by itself. */
static AccountSum
read_entry(uint32_t slot)
{
	const WorkMemEntry *entry = workmem_entry((int) slot);
	const bool has_slot = entry->grant.has_slot;
	const bool is_in_login = entry->grant.is_in_login;
	AccountSum sum = {
		.account = entry->account,
		.first_slot = slot,
		.nlogins = is_in_login,
		.memory_bytes =
			(int64_t) BUDGET_CONNECTION_BYTES + entry->grant.work_bytes,
		.wanted_bytes = entry->grant.wanted_bytes,
	};

	/* only the postmaster writes an entry, but the name may be torn */
	Assert(sum.account.kind < lengthof(kind_names));
	sum.account.name[sizeof(sum.account.name) - 1] = '\0';
	if (!has_slot)
		return sum;
	sum.nconsoles = sum.account.pool != POOL_CLIENT;
	sum.charged[RESOURCE_SLOTS] = sum.account.pool == POOL_CLIENT;
	sum.charged[RESOURCE_BYTES] =
		sum.memory_bytes - is_in_login * (int64_t) BUDGET_CONNECTION_BYTES;
	return sum;
}

/* Add further connections of the same account. */
static void
add_sum(AccountSum *sum, const AccountSum *more)
{
	if (more->first_slot < sum->first_slot)
		sum->first_slot = more->first_slot;
	sum->nconsoles += more->nconsoles;
	sum->nlogins += more->nlogins;
	sum->memory_bytes += more->memory_bytes;
	sum->wanted_bytes += more->wanted_bytes;
	for (Resource resource = 0; resource < RESOURCE_COUNT; resource++)
		sum->charged[resource] += more->charged[resource];
}

/*
 * The most that this account could hold if all larger ones were cut down to its
 * size.  The other accounts keep what they hold as long as that is less than an
 * even part of the remainder.
 */
static int64_t
fair_share(const AccountsScan *s, const AccountSum *sum, Resource resource,
		   int64_t capacity)
{
	const int64_t *amounts = s->charged[resource];
	int64_t left = capacity > 0 ? capacity : 0;
	int64_t nparts = s->nsums;

	for (uint32_t i = 0; i + 1 < s->nsums; i++, nparts--)
	{
		/* skip the account's own amount */
		const int64_t other =
			amounts[amounts[i] < sum->charged[resource] ? i : i + 1];

		if (other * nparts > left)
			break;
		left -= other;
	}
	Assert(nparts > 0 && left >= 0);
	return left / nparts;
}

/* Would the account exceed its share beside a newcomer of its own size? */
static bool
is_over_share(const AccountsScan *s, const AccountSum *sum, Resource resource,
			  int64_t capacity)
{
	const int64_t held = sum->charged[resource];

	return held > fair_share(s, sum, resource, capacity - held);
}

/*
 * Connections that compare equal share a row.  A user's name is compared too,
 * so that a torn entry cannot show a whole account under another user's name.
 */
static int
compare_accounts(const void *a, const void *b)
{
	const WorkMemAccount *x = &((const AccountSum *) a)->account;
	const WorkMemAccount *y = &((const AccountSum *) b)->account;

	if (x->kind != y->kind)
		return x->kind < y->kind ? -1 : 1;
	if (x->key != y->key)
		return x->key < y->key ? -1 : 1;
	if (x->kind == ACCOUNT_NONE && x->pool != y->pool)
		return x->pool < y->pool ? -1 : 1;
	return x->kind == ACCOUNT_ADDRESS ? 0 : strcmp(x->name, y->name);
}

/* For qsort(). */
static int
compare_first_slots(const void *a, const void *b)
{
	return (int) ((const AccountSum *) a)->first_slot -
		   (int) ((const AccountSum *) b)->first_slot;
}

/* For qsort(). */
static int
compare_amounts(const void *a, const void *b)
{
	const int64_t x = *(const int64_t *) a;
	const int64_t y = *(const int64_t *) b;

	return (x > y) - (x < y);
}
