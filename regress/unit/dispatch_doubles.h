/*
 * dispatch_doubles.h
 *    What stands around dispatch and command, played by the test.
 *
 * Included once by a test program that links dispatch and command.  The test
 * sets the fields of `world`, sends a message with double_send(), lets the
 * raft worker answer with double_complete() and the authenticator with
 * double_auth_reply(), and looks at the result.  The doubles decide simply:
 * a token is a user's name; a user may touch keys that begin with that name,
 * root everything.  What authorize() was asked is kept, so that a test can see
 * that the right check was made.
 */
#ifndef DISPATCH_DOUBLES_H
#define DISPATCH_DOUBLES_H

#include <unistd.h>

#include "authn/connauth.h"
#include "authn/hba/hba_check.h"
#include "authn/password.h"
#include "authn/sessiontoken.h"
#include "authn/staleness.h"
#include "authn/tokenlookup.h"
#include "authstore/authimport.h"
#include "authstore/authstore.h"
#include "authstore/hashcipher.h"
#include "authstore/permbatch.h"
#include "authstore/permhistory.h"
#include "authstore/readpermlog.h"
#include "authstore/revokedtoken.h"
#include "authstore/simpletoken.h"
#include "authstore/tokenvalid.h"
#include "authstore/usage.h"
#include "authz/denials.h"
#include "backup/snapfile.h"
#include "command/command.h"
#include "common/dataformat.h"
#include "lib/pbwire.h"
#include "net/tls/tls.h"
#include "common/modulewire.h"
#include "request/dispatch/dispatch.h"
#include "request/handler.h"
#include "request/lifecycle.h"
#include "request/usagereport.h"
#include "state/apply/owners.h"
#include "state/apply/predict.h"
#include "state/lease/lease.h"
#include "state/membership/member.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/vlog.h"
#include "state/snapshot/walk.h"
#include "state/watch/watch.h"
#include "storage/ipc/auditfilter.h"
#include "storage/ipc/control.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/procstat_credential.h"
#include "storage/ipc/procstat_watch.h"
#include "storage/ipc/published.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/tokenbucket.h"
#include "storage/ipc/wakeup.h"
#include "storage/ipc/workmem.h"

#include "guc_double.h"

#define TEST_CLUSTER_ID 77
#define TEST_MEMBER_ID 88
#define TEST_TERM 5
#define TEST_REVISION 42
#define TEST_PHC "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$aGFzaGhhc2g"

/* what the test sees of one answer */
typedef struct Answer
{
	int n; /* how often ops->finished was called */
	ErrCode error;
	char text[512];
	int grpc_code;
	uint8_t bytes[65536];
	size_t len;
	size_t body_len;	  /* that was not made into the answer */
	size_t request_bytes; /* memory that the request had taken */
} Answer;

typedef struct World
{
	StoreVersion version;
	RaftStatus raft;
	int pins;
	int64_t quota;

	/* what authorize() was asked last, and how often; answer instead if set */
	AccessOp asked[64];
	uint32_t nasked;
	int nauthorized;
	ErrCode refuse_with;

	/* the ring: the last submission, and answers that wait */
	int nsubmitted;
	SubmitKind kind;
	SessionAuth auth; /* zeros: it had none */
	uint64_t id;
	uint8_t payload[65536];
	size_t payload_len;
	bool ring_is_full;
	int room;			/* full after so many, if not 0 */
	uint64_t withdrawn; /* position of the last; counts from 1 */
	Completion done;
	bool has_done;

	/* the authenticator: the last request, and the reply that waits */
	int nservices;
	ServiceRequest service; /* borrows from service_text */
	MailboxChannel channel;
	uint8_t service_text[MAILBOX_MAX_BYTES];
	char password[64]; /* as it arrived */
	bool is_asked;
	bool has_reply;
	bool has_died;
	Buf reply;
	ErrCode hash_error;

	/* tokens */
	uint64_t generation; /* records of another one are stale */
	bool are_withdrawn;
	Buf prompt_reply;	 /* to the check of a token other than "opaque" */
	uint64_t rate_limit; /* of all users; change the auth revision with it */
	bool is_audited;	 /* a module records all classes of events */
	bool has_events;	 /* the audit's mailbox waits for a reply */
	Buf audit_reply;	 /* empty: it has not come yet */

	/* what mvcc was asked */
	int nranges;
	int ntxns;
	RangeOp range;
	ErrCode range_error;

	uint32_t walk_records;
	uint32_t walk_value_bytes;
	int holds;

	uint64_t counters[COUNTER_COUNT];
	ProcSlot slot;
	char user[SLOT_USER_BYTES];
	Answer answer;
	Request *req; /* of the last double_send(), while pending */

	/* streams: the last message sent, and what the protocol layer says */
	int nmessages;
	uint8_t sent[65536];
	size_t sent_len;
	size_t backlog;
	int nready;

	int nregistered; /* answers for watches */
	MemContext *mcx;
} World;

