/*
 * t_guc.c
 *    Settings: sources and their strength, values, checks, mistakes, reload.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

/* libraries */
#include <cmocka.h>

/* lib and utils */
#include "utils/elog.h"
#include "utils/guc.h"

#define MAX_ARGS 32

static char dir[] = "/tmp/t_guc.XXXXXX";
static char file[256]; /* a settings file */
static char pem[256];  /* any readable file */
static int log_fd;
static char error[1024];
static GucCommand command;

/* ---- helpers ---- */

static bool
load_args(const char *first, va_list rest)
{
	char *argv[MAX_ARGS + 1] = {(char *) "claviger"};
	int argc = 1;

	for (const char *arg = first; arg != NULL; arg = va_arg(rest, char *))
	{
		assert_true(argc < MAX_ARGS);
		argv[argc++] = (char *) (uintptr_t) arg;
	}
	guc_init_defaults();
	assert_int_equal(ftruncate(log_fd, 0), 0);
	strcpy(error, "untouched");
	return guc_load(argc, argv, &command, error, sizeof(error));
}

static void
good(const char *first, ...)
{
	va_list args;
	bool ok;

	va_start(args, first);
	ok = load_args(first, args);
	va_end(args);
	if (!ok)
		fail_msg("refused: %s", error);
	assert_string_equal(error, "");
}

/* load is refused with exactly this message */
#define bad(message, ...) \
	do \
	{ \
		load_bad(__VA_ARGS__, NULL); \
		assert_string_equal(error, message); \
		/* nothing was assigned */ \
		assert_string_equal(guc_data_dir, ""); \
	} while (0)

static void
load_bad(const char *first, ...)
{
	va_list args;
	bool ok;

	va_start(args, first);
	ok = load_args(first, args);
	va_end(args);
	assert_false(ok);
}

static void
write_file(const char *text)
{
	FILE *f = fopen(file, "w");

	assert_non_null(f);
	fputs(text, f);
	fclose(f);
}

static bool
log_has(const char *text)
{
	static char buf[65536];
	ssize_t n = pread(log_fd, buf, sizeof(buf) - 1, 0);

	assert_true(n >= 0);
	buf[n] = '\0';
	return strstr(buf, text) != NULL;
}

static const char *
in_file(const char *line_and_reason)
{
	static char message[1024];

	snprintf(message, sizeof(message), "%s%s", file, line_and_reason);
	return message;
}

/* load with the settings file only; the message begins with the file's name */
static void
bad_file(const char *text, const char *line_and_reason)
{
	write_file(text);
	bad(in_file(line_and_reason), "--config-file", file);
}

static void
good_file(const char *text)
{
	write_file(text);
	good("--config-file", file, NULL);
}

/* ---- sources ---- */

static void
test_defaults(void **state)
{
	good(NULL, NULL);
	assert_int_equal(command, GUC_RUN);
	assert_string_equal(guc_name, "default");
	assert_string_equal(guc_data_dir, "default.claviger");
	assert_int_equal(guc_heartbeat_interval, 100);
	assert_false(guc_client_cert_auth);
	good("--name=m1", NULL);
	assert_string_equal(guc_data_dir, "m1.claviger");
	good("--name=m1", "--data-dir", "/x", NULL);
	assert_string_equal(guc_data_dir, "/x");
}

static void
test_spellings(void **state)
{
	good("--heartbeat-interval=7", NULL);
	assert_int_equal(guc_heartbeat_interval, 7);
	good("-heartbeat-interval", "8", NULL);
	assert_int_equal(guc_heartbeat_interval, 8);
	good("--heartbeat_interval", "9", "--heartbeat-interval=10", NULL);
	assert_int_equal(guc_heartbeat_interval, 10);
	good("--name", "--odd", NULL);
	assert_string_equal(guc_name, "--odd");
	good("--auth-token=", NULL);
	assert_string_equal(guc_auth_token, "");
	good("--experimental-snapshot-catchup-entries=17", NULL);
	assert_int_equal(guc_snapshot_catchup_entries, 17);
	good("--log-output=default", "--", NULL);
	assert_string_equal(guc_log_outputs, "default");
}

static void
test_bools(void **state)
{
	static const char *const yes[] = {"", "=true", "=T", "=1", "=TRUE"};
	static const char *const no[] = {"=false", "=f", "=0", "=False"};
	char flag[64];

	for (size_t i = 0; i < lengthof(yes); i++)
	{
		snprintf(flag, sizeof(flag), "--client-cert-auth%s", yes[i]);
		good(flag, "--trusted-ca-file", pem, NULL);
		assert_true(guc_client_cert_auth);
	}
	for (size_t i = 0; i < lengthof(no); i++)
	{
		snprintf(flag, sizeof(flag), "--client-cert-auth%s", no[i]);
		good(flag, NULL);
		assert_false(guc_client_cert_auth);
	}
	bad("command line: setting \"client_cert_auth\": must be true or false, "
		"not \"yes\"",
		"--client-cert-auth=yes");
	/* a value by itself is none */
	bad("\"false\" is not a valid flag", "--client-cert-auth", "false");
}

static void
test_commands(void **state)
{
	good("--help", NULL);
	assert_int_equal(command, GUC_SHOW_HELP);
	good("-h", "rubbish", NULL);
	assert_int_equal(command, GUC_SHOW_HELP);
	good("--version", NULL);
	assert_int_equal(command, GUC_SHOW_VERSION);
	good("--version=false", NULL);
	assert_int_equal(command, GUC_RUN);
}

static void
test_flag_mistakes(void **state)
{
	bad("\"x\" is not a valid flag", "--name=m1", "x");
	bad("\"-\" is not a valid flag", "-");
	bad("\"x\" is not a valid flag", "--", "x");
	bad("flag provided but not defined: -data-dri; did you mean "
		"\"--data-dir\"?",
		"--data-dri=/x");
	bad("flag provided but not defined: -hearbeat_interval; did you mean "
		"\"--heartbeat-interval\"?",
		"--hearbeat_interval", "5");
	bad("flag provided but not defined: -zzzzzz; see --help", "--zzzzzz");
	bad("flag provided but not defined: --name; did you mean \"--name\"?",
		"---name=x");
	bad("flag provided but not defined: -; see --help", "--=x");
	bad("command line: flag \"--name\" requires a value", "--name");
}

static void
test_strength(void **state)
{
	write_file("heartbeat_interval = 11; max_txn_ops = 21;"
			   "max_connections = 31; token_cache_size = 401;\n");
	setenv("ETCD_HEARTBEAT_INTERVAL", "12", 1);
	setenv("ETCD_MAX_TXN_OPS", "22", 1);
	setenv("ETCD_MAX_CONNECTIONS", "32", 1);
	setenv("CLAVIGER_HEARTBEAT_INTERVAL", "13", 1);
	setenv("CLAVIGER_MAX_TXN_OPS", "23", 1);
	/* empty counts as absent */
	setenv("CLAVIGER_TOKEN_CACHE_SIZE", "", 1);
	good("--heartbeat-interval=14", "--config-file", file, NULL);
	assert_int_equal(guc_heartbeat_interval, 14);
	assert_int_equal(guc_max_txn_ops, 23);
	assert_int_equal(guc_max_connections, 32);
	assert_int_equal(guc_token_cache_size, 401);

	/* a mistake counts also where something stronger stands */
	setenv("ETCD_HEARTBEAT_INTERVAL", "soon", 1);
	bad("environment variable ETCD_HEARTBEAT_INTERVAL: setting "
		"\"heartbeat_interval\": \"soon\" is not a time such as 500ms, 5s or "
		"2h",
		"--heartbeat-interval=14");
	unsetenv("ETCD_HEARTBEAT_INTERVAL");
	unsetenv("ETCD_MAX_TXN_OPS");
	unsetenv("ETCD_MAX_CONNECTIONS");
	unsetenv("CLAVIGER_HEARTBEAT_INTERVAL");
	unsetenv("CLAVIGER_MAX_TXN_OPS");
	unsetenv("CLAVIGER_TOKEN_CACHE_SIZE");
}

