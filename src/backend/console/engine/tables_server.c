/*
 * tables_server.c
 *    This server: sessions, processes, settings, hba_file_rules, modules.
 *
 * Users see their own sessions.  The role clav_status opens the rest.
 */
#include "server.h"

/* lib and utils */
#include "lib/buf.h"
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "authn/hba/hba_check.h"
#include "common/modulewire.h"
#include "raftworker/memberrequest.h"
#include "request/clientcert.h"
#include "request/request.h"
#include "rowaccess.h"
#include "storage/ipc/control.h"
#include "storage/ipc/published.h"
#include "storage/ipc/raftstatus.h"
#include "tables.h"

typedef struct ServerScan
{
	uint32_t i;
	const HbaRule *rule;
} ServerScan;

static RowValue row_without_secrets(RowScan *scan, Bytes text);
static bool is_secret(const char *name, size_t len);
static RowValue slot_text(RowScan *scan, const char *text, size_t size);

/* ---- sessions and processes ---- */

static const char *const rpc_names[] = {
#define RPC(symbol, service, method, kind, flags, request, response, handler) \
	[symbol] = service "/" method,
#include "request/rpclist.h"
#undef RPC
};

const char *
tables_rpc_name(uint32_t rpc)
{
	return rpc != RPC_NONE && rpc < RPC_COUNT ? rpc_names[rpc] : NULL;
}

static const char *const state_names[] = {
	[SLOT_FREE] = "free",			[SLOT_STARTING] = "starting",
	[SLOT_HANDSHAKE] = "handshake", [SLOT_IDLE] = "idle",
	[SLOT_ACTIVE] = "active",		[SLOT_DEAD] = "ended",
};

/*
 * The next slot that belongs to a process, or NULL if there are no more.  Sets
 * *state to an index of state_names, and *pid to the process.  A slot has no
 * process until the new one attaches, nor while the postmaster cleans it up.
 */
static const ProcSlot *
next_slot(ServerScan *s, uint32_t *state, int32_t *pid)
{
	while (s->i < control_slots_used())
	{
		const ProcSlot *slot = control_slot((int) s->i);

		*pid = control_pid((int) s->i++);
		/* a process that was taken over may write any number there */
		*state = atomic_load_explicit(&slot->state, memory_order_relaxed);
		if (*pid != 0 && *state != SLOT_FREE && *state < lengthof(state_names))
			return slot;
	}
	return NULL;
}

static bool
may_see_session(const RowView *view, int i, const ProcSlot *slot)
{
	return i == control_own_slot() || row_access_server(view) ||
		   row_access_slot_user(view, slot->user);
}

static const char *const protocols[] = {NULL, "grpc", "http", "console", "web"};
static const char *const waits[] = {"client", "raft worker", "authenticator"};

/* A process that was taken over may write any number. */
static RowValue
name_of(const char *const *names, size_t n, uint32_t i)
{
	return row_literal(i < n ? names[i] : NULL);
}

static void
put_certificate(RowScan *scan, int slot, RowValue *row)
{
	ClientCertificate certificate;

	if (!clientcert_get(slot, &certificate))
		return;
	row[SESSION_CERTIFICATE_ISSUER] = slot_text(
		scan, certificate.summary.issuer, sizeof(certificate.summary.issuer));
	row[SESSION_CERTIFICATE_SERIAL] = slot_text(
		scan, certificate.summary.serial, sizeof(certificate.summary.serial));
	row[SESSION_CERTIFICATE_EXPIRES] = row_time(certificate.expires_ms);
}

/*
 * The next row of sessions.  The slot's process goes on writing, so the columns
 * may be from different moments.
 */