static World world;

static void double_finished(Request *req);
static void double_auth_reply(const AuthReply *reply);

static void double_message(Request *req, Buf *message);
static size_t double_backlog(const Request *req);
static void double_ready(Request *req);

static const RequestOps double_ops = {
	.finished = double_finished,
	.message = double_message,
	.backlog = double_backlog,
	.ready = double_ready,
};

/* ---- for the test ---- */

/* Returns a reference to the entry of a token. */
static SessionToken *
double_acquire(const char *token)
{
	return sessiontoken_acquire(
		&(Credentials) {.has_token = true, .token = bytes_from_cstr(token)});
}

/* The connection has never shown the token "opaque". */
static void
double_forget_opaque(void)
{
	world.are_withdrawn = true;
	sessiontoken_release(double_acquire("opaque"));
	world.are_withdrawn = false;
}

/* Let the connection have a current record for any token but "opaque". */
static void
double_introduce(const char *token)
{
	SessionToken *entry;

	/* the check of an earlier token must not be in the way */
	while (world.prompt_reply.len > 0)
		requests_on_completions();
	if (token[0] == '\0' || strcmp(token, "opaque") == 0)
		return;
	entry = double_acquire(token);
	if (!sessiontoken_can_act(entry))
		requests_on_completions();
	sessiontoken_release(entry);
}

static void
double_reset(void)
{
	MemContext *mcx = world.mcx;

	/* a request of the test before this one must not be in the way */
	requests_on_completions();
	while (world.is_asked)
		double_auth_reply(NULL);
	double_forget_opaque();
	buf_free(&world.prompt_reply);
	buf_free(&world.audit_reply);
	buf_free(&world.reply);
	mcx_destroy(mcx);
	memset(&world, 0, sizeof(world));
	world.mcx = mcx_create(NULL, "test");
	world.version.kv_revision = TEST_REVISION;
	world.version.auth_revision = 9;
	world.version.format = DATA_FORMAT_NEWEST;
	world.quota = INT64_C(2) << 30;
	atomic_store(&world.raft.cluster_id, TEST_CLUSTER_ID);
	atomic_store(&world.raft.member_id, TEST_MEMBER_ID);
	atomic_store(&world.raft.term, TEST_TERM);
	atomic_store(&world.raft.leader_id, TEST_MEMBER_ID);
	world.raft.conditions = CONDITION_STARTING; /* inverted */
	atomic_store(&world.raft.reads_are_local, true);
	guc_max_txn_ops = 128;
	guc_max_request_bytes = 1572864;
	guc_auth_token = "simple";
}

static UNUSED Request *
double_request(RpcId id, const char *token)
{
	Request *req = request_create(world.mcx, rpc_info(id), &double_ops, &world);

	if (token != NULL)
	{
		double_introduce(token);
		req->protocol.credentials.has_token = true;
		req->protocol.credentials.token = bytes_from_cstr(token);
	}
	world.answer = (Answer) {0};
	world.req = req;
	return req;
}

/* A change of users or roles is submitted only after some loop iterations. */
static void
double_run_for_auth_change(void)
{
	while (requests_next_expiry_ms() == 0 && world.answer.n == 0 &&
		   world.req->wait.proposal != NULL)
		requests_expire(0);
}

/* the whole road with bytes; token NULL: none */
static UNUSED void
double_send_bytes(RpcId id, const char *token, Bytes message)
{
	dispatch_request(double_request(id, token), message);
	double_run_for_auth_change();
}

static UNUSED void
double_send(RpcId id, const char *token, const void *message)
{
	size_t size = protobuf_c_message_get_packed_size(message);
	uint8_t *bytes = xmalloc(size);

	protobuf_c_message_pack(message, bytes);
	double_send_bytes(id, token, bytes_make(bytes, size));
	free(bytes);
}

/* the raft worker answers what was submitted last */
static UNUSED void
double_complete(const Completion *done)
{
	world.done = *done;
	if (world.done.request_id == 0)
		world.done.request_id = world.id;
	world.has_done = true;
	requests_on_completions();
}

/* the authenticator answers; NULL: it dies */
static void
double_auth_reply(const AuthReply *reply)
{
	world.reply.len = 0;
	world.has_died = reply == NULL;
	if (reply != NULL)
		authmsg_encode_reply(reply, &world.reply);
	world.has_reply = true;
	requests_on_completions();
}

static UNUSED void
double_hash_done(void)
{
	if (world.hash_error != ERR_NONE)
		double_auth_reply(&(AuthReply) {.error = world.hash_error});
	else
		double_auth_reply(&(AuthReply) {.text = BYTES_LITERAL(TEST_PHC)});
	double_run_for_auth_change();
}

