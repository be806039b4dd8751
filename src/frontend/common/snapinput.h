/*
 * snapinput.h
 *    Gets a snapshot for a tool: from a file, a directory or a server.
 *
 * The tool has called store_create_private() before.
 */
#ifndef FRONTEND_COMMON_SNAPINPUT_H
#define FRONTEND_COMMON_SNAPINPUT_H

#include <stdbool.h>

#include "backup/snapfile.h"
#include "remote.h"
#include "utils/confine.h"

/* Add the paths that snapinput_open() reads. */
extern void snapinput_list_paths(const char *path, PathList *paths);

/*
 * Confine the tool to its inputs, and to the directory of output unless NULL.
 */
extern void snapinput_confine(const PathList *inputs, const char *output);

/*
 * snapfile_open(), or etcddir_open() if path is a directory.  Plaintext is
 * FATAL if keywrap_master_is_required().
 */
extern SnapFile *snapinput_open(const char *path, bool skip_hash_check);

/*
 * The snapshot of a running server, kept in a temporary file without a name.
 * Uses a connection of its own.  FATAL on failure.  Plaintext is accepted,
 * because the connection shows where it comes from.
 */
extern SnapFile *snapinput_fetch(const RemoteOptions *options);
/* The same on a given connection.  Returns NULL if the call fails. */
extern SnapFile *snapinput_download(Remote *remote);

/* $TMPDIR, or a default */
extern const char *snapinput_temporary_dir(void);

/*
 * Write a snapshot to a new file, durably and without encryption; FATAL on
 * failure.
 */
extern void snapinput_export(const SnapFile *file, const char *path);

#endif /* FRONTEND_COMMON_SNAPINPUT_H */
