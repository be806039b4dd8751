/*
 * password.c
 *    Password hashes: argon2id in PHC string form, and bcrypt as etcd has it.
 *
 *  $argon2id$v=19$m=19456,t=2,p=1$<salt>$<hash>
 *  $2a$10$<22 characters of salt><31 characters of hash>
 *
 * New hashes are argon2id, unless the operator keeps a way back to etcd open.
 *
 * A PHC string may come from a client (UserChangePassword accepts a hash) or
 * from disk.  So it is read strictly before libargon2 gets it: one type, one
 * version, the parameters in this order without leading zeros and with a
 * limited cost, base64 without padding.
 *
 * The memory of a hash is mapped for it and unmapped after it, because malloc()
 * would keep it: 19 MB for each hashing thread.  Huge pages save page faults
 * and TLB misses (measured: 56 ms a hash with them, 73 ms without, on two cores
 * busy with hashes).  No other process may see this memory: its first blocks
 * allow to try passwords at the price of one BLAKE2b each, and argon2 exists to
 * prevent that.
 *
 * Computing a hash takes too long for an event loop.  Only
 * authn/authenticator/hashpool.c does it.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <pthread.h>
#include <sys/mman.h>

/* libraries */
#include <argon2.h>
#include <crypt.h>
#include <openssl/crypto.h>
#include <openssl/rand.h>

/* lib and utils */
#include "lib/base64.h"
#include "utils/budget.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/password.h"

#define SALT_BYTES 16
#define HASH_BYTES 32
#define MIN_MEMORY_KIB_PER_LANE 8

/* of salt and hash in a PHC string that was made elsewhere */
#define MIN_SALT_BYTES 8
#define MAX_SALT_BYTES 64
#define MIN_HASH_BYTES 16
#define MAX_HASH_BYTES 64

/* one round takes as long as one pass over so many KiB of argon2 */
#define BCRYPT_COST UINT64_C(38)
#define BCRYPT_ETCD_ROUNDS 10 /* the default of its --bcrypt-cost */
#define BCRYPT_CHARS 60
#define BCRYPT_PREFIX_CHARS 7 /* "$2a$10$" */
/* bcrypt ignores what follows; Go's library refuses such passwords */
#define BCRYPT_MAX_PASSWORD_BYTES 72

#define PHC_PREFIX "$argon2id$v=19$"
#define HUGE_PAGE_BYTES ((size_t) 2 * 1024 * 1024)

/* the parts of a PHC string */
typedef struct Phc
{
	PasswordCost cost;
	uint8_t salt[MAX_SALT_BYTES];
	size_t salt_len;
	uint8_t hash[MAX_HASH_BYTES];
	size_t hash_len;
} Phc;

/* the memory of the hashes that are running */
static pthread_mutex_t blocks_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t blocks_freed = PTHREAD_COND_INITIALIZER;
static size_t blocks_bytes;

static bool hash_bcrypt(Bytes password, char phc[PASSWORD_PHC_BYTES]);
static bool fits_bcrypt(Bytes password);
static uint32_t bcrypt_rounds(Bytes text);
static PasswordResult check_bcrypt(Bytes password, Bytes text);
static PasswordResult check_argon2(Bytes password, Bytes phc);
static uint32_t memory_for(const PasswordCost *cost);
static PasswordResult compute(Bytes password, const Phc *phc,
							  uint8_t hash[MAX_HASH_BYTES]);
static int map_blocks(uint8_t **memory, size_t bytes);
static void unmap_blocks(uint8_t *memory, size_t bytes);
static size_t whole_huge_pages(size_t bytes);
static void format_phc(const Phc *phc, char out[PASSWORD_PHC_BYTES]);
static bool parse_phc(Bytes text, Phc *phc);
static bool skip_text(Bytes *rest, const char *text);
static bool take_number(Bytes *rest, uint32_t max, uint32_t *value);
static bool take_base64(Bytes *rest, size_t min_bytes, size_t max_bytes,
						uint8_t *out, size_t *out_len);

bool
password_hash(Bytes password, const PasswordCost *cost,
			  char phc[PASSWORD_PHC_BYTES])
{
	Phc made = {.cost = *cost, .salt_len = SALT_BYTES, .hash_len = HASH_BYTES};

	phc[0] = '\0';
	if (cost->prefers_bcrypt && fits_bcrypt(password))
		return hash_bcrypt(password, phc);
	made.cost.memory_kib = memory_for(cost);
	if (RAND_bytes(made.salt, SALT_BYTES) != 1 ||
		compute(password, &made, made.hash) != PASSWORD_MATCHES)
		return false;
	format_phc(&made, phc);
	return true;
}