static void
double_finished(Request *req)
{
	Answer *answer = &world.answer;
	const char *text = req->response.error_text != NULL ?
						   req->response.error_text :
						   err_info(req->response.error)->text;

	answer->n++;
	answer->error = req->response.error;
	answer->grpc_code = req->response.error_grpc_code != -1 ?
							req->response.error_grpc_code :
							err_info(req->response.error)->grpc_code;
	snprintf(answer->text, sizeof(answer->text), "%s", text);
	answer->len = size_min(req->response.encoded.len, sizeof(answer->bytes));
	if (answer->len > 0)
		memcpy(answer->bytes, req->response.encoded.data, answer->len);
	answer->body_len = req->response.body.len;
	answer->request_bytes = mcx_total_bytes(req->mcx);
	world.req = NULL;
	request_destroy(req);
}

/* each message of a stream takes the place of the one before */
static void
double_message(Request *req, Buf *message)
{
	world.nmessages++;
	world.sent_len = size_min(message->len, sizeof(world.sent));
	memcpy(world.sent, message->data, world.sent_len);
	message->len = 0;
}

static size_t
double_backlog(const Request *req)
{
	return world.backlog;
}

static void
double_ready(Request *req)
{
	world.nready++;
}

/* the operation that was submitted last */
static UNUSED LogOp
double_submitted_op(void)
{
	LogOp op;
	bool ok = logop_decode(bytes_make(world.payload, world.payload_len), &op,
						   world.mcx);

	if (!ok)
		abort();
	return op;
}

/* ---- utils/guc ---- */

int64_t
guc_effective_quota(void)
{
	return world.quota;
}

/* ---- storage ---- */

const StoreVersion *
store_pin(void)
{
	world.pins++;
	return &world.version;
}

void
store_unpin(void)
{
	world.pins--;
}

RaftStatus *
raftstatus_get(void)
{
	return &world.raft;
}

int64_t
raftstatus_quota_bytes(void)
{
	return guc_effective_quota();
}

uint64_t
raftstatus_capacity_bytes(void)
{
	return (uint64_t) guc_effective_quota();
}

uint64_t
raftstatus_used_bytes(const StoreVersion *v)
{
	return store_bytes_in_use(v);
}

bool
raftstatus_is_full_for_users(const StoreVersion *v)
{
	return false;
}

ConditionSet
raftstatus_member_conditions(const MemberStatus *member)
{
	return 0;
}

void
control_allow_write(void *at, size_t bytes)
{
}

void
control_hide(void *at, size_t bytes)
{
}

ProcSlot *
control_self(void)
{
	return &world.slot;
}

void
control_set_user(const char *user)
{
	snprintf(world.user, sizeof(world.user), "%s", user);
}

void
counter_add(CounterId id, uint64_t n)
{
	world.counters[id] += n;
}

void
traffic_add(Bytes user, TrafficCounter counter, uint64_t n)
{
}

void
workmem_announce(int64_t message_bytes)
{
}

bool
workmem_can_fit(size_t bytes)
{
	return true;
}

bool
workmem_is_short(void)
{
	return false;
}

void
control_note_watches(int change)
{
}

void
stat_add(uint32_t cell, uint64_t n)
{
}

uint64_t
stat_get(uint32_t cell)
{
	return 0;
}

void
stat_observe(uint32_t cell, int64_t us)
{
}

void
stat_get_times(uint32_t cell, HistogramValues *values)
{
	*values = (HistogramValues) {.sum_us = 0};
}

bool
guc_metrics_are_extensive(void)
{
	return false;
}

bool
ring_submit(SubmitKind kind, uint64_t request_id, Bytes payload)
{
	if (world.ring_is_full)
		return false;
	world.ring_is_full = world.room > 0 && --world.room == 0;
	world.nsubmitted++;
	world.auth = (SessionAuth) {0};
	if (kind == SUBMIT_AUTHORIZED)
	{
		const size_t head = sizeof(world.auth) + 1;

		memcpy(&world.auth, payload.data, sizeof(world.auth));
		kind = (SubmitKind) payload.data[head - 1];
		payload = bytes_make(payload.data + head, payload.len - head);
	}
	world.kind = kind;
	world.id = request_id;
	world.payload_len = size_min(payload.len, sizeof(world.payload));
	if (world.payload_len > 0)
		memcpy(world.payload, payload.data, world.payload_len);
	return true;
}

bool
authorize_read_since(const StoreVersion *v, uint64_t since,
					 const Identity *identity, const KeyRange *range)
{
	return true;
}

uint64_t
ring_last_position(void)
{
	return (uint64_t) world.nsubmitted;
}

void
ring_withdraw(uint64_t position, uint64_t request_id)
{
	world.withdrawn = position;
}

