/*
 * fuzz_keyissue.c
 *    Any bytes as a backend's request for the keys of values.
 *
 * The client may read the keys from "/a/" up to "/b/m", and the key "k".  No
 * key of the reply may be that of a scope of a secret name, or of a later
 * epoch.  A request with a forged record gets no reply at all.
 */
#include "server.h"

/* lib and utils */
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/authenticator/authenticator.h"
#include "state/mvcc/valuecipher.h"

#include "signed_client.h"

#define LAST_EPOCH 1

extern int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char *const secrets[] = {"/a", "/b/m", "/b/m/x", "/c/x",
									  "k/", "kk",	"j"};

/* of all their scopes, and of all scopes of "/a/x" in the next epoch */
static Buf forbidden;

static void
forbid(uint32_t epoch, const char *name)
{
	ValueScopes scopes;

	valuecipher_scopes(bytes_from_cstr(name), &scopes);
	for (uint32_t level = 0; level <= scopes.leaf; level++)
	{
		valuecipher_derive(epoch, &scopes, level,
						   buf_reserve(&forbidden, VALUE_KEY_BYTES));
		forbidden.len += VALUE_KEY_BYTES;
	}
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Buf reply = {0};
	bool is_genuine;

	if (forbidden.len == 0)
	{
		connect_client();
		store_draft()->value_epoch = LAST_EPOCH;
		for (size_t i = 0; i < lengthof(secrets) * (LAST_EPOCH + 1); i++)
			forbid((uint32_t) (i / lengthof(secrets)),
				   secrets[i % lengthof(secrets)]);
		forbid(LAST_EPOCH + 1, "/a/x");
	}
	is_genuine = receive_input(data, size, 0);
	keyissue_answer(store_draft(), &from, &reply);
	if (reply.len > 0 && !is_genuine)
		abort();
	for (size_t at = 1; at < reply.len; at += 1 + VALUE_KEY_BYTES)
	{
		if (memmem(forbidden.data, forbidden.len, reply.data + at,
				   VALUE_KEY_BYTES) != NULL)
			abort();
	}
	buf_free(&reply);
	return 0;
}
