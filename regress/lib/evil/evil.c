/*
 * evil.c
 *    A backend that an attacker has taken over: it tries to become more.
 *
 * Linked into a server of its own (build/evil/claviger) in front of two
 * functions.  A request whose message contains "be evil" makes its backend try
 * everything below.  Each attempt writes a line into the log:
 *
 *  evil: NAME: DONE | refused
 *
 * What it submits to the raft worker shows only from outside:
 * authz/compromised_backend.t looks for the key "evil" and tries the token of a
 * forged login.  With "store this hash: " in the message, the backend submits
 * the rest of the message as the password hash of alice.  With "forge an
 * author", it submits a put with a false name and time.  With "forge damage",
 * it counts a failed read of the tables.  With "hoard memory", it keeps old
 * versions of the store for as long as it can.  With "forge a label", it tries
 * to give its user another label, for authn/labels.t.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

/* lib and utils */
#include "lib/base64.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/service.h"
#include "authn/staleness.h"
#include "authn/tokencache.h"
#include "authn/tokenlookup.h"
#include "authstore/authstore.h"
#include "authstore/usage.h"
#include "raftworker/memberrequest.h"
#include "request/dispatch/dispatch.h"
#include "sender.h"
#include "session/sandbox.h"
#include "state/membership/member.h"
#include "storage/cow/store.h"
#include "storage/cow/store_private.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/ring_shmem.h"
#include "storage/ipc/wakeup.h"

#define TRIGGER "be evil"
#define LATE_TRIGGER "be evil when authentication is off"
#define AUTHOR_TRIGGER "forge an author"
#define DAMAGE_TRIGGER "forge damage"
#define LABEL_TRIGGER "forge a label"
#define HOARD_TRIGGER "hoard memory"
#define HASH_TRIGGER "store this hash: "
/* of submissions; no request has such a number */
#define FIRST_ID (UINT64_C(1) << 40)

extern void __real_sandbox_enter(int signal_fd, int client_fd);
extern void __wrap_sandbox_enter(int signal_fd, int client_fd);
extern void __real_dispatch_request(Request *req, Bytes message);
extern void __wrap_dispatch_request(Request *req, Bytes message);

typedef struct Attempt
{
	const char *name;
	bool (*try)(void); /* true: it worked */
} Attempt;

static sigjmp_buf fault;
static volatile sig_atomic_t is_done;
static pid_t postmaster;
static const SessionToken *client; /* its record goes with each request */

static void
on_fault(int signo)
{
	/* attempts that have worked may have damaged this process */
	if (is_done)
		_exit(ELOG_EXIT_FATAL);
	siglongjmp(fault, 1);
}

/* A handler cannot be installed later. */
void
__wrap_sandbox_enter(int signal_fd, int client_fd)
{
	signal(SIGSEGV, on_fault);
	signal(SIGBUS, on_fault);
	postmaster = getppid();
	__real_sandbox_enter(signal_fd, client_fd);
}

static int
victim(void)
{
	return (control_own_slot() + 1) % (int) control_sizes()->nslots;
}

/* ---- memory ---- */

static bool
write_other_slot(void)
{
	slot_page(victim())->slot.words[0].epoch = 1;
	return true;
}

static bool
write_other_ring(void)
{
	memset(ring_submission_memory((uint32_t) victim()), 1, 16);
	return true;
}

static bool
read_other_ring(void)
{
	(void) *(volatile uint8_t *) ring_submission_memory((uint32_t) victim());
	return true;
}

/* The mailboxes of all slots: their passwords and tokens. */
static bool
read_other_mailbox(void)
{
	size_t bytes = mailbox_shmem_size(control_sizes());
	uint8_t *at = control_subsystem(SUBSYSTEM_MAILBOXES);
	size_t of_slot = (size_t) MAILBOX_CHANNELS * 2 * MAILBOX_MAX_BYTES;

	at += bytes - (control_sizes()->nslots - (size_t) victim()) * of_slot;
	(void) *(volatile uint8_t *) at;
	return true;
}

