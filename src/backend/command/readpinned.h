/*
 * readpinned.h
 *    Answers requests that only read, from one pinned version of the store.
 */
#ifndef COMMAND_READPINNED_H
#define COMMAND_READPINNED_H

#include "request/request.h"
#include "storage/cow/store.h"
#include "utils/stalltimer.h"

/*
 * Writes the fields of the response to req->response.body, from the pinned
 * version v.
 */
typedef ErrCode (*ReadPinnedFn)(Request *req, const StoreVersion *v);

/*
 * Check the client's permissions and call `respond`, both on the same pinned
 * version.  The header of the response gets the revision of that version.
 */
extern ReqResult readpinned_run(Request *req, const AccessList *access,
								ReadPinnedFn respond);

/*
 * The same, but an error is only returned and does not fail the request, so the
 * caller can try again.
 */
extern ErrCode readpinned_try(Request *req, const AccessList *access,
							  ReadPinnedFn respond);

/*
 * readpinned_run() for a single need.  `name` is the user or role for
 * NEED_SELF_OR_* and NEED_ROLE_OR_*, otherwise it is not used.
 */
extern ReqResult readpinned_run_need(Request *req, AccessNeed need, Bytes name,
									 ReadPinnedFn respond);

/*
 * Check one permission on the current version, for handlers that do not answer
 * from the store.  name: see readpinned_run_need().
 */
extern ErrCode readpinned_check_need(Request *req, AccessNeed need, Bytes name);

/*
 * When a read must end (CLOCK_MONOTONIC): at the client's deadline, or after
 * read_snapshot_max_age, because the backend notices no event while it reads.
 */
extern int64_t readpinned_deadline_ms(const Request *req);

/*
 * Has a stream had no room for its next message for timeout_ms, while
 * its old version holds up a compaction?  Call this before each attempt to
 * send, with the stream's own timer.  No version may be pinned.
 */
extern bool readpinned_is_stalled(const Request *req, StallTimer *timer,
								  int64_t timeout_ms);

#endif /* COMMAND_READPINNED_H */
