/*
 * permfile.c
 *    A permissions file: statements that describe users and roles.
 *
 * The file is declarative, so the order of its statements does not matter.
 * They run on a model (authz/permmodel.h) in four passes:
 *
 *  MANAGE          remove all that the file is responsible for
 *  CREATE          add roles and users
 *  GRANT           add permissions and memberships
 *  ASSERT          check the result, and that no statement has undone another
 *
 * Several files go through each pass together, so that the assertions of one
 * see the grants of all.  They must agree: afterwards, each one alone would
 * change nothing.
 *
 * With a scope (permscope.c), MANAGE removes only what lies in it.  Whatever
 * else its patterns match is an exception, such as an administrator's temporary
 * grant, and stays in the model.
 *
 * A file never drops a user, whose password would be lost, nor a predefined
 * role.  A name that no statement can contain, because it is not UTF-8, is
 * never managed.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/like.h"

/* this layer and below */
#include "authstore/authchange.h"
#include "console/permfile.h"
#include "permplan.h"
#include "permsql.h"

typedef enum Pass
{
	PASS_MANAGE,
	PASS_CREATE,
	PASS_GRANT,
	PASS_ASSERT,
	PASS_NONE /* not allowed in a file */
} Pass;

typedef struct FileStatement
{
	Statement *s;
	uint32_t line;
} FileStatement;

typedef struct PermFile
{
	PermModel *model;
	const ScopeSet *scope;
	ConsoleError *error;
	const char *name;		   /* NULL: none */
	FileStatement *statements; /* those of MANAGE come first */
	uint32_t n;
	uint32_t cap;
	uint32_t nmanage;
} PermFile;

/* how a file relates to a role or a membership */
typedef enum Ownership
{
	NOT_MANAGED,
	OUTSIDE_SCOPE, /* MANAGE matches it, but it is an exception */
	OWNED		   /* it is removed unless the file describes it */
} Ownership;

static bool run_files(const PermFile *files, uint32_t n);
static bool check_agreement(PermFile file);
static bool parse(PermFile *file, Bytes text);
static uint32_t count_lines(Bytes text, size_t nbytes);
static Pass pass_of(const Statement *s);
static bool check_form(const PermFile *file, const Statement *s);
static bool manages(const PermFile *file, StatementKind kind, Bytes name);
static Ownership role_ownership(const PermFile *file, const RoleDef *role);
static Ownership membership_ownership(const PermFile *file, Bytes user,
									  Bytes role);
static bool is_role_in_scope(const PermFile *file, Bytes name,
							 const RoleDef *role);
static bool creates_role(const PermFile *file, Bytes role);
static void remove_roles(const PermFile *file);
static void remove_memberships(const PermFile *file);
static void revoke_dropped_roles(PermModel *model);
static void tell_role_exceptions(const PermFile *files, uint32_t n,
								 const RoleDef *role, const AuthSink *sink);
static void tell_user_exceptions(const PermFile *files, uint32_t n,
								 const UserDef *user, const AuthSink *sink);
static bool run_pass(const PermFile *file, Pass pass);
static bool run_statement(const PermFile *file, const Statement *s, Pass pass);
static bool check_managed(const PermFile *file, const Statement *s);
static bool check_in_force(const PermFile *file, const Statement *s);
static bool check_exception(const PermFile *file, Bytes user,
							const Membership *held, int64_t until_s);
static bool check_assertion(const PermFile *file, const Statement *s,
							uint32_t access);
static bool is_listed(const Statement *s, Bytes role);
static bool is_held(const PermModel *model, Bytes role);
static bool role_reaches(const PermModel *model, Bytes role, uint32_t access,
						 const KeyRange *keys,
						 bool (*test)(const RangeSet *, const KeyRange *));
static bool fail_assertion(const PermFile *file, Bytes role, const char *verb,
						   uint32_t access, const KeyRange *keys);
static bool fail_at_line(const PermFile *file, uint32_t line);

/*
 * Bring the model into the state that the files describe.  They cannot revoke
 * the role root from the user root.  After a failure the model is partly
 * changed, and the caller must discard it.
 */
