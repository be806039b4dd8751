/*
 * etcdconfig.c
 *    Reads the configuration of an etcd member, for the option --etcd-config.
 *
 * The server's own code interprets the settings, because it accepts all that
 * etcd does.  This file only turns a list of words into a command line and an
 * environment for it.  A word that it cannot place is an error, since it might
 * stand for a restriction.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <libgen.h>
#include <unistd.h>

/* lib and utils */
#include "lib/file_utils.h"
#include "utils/elog.h"
#include "utils/guc.h"

/* this layer and below */
#include "net/tls/tls.h"

/* this program */
#include "etcdconfig.h"

#define MAX_CONFIG_BYTES (1024 * 1024)
#define VARIABLE_PREFIX "ETCD_"
/* in /etc/default/etcd: the flags that Debian's unit passes */
#define DEBIAN_FLAGS "DAEMON_ARGS="

/* both lists end with NULL */
typedef struct Invocation
{
	char **argv;
	int argc;
	char **environment;
	int nvariables;
} Invocation;

static void take_text(const char *path, char *text, size_t len,
					  Invocation *etcd);
static char *take_words(const char *path, char *text, size_t len,
						bool may_name_program, Invocation *etcd);
static char *next_shell_word(const char *path, char **rest);
static const char *find_file(const char *config, const char *path,
							 MemContext *mcx);
static Bytes read_named_file(const char *config, const char *path,
							 MemContext *mcx);
static Buf read_text(const char *path, size_t max_bytes, MemContext *mcx);

EtcdConfig
etcdconfig_load(const char *path, MemContext *mcx)
{
	Buf text =
		path != NULL ? read_text(path, MAX_CONFIG_BYTES, mcx) : (Buf) {0};
	Invocation etcd = {.argv = mcx_alloc0(mcx, (text.len + 3) * sizeof(char *)),
					   .environment =
						   mcx_alloc0(mcx, (text.len + 1) * sizeof(char *))};
	char **own_environment = environ;
	EtcdConfig config = {0};
	char error[1024];
	bool is_loaded;

	etcd.argv[etcd.argc++] = mcx_strdup(mcx, "etcd");
	if (text.len > 0 && guc_is_yaml((char *) text.data))
		etcd.argv[etcd.argc++] = mcx_printf(mcx, "--config-file=%s", path);
	else if (path != NULL)
		take_text(path, (char *) text.data, text.len, &etcd);
	environ = etcd.environment;
	is_loaded = guc_peek_for_etcd(etcd.argc, etcd.argv, error, sizeof(error));
	environ = own_environment;
	if (!is_loaded)
		elog_fatal("could not read etcd's configuration: %s", error);

	/* without a certificate file, etcd makes its own and ignores the CA */
	config.checks_peers =
		guc_peer_cert_file[0] != '\0' && guc_peer_trusted_ca_file[0] != '\0';
	if (guc_cert_file[0] == '\0')
		return config;
	config.requires_certificate =
		guc_trusted_ca_file[0] != '\0' || guc_client_cert_auth;
	config.trusted_cas = read_named_file(path, guc_trusted_ca_file, mcx);
	config.revocation_list = read_named_file(path, guc_client_crl_file, mcx);
	if (config.checks_peers && config.trusted_cas.len > 0 &&
		guc_peer_cert_allowed_cn[0] == '\0' &&
		guc_peer_cert_allowed_hostname[0] == '\0')
	{
		const char *peer_ca = find_file(path, guc_peer_trusted_ca_file, mcx);

		config.may_take_clients_for_peers =
			access(peer_ca, R_OK) != 0 ||
			tls_authorities_overlap(peer_ca,
									find_file(path, guc_trusted_ca_file, mcx));
	}
	return config;
}

/* Read a file that is not YAML.  An empty one must not pass for a lax etcd. */
static void
take_text(const char *path, char *text, size_t len, Invocation *etcd)
{
	char *flags = take_words(path, text, len, true, etcd);

	if (flags != NULL)
		(void) take_words(path, flags, strlen(flags), false, etcd);
	if (etcd->argc == 1 && etcd->nvariables == 0)
		elog_fatal_hint(
			NULL,
			"If etcd really runs with its defaults, write --name=default into that file.",
			"\"%s\" contains no setting of etcd", path);
}

