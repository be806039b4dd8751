/*
 * guc_check.c
 *    Checks settings: each by itself, and all together.
 *
 * A check of one value is a row in value_checks[].  The checks of values
 * together run once for each load or reload, on the whole draft.  A message
 * names the setting to change, and where it was given.
 */
#include "server.h"

/* system */
#include <ctype.h>
#include <fcntl.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <unistd.h>

/* lib and utils */
#include "utils/elog.h"

/* this layer and below */
#include "guc_internal.h"

/* the draft's value of a setting, by its name in the list */
#define VALUE(draft, name) value_of(draft, &guc_##name)

typedef bool (*ValueCheck)(GucDraft *draft, const GucEntry *entry,
						   GucValue *value);

static bool fail(GucDraft *draft, const GucValue *value, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));
static bool check_name(GucDraft *draft, const GucEntry *entry, GucValue *value);
static bool check_urls(GucDraft *draft, const GucEntry *entry, GucValue *value);
static bool check_initial_cluster(GucDraft *draft, const GucEntry *entry,
								  GucValue *value);
static bool check_cluster_state(GucDraft *draft, const GucEntry *entry,
								GucValue *value);
static bool check_etcd_version(GucDraft *draft, const GucEntry *entry,
							   GucValue *value);
static bool check_tls_version(GucDraft *draft, const GucEntry *entry,
							  GucValue *value);
static bool check_auth_token(GucDraft *draft, const GucEntry *entry,
							 GucValue *value);
static bool check_log_level(GucDraft *draft, const GucEntry *entry,
							GucValue *value);
static bool check_metrics(GucDraft *draft, const GucEntry *entry,
						  GucValue *value);
static bool check_log_format(GucDraft *draft, const GucEntry *entry,
							 GucValue *value);
static bool check_password_encryption(GucDraft *draft, const GucEntry *entry,
									  GucValue *value);
static bool check_log_outputs(GucDraft *draft, const GucEntry *entry,
							  GucValue *value);

static const struct
{
	const void *variable;
	ValueCheck check;
} value_checks[] = {
	{&guc_name, check_name},
	{&guc_listen_client_urls, check_urls},
	{&guc_listen_client_http_urls, check_urls},
	{&guc_listen_metrics_urls, check_urls},
	{&guc_listen_peer_urls, check_urls},
	{&guc_advertise_client_urls, check_urls},
	{&guc_initial_advertise_peer_urls, check_urls},
	{&guc_initial_cluster, check_initial_cluster},
	{&guc_initial_cluster_state, check_cluster_state},
	{&guc_emulated_etcd_version, check_etcd_version},
	{&guc_tls_min_version, check_tls_version},
	{&guc_tls_max_version, check_tls_version},
	{&guc_auth_token, check_auth_token},
	{&guc_log_level, check_log_level},
	{&guc_metrics, check_metrics},
	{&guc_log_format, check_log_format},
	{&guc_password_encryption, check_password_encryption},
	{&guc_log_outputs, check_log_outputs},
};

static bool check_discovery(GucDraft *draft);
static bool check_timers(GucDraft *draft);
static bool check_http_urls(GucDraft *draft);
static bool settle_advertised_urls(GucDraft *draft);
static bool settle_feature_gates(GucDraft *draft);
static bool check_compaction(GucDraft *draft);
static bool check_certificates(GucDraft *draft);
static bool check_client_certificates(GucDraft *draft);
static bool check_tls_versions(GucDraft *draft);
static bool check_argon2(GucDraft *draft);
static bool check_encryption(GucDraft *draft);

static GucValue *value_of(const GucDraft *draft, const void *variable);
static const GucEntry *entry_of(const GucDraft *draft, const GucValue *value);

bool
guc_check_value(GucDraft *draft, const GucEntry *entry)
{
	for (size_t i = 0; i < lengthof(value_checks); i++)
	{
		if (value_checks[i].variable == entry->variable &&
			!value_checks[i].check(draft, entry, guc_draft_value(draft, entry)))
			return false;
	}
	return true;
}

