/*
 * t_worker.c
 *    The raft worker as a process, seen from a backend: what it answers, what
 *    it refuses, and what is there after it was killed.  And the data
 *    directory it works on.
 */
/* build: also tsan */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "await_clock.h"
#include "await_wakeup.h"
#include "authn/sessionauth.h"
#include "common/logop.h"
#include "postmaster/subsystems.h"
#include "raftworker/bootstrap/initial_cluster.h"
#include "raftworker/worker.h"
#include "state/lease/lease.h"
#include "state/lease/leasebatch.h"
#include "state/mvcc/mvcc.h"
#include "state/mvcc/vlog.h"
#include "state/watch/registry.h"
#include "storage/cow/store.h"
#include "storage/ipc/control.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/ring.h"

/* what the tests share */
#include "plain_value.h"

#define PATIENCE_MS 60000
#define STORE_BYTES ((size_t) 256 * 1024 * 1024)

static char dir[256];
static pid_t worker;
static uint64_t next_request = 1;

/* ---- directory ---- */

static void
remove_tree(const char *path)
{
	char command[300];

	snprintf(command, sizeof(command), "rm -rf '%s'", path);
	assert_int_equal(system(command), 0);
}

static void
make_dir(void)
{
	snprintf(dir, sizeof(dir), "/tmp/t_worker.XXXXXX");
	assert_non_null(mkdtemp(dir));
}

