/*
 * issuer_setup.c
 *    Chooses the id by which JWTs name their cluster (authstore/issuer.h).
 *
 * The id goes through the log, because the members of a new or restored cluster
 * create their data directories independently of each other.
 */
#include "server.h"

/* libraries */
#include <openssl/rand.h>

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "authenticator.h"
#include "storage/cow/store.h"
#include "storage/ipc/auxprocess.h"

#define RETRY_MS 500

/* Propose the entry when it is due.  staleness_probe.c wakes the process. */
void
issuer_setup_work(void)
{
	static int64_t retry_ms;

	if (!issuer_setup_is_due() || clock_monotonic_ms() < retry_ms)
		return;
	retry_ms = clock_monotonic_ms() + RETRY_MS;
	(void) issuer_setup_propose(NULL, NULL);
}

/* Does this member's token provider still need a LOGOP_ISSUER? */
bool
issuer_setup_is_due(void)
{
	const JwtProvider *jwt = authconfig_jwt();
	const StoreVersion *v = store_pin();
	const bool is_due =
		jwt != NULL && store_authenticates(v) &&
		(token_jwt_can_sign(jwt) ? v->issuer.id : v->issuer.min_revision) == 0;

	store_unpin();
	return is_due;
}

/*
 * Propose a random id.  A member with a verify-only key accepts tokens whose
 * revisions another cluster has counted.  The time in milliseconds exceeds all
 * of those, so after this entry a new password invalidates such tokens for
 * good.
 */
bool
issuer_setup_propose(AuxiliaryDoneFn done, void *arg)
{
	const JwtProvider *jwt = authconfig_jwt();
	LogOp op = {
		.kind = LOGOP_ISSUER,
		.issuer.min_revision =
			token_jwt_can_sign(jwt) ? 0 : (uint64_t) clock_realtime_ms(),
	};

	while (op.issuer.id == 0)
	{
		if (RAND_bytes((uint8_t *) &op.issuer.id, sizeof(op.issuer.id)) != 1)
			elog_fatal(
				"no random bytes are available for the id of the token issuer");
		/* many parsers of JSON hold numbers in 53 bits */
		op.issuer.id >>= 64 - 53;
	}
	return auxprocess_propose(&op, done, arg);
}