bool
permfile_run(PermModel *model, const PermFileSet *set, ConsoleError *error)
{
	const uint32_t n = set->n;
	const Bytes root = BYTES_LITERAL(AUTH_ROOT_ROLE);
	const bool had_root =
		userdef_membership(permmodel_user(model, root), root) != NULL;
	PermFile *files = mcx_alloc(model->mcx, n * sizeof(PermFile));

	Assert(n > 0 && n <= SQL_MAX_FILES);
	model->now_s = set->now_s;
	for (uint32_t i = 0; i < n; i++)
	{
		files[i] = (PermFile) {.model = model,
							   .scope = set->scope,
							   .error = error,
							   .name = set->texts[i].name};
		if (files[i].name == NULL && n > 1)
			files[i].name = mcx_printf(model->mcx, "file %u", i + 1);
		if (!parse(&files[i], set->texts[i].text))
			return false;
	}
	if (!run_files(files, n))
		return false;
	if (had_root &&
		userdef_membership(permmodel_user(model, root), root) == NULL)
	{
		(void) console_fail(
			error, "0LP01",
			"the file would revoke the role root from the user root");
		strcpy(error->hint,
			   "Add GRANT root TO root, or manage fewer roles and users.");
		return false;
	}
	for (uint32_t i = 0; i < n; i++)
	{
		if ((n > 1 && !check_agreement(files[i])) ||
			!run_pass(&files[i], PASS_ASSERT))
			return false;
	}
	if (set->scope == NULL || set->exceptions == NULL)
		return true;
	for (uint32_t i = 0; i < model->nroles; i++)
		tell_role_exceptions(files, n, &model->roles[i], set->exceptions);
	for (uint32_t i = 0; i < model->nusers; i++)
		tell_user_exceptions(files, n, &model->users[i], set->exceptions);
	return true;
}

/*
 * Turn a file into the first users and roles of a cluster.  It is evaluated at
 * time 0, so that all members get the same grants, including temporary ones.
 */
bool
permfile_read_initial(Bytes text, bool has_root, MemContext *mcx,
					  PermBatch *changes, ConsoleError *error)
{
	const PermText root = {
		.text = BYTES_LITERAL(
			"MANAGE USERS LIKE 'root'; CREATE USER root IN ROLE root")};
	const PermText file = {.text = text};
	const PermModel empty = {.mcx = mcx};
	PermModel model = empty;

	if (has_root &&
		!permfile_run(&model, &(PermFileSet) {.texts = &root, .n = 1}, error))
		return false;
	if (!permfile_run(&model, &(PermFileSet) {.texts = &file, .n = 1}, error))
		return false;
	*changes = permmodel_changes(&empty, &model);
	return true;
}

/* Run the passes that change the model. */
static bool
run_files(const PermFile *files, uint32_t n)
{
	for (uint32_t i = 0; i < n; i++)
	{
		remove_roles(&files[i]);
		remove_memberships(&files[i]);
	}
	for (Pass pass = PASS_CREATE; pass <= PASS_GRANT; pass++)
	{
		for (uint32_t i = 0; i < n; i++)
		{
			if (!run_pass(&files[i], pass))
				return false;
		}
	}
	if (files->scope != NULL)
		revoke_dropped_roles(files->model);
	return true;
}

/*
 * Fail if applying this file alone would undo something that another file
 * describes.  The model has the result of all files, and is left unchanged.
 */
static bool
check_agreement(PermFile file)
{
	const PermModel *together = file.model;
	PermModel alone =
		permmodel_copy(together, mcx_create(together->mcx, "one file"));
	PermBatch undone = {.nroles = 0};
	bool is_run;

	file.model = &alone;
	if ((is_run = run_files(&file, 1)))
		undone = permmodel_changes(together, &alone);
	if (!permbatch_is_empty(&undone))
	{
		const bool is_role = undone.ndropped + undone.nroles > 0;
		const Bytes name = undone.ndropped > 0 ? undone.dropped_roles[0] :
						   is_role			   ? undone.roles[0].name :
												 undone.users[0].name;

		(void) console_fail(file.error, "42710",
							"another file describes %s \"%s\" differently",
							is_role ? "the role" : "the roles of the user",
							reportrows_name(alone.mcx, name));
		strcpy(
			file.error->hint,
			"The patterns after MANAGE may overlap.  In a pattern, _ matches any character, and \\_ matches an underscore.");
		is_run = fail_at_line(&file, 0);
	}
	mcx_destroy(alone.mcx);
	return is_run;
}

