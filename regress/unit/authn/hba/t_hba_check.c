/*
 * t_hba_check.c
 *    What the installed HBA rules permit to tokens, certificates and the users
 *    of modules.
 */
#include "server.h"

/* this layer and below */
#include "authn/hba/hba_check.h"

/* what the tests share */
#include "unit_auth.h"

#define MAPS "ci /(.*) ci:\\1"

static const HbaOrigin tls = {.is_tls = true};
static const HbaOrigin certified = {.is_tls = true,
									.certificate = {true, "alice"}};
static const Identity stored = {.kind = IDENTITY_TOKEN,
								.user = BYTES_LITERAL("alice")};
static const Identity external = {.kind = IDENTITY_MODULE,
								  .user = BYTES_LITERAL("alice")};

static int
setup(void **state)
{
	unit_store_open();
	return 0;
}

static int
teardown(void **state)
{
	unit_store_close();
	return 0;
}

static void
install(const char *rules)
{
	Buf files = {0};
	char error[512];

	hba_encode_files(true, bytes_from_cstr(rules), B(MAPS), B(""), &files);
	if (!hba_install(buf_bytes(&files), error, sizeof(error)))
		fail_msg("%s", error);
	buf_free(&files);
}

static void
test_tokens(void **state)
{
	const struct
	{
		const char *rules;
		const HbaOrigin *origin;
		const Identity *identity;
		bool is_permitted;
	} cases[] = {
		{"host alice all password", &tls, &stored, true},
		{"host alice all password", &tls, &external, false},
		{"host alice all token", &tls, &external, true},
		{"host bob all password", &tls, &stored, false},
		{"host alice all reject", &tls, &stored, false},
		{"console alice all password", &tls, &stored, false},
		{"hostssl all all token clientcert=verify-ca", &tls, &stored, false},
		{"hostssl all all token clientcert=verify-ca", &certified, &stored,
		 true},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		install(cases[i].rules);
		if (hba_permits_token(store_draft(), cases[i].origin,
							  cases[i].identity) != cases[i].is_permitted)
			fail_msg("case %zu: %s", i, cases[i].rules);
	}
}

/* A module cannot name a user whose own rule was not tried for the login. */
static void
test_module_renames_its_user(void **state)
{
	const Identity shown = {.kind = IDENTITY_TOKEN, .user = B("alias")};
	const StoreVersion *v = store_draft();
	const HbaRule *second;

	install("host alice all strict\nhost all all lenient");
	second = hba_find_for_identity(v, &tls, &shown, NULL);
	assert_true(hba_permits_module_user(v, &tls, &external, &stored, second));
	assert_false(hba_permits_module_user(v, &tls, &external, &shown, second));

	install("host alice all reject\nhost all all lenient");
	second = hba_find_for_identity(v, &tls, &shown, NULL);
	assert_false(hba_permits_module_user(v, &tls, &external, &stored, second));

	install("host alice all same\nhost all all same");
	second = hba_find_for_identity(v, &tls, &shown, NULL);
	assert_false(hba_permits_module_user(v, &tls, &external, &shown, second));
}

/* Passwords pass from the console's module to a general rule; tokens do not. */
static void
test_after_console_module(void **state)
{
	const HbaOrigin web = {.is_tls = true, .is_console = true};
	const StoreVersion *v = store_draft();
	const HbaRule *second;

	install("console all all strict\nhost all all lenient");
	second = hba_find_for_identity(v, &tls, &stored, NULL);
	assert_true(hba_check_external_token(v, &tls, &stored, second) ==
				HBA_TOKEN_PERMITTED);
	assert_true(hba_permits_module_user(v, &web, &stored, &stored, second));
	assert_false(hba_check_external_token(v, &web, &stored, second) ==
				 HBA_TOKEN_PERMITTED);
}