static void
test_environment(void **state)
{
	setenv("ETCD_NO_SUCH_THING", "1", 1);
	setenv("CLAVIGER_INJECT", "a=kill", 1);
	setenv("CLAVIGER_max_txn_ops", "5", 1);
	setenv("ETCD_PRE_VOTE", "true", 1);
	good(NULL, NULL);
	assert_true(log_has("environment variable ETCD_NO_SUCH_THING is not a "
						"setting"));
	assert_true(log_has("environment variable CLAVIGER_max_txn_ops is not"));
	assert_int_equal(guc_max_txn_ops, 128);
	assert_false(log_has("INJECT"));
	assert_true(log_has("environment variable ETCD_PRE_VOTE: setting "
						"\"pre_vote\" is accepted and ignored"));
	unsetenv("ETCD_NO_SUCH_THING");
	unsetenv("CLAVIGER_INJECT");
	unsetenv("CLAVIGER_max_txn_ops");
	unsetenv("ETCD_PRE_VOTE");
}

/* etcd's flags, 3.4 to 3.7; '!' marks those that take no value of their own */
static const char *const etcd_flags[] = {
	"name",
	"data-dir",
	"wal-dir",
	"snapshot-count",
	"heartbeat-interval",
	"election-timeout",
	"initial-election-tick-advance!",
	"listen-peer-urls",
	"listen-client-urls",
	"listen-client-http-urls",
	"max-wals",
	"max-snapshots",
	"memory-mlock!",
	"experimental-memory-mlock!",
	"quota-backend-bytes",
	"backend-bbolt-freelist-type",
	"experimental-backend-bbolt-freelist-type",
	"backend-batch-interval",
	"backend-batch-limit",
	"max-txn-ops",
	"max-request-bytes",
	"max-concurrent-streams",
	"grpc-keepalive-min-time",
	"grpc-keepalive-interval",
	"grpc-keepalive-timeout",
	"socket-reuse-port!",
	"socket-reuse-address!",
	"enable-grpc-gateway!",
	"raft-read-timeout",
	"raft-write-timeout",
	"feature-gates",
	"initial-advertise-peer-urls",
	"initial-cluster",
	"initial-cluster-state",
	"initial-cluster-token",
	"advertise-client-urls",
	"discovery",
	"discovery-proxy",
	"discovery-token",
	"discovery-endpoints",
	"discovery-dial-timeout",
	"discovery-request-timeout",
	"discovery-keepalive-time",
	"discovery-keepalive-timeout",
	"discovery-insecure-transport!",
	"discovery-insecure-skip-tls-verify!",
	"discovery-cert",
	"discovery-key",
	"discovery-cacert",
	"discovery-user",
	"discovery-password",
	"discovery-fallback",
	"discovery-srv",
	"discovery-srv-name",
	"strict-reconfig-check!",
	"pre-vote!",
	"auto-compaction-retention",
	"auto-compaction-mode",
	"v2-deprecation",
	"cert-file",
	"key-file",
	"client-cert-auth!",
	"client-cert-file",
	"client-key-file",
	"client-crl-file",
	"client-cert-allowed-hostname",
	"trusted-ca-file",
	"auto-tls!",
	"peer-cert-file",
	"peer-key-file",
	"peer-client-cert-auth!",
	"peer-client-cert-file",
	"peer-client-key-file",
	"peer-trusted-ca-file",
	"peer-crl-file",
	"peer-auto-tls!",
	"peer-cert-allowed-cn",
	"peer-cert-allowed-hostname",
	"peer-skip-client-san-verification!",
	"experimental-peer-skip-client-san-verification!",
	"self-signed-cert-validity",
	"cipher-suites",
	"cors",
	"host-whitelist",
	"tls-min-version",
	"tls-max-version",
	"auth-token",
	"bcrypt-cost",
	"auth-token-ttl",
	"enable-pprof!",
	"metrics",
	"listen-metrics-urls",
	"logger",
	"log-outputs",
	"log-level",
	"log-format",
	"enable-log-rotation!",
	"log-rotation-config-json",
	"warning-unary-request-duration",
	"experimental-warning-unary-request-duration",
	"enable-distributed-tracing!",
	"distributed-tracing-address",
	"distributed-tracing-service-name",
	"distributed-tracing-instance-id",
	"distributed-tracing-sampling-rate",
	"experimental-enable-distributed-tracing!",
	"experimental-distributed-tracing-address",
	"experimental-distributed-tracing-service-name",
	"experimental-distributed-tracing-instance-id",
	"experimental-distributed-tracing-sampling-rate",
	"debug!",
	"log-package-levels",
	"log-output",
	"corrupt-check-time",
	"compact-hash-check-time",
	"compaction-batch-limit",
	"compaction-sleep-interval",
	"watch-progress-notify-interval",
	"warning-apply-duration",
	"bootstrap-defrag-threshold-megabytes",
	"max-learners",
	"downgrade-check-time",
	"snapshot-catchup-entries",
	"force-new-cluster!",
	"unsafe-no-fsync!",
	"experimental-corrupt-check-time",
	"experimental-compact-hash-check-time",
	"experimental-compaction-batch-limit",
	"experimental-compaction-sleep-interval",
	"experimental-watch-progress-notify-interval",
	"experimental-warning-apply-duration",
	"experimental-bootstrap-defrag-threshold-megabytes",
	"experimental-max-learners",
	"experimental-downgrade-check-time",
	"experimental-snapshot-catchup-entries",
	"experimental-initial-corrupt-check!",
	"experimental-compact-hash-check-enabled!",
	"experimental-enable-lease-checkpoint!",
	"experimental-enable-lease-checkpoint-persist!",
	"experimental-stop-grpc-service-on-defrag!",
	"experimental-txn-mode-write-with-shared-buffer!",
	"enable-v2!",
	"experimental-enable-v2v3",
	"proxy",
	"proxy-failure-wait",
	"proxy-refresh-interval",
	"proxy-dial-timeout",
	"proxy-write-timeout",
	"proxy-read-timeout",
	"cluster-active-size!",
	"cluster-remove-delay!",
	"cluster-sync-interval!",
	"config!",
	"force!",
	"max-result-buffer!",
	"max-retry-attempts!",
	"peer-heartbeat-interval!",
	"peer-election-timeout!",
	"retry-interval!",
	"snapshot!",
	"v!",
	"vv!",
	"test.coverprofile!",
	"test.outputdir!",
	"config-file",
};

/* Each is known, and takes its value from where etcd takes it. */
static void
test_every_etcd_flag(void **state)
{
	for (size_t i = 0; i < lengthof(etcd_flags); i++)
	{
		const char *name = etcd_flags[i];
		bool is_bool = name[strlen(name) - 1] == '!';
		char flag[128];
		char needs[192];

		snprintf(flag, sizeof(flag), "--%.*s", (int) strlen(name) - is_bool,
				 name);
		if (!is_bool)
		{
			snprintf(needs, sizeof(needs),
					 "command line: flag \"%s\" requires a value", flag);
			bad(needs, flag);
		}
		else
		{
			load_bad(flag, "leftover", NULL);
			assert_string_equal(error, "\"leftover\" is not a valid flag");
		}
	}
	good("--snapshot-count", "10000", "--pre-vote", "--v2-deprecation=x", NULL);
	assert_true(log_has(
		"command line: setting \"snapshot_count\" is accepted "
		"and ignored; DETAIL: The tables are updated continuously from the log; see checkpoint_bytes."));
	assert_true(log_has("\"pre_vote\" is accepted"));
	assert_true(log_has("\"v2_deprecation\" is accepted"));
}

/* asked for, they would not be there: better no server than one without them */
static void
test_dangerous_flags_are_refused(void **state)
{
	load_bad("--discovery", "https://discovery.etcd.io/x", NULL);
	assert_non_null(strstr(
		error, "\"discovery\" is refused: There is no discovery service"));
	load_bad("--discovery-token=x", NULL);
	load_bad("--discovery-endpoints=http://a:1", NULL);
	load_bad("--proxy=on", NULL);
	setenv("ETCD_PROXY", "on", 1);
	load_bad(NULL, NULL);
	assert_non_null(strstr(error, "environment variable ETCD_PROXY"));
	setenv("ETCD_PROXY", "off", 1);
	good("--discovery=", "--proxy=off",
		 "--listen-peer-urls=http://localhost:2380", NULL);
	unsetenv("ETCD_PROXY");
}

