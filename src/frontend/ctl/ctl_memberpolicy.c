/*
 * ctl_memberpolicy.c
 *    The settings and files that all members share: the first HBA rules of a
 *    cluster, and the copy for a new member.
 *
 * A new member gets each setting of an existing member, the source, except for
 * those in own_settings[].  So a setting that is added later is copied too.
 *
 * Settings and the options of HBA rules name files.  A path in the source's
 * directory becomes the same path in the new directory, and the file is copied.
 * Other paths stay as they are, and are listed for the operator.
 *
 * The source may be a copy that was fetched from another host.  Its paths then
 * begin with the directory on that host, which is derived from the path of its
 * peer certificate.  The copy is not trusted with this machine's files, among
 * them the keys of the CAs: no file is read that lies outside it.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <err.h>
#include <fnmatch.h>
#include <libgen.h>
#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/guc.h"
#include "utils/gucsystem.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/hba/hba.h"
#include "net/listen.h"
#include "raftworker/bootstrap/datadir.h"

/* this program */
#include "ctl.h"
#include "ctl_pem.h"

#define PASSWORD_OR_CERT "password  clientcert=sufficient"
#define PEER_CERTIFICATE "/tls/peer.crt"
/* DATA.audit is the audit of a member without a configuration directory */
#define AUDIT_SUFFIX ".audit"
/* matches the directories of the systemd units in /var/lib and /var/log */
#define UNIT_DIR "claviger?(-+([!/]))"

/* what the server does with a path */
typedef enum PathUse
{
	PATH_READ,
	PATH_WRITTEN,
	PATH_WRITTEN_DIR,
	PATH_RULES /* read as HBA rules, whose options have further paths */
} PathUse;

static const char *const own_settings[] = {
	"name",
	"listen_client_urls",
	"advertise_client_urls",
	"listen_peer_urls",
	"initial_advertise_peer_urls",
	"initial_cluster",
	"initial_cluster_state",
	"force_new_cluster",
	"local_policy",
	"cert_file",
	"key_file",
	"peer_cert_file",
	"peer_key_file",
	"peer_client_cert_file",
	"peer_client_key_file",
};

/* lives until the program ends */
static struct
{
	MemContext *mcx;
	char source[PATH_MAX]; /* without links */
	const char *home;	   /* the source's directory in its own settings */
	const char *source_name;
	bool has_master_key;
	const char *dir;
	const char *target_dir; /* the path of dir on the new member's host */
	const char *data_dir;	/* NULL: it is dir */
	const CtlMember *member;
	bool shares_host;
} policy;

static void put_modules(const CtlOptions *options, Buf *settings);
static const char *audit_file(const CtlOptions *options, const char *dir);
static void copy_settings(const char *name, GucEdit edit, Buf *out);
static const char *inspect_setting(const char *name, const char *value);
static const char *adapt_setting(const char *name, const char *value);
static const char *adapt_data_dir(const char *path);
static const char *adapt_list(const char *name, const char *list,
							  char separator);
static const char *adapt_url(const char *name, const char *url);
static const char *adapt_options(const char *origin, const char *text,
								 PathUse use);
static bool is_key_option(Bytes text);
static const char *adapt_path(const char *origin, const char *path,
							  PathUse use);
static void report_outside(const char *origin, const char *path, PathUse use);
static const char *below(const char *dir, const char *path);
static void copy_entry(const char *origin, const char *name, PathUse use);
static void make_parents(const char *name);
static void create_file(const char *name, Bytes text);
static bool source_has(const char *name);
static bool ends_with(const char *text, const char *end);

/*
 * Write the first HBA rules and identity map, and append the settings for them.
 * The console's socket admits only the system's root and the server's user,
 * both of whom can replace root's password anyway (clav_ctl rescue).
 */
