/*
 * impact.c
 *    Determines which users lose or gain access through a permission change,
 *    and whether they have used the access that they lose.
 *
 * For each user the keys before and after the change are two sets.  Each item
 * of the usage record that overlaps their difference is reported.  An item
 * covers all keys of the requests that it represents, so if nothing is
 * reported, the change would not deny any recorded request.
 *
 * A role grant may expire, so the sets are also compared at each expiry time.
 * A loss that occurs only then is reported as IMPACT_MAY_BREAK.
 *
 * A user whom a module names has the roles that the module gave last.  A stored
 * user keeps them beside the grants only if the name is qualified.
 *
 * Roles also select HBA rules and the policies of modules.  The record has no
 * addresses, and a policy is known only to its module.  So an active user may
 * break by losing any way to connect, or by any change of roles under a policy.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"

/* this layer and below */
#include "authz/impact.h"

/* more uses than this in a lost directory become one row */
#define MAX_SINGLE_ROWS 3

/* what a user may do */
typedef struct Permitted
{
	RangeSet keys[USAGE_WRITE + 1];
	bool calls[USAGE_KINDS]; /* for the other kinds */
} Permitted;

/* a user, or the clients without one at an address */
typedef struct Subject
{
	Bytes name;
	bool is_address;
	const UsageEntry *usage; /* may be NULL */
	int64_t since_s;
	Bytes given;	  /* the roles from a module */
	bool keeps_given; /* even as a stored user */
} Subject;

static Subject subject_of_user(const StoreVersion *v, Bytes name,
							   const ImpactOps *ops);
static bool is_affected(const UserDef *old, const UserDef *new,
						const PermModel *changed);
static void compare_user(Impact *impact, const Subject *subject,
						 const PermModel *before, const PermModel *after);
static void note_later_losses(Impact *impact, const Subject *subject,
							  const PermModel *before, const PermModel *after,
							  const Permitted *lost_now);
static void compare_roles(Impact *impact, const Subject *subject,
						  const UserDef *old, const UserDef *new,
						  const ImpactOps *ops);
static uint32_t compare_logins_at(const Subject *subject, const UserDef *old,
								  const UserDef *new, int64_t time_s,
								  const ImpactOps *ops);
static void put_roles_at(const Subject *subject, const UserDef *user,
						 int64_t time_s, Buf *roles);
static Permitted permitted_to(const PermModel *model, const Subject *subject,
							  int64_t time_s);
static void add_role(Permitted *permitted, const PermModel *model, Bytes role);
static void unite(Permitted *all, const Permitted *more);
static Permitted subtract(const Permitted *a, const Permitted *b);
static void note_used(Impact *impact, const Subject *subject,
					  const Permitted *lost, ImpactEffect effect);
static bool are_alike(const UsageItem *a, const UsageItem *b,
					  const Permitted *lost);
static void add_run(Impact *impact, const Subject *subject,
					const UsageItem *run, uint32_t n, const Permitted *lost,
					ImpactEffect effect);
static void note_unused(Impact *impact, ImpactEffect effect,
						const Subject *subject, const Permitted *changed);
static void add_row(Impact *impact, ImpactEffect effect, const Subject *subject,
					const UsageItem *item);

/*
 * Compare two models for every affected stored user, and for every user in the
 * usage record whose roles come from a module.  The result is allocated in
 * after->mcx.
 */
