/*
 * t_suggest.c
 *    SUGGEST ROLE for the keys of known applications, and for hostile ones.
 */
#include "server.h"

/* this layer and below */
#include "authz/suggest.h"
#include "console/permsql.h"
#include "console/reportcolumns.h"
#include "console/suggestrows.h"
#include "state/mvcc/mvcc.h"

/* what the tests share */
#include "hostile_names.h"
#include "unit_usage.h"

#define SUGGEST_TEST(fn) \
	cmocka_unit_test_setup_teardown(fn, setup_permissive, teardown_store)
#define READS(user, keys) record(user, USAGE_READ, keys)
#define WRITES(user, keys) record(user, USAGE_WRITE, keys)

/* of the last suggest(): all its lines, and its grants without comments */
static const char *script;
static const char *grants;
static const char *notice; /* NULL: none */

static void
record(const char *user, UsageKind kind, KeyRange keys)
{
	Buf reports = {.mcx = mcx};

	put_use(&reports, USAGE_OF_USER, bytes_from_cstr(user), BYTES_EMPTY,
			use_of(kind, keys, T0));
	usage_apply(&(UsageChange) {store_draft(), ignore_row, NULL},
				buf_bytes(&reports));
}

/* Store a key, without a record of its use. */
static void
store(const char *key)
{
	const KvRecord row = {.key = bytes_from_cstr(key),
						  .mod_revision = ++store_draft()->kv_revision,
						  .create_revision = 1,
						  .version = 1};

	mvcc_load_version(store_draft(), &row);
}

/* In permissive mode, present permissions are no bound. */
static int
setup_permissive(void **state)
{
	(void) setup_store(state);
	apply_ok(op_plain(LOGOP_AUTH_PERMISSIVE));
	return 0;
}

static void
use_keys(const char *user, const char *prefix, int n)
{
	for (int i = 0; i < n; i++)
	{
		const KeyRange key = key_of(mcx_printf(mcx, "%s%d", prefix, i));

		READS(user, key);
		WRITES(user, key);
	}
}

/* The statement concerns only the user and the new role, and is not too wide.
 */
static void
check_statement(const Statement *s, const char *user, const char *role)
{
	const KeyRange slash = prefix_of("/");

	assert_int_equal(s->nnames, 1);
	switch (s->kind)
	{
		case STATEMENT_CREATE_USER:
		case STATEMENT_CREATE_ROLE:
			assert_true(s->if_exists && s->nroles == 0 && !s->has_password);
			assert_string_equal(s->names[0],
								s->kind == STATEMENT_CREATE_USER ? user : role);
			break;
		case STATEMENT_GRANT_KEYS:
			assert_string_equal(s->names[0], role);
			assert_int_not_equal(s->keys.kind, KEYRANGE_FROM);
			assert_false(keyrange_covers(&s->keys, &slash));
			break;
		default:
			assert_int_equal(s->kind, STATEMENT_GRANT_ROLE);
			assert_string_equal(s->names[0], user);
			assert_int_equal(s->nroles, 1);
			assert_true(
				strcmp(s->roles[0], role) == 0 ||
				bytes_has_prefix(bytes_from_cstr(s->roles[0]), "clav_"));
	}
}

static bool
run(StatementKind kind, const char *user, Report *report, ConsoleError *error)
{
	const Statement s = {.kind = kind, .names = &user, .nnames = 1};

	return suggestrows_put(store_draft(), &s, report, error);
}

/* The rows of SUGGEST GRANTS, with | between the columns. */
static const char *
candidates(const char *user)
{
	Report report = {.mcx = mcx,
					 .ncolumns = sizeof(SuggestGrantsRow) / sizeof(char *)};
	ConsoleError error;
	Buf text = {.mcx = mcx};

	assert_true(run(STATEMENT_SUGGEST_GRANTS, user, &report, &error));
	for (uint32_t i = 0; i < report.nvalues; i++)
		buf_printf(&text, "%s%c",
				   report.values[i].is_null ?
					   "" :
					   (const char *) report.values[i].text.data,
				   (i + 1) % report.ncolumns == 0 ? '\n' : '|');
	return mcx_strndup(mcx, text.data, text.len);
}

