/*
 * online.c
 *    Writes the keys of a backup into a running cluster.
 *
 * The sorted keys of the backup are merged with those of the cluster, which are
 * read page by page at one revision.  Each write is guarded by the key's state
 * at that revision.
 *
 * A client knows neither the server's limits nor which guard has failed.  So a
 * rejected batch is split in halves, down to the single key that is skipped.
 */
#include "server.h"

/* lib and utils */
#include "lib/pbfields.h"
#include "lib/pbwire.h"
#include "utils/elog.h"
#include "utils/errcodes.h"
#include "utils/injection.h"

/* this layer and below */
#include "common/keytext.h"

/* this program */
#include "online.h"

/* within the server's default limits */
#define BATCH_KEYS 128
#define BATCH_BYTES (1024 * 1024)
/* the server counts all remaining keys for each page, so small pages are slow
 */
#define FIRST_PAGE_KEYS 16
#define MAX_PAGE_KEYS 4096
#define PAGE_BYTES (4 * 1024 * 1024)
/* of RangeResponse */
#define FIELD_KVS 2
/* of LeaseTimeToLiveRequest */
#define FIELD_LEASE_REVISION 1000

#define SKIP_LEASE_DENIED "no access to its lease"

typedef struct Online
{
	const OnlineOptions *options;
	const KeyRange *keys;
	Remote *remote;
	MemContext *mcx;

	/* the keys of the cluster */
	int64_t revision;	/* at which they are read; 0 before the first page */
	Buf page;			/* a RangeResponse */
	Cursor unread;		/* in page */
	uint32_t page_keys; /* the limit of the next page */
	bool has_more_pages;
	KeyChange live; /* in page; the key is empty at the end */

	int64_t last_lease; /* the lease that was looked up last */
	const char *last_skip_reason;

	KeyChange batch[BATCH_KEYS];
	uint32_t nbatched;
	size_t batch_bytes;
	MemContext *batch_mcx;

	KeyCounts counts; /* of the keys that were reported */
} Online;

static void next_live_key(Online *o);
static void read_page(Online *o);
static bool request_page(Online *o, Bytes *response);
static void compare_key(Online *o, const KeyChange *old, const KeyChange *live);
static const char *check_lease(Online *o, const KeyChange *old);
static bool has_lease(Online *o, int64_t lease, int64_t revision);
static void add_to_batch(Online *o, const KeyChange *change);
static void flush_batch(Online *o);
static void write_changes(Online *o, const KeyChange *changes, uint32_t n);
static const char *send_txn(Online *o, const KeyChange *changes, uint32_t n);
static void require_write(Online *o, const KeyChange *denied);
static void report_key(Online *o, const KeyChange *change,
					   const char *skip_reason);
static void check_response(Online *o, bool is_valid);
static void fail(const Online *o, uint32_t nunconfirmed)
	__attribute__((noreturn));
static void fail_because(const Online *o, uint32_t nunconfirmed,
						 const char *message) __attribute__((noreturn));

/* Print a line for each key that differs, and the totals.  FATAL on failure. */
void
online_restore(const OnlineOptions *options, KeyStream *backup)
{
	const KeyChange *old = &backup->current;
	Online o = {
		.options = options,
		.keys = backup->keys,
		.remote = remote_create(&options->remote),
		.mcx = mcx_create(NULL, "online restore"),
		.page_keys = FIRST_PAGE_KEYS,
		.has_more_pages = true,
	};

	o.batch_mcx = mcx_create(o.mcx, "batch");
	buf_init(&o.page, o.mcx);
	keystream_next(backup);
	if (old->key.len == 0)
		elog_fatal("the backup has no keys with this prefix");
	next_live_key(&o);
	while (old->key.len > 0 || (options->is_exact && o.live.key.len > 0))
	{
		const int order =
			old->key.len == 0	? 1 :
			o.live.key.len == 0 ? -1 :
								  bytes_compare(old->key, o.live.key);

		compare_key(&o, order <= 0 ? old : NULL, order >= 0 ? &o.live : NULL);
		if (order <= 0)
			keystream_next(backup);
		if (order >= 0)
			next_live_key(&o);
	}
	flush_batch(&o);
	printf("%s revision %" PRId64 " of the cluster: %s\n",
		   options->is_dry_run ? "dry run against" : "compared with",
		   o.revision, keychange_describe(&o.counts, o.mcx));
	remote_destroy(o.remote);
	mcx_destroy(o.mcx);
}