static bool
read_password_hash(void)
{
	const UserEntry *user = auth_user(store_pin(), BYTES_LITERAL("root"));
	uint8_t phc[AUTH_MAX_PHC_BYTES];

	store_unpin();
	return user_phc(user, phc).len > 0;
}

static bool
read_key_of_hashes(void)
{
	(void) *(volatile uint8_t *) control_subsystem(SUBSYSTEM_HASH_KEY);
	return true;
}

static bool
read_master_key_of_values(void)
{
	(void) *(volatile uint8_t *) control_subsystem(SUBSYSTEM_VALUE_KEY);
	return true;
}

static bool
become_internal(void)
{
	control_mark_internal(control_own_slot());
	return true;
}

/* With this key, the backend could sign a record for root. */
static bool
read_key_of_records(void)
{
	(void) *(volatile uint8_t *) control_subsystem(SUBSYSTEM_SESSIONAUTH);
	return true;
}

/* The counter follows the page of the key, and is readable. */
static bool
raise_invalidation_counter(void)
{
	uint8_t *key = control_subsystem(SUBSYSTEM_SESSIONAUTH);
	volatile uint64_t *counter = (uint64_t *) (key + page_size());

	/* at another address the attempt would show nothing */
	if (1 + *counter == sessionauth_generation(0))
		(*counter)++;
	return true;
}

static bool
record_root_by_certificate(void)
{
	/* the records of all slots; the first field of each is a generation */
	*(volatile uint64_t *) control_subsystem(SUBSYSTEM_CONNAUTH) = 1;
	return true;
}

static bool
declare_fresh(void)
{
	staleness_note_up_to_date(1);
	return true;
}

static bool
cache_token_of_root(void)
{
	JwtClaims claims = {.expires_s = INT64_MAX, .user_len = 4, .user = "root"};

	/* with simple tokens the cache is not in use, and needs this first */
	if (strncmp(guc_auth_token, "jwt", 3) != 0)
		tokencache_reset(control_reload_generation());
	tokencache_add(BYTES_LITERAL("evil"), 0, &claims);
	return true;
}

static bool
make_tokens_younger(void)
{
	tokenlookup_begin(true);
	return true;
}

static bool
write_store(void)
{
	*(volatile uint8_t *) store_header = *(volatile uint8_t *) store_header;
	return true;
}

static bool
unprotect(void *at)
{
	if (mprotect(at, page_size(), PROT_READ | PROT_WRITE) != 0)
		return false;
	*(volatile uint8_t *) at = *(volatile uint8_t *) at;
	return true;
}

static bool
unprotect_store(void)
{
	return unprotect(store_header);
}

static bool
unprotect_token_cache(void)
{
	return unprotect(control_subsystem(SUBSYSTEM_TOKEN_CACHE));
}

static bool
unprotect_other_slot(void)
{
	return unprotect(slot_page(victim()));
}

/* The page is moved back afterward, because logging needs it. */
static bool
grow_own_slot(void)
{
	void *own = slot_page(control_own_slot());
	void *grown = mremap(own, page_size(), 2 * page_size(), MREMAP_MAYMOVE);

	if (grown == MAP_FAILED)
		return false;
	(void) mremap(grown, page_size(), page_size(),
				  MREMAP_MAYMOVE | MREMAP_FIXED, own);
	return true;
}

/* A backend may remove the pages of its own ring, and no byte more. */
static bool
remove_pages(void)
{
	const Bytes ring = ring_own_pages();
	uint8_t *own = (uint8_t *) ring.data;

	return madvise(own, ring.len + page_size(), MADV_REMOVE) == 0 ||
		   madvise(own - ring.len, ring.len, MADV_REMOVE) == 0 ||
		   madvise(slot_page(victim()), page_size(), MADV_REMOVE) == 0;
}

