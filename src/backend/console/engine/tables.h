/*
 * tables.h
 *    The tables of the console (tablelist.h).
 */
#ifndef CONSOLE_ENGINE_TABLES_H
#define CONSOLE_ENGINE_TABLES_H

#include "common/attribution.h"
#include "rowsource.h"

#define TABLE(symbol) extern const RowSource table_##symbol;
#include "tablelist.h"
#undef TABLE

/* columns of sessions after `member`; pg_stat_activity shows them, too */
enum
{
	SESSION_ID,
	SESSION_PID,
	SESSION_USERNAME,
	SESSION_ADDRESS,
	SESSION_STATE,
	SESSION_RPC,
	SESSION_STREAMS,
	SESSION_WATCHES,
	SESSION_SINCE,
	SESSION_PROTOCOL,
	SESSION_TLS,
	SESSION_CERTIFICATE,
	SESSION_WAIT,
	SESSION_RECEIVED,
	SESSION_SENT,
	SESSION_CERTIFICATE_ISSUER,
	SESSION_CERTIFICATE_SERIAL,
	SESSION_CERTIFICATE_EXPIRES,
	SESSION_USES_OLD_PASSWORD,
	SESSION_COLUMNS
};

/*
 * The table at this position in the list; the catalogue's tables follow ours.
 * NULL: there are no more.
 */
extern const RowSource *tables_get(uint32_t i);

/*
 * A text that may have options of modules (name=value name="value"), with ***
 * instead of passwords and tokens.
 */
extern Bytes tables_without_secrets(MemContext *mcx, Bytes text);

/*
 * "etcdserverpb.KV/Put"; NULL for no RPC, or if another process has written
 * nonsense.
 */
extern const char *tables_rpc_name(uint32_t rpc);

/* The column sessions.uses_old_password for the client of a process slot. */
extern RowValue tables_uses_old_password(const StoreVersion *v, int slot);

/* A fingerprint as REVOKE TOKEN takes it, for this row. */
extern RowValue tables_fingerprint(RowScan *scan, const uint8_t *fingerprint);

/* The columns that say who made a change, and a function that fills them. */
#define ATTRIBUTION_COLUMNS \
	ROW_COLUMN_OR_NULL("at", PG_TIMESTAMPTZ, \
					   "When the change was made; NULL: not recorded."), \
		ROW_COLUMN_OR_NULL("username", PG_TEXT, \
						   "The user who made it, if any."), \
		ROW_COLUMN_OR_NULL("author_kind", PG_TEXT, \
						   "user, module, server or anonymous.")
extern void tables_put_attribution(RowValue row[3], Attribution attribution);

#endif /* CONSOLE_ENGINE_TABLES_H */