/* ---- reading ---- */

/*
 * Parse and check all statements, and move the MANAGE statements to the front.
 * A file without any statement is an error.
 */
static bool
parse(PermFile *file, Bytes text)
{
	MemContext *mcx = file->model->mcx;
	uint32_t line = 1;
	bool is_empty = true;

	while (text.len > 0)
	{
		const Bytes one = bytes_make(text.data, sql_first_length(text));
		FileStatement next = {sql_parse(one, NULL, 0, mcx, file->error),
							  line + count_lines(one, sql_first_word(one))};

		if (next.s == NULL || !check_form(file, next.s))
			return fail_at_line(file, next.line);
		array_reserve(mcx, file->statements, file->cap, file->n + 1);
		file->statements[file->n++] = next;
		if (pass_of(next.s) == PASS_MANAGE)
		{
			file->statements[file->n - 1] = file->statements[file->nmanage];
			file->statements[file->nmanage++] = next;
		}
		is_empty &= next.s->kind == STATEMENT_EMPTY;
		line += count_lines(one, one.len);
		text = bytes_make(text.data + one.len, text.len - one.len);
	}
	/* the empty output of a failed dump must not be taken for a valid file */
	if (!is_empty)
		return true;
	(void) console_fail(file->error, "42601",
						"the file contains no statements");
	return fail_at_line(file, 0);
}

/* Count the newlines in the first nbytes of the text. */
static uint32_t
count_lines(Bytes text, size_t nbytes)
{
	uint32_t n = 0;

	for (size_t i = 0; i < nbytes && i < text.len; i++)
		n += text.data[i] == '\n';
	return n;
}

static Pass
pass_of(const Statement *s)
{
	switch (s->kind)
	{
		case STATEMENT_MANAGE_ROLES:
		case STATEMENT_MANAGE_USERS:
			return PASS_MANAGE;
		case STATEMENT_CREATE_ROLE:
		case STATEMENT_CREATE_USER:
			return PASS_CREATE;
		case STATEMENT_GRANT_KEYS:
		case STATEMENT_GRANT_ROLE:
			return s->is_explained ? PASS_NONE : PASS_GRANT;
		case STATEMENT_ASSERT_CAN:
		case STATEMENT_ASSERT_CANNOT:
		case STATEMENT_ASSERT_ONLY:
			return PASS_ASSERT;
		default:
			return PASS_NONE;
	}
}

/*
 * Reject what a file must not contain: passwords, statements of other kinds,
 * names that are not UTF-8, and relative times.  A time such as '8 hours' would
 * extend the grant each time the file is applied.  It is detected by evaluating
 * it at two different times.
 */
static bool
check_form(const PermFile *file, const Statement *s)
{
	const int64_t two_days_s = 2 * 24 * 60 * 60;
	int64_t until_s;
	int64_t later_until_s;

	secret_wipe((void *) s->password.data, s->password.len);
	if (s->has_password)
		return console_fail(file->error, "42601",
							"a permissions file cannot contain passwords");
	if (s->kind == STATEMENT_ALTER_PREFIX)
	{
		(void) console_fail(file->error, "42601",
							"a permissions file cannot contain storage limits");
		strcpy(
			file->error->hint,
			"Run ALTER PREFIX as an administrator.  Applying a file never changes a limit.");
		return false;
	}
	if (pass_of(s) == PASS_NONE && s->kind != STATEMENT_EMPTY)
	{
		(void) console_fail(
			file->error, "42601",
			"this statement is not allowed in a permissions file");
		strcpy(
			file->error->hint,
			"The file describes the desired state with MANAGE, CREATE, GRANT and ASSERT.  Anything that it omits is removed.");
		return false;
	}
	for (uint32_t i = 0; i < s->nnames + s->nroles; i++)
	{
		if (!reportrows_can_quote(bytes_from_cstr(
				i < s->nnames ? s->names[i] : s->roles[i - s->nnames])))
			return console_fail(file->error, "22021",
								"a name is not valid UTF-8");
	}
	if (!sql_read_until(s, two_days_s, &until_s, file->error) ||
		!sql_read_until(s, 2 * two_days_s, &later_until_s, file->error))
		return false;
	return until_s == later_until_s ||
		   console_fail(file->error, "22007",
						"in a permissions file, UNTIL requires a date");
}