static RowStep
sessions_next(RowScan *scan, RowValue *row)
{
	ServerScan *s = scan->state;
	uint32_t state;
	int32_t pid;
	const ProcSlot *slot = next_slot(s, &state, &pid);
	uint32_t rpc;
	uint32_t nstreams;

	if (slot == NULL)
		return ROW_END;
	/* the first slots are those of the server's own processes */
	if (s->i <= control_sizes()->auxiliary_slots ||
		!may_see_session(scan->view, (int) s->i - 1, slot))
		return ROW_HIDDEN;
	rpc = atomic_load_explicit(&slot->current_rpc, memory_order_relaxed);
	/* this query began after the last count */
	nstreams = (int) s->i - 1 == control_own_slot() ?
				   1 :
				   atomic_load_explicit(&slot->nstreams, memory_order_relaxed);
	if (state == SLOT_IDLE && nstreams > 0)
		state = SLOT_ACTIVE;
	scan->rowid = s->i;
	row[SESSION_ID] = row_text(bytes_from_cstr(memberrequest_session_id(
		rowsource_row_memory(scan), atomic_load(&raftstatus_get()->member_id),
		pid, slot->started_ms)));
	row[SESSION_PID] = row_number(pid);
	row[SESSION_USERNAME] = slot_text(scan, slot->user, sizeof(slot->user));
	row[SESSION_ADDRESS] = slot_text(scan, slot->peer, sizeof(slot->peer));
	row[SESSION_STATE] = row_literal(state_names[state]);
	row[SESSION_RPC] = row_literal(tables_rpc_name(rpc));
	row[SESSION_STREAMS] = row_number(nstreams);
	row[SESSION_WATCHES] =
		row_number(atomic_load_explicit(&slot->nwatches, memory_order_relaxed));
	row[SESSION_SINCE] = row_time(slot->started_ms);
	row[SESSION_PROTOCOL] =
		name_of(protocols, lengthof(protocols), atomic_load(&slot->protocol));
	row[SESSION_TLS] = row_number(atomic_load(&slot->is_tls) != 0);
	row[SESSION_CERTIFICATE] =
		row_number(atomic_load(&slot->has_certificate) != 0);
	row[SESSION_WAIT] =
		name_of(waits, lengthof(waits), atomic_load(&slot->wait));
	row[SESSION_RECEIVED] = row_number((int64_t) atomic_load(&slot->received));
	row[SESSION_SENT] = row_number((int64_t) atomic_load(&slot->sent));
	put_certificate(scan, (int) s->i - 1, row);
	row[SESSION_USES_OLD_PASSWORD] =
		tables_uses_old_password(scan->view->version, (int) s->i - 1);
	return ROW_FOUND;
}

static const RowColumn sessions_columns[] = {
	ROW_COLUMN_MEMBER,
	ROW_COLUMN(
		"id", PG_TEXT,
		"Identifies the session within the cluster; accepted by KILL SESSION."),
	ROW_COLUMN("pid", PG_INT4,
			   "Process that serves the connection, on the member's machine."),
	ROW_COLUMN(
		"username", PG_TEXT,
		"The user of the last request or login, or else of the certificate; empty: none."),
	ROW_COLUMN("address", PG_TEXT, "Where the connection comes from."),
	ROW_COLUMN("state", PG_TEXT,
			   "handshake, idle, or active (a call or statement is open)."),
	ROW_COLUMN_OR_NULL("rpc", PG_TEXT, "The call that is running; NULL: none."),
	ROW_COLUMN("streams", PG_INT4,
			   "Calls, streams and statements that are open."),
	ROW_COLUMN("watches", PG_INT4, "Watches on these streams."),
	ROW_COLUMN("since", PG_TIMESTAMPTZ, "When the connection began."),
	ROW_COLUMN_OR_NULL("protocol", PG_TEXT,
					   "grpc, http, console or web; NULL: not known yet."),
	ROW_COLUMN("tls", PG_BOOL, "Whether the connection is encrypted."),
	ROW_COLUMN("certificate", PG_BOOL,
			   "Whether the client presented a certificate."),
	ROW_COLUMN(
		"wait", PG_TEXT,
		"What the connection is waiting for: client, raft worker or authenticator."),
	ROW_COLUMN("received", PG_INT8, "Bytes from the client."),
	ROW_COLUMN("sent", PG_INT8, "Bytes to the client."),
	ROW_COLUMN_OR_NULL(
		"certificate_issuer", PG_TEXT,
		"The CA of the client's certificate; NULL: there is no verified one."),
	ROW_COLUMN_OR_NULL("certificate_serial", PG_TEXT,
					   "The certificate's serial number, in hexadecimal."),
	ROW_COLUMN_OR_NULL("certificate_expires", PG_TIMESTAMPTZ,
					   "When the certificate expires."),
	ROW_COLUMN_OR_NULL(
		"uses_old_password", PG_BOOL,
		"Whether a token of any of its users depends on a retained password; NULL: unknown."),
};

const RowSource table_sessions = {
	.schema = "public",
	.name = "sessions",
	.oid = 20010,
	.comment = "Client connections on all members.",
	ROW_COLUMNS(sessions_columns),
	.is_cluster_wide = true,
	.usual_rows = 100,
	.state_bytes = sizeof(ServerScan),
	.next = sessions_next,
};

/*
 * The next row of processes, with the time for which the process has held a
 * version of the store.
 */