static void
test_compaction(void **state)
{
	static const struct
	{
		const char *retention;
		int64_t ms;
	} cases[] = {
		{"0", 0},		   {"1", 3600000}, {"72h", 259200000},
		{"5m", 300000},	   {"1us", 1},	   {"1\xc2\xb5s", 1},
		{"1\xce\xbcs", 1}, {"1500us", 2},  {"1h30m", 5400000},
		{"10s", 10000},	   {"0s", 0},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		good("--auto-compaction-retention", cases[i].retention, NULL);
		assert_true(guc_effective_auto_compaction_retention() == cases[i].ms);
	}
	good("--auto-compaction-mode=revision", "--auto-compaction-retention=1000",
		 NULL);
	assert_int_equal(guc_effective_auto_compaction_retention(), 1000);
	bad("command line: setting \"auto_compaction_mode\": must be periodic or "
		"revision, not \"x\"",
		"--auto-compaction-mode=x");
	bad("command line: setting \"auto_compaction_retention\": \"x\" is neither a number of hours nor a duration",
		"--auto-compaction-retention=x");
	good("--auto-compaction-retention=", "--metrics=", NULL);
	assert_int_equal(guc_effective_auto_compaction_retention(), 0);
	assert_string_equal(guc_metrics, "basic");
	load_bad("--auto-compaction-retention=-1", NULL);
	/* for etcd these are 300 billion revisions */
	good("--auto-compaction-mode=revision", "--auto-compaction-retention=5m",
		 NULL);
	assert_int_equal(guc_effective_auto_compaction_retention(), 0);
	assert_true(log_has("\"5m\" is not valid here; using 0"));
	bad_file(
		"auto_compaction_mode = \"revision\"; auto_compaction_retention = \"5m\";",
		":1: setting \"auto_compaction_retention\": \"5m\" is not a number of revisions");
	good(NULL, NULL);
	assert_int_equal(guc_effective_auto_compaction_retention(), 0);
}

/* ---- values ---- */

static void
test_units(void **state)
{
	static const struct
	{
		const char *flag;
		const int64_t *variable;
		int64_t value;
	} cases[] = {
		{"--grpc-keepalive-min-time=5s", &guc_grpc_keepalive_min_time, 5000},
		{"--grpc-keepalive-min-time=0", &guc_grpc_keepalive_min_time, 0},
		{"--grpc-keepalive-interval=2h", &guc_grpc_keepalive_interval, 7200000},
		{"--grpc-keepalive-interval=1h30m5.5s", &guc_grpc_keepalive_interval,
		 5405500},
		{"--grpc-keepalive-timeout=20000000us", &guc_grpc_keepalive_timeout,
		 20000},
		{"--heartbeat-interval=150ms", &guc_heartbeat_interval, 150},
		{"--auth-token-ttl=5m", &guc_auth_token_ttl, 300},
		{"--auth-token-ttl=77", &guc_auth_token_ttl, 77},
		{"--max-request-bytes=2MiB", &guc_max_request_bytes, 2097152},
		{"--max-request-bytes=1.5 MB", &guc_max_request_bytes, 1500000},
		{"--max-request-bytes=10kB", &guc_max_request_bytes, 10000},
		{"--quota-backend-bytes=8GiB", &guc_quota_backend_bytes,
		 INT64_C(8) << 30},
		{"--quota-backend-bytes=-1", &guc_quota_backend_bytes, -1},
		{"--quota-backend-bytes=9223372036854775807", &guc_quota_backend_bytes,
		 INT64_MAX},
		{"--argon2-memory=64MiB", &guc_argon2_memory, 65536},
		{"--argon2-memory=100", &guc_argon2_memory, 100},
		/* Go's other spellings */
		{"--grpc-keepalive-timeout=+.5s", &guc_grpc_keepalive_timeout, 500},
		{"--grpc-keepalive-timeout=5.s", &guc_grpc_keepalive_timeout, 5000},
		{"--grpc-keepalive-timeout=0.0166666666666666667m",
		 &guc_grpc_keepalive_timeout, 1000},
		{"--max-request-bytes=1.25KiB", &guc_max_request_bytes, 1280},
		{"--max-txn-ops=0x1e", &guc_max_txn_ops, 30},
		{"--max-txn-ops=1_000", &guc_max_txn_ops, 1000},
		/* numbers with which etcd starts */
		{"--grpc-keepalive-interval=0", &guc_grpc_keepalive_interval, 0},
		{"--grpc-keepalive-interval=-1s", &guc_grpc_keepalive_interval, 0},
		{"--max-txn-ops=0", &guc_max_txn_ops, 1},
		{"--max-txn-ops=18446744073709551615", &guc_max_txn_ops, 100000},
		{"--max-request-bytes=2147483648", &guc_max_request_bytes, 104857600},
		{"--auth-token-ttl=0", &guc_auth_token_ttl, 300},
		{"--auth-token-ttl=4294967295", &guc_auth_token_ttl, 31536000},
		{"--watch-progress-notify-interval=-1s",
		 &guc_watch_progress_notify_interval, 600000},
		{"--watch-progress-notify-interval=1ns",
		 &guc_watch_progress_notify_interval, 100},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		good(cases[i].flag, NULL);
		if (*cases[i].variable != cases[i].value)
			fail_msg("%s gave %" PRId64, cases[i].flag, *cases[i].variable);
	}
}

static void
test_bad_numbers(void **state)
{
	static const struct
	{
		const char *value;
		const char *reason;
	} times[] = {
		{"0", "0 ms is outside the range 1 to 50000"},
		{"50001", "50001 ms is outside the range 1 to 50000"},
		{"-5s", "-5000 ms is outside the range 1 to 50000"},
		{"5 s s", "\"5 s s\" is not a time such as 500ms, 5s or 2h"},
		{"5KiB", "\"5KiB\" is not a time such as 500ms, 5s or 2h"},
		{"", "\"\" is not a time such as 500ms, 5s or 2h"},
		{"1e3", "\"1e3\" is not a time such as 500ms, 5s or 2h"},
		{" 5", "\" 5\" is not a time such as 500ms, 5s or 2h"},
		{"9999999999999999999", "\"9999999999999999999\" is too large"},
		{"9999999999999h", "\"9999999999999h\" is not a time such as 500ms, "
						   "5s or 2h"},
		{".s", "\".s\" is not a time such as 500ms, 5s or 2h"},
	};

	for (size_t i = 0; i < lengthof(times); i++)
	{
		char flag[128];
		char message[256];

		snprintf(flag, sizeof(flag), "--heartbeat-interval=%s", times[i].value);
		snprintf(message, sizeof(message),
				 "command line: setting "
				 "\"heartbeat_interval\": %s",
				 times[i].reason);
		bad(message, flag);
	}
	bad("command line: setting \"max_txn_ops\": \"5s\" is not a whole number",
		"--max-txn-ops=5s");
	bad_file("max_txn_ops = 0;",
			 ":1: setting \"max_txn_ops\": 0 is outside the range 1 to 100000");
	load_bad("--max-request-bytes=1.0001KiB", NULL);
	bad("command line: setting \"argon2_memory\": \"1500 B\" is not a whole "
		"number of KiB",
		"--argon2-memory=1500 B");
	bad("command line: setting \"max_request_bytes\": \"1.5\" is not a size "
		"such as 4096, 64MB or 2GiB",
		"--max-request-bytes=1.5");
}

static void
test_urls(void **state)
{
	static const struct
	{
		const char *list;
		const char *reason; /* NULL: good */
	} cases[] = {
		{"http://127.0.0.1:2379", NULL},
		{"http://localhost:0", NULL},
		{"http://0.0.0.0:2379,http://10.0.0.1:2379", NULL},
		{"http://[::1]:2379,unix:///tmp/x", NULL},
		{"127.0.0.1:2379", "\"127.0.0.1:2379\" is not a URL "
						   "(scheme://host:port)"},
		{"ftp://a:1", "\"ftp://a:1\" has a scheme other than http, https, "
					  "unix and unixs"},
		{"http://a:1,", "\"\" is not a URL (scheme://host:port)"},
		{"http://a", "\"http://a\" lacks a port (host:port)"},
		{"http://:2379", "\"http://:2379\" lacks a host (host:port)"},
		{"http://a:1/x", "\"http://a:1/x\" must not contain a path"},
		{"http://a?x:1", "\"http://a?x:1\" must not contain a path"},
		{"http://[a]b]:1", "\"http://[a]b]:1\" lacks a port (host:port)"},
		{"http://u@a:1", "\"http://u@a:1\" must not contain a user name"},
		{"http://a:65536", "\"http://a:65536\" has no valid port"},
		{"http://a:", "\"http://a:\" has no valid port"},
		{"http://a:+1", "\"http://a:+1\" has no valid port"},
		{"http://::1:2379", "\"http://::1:2379\" must have an IPv6 address in "
							"brackets"},
		{"http://[::1]", "\"http://[::1]\" lacks a port (host:port)"},
		{"http://[]:1",
		 "\"http://[]:1\" must have an IPv6 address in brackets"},
		{"http://a b:1", "\"http://a b:1\" contains a space"},
		{"unix://", "\"unix://\" names no socket"},
		{"https://a:1", "a URL with https or unixs requires cert_file and "
						"key_file, or auto_tls"},
		{"http://a:1,unixs:///x",
		 "a URL with https or unixs requires cert_file "
		 "and key_file, or auto_tls"},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		char message[512];

		if (cases[i].reason == NULL)
		{
			good("--listen-client-urls", cases[i].list, NULL);
			assert_string_equal(guc_listen_client_urls, cases[i].list);
			continue;
		}
		snprintf(message, sizeof(message),
				 "command line: setting "
				 "\"listen_client_urls\": %s",
				 cases[i].reason);
		bad(message, "--listen-client-urls", cases[i].list);
	}
	bad("command line: setting \"advertise_client_urls\": \"http://a:x\" has "
		"no valid port",
		"--advertise-client-urls=http://a:x");
	good("--listen-client-urls=https://a:1", "--cert-file", pem, "--key-file",
		 pem, NULL);
}

