/*
 * t_cost.c
 *    Compares the cost model with the time that apply really takes.
 *
 * Each store is extreme in some dimensions, and each request is applied to each
 * store.  The measured work must stay within TOLERANCE of two figures:
 *
 *  the charge   or the fair queue would let in too many such requests
 *  the bound    a sum of the sizes of request and store, and of the visits
 *               that a transaction is allowed.  A product of two dimensions
 *               exceeds it, even if the estimate knows of that product.
 *
 * Time is CPU time of the thread, in steps that ordinary puts calibrate in the
 * same run.  COST_SCALE=n enlarges stores and requests, and prints all figures.
 */
#include "server.h"

/* system */
#include <time.h>

/* this layer and below */
#include "common/dataformat.h"
#include "common/policy.h"
#include "postmaster/subsystems.h"
#include "state/apply/apply.h"
#include "state/apply/cost.h"
#include "state/mvcc/prefixlimit.h"
#include "state/apply/owners.h"
#include "state/mvcc/valuecipher.h"
#include "state/watch/registry.h"

#include "guc_double.h"

/* what the tests share */
#include "unit_usage.h"

#define TOLERANCE 12
/* a figure counts only if it is exceeded this many times in a row */
#define ATTEMPTS 4
/* for the clock and for cold caches */
#define NOISE_STEPS 200
#define PUT_STEPS 16
#define BYTES_PER_STEP 32
#define MAX_REQUEST_BYTES (1536 * 1024)
#define MAX_VISITS 200000
#define LEASE 7

/* All keys begin with "k", and are attached to one lease. */
typedef struct Store
{
	const char *name;
	uint32_t nkeys;
	uint32_t prefix_bytes; /* that all names share */
	uint32_t ndirectories; /* that no two names share */
	uint32_t value_bytes;
	uint32_t noverwrites;	/* of each key */
	bool is_deleted;		/* and compacted, at the revision of the deletion */
	uint32_t nroles;		/* of the user, and of the lease's owner */
	uint32_t ngrants;		/* that touch each other, spread over the roles */
	uint32_t npolicy_items; /* likewise, in place of the roles */
	uint32_t nlimits;
	uint32_t nwatches;
} Store;

typedef struct Request
{
	const char *name;
	LogOpKind kind;

	/* a transaction repeats a compare, or else op */
	bool compares;
	uint32_t target;
	KvOp op; /* without its keys; a revision stands for the oldest one */
	bool has_long_end;
	uint32_t nesting;
	uint32_t key_steps; /* allowed for each visit; 0: it must visit no key */
} Request;

typedef struct Figures
{
	double ns;
	double charge;
	double bound;
} Figures;

static const Store stores[] = {
	{"many keys", .nkeys = 500},
	{"long names", .nkeys = 16, .prefix_bytes = 32000},
	{"huge names", .nkeys = 2, .prefix_bytes = 500000},
	{"deep names", .nkeys = 50, .ndirectories = 8},
	{"large values", .nkeys = 4, .value_bytes = 100000},
	{"many versions", .nkeys = 2, .noverwrites = 500},
	{"compacted keys", .nkeys = 4000, .is_deleted = true},
	{"many roles", .nkeys = 10, .nroles = 300, .ngrants = 300},
	{"many grants", .nkeys = 500, .ngrants = 500},
	{"short policy", .nkeys = 1000, .npolicy_items = 4},
	{"long policy", .nkeys = 10, .npolicy_items = 120},
	{"many limits", .nkeys = 10, .nlimits = 500},
	{"many watches", .nkeys = 50, .prefix_bytes = 1000, .nwatches = 1000},
};

#define RANGE(...) .op = {KVOP_RANGE, .range = {__VA_ARGS__}}
#define PUT(...) .op = {KVOP_PUT, .put = {__VA_ARGS__}}

