/*
 * t_impact.c
 *    What EXPLAIN says about a random change, against what authorize() decides
 *    when the change has been made.
 *
 * Random requests go through usagereport_note() into the record of use, with so
 * many keys that ranges are merged.  A double of the service calls stands for
 * the authenticator.  Then a random statement is explained, and carried out as
 * apply does it.
 *
 * A difference is printed with the seed of its world.  The same world again,
 * and a longer search:
 *
 *    MODEL_SEED=17 MODEL_WORLDS=1 build/unit/console/t_impact
 *    MODEL_SEED=1000000 MODEL_WORLDS=10000 build/unit/console/t_impact
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"

/* this layer and below */
#include "console/dryrun.h"
#include "console/permsql.h"
#include "request/servicecall.h"
#include "request/usagereport.h"

/* what the tests share */
#include "lease_keys.h"
#include "unit_usage.h"

#define WORLDS 40
#define CHANGES_OF_WORLD 20
#define FIRST_REQUESTS 2500
#define REQUESTS_PER_CHANGE 25
#define SAMPLE_KEYS 40

/*
 * clients: the stored users, then a user of a module, then one without a user
 */
#define STORED 3
#define MODULE_CLIENT STORED
#define ANONYMOUS (STORED + 1)
#define CLIENTS (STORED + 2)
/* of role_names: the others are predefined */
#define OWN_ROLES 4

#define expect(condition, ...) \
	do \
	{ \
		if (!(condition)) \
			fail_msg("MODEL_SEED=%" PRIu64 " %s: %s", seed, explained, \
					 mcx_printf(mcx, __VA_ARGS__)); \
	} while (0)

typedef struct Use
{
	int client;
	AccessOp op;
	UsageKind kind; /* as which the record must have it */
} Use;

static const char *const client_names[CLIENTS] = {"alice", "bob", "carol",
												  "oidc", "10.0.0.1"};
static const char *const role_names[] = {
	"r0", "r1", "r2", "r3", AUTH_ROLE_COMPACT, AUTH_ROLE_PASSWORD, "root"};

static uint64_t seed;		  /* of this world */
static const char *explained; /* the statement, for messages */
static int64_t now_s;		  /* of the record */
static Identity identities[CLIENTS];
static Use uses[FIRST_REQUESTS + CHANGES_OF_WORLD * REQUESTS_PER_CHANGE];
static uint32_t nuses;

static struct
{
	uint32_t harmless; /* changes that take something away, but nothing used */
	uint32_t harmful;
	uint32_t invalid;
	uint32_t merged; /* items of the record */
	uint32_t rows[IMPACT_EFFECTS];
	uint32_t enforced[2]; /* clients for whom it is harmless, harmful */
} seen;

static bool
one_in(uint32_t n)
{
	return unit_random(n) == 0;
}

/* ---- the authenticator ---- */

static ServiceCallDoneFn on_reply;
static uint32_t nunanswered;

/* Each client has a credential in use. */
SessionToken *
sessiontoken_next_in_use(const SessionToken *token)
{
	static SessionToken tokens[CLIENTS];
	const ptrdiff_t next = token == NULL ? 0 : token - tokens + 1;

	assert_true(next < CLIENTS);
	tokens[next].identity = identities[next];
	return &tokens[next];
}

SessionToken *
sessiontoken_retain(SessionToken *token)
{
	return token;
}

void
sessiontoken_release(SessionToken *token)
{
}

ErrCode
servicecall_start(struct Request *req, SessionToken *token,
				  const ServiceRequest *service, ServiceCallDoneFn done)
{
	const Identity identity =
		token != NULL ? token->identity : service->identity;
	uint8_t subject[USAGE_SUBJECT_BYTES];
	Buf items = {.mcx = mcx};
	Buf reports = {.mcx = mcx};
	UsageItem item;

	for (Cursor cur = cursor_make(service->usage); usageitem_next(&cur, &item);)
	{
		item.first_s = item.last_s = now_s;
		usageitem_put(&items, &item);
	}
	usage_put_report(&reports,
					 identity.kind == IDENTITY_NONE ?
						 usage_subject(USAGE_OF_ADDRESS,
									   bytes_from_cstr(client_names[ANONYMOUS]),
									   subject) :
						 usage_subject(USAGE_OF_USER, identity.user, subject),
					 identity.roles, buf_bytes(&items));
	usage_apply(&(UsageChange) {store_draft(), ignore_row, NULL},
				buf_bytes(&reports));
	on_reply = done;
	nunanswered++;
	return ERR_NONE;
}

bool
servicecall_is_backlogged(void)
{
	return false;
}