/* fn in a child; its exit status */
static int
status_of(void (*fn)(const char *data_dir))
{
	pid_t pid = fork();
	int status;

	assert_true(pid >= 0);
	if (pid == 0)
	{
		fn(dir);
		_exit(0);
	}
	assert_int_equal(waitpid(pid, &status, 0), pid);
	return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

static void
look(const char *data_dir)
{
	(void) datadir_is_initialised(data_dir);
}

static void
touch(const char *name)
{
	char path[512];

	snprintf(path, sizeof(path), "%s/%s", dir, name);
	close(open(path, O_WRONLY | O_CREAT, 0600));
}

static void
test_ids_are_etcds(void **state)
{
	uint64_t id = bootstrap_member_id("http://localhost:2380", "etcd-cluster");
	InitialCluster alone = {.members[0].id = id, .n = 1};
	InitialCluster three = {.n = 3};
	InitialCluster turned = {.n = 3};

	/* what every etcd with default settings calls itself */
	assert_true(id == UINT64_C(0x8e9e05c52164694d));
	assert_true(initial_cluster_cluster_id(&alone, BYTES_EMPTY) ==
				UINT64_C(0xcdf818194e3a8c32));
	/* the order of URLs and members does not count */
	assert_true(bootstrap_member_id("http://b:1,http://a:1", "t") ==
				bootstrap_member_id(" http://a:1 ,http://b:1", "t"));
	assert_true(bootstrap_member_id("http://a:1", "t") !=
				bootstrap_member_id("http://a:1", "u"));
	for (int i = 0; i < 3; i++)
		three.members[i].id = turned.members[2 - i].id =
			id / (uint64_t) (i + 1);
	assert_true(initial_cluster_cluster_id(&three, BYTES_EMPTY) ==
				initial_cluster_cluster_id(&turned, BYTES_EMPTY));
}

static void
test_directory(void **state)
{
	make_dir();
	assert_false(datadir_is_initialised(dir));
	touch("lost+found");
	touch(".snapshot");
	assert_false(datadir_is_initialised(dir));
	touch("letters");
	/* any file may be there, except those that a server would replace */
	assert_false(datadir_is_initialised(dir));
	touch("log");
	assert_int_equal(status_of(look), ELOG_EXIT_FATAL);
	remove_tree(dir);
	assert_false(datadir_is_initialised(dir));

	/* cut short at each step, it begins again */
	assert_int_equal(mkdir(dir, 0700), 0);
	assert_int_equal(status_of(bootstrap_initialise), 0);
	assert_true(datadir_is_initialised(dir));
	touch("claviger.init");
	assert_true(datadir_is_initialised(dir));
	{
		char path[512];

		snprintf(path, sizeof(path), "%s/claviger.version", dir);
		assert_int_equal(unlink(path), 0);
	}
	assert_false(datadir_is_initialised(dir));
	assert_int_equal(status_of(bootstrap_initialise), 0);
	assert_true(datadir_is_initialised(dir));
	remove_tree(dir);
}

/* datadir_lock(), with the type that status_of() takes */
static void
lock(const char *data_dir)
{
	(void) datadir_lock(data_dir);
}

static void
test_lock(void **state)
{
	make_dir();
	assert_int_equal(status_of(lock), 0);
	lock(dir);
	assert_int_equal(status_of(lock), ELOG_EXIT_FATAL);
	remove_tree(dir);
}

/* ---- the process ---- */

static void
start_worker(void)
{
	ControlSizes sizes = {
		.auxiliary_slots = 1,
		.nslots = 4,
		.max_request_bytes = 65536,
	};
	int worker_slot;
	int own_slot;
	int64_t until = clock_monotonic_ms() + PATIENCE_MS;

	assert_true(store_create(STORE_BYTES));
	assert_true(control_create(&sizes, server_subsystems));
	assert_true(ring_create_fds());
	worker_slot = control_claim_auxiliary_slot();
	worker = fork();
	assert_true(worker >= 0);
	if (worker == 0)
		RaftWorkerMain(worker_slot);
	store_close_writer_fd();
	while (!raftstatus_is_open())
	{
		assert_int_equal(waitpid(worker, NULL, WNOHANG), 0);
		assert_true(clock_monotonic_ms() < until);
		usleep(1000);
	}
	assert_true(atomic_load(&raftstatus_get()->reads_are_local));
	own_slot = control_claim_slot();
	control_attach_slot(own_slot);
	ring_attach_backend();
}

/* returns the wait status; the shared memory goes with it */
static int
stop_worker(int signo)
{
	int status;

	assert_int_equal(kill(worker, signo), 0);
	assert_int_equal(waitpid(worker, &status, 0), worker);
	worker = 0;
	ring_close_fds();
	control_destroy();
	store_destroy();
	return status;
}

static int
set_up(void **state)
{
	make_dir();
	guc_data_dir = dir;
	assert_int_equal(status_of(bootstrap_initialise), 0);
	start_worker();
	return 0;
}

static int
tear_down(void **state)
{
	/* a test that failed left it behind */
	if (worker != 0)
		stop_worker(SIGKILL);
	remove_tree(dir);
	return 0;
}

/* ---- a backend's requests ---- */

static Completion
wait_for_response(void)
{
	int64_t until = clock_monotonic_ms() + PATIENCE_MS;
	Completion c;

	while (!ring_completion_next(&c))
	{
		assert_true(clock_monotonic_ms() < until);
		if (ring_arm_completions())
			(void) await_wakeup(100);
	}
	return c;
}

/* ask() attaches it, once it is signed */
static SessionAuth session_auth;

/* Do what the authenticator does for a valid token. */
static void
authenticate_as(int slot, const Identity *identity)
{
	session_auth.check_generation =
		sessionauth_generation(control_reload_generation());
	sessionauth_sign(slot, control_generation(slot), identity, &session_auth);
}

static ErrCode
ask(SubmitKind kind, Bytes payload, Completion *answer)
{
	Completion c;
	Buf text = {0};

	if (session_auth.check_generation != 0)
	{
		buf_append(&text, &session_auth, sizeof(session_auth));
		buf_put_u8(&text, (uint8_t) kind);
		kind = SUBMIT_AUTHORIZED;
	}
	buf_append(&text, payload.data, payload.len);
	assert_true(ring_submit(kind, next_request, buf_bytes(&text)));
	buf_free(&text);
	c = wait_for_response();
	assert_int_equal(c.request_id, next_request);
	next_request++;
	if (answer != NULL)
		*answer = c;
	ring_completion_done();
	return c.error;
}

static LogOp
put_op(const char *key, const char *value)
{
	return (LogOp) {
		.kind = LOGOP_PUT,
		.put = {.key = bytes_from_cstr(key), .value = bytes_from_cstr(value)},
	};
}

static ErrCode
ask_op(const LogOp *op, Completion *answer)
{
	ErrCode error;
	Buf encoded;

	buf_init(&encoded, NULL);
	logop_encode(op, &encoded);
	error = ask(SUBMIT_LOGOP, buf_bytes(&encoded), answer);
	buf_free(&encoded);
	return error;
}

static void
put(const char *key, const char *value)
{
	LogOp op = put_op(key, value);

	assert_int_equal(ask_op(&op, NULL), ERR_NONE);
}

static bool
holds(const char *key, const char *value)
{
	const StoreVersion *v = store_pin();
	const KvVersion *kv = mvcc_get(v, bytes_from_cstr(key), 0);
	bool result = kv != NULL && bytes_equal_cstr(plain_value(kv), value);

	store_unpin();
	return result;
}

static void
test_responses(void **state)
{
	LogOp op = put_op("a", "1");
	Completion c;
	uint64_t index;

	assert_int_equal(ask_op(&op, &c), ERR_NONE);
	assert_int_equal(c.revision, 2);
	index = c.index;
	assert_true(index > 1);
	/* published before it was answered */
	assert_true(holds("a", "1"));
	assert_int_equal(ask_op(&op, &c), ERR_NONE);
	assert_int_equal(c.revision, 3);
	assert_true(c.index > index);
	assert_int_equal(ask(SUBMIT_READ, BYTES_EMPTY, NULL), ERR_NONE);
	assert_true(WIFEXITED(stop_worker(CONTROL_STOP_SIGNAL)));
}

/* A backend may be broken, or somebody else's by now. */
static void
test_nonsense_is_refused(void **state)
{
	LogOp op = put_op("a", "1");
	LogOp publish = {.kind = LOGOP_MEMBER_PUBLISH, .member = {.id = 7}};
	Buf encoded;
	int status;

	buf_init(&encoded, NULL);
	logop_encode(&op, &encoded);
	for (size_t n = 0; n < encoded.len; n++)
		assert_int_equal(ask(SUBMIT_LOGOP, bytes_make(encoded.data, n), NULL),
						 ERR_INTERNAL);
	encoded.data[0] ^= 0xff;
	assert_int_equal(ask(SUBMIT_LOGOP, buf_bytes(&encoded), NULL),
					 ERR_INTERNAL);
	buf_free(&encoded);
	op.identity.kind = IDENTITY_INTERNAL;
	assert_int_equal(ask_op(&op, NULL), ERR_INTERNAL);
	assert_int_equal(ask_op(&publish, NULL), ERR_INTERNAL);
	assert_int_equal(ask(SUBMIT_CLUSTER, BYTES_LITERAL("x"), NULL),
					 ERR_INTERNAL);
	/* and nothing of it has come into the log */
	assert_false(holds("a", "1"));
	put("a", "2");
	assert_true(holds("a", "2"));
	status = stop_worker(CONTROL_STOP_SIGNAL);
	assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 0);
}