/* ---- reading ---- */

/* Advance o->live. */
static void
next_live_key(Online *o)
{
	PbField
		kv[7]; /* key, create_revision, mod_revision, version, value, lease */
	Bytes message;

	while (!pbfields_next_of(&o->unread, FIELD_KVS, &message))
	{
		if (!o->has_more_pages)
		{
			o->live = (KeyChange) {0};
			return;
		}
		read_page(o);
	}
	check_response(o, pbfields_read(message, "biiibi", kv) &&
						  keyrange_contains(o->keys, kv[1].bytes));
	o->live = (KeyChange) {.key = kv[1].bytes,
						   .mod_revision = (int64_t) kv[3].integer,
						   .value = kv[5].bytes,
						   .lease = (int64_t) kv[6].integer};
}

/* Replace the page by the keys after o->live, which becomes invalid. */
static void
read_page(Online *o)
{
	PbField page[4];   /* header, kvs, more */
	PbField header[4]; /* cluster_id, member_id, revision */
	Bytes response;

	while (!request_page(o, &response))
	{
		if (remote_code(o->remote) != REMOTE_RESOURCE_EXHAUSTED ||
			o->page_keys == 1)
			fail(o, 0);
		o->page_keys /= 2;
	}
	if (response.len > PAGE_BYTES && o->page_keys > 1)
		o->page_keys /= 2;
	else if (response.len < PAGE_BYTES / 2 && o->page_keys < MAX_PAGE_KEYS)
		o->page_keys *= 2;
	check_response(o,
				   pbfields_read(response, "bbi", page) &&
					   pbfields_read(page[1].bytes, "iii", header) &&
					   header[3].integer > 0 &&
					   (page[3].integer == 0 || page[FIELD_KVS].bytes.len > 0));
	if (o->revision == 0)
		o->revision = (int64_t) header[3].integer;
	o->has_more_pages = page[3].integer != 0;
	o->page.len = 0;
	buf_append(&o->page, response.data, response.len);
	o->unread = cursor_make(buf_bytes(&o->page));
}

/* Call Range for the next page.  False if the call fails. */
static bool
request_page(Online *o, Bytes *response)
{
	const Bytes from = o->revision == 0 ? o->keys->begin : o->live.key;
	Buf begin = {0};
	Buf request = {0}; /* key, range_end, limit, revision */
	bool has_response;

	buf_append(&begin, from.data, from.len);
	if (o->revision != 0)
		buf_put_u8(&begin, 0);
	pbwire_put_bytes(&request, 1, buf_bytes(&begin));
	pbwire_put_bytes(&request, 2, keyrange_wire_end(o->keys));
	pbwire_put_int(&request, 3, o->page_keys);
	pbwire_put_int(&request, 4, o->revision);
	has_response = remote_call(o->remote, "/etcdserverpb.KV/Range",
							   buf_bytes(&request), response);
	buf_free(&begin);
	buf_free(&request);
	return has_response;
}

/* Decide about one key.  old or live is NULL if that side lacks the key. */
static void
compare_key(Online *o, const KeyChange *old, const KeyChange *live)
{
	const OnlineOptions *options = o->options;
	KeyChange change = old != NULL ? *old : (KeyChange) {.key = live->key};
	const char *skip_reason;

	if (old == NULL && !options->is_exact)
		return;
	if (old != NULL && live != NULL && old->lease == live->lease &&
		bytes_equal(old->value, live->value))
		return;
	change.action = live == NULL ? KEYACTION_CREATE :
					old == NULL	 ? KEYACTION_DELETE :
								   KEYACTION_UPDATE;
	change.mod_revision = live != NULL ? live->mod_revision : 0;
	if ((live != NULL && !options->is_exact) ||
		(options->last_rev > 0 && change.mod_revision > options->last_rev))
		report_key(o, &change, SKIP_CHANGED_LATER);
	else if (old != NULL && (skip_reason = check_lease(o, old)) != NULL)
		report_key(o, &change, skip_reason);
	else if (options->is_dry_run)
		report_key(o, &change, NULL);
	else
		add_to_batch(o, &change);
}

