/*
 * reports.c
 *    Reports on permissions: EXPLAIN in all its forms, SUGGEST, DUMP.
 *
 * EXPLAIN ACCESS decides nothing itself.  It calls what a request passes:
 *
 *  authenticator (authn/authenticator/validate.c)   HBA rules, modules' policies
 *  authorize()                                      policy and roles
 *  owners_check_bytes()                             the limits on prefixes
 *
 * The rows show the client's origin and HBA rule, each permission of the user
 * that touches the keys, and last the decision with its reason.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "utils/clock.h"
#include "utils/guc.h"

/* this layer and below */
#include "authn/connauth.h"
#include "authn/hba/hba_check.h"
#include "authstore/authstore.h"
#include "authstore/usage.h"
#include "authz/authorize.h"
#include "authz/observer.h"
#include "authz/whocan.h"
#include "common/keytext.h"
#include "common/modulewire.h"
#include "dryrun.h"
#include "permplan.h"
#include "permsql.h"
#include "reports.h"
#include "request/usagereport.h"
#include "state/apply/owners.h"
#include "suggestrows.h"

/* the parts of the requested range that the user's roles permit */
typedef struct Granted
{
	KeyRange *ranges;
	uint32_t n;
	uint32_t cap;
} Granted;

typedef struct Reporter
{
	const Statement *statement;
	const Identity *reader;
	const StoreVersion *v; /* as if authentication were on */
	const char
		*mode; /* in which nobody is refused; NULL: authentication is on */
	bool reader_sees_all;
	MemContext *mcx;
	Report *report;
	ConsoleError *error;
	ExplainReply reply; /* of the authenticator */
	Granted read;
	Granted write;
} Reporter;

static const ConsoleColumn access_columns[] = {
	EXPLAIN_ACCESS_COLUMNS(REPORT_COLUMN)};
static const ConsoleColumn who_columns[] = {WHO_CAN_COLUMNS(REPORT_COLUMN)};
static const ConsoleColumn plan_columns[] = {PERM_PLAN_COLUMNS(REPORT_COLUMN)};
static const ConsoleColumn undo_plan_columns[] = {
	UNDO_PLAN_COLUMNS(REPORT_COLUMN)};
static const ConsoleColumn undo_columns[] = {UNDO_COLUMNS(REPORT_COLUMN)};
static const ConsoleColumn dryrun_columns[] = {DRY_RUN_COLUMNS(REPORT_COLUMN)};
static const ConsoleColumn suggest_columns[] = {
	SUGGEST_GRANTS_COLUMNS(REPORT_COLUMN)};
static const ConsoleColumn statement_columns[] = {{"statement", PG_TEXT}};

static bool may_see_report(const StoreVersion *v, const Identity *reader,
						   const Statement *s);
static const UsageEntry *recorded_user(const StoreVersion *v,
									   const Identity *reader,
									   const Statement *s);
static bool asks_about_self(const Identity *reader, const Statement *s);
static void put_recorded_roles(Reporter *r, const UsageEntry *recorded);
static bool find_origin(const Statement *s, HbaOrigin *origin);
static bool encode_roles(const Statement *s, Buf *roles);
static bool explain_access(Reporter *r);
static void put_assumptions(Reporter *r);
static void put_remark(Reporter *r, const char *text);
static void explain_role(Reporter *r, Bytes role);
static void note_granted(Reporter *r, Granted *granted, const KeyRange *range);
static const char *effect_of(Reporter *r, const KeyRange *range,
							 uint32_t access);
static void put_decision(Reporter *r);
static void put_authorization(Reporter *r, Buf *out);
static void put_remaining_access(const Reporter *r, Buf *out);
static void put_source(const Reporter *r, const PolicySource *source, Buf *out);
static void put_limit(const Reporter *r, Buf *out);
static void put_gap(const Reporter *r, Buf *out);
static Bytes find_gap(const KeyRange *requested, const KeyRange *ranges,
					  uint32_t n);
