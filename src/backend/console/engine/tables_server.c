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
put_certificate(RowScan *scan, int slot, SessionsRow *row)
{
	ClientCertificate certificate;

	if (!clientcert_get(slot, &certificate))
		return;
	row->certificate_issuer = slot_text(scan, certificate.summary.issuer,
										sizeof(certificate.summary.issuer));
	row->certificate_serial = slot_text(scan, certificate.summary.serial,
										sizeof(certificate.summary.serial));
	row->certificate_expires = row_time(certificate.expires_ms);
}

/*
 * The next row of sessions.  The slot's process goes on writing, so the columns
 * may be from different moments.
 */
static RowStep
sessions_next(RowScan *scan, void *out)
{
	SessionsRow *row = out;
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
	row->id = row_text(bytes_from_cstr(memberrequest_session_id(
		rowsource_row_memory(scan), atomic_load(&raftstatus_get()->member_id),
		pid, slot->started_ms)));
	row->pid = row_number(pid);
	row->username = slot_text(scan, slot->user, sizeof(slot->user));
	row->address = slot_text(scan, slot->peer, sizeof(slot->peer));
	row->state = row_literal(state_names[state]);
	row->rpc = row_literal(tables_rpc_name(rpc));
	row->streams = row_number(nstreams);
	row->watches =
		row_number(atomic_load_explicit(&slot->nwatches, memory_order_relaxed));
	row->since = row_time(slot->started_ms);
	row->protocol =
		name_of(protocols, lengthof(protocols), atomic_load(&slot->protocol));
	row->tls = row_number(atomic_load(&slot->is_tls) != 0);
	row->certificate = row_number(atomic_load(&slot->has_certificate) != 0);
	row->wait = name_of(waits, lengthof(waits), atomic_load(&slot->wait));
	row->received = row_number((int64_t) atomic_load(&slot->received));
	row->sent = row_number((int64_t) atomic_load(&slot->sent));
	put_certificate(scan, (int) s->i - 1, row);
	row->uses_old_password =
		tables_uses_old_password(scan->view->version, (int) s->i - 1);
	return ROW_FOUND;
}

static const RowColumn sessions_columns[] = {SESSIONS_COLUMNS(ROW_COLUMN)};

const RowSource table_sessions = {
	.schema = "public",
	.name = "sessions",
	.oid = 20010,
	.comment = "Client connections on all members.",
	ROW_COLUMNS(sessions_columns),
	.labels = {ROW_LABEL(SessionsRow, label, username)},
	.is_cluster_wide = true,
	.usual_rows = 100,
	.state_bytes = sizeof(ServerScan),
	.next = sessions_next,
};

#define PROCESSES_COLUMNS(COLUMN) \
	COLUMN(pid, PG_INT4, NOT_NULL, "The process.") \
	COLUMN(kind, PG_TEXT, NOT_NULL, \
		   "client: it serves a connection; server: it works for the server.") \
	COLUMN(state, PG_TEXT, NOT_NULL, "starting, handshake, idle or active.") \
	COLUMN(since, PG_TIMESTAMPTZ, NOT_NULL, "When it was started.") \
	COLUMN( \
		reading, PG_FLOAT8, NULLABLE, \
		"Seconds for which it has been reading one version of the store; NULL: it is not reading.")
ROW_DEFINE(ProcessesRow, processes_columns, PROCESSES_COLUMNS);

/*
 * The next row of processes, with the time for which the process has held a
 * version of the store.
 */
static RowStep
processes_next(RowScan *scan, void *out)
{
	ProcessesRow *row = out;
	ServerScan *s = scan->state;
	uint32_t state;
	int32_t pid;
	const ProcSlot *slot = next_slot(s, &state, &pid);
	int64_t since_ms = -1;

	if (slot == NULL || !row_access_server(scan->view))
		return ROW_END;
	scan->rowid = s->i;
	row->pid = row_number(pid);
	row->kind = row_literal(
		s->i <= control_sizes()->auxiliary_slots ? "server" : "client");
	row->state = row_literal(state_names[state]);
	row->since = row_time(slot->started_ms);
	for (int i = 0; i < STORE_WORDS_PER_PROCESS; i++)
	{
		if (atomic_load(&slot->words[i].epoch) != 0)
			since_ms =
				clock_earlier(since_ms, atomic_load(&slot->words[i].since_ms));
	}
	if (since_ms >= 0)
		row->reading =
			row_real((double) (clock_monotonic_ms() - since_ms) / 1000);
	return ROW_FOUND;
}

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

