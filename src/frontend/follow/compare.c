/*
 * compare.c
 *    Compares two servers, and prints the differences.
 *
 * Keys are compared as clients see them, by Range.  This does not rely on the
 * code that imports etcd's files.  History, leases, users and roles are
 * compared in a new snapshot of each server, because no other call shows
 * password hashes. Values and hashes are never printed.
 */
#include "server.h"

/* libraries */
#include <openssl/sha.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/quote.h"
#include "utils/elog.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "state/lease/lease.h"
#include "state/mvcc/kvrecord.h"

/* this program */
#include "../common/snapinput.h"
#include "follow.h"

/* etcd counts all remaining keys for each page, so pages are large */
#define PAGE_BYTES (16 * 1024 * 1024)
#define FIRST_PAGE_KEYS 64
#define SHOWN_DIFFERENCES 20

/* the kinds of state in which the two servers must agree */
#define COMPARED_KINDS \
	(STATE_BIT(STATE_AUTH_MODE) | STATE_BIT(STATE_AUTH_REVISION) | \
	 STATE_BIT(STATE_REVOKED_CERTS) | STATE_BIT(STATE_PREFIX_LIMITS) | \
	 STATE_BIT(STATE_ROLES) | STATE_BIT(STATE_USERS) | \
	 STATE_BIT(STATE_LEASES) | STATE_BIT(STATE_KEYS))

/* the state of one server */
typedef struct State
{
	SnapFile *file;
	MemContext *mcx;
	int64_t history_after; /* versions up to this revision are left out */
	SnapRecord *records;   /* sorted by kind and key */
	size_t nrecords;
	uint32_t capacity;
	uint64_t counts[STATE_KINDS];
} State;

static bool pages_are_equal(const Etcdserverpb__RangeResponse *a,
							const Etcdserverpb__RangeResponse *b);
static void fetch_state(Side *side, bool is_etcd, State *state);
static bool histories_are_comparable(const StoreVersion *from,
									 const StoreVersion *to, int64_t revision);
static int take_record(void *arg, const SnapRecord *record);
static int order_records(const void *left, const void *right);
static bool states_are_equal(const State *from, const State *to);
static bool records_are_equal(const SnapRecord *from, const SnapRecord *to);
static bool users_are_equal(const SnapRecord *from, const SnapRecord *to);
static void print_record(const SnapRecord *record, int order);
static void print_difference(const char *kind, Bytes name, int order);

/*
 * Compare all keys at a revision, up to the first difference.  Also false if a
 * cluster does not have that revision any more.
 */
bool
compare_keys(Side *from, Side *to, int64_t revision)
{
	Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
	Buf next = {0};
	uint64_t nkeys = 0;
	bool is_equal;

	/* after these reads, both members have the revision */
	(void) side_revision(from);
	(void) side_revision(to);
	request.key = request.range_end = ALL_KEYS;
	request.revision = revision;
	request.serializable = true;
	request.limit = FIRST_PAGE_KEYS;
	for (;;)
	{
		/* Claviger refuses a page that would cost etcd much memory */
		Etcdserverpb__RangeResponse *b = side_range(to, &request);
		Etcdserverpb__RangeResponse *a =
			b != NULL ? side_range(from, &request) : NULL;
		const Side *last = b != NULL ? from : to;

		if (a == NULL &&
			remote_code(last->remote) == REMOTE_RESOURCE_EXHAUSTED &&
			request.limit > 1)
		{
			request.limit /= 2;
			continue;
		}
		if (a == NULL && remote_code(last->remote) != REMOTE_OUT_OF_RANGE)
			side_give_up(last);
		if (a == NULL)
			puts(remote_error(last->remote));
		is_equal = a != NULL && pages_are_equal(a, b);
		if (!is_equal || a->n_kvs == 0)
			break;
		nkeys += a->n_kvs;
		request.key = side_next_page(a, &next);
		request.limit = (int64_t) size_min(
			4 * a->n_kvs, 1 + a->n_kvs * PAGE_BYTES /
								  protobuf_c_message_get_packed_size(&a->base));
	}
	buf_free(&next);
	if (is_equal)
		printf("equal: %" PRIu64 " keys at revision %" PRId64 "\n", nkeys,
			   revision);
	return is_equal;
}