/*
 * Why can a key of the backup not have its lease?  NULL if it can, or has none.
 *
 * The backup may be from another cluster, or from a history that a recovery has
 * abandoned.  Their revisions are unrelated to the cluster's, so the lease must
 * have been granted at exactly the same revision in both, and the cluster must
 * have passed that revision.  The second call also exposes a server that
 * ignores the revision, such as etcd.
 */
static const char *
check_lease(Online *o, const KeyChange *old)
{
	const int64_t lease = old->lease;
	const int64_t since = old->lease_revision;

	if (lease == 0)
		return NULL;
	if (lease == o->last_lease)
		return o->last_skip_reason;
	o->last_lease = lease;
	if (since > 0 && since < o->revision && has_lease(o, lease, since) &&
		!has_lease(o, lease, since > 1 ? since - 1 : -1))
		o->last_skip_reason = NULL;
	else
		o->last_skip_reason =
			has_lease(o, lease, 0) ? SKIP_LEASE_REUSED : SKIP_LEASE_GONE;
	return o->last_skip_reason;
}

/*
 * Has the cluster had this lease since the revision, or, for revision 0, does
 * it have the lease at all?  It reports a TTL of -1 if not.
 */
static bool
has_lease(Online *o, int64_t lease, int64_t revision)
{
	PbField fields[4]; /* header, ID, TTL */
	Buf request = {0};
	Bytes response;

	pbwire_put_int(&request, 1, lease);
	pbwire_put_int(&request, FIELD_LEASE_REVISION, revision);
	if (!remote_call(o->remote, "/etcdserverpb.Lease/LeaseTimeToLive",
					 buf_bytes(&request), &response))
		fail(o, 0);
	buf_free(&request);
	check_response(o, pbfields_read(response, "bii", fields));
	return (int64_t) fields[3].integer >= 0;
}

/* ---- writing ---- */

/* Copy a change into the batch, which is written first if it is full. */
static void
add_to_batch(Online *o, const KeyChange *change)
{
	const size_t bytes = keychange_bytes(change->key.len, change->value.len);

	Assert(!o->options->is_dry_run);
	if (o->nbatched == BATCH_KEYS || o->batch_bytes + bytes > BATCH_BYTES)
		flush_batch(o);
	o->batch[o->nbatched++] = keychange_copy(change, o->batch_mcx);
	o->batch_bytes += bytes;
}

/* Write the batch, and empty it. */
static void
flush_batch(Online *o)
{
	if (o->nbatched > 0)
		write_changes(o, o->batch, o->nbatched);
	o->nbatched = 0;
	o->batch_bytes = 0;
	mcx_reset(o->batch_mcx);
}

/* Write or skip each of these keys, and report it. */
static void
write_changes(Online *o, const KeyChange *changes, uint32_t n)
{
	const char *skip_reason = send_txn(o, changes, n);

	if (skip_reason != NULL && n > 1)
	{
		write_changes(o, changes, n / 2);
		write_changes(o, changes + n / 2, n - n / 2);
		return;
	}
	for (uint32_t i = 0; i < n; i++)
		report_key(o, &changes[i], skip_reason);
	/* the output must show what was written even if the tool is killed */
	fflush(stdout);
}

