/*
 * snapinput.h
 *    Reads and checks a snapshot file for a tool.
 */
#ifndef FRONTEND_COMMON_SNAPINPUT_H
#define FRONTEND_COMMON_SNAPINPUT_H

#include <stdbool.h>
#include <stdio.h>

#include "remote.h"
#include "state/snapshot/snapfile.h"

/*
 * Map the file into memory, until the program ends.  On failure ends the
 * program with a message.
 */
extern Bytes snapinput_map(const char *path);
/* the same for an open file; the caller may close the descriptor afterwards */
extern Bytes snapinput_map_fd(int fd, const char *path);

/* $TMPDIR, or a default */
extern const char *snapinput_temporary_dir(void);
/* An empty file without a name, for a snapshot.  FATAL on failure. */
extern FILE *snapinput_create_temporary(void);
#define SNAPINPUT_TEMPORARY_HINT \
	"Set TMPDIR to a directory with room for a copy of the data."

/* The snapshot of a running server, in such a file.  FATAL on failure. */
extern FILE *snapinput_fetch(const RemoteOptions *options);

/* End a file with its SHA-256, and flush it.  False with errno. */
extern bool snapinput_append_hash(FILE *file);

/*
 * FATAL unless the SHA-256 at the end of the file matches the bytes before it.
 */
extern void snapinput_check_hash(const char *path, Bytes file);
/* the SHA-256 that should stand at the end of the file */
extern void snapinput_hash(Bytes file, uint8_t hash[SNAPFILE_HASH_BYTES]);

/*
 * Check the whole file: blocks, checksums, the number of records, and that the
 * server would load each record.  Ends the program with a message if something
 * is wrong.  Otherwise fills meta, and counts the records of each SnapTable (8
 * elements are enough).
 */
extern void snapinput_check(const char *path, Bytes file, SnapMeta *meta,
							uint64_t counts[8]);

/* Create an empty store in this process; snapinput_check() needs one. */
extern void snapinput_open_store(void);

#endif /* FRONTEND_COMMON_SNAPINPUT_H */
