/*
 * t_hba.c
 *    HBA rules and identity maps: what they mean, and where mistakes are.
 */
#include "server.h"

/* system */
#include <setjmp.h>
#include <stdarg.h>

/* libraries */
#include <cmocka.h>

/* this layer and below */
#include "authn/hba/hba.h"
#include "common/modulewire.h"

static MemContext *mcx;
static char error[512];

static bool
has_role(const HbaUser *user, Bytes role)
{
	return user->arg != NULL && bytes_equal_cstr(role, user->arg);
}

/*
 * The line of the rule that decides; 0: none.  where: "local", "ssl ADDRESS",
 * "plain ADDRESS".
 */
static int
decides(const Hba *hba, const char *name, const char *role, const char *where)
{
	HbaOrigin origin = {
		.is_local = strcmp(where, "local") == 0,
		.is_tls = strncmp(where, "ssl", 3) == 0,
		.is_plain = strncmp(where, "plain", 5) == 0,
	};
	HbaUser user = {
		.name = bytes_from_cstr(name), .has_role = has_role, .arg = role};
	const HbaRule *rule;

	if (!origin.is_local)
		assert_true(hba_parse_address(strchr(where, ' ') + 1, origin.address));
	rule = hba_find(hba, &origin, &user, NULL);
	return rule == NULL ? 0 : rule->line;
}

static Hba *
parse(const char *rules, const char *maps)
{
	Hba *hba = hba_parse(bytes_from_cstr(rules), bytes_from_cstr(maps), mcx,
						 error, sizeof(error));

	if (hba != NULL)
		assert_string_equal(error, "");
	return hba;
}

static void
test_first_rule_decides(void **state)
{
	static const char rules[] =
		"# a comment\n"
		"local all peer\n"								 /* 2 */
		"host mallory all reject\n"						 /* 3 */
		"hostssl alice,bob 10.1.0.0/16 password # why\n" /* 4 */
		"hostnossl all 127.0.0.1 trust\n"				 /* 5 */
		"host +staff 2001:db8::/33 token\n"				 /* 6 */
		"host \"+staff\" all \\\n"						 /* 7 */
		"  password\n"
		"host /^ci-[0-9]+$ 192.168.0.0 255.255.255.0 password\n" /* 9 */
		"host \"all\" 0.0.0.0/0 password\n"						 /* 10 */
		"host \"a \"\"b\"\"\" all password\n";					 /* 11 */
	static const struct
	{
		const char *name;
		const char *role;
		const char *where;
		int line;
	} cases[] = {
		{"alice", NULL, "local", 2},
		{"mallory", NULL, "ssl 10.1.2.3", 3},
		{"alice", NULL, "ssl 10.1.2.3", 4},
		{"bob", NULL, "ssl 10.1.255.255", 4},
		{"alice", NULL, "ssl 10.2.0.0", 0},
		{"alice", NULL, "plain 10.1.2.3", 0},
		{"eve", NULL, "plain 127.0.0.1", 5},
		{"eve", NULL, "plain 127.0.0.2", 0},
		{"eve", NULL, "ssl 127.0.0.1", 0},
		{"eve", "staff", "ssl 2001:db8:7fff::1", 6},
		{"eve", "staff", "ssl 2001:db8:8000::1", 0},
		{"eve", "other", "ssl 2001:db8::1", 0},
		{"+staff", NULL, "ssl 1.2.3.4", 7},
		{"ci-17", NULL, "ssl 192.168.0.255", 9},
		{"ci-x", NULL, "ssl 192.168.0.255", 0},
		{"xci-17", NULL, "ssl 192.168.0.1", 0},
		{"ci-17", NULL, "ssl 192.168.1.0", 0},
		{"all", NULL, "ssl 1.2.3.4", 10},
		{"all", NULL, "ssl ::1", 0},
		{"a \"b\"", NULL, "ssl ::1", 11},
		/* a listener that takes both kinds of connection */
		{"mallory", NULL, "either 1.2.3.4", 3},
		{"alice", NULL, "either 10.1.2.3", 0},
	};
	Hba *hba = parse(rules, "");

	assert_non_null(hba);
	for (size_t i = 0; i < lengthof(cases); i++)
	{
		int line = decides(hba, cases[i].name, cases[i].role, cases[i].where);

		if (line != cases[i].line)
			fail_msg("%s from %s: line %d instead of %d", cases[i].name,
					 cases[i].where, line, cases[i].line);
	}
}

