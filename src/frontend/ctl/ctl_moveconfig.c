/*
 * ctl_moveconfig.c
 *    clav_ctl move-config: moves the configuration out of a data directory.
 *
 *  1. Copy the usual entries (guc_config_entries[]), and each other entry of
 *     the data directory that the settings or the HBA rules name.
 *  2. Write the settings, with the new paths, and then EXTERNAL_FILE.
 *  3. Remove the originals.
 *
 * Each step is durable before the next one begins, and accepts its own earlier
 * result, so the command can be repeated after a crash.  Paths are corrected in
 * the text of the files, which keeps the comments and also works for YAML.
 *
 * Root may run this in directories of the server's user, so no link in either
 * directory is followed.  No command of the settings is run.
 */
#include "server.h"

/* system */
#include <dirent.h>
#include <fcntl.h>
#include <libgen.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "lib/array.h"
#include "lib/file_utils.h"
#include "lib/pathwalk.h"
#include "utils/guc.h"
#include "utils/gucsystem.h"
#include "utils/mmgr.h"

/* this layer and below */
#include "authn/hba/hba.h"
#include "raftworker/bootstrap/datadir.h"

/* this program */
#include "../common/configdir.h"
#include "ctl.h"
#include "ctl_pem.h"

#define ORIGINAL_FILE SETTINGS_FILE ".orig"
#define TEMPORARY_FILE ".move-config.tmp"
#define PEM_KEY "PRIVATE KEY-----"
#define AUTO_TLS_DIR "fixtures/client"
/* what can precede a path in a text, and what can follow one of its names */
#define BEFORE_PATH " \t\"'=,<(["
#define AFTER_NAME " \t\r\n\"'\\/,;|)]#"

/* an open file or directory */
typedef struct Node
{
	const char *path;
	int fd;
	struct stat st;
} Node;

/* lives until the program ends */
static struct
{
	MemContext *mcx;
	Node data;
	Node config;
	const char *settings_name; /* in config */
	const char **names;		   /* the entries of data that move */
	uint32_t nnames;
	uint32_t names_cap;
	bool has_keys; /* a private key was among the files */
} move;

static void open_directories(const CtlOptions *options);
static Node make_directory(const char *path);
static const char *read_settings(struct stat *st);
static const char *fold_system_file(const char *text);
static const char *keep_alterable(const char *name, const char *value);
static const char *complete_settings(const char *text);
static void parse_settings(const char *text);
static bool names_data_dir(const char *text);
static void move_entries(const char *settings, const struct stat *st);
static void print_next_steps(void);
static const char *correct_paths(const char *text);
static size_t match_path(const char *text);
static bool match_entry(const char *text);
static void add_entry(const char *name);
static void copy_entry(const Node *from, const char *name, const Node *to,
					   const char *new_name);
static bool is_subset(const Node *dir, const Node *other);
static void remove_entry(const Node *dir, const char *name);
static void keep_private(struct stat *st);
static Node open_node(const Node *dir, const char *name);
static Node open_directory(const char *path);
static char **list_directory(const Node *dir);
static Bytes read_node(const Node *dir, const char *name, struct stat *st,
					   MemContext *mcx);
static const char *read_text(const Node *dir, const char *name,
							 struct stat *st);
static void write_node(const Node *dir, const char *name, Bytes contents,
					   const struct stat *st);
static bool set_attributes(int fd, const struct stat *st);

/* clav_ctl move-config -D DATA -C DIR.  Returns the exit status. */
int
ctl_move_config(const CtlOptions *options)
{
	const char *settings;
	struct stat st;
	char error[1024];

	if (options->data_dir == NULL || !options->has_config_dir ||
		options->nserver_args > 0)
	{
		fprintf(stderr,
				"usage: clav_ctl move-config -D DATA_DIR -C CONFIG_DIR\n");
		return CTL_USAGE;
	}
	move.mcx = mcx_create(NULL, "move");
	move.settings_name = basename(mcx_strdup(move.mcx, configdir_file()));
	open_directories(options);
	/* the result must not depend on the settings in this shell */
	clearenv();
	for (int i = 0; guc_config_entries[i] != NULL; i++)
		add_entry(guc_config_entries[i]);
	settings =
		complete_settings(correct_paths(fold_system_file(read_settings(&st))));
	parse_settings(settings);
	move_entries(settings, &st);
	print_next_steps();
	guc_data_dir = move.data.path;
	if (!guc_check_locations(false, error, sizeof(error)))
		ctl_fail("correct this by hand before you start the server: %s", error);
	return CTL_OK;
}

