/*
 * guc_system.c
 *	  Settings that ALTER SYSTEM has made, in claviger.auto.conf.
 *
 * The file is written anew and renamed, so that a reader sees the old or the
 * new one.  One process writes it, the steward.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <unistd.h>

/* lib and utils */
#include "lib/foreign.h"

/* this layer and below */
#include "guc_internal.h"

#define SYSTEM_FILE "claviger.auto.conf"

static bool is_protected(const GucEntry *entry);
static bool guards_access(const GucEntry *entry);
static bool has_any_prefix(const char *name, const char *const *prefixes, size_t n);
static bool check_with_others(GucDraft *draft, const GucEntry *entry);
static bool write_system(GucDraft *draft, const char *dir);
static void put_string(Buf *out, const char *text);
static bool replace_file(const char *dir, const char *path, const char *temporary, Bytes text);

bool
guc_read_system(GucDraft *draft)
{
	const char *dir = guc_draft_value(draft, guc_lookup(BYTES_LITERAL("data_dir")))->string;
	const char *path = mcx_printf(draft->mcx, "%s/" SYSTEM_FILE, dir);
	uid_t		owner;
	Buf			text;
	bool		ok;

	if (foreign_entry(dir, SYSTEM_FILE, &owner))
		return guc_draft_fail(draft, "%s: the file belongs to another user (uid %u), and other users can write into "
							  "its directory", path, (unsigned) owner);
	buf_init(&text, draft->mcx);
	draft->file_source = GUC_SOURCE_SYSTEM;
	ok = guc_read_text(draft, path, true, &text) &&
		(text.data == NULL || guc_read_libconfig(draft, path, &text, true));
	draft->file_source = GUC_SOURCE_FILE;
	return ok;
}

bool
guc_alter_system(const char *name, const char *value, char *text, size_t size)
{
	const GucEntry *entry = guc_lookup(bytes_from_cstr(name));
	GucDraft	draft;
	bool		ok;

	text[0] = '\0';
	guc_draft_init(&draft, text, size);
	draft.is_reload = true;
	guc_draft_value(&draft, guc_lookup(BYTES_LITERAL("data_dir")))->string = guc_data_dir;
	if (entry == NULL || entry->variable == NULL)
		ok = guc_fail_unknown(&draft, name, "ALTER SYSTEM");
	else if (guards_access(entry))
		ok = guc_draft_fail(&draft, "setting \"%s\" concerns access or the audit, and can be changed in the settings file only",
							entry->name);
	else if (is_protected(entry))
		ok = guc_draft_fail(&draft, "setting \"%s\" concerns the machine, and can be changed in the settings file only",
							entry->name);
	else
		ok = guc_read_system(&draft);
	if (ok && value == NULL)
		guc_draft_value(&draft, entry)->source = GUC_SOURCE_DEFAULT;
	else if (ok)
		ok = guc_draft_put(&draft, entry, value, GUC_SOURCE_SYSTEM, "ALTER SYSTEM") &&
			check_with_others(&draft, entry);
	ok = ok && write_system(&draft, guc_data_dir);
	if (ok && entry->when == GUC_START)
		snprintf(text, size, "\"%s\" changes at the next start of the server", entry->name);
	mcx_destroy(draft.mcx);
	return ok;
}

/*
 * An administrator of the store need not be trusted with the machine.  So no
 * statement names files, programs or addresses, opens the sandbox or the peer
 * port, or weakens the archive.
 *
 * Any string may be a path.  So a new string setting is protected until it is
 * listed here as harmless.
 */
static bool
is_protected(const GucEntry *entry)
{
	static const char *const harmless_strings[] = {
		"auto_compaction_mode", "auto_compaction_retention", "log_format",
		"log_level", "metrics",
	};
	static const char *const protected_prefixes[] = {
		"archive_", "backend_sandbox", "core_files", "force_new_cluster",
		"listen_", "peer_",
	};

	for (size_t i = 0; i < lengthof(harmless_strings); i++)
	{
		if (strcmp(entry->name, harmless_strings[i]) == 0)
			return false;
	}
	return entry->kind == GUC_KIND_STRING ||
		has_any_prefix(entry->name, protected_prefixes, lengthof(protected_prefixes));
}

/*
 * Can the setting weaken authentication, authorization or the audit?  Those
 * bind administrators too, so only the owner of the settings file changes them.
 */
static bool
guards_access(const GucEntry *entry)
{
	static const char *const prefixes[] = {
		"argon2_", "audit_", "auth_max_staleness", "auth_token", "auto_tls",
		"cipher_suites", "client_cert_", "cors", "host_whitelist", "module_",
		"password_", "rbac", "self_signed_", "tls_",
	};

	return has_any_prefix(entry->name, prefixes, lengthof(prefixes));
}

static bool
has_any_prefix(const char *name, const char *const *prefixes, size_t n)
{
	for (size_t i = 0; i < n; i++)
	{
		if (bytes_has_prefix(bytes_from_cstr(name), prefixes[i]))
			return true;
	}
	return false;
}

/* Does the new value fit the others that are in force? */
static bool
check_with_others(GucDraft *draft, const GucEntry *entry)
{
	GucDraft	all;
	bool		ok;

	guc_draft_init(&all, draft->error, draft->error_size);
	all.is_reload = true;
	guc_draft_copy_current(&all);
	*guc_draft_value(&all, entry) = *guc_draft_value(draft, entry);
	ok = guc_check_together(&all);
	mcx_destroy(all.mcx);
	return ok;
}

/*
 * Replace the file of ALTER SYSTEM by the values of the draft that belong
 * there.
 */
static bool
write_system(GucDraft *draft, const char *dir)
{
	const char *path = mcx_printf(draft->mcx, "%s/" SYSTEM_FILE, dir);
	Buf			text;

	buf_init(&text, draft->mcx);
	buf_printf(&text, "# Written by ALTER SYSTEM.  Changes by hand stay, but comments do not.\n");
	for (size_t i = 0; i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];
		const GucValue *value = guc_draft_value(draft, entry);

		if (value->source != GUC_SOURCE_SYSTEM)
			continue;
		buf_printf(&text, "%s = ", entry->name);
		if (entry->kind == GUC_KIND_STRING)
			put_string(&text, value->string);
		else if (entry->kind == GUC_KIND_INT)
			buf_printf(&text, "%" PRId64, value->integer);
		else
			buf_printf(&text, "%s", value->boolean ? "true" : "false");
		buf_printf(&text, ";\n");
	}
	if (replace_file(dir, path, mcx_printf(draft->mcx, "%s.new", path), buf_bytes(&text)))
		return true;
	return guc_draft_fail(draft, "could not write \"%s\": %s", path, strerror(errno));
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
			buf_printf(out, *text == '"' || *text == '\\' ? "\\%c" : "%c", *text);
	}
	buf_put_u8(out, '"');
}

/*
 * Durable when it returns true; on failure errno says why, and the old file
 * stays.
 */
static bool
replace_file(const char *dir, const char *path, const char *temporary, Bytes text)
{
	int			fd = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
	int			dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	bool		ok = fd >= 0 && dir_fd >= 0 &&
		write(fd, text.data, text.len) == (ssize_t) text.len && fsync(fd) == 0 &&
		rename(temporary, path) == 0 && fsync(dir_fd) == 0;
	int			saved_errno = errno;

	if (fd >= 0)
		close(fd);
	if (dir_fd >= 0)
		close(dir_fd);
	errno = saved_errno;
	return ok;
}