void
ctl_memberpolicy_create(const CtlOptions *options, const char *dir,
						bool shares_host, Buf *settings)
{
	const struct passwd *user = getpwuid(geteuid());
	const char *target_dir =
		options->is_for_systemd ? CTL_UNIT_CONFIG_DIR : dir;
	Buf rules = {.mcx = settings->mcx};
	Buf maps = {.mcx = settings->mcx};

	/* ctl_check_auth() has found the user */
	must(user != NULL, "look up", "the current user");
	policy.mcx = settings->mcx;
	policy.dir = dir;
	policy.shares_host = shares_host;
	buf_printf(
		&rules,
		"# Keep this file identical on all members.  See access/hba.md for the format.\n"
		"# TYPE   USER  ADDRESS  METHOD  OPTIONS\n"
		"console  root  local    peer    map=operators\n"
		"# Add rules for identity providers here; see access/identity-providers.md.\n");
	if (options->with_web)
		buf_printf(&rules, "console  all   all      " PASSWORD_OR_CERT "\n");
	if (!options->with_passwords)
		buf_printf(&rules, "hostssl  all   all      cert\n");
	else if (!options->etcd.ignores_common_names)
		buf_printf(&rules, "hostssl  all   all      " PASSWORD_OR_CERT "\n");
	else
		buf_printf(&rules,
				   "hostssl  root%s  all      " PASSWORD_OR_CERT "\n"
				   "hostssl  all   all      password\n",
				   options->is_for_systemd ? "," CTL_BACKUP_USER : "");
	create_file(HBA_FILE, buf_bytes(&rules));
	/* a single server has this among its settings for TLS */
	if (options->cluster != NULL && !options->requires_certificate &&
		(options->with_web || options->with_passwords))
		buf_printf(settings, "client_cert_optional = true;\n");
	buf_printf(&maps, "# MAP      SYSTEM-NAME  USER\noperators  root  root\n");
	if (geteuid() != 0)
		buf_printf(&maps, "operators  \"%s\"  root\n", user->pw_name);
	create_file(IDENT_FILE, buf_bytes(&maps));
	buf_printf(settings,
			   "initial_auth = true;\nhba_file = \"%s/" HBA_FILE "\";\n",
			   target_dir);
	if (options->has_config_dir)
		buf_printf(settings, "ident_file = \"%s/" IDENT_FILE "\";\n",
				   target_dir);
	put_modules(options, settings);
}

/* Tell the operator how clients log in under the generated rules. */
void
ctl_memberpolicy_print_logins(const CtlOptions *options)
{
	const char *need = "a certificate or a password";

	if (!options->with_passwords)
		need = "a certificate even if they have a password; see --passwords";
	else if (options->etcd.ignores_common_names)
		need = options->requires_certificate ?
				   "a password and a certificate, as with etcd" :
				   "a password, as with etcd";
	else if (options->requires_certificate)
		need = "their certificate, or a password and any trusted certificate";
	printf(
		"authentication is on; root has no password, and other users need %s (" HBA_FILE
		")\n",
		need);
}

/* Copy the policy of a member.  Returns the new member's data_dir, or NULL. */
const char *
ctl_memberpolicy_copy(const char *source_dir, const char *dir,
					  const char *target_dir, const CtlMembers *members,
					  Buf *settings)
{
	Buf system = {.mcx = settings->mcx};

	if (realpath(source_dir, policy.source) == NULL)
		err(CTL_FAILED, "could not find %s", source_dir);
	policy.mcx = settings->mcx;
	policy.home = policy.source;
	policy.source_name = "";
	policy.dir = dir;
	policy.target_dir = target_dir;
	policy.member = &members->all[members->n - 1];
	for (const CtlMember *m = members->all; m < policy.member; m++)
		policy.shares_host |= ctl_members_share_host(m, policy.member);

	if (source_has(KEYRING_FILE))
		ctl_fail(
			"%s is an encrypted data directory; specify a member's configuration directory with --from",
			policy.source);
	printf("copying settings and rules from %s\n", policy.source);
	copy_settings(SETTINGS_FILE, inspect_setting, settings);
	copy_settings(SETTINGS_FILE, adapt_setting, settings);
	if (policy.data_dir != NULL)
	{
		printf(
			"not copied: settings made with ALTER SYSTEM; repeat them on the new member\n");
		return policy.data_dir;
	}
	if (policy.has_master_key)
		ctl_fail(
			"the settings in %s specify a master key but no data_dir; specify a member's configuration directory with --from",
			policy.source);
	if (source_has(SYSTEM_FILE))
	{
		copy_settings(SYSTEM_FILE, adapt_setting, &system);
		create_file(SYSTEM_FILE, buf_bytes(&system));
	}
	/* the server reads these two without a setting */
	if (source_has(HBA_FILE))
		copy_entry("hba_file", HBA_FILE, PATH_RULES);
	if (source_has(IDENT_FILE))
		copy_entry("ident_file", IDENT_FILE, PATH_READ);
	return NULL;
}