/* as etcd takes them: blanks, repetitions, port 0, nothing at all */
static void
test_lenient_urls(void **state)
{
	good(
		"--listen-client-urls= http://a:1 , http://b:2,http://a:1,\thttp://a:11",
		"--advertise-client-urls=http://a:0", NULL);
	assert_string_equal(guc_listen_client_urls,
						"http://a:1,http://b:2,http://a:11");
	assert_string_equal(guc_advertise_client_urls, "http://a:0");
	good("--listen-client-urls=", "--initial-advertise-peer-urls=",
		 "--listen-metrics-urls=", "--advertise-client-urls=", NULL);
	assert_string_equal(guc_listen_client_urls, "http://localhost:2379");
	assert_string_equal(guc_initial_advertise_peer_urls,
						"http://localhost:2380");
	good("--initial-cluster=default=http://a:1, default=http://b:1", NULL);
}

static void
test_advertised_urls(void **state)
{
	static const struct
	{
		const char *listen;
		const char *advertised;
	} cases[] = {
		{"http://10.0.0.1:2379", "http://10.0.0.1:2379"},
		{"http://0.0.0.0:2379,http://localhost:23790",
		 "http://localhost:23790"},
		{"http://[::]:1,http://[::1]:1,unix:///s", "http://[::1]:1,unix:///s"},
		{"http://0:0:2379", NULL},
		{"http://0.0.0.0:2379", NULL},
		{"http://[::]:2379,http://[0::0]:1", NULL},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		if (cases[i].advertised != NULL)
		{
			good("--listen-client-urls", cases[i].listen, NULL);
			assert_string_equal(guc_advertise_client_urls, cases[i].advertised);
			continue;
		}
		load_bad("--listen-client-urls", cases[i].listen, NULL);
	}
	/* the words that etcd refuses with */
	bad("command line: setting \"listen_client_urls\": --advertise-client-urls "
		"is required when --listen-client-urls is set explicitly and names no "
		"address that a client could connect to (http://0.0.0.0:2379)",
		"--listen-client-urls=http://0.0.0.0:2379");
	good("--listen-client-urls=http://0.0.0.0:2379",
		 "--advertise-client-urls=http://a:2379", NULL);
	assert_string_equal(guc_advertise_client_urls, "http://a:2379");
}

static void
test_feature_gates(void **state)
{
	good("--feature-gates=A=true, SetMemberLocalAddr = true,", NULL);
	assert_true(guc_set_member_localaddr);
	assert_true(log_has("feature gate \"A\" is accepted and ignored"));
	good("--feature-gates=SetMemberLocalAddr=false",
		 "--experimental-set-member-localaddr", NULL);
	assert_false(guc_set_member_localaddr);
	load_bad("--feature-gates=SetMemberLocalAddr", NULL);
	load_bad("--feature-gates=SetMemberLocalAddr=yes", NULL);
}

static void
test_http_urls(void **state)
{
	good("--listen-client-urls=http://127.0.0.1:0",
		 "--listen-client-http-urls=http://127.0.0.1:0", NULL);
	bad("command line: setting \"listen_client_http_urls\": cannot bind both "
		"--listen-client-urls and --listen-client-http-urls on the same url "
		"http://a:1",
		"--listen-client-urls=http://b:1,http://a:1",
		"--listen-client-http-urls=http://a:1");
	bad("command line: setting \"listen_client_http_urls\": a URL with https "
		"or unixs requires cert_file and key_file, or auto_tls",
		"--listen-client-http-urls=https://a:1");
}

static void
test_choices(void **state)
{
	good("--log-level=warn", "--tls-min-version=", NULL);
	assert_string_equal(guc_log_level, "warning");
	assert_int_equal(elog_level(), LOG_LEVEL_WARNING);
	assert_string_equal(guc_tls_min_version, "TLS1.2");
	good("--log-level=panic", NULL);
	assert_int_equal(elog_level(), LOG_LEVEL_FATAL);
	good("--log-level=fatal", NULL);
	assert_int_equal(elog_level(), LOG_LEVEL_FATAL);
	bad("command line: setting \"log_level\": must be debug, info, warning, "
		"error, panic or fatal, not \"loud\"",
		"--log-level=loud");
	assert_int_equal(elog_level(), LOG_LEVEL_INFO);
	bad("command line: setting \"tls_min_version\": must be TLS1.2 or TLS1.3, "
		"not \"TLS1.0\"",
		"--tls-min-version=TLS1.0");
	bad("command line: setting \"initial_cluster_state\": must be new, "
		"existing or auto, not \"old\"",
		"--initial-cluster-state=old");
	good("--auth-token=jwt,pub-key=/k,sign-method=RS256", NULL);
	bad("command line: setting \"auth_token\": must be simple, jwt with its "
		"options, or empty for certificates only",
		"--auth-token=other");
	bad("command line: setting \"log_format\": must be auto, console or json, not "
		"\"xml\"",
		"--log-format=xml");
	bad("command line: setting \"log_outputs\": must not be empty",
		"--log-outputs=,");
	good("--log-outputs=", "--log-level=loud", "--log-level=ERROR",
		 "--metrics=x", NULL);
	assert_string_equal(guc_log_outputs, "stderr");
	assert_string_equal(guc_log_level, "error");
	assert_string_equal(guc_metrics, "basic");
	bad("command line: setting \"name\": must not be empty", "--name=");
	bad("command line: setting \"name\": must not contain '=' or ','",
		"--name=a,b");
	bad("command line: setting \"name\": must not contain control characters",
		"--name=a\nb");
}

static void
test_together(void **state)
{
	char message[512];
	char none[300];

	good("--heartbeat-interval=200", "--election-timeout=1000", NULL);
	bad("command line: setting \"election_timeout\": election_timeout "
		"(999 ms) must be at least five times heartbeat_interval (200 ms)",
		"--heartbeat-interval=200", "--election-timeout=999");
	bad("command line: setting \"heartbeat_interval\": election_timeout "
		"(1000 ms) must be at least five times heartbeat_interval (201 ms)",
		"--heartbeat-interval=201");
	bad("command line: setting \"cert_file\": requires key_file as well",
		"--cert-file", pem);
	bad("command line: setting \"key_file\": requires cert_file as well",
		"--key-file", pem);
	bad("command line: setting \"client_cert_auth\": requires trusted_ca_file",
		"--client-cert-auth");
	bad("command line: setting \"client_crl_file\": requires trusted_ca_file",
		"--client-crl-file", pem);
	bad("command line: setting \"client_cert_allowed_hostname\": requires trusted_ca_file",
		"--client-cert-allowed-hostname=a");
	bad("command line: setting \"tls_max_version\": TLS1.2 is lower than "
		"tls_min_version (TLS1.3)",
		"--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2");
	bad("command line: setting \"argon2_memory\": must be at least 8 KiB for "
		"each of argon2_parallelism (4) lanes",
		"--argon2-memory=31", "--argon2-parallelism=4");
	snprintf(none, sizeof(none), "%s/none", dir);
	snprintf(message, sizeof(message),
			 "command line: setting "
			 "\"trusted_ca_file\": cannot read \"%s\": No such file or "
			 "directory",
			 none);
	bad(message, "--trusted-ca-file", none);
	snprintf(message, sizeof(message),
			 "command line: setting "
			 "\"trusted_ca_file\": \"%s\" is not a regular file",
			 dir);
	bad(message, "--trusted-ca-file", dir);

	good("--cert-file", pem, "--key-file", pem, NULL);
	assert_true(log_has("some URLs in listen_client_urls do not use TLS"));
	good("--client-cert-auth", "--trusted-ca-file", pem, NULL);
	assert_true(log_has("client_cert_auth has no effect on URLs"));
}

