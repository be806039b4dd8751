/*
 * webcall.h
 *    POST /login and POST /sql: a console session that lasts for one request.
 */
#ifndef WEB_WEBCALL_H
#define WEB_WEBCALL_H

#include "protocol/http/httprequest.h"

typedef enum WebCallKind
{
	WEBCALL_LOGIN,
	WEBCALL_SQL
} WebCallKind;

/* Make x->web.  The caller has checked method, origin and content type. */
extern void webcall_start(HttpExchange *x, WebCallKind kind);

/* As in HttpHandlerOps.  These also take an exchange without a call. */
extern bool webcall_wants_body(const HttpExchange *x);
extern void webcall_body(HttpExchange *x, Bytes data);
extern void webcall_end_of_body(HttpExchange *x);
extern int64_t webcall_next_timer_ms(const HttpExchange *x);
extern void webcall_on_timer(HttpExchange *x, int64_t now_ms);
extern void webcall_destroy(HttpExchange *x);

#endif /* WEB_WEBCALL_H */