/* Read the suggestion as one script, and return the state that it makes. */
static PermModel
suggest(const char *user)
{
	const char *role = mcx_printf(mcx, "%s_role", user);
	PermModel model = permmodel_load(store_draft(), mcx);
	Report report = {.mcx = mcx, .ncolumns = 1};
	ConsoleError error;
	Buf text = {.mcx = mcx};

	assert_true(run(STATEMENT_SUGGEST_ROLE, user, &report, &error));
	for (uint32_t i = 0; i < report.nvalues; i++)
		buf_printf(&text, "%s\n", report.values[i].text.data);
	script = mcx_strndup(mcx, text.data, text.len);
	notice = report.notice;
	grants = "";
	for (const char *rest = script; *rest != '\0';)
	{
		const Bytes one =
			bytes_make(rest, sql_first_length(bytes_from_cstr(rest)));
		const Statement *s = sql_parse(one, NULL, 0, mcx, &error);

		rest += one.len;
		if (s != NULL && s->kind == STATEMENT_EMPTY)
			continue;
		if (s != NULL)
			check_statement(s, user, role);
		if (s == NULL || !permsql_declare(&model, s, &error))
			fail_msg("%s in\n%s", error.message, script);
		else if (s->kind == STATEMENT_GRANT_KEYS)
			grants = mcx_printf(mcx, "%s%s %s; ", grants,
								reportrows_access(s->access),
								reportrows_keys(mcx, &s->keys));
		else if (s->kind == STATEMENT_GRANT_ROLE &&
				 strcmp(s->roles[0], role) != 0)
			grants = mcx_printf(mcx, "%s%s; ", grants, s->roles[0]);
	}
	assert_non_null(userdef_membership(
		permmodel_user(&model, bytes_from_cstr(user)), bytes_from_cstr(role)));
	return model;
}

/* warning: a part of a comment; NULL: no others use the keys */
static void
expect(const char *user, const char *expected, const char *warning)
{
	(void) suggest(user);
	if (strcmp(grants, expected) != 0 ||
		(warning == NULL ? strstr(script, "also used") != NULL :
						   strstr(script, warning) == NULL))
		fail_msg("expected %s\n%s", expected, script);
}

static void
test_kube_apiserver(void **state)
{
	static const char *const kinds[] = {
		"pods/default", "leases/kube-system", "namespaces", "masterleases",
		"clusterroles", "events/default",	  "ranges"};

	for (size_t i = 0; i < lengthof(kinds); i++)
	{
		READS("kube", prefix_of(mcx_printf(mcx, "/registry/%s/", kinds[i])));
		use_keys("kube", mcx_printf(mcx, "/registry/%s/n", kinds[i]), 30);
	}
	store("/registry/secrets/old");
	READS("kube", key_of("/registry/health"));
	READS("kube", key_of("compact_rev_key"));
	WRITES("kube", key_of("compact_rev_key"));
	record("kube", USAGE_COMPACT, KEYRANGE_ALL);
	record("kube", USAGE_IDENTITY, KEYRANGE_ALL);
	expect(
		"kube",
		"READWRITE PREFIX '/registry/'; READWRITE KEY 'compact_rev_key'; clav_compact; ",
		NULL);
}

static void
test_vault(void **state)
{
	use_keys("vault", "/vault/core/k", 5);
	use_keys("vault", "/vault/sys/token/id/h", 3);
	store("/vault/logical/old");
	expect("vault", "READWRITE PREFIX '/vault/'; ", "opens 1 other stored key");

	WRITES("root", key_of("/vault/logical/x"));
	expect(
		"vault",
		"READWRITE PREFIX '/vault/core/'; READWRITE PREFIX '/vault/sys/token/id/'; ",
		NULL);
}

