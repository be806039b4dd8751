/*
 * gateway.h
 *    An RPC in JSON.
 *
 * route.c passes on what the transport tells it (protocol/httptransport.h), as
 * long as the exchange is not answered.
 */
#ifndef PROTOCOL_HTTP_GATEWAY_H
#define PROTOCOL_HTTP_GATEWAY_H

#include "protocol/http/httprequest.h"

/* begin the call and set x->call; may answer the exchange at once */
extern void gateway_start(HttpExchange *x, const RpcInfo *rpc);
/* frees what is not in the memory of the exchange; cancels a running request */
extern void gateway_destroy(GatewayCall *call);

/* only if this is true may gateway_body() be called */
extern bool gateway_wants_body(const GatewayCall *call);
extern void gateway_body(GatewayCall *call, Bytes data);
extern void gateway_end_of_body(GatewayCall *call);
/*
 * the client may have taken some of the response, or the call has used wake()
 */
extern void gateway_resume(GatewayCall *call);
/* the server stops: end a call that would never end by itself */
extern void gateway_stop(GatewayCall *call);

/* the client's deadline (CLOCK_MONOTONIC ms), -1: none */
extern int64_t gateway_next_timer_ms(const GatewayCall *call);
extern void gateway_on_timer(GatewayCall *call, int64_t now_ms);
/* memory for parts of the body that are not yet passed to a request */
extern size_t gateway_held_bytes(const GatewayCall *call);

/* answer with the JSON of an error, where there is no call: code is gRPC's */
extern void gateway_respond_error(HttpExchange *x, int http_status, int code,
								  const char *text);

#endif /* PROTOCOL_HTTP_GATEWAY_H */
