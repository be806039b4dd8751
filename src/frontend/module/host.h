/*
 * host.h
 *    clav_module: shared by its files.
 */
#ifndef MODULE_HOST_H
#define MODULE_HOST_H

#include <stdbool.h>

#include "claviger/module.h"
#include "common/modulewire.h"

/* ---- calls.c ---- */

/* Where reports go: to the server, or to a person. */
typedef void (*HostReportFn)(const ModuleReport *report);

extern void host_set_report(HostReportFn report);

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

#endif /* MODULE_HOST_H */
