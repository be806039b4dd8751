/*
 * initial_cluster.c
 *    Reads the setting initial_cluster, and computes the ids of a new cluster.
 *
 * The ids are those that etcd computes.  A member's id follows from its peer
 * URLs and the token, and the cluster's id from the ids of all members.  So
 * members with different lists or tokens have different cluster ids, and refuse
 * each other's connections.
 *
 * The ids and the list of members have the URLs as initial_cluster spells them.
 * The advertised URLs only have to mean the same.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* libraries */
#include <openssl/evp.h>

/* lib and utils */
#include "lib/buf.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "discovery.h"
#include "initial_cluster.h"
#include "raftworker/transport/urlmatch.h"
#include "raftworker/worker.h"
#include "state/membership/urls.h"

#define SHA1_BYTES 20

typedef struct List
{
	char **items;
	uint32_t n;
} List;

static bool uses_discovery(void);
static Discovery discover(MemContext *mcx);
static bool lists_others(const char *list, const char *own_name);
static void read_pairs(MemContext *mcx, InitialCluster *first,
					   const char *list);
static void add_url(MemContext *mcx, InitialCluster *first, const char *name,
					const char *url);
static InitialMember *find_by_name(InitialCluster *first, const char *name);
static void check_url(const char *setting, const char *url);
static void check_advertised(const char *listed);
static uint64_t sha1_prefix(const Buf *input);
static List split_sorted(MemContext *mcx, Bytes text, const char *separators);
static int compare_strings(const void *a, const void *b);
static int compare_ids(const void *a, const void *b);
static int compare_members(const void *a, const void *b);

/*
 * Without initial_cluster and discovery_srv this member is alone.  The result
 * is in mcx.
 */
const InitialCluster *
initial_cluster_read(MemContext *mcx)
{
	InitialCluster *first = mcx_alloc0(mcx, sizeof(*first));
	Bytes advertised = bytes_from_cstr(guc_initial_advertise_peer_urls);
	List own = split_sorted(mcx, advertised, ", ");
	Buf normal = {.mcx = mcx};
	Discovery given =
		uses_discovery() ?
			discover(mcx) :
			(Discovery) {.list = guc_initial_cluster, .own_name = guc_name};

	for (uint32_t i = 0; i < own.n; i++)
	{
		check_url("initial-advertise-peer-urls", own.items[i]);
		if (given.list[0] == '\0')
			add_url(mcx, first, guc_name, own.items[i]);
	}
	read_pairs(mcx, first, given.list);
	for (uint32_t i = 0; i < first->n; i++)
		first->members[i].id = bootstrap_member_id(first->members[i].peer_urls,
												   guc_initial_cluster_token);
	initial_cluster_sort(first);

	first->own = find_by_name(first, given.own_name);
	if (uses_discovery())
		return first;
	if (first->own == NULL)
		elog_fatal_hint(
			NULL,
			"Set this member's name to one of the names in initial-cluster.",
			"couldn't find local name \"%s\" "
			"in the initial cluster configuration",
			guc_name);
	if (!urls_normalize(bytes_from_cstr(first->own->peer_urls), &normal))
		elog_fatal("a member has at most %d peer URLs", URLS_MAX);
	check_advertised(first->own->peer_urls);
	return first;
}

void
initial_cluster_sort(InitialCluster *first)
{
	qsort(first->members, first->n, sizeof(InitialMember), compare_members);
}

/* Derive one id from the ids of the members, in any order, and from origin. */
uint64_t
initial_cluster_cluster_id(const InitialCluster *first, Bytes origin)
{
	uint64_t sorted[ENGINE_MAX_MEMBERS];
	uint32_t n = first->n;
	Buf input;
	uint64_t id;

	Assert(n > 0 && n <= ENGINE_MAX_MEMBERS);
	for (uint32_t i = 0; i < n; i++)
		sorted[i] = first->members[i].id;
	qsort(sorted, n, sizeof(*sorted), compare_ids);
	buf_init(&input, NULL);
	for (uint32_t i = 0; i < n; i++)
		buf_put_u64be(&input, sorted[i]);
	buf_append(&input, origin.data, origin.len);
	id = sha1_prefix(&input);
	buf_free(&input);
	return id;
}