/* The module of bob's rule has accepted a password of alice. */
static void
test_rule_of_another_user(void **state)
{
	const HbaOrigin web = {.is_tls = true, .is_console = true};
	const Identity bob = {.kind = IDENTITY_TOKEN, .user = B("bob")};
	const struct
	{
		const char *rules;
		bool is_permitted;
	} cases[] = {
		{"host bob all m f=a\nhost all all m f=a", true},
		{"host bob all m f=a\nhost all all m f=b", false},
		{"host bob all m f=a\nhost all all other f=a", false},
		{"host bob all m f=a", false},
		{"host bob all m f=a\nhost all all token", false},
		{"host alice all other\nhost bob all m\nhost all all m", true},
		{"host bob all m\nhost alice all other\nhost all all m", false},
		{"host bob all m\nhost alice all reject\nhost all all m", false},
		{"host bob all m\nhostssl all all m clientcert=verify-ca", false},
		{"console bob all m\nhost all all m", true},
		{"console alice all other\nhost bob all m\nconsole all all m", true},
	};
	const StoreVersion *v = store_draft();

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		Identity user = external;
		const HbaRule *rule;

		install(cases[i].rules);
		rule = hba_find_for_identity(v, &web, &bob, NULL);
		if (hba_permits_module_user(v, &web, &user, &stored, rule) !=
			cases[i].is_permitted)
			fail_msg("case %zu: %s", i, cases[i].rules);
		if (!cases[i].is_permitted)
			continue;
		user.credential.method = hba_module_method(v, &web, &user, rule);
		if (!hba_permits_token(v, &web, &user))
			fail_msg("case %zu: the token of the login is refused", i);
	}
}

/* The module of the last rule has accepted a token of alice. */
static void
test_external_token(void **state)
{
	const HbaOrigin web = {.is_tls = true, .is_console = true};
	const struct
	{
		const char *rules;
		HbaTokenResult result;
	} cases[] = {
		{"host alice all other\nhost all all m", HBA_TOKEN_PERMITTED},
		{"host bob all m", HBA_TOKEN_OTHER_USER},
		{"host alice all reject\nhost all all m", HBA_TOKEN_OVERRULED},
		{"host alice all password\nhost all all m", HBA_TOKEN_OVERRULED},
		{"hostssl alice all cert\nhost all all m", HBA_TOKEN_OVERRULED},
		{"console alice all other\nconsole bob all m\nhost all all m",
		 HBA_TOKEN_OVERRULED},
		{"console alice all other\nconsole all all m", HBA_TOKEN_PERMITTED},
		{"hostssl all all m clientcert=verify-ca", HBA_TOKEN_NO_CERTIFICATE},
		{"hostssl all all m f=a clientcert=verify-ca\nhost all all m",
		 HBA_TOKEN_NO_CERTIFICATE},
		{"hostssl all all other clientcert=verify-ca\nhost all all m",
		 HBA_TOKEN_NO_CERTIFICATE},
		{"hostssl all all other map=ci clientcert=verify-ca\nhost all all m",
		 HBA_TOKEN_PERMITTED},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		const HbaRule *last = NULL;

		install(cases[i].rules);
		while (hba_next_rule(hba_current(), last) != NULL)
			last = hba_next_rule(hba_current(), last);
		if (hba_check_external_token(store_draft(), &web, &external, last) !=
			cases[i].result)
			fail_msg("case %zu: %s", i, cases[i].rules);
	}
}

/* Which rules of modules keep a certificate from the cert rule below them? */
static void
test_module_above_cert(void **state)
{
	const struct
	{
		const char *rule;
		ClavCredentials credentials;
		bool is_admitted;
	} cases[] = {
		{"hostssl all all m", CLAV_TOKENS, true},
		{"hostssl alice all m", CLAV_TOKENS, true},
		{"console all all m", CLAV_TOKENS, true},
		{"hostssl all all m", CLAV_PASSWORDS, true},
		{"hostssl all all m", CLAV_PASSWORDS_AND_TOKENS, true},
		{"hostssl alice all m", CLAV_PASSWORDS, false},
		{"console all all m", CLAV_PASSWORDS, false},
		{"hostssl all all m map=ci clientcert=verify-ca", CLAV_TOKENS, true},
		{"hostssl all all m clientcert=verify-full", CLAV_TOKENS, false},
		{"hostssl all all m clientcert=verify-ca", CLAV_PASSWORDS, false},
	};
	HbaOrigin origin = certified;

	origin.is_console = true;
	for (size_t i = 0; i < lengthof(cases); i++)
	{
		char text[512];
		Buf files = {0};
		Buf user = {0};

		snprintf(text, sizeof(text), "%s\nhostssl all all cert", cases[i].rule);
		hba_encode_files(true, bytes_from_cstr(text), B(MAPS), B(""), &files);
		hba_add_declaration(&files, cases[i].credentials, B("source"),
							BYTES_EMPTY, BYTES_EMPTY);
		assert_true(hba_install(buf_bytes(&files), text, sizeof(text)));
		hba_connection_user(store_draft(), &origin, B("\010CN:alice"),
							B("CN=CA"), &user);
		if ((user.len > 0) != cases[i].is_admitted)
			fail_msg("case %zu: %s", i, cases[i].rule);
		buf_free(&files);
		buf_free(&user);
	}
}

