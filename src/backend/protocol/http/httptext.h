/*
 * httptext.h
 *    Text of an HTTP/1.1 response: status line, header fields, the date.
 */
#ifndef PROTOCOL_HTTP_HTTPTEXT_H
#define PROTOCOL_HTTP_HTTPTEXT_H

#include "lib/buf.h"

/* "Not Found" for 404; never NULL */
extern const char *httptext_reason(int status);

/* writes content-type as Content-Type */
extern void httptext_put_name(Buf *out, Bytes name);
/* leaves out control characters */
extern void httptext_put_value(Buf *out, Bytes value);
/* the line "Date: ..." */
extern void httptext_put_date(Buf *out);

#endif /* PROTOCOL_HTTP_HTTPTEXT_H */
