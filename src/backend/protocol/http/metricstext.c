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