static void who_can(Reporter *r, const StoreVersion *v);
static void put_path(Reporter *r, const AccessPath *path);
static const char *who_can_caveats(const Reporter *r);
static bool explain_change(Reporter *r, const StoreVersion *v);
static ErrCode decide(const Reporter *r, const Identity *who, uint32_t access,
					  AccessReport *why);

/*
 * Returns the number of columns, or 0 if this kind of statement is not a
 * report.  The rows of RESTORE and UNDO REVISION come from undo.c.
 */
uint32_t
reports_columns(const Statement *statement, const ConsoleColumn **columns)
{
	if (sql_restores_keys(statement))
	{
		*columns = statement->is_explained ? undo_plan_columns : undo_columns;
		return statement->is_explained ? lengthof(undo_plan_columns) :
										 lengthof(undo_columns);
	}
	if (statement->is_explained && statement->kind == STATEMENT_APPLY)
	{
		*columns = plan_columns;
		return lengthof(plan_columns);
	}
	if (statement->is_explained)
	{
		*columns = dryrun_columns;
		return lengthof(dryrun_columns);
	}
	switch (statement->kind)
	{
		case STATEMENT_EXPLAIN_ACCESS:
			*columns = access_columns;
			return lengthof(access_columns);
		case STATEMENT_WHO_CAN:
			*columns = who_columns;
			return lengthof(who_columns);
		case STATEMENT_SUGGEST_GRANTS:
			*columns = suggest_columns;
			return lengthof(suggest_columns);
		case STATEMENT_SUGGEST_ROLE:
		case STATEMENT_DUMP:
			*columns = statement_columns;
			return lengthof(statement_columns);
		default:
			return 0;
	}
}

bool
reports_read_usage(const Statement *statement)
{
	return statement->kind == STATEMENT_SUGGEST_ROLE ||
		   statement->kind == STATEMENT_SUGGEST_GRANTS ||
		   statement->is_explained ||
		   (statement->kind == STATEMENT_AUTH_ENABLE && !statement->is_forced &&
			atomic_load(&store_status()->auth_permissive));
}

bool
reports_prepare(const Statement *statement, const Identity *reader,
				MemContext *mcx, ServiceRequest *service, ConsoleError *error)
{
	const StoreVersion *v = store_pin();
	ExplainRequest request = {.user = bytes_from_cstr(statement->names[0])};
	bool is_permitted = may_see_report(v, reader, statement);
	bool is_known =
		usage_knows_user(v, request.user) || asks_about_self(reader, statement);
	const UsageEntry *recorded = recorded_user(v, reader, statement);
	Buf roles;

	buf_init(&roles, mcx);
	if (recorded != NULL)
		buf_append(&roles, recorded->roles.data, recorded->roles.len);
	if (asks_about_self(reader, statement))
		buf_append(&roles, reader->roles.data, reader->roles.len);
	store_unpin();
	if (!is_permitted)
		return console_fail(error, "42501", "permission denied");
	if (!is_known && statement->nroles == 0)
	{
		(void) console_fail(error, "42704", "user \"%s\" does not exist",
							statement->names[0]);
		if (hba_uses_method(HBA_MODULE))
			snprintf(
				error->hint, sizeof(error->hint),
				"Use IN ROLE to specify the roles of a user from a module.");
		return false;
	}
	if (!find_origin(statement, &request.origin))
		return console_fail(error, "22P02",
							"\"%s\" is neither an IP address nor \"local\"",
							statement->address);
	if (!encode_roles(statement, &roles))
		return console_fail(error, "42622", "the role name is too long");
	request.roles = buf_bytes(&roles);
	*service = (ServiceRequest) {.kind = SERVICE_EXPLAIN, .explain = request};
	return true;
}

/*
 * Compute all rows of a report in mcx.  Permissions are evaluated as if
 * authentication were on.
 */
