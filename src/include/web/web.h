/*
 * web.h
 *    The console for browsers, as a handler of HTTP/1.1.
 */
#ifndef WEB_WEB_H
#define WEB_WEB_H

#include "protocol/httptransport.h"

/* The process must have called execute_prepare_process(). */
extern const HttpHandlerOps web_handler;

#endif /* WEB_WEB_H */
