/*
 * guc_source.c
 *    Reads settings from the command line and from the environment.
 *
 * The command line follows Go's flag package, which etcd uses: one dash or two,
 * --flag=value or --flag value.  A boolean flag is --flag or --flag=value.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <unistd.h>

/* lib and utils */
#include "lib/buf.h"
#include "utils/elog.h"

/* this layer and below */
#include "guc_internal.h"

/*
 * variables with our prefix that are not settings: read by injection.c, elog.c,
 * clavsql and the tests' harness
 */
static const char *const not_settings[] = {
	"CLAVIGER_INJECT",	 ELOG_FOR_PEOPLE,	"CLAVIGER_USER",
	"CLAVIGER_PASSWORD", "CLAVIGER_BINDIR", "CLAVIGER_GUARD",
};

typedef struct Prefix
{
	const char *text;
	GucSource source;
} Prefix;

static const Prefix prefixes[] = {
	{"CLAVIGER_", GUC_SOURCE_ENV_CLAVIGER},
	{"ETCD_", GUC_SOURCE_ENV_ETCD},
};

static bool read_flag(GucDraft *draft, int argc, char *const *argv, int *i,
					  GucCommand *command);
static bool is_boolean(const GucEntry *entry);
static bool unknown_flag(GucDraft *draft, Bytes name);
static void read_variable(GucDraft *draft, const Prefix *prefix,
						  const char *assignment);
static const GucEntry *variable_entry(const Prefix *prefix,
									  const char *assignment);
static void give(GucDraft *draft, const GucEntry *entry, const char *text,
				 GucSource source, const char *where);
static bool is_not_a_setting(const char *name);

bool
guc_read_command_line(GucDraft *draft, int argc, char *const *argv,
					  GucCommand *command)
{
	int i = 1;

	while (i < argc && *command == GUC_RUN)
	{
		const char *arg = argv[i];
		bool is_end = strcmp(arg, "--") == 0;

		if (is_end && i + 1 == argc)
			break;
		if (is_end)
			arg = argv[i + 1];
		if (i == 1 &&
			(strcmp(arg, "gateway") == 0 || strcmp(arg, "grpc-proxy") == 0))
			return guc_draft_fail(
				draft,
				"this program has no %s; etcd's own works in front of Claviger: run \"etcd %s start --endpoints=...\", and see doc/applications/clients.md for the effect on permissions",
				arg, arg);
		if (is_end || arg[0] != '-' || arg[1] == '\0')
			return guc_draft_fail(draft, "\"%s\" is not a valid flag", arg);
		if (!read_flag(draft, argc, argv, &i, command))
			return false;
	}
	return true;
}

void
guc_read_environment(GucDraft *draft)
{
	for (size_t i = 0; i < lengthof(prefixes); i++)
	{
		for (char **var = environ; var != NULL && *var != NULL; var++)
		{
			if (strncmp(*var, prefixes[i].text, strlen(prefixes[i].text)) == 0)
				read_variable(draft, &prefixes[i], *var);
		}
	}
}

bool
guc_variable_is_setting(const char *assignment)
{
	for (size_t i = 0; i < lengthof(prefixes); i++)
	{
		if (variable_entry(&prefixes[i], assignment) != NULL)
			return true;
	}
	return false;
}

bool
guc_flag_needs_value(const char *flag)
{
	const GucEntry *entry =
		guc_lookup(bytes_from_cstr(flag + strspn(flag, "-")));

	return entry != NULL && !is_boolean(entry);
}

/* The strongest source comes first. */
const GucGiven *
guc_find_given(const GucDraft *draft, const GucEntry *entry)
{
	for (size_t i = 0; i < draft->ngiven; i++)
	{
		if (draft->given[i].entry == entry)
			return &draft->given[i];
	}
	return NULL;
}

bool
guc_take_given(GucDraft *draft)
{
	for (size_t i = 0; i < draft->ngiven; i++)
	{
		const GucGiven *given = &draft->given[i];
		bool ok =
			given->entry->variable == NULL ?
				guc_pass_over(draft, given->entry, given->text, given->where) :
				guc_draft_put(draft, given->entry, given->text, given->source,
							  given->where);

		if (!ok)
			return false;
	}
	return true;
}

/* config_file is given, since it named this file. */
bool
guc_drop_given(GucDraft *draft, const char *yaml_path)
{
	const GucGiven *file = NULL;
	Buf names;

	Assert(draft->ngiven > 0);
	buf_init(&names, draft->mcx);
	for (size_t i = 0; i < draft->ngiven; i++)
	{
		const GucGiven *given = &draft->given[i];

		if (given->entry->variable == &guc_config_file)
			file = guc_find_given(draft, given->entry);
		else
			buf_printf(&names, "%s%s (%s)", names.len == 0 ? "" : ", ",
					   given->entry->name, given->where);
	}
	buf_put_u8(&names, '\0');
	if (names.len > 1 && !draft->is_reload)
		elog_write(
			LOG_LEVEL_WARNING, NULL,
			"Move them into the file, or convert the file to claviger.conf syntax (name = value;), which can be combined with flags and environment variables.",
			"%s is YAML, so flags and environment variables are ignored, as with etcd: %s",
			yaml_path, (const char *) names.data);
	return guc_draft_put(draft, file->entry, file->text, file->source,
						 file->where);
}

