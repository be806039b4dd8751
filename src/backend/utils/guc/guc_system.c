/*
 * guc_system.c
 *    Settings that ALTER SYSTEM has made, in claviger.auto.conf.
 *
 * The file is written anew and renamed, so that a reader sees the old or the
 * new one.  One process writes it, the admin worker.  clav_ctl uses the same
 * writer to copy a file of settings for a new member.
 *
 * With encryption the file ends with a tag.  The postmaster has no key, so it
 * keeps the bytes that it has parsed for a child to verify.  Until then a
 * forged file can do no harm, because it may contain alterable settings only.
 */
#include "server.h"

/* system */
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "lib/filetrust.h"
#include "utils/gucsystem.h"

/* this layer and below */
#include "guc_internal.h"

static Buf parsed_text;
static GucTagOps tag_ops;

static bool check_alterable(GucDraft *draft);
static void take_system_values(GucDraft *draft);
static bool check_usable(GucDraft *draft, const GucEntry *entry);
static bool write_system(GucDraft *draft, const char *dir);
static void put_setting(Buf *out, const GucEntry *entry, const GucValue *value);
static void put_string(Buf *out, const char *text);

bool
guc_read_system(GucDraft *draft)
{
	const char *dir =
		guc_draft_value(draft, guc_lookup(BYTES_LITERAL("data_dir")))->string;
	const char *path = mcx_printf(draft->mcx, "%s/" SYSTEM_FILE, dir);
	const bool is_encrypted = guc_draft_is_encrypted(draft);
	uid_t owner;
	Buf text;
	bool ok;

	if (draft->system_values != NULL)
	{
		take_system_values(draft);
		return true;
	}
	/* this is the first access of every program that reads the settings */
	if (is_encrypted && !draft->is_reload &&
		!filetrust_check_tree(dir, draft->error, draft->error_size))
		return false;
	if (filetrust_has_untrusted_owner(dir, SYSTEM_FILE, &owner))
		return guc_draft_fail(
			draft,
			"%s: the file belongs to another user (uid %u), and other users can write to its directory",
			path, (unsigned) owner);
	buf_init(&text, draft->mcx);
	draft->file_source = GUC_SOURCE_SYSTEM;
	ok = guc_read_text(draft, path, true, &text) &&
		 (text.data == NULL || guc_read_libconfig(draft, path, &text, true));
	draft->file_source = GUC_SOURCE_FILE;
	parsed_text.len = 0;
	if (ok && text.data != NULL)
		buf_append(&parsed_text, text.data, text.len - 1);
	return ok && (!is_encrypted || check_alterable(draft));
}

/* Valid until the settings are read again. */
Bytes
guc_system_text(void)
{
	return buf_bytes(&parsed_text);
}

/* The tags belong to a higher layer. */
void
guc_system_set_tag_ops(GucTagOps ops)
{
	tag_ops = ops;
}

bool
guc_alter_system(const char *name, const char *value, GucAlterCheck check,
				 char *text, size_t size)
{
	const GucEntry *entry = guc_lookup(bytes_from_cstr(name));
	GucDraft draft;
	bool ok;

	text[0] = '\0';
	guc_draft_init(&draft, text, size);
	draft.is_reload = true;
	guc_draft_value(&draft, guc_lookup(BYTES_LITERAL("data_dir")))->string =
		guc_data_dir;
	if (entry == NULL || entry->variable == NULL)
		ok = guc_fail_unknown(&draft, name, "ALTER SYSTEM");
	else if (!guc_is_alterable(name))
		ok = guc_draft_fail(
			&draft, "setting \"%s\" can be changed in the settings file only",
			entry->name);
	else if (value != NULL && strlen(value) > GUC_ALTER_MAX_BYTES)
		ok = guc_draft_fail(&draft, "the value is longer than %d bytes",
							GUC_ALTER_MAX_BYTES);
	else
		ok = guc_read_system(&draft);
	if (ok && parsed_text.len > 0 &&
		!tag_ops.check(SYSTEM_FILE, guc_system_text()))
		ok = guc_draft_fail(&draft, SYSTEM_FILE_NOT_AUTHENTIC, guc_data_dir);
	if (ok && value == NULL)
		guc_draft_value(&draft, entry)->source = GUC_SOURCE_DEFAULT;
	else if (ok)
		ok = guc_draft_put(&draft, entry, value, GUC_SOURCE_SYSTEM,
						   "ALTER SYSTEM") &&
			 check_usable(&draft, entry);
	ok = ok && guc_try_next_start(&draft, entry, check);
	ok = ok && write_system(&draft, guc_data_dir);
	if (ok && entry->when == GUC_START)
		snprintf(text, size, "\"%s\" will take effect at the next server start",
				 entry->name);
	mcx_destroy(draft.mcx);
	return ok;
}