bool
ring_completion_next(Completion *completion)
{
	if (!world.has_done)
		return false;
	*completion = world.done;
	return true;
}

void
ring_completion_done(void)
{
	world.has_done = false;
}

/* what a snapshot or a hash walks over: world.walk_records, all alike */
const StoreVersion *
store_hold(StoreHold *hold)
{
	world.holds++;
	hold->version = &world.version;
	return hold->version;
}

void
store_hold_note_progress(const StoreHold *hold, int64_t credit_ms)
{
}

bool
store_hold_is_too_old(const StoreHold *hold)
{
	return false;
}

bool
store_reads_too_old(void)
{
	return false;
}

void
store_release(StoreHold *hold)
{
	if (hold->version != NULL)
		world.holds--;
	hold->version = NULL;
}

void
snapshot_walk_begin(SnapshotWalk *walk, const StoreVersion *v, int64_t revision,
					bool keys_only)
{
	*walk = (SnapshotWalk) {.v = v, .revision = revision};
	buf_init(&walk->record, NULL);
	memset(buf_reserve(&walk->record, world.walk_value_bytes + 1), 'v',
		   world.walk_value_bytes);
	walk->record.len = world.walk_value_bytes;
	walk->cursor.depth = world.walk_records;
}

bool
snapshot_walk_next(SnapshotWalk *walk, SnapRecord *record)
{
	if (walk->cursor.depth == 0)
		return false;
	walk->cursor.depth--;
	*record = (SnapRecord) {.kind = STATE_KEYS,
							.key = BYTES_LITERAL("k"),
							.value = buf_bytes(&walk->record)};
	return true;
}

void
snapshot_walk_end(SnapshotWalk *walk)
{
	buf_free(&walk->record);
}

uint32_t
snapshot_hash_add(uint32_t hash, const SnapRecord *record)
{
	return hash + 1;
}

/* ---- watch ---- */

void
watch_registered(const Completion *done)
{
	world.nregistered++;
}

/* none of what these tests ask watches a key; kv/watch.t and t_watch.c do */
void
watch_start(Watch *watch, const StoreVersion *v)
{
}

void
watch_stop(Watch *watch)
{
}

void
watch_go_on(const void *owner)
{
}

bool
watch_is_synced(const Watch *watch)
{
	return false;
}

void
watch_request_iteration(void)
{
}

void
watch_set_iteration_end(void (*fn)(const StoreVersion *v))
{
}

/* ---- keys: there are none ---- */

ErrCode
mvcc_range_part(const StoreVersion *v, const RangeOp *op, RangePart *part,
				uint64_t max_keys, int64_t deadline_ms, Buf *out)
{
	part->nkeys = 0;
	part->is_last = true;
	return ERR_NONE;
}

const KvVersion *
mvcc_get(const StoreVersion *v, Bytes key, int64_t revision)
{
	return NULL;
}

bool
mvcc_put_kv_field(Buf *out, unsigned field, const KvVersion *kv, bool keys_only)
{
	return true;
}

size_t
valueref_len(const ValueRef *ref)
{
	return 0;
}

bool
valueref_read(const ValueRef *ref, size_t n, Buf *out)
{
	return true;
}

/* the log is empty */
uint64_t
vlog_seek(const VersionLog *log, int64_t revision)
{
	return 0;
}

const KvVersion *
vlog_get(const VersionLog *log, uint64_t position)
{
	abort();
}

const KvVersion *
vlog_previous(const VersionLog *log, const KvVersion *kv)
{
	return NULL;
}

/* trees: root points to an array of items */
const CowItem *
cowtree_seek(const CowTree *tree, CowCursor *cursor, Bytes key)
{
	cursor->path[0].node = tree->root;
	cursor->path[0].slot = 0;
	cursor->depth = (uint32_t) tree->nitems;
	return tree->nitems == 0 ? NULL : *(const CowItem *const *) tree->root;
}

const CowItem *
cowtree_next(CowCursor *cursor)
{
	const CowItem *const *items = (const void *) cursor->path[0].node;

	cursor->path[0].slot++;
	return cursor->path[0].slot < cursor->depth ? items[cursor->path[0].slot] :
												  NULL;
}

/* ---- auth ---- */

/* "opaque" is a token that only the authenticator can judge */
bool
tokenlookup_find(const StoreVersion *v, Bytes token, const TokenLookupOps *ops,
				 AuthReply *reply)
{
	*reply = (AuthReply) {
		.identity = {.kind = IDENTITY_TOKEN, .user = token},
		.auth.check_generation = world.generation,
	};
	return !bytes_equal_cstr(token, "opaque");
}

bool
token_is_valid(const StoreVersion *v, const Identity *identity,
			   const UserEntry **user)
{
	if (user != NULL)
		*user = auth_user(v, identity->user);
	return !world.are_withdrawn && !bytes_equal_cstr(identity->user, "bad");
}