static void
test_the_candidates(void **state)
{
	add_user("idle");
	add_role("r");
	give_role("idle", "r");
	give_range("r", PERM_READ, prefix_of("/a/idle/"));
	store("/a/b/2026-12-29");
	store("/a/b/2026-12-30");
	store("/a/c/x");
	WRITES("app", key_of("/a/b/2026-12-30"));
	READS("app", key_of("k"));
	record("app", USAGE_COMPACT, KEYRANGE_ALL);
	WRITES("other", key_of("/a/c/x"));
	assert_string_equal(
		candidates("app"),
		"1|0|READ|KEY 'k'|t|0|f|||\n"
		"2|0|READWRITE|KEY '/a/b/2026-12-30'|f|0|f|||the name looks generated, and may change\n"
		"2|1|READWRITE|PREFIX '/a/b/'|t|1|f|||\n"
		"2|2|READWRITE|PREFIX '/a/'|f|2|f|other (WRITE)|idle (READ)|not known to be the user's own directory\n"
		"3|0|clav_compact||t|||||\n");
}

static void
test_readers_do_not_hide_a_writer(void **state)
{
	for (int i = 0; i < 2 * SUGGEST_MAX_OTHERS; i++)
		READS(mcx_printf(mcx, "r%d", i), prefix_of("/a/"));
	WRITES("writer", key_of("/a/b"));
	READS("app", key_of("/a/b"));
	expect(
		"app", "READ KEY '/a/b'; ",
		"used by writer (WRITE), r0 (READ), r1 (READ), r2 (READ), r3 (READ) and 6 more");
}

static void
test_generated_names_get_their_directory(void **state)
{
	static const char *const names[] = {
		"10.0.0.7:8080", "checkout-5f7d9c6b4-x2x9z", "2026-12-28",
		"550e8400-e29b-41d4-a716-446655440000", "5b9c1cfe56906966"};

	for (size_t i = 0; i < lengthof(names); i++)
	{
		const char *user = mcx_printf(mcx, "u%zu", i);

		WRITES(user, key_of(mcx_printf(mcx, "/top/%s/%s", user, names[i])));
		expect(user, mcx_printf(mcx, "READWRITE PREFIX '/top/%s/'; ", user),
			   NULL);
	}
}

static void
test_a_merged_range_is_cut_at_a_slash(void **state)
{
	use_keys("cron", "/reports/daily/2026-12-", 100);
	expect("cron", "READWRITE PREFIX '/reports/daily/'; ", NULL);
	use_keys("shop", "/apps/shop:", 100);
	WRITES("mail", key_of("/apps/mail:1"));
	expect("shop", "", "-- GRANT READWRITE ON PREFIX '/apps/shop:' ");
}

static void
test_an_empty_directory_is_not_the_users_own(void **state)
{
	WRITES("shop", key_of("/locks/shop"));
	WRITES("shop", key_of("/locks/shop-k8s"));
	WRITES("shop", key_of("/teams/shared/a"));
	WRITES("shop", key_of("/teams/shop/a"));
	expect(
		"shop",
		"READWRITE KEY '/locks/shop'; READWRITE KEY '/locks/shop-k8s'; READWRITE KEY '/teams/shared/a'; READWRITE KEY '/teams/shop/a'; ",
		NULL);
}

static void
test_a_series_does_not_earn_subdirectories(void **state)
{
	WRITES("certbot", key_of("/secrets/acme-2048"));
	for (int i = 0; i < 100; i++)
		READS("reader", key_of(mcx_printf(mcx, "/teams/t%d/config", i)));
	store("/secrets/db/password");
	store("/teams/t1/password");
	expect("certbot", "READWRITE KEY '/secrets/acme-2048'; ", NULL);
	expect("reader", "", NULL);
	WRITES("long", key_of(mcx_printf(mcx, "/teams/%*s", USAGE_KEY_BYTES, "")));
	expect("long", "", "reader (READ)");

	/* a deleted key is no subdirectory */
	mvcc_load_version(
		store_draft(),
		&(KvRecord) {.key = B("/secrets/db/password"),
					 .mod_revision = ++store_draft()->kv_revision});
	expect("certbot", "READWRITE PREFIX '/secrets/'; ", NULL);
}