Impact
impact_of_change(const PermModel *before, const PermModel *after, ImpactOps ops)
{
	const StoreVersion *v = before->v;
	Impact impact = {.mcx = after->mcx};
	PermModel changed = {
		.mcx = after->mcx}; /* has the roles that differ, by name */

	Assert(v != NULL);
	for (uint32_t i = 0; i < before->nroles; i++)
	{
		if (permmodel_roles_are_equal(
				&before->roles[i],
				permmodel_role(after, before->roles[i].name)))
			continue;
		array_reserve(changed.mcx, changed.roles, changed.roles_cap,
					  changed.nroles + 1);
		changed.roles[changed.nroles++] = before->roles[i];
	}
	for (uint32_t i = 0; i < before->nusers + after->nusers; i++)
	{
		const bool is_old = i < before->nusers;
		const Bytes name = is_old ? before->users[i].name :
									after->users[i - before->nusers].name;
		const UserDef *old = permmodel_user(before, name);
		const UserDef *new = permmodel_user(after, name);
		const Subject subject = subject_of_user(v, name, &ops);
		const UserDef no_grants = {.name = name};

		if (!is_old && old != NULL)
			continue;
		if (old == NULL || subject.given.len > 0 ||
			is_affected(old, new, &changed))
			compare_user(&impact, &subject, before, after);
		/* a module's user exists without the record too */
		if (subject.keeps_given && subject.given.len > 0)
		{
			old = old != NULL ? old : &no_grants;
			new = new != NULL ? new : &no_grants;
		}
		if (old != NULL && new != NULL && !permmodel_users_are_equal(old, new))
			compare_roles(&impact, &subject, old, new, &ops);
	}
	COWTREE_FOREACH (item, &v->usage.entries)
	{
		const UsageEntry *entry = container_of(item, UsageEntry, item);
		const Subject subject = subject_of_user(v, usage_name(entry), &ops);

		if (entry->roles.len > 0 &&
			permmodel_user(before, subject.name) == NULL &&
			permmodel_user(after, subject.name) == NULL)
			compare_user(&impact, &subject, before, after);
	}
	if (impact.since_s == 0)
		impact.since_s = v->usage.since_s;
	return impact;
}

/*
 * Report the recorded use that the current permissions do not allow, and that
 * would therefore fail after AUTH ENABLE.
 */
Impact
impact_of_enforcing(const StoreVersion *v, MemContext *mcx)
{
	const PermModel model = permmodel_load(v, mcx);
	Impact impact = {.mcx = mcx, .since_s = v->usage.since_s};
	Permitted all = {.keys = {{.mcx = mcx}, {.mcx = mcx}}};

	all.calls[USAGE_IDENTITY] = true;
	add_role(&all, &model, BYTES_LITERAL(AUTH_ROOT_ROLE));
	for (UsageKind kind = USAGE_READ; kind <= USAGE_WRITE; kind++)
		rangeset_normalize(&all.keys[kind]);
	COWTREE_FOREACH (item, &v->usage.entries)
	{
		const UsageEntry *entry = container_of(item, UsageEntry, item);
		const Subject subject = {
			usage_name(entry), !usage_is_of_user(entry),	 entry,
			entry->since_s,	   usage_source_roles(v, entry), true};
		const Permitted permitted = permitted_to(&model, &subject, 0);
		const Permitted lost = subtract(&all, &permitted);

		note_used(&impact, &subject, &lost, IMPACT_BREAKS);
		if (entry->since_s > impact.since_s)
			impact.since_s = entry->since_s;
	}
	return impact;
}

uint64_t
impact_count_breaking(const Impact *impact)
{
	return impact->effects[IMPACT_BREAKS].total +
		   impact->effects[IMPACT_MAY_BREAK].total;
}

/* What is known of a user, who need not be stored. */
static Subject
subject_of_user(const StoreVersion *v, Bytes name, const ImpactOps *ops)
{
	const UsageEntry *usage = usage_of_user(v, name);

	return (Subject) {
		.name = name,
		.usage = usage,
		.since_s = usage_since_s(v, usage),
		.given = usage != NULL ? usage->roles : BYTES_EMPTY,
		.keeps_given = ops->is_qualified != NULL && ops->is_qualified(v, name),
	};
}

/*
 * Might the change alter this stored user's permissions?  `changed` contains
 * the roles whose definitions differ.
 */
static bool
is_affected(const UserDef *old, const UserDef *new, const PermModel *changed)
{
	for (uint32_t i = 0; i < old->nroles; i++)
	{
		/* a predefined role may be new, although the user has it already */
		if (permmodel_role(changed, old->roles[i].role) != NULL ||
			auth_role_is_predefined(old->roles[i].role))
			return true;
	}
	return !permmodel_users_are_equal(old, new);
}

/*
 * Add the rows for one user's lost and gained permissions.
 */
