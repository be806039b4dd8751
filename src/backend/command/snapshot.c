/*
 * snapshot.c
 *    Maintenance.Snapshot: streams the state as a snapshot file.
 *
 *  HASHES    ask the authenticator for the users' password hashes, which this
 *            process cannot read
 *  MEASURE   make the file once without sending it, to know its size: the
 *            file begins with it, and each message says how many bytes remain
 *  KEY       if the file is encrypted, ask the authenticator for its key
 *  SEND      make the file again, page by page, while the client reads it
 *  then send the SHA-256 of the file
 *
 * Both times the file is made from the same held version, so it has the same
 * bytes.  Only a few pages of it are in memory, and the unsent messages of the
 * protocol.  When these reach a limit, sending stops until the client has read
 * some of them.
 *
 * A held version holds up compactions, so the stream may end if the client
 * stops reading (readpinned_is_stalled()).  A large snapshot gets the time
 * that it needs, unless the raft worker reclaims the version ("snapshot too
 * old").  The worker terminates all other readers before it does that.
 */
#include "server.h"

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "lib/pbwire.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"
#include "utils/injection.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "authstore/hashcipher.h"
#include "backup/snapcipher.h"
#include "command/command.h"
#include "readpinned.h"
#include "request/handler.h"
#include "storage/ipc/raftstatus.h"

/* the size of etcd's chunks */
#define CHUNK_BYTES ((size_t) 32 * 1024)
/* limits of one iteration of the event loop */
#define SLICE_BYTES ((size_t) 512 * 1024)
#define SLICE_STEPS 8000
/* size of a request for hashes: it and its reply must fit into a mailbox */
#define HASHES_BYTES ((size_t) 16 * 1024)
/* between two checks whether the client still reads */
#define WATCH_MS 500
/* see stall_timeout_ms() */
#define STALL_TIMEOUTS 20

enum
{
	RESPONSE_REMAINING_BYTES = 2,
	RESPONSE_BLOB = 3,
	RESPONSE_VERSION = 4
};

typedef struct SendState
{
	AccessList access; /* checked again before each slice */
	StoreHold hold;
	CowCursor users; /* HASHES: the next user whose hash is missing */
	const CowItem *user;
	Buf hashes; /* for content; heap */
	SnapContent content;
	SnapWriter *writer;
	Buf made;				  /* the part of the file in memory; heap */
	size_t made_sent;		  /* so many bytes of it are sent */
	bool is_complete;		  /* the file is made, but for the hash */
	SnapEncryptor *encryptor; /* NULL: the file is not encrypted */
	Buf plain;				  /* from the writer to the encryptor; heap */
	uint64_t file_bytes;	  /* without the hash */
	uint64_t sent_bytes;
	StallTimer stall;
	EVP_MD_CTX *sha;
} SendState;

static ReqResult fetch_hashes(Request *req);
static ReqResult on_hashes(Request *req, const AuthReply *reply);
static ReqResult measure_slice(Request *req);
static ReqResult on_file_key(Request *req, const AuthReply *reply);
static ReqResult send_begin(Request *req);
static ReqResult send_slice(Request *req);
static ReqResult send_wait(Request *req);
static int64_t stall_timeout_ms(void);
static void note_progress(const SendState *state);
static void file_begin(SendState *state);
static void file_make(SendState *state);
static bool send_chunks(Request *req);
static bool send_blob(Request *req, Bytes blob, uint64_t remaining);
static ReqResult send_hash(Request *req);
static void snapshot_end(void *arg);

/*
 * Needs no read barrier, so that a member without a leader can be backed up.
 */
ReqResult
command_snapshot(Request *req)
{
	SendState *state = mcx_alloc0(req->mcx, sizeof(*state));
	const StoreVersion *v = store_hold(&state->hold);
	const RaftStatus *status = raftstatus_get();
	ErrCode error;

	buf_init(&state->hashes, NULL);
	buf_init(&state->made, NULL);
	mcx_on_reset(req->mcx, snapshot_end, state);
	req->handler.state = state;
	required_init(&state->access, req->mcx);
	required_add_name(&state->access, NEED_ROLE_OR_ADMIN,
					  BYTES_LITERAL(AUTH_ROLE_SNAPSHOT));
	error = request_authorize(req, v, &state->access);
	if (error != ERR_NONE)
	{
		/* the request may go on, with a second run of its handler */
		store_release(&state->hold);
		return request_fail(req, error);
	}
	state->sha = EVP_MD_CTX_new();
	if (state->sha == NULL ||
		EVP_DigestInit_ex(state->sha, EVP_sha256(), NULL) != 1)
		return request_fail(req, ERR_INTERNAL);
	state->content.v = v;
	state->content.meta = (SnapMeta) {
		.cluster_id = atomic_load(&status->cluster_id),
		.member_id = atomic_load(&status->member_id),
		.created_ms = clock_realtime_ms(),
		.is_time_unconfirmed = !clock_is_confirmed(),
		.applied_index = v->applied_index,
		.applied_term = v->applied_term,
		.timeline = atomic_load(&status->archive.timeline),
	};
	state->user = cowtree_seek(&v->users, &state->users, BYTES_EMPTY);
	return fetch_hashes(req);
}

