/*
 * metricslimits.c
 *    /metrics: the storage limit of each prefix, and how much of it is used.
 *
 * Prefixes name teams and applications, so only the listeners of
 * listen_metrics_urls serve these series.
 */
#include "server.h"

/* this layer and below */
#include "common/keytext.h"
#include "metrics.h"
#include "state/mvcc/prefixlimit.h"

#define LIMIT_METRIC "claviger_prefix_limit_bytes"
#define USED_METRIC "claviger_prefix_used_bytes"

static void put_series(Buf *out, const char *name, Bytes prefix,
					   uint64_t value);

/* Write two series for each limit. */
void
metrics_write_limits(Buf *out)
{
	const StoreVersion *v = store_pin();

	metrics_put_head(out, LIMIT_METRIC, "gauge",
					 "Storage limit of a key prefix.");
	COWTREE_FOREACH (item, &v->prefix_limits)
		put_series(out, LIMIT_METRIC, cowitem_key(item),
				   (uint64_t) container_of(item, PrefixLimit, item)->max_bytes);
	metrics_put_head(
		out, USED_METRIC, "gauge",
		"Bytes counted toward the storage limit of a key prefix, including history that is not yet compacted.");
	COWTREE_FOREACH (item, &v->prefix_limits)
		put_series(
			out, USED_METRIC, cowitem_key(item),
			atomic_load(&container_of(item, PrefixLimit, item)->used_bytes));
	store_unpin();
}

/* The label is the console's text for the prefix, so no two are the same. */
static void
put_series(Buf *out, const char *name, Bytes prefix, uint64_t value)
{
	Buf hex = {0};

	if (!keytext_is_plain(prefix))
	{
		keytext_put_hex(&hex, prefix);
		prefix = buf_bytes(&hex);
	}
	buf_printf(out, "%s{prefix=", name);
	metrics_put_label_value(out, prefix);
	buf_printf(out, "} %" PRIu64 "\n", value);
	buf_free(&hex);
}
