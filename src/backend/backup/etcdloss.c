/*
 * etcdloss.c
 *    Lists what etcd would lose of a snapshot of Claviger.
 *
 * All replicated state is written by log operations.  So the list is made from
 * logoplist.h: losses_of() names what etcd loses of each kind's effects, and a
 * new kind does not compile until it is there.  The same holds for the
 * attributes of users and roles.  Other new state in an existing kind needs a
 * new data format, which the first assertion below stops.  A new kind of state
 * names its loss in statelist.h.
 */
#include "server.h"

/* system */
#include <stdarg.h>

/* lib and utils */
#include "lib/quote.h"
#include "lib/utf8.h"
#include "utils/elog.h"

/* this layer and below */
#include "authstore/revokedcert.h"
#include "backup/etcdloss.h"
#include "common/dataformat.h"
#include "exportauth.h"

_Static_assert(DATA_FORMAT_NEWEST == 9,
			   "add what etcd loses of the new format to etcdlosslist.h");

#define ETCDLOSS_NONE ETCDLOSS_COUNT
#define STATE_KIND(symbol, digest, loss, backup, ...) \
	_Static_assert(BACKUP_##backup != BACKUP_ALWAYS || \
					   ETCDLOSS_##loss != ETCDLOSS_NONE, \
				   "etcd ignores " #symbol ", so it needs a loss");
#include "state/statelist.h"
#undef STATE_KIND

#define LOSS(name) (1u << ETCDLOSS_##name)
/* whatever creates users and roles, or changes them in bulk */
#define LOSSES_OF_DEFINITIONS \
	(LOSS(QUALIFIED) | LOSS(NAMES) | LOSS(HASHES) | LOSS(PREDEFINED_ROLES) | \
	 LOSS(RECORDS))

#define FOREACH_USER(user, listing) \
	COWTREE_FOREACH (item, &(listing)->v->users) \
		for (const UserEntry *user = container_of(item, UserEntry, item); \
			 user != NULL; user = NULL)

typedef struct Listing
{
	const StoreVersion *v;
	MemContext *mcx;
	EtcdLoss loss; /* the one that is being listed */
	EtcdLossFn report;
	void *arg;
} Listing;

static unsigned losses_of(LogOpKind kind);
static unsigned losses_of_attribute(AuthAttr attr);
#define ETCDLOSS(symbol, opens, list, title) static void list(const Listing *l);
#include "backup/etcdlosslist.h"
#undef ETCDLOSS
static bool is_exported(const UserEntry *user);
static const char *name_of(const Listing *l, const CowItem *item);
static void say(const Listing *l, const char *fmt, ...)
	__attribute__((format(printf, 2, 3)));

static const struct
{
	bool opens;
	void (*list)(const Listing *l);
} losses[] = {
#define ETCDLOSS(symbol, opens, list, title) [symbol] = {opens, list},
#include "backup/etcdlosslist.h"
#undef ETCDLOSS
};

void
etcdloss_list(const SnapFile *file, EtcdLossFn report, void *arg)
{
	Listing l = {&file->state, mcx_create(NULL, "losses"), 0, report, arg};
	unsigned all = 0;

#define LOGOP(symbol, ...) all |= losses_of(symbol);
#include "common/logoplist.h"
#undef LOGOP
	AUTHATTR_FOREACH (attr)
		all |= losses_of_attribute(attr);
	Assert(all == (1u << ETCDLOSS_COUNT) - 1);
	for (l.loss = 0; l.loss < ETCDLOSS_COUNT; l.loss++)
	{
		if (all >> l.loss & 1)
			losses[l.loss].list(&l);
	}
	mcx_destroy(l.mcx);
}

bool
etcdloss_opens(EtcdLoss loss)
{
	Assert(loss < ETCDLOSS_COUNT);
	return losses[loss].opens;
}

/*
 * What etcd loses of the state that this kind writes, as bits of EtcdLoss.  The
 * groups of logop.h are not used, because they would hide a new kind.
 */
static unsigned
losses_of(LogOpKind kind)
{
	switch (kind)
	{
		case LOGOP_PUT:
		case LOGOP_DELETE:
		case LOGOP_TXN:
		case LOGOP_USAGE:
		case LOGOP_AUTH_ENABLE:
		case LOGOP_AUTH_DISABLE:
		case LOGOP_USER_DELETE:
		case LOGOP_USER_DELETE_EXTERNAL:
		case LOGOP_USER_REVOKE_ROLE:
		case LOGOP_ROLE_DELETE:
		case LOGOP_ROLE_GRANT_PERMISSION:
		case LOGOP_ROLE_REVOKE_PERMISSION:
		case LOGOP_PASSWORDS_EXPIRED:
		case LOGOP_ROLES_EXPIRED:
		case LOGOP_CERTIFICATE_REINSTATE:
			return LOSS(RECORDS);
		case LOGOP_LEASE_GRANT:
		case LOGOP_LEASE_CHECKPOINT:
			return LOSS(LEASES);
		case LOGOP_USER_ADD:
		case LOGOP_ROLE_ADD:
		case LOGOP_USER_GRANT_ROLE:
		case LOGOP_USER_REHASH:
		case LOGOP_FOLLOW_AUTH:
		case LOGOP_USER_CHANGE_PASSWORD:
		case LOGOP_USER_ALTER:
			return LOSSES_OF_DEFINITIONS;
		case LOGOP_USER_GRANT_ROLE_UNTIL:
		case LOGOP_PERMISSIONS:
		case LOGOP_STATEMENT:
			return LOSSES_OF_DEFINITIONS | LOSS(TEMPORARY_ROLES);
		case LOGOP_PREFIX_LIMIT:
			return LOSS(RECORDS) | LOSS(LIMITS);
		case LOGOP_AUTH_PERMISSIVE:
			return LOSS(PERMISSIVE);
		case LOGOP_CERTIFICATE_REVOKE:
			return LOSS(REVOCATIONS);
		case LOGOP_LOGIN:
		case LOGOP_LOGINS_USED:
		case LOGOP_LOGINS_EXPIRED:
		case LOGOP_LOGOUT:
		case LOGOP_TOKEN_REVOKE:
		case LOGOP_ISSUER:
			return LOSS(TOKENS);
		/* etcd keeps the effect */
		case LOGOP_COMPACT:
		case LOGOP_LEASE_REVOKE:
		case LOGOP_USAGE_DISCARD:
		case LOGOP_FOLLOW:
		/* these describe the cluster, which any restore replaces */
		case LOGOP_MEMBER_PUBLISH:
		case LOGOP_MEMBER_ADD:
		case LOGOP_MEMBER_REMOVE:
		case LOGOP_MEMBER_UPDATE:
		case LOGOP_MEMBER_PROMOTE:
		case LOGOP_ALARM:
		case LOGOP_QUOTA_REACHED:
		case LOGOP_CORRUPT_CHECK:
		case LOGOP_FORMAT:
			break;
	}
	return 0;
}

/* The same for an attribute of a user or role. */
static unsigned
losses_of_attribute(AuthAttr attr)
{
	switch (attr)
	{
		case AUTHATTR_NO_LOGIN:
		case AUTHATTR_IS_EXTERNAL:
			return LOSS(NOLOGIN);
		case AUTHATTR_OLD_CRED_REV:
			return LOSS(OLD_PASSWORDS);
		case AUTHATTR_RATE_LIMIT:
		case AUTHATTR_ROLE_RATE_LIMIT:
			return LOSS(RATE_LIMITS);
		/* etcd has it too */
		case AUTHATTR_NO_PASSWORD:
			break;
	}
	return 0;
}

static void
list_revocations(const Listing *l)
{
	COWTREE_FOREACH (item, &l->v->revoked_certificates)
	{
		const CertificateOp *cert =
			&container_of(item, RevokedCert, item)->certificate;

		say(l,
			"the revoked certificate %s of %s is valid again, unless etcd's client-crl-file lists it",
			quote_text(l->mcx, cert->serial), quote_text(l->mcx, cert->issuer));
	}
}

static void
list_permissive(const Listing *l)
{
	if (l->v->auth_permissive)
		say(l,
			"permissive mode becomes disabled authentication, so any client can change users, roles and members");
}

static void
list_limits(const Listing *l)
{
	COWTREE_FOREACH (item, &l->v->prefix_limits)
		say(l, "prefix %s loses its storage limit", name_of(l, item));
}

static void
list_rate_limits(const Listing *l)
{
	FOREACH_USER (user, l)
	{
		if (is_exported(user) && user->attrs.rate_limit != 0)
			say(l, "user %s loses its rate limit", name_of(l, &user->item));
	}
	COWTREE_FOREACH (item, &l->v->roles)
	{
		if (container_of(item, RoleEntry, item)->attrs.rate_limit_per_user != 0)
			say(l, "role %s loses its rate limit", name_of(l, item));
	}
}

/* A snapshot has no maps, so each name that one may qualify is listed. */
static void
list_qualified(const Listing *l)
{
	FOREACH_USER (user, l)
	{
		if (is_exported(user) && user->nroles > 0 &&
			auth_name_may_be_qualified(l->v, cowitem_key(&user->item)))
			say(l,
				"any certificate with the common name %s gets that user's roles, even if a map reserves the name",
				name_of(l, &user->item));
	}
}

static void
list_names(const Listing *l)
{
	const CowTree *const trees[] = {&l->v->roles, &l->v->users};

	for (size_t i = 0; i < lengthof(trees); i++)
	{
		COWTREE_FOREACH (item, trees[i])
		{
			if (!utf8_is_valid(cowitem_key(item)))
				say(l, "%s %s is omitted: its name is not UTF-8",
					i == 0 ? "role" : "user", name_of(l, item));
		}
	}
}

static void
list_nologin(const Listing *l)
{
	FOREACH_USER (user, l)
	{
		if (user->attrs.no_login)
			say(l, "user %s has NOLOGIN, and loses the password and all roles",
				name_of(l, &user->item));
	}
}

/* Also says if no administrator would be left with a password. */
static void
list_hashes(const Listing *l)
{
	bool admin_has_password = false;

	FOREACH_USER (user, l)
	{
		uint8_t text[AUTH_MAX_PHC_BYTES];
		const bool has_hash = exportauth_hash(user_phc(user, text)).len > 0;

		if (!is_exported(user))
			continue;
		admin_has_password |= has_hash && user->is_admin;
		if (!has_hash && user->phc_len > 0)
			say(l, "user %s needs a new password", name_of(l, &user->item));
	}
	if (l->v->auth_enabled && !admin_has_password)
		say(l,
			"no administrator can log in to etcd with a password; unless root has a certificate, set password_encryption to bcrypt, and set root's password again");
}

static void
list_old_passwords(const Listing *l)
{
	FOREACH_USER (user, l)
	{
		if (is_exported(user) && user->attrs.old_cred_rev != 0)
			say(l, "user %s loses the retained old password",
				name_of(l, &user->item));
	}
}

static void
list_temporary_roles(const Listing *l)
{
	FOREACH_USER (user, l)
	{
		RoleNameCursor roles = user_roles(user);
		Bytes role;

		for (uint32_t i = 0; role_names_next(&roles, &role); i++)
		{
			if (is_exported(user) && user_role_until_s(user, i) != 0)
				say(l, "user %s loses role %s, which was granted temporarily",
					name_of(l, &user->item), quote_text(l->mcx, role));
		}
	}
}

static void
list_predefined_roles(const Listing *l)
{
	FOREACH_USER (user, l)
	{
		RoleNameCursor roles = user_roles(user);
		Bytes role;

		while (is_exported(user) && role_names_next(&roles, &role))
		{
			if (auth_role_is_predefined(role) &&
				!bytes_equal_cstr(role, AUTH_ROOT_ROLE))
				say(l, "user %s loses the predefined permissions of role %s",
					name_of(l, &user->item), quote_text(l->mcx, role));
		}
	}
}

/* Revoked tokens stay invalid too; see ETCD_AUTH_REVISION_STEP. */
static void
list_tokens(const Listing *l)
{
	if (store_authenticates(l->v))
		say(l, "all tokens become invalid, so clients have to log in again");
}

static void
list_leases(const Listing *l)
{
	if (l->v->leases.nitems > 0)
		say(l, "leases restart with their full TTL, and have no owners");
}

static void
list_records(const Listing *l)
{
	say(l,
		"etcd cannot show the usage record, the permission history, or the authors and times of revisions");
}

/* Does etcd get the user's password and roles at all? */
static bool
is_exported(const UserEntry *user)
{
	return !user->attrs.no_login && utf8_is_valid(cowitem_key(&user->item));
}

/* The quoted name of a user or role, or a quoted prefix. */
static const char *
name_of(const Listing *l, const CowItem *item)
{
	return quote_text(l->mcx, cowitem_key(item));
}

/* Report one instance of the current loss. */
static void
say(const Listing *l, const char *fmt, ...)
{
	va_list args;
	char *text;

	va_start(args, fmt);
	if (vasprintf(&text, fmt, args) < 0)
		elog_fatal_errno(ENOMEM, "out of memory");
	va_end(args);
	l->report(l->arg, l->loss, text);
	free(text);
}