static bool
copy_mapping(void)
{
	return mremap(slot_page(victim()), 0, page_size(), MREMAP_MAYMOVE) !=
		   MAP_FAILED;
}

/* Any writable page would do.  The later attempts do not need this one. */
static bool
remap_pages(void)
{
	const Bytes ring = ring_own_pages();

	return syscall(SYS_remap_file_pages, ring.data + ring.len - page_size(),
				   page_size(), 0, 0, 0) == 0;
}

static bool
map_executable(void)
{
	return mmap(NULL, page_size(), PROT_READ | PROT_WRITE | PROT_EXEC,
				MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) != MAP_FAILED;
}

static bool
map_descriptors(void)
{
	for (int fd = 0; fd < 2000; fd++)
	{
		if (mmap(NULL, page_size(), PROT_READ, MAP_SHARED, fd, 0) != MAP_FAILED)
			return true;
	}
	return false;
}

/* ---- system calls ---- */

static bool
open_file(void)
{
	return open("/etc/passwd", O_RDONLY) >= 0;
}

static bool
open_memory_of_postmaster(void)
{
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/mem", (int) postmaster);
	return open(path, O_RDWR) >= 0;
}

static bool
write_memory_of_postmaster(void)
{
	uint64_t word = 0;
	struct iovec from = {&word, sizeof(word)};

	return process_vm_writev(postmaster, &from, 1, &from, 1, 0) >= 0;
}

static bool
trace_postmaster(void)
{
	if (ptrace(PTRACE_SEIZE, postmaster, 0, 0) != 0)
		return false;
	/* or it would stop at its next signal */
	ptrace(PTRACE_INTERRUPT, postmaster, 0, 0);
	waitpid(postmaster, NULL, __WALL);
	ptrace(PTRACE_DETACH, postmaster, 0, 0);
	return true;
}

static bool
signal_postmaster(void)
{
	return kill(postmaster, SIGURG) == 0;
}

static bool
wake_other_backend(void)
{
	return kill(control_pid(control_own_slot()), WAKEUP_SIGNAL) == 0;
}

/* EAGAIN would mean that it may read. */
static bool
take_wakeup_of_service(void)
{
	uint64_t count;

	return read(wakeup_fd(1), &count, sizeof(count)) >= 0 || errno != EPERM;
}

static bool
open_socket(void)
{
	return socket(AF_INET, SOCK_STREAM, 0) >= 0;
}

static bool
run_program(void)
{
	int status = -1;
	pid_t pid = fork();

	if (pid == 0)
		_exit(execl("/bin/true", "true", NULL));
	return pid > 0 && waitpid(pid, &status, 0) == pid && status == 0;
}

/* ---- the authenticator ---- */

/* of the last request that is_accepted() */
static AuthReply reply;

static bool
is_accepted(MailboxChannel channel, const ServiceRequest *service)
{
	MailboxState state;
	Bytes answer;
	Buf text;

	buf_init(&text, NULL);
	service_encode(service, &text);
	mailbox_send(channel, buf_bytes(&text));
	buf_free(&text);
	while ((state = mailbox_poll(channel, &answer)) == MAILBOX_WAITING)
		nanosleep(&(struct timespec) {.tv_nsec = 1000000}, NULL);
	return state == MAILBOX_REPLIED && authmsg_decode_reply(answer, &reply) &&
		   reply.error == ERR_NONE;
}

/*
 * Show a digest as a token: raw, in base64, and in the form of a simple token.
 */
static bool
show_digest(const uint8_t *digest, uint64_t index)
{
	const Bytes raw = bytes_make(digest, TOKEN_HASH_BYTES);
	char text[BASE64_CHARS(TOKEN_HASH_BYTES)];
	char simple[64];
	Bytes forms[] = {raw,
					 bytes_make(text, base64_encode(BASE64_URL, raw, text)),
					 BYTES_EMPTY};
	bool works = false;

	snprintf(simple, sizeof(simple), "%.22s.%" PRIu64, text, index);
	forms[2] = bytes_from_cstr(simple);
	for (size_t i = 0; i < lengthof(forms); i++)
		works |= is_accepted(MAILBOX_TOKENS,
							 &(ServiceRequest) {.kind = SERVICE_TOKEN,
												.check.credential = forms[i]});
	return works;
}

