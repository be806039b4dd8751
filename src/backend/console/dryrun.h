/*
 * dryrun.h
 *    Prints the impact of a change of permissions (authz/impact.h).
 */
#ifndef CONSOLE_DRYRUN_H
#define CONSOLE_DRYRUN_H

#include "authz/impact.h"
#include "reportrows.h"

/* impact_of_change() under the HBA rules and modules of this member. */
extern Impact dryrun_compare(const PermModel *before, const PermModel *after);

/* "breaks", "may break", "loses" or "gains" */
extern const char *dryrun_effect_name(ImpactEffect effect);
/* A row without its effect, such as "bob: WRITE on KEY '/a', last used ...". */
extern const char *dryrun_describe(const Impact *impact, const ImpactRow *row);
/* One sentence on what the result rests on, and what it leaves out. */
extern const char *dryrun_caveats(const Impact *impact);

/* Add the rows of EXPLAIN (DryRunRow) to the report. */
extern void dryrun_put_rows(const Impact *impact, Report *report);

#endif /* CONSOLE_DRYRUN_H */
