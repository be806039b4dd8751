/*
 * guc_etcd.c
 *    Turns values with which etcd starts into valid values of the settings.
 *
 * etcd checks few of its settings, and a command line with which it runs must
 * start this server too.  So values are adapted if they come from a source that
 * etcd has: flags, the environment and YAML.  An alternative spelling is
 * replaced silently, and a different value with a warning.  A value that is not
 * adapted goes to the usual checks.  claviger.conf and ALTER SYSTEM are strict.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <math.h>

/* lib and utils */
#include "lib/units.h"
#include "utils/elog.h"

/* this layer and below */
#include "guc_internal.h"

/* numbers whose range is narrower here than in etcd */
static const struct
{
	const char *name;
	bool zero_is_default; /* and so is less than 0 */
} numbers[] = {
	{"auth_token_ttl", true},
	{"corrupt_check_time", false},
	{"grpc_keepalive_interval", false},
	{"grpc_keepalive_min_time", false},
	{"grpc_keepalive_timeout", false},
	{"max_concurrent_streams", true},
	{"max_learners", false},
	{"max_request_bytes", false},
	{"max_txn_ops", false},
	{"self_signed_cert_validity", false},
	{"snapshot_catchup_entries", false},
	{"warning_apply_duration", true},
	{"warning_unary_request_duration", true},
	{"watch_progress_notify_interval", true},
};

static const char *adapt_number(GucDraft *draft, const GucEntry *entry,
								const char *text, const char *where);
static const char *adapt_urls(MemContext *mcx, const char *text,
							  bool has_names);
static const char *replace(GucDraft *draft, const GucEntry *entry,
						   const char *text, const char *value,
						   const char *where);
static bool has_name(const GucEntry *entry, const char *name);

/*
 * Return the value to use for a setting that came from one of etcd's sources.
 * The result may be text itself, and still has to pass the usual checks.
 */
const char *
guc_etcd_adapt(GucDraft *draft, const GucEntry *entry, const char *text,
			   const char *where)
{
	bool is_log_word =
		has_name(entry, "log_level") || has_name(entry, "log_format");

	if (entry->kind == GUC_KIND_INT)
		return adapt_number(draft, entry, text, where);
	if (strstr(entry->name, "_urls") != NULL ||
		has_name(entry, "initial_cluster"))
		return adapt_urls(draft->mcx, text, has_name(entry, "initial_cluster"));
	if (text[0] == '\0' && (is_log_word || has_name(entry, "log_outputs") ||
							has_name(entry, "metrics") ||
							has_name(entry, "auto_compaction_mode") ||
							has_name(entry, "initial_cluster_state")))
		return entry->string_default;
	if (is_log_word)
		return strcasecmp(text, "dpanic") == 0 ? "panic" :
												 guc_lower(draft->mcx, text);
	if (has_name(entry, "metrics") && strcmp(text, "basic") != 0 &&
		strcmp(text, "extensive") != 0)
		return replace(draft, entry, text, "basic", where);
	/* simple tokens have no options, and etcd ignores them */
	if (has_name(entry, "auth_token") &&
		strncmp(text, "simple,", strlen("simple,")) == 0)
		return replace(draft, entry, "simple,...", "simple", where);
	return text;
}

/*
 * Replace a retention that failed the usual check with 0, if etcd would accept
 * it.  Returns whether it did so.
 *
 * etcd accepts any duration in both modes, and then counts its nanoseconds as
 * revisions.  A duration that is not valid here is negative or would never be
 * reached, so it turns automatic compaction off.
 */
bool
guc_etcd_adapt_retention(GucDraft *draft, const GucEntry *entry,
						 GucValue *value)
{
	int64_t ns;

	if (!guc_etcd_has_source(draft, value->source) ||
		!unit_parse(UNIT_TIME, value->string, &ns))
		return false;
	value->string = replace(draft, entry, value->string, "0", value->where);
	return true;
}

/*
 * Does etcd have this source of settings too (flags, the environment or YAML)?
 */
bool
guc_etcd_has_source(const GucDraft *draft, GucSource source)
{
	return source >= GUC_SOURCE_ENV_ETCD ||
		   (source == GUC_SOURCE_FILE && draft->is_yaml);
}

