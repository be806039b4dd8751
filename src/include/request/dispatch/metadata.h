/*
 * metadata.h
 *    Reads the headers of a request: credentials, deadline, content type, path.
 */
#ifndef REQUEST_DISPATCH_METADATA_H
#define REQUEST_DISPATCH_METADATA_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "authn/sessiontoken.h"
#include "lib/bytes.h"
#include "request/request.h"
#include "utils/mmgr.h"

/* counted as in HTTP/2: name, value and 32 bytes for each field */
#define METADATA_MAX_BYTES 65536
#define METADATA_MAX_FIELDS 256

/*
 * begins as all zero; the Bytes are allocated in the context of metadata_add()
 */
typedef struct GrpcHead
{
	Bytes method;
	Bytes path;
	Bytes content_type;
	Bytes encoding;
	Bytes timeout;
	Bytes token; /* the first value, as it was sent */
	Bytes authorization;
	Bytes client_api_version;
	bool has_timeout;
	bool has_token;
	bool has_authorization;
	bool require_leader;
	bool is_from_gateway; /* any grpcgateway-... field */
	bool is_too_large;
	uint32_t fields;
	size_t bytes;
} GrpcHead;

/* Add one field of the headers.  Sets is_too_large when a limit is exceeded. */
extern void metadata_add(GrpcHead *head, MemContext *mcx, Bytes name,
						 Bytes value);

/* The credentials borrow from the arguments. */
extern void metadata_credentials(const GrpcHead *head, Bytes common_name,
								 Credentials *credentials);

/*
 * Copy credentials, the client's version and require_leader into a new request,
 * which may live longer than head.  The copy of the token is wiped when the
 * request ends.
 */
extern void metadata_fill_request(const GrpcHead *head, Bytes common_name,
								  Request *req);

/*
 * grpc-timeout in ms, rounded up; if malformed, false, with grpc-go's text in
 * why
 */
extern bool metadata_timeout_ms(Bytes text, int64_t *ms, const char **why);

/* Is it "application/grpc", alone or followed by + or ; ? */
extern bool metadata_is_grpc(Bytes content_type);

/* Split "/package.Service/Method" at its last slash; false if it has none. */
extern bool metadata_split_path(Bytes path, Bytes *service, Bytes *method);

/*
 * The token in the value of a field, without "Bearer ".  It borrows from value.
 */
extern Bytes metadata_token(Bytes value);

#endif /* REQUEST_DISPATCH_METADATA_H */