/* Open both directories, and keep servers out until the program ends. */
static void
open_directories(const CtlOptions *options)
{
	move.data = open_directory(ctl_absolute_path(options->data_dir));
	if (pathwalk_enters(options->config_dir, move.data.path) ||
		pathwalk_enters(".", move.data.path))
		ctl_fail(
			"the configuration directory and the working directory must be outside the data directory");
	if (datadir_has(move.data.path, LOCK_FILE) &&
		flock(open_node(&move.data, LOCK_FILE).fd, LOCK_EX | LOCK_NB) != 0)
		ctl_fail("a server is running on %s; stop it first", move.data.path);
	move.config = make_directory(ctl_absolute_path(options->config_dir));
}

/* Open a directory; create it and its parents for the owner of the data. */
static Node
make_directory(const char *path)
{
	const char *parent = dirname(mcx_strdup(move.mcx, path));
	Node dir;
	bool is_new;

	Assert(path[0] == '/');
	if (!ctl_exists(parent))
		close(make_directory(parent).fd);
	ctl_make_dir(path);
	dir = open_directory(path);
	/* an interrupted run may have created it */
	is_new = list_directory(&dir)[0] == NULL &&
			 (dir.st.st_mode & (S_IRWXG | S_IRWXO)) == 0;
	if (is_new && geteuid() == 0)
		must(fchown(dir.fd, move.data.st.st_uid, move.data.st.st_gid) == 0,
			 "set the owner of", path);
	must((errno = file_sync_dir(parent)) == 0 || errno == EACCES, "sync",
		 parent);
	return dir;
}

/* ---- settings ---- */

/*
 * The text of the server's settings, which may be in either directory or in
 * none.  st gets the owner and mode for the new file.
 */
static const char *
read_settings(struct stat *st)
{
	bool is_inside = datadir_has(move.data.path, SETTINGS_FILE);
	const char *text = "";

	if (datadir_has(move.config.path, move.settings_name))
	{
		text = read_text(&move.config, move.settings_name, st);
		if (!names_data_dir(text) && is_inside)
			ctl_fail(
				"both %s/" SETTINGS_FILE
				" and %s/%s exist; remove the one that the server does not use",
				move.data.path, move.config.path, move.settings_name);
		return text;
	}
	*st = move.data.st;
	st->st_mode = 0600;
	if (is_inside)
		text = read_text(&move.data, SETTINGS_FILE, st);
	keep_private(st);
	return text;
}

/*
 * Add the settings of ALTER SYSTEM to the text, and show them to the operator.
 * Release 1.0 wrote no tag on that file, and without a key none can be checked.
 */
static const char *
fold_system_file(const char *text)
{
	Buf system = {.mcx = move.mcx};
	Buf merged = {.mcx = move.mcx};
	char error[1024];
	Node file;

	if (!datadir_has(move.data.path, SYSTEM_FILE))
		return text;
	file = open_node(&move.data, SYSTEM_FILE);
	if (guc_is_yaml(text))
		ctl_fail(
			"the settings file is YAML; add the settings of %s to it, remove that file, and repeat this command",
			file.path);
	if (!guc_copy_file(ctl_text("/proc/self/fd/%d", file.fd), keep_alterable,
					   &system, error, sizeof(error)))
		ctl_fail("%s: %s", file.path, error);
	buf_put_u8(&system, '\0');
	printf("using these settings from %s:\n%s", file.path, system.data);
	guc_merge_texts(text, (const char *) system.data, &merged);
	return (const char *) merged.data;
}

/* A GucEdit that ends the program at a setting that may have been planted. */
static const char *
keep_alterable(const char *name, const char *value)
{
	if (!guc_is_alterable(name))
		ctl_fail(
			"%s/" SYSTEM_FILE
			" contains \"%s\", which ALTER SYSTEM cannot set; remove that setting, and repeat this command",
			move.data.path, name);
	return value;
}

/*
 * Name the data directory, and the files that the server has found there by
 * default.  Release 1.0 understands the result too.
 */