static void
test_module_options(void **state)
{
	Hba *hba = parse("host all all auth_x a=1 filter=\"(x=a, b)\" only=,x,y\n"
					 "host all all auth_y\n",
					 "");
	HbaOrigin origin = {.is_tls = true};
	const HbaRule *rule = hba_next(hba, &origin, NULL);
	Cursor settings;
	Bytes name;
	Bytes value;

	assert_int_equal(rule->method, HBA_MODULE);
	assert_string_equal(rule->module, "auth_x");
	settings = cursor_make(rule->settings);
	assert_true(module_setting_next(&settings, &name, &value));
	assert_true(bytes_equal_cstr(name, "a") && bytes_equal_cstr(value, "1"));
	assert_true(module_setting_next(&settings, &name, &value));
	assert_true(bytes_equal_cstr(name, "filter") &&
				bytes_equal_cstr(value, "(x=a, b)"));
	assert_true(module_setting_next(&settings, &name, &value));
	assert_true(bytes_equal_cstr(name, "only") &&
				bytes_equal_cstr(value, ",x,y"));
	assert_false(module_setting_next(&settings, &name, &value));
	rule = hba_next(hba, &origin, rule);
	assert_string_equal(rule->module, "auth_y");
	assert_null(hba_next(hba, &origin, rule));
}

static void
assert_maps(const Hba *hba, const HbaRule *rule, const char *system,
			const char *expected)
{
	Buf users;
	Buf text;
	Cursor cur;
	Bytes user;
	uint8_t qualifies;

	buf_init(&users, mcx);
	buf_init(&text, mcx);
	assert_true(hba_map(hba, rule, bytes_from_cstr(system), &users));
	cur = cursor_make(buf_bytes(&users));
	while (cursor_get_bytes(&cur, &user) && cursor_get_u8(&cur, &qualifies))
		buf_printf(&text, "%.*s ", (int) user.len, user.data);
	buf_put_u8(&text, 0);
	assert_string_equal((char *) text.data, expected);
}

static void
test_maps(void **state)
{
	static const char maps[] = "people alice.smith alice\n"
							   "people /^(.*)@example\\.org$ \\1\n"
							   "people alice.smith admin\n"
							   "other  alice.smith root\n"
							   "people URI:/^spiffe://prod/(.*)$ svc-\\1\n"
							   "people DNS:/^.*(^|\\.)corp\\.example$ host\n"
							   "people DNS:host.example host\n";
	Hba *hba =
		parse("hostssl all all cert map=people\nhostssl all all cert\n", maps);
	HbaOrigin origin = {.is_tls = true};
	const HbaRule *mapped = hba_next(hba, &origin, NULL);
	const HbaRule *plain = hba_next(hba, &origin, mapped);

	assert_maps(hba, mapped, "CN:alice.smith", "alice admin ");
	assert_maps(hba, mapped, "CN:bob@example.org", "bob ");
	assert_maps(hba, mapped, "CN:bob@example.org.evil", "");
	assert_maps(hba, mapped, "URI:spiffe://prod/db", "svc-db ");
	/* a CN that looks like a name of another kind is still a CN */
	assert_maps(hba, mapped, "CN:URI:spiffe://prod/db", "");
	assert_maps(hba, mapped, "CN:DNS:host.example", "");
	assert_maps(hba, mapped, "DNS:host.example", "host ");
	assert_maps(hba, mapped, "DNS:alice.smith", "");
	assert_maps(hba, mapped, "email:bob@example.org", "");
	/* an anchor does not match at a newline */
	assert_maps(hba, mapped, "DNS:db.corp.example", "host ");
	assert_maps(hba, mapped, "DNS:evil\ncorp.example", "");
	assert_maps(hba, plain, "CN:alice", "alice ");
	assert_maps(hba, plain, "DNS:alice", "");
}

/* The name matches the second alternative, but the search never gets there. */
static void
test_search_at_limit_refuses(void **state)
{
	static const char name[] =
		"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa!";
	Hba *hba = parse("local /^(a|aa)+$|! reject\nlocal all peer map=m\n",
					 "m /(a|aa)+$|! guest\nm /. admin\n");
	const HbaRule *peer = hba_next_rule(hba, hba_next_rule(hba, NULL));
	Buf users;

	assert_int_equal(decides(hba, "aa!", NULL, "local"), 1);
	assert_int_equal(decides(hba, "b", NULL, "local"), 2);
	assert_int_equal(decides(hba, name, NULL, "local"), 0);
	buf_init(&users, mcx);
	assert_false(hba_map(
		hba, peer, bytes_from_cstr(mcx_printf(mcx, "OS:%s", name)), &users));
}

