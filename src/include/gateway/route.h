/*
 * route.h
 *	  The handler for all HTTP requests that are not gRPC calls.
 */
#ifndef GATEWAY_ROUTE_H
#define GATEWAY_ROUTE_H

#include "comm/http.h"

/* for the carriers: gateway/http.h, and rpc/grpc.h for HTTP/2 */
extern const HttpHandlerOps gateway_handler;

#endif							/* GATEWAY_ROUTE_H */