bool
guc_copy_file(const char *path, GucEdit edit, Buf *out, char *error,
			  size_t error_size)
{
	GucDraft draft;
	Buf text;
	bool ok;

	guc_draft_init(&draft, error, error_size);
	buf_init(&text, draft.mcx);
	ok = guc_read_text(&draft, path, false, &text) &&
		 guc_read_libconfig(&draft, path, &text, false);
	for (size_t i = 0; ok && i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];
		GucValue *value = guc_draft_value(&draft, entry);

		if (value->source != GUC_SOURCE_FILE)
			continue;
		value->string = edit(
			entry->name, entry->kind == GUC_KIND_STRING ? value->string : "");
		if (value->string != NULL)
			put_setting(out, entry, value);
	}
	mcx_destroy(draft.mcx);
	return ok;
}

/*
 * An administrator of the store need not be trusted with the machine, and is
 * bound by the access control and the audit of the settings file.  So a setting
 * is listed here only if it names no file, program or address, holds no secret,
 * and neither opens an interface nor weakens a check or a limit that is meant
 * for clients without a login.  A new setting is protected until it is listed.
 */
bool
guc_is_alterable(const char *name)
{
	static const char *const names[] = {
		"auto_compaction_interval",
		"auto_compaction_mode",
		"auto_compaction_retention",
		"checkpoint_bytes",
		"checkpoint_interval",
		"client_send_timeout",
		"console_max_rows",
		"election_timeout",
		"grpc_keepalive_interval",
		"grpc_keepalive_timeout",
		"heartbeat_interval",
		"huge_pages",
		"lease_checkpoint_interval",
		"log_format",
		"log_level",
		"log_min_duration",
		"max_concurrent_streams",
		"max_connections",
		"max_connections_per_user",
		"max_learners",
		"max_leases_per_user",
		"max_request_bytes",
		"max_txn_ops",
		"persist_queue_bytes",
		"quota_backend_bytes",
		"raft_log_segment_bytes",
		"shared_memory_size",
		"snapshot_catchup_entries",
		"read_snapshot_max_age",
		"read_snapshot_max_bytes",
		"snapshot_send_rate",
		"warning_apply_duration",
		"warning_unary_request_duration",
		"watch_progress_notify_interval",
		"worker_restart_pause",
		"worker_stall_timeout",
	};
	const GucEntry *entry = guc_lookup(bytes_from_cstr(name));

	for (size_t i = 0; entry != NULL && i < lengthof(names); i++)
	{
		if (strcmp(entry->name, names[i]) == 0)
			return true;
	}
	return false;
}

/* Fails if the file has set anything that ALTER SYSTEM could not have set. */
static bool
check_alterable(GucDraft *draft)
{
	for (size_t i = 0; i < guc_nentries; i++)
	{
		if (draft->values[i].source == GUC_SOURCE_SYSTEM &&
			!guc_is_alterable(guc_entries[i].name))
			return guc_draft_fail(
				draft,
				"%s: setting \"%s\" is not allowed in an "
				"encrypted data directory; ALTER SYSTEM cannot set it, so "
				"review the file and remove the setting",
				draft->values[i].where, guc_entries[i].name);
	}
	return true;
}