/* ---- leases ---- */

static ErrCode
ask_batch(const Identity *who, LeaseBatchKind kind, const LeaseBatchItem *items,
		  uint32_t n, LeaseResult *result)
{
	Buf payload = {0};
	Completion c;
	ErrCode error;

	identity_encode(who, &payload);
	leasebatch_encode(kind, items, n, &payload);
	error = ask(SUBMIT_LEASE_BATCH, buf_bytes(&payload), &c);
	*result = leasebatch_unpack_result(c.count);
	buf_free(&payload);
	return error;
}

static ErrCode
renew_as(const Identity *who, int64_t id, int64_t *ttl_sec)
{
	LeaseResult result;
	const ErrCode error = ask_batch(who, LEASEBATCH_RENEW,
									&(LeaseBatchItem) {.id = id}, 1, &result);

	*ttl_sec = result.ttl_sec;
	return error;
}

static ErrCode
renew(int64_t id, int64_t *ttl_sec)
{
	return renew_as(&(Identity) {.kind = IDENTITY_NONE}, id, ttl_sec);
}

static ErrCode
defragment_as(const Identity *who)
{
	Buf payload;
	ErrCode error;

	buf_init(&payload, NULL);
	identity_encode(who, &payload);
	error = ask(SUBMIT_DEFRAGMENT, buf_bytes(&payload), NULL);
	buf_free(&payload);
	return error;
}