static void
test_clientcert(void **state)
{
	static const char rules[] =
		"hostssl root all password clientcert=verify-full\n"
		"hostssl ann all token clientcert=verify-ca\n"
		"hostssl web all cert clientcert=verify-full\n"
		"hostssl bob,eve all auth_x\n"
		"hostssl bob all password clientcert=verify-ca\n"
		"hostssl eve all auth_y clientcert=verify-full a=1\n"
		"hostssl all all password\n"
		"hostssl all all password clientcert=verify-ca\n";
	static const struct
	{
		const char *user;
		HbaCertificate certificate;
		bool is_stored;
		bool is_accepted;
	} cases[] = {
		{"root", {false, "", ""}, true, false},
		{"root", {false, "root", ""}, true, false},
		{"root", {true, "", ""}, true, false},
		{"root", {true, "root2", ""}, true, false},
		{"root", {true, "root", ""}, true, true},
		{"ann", {false, "", ""}, true, false},
		{"ann", {true, "other", ""}, true, true},
		{"web", {true, "mapped", ""}, true, true},
		/* the rules behind a module's count, too */
		{"bob", {false, "", ""}, true, false},
		{"bob", {false, "", ""}, false, true},
		{"eve", {true, "bob", ""}, false, false},
		{"eve", {true, "eve", ""}, false, true},
		{"joe", {false, "", ""}, true, true},
	};
	Hba *hba = parse(rules, "");

	assert_int_equal(hba_first_clientcert(hba)->line, 1);
	for (size_t i = 0; i < lengthof(cases); i++)
	{
		HbaOrigin origin = {.is_tls = true,
							.certificate = cases[i].certificate};
		HbaUser user = {.name = bytes_from_cstr(cases[i].user),
						.has_role = has_role,
						.arg = NULL};

		if (hba_accepts_certificate(hba, &origin, &user, cases[i].is_stored) !=
			cases[i].is_accepted)
			fail_msg("case %zu", i);
	}
}

static void
test_mistakes(void **state)
{
	static const char *const cases[][3] = {
		{"hots all all trust", "",
		 "claviger_hba.conf line 1 column 1: \"hots\""},
		{"\n\nhost all 10.0.0.0/33 trust", "",
		 "claviger_hba.conf line 3 column 19: the network prefix length"},
		{"host all 10.0.0.1/8 trust", "",
		 "claviger_hba.conf line 1 column 10: \"10.0.0.1/8\" has bits"},
		{"host all nowhere trust", "",
		 "claviger_hba.conf line 1 column 10: \"nowhere\""},
		{"host all all", "", "claviger_hba.conf line 1 column 13: the method"},
		{"host all", "", "claviger_hba.conf line 1 column 9: the address"},
		{"host", "", "claviger_hba.conf line 1 column 5: the user"},
		{"host all all md5-x", "",
		 "claviger_hba.conf line 1 column 14: \"md5-x\""},
		{"host all all trust map=x", "",
		 "claviger_hba.conf line 1 column 20: the method trust"},
		{"host all all peer", "",
		 "claviger_hba.conf line 1 column 1: the method peer"},
		{"host all all cert", "",
		 "claviger_hba.conf line 1 column 1: the method cert"},
		{"host all all password clientcert=verify-ca", "",
		 "claviger_hba.conf line 1 column 1: clientcert requires the connection type"},
		{"host all all password clientcert=sufficient", "",
		 "claviger_hba.conf line 1 column 1: clientcert requires the connection type"},
		{"local all auth_x clientcert=sufficient", "",
		 "claviger_hba.conf line 1 column 18: clientcert must be"},
		{"local all password clientcert=sufficient clientcert=verify-ca", "",
		 "claviger_hba.conf line 1 column 42: clientcert is specified more than once"},
		{"local all password clientcert=1", "",
		 "claviger_hba.conf line 1 column 20: clientcert must be"},
		{"local all trust clientcert=verify-full clientcert=verify-ca", "",
		 "claviger_hba.conf line 1 column 40: clientcert is specified more than once"},
		{"local all cert clientcert=verify-ca", "",
		 "claviger_hba.conf line 1 column 16: with the method cert"},
		{"local all reject clientcert=verify-ca", "",
		 "claviger_hba.conf line 1 column 18: the method reject"},
		{"hostssl all all cert map=x", "",
		 "claviger_hba.conf line 1 column 22: there is no map"},
		{"host /( all trust", "",
		 "claviger_hba.conf line 1 column 6: regular expression \"(\": missing closing"},
		{"", "m /(*UTF)a x",
		 "claviger_ident.conf line 1 column 3: regular expression \"(*UTF)a\": options"},
		{"host \"all all trust", "",
		 "claviger_hba.conf line 1 column 6: unterminated quoted"},
		{"host a,,b all trust", "",
		 "claviger_hba.conf line 1 column 8: a word"},
		{"host a, all trust", "",
		 "claviger_hba.conf line 1 column 13: \"trust\" is not an IP"},
		{"host all all trust token", "",
		 "claviger_hba.conf line 1 column 20: an option"},
		{"", "m x", "claviger_ident.conf line 1 column 1: a line must have"},
		{"", "\nm /[ x",
		 "claviger_ident.conf line 2 column 3: regular expression \"[\": missing terminating"},
		{"", "m group:a b",
		 "claviger_ident.conf line 1 column 11: a group can only"},
		{"", "m a +", "claviger_ident.conf line 1 column 3: a name is empty"},
		{"hostssl all all cert map=m", "m a +b",
		 "claviger_hba.conf line 1 column 22: the map \"m\" gives roles"},
		{"", "m DNS: x", "claviger_ident.conf line 1 column 3: a name"},
	};

	for (size_t i = 0; i < lengthof(cases); i++)
	{
		assert_null(parse(cases[i][0], cases[i][1]));
		if (strncmp(error, cases[i][2], strlen(cases[i][2])) != 0)
			fail_msg("%s: %s", cases[i][0], error);
	}
}

