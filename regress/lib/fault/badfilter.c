/*
 * badfilter.c
 *    Does what libseccomp 2.5 does when one of its allocations fails.
 *
 * For tests, as LD_PRELOAD.  BADFILTER says how the export of a filter goes:
 * "crash", "loop", or "success", which only leaves ENOMEM in errno.
 */
#define _GNU_SOURCE

/* system */
#include <errno.h>
#include <string.h>

/* libraries */
#include <seccomp.h>

/* this directory */
#include "preload.h"

int
seccomp_export_bpf(const scmp_filter_ctx rules, int fd)
{
	int (*real_seccomp_export_bpf)(const scmp_filter_ctx, int);
	const char *how = getenv("BADFILTER");
	volatile int loops = strcmp(how, "loop") == 0;
	int rc;

	if (strcmp(how, "crash") == 0)
		abort();
	while (loops)
		continue;
	FIND(seccomp_export_bpf);
	rc = real_seccomp_export_bpf(rules, fd);
	errno = ENOMEM;
	return rc;
}