/* The transferee does not exist. */
static ErrCode
move_leader_as(const Identity *who)
{
	Buf payload = {0};
	ErrCode error;

	identity_encode(who, &payload);
	buf_put_u64(&payload, 0);
	error = ask(SUBMIT_CLUSTER, buf_bytes(&payload), NULL);
	buf_free(&payload);
	return error;
}

static ErrCode
ask_lease(LogOpKind kind, IdentityKind who, int64_t id, int64_t ttl_sec)
{
	LogOp op = {
		.kind = kind,
		.identity.kind = who,
		.lease = {.id = id, .ttl_sec = ttl_sec},
	};

	return ask_op(&op, NULL);
}

static ErrCode
ask_checkpoint(IdentityKind who, int64_t id, int64_t remaining_sec)
{
	LeaseCheckpoint rest = {.id = id, .remaining_sec = remaining_sec};
	LogOp op = {
		.kind = LOGOP_LEASE_CHECKPOINT,
		.identity.kind = who,
		.checkpoint = {.n = 1, .leases = &rest},
	};

	return ask_op(&op, NULL);
}

/* The operations of the server never get from a backend into the log. */
static void
test_backend_cannot_submit_internal_operations(void **state)
{
	LogOp ops[] = {
		{.kind = LOGOP_LOGIN,
		 .authenticate = {.max_logins = 1, .max_per_user = 1}},
		{.kind = LOGOP_LOGINS_USED},
		{.kind = LOGOP_LOGINS_EXPIRED},
		{.kind = LOGOP_USER_REHASH},
		{.kind = LOGOP_LEASE_CHECKPOINT},
		{.kind = LOGOP_MEMBER_PUBLISH},
		{.kind = LOGOP_CORRUPT_CHECK},
	};

	/* apply would answer ERR_PERMISSION_DENIED */
	for (size_t i = 0; i < lengthof(ops); i++)
	{
		assert_int_equal(ask_op(&ops[i], NULL), ERR_INTERNAL);
		ops[i].identity.kind = IDENTITY_INTERNAL;
		assert_int_equal(ask_op(&ops[i], NULL), ERR_INTERNAL);
	}
}

/* Apply would end the worker at this entry, after each start again. */
static void
test_backend_cannot_submit_unknown_format(void **state)
{
	LogOp op = {.kind = LOGOP_FORMAT,
				.format = {.number = 99, .nmember_ids = 1}};

	assert_int_equal(ask_op(&op, NULL), ERR_FORMAT_NOT_AGREED);
}