/* ---- running ---- */

/*
 * Is the file responsible for this name?  kind is STATEMENT_MANAGE_ROLES or
 * STATEMENT_MANAGE_USERS.
 */
static bool
manages(const PermFile *file, StatementKind kind, Bytes name)
{
	for (uint32_t i = 0; i < file->nmanage; i++)
	{
		const Statement *s = file->statements[i].s;

		if (s->kind == kind && like_matches(s->value, name, NULL))
			return reportrows_can_quote(name);
	}
	return false;
}

/* A file manages a role if a MANAGE ROLES matches its name. */
static Ownership
role_ownership(const PermFile *file, const RoleDef *role)
{
	if (!manages(file, STATEMENT_MANAGE_ROLES, role->name))
		return NOT_MANAGED;
	return permscope_has_role_name(file->scope, role->name) ? OWNED :
															  OUTSIDE_SCOPE;
}

/* A file manages a membership if it manages either the role or the user. */
static Ownership
membership_ownership(const PermFile *file, Bytes user, Bytes role)
{
	if (!(manages(file, STATEMENT_MANAGE_USERS, user) ||
		  manages(file, STATEMENT_MANAGE_ROLES, role)) ||
		!reportrows_can_quote(user) || !reportrows_can_quote(role))
		return NOT_MANAGED;
	return permscope_has_user(file->scope, user) &&
				   (permscope_shares_role(file->scope, role) ||
					is_role_in_scope(file, role,
									 permmodel_role(file->model, role))) ?
			   OWNED :
			   OUTSIDE_SCOPE;
}

/*
 * Are the role's members the file's to decide?  Those of a role with a
 * permission outside the scope are the administrator's, unless the file creates
 * the role.  role is NULL if the model lacks it.
 */
static bool
is_role_in_scope(const PermFile *file, Bytes name, const RoleDef *role)
{
	return permscope_has_role_name(file->scope, name) &&
		   (permscope_has_permissions(file->scope, role) ||
			creates_role(file, name));
}

/* Does the file have a CREATE ROLE with this name? */
static bool
creates_role(const PermFile *file, Bytes role)
{
	for (uint32_t i = file->nmanage; i < file->n; i++)
	{
		const Statement *s = file->statements[i].s;

		for (uint32_t j = 0; s->kind == STATEMENT_CREATE_ROLE && j < s->nnames;
			 j++)
		{
			if (bytes_equal_cstr(role, s->names[j]))
				return true;
		}
	}
	return false;
}

/*
 * Remove the file's roles, so that the later passes rebuild them.  Permissions
 * outside the scope remain with their role, and a predefined role is only
 * emptied.
 */
static void
remove_roles(const PermFile *file)
{
	PermModel *model = file->model;
	uint32_t nkept = 0;

	for (uint32_t i = 0; i < model->nroles; i++)
	{
		RoleDef role = model->roles[i];
		const bool is_owned = role_ownership(file, &role) == OWNED;
		uint32_t nperms = 0;

		for (uint32_t j = 0; is_owned && j < role.nperms; j++)
		{
			if (!permscope_has_keys(file->scope, &role.perms[j].range))
				role.perms[nperms++] = role.perms[j];
		}
		if (is_owned)
			role.nperms = nperms;
		if (!is_owned || nperms > 0 || auth_role_is_predefined(role.name))
			model->roles[nkept++] = role;
	}
	model->nroles = nkept;
}

/* The same for the file's memberships.  All users remain. */
static void
remove_memberships(const PermFile *file)
{
	for (uint32_t i = 0; i < file->model->nusers; i++)
	{
		UserDef *user = &file->model->users[i];
		uint32_t nkept = 0;

		for (uint32_t j = 0; j < user->nroles; j++)
		{
			if (membership_ownership(file, user->name, user->roles[j].role) !=
				OWNED)
				user->roles[nkept++] = user->roles[j];
		}
		user->nroles = nkept;
	}
}

