/*
 * errcodes.c
 *    The error table, made from errlist.h.
 */
#include "server.h"

/* lib and utils */
#include "utils/errcodes.h"

static const ErrInfo err_table[ERR_COUNT] = {
	[ERR_NONE] = {"ERR_NONE", 0, 200, "00000", EFFECT_APPLIED, LIMIT_NONE, ""},
#define ERR(symbol, grpc, http, sqlstate, effect, limit, text) \
	[symbol] = {#symbol, grpc, http, sqlstate, effect, limit, text},
#include "utils/errlist.h"
#undef ERR
};

const ErrInfo *
err_info(ErrCode code)
{
	if ((unsigned) code >= ERR_COUNT)
		code = ERR_INTERNAL;
	return &err_table[code];
}

/*
 * Like etcd's client, this ignores the gRPC code, which differs between etcd's
 * releases and is replaced to prevent a retry (request/status.c).  The result
 * is never ERR_NONE.
 */
ErrCode
err_from_text(const char *text)
{
	for (ErrCode code = ERR_NONE + 1; code < ERR_COUNT; code++)
	{
		if (strcmp(err_table[code].text, text) == 0)
			return code;
	}
	return ERR_UNKNOWN;
}
