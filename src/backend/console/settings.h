/*
 * settings.h
 *    Settings of one console session: SET and SHOW.
 */
#ifndef CONSOLE_SETTINGS_H
#define CONSOLE_SETTINGS_H

#include "console/sql.h"
#include "utils/mmgr.h"

typedef struct SessionSettings SessionSettings;

extern SessionSettings *settings_create(MemContext *mcx);
/*
 * NULL: the session has no such setting.  Names count without regard to case.
 */
extern const char *settings_get(const SessionSettings *settings,
								const char *name);

/* Is transaction_read_only on?  It follows its default_... unless it is set. */
extern bool settings_is_read_only(const SessionSettings *settings);
/*
 * value NULL: the default; name empty: that of all but transaction_read_only,
 * as in PostgreSQL.  False if the session has no such setting.
 */
extern bool settings_set(SessionSettings *settings, const char *name,
						 const char *value);
/* A value of the StartupMessage, to which RESET returns.  Copies the value. */
extern void settings_set_default(SessionSettings *settings, const char *name,
								 const char *value);
/* A copy in mcx, good only for settings_restore() into the same settings. */
extern const SessionSettings *settings_save(const SessionSettings *settings,
											MemContext *mcx);
extern void settings_restore(SessionSettings *settings,
							 const SessionSettings *saved);

/*
 * Give a statement its query and columns, in mcx: SHOW of one or all settings
 * of the server, or GET.
 */
extern void settings_query(MemContext *mcx, Statement *s);
extern void settings_key_query(MemContext *mcx, Statement *s);

#endif /* CONSOLE_SETTINGS_H */