static void
test_initial_cluster(void **state)
{
	good("--initial-cluster=default=http://a:2380,default=http://b:2380", NULL);
	bad("command line: setting \"initial_cluster\": \"http://a:2380\" is not "
		"name=url",
		"--initial-cluster=http://a:2380");
	bad("command line: setting \"initial_cluster\": \"a:2380\" is not a URL "
		"(scheme://host:port)",
		"--initial-cluster=default=a:2380");
	good("--initial-cluster=,A=HTTP://a:1,,b=unix:b:2,", NULL);
	assert_string_equal(guc_initial_cluster, "A=http://a:1,b=unix://b:2");
	load_bad("--initial-cluster=,", NULL);
	/* etcd's sample file has this list */
	good_file(
		"initial-cluster: default=http://localhost:2380\ndiscovery-srv: a\n");
	assert_string_equal(guc_initial_cluster, "");
	/* a member that has data may change its name */
	good("--name=m3", "--initial-cluster=m1=http://a:2380,m2=http://b:2380",
		 NULL);
}

/* ---- the file ---- */

static void
test_file(void **state)
{
	good_file("# a comment with 99999999999 and @include\n"
			  "name = \"m1\"; // 99999999999999999999999\n"
			  "/* \" 88888888888888888888888\n */\n"
			  "heartbeat-interval = \"20ms\";\n"
			  "election_timeout = 0x400;\n"
			  "quota_backend_bytes = 8589934592\n"
			  "shared_memory_size = 8589934593L;\n"
			  "listen_client_urls = [\"http://a:1\", \"http://b:2\"];\n"
			  "advertise_client_urls = (\"http://c:3\");\n"
			  "client_cert_auth = false;\n"
			  "initial_cluster_token = \"a\\\"b 99999999999999999999\";\n"
			  "snapshot_count = 5;\n");
	assert_string_equal(guc_name, "m1");
	assert_string_equal(guc_data_dir, "m1.claviger");
	assert_int_equal(guc_heartbeat_interval, 20);
	assert_int_equal(guc_election_timeout, 1024);
	/* libconfig alone makes 0 of it */
	assert_true(guc_quota_backend_bytes == INT64_C(8589934592));
	assert_true(guc_shared_memory_size == INT64_C(8589934593));
	assert_string_equal(guc_listen_client_urls, "http://a:1,http://b:2");
	assert_string_equal(guc_advertise_client_urls, "http://c:3");
	assert_string_equal(guc_initial_cluster_token, "a\"b 99999999999999999999");
	assert_true(log_has(in_file(":13: setting \"snapshot_count\" is accepted "
								"and ignored")));
	/* a file of an earlier release */
	good_file("max_anonymous_uploads = 8;\n");
	assert_true(log_has("\"max_anonymous_uploads\" is accepted and ignored"));
	good_file("quota_backend_bytes = -5000000000;\n");
	assert_true(guc_quota_backend_bytes == INT64_C(-5000000000));
	good_file("");
}

static const char *
edit_setting(const char *name, const char *value)
{
	if (strcmp(name, "name") == 0)
		return NULL;
	return strcmp(name, "hba_file") == 0 ? "/new" : value;
}

static void
test_copy_file(void **state)
{
	Buf out = {0};

	guc_init_defaults();
	write_file("name = \"m1\"; hba_file = \"/old\"; # rbac = false;\n"
			   "modules = \"a b=\\\"c d\\\"\"; audit_required = true;\n"
			   "quota_backend_bytes = 5000000000;\n");
	assert_true(guc_copy_file(file, edit_setting, &out, error, sizeof(error)));
	buf_put_u8(&out, 0);
	assert_string_equal((const char *) out.data,
						"quota_backend_bytes = 5000000000;\n"
						"hba_file = \"/new\";\n"
						"modules = \"a b=\\\"c d\\\"\";\n"
						"audit_required = true;\n");
	assert_false(guc_audit_required);

	write_file("audit_requird = true;\n");
	assert_false(guc_copy_file(file, edit_setting, &out, error, sizeof(error)));
	assert_non_null(strstr(error, "unknown setting"));
	buf_free(&out);
}

static void
test_file_errors(void **state)
{
	char message[512];

	snprintf(message, sizeof(message),
			 ":3: setting \"rbac\" was already specified (%s:2)", file);
	bad_file("\nrbac = true;\nrbac = true;\n", message);
	bad_file("# rbac = true;\nname = \"rbac = \"; rbac\n: true; rbac=false;",
			 message);
	bad_file("\n\nname = ;\n", ":3: syntax error");
	bad_file("name = \"unfinished\n", ":2: syntax error");
	bad_file("\nheartbeat_interval = 0;\n",
			 ":2: setting "
			 "\"heartbeat_interval\": 0 ms is outside the range 1 to 50000");
	bad_file("heartbeat_interval = 1.5;\n",
			 ":1: setting "
			 "\"heartbeat_interval\": must be a string, a whole number, true "
			 "or false, or a list of strings");
	bad_file("name = { a = 1; };\n",
			 ":1: setting \"name\": must be a string, "
			 "a whole number, true or false, or a list of strings");
	bad_file("listen_client_urls = [1, 2];\n",
			 ":1: setting "
			 "\"listen_client_urls\": must be a string, a whole number, true "
			 "or false, or a list of strings");
	bad_file("client_cert_auth = \"perhaps\";\n",
			 ":1: setting "
			 "\"client_cert_auth\": must be true or false, not \"perhaps\"");
	bad_file("heart_beat_interval = 5;\n",
			 ":1: unknown setting "
			 "\"heart_beat_interval\"; did you mean \"heartbeat_interval\"?");
	bad_file("what_is_this = 5;\n", ":1: unknown setting \"what_is_this\"");
	bad_file("# x\nquota_backend_bytes = 9999999999999999999;\n",
			 ":2: the number 9999999999999999999 is too large");
	bad_file("quota_backend_bytes = 0x8000000000000000L;\n",
			 ":1: the number 0x8000000000000000L is too large");
	bad_file("@include \"/etc/passwd\"\n", ":1: @include is not supported");
	bad_file("config_file = \"x\";\n", ":1: setting \"config_file\" is not "
									   "allowed in the file itself");
	snprintf(message, sizeof(message),
			 ":2: setting \"max_txn_ops\" was already specified (%s:1)", file);
	bad_file("max-txn-ops = 5;\nmax_txn_ops = 6;\n", message);
	bad_file("client_cert_auth = true;\n", ":1: setting \"client_cert_auth\": "
										   "requires trusted_ca_file");
}

static void
test_file_unreadable(void **state)
{
	char message[512];
	char none[300];
	FILE *f;

	snprintf(none, sizeof(none), "%s/none.conf", dir);
	snprintf(message, sizeof(message),
			 "%s: cannot read the settings file: No "
			 "such file or directory",
			 none);
	bad(message, "--config-file", none);
	snprintf(message, sizeof(message),
			 "%s: the settings file is not a "
			 "regular file",
			 dir);
	bad(message, "--config-file", dir);

	f = fopen(file, "w");
	fwrite("name = \"a\";\0\n", 1, 13, f);
	fclose(f);
	bad(in_file(": the settings file contains a zero byte"), "--config-file",
		file);
	f = fopen(file, "w");
	for (int i = 0; i < 1200; i++)
		fprintf(f, "#%01000d\n", i);
	fclose(f);
	bad(in_file(": the settings file is larger than 1 MiB"), "--config-file",
		file);
}

static void
test_unreadable_file(void **state)
{
	const uid_t own = geteuid();

	write_file("");
	chmod(file, 0);
	/* root can read any file */
	if (own == 0 && seteuid(54321) != 0)
		skip();
	bad(in_file(": cannot read the settings file: Permission denied"),
		"--config-file", file);
	assert_int_equal(seteuid(own), 0);
	unlink(file);
}

/* claviger.conf in the data directory is taken if it is there */
static void
test_file_in_data_dir(void **state)
{
	write_file("max_txn_ops = 77;\nname = \"other\";\n");
	good("--data-dir", dir, NULL);
	assert_int_equal(guc_max_txn_ops, 77);
	assert_string_equal(guc_data_dir, dir);
	assert_string_equal(guc_name, "other");
	write_file("data_dir = \"/elsewhere\";\n");
	bad(in_file(
			":1: setting \"data_dir\" is not allowed in a settings file "
			"inside the data directory; specify a configuration directory with -C, or the file with --config-file"),
		"--data-dir", dir);
	/* named, it may */
	good("--config-file", file, NULL);
	assert_string_equal(guc_data_dir, "/elsewhere");
	unlink(file);
	good("--data-dir", dir, NULL);
}