bool
reports_make(const Statement *statement, const Identity *reader,
			 MemContext *mcx, Report *report, ConsoleError *error)
{
	const ConsoleColumn *columns;
	const StoreVersion *v = store_pin();
	StoreVersion as_if_on = *v;
	Reporter r = {
		.statement = statement,
		.reader = reader,
		.v = &as_if_on,
		.mode = v->auth_enabled	   ? NULL :
				v->auth_permissive ? "permissive" :
									 "off",
		.mcx = mcx,
		.report = report,
		.error = error,
	};
	bool is_made = true;

	Assert(reader != NULL);
	as_if_on.auth_enabled = true;
	as_if_on.auth_permissive = false;
	r.reader_sees_all = observer_of(v, reader).sees_all;
	*report = (Report) {
		.mcx = mcx,
		.explanation = report->explanation,
		.ncolumns = reports_columns(statement, &columns),
	};
	if (!may_see_report(v, reader, statement))
		is_made = console_fail(error, "42501", "permission denied");
	else if (statement->kind == STATEMENT_APPLY)
		is_made = permplan_explain(v, statement, report, error);
	else if (statement->kind == STATEMENT_DUMP)
		permplan_dump(v, statement, report);
	else if (statement->is_explained)
		is_made = explain_change(&r, v);
	else if (statement->kind == STATEMENT_EXPLAIN_ACCESS)
		is_made = explain_access(&r);
	else if (statement->kind == STATEMENT_WHO_CAN)
		who_can(&r, v);
	else
		is_made = suggestrows_put(v, statement, report, error);
	store_unpin();
	return is_made;
}

/*
 * Stored and qualified users may have their own access explained, but may not
 * try other addresses and roles on the rules.  All else is for auditors.
 */
static bool
may_see_report(const StoreVersion *v, const Identity *reader,
			   const Statement *s)
{
	AccessOp need = {.need = NEED_AUDITOR};
	const AccessList needs = {.ops = &need, .n = 1};

	if ((reader->kind != IDENTITY_MODULE || reader->is_qualified) &&
		s->kind == STATEMENT_EXPLAIN_ACCESS && s->address == NULL &&
		s->nroles == 0)
		need = (AccessOp) {.need = NEED_SELF_OR_AUDITOR,
						   .name = bytes_from_cstr(s->names[0])};
	if (authorize(v, reader, &needs) != ERR_NONE)
		return false;
	usagereport_note(v, reader, &needs);
	return true;
}

/* ---- EXPLAIN ACCESS user READ keys ---- */

/*
 * The usage entry that supplies the roles from the user's source.  NULL if
 * there is none, or if IN ROLE, the reader or the stored user alone decides.
 */
static const UsageEntry *
recorded_user(const StoreVersion *v, const Identity *reader, const Statement *s)
{
	const Bytes name = bytes_from_cstr(s->names[0]);
	const UsageEntry *entry = s->nroles > 0 || asks_about_self(reader, s) ?
								  NULL :
								  usage_of_user(v, name);

	if (entry == NULL || auth_user(v, name) == NULL)
		return entry;
	return entry->roles.len > 0 && hba_is_qualified_name(v, name) ? entry :
																	NULL;
}

/* If so, the reader's identity has the roles from the source. */
static bool
asks_about_self(const Identity *reader, const Statement *s)
{
	return reader->is_qualified && s->nroles == 0 &&
		   bytes_equal_cstr(reader->user, s->names[0]);
}

/* The row which says that the roles may be out of date. */
static void
put_recorded_roles(Reporter *r, const UsageEntry *recorded)
{
	RoleNameCursor roles = role_names_begin(recorded->roles);
	Buf list = {.mcx = r->mcx};
	Bytes role;

	while (role_names_next(&roles, &role))
		buf_printf(&list, "%s%s", list.len > 0 ? ", " : "IN ROLE ",
				   reportrows_name(r->mcx, role));
	if (list.len == 0)
		buf_printf(&list, "no roles");
	put_remark(r, mcx_printf(r->mcx, "assumed: %.*s, as last recorded; %s",
							 (int) list.len, list.data,
							 auth_user(r->v, usage_name(recorded)) == NULL ?
								 "the user is not stored" :
								 "the granted roles are added"));
}

/*
 * The origin of the client.  Where the statement is silent, the client has the
 * address of this session, and uses TLS if a listener for clients does.
 * Returns false if the address is malformed.
 */
