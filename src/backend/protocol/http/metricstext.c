/*
 * metricstext.c
 *    Text that all parts of /metrics write in the same way.
 */
#include "server.h"

/* this layer and below */
#include "metrics.h"

void
metrics_put_head(Buf *out, const char *name, const char *type, const char *help)
{
	buf_printf(out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

const char *
metrics_kind_name(RpcKind kind)
{
	switch (kind)
	{
		case RPC_SERVER_STREAM:
			return "server_stream";
		case RPC_BIDI:
			return "bidi_stream";
		default:
			return "unary";
	}
}

void
metrics_put_value(Buf *out, const char *name, const char *type,
				  const char *help, uint64_t value)
{
	metrics_put_head(out, name, type, help);
	buf_printf(out, "%s %" PRIu64 "\n", name, value);
}

/* Write a histogram.  Counts are cumulative, as Prometheus expects. */
void
metrics_put_buckets(Buf *out, const char *name, const char *labels,
					uint64_t first_us, uint32_t nbuckets,
					const HistogramValues *values)
{
	const char *comma = labels[0] == '\0' ? "" : ",";
	const char *open = labels[0] == '\0' ? "" : "{";
	const char *close = labels[0] == '\0' ? "" : "}";
	uint64_t sum = 0;

	for (uint32_t i = 0; i < nbuckets; i++)
	{
		sum += values->counts[i];
		buf_printf(out, "%s_bucket{%s%sle=\"%g\"} %" PRIu64 "\n", name, labels,
				   comma, (double) (first_us << i) / 1e6, sum);
	}
	sum += values->counts[nbuckets];
	buf_printf(out, "%s_bucket{%s%sle=\"+Inf\"} %" PRIu64 "\n", name, labels,
			   comma, sum);
	buf_printf(out, "%s_sum%s%s%s %.6f\n", name, open, labels, close,
			   (double) values->sum_us / 1e6);
	buf_printf(out, "%s_count%s%s%s %" PRIu64 "\n", name, open, labels, close,
			   sum);
}

/* Quote a value, and escape the characters that would end it. */
void
metrics_put_label_value(Buf *out, Bytes value)
{
	buf_put_u8(out, '"');
	for (size_t i = 0; i < value.len; i++)
	{
		const uint8_t c = value.data[i];

		if (c == '"' || c == '\\' || c == '\n')
			buf_put_u8(out, '\\');
		buf_put_u8(out, c == '\n' ? 'n' : c);
	}
	buf_put_u8(out, '"');
}
