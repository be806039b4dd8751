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

/* The columns of sessions, some of which pg_stat_activity shows too. */
#define SESSIONS_COLUMNS(COLUMN) \
	MEMBER_COLUMN(COLUMN) \
	COLUMN( \
		id, PG_TEXT, NOT_NULL, \
		"Identifies the session within the cluster; accepted by KILL SESSION.") \
	COLUMN(pid, PG_INT4, NOT_NULL, \
		   "Process that serves the connection, on the member's machine.") \
	COLUMN( \
		username, PG_TEXT, NOT_NULL, \
		"The user of the last request or login, or else of the certificate; empty: none.") \
	COLUMN(address, PG_TEXT, NOT_NULL, "Where the connection comes from.") \
	COLUMN(state, PG_TEXT, NOT_NULL, \
		   "handshake, idle, or active (a call or statement is open).") \
	COLUMN(rpc, PG_TEXT, NULLABLE, "The call that is running; NULL: none.") \
	COLUMN(streams, PG_INT4, NOT_NULL, \
		   "Calls, streams and statements that are open.") \
	COLUMN(watches, PG_INT4, NOT_NULL, "Watches on these streams.") \
	COLUMN(since, PG_TIMESTAMPTZ, NOT_NULL, "When the connection began.") \
	COLUMN(protocol, PG_TEXT, NULLABLE, \
		   "grpc, http, console or web; NULL: not known yet.") \
	COLUMN(tls, PG_BOOL, NOT_NULL, "Whether the connection is encrypted.") \
	COLUMN(certificate, PG_BOOL, NOT_NULL, \
		   "Whether the client presented a certificate.") \
	COLUMN( \
		wait, PG_TEXT, NOT_NULL, \
		"What the connection is waiting for: client, raft worker or authenticator.") \
	COLUMN(received, PG_INT8, NOT_NULL, "Bytes from the client.") \
	COLUMN(sent, PG_INT8, NOT_NULL, "Bytes to the client.") \
	COLUMN( \
		certificate_issuer, PG_TEXT, NULLABLE, \
		"The CA of the client's certificate; NULL: there is no verified one.") \
	COLUMN(certificate_serial, PG_TEXT, NULLABLE, \
		   "The certificate's serial number, in hexadecimal.") \
	COLUMN(certificate_expires, PG_TIMESTAMPTZ, NULLABLE, \
		   "When the certificate expires.") \
	COLUMN( \
		uses_old_password, PG_BOOL, NULLABLE, \
		"Whether a token of any of its users depends on a retained password; NULL: unknown.") \
	LABEL_COLUMN(COLUMN)
ROW_TYPE(SessionsRow, SESSIONS_COLUMNS);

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
#define ATTRIBUTION_COLUMNS(COLUMN) \
	COLUMN(at, PG_TIMESTAMPTZ, NULLABLE, \
		   "When the change was made; NULL: not recorded.") \
	COLUMN(username, PG_TEXT, NULLABLE, "The user who made it, if any.") \
	COLUMN(author_kind, PG_TEXT, NULLABLE, "user, module, server or anonymous.")
extern void tables_put_attribution(Attribution attribution, RowValue *at,
								   RowValue *username, RowValue *author_kind);

#endif /* CONSOLE_ENGINE_TABLES_H */
