/*
 * tables_credentials.c
 *    The credentials that sessions use: the table session_credentials, and the
 *    column sessions.uses_old_password.
 *
 * Backends publish only identities.  Whether one is withdrawn or depends on an
 * old password is decided here, so the result is also right for idle sessions.
 */
#include "server.h"

/* this layer and below */
#include "authstore/tokenvalid.h"
#include "raftworker/memberrequest.h"
#include "rowaccess.h"
#include "storage/ipc/procstat_credential.h"
#include "storage/ipc/raftstatus.h"
#include "tables.h"

typedef struct CredentialsScan
{
	uint32_t position; /* slot * PROCSTAT_MAX_CREDENTIALS + record */
	ProcStatCredential entry;
} CredentialsScan;

#define CREDENTIALS_COLUMNS(COLUMN) \
	MEMBER_COLUMN(COLUMN) \
	COLUMN(session, PG_TEXT, NOT_NULL, \
		   "The id of the connection, as in sessions.") \
	COLUMN(address, PG_TEXT, NOT_NULL, "Where the connection comes from.") \
	COLUMN(username, PG_TEXT, NOT_NULL, "The user of the credential.") \
	COLUMN( \
		kind, PG_TEXT, NOT_NULL, \
		"simple token; bearer token: a JWT or a module's token; or connection.") \
	COLUMN(uses_old_password, PG_BOOL, NULLABLE, \
		   "Whether DISCARD OLD PASSWORD would invalidate it; NULL: unknown.") \
	COLUMN( \
		fingerprint, PG_TEXT, NULLABLE, \
		"The fingerprint that REVOKE TOKEN accepts.  Visible to its user, administrators and auditors.") \
	LABEL_COLUMN(COLUMN)
ROW_DEFINE(CredentialsRow, credentials_columns, CREDENTIALS_COLUMNS);

static RowStep credentials_next(RowScan *scan, void *out);
static void put_credential(RowScan *scan, int slot, int32_t pid,
						   CredentialsRow *row);
static bool resolve(const StoreVersion *v, ProcStatCredential *entry);
static const char *kind_name(const Identity *identity);

const RowSource table_session_credentials = {
	.schema = "public",
	.name = "session_credentials",
	.oid = 20060,
	.comment = "Credentials that open connections use, on all members.",
	ROW_COLUMNS(credentials_columns),
	.labels = {ROW_LABEL(CredentialsRow, label, username)},
	.is_cluster_wide = true,
	.usual_rows = 100,
	.state_bytes = sizeof(CredentialsScan),
	.next = credentials_next,
};

/* The result is not false while the backend has no room for more records. */
RowValue
tables_uses_old_password(const StoreVersion *v, int slot)
{
	ProcStatCredential entry;
	uint32_t position = 0;
	uint32_t n = 0;

	for (; procstat_credential_next(slot, &position, &entry); n++)
	{
		const TokenPassword password = resolve(v, &entry) ?
										   token_password(v, &entry.identity) :
										   TOKEN_PASSWORD_NONE;

		if (password == TOKEN_PASSWORD_OLD)
			return row_number(true);
	}
	return n < PROCSTAT_MAX_CREDENTIALS ? row_number(false) : row_literal(NULL);
}

/* CREDENTIAL_FINGERPRINT_BYTES in hexadecimal. */
RowValue
tables_fingerprint(RowScan *scan, const uint8_t *fingerprint)
{
	Buf text = {.mcx = rowsource_row_memory(scan)};

	buf_put_hex(&text, bytes_make(fingerprint, CREDENTIAL_FINGERPRINT_BYTES));
	return row_text(buf_bytes(&text));
}

/* The next row of session_credentials.  The rules are those of watches. */
static RowStep
credentials_next(RowScan *scan, void *out)
{
	CredentialsRow *row = out;
	CredentialsScan *s = scan->state;
	const CredentialInfo *credential = &s->entry.identity.credential;
	const uint32_t slot = s->position / PROCSTAT_MAX_CREDENTIALS;
	uint32_t record = s->position % PROCSTAT_MAX_CREDENTIALS;
	int32_t pid;
	bool is_own;

	if (slot >= control_slots_used())
		return ROW_END;
	/* the records of an ended process remain until its slot is cleaned up */
	pid = control_pid((int) slot);
	if (pid == 0 || !procstat_credential_next((int) slot, &record, &s->entry))
	{
		s->position = (slot + 1) * PROCSTAT_MAX_CREDENTIALS;
		return ROW_HIDDEN;
	}
	s->position = slot * PROCSTAT_MAX_CREDENTIALS + record;
	is_own = row_access_slot_user(scan->view, s->entry.user);
	if ((!is_own && !row_access_server(scan->view)) ||
		!resolve(scan->view->version, &s->entry))
		return ROW_HIDDEN;
	scan->rowid = s->position;
	put_credential(scan, (int) slot, pid, row);
	if (is_own && identity_has_token(&s->entry.identity))
		row->fingerprint = tables_fingerprint(scan, credential->fingerprint);
	return ROW_FOUND;
}

/* The columns that every reader of the row sees. */
static void
put_credential(RowScan *scan, int slot, int32_t pid, CredentialsRow *row)
{
	const CredentialsScan *s = scan->state;
	const Identity *identity = &s->entry.identity;
	const TokenPassword password =
		token_password(scan->view->version, identity);
	const ProcSlot *session = control_slot(slot);
	MemContext *mcx = rowsource_row_memory(scan);

	row->session = row_text(bytes_from_cstr(
		memberrequest_session_id(mcx, atomic_load(&raftstatus_get()->member_id),
								 pid, session->started_ms)));
	row->address = row_bytes(bytes_from_cstr(
		mcx_strndup(mcx, session->peer, sizeof(session->peer))));
	row->username = row_bytes(identity->user);
	row->kind = row_literal(kind_name(identity));
	row->uses_old_password = row_number(password == TOKEN_PASSWORD_OLD);
}

/*
 * Give the entry's identity its name, which borrows from v or from the entry.
 * Returns false if the credential is withdrawn.
 */
static bool
resolve(const StoreVersion *v, ProcStatCredential *entry)
{
	const Bytes cut = bytes_from_cstr(entry->user);
	const CowItem *item = NULL;
	CowCursor cursor;

	entry->identity.user = cut;
	if (cut.len == sizeof(entry->user) - 1)
		item = cowtree_seek(&v->users, &cursor, cut);
	for (; item != NULL && bytes_has_prefix(cowitem_key(item), entry->user);
		 item = cowtree_next(&cursor))
	{
		if (procstat_credential_has_user(entry, cowitem_key(item)))
		{
			entry->identity.user = cowitem_key(item);
			break;
		}
	}
	return token_is_valid(v, &entry->identity, NULL);
}

/* The column kind. */
static const char *
kind_name(const Identity *identity)
{
	if (identity->kind == IDENTITY_CN)
		return "connection";
	return identity->login_index != 0 ? "simple token" : "bearer token";
}
