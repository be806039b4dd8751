/*
 * lease_keys.h
 *    Attaches keys to leases, for tests that have no key-value state.
 */
#ifndef LEASE_KEYS_H
#define LEASE_KEYS_H

/* this layer and below */
#include "state/lease/lease.h"

/* what the tests share */
#include "unit_auth.h"

/* a key on a lease, which is made if there is none */
static inline void
hang(int64_t lease, const char *key)
{
	size_t len = strlen(key);
	KvVersion *kv = store_alloc(sizeof(*kv) + len);

	memset(kv, 0, sizeof(*kv));
	kv->item.key_len = (uint32_t) len;
	kv->item.key_offset = offsetof(KvVersion, bytes);
	kv->version = 1;
	kv->lease = lease;
	memcpy(kv->bytes, key, len);
	(void) lease_grant(store_draft(), lease, 100);
	assert_true(lease_attach(store_draft(), kv));
}

#endif /* LEASE_KEYS_H */
