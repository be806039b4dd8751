/*
 * leaserequest.h
 *    Time to live and id of new leases.
 */
#ifndef COMMAND_LEASEREQUEST_H
#define COMMAND_LEASEREQUEST_H

#include <stdint.h>

#include "storage/cow/store.h"

/*
 * The seconds to grant: what the client has asked for, but not less than the
 * minimum.
 */
extern int64_t lease_effective_ttl(int64_t requested_sec);

/* Returns a random positive id that no lease of this version has. */
extern int64_t lease_choose_id(const StoreVersion *v);

#endif /* COMMAND_LEASEREQUEST_H */