static RowStep
processes_next(RowScan *scan, RowValue *row)
{
	ServerScan *s = scan->state;
	uint32_t state;
	int32_t pid;
	const ProcSlot *slot = next_slot(s, &state, &pid);
	int64_t since_ms;

	if (slot == NULL || !row_access_server(scan->view))
		return ROW_END;
	scan->rowid = s->i;
	row[0] = row_number(pid);
	row[1] = row_literal(s->i <= control_sizes()->auxiliary_slots ? "server" :
																	"client");
	row[2] = row_literal(state_names[state]);
	row[3] = row_time(slot->started_ms);
	since_ms = atomic_load_explicit(&slot->hold.since_ms, memory_order_relaxed);
	if (atomic_load_explicit(&slot->hold.epoch, memory_order_relaxed) == 0)
		since_ms =
			atomic_load_explicit(&slot->pin.since_ms, memory_order_relaxed);
	if (atomic_load_explicit(&slot->hold.epoch, memory_order_relaxed) != 0 ||
		atomic_load_explicit(&slot->pin.epoch, memory_order_relaxed) != 0)
		row[4] = row_real((double) (clock_monotonic_ms() - since_ms) / 1000);
	return ROW_FOUND;
}

static const RowColumn processes_columns[] = {
	ROW_COLUMN("pid", PG_INT4, "The process."),
	ROW_COLUMN(
		"kind", PG_TEXT,
		"client: it serves a connection; server: it works for the server."),
	ROW_COLUMN("state", PG_TEXT, "starting, handshake, idle or active."),
	ROW_COLUMN("since", PG_TIMESTAMPTZ, "When it was started."),
	ROW_COLUMN_OR_NULL(
		"reading", PG_FLOAT8,
		"Seconds for which it has been reading one version of the store; NULL: it is not reading."),
};

const RowSource table_processes = {
	.schema = "public",
	.name = "processes",
	.oid = 20011,
	.comment =
		"Processes of the server, except the postmaster and those of modules.",
	ROW_COLUMNS(processes_columns),
	.usual_rows = 100,
	.state_bytes = sizeof(ServerScan),
	.next = processes_next,
};

/* ---- settings ---- */

/* The next row of settings, with secrets masked. */
static RowStep
settings_next(RowScan *scan, RowValue *row)
{
	ServerScan *s = scan->state;
	GucInfo info;

	if (!row_access_server(scan->view) || !guc_describe(s->i++, &info))
		return ROW_END;
	row[0] = row_literal(info.name);
	row[1] = row_without_secrets(scan, bytes_from_cstr(info.value));
	row[2] = row_literal(info.unit);
	row[3] = row_text(bytes_from_cstr(
		mcx_strdup(rowsource_row_memory(scan), info.default_value)));
	row[4] = row_number(info.when == GUC_START);
	row[5] = row_literal(info.group);
	row[6] = row_literal(info.text);
	return ROW_FOUND;
}

static const RowColumn settings_columns[] = {
	ROW_COLUMN("name", PG_TEXT, "The setting's name, as in claviger.conf."),
	ROW_COLUMN("value", PG_TEXT, "The current value."),
	ROW_COLUMN("unit", PG_TEXT, "Unit of the value; empty: none."),
	ROW_COLUMN("default_value", PG_TEXT, "The default value."),
	ROW_COLUMN(
		"needs_restart", PG_BOOL,
		"Whether a change requires a restart; otherwise a reload is sufficient."),
	ROW_COLUMN("topic", PG_TEXT, "The group that the setting belongs to."),
	ROW_COLUMN("description", PG_TEXT, "Description of the setting."),
};

const RowSource table_settings = {
	.schema = "public",
	.name = "settings",
	.oid = 20012,
	.comment = "Settings of this server.",
	ROW_COLUMNS(settings_columns),
	.usual_rows = 100,
	.state_bytes = sizeof(ServerScan),
	.next = settings_next,
};

/* ---- HBA rules and modules ---- */

/* HBA rules and modules decide about access, so auditors see them too. */
static bool
may_see_rules(const RowView *view)
{
	return row_access_server(view) || row_access_auditor(view);
}

/* The next row of hba_file_rules, with secrets masked. */
static RowStep
hba_file_rules_next(RowScan *scan, RowValue *row)
{
	ServerScan *s = scan->state;

	if (hba_current() == NULL || !may_see_rules(scan->view))
		return ROW_END;
	s->rule = hba_next_rule(hba_current(), s->rule);
	if (s->rule == NULL)
		return ROW_END;
	row[0] = row_number(s->rule->line);
	row[1] = row_without_secrets(scan, s->rule->text);
	row[2] = row_text(bytes_from_cstr(hba_method_name(s->rule)));
	return ROW_FOUND;
}

static const RowColumn hba_file_rules_columns[] = {
	ROW_COLUMN("line", PG_INT4,
			   "Line in claviger_hba.conf.  The first matching rule applies."),
	ROW_COLUMN("rule", PG_TEXT, "The rule."),
	ROW_COLUMN("method", PG_TEXT, "The authentication method."),
};