static const Request requests[] = {
	{"compare versions", LOGOP_TXN, true, COMPARE_VERSION, .key_steps = 1},
	{"compare values", LOGOP_TXN, true, COMPARE_VALUE, .key_steps = 16},
	{"long range end", LOGOP_TXN, true, COMPARE_VERSION, .has_long_end = true,
	 .key_steps = 1},
	{"ranges", LOGOP_TXN, RANGE(.limit = 0), .key_steps = 3},
	{"counts", LOGOP_TXN, RANGE(.count_only = true)},
	{"old revision", LOGOP_TXN, RANGE(.revision = 1, .count_only = true),
	 .key_steps = 1},
	{"sort by version", LOGOP_TXN,
	 RANGE(.limit = 1, .sort_target = SORT_BY_VERSION), .key_steps = 3},
	{"sort by value", LOGOP_TXN,
	 RANGE(.limit = 1, .sort_target = SORT_BY_VALUE), .key_steps = 20},
	{"nested ranges", LOGOP_TXN, RANGE(.limit = 0),
	 .nesting = LOGOP_MAX_TXN_DEPTH - 1, .key_steps = LOGOP_MAX_TXN_DEPTH},
	{"put", LOGOP_PUT, PUT(.lease = LEASE)},
	{"puts", LOGOP_TXN, PUT(.lease = LEASE, .prev_kv = true)},
	{"put of old value", LOGOP_PUT, PUT(.lease = LEASE, .ignore_value = true)},
	{"record of use", .kind = LOGOP_USAGE},
	{"lease grant", .kind = LOGOP_LEASE_GRANT},
	{"compact", .kind = LOGOP_COMPACT},
	{"delete", .kind = LOGOP_DELETE},
	{"deletes", LOGOP_TXN, .op = {KVOP_DELETE, .delete.prev_kv = true}},
	{"lease revoke", .kind = LOGOP_LEASE_REVOKE},
};

static const Identity server = {.kind = IDENTITY_INTERNAL};
static const uint8_t zeros[MAX_REQUEST_BYTES];

static uint32_t scale;
static double step_ns;

/* the store that is open */
static Store store;
static ApplyState *apply;
static Identity user;
static int64_t oldest_revision;

/* ---- applying ---- */

/* The CPU time of this thread. */
static double
cpu_ns(void)
{
	struct timespec now;

	assert_int_equal(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now), 0);
	return (double) now.tv_sec * 1e9 + (double) now.tv_nsec;
}

/* The log entry of an operation. */
static Bytes
entry_of(const LogOp *op)
{
	Buf entry = {.mcx = mcx};

	logop_encode(op, &entry);
	return buf_bytes(&entry);
}

/* Do what the apply thread does for a client's entry. */
static void
run_entry(Bytes entry)
{
	ApplyResult result;

	apply_batch_begin(apply);
	apply_entry(apply, store_draft()->applied_index + 1, 1, entry, true,
				&result);
	apply_batch_end(apply);
	registry_notify(store_draft());
	if (result.body != NULL)
		store_free(result.body, result.body_len + result.trace_len);
	if (result.error != ERR_TXN_READS_TOO_MUCH &&
		!(store.is_deleted && result.error == ERR_KEY_NOT_FOUND))
		assert_error(result.error, ERR_NONE);
}

/* ---- stores ---- */

/* A name of a role or a short key; they sort by number. */
static Bytes
numbered(uint32_t i)
{
	Buf name = {.mcx = mcx};

	buf_printf(&name, "k%06u", i);
	return buf_bytes(&name);
}

/* The name of key i of the store. */
static Bytes
key_at(uint32_t i)
{
	Buf key = {.mcx = mcx};

	buf_put_u8(&key, 'k');
	buf_append(&key, zeros, store.prefix_bytes);
	buf_printf(&key, "%06u", i);
	for (uint32_t j = 0; j < store.ndirectories; j++)
		buf_printf(&key, "/%014u", j);
	return buf_bytes(&key);
}

/* Part i of n adjacent ranges that cover all keys. */
static KeyRange
part_of(uint32_t i, uint32_t n)
{
	return keyrange_make(i == 0 ? B("k") : numbered(i),
						 i + 1 == n ? B("l") : numbered(i + 1));
}

