/*
 * usagereport.c
 *    A backend reports what its clients use, for the usage record.
 *
 * The backend keeps a UsageSet for each user of its connection, and reports
 * what is new in it.  So most requests cost one comparison of keys.  Normally
 * one report is in flight at a time, and the next one contains everything that
 * was noted meanwhile.
 *
 * A set is emptied after CACHE_MS, so that the time of the last use keeps
 * advancing.  It is also emptied when permissions change, because its ranges
 * were merged within the old ones, and when a report fails.
 */
#include "server.h"

/* lib and utils */
#include "utils/clock.h"
#include "utils/elog.h"

/* this layer and below */
#include "authn/sessiontoken.h"
#include "authstore/usage.h"
#include "request/usagereport.h"
#include "servicecall.h"
#include "state/lease/lease.h"

/* with more users on one connection, some keys are reported repeatedly */
#define MAX_USERS 128
/* the rest of a request is for the identity */
#define REPORT_MAX_BYTES (SERVICE_MAX_BYTES - 4096)
#define CACHE_MS (20 * 60 * 1000)

static_assert(USAGEREPORT_WATCH_MS + CACHE_MS + USAGE_REFRESH_S * 1000 <=
				  USAGE_LAG_S * 1000,
			  "a last use would be later than the record allows");

typedef struct UserUsage
{
	Buf user;			 /* empty: clients without a user */
	SessionToken *token; /* a reference, while a user has unreported news */
	UsageSet set;		 /* all times are 0: the authenticator sets them */
	uint64_t auth_stamp;
	int64_t emptied_ms;
} UserUsage;

/* one call of usagereport_note() */
typedef struct Noting
{
	const StoreVersion *v;
	const Identity *identity;
	UsageSet *set;
	UsageEdges edges;
} Noting;

/* a proxy has several users on one connection */
static UserUsage *users[MAX_USERS];
static uint32_t npending; /* reports without a reply */

static UserUsage *find_user(Bytes name);
static SessionToken *find_token(const Identity *identity);
static void set_token(UserUsage *usage, SessionToken *token);
static void note_need(Noting *noting, const AccessOp *op);
static UsageKind kind_of_role_need(const Noting *noting, Bytes role);
static void note_lease(Noting *noting, UsageKind kind, const LeaseEntry *lease);
static const UsageItem *note_keys(Noting *noting, UsageKind kind,
								  KeyRange keys);
static void start_again(UserUsage *usage);
static void send_changed(UserUsage *usage);
static void on_reported(Request *none, const ServiceRequest *service,
						const AuthReply *reply);

/*
 * Record an authorized request, and report anything new unless a report is
 * already in flight.
 */
void
usagereport_note(const StoreVersion *v, const Identity *identity,
				 const AccessList *access)
{
	UserUsage *usage;
	Noting noting = {.v = v, .identity = identity};

	if (!store_authenticates(v) || identity->kind == IDENTITY_INTERNAL ||
		identity->user.len > AUTH_MAX_NAME_BYTES ||
		(access->n == 1 && access->ops[0].need == NEED_NOBODY))
		return;
	usage = find_user(identity->user);
	if (usage->auth_stamp != store_permission_stamp(v) ||
		clock_coarse_ms() - usage->emptied_ms >= CACHE_MS)
	{
		start_again(usage);
		usage->auth_stamp = store_permission_stamp(v);
	}
	noting.set = &usage->set;
	noting.edges = usage_edges(v, identity->user, identity->roles);
	for (uint32_t i = 0; i < access->n; i++)
		note_need(&noting, &access->ops[i]);
	usageedges_free(&noting.edges);
	if (likely(usage->set.nchanged == 0))
		return;
	set_token(usage, find_token(identity));
	if (npending == 0)
		send_changed(usage);
}

bool
usagereport_is_pending(void)
{
	return npending > 0;
}

/*
 * Find or create the user's entry.  If all entries are taken, they are reused
 * in round-robin order.
 */
static UserUsage *
find_user(Bytes name)
{
	static uint32_t nadded;
	UserUsage **entry;

	for (size_t i = 0; i < lengthof(users) && users[i] != NULL; i++)
	{
		if (bytes_equal(buf_bytes(&users[i]->user), name))
			return users[i];
	}
	entry = &users[nadded++ % lengthof(users)];
	if (*entry == NULL)
		*entry = xcalloc(1, sizeof(**entry));
	start_again(*entry);
	(*entry)->user.len = 0;
	buf_append(&(*entry)->user, name.data, name.len);
	return *entry;
}

/* The credential of a running request with this identity, or NULL. */
static SessionToken *
find_token(const Identity *identity)
{
	SessionToken *token = NULL;

	if (identity->kind == IDENTITY_NONE)
		return NULL;
	do
		token = sessiontoken_next_in_use(token);
	while (token != NULL && !identity_equal(&token->identity, identity));
	return token;
}

/* Replace the credential with which the user's next report is sent. */
static void
set_token(UserUsage *usage, SessionToken *token)
{
	(void) sessiontoken_retain(token);
	sessiontoken_release(usage->token);
	usage->token = token;
}

