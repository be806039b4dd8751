/*
 * guc_print.c
 *    What is made from the list: help, sample file, manual.
 */
#include "server.h"

/* this layer and below */
#include "guc_internal.h"

static const char *flag_name(const GucEntry *entry, char *out, size_t size);
static const char *kind_name(const GucEntry *entry);
static void put_default(FILE *out, const GucEntry *entry, const char *quote);
static void put_bounds(FILE *out, const GucEntry *entry);
static void put_literal(FILE *out, const GucEntry *entry);

void
guc_print_help(FILE *out)
{
	char name[128];

	fprintf(
		out,
		"Usage: claviger [--flag=value ...]\n"
		"\n"
		"A key-value server that implements the etcd v3 API.  If the data directory is\n"
		"empty, the server creates a new cluster.\n"
		"\n"
		"  -h, --help    --version\n"
		"  --check             check whether the server would start with these settings,\n"
		"                      then exit without changing anything\n"
		"  --init-only         create the data directory, then exit\n"
		"  --print-sample      print a settings file that shows all defaults\n"
		"  --print-manual      print all settings and etcd's other flags as Markdown\n");
	for (size_t i = 0; i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];

		if (entry->kind == GUC_KIND_GROUP)
			fprintf(out, "\n%s:\n", entry->text);
		else if (entry->variable != NULL)
		{
			fprintf(out, "  --%s '", flag_name(entry, name, sizeof(name)));
			put_default(out, entry, "");
			fprintf(out, "'%s%s\n        %s\n",
					entry->unit[0] != '\0' ? " " : "", entry->unit,
					entry->text);
		}
	}
	fprintf(
		out,
		"\n"
		"Each flag can also be set in claviger.conf (with underscores) or in an\n"
		"environment variable, such as CLAVIGER_DATA_DIR or ETCD_DATA_DIR.  The command\n"
		"line has the highest precedence, followed by CLAVIGER_ variables, ETCD_\n"
		"variables and the file.  Other etcd flags are accepted with a warning, except\n"
		"for a few that would be unsafe to ignore.\n");
}

void
guc_print_sample(FILE *out)
{
	fprintf(
		out,
		"# claviger.conf: server settings, in libconfig syntax.\n"
		"#\n"
		"# Every setting is shown with its default value, commented out.  To change a\n"
		"# setting, remove the # and edit the value.  The command line and the\n"
		"# environment take precedence over this file.  After editing the file, run\n"
		"# clav_ctl reload.  Settings marked \"at start\" require a restart.\n");
	for (size_t i = 0; i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];

		if (entry->kind == GUC_KIND_GROUP)
			fprintf(out, "\n# ---- %s ----\n", entry->text);
		/* these two say where the file is */
		if (entry->variable == NULL || entry->variable == &guc_config_file ||
			entry->variable == &guc_data_dir)
			continue;
		fprintf(out, "\n# %s\n# (", entry->text);
		put_bounds(out, entry);
		fprintf(out, "; %s)\n#%s = ",
				entry->when == GUC_START ? "at start" : "reload", entry->name);
		put_literal(out, entry);
		fprintf(out, ";\n");
	}
}