static void
test_reading_earns_no_directory(void **state)
{
	READS("host", key_of("/certs/10.0.0.7.crt"));
	READS("host", key_of("/certs/10.0.0.7.key"));
	READS("host", key_of("/certs/ca"));
	READS("host", prefix_of("/host/list/"));
	expect(
		"host",
		"READ KEY '/certs/10.0.0.7.crt'; READ KEY '/certs/10.0.0.7.key'; READ KEY '/certs/ca'; READ PREFIX '/host/list/'; ",
		"looks generated");
}

static void
test_what_administrators_read_changes_nothing(void **state)
{
	const char *before;

	use_keys("mail", "/teams/mail/k", 3);
	before = candidates("mail");
	READS("root", key_of("/teams/mail/old"));
	assert_string_equal(candidates("mail"), before);
	for (int i = 0; i < 100; i++)
		READS("root", key_of(mcx_printf(mcx, "/teams/t%d/config", i)));
	assert_string_equal(candidates("mail"), before);

	READS("other", key_of("/teams/mail/old"));
	assert_non_null(
		strstr(candidates("mail"),
			   "PREFIX '/teams/mail/'|f|0|f|other (READ)||a part may belong"));
}

static void
test_consumers_leave_a_directory_to_its_writer(void **state)
{
	WRITES("cron", key_of("/reports/daily/2026-12-30"));
	READS("mailer", key_of("/reports/daily/2026-11-30"));
	READS("lister", prefix_of("/reports/daily/"));
	READS("backup", KEYRANGE_ALL);
	expect("cron", "READWRITE PREFIX '/reports/daily/'; ", "mailer (READ)");
	use_keys("shop", "/orders/", 100);
	READS("billing", key_of("/orders/17"));
	expect("shop", "READWRITE PREFIX '/orders/'; ", "billing (READ)");
}

static void
test_tenants_under_one_directory(void **state)
{
	use_keys("shop", "/apps/shop/k", 3);
	use_keys("billing", "/apps/billing/eu/k", 100);
	expect("shop", "READWRITE PREFIX '/apps/shop/'; ", NULL);
	expect("billing", "READWRITE PREFIX '/apps/billing/eu/'; ", NULL);

	READS("shop", key_of("/apps/billing/eu/k1"));
	expect("shop",
		   "READ KEY '/apps/billing/eu/k1'; READWRITE PREFIX '/apps/shop/'; ",
		   "used by billing (READWRITE)");
}

static void
test_keys_of_others_need_not_exist(void **state)
{
	WRITES("a", key_of("/nodes/10.0.0.1"));
	WRITES("b", key_of("/nodes/10.0.0.2"));
	expect("a", "READWRITE KEY '/nodes/10.0.0.1'; ", "looks generated");
	assert_non_null(strstr(notice, "may stop working"));
}

static void
test_reading_is_no_reason_to_write(void **state)
{
	READS("a", prefix_of("/c/"));
	WRITES("a", key_of("/c/1000"));
	store("/c/b");
	expect("a", "READWRITE PREFIX '/c/'; ", "opens 1 other stored key");
	WRITES("b", key_of("/c/b"));
	expect("a", "READ PREFIX '/c/'; READWRITE KEY '/c/1000'; ",
		   "used by b (WRITE)");
}

static void
test_merged_ranges(void **state)
{
	use_keys("a", "/q/a", 100);
	store("/q/a1");
	expect("a", "READWRITE PREFIX '/q/'; ", "opens up to 1 other stored key");
	use_keys("b", "/q/b", 100);
	expect("a", "", "left out: a part may belong");

	/* many reads do not make up for few writes */
	for (int i = 0; i < 100; i++)
		READS("c", key_of(mcx_printf(mcx, "/r/k%d", i)));
	WRITES("c", key_of("/r/k"));
	expect("c", "READ PREFIX '/r/'; READWRITE KEY '/r/k'; ", NULL);
}

static void
test_revoked_access_does_not_return(void **state)
{
	add_user("app");
	use_keys("app", "/app/", 3);
	record("app", USAGE_COMPACT, KEYRANGE_ALL);
	apply_ok(op_plain(LOGOP_AUTH_ENABLE));
	expect("app", "", "exceeds the user's permanent permissions");
}