const SimpleToken *
simpletoken_find(const StoreVersion *v, uint64_t index)
{
	return NULL;
}

bool
hba_permits_token(const StoreVersion *v, const HbaOrigin *origin,
				  const Identity *identity)
{
	return true;
}

Identity
connauth_own_identity(void)
{
	return (Identity) {.kind = IDENTITY_CN, .user = BYTES_LITERAL("alice")};
}

uint64_t
sessionauth_generation(uint64_t reload_generation)
{
	return world.generation;
}

bool
sessionauth_is_stale(const StoreVersion *v, const Identity *identity,
					 const SessionAuth *auth)
{
	return auth->check_generation != world.generation;
}

int64_t
sessionauth_deadline_ms(const SessionAuth *auth)
{
	return -1;
}

uint64_t
sessionauth_roles_digest(const StoreVersion *v, const Identity *identity)
{
	return 1;
}

HbaOrigin
connauth_origin(int slot)
{
	return (HbaOrigin) {.is_local = true};
}

int
control_own_slot(void)
{
	return 0;
}

uint64_t
control_reload_generation(void)
{
	return 0;
}

bool
wakeup_await(int64_t until_ms)
{
	return false;
}

static bool
double_may_touch(Bytes user, Bytes key)
{
	return key.len >= user.len && memcmp(key.data, user.data, user.len) == 0;
}

/* ---- leases: there are none ---- */

const LeaseEntry *
lease_find(const StoreVersion *v, int64_t id)
{
	return NULL;
}

const LeaseEntry *
lease_find_since(const StoreVersion *v, int64_t id, int64_t revision)
{
	return lease_find(v, id);
}

uint64_t
lease_nkeys(const LeaseEntry *lease)
{
	return 0;
}

bool
lease_exists(const StoreVersion *v, int64_t id)
{
	return false;
}

const KvVersion *
lease_keys_seek(const LeaseEntry *lease, LeaseKeyCursor *cursor, Bytes key)
{
	return NULL;
}

const KvVersion *
lease_keys_next(LeaseKeyCursor *cursor)
{
	return NULL;
}

ErrCode
authorize(const StoreVersion *v, const Identity *identity,
		  const AccessList *list)
{
	world.nauthorized++;
	world.nasked = list->n;
	for (uint32_t i = 0; i < list->n && i < lengthof(world.asked); i++)
		world.asked[i] = list->ops[i];
	if (world.refuse_with != ERR_NONE)
		return world.refuse_with;
	if (list->n == 0)
		return ERR_PERMISSION_DENIED;
	if (!v->auth_enabled)
		return ERR_NONE;
	for (uint32_t i = 0; i < list->n; i++)
	{
		const AccessOp *op = &list->ops[i];

		if (op->need == NEED_NOBODY)
			continue;
		if (identity->user.len == 0)
			return ERR_USER_EMPTY;
		if (op->need == NEED_IDENTITY ||
			bytes_equal_cstr(identity->user, "root"))
			continue;
		if ((op->need == NEED_READ || op->need == NEED_WRITE) &&
			double_may_touch(identity->user, op->range.begin))
			continue;
		if ((op->need == NEED_SELF_OR_ADMIN || op->need == NEED_ROLE_OR_ADMIN ||
			 op->need == NEED_SELF_OR_AUDITOR ||
			 op->need == NEED_ROLE_OR_AUDITOR) &&
			bytes_equal(op->name, identity->user))
			continue;
		return ERR_PERMISSION_DENIED;
	}
	return ERR_NONE;
}

void
required_init(AccessList *list, MemContext *mcx)
{
	*list = (AccessList) {.mcx = mcx};
}

static void
double_access(AccessList *list, AccessOp op)
{
	if (list->n == list->cap)
	{
		uint32_t cap = list->cap == 0 ? 8 : list->cap * 2;

		list->ops = mcx_grow(list->mcx, list->ops, list->n * sizeof(op),
							 cap * sizeof(op));
		list->cap = cap;
	}
	list->ops[list->n++] = op;
}

void
required_add(AccessList *list, AccessNeed need)
{
	double_access(list, (AccessOp) {.need = need});
}

void
required_add_range(AccessList *list, AccessNeed need, const KeyRange *range)
{
	double_access(list, (AccessOp) {.need = need, .range = *range});
}

void
required_add_lease(AccessList *list, AccessNeed need, int64_t lease)
{
	double_access(list, (AccessOp) {.need = need, .lease = lease});
}

void
required_add_name(AccessList *list, AccessNeed need, Bytes name)
{
	double_access(list, (AccessOp) {.need = need, .name = name});
}

static void double_access_txn(AccessList *list, const TxnOp *txn);