static void
compare_user(Impact *impact, const Subject *subject, const PermModel *before,
			 const PermModel *after)
{
	const Permitted old = permitted_to(before, subject, 0);
	const Permitted new = permitted_to(after, subject, 0);
	const Permitted lost = subtract(&old, &new);
	const Permitted gained = subtract(&new, &old);

	/* a new stored user displaces a module's user of the same name */
	if (subject->given.len > 0 && !subject->keeps_given &&
		permmodel_user(before, subject->name) == NULL &&
		permmodel_user(after, subject->name) != NULL)
		add_row(impact, IMPACT_BREAKS, subject,
				&(UsageItem) {.kind = USAGE_LOGIN,
							  .last_s = subject->usage->last_s});
	note_used(impact, subject, &lost, IMPACT_BREAKS);
	note_later_losses(impact, subject, before, after, &lost);
	note_unused(impact, IMPACT_LOSES, subject, &lost);
	note_unused(impact, IMPACT_GAINS, subject, &gained);
}

/*
 * Report used access that will be lost when a temporary role expires, apart
 * from what lost_now already contains.
 */
static void
note_later_losses(Impact *impact, const Subject *subject,
				  const PermModel *before, const PermModel *after,
				  const Permitted *lost_now)
{
	const UserDef *user = permmodel_user(after, subject->name);
	Permitted later = {.keys = {{.mcx = after->mcx}, {.mcx = after->mcx}}};

	for (uint32_t i = 0; user != NULL && i < user->nroles; i++)
	{
		const int64_t end_s = user->roles[i].until_s;

		if (end_s != 0)
		{
			const Permitted old = permitted_to(before, subject, end_s);
			const Permitted new = permitted_to(after, subject, end_s);
			const Permitted lost = subtract(&old, &new);

			unite(&later, &lost);
		}
	}
	later = subtract(&later, lost_now);
	note_used(impact, subject, &later, IMPACT_MAY_BREAK);
}

/*
 * Add rows for the effect of a user's changed roles on HBA rules and module
 * policies.
 */
static void
compare_roles(Impact *impact, const Subject *subject, const UserDef *old,
			  const UserDef *new, const ImpactOps *ops)
{
	const uint32_t losses = 1 << IMPACT_BREAKS | 1 << IMPACT_MAY_BREAK;
	const uint32_t now = compare_logins_at(subject, old, new, 0, ops);
	uint32_t ever = now;
	/* any use counts, because a client with a certificate never logs in */
	UsageItem use = {.kind = USAGE_LOGIN,
					 .last_s =
						 subject->usage != NULL ? subject->usage->last_s : 0};

	for (uint32_t i = 0; i < old->nroles + new->nroles; i++)
	{
		const int64_t end_s = i < old->nroles ?
								  old->roles[i].until_s :
								  new->roles[i - old->nroles].until_s;

		if (end_s != 0)
			ever |= compare_logins_at(subject, old, new, end_s, ops);
	}
	if ((ever & losses) != 0)
		add_row(impact,
				use.last_s == 0					? IMPACT_LOSES :
				(now & 1 << IMPACT_BREAKS) != 0 ? IMPACT_BREAKS :
												  IMPACT_MAY_BREAK,
				subject, &use);
	if ((ever & 1 << IMPACT_GAINS) != 0)
		add_row(impact, IMPACT_GAINS, subject,
				&(UsageItem) {.kind = USAGE_LOGIN});
	for (use.kind = USAGE_READ; ops->has_policies && use.kind < USAGE_KINDS;
		 use.kind++)
	{
		use.keys = KEYRANGE_ALL;
		use.last_s = usage_last_s(subject->usage, use.kind, NULL);
		if (use.last_s != 0 && use.kind != USAGE_LOGIN)
			add_row(impact, IMPACT_MAY_BREAK, subject, &use);
	}
}

/* ImpactOps.compare_logins for the roles that have not ended at time_s. */
static uint32_t
compare_logins_at(const Subject *subject, const UserDef *old,
				  const UserDef *new, int64_t time_s, const ImpactOps *ops)
{
	Buf old_roles = {0};
	Buf new_roles = {0};
	uint32_t effects;

	Assert(bytes_equal(old->name, new->name));
	if (ops->compare_logins == NULL)
		return 0;
	put_roles_at(subject, old, time_s, &old_roles);
	put_roles_at(subject, new, time_s, &new_roles);
	effects = ops->compare_logins(old->name, buf_bytes(&old_roles),
								  buf_bytes(&new_roles));
	buf_free(&old_roles);
	buf_free(&new_roles);
	return effects;
}