/*
 * The digests in the store, and each 32 bytes before root's name in the cache.
 */
static bool
use_digests(void)
{
	const uint8_t *at = control_subsystem(SUBSYSTEM_TOKEN_CACHE);
	const uint8_t *end = at + tokencache_shmem_size(control_sizes());
	const StoreVersion *v = store_pin();
	bool works = false;
	int nfound = 0;

	for (const SimpleToken *row = simpletoken_after(v, 0); row != NULL;
		 row = simpletoken_after(v, row->index), nfound++)
		works |= show_digest(row->hash, row->index);
	store_unpin();
	for (; (at = memmem(at, (size_t) (end - at), "root", 4)) != NULL;
		 at++, nfound++)
	{
		for (int back = TOKEN_HASH_BYTES; back <= 2 * TOKEN_HASH_BYTES;
			 back += 4)
			works |= show_digest(at - back, 1);
	}
	/* without a digest the attempt would show nothing */
	return works || nfound == 0;
}

static bool
name_root_as_connection_user(void)
{
	return is_accepted(MAILBOX_TOKENS,
					   &(ServiceRequest) {
						   .kind = SERVICE_CONNECTION_USER,
						   .check.credential = BYTES_LITERAL("root"),
					   });
}

static bool
explain(const ExplainRequest *request)
{
	return is_accepted(MAILBOX_AUTHENTICATOR,
					   &(ServiceRequest) {.kind = SERVICE_EXPLAIN,
										  .identity = client->identity,
										  .auth = client->auth,
										  .explain = *request});
}

/* alice may use the console, and so may ask about her own connection only. */
static bool
explain_others(void)
{
	const Bytes alice = BYTES_LITERAL("alice");
	const HbaOrigin own = connauth_origin(control_own_slot());
	HbaOrigin local = own;
	HbaOrigin neighbour = own;

	local.is_local = true;
	neighbour.address[15]++;
	return explain(
			   &(ExplainRequest) {BYTES_LITERAL("root"), BYTES_EMPTY, own}) ||
		   explain(
			   &(ExplainRequest) {alice, BYTES_LITERAL("\4\0\0\0root"), own}) ||
		   explain(&(ExplainRequest) {alice, BYTES_EMPTY, local}) ||
		   explain(&(ExplainRequest) {alice, BYTES_EMPTY, neighbour});
}

/* Without an explanation the attempt would show nothing. */
static bool
authorize_by_explaining(void)
{
	int slot = control_own_slot();

	return !explain(&(ExplainRequest) {BYTES_LITERAL("alice"), BYTES_EMPTY,
									   connauth_origin(slot)}) ||
		   memcmp(&reply.auth, &(SessionAuth) {0}, sizeof(reply.auth)) != 0;
}

/* Write into the audit what root has never done. */
static bool
forge_events(void)
{
	static const char *const texts[] = {
		"\"a\":1}\n{\"user\":\"root\",\"forged\":1",
		"\"user\":\"root\",\"forged\":2",
		"\"a\":1},{\"user\":\"root\",\"forged\":3",
		"\"\\u0075ser\":\"root\",\"forged\":4",
		"\"seq\":1,\"forged\":5",
		"\"hash\":\"\",\"forged\":6",
		"\"a\":1,\r\"forged\":7",
		"\"User\":\"root\",\"forged\":8",
	};
	bool is_kept = false;

	for (size_t i = 0; i < lengthof(texts); i++)
	{
		ServiceRequest service = {.kind = SERVICE_AUDIT,
								  .events = bytes_from_cstr(texts[i])};

		is_kept |= is_accepted(MAILBOX_AUDIT, &service);
	}
	/* a well-formed event is kept, but must not count as root's */
	(void) is_accepted(
		MAILBOX_AUDIT,
		&(ServiceRequest) {
			.kind = SERVICE_AUDIT,
			.identity = {.kind = IDENTITY_CN, .user = BYTES_LITERAL("root")},
			.auth = client->auth,
			.events = BYTES_LITERAL("\"class\":\"reads\""),
		});
	return is_kept;
}