/* Record one requirement of a request as the kind of use that it implies. */
static void
note_need(Noting *noting, const AccessOp *op)
{
	UsageKind kind = USAGE_IDENTITY;

	switch (op->need)
	{
		case NEED_READ:
		case NEED_WRITE:
			(void) note_keys(noting,
							 op->need == NEED_READ ? USAGE_READ : USAGE_WRITE,
							 op->range);
			return;
		case NEED_LEASE_READ:
		case NEED_LEASE_WRITE:
			note_lease(noting,
					   op->need == NEED_LEASE_READ ? USAGE_READ : USAGE_WRITE,
					   lease_find(noting->v, op->lease));
			return;
		case NEED_EVERY_LEASE_READ:
			COWTREE_FOREACH (item, &noting->v->leases)
				note_lease(noting, USAGE_READ, lease_from_item(item));
			return;
		case NEED_ANY_NAME:
			/* no change of users or roles can refuse this to a certificate */
			if (noting->identity->kind == IDENTITY_CN)
				return;
			break;
		case NEED_IDENTITY:
			break;
		case NEED_SELF_OR_ADMIN:
			if (!bytes_equal(op->name, noting->identity->user))
				kind = USAGE_ADMIN;
			break;
		case NEED_PASSWORD_OR_ADMIN:
			kind = bytes_equal(op->name, noting->identity->user) ?
					   USAGE_PASSWORD :
					   USAGE_ADMIN;
			break;
		case NEED_ADMIN:
			kind = USAGE_ADMIN;
			break;
		case NEED_ROLE_OR_ADMIN:
			kind = usagekind_of_role(op->name);
			Assert(kind != USAGE_KINDS);
			break;
		case NEED_AUDITOR:
			kind = USAGE_AUDITOR;
			break;
		case NEED_SELF_OR_AUDITOR:
			if (!bytes_equal(op->name, noting->identity->user))
				kind = USAGE_AUDITOR;
			break;
		case NEED_ROLE_OR_AUDITOR:
			kind = kind_of_role_need(noting, op->name);
			break;
		case NEED_NOBODY:
		case NEED_INTERNAL:
		case NEED_REFUSED:
			return;
	}
	(void) note_keys(noting, kind, KEYRANGE_ALL);
}

/*
 * The kind for NEED_ROLE_OR_AUDITOR, which comes from the console and from
 * RoleGet.  If the user lacks the named role, the use is that of an auditor;
 * but for the console alone, an administrator could do with clav_console.
 */
static UsageKind
kind_of_role_need(const Noting *noting, Bytes role)
{
	const RoleNameCursor held = noting->edges.roles;
	const bool is_auditor =
		role_names_contain(held, BYTES_LITERAL(AUTH_ROLE_AUDITOR));

	if (role_names_contain(held, role))
		return auth_role_is_predefined(role) ? usagekind_of_role(role) :
											   USAGE_IDENTITY;
	return bytes_equal_cstr(role, AUTH_ROLE_CONSOLE) && !is_auditor ?
			   USAGE_CONSOLE :
			   USAGE_AUDITOR;
}

/*
 * Note all keys of a lease.  The walk skips what a merged range has already, so
 * the size of the set bounds its cost.  lease may be NULL.
 */
static void
note_lease(Noting *noting, UsageKind kind, const LeaseEntry *lease)
{
	LeaseKeyCursor cursor;
	const KvVersion *kv =
		lease == NULL ? NULL : lease_keys_seek(lease, &cursor, BYTES_EMPTY);

	while (kv != NULL)
	{
		const KeyRange *noted =
			&note_keys(noting, kind, (KeyRange) {.begin = kvversion_key(kv)})
				 ->keys;

		if (noted->kind == KEYRANGE_FROM)
			return;
		kv = noted->kind == KEYRANGE_POINT ?
				 lease_keys_next(&cursor) :
				 lease_keys_seek(lease, &cursor, noted->end);
	}
}

static const UsageItem *
note_keys(Noting *noting, UsageKind kind, KeyRange keys)
{
	return usageset_add(noting->set, &(UsageItem) {.kind = kind, .keys = keys},
						&noting->edges);
}

/*
 * Report the unsent items, and empty the set.  Items are lost only if the
 * authenticator is far behind.
 */
static void
start_again(UserUsage *usage)
{
	while (usage->set.nchanged > 0 && !servicecall_is_backlogged())
		send_changed(usage);
	usageset_free(&usage->set);
	set_token(usage, NULL);
	usage->emptied_ms = clock_coarse_ms();
}

/*
 * Send one report with as many changed items as fit.  The set must have some.
 */
static void
send_changed(UserUsage *usage)
{
	ServiceRequest service = {.kind = SERVICE_USAGE};
	Buf items = {0};

	usageset_take_changed(&usage->set, &items, REPORT_MAX_BYTES);
	Assert(items.len > 0);
	npending++;
	service.usage = buf_bytes(&items);
	(void) servicecall_start(NULL, usage->token, &service, on_reported);
	if (usage->set.nchanged == 0)
		set_token(usage, NULL);
	buf_free(&items);
}

/*
 * Send what has accumulated meanwhile.  After a failure, each key is reported
 * again at its next use.
 */
static void
on_reported(Request *none, const ServiceRequest *service,
			const AuthReply *reply)
{
	Assert(npending > 0);
	npending--;
	for (size_t i = 0; i < lengthof(users) && users[i] != NULL; i++)
	{
		if (reply->error != ERR_NONE)
			users[i]->auth_stamp = 0;
		if (users[i]->set.nchanged > 0 && !servicecall_is_backlogged())
			send_changed(users[i]);
	}
}