static void
test_flat_keys(void **state)
{
	use_keys("few", "job-a", 1);
	use_keys("some", "task:", 3);
	use_keys("many", "node", 500);
	expect("few", "READWRITE KEY 'job-a0'; ", NULL);
	expect("some", "READWRITE PREFIX 'task:'; ", NULL);
	expect("many", "", "-- GRANT READWRITE ON PREFIX 'node' ");
}

static void
test_present_permissions_are_not_widened(void **state)
{
	add_user("app");
	add_role("r");
	give_role("app", "r");
	give_range("r", PERM_READWRITE, prefix_of("/app/a/"));
	give_range("r", PERM_READWRITE, prefix_of("/app/unused/"));
	give_range("r", PERM_READWRITE, prefix_of("/app/b/"));
	use_keys("app", "/app/a/k", 100);
	use_keys("app", "/app/b/k", 100);
	expect("app", "READWRITE PREFIX '/app/'; ", NULL);
	apply_ok(op_plain(LOGOP_AUTH_ENABLE));
	expect("app", "READWRITE PREFIX '/app/a/'; READWRITE PREFIX '/app/b/'; ",
		   NULL);
}

static void
test_a_writer_keeps_reading_but_does_not_gain_it(void **state)
{
	add_user("app");
	add_role("r");
	give_role("app", "r");
	give_range("r", PERM_WRITE, prefix_of("/inbox/"));
	give_range("r", PERM_READWRITE, prefix_of("/lock/"));
	WRITES("app", key_of("/inbox/1000"));
	WRITES("app", key_of("/lock/1000"));
	apply_ok(op_plain(LOGOP_AUTH_ENABLE));
	expect("app", "WRITE PREFIX '/inbox/'; READWRITE PREFIX '/lock/'; ",
		   "restart it");
}

static void
test_all_keys_and_root_are_never_suggested(void **state)
{
	READS("backup", KEYRANGE_ALL);
	store("/a");
	expect(
		"backup", "",
		"ALL KEYS TO backup_role;  -- left out: too wide to suggest; opens up to 1 other");
	READS("lister", prefix_of("/"));
	WRITES("lister", key_of("/own/1000"));
	expect("lister", "READWRITE PREFIX '/own/'; ",
		   "-- GRANT READ ON PREFIX '/'");
	record("boss", USAGE_ADMIN, KEYRANGE_ALL);
	expect("boss", "", "-- GRANT root TO boss");
	record("curious", USAGE_SNAPSHOT, KEYRANGE_ALL);
	expect("curious", "", "-- GRANT clav_snapshot TO curious");
}

static void
test_a_user_without_use(void **state)
{
	Report report = {.mcx = mcx, .ncolumns = 1};
	ConsoleError error;

	assert_false(run(STATEMENT_SUGGEST_ROLE, "root", &report, &error));
	assert_string_equal(error.sqlstate, "02000");
}

/* Add the keys of the grants that the script has left out with a warning. */
static void
add_left_out(uint32_t access, RangeSet *keys)
{
	static const char mark[] = "\n-- GRANT ";

	for (const char *at = script; (at = strstr(at, mark)) != NULL;)
	{
		ConsoleError error;
		const Statement *s;

		at += strlen("\n-- ");
		s = sql_parse(
			bytes_make(at, (size_t) (strstr(at, ";  -- left out") - at)), NULL,
			0, mcx, &error);
		assert_non_null(s);
		if ((s->access & access) != 0)
			rangeset_add(keys, &s->keys);
	}
}

