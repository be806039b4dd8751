/*
 * subsystems.c
 *	  The table that the postmaster passes to control_create().
 *
 * storage/ipc lies below the modules that have memory in the control area, so
 * it gets their functions from here.
 */
#include "server.h"

/* this layer and below */
#include "auth/freshness.h"
#include "auth/hashcipher.h"
#include "auth/proof.h"
#include "auth/tokencache.h"
#include "auth/tokenlookup.h"
#include "auth/usage.h"
#include "comm/validity.h"
#include "postmaster/subsystems.h"
#include "request/callhistory.h"
#include "storage/ipc/board.h"
#include "storage/ipc/mailbox.h"
#include "storage/ipc/namedcounter.h"
#include "storage/ipc/published.h"
#include "storage/ipc/ring.h"

const Subsystem server_subsystems[SUBSYSTEM_COUNT] = {
#define SUBSYSTEM(symbol, size_fn, init_fn, reap_fn, seal_fn) \
	[symbol] = {.size = size_fn, .init = init_fn, .reap = reap_fn, \
	.seal = seal_fn},
#include "storage/ipc/subsystemlist.h"
#undef SUBSYSTEM
};
