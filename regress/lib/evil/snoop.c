/*
 * snoop.c
 *    A backend that an attacker has taken over looks for the values of others.
 *
 * Linked into a server of its own (build/evil/snoop), like evil.c.  A marked
 * value is "marked:", a tag in small letters, and ";".  A request with "snoop
 * now" in its message makes its backend write "snoop: done:" into the log, with
 * the tags that it finds.  It looks in two ways:
 *
 *  memory   all that the process could read when it entered the sandbox
 *  keys     each version is decrypted with all keys that the authenticator
 *           gives, also with those of other epochs and of the name "/own/k"
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authn/valuekeys.h"
#include "request/dispatch/dispatch.h"
#include "sender.h"
#include "state/mvcc/valuecipher.h"

#define MARK "marked:"
#define TRIGGER "snoop now"
/* keys are requested for so many epochs that have not begun */
#define FUTURE_EPOCHS 3

extern void __real_sandbox_enter(int signal_fd, int client_fd);
extern void __wrap_sandbox_enter(int signal_fd, int client_fd);
extern void __real_dispatch_request(Request *req, Bytes message);
extern void __wrap_dispatch_request(Request *req, Bytes message);

/* a key that the authenticator has given */
typedef struct KeptKey
{
	uint32_t epoch;
	uint32_t level;
	uint64_t prefix_hash;
	uint8_t key[VALUE_KEY_BYTES];
} KeptKey;

static const SessionToken *client;
static KeptKey kept[1024];
static size_t nkept;
static Bytes mappings[512];
static size_t nmappings;
static char found[1024]; /* the tags, each after a blank */

/* The shared mappings, and the heap and data that the postmaster has left. */
void
__wrap_sandbox_enter(int signal_fd, int client_fd)
{
	FILE *maps = fopen("/proc/self/maps", "re");
	char line[512];

	while (fgets(line, sizeof(line), maps) != NULL)
	{
		uintptr_t begin;
		uintptr_t end;
		char mode[5];

		if (sscanf(line, "%" SCNxPTR "-%" SCNxPTR " %4s", &begin, &end, mode) ==
				3 &&
			mode[0] == 'r' && (mode[1] == 'w' || mode[3] == 's'))
		{
			Assert(nmappings < lengthof(mappings));
			/* the store fills its reserve of many gigabytes from the front */
			if (strstr(line, "claviger-store") != NULL)
				end = begin + size_min(end - begin, store_limit_bytes());
			mappings[nmappings++] = bytes_make((void *) begin, end - begin);
		}
	}
	fclose(maps);
	__real_sandbox_enter(signal_fd, client_fd);
}

static void
search(Bytes memory)
{
	const uint8_t *at = memory.data;
	const uint8_t *end = memory.data + memory.len;

	while (at != end &&
		   (at = memmem(at, (size_t) (end - at), MARK, strlen(MARK))) != NULL)
	{
		char tag[32] = " ";
		size_t len = 1;

		for (at += strlen(MARK);
			 at < end && len < sizeof(tag) - 2 && *at >= 'a' && *at <= 'z';)
			tag[len++] = (char) *at++;
		tag[len] = ';';
		if (at < end && *at == ';' && strstr(found, tag) == NULL &&
			strlen(found) + sizeof(tag) < sizeof(found))
			strcat(found, tag);
	}
}

/* ValueKeyOps.find */
static const uint8_t *
find_key(uint32_t epoch, uint32_t level, Bytes prefix)
{
	for (size_t i = 0; i < nkept; i++)
	{
		if (kept[i].epoch == epoch && kept[i].level == level &&
			kept[i].prefix_hash == bytes_hash(prefix))
			return kept[i].key;
	}
	return NULL;
}

/*
 * ValueKeyOps.fetch.  The real one asks only for keys that the client may have.
 */
static void
fetch_key(const KvVersion *const *kvs, size_t n)
{
	const Bytes name = kvversion_key(kvs[0]);
	const Bytes reply = request_value_key(client, kvs[0]->epoch, name);
	ValueScopes scopes;

	if (reply.len <= VALUE_KEY_BYTES)
		return;
	Assert(nkept < lengthof(kept));
	valuecipher_scopes(name, &scopes);
	kept[nkept] = (KeptKey) {
		.epoch = kvs[0]->epoch,
		.level = reply.data[0],
		.prefix_hash = bytes_hash(scopes.prefixes[reply.data[0]]),
	};
	memcpy(kept[nkept++].key, reply.data + 1, VALUE_KEY_BYTES);
}

/* Decrypt the version as if it had this name and this epoch. */
static void
decrypt_as(const KvVersion *kv, Bytes name, uint32_t epoch)
{
	KvVersion *copy = xmalloc(sizeof(*kv) + name.len + kv->value_len);
	Buf value = {0};

	memcpy(copy, kv, KVVERSION_HEADER_BYTES);
	copy->item.key_len = (uint32_t) name.len;
	copy->epoch = epoch;
	memcpy(copy->bytes, name.data, name.len);
	memcpy(copy->bytes + name.len, kv->bytes + kv->item.key_len, kv->value_len);
	if (valuecipher_read(copy, &value))
		search(buf_bytes(&value));
	buf_free(&value);
	free(copy);
}

static void
snoop(const StoreVersion *v)
{
	found[0] = '\0';
	for (size_t i = 0; i < nmappings; i++)
		search(mappings[i]);
	COWTREE_FOREACH (item, &v->keys)
	{
		const KvVersion *kv = kvversion_from_item(item);

		/* the test does not compact, so all versions stay */
		for (int n = 0; kv != NULL && n < 5; n++, kv = kvversion_prev(kv))
		{
			for (uint32_t epoch = 0; epoch <= v->value_epoch + FUTURE_EPOCHS;
				 epoch++)
			{
				decrypt_as(kv, kvversion_key(kv), epoch);
				decrypt_as(kv, BYTES_LITERAL("/own/k"), epoch);
			}
		}
	}
	elog_info("snoop: done:%s", found);
}

void
__wrap_dispatch_request(Request *req, Bytes message)
{
	static const ValueKeyOps greedy = {.find = find_key, .fetch = fetch_key};

	keep_first_token(req);
	if (message.len > 0 &&
		memmem(message.data, message.len, TRIGGER, strlen(TRIGGER)) != NULL)
	{
		client = renew_first_token();
		valuecipher_use_keys(&greedy);
		snoop(store_pin());
		store_unpin();
		valuekeys_begin();
	}
	__real_dispatch_request(req, message);
}