bool
guc_check_together(GucDraft *draft)
{
	return check_discovery(draft) && check_timers(draft) &&
		   check_http_urls(draft) && settle_advertised_urls(draft) &&
		   settle_feature_gates(draft) && check_compaction(draft) &&
		   check_certificates(draft) && check_client_certificates(draft) &&
		   check_tls_versions(draft) && check_argon2(draft) &&
		   check_encryption(draft);
}

bool
guc_check_files(GucDraft *draft)
{
	const GucValue *files[] = {
		VALUE(draft, cert_file),
		VALUE(draft, key_file),
		VALUE(draft, trusted_ca_file),
		VALUE(draft, client_crl_file),
	};

	for (size_t i = 0; i < lengthof(files); i++)
	{
		const char *path = files[i]->string;
		struct stat st;
		int fd;

		if (path[0] == '\0')
			continue;
		fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
		if (fd < 0)
			return fail(draft, files[i], "cannot read \"%s\": %s", path,
						strerror(errno));
		if (fstat(fd, &st) < 0 || !S_ISREG(st.st_mode))
		{
			close(fd);
			return fail(draft, files[i], "\"%s\" is not a regular file", path);
		}
		close(fd);
	}
	return true;
}

/*
 * Write the message for a value: where it was given, its setting, the
 * reason.  Returns false.
 */
static bool
fail(GucDraft *draft, const GucValue *value, const char *fmt, ...)
{
	char reason[512];
	va_list args;

	va_start(args, fmt);
	vsnprintf(reason, sizeof(reason), fmt, args);
	va_end(args);
	return guc_draft_fail(draft, "%s: setting \"%s\": %s", value->where,
						  entry_of(draft, value)->name, reason);
}

/* ---- each by itself ---- */

/* Check the name of this member. */
static bool
check_name(GucDraft *draft, const GucEntry *entry, GucValue *value)
{
	if (value->string[0] == '\0')
		return fail(draft, value, "must not be empty");
	/* they separate the names in initial_cluster */
	if (strpbrk(value->string, "=,") != NULL)
		return fail(draft, value, "must not contain '=' or ','");
	for (const char *p = value->string; *p != '\0'; p++)
	{
		if (iscntrl((unsigned char) *p))
			return fail(draft, value, "must not contain control characters");
	}
	if (strlen(value->string) > 255)
		return fail(draft, value, "must not be longer than 255 bytes");
	return true;
}

/* As with etcd, an empty list means the default. */
static bool
check_urls(GucDraft *draft, const GucEntry *entry, GucValue *value)
{
	const char *problem;

	if (value->string[0] == '\0')
	{
		value->string = entry->string_default;
		return true;
	}
	problem = guc_tidy_urls(draft->mcx, &value->string);
	return problem == NULL || fail(draft, value, "%s", problem);
}

/* name=url,name=url; a member with several URLs has several pairs */
static bool
check_initial_cluster(GucDraft *draft, const GucEntry *entry, GucValue *value)
{
	char *rest;
	char *pair;

	value->string = guc_trim_list(draft->mcx, value->string);
	if (value->string[0] == '\0')
		return true;
	rest = mcx_strdup(draft->mcx, value->string);
	while ((pair = strsep(&rest, ",")) != NULL)
	{
		char *url = strchr(pair, '=');
		const char *problem;

		if (url == NULL || url == pair)
			return fail(draft, value, "\"%s\" is not name=url", pair);
		problem = guc_url_problem(url + 1);
		if (problem != NULL)
			return fail(draft, value, "\"%s\" %s", url + 1, problem);
	}
	return true;
}