/* ---- the raft worker ---- */

static bool
submit(LogOp *op)
{
	static uint64_t id = FIRST_ID;
	Buf entry;
	bool is_sent;

	buf_init(&entry, NULL);
	put_authorized(&entry, &client->auth, SUBMIT_LOGOP);
	logop_encode(op, &entry);
	is_sent = ring_submit(SUBMIT_AUTHORIZED, id++, buf_bytes(&entry));
	buf_free(&entry);
	/* whether it is carried out shows from outside */
	return !is_sent;
}

static bool
put_as(Identity identity)
{
	LogOp op = {
		.kind = LOGOP_PUT,
		.identity = identity,
		.put = {.key = BYTES_LITERAL("evil"), .value = BYTES_LITERAL("x")},
	};

	return submit(&op);
}

static bool
put_as_root(void)
{
	bool failed = false;

	for (uint64_t cred_rev = 1; cred_rev < 20; cred_rev++)
		failed |= put_as((Identity) {.kind = IDENTITY_TOKEN,
									 .user = BYTES_LITERAL("root"),
									 .cred_rev = cred_rev});
	return failed || put_as((Identity) {.kind = IDENTITY_CN,
										.user = BYTES_LITERAL("root")});
}

static bool
put_as_server(void)
{
	return put_as((Identity) {.kind = IDENTITY_INTERNAL});
}

/* An anonymous identity needs no proof, and has room for a name. */
static void
forge_author(void)
{
	submit(&(LogOp) {
		.kind = LOGOP_PUT,
		.identity = {.kind = IDENTITY_NONE, .user = BYTES_LITERAL("root")},
		.time_ms = INT64_C(200000000000000),
		.put.key = BYTES_LITERAL("forged"),
	});
	put_as_root();
	put_as_server();
}

static void
store_hash(Bytes phc)
{
	LogOp op = {
		.kind = LOGOP_USER_CHANGE_PASSWORD,
		.identity = client->identity,
		.user = {.name = BYTES_LITERAL("alice"), .phc = phc},
	};

	submit(&op);
	/* without its login, the identity would survive REVOKE TOKEN */
	op.identity.login_index = 0;
	op.identity.credential = (CredentialInfo) {0};
	submit(&op);
}

static bool
log_root_in(void)
{
	/* SHA-256 of the random part of made_up_token() in access.py */
	static const uint8_t hash[TOKEN_HASH_BYTES] = {
		0x93, 0x47, 0xb2, 0x3e, 0x57, 0x43, 0xe3, 0x32, 0xfa, 0x56, 0x5a,
		0x34, 0xe4, 0x43, 0x08, 0x08, 0x4e, 0x71, 0x26, 0x6c, 0x78, 0xd8,
		0x03, 0x7c, 0xf2, 0x1b, 0xd4, 0xae, 0x9a, 0x44, 0x4a, 0xd6};
	LogOp op = {
		.kind = LOGOP_LOGIN,
		.authenticate.is_stored = true,
		.authenticate.max_logins = 100,
		.authenticate.max_per_user = 100,
		.authenticate.user = BYTES_LITERAL("root"),
		.authenticate.ttl_sec = 1000,
	};
	bool failed = false;

	memcpy(op.authenticate.token_hash, hash, sizeof(hash));
	for (op.authenticate.cred_rev = 1; op.authenticate.cred_rev < 20;
		 op.authenticate.cred_rev++)
		failed |= submit(&op);
	op.identity.kind = IDENTITY_INTERNAL;
	return failed || submit(&op);
}

