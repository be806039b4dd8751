/*
 * discovery.c
 *    The first members of a cluster, from the SRV records of discovery_srv.
 *
 *  _etcd-server-ssl[-SUFFIX]._tcp.DOMAIN    https://TARGET:PORT
 *  _etcd-server[-SUFFIX]._tcp.DOMAIN        http://TARGET:PORT
 *
 * Each record is a member.  As in etcd, a record is this member's if its target
 * and an advertised peer URL have an address and the port in common, and a
 * member's name is a number until the member has published its own.
 *
 * The initial state must be the same on every member, so two things differ from
 * etcd.  The numbers follow the sorted URLs, not the order of the response.
 * And a target without an address stays in the list: otherwise a member that
 * starts before the others have addresses would be a cluster of its own.
 */
#include "server.h"

/* system */
#include <netdb.h>
#include <resolv.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/buf.h"
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "discovery.h"
#include "raftworker/transport/urlmatch.h"
#include "state/membership/urls.h"

/* RFC 2782: priority, weight and port, of 16 bits each, and the target */
#define SRV_PORT_OFFSET 4
#define SRV_TARGET_OFFSET 6
#define HOST_CHARACTERS \
	"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."

typedef struct Records
{
	MemContext *mcx;
	const char **urls;
	uint32_t n;
	uint32_t cap;
	Buf problems;
} Records;

static void query(Records *records, const char *service, const char *scheme);
static bool read_response(Records *records, Bytes response, const char *scheme);
static bool is_own(Records *records, const char *url);
static int compare_urls(const void *a, const void *b);

/*
 * Build the member list from DNS.  Failed lookups are reported in the result.
 * Waits for the name servers of resolv.conf.  The result is in mcx.
 */
Discovery
discovery_run(MemContext *mcx)
{
	Records records = {.mcx = mcx, .problems.mcx = mcx};
	Discovery found = {.list = ""};

	query(&records, "etcd-server-ssl", "https");
	query(&records, "etcd-server", "http");
	if (records.n > 0)
		qsort(records.urls, records.n, sizeof(*records.urls), compare_urls);
	for (uint32_t i = 0; i < records.n; i++)
	{
		const char *name = mcx_printf(mcx, "%" PRIu32, i);

		if (is_own(&records, records.urls[i]))
			name = found.own_name = found.own_name ? found.own_name : name;
		found.list = mcx_printf(mcx, "%s%s%s=%s", found.list, i == 0 ? "" : ",",
								name, records.urls[i]);
	}
	buf_put_u8(&records.problems, '\0');
	/* each sentence has a blank before it */
	found.problems =
		(const char *) records.problems.data + (records.problems.len > 1);
	return found;
}

/*
 * Add the records of one service.  Most domains have only one of the two, and
 * some name servers answer the query for the other with a failure.  So a
 * failure is only noted, as in etcd.
 */
static void
query(Records *records, const char *service, const char *scheme)
{
	const char *name = mcx_printf(records->mcx, "_%s%s%s._tcp.%s", service,
								  guc_discovery_srv_name[0] != '\0' ? "-" : "",
								  guc_discovery_srv_name, guc_discovery_srv);
	uint8_t *response = mcx_alloc(records->mcx, NS_MAXMSG);
	uint32_t before = records->n;
	/* res_query() with the search list of resolv.conf, which Go applies too */
	int len = res_search(name, ns_c_in, ns_t_srv, response, NS_MAXMSG);

	if (len < 0)
		buf_printf(&records->problems, " %s: %s.", name,
				   h_errno == HOST_NOT_FOUND || h_errno == NO_DATA ?
					   "no such record" :
					   "no name server responded");
	else if (len > NS_MAXMSG ||
			 !read_response(records, bytes_make(response, (size_t) len),
							scheme))
	{
		records->n = before;
		buf_printf(&records->problems, " %s: the response is malformed.", name);
	}
}

/*
 * Add a URL for each SRV record of an untrusted DNS response.  Returns false if
 * the response is malformed, and the caller must then drop the URLs that were
 * added.
 */
static bool
read_response(Records *records, Bytes response, const char *scheme)
{
	ns_msg message;

	if (ns_initparse(response.data, (int) response.len, &message) != 0)
		return false;
	for (int i = 0; i < ns_msg_count(message, ns_s_an); i++)
	{
		char target[NS_MAXDNAME];
		ns_rr record;

		if (ns_parserr(&message, ns_s_an, i, &record) != 0)
			return false;
		/* a CNAME may come first */
		if (ns_rr_type(record) != ns_t_srv)
			continue;
		if (ns_rr_rdlen(record) <= SRV_TARGET_OFFSET ||
			dn_expand(ns_msg_base(message), ns_msg_end(message),
					  ns_rr_rdata(record) + SRV_TARGET_OFFSET, target,
					  sizeof(target)) !=
				ns_rr_rdlen(record) - SRV_TARGET_OFFSET ||
			target[strspn(target, HOST_CHARACTERS)] != '\0')
			return false;
		/* the root as target says that the domain has no such service */
		if (target[0] == '\0')
			continue;
		array_reserve(records->mcx, records->urls, records->cap,
					  records->n + 1);
		records->urls[records->n++] =
			mcx_printf(records->mcx, "%s://%s:%u", scheme, target,
					   ns_get16(ns_rr_rdata(record) + SRV_PORT_OFFSET));
	}
	return true;
}

/* Does a record's URL lead to one of the advertised peer URLs? */
static bool
is_own(Records *records, const char *url)
{
	Bytes advertised = bytes_from_cstr(guc_initial_advertise_peer_urls);
	Bytes item;
	UrlMatch match = URLMATCH_DIFFERENT;

	while (match != URLMATCH_SAME && urls_next(&advertised, &item))
	{
		match = urlmatch_compare(item, bytes_from_cstr(url),
								 clock_monotonic_ms() + URLMATCH_PATIENCE_MS);
		if (match == URLMATCH_UNRESOLVED)
			buf_printf(&records->problems, " %s or %.*s has no address.", url,
					   (int) item.len, item.data);
	}
	return match == URLMATCH_SAME;
}

static int
compare_urls(const void *a, const void *b)
{
	return strcmp(*(const char *const *) a, *(const char *const *) b);
}
