/*
 * console_doubles.h
 *    What lies behind console/execute.h for a fuzz target: a real store, and
 *    doubles of subrequest.h and of the clocks.
 */
#ifndef CONSOLE_DOUBLES_H
#define CONSOLE_DOUBLES_H

/* system */
#include <sys/syscall.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/valuekeys.h"
#include "common/modulewire.h"
#include "console/subrequest.h"
#include "request/identify.h"
#include "request/usagereport.h"

#include "../unit/console_store.h"

#define OPTION_ROOT 0x01	 /* else alice */
#define OPTION_WAITS 0x02	 /* requests end in a later iteration */
#define OPTION_SLOW 0x04	 /* queries pause as often as they can */
#define OPTION_AUDITED 0x08	 /* queries wait for the audit before each scan */
#define OPTION_RECHECKS 0x10 /* a request admits each statement */

struct SubRequest
{
	SubRequestDoneFn done; /* NULL: no request runs */
	void *arg;
};

static SubRequest the_ask;
static Buf response; /* to the request that runs */
static uint8_t options;
static int64_t clock_us; /* 0: no input runs */
static bool is_store_changed = true;

/*
 * During an input, the monotonic clocks advance only when they are read.  So an
 * input pauses at the same places in each run.
 */
int
clock_gettime(clockid_t id, struct timespec *ts)
{
	if (clock_us == 0 ||
		(id != CLOCK_MONOTONIC && id != CLOCK_MONOTONIC_COARSE))
		return (int) syscall(SYS_clock_gettime, id, ts);
	if (id == CLOCK_MONOTONIC)
		clock_us += options & OPTION_SLOW ? 10000 : 1000;
	*ts = (struct timespec) {clock_us / 1000000, clock_us % 1000000 * 1000};
	return 0;
}

static void
end_request(void)
{
	SubRequest ended = the_ask;

	the_ask.done = NULL;
	ended.done(ended.arg, &(SubRequestResult) {.text = "",
											   .response = buf_bytes(&response),
											   .identity = &reader});
	response.len = 0;
}

/* Each request succeeds and changes nothing. */
static void
begin_request(SubRequestDoneFn done, void *arg)
{
	Assert(the_ask.done == NULL);
	the_ask = (SubRequest) {done, arg};
	if (!(options & OPTION_WAITS))
		end_request();
}

SubRequest *
subrequest_create(MemContext *parent, const Credentials *credentials)
{
	return &the_ask;
}

void
subrequest_free(SubRequest *a)
{
	subrequest_cancel(a);
}

void
subrequest_cancel(SubRequest *a)
{
	a->done = NULL;
	response.len = 0;
}

void
subrequest_set_statement(SubRequest *a, const char *tag, Bytes target)
{
}

void
subrequest_set_value(SubRequest *a, Bytes value)
{
}

bool
subrequest_is_running(const SubRequest *a)
{
	return a->done != NULL;
}

bool
subrequest_is_still_admitted(const SubRequest *a)
{
	return !(options & OPTION_RECHECKS);
}

void
subrequest_scan(SubRequest *a, const KeyRange *range, SubRequestDoneFn done,
				void *arg)
{
	begin_request(done, arg);
}

void
subrequest_authorize(SubRequest *a, const AccessList *access,
					 SubRequestDoneFn done, void *arg)
{
	begin_request(done, arg);
}

void
subrequest_rpc(SubRequest *a, RpcId rpc, ProtobufCMessage *message,
			   SubRequestDoneFn done, void *arg)
{
	/* an AuthenticateResponse with the token "t.1" */
	if (rpc == RPC_AUTH_AUTHENTICATE)
		buf_append(&response, "\x12\x03t.1", 5);
	/* a TxnResponse that has succeeded at revision 99 */
	if (rpc == RPC_KV_TXN)
		buf_append(&response, "\x0a\x02\x18\x63\x10\x01", 6);
	begin_request(done, arg);
}

void
subrequest_reader(SubRequest *a, const KeyRange *keys, SubRequestDoneFn done,
				  void *arg)
{
	begin_request(done, arg);
}

void
subrequest_observer(SubRequest *a, SubRequestDoneFn done, void *arg)
{
	begin_request(done, arg);
}

