/*
 * route.h
 *    The handler for all HTTP requests that are not gRPC calls.
 */
#ifndef PROTOCOL_HTTP_ROUTE_H
#define PROTOCOL_HTTP_ROUTE_H

#include "protocol/httptransport.h"

/*
 * for the transports: protocol/http/http.h, and protocol/grpc/grpc.h for HTTP/2
 */
extern const HttpHandlerOps gateway_handler;

#endif /* PROTOCOL_HTTP_ROUTE_H */