#define SETTINGS_COLUMNS(COLUMN) \
	COLUMN(name, PG_TEXT, NOT_NULL, \
		   "The setting's name, as in claviger.conf.") \
	COLUMN(value, PG_TEXT, NOT_NULL, "The current value.") \
	COLUMN(unit, PG_TEXT, NOT_NULL, "Unit of the value; empty: none.") \
	COLUMN(default_value, PG_TEXT, NOT_NULL, "The default value.") \
	COLUMN( \
		needs_restart, PG_BOOL, NOT_NULL, \
		"Whether a change requires a restart; otherwise a reload is sufficient.") \
	COLUMN(topic, PG_TEXT, NOT_NULL, "The group that the setting belongs to.") \
	COLUMN(description, PG_TEXT, NOT_NULL, "Description of the setting.")
ROW_DEFINE(SettingsRow, settings_columns, SETTINGS_COLUMNS);

/* The next row of settings, with secrets masked. */
static RowStep
settings_next(RowScan *scan, void *out)
{
	SettingsRow *row = out;
	ServerScan *s = scan->state;
	GucInfo info;

	if (!row_access_server(scan->view) || !guc_describe(s->i++, &info))
		return ROW_END;
	row->name = row_literal(info.name);
	row->value = row_without_secrets(scan, bytes_from_cstr(info.value));
	row->unit = row_literal(info.unit);
	row->default_value = row_text(bytes_from_cstr(
		mcx_strdup(rowsource_row_memory(scan), info.default_value)));
	row->needs_restart = row_number(info.when == GUC_START);
	row->topic = row_literal(info.group);
	row->description = row_literal(info.text);
	return ROW_FOUND;
}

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

#define HBA_FILE_RULES_COLUMNS(COLUMN) \
	COLUMN(line, PG_INT4, NOT_NULL, \
		   "Line in claviger_hba.conf.  The first matching rule applies.") \
	COLUMN(rule, PG_TEXT, NOT_NULL, "The rule.") \
	COLUMN(method, PG_TEXT, NOT_NULL, "The authentication method.")
ROW_DEFINE(HbaFileRulesRow, hba_file_rules_columns, HBA_FILE_RULES_COLUMNS);

/* The next row of hba_file_rules, with secrets masked. */
static RowStep
hba_file_rules_next(RowScan *scan, void *out)
{
	HbaFileRulesRow *row = out;
	ServerScan *s = scan->state;

	if (hba_current() == NULL || !may_see_rules(scan->view))
		return ROW_END;
	s->rule = hba_next_rule(hba_current(), s->rule);
	if (s->rule == NULL)
		return ROW_END;
	row->line = row_number(s->rule->line);
	row->rule = row_without_secrets(scan, s->rule->text);
	row->method = row_text(bytes_from_cstr(hba_method_name(s->rule)));
	return ROW_FOUND;
}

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

#define MODULES_COLUMNS(COLUMN) \
	COLUMN(name, PG_TEXT, NOT_NULL, "The module.") \
	COLUMN(options, PG_TEXT, NOT_NULL, "Its options.") \
	COLUMN(line, PG_INT4, NULLABLE, \
		   "Line of its HBA rule; NULL: it is in the setting modules.") \
	COLUMN(sandbox, PG_TEXT, NOT_NULL, \
		   "on, with what the module may use; or off, with the reason.")
ROW_DEFINE(ModulesRow, modules_columns, MODULES_COLUMNS);

/* The next row of modules, with secret options masked. */
static RowStep
modules_next(RowScan *scan, void *out)
{
	ModulesRow *row = out;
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
	row->name = row_text(module.name);
	row->options = row_text(buf_bytes(&text));
	row->line = module.line == 0 ? (RowValue) {.kind = ROW_NULL} :
								   row_number(module.line);
	row->sandbox = row_text(module.sandbox);
	return ROW_FOUND;
}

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