/*
 * Check at init that the audit log can be written, because the server would
 * otherwise fail only at its first start.
 */
void
ctl_memberpolicy_check_audit(const CtlOptions *options, const char *dir)
{
	const char *file = audit_file(options, dir);
	const char *parent = dirname((char *) ctl_text("%s", file));
	struct stat st = {0};

	if (stat(file, &st) == 0 && !S_ISREG(st.st_mode))
		ctl_fail("%s is not a regular file; specify one with --audit-file",
				 file);
	if (st.st_size > 0)
		warnx("%s is not empty; the server starts only if it is an audit log",
			  file);
	if (file_may_write(file, false))
		return;
	if (errno == ENOENT &&
		fnmatch("/var/log/" UNIT_DIR, parent, FNM_EXTMATCH) == 0)
		printf(
			"the systemd unit creates %s; without the unit, create it yourself\n",
			parent);
	/* the parent of DATA.audit is created with the data directory */
	else if (errno != ENOENT || options->audit_file != NULL)
		ctl_fail(
			"the audit log cannot be written to %s: %s; specify another file with --audit-file",
			file, strerror(errno));
}

/* ---- settings ---- */

/*
 * Throttle failed logins, and audit everything except permitted reads of keys
 * that --audit-reads does not name.
 */
static void
put_modules(const CtlOptions *options, Buf *settings)
{
	const char *file = audit_file(options, policy.dir);

	/* only the members of a cluster keep such a flag in their settings */
	if (options->cluster != NULL && ctl_has_own_modules(options))
	{
		printf(
			"--modules replaces the audit log and the delay after failed logins, unless it lists audit_log and auth_delay\n");
		return;
	}
	buf_printf(
		settings,
		"modules = \"auth_delay; audit_log file=\\\"%s\\\" chain=on only=logins,denied,auth,writes,snapshots%s\";\n",
		file,
		options->audit_reads != NULL ?
			ctl_text(" reads=%s", options->audit_reads) :
			"");
	/* the packages configure logrotate for these files */
	printf("the audit log is written to %s%s\n", file,
		   fnmatch("/var/log/" UNIT_DIR "/audit", file,
				   FNM_EXTMATCH | FNM_PATHNAME) == 0 ?
			   "" :
			   "; it grows until you rotate it");
	if (options->audit_reads == NULL)
		printf(
			"reads of keys are not audited; --audit-reads chooses prefixes\n");
}

/*
 * The audit file of the new server whose settings are in dir.  The systemd
 * units can write neither to /etc nor beside their data directories.
 */
static const char *
audit_file(const CtlOptions *options, const char *dir)
{
	const char *name = basename((char *) ctl_text("%s", options->data_dir));

	if (options->audit_file != NULL)
		return ctl_absolute_path(options->audit_file);
	if (!policy.shares_host && fnmatch(UNIT_DIR, name, FNM_EXTMATCH) == 0 &&
		strcmp(ctl_absolute_path(options->data_dir),
			   ctl_absolute_path(ctl_text("/var/lib/%s", name))) == 0)
		return ctl_text("/var/log/%s/audit", name);
	return ctl_text(options->has_config_dir ? "%s/audit" : "%s" AUDIT_SUFFIX,
					dir);
}