/* Each user also appears in the warnings for the next ones. */
static void
test_hostile_names_and_keys(void **state)
{
	uint32_t nwhole = 0;

	unit_seed(1);
	for (size_t i = 0; i < lengthof(hostile_names); i++)
	{
		const char *user = hostile_names[i];
		const uint32_t n = i % 8 == 0 ? 200 : 1 + unit_random(12);
		KeyRange used[200];
		PermModel model;

		if (i % 8 == 0)
			usage_discard(&(UsageChange) {store_draft(), ignore_row, NULL},
						  BYTES_EMPTY, 0);
		if (usage_of_user(store_draft(), bytes_from_cstr(user)) != NULL)
			continue;
		for (uint32_t j = 0; j < n; j++)
			record(user, j % 2, used[j] = hostile_range());
		model = suggest(user);
		for (UsageKind kind = USAGE_READ; kind <= USAGE_WRITE; kind++)
		{
			const uint32_t access =
				kind == USAGE_READ ? ACCESS_READ : ACCESS_WRITE;
			RangeSet keys = {.mcx = mcx};

			permmodel_add_permitted(
				&model, bytes_from_cstr(mcx_printf(mcx, "%s_role", user)),
				access, &keys);
			add_left_out(access, &keys);
			rangeset_normalize(&keys);
			for (uint32_t j = kind; j < n; j += 2)
			{
				if (!rangeset_covers(&keys, &used[j]))
					fail_msg("no grant for %s in\n%s",
							 reportrows_keys(mcx, &used[j]), script);
			}
		}
		nwhole += strstr(script, "too wide") == NULL;
	}
	assert_true(nwhole > lengthof(hostile_names) / 3);
}

/* The name of the role has five more bytes than that of the user. */
static void
test_the_longest_names(void **state)
{
	const char *fits = mcx_printf(mcx, "%*s", AUTH_MAX_NAME_BYTES - 5, "");

	READS(fits, key_of("k"));
	expect(fits, "READ KEY 'k'; ", NULL);
}

/* The record knows nothing of payroll. */
static void
test_keys_of_idle_teams(void **state)
{
	add_role("payroll");
	give_range("payroll", PERM_READWRITE, prefix_of("/locks/payroll/"));
	give_range("payroll", PERM_READ, key_of("/cfg/payroll"));
	WRITES("shop", key_of("/locks/1000"));
	WRITES("shop", key_of("/cfg/1000"));
	expect("shop", "READWRITE KEY '/cfg/1000'; READWRITE KEY '/locks/1000'; ",
		   NULL);

	/* the operators of an application may have its whole directory */
	add_user("ann");
	give_role("ann", "payroll");
	WRITES("job", key_of("/locks/payroll/1000"));
	expect("job", "READWRITE PREFIX '/locks/payroll/'; ",
		   "also granted to ann (READWRITE)");
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		SUGGEST_TEST(test_kube_apiserver),
		SUGGEST_TEST(test_vault),
		SUGGEST_TEST(test_the_candidates),
		SUGGEST_TEST(test_readers_do_not_hide_a_writer),
		SUGGEST_TEST(test_generated_names_get_their_directory),
		SUGGEST_TEST(test_a_merged_range_is_cut_at_a_slash),
		SUGGEST_TEST(test_an_empty_directory_is_not_the_users_own),
		SUGGEST_TEST(test_a_series_does_not_earn_subdirectories),
		SUGGEST_TEST(test_reading_earns_no_directory),
		SUGGEST_TEST(test_what_administrators_read_changes_nothing),
		SUGGEST_TEST(test_consumers_leave_a_directory_to_its_writer),
		SUGGEST_TEST(test_tenants_under_one_directory),
		SUGGEST_TEST(test_keys_of_others_need_not_exist),
		SUGGEST_TEST(test_reading_is_no_reason_to_write),
		SUGGEST_TEST(test_merged_ranges),
		SUGGEST_TEST(test_revoked_access_does_not_return),
		SUGGEST_TEST(test_flat_keys),
		SUGGEST_TEST(test_present_permissions_are_not_widened),
		SUGGEST_TEST(test_a_writer_keeps_reading_but_does_not_gain_it),
		SUGGEST_TEST(test_all_keys_and_root_are_never_suggested),
		SUGGEST_TEST(test_a_user_without_use),
		SUGGEST_TEST(test_hostile_names_and_keys),
		SUGGEST_TEST(test_the_longest_names),
		SUGGEST_TEST(test_keys_of_idle_teams),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