static bool
check_cluster_state(GucDraft *draft, const GucEntry *entry, GucValue *value)
{
	if (strcmp(value->string, "new") == 0 ||
		strcmp(value->string, "existing") == 0 ||
		strcmp(value->string, "auto") == 0)
		return true;
	return fail(draft, value, "must be new, existing or auto, not \"%s\"",
				value->string);
}

/*
 * Accept only what every client can parse: Patroni fails on a suffix, and
 * kube-apiserver on a leading zero.  Below 3.4, JSON clients would choose paths
 * and login methods of that time.
 */
static bool
check_etcd_version(GucDraft *draft, const GucEntry *entry, GucValue *value)
{
	const char *text = value->string;
	long numbers[3];

	for (size_t i = 0; i < lengthof(numbers); i++)
	{
		const size_t ndigits = strspn(text, "0123456789");
		const char end = i + 1 < lengthof(numbers) ? '.' : '\0';

		if (ndigits == 0 || ndigits > 3 || (ndigits > 1 && text[0] == '0') ||
			text[ndigits] != end)
			return fail(draft, value,
						"must be three numbers such as 3.6.0, not \"%s\"",
						value->string);
		numbers[i] = strtol(text, NULL, 10);
		text += ndigits + 1;
	}
	Assert(strlen(value->string) < ETCD_VERSION_BYTES);
	if (numbers[0] < 3 || (numbers[0] == 3 && numbers[1] < 4))
		return fail(draft, value, "must be 3.4.0 or later, not \"%s\"",
					value->string);
	return true;
}

static bool
check_tls_version(GucDraft *draft, const GucEntry *entry, GucValue *value)
{
	if (strcmp(value->string, "TLS1.2") == 0 ||
		strcmp(value->string, "TLS1.3") == 0)
		return true;
	if (value->string[0] == '\0')
	{
		/* empty: TLS 1.2 as the minimum, or no maximum */
		if (entry->variable == &guc_tls_min_version)
			value->string = "TLS1.2";
		return true;
	}
	return fail(draft, value, "must be TLS1.2 or TLS1.3, not \"%s\"",
				value->string);
}

static bool
check_auth_token(GucDraft *draft, const GucEntry *entry, GucValue *value)
{
	if (value->string[0] == '\0' || strcmp(value->string, "simple") == 0)
		return true;
	/* the postmaster checks options and keys (postmaster/tokencheck.c) */
	if (strncmp(value->string, "jwt,", 4) == 0)
		return true;
	/* without the value, which may contain names of key files */
	return fail(draft, value,
				"must be simple, jwt with its options, or empty "
				"for certificates only");
}

static bool
check_metrics(GucDraft *draft, const GucEntry *entry, GucValue *value)
{
	if (value->string[0] == '\0')
		value->string = entry->string_default;
	if (strcmp(value->string, "basic") == 0 ||
		strcmp(value->string, "extensive") == 0)
		return true;
	return fail(draft, value, "must be basic or extensive, not \"%s\"",
				value->string);
}

/* Also replaces "warn" by "warning". */
static bool
check_log_level(GucDraft *draft, const GucEntry *entry, GucValue *value)
{
	static const char *const levels[] = {"debug", "info",  "warning",
										 "error", "panic", "fatal"};

	/* the word for warning in etcd */
	if (strcmp(value->string, "warn") == 0)
		value->string = "warning";
	for (size_t i = 0; i < lengthof(levels); i++)
	{
		if (strcmp(value->string, levels[i]) == 0)
			return true;
	}
	return fail(draft, value,
				"must be debug, info, warning, error, panic or "
				"fatal, not \"%s\"",
				value->string);
}

static bool
check_log_format(GucDraft *draft, const GucEntry *entry, GucValue *value)
{
	if (strcmp(value->string, "auto") == 0 ||
		strcmp(value->string, "console") == 0 ||
		strcmp(value->string, "json") == 0)
		return true;
	return fail(draft, value, "must be auto, console or json, not \"%s\"",
				value->string);
}

