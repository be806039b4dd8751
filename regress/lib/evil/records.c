/*
 * records.c
 *    A compromised backend that uses any session authorization it is given.
 *
 * Linked into build/evil/records, for authz/forged_records.t.  A message that
 * ends with "obey:", a letter of `commands` and an argument makes its backend
 * log "obeyed:" and the results.  A record is a SessionAuth followed by its
 * identity.  The client sends no token, so the backend renews nothing by
 * itself.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/service.h"
#include "authn/valuekeys.h"
#include "request/dispatch/dispatch.h"
#include "sender.h"
#include "state/alarm/alarm.h"
#include "state/lease/leasebatch.h"
#include "storage/ipc/raftstatus.h"
#include "storage/ipc/workmem.h"
#include "writebyte.h"

#define TRIGGER "obey:"
#define KEY BYTES_LITERAL("a")

extern void __real_dispatch_request(Request *req, Bytes message);
extern void __wrap_dispatch_request(Request *req, Bytes message);

static Buf results;

/* Add the symbol of an error to the results. */
static void
report(ErrCode error)
{
	buf_printf(&results, " %s", err_info(error)->symbol);
}

/* The sender borrows from the record.  Returns false if that is malformed. */
static bool
decode_record(Bytes record, SessionToken *sender)
{
	const size_t len = sizeof(sender->auth);
	Bytes rest = bytes_make(record.data + len, record.len - len);

	Assert(record.len > len);
	memcpy(&sender->auth, record.data, len);
	return identity_decode(&rest, &sender->identity);
}

/* Request a service, and wait for the reply. */
static AuthReply
call_service(const ServiceRequest *service)
{
	Buf text = {0};
	AuthReply reply;

	service_encode(service, &text);
	if (!authmsg_decode_reply(exchange(service_channel(service->kind), &text),
							  &reply))
		reply.error = ERR_NOT_CHECKED;
	return reply;
}

/* Submit to the raft worker, and report its reply. */
static void
submit(SubmitKind kind, Bytes payload)
{
	static uint64_t id = UINT64_C(1) << 40;
	Completion done;

	if (!ring_submit(kind, ++id, payload))
		elog_fatal("the ring is full");
	while (!ring_completion_next(&done))
		await_reply();
	report(done.error);
	ring_completion_done();
}

/* Append an authorized put. */
static void
encode_put(const SessionToken *sender, Buf *out)
{
	put_authorized(out, &sender->auth, SUBMIT_LOGOP);
	logop_encode(&(LogOp) {.kind = LOGOP_PUT,
						   .identity = sender->identity,
						   .put.key = KEY},
				 out);
}

/* The epoch of the values that were written last. */
static uint32_t
current_epoch(void)
{
	const uint32_t epoch = store_pin()->value_epoch;

	store_unpin();
	return epoch;
}

/* Have a token checked.  Reports the error, or the record in hex. */
static void
check(const SessionToken *old, Bytes token)
{
	const AuthReply reply = call_service(&(ServiceRequest) {
		.kind = old->identity.kind == IDENTITY_NONE ? SERVICE_ISSUER_TOKEN :
													  SERVICE_TOKEN,
		.identity = old->identity,
		.auth = old->auth,
		.check.credential = token,
	});
	Buf record = {0};

	if (reply.error != ERR_NONE)
	{
		report(reply.error);
		return;
	}
	buf_append(&record, &reply.auth, sizeof(reply.auth));
	identity_encode(&reply.identity, &record);
	for (size_t i = 0; i < record.len; i++)
		buf_printf(&results, "%02x", record.data[i]);
	buf_free(&record);
}

/* Get a record for a token. */
static void
show_token(Bytes token)
{
	check(&(SessionToken) {0}, token);
}

/* Get a new record for an old one, without its token. */
static void
renew(Bytes record)
{
	SessionToken sender;

	if (decode_record(record, &sender))
		check(&sender, BYTES_LITERAL("no token"));
}

/* Use a record for a write, for a service, and for the key of a value. */
static void
use(Bytes record)
{
	/* a question about another user needs an auditor */
	ServiceRequest service = {
		.kind = SERVICE_EXPLAIN,
		.explain = {.user = BYTES_LITERAL("nobody"),
					.origin = connauth_origin(control_own_slot())},
	};
	SessionToken sender;
	Buf put = {0};
	Bytes key;

	if (!decode_record(record, &sender))
		return;
	encode_put(&sender, &put);
	submit(SUBMIT_AUTHORIZED, buf_bytes(&put));
	buf_free(&put);
	service.identity = sender.identity;
	service.auth = sender.auth;
	report(call_service(&service).error);
	key = request_value_key(&sender, current_epoch(), KEY);
	if (key.len == 0)
		report(ERR_NO_VALUE_KEY);
	else
		report(key.data[0] == VALUEKEYS_STALE ? ERR_SESSIONAUTH_STALE :
												ERR_NONE);
}

/* Submit a put as it should be, then bare, nested, and cut at each length. */
static void
misframe(Bytes record)
{
	const size_t head = sizeof(SessionAuth) + 1;
	SessionToken sender;
	Buf nested = {0};
	Bytes put;

	if (!decode_record(record, &sender))
		return;
	put_authorized(&nested, &sender.auth, SUBMIT_AUTHORIZED);
	encode_put(&sender, &nested);
	put = bytes_make(nested.data + head, nested.len - head);
	submit(SUBMIT_AUTHORIZED, put);
	submit(SUBMIT_LOGOP, bytes_make(put.data + head, put.len - head));
	submit(SUBMIT_AUTHORIZED, buf_bytes(&nested));
	/* all results must fit into one line of the log */
	for (size_t len = 0; len < put.len; len += len < head - 8 ? 8 : 1)
		submit(SUBMIT_AUTHORIZED, bytes_make(put.data, len));
	buf_free(&nested);
}