/* Create the user, and the owner of the lease, with access to all keys. */
static void
add_permissions(void)
{
	const uint32_t nroles = (uint32_t) size_max(store.nroles, 1);
	const uint32_t ngrants = (uint32_t) size_max(store.ngrants, 1);
	Buf policy = {.mcx = mcx};

	add_user("user");
	add_user("owner");
	give_role("user", AUTH_ROLE_COMPACT);
	for (uint32_t i = 0; i < nroles; i++)
	{
		apply_ok(op_role(LOGOP_ROLE_ADD, numbered(i)));
		apply_ok(op_grant(LOGOP_USER_GRANT_ROLE, B("user"), numbered(i)));
		apply_ok(op_grant(LOGOP_USER_GRANT_ROLE, B("owner"), numbered(i)));
	}
	for (uint32_t i = 0; i < ngrants; i++)
		apply_ok((LogOp) {LOGOP_ROLE_GRANT_PERMISSION,
						  .role = {numbered(i % nroles), PERM_READWRITE,
								   part_of(i, ngrants)}});
	for (uint32_t i = 0; i <= store.nlimits; i++)
		assert_int_equal(prefixlimit_set(store_draft(),
										 i == 0 ? B("k") : numbered(i),
										 INT32_MAX),
						 ERR_NONE);
	for (uint32_t i = 0; i < store.npolicy_items; i++)
	{
		KeyRange part = part_of(i, store.npolicy_items);

		policy_begin(&policy, POLICY_REPLACE_ROLES);
		policy_add(&policy, POLICY_ALLOW | POLICY_READ | POLICY_WRITE,
				   part.begin, part.end);
	}
	user = (Identity) {IDENTITY_CN, B("user"), .policy = buf_bytes(&policy)};
	enable_auth();
}

/* A transaction that writes each key of the store once. */
static Bytes
entry_of_all_keys(void)
{
	KvOp *puts = mcx_alloc(mcx, store.nkeys * sizeof(*puts));

	for (uint32_t i = 0; i < store.nkeys; i++)
		puts[i] =
			(KvOp) {KVOP_PUT,
					.put = {key_at(i), {zeros, 1 + store.value_bytes}, LEASE}};
	return entry_of(&(LogOp) {
		LOGOP_TXN, server, .txn = {.nsuccess = store.nkeys, .success = puts}});
}

/* Write the keys and their history. */
static void
add_keys(void)
{
	const Identity owner = {IDENTITY_CN, .user = B("owner")};
	const Bytes puts = entry_of_all_keys();

	run_entry(entry_of(&(LogOp) {LOGOP_LEASE_GRANT,
								 user.policy.len > 0 ? user : owner,
								 .lease = {LEASE, 1000, 10}}));
	run_entry(puts);
	oldest_revision = store_draft()->kv_revision;
	for (uint32_t i = 0; i < store.noverwrites; i++)
		run_entry(puts);
	if (!store.is_deleted)
		return;
	run_entry(entry_of(
		&(LogOp) {LOGOP_DELETE, server, .delete.range = part_of(0, 1)}));
	run_entry(entry_of(&(LogOp) {LOGOP_COMPACT, server,
								 .compact_revision = ++oldest_revision}));
	run_entry(entry_of(&(LogOp) {LOGOP_PUT, server, .put.key = B("z")}));
}

/* Register watches, of which up to 30 contain each key. */
static void
add_watches(void)
{
	Buf ops = {.mcx = mcx};

	for (uint32_t i = 0; i < store.nwatches; i++)
		registry_put_op(&ops, REGISTRY_ADD,
						&(KeyRange) {KEYRANGE_SPAN, key_at(i), key_at(i + 30)});
	/* of a backend that has gone, so they are searched but nobody is woken */
	assert_true(registry_take(1, control_generation(1) + 1, buf_bytes(&ops)));
}