static void
answer_reports(void)
{
	while (nunanswered > 0)
	{
		nunanswered--;
		on_reply(NULL, NULL, &(AuthReply) {.error = ERR_NONE});
	}
}

/* ---- requests ---- */

/* such as /a/c/17; a few are too long for the record */
static const char *
random_key(void)
{
	const uint32_t n = unit_random(3 * 3 * 60);

	return mcx_printf(mcx, "/%c/%c/%0*u", 'a' + n % 3, 'a' + n / 3 % 3,
					  n % 61 == 0 ? USAGE_KEY_BYTES : 1, n / 9);
}

static KeyRange
random_range(void)
{
	static const size_t prefix_lengths[] = {3, 3, 5, 5, 5, 6};
	const char *key = random_key();
	const char *end = random_key();

	if (one_in(8))
		return strcmp(key, end) < 0 ?
				   keyrange_make(bytes_from_cstr(key), bytes_from_cstr(end)) :
				   key_of(key);
	if (one_in(32))
		return keyrange_make(bytes_from_cstr(key), OPEN_END);
	return prefix_of(mcx_strndup(
		mcx, key, prefix_lengths[unit_random(lengthof(prefix_lengths))]));
}

/* Each client avoids some directories, so that permissions stay unused. */
static Use
random_use(int client)
{
	const Bytes self = bytes_from_cstr(client_names[client]);
	const Use calls[] = {
		{client, {.need = NEED_IDENTITY}, USAGE_IDENTITY},
		{client, {.need = NEED_ADMIN}, USAGE_ADMIN},
		{client, {.need = NEED_SELF_OR_ADMIN, .name = B("root")}, USAGE_ADMIN},
		{client,
		 {.need = NEED_ROLE_OR_ADMIN, .name = B(AUTH_ROLE_COMPACT)},
		 USAGE_COMPACT},
		{client,
		 {.need = NEED_PASSWORD_OR_ADMIN,
		  .name = client < STORED ? self : B("root")},
		 client < STORED ? USAGE_PASSWORD : USAGE_ADMIN},
		{client, {.need = NEED_LEASE_READ, .lease = 1}, USAGE_READ},
		{client, {.need = NEED_LEASE_WRITE, .lease = 2}, USAGE_WRITE},
	};
	Use use = {client, .kind = one_in(2) ? USAGE_READ : USAGE_WRITE};

	if (one_in(150))
		return calls[unit_random(lengthof(calls))];
	use.op.need = use.kind == USAGE_READ ? NEED_READ : NEED_WRITE;
	do
		use.op.range = one_in(100) ? random_range() : key_of(random_key());
	while (memchr(use.op.range.begin.data, 'a' + client % 3,
				  use.op.range.begin.len) != NULL);
	return use;
}

static bool
permits(const StoreVersion *v, int client, AccessOp op)
{
	return authorize(v, &identities[client], &(AccessList) {&op, .n = 1}) ==
		   ERR_NONE;
}

/* Record the requests that go on.  Mostly a report has many of them. */
static void
make_requests(int n)
{
	const StoreVersion *v = store_draft();

	for (int i = 0; i < n; i++)
	{
		Use use = random_use((int) unit_random(CLIENTS));
		const AccessList list = {&use.op, .n = 1};
		const Identity *identity = &identities[use.client];

		/* in permissive mode, half of the clients keep to their permissions */
		if (authorize_request(v, identity, &list) != ERR_NONE ||
			((seed + use.client) % 2 == 0 && !permits(v, use.client, use.op)))
			continue;
		usagereport_note(v, identity, &list);
		uses[nuses++] = use;
		if (one_in(200))
			answer_reports();
	}
	answer_reports();
	now_s += unit_random(USAGE_REFRESH_S);
}

/* ---- statements ---- */

/* seldom root */
static const char *
random_role(void)
{
	return role_names[unit_random(one_in(4) ? lengthof(role_names) :
											  OWN_ROLES)];
}

static const char *
random_user(void)
{
	return one_in(16) ? "root" : client_names[unit_random(STORED)];
}

/* mostly keys that the role has */
static const char *
random_revoke(const char *role, const char *access)
{
	const RoleEntry *entry = auth_role(store_draft(), bytes_from_cstr(role));
	KeyRange keys = random_range();

	if (entry != NULL && entry->perms.nitems > 0 && !one_in(16))
		keys = role_def(entry, mcx)
				   .perms[unit_random((uint32_t) entry->perms.nitems)]
				   .range;
	return mcx_printf(mcx, "REVOKE %s ON %s FROM %s", access,
					  reportrows_keys(mcx, &keys), role);
}