bool
password_make_unmatchable(const PasswordCost *cost,
						  char phc[PASSWORD_PHC_BYTES])
{
	Phc made = {.cost = *cost, .salt_len = SALT_BYTES, .hash_len = HASH_BYTES};

	phc[0] = '\0';
	made.cost.memory_kib = memory_for(cost);
	if (RAND_bytes(made.salt, SALT_BYTES) != 1 ||
		RAND_bytes(made.hash, HASH_BYTES) != 1)
		return false;
	format_phc(&made, phc);
	return true;
}

/*
 * Accepts argon2id hashes in PHC form, and the bcrypt hashes of etcd.  An empty
 * password is hashed too, so that it takes as long as any wrong one.
 */
PasswordResult
password_check(Bytes password, Bytes phc)
{
	const PasswordResult result = password_is_bcrypt(phc) ?
									  check_bcrypt(password, phc) :
									  check_argon2(password, phc);

	return result == PASSWORD_MATCHES && password_is_empty(password) ?
			   PASSWORD_MISMATCH :
			   result;
}

/* Takes as long as a login. */
bool
password_is_bcrypt_of_empty(Bytes text)
{
	return password_is_bcrypt(text) &&
		   check_bcrypt(BYTES_EMPTY, text) == PASSWORD_MATCHES;
}

bool
password_phc_is_valid(Bytes phc)
{
	Phc parsed;

	return password_is_bcrypt(phc) || parse_phc(phc, &parsed);
}

bool
password_is_outdated(Bytes phc, const PasswordCost *cost)
{
	uint64_t wanted = (uint64_t) memory_for(cost) * cost->iterations;
	uint64_t has;
	Phc parsed;

	if (cost->prefers_bcrypt)
		return false;
	if (!parse_phc(phc, &parsed))
		return password_is_bcrypt(phc);
	/* one order of all costs, so that members with different settings agree */
	has = (uint64_t) parsed.cost.memory_kib * parsed.cost.iterations;
	return has < wanted ||
		   (has == wanted && parsed.cost.memory_kib < memory_for(cost));
}

bool
password_is_within(Bytes phc, const PasswordCost *cost)
{
	Phc parsed;

	if (password_is_bcrypt(phc))
		return bcrypt_rounds(phc) <= BCRYPT_ETCD_ROUNDS;
	return parse_phc(phc, &parsed) &&
		   parsed.cost.memory_kib <= memory_for(cost) &&
		   parsed.cost.iterations <= cost->iterations &&
		   parsed.cost.parallelism <= cost->parallelism;
}

uint64_t
password_cost(Bytes phc)
{
	Phc parsed;

	if (password_is_bcrypt(phc))
		return BCRYPT_COST << bcrypt_rounds(phc);
	return parse_phc(phc, &parsed) ?
			   (uint64_t) parsed.cost.memory_kib * parsed.cost.iterations :
			   0;
}

/* ---- bcrypt ---- */

/* "$2b$", because libcrypt and Go differ on some bytes with "$2a$". */
static bool
hash_bcrypt(Bytes password, char phc[PASSWORD_PHC_BYTES])
{
	char salt[CRYPT_GENSALT_OUTPUT_SIZE];
	struct crypt_data data = {0};
	const char *made;

	if (crypt_gensalt_rn("$2b$", BCRYPT_ETCD_ROUNDS, NULL, 0, salt,
						 sizeof(salt)) == NULL)
		return false;
	if (password.len > 0)
		memcpy(data.input, password.data, password.len);
	made = crypt_rn(data.input, salt, &data, sizeof(data));
	if (made != NULL)
		snprintf(phc, PASSWORD_PHC_BYTES, "%s", made);
	secret_wipe(&data, sizeof(data));
	return made != NULL;
}

/* libcrypt takes a string, and would use only what comes before a zero byte. */
static bool
fits_bcrypt(Bytes password)
{
	return password.len <= BCRYPT_MAX_PASSWORD_BYTES &&
		   bytes_find(password, 0) == NULL;
}

/* Is this a well-formed bcrypt hash whose cost is within the limits? */
bool
password_is_bcrypt(Bytes text)
{
	static const char letters[] =
		"./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
	const char *s = (const char *) text.data;
	uint32_t rounds;

	if (text.len != BCRYPT_CHARS || s[0] != '$' || s[1] != '2' ||
		(s[2] != 'a' && s[2] != 'b' && s[2] != 'y') || s[3] != '$' ||
		!isdigit((unsigned char) s[4]) || !isdigit((unsigned char) s[5]) ||
		s[6] != '$')
		return false;
	for (size_t i = BCRYPT_PREFIX_CHARS; i < BCRYPT_CHARS; i++)
	{
		if (s[i] == '\0' || strchr(letters, s[i]) == NULL)
			return false;
	}
	rounds = bcrypt_rounds(text);
	return rounds >= PASSWORD_MIN_BCRYPT_COST &&
		   rounds <= PASSWORD_MAX_BCRYPT_COST;
}