void
required_add_kvop(AccessList *list, const KvOp *op)
{
	switch (op->kind)
	{
		case KVOP_RANGE:
			double_access(
				list, (AccessOp) {.need = NEED_READ, .range = op->range.range});
			break;
		case KVOP_PUT:
			double_access(list, (AccessOp) {.need = NEED_WRITE,
											.range = keyrange_make(
												op->put.key, BYTES_EMPTY)});
			break;
		case KVOP_DELETE:
			double_access(list, (AccessOp) {.need = NEED_WRITE,
											.range = op->delete.range});
			break;
		case KVOP_TXN:
			double_access_txn(list, &op->txn);
			break;
	}
}

static void
double_access_txn(AccessList *list, const TxnOp *txn)
{
	uint32_t before = list->n;

	for (uint32_t i = 0; i < txn->ncompares; i++)
		double_access(list, (AccessOp) {.need = NEED_READ,
										.range = txn->compares[i].range});
	for (uint32_t i = 0; i < txn->nsuccess; i++)
		required_add_kvop(list, &txn->success[i]);
	for (uint32_t i = 0; i < txn->nfailure; i++)
		required_add_kvop(list, &txn->failure[i]);
	if (list->n == before)
		required_add(list, NEED_IDENTITY);
}

void
required_add_logop(AccessList *list, const LogOp *op)
{
	KvOp kvop;

	switch (op->kind)
	{
		case LOGOP_PUT:
			kvop = (KvOp) {.kind = KVOP_PUT, .put = op->put};
			required_add_kvop(list, &kvop);
			break;
		case LOGOP_DELETE:
			kvop = (KvOp) {.kind = KVOP_DELETE, .delete = op->delete};
			required_add_kvop(list, &kvop);
			break;
		case LOGOP_TXN:
			double_access_txn(list, &op->txn);
			break;
		default:
			required_add(list, NEED_ADMIN);
	}
}

/* users: alice (password, role r1), nopass; both with cred_rev 7 */
static UserEntry double_alice = {.cred_rev = 7};
static UserEntry double_nopass = {.cred_rev = 7, .attrs.no_password = true};
static RoleEntry double_role;

const UserEntry *
auth_user(const StoreVersion *v, Bytes name)
{
	if (bytes_equal_cstr(name, "alice"))
		return &double_alice;
	return bytes_equal_cstr(name, "nopass") ? &double_nopass : NULL;
}

const RoleEntry *
auth_role(const StoreVersion *v, Bytes name)
{
	return bytes_equal_cstr(name, "r1") || bytes_equal_cstr(name, "root") ?
			   &double_role :
			   NULL;
}

uint64_t
identity_rate_limit(const StoreVersion *v, const Identity *identity)
{
	return world.rate_limit;
}

/* A user with a limit is always an hour in debt. */
int64_t
tokenbucket_take(TokenBucketKey key, uint64_t n, int64_t now_us)
{
	return now_us + INT64_C(3600000000);
}

void
tokenbucket_put_back(TokenBucketKey key, int64_t now_us)
{
}

Bytes
user_encrypted_phc(const UserEntry *user)
{
	return BYTES_EMPTY;
}

void
hashcipher_list_add(Buf *list, uint64_t nonce, Bytes encrypted)
{
}

/* a file that has only the values of the walk; empty ones take time */
struct SnapWriter
{
	SnapshotWalk walk;
	Buf *out;
};

SnapWriter *
snapwriter_create(const SnapContent *content, Buf *out)
{
	SnapWriter *w = xmalloc(sizeof(*w));

	snapshot_walk_begin(&w->walk, content->v, 0, false);
	w->out = out;
	buf_put_u8(out, 0);
	return w;
}

bool
snapwriter_lacks_key(const SnapWriter *w)
{
	return false;
}

bool
snapwriter_step(SnapWriter *w)
{
	SnapRecord record;

	if (!snapshot_walk_next(&w->walk, &record))
		return false;
	if (world.walk_value_bytes == 0)
		usleep(1);
	buf_append(w->out, record.value.data, record.value.len);
	return true;
}

void
snapwriter_destroy(SnapWriter *w)
{
	if (w != NULL)
		snapshot_walk_end(&w->walk);
	free(w);
}

RoleNameCursor
user_roles(const UserEntry *user)
{
	static const uint8_t one;

	return (RoleNameCursor) {&one, &one + 1};
}

bool
role_names_next(RoleNameCursor *cursor, Bytes *name)
{
	if (cursor->pos == cursor->end)
		return false;
	cursor->pos = cursor->end;
	*name = BYTES_LITERAL("r1");
	return true;
}

bool
auth_role_is_predefined(Bytes role)
{
	return false;
}

void
role_perms_begin(const RoleEntry *role, RolePermCursor *cursor)
{
	cursor->item = (const void *) "";
}