static const char *
random_statement(void)
{
	static const char *const ends[] = {"", " UNTIL '8 hours'",
									   " UNTIL 'infinity'"};
	const char *access = reportrows_access(1 + unit_random(3));
	const char *role = random_role();
	const char *user = random_user();
	const KeyRange keys = random_range();
	const uint32_t choice = unit_random(20);

	if (choice < 7)
		return random_revoke(role, one_in(2) ? access : "READWRITE");
	if (one_in(4))
		role = mcx_printf(mcx, "%s, %s", role, random_role());
	if (one_in(8))
		user = mcx_printf(mcx, "%s, %s", user, random_user());
	if (choice < 11)
		return mcx_printf(mcx, "GRANT %s ON %s TO %s", access,
						  reportrows_keys(mcx, &keys), role);
	if (choice < 14)
		return mcx_printf(mcx, "GRANT %s TO %s%s", role, user,
						  ends[unit_random(lengthof(ends))]);
	if (choice < 18)
		return mcx_printf(mcx, "REVOKE %s FROM %s", role, user);
	return mcx_printf(mcx, "DROP %s %s %s", choice == 18 ? "ROLE" : "USER",
					  one_in(2) ? "IF EXISTS" : "", choice == 18 ? role : user);
}

/* ---- checks ---- */

static bool
row_concerns(const ImpactRow *row, int client, UsageKind kind,
			 const KeyRange *keys)
{
	return bytes_equal_cstr(row->name, client_names[client]) &&
		   row->is_address == (client == ANONYMOUS) && row->kind == kind &&
		   (keys == NULL || keyrange_overlaps(&row->keys, keys));
}

/* keys NULL: any */
static bool
has_row(const ImpactRows *rows, int client, UsageKind kind,
		const KeyRange *keys)
{
	for (uint32_t i = 0; i < rows->n; i++)
	{
		if (row_concerns(&rows->rows[i], client, kind, keys))
			return true;
	}
	return false;
}

static bool
is_warned_of(const Impact *impact, int client, UsageKind kind,
			 const KeyRange *keys)
{
	return has_row(&impact->effects[IMPACT_BREAKS], client, kind, keys) ||
		   has_row(&impact->effects[IMPACT_MAY_BREAK], client, kind, keys);
}

/* NULL if the request names no keys */
static const KeyRange *
keys_of(const Use *use)
{
	return use->op.range.begin.len > 0 ? &use->op.range : NULL;
}

/*
 * Each request that is refused now, and was not in `before`, has a warning.
 * before may be NULL.  Returns a bit for each client with such a request.
 */
static uint32_t
check_warnings(const Impact *impact, const StoreVersion *before)
{
	uint32_t refused = 0;

	for (const Use *use = uses; use < uses + nuses; use++)
	{
		if (permits(store_draft(), use->client, use->op) ||
			(before != NULL && !permits(before, use->client, use->op)))
			continue;
		expect(is_warned_of(impact, use->client, use->kind, keys_of(use)),
			   "no warning of %s by %s on %s", usagekind_name(use->kind),
			   client_names[use->client], reportrows_keys(mcx, &use->op.range));
		refused |= 1U << use->client;
	}
	return refused;
}

/* A row "breaks" has a refused request, and a row "loses" has no request. */
static void
check_claims(const Impact *impact, ImpactEffect effect)
{
	const ImpactRows *rows = &impact->effects[effect];

	for (const ImpactRow *row = rows->rows;
		 row != NULL && row < rows->rows + rows->n; row++)
	{
		bool has_request = false;

		for (const Use *use = uses; use < uses + nuses && !has_request; use++)
			has_request =
				row_concerns(row, use->client, use->kind, keys_of(use)) &&
				(effect == IMPACT_BREAKS ?
					 !permits(store_draft(), use->client, use->op) :
					 use->op.lease == 0);
		expect(has_request == (effect == IMPACT_BREAKS), "wrong: %s: %s",
			   dryrun_effect_name(effect), dryrun_describe(impact, row));
	}
}

/* A lost range of which a part is used has only the row of that use. */
static void
check_sample(const Impact *impact, const StoreVersion *before, const Use *use)
{
	const bool had = permits(before, use->client, use->op);
	const bool has = permits(store_draft(), use->client, use->op);
	const bool gains = has_row(&impact->effects[IMPACT_GAINS], use->client,
							   use->kind, keys_of(use));
	const bool loses = has_row(&impact->effects[IMPACT_LOSES], use->client,
							   use->kind, keys_of(use));

	expect(gains == (has && !had) &&
			   (had && !has ? loses || is_warned_of(impact, use->client,
													use->kind, NULL) :
							  !loses),
		   "%s by %s on %s: had %d, has %d, gains %d, loses %d",
		   usagekind_name(use->kind), client_names[use->client],
		   reportrows_keys(mcx, &use->op.range), had, has, gains, loses);
}