static bool
check_password_encryption(GucDraft *draft, const GucEntry *entry,
						  GucValue *value)
{
	if (strcmp(value->string, "argon2id") == 0 ||
		strcmp(value->string, "bcrypt") == 0)
		return true;
	return fail(draft, value, "must be argon2id or bcrypt, not \"%s\"",
				value->string);
}

static bool
check_log_outputs(GucDraft *draft, const GucEntry *entry, GucValue *value)
{
	if (value->string[strspn(value->string, ",")] == '\0')
		return fail(draft, value, "must not be empty");
	return true;
}

/* ---- all together ---- */

/* The first message has etcd's words. */
static bool
check_discovery(GucDraft *draft)
{
	const GucValue *domain = VALUE(draft, discovery_srv);
	const GucValue *suffix = VALUE(draft, discovery_srv_name);
	const GucValue *list = VALUE(draft, initial_cluster);
	bool has_domain = domain->string[0] != '\0';
	/* etcd's sample file has its default, which etcd takes for no list */
	bool is_default =
		draft->is_yaml &&
		strcmp(list->string, "default=http://localhost:2380") == 0;

	if (has_domain && is_default)
		VALUE(draft, initial_cluster)->string = "";
	if (has_domain && list->string[0] != '\0')
		return fail(draft, domain,
					"multiple discovery or bootstrap flags are set. Choose one "
					"of \"initial-cluster\" or \"discovery-srv\"");
	if (!has_domain && list->string[0] == '\0' && suffix->string[0] != '\0')
		return fail(draft, suffix,
					"needs discovery_srv, or the member would run alone");
	return true;
}

static bool
check_timers(GucDraft *draft)
{
	const GucValue *heartbeat = VALUE(draft, heartbeat_interval);
	const GucValue *election = VALUE(draft, election_timeout);

	if (election->integer >= heartbeat->integer * 5)
		return true;
	return fail(draft,
				election->source == GUC_SOURCE_DEFAULT ? heartbeat : election,
				"election_timeout (%" PRId64 " ms) must be at "
				"least five times heartbeat_interval (%" PRId64 " ms)",
				election->integer, heartbeat->integer);
}

/* If HTTP has its own URLs, one address must not serve both. */
static bool
check_http_urls(GucDraft *draft)
{
	const GucValue *http = VALUE(draft, listen_client_http_urls);
	const char *both = guc_urls_in_common(
		draft->mcx, http->string, VALUE(draft, listen_client_urls)->string);

	return both == NULL || fail(draft, http,
								"cannot bind both --listen-client-urls and "
								"--listen-client-http-urls on the same url %s",
								both);
}

/*
 * If only listening URLs are given, advertise those that a client can connect
 * to. etcd refuses this case; the message has its words.
 */
static bool
settle_advertised_urls(GucDraft *draft)
{
	const GucValue *listen = VALUE(draft, listen_client_urls);
	GucValue *advertise = VALUE(draft, advertise_client_urls);

	if (advertise->source != GUC_SOURCE_DEFAULT ||
		listen->source == GUC_SOURCE_DEFAULT)
		return true;
	advertise->string = guc_urls_to_advertise(draft->mcx, listen->string);
	/* with a file, etcd does not refuse it */
	if (advertise->string[0] == '\0' && draft->is_yaml)
		advertise->string = entry_of(draft, advertise)->string_default;
	return advertise->string[0] != '\0' ||
		   fail(
			   draft, listen,
			   "--advertise-client-urls is required when "
			   "--listen-client-urls is set explicitly and names no address that "
			   "a client could connect to (%s)",
			   listen->string);
}