/* Their number is a power of 2: this one. */
static uint32_t
bcrypt_rounds(Bytes text)
{
	return (uint32_t) (text.data[4] - '0') * 10 + text.data[5] - '0';
}

/* A password that is too long for bcrypt, or has a zero byte, never matches. */
static PasswordResult
check_bcrypt(Bytes password, Bytes text)
{
	char stored[BCRYPT_CHARS + 1] = {0};
	char typed[BCRYPT_MAX_PASSWORD_BYTES + 1] = {0};
	struct crypt_data *data;
	const char *made;
	PasswordResult result;
	bool is_possible = fits_bcrypt(password);

	Assert(text.len == BCRYPT_CHARS);
	data = calloc(1, sizeof(*data));
	if (data == NULL)
		return PASSWORD_NOT_COMPUTED;
	memcpy(stored, text.data, BCRYPT_CHARS);
	if (is_possible && password.len > 0)
		memcpy(typed, password.data, password.len);
	/* also if it cannot match, so that it takes as long */
	made = crypt_r(typed, stored, data);
	if (made == NULL || strlen(made) != BCRYPT_CHARS)
		result = PASSWORD_NOT_COMPUTED;
	else if (is_possible && CRYPTO_memcmp(made, stored, BCRYPT_CHARS) == 0)
		result = PASSWORD_MATCHES;
	else
		result = PASSWORD_MISMATCH;
	secret_wipe(typed, sizeof(typed));
	secret_wipe(data, sizeof(*data));
	free(data);
	return result;
}

/* ---- argon2id ---- */

/* Compare a password with a PHC string, which may be malformed. */
static PasswordResult
check_argon2(Bytes password, Bytes phc)
{
	Phc stored;
	uint8_t hash[MAX_HASH_BYTES];
	PasswordResult result;

	if (!parse_phc(phc, &stored))
		return PASSWORD_MALFORMED;
	result = compute(password, &stored, hash);
	if (result == PASSWORD_MATCHES &&
		CRYPTO_memcmp(hash, stored.hash, stored.hash_len) != 0)
		result = PASSWORD_MISMATCH;
	secret_wipe(hash, sizeof(hash));
	return result;
}

static uint32_t
memory_for(const PasswordCost *cost)
{
	uint32_t least = MIN_MEMORY_KIB_PER_LANE * cost->parallelism;

	return cost->memory_kib < least ? least : cost->memory_kib;
}

/*
 * Hash the password with the salt, the cost and the length in phc.  Returns
 * PASSWORD_MATCHES when the hash is computed, otherwise the reason why it is
 * not.
 */
static PasswordResult
compute(Bytes password, const Phc *phc, uint8_t hash[MAX_HASH_BYTES])
{
	argon2_context context = {
		.out = hash,
		.outlen = (uint32_t) phc->hash_len,
		/* argon2 only reads them */
		.pwd = (uint8_t *) password.data,
		.pwdlen = (uint32_t) password.len,
		.salt = (uint8_t *) phc->salt,
		.saltlen = (uint32_t) phc->salt_len,
		.t_cost = phc->cost.iterations,
		.m_cost = phc->cost.memory_kib,
		.lanes = phc->cost.parallelism,
		.threads = phc->cost.parallelism,
		.version = ARGON2_VERSION_13,
		.allocate_cbk = map_blocks,
		.free_cbk = unmap_blocks,
	};

	switch (argon2id_ctx(&context))
	{
		case ARGON2_OK:
			return PASSWORD_MATCHES;
		case ARGON2_MEMORY_ALLOCATION_ERROR:
		case ARGON2_THREAD_FAIL:
			return PASSWORD_NOT_COMPUTED;
		default:
			return PASSWORD_MALFORMED;
	}
}

/*
 * Memory that begins at a multiple of a huge page.  argon2 wipes it before it
 * calls unmap_blocks().
 */