static void
test_leases(void **state)
{
	LogOp leased = put_op("k", "1");
	const Identity nobody = {.kind = IDENTITY_NONE};
	const LeaseBatchItem items[] = {{1, 100}, {2, 0}, {1, 7}, {1, 100}};
	LeaseResult result;
	int64_t ttl;

	assert_int_equal(ask_lease(LOGOP_LEASE_GRANT, IDENTITY_NONE, 1, 100),
					 ERR_NONE);
	assert_int_equal(renew(1, &ttl), ERR_NONE);
	assert_int_equal(ttl, 100);
	assert_int_equal(renew(2, &ttl), ERR_NONE);
	assert_int_equal(ttl, 0);
	assert_int_equal(ask(SUBMIT_LEASE_BATCH, BYTES_LITERAL("nonsense"), NULL),
					 ERR_INTERNAL);

	/* only who is marked may speak for the server, and not before the time */
	assert_int_equal(ask_lease(LOGOP_LEASE_REVOKE, IDENTITY_INTERNAL, 1, 0),
					 ERR_INTERNAL);
	assert_int_equal(ask_checkpoint(IDENTITY_INTERNAL, 1, 50), ERR_INTERNAL);
	control_mark_internal(control_own_slot());
	assert_int_equal(ask_checkpoint(IDENTITY_NONE, 1, 50), ERR_INTERNAL);
	assert_int_equal(ask_lease(LOGOP_LEASE_REVOKE, IDENTITY_INTERNAL, 1, 0),
					 ERR_LEASE_EXIST);
	assert_int_equal(ask_lease(LOGOP_LEASE_REVOKE, IDENTITY_INTERNAL, 2, 0),
					 ERR_LEASE_NOT_FOUND);

	/* only the raft worker records times */
	assert_int_equal(ask_checkpoint(IDENTITY_INTERNAL, 1, 50), ERR_INTERNAL);

	/* a result ends with the first lease that differs from the expectation */
	assert_int_equal(
		ask_batch(&nobody, LEASEBATCH_RENEW, items, lengthof(items), &result),
		ERR_NONE);
	assert_int_equal(result.n, 3);
	assert_int_equal(result.ttl_sec, 100);

	/* a lease expires only behind a barrier, and its keys go with it */
	assert_int_equal(ask_lease(LOGOP_LEASE_GRANT, IDENTITY_NONE, 3, 1),
					 ERR_NONE);
	leased.put.lease = 3;
	assert_int_equal(ask_op(&leased, NULL), ERR_NONE);
	assert_true(holds("k", "1"));
	await_clock(clock_monotonic_ms() + 1000); /* the TTL */
	assert_int_equal(ask_lease(LOGOP_LEASE_REVOKE, IDENTITY_INTERNAL, 3, 0),
					 ERR_LEASE_EXIST);
	assert_int_equal(ask_batch(&nobody, LEASEBATCH_BARRIER, NULL, 0, &result),
					 ERR_NONE);
	assert_int_equal(ask_lease(LOGOP_LEASE_REVOKE, IDENTITY_INTERNAL, 3, 0),
					 ERR_NONE);
	assert_false(holds("k", "1"));

	/* what was granted is there again, what was revoked is not */
	stop_worker(SIGKILL);
	start_worker();
	assert_int_equal(renew(1, &ttl), ERR_NONE);
	assert_int_equal(ttl, 100);
	assert_int_equal(renew(3, &ttl), ERR_NONE);
	assert_int_equal(ttl, 0);
	assert_int_equal(ask_lease(LOGOP_LEASE_REVOKE, IDENTITY_NONE, 1, 0),
					 ERR_NONE);
	assert_true(WIFEXITED(stop_worker(CONTROL_STOP_SIGNAL)));
}

/* More than REVOCATION_CHECKED_KEYS of submission.c. */
static void
attach_many_keys(const Identity *who, int64_t lease)
{
	static int keys[1001];
	static KvOp ops[lengthof(keys)];
	const LogOp txn = {.kind = LOGOP_TXN,
					   .identity = *who,
					   .txn = {.success = ops, .nsuccess = lengthof(ops)}};

	for (int i = 0; i < (int) lengthof(keys); i++)
	{
		keys[i] = i;
		ops[i] = (KvOp) {.kind = KVOP_PUT,
						 .put = {.key = bytes_make(&keys[i], sizeof(keys[i])),
								 .lease = lease}};
	}
	assert_int_equal(ask_op(&txn, NULL), ERR_NONE);
}

/* Apply would refuse the revocation too, but only after it is in the log. */
static void
check_revocation_is_not_proposed(const Identity *who, ErrCode error)
{
	const LogOp op = {
		.kind = LOGOP_LEASE_REVOKE, .identity = *who, .lease.id = 1};
	Completion c;

	assert_int_equal(ask_op(&op, &c), error);
	assert_int_equal(c.index, 0);
}

