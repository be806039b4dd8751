/*
 * permission_model.h
 *    Who may do what, decided a second time and as simply as possible, to
 *    compare authorize() with.
 *
 * Written from doc/internals/etcd-auth.md and the comments of authorize.h,
 * without a look at src/backend/authz.  Users, roles and leases are small
 * arrays.  Each check goes through all of them.
 *
 * A key of up to 7 bytes is a number that sorts like the key.  So a range is
 * two numbers.
 */
#ifndef PERMISSION_MODEL_H
#define PERMISSION_MODEL_H

/* this layer and below */
#include "authz/authorize.h"
#include "common/policy.h"
#include "unit_auth.h"

#define MODEL_USERS 4  /* the first is root */
#define MODEL_ROLES 6  /* the first is root, the last COMPACT_ROLE */
#define MODEL_PERMS 10 /* of one role */
#define MODEL_LEASES 3
#define MODEL_LEASE_KEYS 4
#define MODEL_LIMITS 3

#define COMPACT_ROLE (MODEL_ROLES - 1)
#define ROLE_BIT(role) (1U << (role))

typedef struct ModelUser
{
	bool exists;
	uint32_t credentials; /* grows when the user is added or gets a password */
	uint32_t roles;		  /* a bit for each */
	int64_t until_s[MODEL_ROLES]; /* of those that the user has; 0: no end */
} ModelUser;

typedef struct ModelPerm
{
	uint32_t type; /* PermType, or unknown */
	KeyRange range;
} ModelPerm;

typedef struct ModelRole
{
	bool exists;
	uint32_t nperms;
	ModelPerm perms[MODEL_PERMS];
} ModelRole;

typedef struct ModelLease
{
	uint32_t nkeys;
	Bytes keys[MODEL_LEASE_KEYS];
} ModelLease;

typedef struct Model
{
	bool auth_is_on;
	int64_t now_s; /* 0: apply asks, which has no clock */
	ModelUser users[MODEL_USERS];
	ModelRole roles[MODEL_ROLES];
	ModelLease leases[MODEL_LEASES]; /* ids 1, 2, ... */
} Model;

typedef struct Client
{
	IdentityKind kind;
	int user;			  /* -1: the name is empty */
	uint32_t credentials; /* TOKEN: those of the login */
	uint32_t roles;		  /* GRANT */
	bool limits_replace_roles;
	uint32_t nlimits;
	PolicyItem limits[MODEL_LIMITS];
} Client;

typedef struct Request
{
	enum
	{
		ASK_KV,
		ASK_LOG,
		ASK_NEED
	} form;
	KvOp kv;		 /* KV; also as an entry of the log */
	LogOpKind kind;	 /* LOG: all but those of keys */
	AccessNeed need; /* NEED: what has no entry in the log */
	KeyRange range;	 /* NEED_READ */
	int64_t lease;
	int subject; /* the user or role that it is about */
} Request;

/* ---- ranges ---- */

#define NO_END UINT64_MAX

typedef struct Span
{
	uint64_t from;
	uint64_t to; /* the first behind it */
} Span;

static inline uint64_t
number_of(Bytes key)
{
	uint64_t number = 0;

	assert_in_range(key.len, 1, 7);
	for (size_t i = 0; i < 7; i++)
		number = number << 9 | (i < key.len ? key.data[i] + 1U : 0);
	return number;
}

static inline Span
span_of(const KeyRange *range)
{
	uint64_t from = number_of(range->begin);

	if (range->kind == KEYRANGE_FROM)
		return (Span) {from, NO_END};
	if (range->kind == KEYRANGE_SPAN)
		return (Span) {from, number_of(range->end)};
	/* up to the key followed by 0x00 */
	return (Span) {from, from + (UINT64_C(1) << 9 * (6 - range->begin.len))};
}

static inline bool
is_in_any(uint64_t place, const Span *spans, uint32_t n)
{
	for (uint32_t i = 0; i < n; i++)
	{
		if (spans[i].from <= place && place < spans[i].to)
			return true;
	}
	return false;
}

/* A gap begins where the range begins, or where a span ends. */
static inline bool
is_covered(Span range, const Span *spans, uint32_t n)
{
	if (!is_in_any(range.from, spans, n))
		return false;
	for (uint32_t i = 0; i < n; i++)
	{
		if (range.from < spans[i].to && spans[i].to < range.to &&
			!is_in_any(spans[i].to, spans, n))
			return false;
	}
	return true;
}

/* ---- who ---- */