/* ---- etcd's file ---- */

/* every key that etcd 3.4 to 3.8 knows, as its sample file writes them */
static const char etcd_file[] =
	"# This is a file for etcd.\n"
	"name: 'm1'\n"
	"data-dir:\n"
	"wal-dir: ~\n"
	"snapshot-count: 10000\n"
	"heartbeat-interval: 200\n"
	"election-timeout: 2000\n"
	"quota-backend-bytes: 8589934592 # 8 GiB\n"
	"listen-peer-urls: http://localhost:2380\n"
	"listen-client-urls: http://a:1, http://b:2\n"
	"listen-client-http-urls: ''\n"
	"listen-metrics-urls: http://127.0.0.1:2381\n"
	"max-snapshots: 5\n"
	"max-wals: 5\n"
	"cors:\n"
	"host-whitelist: null\n"
	"initial-advertise-peer-urls: http://localhost:2380\n"
	"advertise-client-urls: http://c:3\n"
	"discovery:\n"
	"discovery-fallback: 'proxy'\n"
	"discovery-proxy:\n"
	"discovery-srv:\n"
	"discovery-srv-name:\n"
	"discovery-config:\n"
	"initial-cluster: \"m1=http://localhost:2380\"\n"
	"initial-cluster-token: 'etcd-cluster'\n"
	"initial-cluster-state: 'new'\n"
	"initial-election-tick-advance: true\n"
	"strict-reconfig-check: false\n"
	"enable-pprof: true\n"
	"proxy: 'off'\n"
	"proxy-failure-wait: 5000\n"
	"client-transport-security:\n"
	"  # a comment\n"
	"  cert-file:\n"
	"  key-file:\n"
	"  client-cert-file:\n"
	"  client-key-file:\n"
	"  client-cert-auth: no\n"
	"  trusted-ca-file:\n"
	"  auto-tls: false\n"
	"  allowed-hostname: []\n"
	"peer-transport-security:\n"
	"  cert-file: /none\n"
	"  key-file: /none\n"
	"  client-cert-file:\n"
	"  client-key-file:\n"
	"  client-cert-auth: false\n"
	"  trusted-ca-file:\n"
	"  auto-tls: false\n"
	"  allowed-cn:\n"
	"  allowed-hostname:\n"
	"  skip-client-san-verification: false\n"
	"socket-options: {reuse-port: false, reuse-address: true}\n"
	"self-signed-cert-validity: 1\n"
	"log-level: debug\n"
	"logger: zap\n"
	"log-outputs: [stderr]\n"
	"enable-log-rotation: false\n"
	"log-rotation-config-json: '{\"maxsize\": 100}'\n"
	"force-new-cluster: false\n"
	"auto-compaction-mode: periodic\n"
	"auto-compaction-retention: \"1\"\n"
	"cipher-suites: [\n"
	"  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,\n"
	"  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384\n"
	"]\n"
	"tls-min-version: 'TLS1.2'\n"
	"tls-max-version: 'TLS1.3'\n"
	"backend-batch-interval: 100000000\n"
	"backend-batch-limit: 10000\n"
	"backend-bbolt-freelist-type: map\n"
	"max-txn-ops: 1000\n"
	"max-request-bytes: 1572864\n"
	"max-concurrent-streams: 4294967295\n"
	"snapshot-catchup-entries: 5000\n"
	"grpc-keepalive-min-time: 5000000000\n"
	"grpc-keepalive-interval: 3600000000000\n"
	"grpc-keepalive-timeout: 10s\n"
	"pre-vote: true\n"
	"auth-token: simple\n"
	"bcrypt-cost: 10\n"
	"auth-token-ttl: 600\n"
	"corrupt-check-time: 0\n"
	"compact-hash-check-time: 60000000000\n"
	"compaction-batch-limit: 1000\n"
	"compaction-sleep-interval: 10000000\n"
	"watch-progress-notify-interval: 60000000000\n"
	"experimental-snapshot-catch-up-entries: ~\n"
	"warning-apply-duration: 100000000\n"
	"warning-unary-request-duration: 300000000\n"
	"bootstrap-defrag-threshold-megabytes: 0\n"
	"max-learners: 1\n"
	"metrics: extensive\n"
	"enable-distributed-tracing: false\n"
	"distributed-tracing-address: localhost:4317\n"
	"distributed-tracing-service-name: etcd\n"
	"distributed-tracing-instance-id: ''\n"
	"distributed-tracing-sampling-rate: 0\n"
	"enable-grpc-gateway: off\n"
	"unsafe-no-fsync: false\n"
	"downgrade-check-time: 5000000000\n"
	"next-cluster-version-compatible: false\n"
	"memory-mlock: false\n"
	"feature-gates: InitialCorruptCheck=true\n";

static void
test_yaml(void **state)
{
	good_file(etcd_file);
	assert_false(log_has("is not a setting"));
	assert_string_equal(guc_name, "m1");
	assert_string_equal(guc_data_dir, "m1.claviger");
	assert_int_equal(guc_heartbeat_interval, 200);
	assert_true(guc_quota_backend_bytes == INT64_C(8589934592));
	assert_string_equal(guc_listen_client_urls, "http://a:1,http://b:2");
	assert_string_equal(guc_advertise_client_urls, "http://c:3");
	assert_string_equal(guc_cors, "");
	assert_string_equal(guc_cipher_suites,
						"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,"
						"TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384");
	/* Go's durations are nanoseconds, other numbers are not */
	assert_int_equal(guc_grpc_keepalive_min_time, 5000);
	assert_int_equal(guc_grpc_keepalive_interval, 3600000);
	assert_int_equal(guc_grpc_keepalive_timeout, 10000);
	assert_int_equal(guc_watch_progress_notify_interval, 60000);
	assert_int_equal(guc_auth_token_ttl, 600);
	assert_false(guc_enable_grpc_gateway);
	assert_string_equal(guc_log_level, "debug");

	good_file("{\"name\": \"m2\",\n\t\"listen-client-urls\": "
			  "\"http://a:1\", \"heartbeat-interval\": 7}\n");
	assert_string_equal(guc_name, "m2");
	assert_int_equal(guc_heartbeat_interval, 7);
	/* settings of ours, and a key of somebody else */
	good_file("\n---\nmax-connections: 77\nclient-send-timeout: 5000\n"
			  "x-of-somebody-else: {a: [1, 2]}\n");
	assert_int_equal(guc_max_connections, 77);
	assert_int_equal(guc_client_send_timeout, 5000);
	assert_true(log_has(":5: \"x-of-somebody-else\" is not a setting"));
	good_file("--- # nothing\n");

	good_file(
		"name: x\nname: y\n\"<<\": {name: z}\nquota-backend-bytes: 8.589934592e+09\n"
		"grpc-keepalive-timeout: 5e+09\nenable-grpc-gateway: n\n");
	assert_string_equal(guc_name, "y");
	assert_true(log_has(":1: \"name\" is overridden by another key"));
	assert_true(guc_quota_backend_bytes == INT64_C(8589934592));
	assert_int_equal(guc_grpc_keepalive_timeout, 5000);
	assert_false(guc_enable_grpc_gateway);
	/* a later key is stronger, but of merged mappings the first */
	good_file(
		"<<: [{name: a, max-txn-ops: 2}, {name: b, max-learners: 3}]\nmax-txn-ops: 1\n");
	assert_int_equal(guc_max_txn_ops, 1);
	assert_string_equal(guc_name, "a");
	assert_int_equal(guc_max_learners, 3);
}