static bool
find_origin(const Statement *s, HbaOrigin *origin)
{
	*origin = hba_origin_beside(connauth_origin(control_own_slot()));
	origin->is_tls = s->tls == STATEMENT_TLS_UNSAID ?
						 strstr(guc_listen_client_urls, "https://") != NULL :
						 s->tls == STATEMENT_WITH_TLS;
	if (s->address == NULL)
		return true;
	origin->is_local = strcmp(s->address, "local") == 0;
	return origin->is_local || hba_parse_address(s->address, origin->address);
}

/* The roles of IN ROLE, sorted.  Returns false if a name is too long. */
static bool
encode_roles(const Statement *s, Buf *roles)
{
	Bytes *names;

	if (s->nroles == 0)
		return true;
	names = mcx_alloc(roles->mcx, s->nroles * sizeof(*names));
	for (uint32_t i = 0; i < s->nroles; i++)
	{
		names[i] = bytes_from_cstr(s->roles[i]);
		if (names[i].len > AUTH_MAX_NAME_BYTES)
			return false;
	}
	role_names_encode(names, s->nroles, roles);
	return true;
}

/* EXPLAIN ACCESS: the origin, rows for each role of the user, the decision. */
static bool
explain_access(Reporter *r)
{
	const Identity *who = &r->reply.identity;
	const UsageEntry *recorded = recorded_user(r->v, r->reader, r->statement);
	Buf current = {.mcx = r->mcx};
	RoleNameCursor roles;
	Bytes role;

	Assert(r->statement->kind == STATEMENT_EXPLAIN_ACCESS);
	if (!authmsg_decode_explanation(r->report->explanation, &r->reply))
		return console_fail(r->error, "XX000",
							"the authenticator's reply is malformed");
	if (hba_current() != NULL || control_hooks_have(MODULE_LIMIT))
		put_assumptions(r);
	if (recorded != NULL)
		put_recorded_roles(r, recorded);
	if (r->reply.hba_rule.len > 0)
		put_remark(r, mcx_printf(r->mcx, "HBA rule: %.*s",
								 (int) r->reply.hba_rule.len,
								 r->reply.hba_rule.data));
	roles = identity_roles(r->v, who, true, &current);
	while (role_names_next(&roles, &role))
		explain_role(r, role);
	put_decision(r);
	return true;
}

/* Rows for the parts of the origin that the statement has left open. */
static void
put_assumptions(Reporter *r)
{
	HbaOrigin origin;
	char address[ADDRESS_TEXT_BYTES];

	(void) find_origin(r->statement, &origin);
	(void) hba_address_text(&origin, address);
	if (r->statement->address == NULL)
		put_remark(r, mcx_printf(r->mcx, "assumed: FROM '%s'", address));
	if (r->statement->tls == STATEMENT_TLS_UNSAID && !origin.is_local &&
		hba_current() != NULL)
		put_remark(r, origin.is_tls ? "assumed: WITH TLS" :
									  "assumed: WITHOUT TLS");
}

static void
put_remark(Reporter *r, const char *text)
{
	reportrows_put(r->report,
				   REPORT_ROW(ExplainAccessRow, .role = "", .access = "",
							  .keys = "", .effect = text));
}

/* The permissions of one role that touch the requested keys. */
static void
explain_role(Reporter *r, Bytes role)
{
	const RoleEntry *entry = auth_role(r->v, role);
	const char *name = mcx_strndup(r->mcx, role.data, role.len);
	RolePermCursor cursor;
	uint32_t type;
	KeyRange range;

	if (bytes_equal_cstr(role, AUTH_ROOT_ROLE))
		reportrows_put(
			r->report,
			REPORT_ROW(ExplainAccessRow, .role = name, .access = "READWRITE",
					   .keys = "ALL KEYS",
					   .effect = "administrator: everything is permitted"));
	if (entry == NULL)
		return;
	role_perms_begin(entry, &cursor);
	while (role_perms_next(&cursor, &type, &range))
	{
		uint32_t access = access_of_perm_type(type);

		if (!keyrange_overlaps(&range, &r->statement->keys))
			continue;
		if ((access & ACCESS_READ) != 0)
			note_granted(r, &r->read, &range);
		if ((access & ACCESS_WRITE) != 0)
			note_granted(r, &r->write, &range);
		reportrows_put(r->report,
					   REPORT_ROW(ExplainAccessRow, .role = name,
								  .access = reportrows_access(access),
								  .keys = reportrows_keys(r->mcx, &range),
								  .effect = effect_of(r, &range, access)));
	}
}

