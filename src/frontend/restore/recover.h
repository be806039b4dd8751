/*
 * recover.h
 *    Point-in-time recovery: makes a later snapshot from a snapshot and an
 *    archive.
 */
#ifndef RECOVER_H
#define RECOVER_H

#include "backup/snapfile.h"
#include "raftworker/archive/archive.h"

typedef enum TargetKind
{
	TARGET_END,
	TARGET_INDEX,
	TARGET_REVISION,
	TARGET_TIME
} TargetKind;

/* All zeros at first. */
typedef struct Recovery
{
	bool has_archive;
	ArchiveList files;
	ArchiveChoice choice;
	TargetKind target_kind;
	int64_t target;		/* a time is in ms since 1970 */
	const char *output; /* a file for the result, or NULL */
	bool is_for_prefix; /* only some keys of the result are used */
} Recovery;

/* For the options.  Each returns NULL, or what is wrong with the value. */
extern const char *recover_add_archive(Recovery *recovery, const char *dir);
extern const char *recover_add_timeline(Recovery *recovery, const char *text);
extern const char *recover_set_target(Recovery *recovery, TargetKind kind,
									  const char *text);
extern const char *recover_check_options(const Recovery *recovery);

extern SnapFile *recover_run(Recovery *recovery, SnapFile *file);

#endif /* RECOVER_H */