/*
 * True if etcd and Claviger are both at this revision and have the same
 * history, leases, users and roles.  A failed call is FATAL.
 */
bool
compare_snapshots(Side *from, Side *to, int64_t revision)
{
	MemContext *mcx = mcx_create(NULL, "compared records");
	State a = {.mcx = mcx};
	State b = {.mcx = mcx};
	bool is_equal;

	store_create_private();
	fetch_state(to, false, &b);
	fetch_state(from, true, &a);
	/* each server drops compacted versions in its own time */
	a.history_after = b.history_after = a.file->state.compacted_revision;
	is_equal =
		histories_are_comparable(&a.file->state, &b.file->state, revision) &&
		snapfile_scan(a.file, take_record, &a) == 0 &&
		snapfile_scan(b.file, take_record, &b) == 0 && states_are_equal(&a, &b);
	if (is_equal)
		printf("equal: %" PRIu64 " changes in the history, %" PRIu64
			   " leases, %" PRIu64 " users, %" PRIu64 " roles\n",
			   a.counts[STATE_KEYS], a.counts[STATE_LEASES],
			   a.counts[STATE_USERS], a.counts[STATE_ROLES]);
	free(a.records);
	free(b.records);
	snapfile_close(a.file);
	snapfile_close(b.file);
	mcx_destroy(mcx);
	return is_equal;
}

static bool
pages_are_equal(const Etcdserverpb__RangeResponse *a,
				const Etcdserverpb__RangeResponse *b)
{
	for (size_t i = 0; i < size_max(a->n_kvs, b->n_kvs); i++)
	{
		const Mvccpb__KeyValue *x = i < a->n_kvs ? a->kvs[i] : NULL;
		const Mvccpb__KeyValue *y = i < b->n_kvs ? b->kvs[i] : NULL;
		int order =
			x == NULL ? 1 :
			y == NULL ? -1 :
						bytes_compare(as_bytes(x->key), as_bytes(y->key));

		if (order != 0 || x->create_revision != y->create_revision ||
			x->mod_revision != y->mod_revision || x->version != y->version ||
			x->lease != y->lease ||
			!bytes_equal(as_bytes(x->value), as_bytes(y->value)))
		{
			print_difference("key", as_bytes(order > 0 ? y->key : x->key),
							 order);
			if (order == 0 && x->lease != 0 && y->lease == 0)
				puts(
					"if etcd has lost the lease of this key, write the key again");
			return false;
		}
	}
	return true;
}

/*
 * The kind of the server is checked, so that no server is compared with itself.
 */
static void
fetch_state(Side *side, bool is_etcd, State *state)
{
	state->file = snapinput_fetch(&side->options);
	if ((state->file->meta.cluster_id == 0) != is_etcd)
		elog_fatal("\"%s\" is not %s", side->options.endpoint,
				   is_etcd ? "etcd" : "Claviger");
}

/* Prints the reason if they are not. */
static bool
histories_are_comparable(const StoreVersion *from, const StoreVersion *to,
						 int64_t revision)
{
	if (from->kv_revision != revision || to->kv_revision != revision)
		printf("keys were written during the check\n");
	else if (to->compacted_revision > from->compacted_revision)
		printf("history before revision %" PRId64 ": only at --from\n",
			   to->compacted_revision);
	else
		return true;
	return false;
}

/* Keep a copy of a record.  A hash stands for the value of a key. */
static int
take_record(void *arg, const SnapRecord *record)
{
	State *state = arg;
	uint8_t hash[SHA256_DIGEST_LENGTH];
	Buf value = {0};
	KvRecord kv;

	if (!(COMPARED_KINDS & STATE_BIT(record->kind)))
		return 0;
	if (record->kind != STATE_KEYS)
		buf_append(&value, record->value.data, record->value.len);
	else if (kvrecord_read(record->key, record->value, INT64_MAX, &kv) != NULL)
		return EINVAL;
	else if (kv.mod_revision <= state->history_after)
		return 0;
	else
	{
		if (kv.value.len > 0)
			kv.value = bytes_make(SHA256(kv.value.data, kv.value.len, hash),
								  sizeof(hash));
		kv.attribution.time_ms = 0;
		kvrecord_write(&kv, &value);
	}
	array_reserve(NULL, state->records, state->capacity, state->nrecords + 1);
	state->records[state->nrecords++] = (SnapRecord) {
		.kind = record->kind,
		.key = mcx_bytes_dup(state->mcx, record->key),
		.value = mcx_bytes_dup(state->mcx, buf_bytes(&value)),
	};
	state->counts[record->kind]++;
	buf_free(&value);
	return 0;
}