/* the answer to a request that any user may make */
static inline ErrCode
model_user_error(const Model *m, const Client *c)
{
	if (c->kind == IDENTITY_INTERNAL)
		return ERR_NONE;
	if (c->kind == IDENTITY_NONE || c->user < 0)
		return ERR_USER_EMPTY;
	if (c->kind == IDENTITY_CN && !m->users[c->user].exists)
		return ERR_PERMISSION_DENIED;
	if (c->kind == IDENTITY_MODULE && m->users[c->user].exists)
		return ERR_INVALID_AUTH_TOKEN;
	if (c->kind == IDENTITY_TOKEN &&
		(!m->users[c->user].exists ||
		 m->users[c->user].credentials != c->credentials))
		return ERR_INVALID_AUTH_TOKEN;
	return ERR_NONE;
}

/* The roles of a user that have not ended at now_s. */
static inline uint32_t
model_roles_at(const ModelUser *user, int64_t now_s)
{
	uint32_t roles = user->roles;

	for (int r = 0; r < MODEL_ROLES; r++)
	{
		if (user->until_s[r] != 0 && user->until_s[r] <= now_s)
			roles &= ~ROLE_BIT(r);
	}
	return roles;
}

/* The role root is as good as any. */
static inline bool
model_has_role(const Model *m, const Client *c, int role)
{
	uint32_t roles = c->kind == IDENTITY_INTERNAL ?
						 ~0U :
					 c->kind == IDENTITY_MODULE ?
						 c->roles :
						 model_roles_at(&m->users[c->user], m->now_s);

	return (roles & (ROLE_BIT(role) | ROLE_BIT(0))) != 0;
}

/* ---- keys ---- */

static inline bool
model_is_denied(const Client *c, uint32_t access, Span range)
{
	for (uint32_t i = 0; i < c->nlimits; i++)
	{
		Span limit = span_of(&c->limits[i].range);

		if ((c->limits[i].flags & access) != 0 &&
			(c->limits[i].flags & POLICY_ALLOW) == 0 && limit.from < limit.to &&
			range.from < range.to && limit.from < range.to &&
			range.from < limit.to)
			return true;
	}
	return false;
}

/* To administer the server, unless a limit denies everything. */
static inline bool
model_is_admin(const Model *m, const Client *c)
{
	for (uint32_t i = 0; i < c->nlimits && c->kind != IDENTITY_INTERNAL; i++)
	{
		Span limit = span_of(&c->limits[i].range);

		if ((c->limits[i].flags & POLICY_ALLOW) == 0 &&
			(c->limits[i].flags & (POLICY_READ | POLICY_WRITE)) != 0 &&
			limit.from == number_of(BYTES_LITERAL("\0")) && limit.to == NO_END)
			return false;
	}
	return model_has_role(m, c, 0);
}

/* access: POLICY_READ or POLICY_WRITE */
static inline bool
model_may(const Model *m, const Client *c, uint32_t access,
		  const KeyRange *wanted)
{
	static const uint32_t access_of[] = {[PERM_READ] = POLICY_READ,
										 [PERM_WRITE] = POLICY_WRITE,
										 [PERM_READWRITE] =
											 POLICY_READ | POLICY_WRITE};
	Span range = span_of(wanted);
	Span spans[MODEL_ROLES * MODEL_PERMS + MODEL_LIMITS];
	uint32_t n = 0;

	if (c->kind == IDENTITY_INTERNAL)
		return true;
	if (model_is_denied(c, access, range))
		return false;
	if (model_has_role(m, c, 0))
		return true;
	for (uint32_t i = 0; i < c->nlimits && c->limits_replace_roles; i++)
	{
		if ((c->limits[i].flags & access) != 0 &&
			(c->limits[i].flags & POLICY_ALLOW) != 0)
			spans[n++] = span_of(&c->limits[i].range);
	}
	for (int r = 1; r < MODEL_ROLES && !c->limits_replace_roles; r++)
	{
		for (uint32_t i = 0; i < m->roles[r].nperms && model_has_role(m, c, r);
			 i++)
		{
			const ModelPerm *perm = &m->roles[r].perms[i];

			if (perm->type < lengthof(access_of) &&
				(access_of[perm->type] & access) != 0)
				spans[n++] = span_of(&perm->range);
		}
	}
	return is_covered(range, spans, n);
}

static inline bool
model_may_lease(const Model *m, const Client *c, uint32_t access, int64_t lease)
{
	if (lease < 1 || lease > MODEL_LEASES)
		return true;
	for (uint32_t i = 0; i < m->leases[lease - 1].nkeys; i++)
	{
		KeyRange key = {.kind = KEYRANGE_POINT,
						.begin = m->leases[lease - 1].keys[i]};

		if (!model_may(m, c, access, &key))
			return false;
	}
	return true;
}