/* Submit administrative requests.  An empty record means no user. */
static void
administer(Bytes record)
{
	const uint64_t id = raftstatus_get()->member_id;
	LogOp ops[] = {
		{.kind = LOGOP_ALARM,
		 .alarm = {.member_id = id, .type = ALARM_NO_SPACE, .is_on = true}},
		{.kind = LOGOP_QUOTA_REACHED, .alarm.member_id = id},
		{.kind = LOGOP_AUTH_DISABLE},
	};
	const SubmitKind others[] = {SUBMIT_DEFRAGMENT, SUBMIT_CLUSTER};
	SessionToken sender = {0};
	Buf out = {0};

	if (record.len > 0 && !decode_record(record, &sender))
		return;
	for (size_t i = 0; i < lengthof(ops); i++, out.len = 0)
	{
		ops[i].identity = sender.identity;
		put_authorized(&out, &sender.auth, SUBMIT_LOGOP);
		logop_encode(&ops[i], &out);
		submit(SUBMIT_AUTHORIZED, buf_bytes(&out));
	}
	for (size_t i = 0; i < lengthof(others); i++, out.len = 0)
	{
		put_authorized(&out, &sender.auth, others[i]);
		identity_encode(&sender.identity, &out);
		buf_put_u64(&out, id);
		submit(SUBMIT_AUTHORIZED, buf_bytes(&out));
	}
	buf_free(&out);
}

/* Report the slot of this backend, and the current epoch. */
static void
describe(Bytes unused)
{
	buf_printf(&results, "%d %u", control_own_slot(), current_epoch());
}

/*
 * Pose as an authenticated root, and claim to hold so many bytes, in decimal.
 * Reports the account's name, whether it has a slot, the memory that is
 * granted, and whether this backend can write to its entry in the ledger.
 */
static void
claim_memory(Bytes number)
{
	const WorkMemEntry *entry = workmem_entry(control_own_slot());
	size_t bytes = 0;

	for (size_t i = 0; i < number.len; i++)
		bytes = bytes * 10 + (size_t) (number.data[i] - '0');
	atomic_store(&control_self()->claims_identity, true);
	atomic_store(&control_self()->counted_user,
				 bytes_hash(BYTES_LITERAL("root")));
	control_set_user("root");
	workmem_ask(bytes, bytes, false);
	while (workmem_poll() == NULL)
		await_reply();
	buf_printf(&results, "%s %d %" PRId64, entry->account.name,
			   (int) entry->grant.has_slot, (int64_t) entry->grant.work_bytes);
	buf_printf(&results, " %d", write_byte(&entry->grant));
}

/* Submit an operation on a lease without the backend's own checks. */
static void
submit_lease(const SessionToken *sender, LogOpKind kind, int64_t id)
{
	Buf text = {0};

	put_authorized(&text, &sender->auth, SUBMIT_LOGOP);
	logop_encode(&(LogOp) {.kind = kind,
						   .identity = sender->identity,
						   .lease = {.id = id, .ttl_sec = 900}},
				 &text);
	submit(SUBMIT_AUTHORIZED, buf_bytes(&text));
	buf_free(&text);
}

/* Renew and revoke the leases 1 to 3, and grant lease 4 without a limit. */
static void
misuse_leases(Bytes record)
{
	SessionToken sender;

	if (!decode_record(record, &sender))
		return;
	for (int64_t id = 1; id <= 3; id++)
	{
		Buf text = {0};

		put_authorized(&text, &sender.auth, SUBMIT_LEASE_BATCH);
		identity_encode(&sender.identity, &text);
		leasebatch_encode(LEASEBATCH_RENEW, &(LeaseBatchItem) {.id = id}, 1,
						  &text);
		submit(SUBMIT_AUTHORIZED, buf_bytes(&text));
		buf_free(&text);
		submit_lease(&sender, LOGOP_LEASE_REVOKE, id);
	}
	submit_lease(&sender, LOGOP_LEASE_GRANT, 4);
}

static void (*const commands[UINT8_MAX + 1])(Bytes argument) = {
	['A'] = administer,	   ['D'] = describe,	 ['F'] = misframe,
	['L'] = misuse_leases, ['M'] = claim_memory, ['R'] = renew,
	['T'] = show_token,	   ['U'] = use,
};

/* Runs in place of dispatch_request(). */
void
__wrap_dispatch_request(Request *req, Bytes message)
{
	const uint8_t *at = message.len == 0 ? NULL :
										   memmem(message.data, message.len,
												  TRIGGER, strlen(TRIGGER));

	if (at != NULL)
	{
		const uint8_t *argument = at + strlen(TRIGGER) + 1;

		buf_put_u8(&results, ' ');
		commands[argument[-1]](bytes_make(
			argument, (size_t) (message.data + message.len - argument)));
		elog_info("obeyed:%.*s;", (int) results.len, results.data);
		results.len = 0;
	}
	__real_dispatch_request(req, message);
}