/*
 * Convert a number in Go's or YAML's notation to plain decimal, or return NULL.
 * Underscores and hexadecimal are accepted, and with allows_float so are whole
 * numbers such as 1e6.  A leading 0 does not mean octal.
 */
const char *
guc_etcd_number(MemContext *mcx, const char *text, bool allows_float)
{
	char *digits = mcx_strdup(mcx, text);
	char *end = digits;
	long double number;

	for (const char *p = text; *p != '\0'; p++)
	{
		if (*p != '_')
			*end++ = *p;
	}
	*end = '\0';
	if (!isdigit((unsigned char) text[text[0] == '-' || text[0] == '+']))
		return NULL;
	if (strpbrk(digits, "xX") != NULL || strpbrk(digits, ".eE") == NULL)
	{
		long long whole;

		errno = 0;
		whole = strtoll(digits, &end, strpbrk(digits, "xX") != NULL ? 16 : 10);
		return *end != '\0' || errno != 0 ? NULL :
											mcx_printf(mcx, "%lld", whole);
	}
	number = strtold(digits, &end);
	return allows_float && *end == '\0' && number == floorl(number) &&
				   fabsl(number) < 1e21L ?
			   mcx_printf(mcx, "%.0Lf", number) :
			   NULL;
}

/*
 * Normalize a number, and clamp it to our range if the setting is in numbers[].
 */
static const char *
adapt_number(GucDraft *draft, const GucEntry *entry, const char *text,
			 const char *where)
{
	const char *decimal = guc_etcd_number(draft->mcx, text, false);
	GucEntry unbounded = *entry;
	char reason[256];
	int64_t number;
	size_t i = 0;

	if (decimal != NULL)
		text = decimal;
	while (i < lengthof(numbers) && !has_name(entry, numbers[i].name))
		i++;
	if (i == lengthof(numbers))
		return text;
	unbounded.min = INT64_MIN;
	unbounded.max = INT64_MAX;
	if (!guc_parse_int(&unbounded, text, &number, reason, sizeof(reason)))
	{
		/* Go's unsigned numbers have one bit more */
		if (text[0] == '\0' || text[strspn(text, "0123456789")] != '\0')
			return text;
		number = INT64_MAX;
	}
	if (number <= 0 && numbers[i].zero_is_default)
		return mcx_printf(draft->mcx, "%" PRId64, entry->int_default);
	if (number >= entry->min && number <= entry->max)
		return text;
	return replace(draft, entry, text,
				   mcx_printf(draft->mcx, "%" PRId64 "%s%s",
							  number < entry->min ? entry->min : entry->max,
							  entry->unit[0] != '\0' ? " " : "", entry->unit),
				   where);
}

/*
 * Normalize a list of URLs.  Go accepts a scheme in any case, and unix:PATH
 * without the two slashes.  An item of initial_cluster has "name=" before its
 * URL, and may be empty.
 */
static const char *
adapt_urls(MemContext *mcx, const char *text, bool has_names)
{
	char *rest = guc_trim_list(mcx, text);
	Buf list = {.mcx = mcx};
	char *item;

	while ((item = strsep(&rest, ",")) != NULL)
	{
		char *url = has_names ? strchrnul(item, '=') : item;
		char *colon = strchr(url, ':');

		if (has_names && item[0] == '\0')
			continue;
		if (colon == NULL)
			return text;
		for (char *p = url; p < colon; p++)
			*p = (char) tolower((unsigned char) *p);
		*colon = '\0';
		buf_printf(&list, ",%s:%s%s", item,
				   strncmp(url + has_names, "unix", 4) == 0 &&
						   strncmp(colon + 1, "//", 2) != 0 ?
					   "//" :
					   "",
				   colon + 1);
	}
	buf_put_u8(&list, '\0');
	/* a list of commas must not become the list of a member that is alone */
	return list.len == 1 ? text : (const char *) list.data + 1;
}

/* Warn that value takes the place of text, but not again on a reload. */
static const char *
replace(GucDraft *draft, const GucEntry *entry, const char *text,
		const char *value, const char *where)
{
	if (!draft->is_reload)
		elog_warning("%s: setting \"%s\": \"%s\" is not valid here; using %s",
					 where, entry->name, text, value);
	return value;
}

static bool
has_name(const GucEntry *entry, const char *name)
{
	return strcmp(entry->name, name) == 0;
}
