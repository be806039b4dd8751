/*
 * auditlimit.h
 *    Limits how much each client adds to the audit and to the server log.
 *
 * Thread: the authenticator's main thread.  Times are CLOCK_MONOTONIC.
 */
#ifndef AUTHN_AUTHENTICATOR_AUDITLIMIT_H
#define AUTHN_AUTHENTICATOR_AUDITLIMIT_H

#include "authn/hba/hba.h"
#include "lib/bytes.h"

#define AUDITLIMIT_BURST_BYTES 128000
#define AUDITLIMIT_BYTES_PER_MS 1
#define AUDITLIMIT_REPORT_MS 10000
#define AUDITLIMIT_MAX_CLIENTS 4096
/* the shares of a nearly full volume begin anew after this time */
#define AUDITLIMIT_SHARE_MS (24 * 3600 * 1000)

/* A client must not be able to choose any of these parts freely. */
typedef struct AuditClient
{
	Bytes user;		  /* verified; if it is not empty, the origin is ignored */
	HbaOrigin origin; /* the address and the certificate's serial number */
	Bytes login_name; /* of a refused login, from usage_loggable_name() */
} AuditClient;

/*
 * So many events of a client were suppressed since its last report, and
 * npermitted of them were not refusals.  The client is described by members of
 * a JSON object, each after a comma.  The text is empty for all clients without
 * a user together.  The function must not call this module.
 */
typedef void (*AuditLimitReportFn)(Bytes client, uint64_t count,
								   uint64_t npermitted);

extern void auditlimit_begin(AuditLimitReportFn fn);
/* Report all counts, and forget all clients. */
extern void auditlimit_end(void);

/* Is a volume with these figures so full that its rest must be shared out? */
extern bool auditlimit_is_nearly_full(uint64_t free_bytes,
									  uint64_t total_bytes);

/* The space that is free on a nearly full volume; -1: there is no such one. */
extern void auditlimit_set_space(int64_t free_bytes);

/* May the event of a refusal be recorded?  If not, it is counted. */
extern bool auditlimit_admit(const AuditClient *client, size_t bytes,
							 int64_t now_ms);

/* The same for any other events, which have this size together. */
extern bool auditlimit_admit_permitted(const AuditClient *client, size_t bytes,
									   uint32_t nevents, int64_t now_ms);

/* May a line of the server log report a refusal at this address? */
extern bool auditlimit_may_log(const HbaOrigin *origin);

/* Returns the ms until the next call; -1: after the next auditlimit_admit(). */
extern int64_t auditlimit_work(int64_t now_ms);

#endif /* AUTHN_AUTHENTICATOR_AUDITLIMIT_H */