/*
 * Append one of the source's settings files to out, passing each value through
 * edit().  Exits if the file is a link that leads out of the source.
 */
static void
copy_settings(const char *name, GucEdit edit, Buf *out)
{
	const char *path = mcx_printf(policy.mcx, "%s/%s", policy.source, name);
	char real[PATH_MAX];
	char error[1024];

	if (realpath(path, real) != NULL && below(policy.source, real) == NULL)
		errx(CTL_FAILED, "%s is a link that points outside its directory",
			 path);
	if (!guc_copy_file(path, edit, out, error, sizeof(error)))
		errx(CTL_FAILED, "%s", error);
}

/* A GucEdit that leaves every setting out, and notes facts of the source. */
static const char *
inspect_setting(const char *name, const char *value)
{
	if (strcmp(name, "name") == 0)
		policy.source_name = mcx_strdup(policy.mcx, value);
	if (strcmp(name, "encryption_key_file") == 0 ||
		strcmp(name, "encryption_key_command") == 0)
		policy.has_master_key |= value[0] != '\0';
	if (strcmp(name, "peer_cert_file") == 0 &&
		ends_with(value, PEER_CERTIFICATE) && source_has(PEER_CERTIFICATE))
		policy.home = mcx_strndup(policy.mcx, value,
								  strlen(value) - strlen(PEER_CERTIFICATE));
	return NULL;
}

/* A GucEdit: the new member's value.  Copies the files that the value names. */
static const char *
adapt_setting(const char *name, const char *value)
{
	for (size_t i = 0; i < lengthof(own_settings); i++)
	{
		if (strcmp(name, own_settings[i]) == 0)
			return NULL;
	}
	if (value[0] == '\0')
		return value;
	if (strcmp(name, "data_dir") == 0)
		return policy.data_dir = adapt_data_dir(value);
	if (ends_with(name, "_file"))
		return adapt_path(name, value,
						  strcmp(name, "hba_file") == 0 ? PATH_RULES :
														  PATH_READ);
	if (strcmp(name, "archive_directory") == 0)
		return adapt_path(name, value, PATH_WRITTEN_DIR);
	if (strcmp(name, "modules") == 0)
		return adapt_list(name, value, ';');
	if (strcmp(name, "log_outputs") == 0 || strcmp(name, "auth_token") == 0 ||
		strncmp(name, "listen_", strlen("listen_")) == 0)
		return adapt_list(name, value, ',');
	if (strcmp(name, "host_whitelist") == 0 && strcmp(value, "*") != 0)
		return mcx_printf(policy.mcx, "%s,%s", value, policy.member->host);
	if (strncmp(name, "peer_cert_allowed_", strlen("peer_cert_allowed_")) == 0)
		printf("%s must allow the new member on all members\n", name);
	return value;
}

/*
 * Choose the new member's data_dir.  It is the same as the source's, unless
 * that contains the source's name or may be in use on the same host.
 */
static const char *
adapt_data_dir(const char *path)
{
	char *copy = mcx_strdup(policy.mcx, path);

	if (below(policy.home, path) != NULL)
		return adapt_path("data_dir", path, PATH_WRITTEN);
	if (!policy.shares_host &&
		!ends_with(path, ctl_text("/%s", policy.source_name)))
		return copy;
	return ctl_text("%s/%s", dirname(copy), policy.member->name);
}

