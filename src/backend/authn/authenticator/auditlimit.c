/*
 * auditlimit.c
 *    Limits how much each client adds to the audit and to the server log.
 *
 * Each client has a token bucket of bytes, which is stored as the time at which
 * it will be full again.  A full bucket needs no entry.  Refusals always take
 * from the bucket.
 *
 * Other events do so only while a volume is nearly full, and only after their
 * client has used up its share, that is, has added as much as is still free.
 * So a client leaves about half of what it has found.  The refusals of all
 * clients without a user then count as those of one client.  See
 * doc/internals/design/audit.md.
 *
 * Otherwise no two clients share a bucket, because a flood by one would hide
 * the other.  When there are too many clients, the one that has been quiet for
 * the longest time is forgotten, which can only add events.
 */
#include "server.h"

/* system */
#include <search.h>
#include <sys/queue.h>

/* lib and utils */
#include "lib/jsontext.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "auditlimit.h"
#include "storage/ipc/control.h"

/* what a line of the server log counts for */
#define LOG_LINE_BYTES 250
/* a volume is nearly full in its last eighth, but not with more free than this
 */
#define MAX_SHARED_BYTES (UINT64_C(4) << 30)

typedef struct Bucket
{
	TAILQ_ENTRY(Bucket) link;
	Bytes client;	 /* see AuditLimitReportFn; the text follows this struct */
	bool is_for_log; /* the text is then a plain address instead */
	int64_t full_ms;
	uint64_t share_bytes; /* taken from the nearly full volume */

	/* since the last report */
	uint64_t nsuppressed;
	uint64_t npermitted; /* of these */
} Bucket;

static void *by_client; /* a tree of tsearch() */
/* the least recently used first */
static TAILQ_HEAD(, Bucket) buckets = TAILQ_HEAD_INITIALIZER(buckets);
static uint32_t nbuckets;
static int64_t report_ms; /* when the counts are reported next */
static AuditLimitReportFn report_fn;
static int64_t shared_bytes;  /* see auditlimit_set_space() */
static int64_t new_shares_ms; /* when all share_bytes return to 0 */

static bool take(Bucket *bucket, size_t bytes, int64_t now_ms);
static Bucket *use_share(Bytes client, int64_t now_ms);
static bool has_share(const Bucket *bucket);
static Bytes describe(const AuditClient *client);
static Bytes network_text(HbaOrigin origin, char text[ADDRESS_TEXT_BYTES]);
static void put_member(Buf *out, const char *name, Bytes text);
static Bucket *use_bucket(Bytes client);
static Bucket *choose_victim(void);
static void report(Bucket *bucket);
static void forget(Bucket *bucket);
static int compare_buckets(const void *a, const void *b);

/* Install the function that receives the counts. */
void
auditlimit_begin(AuditLimitReportFn fn)
{
	Assert(nbuckets == 0);
	report_fn = fn;
	report_ms = new_shares_ms = 0;
	shared_bytes = -1;
}

/* The counts exist only in this process. */
void
auditlimit_end(void)
{
	while (nbuckets > 0)
		forget(TAILQ_FIRST(&buckets));
}

bool
auditlimit_is_nearly_full(uint64_t free_bytes, uint64_t total_bytes)
{
	return free_bytes < total_bytes / 8 && free_bytes < MAX_SHARED_BYTES;
}

/* The shares of one shortage do not count in the next. */
void
auditlimit_set_space(int64_t free_bytes)
{
	if (free_bytes < 0)
		new_shares_ms = 0;
	shared_bytes = free_bytes;
}

/*
 * Charge the event to the client's bucket for the audit.  Addresses are free,
 * so the refusals of all clients without a user have one share together.  Once
 * that is used up, they also have one bucket, which describes no client.
 */
bool
auditlimit_admit(const AuditClient *client, size_t bytes, int64_t now_ms)
{
	Bucket *common = shared_bytes >= 0 && client->user.len == 0 ?
						 use_share(BYTES_LITERAL(""), now_ms) :
						 NULL;
	Bucket *bucket = common != NULL && !has_share(common) ?
						 common :
						 use_bucket(describe(client));

	if (!take(bucket, bytes, now_ms))
	{
		counter_add(COUNTER_AUDIT_SUPPRESSED, 1);
		return false;
	}
	if (common != NULL)
		common->share_bytes += bytes;
	return true;
}

/*
 * The events are admitted together or not at all, because the requests that
 * wait for them get one reply.
 */
bool
auditlimit_admit_permitted(const AuditClient *client, size_t bytes,
						   uint32_t nevents, int64_t now_ms)
{
	Bucket *bucket;

	if (likely(shared_bytes < 0) || nevents == 0)
		return true;
	bucket = use_share(describe(client), now_ms);
	if (has_share(bucket) || take(bucket, bytes, now_ms))
	{
		bucket->share_bytes += bytes;
		return true;
	}
	/* take() has counted one */
	bucket->nsuppressed += nevents - 1;
	bucket->npermitted += nevents;
	counter_add(COUNTER_AUDIT_SUPPRESSED, nevents);
	return false;
}

/* The log has separate buckets, so its lines displace no events. */
bool
auditlimit_may_log(const HbaOrigin *origin)
{
	char address[ADDRESS_TEXT_BYTES];
	Bucket *bucket = use_bucket(network_text(*origin, address));

	bucket->is_for_log = true;
	return take(bucket, LOG_LINE_BYTES, clock_monotonic_ms());
}