/* Take draft->system_values, unless a stronger source has set a value. */
static void
take_system_values(GucDraft *draft)
{
	for (size_t i = 0; i < guc_nentries; i++)
	{
		if (draft->system_values[i].source == GUC_SOURCE_SYSTEM &&
			draft->values[i].source < GUC_SOURCE_SYSTEM)
			draft->values[i] = draft->system_values[i];
	}
}

/*
 * Refuse a value with which no server is usable.  The ranges of guclist.h are
 * wider, because flags and files must accept what etcd and earlier releases
 * do.  Where those ranges include 0, it means "automatic" or "off".
 */
static bool
check_usable(GucDraft *draft, const GucEntry *entry)
{
	static const struct
	{
		const int64_t *variable;
		int64_t min;
		int64_t max;
	} ranges[] = {
		{&guc_election_timeout, 100, INT64_MAX},
		{&guc_grpc_keepalive_timeout, 1000, INT64_MAX},
		{&guc_heartbeat_interval, 10, INT64_MAX},
		/* a client's watch and keepalives each occupy a stream */
		{&guc_max_concurrent_streams, 8, INT64_MAX},
		{&guc_max_connections, 8, INT64_MAX},
		/* the server's own log entries must fit, such as those of logins */
		{&guc_max_request_bytes, 65536, INT64_MAX},
		/* the parser of settings files cannot read INT64_MIN */
		{&guc_quota_backend_bytes, -INT64_MAX, INT64_MAX},
		{&guc_read_snapshot_max_bytes, 1048576, INT64_MAX},
		{&guc_shared_memory_size, 0, SHARED_MEMORY_MOST},
	};
	const int64_t value = guc_draft_value(draft, entry)->integer;

	for (size_t i = 0; value != 0 && i < lengthof(ranges); i++)
	{
		const bool is_low = value < ranges[i].min;

		if (ranges[i].variable == entry->variable &&
			(is_low || value > ranges[i].max))
			return guc_draft_fail(draft,
								  "%s must be at %s %" PRId64
								  " for the server to work reliably",
								  entry->name, is_low ? "least" : "most",
								  is_low ? ranges[i].min : ranges[i].max);
	}
	return true;
}

/*
 * Replace the file of ALTER SYSTEM by the values of the draft that belong
 * there.
 */
static bool
write_system(GucDraft *draft, const char *dir)
{
	const char *path = mcx_printf(draft->mcx, "%s/" SYSTEM_FILE, dir);
	Buf text;

	buf_init(&text, draft->mcx);
	buf_printf(
		&text,
		"# Written by ALTER SYSTEM.  Do not edit this file if it ends with a tag.\n");
	for (size_t i = 0; i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];
		const GucValue *value = guc_draft_value(draft, entry);

		if (value->source == GUC_SOURCE_SYSTEM)
			put_setting(&text, entry, value);
	}
	tag_ops.set(SYSTEM_FILE, &text);
	if ((errno = file_replace(dir, SYSTEM_FILE, buf_bytes(&text))) == 0)
		return true;
	return guc_draft_fail(draft, "could not write \"%s\": %s", path,
						  strerror(errno));
}

static void
put_setting(Buf *out, const GucEntry *entry, const GucValue *value)
{
	buf_printf(out, "%s = ", entry->name);
	if (entry->kind == GUC_KIND_STRING)
		put_string(out, value->string);
	else if (entry->kind == GUC_KIND_INT)
		buf_printf(out, "%" PRId64, value->integer);
	else
		buf_printf(out, "%s", value->boolean ? "true" : "false");
	buf_printf(out, ";\n");
}

/* as libconfig reads it */
static void
put_string(Buf *out, const char *text)
{
	buf_put_u8(out, '"');
	for (; *text != '\0'; text++)
	{
		if ((unsigned char) *text < 0x20)
			buf_printf(out, "\\x%02x", (unsigned char) *text);
		else
			buf_printf(out, *text == '"' || *text == '\\' ? "\\%c" : "%c",
					   *text);
	}
	buf_put_u8(out, '"');
}