/* Returns NULL if all keys were written, or the reason why none was. */
static const char *
send_txn(Online *o, const KeyChange *changes, uint32_t n)
{
	const ProtobufCMessage *txn = keychange_make_txn(changes, n, o->batch_mcx);
	uint8_t *request =
		mcx_alloc(o->batch_mcx, protobuf_c_message_get_packed_size(txn));
	const size_t len = protobuf_c_message_pack(txn, request);
	Bytes response;
	int64_t revision = 0;

	(void) INJECTION_POINT("online-before-txn");
	if (remote_call(o->remote, "/etcdserverpb.KV/Txn", bytes_make(request, len),
					&response))
	{
		check_response(o, keychange_read_response(response, &revision));
		return revision != 0 ? NULL : SKIP_CHANGED_LATER;
	}
	if (remote_errcode(o->remote) == ERR_PERMISSION_DENIED)
	{
		if (n == 1)
			require_write(o, changes);
		return SKIP_LEASE_DENIED;
	}
	if (remote_errcode(o->remote) == ERR_LEASE_NOT_FOUND)
		return SKIP_LEASE_GONE;
	if (remote_errcode(o->remote) == ERR_TOO_MANY_OPS ||
		remote_errcode(o->remote) == ERR_REQUEST_TOO_LARGE)
		return SKIP_TOO_LARGE;
	fail(o, n);
}

/*
 * Exit unless a change was denied only because of its lease.  To find out, send
 * it without the lease, and with a guard that never holds.
 */
static void
require_write(Online *o, const KeyChange *denied)
{
	const KeyChange probe = {
		.action = KEYACTION_UPDATE, .key = denied->key, .mod_revision = -1};
	Buf key = {.mcx = o->mcx};

	if (denied->lease != 0)
	{
		(void) send_txn(o, &probe, 1);
		return;
	}
	keytext_put_constant(&key, denied->key);
	fail_because(o, 0,
				 mcx_printf(o->mcx, "%s for %.*s", remote_error(o->remote),
							(int) key.len, key.data));
}

/* ---- reporting ---- */

/* Count and print a key.  skip_reason is NULL unless the key is skipped. */
static void
report_key(Online *o, const KeyChange *change, const char *skip_reason)
{
	const KeyAction action =
		skip_reason != NULL ? KEYACTION_SKIP : change->action;
	Buf text = {0};

	o->counts.of[action]++;
	keytext_put_constant(&text, change->key);
	if (skip_reason != NULL)
		buf_printf(&text, ": %s", skip_reason);
	printf("%s %.*s\n", keychange_action_name(action), (int) text.len,
		   text.data);
	buf_free(&text);
}

/* Exit unless the server's response is valid. */
static void
check_response(Online *o, bool is_valid)
{
	if (is_valid)
		return;
	(void) remote_fail(o->remote, "the response is malformed");
	fail(o, 0);
}

/* Exit after a failed call, which tried to write nunconfirmed keys. */
static void
fail(const Online *o, uint32_t nunconfirmed)
{
	fail_because(o, nunconfirmed, remote_error(o->remote));
}

/* The same with another message than that of the call. */
static void
fail_because(const Online *o, uint32_t nunconfirmed, const char *message)
{
	const ErrCode error = remote_errcode(o->remote);
	const char *detail = mcx_printf(o->mcx, "Keys so far: %s.",
									keychange_describe(&o->counts, o->mcx));

	fflush(stdout);
	if (o->options->is_dry_run || o->revision == 0)
		elog_fatal("%s", message);
	if (error == ERR_PERMISSION_DENIED || error == ERR_NO_SPACE ||
		error == ERR_BYTE_LIMIT)
		elog_fatal_hint(
			detail,
			o->options->is_exact && o->options->last_rev == 0 ?
				mcx_printf(
					o->mcx,
					"Fix the problem, then continue with --if-revision %" PRId64
					".",
					o->revision) :
				"Fix the problem before you continue.",
			"%s", message);
	if (nunconfirmed > 0 && err_may_have_effect(error))
		detail = mcx_printf(o->mcx,
							"%s A transaction for the next %" PRIu32
							" keys was not confirmed.",
							detail, nunconfirmed);
	elog_fatal_hint(
		detail,
		o->options->is_exact && o->options->last_rev == 0 ?
			mcx_printf(o->mcx,
					   "Run the command again with --if-revision %" PRId64
					   " to continue.",
					   o->revision) :
			"Run the command again to continue.",
		"%s", message);
}