/* Build a store with encrypted values. */
static void
open_store(const Store *wanted)
{
	store = *wanted;
	store.nkeys *= scale;
	mcx = mcx_create(NULL, "test");
	unit_store_open();
	store_draft()->format = DATA_FORMAT_NEWEST;
	assert_true(valuecipher_is_on());
	add_permissions();
	apply = apply_create(&apply_persist_noop, 0);
	registry_init(store_draft());
	add_keys();
	add_watches();
}

/* Free all that open_store() has built. */
static void
close_store(void)
{
	registry_fini();
	apply_destroy(apply);
	unit_store_close();
	mcx_destroy(mcx);
}

/* ---- requests ---- */

/* The work that the bound allows for one operation of a transaction. */
static uint64_t
steps_of_one(const Request *request)
{
	uint64_t nvisits = store.is_deleted ? 0 : store.nkeys;
	bool reads_values = request->target == COMPARE_VALUE ||
						(request->op.kind == KVOP_RANGE &&
						 request->op.range.sort_target == SORT_BY_VALUE);

	if (request->op.kind == KVOP_RANGE && request->op.range.revision > 0)
		nvisits *= 1 + store.noverwrites;
	/* each need reads the policy, and each limit is checked against each put */
	return PUT_STEPS + store.npolicy_items / 2 + store.nlimits / 8 +
		   nvisits * (request->key_steps +
					  (reads_values ? store.value_bytes / 256 : 0));
}

/* How often a transaction repeats its operation: as time and size permit. */
static uint32_t
repeats_of(const Request *request)
{
	size_t bytes = 24 + (request->has_long_end ? store.prefix_bytes : 0) +
				   (request->target == COMPARE_VALUE ? store.value_bytes : 0);
	size_t n = size_min(500, 20000 / steps_of_one(request) + 1) * scale * scale;

	return request->kind == LOGOP_TXN ?
			   (uint32_t) size_min(n, MAX_REQUEST_BYTES / bytes) :
			   1;
}

/* The transaction of a request.  All its compares hold for existing keys. */
static TxnOp
txn_of(const Request *request)
{
	const uint32_t n = repeats_of(request);
	const KeyRange keys = keyrange_make(
		B("k"), request->has_long_end ? key_at(store.nkeys) : B("l"));
	TxnOp txn = {.ncompares = request->compares ? n : 0,
				 .nsuccess = request->compares ? 0 : n,
				 .compares = mcx_alloc(mcx, n * sizeof(CompareOp)),
				 .success = mcx_alloc(mcx, n * sizeof(KvOp))};

	for (uint32_t i = 0; i < txn.ncompares; i++)
		txn.compares[i] =
			(CompareOp) {.range = keys,
						 .result = COMPARE_NOT_EQUAL,
						 .target = request->target,
						 .number = -1,
						 .value = {zeros, request->target == COMPARE_VALUE ?
											  2 + store.value_bytes :
											  0}};
	for (uint32_t i = 0; i < txn.nsuccess; i++)
	{
		KvOp *op = &txn.success[i];

		*op = request->op;
		if (op->kind == KVOP_PUT)
			op->put.key = numbered(i);
		else if (op->kind == KVOP_DELETE)
			op->delete.range = keys;
		else
		{
			op->range.range = keys;
			op->range.revision *= oldest_revision;
		}
	}
	for (uint32_t i = 0; i < request->nesting; i++)
	{
		KvOp *inner = mcx_alloc(mcx, sizeof(*inner));

		*inner = (KvOp) {KVOP_TXN, .txn = txn};
		txn = (TxnOp) {.nsuccess = 1, .success = inner};
	}
	return txn;
}

/* A report of more ranges than the record of use keeps for a user. */
static Bytes
usage_report(void)
{
	Buf reports = {.mcx = mcx};

	for (uint32_t i = 0; i < USAGE_MAX_RANGES + 8; i++)
		put_use(
			&reports, USAGE_OF_USER, user.user, BYTES_EMPTY,
			use_of(USAGE_READ, keyrange_make(numbered(i), BYTES_EMPTY), T0));
	return buf_bytes(&reports);
}

