/*
 * t_suggest.c
 *    SUGGEST ROLE for the keys of known applications, and for hostile ones.
 */
#include "server.h"

/* this layer and below */
#include "console/permsql.h"
#include "console/suggest.h"

/* what the tests share */
#include "hostile_names.h"
#include "unit_usage.h"

#define READS(user, keys) record(user, USAGE_READ, keys)
#define WRITES(user, keys) record(user, USAGE_WRITE, keys)

/* of the last suggest(): all its lines, and its grants without comments */
static const char *script;
static const char *grants;

static void
record(const char *user, UsageKind kind, KeyRange keys)
{
	Buf reports = {.mcx = mcx};

	put_use(&reports, USAGE_OF_USER, bytes_from_cstr(user), BYTES_EMPTY,
			use_of(kind, keys, T0));
	usage_apply(&(UsageChange) {store_draft(), ignore_row, NULL},
				buf_bytes(&reports));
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

/* Read the suggestion as one script, and return the state that it makes. */
static PermModel
suggest(const char *user)
{
	const char *role = mcx_printf(mcx, "%s_role", user);
	PermModel model = permmodel_load(store_draft(), mcx);
	Report report = {.mcx = mcx, .ncolumns = 1};
	ConsoleError error;
	Buf text = {.mcx = mcx};

	assert_true(suggest_role(store_draft(), user, &report, &error));
	for (uint32_t i = 0; i < report.nvalues; i++)
		buf_printf(&text, "%s\n", report.values[i].text.data);
	script = mcx_strndup(mcx, text.data, text.len);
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
	assert_non_null(permmodel_membership(
		permmodel_user(&model, bytes_from_cstr(user)), bytes_from_cstr(role)));
	return model;
}

/* warning: a part of one; NULL: there is none */
static void
expect(const char *user, const char *expected, const char *warning)
{
	(void) suggest(user);
	if (strcmp(grants, expected) != 0 ||
		(warning == NULL ? strstr(script, "warning") != NULL :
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
	use_keys("vault", "/vault/sys/token/id/h", 2);
	expect("vault", "READWRITE PREFIX '/vault/'; ", NULL);

	/* a repair by hand does not divide the directory */
	WRITES("root", key_of("/vault/logical/x"));
	expect("vault", "READWRITE PREFIX '/vault/'; ", "too: root (WRITE)");
}

static void
test_coredns_only_reads(void **state)
{
	READS("dns", prefix_of("/skydns/local/cluster/a/"));
	READS("dns", key_of("/skydns/local/cluster/b"));
	WRITES("registrar", key_of("/skydns/local/cluster/b"));
	expect("dns", "READ PREFIX '/skydns/'; ", "too: registrar (WRITE)");
}

static void
test_tenants_under_one_directory(void **state)
{
	use_keys("shop", "/apps/shop/k", 3);
	use_keys("billing", "/apps/billing/eu/k", 100);
	expect("shop", "READWRITE PREFIX '/apps/shop/'; ", NULL);
	expect("billing", "READWRITE PREFIX '/apps/billing/'; ", NULL);

	READS("shop", key_of("/apps/billing/prices"));
	expect("shop",
		   "READ PREFIX '/apps/billing/'; READWRITE PREFIX '/apps/shop/'; ",
		   "too: billing (READWRITE)");
}

static void
test_flat_keys(void **state)
{
	use_keys("few", "job-", 2);
	use_keys("some", "task:", 3);
	use_keys("many", "node", 500);
	expect("few", "READWRITE KEY 'job-0'; READWRITE KEY 'job-1'; ", NULL);
	expect("some", "READWRITE PREFIX 'task:'; ", NULL);
	expect("many", "READWRITE PREFIX 'node'; ", NULL);
}

static void
test_present_permissions_are_not_widened(void **state)
{
	add_user("app");
	add_role("r");
	give_role("app", "r");
	give_range("r", PERM_READWRITE, prefix_of("/app/a/"));
	give_range("r", PERM_READWRITE, prefix_of("/app/unused/"));
	use_keys("app", "/app/a/k", 100);
	expect("app", "READWRITE PREFIX '/app/a/'; ", NULL);
}

static void
test_all_keys_and_root_are_never_suggested(void **state)
{
	READS("backup", KEYRANGE_ALL);
	expect("backup", "", "left out: GRANT READ ON ALL KEYS");
	READS("lister", prefix_of("/"));
	WRITES("lister", key_of("/own/k"));
	expect("lister", "WRITE PREFIX '/own/'; ",
		   "left out: GRANT READ ON PREFIX '/'");
	record("boss", USAGE_ADMIN, KEYRANGE_ALL);
	expect("boss", "", "left out: GRANT root TO boss");
}

static void
test_a_user_without_use(void **state)
{
	Report report = {.mcx = mcx, .ncolumns = 1};
	ConsoleError error;

	assert_false(suggest_role(store_draft(), "root", &report, &error));
	assert_string_equal(error.sqlstate, "02000");
}

/* Add the keys of the grants that the script has left out with a warning. */
static void
add_left_out(uint32_t access, RangeSet *keys)
{
	static const char mark[] =
		"\n-- warning: too wide to suggest, so left out: ";

	for (const char *at = script; (at = strstr(at, mark)) != NULL;)
	{
		ConsoleError error;
		const Statement *s;

		at += strlen(mark);
		s = sql_parse(bytes_make(at, (size_t) (strstr(at, " (keys or") - at)),
					  NULL, 0, mcx, &error);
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
		nwhole += strstr(script, "left out") == NULL;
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

int
main(void)
{
	const struct CMUnitTest tests[] = {
		STORE_TEST(test_kube_apiserver),
		STORE_TEST(test_vault),
		STORE_TEST(test_coredns_only_reads),
		STORE_TEST(test_tenants_under_one_directory),
		STORE_TEST(test_flat_keys),
		STORE_TEST(test_present_permissions_are_not_widened),
		STORE_TEST(test_all_keys_and_root_are_never_suggested),
		STORE_TEST(test_a_user_without_use),
		STORE_TEST(test_hostile_names_and_keys),
		STORE_TEST(test_the_longest_names),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