static int
order_records(const void *left, const void *right)
{
	const SnapRecord *a = left;
	const SnapRecord *b = right;

	return a->kind != b->kind ? (int) a->kind - (int) b->kind :
								bytes_compare(a->key, b->key);
}

static bool
states_are_equal(const State *from, const State *to)
{
	uint64_t ndifferences = 0;
	bool auth_differs = false;
	size_t i = 0;
	size_t j = 0;

	while (i < from->nrecords || j < to->nrecords)
	{
		const SnapRecord *a = from->records + i;
		const SnapRecord *b = to->records + j;
		int order = i == from->nrecords ? 1 :
					j == to->nrecords	? -1 :
										  order_records(a, b);

		i += order <= 0;
		j += order >= 0;
		if (order == 0 && records_are_equal(a, b))
			continue;
		/*
		 * An imported user contains the auth revision, so all would be listed.
		 */
		if (order == 0 && a->kind == STATE_USERS && auth_differs)
			continue;
		auth_differs |= order == 0 && state_kinds[a->kind].table == TABLE_AUTH;
		if (ndifferences++ < SHOWN_DIFFERENCES)
			print_record(order > 0 ? b : a, order);
	}
	if (ndifferences > SHOWN_DIFFERENCES)
		printf("and %" PRIu64 " more differences\n",
			   ndifferences - SHOWN_DIFFERENCES);
	return ndifferences == 0;
}

/* The remaining time of a lease does not count. */
static bool
records_are_equal(const SnapRecord *from, const SnapRecord *to)
{
	LeaseRecord a;
	LeaseRecord b;

	if (bytes_equal(from->value, to->value))
		return true;
	if (from->kind == STATE_USERS)
		return users_are_equal(from, to);
	return from->kind == STATE_LEASES &&
		   lease_decode(from->key, from->value, &a) &&
		   lease_decode(to->key, to->value, &b) &&
		   a.granted_sec == b.granted_sec;
}

/*
 * The first login at Claviger replaces etcd's hash by an argon2id hash of the
 * same password.  The two cannot be compared.  But a new password at either
 * server raises its auth revision, and at Claviger the user's credential
 * revision too; both are compared.
 */
static bool
users_are_equal(const SnapRecord *from, const SnapRecord *to)
{
	StoreVersion a = {0};
	StoreVersion b = {0};
	uint8_t text[AUTH_MAX_PHC_BYTES];
	Buf rehashed;
	bool is_equal;

	if (!user_load(&a, from->key, from->value) ||
		!user_load(&b, to->key, to->value) ||
		!bytes_has_prefix(user_phc(auth_user(&b, to->key), text), "$argon2id$"))
		return false;
	buf_init(&rehashed, NULL);
	user_encode_with_phc(auth_user(&a, from->key),
						 user_phc(auth_user(&b, to->key), text), &rehashed);
	is_equal = bytes_equal(buf_bytes(&rehashed), to->value);
	buf_free(&rehashed);
	return is_equal;
}

static void
print_record(const SnapRecord *record, int order)
{
	KvRecord kv;
	LeaseRecord lease;
	char id[32];

	if (record->kind == STATE_KEYS && kvrecord_decode(record->value, &kv))
		print_difference("history of key", kv.key, order);
	else if (record->kind == STATE_LEASES &&
			 lease_decode(record->key, record->value, &lease))
	{
		snprintf(id, sizeof(id), "%016" PRIx64, (uint64_t) lease.id);
		print_difference("lease", bytes_from_cstr(id), order);
	}
	else
		print_difference(state_kinds[record->kind].name, record->key, order);
}

/* Below 0, only --from has the item; above 0, only --to. */
static void
print_difference(const char *kind, Bytes name, int order)
{
	MemContext *mcx = mcx_create(NULL, "difference");

	printf("%s %s: %s\n", kind, quote_text(mcx, name),
		   order < 0 ? "only at --from" :
		   order > 0 ? "only at --to" :
					   "differs");
	mcx_destroy(mcx);
}