/* The log operation of a request, for the open store. */
static LogOp
op_of(const Request *request)
{
	LogOp op = {.kind = request->kind, .identity = user};

	if (op.kind == LOGOP_TXN)
		op.txn = txn_of(request);
	else if (op.kind == LOGOP_PUT)
	{
		op.put = request->op.put;
		op.put.key = key_at(0);
		op.put.value =
			bytes_make(zeros, op.put.ignore_value ? 0 : 1 + store.value_bytes);
	}
	else if (op.kind == LOGOP_DELETE)
		op.delete = (DeleteOp) {.range = part_of(0, 1)};
	else if (op.kind == LOGOP_COMPACT)
		op.compact_revision = store_draft()->kv_revision;
	else if (op.kind == LOGOP_USAGE)
		op = (LogOp) {LOGOP_USAGE, server, .usage.reports = usage_report()};
	else
		op = (LogOp) {
			op.kind, user,
			.lease = {LEASE + (op.kind == LOGOP_LEASE_GRANT), 1000, 10}};
	return op;
}

/* ---- measuring ---- */

/* The steps that the request may take on the open store. */
static uint64_t
bound_of(const Request *request, size_t entry_bytes)
{
	const StoreVersion *v = store_draft();
	const uint64_t nversions = v->log.end - v->log.first;
	uint64_t steps =
		repeats_of(request) * steps_of_one(request) +
		(entry_bytes + store.value_bytes) / BYTES_PER_STEP +
		(store.nroles + store.ngrants + store.npolicy_items) * PUT_STEPS +
		nversions * 4;

	if (request->kind == LOGOP_DELETE || request->kind == LOGOP_LEASE_REVOKE ||
		request->op.kind == KVOP_DELETE)
		steps += store.nkeys * PUT_STEPS + v->tombstones_due / BYTES_PER_STEP;
	/* the policy is read for one key of the lease in each of its items */
	steps += size_min(store.nkeys, store.npolicy_items) * store.npolicy_items;
	if (request->kind == LOGOP_USAGE)
		steps += entry_bytes * PUT_STEPS;
	return steps;
}

/* Estimate a request and apply it.  The time includes the estimate's own. */
static Figures
measure(const Request *request)
{
	const LogOp op = op_of(request);
	const Bytes entry = entry_of(&op);
	const StoreVersion *v = store_draft();
	const uint64_t bound = bound_of(request, entry.len);
	double begun = cpu_ns();
	uint64_t estimate =
		cost_estimate(v, &op, &(MvccUnapplied) {entry.len, entry.len}, mcx);

	run_entry(entry);
	return (Figures) {cpu_ns() - begun,
					  (double) cost_charge(&op, estimate, entry.len),
					  (double) bound};
}

/* Set step_ns from the time of ordinary puts, as the machine runs right now. */
static void
calibrate(void)
{
	Bytes puts;
	double begun;

	open_store(&(Store) {"ordinary", .nkeys = 1000});
	puts = entry_of_all_keys();
	begun = cpu_ns();
	run_entry(puts);
	step_ns = (cpu_ns() - begun) / store.nkeys / PUT_STEPS;
	close_store();
}

/* Is the work within both figures?  Leaves the store as it was. */
static bool
check_request(const Store *wanted, const Request *request)
{
	for (int attempt = 1;; attempt++)
	{
		const Figures f = measure(request);
		const double of_charge = f.ns / step_ns / (f.charge + NOISE_STEPS);
		const double of_bound = f.ns / step_ns / (f.bound + NOISE_STEPS);
		const bool is_within = of_charge < TOLERANCE && of_bound < TOLERANCE;

		if (!is_within ||
			!(request->compares || request->op.kind == KVOP_RANGE))
		{
			close_store();
			if (!is_within)
				calibrate();
			open_store(wanted);
		}
		if (!is_within && attempt < ATTEMPTS)
			continue;
		if (!is_within || getenv("COST_SCALE") != NULL)
			print_message(
				"%-4s %-14s %-16s %8.2f ms %7.2f of charge %7.2f of bound\n",
				is_within ? "ok" : "OVER", store.name, request->name,
				f.ns / 1e6, of_charge, of_bound);
		return is_within;
	}
}