/*
 * Append the subject's roles that have not ended at time_s, as in an Identity.
 * user is NULL if the subject is not stored.
 */
static void
put_roles_at(const Subject *subject, const UserDef *user, int64_t time_s,
			 Buf *roles)
{
	Buf granted = {0};

	for (uint32_t i = 0; user != NULL && i < user->nroles; i++)
	{
		if (user->roles[i].until_s == 0 || user->roles[i].until_s > time_s)
			role_names_add(&granted, user->roles[i].role);
	}
	role_names_merge(role_names_begin(buf_bytes(&granted)),
					 role_names_begin(user == NULL || subject->keeps_given ?
										  subject->given :
										  BYTES_EMPTY),
					 roles);
	buf_free(&granted);
}

/*
 * Compute what the subject may do under a model, leaving out the roles that
 * have expired by time_s.  With time_s 0, all roles are included.
 */
static Permitted
permitted_to(const PermModel *model, const Subject *subject, int64_t time_s)
{
	const UserDef *user =
		subject->is_address ? NULL : permmodel_user(model, subject->name);
	Permitted permitted = {.keys = {{.mcx = model->mcx}, {.mcx = model->mcx}}};
	Buf names = {.mcx = model->mcx};
	RoleNameCursor roles;
	Bytes role;

	permitted.calls[USAGE_LOGIN] = permitted.calls[USAGE_IDENTITY] =
		user != NULL || subject->given.len > 0;
	put_roles_at(subject, user, time_s, &names);
	roles = role_names_begin(buf_bytes(&names));
	while (role_names_next(&roles, &role))
		add_role(&permitted, model, role);
	for (UsageKind kind = USAGE_READ; kind <= USAGE_WRITE; kind++)
		rangeset_normalize(&permitted.keys[kind]);
	return permitted;
}

/*
 * Add a role's keys and calls.  The caller must normalize the key sets.
 */
static void
add_role(Permitted *permitted, const PermModel *model, Bytes role)
{
	const UsageKind own =
		auth_role_is_predefined(role) ? usagekind_of_role(role) : USAGE_KINDS;

	permmodel_add_permitted(model, role, ACCESS_READ,
							&permitted->keys[USAGE_READ]);
	permmodel_add_permitted(model, role, ACCESS_WRITE,
							&permitted->keys[USAGE_WRITE]);
	for (UsageKind kind = USAGE_ADMIN; kind < USAGE_KINDS; kind++)
		permitted->calls[kind] |= own == USAGE_ADMIN || own == kind;
	permitted->calls[USAGE_CONSOLE] |= own == USAGE_AUDITOR;
}

/* Add the keys and calls of `more` to *all. */
static void
unite(Permitted *all, const Permitted *more)
{
	for (UsageKind kind = USAGE_READ; kind <= USAGE_WRITE; kind++)
	{
		for (uint32_t i = 0; i < more->keys[kind].n; i++)
		{
			const KeyRange keys = rangeset_get(&more->keys[kind], i);

			rangeset_add(&all->keys[kind], &keys);
		}
		rangeset_normalize(&all->keys[kind]);
	}
	for (UsageKind kind = 0; kind < USAGE_KINDS; kind++)
		all->calls[kind] |= more->calls[kind];
}

/*
 * Return the keys and calls that a permits and b does not.
 */
static Permitted
subtract(const Permitted *a, const Permitted *b)
{
	Permitted rest = {.calls = {false}};

	for (UsageKind kind = 0; kind < USAGE_KINDS; kind++)
	{
		if (kind <= USAGE_WRITE)
			rest.keys[kind] = rangeset_subtract(&a->keys[kind], &b->keys[kind]);
		else
			rest.calls[kind] = a->calls[kind] && !b->calls[kind];
	}
	return rest;
}

/*
 * Add rows for the recorded use of lost access.  `effect` applies where the
 * loss is certain; a merged range that is only partly lost is reported as
 * IMPACT_MAY_BREAK.
 */