static inline bool
model_may_kv(const Model *m, const Client *c, const KvOp *op)
{
	KeyRange key = {.kind = KEYRANGE_POINT, .begin = op->put.key};
	bool may = true;

	switch (op->kind)
	{
		case KVOP_RANGE:
			return model_may(m, c, POLICY_READ, &op->range.range);
		case KVOP_PUT:
			return model_may(m, c, POLICY_WRITE, &key) &&
				   (!op->put.prev_kv || model_may(m, c, POLICY_READ, &key)) &&
				   model_may_lease(m, c, POLICY_WRITE, op->put.lease);
		case KVOP_DELETE:
			return model_may(m, c, POLICY_WRITE, &op->delete.range) &&
				   (!op->delete.prev_kv ||
					model_may(m, c, POLICY_READ, &op->delete.range));
		case KVOP_TXN:
			for (uint32_t i = 0; i < op->txn.ncompares; i++)
				may = may &&
					  model_may(m, c, POLICY_READ, &op->txn.compares[i].range);
			for (uint32_t i = 0; i < op->txn.nsuccess; i++)
				may = may && model_may_kv(m, c, &op->txn.success[i]);
			for (uint32_t i = 0; i < op->txn.nfailure; i++)
				may = may && model_may_kv(m, c, &op->txn.failure[i]);
			return may;
	}
	return false;
}

/* ---- requests ---- */

/* c is a user, and authentication is on */
static inline bool
model_may_log(const Model *m, const Client *c, const Request *r)
{
	switch (r->kind)
	{
		case LOGOP_LEASE_GRANT:
		case LOGOP_LOGOUT:
		case LOGOP_QUOTA_REACHED:
			return true;
		case LOGOP_LEASE_REVOKE:
			return model_may_lease(m, c, POLICY_WRITE, r->lease);
		case LOGOP_COMPACT:
			return model_has_role(m, c, COMPACT_ROLE);
		default:
			return model_is_admin(m, c);
	}
}

static inline bool
model_may_need(const Model *m, const Client *c, const Request *r)
{
	bool may = true;

	switch (r->need)
	{
		case NEED_IDENTITY:
		case NEED_ANY_NAME:
			return true;
		case NEED_READ:
			return model_may(m, c, POLICY_READ, &r->range);
		case NEED_SELF_OR_ADMIN:
			return r->subject == c->user || model_is_admin(m, c);
		case NEED_ROLE_OR_ADMIN:
			return model_has_role(m, c, r->subject);
		case NEED_LEASE_READ:
			return model_may_lease(m, c, POLICY_READ, r->lease);
		case NEED_EVERY_LEASE_READ:
			for (int64_t i = 1; i <= MODEL_LEASES; i++)
				may = may && model_may_lease(m, c, POLICY_READ, i);
			return may;
		default:
			return model_is_admin(m, c);
	}
}

/* what authorize() must answer */
static inline ErrCode
model_response(const Model *m, const Client *c, const Request *r)
{
	ErrCode user_error = model_user_error(m, c);
	bool may;

	if (r->form == ASK_LOG &&
		(r->kind == LOGOP_MEMBER_PUBLISH || r->kind == LOGOP_USER_REHASH ||
		 r->kind == LOGOP_CORRUPT_CHECK || r->kind == LOGOP_USAGE ||
		 r->kind == LOGOP_ROLES_EXPIRED || r->kind == LOGOP_PASSWORDS_EXPIRED ||
		 r->kind == LOGOP_ISSUER ||
		 (r->kind >= LOGOP_LOGIN && r->kind <= LOGOP_LOGINS_EXPIRED) ||
		 r->kind == LOGOP_LEASE_CHECKPOINT))
		return c->kind == IDENTITY_INTERNAL ? ERR_NONE : ERR_PERMISSION_DENIED;
	if (!m->auth_is_on)
		return ERR_NONE;
	if (r->form == ASK_NEED && r->need == NEED_ANY_NAME &&
		c->kind == IDENTITY_CN && c->user >= 0)
		return ERR_NONE;
	if (user_error != ERR_NONE)
		return user_error;
	may = r->form == ASK_KV	 ? model_may_kv(m, c, &r->kv) :
		  r->form == ASK_LOG ? model_may_log(m, c, r) :
							   model_may_need(m, c, r);
	return may ? ERR_NONE : ERR_PERMISSION_DENIED;
}

#endif /* PERMISSION_MODEL_H */