bool
role_perms_next(RolePermCursor *cursor, uint32_t *perm_type, KeyRange *range)
{
	if (cursor->item == NULL)
		return false;
	cursor->item = NULL;
	*perm_type = PERM_WRITE;
	*range = keyrange_make(BYTES_LITERAL("k"), BYTES_LITERAL("m"));
	return true;
}

bool
password_phc_is_valid(Bytes phc)
{
	return bytes_equal_cstr(phc, TEST_PHC);
}

bool
password_is_bcrypt(Bytes text)
{
	return text.len > 2 && memcmp(text.data, "$2", 2) == 0;
}

void
mailbox_send(MailboxChannel channel, Bytes request)
{
	ServiceRequest service;
	AuthReply reply;

	if (channel == MAILBOX_TOKENS && service_decode(request, &service) &&
		tokenlookup_find(NULL, service.check.credential, NULL, &reply))
	{
		authmsg_encode_reply(&reply, &world.prompt_reply);
		return;
	}
	if (channel == MAILBOX_AUDIT)
	{
		world.has_events = true;
		return;
	}
	world.nservices++;
	world.channel = channel;
	world.is_asked = true;
	memcpy(world.service_text, request.data, request.len);
	if (!service_decode(bytes_make(world.service_text, request.len),
						&world.service))
		abort();
	if (channel == MAILBOX_PASSWORDS)
		snprintf(world.password, sizeof(world.password), "%.*s",
				 (int) world.service.password.secret.len,
				 world.service.password.secret.data);
}

int64_t
staleness_ms(void)
{
	return 0;
}

int64_t
staleness_silence_ms(void)
{
	return 0;
}

bool
revokedtoken_contains(const StoreVersion *v, const Identity *identity)
{
	return false;
}

bool
revokedtoken_has_room(const StoreVersion *v, const Identity *identity,
					  uint64_t max_bytes)
{
	return true;
}

uint32_t
permhistory_count_own_passwords(const StoreVersion *v, Bytes user,
								int64_t from_ms, int64_t to_ms)
{
	return 0;
}

MailboxState
mailbox_poll(MailboxChannel channel, Bytes *answer)
{
	if (channel == MAILBOX_TOKENS && world.prompt_reply.len > 0)
	{
		*answer = buf_bytes(&world.prompt_reply);
		world.prompt_reply.len = 0;
		return MAILBOX_REPLIED;
	}
	if (channel == MAILBOX_AUDIT && world.audit_reply.len > 0)
	{
		*answer = buf_bytes(&world.audit_reply);
		world.audit_reply.len = 0;
		world.has_events = false;
		return MAILBOX_REPLIED;
	}
	if (!world.has_reply || !world.is_asked || channel != world.channel)
		return MAILBOX_WAITING;
	world.has_reply = false;
	world.is_asked = false;
	*answer = buf_bytes(&world.reply);
	return world.has_died ? MAILBOX_LOST : MAILBOX_REPLIED;
}

void
mailbox_wipe(MailboxChannel channel)
{
}

int
procstat_watch_add(const KeyRange *range, Bytes user)
{
	return -1;
}

void
procstat_watch_remove(int place)
{
}

int
procstat_credential_add(const Identity *identity)
{
	return -1;
}

void
procstat_credential_remove(int handle)
{
}

TokenPassword
token_password(const StoreVersion *v, const Identity *identity)
{
	return TOKEN_PASSWORD_NONE;
}

void
denials_note(const DenialCause *cause)
{
}

PolicySource
explain_find_source(const StoreVersion *v, const Identity *identity,
					const AccessOp *failed, Bytes sources)
{
	return (PolicySource) {.module = BYTES_EMPTY};
}

bool
explain_permits_part(const StoreVersion *v, const Identity *identity,
					 uint32_t access, const KeyRange *keys, MemContext *mcx)
{
	return true;
}

/* Some keys are chosen and some are not, so that fuzzing reaches both cases. */
AuditFilter
auditfilter_get(void)
{
	static KeyRange chosen;

	chosen = keyrange_make(BYTES_LITERAL("k"), BYTES_LITERAL("l"));
	return (AuditFilter) {&chosen, 1};
}

uint64_t
auditfilter_round(void)
{
	return 1;
}

ControlReports *
control_reports(void)
{
	static ControlReports reports;

	return &reports;
}

ErrCode
authorize_request(const StoreVersion *v, const Identity *identity,
				  const AccessList *list)
{
	return authorize(v, identity, list);
}

ErrCode
owners_check_bytes(const StoreVersion *v, const Identity *writer,
				   const LogOp *op, TightestLimit *tightest)
{
	return ERR_NONE;
}

bool
predict_may_fail(const StoreVersion *v, const LogOp *op)
{
	return false;
}

Prediction
predict_entry(const StoreVersion *v, const LogOp *op, ReadLimit limit, Buf *out)
{
	return (Prediction) {0};
}