/* Derive a member's id from its sorted peer URLs and the cluster token. */
uint64_t
bootstrap_member_id(const char *peer_urls, const char *token)
{
	MemContext *mcx = mcx_create(NULL, "member id");
	List urls = split_sorted(mcx, bytes_from_cstr(peer_urls), ", ");
	Buf input;
	uint64_t id;

	buf_init(&input, mcx);
	for (uint32_t i = 0; i < urls.n; i++)
		buf_append(&input, urls.items[i], strlen(urls.items[i]));
	buf_append(&input, token, strlen(token));
	id = sha1_prefix(&input);
	mcx_destroy(mcx);
	return id;
}

bool
bootstrap_names_other_members(void)
{
	MemContext *mcx;
	Discovery found;
	bool has_others;

	if (!uses_discovery())
		return lists_others(guc_initial_cluster, guc_name);
	mcx = mcx_create(NULL, "discovery");
	found = discovery_run(mcx);
	has_others =
		found.own_name != NULL && lists_others(found.list, found.own_name);
	mcx_destroy(mcx);
	return has_others;
}

const char *
bootstrap_listed_urls(MemContext *mcx)
{
	return initial_cluster_read(mcx)->own->peer_urls;
}

/* An option of clav_restore can set initial_cluster beside discovery_srv. */
static bool
uses_discovery(void)
{
	return guc_discovery_srv[0] != '\0' && guc_initial_cluster[0] == '\0';
}

/* FATAL unless a record is this member's. */
static Discovery
discover(MemContext *mcx)
{
	Discovery found = discovery_run(mcx);
	const char *detail = found.problems[0] != '\0' ? found.problems : NULL;

	if (found.list[0] == '\0')
		elog_fatal_hint(detail, NULL, "error querying DNS SRV records for %s",
						guc_discovery_srv);
	elog_write(LOG_LEVEL_INFO, detail, NULL, "the SRV records of %s list %s",
			   guc_discovery_srv, found.list);
	if (found.own_name == NULL)
		elog_fatal_hint(detail,
						"One record must have the scheme, address and port of "
						"initial-advertise-peer-urls.",
						"cannot find local etcd member \"%s\" in SRV records",
						guc_name);
	return found;
}

static bool
lists_others(const char *list, const char *own_name)
{
	for (const char *pair = list; *pair != '\0'; pair += *pair == ',')
	{
		if (!bytes_equal_cstr(bytes_make(pair, strcspn(pair, "=")), own_name))
			return true;
		pair = strchrnul(pair, ',');
	}
	return false;
}

/* The pairs are sorted, so the URLs of each member come in order. */
static void
read_pairs(MemContext *mcx, InitialCluster *first, const char *list)
{
	List pairs = split_sorted(mcx, bytes_from_cstr(list), ",");
	const char **urls = mcx_alloc(mcx, (pairs.n + 1) * sizeof(*urls));

	for (uint32_t i = 0; i < pairs.n; i++)
	{
		char *equals = strchr(pairs.items[i], '=');

		/* the setting was checked when it was read */
		Assert(equals != NULL);
		*equals = '\0';
		urls[i] = equals + 1;
		check_url("initial-cluster", urls[i]);
		for (uint32_t j = 0; j < i; j++)
		{
			if (strcmp(urls[j], urls[i]) == 0)
				elog_fatal("initial cluster %s has duplicate url", list);
		}
		add_url(mcx, first, pairs.items[i], urls[i]);
	}
}