static const char *
complete_settings(const char *text)
{
	const char *dir = move.config.path;
	bool is_yaml = guc_is_yaml(text);
	Buf added = {.mcx = move.mcx};
	Buf result = {.mcx = move.mcx};

	if (!names_data_dir(text) && !is_yaml)
		buf_printf(&added, "data_dir = \"%s\";\n", move.data.path);
	if (guc_hba_file[0] == '\0' && datadir_has(move.data.path, HBA_FILE))
		buf_printf(&added, "hba_file = \"%s/" HBA_FILE "\";\n", dir);
	if (guc_ident_file[0] == '\0' && datadir_has(move.data.path, IDENT_FILE))
		buf_printf(&added, "ident_file = \"%s/" IDENT_FILE "\";\n", dir);
	if (guc_auto_tls && guc_cert_file[0] == '\0' &&
		datadir_has(move.data.path, AUTO_TLS_DIR))
		buf_printf(&added,
				   "auto_tls = false;\ncert_file = \"%s/" AUTO_TLS_DIR
				   "/cert.pem\";\n"
				   "key_file = \"%s/" AUTO_TLS_DIR "/key.pem\";\n",
				   dir, dir);
	if (added.len == 0)
		return text;
	buf_put_u8(&added, '\0');
	if (is_yaml)
		ctl_fail(
			"the settings file is YAML; add these settings to it, and repeat this command:\n%s",
			added.data);
	guc_merge_texts(text, (const char *) added.data, &result);
	return (const char *) result.data;
}

/* Load a text into the guc_ variables.  Ends the program after a mistake. */
static void
parse_settings(const char *text)
{
	char error[1024];

	if (!guc_peek_text(move.settings_name, text, error, sizeof(error)))
		ctl_fail("%s", error);
}

/* Parse a text: does it set data_dir?  Ends the program if to another one. */
static bool
names_data_dir(const char *text)
{
	parse_settings(text);
	if (guc_data_dir[0] != '\0' &&
		!pathwalk_is_same(guc_data_dir, move.data.path))
		ctl_fail("%s/%s belongs to the data directory %s", move.config.path,
				 move.settings_name, guc_data_dir);
	return guc_data_dir[0] != '\0';
}

/* The three steps.  The new settings are also in the guc_ variables. */
static void
move_entries(const char *settings, const struct stat *st)
{
	char path[PATH_MAX];
	const char *rules = "";
	const char *corrected = "";
	struct stat rules_st;
	struct stat marker_st = move.data.st;
	Node rules_dir = {.fd = -1};

	/* rules that are outside already may name files too */
	if (!pathwalk_enters(guc_hba_file, move.data.path) &&
		realpath(guc_hba_file, path) != NULL)
	{
		rules_dir = open_directory(dirname(mcx_strdup(move.mcx, path)));
		rules = read_text(&rules_dir, basename(path), &rules_st);
		corrected = correct_paths(rules);
	}
	/* the list grows when the rules are copied */
	for (uint32_t i = 0; i < move.nnames; i++)
		copy_entry(&move.data, move.names[i], &move.config,
				   strcmp(move.names[i], SETTINGS_FILE) == 0 ? ORIGINAL_FILE :
															   move.names[i]);
	if (strcmp(rules, corrected) != 0)
		write_node(&rules_dir, basename(path), bytes_from_cstr(corrected),
				   &rules_st);
	write_node(&move.config, move.settings_name, bytes_from_cstr(settings), st);
	marker_st.st_mode = 0600;
	write_node(&move.data, EXTERNAL_FILE, BYTES_EMPTY, &marker_st);

	/* claviger.conf goes first: release 1.0 would use it without its rules */
	add_entry(SYSTEM_FILE);
	for (uint32_t i = 0; i < move.nnames; i++)
	{
		remove_entry(&move.data, move.names[i]);
		must(fsync(move.data.fd) == 0, "sync", move.data.path);
		printf("moved %s\n", move.names[i]);
	}
}

/* Tell the operator what is left to do. */
static void
print_next_steps(void)
{
	const char *file = ctl_text("%s/%s", move.config.path, move.settings_name);

	printf(
		"the settings are in %s\n"
		"warning: the moved files were trusted as they are; if anyone else has had access to the volume, review them before you start the server\n",
		file);
	if (move.has_keys)
		printf(
			"replace the private keys that were on the volume: copies of the volume and its free blocks still contain them\n");
	printf(
		"correct the flags and environment variables that name moved files\n"
		"if a log, an audit log or an archive was moved, make sure that the server can write to it\n"
		"a log written by \"clav_ctl start -l\" is not moved; if it is in the data directory, move it yourself\n"
		"under systemd, add this line to /etc/default/claviger:\n"
		"  " CONFIG_FILE_VARIABLE "=%s\n"
		"otherwise, from now on start the server with:\n",
		file);
	if (strcmp(move.settings_name, SETTINGS_FILE) == 0)
		printf("  clav_ctl start -C %s -l %s.log\n", move.config.path,
			   move.data.path);
	else
		printf("  claviger --config-file %s\n", file);
}

/* ---- paths in a text ---- */

/*
 * Return the text with the new paths, and note the entries that it names.
 * Lines that begin with # stay as they are, and so do the URLs of sockets.
 */