void
subrequest_catch_up(SubRequest *a, SubRequestDoneFn done, void *arg)
{
	begin_request(done, arg);
}

void
subrequest_await_usage(SubRequest *a, SubRequestDoneFn done, void *arg)
{
	begin_request(done, arg);
}

/* The authenticator must understand each request of EXPLAIN ACCESS. */
void
subrequest_service(SubRequest *a, const ServiceRequest *service,
				   SubRequestDoneFn done, void *arg)
{
	ExplainReply reply = {.identity.kind = IDENTITY_CN};
	ServiceRequest decoded;
	Buf text = {0};

	/* no statement may result in a malformed request */
	service_encode(service, &text);
	if (!service_decode(buf_bytes(&text), &decoded))
		abort();
	buf_free(&text);
	if (service->kind == SERVICE_EXPLAIN)
	{
		const ExplainRequest request = service->explain;

		if (request.roles.len > 0)
			reply.identity.kind = IDENTITY_MODULE;
		reply.identity.user = request.user;
		reply.identity.roles = request.roles;
		authmsg_encode_explanation(&reply, &response);
	}
	begin_request(done, arg);
}

void
subrequest_member_rows(SubRequest *a, const MemberRequest *request,
					   SubRequestDoneFn done, void *arg)
{
	begin_request(done, arg);
}

void
subrequest_propose(SubRequest *a, const LogOp *op, const Bytes *password,
				   SubRequestDoneFn done, void *arg)
{
	begin_request(done, arg);
}

HbaOrigin
connauth_origin(int slot)
{
	return (HbaOrigin) {.is_local = true, .is_console = true};
}

/* No connection has a certificate. */
bool
connauth_get(int slot, uint64_t generation, ConnectionAuth *auth)
{
	return false;
}

Identity
connauth_own_identity(void)
{
	return (Identity) {.kind = IDENTITY_NONE};
}

/* fuzz_usage.c covers the record of use. */
void
usagereport_note(const StoreVersion *v, const Identity *identity,
				 const AccessList *access)
{
}

bool
usagereport_is_pending(void)
{
	return false;
}

void
request_renew_credentials(const Credentials *credentials)
{
}

/* The reader has no credential. */
SessionToken *
sessiontoken_retain(SessionToken *token)
{
	return token;
}

SessionToken *
sessiontoken_next_in_use(const SessionToken *token)
{
	return NULL;
}

Bytes
sessiontoken_peek_user(const Credentials *credentials)
{
	return BYTES_EMPTY;
}

void
sessiontoken_release(SessionToken *token)
{
}

CredentialState
sessiontoken_state(SessionToken *token)
{
	abort();
}

bool
sessiontoken_can_act(SessionToken *token)
{
	abort();
}

bool
sessiontoken_is_checking(const SessionToken *token)
{
	abort();
}

bool
sessiontoken_confirm(SessionToken *token)
{
	abort();
}

/* No key of a value is ever late. */
ErrCode
valuekeys_refine_error(ErrCode code)
{
	return code;
}

static void
make_store(void)
{
	if (mcx != NULL)
		(void) teardown(NULL);
	(void) setup(NULL);
	elog_set_level(LOG_LEVEL_FATAL);
	add_people();
	for (int i = 0; i < 40; i++)
		put(mcx_printf(mcx, "/%c/%d", 'a' + i % 2, i / 2),
			i % 5 == 0 ? "\xff" : "{\"n\": 1}");
	is_store_changed = false;
}

extern const char *__lsan_default_suppressions(void);

/*
 * The store outlives the last input.  Only its page table points to a full
 * chunk, and LeakSanitizer does not scan mapped memory.
 */
const char *
__lsan_default_suppressions(void)
{
	return "leak:^chunk_create$";
}

/* The caller sets clock_us to 0 at the end of the input. */
static void
begin_input(uint8_t chosen_options)
{
	if (is_store_changed)
		make_store();
	options = chosen_options;
	control_note_hooks(options & OPTION_AUDITED ? MODULE_HAS(MODULE_AUDIT) : 0);
	clock_us = 1000000;
}

#endif /* CONSOLE_DOUBLES_H */
