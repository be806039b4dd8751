/*
 * errcodes.h
 *    The error table: the properties of each error in errlist.h.
 */
#ifndef UTILS_ERRCODES_H
#define UTILS_ERRCODES_H

#include <stdbool.h>

/*
 * What has become of a proposal that ends with an error?  A call that proposes
 * several times, such as Lock, may have written before.
 */
typedef enum ErrEffect
{
	EFFECT_NONE,	/* it has changed nothing, and never will */
	EFFECT_UNKNOWN, /* it may take effect, or have done so, even in part */
	EFFECT_APPLIED	/* it was carried out; only its response is lost */
} ErrEffect;

typedef enum LimitId
{
#define LIMIT(symbol, level, setting, message) symbol,
#include "utils/limitlist.h"
#undef LIMIT
	LIMIT_COUNT,
	LIMIT_NONE
} LimitId;

typedef enum ErrCode
{
	ERR_NONE = 0,
#define ERR(symbol, grpc, http, sqlstate, effect, limit, text) symbol,
#include "utils/errlist.h"
#undef ERR
	ERR_COUNT
} ErrCode;

typedef struct ErrInfo
{
	const char *symbol;
	int grpc_code;
	int http_status;
	const char *sqlstate;
	ErrEffect effect; /* EFFECT_APPLIED for ERR_NONE */
	LimitId limit;
	const char *text;
} ErrInfo;

/* Never NULL; a number outside the table is treated as ERR_INTERNAL. */
extern const ErrInfo *err_info(ErrCode code);

/* The first error with exactly this text; ERR_UNKNOWN if there is none. */
extern ErrCode err_from_text(const char *text);

/* The error that a client takes this one for, because they share a text. */
static inline ErrCode
err_as_received(ErrCode code)
{
	return err_from_text(err_info(code)->text);
}

/* May a write that has ended with this code change the store? */
static inline bool
err_may_have_effect(ErrCode code)
{
	return err_info(code)->effect != EFFECT_NONE;
}

#endif /* UTILS_ERRCODES_H */
