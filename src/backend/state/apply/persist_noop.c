/*
 * persist_noop.c
 *    The ApplyPersist of tools that apply entries to memory only.
 */
#include "server.h"

/* this layer and below */
#include "state/apply/apply.h"

static void ignore_put(void *arg, int table, Bytes key, Bytes value);
static void ignore_remove(void *arg, int table, Bytes key);

const ApplyPersist apply_persist_noop = {.put = ignore_put,
										 .remove = ignore_remove};

static void
ignore_put(void *arg, int table, Bytes key, Bytes value)
{
}

static void
ignore_remove(void *arg, int table, Bytes key)
{
}