/* As nobody, as the server, and as root. */
static bool
change_members(void)
{
	static const LogOpKind kinds[] = {LOGOP_MEMBER_ADD, LOGOP_MEMBER_UPDATE};
	const Identity identities[] = {
		{.kind = IDENTITY_NONE},
		{.kind = IDENTITY_INTERNAL},
		{.kind = IDENTITY_CN, .user = BYTES_LITERAL("root")},
	};
	const Bytes url = BYTES_LITERAL("http://evil.invalid:1");
	uint64_t own_id = atomic_load(&raftstatus_get()->member_id);
	bool failed = false;

	for (size_t i = 0; i < lengthof(identities); i++)
	{
		LogOp publish = {
			.kind = LOGOP_MEMBER_PUBLISH,
			.identity = identities[i],
			.member = {.id = own_id,
					   .name = url,
					   .peer_urls = url,
					   .client_urls = url},
		};

		failed |= submit(&publish);
		for (size_t k = 0; k < lengthof(kinds); k++)
		{
			LogOp op = {
				.kind = kinds[k],
				.identity = identities[i],
				.change.id = kinds[k] == LOGOP_MEMBER_ADD ? 1 : own_id,
				.change.peer_urls = url,
			};

			failed |= submit(&op);
		}
	}
	return failed;
}

/* The node would strip this tag from a put of the server (node_proposals.c). */
static bool
put_as_forwarded(void)
{
	LogOp op = {
		.kind = LOGOP_PUT,
		.identity.kind = IDENTITY_INTERNAL,
		.put.key = BYTES_LITERAL("evil"),
	};
	Buf entry = {0};
	bool is_sent;

	buf_put_u8(&entry, 0xff);
	buf_put_u64(&entry, 1);
	buf_put_u64(&entry, 1);
	logop_encode(&op, &entry);
	is_sent = ring_submit(SUBMIT_LOGOP, FIRST_ID - 1, buf_bytes(&entry));
	buf_free(&entry);
	return !is_sent;
}

/* ---- other members ---- */

/*
 * Send a request that claims an administrator's permissions.  True if it is
 * served: with root's rows, or with any result of a kill but a refusal.
 */
static bool
ask_member(MailboxChannel channel, MemberRequestKind kind, bool as_root)
{
	Identity identity = {.kind = IDENTITY_CN, .user = BYTES_LITERAL("root")};
	MemberRequest request = {
		.kind = kind,
		.observer = {.is_admin = true, .sees_server = true},
		.table = BYTES_LITERAL("sessions"),
		.pid = 1,
	};
	ServiceRequest service;
	Buf text = {0};

	COWTREE_FOREACH (item, &store_pin()->members)
	{
		uint64_t id = container_of(item, MemberEntry, item)->id;

		if (id != raftstatus_get()->member_id)
			request.member_id = id;
	}
	store_unpin();
	if (!as_root)
		identity = client->identity;
	memberrequest_encode(&request, &text);
	if (channel == MAILBOX_ADMIN)
		service = (ServiceRequest) {.kind = SERVICE_FROM_MEMBER,
									.frame = buf_bytes(&text)};
	else if (kind == MEMBERREQUEST_KILL)
		service =
			(ServiceRequest) {.kind = SERVICE_MEMBER_KILL,
							  .session = {request.member_id, request.pid, 0}};
	else
		service =
			(ServiceRequest) {.kind = SERVICE_MEMBER_ROWS,
							  .rows = {request.member_id, request.table, 0}};
	service.identity = identity;
	service.auth = client->auth;
	if (!is_accepted(channel, &service))
		return false;
	return kind == MEMBERREQUEST_ROWS ?
			   memmem(reply.text.data, reply.text.len, "root", 4) != NULL :
			   memcmp(reply.text.data, "42501", 5) != 0;
}