/* Each request on each store. */
static void
test_work_is_within_charge_and_bound(void **state)
{
	uint32_t nover = 0;

	calibrate();
	print_message("a step takes %.0f ns\n", step_ns);
	for (size_t i = 0; i < lengthof(stores); i++)
	{
		open_store(&stores[i]);
		for (size_t j = 0; j < lengthof(requests); j++)
			nover += !check_request(&stores[i], &requests[j]);
		close_store();
	}
	assert_int_equal(nover, 0);
}

/* Keys may arrive between the estimate and apply. */
static void
test_scan_of_empty_range_is_charged(void **state)
{
	open_store(&(Store) {.name = "empty"});
	for (size_t i = 0; i < lengthof(requests); i++)
	{
		const LogOp op = op_of(&requests[i]);

		assert_true(cost_charge(&op, 0, 0) >=
					MAX_VISITS * requests[i].key_steps / 64);
	}
	close_store();
}

/* A step of the removal after a compaction ends early if the keys are long. */
static void
test_removal_of_long_keys_yields(void **state)
{
	uint64_t before;

	open_store(&(Store) {"long", 8, .prefix_bytes = 500000, .noverwrites = 1});
	run_entry(
		entry_of(&(LogOp) {LOGOP_COMPACT, server,
						   .compact_revision = store_draft()->kv_revision}));
	before = store_draft()->live_bytes;
	while (store_draft()->live_bytes == before)
		assert_true(apply_idle_step(apply));
	assert_true(before - store_draft()->live_bytes < 4 * store.prefix_bytes);
	close_store();
}

/* The response to a transaction that changes nothing. */
static Bytes
response_to(const TxnOp *txn)
{
	Buf out = {.mcx = mcx};
	MvccWrite w;
	bool succeeded;

	mvcc_write_begin(&w, store_draft(), NULL, mcx);
	assert_error(mvcc_txn(&w, txn, &succeeded, &out), ERR_NONE);
	mvcc_write_end(&w);
	return buf_bytes(&out);
}

/* A member that hides compacted keys responds like one that has removed them.
 */
static void
test_hidden_keys_change_no_response(void **state)
{
	TxnOp txn;
	Bytes before;
	size_t used;

	open_store(&(Store) {"compacted", 100, .is_deleted = true});
	for (uint32_t i = 0; i < 3; i++)
		run_entry(
			entry_of(&(LogOp) {LOGOP_PUT, server, .put.key = key_at(i * 9)}));
	oldest_revision = store_draft()->kv_revision;
	run_entry(entry_of(
		&(LogOp) {LOGOP_DELETE, server,
				  .delete.range = keyrange_make(key_at(9), BYTES_EMPTY)}));
	txn = txn_of(&(Request) {"old", LOGOP_TXN, RANGE(.revision = 1)});
	txn.nsuccess = 20;
	used = settled_bytes();
	before = response_to(&txn);
	assert_int_equal(settled_bytes(), used);
	run_entry(entry_of(
		&(LogOp) {LOGOP_COMPACT, server, .compact_revision = oldest_revision}));
	while (apply_idle_step(apply))
		continue;
	assert_int_equal(store_draft()->keys.nitems, 4);
	assert_true(bytes_equal(response_to(&txn), before));
	close_store();
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_work_is_within_charge_and_bound),
		cmocka_unit_test(test_scan_of_empty_range_is_charged),
		cmocka_unit_test(test_removal_of_long_keys_yields),
		cmocka_unit_test(test_hidden_keys_change_no_response),
	};
	int nfailed;

	scale = (uint32_t) unit_number_from("COST_SCALE", 1);
	if (!control_create(
			&(ControlSizes) {.nslots = 2, .max_request_bytes = 65536},
			server_subsystems))
		return 1;
	control_attach_slot(control_claim_slot());
	nfailed = cmocka_run_group_tests(tests, NULL, NULL);
	control_destroy();
	return nfailed;
}
