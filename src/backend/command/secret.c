/*
 * secret.c
 *    Wipes passwords in decoded messages after use.
 *
 * The protocol wipes the message as it was received.  request/servicecall.c
 * wipes the copy for the authenticator, and the authenticator wipes its own.
 */
#include "server.h"

/* this layer and below */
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

static void
wipe(void *secret)
{
	secret_forget(*(Bytes *) secret);
}
