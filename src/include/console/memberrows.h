/*
 * memberrows.h
 *    The rows that other members have in sessions, denials and watches.
 *
 * A backend fetches them page by page before its query begins.  The caller
 * carries the requests and the replies.
 */
#ifndef CONSOLE_MEMBERROWS_H
#define CONSOLE_MEMBERROWS_H

#include "console/sqlexec.h"
#include "raftworker/memberrequest.h"

/* ---- the backend that runs the query ---- */

typedef struct MemberRows MemberRows;

/* The result is in mcx.  NULL if the query needs nothing of other members. */
extern MemberRows *memberrows_create(const SqlExecQuery *query,
									 MemContext *mcx);

/* The request for the next page.  False if the rows are complete. */
extern bool memberrows_next_request(const MemberRows *rows,
									MemberRequest *request);

/*
 * Take the reply to that request.  Returns NULL, or a warning in mcx that names
 * a member whose rows are missing, and the reason.
 */
extern const char *memberrows_take_reply(MemberRows *rows, Bytes reply);

/* For SqlExecReader.member_pages; borrows from mcx. */
extern Bytes memberrows_pages(const MemberRows *rows);

/* ---- the admin worker of another member ---- */

/*
 * Append the position of the next page (u32; 0: none follows) and a page with
 * the rows that request->observer may see.  Returns false, and appends nothing,
 * if the table is unknown or not one of the whole cluster.
 */
extern bool memberrows_put_page(const MemberRequest *request, Buf *out);

#endif /* CONSOLE_MEMBERROWS_H */
