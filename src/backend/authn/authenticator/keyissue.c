/*
 * keyissue.c
 *    Gives a backend the keys of the values that its client may read.
 *
 * The request (authn/valuekeys.h) need not name a version that exists.  A key
 * follows from the same bytes that are authorized, so it opens nothing else.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/injection.h"

/* this layer and below */
#include "authenticator.h"
#include "authn/sessionauth.h"
#include "authn/valuekeys.h"
#include "state/mvcc/valuecipher.h"

#define SLICE_US 2000
/* calls of authorize() after which a reply ends; about a millisecond */
#define MAX_CHECKS 4096

static bool may_read_scope(const MailboxRequest *request,
						   const ValueScopes *scopes, uint32_t level);

void
keyissue_work(const StoreVersion *v)
{
	const int64_t until_us = clock_monotonic_us() + SLICE_US;
	MailboxRequest request;
	Buf reply = {0};

	while (clock_monotonic_us() < until_us &&
		   mailbox_next(MAILBOX_VALUE_KEYS, &request))
	{
		keyissue_answer(v, &request, &reply);
		counter_add(COUNTER_VALUE_KEY_REQUESTS, 1);
		(void) INJECTION_POINT("value-keys-before-reply");
		mailbox_reply(MAILBOX_VALUE_KEYS, request.slot, request.id,
					  buf_bytes(&reply));
		secret_wipe(reply.data, reply.len);
		reply.len = 0;
	}
	buf_free(&reply);
}

/* A later epoch than that of v may begin with a revocation which v lacks. */
void
keyissue_answer(const StoreVersion *v, const MailboxRequest *request,
				Buf *reply)
{
	const bool may_read_all =
		sessionauth_permits_snapshot(request->slot, request->generation);
	Cursor items = cursor_make(request->text);
	/* each check tries no user, the tokens, and the user of the connection */
	const uint32_t nidentities = sessionauth_count(request->slot) + 2;
	uint32_t nchecks = 0;
	uint32_t epoch;
	Bytes name;

	for (int i = 0; i < VALUEKEYS_MAX_BATCH && nchecks < MAX_CHECKS &&
					valuecipher_is_on() && cursor_get_u32(&items, &epoch) &&
					epoch <= v->value_epoch &&
					cursor_get_bytes(&items, &name) && name.len > 0;
		 i++)
	{
		ValueScopes scopes;
		uint32_t level = 0;

		valuecipher_scopes(name, &scopes);
		while (!may_read_all && !may_read_scope(request, &scopes, level))
		{
			if (level++ == scopes.leaf)
				return;
		}
		nchecks += (level + 1) * nidentities;
		buf_put_u8(reply, (uint8_t) level);
		valuecipher_derive(epoch, &scopes, level,
						   buf_reserve(reply, VALUE_KEY_BYTES));
		reply->len += VALUE_KEY_BYTES;
	}
}

/* May the client read all names whose keys follow from that of this scope? */
static bool
may_read_scope(const MailboxRequest *request, const ValueScopes *scopes,
			   uint32_t level)
{
	const Bytes prefix = scopes->prefixes[level];
	AccessOp read = {.need = NEED_READ, .range = KEYRANGE_ALL};
	uint8_t end[VALUE_SCOPE_MAX_NAME_BYTES];

	if (level == scopes->leaf && prefix.len < VALUE_SCOPE_MAX_NAME_BYTES)
		read.range = keyrange_make(prefix, BYTES_EMPTY);
	else if (level > 0)
		read.range = keyrange_prefix(prefix, end);
	return sessionauth_permits(request->slot, request->generation,
							   &(AccessList) {.ops = &read, .n = 1});
}
