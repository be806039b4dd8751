/*
 * metrics.h
 *    /metrics and /debug/vars: for the files that write them.
 */
#ifndef PROTOCOL_HTTP_METRICS_H
#define PROTOCOL_HTTP_METRICS_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"
#include "request/request.h"
#include "storage/ipc/control.h"

/* the page that every listener serves */
extern void metrics_write(Buf *out);

/* the lines HELP and TYPE */
extern void metrics_put_head(Buf *out, const char *name, const char *type,
							 const char *help);

/* those lines, and one value without labels */
extern void metrics_put_value(Buf *out, const char *name, const char *type,
							  const char *help, uint64_t value);

/* the value of a label, quoted and escaped */
extern void metrics_put_label_value(Buf *out, Bytes value);

/* for the label grpc_type */
extern const char *metrics_kind_name(RpcKind kind);

/*
 * One series of a histogram whose bounds double from first_us on.  labels has
 * no braces, and may be empty.
 */
extern void metrics_put_buckets(Buf *out, const char *name, const char *labels,
								uint64_t first_us, uint32_t nbuckets,
								const HistogramValues *values);

/* histograms */
extern void metrics_write_times(Buf *out);

/* process_...: what the raft worker uses of the machine */
extern void metrics_write_process(Buf *out);

/* until when certificates and revocation lists are valid */
extern void metrics_write_certificates(Buf *out);

/* the connections between members */
extern void metrics_write_peers(Buf *out);

/* releases, data format, differences of the access policy */
extern void metrics_write_members(Buf *out);

/* claviger_archive_..., if archiving is on */
extern void metrics_write_archive(Buf *out);

/* claviger_prefix_..., whose labels are not for anonymous clients */
extern void metrics_write_limits(Buf *out);

/* vars.c: the JSON object of /debug/vars */
extern void vars_write(Buf *out);

#endif /* PROTOCOL_HTTP_METRICS_H */