static void
check_samples(const Impact *impact, const StoreVersion *before)
{
	for (int client = 0; client <= MODULE_CLIENT; client++)
	{
		check_sample(impact, before,
					 &(Use) {client, {.need = NEED_ADMIN}, USAGE_ADMIN});
		for (int i = 0; i < SAMPLE_KEYS; i++)
			check_sample(impact, before,
						 &(Use) {client,
								 {.need = i % 2 ? NEED_WRITE : NEED_READ,
								  .range = key_of(random_key())},
								 i % 2 ? USAGE_WRITE : USAGE_READ});
	}
}

/* The ends of roles may differ by the time that the test has taken. */
static void
check_model(const PermModel *model)
{
	const PermModel real = permmodel_load(store_draft(), mcx);

	expect(model->nroles == real.nroles && model->nusers == real.nusers,
		   "the model has other roles or users");
	for (uint32_t i = 0; i < real.nroles; i++)
		expect(bytes_equal(model->roles[i].name, real.roles[i].name) &&
				   permmodel_roles_are_equal(&model->roles[i], &real.roles[i]),
			   "role %u of the model differs", i);
	for (uint32_t i = 0; i < real.nusers; i++)
	{
		UserDef *user = &real.users[i];

		for (uint32_t j = 0; j < user->nroles; j++)
		{
			const Membership *m =
				userdef_membership(&model->users[i], user->roles[j].role);

			if (m != NULL && llabs(m->until_s - user->roles[j].until_s) < 600)
				user->roles[j].until_s = m->until_s;
		}
		expect(permmodel_users_are_equal(&model->users[i], user),
			   "user %u of the model differs", i);
	}
}

static void
explain_and_change(const StoreVersion *v)
{
	const PermModel before = permmodel_load(v, mcx);
	PermModel after = permmodel_load(v, mcx);
	ConsoleError error;
	const Statement *s =
		sql_parse(bytes_from_cstr(explained), NULL, 0, mcx, &error);
	Impact impact;
	PermStatement change;
	bool is_valid;

	expect(s != NULL, "%s", error.message);
	is_valid = permsql_read(s, mcx, &change, &error) &&
			   permsql_run(&after, &change, &error);
	expect((permmodel_apply(store_draft(), &change, NULL, mcx) == ERR_NONE) ==
			   is_valid,
		   "the model says: %s", is_valid ? "valid" : error.message);
	seen.invalid += !is_valid;
	if (!is_valid)
		return;
	check_model(&after);
	impact = impact_of_change(&before, &after, (ImpactOps) {0});
	seen.harmful += check_warnings(&impact, v) != 0;
	check_claims(&impact, IMPACT_BREAKS);
	check_claims(&impact, IMPACT_LOSES);
	check_samples(&impact, v);
	seen.harmless += impact_count_breaking(&impact) == 0 &&
					 impact.effects[IMPACT_LOSES].n > 0;
	for (ImpactEffect effect = 0; effect < IMPACT_EFFECTS; effect++)
		seen.rows[effect] += impact.effects[effect].n > 0;
}

/* ---- worlds ---- */

/* Add each user and role that is missing, with random roles and permissions. */
static void
populate(void)
{
	for (int r = 0; r < OWN_ROLES; r++)
	{
		if (auth_role(store_draft(), bytes_from_cstr(role_names[r])) != NULL)
			continue;
		add_role(role_names[r]);
		for (int i = 0; i < 4; i++)
		{
			const PermType type = unit_random(3);

			give_range(role_names[r], type, random_range());
		}
	}
	for (int client = 0; client < STORED; client++)
	{
		const Bytes name = bytes_from_cstr(client_names[client]);
		uint8_t subject[USAGE_SUBJECT_BYTES];
		uint32_t nkept = 0;

		if (auth_user(store_draft(), name) != NULL)
			continue;

		/* apply forgets the use of a dropped user */
		usage_discard(&(UsageChange) {store_draft(), ignore_row, NULL},
					  usage_subject(USAGE_OF_USER, name, subject), 0);
		for (uint32_t i = 0; i < nuses; i++)
		{
			if (uses[i].client != client)
				uses[nkept++] = uses[i];
		}
		nuses = nkept;

		add_user(client_names[client]);
		identities[client] =
			(Identity) {IDENTITY_TOKEN, name,
						.cred_rev = auth_user(store_draft(), name)->cred_rev};
		for (int i = 0; i < 3; i++)
			give_role(client_names[client], random_role());
	}
}