/*
 * Sort the words of a text into flags and variables, and return the last value
 * of DAEMON_ARGS, or NULL.  The text is changed, and the words point into it.
 * If it has zero bytes, they separate the words, and it may have the variables
 * of a whole environment.
 */
static char *
take_words(const char *path, char *text, size_t len, bool may_name_program,
		   Invocation *etcd)
{
	char *debian_flags = NULL;
	const bool is_from_proc = strlen(text) < len;
	char *rest = text;
	bool is_value = false;

	for (; rest < text + len; may_name_program = false)
	{
		char *word = is_from_proc ? rest : next_shell_word(path, &rest);

		if (is_from_proc)
			rest += strlen(word) + 1;
		if (word == NULL)
			break;
		if (is_value || word[0] == '-')
			etcd->argv[etcd->argc++] = word;
		else if (bytes_has_prefix(bytes_from_cstr(word), VARIABLE_PREFIX))
			etcd->environment[etcd->nvariables++] = word;
		else if (!is_from_proc &&
				 bytes_has_prefix(bytes_from_cstr(word), DEBIAN_FLAGS))
			debian_flags = word + strlen(DEBIAN_FLAGS);
		else if (strchr(word, '=') != NULL ?
					 !is_from_proc :
					 !may_name_program && strcmp(word, "export") != 0)
			elog_fatal_hint(
				NULL,
				"Replace it with the flags or variables that it stands for, if any.",
				"etcd's configuration \"%s\": \"%.*s\" is neither a flag nor an " VARIABLE_PREFIX
				" variable",
				path, (int) strcspn(word, "="), word);
		is_value = !is_value && word[0] == '-' && guc_flag_needs_value(word);
	}
	return debian_flags;
}

/*
 * Cut the next word out of *rest, or return NULL at the end.  Quotes, comments
 * and continued lines are understood as in a shell, but nothing is expanded.
 */
static char *
next_shell_word(const char *path, char **rest)
{
	char *in = *rest;
	char *word;
	char *out;
	char quote = '\0';

	while (isspace((unsigned char) *in) || *in == '#' ||
		   (in[0] == '\\' && in[1] == '\n'))
		in += *in == '#' ? strcspn(in, "\n") : 1;
	if (*in == '\0')
		return NULL;
	for (word = out = in;
		 *in != '\0' && (quote != '\0' || !isspace((unsigned char) *in)); in++)
	{
		if (quote == '\0' ? *in == '"' || *in == '\'' : *in == quote)
			quote = quote == '\0' ? *in : '\0';
		else if (in[0] == '\\' && in[1] == '\n')
			in++;
		else
			*out++ = *in;
	}
	if (quote != '\0')
		elog_fatal("etcd's configuration \"%s\": a quote is not closed", path);
	*rest = in + (*in != '\0');
	*out = '\0';
	return word;
}

/*
 * Where to read a file that a setting names.  A copy beside the configuration
 * comes first, because this machine may have an unrelated file at that path.
 */
static const char *
find_file(const char *config, const char *path, MemContext *mcx)
{
	const char *copy =
		mcx_printf(mcx, "%s/%s", dirname(mcx_strdup(mcx, config)),
				   basename(mcx_strdup(mcx, path)));

	return access(copy, F_OK) != 0 && access(path, F_OK) == 0 ? path : copy;
}

/* The contents of such a file; empty if the setting names none. */
static Bytes
read_named_file(const char *config, const char *path, MemContext *mcx)
{
	const char *found;
	Buf text;

	if (path[0] == '\0')
		return BYTES_EMPTY;
	found = find_file(config, path, mcx);
	if (access(found, F_OK) != 0)
		elog_fatal(
			"etcd's configuration \"%s\" names the file \"%s\"; copy it to \"%s\"",
			config, path, found);
	text = read_text(found, FILE_NO_LIMIT, mcx);
	return buf_bytes(&text);
}

/* A whole file, followed by a zero byte that does not count. */
static Buf
read_text(const char *path, size_t max_bytes, MemContext *mcx)
{
	Buf text = {.mcx = mcx};
	const int rc = file_read(path, max_bytes, &text);

	if (rc != 0)
		elog_fatal_errno(rc, "could not read \"%s\": %s", path,
						 file_read_strerror(rc));
	*buf_reserve(&text, 1) = '\0';
	return text;
}
