/*
 * rpctable.c
 *    The table of RPCs, made from rpclist.h.
 */
#include "server.h"

/* libraries */
#include "clavigerpb.pb-c.h"
#include "etcdserverpb.pb-c.h"
#include "health.pb-c.h"
#include "v3electionpb.pb-c.h"
#include "v3lockpb.pb-c.h"

/* this layer and below */
#include "command/command.h"
#include "request/dispatch/dispatch.h"

static const RpcInfo rpc_table[RPC_COUNT] = {
#define RPC(symbol, service, method, kind, flags, request, response, handler) \
	[symbol] = {symbol, service,  method,	 kind, \
				flags,	&request, &response, handler},
#include "request/rpclist.h"
#undef RPC
};

/* both names of each RPC with their lengths, which decide most comparisons */
static const struct
{
	Bytes service;
	Bytes method;
} names[RPC_COUNT] = {
#define RPC(symbol, service, method, kind, flags, request, response, handler) \
	[symbol] = {BYTES_LITERAL(service), BYTES_LITERAL(method)},
#include "request/rpclist.h"
#undef RPC
};

const RpcInfo *
rpc_info(RpcId id)
{
	return id > RPC_NONE && id < RPC_COUNT ? &rpc_table[id] : NULL;
}

/* The frequent RPCs come first in the list, so a hash table would be slower. */
const RpcInfo *
rpc_find(Bytes service, Bytes method)
{
	for (int i = RPC_NONE + 1; i < RPC_COUNT; i++)
		if (bytes_equal(method, names[i].method) &&
			bytes_equal(service, names[i].service))
			return &rpc_table[i];
	return NULL;
}

bool
rpc_service_exists(Bytes service)
{
	for (int i = RPC_NONE + 1; i < RPC_COUNT; i++)
		if (bytes_equal(service, names[i].service))
			return true;
	return false;
}