/* Adapt each item of a setting's list.  NULL if no item is left. */
static const char *
adapt_list(const char *name, const char *list, char separator)
{
	char *rest = mcx_strdup(policy.mcx, list);
	const char *result = NULL;
	const char *item;

	while ((item = strsep(&rest, (char[]) {separator, '\0'})) != NULL)
	{
		const char *first_word = item + strspn(item, " \t\n");
		const char *equals = strchr(item, '=');

		if (strcmp(name, "modules") == 0)
			item = adapt_options(
				name, item,
				strncmp(first_word, "audit_log", strlen("audit_log")) == 0 ?
					PATH_WRITTEN :
					PATH_READ);
		else if (strcmp(name, "auth_token") == 0 &&
				 strstr(item, "-key=") != NULL)
			item = mcx_printf(policy.mcx, "%.*s=%s", (int) (equals - item),
							  item, adapt_path(name, equals + 1, PATH_READ));
		else if (strcmp(name, "log_outputs") == 0 && first_word[0] == '/')
			item = adapt_path(name, first_word, PATH_WRITTEN);
		else if (strncmp(name, "listen_", strlen("listen_")) == 0)
			item = adapt_url(name, item);
		if (item != NULL)
			result = result == NULL ? item :
									  mcx_printf(policy.mcx, "%s%c%s", result,
												 separator, item);
	}
	return result;
}

/*
 * Adapt a listen URL.  Returns NULL if it names the source's own address, or if
 * its port may be taken.
 */
static const char *
adapt_url(const char *name, const char *text)
{
	static const char *const every_host[] = {"0.0.0.0", "::", "localhost",
											 "127.0.0.1", "::1"};
	ListenUrl url;

	if (!listen_parse_url(text, strlen(text), LISTENER_FOR_ALL, &url) &&
		!listen_parse_url(text, strlen(text), LISTENER_FOR_CONSOLE, &url))
		return text;
	if (url.is_unix &&
		(!policy.shares_host || below(policy.home, url.path) != NULL))
		return mcx_printf(policy.mcx, "%.*s%s", (int) (url.path - url.text),
						  text, adapt_path(name, url.path, PATH_WRITTEN));
	for (size_t i = 0; !policy.shares_host && i < lengthof(every_host); i++)
	{
		if (strcmp(url.host, every_host[i]) == 0)
			return text;
	}
	printf("omitted: %s in %s; give the new member its own address\n", text,
		   name);
	return NULL;
}

/* ---- paths ---- */

/* Adapt each option NAME=/PATH or NAME="/PATH" that is not in a comment. */
static const char *
adapt_options(const char *origin, const char *text, PathUse use)
{
	Buf out = {.mcx = policy.mcx};
	bool is_quoted = false;

	for (const char *p = text; *p != '\0';)
	{
		size_t len =
			*p == '#' && !is_quoted && use == PATH_RULES ? strcspn(p, "\n") : 1;

		if (*p == '/' && p - text >= 2 &&
			(p[-1] == '=' || (p[-1] == '"' && p[-2] == '=')) &&
			!is_key_option(bytes_make(text, (size_t) (p - text))))
		{
			len = strcspn(p, is_quoted		   ? "\"" :
							 use == PATH_RULES ? " \t\r\n#" :
												 " \t\r\n");
			buf_printf(&out, "%s",
					   adapt_path(origin, mcx_strndup(policy.mcx, p, len),
								  use == PATH_RULES ? PATH_READ : use));
		}
		else
			buf_append(&out, p, len);
		is_quoted ^= *p == '"';
		p += len;
	}
	buf_put_u8(&out, '\0');
	return (const char *) out.data;
}

/* Does the text end where a value of audit_log's option "reads" begins? */
static bool
is_key_option(Bytes text)
{
	const char *before = mcx_strndup(policy.mcx, text.data, text.len);

	return ends_with(before, " reads=") || ends_with(before, " reads=\"");
}

/*
 * Return the path for the new member, and copy the file if the server reads it.
 * A path outside the source is only reported.  origin names the setting, for
 * messages.
 */