/* An exception cannot outlast its role, and the plan must show that it ends. */
static void
revoke_dropped_roles(PermModel *model)
{
	Assert(model->v != NULL);
	for (uint32_t i = 0; i < model->nusers; i++)
	{
		UserDef *user = &model->users[i];
		uint32_t nkept = 0;

		for (uint32_t j = 0; j < user->nroles; j++)
		{
			const Bytes role = user->roles[j].role;

			if (permmodel_role(model, role) != NULL ||
				auth_role(model->v, role) == NULL ||
				!reportrows_can_quote(user->name))
				user->roles[nkept++] = user->roles[j];
		}
		user->nroles = nkept;
	}
}

static bool
run_pass(const PermFile *file, Pass pass)
{
	for (uint32_t i = file->nmanage; i < file->n; i++)
	{
		if (!run_statement(file, file->statements[i].s, pass))
			return fail_at_line(file, file->statements[i].line);
	}
	return true;
}

/*
 * Run the part of a statement that belongs to this pass.  The IN ROLE clause of
 * CREATE USER is treated as a GRANT after the user has been created.
 */
static bool
run_statement(const PermFile *file, const Statement *s, Pass pass)
{
	Statement in_role = *s;

	if (pass != PASS_CREATE && s->kind == STATEMENT_CREATE_USER)
	{
		if (s->nroles == 0)
			return true;
		in_role.kind = STATEMENT_GRANT_ROLE;
		s = &in_role;
	}
	if (pass == PASS_ASSERT && pass_of(s) == PASS_GRANT)
		return check_in_force(file, s);
	if (pass_of(s) != pass)
		return true;
	if (pass != PASS_ASSERT)
		return check_managed(file, s) &&
			   permsql_declare(file->model, s, file->error);
	return check_assertion(file, s, s->access & ACCESS_READ) &&
		   check_assertion(file, s, s->access & ACCESS_WRITE);
}

/*
 * Fail if the statement changes something that the file does not manage.  A
 * membership belongs to a file that manages either its role or its user.
 */
static bool
check_managed(const PermFile *file, const Statement *s)
{
	const char *outside = NULL;

	for (uint32_t i = 0; i < s->nnames && s->kind != STATEMENT_CREATE_USER; i++)
	{
		const Bytes name = bytes_from_cstr(s->names[i]);

		if (s->kind != STATEMENT_GRANT_ROLE &&
			!manages(file, STATEMENT_MANAGE_ROLES, name))
			outside = s->names[i];
		for (uint32_t j = 0; j < s->nroles; j++)
		{
			if (!manages(file, STATEMENT_MANAGE_USERS, name) &&
				!manages(file, STATEMENT_MANAGE_ROLES,
						 bytes_from_cstr(s->roles[j])))
				outside = s->roles[j];
		}
	}
	if (outside == NULL)
		return true;
	(void) console_fail(file->error, "42501",
						"the file does not manage the role \"%s\"", outside);
	strcpy(
		file->error->hint,
		"MANAGE ROLES LIKE 'pattern' makes the file responsible for the matching roles and their members; MANAGE USERS LIKE 'pattern' makes it responsible for all roles of the matching users.");
	return false;
}

/* ---- exceptions ---- */

/*
 * Tell the sink of a role whose name is outside the scope, or else of the
 * role's permissions that are.
 */
static void
tell_role_exceptions(const PermFile *files, uint32_t n, const RoleDef *role,
					 const AuthSink *sink)
{
	Ownership ownership = NOT_MANAGED;

	for (uint32_t i = 0; i < n && ownership != OWNED; i++)
	{
		const Ownership own = role_ownership(&files[i], role);

		if (own != NOT_MANAGED)
			ownership = own;
	}
	if (ownership == OUTSIDE_SCOPE)
		authchange_tell(sink,
						(AuthChange) {CHANGE_CREATE_ROLE, .role = role->name});
	if (ownership == NOT_MANAGED ||
		!permscope_has_role_name(files->scope, role->name))
		return;
	for (uint32_t i = 0; i < role->nperms; i++)
	{
		const AuthChange grant = {
			CHANGE_GRANT_KEYS, .role = role->name, .keys = role->perms[i].range,
			.access = roledef_access(role, &role->perms[i].range)};

		if (grant.access != 0 && !permscope_has_keys(files->scope, &grant.keys))
			authchange_tell(sink, grant);
	}
}