static void
begin_world(LogOpKind mode)
{
	static uint64_t nworlds;
	Buf roles;
	UsageItem item;

	(void) setup_store(NULL);
	unit_seed(seed);
	nuses = 0;
	now_s = T0;
	/* the backend's cache must not take this state for one of another world */
	store_draft()->auth_revision = ++nworlds << 32;
	apply_ok(op_plain(mode));
	for (int i = 0; i < 100; i++)
		hang(1, mcx_printf(mcx, "/b/b/%d", i));
	hang(2, "/c/a/1");
	hang(2, "/c/b/2");

	buf_init(&roles, mcx);
	role_names_add(&roles, B("r1"));
	role_names_add(&roles, B("r2"));
	identities[MODULE_CLIENT] = (Identity) {
		IDENTITY_MODULE, bytes_from_cstr(client_names[MODULE_CLIENT]),
		.roles = buf_bytes(&roles)};
	/* EXPLAIN knows a user of a module only from the record */
	uses[nuses++] =
		(Use) {MODULE_CLIENT, {.need = NEED_IDENTITY}, USAGE_IDENTITY};
	usagereport_note(store_draft(), &identities[MODULE_CLIENT],
					 &(AccessList) {&uses[0].op, .n = 1});
	populate();
	make_requests(FIRST_REQUESTS - 1);
	COWTREE_FOREACH (entry, &store_draft()->usage.entries)
	{
		for (Cursor cur = usage_items((const UsageEntry *) entry);
			 usageitem_next(&cur, &item);)
			seen.merged +=
				item.is_merged && item.keys.begin.len < USAGE_KEY_BYTES;
	}
}

static void
check_changes(void)
{
	begin_world(LOGOP_AUTH_ENABLE);
	for (int i = 0; i < CHANGES_OF_WORLD; i++)
	{
		const StoreVersion *v;

		/* v stays valid as nothing is reclaimed */
		store_publish();
		v = store_pin();
		store_unpin();
		explained = random_statement();
		explain_and_change(v);
		populate();
		make_requests(REQUESTS_PER_CHANGE);
	}
}

static void
check_enforcing(void)
{
	Impact impact;
	uint32_t refused;

	begin_world(LOGOP_AUTH_PERMISSIVE);
	explained = "AUTH ENABLE";
	impact = impact_of_enforcing(store_draft(), mcx);
	apply_ok(op_plain(LOGOP_AUTH_ENABLE));
	refused = check_warnings(&impact, NULL);
	check_claims(&impact, IMPACT_BREAKS);
	for (int client = 0; client <= MODULE_CLIENT; client++)
	{
		if ((refused & 1U << client) != 0)
			seen.enforced[true]++;
		else if (!is_warned_of(&impact, client, USAGE_READ, NULL) &&
				 !is_warned_of(&impact, client, USAGE_WRITE, NULL))
			seen.enforced[false]++;
	}
}

/* Returns true if there were enough worlds to expect cases of all kinds. */
static bool
run_worlds(void (*check)(void))
{
	const uint64_t nworlds = unit_number_from("MODEL_WORLDS", WORLDS);

	seed = unit_number_from("MODEL_SEED", 1);
	for (uint64_t i = 0; i < nworlds; i++, seed++)
	{
		check();
		(void) teardown_store(NULL);
	}
	return nworlds >= WORLDS;
}

static void
test_changes(void **state)
{
	if (!run_worlds(check_changes))
		return;
	print_message("%u harmless, %u harmful, %u invalid; %u merged ranges\n",
				  seen.harmless, seen.harmful, seen.invalid, seen.merged);
	assert_true(seen.harmless >= WORLDS / 2 && seen.harmful >= WORLDS &&
				seen.invalid >= WORLDS && seen.merged >= WORLDS);
	for (ImpactEffect effect = 0; effect < IMPACT_EFFECTS; effect++)
	{
		print_message("%u with \"%s\"\n", seen.rows[effect],
					  dryrun_effect_name(effect));
		/* another seed may have no case of this rare effect */
		if (effect != IMPACT_MAY_BREAK || getenv("MODEL_SEED") == NULL)
			assert_true(seen.rows[effect] > 0);
	}
}

static void
test_enforcing(void **state)
{
	if (!run_worlds(check_enforcing))
		return;
	print_message("harmless for %u users, harmful for %u\n",
				  seen.enforced[false], seen.enforced[true]);
	assert_true(seen.enforced[false] >= WORLDS &&
				seen.enforced[true] >= WORLDS);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_changes),
		cmocka_unit_test(test_enforcing),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