/* Request the hashes of the next users, or go on if there are none. */
static ReqResult
fetch_hashes(Request *req)
{
	SendState *state = req->handler.state;
	ServiceRequest service = {.kind = SERVICE_STORED_HASHES};
	Buf list;
	ReqResult result;

	if (store_hold_is_too_old(&state->hold))
		return request_fail(req, ERR_SNAPSHOT_RECLAIMED);
	note_progress(state);
	if (state->user == NULL)
	{
		/* not earlier, because a required audit may refuse the calls below */
		elog_info("snapshot at revision %" PRId64 " begins",
				  state->content.v->kv_revision);
		file_begin(state);
		return measure_slice(req);
	}
	buf_init(&list, NULL);
	for (; state->user != NULL && list.len < HASHES_BYTES;
		 state->user = cowtree_next(&state->users))
	{
		const UserEntry *user = container_of(state->user, UserEntry, item);

		hashcipher_list_add(&list, user->phc_nonce, user_encrypted_phc(user));
	}
	service.hashes = buf_bytes(&list);
	result = request_call_service(req, &service, on_hashes);
	buf_free(&list);
	return result;
}

/*
 * Keep the password hashes that the authenticator has decrypted, and request
 * more.
 */
static ReqResult
on_hashes(Request *req, const AuthReply *reply)
{
	SendState *state = req->handler.state;

	if (reply->error != ERR_NONE)
		return request_fail(req, reply->error);
	buf_append(&state->hashes, reply->text.data, reply->text.len);
	return fetch_hashes(req);
}

/* Add up the size of the file, a part in each iteration of the event loop. */
static ReqResult
measure_slice(Request *req)
{
	SendState *state = req->handler.state;

	Assert(state->sent_bytes == 0);
	if (store_hold_is_too_old(&state->hold))
		return request_fail(req, ERR_SNAPSHOT_RECLAIMED);
	note_progress(state);
	file_make(state);
	if (snapwriter_lacks_key(state->writer))
		return request_fail(req, ERR_NO_VALUE_KEY);
	state->content.database_bytes += state->made.len;
	state->made.len = 0;
	if (!state->is_complete)
		return request_wait_until(req, 0, measure_slice);
	state->file_bytes = state->content.database_bytes;
	if (raftstatus_get()->encryption.data_key_id != 0 && guc_encrypt_snapshots)
		return request_call_service(
			req, &(ServiceRequest) {.kind = SERVICE_FILE_KEY}, on_file_key);
	return send_begin(req);
}

/* Begin an encrypted file with the key that the authenticator has made. */
static ReqResult
on_file_key(Request *req, const AuthReply *reply)
{
	SendState *state = req->handler.state;
	const SnapContent *content = &state->content;

	if (reply->error != ERR_NONE)
		return request_fail(req, reply->error);
	if (store_hold_is_too_old(&state->hold))
		return request_fail(req, ERR_SNAPSHOT_RECLAIMED);
	state->encryptor =
		snapcipher_begin(req->mcx, reply->text,
						 &(SnapSummary) {content->meta, content->v->kv_revision,
										 content->database_bytes},
						 &state->made);
	if (state->encryptor == NULL)
		return request_fail(req, ERR_INTERNAL);
	state->file_bytes = snapcipher_file_bytes(content->database_bytes);
	return send_begin(req);
}

/* The size of the snapshot is known: begin to send it. */
static ReqResult
send_begin(Request *req)
{
	SendState *state = req->handler.state;

	Assert(state->is_complete && state->content.database_bytes > 0);
	file_begin(state);
	stalltimer_restart(&state->stall);
	req->handler.on_writable = send_slice;
	return send_slice(req);
}

/*
 * Make and send a part of the file in each iteration of the event loop, unless
 * too much is unsent.
 */
static ReqResult
send_slice(Request *req)
{
	SendState *state = req->handler.state;
	ErrCode error;

	Assert(state->file_bytes > 0);
	if (store_hold_is_too_old(&state->hold))
		return request_fail(req, ERR_SNAPSHOT_RECLAIMED);
	if (readpinned_is_stalled(req, &state->stall, stall_timeout_ms()))
		return request_fail(req, ERR_STREAM_STALLED);
	error = request_recheck_access(req, store_pin(), &state->access);
	store_unpin();
	if (error != ERR_NONE)
		return request_fail(req, error);
	if (!request_may_send(req))
		return send_wait(req);
	note_progress(state);
	if (state->made.len - state->made_sent < CHUNK_BYTES)
		file_make(state);
	if (snapwriter_lacks_key(state->writer))
		return request_fail(req, ERR_NO_VALUE_KEY);
	if (!send_chunks(req))
		return request_fail(req, ERR_INTERNAL);
	if (!request_may_send(req))
		return send_wait(req);
	if (state->is_complete)
		return send_hash(req);
	return request_wait_until(req, 0, send_slice);
}