/* Report the counts if that is due, and drop the buckets that say nothing. */
int64_t
auditlimit_work(int64_t now_ms)
{
	Bucket *next;

	if (now_ms >= report_ms)
	{
		report_ms = now_ms + AUDITLIMIT_REPORT_MS;
		for (Bucket *bucket = TAILQ_FIRST(&buckets); bucket != NULL;
			 bucket = next)
		{
			next = TAILQ_NEXT(bucket, link);
			report(bucket);
			if (bucket->full_ms <= now_ms &&
				(bucket->share_bytes == 0 || now_ms >= new_shares_ms))
				forget(bucket);
		}
	}
	return nbuckets > 0 ? report_ms - now_ms : -1;
}

/*
 * Take bytes from a bucket, or count a suppression.  The last event may
 * overdraw the bucket, so large events get their turn.
 */
static bool
take(Bucket *bucket, size_t bytes, int64_t now_ms)
{
	if (bucket->full_ms < now_ms)
		bucket->full_ms = now_ms;
	if ((bucket->full_ms - now_ms) * AUDITLIMIT_BYTES_PER_MS >=
		AUDITLIMIT_BURST_BYTES)
	{
		bucket->nsuppressed++;
		return false;
	}
	bucket->full_ms += (int64_t) bytes / AUDITLIMIT_BYTES_PER_MS;
	return true;
}

/* use_bucket() while a volume is nearly full.  Renews the shares when due. */
static Bucket *
use_share(Bytes client, int64_t now_ms)
{
	Bucket *bucket;

	Assert(shared_bytes >= 0);
	if (now_ms >= new_shares_ms)
	{
		TAILQ_FOREACH (bucket, &buckets, link)
			bucket->share_bytes = 0;
		new_shares_ms = now_ms + AUDITLIMIT_SHARE_MS;
	}
	return use_bucket(client);
}

/* Has the client added less to the nearly full volume than is still free? */
static bool
has_share(const Bucket *bucket)
{
	return bucket->share_bytes < (uint64_t) shared_bytes;
}

/* The key of a client's bucket.  It is valid until the next call. */
static Bytes
describe(const AuditClient *client)
{
	static Buf text;
	char address[ADDRESS_TEXT_BYTES];

	text.len = 0;
	put_member(&text, "user", client->user);
	if (text.len == 0)
	{
		put_member(&text, "address", network_text(client->origin, address));
		put_member(&text, "certificate_serial",
				   bytes_from_cstr(client->origin.certificate.serial));
	}
	put_member(&text, "name", client->login_name);
	return buf_bytes(&text);
}

/* The text of an IPv4 address, or of the network of an IPv6 address. */
static Bytes
network_text(HbaOrigin origin, char text[ADDRESS_TEXT_BYTES])
{
	if (!hba_address_is_ipv4(origin.address))
		memset(origin.address + HBA_IPV6_NETWORK_BYTES, 0,
			   sizeof(origin.address) - HBA_IPV6_NETWORK_BYTES);
	return hba_address_text(&origin, text);
}

/* Append a member of a JSON object, unless the text is empty. */
static void
put_member(Buf *out, const char *name, Bytes text)
{
	if (text.len == 0)
		return;
	buf_printf(out, ",\"%s\":", name);
	jsontext_put_string(out, text);
}

/* Find or create a client's bucket, and make it the most recently used. */
static Bucket *
use_bucket(Bytes client)
{
	Bucket **found =
		tfind(&(Bucket) {.client = client}, &by_client, compare_buckets);
	Bucket *bucket;

	if (found != NULL)
	{
		bucket = *found;
		TAILQ_REMOVE(&buckets, bucket, link);
	}
	else
	{
		if (nbuckets == AUDITLIMIT_MAX_CLIENTS)
			forget(choose_victim());
		bucket = xcalloc(1, sizeof(*bucket) + client.len);
		bucket->client =
			bytes_make(memcpy(bucket + 1, client.data, client.len), client.len);
		if (tsearch(bucket, &by_client, compare_buckets) == NULL)
			elog_fatal_errno(ENOMEM, "out of memory");
		nbuckets++;
	}
	TAILQ_INSERT_TAIL(&buckets, bucket, link);
	return bucket;
}

/*
 * The bucket to forget for a new one: the least recently used, but if possible
 * not one whose client would get a new share.  Never the most recently used.
 */
static Bucket *
choose_victim(void)
{
	for (Bucket *bucket = TAILQ_FIRST(&buckets);
		 TAILQ_NEXT(bucket, link) != NULL; bucket = TAILQ_NEXT(bucket, link))
	{
		if (bucket->share_bytes == 0)
			return bucket;
	}
	return TAILQ_FIRST(&buckets);
}

/* Report and reset the bucket's count, unless it is zero. */
static void
report(Bucket *bucket)
{
	if (bucket->nsuppressed > 0 && bucket->is_for_log)
		elog_warning(
			"%" PRIu64
			" further messages about rejected credentials from %.*s were suppressed",
			bucket->nsuppressed, (int) bucket->client.len, bucket->client.data);
	else if (bucket->nsuppressed > 0)
		report_fn(bucket->client, bucket->nsuppressed, bucket->npermitted);
	bucket->nsuppressed = bucket->npermitted = 0;
}

/* Report the bucket's count, and free the bucket. */
static void
forget(Bucket *bucket)
{
	Assert(nbuckets > 0);
	report(bucket);
	(void) tdelete(bucket, &by_client, compare_buckets);
	TAILQ_REMOVE(&buckets, bucket, link);
	nbuckets--;
	free(bucket);
}

/* The order of by_client. */
static int
compare_buckets(const void *a, const void *b)
{
	return bytes_compare(((const Bucket *) a)->client,
						 ((const Bucket *) b)->client);
}