static void
note_granted(Reporter *r, Granted *granted, const KeyRange *range)
{
	array_reserve(r->mcx, granted->ranges, granted->cap, granted->n + 1);
	granted->ranges[granted->n++] = *range;
}

/* READWRITE may come from two roles, one for each kind of access. */
static const char *
effect_of(Reporter *r, const KeyRange *range, uint32_t access)
{
	uint32_t requested = r->statement->access;
	bool is_whole = find_gap(&r->statement->keys, range, 1).data == NULL;

	if (!guc_rbac)
		return "does not help: rbac is off";
	if ((access & requested) == 0)
		return "does not help: another kind of access";
	if ((access & requested) == requested)
		return is_whole ? "covers all that is asked" : "covers a part";
	return mcx_printf(r->mcx, is_whole ? "covers %s" : "covers a part, for %s",
					  reportrows_access(access & requested));
}

/* Add the last row of EXPLAIN ACCESS: PERMITTED or DENIED. */
static void
put_decision(Reporter *r)
{
	const Statement *s = r->statement;
	Cursor sources = cursor_make(r->reply.sources);
	PolicySource source;
	Buf effect;

	Assert(r->v->auth_enabled);
	buf_init(&effect, r->mcx);
	if (r->reply.refusal.len > 0)
		buf_printf(&effect, "DENIED: %.*s", (int) r->reply.refusal.len,
				   r->reply.refusal.data);
	else if (r->reply.error != ERR_NONE)
	{
		buf_printf(&effect, r->reply.error == ERR_NOT_CHECKED ?
								"DENIED for now: no decision" :
								"DENIED: no access at all");
		if (policy_next_source(&sources, &source))
			put_source(r, &source, &effect);
	}
	else
		put_authorization(r, &effect);
	if (r->mode != NULL)
		buf_printf(&effect,
				   " (but now authentication is %s, and nobody is refused)",
				   r->mode);
	buf_put_u8(&effect, 0);
	reportrows_put(r->report,
				   REPORT_ROW(ExplainAccessRow, .role = "",
							  .access = reportrows_access(s->access),
							  .keys = reportrows_keys(r->mcx, &s->keys),
							  .effect = (const char *) effect.data));
}

/* The decision about a client that has got its identity. */
static void
put_authorization(Reporter *r, Buf *out)
{
	const Identity *who = &r->reply.identity;
	AccessReport why;
	PolicySource source;

	if (decide(r, who, r->statement->access, &why) == ERR_NONE)
	{
		put_limit(r, out);
		return;
	}
	buf_printf(out, "DENIED");
	source = explain_find_source(r->v, who, why.failed, r->reply.sources);
	if (source.policy.len > 0)
		put_source(r, &source, out);
	else
		put_gap(r, out);
	put_remaining_access(r, out);
}

/* A refusal of the whole request must not read as "no access to these keys". */
static void
put_remaining_access(const Reporter *r, Buf *out)
{
	const Statement *s = r->statement;
	const Identity *who = &r->reply.identity;

	if (explain_permits_part(r->v, who, s->access, &s->keys, r->mcx))
		buf_printf(out, " (but a part is permitted)");
	if ((s->access & ACCESS_READ) != 0 && explain_permits_snapshot(r->v, who))
		buf_printf(out, " (but the user can read all keys in a snapshot)");
}

/* Only auditors see a module's rule, which may name other users. */
static void
put_source(const Reporter *r, const PolicySource *source, Buf *out)
{
	if (source->module.len > 0)
		buf_printf(out, " by module %.*s", (int) source->module.len,
				   source->module.data);
	if (source->rule.len > 0 && (r->reader_sees_all || source->module.len == 0))
		buf_printf(out, ": %.*s", (int) source->rule.len, source->rule.data);
}

