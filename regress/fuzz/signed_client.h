/*
 * signed_client.h
 *    A store and a client, for targets that verify session authorizations.
 *
 * The client is the user "eve" of a module.  Her role may read the keys from
 * "/a/" up to "/b/m" and the key "k", and she may use the console.  No fuzzer
 * finds a MAC, so a record of zeros in the input stands for her genuine one.
 */
#ifndef SIGNED_CLIENT_H
#define SIGNED_CLIENT_H

#include "authn/sessionauth.h"
#include "postmaster/subsystems.h"
#include "storage/ipc/mailbox.h"

#include "../unit/unit_auth.h"

/*
 * The corpora contain this record.  If its size changed, the targets would
 * reject their inputs early, and CI would pass without testing much.
 */
static_assert(sizeof(SessionAuth) == 88,
			  "convert the corpora of keyissue, service and submission");

static const Identity client = {
	.kind = IDENTITY_MODULE,
	.user = B("eve"),
	.roles = B("\14\0\0\0clav_console\1\0\0\0r"),
};
static SessionAuth genuine;
static MailboxRequest from;

/* Create the store and the client's connection.  Call this once. */
static void
connect_client(void)
{
	static const ControlSizes sizes = {.nslots = 1, .max_request_bytes = 4096};

	if (!control_create(&sizes, server_subsystems))
		abort();
	unit_store_open();
	enable_auth();
	add_role("r");
	give_perm("r", PERM_READ, B("/a/"), B("/b/m"));
	give_perm("r", PERM_READ, B("k"), BYTES_EMPTY);
	from.slot = control_claim_slot();
	from.generation = control_generation(from.slot);
	genuine.check_generation = sessionauth_generation(0);
	sessionauth_sign(from.slot, from.generation, &client, &genuine);
}

/*
 * Make from.text a copy of the input, which has its record at this offset.
 * Returns true if that is the genuine record.
 */
static bool
receive_input(const uint8_t *data, size_t size, size_t offset)
{
	static const SessionAuth zeros;
	uint8_t *copy = memcpy(xmalloc(size), data, size);

	free((void *) from.text.data);
	from.text = bytes_make(copy, size);
	if (size < offset + sizeof(zeros))
		return false;
	if (memcmp(copy + offset, &zeros, sizeof(zeros)) == 0)
		memcpy(copy + offset, &genuine, sizeof(genuine));
	return memcmp(copy + offset, &genuine, sizeof(genuine)) == 0;
}

#endif /* SIGNED_CLIENT_H */