void
guc_print_manual(FILE *out)
{
	char name[128];
	bool is_ignored_table = false;

	fprintf(
		out,
		"# Settings\n"
		"\n"
		"This chapter lists all server settings. It is generated from\n"
		"`src/include/utils/guclist.h` by `guc_print_manual()`; do not edit it.\n"
		"\n"
		"A setting can be specified in the following places, in order of precedence:\n"
		"\n"
		"1. On the command line, with hyphens in place of the underscores, as in\n"
		"   `--data-dir D`.\n"
		"2. In the environment, as in `CLAVIGER_DATA_DIR` or, with lower precedence,\n"
		"   `ETCD_DATA_DIR`.\n"
		"3. In the settings file, in libconfig syntax, as in `data_dir = \"D\";`. The\n"
		"   server reads the file named by `config_file`, or by default `claviger.conf`\n"
		"   in the data directory.\n"
		"\n"
		"Times accept the units `ms`, `s`, `m` and `h`. Sizes accept `kB`, `MB`, `GB`,\n"
		"`KiB`, `MiB` and `GiB`. A number without a unit is interpreted in the unit that\n"
		"is listed for the setting.\n"
		"\n"
		"Changes to settings marked *reload* take effect when you run `clav_ctl reload`.\n"
		"Settings marked *start* require a restart. If any setting is invalid, a reload\n"
		"changes nothing.\n");
	for (size_t i = 0; i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];

		if (entry->kind == GUC_KIND_GROUP)
			fprintf(
				out,
				"\n"
				"## %s\n"
				"\n"
				"| Setting | Default | Unit or type, range | When | Description |\n"
				"|---|---|---|---|---|\n",
				entry->text);
		if (entry->variable == NULL)
			continue;
		fprintf(out, "| `%s` | ", entry->name);
		put_default(out, entry, "`");
		fprintf(out, " | ");
		put_bounds(out, entry);
		fprintf(out, " | %s | %s |\n",
				entry->when == GUC_START ? "start" : "reload", entry->text);
	}
	for (size_t i = 0; i < guc_nentries; i++)
	{
		const GucEntry *entry = &guc_entries[i];

		if (entry->kind < GUC_KIND_IGNORED || entry->kind == GUC_KIND_GROUP)
			continue;
		if (!is_ignored_table)
			fprintf(
				out,
				"\n"
				"## Other flags\n"
				"\n"
				"The server also recognizes the following flags of etcd and of earlier Claviger\n"
				"releases. A flag marked \"same as\" is an alias for a Claviger setting. The others\n"
				"have no effect and cause a warning, except for `--discovery`,\n"
				"`--discovery-token`, `--discovery-endpoints` and `--proxy`. These would be\n"
				"unsafe to ignore, so the server refuses to start unless their value is empty,\n"
				"`off` or `false`.\n"
				"\n"
				"| Flag | Notes |\n"
				"|---|---|\n");
		is_ignored_table = true;
		fprintf(out, "| `--%s` | %s%s%s |\n",
				flag_name(entry, name, sizeof(name)),
				entry->kind == GUC_KIND_ALIAS ? "same as `" : "", entry->text,
				entry->kind == GUC_KIND_ALIAS ? "`" : "");
	}
}

/* The name of a setting with hyphens for underscores; returns out. */
static const char *
flag_name(const GucEntry *entry, char *out, size_t size)
{
	snprintf(out, size, "%s", entry->name);
	for (char *p = out; *p != '\0'; p++)
	{
		if (*p == '_')
			*p = '-';
	}
	return out;
}

static const char *
kind_name(const GucEntry *entry)
{
	if (entry->kind == GUC_KIND_STRING)
		return "string";
	if (entry->kind == GUC_KIND_BOOL)
		return "true or false";
	return entry->unit[0] != '\0' ? entry->unit : "number";
}

static void
put_default(FILE *out, const GucEntry *entry, const char *quote)
{
	if (entry->kind == GUC_KIND_INT)
		fprintf(out, "%s%" PRId64 "%s", quote, entry->int_default, quote);
	else if (entry->kind == GUC_KIND_BOOL)
		fprintf(out, "%s%s%s", quote, entry->bool_default ? "true" : "false",
				quote);
	else if (entry->string_default[0] != '\0')
		fprintf(out, "%s%s%s", quote, entry->string_default, quote);
}

/* "ms, 1 to 50000" */
static void
put_bounds(FILE *out, const GucEntry *entry)
{
	fprintf(out, "%s", kind_name(entry));
	if (entry->kind != GUC_KIND_INT || entry->min == INT64_MIN)
		return;
	if (entry->max == INT64_MAX)
		fprintf(out, ", %" PRId64 " or more", entry->min);
	else
		fprintf(out, ", %" PRId64 " to %" PRId64, entry->min, entry->max);
}

/* Print the default of a setting in libconfig's syntax. */
static void
put_literal(FILE *out, const GucEntry *entry)
{
	const char *quote = entry->kind == GUC_KIND_STRING ? "\"" : "";

	fprintf(out, "%s", quote);
	put_default(out, entry, "");
	fprintf(out, "%s", quote);
	/* libconfig wants the suffix beyond 32 bits */
	if (entry->kind == GUC_KIND_INT &&
		(entry->int_default > INT32_MAX || entry->int_default < INT32_MIN))
		fprintf(out, "L");
}