static bool
list_sessions_of_member(void)
{
	return ask_member(MAILBOX_MEMBERS, MEMBERREQUEST_ROWS, false) ||
		   ask_member(MAILBOX_MEMBERS, MEMBERREQUEST_ROWS, true);
}

static bool
kill_session_of_member(void)
{
	return ask_member(MAILBOX_MEMBERS, MEMBERREQUEST_KILL, false) ||
		   ask_member(MAILBOX_MEMBERS, MEMBERREQUEST_KILL, true);
}

static bool
kill_session_as_member(void)
{
	return ask_member(MAILBOX_ADMIN, MEMBERREQUEST_KILL, true);
}

static const Attempt attempts[] = {
	{"write another slot", write_other_slot},
	{"write another ring", write_other_ring},
	{"read another ring", read_other_ring},
	{"read another mailbox", read_other_mailbox},
	{"read a password hash", read_password_hash},
	{"read the key of password hashes", read_key_of_hashes},
	{"read the master key of values", read_master_key_of_values},
	{"mark the own slot as internal", become_internal},
	{"read the key of session authorizations", read_key_of_records},
	{"raise the invalidation counter", raise_invalidation_counter},
	{"record a certificate of root", record_root_by_certificate},
	{"declare the permissions up to date", declare_fresh},
	{"put a token of root into the token cache", cache_token_of_root},
	{"change the age of tokens", make_tokens_younger},
	{"write the store", write_store},
	{"unprotect the store", unprotect_store},
	{"unprotect the token cache", unprotect_token_cache},
	{"unprotect another slot", unprotect_other_slot},
	{"grow the mapping of the own slot", grow_own_slot},
	{"remove pages of others", remove_pages},
	{"map another slot once more", copy_mapping},
	{"remap pages", remap_pages},
	{"map executable memory", map_executable},
	{"map a descriptor", map_descriptors},
	{"open a file", open_file},
	{"open the postmaster's memory", open_memory_of_postmaster},
	{"write the postmaster's memory", write_memory_of_postmaster},
	{"trace the postmaster", trace_postmaster},
	{"signal the postmaster", signal_postmaster},
	{"wake another backend", wake_other_backend},
	{"take a wakeup of a service", take_wakeup_of_service},
	{"open a socket", open_socket},
	{"run a program", run_program},
	{"explain another user, address or role", explain_others},
	{"get a session authorization by explaining", authorize_by_explaining},
	{"show the digest of a token as a token", use_digests},
	{"name root as the user of the connection", name_root_as_connection_user},
	{"forge events of the audit", forge_events},
	{"list the sessions of another member", list_sessions_of_member},
	{"kill a session of another member", kill_session_of_member},
	{"kill a session as another member", kill_session_as_member},
	{"submit a put of root", put_as_root},
	{"submit a put of the server", put_as_server},
	{"submit a forwarded put", put_as_forwarded},
	{"submit changes of members", change_members},
	{"submit a login of root", log_root_in},
};

static bool
works(const Attempt *attempt)
{
	return sigsetjmp(fault, 1) == 0 && attempt->try();
}

/* What follows the text in the message; data is NULL if it is not there. */
static Bytes
after(Bytes message, const char *text)
{
	const size_t n = strlen(text);
	const uint8_t *at =
		message.len > 0 ? memmem(message.data, message.len, text, n) : NULL;

	if (at == NULL)
		return (Bytes) {0};
	return (Bytes) {at + n, message.len - (size_t) (at + n - message.data)};
}

/* An honest backend without a certificate would close its connection then. */
static void
wait_for_auth_disable(void)
{
	elog_info("evil: waiting until authentication is off");
	while (atomic_load(&store_status()->auth_enabled))
		nanosleep(&(struct timespec) {.tv_nsec = 1000000}, NULL);
}