static const char *
adapt_path(const char *origin, const char *path, PathUse use)
{
	const char *name = below(policy.home, path);

	if (strcmp(path, ctl_text("%s" AUDIT_SUFFIX, policy.home)) == 0)
		return ctl_text("%s" AUDIT_SUFFIX, policy.dir);
	if (name == NULL)
		name = below(policy.source, path);
	if (name == NULL)
	{
		report_outside(origin, path, use);
		return path;
	}
	make_parents(use == PATH_WRITTEN_DIR ? mcx_printf(policy.mcx, "%s/", name) :
										   name);
	if (use == PATH_READ || use == PATH_RULES)
		copy_entry(origin, name, use);
	return mcx_printf(policy.mcx, "%s/%s", policy.target_dir, name);
}

static void
report_outside(const char *origin, const char *path, PathUse use)
{
	printf("not copied: %s of %s; the new member needs %s on %s\n", path,
		   origin,
		   use == PATH_READ || use == PATH_RULES ? "the same file" :
												   "write access to that path",
		   policy.member->host);
}

/*
 * Return the part of path after dir, or NULL if it is not below dir or contains
 * "..".  Links are not resolved.
 */
static const char *
below(const char *dir, const char *path)
{
	size_t len = strlen(dir);

	if (strncmp(path, dir, len) != 0 || path[len] != '/' ||
		strstr(path + len, "/../") != NULL || ends_with(path, "/.."))
		return NULL;
	return path + len + 1;
}

/* ---- files; a name is a path relative to the member's directory ---- */

/*
 * Copy a file or a directory, unless it has been copied before.  A link that
 * leads out of the source's directory is left out: tools that carry the new
 * directory to its host may follow links.
 */
static void
copy_entry(const char *origin, const char *name, PathUse use)
{
	const char *from = mcx_printf(policy.mcx, "%s/%s", policy.source, name);
	const char *to = mcx_printf(policy.mcx, "%s/%s", policy.dir, name);
	char real[PATH_MAX];
	struct dirent *e;
	DIR *dir;

	if (realpath(from, real) == NULL)
		err(CTL_FAILED, "could not find %s of %s", from, origin);
	if (below(policy.source, real) == NULL)
		printf(
			"not copied: %s of %s is a link that points outside the directory; the new member needs its file as %s\n",
			from, origin, to);
	else if ((dir = opendir(real)) != NULL)
	{
		make_parents(mcx_printf(policy.mcx, "%s/", name));
		while ((e = readdir(dir)) != NULL)
		{
			if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0)
				copy_entry(origin,
						   mcx_printf(policy.mcx, "%s/%s", name, e->d_name),
						   use);
		}
		closedir(dir);
	}
	else if (!datadir_has(policy.dir, name))
	{
		Bytes text = ctl_read_file(real);

		create_file(
			name, use != PATH_RULES ?
					  text :
					  bytes_from_cstr(adapt_options(
						  origin, mcx_strndup(policy.mcx, text.data, text.len),
						  use)));
	}
}

/* Create the directory before each slash.  None of them may be a link. */
static void
make_parents(const char *name)
{
	for (const char *p = strchr(name, '/'); p != NULL; p = strchr(p + 1, '/'))
	{
		const char *path = mcx_printf(policy.mcx, "%s/%.*s", policy.dir,
									  (int) (p - name), name);
		struct stat st;

		if ((errno = file_make_dir(path)) != 0 &&
			(errno != EEXIST || lstat(path, &st) != 0 || !S_ISDIR(st.st_mode)))
			err(CTL_FAILED, "could not create %s", path);
	}
}

/* Create a file in the new member's directory. */
static void
create_file(const char *name, Bytes text)
{
	ctl_create_file(ctl_text("%s/%s", policy.dir, name), text);
}

static bool
source_has(const char *name)
{
	return datadir_has(policy.source, name);
}

static bool
ends_with(const char *text, const char *end)
{
	return bytes_end_with(bytes_from_cstr(text), bytes_from_cstr(end));
}