/*
 * The decision about an authorized client.  For WRITE, try the storage
 * limits on a put of the first key with an empty value.
 */
static void
put_limit(const Reporter *r, Buf *out)
{
	const LogOp put = {
		.kind = LOGOP_PUT,
		.put.key = r->statement->keys.begin,
	};
	TightestLimit limit = {.limit = NULL};

	if ((r->statement->access & ACCESS_WRITE) != 0 &&
		owners_check_bytes(r->v, &r->reply.identity, &put, &limit) != ERR_NONE)
		buf_printf(out, "DENIED except for deletes: no room");
	else if (limit.limit != NULL)
		buf_printf(out, "PERMITTED: room for a value of %" PRId64 " bytes",
				   limit.left_bytes);
	else
	{
		buf_printf(out, "PERMITTED");
		return;
	}
	buf_printf(out, " in the limit on PREFIX ");
	keytext_put_constant(out, cowitem_key(&limit.limit->item));
}

/*
 * Name the first key that is not covered, and for READWRITE the kind of access
 * that it lacks.
 */
static void
put_gap(const Reporter *r, Buf *out)
{
	const Statement *s = r->statement;
	Bytes read_gap = BYTES_EMPTY;
	Bytes write_gap = BYTES_EMPTY;
	bool is_write;

	if ((s->access & ACCESS_READ) != 0)
		read_gap = find_gap(&s->keys, r->read.ranges, r->read.n);
	if ((s->access & ACCESS_WRITE) != 0)
		write_gap = find_gap(&s->keys, r->write.ranges, r->write.n);
	is_write =
		read_gap.data == NULL ||
		(write_gap.data != NULL && bytes_compare(write_gap, read_gap) < 0);
	if (read_gap.data == NULL && write_gap.data == NULL)
		return;
	buf_printf(out, ": nothing covers ");
	keytext_put_constant(out, is_write ? write_gap : read_gap);
	if (s->access == (ACCESS_READ | ACCESS_WRITE))
		buf_printf(out, " for %s",
				   reportrows_access(is_write ? ACCESS_WRITE : ACCESS_READ));
}

/*
 * The first key of the range that none covers; data is NULL if there is none.
 */
static Bytes
find_gap(const KeyRange *requested, const KeyRange *ranges, uint32_t n)
{
	Bytes at = requested->begin;
	static const uint8_t nothing;

	for (;;)
	{
		const KeyRange *best = NULL;

		for (uint32_t i = 0; i < n; i++)
		{
			if (!keyrange_contains(&ranges[i], at) ||
				(ranges[i].kind == KEYRANGE_POINT &&
				 requested->kind != KEYRANGE_POINT))
				continue;
			if (best == NULL || ranges[i].kind == KEYRANGE_FROM ||
				(best->kind == KEYRANGE_SPAN &&
				 ranges[i].kind == KEYRANGE_SPAN &&
				 bytes_compare(ranges[i].end, best->end) > 0))
				best = &ranges[i];
		}
		if (best == NULL)
			return at.data == NULL ? bytes_make(&nothing, 0) : at;
		if (requested->kind == KEYRANGE_POINT || best->kind == KEYRANGE_FROM ||
			(requested->kind == KEYRANGE_SPAN &&
			 bytes_compare(best->end, requested->end) >= 0))
			return BYTES_EMPTY;
		at = best->end;
	}
}

/* ---- EXPLAIN WHO CAN READ keys ---- */

/* A row for each path to the keys.  v has the real mode of authentication. */
static void
who_can(Reporter *r, const StoreVersion *v)
{
	const WhoCanQuery query = {
		.keys = r->statement->keys,
		.access = r->statement->access,
		.module_can_give =
			hba_uses_method(HBA_MODULE) ? hba_module_can_give : NULL,
		.roles_are_replaced = !guc_rbac,
	};
	const AccessPaths found = whocan_list(v, &query, r->mcx);

	Assert(r->statement->kind == STATEMENT_WHO_CAN);
	for (uint32_t i = 0; i < found.n; i++)
		put_path(r, &found.paths[i]);
	r->report->notice = who_can_caveats(r);
}