static const char *
correct_paths(const char *text)
{
	Buf out = {.mcx = move.mcx};
	size_t len;

	for (const char *p = text; *p != '\0'; p += len)
	{
		bool begins_line = p == text || p[-1] == '\n';

		if (!begins_line && strchr(BEFORE_PATH, p[-1]) != NULL &&
			(len = match_path(p)) > 0)
			buf_printf(&out, "%s/", move.config.path);
		else
		{
			len = begins_line && p[strspn(p, " \t")] == '#' ? strcspn(p, "\n") :
															  1;
			buf_append(&out, p, len);
		}
	}
	buf_put_u8(&out, '\0');
	return (const char *) out.data;
}

/*
 * If the text begins with the path of an entry that moves, return the length of
 * its directory part; otherwise 0.  An interrupted run has corrected the paths
 * but left the entries, so the new path counts too.
 */
static size_t
match_path(const char *text)
{
	char dir[PATH_MAX] = "";
	size_t end = size_min(strcspn(text, "\"\n"), sizeof(dir) - 1);

	for (size_t i = 0; i < end; i++)
	{
		dir[i] = text[i];
		if (text[i] == '/' &&
			(pathwalk_is_same(dir, move.data.path) ||
			 pathwalk_is_same(dir, move.config.path)) &&
			match_entry(text + i + 1))
			return i + 1;
	}
	return 0;
}

/*
 * Note the entry with the longest name that begins the text, unless it is data.
 */
static bool
match_entry(const char *text)
{
	for (size_t len = size_min(strcspn(text, "/\"\n"), NAME_MAX); len > 0;
		 len--)
	{
		const char *name = mcx_strndup(move.mcx, text, len);

		if (strchr(AFTER_NAME, text[len]) == NULL ||
			!datadir_has(move.data.path, name))
			continue;
		if (strspn(name, ".") == len || datadir_is_data(name) ||
			strcmp(name, "member") == 0)
			return false;
		add_entry(name);
		return true;
	}
	return false;
}

/* Note an entry of the data directory once, if it exists.  Keeps the name. */
static void
add_entry(const char *name)
{
	for (uint32_t i = 0; i < move.nnames; i++)
	{
		if (strcmp(move.names[i], name) == 0)
			return;
	}
	array_reserve(move.mcx, move.names, move.names_cap, move.nnames + 1);
	if (datadir_has(move.data.path, name))
		move.names[move.nnames++] = name;
}

/* ---- files; each function ends the program after an error ---- */

/*
 * Copy a file or a tree durably.  An existing file must be equal to the copy.
 */
static void
copy_entry(const Node *from, const char *name, const Node *to,
		   const char *new_name)
{
	const char *path = ctl_text("%s/%s", to->path, new_name);
	Node source = open_node(from, name);

	if (to == &move.config)
		keep_private(&source.st);
	if (S_ISDIR(source.st.st_mode))
	{
		Node copy;

		must(mkdirat(to->fd, new_name, 0700) == 0 || errno == EEXIST, "create",
			 path);
		copy = open_node(to, new_name);
		for (char **child = list_directory(&source); *child != NULL; child++)
			copy_entry(&source, *child, &copy, *child);
		/* a directory that also has other files is the operator's */
		must((!is_subset(&copy, &source) ||
			  set_attributes(copy.fd, &source.st)) &&
				 fsync(copy.fd) == 0,
			 "write", path);
		close(copy.fd);
	}
	else
	{
		MemContext *mcx = mcx_create(NULL, "file");
		struct stat st;
		Bytes contents = read_node(from, name, &st, mcx);

		move.has_keys |= memmem(contents.data, contents.len, PEM_KEY,
								strlen(PEM_KEY)) != NULL ||
						 strstr(guc_auth_token, path) != NULL ||
						 strcmp(guc_encryption_key_file, path) == 0;
		if (strcmp(path, guc_hba_file) == 0)
			contents =
				bytes_from_cstr(correct_paths(read_text(from, name, &st)));
		if (!datadir_has(to->path, new_name))
			write_node(to, new_name, contents, &source.st);
		else if (!bytes_equal(contents, read_node(to, new_name, &st, mcx)))
			ctl_fail("%s exists and differs from %s; remove one of them", path,
					 source.path);
		mcx_destroy(mcx);
	}
	close(source.fd);
}

/* Does the other directory have an entry for each one of this directory? */
static bool
is_subset(const Node *dir, const Node *other)
{
	for (char **name = list_directory(dir); *name != NULL; name++)
	{
		if (!datadir_has(other->path, *name))
			return false;
	}
	return true;
}