const RowSource table_hba_file_rules = {
	.schema = "public",
	.name = "hba_file_rules",
	.oid = 20013,
	.comment = "Who can connect from where; without rules, anyone can connect.",
	ROW_COLUMNS(hba_file_rules_columns),
	.state_bytes = sizeof(ServerScan),
	.next = hba_file_rules_next,
};

/* Module number i of those in use, in the memory of the row. */
static bool
find_module(RowScan *scan, uint32_t i, ModuleInfo *module)
{
	Buf list;
	Cursor cur;

	buf_init(&list, rowsource_row_memory(scan));
	if (!published_get(PUBLISHED_MODULES, &list))
		return false;
	cur = cursor_make(buf_bytes(&list));
	while (module_info_next(&cur, module))
	{
		if (i-- == 0)
			return true;
	}
	return false;
}

/* The next row of modules, with secret options masked. */
static RowStep
modules_next(RowScan *scan, RowValue *row)
{
	ServerScan *s = scan->state;
	ModuleInfo module;
	Cursor settings;
	Bytes name;
	Bytes value;
	Buf text;

	if (!may_see_rules(scan->view) || !find_module(scan, s->i++, &module))
		return ROW_END;
	buf_init(&text, rowsource_row_memory(scan));
	settings = cursor_make(module.settings);
	while (module_setting_next(&settings, &name, &value))
	{
		/* here the value has no quotes any more */
		if (is_secret((const char *) name.data, name.len))
			value = BYTES_LITERAL("***");
		buf_printf(&text, "%s%.*s=%.*s", text.len > 0 ? " " : "",
				   (int) name.len, (const char *) name.data, (int) value.len,
				   (const char *) value.data);
	}
	row[0] = row_text(module.name);
	row[1] = row_text(buf_bytes(&text));
	row[2] = module.line == 0 ? (RowValue) {.kind = ROW_NULL} :
								row_number(module.line);
	row[3] = row_text(module.sandbox);
	return ROW_FOUND;
}

static const RowColumn modules_columns[] = {
	ROW_COLUMN("name", PG_TEXT, "The module."),
	ROW_COLUMN("options", PG_TEXT, "Its options."),
	ROW_COLUMN("line", PG_INT4,
			   "Line of its HBA rule; null: it is in the setting modules."),
	ROW_COLUMN("sandbox", PG_TEXT,
			   "on, with what the module may use; or off, with the reason."),
};

const RowSource table_modules = {
	.schema = "public",
	.name = "modules",
	.oid = 20014,
	.comment =
		"Modules named in the setting modules or in HBA rules, and their sandboxes.",
	ROW_COLUMNS(modules_columns),
	.state_bytes = sizeof(ServerScan),
	.next = modules_next,
};

/* ---- texts ---- */

static RowValue
row_without_secrets(RowScan *scan, Bytes text)
{
	return row_text(tables_without_secrets(rowsource_row_memory(scan), text));
}

/* A copy: another process may write the text at this moment. */
static RowValue
slot_text(RowScan *scan, const char *text, size_t size)
{
	size_t len = strnlen(text, size);

	return row_bytes(
		bytes_make(mcx_strndup(rowsource_row_memory(scan), text, len), len));
}

/*
 * Is this the name of an option whose value is a secret, and not the name of a
 * file with it?
 */
static bool
is_secret(const char *name, size_t len)
{
	static const char *const words[] = {"password", "passwd", "secret",
										"token"};

	if (len >= 5 && memcmp(name + len - 5, "_file", 5) == 0)
		return false;
	for (size_t i = 0; i < lengthof(words); i++)
	{
		if (memmem(name, len, words[i], strlen(words[i])) != NULL)
			return true;
	}
	return false;
}

/*
 * Our own modules take secrets from files, but others may not.  A quote can
 * stand anywhere in a word, also before the name, and a value goes on to the
 * next space outside quotes.
 */
Bytes
tables_without_secrets(MemContext *mcx, Bytes text)
{
	const char *pos = mcx_strndup(mcx, text.data, text.len);
	bool in_quotes = false;
	Buf out;

	buf_init(&out, mcx);
	while (*pos != '\0')
	{
		size_t name_len = strcspn(pos, " \t;,=\"");

		if (pos[name_len] != '=' || !is_secret(pos, name_len))
		{
			in_quotes ^= pos[name_len] == '"';
			name_len += pos[name_len] != '\0';
			buf_append(&out, pos, name_len);
			pos += name_len;
			continue;
		}
		buf_printf(&out, "%.*s=***", (int) name_len, pos);
		for (pos += name_len + 1;
			 *pos != '\0' && (in_quotes || strchr(" \t;", *pos) == NULL); pos++)
			in_quotes ^= *pos == '"';
	}
	return buf_bytes(&out);
}
