/*
 * urlmatch.c
 *    Do two lists of peer URLs mean the same member?
 *
 * As in etcd, names are resolved only while a data directory is filled.  The
 * replicated state has the URLs as they were written, and never depends on DNS.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "raftworker/transport/urlmatch.h"
#include "resolve.h"
#include "state/membership/urls.h"

static UrlMatch contains_all(Bytes list, Bytes wanted, int64_t deadline_ms);
static UrlMatch contains(Bytes list, const Url *wanted, int64_t deadline_ms);
static UrlMatch compare(const Url *a, const Url *b, int64_t deadline_ms);
static bool resolve_url(const Url *url, int64_t deadline_ms, Resolved *found);

/*
 * Compare two lists of URLs as sets, by checking that each contains the other.
 */
UrlMatch
urlmatch_compare(Bytes a, Bytes b, int64_t deadline_ms)
{
	UrlMatch forth = contains_all(a, b, deadline_ms);
	UrlMatch back;

	if (forth == URLMATCH_DIFFERENT)
		return forth;
	back = contains_all(b, a, deadline_ms);
	return back < forth ? back : forth;
}

/*
 * Return the worst match among the wanted URLs.  DNS is consulted only for a
 * URL that does not match without it.
 */
static UrlMatch
contains_all(Bytes list, Bytes wanted, int64_t deadline_ms)
{
	UrlMatch worst = URLMATCH_SAME;
	Bytes item;
	Url url;

	while (worst != URLMATCH_DIFFERENT && urls_next(&wanted, &item))
	{
		UrlMatch match;

		if (!urls_parse_peer(item, &url))
			return URLMATCH_DIFFERENT;
		match = contains(list, &url, URLMATCH_NO_LOOKUP);
		if (match == URLMATCH_UNRESOLVED)
			match = contains(list, &url, deadline_ms);
		worst = match < worst ? match : worst;
	}
	return worst;
}

/* The best result among the URLs of the list. */
static UrlMatch
contains(Bytes list, const Url *wanted, int64_t deadline_ms)
{
	UrlMatch best = URLMATCH_DIFFERENT;
	Bytes item;
	Url url;

	while (best != URLMATCH_SAME && urls_next(&list, &item))
	{
		UrlMatch match = urls_parse_peer(item, &url) ?
							 compare(&url, wanted, deadline_ms) :
							 URLMATCH_DIFFERENT;

		best = match > best ? match : best;
	}
	return best;
}

/*
 * Compare two URLs, resolving their hosts only if the result depends on that.
 */
static UrlMatch
compare(const Url *a, const Url *b, int64_t deadline_ms)
{
	Resolved one;
	Resolved other;

	if (a->is_tls != b->is_tls || a->port != b->port)
		return URLMATCH_DIFFERENT;
	if (urls_have_same_address(a, b))
		return URLMATCH_SAME;
	if (a->is_unix || b->is_unix || !bytes_equal(a->zone, b->zone))
		return URLMATCH_DIFFERENT;
	if (!resolve_url(a, deadline_ms, &one) ||
		!resolve_url(b, deadline_ms, &other))
		return URLMATCH_UNRESOLVED;
	for (uint32_t i = 0; i < one.naddresses; i++)
	{
		if (resolve_has_address(&other, &one.addresses[i]))
			return URLMATCH_SAME;
	}
	return URLMATCH_DIFFERENT;
}

static bool
resolve_url(const Url *url, int64_t deadline_ms, Resolved *found)
{
	char host[RESOLVE_NAME_BYTES];

	snprintf(host, sizeof(host), "%.*s", (int) url->host.len, url->host.data);
	return clock_monotonic_ms() < deadline_ms &&
		   resolve_host(host, "0", deadline_ms, found);
}