/* A login at alice's first rule, and its token after a change of the rules. */
static void
test_module_ids(void **state)
{
	const struct
	{
		const char *before;
		const char *after;
		bool is_permitted;
	} cases[] = {
		{"host alice all m f=a\nhost all all m f=b", "host all all m f=b",
		 false},
		{"host all all m f=a\nhost all all m f=b", "host all all m f=b", false},
		{"host bob all m f=a\nhost all all m f=b", "host all all m f=b", true},
		{"host bob all m\nhost all all m", "host bob all m\nhost all all token",
		 false},
		{"host all all m f=/one/a", "host  all  all  m f=/two/b", true},
		{"host bob all m f=a\nhost all all m f=a",
		 "host bob all m f=a\nhost alice all m f=a", true},
	};
	const StoreVersion *v = store_draft();

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		Identity user = external;

		install(cases[i].before);
		user.credential.method = hba_module_method(
			v, &tls, &user, hba_find_for_identity(v, &tls, &user, NULL));
		assert_true(hba_permits_token(v, &tls, &user));
		install(cases[i].after);
		if (hba_permits_token(v, &tls, &user) != cases[i].is_permitted)
			fail_msg("case %zu: %s", i, cases[i].before);
	}
}

static void
test_token_needs_its_module(void **state)
{
	const StoreVersion *v = store_draft();
	Identity user = stored;

	install("host all all m");
	user.credential.method = hba_module_method(
		v, &tls, &user, hba_find_for_identity(v, &tls, &user, NULL));
	install("host alice all trust\nhost all all m");
	assert_true(hba_permits_token(v, &tls, &user));
	install("host alice all trust");
	assert_false(hba_permits_token(v, &tls, &user));
}

static void
test_rule_stops_giving_predefined_role(void **state)
{
	const StoreVersion *v = store_draft();
	Identity user = external;
	Buf roles = {0};

	role_names_add(&roles, B("root"));
	user.roles = buf_bytes(&roles);
	install("host alice,+root all m");
	user.credential.method = hba_module_method(
		v, &tls, &user, hba_find_for_identity(v, &tls, &user, NULL));
	assert_true(hba_permits_token(v, &tls, &user));
	install("host alice all m");
	assert_false(hba_permits_token(v, &tls, &user));
	buf_free(&roles);
}

/* Without rules, no map owns the name, so the grants must not be inherited. */
static void
test_qualified_token_needs_rules(void **state)
{
	Identity user = external;
	Buf files = {0};
	char error[512];

	hba_encode_files(false, B(""), B(""), B(""), &files);
	assert_true(hba_install(buf_bytes(&files), error, sizeof(error)));
	buf_free(&files);
	assert_true(hba_permits_token(store_draft(), &tls, &user));
	user.is_qualified = true;
	assert_false(hba_permits_token(store_draft(), &tls, &user));
}

static void
test_trust_with_clientcert(void **state)
{
	Buf user = {0};

	install("hostssl alice all trust clientcert=verify-full");
	hba_connection_user(store_draft(), &tls, B(""), B(""), &user);
	assert_int_equal(user.len, 0);
	hba_connection_user(store_draft(), &certified, B(""), B(""), &user);
	assert_true(bytes_equal_cstr(buf_bytes(&user), "alice"));
	buf_free(&user);
}

/* A search that reaches its limit must not skip the demand of a later rule. */
static void
test_clientcert_after_failed_search(void **state)
{
	const Identity user = {
		.kind = IDENTITY_TOKEN,
		.user = B("aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa!")};

	install("host /^(a|aa)+$ all password\n"
			"hostssl all all password clientcert=verify-ca");
	assert_false(hba_permits_certificate(store_draft(), &tls, &user));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_tokens),
		cmocka_unit_test(test_module_renames_its_user),
		cmocka_unit_test(test_after_console_module),
		cmocka_unit_test(test_rule_of_another_user),
		cmocka_unit_test(test_external_token),
		cmocka_unit_test(test_module_above_cert),
		cmocka_unit_test(test_module_ids),
		cmocka_unit_test(test_token_needs_its_module),
		cmocka_unit_test(test_rule_stops_giving_predefined_role),
		cmocka_unit_test(test_qualified_token_needs_rules),
		cmocka_unit_test(test_trust_with_clientcert),
		cmocka_unit_test(test_clientcert_after_failed_search),
	};

	return cmocka_run_group_tests(tests, setup, teardown);
}
