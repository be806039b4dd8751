/*
 * logger.c
 *    The logger: copies the log lines of backends to the log files.
 *
 * A backend must not open files, and after a reload the log files are others.
 * So backends write their lines into a pipe (elog_use_pipe()).  Other processes
 * write to the log files themselves.
 *
 * If the logger dies, lines wait in the pipe for the next one.  The postmaster
 * copies the last ones of a server that ends.
 */
#include "server.h"

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "storage/ipc/auxprocess.h"

/*
 * Copy the backends' lines to the log files; at a stop, empty the pipe first.
 */
void
LoggerMain(const AuxiliaryStart *start)
{
	auxprocess_begin(start, "logger");
	auxprocess_watch(start->log_fd);
	do
		(void) elog_copy_lines(start->log_fd);
	while (auxprocess_wait(-1));
	while (elog_copy_lines(start->log_fd))
		continue;
	auxprocess_end();
}
