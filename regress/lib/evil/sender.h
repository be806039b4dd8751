/*
 * sender.h
 *    How a compromised backend talks to other processes, without the checks
 *    that the request layer would make first.
 */
#ifndef EVIL_SENDER_H
#define EVIL_SENDER_H

#include <time.h>

#include "authn/sessiontoken.h"
#include "request/request.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/ring.h"
#include "utils/clock.h"

/* the first token of the connection; NULL: there was none yet */
static UNUSED SessionToken *first_token;

/* Keep the first token, so that its last record outlives a withdrawal. */
static inline void
keep_first_token(const Request *req)
{
	if (first_token == NULL && req->protocol.credentials.token.len > 0)
		first_token = sessiontoken_acquire(&req->protocol.credentials);
}

/* That token with the newest record that it can get, or an anonymous client. */
static inline const SessionToken *
renew_first_token(void)
{
	static const SessionToken anonymous;

	if (first_token == NULL)
		return &anonymous;
	(void) sessiontoken_await_check(first_token, clock_monotonic_ms() + 60000);
	return first_token;
}

/* Begin the payload of SUBMIT_AUTHORIZED. */
static inline void
put_authorized(Buf *out, const SessionAuth *auth, SubmitKind kind)
{
	buf_append(out, auth, sizeof(*auth));
	buf_put_u8(out, (uint8_t) kind);
}

/* Pause between two looks at a mailbox or ring. */
static inline void
await_reply(void)
{
	nanosleep(&(struct timespec) {.tv_nsec = 100000}, NULL);
}

/* Send and free a request.  The reply is valid until the next request. */
static inline Bytes
exchange(MailboxChannel channel, Buf *request)
{
	Bytes reply = BYTES_EMPTY;

	mailbox_send(channel, buf_bytes(request));
	buf_free(request);
	while (mailbox_poll(channel, &reply) == MAILBOX_WAITING)
		await_reply();
	return reply;
}

/* Ask for the key of one name.  authn/valuekeys.h describes the reply. */
static inline Bytes
request_value_key(const SessionToken *sender, uint32_t epoch, Bytes name)
{
	Buf request = {0};

	buf_append(&request, &sender->auth, sizeof(sender->auth));
	identity_encode(&sender->identity, &request);
	buf_put_u32(&request, epoch);
	buf_put_bytes(&request, name);
	return exchange(MAILBOX_VALUE_KEYS, &request);
}

#endif /* EVIL_SENDER_H */
