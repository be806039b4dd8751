/*
 * headcheck.h
 *    Is the head of an HTTP/2 request well-formed?
 *
 * These are the rules of RFC 9113, section 8, with one exception: :authority
 * may hold anything.  A grpc-go client whose endpoint is a URL sends the whole
 * URL there ("http://127.0.0.1:2379").  nghttp2 refuses that, and has no
 * option to allow it.  So its own checks are off, and this file replaces them.
 */
#ifndef PROTOCOL_GRPC_HEADCHECK_H
#define PROTOCOL_GRPC_HEADCHECK_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/buf.h"

/* zeroed when the stream begins */
typedef struct HeadCheck
{
	bool has_method;
	bool has_scheme;
	bool has_path;
	bool has_authority;
	bool has_regular; /* no pseudo-header may follow */
	bool has_length;
	uint64_t length;   /* content-length */
	uint64_t received; /* bytes of DATA */
} HeadCheck;

/* the next field; false: the request is malformed */
extern bool headcheck_field(HeadCheck *check, Bytes name, Bytes value);
/* all fields have come */
extern bool headcheck_complete(const HeadCheck *check);
/* some of the body has come; has it all? */
extern bool headcheck_data(HeadCheck *check, size_t len);
extern bool headcheck_end(const HeadCheck *check);

#endif /* PROTOCOL_GRPC_HEADCHECK_H */