static int
setup(void **state)
{
	mcx = mcx_create(NULL, "test");
	return 0;
}

static int
teardown(void **state)
{
	mcx_destroy(mcx);
	return 0;
}

/* Random rules on 16 addresses, against a search from each of them. */
static void
test_compare(void **state)
{
	static const char *const types[] = {"host", "hostssl", "hostnossl"};
	static const char *const users[] = {"all", "+a", "+b", "ann", "bob"};
	static const char *const methods[] = {"reject", "password", "token"};
	const HbaUser before = {
		.name = BYTES_LITERAL("ann"), .has_role = has_role, .arg = "a"};
	const HbaUser after = {
		.name = BYTES_LITERAL("ann"), .has_role = has_role, .arg = "b"};
	uint32_t nharmless = 0;
	uint32_t nlocked_out = 0;

	srandom(1);
	for (int round = 0; round < 2000; round++)
	{
		long method_of_line[7] = {0};
		const char *rules = "";
		HbaChange wanted = {.loses = false};
		HbaChange found;
		const Hba *hba;

		for (size_t line = 1; line < lengthof(method_of_line); line++)
		{
			const long host_bits = random() % 5;

			method_of_line[line] = random() % 3;
			rules = mcx_printf(mcx, "%s%s %s 10.0.0.%ld/%ld %s\n", rules,
							   types[random() % 3], users[random() % 5],
							   random() % 16 >> host_bits << host_bits,
							   32 - host_bits, methods[method_of_line[line]]);
		}
		hba = parse(rules, "");
		for (int i = 0; i < 32; i++)
		{
			const char *where = mcx_printf(mcx, "%s 10.0.0.%d",
										   i < 16 ? "ssl" : "plain", i % 16);
			const long old = method_of_line[decides(hba, "ann", "a", where)];
			const long new = method_of_line[decides(hba, "ann", "b", where)];

			wanted.loses |= old != 0 && old != new;
			wanted.gains |= new != 0 && old != new;
			wanted.is_admitted |= new != 0;
		}
		found = hba_compare(hba, &before, &after);
		if (memcmp(&found, &wanted, sizeof(found)) != 0)
			fail_msg("wrong result for\n%s", rules);
		nharmless += !found.loses;
		nlocked_out += found.loses && !found.is_admitted;
	}
	assert_true(nharmless > 20 && nlocked_out > 20);
	assert_true(
		hba_compare(parse("host all all ldap\nhost +a all password", ""),
					&before, &after)
			.loses);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_first_rule_decides, setup,
										teardown),
		cmocka_unit_test_setup_teardown(test_compare, setup, teardown),
		cmocka_unit_test_setup_teardown(test_module_options, setup, teardown),
		cmocka_unit_test_setup_teardown(test_maps, setup, teardown),
		cmocka_unit_test_setup_teardown(test_search_at_limit_refuses, setup,
										teardown),
		cmocka_unit_test_setup_teardown(test_clientcert, setup, teardown),
		cmocka_unit_test_setup_teardown(test_mistakes, setup, teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
