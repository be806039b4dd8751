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

/*
 * The earliest deadline of a session authorization that has received a key
 * (CLOCK_MONOTONIC); -1: none has one.  A compromised backend would not ask for
 * the recheck that withdraws its credential, so the epoch ends at this time.
 */
static int64_t epoch_ends_ms = -1;

static ErrCode take_sender(const StoreVersion *v, const MailboxRequest *request,
						   Identity *identity, Cursor *items);

/*
 * Serve waiting requests for one time slice.  Returns the milliseconds until
 * the epoch has to end, or -1.
 *
 * Each request is decided on one version, so a revoked token gets no later
 * epoch.  That version is pinned after the request was taken, because an
 * earlier one may lack the epoch or the permission that the backend has seen.
 */
int64_t
keyissue_work(void)
{
	const int64_t until_us = clock_monotonic_us() + SLICE_US;
	MailboxRequest request;
	Buf reply = {0};
	int64_t left_ms;

	while (clock_monotonic_us() < until_us &&
		   mailbox_next(MAILBOX_VALUE_KEYS, &request))
	{
		keyissue_answer(store_pin(), &request, &reply);
		store_unpin();
		counter_add(COUNTER_VALUE_KEY_REQUESTS, 1);
		(void) INJECTION_POINT("value-keys-before-reply");
		mailbox_reply(MAILBOX_VALUE_KEYS, request.slot, request.id,
					  buf_bytes(&reply));
		secret_wipe(reply.data, reply.len);
		reply.len = 0;
	}
	buf_free(&reply);
	left_ms = epoch_ends_ms - clock_monotonic_ms();
	if (left_ms > 0)
		return left_ms;
	if (epoch_ends_ms >= 0)
		valuecipher_note_revocation();
	epoch_ends_ms = -1;
	return -1;
}

/*
 * Append the reply to an untrusted request: for each name, the key of the
 * widest scope that the sender may read.  An epoch later than that of v is
 * refused, because it may begin with a revocation that v lacks.
 */
void
keyissue_answer(const StoreVersion *v, const MailboxRequest *request,
				Buf *reply)
{
	Identity identity;
	Cursor items;
	const ErrCode error = take_sender(v, request, &identity, &items);
	bool may_read_all;
	uint32_t epoch;
	Bytes name;

	if (error == ERR_SESSIONAUTH_STALE)
		buf_put_u8(reply, VALUEKEYS_STALE);
	if (error != ERR_NONE)
		return;
	may_read_all = valuekeys_may_read_all(v, &identity);
	for (int i = 0; i < VALUEKEYS_MAX_BATCH && valuecipher_is_on() &&
					cursor_get_u32(&items, &epoch) && epoch <= v->value_epoch &&
					cursor_get_bytes(&items, &name) && name.len > 0;
		 i++)
	{
		ValueScopes scopes;
		uint32_t level = 0;

		valuecipher_scopes(name, &scopes);
		while (!may_read_all &&
			   !valuekeys_may_read(v, &identity, &scopes, level))
		{
			if (level++ == scopes.leaf)
				return;
		}
		buf_put_u8(reply, (uint8_t) level);
		valuecipher_derive(epoch, &scopes, level,
						   buf_reserve(reply, VALUE_KEY_BYTES));
		reply->len += VALUE_KEY_BYTES;
	}
}

/* Read and verify the head of a request.  Returns as sessionauth_verify(). */
static ErrCode
take_sender(const StoreVersion *v, const MailboxRequest *request,
			Identity *identity, Cursor *items)
{
	Bytes text = request->text;
	SessionAuth auth;
	ErrCode error;

	if (text.len < sizeof(auth))
		return ERR_INTERNAL;
	memcpy(&auth, text.data, sizeof(auth));
	text = bytes_make(text.data + sizeof(auth), text.len - sizeof(auth));
	if (!identity_decode(&text, identity))
		return ERR_INTERNAL;
	*items = cursor_make(text);
	error = sessionauth_verify(v, request->slot, request->generation, identity,
							   &auth);
	if (error == ERR_NONE &&
		sessionauth_is_signed(request->slot, request->generation, identity,
							  &auth))
		epoch_ends_ms =
			clock_earlier(epoch_ends_ms, sessionauth_deadline_ms(&auth));
	return error;
}