static void
test_permissions_are_checked_again(void **state)
{
	const Identity nobody = {.kind = IDENTITY_NONE};
	const Identity root = {
		.kind = IDENTITY_TOKEN, .user = BYTES_LITERAL("root"), .cred_rev = 2};
	const Identity alice = {
		.kind = IDENTITY_TOKEN, .user = BYTES_LITERAL("alice"), .cred_rev = 3};
	LogOp ops[] = {
		{.kind = LOGOP_USER_ADD, .user.name = root.user},
		{.kind = LOGOP_USER_ADD, .user.name = alice.user},
		{.kind = LOGOP_USER_GRANT_ROLE,
		 .grant = {root.user, BYTES_LITERAL("root")}},
		{.kind = LOGOP_LEASE_GRANT, .lease = {1, 100}},
		{.kind = LOGOP_PUT, .put = {.key = BYTES_LITERAL("k"), .lease = 1}},
		{.kind = LOGOP_AUTH_ENABLE},
	};
	const LogOp add_member = {
		.kind = LOGOP_MEMBER_ADD,
		.identity = alice,
		.change = {.id = 1, .peer_urls = BYTES_LITERAL("http://a.invalid:1")}};
	int slot = control_own_slot();
	LeaseResult result;
	Completion c;
	int64_t ttl;

	for (size_t i = 0; i < lengthof(ops); i++)
		assert_int_equal(ask_op(&ops[i], NULL), ERR_NONE);
	assert_int_equal(renew_as(&nobody, 1, &ttl), ERR_USER_EMPTY);
	assert_int_equal(ask_batch(&nobody, LEASEBATCH_TIME_TO_LIVE,
							   &(LeaseBatchItem) {.id = 1}, 1, &result),
					 ERR_USER_EMPTY);
	assert_int_equal(defragment_as(&nobody), ERR_USER_EMPTY);
	/* the client is not authenticated as one of them */
	assert_int_equal(renew_as(&root, 1, &ttl), ERR_INTERNAL);
	assert_int_equal(defragment_as(&root), ERR_INTERNAL);

	authenticate_as(slot, &alice);
	assert_int_equal(renew_as(&alice, 1, &ttl), ERR_PERMISSION_DENIED);
	check_revocation_is_not_proposed(&alice, ERR_PERMISSION_DENIED);
	assert_int_equal(defragment_as(&alice), ERR_PERMISSION_DENIED);
	assert_int_equal(move_leader_as(&alice), ERR_PERMISSION_DENIED);
	/* apply would refuse it too, but the peer port would be open by then */
	assert_int_equal(ask_op(&add_member, &c), ERR_PERMISSION_DENIED);
	assert_int_equal(c.index, 0);
	authenticate_as(slot, &root);
	assert_int_equal(renew_as(&root, 1, &ttl), ERR_NONE);
	assert_int_equal(ttl, 100);
	assert_int_equal(defragment_as(&root), ERR_NONE);
	assert_int_equal(move_leader_as(&root), ERR_BAD_LEADER_TRANSFEREE);

	/* the number of keys makes no difference */
	attach_many_keys(&root, 1);
	authenticate_as(slot, &alice);
	assert_int_equal(renew_as(&alice, 1, &ttl), ERR_PERMISSION_DENIED);
	authenticate_as(slot, &root);
	assert_int_equal(renew_as(&nobody, 1, &ttl), ERR_USER_EMPTY);
	check_revocation_is_not_proposed(&nobody, ERR_USER_EMPTY);

	sessionauth_invalidate_all();
	assert_int_equal(renew_as(&root, 1, &ttl), ERR_SESSIONAUTH_STALE);
	assert_int_equal(defragment_as(&root), ERR_SESSIONAUTH_STALE);
	assert_int_equal(move_leader_as(&root), ERR_SESSIONAUTH_STALE);
	session_auth = (SessionAuth) {0};
	assert_true(WIFEXITED(stop_worker(CONTROL_STOP_SIGNAL)));
}

/*
 * A backend is told only of the key that it watches.  The result of a later put
 * shows that the earlier one has been told.
 */