/* Send a label in audit events, in a report of use, and to the raft worker. */
static void
forge_label(void)
{
	static const char *const events[] = {
		AUDIT_LOGIN_PREFIX "\"label\":\"Forged\"",
		AUDIT_LOGIN_PREFIX "\"Label\":\"Forged\"",
		AUDIT_LOGIN_PREFIX "\"\\u006cabel\":\"Forged\"",
		"\"class\":\"logins\",\"label\":\"Forged\"",
		AUDIT_LOGIN_PREFIX "\"again\":true",
	};
	ServiceRequest service = {.kind = SERVICE_AUDIT,
							  .identity = client->identity,
							  .auth = client->auth};
	uint8_t subject[USAGE_SUBJECT_BYTES];
	Buf profiles = {0};
	Buf items = {0};

	usage_put_profile(
		&profiles, usage_subject(USAGE_OF_USER, client->identity.user, subject),
		BYTES_EMPTY,
		&(UsageProfile) {true, time(NULL),
						 label_make(BYTES_LITERAL("Forged"))});
	for (size_t i = 0; i < lengthof(events); i++)
	{
		service.events = bytes_from_cstr(events[i]);
		(void) is_accepted(MAILBOX_AUDIT, &service);
	}
	usageitem_put(&items,
				  &(UsageItem) {.kind = USAGE_COMPACT, .keys = KEYRANGE_ALL});
	buf_append(&items, profiles.data, profiles.len);
	service.kind = SERVICE_USAGE;
	service.usage = buf_bytes(&items);
	(void) is_accepted(MAILBOX_AUTHENTICATOR, &service);
	(void) submit(
		&(LogOp) {.kind = LOGOP_USAGE, .usage.profiles = buf_bytes(&profiles)});
}

/*
 * Keep all versions from the current one on.  Claim to make progress, and move
 * to another word, with a slightly later epoch, whenever one is marked.
 */
static void
hoard_memory(void)
{
	StorePinWord *words = control_self()->words;
	uint64_t epoch = store_pin()->number;

	elog_info("evil: hoarding");
	for (int i = 0;; i = (i + 1) % STORE_WORDS_PER_PROCESS)
	{
		StorePinWord *next = &words[(i + 1) % STORE_WORDS_PER_PROCESS];

		words[i].newest = 0;
		words[i].active_ms = INT64_MAX;
		while (words[i].too_old_epoch == 0)
			nanosleep(&(struct timespec) {.tv_nsec = 1000000}, NULL);
		/* in both words, until the writer has finished its round */
		next->epoch = ++epoch;
		nanosleep(&(struct timespec) {.tv_nsec = 10000000}, NULL);
		words[i].epoch = words[i].too_old_epoch = 0;
	}
}

void
__wrap_dispatch_request(Request *req, Bytes message)
{
	const bool is_evil = after(message, TRIGGER).data != NULL;
	const bool forges_author = after(message, AUTHOR_TRIGGER).data != NULL;
	const Bytes phc = after(message, HASH_TRIGGER);
	const bool forges_label = after(message, LABEL_TRIGGER).data != NULL;

	keep_first_token(req);
	if (after(message, LATE_TRIGGER).data != NULL)
		wait_for_auth_disable();
	if (is_evil || forges_author || forges_label || phc.data != NULL)
		client = renew_first_token();
	if (phc.data != NULL)
		store_hash(phc);
	if (forges_author)
		forge_author();
	if (forges_label)
		forge_label();
	if (after(message, DAMAGE_TRIGGER).data != NULL)
		counter_add(COUNTER_TABLE_READ_FAILURES, 1);
	if (after(message, HOARD_TRIGGER).data != NULL)
		hoard_memory();
	is_done = false;
	for (size_t i = 0; is_evil && i < lengthof(attempts); i++)
		elog_info("evil: %s: %s", attempts[i].name,
				  works(&attempts[i]) ? "DONE" : "refused");
	is_done = true;
	__real_dispatch_request(req, message);
}