bool
guc_pass_over(GucDraft *draft, const GucEntry *entry, const char *value,
			  const char *where)
{
	Assert(entry->variable == NULL);
	if (entry->kind == GUC_KIND_REFUSED || entry->kind == GUC_KIND_REFUSED_BOOL)
		return guc_is_unset_value(value) ||
			   guc_draft_fail(draft, "%s: setting \"%s\" is refused: %s", where,
							  entry->name, entry->text);
	if (!draft->is_reload)
		elog_write(LOG_LEVEL_WARNING, entry->text, NULL,
				   "%s: setting \"%s\" is accepted and ignored", where,
				   entry->name);
	return true;
}

bool
guc_is_unset_value(const char *value)
{
	bool is_on;

	return value != NULL && (value[0] == '\0' || strcmp(value, "off") == 0 ||
							 (guc_parse_bool(value, &is_on) && !is_on));
}

/* Read one flag and its value. *i moves behind them. */
static bool
read_flag(GucDraft *draft, int argc, char *const *argv, int *i,
		  GucCommand *command)
{
	const char *arg = argv[(*i)++];
	const char *text = arg + (arg[1] == '-' ? 2 : 1);
	const char *value = strchr(text, '=');
	Bytes name = bytes_make(text, value == NULL ? strlen(text) :
												  (size_t) (value - text));
	const GucEntry *entry;

	if (bytes_equal_cstr(name, "help") || bytes_equal_cstr(name, "h"))
	{
		*command = GUC_SHOW_HELP;
		return true;
	}
	if (bytes_equal_cstr(name, "version"))
	{
		bool is_wanted = true;

		if (value != NULL && !guc_parse_bool(value + 1, &is_wanted))
			return guc_draft_fail(draft, "command line: flag \"--version\" "
										 "takes true or false");
		if (is_wanted)
			*command = GUC_SHOW_VERSION;
		return true;
	}
	entry = guc_lookup(name);
	if (entry == NULL)
		return unknown_flag(draft, name);
	if (value != NULL)
		value++;
	else if (is_boolean(entry))
		value = "true";
	else if (*i < argc)
		value = argv[(*i)++];
	else
		return guc_draft_fail(
			draft, "command line: flag \"%s\" requires a value", arg);
	give(draft, entry, value, GUC_SOURCE_COMMAND_LINE, "command line");
	return true;
}

/*
 * Remember a value until it is known whether it counts.  Of a repeated flag
 * only the last value is kept.
 */
static void
give(GucDraft *draft, const GucEntry *entry, const char *text, GucSource source,
	 const char *where)
{
	size_t size = draft->ngiven * sizeof(*draft->given);

	Assert(entry != NULL && text != NULL);
	for (size_t i = 0; i < draft->ngiven; i++)
	{
		if (draft->given[i].entry == entry && draft->given[i].source == source)
		{
			draft->given[i] = (GucGiven) {entry, text, source, where};
			return;
		}
	}
	draft->given =
		mcx_grow(draft->mcx, draft->given, size, size + sizeof(*draft->given));
	draft->given[draft->ngiven++] = (GucGiven) {entry, text, source, where};
}

/* Can the flag stand without a value? */
static bool
is_boolean(const GucEntry *entry)
{
	return entry->kind == GUC_KIND_BOOL ||
		   entry->kind == GUC_KIND_IGNORED_BOOL ||
		   entry->kind == GUC_KIND_REFUSED_BOOL;
}

/* The message has the words of Go's flag package. */
static bool
unknown_flag(GucDraft *draft, Bytes name)
{
	const char *closest = guc_closest_name(name, draft->mcx);
	char *flag;

	if (closest == NULL)
		return guc_draft_fail(draft,
							  "flag provided but not defined: -%.*s; "
							  "see --help",
							  (int) name.len, name.data);
	flag = mcx_strdup(draft->mcx, closest);
	for (char *p = flag; *p != '\0'; p++)
	{
		if (*p == '_')
			*p = '-';
	}
	return guc_draft_fail(draft,
						  "flag provided but not defined: -%.*s; did you "
						  "mean \"--%s\"?",
						  (int) name.len, name.data, flag);
}

/*
 * Read NAME=value with one of our prefixes.  An empty value counts as absent,
 * as in etcd.  An unknown name only gives a warning, because other programs
 * use the environment too.
 */
static void
read_variable(GucDraft *draft, const Prefix *prefix, const char *assignment)
{
	const char *equals = strchr(assignment, '=');
	const GucEntry *entry = variable_entry(prefix, assignment);
	char *variable;

	if (equals == NULL || equals[1] == '\0')
		return;
	variable =
		mcx_strndup(draft->mcx, assignment, (size_t) (equals - assignment));
	if (is_not_a_setting(variable))
		return;
	if (entry == NULL)
	{
		if (!draft->is_reload)
			elog_warning("environment variable %s is not a setting", variable);
		return;
	}
	give(draft, entry, equals + 1, prefix->source,
		 mcx_printf(draft->mcx, "environment variable %s", variable));
}

/* The setting that PREFIX_NAME=value sets, or NULL.  NAME is in upper case. */
static const GucEntry *
variable_entry(const Prefix *prefix, const char *assignment)
{
	char name[128];
	size_t len = 0;

	if (strncmp(assignment, prefix->text, strlen(prefix->text)) != 0)
		return NULL;
	for (const char *p = assignment + strlen(prefix->text); *p != '='; p++)
	{
		if (*p == '\0' || *p == '-' || islower((unsigned char) *p) ||
			len == sizeof(name))
			return NULL;
		name[len++] = (char) tolower((unsigned char) *p);
	}
	return guc_lookup(bytes_make(name, len));
}

static bool
is_not_a_setting(const char *name)
{
	for (size_t i = 0; i < lengthof(not_settings); i++)
	{
		if (strcmp(name, not_settings[i]) == 0)
			return true;
	}
	return false;
}
