/*
 * initialperms.c
 *    The permissions file with which a new cluster begins.
 *
 * The console has the parser and the raft worker's code makes the tables.  Only
 * this layer may call both.
 */
#include "server.h"

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "backup/etcddir.h"
#include "console/permfile.h"
#include "initialperms.h"
#include "raftworker/worker.h"

/*
 * Parse initial_permissions_file and pass the result to the bootstrap code.
 * The memory is never freed, because the tables borrow from it.
 */
void
initialperms_read(void)
{
	static PermBatch changes;
	static Buf text;
	const char *path = guc_initial_permissions_file;
	ConsoleError error = {.position = 0};

	if (path[0] == '\0' || strcmp(guc_initial_cluster_state, "existing") == 0)
		return;
	if (etcddir_exists(guc_data_dir))
		elog_fatal_hint(
			NULL,
			"Remove the setting, and run \"clavsql apply\" after the start.",
			"initial_permissions_file is set, but the data directory contains users and roles from etcd");
	buf_init(&text, mcx_create(NULL, "initial permissions"));
	if ((errno = file_read(path, FILE_NO_LIMIT, &text)) != 0)
		elog_fatal("could not read initial_permissions_file \"%s\": %m", path);
	if (!permfile_read_initial(buf_bytes(&text), guc_initial_auth, text.mcx,
							   &changes, &error))
		elog_fatal_hint(NULL, error.hint[0] != '\0' ? error.hint : NULL,
						"initial_permissions_file \"%s\": %s", path,
						error.message);
	bootstrap_set_permissions(&changes);
}
