/*
 * process.h
 *    Starts the program clav_module with one module, and talks to it.
 */
#ifndef AUTHN_MODULE_PROCESS_H
#define AUTHN_MODULE_PROCESS_H

#include <stdbool.h>
#include <sys/types.h>

#include "common/modulewire.h"

typedef struct ModuleProcess
{
	pid_t pid; /* 0: there is none */
	int fd;	   /* -1: closed */
} ModuleProcess;

/* False with errno set. */
extern bool module_process_start(const char *module, ModuleProcess *process);

/*
 * Never blocks.  Returns false if the process does not take the request: it has
 * ended or is stopped.
 */
extern bool module_process_send(const ModuleProcess *process,
								const ModuleRequest *request);

typedef enum ModuleReceipt
{
	MODULE_NOTHING, /* no report waits */
	MODULE_REPORTED,
	MODULE_ENDED /* the process has ended, or its report is malformed */
} ModuleReceipt;

/* Never blocks.  The report is valid until the next call. */
extern ModuleReceipt module_process_receive(const ModuleProcess *process,
											ModuleReport *report);

/*
 * Write the log line of a report with the name of its module.  If the module is
 * serving a client, pass its address, and the line is rate-limited.
 */
extern void module_process_log(const char *module, const ModuleReport *report,
							   const char *address);

#endif /* AUTHN_MODULE_PROCESS_H */
