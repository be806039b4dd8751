/*
 * result.h
 *    Makes the response of a request from the result of its log entry.
 */
#ifndef REQUEST_RESULT_H
#define REQUEST_RESULT_H

#include "request/handler.h"

/* The continuation of most proposals.  It may replace req->handler.state. */
extern ReqResult result_take(Request *req, const Completion *done);

#endif /* REQUEST_RESULT_H */
