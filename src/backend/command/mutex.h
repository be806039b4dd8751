/*
 * mutex.h
 *    A queue of keys, in which Lock and Campaign wait.
 *
 * Each client that wants a name creates a key "name/<lease id in hex>".  The
 * client whose key was created first holds the name.  All operations are
 * ordinary log operations and reads with the client's permissions.
 */
#ifndef COMMAND_MUTEX_H
#define COMMAND_MUTEX_H

#include "request/request.h"
#include "state/mvcc/kvversion.h"
#include "storage/cow/store.h"

/*
 * Called once, when the client's key is the first.  Writes the fields of the
 * response to req->response.body.  `own` is valid during the call.
 */
typedef void (*MutexHeldFn)(Request *req, const StoreVersion *v,
							const KvVersion *own);

typedef struct MutexRequest
{
	Bytes name;	   /* lives as long as the request, like value */
	int64_t lease; /* 0: a lease of 60 s is granted */
	Bytes value;
	bool keeps_value; /* do not change the value of an existing key */
	ErrCode expired;  /* the error if the key is deleted meanwhile */
	MutexHeldFn held;
} MutexRequest;

/*
 * Create the client's key, and wait until it is the first.  If the request ends
 * before that, for whatever reason, the key is deleted again.
 */
extern ReqResult mutex_acquire(Request *req, const MutexRequest *params);

/*
 * The range of all keys that begin with "name/".  Its bytes are allocated in
 * mcx.
 */
extern KeyRange mutex_range(MemContext *mcx, Bytes name);

/*
 * The key in the range that was created first, at a revision (0: the newest).
 * NULL if the range was empty.
 */
extern const KvVersion *mutex_first_waiter(const StoreVersion *v,
										   const KeyRange *range,
										   int64_t revision);

#endif /* COMMAND_MUTEX_H */
