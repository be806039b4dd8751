/*
 * online.h
 *    Writes the keys of a backup into a running cluster.
 */
#ifndef ONLINE_H
#define ONLINE_H

#include "../common/remote.h"
#include "keystream.h"

typedef struct OnlineOptions
{
	RemoteOptions remote;
	int64_t
		last_rev;  /* keys that changed later are skipped; 0: the current one */
	bool is_exact; /* also update and delete keys */
	bool is_dry_run;
} OnlineOptions;

extern void online_restore(const OnlineOptions *options, KeyStream *backup);

#endif /* ONLINE_H */