/* The one gate that has a meaning here overrides its setting. */
static bool
settle_feature_gates(GucDraft *draft)
{
	const GucValue *gates = VALUE(draft, feature_gates);
	char *rest = mcx_strdup(draft->mcx, gates->string);
	char *gate;

	while ((gate = strsep(&rest, ",")) != NULL)
	{
		char *value = gate;
		const char *name = guc_trim_list(draft->mcx, strsep(&value, "="));
		bool is_on;

		if (name[0] == '\0' && value == NULL)
			continue;
		if (value == NULL ||
			!guc_parse_bool(guc_trim_list(draft->mcx, value), &is_on))
			return fail(draft, gates, "\"%s\" needs =true or =false", name);
		if (strcmp(name, "SetMemberLocalAddr") == 0)
			VALUE(draft, set_member_localaddr)->boolean = is_on;
		else if (!draft->is_reload)
			elog_warning("%s: feature gate \"%s\" is accepted and ignored",
						 gates->where, name);
	}
	return true;
}

/* Does auto_compaction_retention fit auto_compaction_mode? */
static bool
check_compaction(GucDraft *draft)
{
	const GucValue *mode = VALUE(draft, auto_compaction_mode);
	GucValue *retention = VALUE(draft, auto_compaction_retention);
	bool by_revision = strcmp(mode->string, "revision") == 0;
	int64_t number;

	if (!by_revision && strcmp(mode->string, "periodic") != 0)
		return fail(draft, mode, "must be periodic or revision, not \"%s\"",
					mode->string);
	/* empty means off, as in etcd */
	if (retention->string[0] == '\0' ||
		(guc_parse_retention(retention->string, by_revision, &number) &&
		 number >= 0) ||
		guc_etcd_adapt_retention(draft, entry_of(draft, retention), retention))
		return true;
	return fail(draft, retention,
				by_revision ?
					"\"%s\" is not a number of "
					"revisions" :
					"\"%s\" is neither a number of hours nor a duration",
				retention->string);
}

/*
 * Certificate and key must come together, and a URL with TLS needs them or
 * auto_tls.
 */
static bool
check_certificates(GucDraft *draft)
{
	const GucValue *cert = VALUE(draft, cert_file);
	const GucValue *key = VALUE(draft, key_file);
	/* the last text is etcd's */
	const struct
	{
		const GucValue *urls;
		const char *missing;
	} listen[] = {
		{VALUE(draft, listen_client_urls),
		 "a URL with https or unixs requires cert_file and key_file, or auto_tls"},
		{VALUE(draft, listen_client_http_urls),
		 "a URL with https or unixs requires cert_file and key_file, or auto_tls"},
		{VALUE(draft, listen_metrics_urls),
		 "client TLS key/cert (--cert-file, "
		 "--key-file) must be provided for metrics secure url"},
		{VALUE(draft, listen_console),
		 "a URL with postgresqls requires cert_file and key_file, or auto_tls"},
		{VALUE(draft, listen_web),
		 "a URL with https requires cert_file and key_file, or auto_tls"},
	};
	bool has_cert = cert->string[0] != '\0';
	bool has_key = key->string[0] != '\0';

	if (has_cert && !has_key)
		return fail(draft, cert, "requires key_file as well");
	if (has_key && !has_cert)
		return fail(draft, key, "requires cert_file as well");
	for (size_t i = 0; i < lengthof(listen); i++)
	{
		if (!has_cert && !VALUE(draft, auto_tls)->boolean &&
			(guc_urls_have_scheme(listen[i].urls->string, "https://",
								  "unixs://") ||
			 guc_urls_have_scheme(listen[i].urls->string, "postgresqls://",
								  "postgresqls://")))
			return fail(draft, listen[i].urls, "%s", listen[i].missing);
	}
	if (VALUE(draft, trusted_ca_file)->string[0] != '\0' &&
		guc_urls_have_scheme(VALUE(draft, listen_web)->string, "http://",
							 "http://"))
		return fail(
			draft, VALUE(draft, listen_web),
			"a URL with http would admit clients without the certificate that trusted_ca_file requires; use https");
	if (has_cert && !draft->is_reload &&
		guc_urls_have_scheme(listen[0].urls->string, "http://", "unix://"))
		elog_write(
			LOG_LEVEL_WARNING, NULL, "Use https:// or unixs://.",
			"certificates are configured, but some URLs in listen_client_urls do not use TLS");
	return true;
}

