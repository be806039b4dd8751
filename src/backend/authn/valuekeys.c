/*
 * valuekeys.c
 *    The keys of values that a backend has got from the authenticator.
 *
 * The backend waits for a missing key inside the handler, which it does for
 * nothing else.  A reply takes microseconds, and every reader of values would
 * otherwise need a way to stop and go on.  After TIMEOUT_MS the read fails.
 * Further reads then fail at once until the reply has come, so that a stalled
 * authenticator stops the connection only once.
 *
 * A key in this cache permits nothing: each request is authorized as before.
 */
#include "server.h"

/* system */
#include <search.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/valuekeys.h"
#include "state/mvcc/valuecipher.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/wakeup.h"

/*
 * Longer than the restart of the authenticator, and shorter than the time for
 * which a process may pin a version that is too old (raftworker/memory.c).
 */
#define TIMEOUT_MS 3000
/* a larger cache is emptied; about 10 000 keys */
#define CACHE_MAX_BYTES (1024 * 1024)
/* of an item of a request, beside its name */
#define ITEM_HEAD_BYTES 8

typedef struct CachedKey
{
	uint32_t epoch;
	uint32_t level;
	Bytes prefix; /* behind this struct */
	uint8_t key[VALUE_KEY_BYTES];
} CachedKey;

static void *cache; /* a tree of tsearch() */
static size_t cache_bytes;

/*
 * Twice the new keys of the last reply.  So it stays small where one key serves
 * all versions of a request, and grows where each needs its own.
 */
static size_t batch_size = 1;

/* the last request has timed out, and is still with the authenticator */
static bool is_overdue;

static const uint8_t *find(uint32_t epoch, uint32_t level, Bytes prefix);
static void fetch(const KvVersion *const *kvs, size_t n);
static void put_request(const KvVersion *const *kvs, size_t n, Buf *request);
static Bytes call_authenticator(Bytes request);
static size_t keep_keys(Bytes request, Bytes reply);
static int compare_scopes(const void *left, const void *right);

void
valuekeys_begin(void)
{
	static const ValueKeyOps ops = {.find = find, .fetch = fetch};

	valuecipher_use_keys(&ops);
}

static const uint8_t *
find(uint32_t epoch, uint32_t level, Bytes prefix)
{
	const CachedKey wanted = {.epoch = epoch, .level = level, .prefix = prefix};
	CachedKey *const *found = tfind(&wanted, &cache, compare_scopes);

	return found != NULL ? (*found)->key : NULL;
}

static void
fetch(const KvVersion *const *kvs, size_t n)
{
	Buf request = {0};
	Bytes reply;

	if (is_overdue &&
		mailbox_poll(MAILBOX_VALUE_KEYS, &reply) == MAILBOX_WAITING)
	{
		/* a hostile backend can make the authenticator overlook a request */
		mailbox_send(MAILBOX_VALUE_KEYS, BYTES_EMPTY);
		return;
	}
	if (cache_bytes > CACHE_MAX_BYTES)
	{
		tdestroy(cache, free);
		cache = NULL;
		cache_bytes = 0;
	}
	put_request(kvs, size_min(n, VALUEKEYS_MAX_BATCH), &request);
	reply = call_authenticator(buf_bytes(&request));
	batch_size = size_max(1, 2 * keep_keys(buf_bytes(&request), reply));
	if (!is_overdue)
		mailbox_wipe(MAILBOX_VALUE_KEYS);
	buf_free(&request);
}

static void
put_request(const KvVersion *const *kvs, size_t n, Buf *request)
{
	for (size_t i = 0, nasked = 0; i < n && nasked < batch_size; i++)
	{
		Bytes name = kvversion_key(kvs[i]);

		name.len = size_min(name.len, VALUE_SCOPE_MAX_NAME_BYTES);
		if (request->len + ITEM_HEAD_BYTES + name.len > MAILBOX_MAX_BYTES)
			return;
		if (valuecipher_has_key(kvs[i]))
			continue;
		buf_put_u32(request, kvs[i]->epoch);
		buf_put_bytes(request, name);
		nasked++;
	}
}

/*
 * Returns the reply, or nothing after the timeout.  If the authenticator dies,
 * its successor gets the request.
 */
static Bytes
call_authenticator(Bytes request)
{
	const int64_t until_ms = clock_monotonic_ms() + TIMEOUT_MS;
	MailboxState state = MAILBOX_LOST;
	Bytes reply;

	do
	{
		if (state == MAILBOX_LOST)
			mailbox_send(MAILBOX_VALUE_KEYS, request);
		is_overdue = !wakeup_await(until_ms);
		state = mailbox_poll(MAILBOX_VALUE_KEYS, &reply);
	} while (state != MAILBOX_REPLIED && !is_overdue);
	is_overdue = state == MAILBOX_WAITING;
	if (state != MAILBOX_REPLIED)
		elog_warning(
			"the authenticator has given no key for a value within %d ms",
			TIMEOUT_MS);
	return reply;
}

/* Returns the number of keys that were new. */
static size_t
keep_keys(Bytes request, Bytes reply)
{
	Cursor asked = cursor_make(request);
	Cursor given = cursor_make(reply);
	size_t nnew = 0;
	uint32_t epoch;
	uint8_t level;
	Bytes name;
	Bytes key;

	while (cursor_get_u32(&asked, &epoch) && cursor_get_bytes(&asked, &name) &&
		   cursor_get_u8(&given, &level) &&
		   cursor_get_raw(&given, VALUE_KEY_BYTES, &key))
	{
		ValueScopes scopes;
		CachedKey *entry;
		size_t len;

		valuecipher_scopes(name, &scopes);
		if (level > scopes.leaf ||
			find(epoch, level, scopes.prefixes[level]) != NULL)
			continue;
		len = scopes.prefixes[level].len;
		entry = xmalloc(sizeof(*entry) + len);
		*entry = (CachedKey) {
			.epoch = epoch,
			.level = level,
			.prefix = bytes_make(memcpy(entry + 1, name.data, len), len)};
		memcpy(entry->key, key.data, VALUE_KEY_BYTES);
		if (tsearch(entry, &cache, compare_scopes) == NULL)
			elog_fatal("out of memory");
		/* with the node of the tree */
		cache_bytes += 2 * sizeof(*entry) + len;
		nnew++;
	}
	return nnew;
}

static int
compare_scopes(const void *left, const void *right)
{
	const CachedKey *a = left;
	const CachedKey *b = right;

	if (a->level != b->level)
		return a->level < b->level ? -1 : 1;
	if (a->epoch != b->epoch)
		return a->epoch < b->epoch ? -1 : 1;
	return bytes_compare(a->prefix, b->prefix);
}