/*
 * The same for a user and the user's memberships.  One in which neither name is
 * in the scope is not the team's concern, so the user or role stands for it.
 */
static void
tell_user_exceptions(const PermFile *files, uint32_t n, const UserDef *user,
					 const AuthSink *sink)
{
	const bool is_inside = permscope_has_user(files->scope, user->name);
	bool is_managed = false;

	for (uint32_t i = 0; i < n && !is_inside; i++)
		is_managed |= manages(&files[i], STATEMENT_MANAGE_USERS, user->name);
	if (is_managed)
		authchange_tell(sink,
						(AuthChange) {CHANGE_CREATE_USER, .user = user->name});
	for (uint32_t j = 0; j < user->nroles; j++)
	{
		const Membership *held = &user->roles[j];
		const AuthChange grant = {
			held->until_s != 0 ? CHANGE_GRANT_ROLE_UNTIL : CHANGE_GRANT_ROLE,
			.user = user->name, .role = held->role, .until_s = held->until_s};
		Ownership ownership = NOT_MANAGED;

		if (!is_inside && !permscope_has_role_name(files->scope, held->role))
			continue;
		for (uint32_t i = 0; i < n && ownership != OWNED; i++)
		{
			const Ownership own =
				membership_ownership(&files[i], user->name, held->role);

			if (own != NOT_MANAGED)
				ownership = own;
		}
		if (ownership == OUTSIDE_SCOPE)
			authchange_tell(sink, grant);
	}
}

/* ---- assertions ---- */

/*
 * Fail if another statement has overridden this one's expiry time.
 * Otherwise the order of the statements would matter, and a role could outlast
 * its expiry.
 */
static bool
check_in_force(const PermFile *file, const Statement *s)
{
	bool is_in_force = true;
	int64_t until_s;

	if (!sql_read_until(s, file->model->now_s, &until_s, file->error))
		return false;
	for (uint32_t i = 0; i < s->nnames; i++)
	{
		const Bytes name = bytes_from_cstr(s->names[i]);

		for (uint32_t j = 0; j < s->nroles; j++)
		{
			const Membership *m =
				userdef_membership(permmodel_user(file->model, name),
								   bytes_from_cstr(s->roles[j]));

			/* only an expired grant leaves no membership */
			if (m == NULL || m->until_s == until_s)
				continue;
			if (membership_ownership(file, name, m->role) != OUTSIDE_SCOPE)
				is_in_force = false;
			else if (!check_exception(file, name, m, until_s))
				return false;
		}
	}
	return is_in_force ||
		   console_fail(
			   file->error, "42710",
			   "another statement specifies a different expiration time for the role");
}

/*
 * A statement gives an exception another expiry than it has.  Fail, unless the
 * statement's time has passed, because such a grant counts as absent.
 */
static bool
check_exception(const PermFile *file, Bytes user, const Membership *held,
				int64_t until_s)
{
	MemContext *mcx = file->model->mcx;

	Assert(file->scope != NULL && until_s != held->until_s);
	if (until_s != 0 && until_s <= file->model->now_s)
		return true;
	(void) console_fail(
		file->error, "42501",
		"the grant of the role \"%s\" to the user \"%s\" is outside the scope, so its expiration time cannot be changed",
		reportrows_name(mcx, held->role), reportrows_name(mcx, user));
	strcpy(
		file->error->hint,
		"Remove the grant from the file.  It remains in effect if the file does not mention it.");
	return false;
}

/*
 * Evaluate an ASSERT statement for ACCESS_READ or ACCESS_WRITE; access 0 checks
 * nothing.  ASSERT ONLY also considers root, and the snapshot role if any user
 * has it, even if they are not stored.
 */
