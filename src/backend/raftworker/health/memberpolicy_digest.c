/*
 * memberpolicy_digest.c
 *    Computes the digest of this member's access policy.
 *
 * The postmaster publishes the inputs (postmaster/memberpolicy_inputs.c).  Some
 * inputs name a file of a module.  Modules read their files again without a
 * reload, so a thread looks once a second whether the inputs or those files
 * have changed. The consensus thread must not wait for a file system, and the
 * postmaster must not have a file with passwords in its memory.
 *
 * The digest of a part is the sum of the hashes of its inputs, so their order
 * does not matter.  64 bits are enough to detect mistakes, and members trust
 * each other anyway.
 *
 * Thread: policy, except where a comment says otherwise.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <pthread.h>
#include <unistd.h>

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "lib/filemark.h"
#include "lib/thread.h"
#include "utils/elog.h"

/* this layer and below */
#include "memberpolicy_digest.h"
#include "raftworker/worker_internal.h"
#include "storage/ipc/published.h"

#define INTERVAL_SEC 1
#define READ_BYTES 65536

/* protected by lock */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static MemberPolicyDigest newest;

static _Atomic bool has_news;

static void *policy_main(void *arg);
static void append_marks(Bytes text, Buf *out);
static bool compute(Bytes text, MemberPolicyDigest *digest);
static bool add_input(const MemberPolicyInput *input, uint64_t *sum);
static int hash_file(EVP_MD_CTX *hash, const char *path);
static void hash_bytes(EVP_MD_CTX *hash, const void *data, size_t len);
static void copy_path(const MemberPolicyInput *input, char path[PATH_MAX]);

/* Thread: consensus. */
void
memberpolicy_digest_start(void)
{
	pthread_detach(thread_start(policy_main, "the policy thread"));
}

/*
 * Copy the digest if there is a new one.  Takes no lock otherwise.
 * Thread: consensus.
 */
bool
memberpolicy_digest_take(MemberPolicyDigest *digest)
{
	if (!atomic_load_explicit(&has_news, memory_order_relaxed))
		return false;
	pthread_mutex_lock(&lock);
	*digest = newest;
	has_news = false;
	pthread_mutex_unlock(&lock);
	return true;
}

/*
 * Recompute the digest whenever an input or one of its files changes.  The file
 * marks are taken before the files are read, so that no later change is missed.
 */
static void *
policy_main(void *arg)
{
	Buf text = {0};
	Buf state = {0};  /* the text, and the marks of its files */
	Buf hashed = {0}; /* the state of the last complete digest */

	(void) pthread_setname_np(pthread_self(), "clav policy");
	for (;; nanosleep(&(struct timespec) {.tv_sec = INTERVAL_SEC}, NULL))
	{
		MemberPolicyDigest digest;

		text.len = state.len = 0;
		if (!published_get(PUBLISHED_MEMBER_POLICY, &text))
			continue;
		buf_append(&state, text.data, text.len);
		append_marks(buf_bytes(&text), &state);
		if (bytes_equal(buf_bytes(&state), buf_bytes(&hashed)))
			continue;
		hashed.len = 0;
		if (compute(buf_bytes(&text), &digest))
			buf_append(&hashed, state.data, state.len);
		pthread_mutex_lock(&lock);
		newest = digest;
		has_news = true;
		pthread_mutex_unlock(&lock);
		consensus_wake();
	}
	return NULL;
}

/* Append a FileMark for the file of each input, to detect changes cheaply. */
static void
append_marks(Bytes text, Buf *out)
{
	Cursor cur = cursor_make(text);
	MemberPolicyParts local;
	MemberPolicyInput input;
	char path[PATH_MAX];

	(void) cursor_get_u32(&cur, &local);
	while (memberpolicy_next_input(&cur, &input))
	{
		FileMark mark;

		copy_path(&input, path);
		mark = filemark_take(path);
		buf_append(out, &mark, sizeof(mark));
	}
}

/*
 * Compute the digest of each part.  Returns false if a file could not be read;
 * *digest is filled in anyway.
 */
static bool
compute(Bytes text, MemberPolicyDigest *digest)
{
	static bool was_complete = true;
	Cursor cur = cursor_make(text);
	MemberPolicyInput input;
	bool is_complete = true;

	*digest = (MemberPolicyDigest) {.known = (1U << MEMBER_POLICY_NPARTS) - 1};
	(void) cursor_get_u32(&cur, &digest->local);
	while (memberpolicy_next_input(&cur, &input))
	{
		if (add_input(&input, &digest->digests[input.part]))
			continue;
		if (was_complete)
			elog_warning(
				"could not read \"%.*s\" to compare it with the other members: %m",
				(int) input.path.len, input.path.data);
		is_complete = false;
	}
	was_complete = is_complete;
	return is_complete;
}

/*
 * Add the hash of one input.  A file that cannot be read matches that of no
 * other member; the function then returns false with errno set.
 */
static bool
add_input(const MemberPolicyInput *input, uint64_t *sum)
{
	uint64_t own_id = atomic_load(&raftstatus_get()->member_id);
	EVP_MD_CTX *hash = EVP_MD_CTX_new();
	uint8_t result[EVP_MAX_MD_SIZE];
	Cursor cur = cursor_make(bytes_make(result, sizeof(result)));
	char path[PATH_MAX];
	uint64_t number = 0;
	int rc = 0;

	if (hash == NULL || EVP_DigestInit_ex(hash, EVP_sha256(), NULL) != 1)
		elog_fatal("SHA-256 is not available");
	hash_bytes(hash, input->text.data, input->text.len);
	copy_path(input, path);
	if (path[0] != '\0' && (rc = hash_file(hash, path)) != 0)
		hash_bytes(hash, &own_id, sizeof(own_id));
	if (EVP_DigestFinal_ex(hash, result, NULL) != 1)
		elog_fatal("could not compute a SHA-256");
	EVP_MD_CTX_free(hash);
	(void) cursor_get_u64(&cur, &number);
	*sum += number;
	errno = rc;
	return rc == 0;
}

/*
 * Feed a file's contents to the hash.  Returns 0 or an errno value.  Anything
 * but a regular file is treated as empty, because reading a pipe would take its
 * bytes from the module.
 */
static int
hash_file(EVP_MD_CTX *hash, const char *path)
{
	static uint8_t bytes[READ_BYTES];
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	struct stat st;
	ssize_t n;
	int rc;

	if (fd < 0)
		return errno;
	n = fstat(fd, &st);
	if (n == 0 && S_ISREG(st.st_mode))
	{
		while ((n = read(fd, bytes, sizeof(bytes))) > 0)
			hash_bytes(hash, bytes, (size_t) n);
	}
	rc = n < 0 ? errno : 0;
	close(fd);
	secret_wipe(bytes, sizeof(bytes));
	return rc;
}

static void
hash_bytes(EVP_MD_CTX *hash, const void *data, size_t len)
{
	if (EVP_DigestUpdate(hash, data, len) != 1)
		elog_fatal("could not compute a SHA-256");
}

static void
copy_path(const MemberPolicyInput *input, char path[PATH_MAX])
{
	snprintf(path, PATH_MAX, "%.*s", (int) input->path.len,
			 input->path.len > 0 ? (const char *) input->path.data : "");
}