static int
map_blocks(uint8_t **memory, size_t bytes)
{
	size_t whole = whole_huge_pages(bytes);
	size_t lead;
	uint8_t *p = mmap(NULL, whole + HUGE_PAGE_BYTES, PROT_READ | PROT_WRITE,
					  MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

	if (p == MAP_FAILED)
		return ARGON2_MEMORY_ALLOCATION_ERROR;

	/*
	 * A stored hash may cost more than the budget has assumed, and so may
	 * argon2_memory after a reload.  Fewer hashes then run at one time.
	 */
	pthread_mutex_lock(&blocks_lock);
	while (blocks_bytes > 0 && blocks_bytes + bytes > server_budget.hash_bytes)
		pthread_cond_wait(&blocks_freed, &blocks_lock);
	blocks_bytes += bytes;
	pthread_mutex_unlock(&blocks_lock);

	lead = whole_huge_pages((uintptr_t) p) - (uintptr_t) p;
	if (lead > 0)
		munmap(p, lead);
	if (lead < HUGE_PAGE_BYTES)
		munmap(p + lead + whole, HUGE_PAGE_BYTES - lead);
	*memory = p + lead;
	/* only for speed: a kernel without huge pages refuses it */
	if (bytes >= HUGE_PAGE_BYTES)
		(void) madvise(*memory, whole, MADV_HUGEPAGE);
	/* keep it out of core files */
	(void) madvise(*memory, whole, MADV_DONTDUMP);
	return ARGON2_OK;
}

static void
unmap_blocks(uint8_t *memory, size_t bytes)
{
	munmap(memory, whole_huge_pages(bytes));
	pthread_mutex_lock(&blocks_lock);
	Assert(blocks_bytes >= bytes);
	blocks_bytes -= bytes;
	pthread_mutex_unlock(&blocks_lock);
	pthread_cond_broadcast(&blocks_freed);
}

static size_t
whole_huge_pages(size_t bytes)
{
	return (bytes + HUGE_PAGE_BYTES - 1) / HUGE_PAGE_BYTES * HUGE_PAGE_BYTES;
}

/* Write cost, salt and hash as a PHC string. */
static void
format_phc(const Phc *phc, char out[PASSWORD_PHC_BYTES])
{
	size_t used;

	Assert(phc->salt_len <= MAX_SALT_BYTES && phc->hash_len <= MAX_HASH_BYTES);
	used = (size_t) snprintf(out, PASSWORD_PHC_BYTES,
							 PHC_PREFIX "m=%u,t=%u,p=%u$", phc->cost.memory_kib,
							 phc->cost.iterations, phc->cost.parallelism);
	used += base64_encode(BASE64_PLAIN, bytes_make(phc->salt, phc->salt_len),
						  out + used);
	out[used++] = '$';
	used += base64_encode(BASE64_PLAIN, bytes_make(phc->hash, phc->hash_len),
						  out + used);
	out[used] = '\0';
}

/*
 * Read a PHC string.  Returns false if it is malformed or a number is beyond
 * its limit.
 */
static bool
parse_phc(Bytes text, Phc *phc)
{
	Bytes rest = text;

	return text.len < PASSWORD_PHC_BYTES && skip_text(&rest, PHC_PREFIX "m=") &&
		   take_number(&rest, PASSWORD_MAX_MEMORY_KIB, &phc->cost.memory_kib) &&
		   skip_text(&rest, ",t=") &&
		   take_number(&rest, PASSWORD_MAX_ITERATIONS, &phc->cost.iterations) &&
		   skip_text(&rest, ",p=") &&
		   take_number(&rest, PASSWORD_MAX_PARALLELISM,
					   &phc->cost.parallelism) &&
		   phc->cost.memory_kib >=
			   MIN_MEMORY_KIB_PER_LANE * phc->cost.parallelism &&
		   skip_text(&rest, "$") &&
		   take_base64(&rest, MIN_SALT_BYTES, MAX_SALT_BYTES, phc->salt,
					   &phc->salt_len) &&
		   skip_text(&rest, "$") &&
		   take_base64(&rest, MIN_HASH_BYTES, MAX_HASH_BYTES, phc->hash,
					   &phc->hash_len) &&
		   rest.len == 0;
}

/* If *rest begins with text, remove that and return true. */
static bool
skip_text(Bytes *rest, const char *text)
{
	size_t len = strlen(text);

	if (!bytes_has_prefix(*rest, text))
		return false;
	*rest = bytes_make(rest->data + len, rest->len - len);
	return true;
}

/* Read a number of 1 to max, without leading zeros. */
static bool
take_number(Bytes *rest, uint32_t max, uint32_t *value)
{
	uint64_t v = 0;
	size_t n = 0;

	while (n < rest->len && rest->data[n] >= '0' && rest->data[n] <= '9' &&
		   v <= max)
		v = v * 10 + (uint64_t) (rest->data[n++] - '0');
	if (n == 0 || rest->data[0] == '0' || v > max)
		return false;
	*value = (uint32_t) v;
	*rest = bytes_make(rest->data + n, rest->len - n);
	return true;
}

/* Decode the text before the next $ into out, which has room for max_bytes. */
static bool
take_base64(Bytes *rest, size_t min_bytes, size_t max_bytes, uint8_t *out,
			size_t *out_len)
{
	const uint8_t *end = bytes_find(*rest, '$');
	size_t n = end == NULL ? rest->len : (size_t) (end - rest->data);

	if (!base64_decode(BASE64_PLAIN, bytes_make(rest->data, n), out, max_bytes,
					   out_len) ||
		*out_len < min_bytes)
		return false;
	*rest = bytes_make(rest->data + n, rest->len - n);
	return true;
}
