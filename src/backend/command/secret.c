/*
 * secret.c
 *    Has new passwords hashed, and wipes passwords after use.
 *
 * The protocol wipes the message as it was received.  request/servicecall.c
 * wipes the copy for the authenticator, and the authenticator wipes its own.
 */
#include "server.h"

/* this layer and below */
#include "request/handler.h"
#include "request/status.h"
#include "secret.h"

static void wipe(void *secret);

Bytes
secret_take(Request *req, char *field)
{
	Bytes *secret = mcx_alloc(req->mcx, sizeof(*secret));

	/* store the length now: the bytes may be zero when the request ends */
	*secret = bytes_from_cstr(field);
	mcx_on_reset(req->mcx, wipe, secret);
	return *secret;
}

void
secret_forget(Bytes secret)
{
	/* an empty string may be a constant of protobuf-c */
	if (secret.len > 0)
		secret_wipe((void *) secret.data, secret.len);
}

/* The service call takes a copy of the password. */
ReqResult
secret_hash(Request *req, Bytes user, Bytes password, ReqReplyFn on_reply)
{
	const ServiceRequest service = {.kind = SERVICE_HASH,
									.password = {user, password}};
	const ReqResult result = request_call_service(req, &service, on_reply);

	secret_forget(password);
	return result;
}

/* A module that refuses a password may have given a reason. */
ReqResult
secret_fail_hash(Request *req, const AuthReply *reply)
{
	Assert(reply->error != ERR_NONE);
	if (reply->error == ERR_PASSWORD_REFUSED && reply->text.len > 0)
		return request_fail_text(req, reply->error, GRPC_INVALID_ARGUMENT,
								 "claviger: %.*s", (int) reply->text.len,
								 reply->text.data);
	return request_fail(req, reply->error);
}

static void
wipe(void *secret)
{
	secret_forget(*(Bytes *) secret);
}
