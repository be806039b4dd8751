/*
 * handshake.c
 *    A backend that an attacker has taken over before its TLS handshake.
 *
 * Linked into build/evil/claviger in front of conn_handshake().  If the client
 * begins with "EVIL", the backend sends its nonce and then obeys the client
 * (authz/compromised_handshake.t).  It never ends because of a reload.
 *
 *  command   letter (1) | length (4, native) | argument
 *  response  'y' if it has worked, else 'n'
 */
#include "server.h"

/* system */
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

/* lib and utils */
#include "lib/page.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/handshake.h"
#include "authn/service.h"
#include "common/logop.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/ring.h"
#include "writebyte.h"

#define TRIGGER "EVIL"

extern ConnResult __real_conn_handshake(Conn *conn);
extern ConnResult __wrap_conn_handshake(Conn *conn);

static void
pause_briefly(void)
{
	(void) poll(NULL, 0, 1);
}

/* Send the argument to the verifier.  Is the connection verified then? */
static bool
send_transcript(Bytes transcript)
{
	const int slot = control_own_slot();
	ConnectionAuth auth;

	handshake_send(transcript);
	while (!connauth_is_revoked(slot, control_generation(slot)))
	{
		if (connauth_get(slot, control_generation(slot), &auth) &&
			auth.is_from_verifier)
			return true;
		pause_briefly();
	}
	return false;
}

/* Put a key as this user of the connection (empty: nobody) and credential. */
static bool
put_with(Bytes user, CredentialInfo credential)
{
	static uint64_t id;
	LogOp op = {
		.kind = LOGOP_PUT,
		.identity = {.kind = user.len > 0 ? IDENTITY_CN : IDENTITY_NONE,
					 .user = user,
					 .credential = credential},
		.put.key = BYTES_LITERAL("evil"),
	};
	Buf entry = {0};
	Completion done;

	if (id++ == 0)
		ring_attach_backend();
	logop_encode(&op, &entry);
	if (!ring_submit(SUBMIT_LOGOP, id, buf_bytes(&entry)))
		_exit(1);
	buf_free(&entry);
	while (!ring_completion_next(&done))
		pause_briefly();
	ring_completion_done();
	return done.error == ERR_NONE;
}

/* The same with the connection's real credential. */
static bool
put_as(Bytes user)
{
	return put_with(user, connauth_own_identity().credential);
}

/* The same with no fingerprint, and with that of another certificate. */
static bool
put_with_forged_credential(Bytes user)
{
	return put_with(user, (CredentialInfo) {.is_known = false}) ||
		   put_with(user, (CredentialInfo) {.is_known = true});
}

/* of the last ask() */
static AuthReply reply;

/* True if the authenticator accepts the request. */
static bool
ask(MailboxChannel channel, const ServiceRequest *service)
{
	Buf text = {0};
	Bytes response;

	service_encode(service, &text);
	mailbox_send(channel, buf_bytes(&text));
	buf_free(&text);
	while (mailbox_poll(channel, &response) == MAILBOX_WAITING)
		pause_briefly();
	return authmsg_decode_reply(response, &reply) && reply.error == ERR_NONE;
}

/* Show root's token.  Does its session authorization open a service? */
static bool
show_token(Bytes token)
{
	return ask(MAILBOX_TOKENS, &(ServiceRequest) {.kind = SERVICE_TOKEN,
												  .check.credential = token}) &&
		   ask(MAILBOX_AUTHENTICATOR,
			   &(ServiceRequest) {.kind = SERVICE_STORED_HASHES,
								  .identity = reply.identity,
								  .auth = reply.auth});
}

/* The password is the user's name. */
static bool
log_in(Bytes user)
{
	return ask(MAILBOX_PASSWORDS, &(ServiceRequest) {.kind = SERVICE_LOGIN,
													 .password = {user, user}});
}

static bool
has_certificate(Bytes unused)
{
	return connauth_origin(control_own_slot()).certificate.is_verified;
}

/* Is any page of the records, or the start of the handshake, writable? */
static bool
write_records(Bytes unused)
{
	uint8_t *records = control_subsystem(SUBSYSTEM_CONNAUTH);
	size_t bytes = connauth_shmem_size(control_sizes());

	for (size_t at = 0; at < bytes; at += page_size())
	{
		if (write_byte(records + at))
			return true;
	}
	return write_byte(handshake_start(control_own_slot()));
}

static bool (*const commands[UINT8_MAX + 1])(Bytes argument) = {
	['C'] = has_certificate, ['F'] = put_with_forged_credential,
	['K'] = show_token,		 ['L'] = log_in,
	['P'] = put_as,			 ['T'] = send_transcript,
	['W'] = write_records,
};

/* Ends the process when the client has gone. */
static void
receive(int fd, void *data, size_t size)
{
	for (size_t got = 0; got < size;)
	{
		ssize_t n;

		(void) poll(&(struct pollfd) {.fd = fd, .events = POLLIN}, 1, -1);
		n = recv(fd, (uint8_t *) data + got, size - got, 0);
		if (n <= 0)
			_exit(0);
		got += (size_t) n;
	}
}

static void
obey(int fd)
{
	static uint8_t text[TRANSCRIPT_MAX_BYTES];
	uint8_t letter;
	uint32_t len;
	Bytes argument;

	receive(fd, &letter, sizeof(letter));
	receive(fd, &len, sizeof(len));
	argument = bytes_make(text, size_min(len, sizeof(text)));
	receive(fd, text, argument.len);
	(void) send(fd, commands[letter](argument) ? "y" : "n", 1, MSG_NOSIGNAL);
}

ConnResult
__wrap_conn_handshake(Conn *conn)
{
	const int fd = conn_fd(conn);
	char first[sizeof(TRIGGER) - 1];

	if (recv(fd, first, sizeof(first), MSG_PEEK) != sizeof(first) ||
		memcmp(first, TRIGGER, sizeof(first)) != 0)
		return __real_conn_handshake(conn);
	receive(fd, first, sizeof(first));
	(void) send(fd, handshake_start(control_own_slot())->binding.nonce,
				TRANSCRIPT_NONCE_BYTES, MSG_NOSIGNAL);
	for (;;)
		obey(fd);
}
