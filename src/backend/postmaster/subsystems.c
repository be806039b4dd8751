/*
 * subsystems.c
 *    The table that the postmaster passes to control_create().
 *
 * storage/ipc lies below the modules that have memory in the control area, so
 * it gets their functions from here.
 */
#include "server.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/handshake.h"
#include "authn/sessionauth.h"
#include "authn/staleness.h"
#include "authn/tokencache.h"
#include "authn/tokenlookup.h"
#include "authstore/hashcipher.h"
#include "net/tls/expiry.h"
#include "postmaster/subsystems.h"
#include "request/callhistory.h"
#include "state/mvcc/valuecipher.h"
#include "storage/ipc/auditfilter.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/namedcounter.h"
#include "storage/ipc/procstat.h"
#include "storage/ipc/published.h"
#include "storage/ipc/ring.h"
#include "storage/ipc/tokenbucket.h"
#include "storage/ipc/traffic.h"
#include "storage/ipc/workmem.h"

const Subsystem server_subsystems[SUBSYSTEM_COUNT] = {
#define SUBSYSTEM(symbol, size_fn, init_fn, reap_fn, seal_fn) \
	[symbol] = { \
		.size = size_fn, .init = init_fn, .reap = reap_fn, .seal = seal_fn},
#include "storage/ipc/subsystemlist.h"
#undef SUBSYSTEM
};