static void
test_yaml_security(void **state)
{
	char text[1024];

	snprintf(text, sizeof(text),
			 "client-transport-security:\n"
			 "  cert-file: %s\n  key-file: \"%s\"\n  client-cert-auth: true\n"
			 "  trusted-ca-file: %s\n  allowed-hostname: []\n"
			 "  <<: {allowed-hostname: [a, b]}\n",
			 pem, pem, pem);
	good_file(text);
	assert_string_equal(guc_cert_file, pem);
	assert_string_equal(guc_key_file, pem);
	assert_true(guc_client_cert_auth);
	assert_string_equal(guc_client_cert_allowed_hostname, "a,b");
	/* null and a block replace all that their keys had before */
	good_file(
		"<<:\n  peer-allow-unauthenticated: true\n"
		"  peer-transport-security: {skip-client-san-verification: true}\n"
		"peer-allow-unauthenticated:\npeer-transport-security: {auto-tls: true}\n");
	assert_false(guc_peer_allow_unauthenticated);
	assert_false(guc_peer_skip_client_san_verification);
	/* a restriction that would not be in force */
	bad_file("client-cert-auth: false\nclient-cert-auth: true\n",
			 ":2: setting \"client_cert_auth\": requires trusted_ca_file");
	write_file("client-transport-security: {allowed-hostname: [a], "
			   "Allowed-Hostname: []}\n");
	assert_false(guc_load(
		3, (char *[]) {(char *) "claviger", (char *) "--config-file", file},
		&command, error, sizeof(error)));
	assert_non_null(strstr(error, "was already specified"));
	bad_file("client-transport-security:\n  client-cert-auht: true\n",
			 ":2: unknown setting \"client-cert-auht\" in "
			 "\"client-transport-security\"");
	bad_file("client-transport-security:\n  allowed-cn: [x]\n",
			 ":2: unknown setting \"allowed-cn\" in "
			 "\"client-transport-security\"");
	bad_file("name: x\ntls-min-verson: TLS1.3\n",
			 ":2: unknown setting "
			 "\"tls-min-verson\"; did you mean \"tls_min_version\"?");
	bad_file("client-transport-security: true\n",
			 ":1: "
			 "\"client-transport-security\" must contain nested settings "
			 "(name: value)");
	bad_file("a: &a\n  client-cert-auth: true\n<<: *a\n",
			 ":2: setting \"client_cert_auth\": requires trusted_ca_file");
	bad_file(
		"discovery-config:\n  client: {endpoints: [a]}\n",
		":2: setting "
		"\"discovery_endpoints\" is refused: There is no discovery service, so the member would run alone instead of joining the others.");
}

static void
test_yaml_errors(void **state)
{
	bad_file("name: x\nmax-txn-ops: many\n", ":2: setting \"max_txn_ops\": "
											 "\"many\" is not a whole number");
	bad_file("name: x\n  max-txn-ops: 5\n",
			 ":2: mapping values are not allowed in this context");
	bad_file("name: \"x\n", ":2: found unexpected end of stream");
	bad_file("--- [a]\n", ":1: the file does not consist of settings (name: "
						  "value)");
	bad_file("name: {a: b}\n",
			 ":1: setting \"name\": must be a string, a whole "
			 "number, true or false, or a list of strings");
	bad_file("name: [[a]]\n", ":1: setting \"name\": must be a string, a whole "
							  "number, true or false, or a list of strings");
	bad_file("name: x\n[a]: b\n", ":2: the name of a setting must be a string");
	bad_file("name: x\n\"name\\0\": b\n",
			 ":2: the name of a setting must be a string");
	bad_file("--- &a\n<<: *a\n",
			 ":1: \"<<\" takes mappings, at most 100 in a file");
}

/* as with etcd, nothing else counts then; the operator is told */
static void
test_yaml_alone(void **state)
{
	write_file("max-concurrent-streams: 5\n");
	setenv("ETCD_MAX_TXN_OPS", "7", 1);
	good("--name=m1", "--config-file", file, "--discovery=x", NULL);
	assert_string_equal(guc_name, "default");
	assert_int_equal(guc_max_txn_ops, 128);
	assert_int_equal(guc_max_concurrent_streams, 5);
	assert_true(log_has(
		"is YAML, so flags and environment variables are ignored, as with etcd: name (command line), discovery "
		"(command line), max_txn_ops (environment variable "
		"ETCD_MAX_TXN_OPS)"));
	write_file("max-concurrent-streams: 6\n");
	assert_int_equal(ftruncate(log_fd, 0), 0);
	assert_true(guc_reload(NULL, error, sizeof(error)));
	assert_int_equal(guc_max_concurrent_streams, 6);
	assert_string_equal(guc_name, "default");
	assert_false(log_has("are ignored"));
	assert_false(log_has("cannot be changed"));
	write_file("max-concurrent-streams: x\n");
	assert_false(guc_reload(NULL, error, sizeof(error)));
	assert_int_equal(guc_max_concurrent_streams, 6);
	unsetenv("ETCD_MAX_TXN_OPS");

	setenv("ETCD_CONFIG_FILE", file, 1);
	write_file("name: m2\n");
	good(NULL, NULL);
	assert_string_equal(guc_name, "m2");
	unsetenv("ETCD_CONFIG_FILE");
	/* found in the data directory it would have to name that itself */
	load_bad("--data-dir", dir, NULL);
	unlink(file);
}

/* ---- later changes ---- */

/* A GucTrial. */
static bool
refuse_files(char *text, size_t size)
{
	assert_int_equal(guc_max_concurrent_streams, 7);
	snprintf(text, size, "no such file");
	return false;
}

static void
test_reload(void **state)
{
	const char *held;

	write_file("max_concurrent_streams = 5; max_connections = 50;"
			   "cipher_suites = \"A\"; log_level = \"info\";\n");
	good("--config-file", file, "--handshake-timeout=900", "--pre-vote", NULL);
	assert_int_equal(guc_max_concurrent_streams, 5);
	held = guc_cipher_suites;

	write_file("max_concurrent_streams = 6; max_connections = 60;"
			   "cipher_suites = \"B\"; handshake_timeout = 800;"
			   "log_level = \"error\"; name = \"late\";\n");
	assert_int_equal(ftruncate(log_fd, 0), 0);
	assert_true(guc_reload(NULL, error, sizeof(error)));
	assert_string_equal(error, "name, data_dir, max_connections");
	assert_int_equal(guc_max_concurrent_streams, 6);
	assert_string_equal(guc_cipher_suites, "B");
	assert_string_equal(held, "A");
	assert_string_equal(guc_log_level, "error");
	assert_int_equal(elog_level(), LOG_LEVEL_ERROR);
	/* the command line is stronger, and only a start changes these */
	assert_int_equal(guc_handshake_timeout, 900);
	assert_int_equal(guc_max_connections, 50);
	assert_string_equal(guc_name, "default");
	assert_string_equal(guc_data_dir, "default.claviger");
	assert_true(log_has(
		"setting \"max_connections\" cannot be changed while the server is running; HINT: Restart the server to apply the change."));
	assert_true(log_has("setting \"name\" cannot be changed while"));
	assert_true(log_has("setting \"max_concurrent_streams\" changed"));
	assert_false(log_has("accepted and ignored"));

	/* a mistake changes nothing, also not what stands before it */
	write_file("max_concurrent_streams = 7;\ntls_min_version = \"SSL3\";\n");
	assert_false(guc_reload(NULL, error, sizeof(error)));
	assert_string_equal(error, in_file(":2: setting \"tls_min_version\": must "
									   "be TLS1.2 or TLS1.3, not \"SSL3\""));
	assert_int_equal(guc_max_concurrent_streams, 6);

	/* nor does a file that a setting names, and that cannot be used */
	write_file("max_concurrent_streams = 7;\n");
	assert_int_equal(ftruncate(log_fd, 0), 0);
	assert_false(guc_reload(refuse_files, error, sizeof(error)));
	assert_string_equal(error, "no such file");
	assert_int_equal(guc_max_concurrent_streams, 6);
	assert_false(log_has("changed"));

	/* what is taken out of the file goes back to its default */
	write_file("");
	assert_true(guc_reload(NULL, error, sizeof(error)));
	assert_int_equal(guc_max_concurrent_streams, 0);
	assert_string_equal(guc_cipher_suites, "");
	elog_set_level(LOG_LEVEL_INFO);

	unlink(file);
	assert_false(guc_reload(NULL, error, sizeof(error)));
}

/* A backend takes the values over from the postmaster. */
static void
test_export(void **state)
{
	Buf text;
	Buf again;

	buf_init(&text, NULL);
	buf_init(&again, NULL);
	good("--name=m1", NULL);
	guc_export(&text);
	assert_true(guc_import(buf_bytes(&text), error, sizeof(error)));
	guc_export(&again);
	assert_true(bytes_equal(buf_bytes(&text), buf_bytes(&again)));

	good("--name=m1", "--max-concurrent-streams=5", "--cors=a=b, c",
		 "--enable-grpc-gateway=false", "--log-level=error", "--max-txn-ops=7",
		 NULL);
	text.len = 0;
	guc_export(&text);
	good("--name=m2", NULL);
	assert_true(guc_import(buf_bytes(&text), error, sizeof(error)));
	assert_int_equal(guc_max_concurrent_streams, 5);
	assert_string_equal(guc_cors, "a=b, c");
	assert_false(guc_enable_grpc_gateway);
	assert_int_equal(elog_level(), LOG_LEVEL_ERROR);
	/* only a start changes these */
	assert_string_equal(guc_name, "m2");
	assert_int_equal(guc_max_txn_ops, 128);
	elog_set_level(LOG_LEVEL_INFO);
	buf_free(&text);
	buf_free(&again);
}