static void
test_watches(void **state)
{
	KeyRange range = keyrange_make(BYTES_LITERAL("k"), BYTES_EMPTY);
	LogOp mine = put_op("k", "1");
	LogOp other = put_op("other", "1");
	const StoreVersion *v;
	uint64_t from;
	Buf ops;

	buf_init(&ops, NULL);
	registry_put_op(&ops, REGISTRY_ADD, &range);
	assert_int_equal(ask(SUBMIT_WATCH, buf_bytes(&ops), NULL), ERR_NONE);
	assert_int_equal(atomic_load(&raftstatus_get()->watch_ranges), 1);
	assert_int_equal(ask_op(&other, NULL), ERR_NONE);
	assert_int_equal(ask_op(&other, NULL), ERR_NONE);
	assert_int_equal(atomic_load(&control_self()->watch_from), 0);

	for (int i = 0; i < 3; i++)
		assert_int_equal(ask_op(&mine, NULL), ERR_NONE);
	assert_int_equal(ask_op(&other, NULL), ERR_NONE);
	from = atomic_exchange(&control_self()->watch_from, 0);
	assert_true(from > 0);
	v = store_pin();
	/* the first of three */
	assert_true(
		bytes_equal_cstr(kvversion_key(vlog_get(&v->log, from - 1)), "k"));
	assert_int_equal(v->log.end - from + 1, 4);
	store_unpin();

	ops.len = 0;
	registry_put_op(&ops, REGISTRY_REMOVE, &range);
	assert_int_equal(ask(SUBMIT_WATCH, buf_bytes(&ops), NULL), ERR_NONE);
	assert_int_equal(atomic_load(&raftstatus_get()->watch_ranges), 0);
	assert_int_equal(ask_op(&mine, NULL), ERR_NONE);
	assert_int_equal(ask_op(&other, NULL), ERR_NONE);
	assert_int_equal(atomic_load(&control_self()->watch_from), 0);
	assert_int_equal(ask(SUBMIT_WATCH, BYTES_LITERAL("nonsense"), NULL),
					 ERR_INTERNAL);
	buf_free(&ops);
	assert_true(WIFEXITED(stop_worker(CONTROL_STOP_SIGNAL)));
}

static void
test_restart(void **state)
{
	char key[16];
	uint64_t term = 0;
	uint64_t index = 0;
	int n = 0;

	for (int round = 0; round < 6; round++)
	{
		static const int signals[] = {SIGKILL, CONTROL_STOP_SIGNAL, SIGQUIT};
		int status;

		for (int i = 0; i < 20; i++)
		{
			snprintf(key, sizeof(key), "k%d", n++);
			put(key, key);
		}
		assert_true(atomic_load(&raftstatus_get()->term) > term);
		term = atomic_load(&raftstatus_get()->term);
		index = atomic_load(&raftstatus_get()->last_index);
		status = stop_worker(signals[round % 3]);
		if (signals[round % 3] == CONTROL_STOP_SIGNAL)
			assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 0);
		start_worker();
		/* one barrier; the member was published once and for all */
		assert_int_equal(atomic_load(&raftstatus_get()->last_index), index + 1);
		for (int i = 0; i < n; i++)
		{
			snprintf(key, sizeof(key), "k%d", i);
			assert_true(holds(key, key));
		}
	}
	stop_worker(CONTROL_STOP_SIGNAL);
}

/* more than may be proposed at one time: it all comes through, in order */
static void
test_many_at_once(void **state)
{
	uint64_t first = next_request;
	uint64_t expected = first;
	uint64_t last_index = 0;
	LogOp op = put_op("counter", "x");
	Buf encoded;

	buf_init(&encoded, NULL);
	logop_encode(&op, &encoded);
	while (expected < first + 30000)
	{
		Completion c;

		while (next_request < first + 30000 &&
			   ring_submit(SUBMIT_LOGOP, next_request, buf_bytes(&encoded)))
			next_request++;
		c = wait_for_response();
		assert_int_equal(c.request_id, expected);
		assert_int_equal(c.error, ERR_NONE);
		assert_true(c.index > last_index);
		last_index = c.index;
		expected++;
		ring_completion_done();
	}
	buf_free(&encoded);
	assert_true(WIFEXITED(stop_worker(CONTROL_STOP_SIGNAL)));
}

int
main(void)
{
#define WORKER_TEST(fn) cmocka_unit_test_setup_teardown(fn, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_ids_are_etcds),
		cmocka_unit_test(test_directory),
		cmocka_unit_test(test_lock),
		WORKER_TEST(test_responses),
		WORKER_TEST(test_nonsense_is_refused),
		WORKER_TEST(test_backend_cannot_submit_internal_operations),
		WORKER_TEST(test_backend_cannot_submit_unknown_format),
		WORKER_TEST(test_leases),
		WORKER_TEST(test_permissions_are_checked_again),
		WORKER_TEST(test_watches),
		WORKER_TEST(test_restart),
		WORKER_TEST(test_many_at_once),
	};

	guc_init_defaults();
	elog_set_level(LOG_LEVEL_PANIC);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
