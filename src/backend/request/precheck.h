/*
 * precheck.h
 *    Keeps writes that would change nothing out of the log.
 */
#ifndef REQUEST_PRECHECK_H
#define REQUEST_PRECHECK_H

#include "common/logop.h"
#include "request/request.h"

typedef enum PrecheckResult
{
	PRECHECK_PROPOSE,	  /* apply must decide */
	PRECHECK_AWAIT_AUDIT, /* try again when its event is acknowledged */
	PRECHECK_RETRY,		  /* try again when precheck_can_retry() */
	PRECHECK_DONE		  /* the result is known, and needs no entry */
} PrecheckResult;

extern PrecheckResult precheck_write(Request *req, const LogOp *op,
									 size_t entry_bytes, Completion *done);
extern bool precheck_can_retry(const Request *req);
extern void precheck_forget(Request *req);

#endif /* REQUEST_PRECHECK_H */