/*
 * on_writable continues the stream when the client has read enough.  The timer
 * checks whether the client has stopped reading.
 */
static ReqResult
send_wait(Request *req)
{
	return request_wait_until(req, clock_monotonic_ms() + WATCH_MS, send_slice);
}

/*
 * How long may the client take nothing?  A Go client buffers up to 16 MiB, and
 * is silent until the application has read a quarter of that.  An upload behind
 * it may also be slow to start.
 */
static int64_t
stall_timeout_ms(void)
{
	return (int64_t) guc_client_send_timeout * STALL_TIMEOUTS;
}

/*
 * A backup ranks above all other readers until it is stalled.  Otherwise any
 * user could displace it with streams that are read more evenly.
 */
static void
note_progress(const SendState *state)
{
	store_hold_note_progress(&state->hold, stall_timeout_ms());
}

/* Begin to make the file from its first byte. */
static void
file_begin(SendState *state)
{
	snapwriter_destroy(state->writer);
	state->is_complete = false;
	state->content.hashes = buf_bytes(&state->hashes);
	state->writer = snapwriter_create(&state->content,
									  state->encryptor != NULL ? &state->plain :
																 &state->made);
}

/* Do a slice of the writer's work.  That may add nothing to state->made. */
static void
file_make(SendState *state)
{
	Assert(state->made_sent <= state->made.len);
	/* drop the bytes that are sent */
	memmove(state->made.data, state->made.data + state->made_sent,
			state->made.len - state->made_sent);
	state->made.len -= state->made_sent;
	state->made_sent = 0;
	for (int i = 0; i < SLICE_STEPS && state->made.len < SLICE_BYTES &&
					!state->is_complete;
		 i++)
	{
		state->is_complete = !snapwriter_step(state->writer);
		if (state->encryptor != NULL)
			snapcipher_encrypt(state->encryptor, &state->plain, &state->made);
	}
}

/*
 * Send state->made in chunks of CHUNK_BYTES; only the last chunk of the file is
 * smaller.  Returns false on an error, also if the file is larger than it was
 * measured.
 */
static bool
send_chunks(Request *req)
{
	SendState *state = req->handler.state;

	while (request_may_send(req))
	{
		size_t left = state->made.len - state->made_sent;
		size_t n = size_min(left, CHUNK_BYTES);
		Bytes blob = bytes_make(state->made.data + state->made_sent, n);

		if (n == 0 || (n < CHUNK_BYTES && !state->is_complete))
			return true;
		(void) INJECTION_POINT("snapshot-chunk");
		state->sent_bytes += n;
		state->made_sent += n;
		if (state->sent_bytes > state->file_bytes ||
			EVP_DigestUpdate(state->sha, blob.data, blob.len) != 1 ||
			!send_blob(req, blob, state->file_bytes - state->sent_bytes))
			return false;
	}
	return true;
}

/* Send one message; false if it could not be sent. */
static bool
send_blob(Request *req, Bytes blob, uint64_t remaining)
{
	char version[ETCD_VERSION_BYTES];
	Buf fields;

	buf_init(&fields, NULL);
	pbwire_put_uint(&fields, RESPONSE_REMAINING_BYTES, remaining);
	pbwire_put_bytes(&fields, RESPONSE_BLOB, blob);
	/* Clients only display this.  The file itself names no version. */
	pbwire_put_bytes(&fields, RESPONSE_VERSION,
					 bytes_from_cstr(guc_etcd_minor_version(".0", version)));
	request_send(req, &fields);
	buf_free(&fields);
	return req->response.error == ERR_NONE;
}

/* Send the SHA-256 of the file as the last message, and end the stream. */
static ReqResult
send_hash(Request *req)
{
	SendState *state = req->handler.state;
	uint8_t hash[SNAPFILE_HASH_BYTES];
	unsigned n = 0;

	if (EVP_DigestFinal_ex(state->sha, hash, &n) != 1 || n != sizeof(hash))
		return request_fail(req, ERR_INTERNAL);
	if (!send_blob(req, bytes_make(hash, sizeof(hash)), 0))
		return REQ_FAILED;
	elog_info("snapshot at revision %" PRId64 ": %" PRIu64 " bytes sent",
			  state->content.v->kv_revision, state->sent_bytes);
	return request_end(req);
}

/* Runs when the request ends, also after an error. */
static void
snapshot_end(void *arg)
{
	SendState *state = arg;

	EVP_MD_CTX_free(state->sha);
	secret_wipe(state->hashes.data, state->hashes.len);
	buf_free(&state->hashes);
	buf_free(&state->plain);
	buf_free(&state->made);
	snapwriter_destroy(state->writer);
	store_release(&state->hold);
}
