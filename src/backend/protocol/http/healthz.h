/*
 * healthz.h
 *    The pages /health, /livez and /readyz, and the pages below the last two.
 */
#ifndef PROTOCOL_HTTP_HEALTHZ_H
#define PROTOCOL_HTTP_HEALTHZ_H

#include "protocol/http/httprequest.h"

extern bool healthz_is_path(Bytes path);
/*
 * set x->health and answer, at once or when a linearizable read has succeeded
 */
extern void healthz_start(HttpExchange *x);
/* cancels a read that runs */
extern void healthz_destroy(HealthRun *run);

#endif /* PROTOCOL_HTTP_HEALTHZ_H */