/* Remove a file or a tree. */
static void
remove_entry(const Node *dir, const char *name)
{
	Node node = open_node(dir, name);
	bool is_dir = S_ISDIR(node.st.st_mode);

	if (is_dir)
	{
		for (char **child = list_directory(&node); *child != NULL; child++)
			remove_entry(&node, *child);
	}
	must(unlinkat(dir->fd, name, is_dir ? AT_REMOVEDIR : 0) == 0, "remove",
		 node.path);
	close(node.fd);
}

/*
 * The mode of the data directory may be all that protects an entry.  If the new
 * directory is more open, give such an entry to the server's user alone.
 */
static void
keep_private(struct stat *st)
{
	if ((move.config.st.st_mode & ~move.data.st.st_mode &
		 (S_IXGRP | S_IXOTH)) == 0 ||
		(st->st_mode & S_IRWXO) == 0)
		return;
	st->st_mode &= ~(mode_t) (S_IRWXG | S_IRWXO);
	st->st_uid = move.data.st.st_uid;
}

/* Open a directory, or a regular file that has no second name. */
static Node
open_node(const Node *dir, const char *name)
{
	Node node = {.path = ctl_text("%s/%s", dir->path, name)};
	int fd = openat(dir->fd, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);

	Assert(strchr(name, '/') == NULL);
	must(fd >= 0 && fstat(fd, &node.st) == 0, "open", node.path);
	if (!S_ISDIR(node.st.st_mode) &&
		(!S_ISREG(node.st.st_mode) || node.st.st_nlink != 1))
		ctl_fail(
			"%s is a link or a special file; if it is yours, replace it with a copy of its target",
			node.path);
	node.fd = open(ctl_text("/proc/self/fd/%d", fd), O_RDONLY | O_CLOEXEC);
	must(node.fd >= 0, "open", node.path);
	close(fd);
	return node;
}

/* Open a directory that the operator has named.  Keeps the path. */
static Node
open_directory(const char *path)
{
	Node node = {.path = path,
				 .fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};

	must(node.fd >= 0 && fstat(node.fd, &node.st) == 0, "open", path);
	return node;
}

/* The names in a directory, without "." and "..", and then NULL. */
static char **
list_directory(const Node *dir)
{
	struct dirent **entries;
	int n = scandirat(dir->fd, ".", &entries, NULL, alphasort);
	char **names;

	must(n >= 0, "read", dir->path);
	names = mcx_alloc0(move.mcx, ((size_t) n + 1) * sizeof(*names));
	for (int i = 0, used = 0; i < n; i++)
	{
		if (strcmp(entries[i]->d_name, ".") != 0 &&
			strcmp(entries[i]->d_name, "..") != 0)
			names[used++] = mcx_strdup(move.mcx, entries[i]->d_name);
		free(entries[i]);
	}
	free(entries);
	return names;
}

/* The contents of a file, and its status in st. */
static Bytes
read_node(const Node *dir, const char *name, struct stat *st, MemContext *mcx)
{
	Node file = open_node(dir, name);
	Buf contents = {.mcx = mcx};

	must((errno = file_read_fd(file.fd, FILE_NO_LIMIT, &contents)) == 0, "read",
		 file.path);
	close(file.fd);
	*st = file.st;
	return buf_bytes(&contents);
}

/* The same as a string. */
static const char *
read_text(const Node *dir, const char *name, struct stat *st)
{
	Bytes text = read_node(dir, name, st, move.mcx);

	if (memchr(text.data, '\0', text.len) != NULL)
		ctl_fail("%s/%s contains a zero byte", dir->path, name);
	return mcx_strndup(move.mcx, text.data, text.len);
}

/*
 * Create or replace a file atomically and durably, with the attributes in st.
 */
static void
write_node(const Node *dir, const char *name, Bytes contents,
		   const struct stat *st)
{
	const char *path = ctl_text("%s/%s", dir->path, name);
	int fd;

	(void) unlinkat(dir->fd, TEMPORARY_FILE, 0);
	fd = openat(dir->fd, TEMPORARY_FILE,
				O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	must(fd >= 0 && (errno = file_write_all(fd, contents)) == 0 &&
			 set_attributes(fd, st) && fsync(fd) == 0 && close(fd) == 0 &&
			 renameat(dir->fd, TEMPORARY_FILE, dir->fd, name) == 0 &&
			 fsync(dir->fd) == 0,
		 "write", path);
}

/* Set the mode without set-id bits, and the owner if this user may do so. */
static bool
set_attributes(int fd, const struct stat *st)
{
	return (fchown(fd, st->st_uid, st->st_gid) == 0 || geteuid() != 0) &&
		   fchmod(fd, st->st_mode & ACCESSPERMS) == 0;
}