/* Add a row of who_columns. */
static void
put_path(Reporter *r, const AccessPath *path)
{
	static const char *const vias[] = {
		[VIA_PERMISSION] = "permission",
		[VIA_ADMIN] = "administrator",
		[VIA_SNAPSHOT] = "snapshot",
		[VIA_COMPACTION] = "compaction of the history",
		[VIA_POLICY] = "if a module's policy allows it",
		[VIA_AUTH_OFF] = "authentication is off",
		[VIA_PERMISSIVE] = "authentication is permissive",
	};
	static const char *const subjects[] = {
		[SUBJECT_STORED_USER] = "",
		[SUBJECT_DISABLED_USER] = "disabled by NOLOGIN: ",
		[SUBJECT_MODULE_USER] = "user of a module: ",
		[SUBJECT_ANY_MODULE_USER] = "any user of a module: ",
		[SUBJECT_ANY_CLIENT] = "any client: ",
	};
	const char *until = path->until_s == 0 ?
							"" :
							mcx_printf(r->mcx, " until %s",
									   reportrows_time(r->mcx, path->until_s));
	const WhoCanRow row = {
		.user =
			path->user.len == 0 ? NULL : reportrows_name(r->mcx, path->user),
		.role =
			path->role.len == 0 ? NULL : reportrows_name(r->mcx, path->role),
		.keys = reportrows_keys(r->mcx, &path->keys),
		.access = reportrows_access(path->access),
		.covers = path->covers_all ? "all" : "part",
		.via = mcx_printf(r->mcx, "%s%s%s", subjects[path->subject],
						  vias[path->via], until),
	};

	reportrows_put(r->report, row.texts);
}

/* What the member's modules and HBA rules add to the list; NULL: nothing. */
static const char *
who_can_caveats(const Reporter *r)
{
	const Hba *hba = hba_current();
	const HbaRule *rule = NULL;
	Buf text = {.mcx = r->mcx};

	if (!guc_rbac)
		buf_printf(&text,
				   "rbac is off: modules decide, so all users are listed; ");
	else if (control_hooks_have(MODULE_LIMIT))
		buf_printf(
			&text,
			"the policies of modules may deny it to users in this list; ");
	while (hba != NULL && (rule = hba_next_rule(hba, rule)) != NULL)
	{
		if (rule->method == HBA_MODULE)
			buf_printf(
				&text,
				"%s (HBA line %d) may give roles to users who are not stored; ",
				rule->module, rule->line);
		else if (rule->method == HBA_TRUST)
			buf_printf(
				&text,
				"trust (HBA line %d) lets clients act as its users without a password; ",
				rule->line);
	}
	return text.len == 0 ?
			   NULL :
			   mcx_strndup(r->mcx, text.data, text.len - strlen("; "));
}

/* ---- EXPLAIN GRANT, REVOKE, DROP and AUTH ENABLE ---- */

static bool
explain_change(Reporter *r, const StoreVersion *v)
{
	Impact impact;

	if (r->statement->kind == STATEMENT_AUTH_ENABLE)
		impact = impact_of_enforcing(v, r->mcx);
	else
	{
		const PermModel before = permmodel_load(v, r->mcx);
		PermModel after = permmodel_load(v, r->mcx);
		PermStatement change;

		if (!permsql_read(r->statement, r->mcx, &change, r->error) ||
			!permsql_run(&after, &change, r->error))
			return false;
		impact = dryrun_compare(&before, &after);
	}
	dryrun_put_rows(&impact, r->report);
	return true;
}

/* ---- common ---- */

/* May the user do all that `access` has? */
static ErrCode
decide(const Reporter *r, const Identity *who, uint32_t access,
	   AccessReport *why)
{
	AccessList list;

	required_init(&list, r->mcx);
	if ((access & ACCESS_READ) != 0)
		required_add_range(&list, NEED_READ, &r->statement->keys);
	if ((access & ACCESS_WRITE) != 0)
		required_add_range(&list, NEED_WRITE, &r->statement->keys);
	return explain_decision(r->v, who, &list, why);
}