/* Add a URL to the member of this name, which is created if it is new. */
static void
add_url(MemContext *mcx, InitialCluster *first, const char *name,
		const char *url)
{
	InitialMember *member = find_by_name(first, name);

	if (member != NULL)
		member->peer_urls = mcx_printf(mcx, "%s,%s", member->peer_urls, url);
	else if (first->n < ENGINE_MAX_MEMBERS)
		first->members[first->n++] = (InitialMember) {
			.name = name,
			.peer_urls = url,
		};
	else
		elog_fatal("initial-cluster lists more than %d members",
				   ENGINE_MAX_MEMBERS);
}

static InitialMember *
find_by_name(InitialCluster *first, const char *name)
{
	for (uint32_t i = 0; i < first->n; i++)
	{
		if (strcmp(first->members[i].name, name) == 0)
			return &first->members[i];
	}
	return NULL;
}

/* The settings take paths of Unix sockets too, but a peer URL has a port. */
static void
check_url(const char *setting, const char *url)
{
	Url parsed;

	if (!urls_parse_peer(bytes_from_cstr(url), &parsed))
		elog_fatal_hint(NULL,
						"Write it as http://host:port or "
						"https://host:port, without a path.",
						"%s: \"%s\" is not a peer URL", setting, url);
}

/*
 * End the process unless the advertised URLs mean the listed ones.  The name of
 * a new pod may take some seconds to appear in DNS.
 */
static void
check_advertised(const char *listed)
{
	const char *advertised = guc_initial_advertise_peer_urls;
	int64_t deadline_ms = clock_monotonic_ms() + URLMATCH_PATIENCE_MS;
	UrlMatch match;

	for (int i = 0;; i++)
	{
		match = urlmatch_compare(bytes_from_cstr(advertised),
								 bytes_from_cstr(listed), deadline_ms);
		if (match != URLMATCH_UNRESOLVED || clock_monotonic_ms() >= deadline_ms)
			break;
		if (i == 0)
			elog_warning("waiting for the host names in %s and %s to resolve",
						 listed, advertised);
		sleep(1);
	}
	if (match != URLMATCH_SAME)
		elog_fatal_hint(match == URLMATCH_UNRESOLVED ?
							"A host name does not resolve." :
							NULL,
						"Use the same URLs in both settings.",
						"--initial-cluster has %s=%s but missing from "
						"--initial-advertise-peer-urls=%s",
						guc_name, listed, advertised);
}

/* The first eight bytes of the hash, as a number. */
static uint64_t
sha1_prefix(const Buf *input)
{
	uint8_t digest[EVP_MAX_MD_SIZE];
	unsigned len = 0;
	uint64_t prefix = 0;

	/* SHA-1 because etcd uses it; the result is an id and protects nothing */
	if (EVP_Digest(input->data, input->len, digest, &len, EVP_sha1(), NULL) !=
			1 ||
		len != SHA1_BYTES)
		elog_fatal("SHA-1 is not available from OpenSSL");
	for (int i = 0; i < 8; i++)
		prefix = prefix << 8 | digest[i];
	return prefix;
}

/* Empty items are left out. */
static List
split_sorted(MemContext *mcx, Bytes text, const char *separators)
{
	char *copy = mcx_strndup(mcx, text.data, text.len);
	List list = {mcx_alloc(mcx, (text.len / 2 + 1) * sizeof(char *)), 0};
	char *rest = NULL;

	for (char *item = strtok_r(copy, separators, &rest); item != NULL;
		 item = strtok_r(NULL, separators, &rest))
		list.items[list.n++] = item;
	qsort(list.items, list.n, sizeof(char *), compare_strings);
	return list;
}

static int
compare_strings(const void *a, const void *b)
{
	return strcmp(*(char *const *) a, *(char *const *) b);
}

static int
compare_ids(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *) a;
	uint64_t y = *(const uint64_t *) b;

	return (x > y) - (x < y);
}

static int
compare_members(const void *a, const void *b)
{
	return compare_ids(&((const InitialMember *) a)->id,
					   &((const InitialMember *) b)->id);
}