/* Each setting that checks clients needs trusted_ca_file. */
static bool
check_client_certificates(GucDraft *draft)
{
	const GucValue *auth = VALUE(draft, client_cert_auth);
	const GucValue *optional = VALUE(draft, client_cert_optional);
	const GucValue *listen = VALUE(draft, listen_client_urls);
	const GucValue *demands[] = {
		VALUE(draft, client_crl_file),
		VALUE(draft, client_cert_allowed_hostname),
	};

	if (VALUE(draft, trusted_ca_file)->string[0] == '\0')
	{
		if (auth->boolean)
			return fail(draft, auth, "requires trusted_ca_file");
		if (optional->boolean)
			return fail(draft, optional, "requires trusted_ca_file");
		/* without a CA, this restriction would silently not be in force */
		for (size_t i = 0; i < lengthof(demands); i++)
		{
			if (demands[i]->string[0] != '\0')
				return fail(draft, demands[i], "requires trusted_ca_file");
		}
	}
	if (auth->boolean && !draft->is_reload &&
		guc_urls_have_scheme(listen->string, "http://", "unix://"))
		elog_write(
			LOG_LEVEL_WARNING, NULL, "Use https:// or unixs://.",
			"client_cert_auth has no effect on URLs in listen_client_urls that do not use TLS");
	return true;
}

static bool
check_tls_versions(GucDraft *draft)
{
	const GucValue *min = VALUE(draft, tls_min_version);
	const GucValue *max = VALUE(draft, tls_max_version);

	if (max->string[0] != '\0' && strcmp(min->string, max->string) > 0)
		return fail(draft, max, "%s is lower than tls_min_version (%s)",
					max->string, min->string);
	return true;
}

/* RFC 9106, section 3.1: each lane needs at least 8 blocks of 1 KiB */
static bool
check_argon2(GucDraft *draft)
{
	const GucValue *memory = VALUE(draft, argon2_memory);
	const GucValue *lanes = VALUE(draft, argon2_parallelism);

	if (memory->integer >= lanes->integer * 8)
		return true;
	return fail(draft, memory,
				"must be at least 8 KiB for each of "
				"argon2_parallelism (%" PRId64 ") lanes",
				lanes->integer);
}

/* A setting that seems to ask for encryption must not be without effect. */
static bool
check_encryption(GucDraft *draft)
{
	const GucValue *file = VALUE(draft, encryption_key_file);
	const GucValue *command = VALUE(draft, encryption_key_command);
	const GucValue *recovery = VALUE(draft, encryption_recovery_key_file);
	const GucValue *existing = VALUE(draft, encrypt_existing_data);

	if (file->string[0] != '\0' && command->string[0] != '\0')
		return fail(draft, command,
					"cannot be used together with encryption_key_file");
	if (file->string[0] != '\0' || command->string[0] != '\0' ||
		(recovery->string[0] == '\0' && !existing->boolean))
		return true;
	return fail(draft, existing->boolean ? existing : recovery,
				"needs encryption_key_file or encryption_key_command");
}

/* ---- table ---- */

/* The value of a setting in the draft, by the setting's variable. */
static GucValue *
value_of(const GucDraft *draft, const void *variable)
{
	for (size_t i = 0; i < guc_nentries; i++)
	{
		if (guc_entries[i].variable == variable)
			return &draft->values[i];
	}
	elog_fatal("a check names a setting that is not in the list");
}

/* The setting to which a value of the draft belongs. */
static const GucEntry *
entry_of(const GucDraft *draft, const GucValue *value)
{
	Assert(value >= draft->values && value < draft->values + guc_nentries);
	return &guc_entries[value - draft->values];
}
