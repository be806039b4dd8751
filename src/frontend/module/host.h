/*
 * host.h
 *    clav_module: shared by its files.
 */
#ifndef MODULE_HOST_H
#define MODULE_HOST_H

#include <stdbool.h>

#include "claviger/module.h"
#include "common/modulewire.h"

/* How a process is to be confined; from the command line. */
typedef struct ConfineOptions
{
	bool is_off;
	bool is_serving;	  /* the standard files are the server's */
	const char **secrets; /* paths that the module must not read */
	uint32_t nsecrets;
} ConfineOptions;

/* ---- calls.c ---- */

/* Where reports go: to the server, or to a person. */
typedef void (*HostReportFn)(const ModuleReport *report);

/* Call this first.  *options must stay valid. */
extern void host_init(HostReportFn report, const ConfineOptions *options);

extern void host_report(const ModuleReport *report);

/*
 * Call the module's function for this request, and report the response.
 * Malformed settings of MODULE_START are reported as log lines and
 * CLAV_REFUSED.  Returns the result.
 */
extern ClavResult host_handle_request(const ClavModule *module,
									  const ModuleRequest *request);

/* ---- settings.c ---- */

/*
 * Take over the settings of a list (module_setting_add()).  Returns false after
 * clav_log() if one is unknown, missing or malformed.
 */
extern bool settings_take(const ClavModule *module, Bytes list);

/* Append ModuleReport.options for the settings that were taken. */
extern void settings_describe(Buf *list);

/* Call clav_declare_condition() for each of them, including the defaults. */
extern void settings_declare_conditions(void);

/* Call clav_need_file() for each setting that is a file. */
extern void settings_declare_files(void);

/* ---- confine.c ---- */

/*
 * Put this process into the sandbox, and report what is in force.  Call it
 * once, after settings_take() and before the module's start().  Returns false
 * after clav_log(); then the process must not call the module.
 */
extern bool confine_module(const ClavModule *module,
						   const ConfineOptions *options);

#endif /* MODULE_HOST_H */