bool
authorize_is_unenforced(const StoreVersion *v, const AccessList *list,
						ErrCode error)
{
	return false;
}

StoreStatus *
store_status(void)
{
	static StoreStatus status;

	return &status;
}

int64_t
user_role_until_s(const UserEntry *user, uint32_t i)
{
	return 0;
}

bool
permbatch_decode(Bytes text, MemContext *mcx, PermBatch *changes)
{
	return false;
}

void
watch_recheck_now(void)
{
}

void
watch_recheck_by(int64_t realtime_ms)
{
}

Bytes
usage_loggable_name(const StoreVersion *v, Bytes name)
{
	return name;
}

void
usagereport_note(const StoreVersion *v, const Identity *identity,
				 const AccessList *access)
{
}

bool
usagereport_is_pending(void)
{
	return false;
}

ConditionSet
raftstatus_conditions(void)
{
	return raftstatus_worker_conditions();
}

bool
control_hooks_have(uint32_t call)
{
	return world.is_audited && (call == MODULE_AUDIT || call >= MODULE_CALLS);
}

ErrCode
explain_decision(const StoreVersion *v, const Identity *identity,
				 const AccessList *list, AccessReport *report)
{
	return ERR_NONE;
}

const Hba *
hba_current(void)
{
	return NULL;
}

uint64_t
control_generation(int slot)
{
	return 1;
}

bool
connauth_get(int slot, uint64_t generation, ConnectionAuth *auth)
{
	return false;
}

void
hba_put_rules(const Hba *hba, Buf *out)
{
}

Bytes
hba_maps_text(void)
{
	return BYTES_EMPTY;
}

const HbaModule *
hba_hook_module(uint32_t i)
{
	return NULL;
}

bool
published_get(PublishedText which, Buf *out)
{
	return false;
}

bool
tls_trust_split(Bytes text, TlsTrust *trust)
{
	return false;
}

WorkMemTotals *
workmem_totals(void)
{
	static WorkMemTotals totals;

	return &totals;
}

bool
auth_import_keeps(const UserEntry *user)
{
	return false;
}

bool
hba_uses_roles(void)
{
	return false;
}

bool
hba_is_up_to_date(void)
{
	return true;
}

bool
hba_is_external_name(const StoreVersion *v, Bytes name)
{
	return false;
}

bool
hba_uses_method(HbaMethod method)
{
	return false;
}

/* ---- mvcc, members ---- */

ErrCode
mvcc_range(const StoreVersion *v, const RangeOp *op, ReadLimit limit,
		   MemContext *scratch, Buf *out)
{
	world.nranges++;
	world.range = *op;
	pbwire_put_int(out, 4, 3);
	return world.range_error;
}

ErrCode
mvcc_txn_readonly(const StoreVersion *v, const TxnOp *txn, ReadLimit limit,
				  MemContext *scratch, Buf *out, MvccCounts *counts)
{
	world.ntxns++;
	pbwire_put_uint(out, 2, 1);
	return ERR_NONE;
}

static bool
double_all_ranges(const KvOp *ops, uint32_t n, bool serializable)
{
	for (uint32_t i = 0; i < n; i++)
		if (ops[i].kind != KVOP_RANGE ||
			(serializable && !ops[i].range.serializable))
			return false;
	return true;
}

bool
mvcc_txn_is_readonly(const TxnOp *txn)
{
	return double_all_ranges(txn->success, txn->nsuccess, false) &&
		   double_all_ranges(txn->failure, txn->nfailure, false);
}

bool
mvcc_txn_is_serializable(const TxnOp *txn)
{
	return txn->nsuccess + txn->nfailure > 0 &&
		   double_all_ranges(txn->success, txn->nsuccess, true) &&
		   double_all_ranges(txn->failure, txn->nfailure, true);
}

/* No id is known here; t_change.c tests the changes of members. */
const MemberEntry *
member_find(const StoreVersion *v, uint64_t id)
{
	return NULL;
}

const MemberEntry *
member_find_removed(const StoreVersion *v, uint64_t id)
{
	return NULL;
}

const MemberStatus *
member_status(uint64_t id)
{
	return NULL;
}

/* Only apply calls the next two. */
void
member_put(StoreVersion *draft, const MemberInfo *info)
{
	abort();
}

const MemberEntry *
member_remove(StoreVersion *draft, uint64_t id)
{
	abort();
}

MemberInfo
member_info(const MemberEntry *entry)
{
	return (MemberInfo) {
		.id = entry->id,
		.name = BYTES_LITERAL("m1"),
		.peer_urls = BYTES_LITERAL("http://a:1,http://b:2"),
		.client_urls = BYTES_LITERAL("http://c:3"),
	};
}

#endif /* DISPATCH_DOUBLES_H */