static void
test_bad_import(void **state)
{
	static const struct
	{
		Bytes text;
		const char *error;
	} rows[] = {
		{BYTES_LITERAL("cors=x\0max_handshakes=0\0"), "outside the range"},
		{BYTES_LITERAL(
			 "cors=x\0tls_max_version=TLS1.2\0tls_min_version=TLS1.3\0"),
		 "is lower than tls_min_version"},
		{BYTES_LITERAL("cors=x\0client_cert_auth=true\0"),
		 "requires trusted_ca_file"},
		{BYTES_LITERAL("cors=x\0name=m2\0"), "cannot be read"},
		{BYTES_LITERAL("cors=x\0unknown=1\0"), "cannot be read"},
		{BYTES_LITERAL("cors=x\0cors\0"), "cannot be read"},
		{BYTES_LITERAL("cors=x\0cors=y"), "cannot be read"},
	};

	good(NULL, NULL);
	for (size_t i = 0; i < lengthof(rows); i++)
	{
		assert_false(guc_import(rows[i].text, error, sizeof(error)));
		if (strstr(error, rows[i].error) == NULL)
			fail_msg("%zu: error is \"%s\"", i, error);
		assert_string_equal(guc_cors, "");
	}
}

static void
test_set(void **state)
{
	guc_init_defaults();
	assert_true(guc_set("max-txn-ops", "9", error, sizeof(error)));
	assert_int_equal(guc_max_txn_ops, 9);
	assert_true(guc_set("cert_file", "/only/one", error, sizeof(error)));
	assert_string_equal(guc_cert_file, "/only/one");
	assert_false(guc_set("max_txn_ops", "x", error, sizeof(error)));
	assert_int_equal(guc_max_txn_ops, 9);
	assert_false(guc_set("nothing", "0", error, sizeof(error)));
	assert_string_equal(error, "unknown setting \"nothing\"");
	assert_false(guc_set("max_wals", "0", error, sizeof(error)));
	assert_string_equal(error, "setting \"max_wals\" is accepted and ignored");
	guc_init_defaults();
	assert_int_equal(guc_max_txn_ops, 128);
	assert_string_equal(guc_cert_file, "");
}

static void
test_effective(void **state)
{
	good("--quota-backend-bytes=0", NULL);
	assert_true(guc_effective_quota() == INT64_C(2) << 30);
	assert_true(guc_effective_shared_memory() == INT64_C(16) << 30);
	good("--quota-backend-bytes=-1", NULL);
	assert_true(guc_effective_quota() == INT64_MAX);
	assert_true(guc_effective_shared_memory() > INT64_C(8) << 30);
	good("--quota-backend-bytes=9223372036854775807", "--auth-hash-slots=3",
		 NULL);
	assert_true(guc_effective_shared_memory() > 0);
	good("--shared-memory-size=1GiB", NULL);
	assert_true(guc_effective_shared_memory() == INT64_C(1) << 30);
}

/* ---- what is printed ---- */

/* every line of the sample is a setting with its default */
static void
test_sample(void **state)
{
	FILE *f = fopen(file, "w+");
	char text[65536];
	size_t n;
	int nsettings = 0;

	guc_print_sample(f);
	rewind(f);
	n = fread(text, 1, sizeof(text) - 1, f);
	fclose(f);
	text[n] = '\0';
	f = fopen(file, "w");
	for (char *line = strtok(text, "\n"); line != NULL;
		 line = strtok(NULL, "\n"))
	{
		bool is_setting = line[0] == '#' && line[1] != ' ' && line[1] != '\0';

		nsettings += is_setting;
		fprintf(f, "%s\n", line + is_setting);
	}
	fclose(f);
	assert_true(nsettings > 40);
	good("--config-file", file, NULL);
#define GUC_STRING(name, def, when, text_) \
	if (strcmp(#name, "data_dir") != 0 && strcmp(#name, "config_file") != 0) \
		assert_string_equal(guc_##name, def);
#define GUC_INT(name, def, min, max, unit, when, text_) \
	assert_true(guc_##name == def);
#define GUC_BOOL(name, def, when, text_) assert_true(guc_##name == def);
#include "utils/guclist.h"
#undef GUC_STRING
#undef GUC_INT
#undef GUC_BOOL
	unlink(file);
}

static void
test_prints(void **state)
{
	char *text;
	size_t size;
	FILE *f = open_memstream(&text, &size);

	guc_print_help(f);
	fflush(f);
	assert_non_null(strstr(text, "\nMember:\n  --name 'default'\n"));
	assert_non_null(strstr(text, "  --heartbeat-interval '100' ms\n"));
	assert_null(strstr(text, "--max-wals"));
	fclose(f);
	free(text);

	f = open_memstream(&text, &size);
	guc_print_manual(f);
	fflush(f);
	assert_non_null(strstr(text, "| `heartbeat_interval` | `100` | "
								 "ms, 1 to 50000 | start |"));
	assert_non_null(strstr(text, "| `--max-wals` | "));
	assert_non_null(strstr(text, "| `--log-output` | same as `log_outputs` |"));
	fclose(f);
	free(text);
}

static int
setup(void **state)
{
	extern char **environ;

	/* nothing of the caller's environment may count */
	for (char **var = environ; *var != NULL;)
	{
		if (strncmp(*var, "ETCD_", 5) == 0 ||
			strncmp(*var, "CLAVIGER_", 9) == 0)
		{
			char *name = strndup(*var, strcspn(*var, "="));

			unsetenv(name);
			free(name);
		}
		else
			var++;
	}
	/* the tests look for console lines */
	setenv(ELOG_FOR_PEOPLE, "1", 1);
	if (mkdtemp(dir) == NULL)
		return -1;
	snprintf(file, sizeof(file), "%s/claviger.conf", dir);
	snprintf(pem, sizeof(pem), "%s/some.pem", dir);
	close(open(pem, O_CREAT | O_WRONLY, 0600));
	log_fd = memfd_create("log", MFD_CLOEXEC);
	/* ftruncate() empties it */
	fcntl(log_fd, F_SETFL, O_APPEND);
	elog_set_fd(log_fd);
	return 0;
}

static int
teardown(void **state)
{
	guc_init_defaults();
	unlink(file);
	unlink(pem);
	return rmdir(dir);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_defaults),
		cmocka_unit_test(test_spellings),
		cmocka_unit_test(test_bools),
		cmocka_unit_test(test_commands),
		cmocka_unit_test(test_flag_mistakes),
		cmocka_unit_test(test_strength),
		cmocka_unit_test(test_environment),
		cmocka_unit_test(test_every_etcd_flag),
		cmocka_unit_test(test_dangerous_flags_are_refused),
		cmocka_unit_test(test_compaction),
		cmocka_unit_test(test_units),
		cmocka_unit_test(test_bad_numbers),
		cmocka_unit_test(test_urls),
		cmocka_unit_test(test_lenient_urls),
		cmocka_unit_test(test_advertised_urls),
		cmocka_unit_test(test_http_urls),
		cmocka_unit_test(test_choices),
		cmocka_unit_test(test_together),
		cmocka_unit_test(test_initial_cluster),
		cmocka_unit_test(test_file),
		cmocka_unit_test(test_copy_file),
		cmocka_unit_test(test_file_errors),
		cmocka_unit_test(test_file_unreadable),
		cmocka_unit_test(test_unreadable_file),
		cmocka_unit_test(test_file_in_data_dir),
		cmocka_unit_test(test_feature_gates),
		cmocka_unit_test(test_yaml),
		cmocka_unit_test(test_yaml_security),
		cmocka_unit_test(test_yaml_errors),
		cmocka_unit_test(test_yaml_alone),
		cmocka_unit_test(test_reload),
		cmocka_unit_test(test_export),
		cmocka_unit_test(test_bad_import),
		cmocka_unit_test(test_set),
		cmocka_unit_test(test_effective),
		cmocka_unit_test(test_sample),
		cmocka_unit_test(test_prints),
	};

	return cmocka_run_group_tests(tests, setup, teardown);
}