static bool
check_assertion(const PermFile *file, const Statement *s, uint32_t access)
{
	const PermModel *model = file->model;
	const Bytes unstored[] = {BYTES_LITERAL(AUTH_ROOT_ROLE),
							  BYTES_LITERAL(AUTH_ROLE_SNAPSHOT)};

	for (uint32_t i = 0; i < s->nroles && access != 0; i++)
	{
		const Bytes role = bytes_from_cstr(s->roles[i]);

		if (!auth_role_is_predefined(role) &&
			permmodel_role(model, role) == NULL)
			return console_fail(file->error, "42704",
								"role \"%s\" does not exist", s->roles[i]);
		if (s->kind == STATEMENT_ASSERT_CAN &&
			!role_reaches(model, role, access, &s->keys, rangeset_covers))
			return fail_assertion(file, role, "cannot", access, &s->keys);
		if (s->kind == STATEMENT_ASSERT_CANNOT &&
			role_reaches(model, role, access, &s->keys, rangeset_overlaps))
			return fail_assertion(file, role, "can", access, &s->keys);
	}
	if (s->kind != STATEMENT_ASSERT_ONLY || access == 0)
		return true;
	for (uint32_t i = 0; i < model->nroles + lengthof(unstored); i++)
	{
		const Bytes role = i < model->nroles ? model->roles[i].name :
											   unstored[i - model->nroles];

		if (role_reaches(model, role, access, &s->keys, rangeset_overlaps) &&
			!is_listed(s, role) &&
			(!bytes_equal_cstr(role, AUTH_ROLE_SNAPSHOT) || i < model->nroles ||
			 is_held(model, role)))
			return fail_assertion(file, role, "can", access, &s->keys);
	}
	return true;
}

static bool
is_listed(const Statement *s, Bytes role)
{
	for (uint32_t i = 0; i < s->nroles; i++)
	{
		if (bytes_equal_cstr(role, s->roles[i]))
			return true;
	}
	return false;
}

static bool
is_held(const PermModel *model, Bytes role)
{
	for (uint32_t i = 0; i < model->nusers; i++)
	{
		if (userdef_membership(&model->users[i], role) != NULL)
			return true;
	}
	return false;
}

/*
 * Does a role give this access to the keys?  test is rangeset_covers() for all
 * of them, or rangeset_overlaps() for any.  The snapshot role can read all
 * keys, because a snapshot contains them.
 */
static bool
role_reaches(const PermModel *model, Bytes role, uint32_t access,
			 const KeyRange *keys,
			 bool (*test)(const RangeSet *, const KeyRange *))
{
	RangeSet permitted = {.mcx = mcx_create(model->mcx, "keys of a role")};
	bool result;

	permmodel_add_permitted(model, role, access, &permitted);
	if (access == ACCESS_READ && bytes_equal_cstr(role, AUTH_ROLE_SNAPSHOT))
		rangeset_add(&permitted, &KEYRANGE_ALL);
	rangeset_normalize(&permitted);
	result = test(&permitted, keys);
	mcx_destroy(permitted.mcx);
	return result;
}

static bool
fail_assertion(const PermFile *file, Bytes role, const char *verb,
			   uint32_t access, const KeyRange *keys)
{
	MemContext *mcx = file->model->mcx;

	return console_fail(
		file->error, "P0004",
		"assertion failed: the role \"%s\" %s %s %s of %s",
		reportrows_name(mcx, role), verb, reportrows_access(access),
		strcmp(verb, "can") == 0 ? "some" : "all", reportrows_keys(mcx, keys));
}

/*
 * Prefix the message with the file's name, if it has one, and with the line
 * unless that is 0.  Returns false.  The error's position is dropped, because
 * that position is relative to a statement inside the file.
 */
static bool
fail_at_line(const PermFile *file, uint32_t line)
{
	ConsoleError *error = file->error;
	Buf text = {.mcx = file->model->mcx};

	if (file->name != NULL)
		buf_printf(&text, "%s: ",
				   reportrows_name(text.mcx, bytes_from_cstr(file->name)));
	if (line > 0)
		buf_printf(&text, "line %u: ", line);
	buf_printf(&text, "%s", error->message);
	snprintf(error->message, sizeof(error->message), "%.*s", (int) text.len,
			 text.data);
	error->position = 0;
	return false;
}