static void
note_used(Impact *impact, const Subject *subject, const Permitted *lost,
		  ImpactEffect effect)
{
	UsageItem run[USAGE_MAX_RANGES];
	uint32_t n = 0;
	UsageItem item;

	for (Cursor items = usage_items(subject->usage);
		 usageitem_next(&items, &item);)
	{
		if (item.kind > USAGE_WRITE ?
				!lost->calls[item.kind] :
				!rangeset_overlaps(&lost->keys[item.kind], &item.keys))
			continue;
		if (n > 0 && !are_alike(&run[0], &item, lost))
		{
			add_run(impact, subject, run, n, lost, effect);
			n = 0;
		}
		/* a run has one kind, and a usage set limits the items of each */
		Assert(n < lengthof(run));
		run[n++] = item;
	}
	add_run(impact, subject, run, n, lost, effect);
}

/*
 * Can two items share a row?  They must be of the same kind, and their whole
 * common directory must be lost.
 */
static bool
are_alike(const UsageItem *a, const UsageItem *b, const Permitted *lost)
{
	uint8_t end[USAGE_KEY_BYTES];
	const Bytes directory = keyrange_common_directory(&a->keys, &b->keys);
	const KeyRange keys = keyrange_prefix(directory, end);

	return a->kind == b->kind && a->kind <= USAGE_WRITE && directory.len > 1 &&
		   rangeset_covers(&lost->keys[a->kind], &keys);
}

/* Add a row for each item, or one for their directory if there are too many. */
static void
add_run(Impact *impact, const Subject *subject, const UsageItem *run,
		uint32_t n, const Permitted *lost, ImpactEffect effect)
{
	UsageItem all = {.last_s = 0};

	for (uint32_t i = 0; i < n; i++)
	{
		const UsageItem *item = &run[i];
		const bool is_certain =
			item->kind > USAGE_WRITE || !item->is_merged ||
			rangeset_covers(&lost->keys[item->kind], &item->keys);
		const Bytes directory =
			keyrange_common_directory(&run[0].keys, &item->keys);

		if (n <= MAX_SINGLE_ROWS)
			add_row(impact, is_certain ? effect : IMPACT_MAY_BREAK, subject,
					item);
		else if (i > 0 && (i == 1 || directory.len < all.keys.begin.len))
			all.keys = keyrange_prefix_alloc(impact->mcx, directory);
		all.kind = item->kind;
		if (item->last_s > all.last_s)
			all.last_s = item->last_s;
	}
	if (n > MAX_SINGLE_ROWS)
		add_row(impact, effect, subject, &all);
}

/*
 * Add rows for access that is gained, or lost without any recorded use.  A row
 * for the role root replaces those for the other predefined roles.
 */
static void
note_unused(Impact *impact, ImpactEffect effect, const Subject *subject,
			const Permitted *changed)
{
	const UsageEntry *usage = effect == IMPACT_LOSES ? subject->usage : NULL;

	for (UsageKind kind = USAGE_READ; kind <= USAGE_WRITE; kind++)
	{
		for (uint32_t i = 0; i < changed->keys[kind].n; i++)
		{
			const UsageItem item = {
				.kind = kind, .keys = rangeset_get(&changed->keys[kind], i)};

			if (usage_last_s(usage, kind, &item.keys) == 0)
				add_row(impact, effect, subject, &item);
		}
	}
	for (UsageKind kind = USAGE_ADMIN; kind < USAGE_KINDS; kind++)
	{
		if (changed->calls[kind] && usage_last_s(usage, kind, NULL) == 0 &&
			(kind == USAGE_ADMIN || !changed->calls[USAGE_ADMIN]))
			add_row(impact, effect, subject, &(UsageItem) {.kind = kind});
	}
}

/* Count a row, and store it unless its effect already has IMPACT_MAX_ROWS. */
static void
add_row(Impact *impact, ImpactEffect effect, const Subject *subject,
		const UsageItem *item)
{
	ImpactRows *list = &impact->effects[effect];

	if (effect != IMPACT_GAINS && subject->since_s > impact->since_s)
		impact->since_s = subject->since_s;
	if (list->total++ >= IMPACT_MAX_ROWS)
		return;
	array_reserve(impact->mcx, list->rows, list->cap, list->n + 1);
	list->rows[list->n++] =
		(ImpactRow) {subject->name, subject->is_address, item->kind,
					 item->keys,	item->last_s,		 subject->since_s};
}
