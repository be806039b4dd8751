/*
 * adminworker.h
 *    What the admin worker needs of the console, which is a layer above it.
 */
#ifndef BGWORKER_ADMINWORKER_H
#define BGWORKER_ADMINWORKER_H

#include "raftworker/memberrequest.h"

/* as memberrows_put_page() */
typedef bool (*PutPageFn)(const MemberRequest *request, Buf *out);

/* Before AdminWorkerMain(). */
extern void adminworker_set_put_page(PutPageFn fn);

#endif /* BGWORKER_ADMINWORKER_H */
