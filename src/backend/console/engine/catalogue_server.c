/*
 * catalogue_server.c
 *    What the catalogue says of the server: the database, users and roles,
 *    settings, sessions.
 *
 * PostgreSQL has one list of users and roles, and clients read it as pg_roles.
 * Here both are in it, and rolcanlogin tells them apart.  A reader sees as much
 * as in the tables users, roles and settings.
 */
#include "server.h"

/* system */
#include <strings.h>

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "authstore/authstore.h"
#include "catalogue.h"
#include "rowaccess.h"
#include "tables.h"

/*
 * Settings of PostgreSQL that clients ask for, with the values that are true
 * here.
 */
static const struct
{
	const char *name;
	const char *value;
	const char *kind;
	const char *context;
} client_settings[] = {
	{"application_name", "", "string", "user"},
	{"bytea_output", "hex", "enum", "user"},
	{"client_encoding", "UTF8", "string", "user"},
	{"client_min_messages", "notice", "enum", "user"},
	{"DateStyle", "ISO, MDY", "string", "user"},
	{"default_transaction_isolation", "repeatable read", "enum", "user"},
	{"default_transaction_read_only", "on", "bool", "user"},
	{"extra_float_digits", "1", "integer", "user"},
	{"IntervalStyle", "postgres", "enum", "user"},
	{"max_identifier_length", "63", "integer", "internal"},
	{"max_index_keys", "32", "integer", "internal"},
	{"search_path", "public", "string", "user"},
	{"server_encoding", "UTF8", "string", "internal"},
	{"server_version", "15.0 (Claviger)", "string", "internal"},
	{"server_version_num", "150000", "integer", "internal"},
	{"standard_conforming_strings", "on", "bool", "user"},
	{"TimeZone", "UTC", "string", "user"},
	{"transaction_isolation", "repeatable read", "enum", "user"},
};

static const CowItem *next_item(CatalogueScan *s, const CowTree *tree);

/* ---- the database ---- */

/* The only row of pg_database. */
RowStep
catalogue_database(RowScan *scan, void *row)
{
	struct pg_database_row *r = row;
	CatalogueScan *s = scan->state;

	if (s->i++ > 0)
		return ROW_END;
	catalogue_clear_row(scan, row);
	r->oid = row_number(OID_DATABASE);
	r->datname = row_literal(CATALOGUE_DATABASE);
	r->datdba = row_number(OID_OWNER);
	/* UTF8 */
	r->encoding = row_number(6);
	r->datlocprovider = row_literal("c");
	r->datallowconn = row_number(1);
	r->datconnlimit = row_number(-1);
	r->dattablespace = row_number(OID_TABLESPACE);
	r->datcollate = row_literal("C");
	r->datctype = row_literal("C");
	return ROW_FOUND;
}

/* The only row of pg_tablespace. */
RowStep
catalogue_tablespace(RowScan *scan, void *row)
{
	struct pg_tablespace_row *r = row;
	CatalogueScan *s = scan->state;

	if (s->i++ > 0)
		return ROW_END;
	r->oid = row_number(OID_TABLESPACE);
	r->spcname = row_literal("pg_default");
	r->spcowner = row_number(OID_OWNER);
	return ROW_FOUND;
}

/* ---- users and roles ---- */

/* First the users, then the stored roles, then the other predefined roles. */
RowStep
catalogue_roles(RowScan *scan, void *row)
{
	struct pg_roles_row *r = row;
	const StoreVersion *v = scan->view->version;
	CatalogueScan *s = scan->state;
	bool is_user = s->i == 0;
	const CowItem *item = NULL;
	Bytes name;

	if (s->i == 2)
	{
		name = auth_predefined_role(s->j++);
		if (name.len == 0)
			return ROW_END;
		if (auth_role(v, name) != NULL || !auth_role_is_known(v, name))
			return ROW_HIDDEN;
	}
	else if ((item = next_item(s, is_user ? &v->users : &v->roles)) != NULL)
		name = cowitem_key(item);
	else
	{
		s->is_begun = false;
		s->i++;
		return ROW_HIDDEN;
	}
	if (!(is_user ? row_access_user(scan->view, name) :
					row_access_role(scan->view, name)))
		return ROW_HIDDEN;
	catalogue_clear_row(scan, row);
	r->oid = row_number(is_user ? catalogue_user_oid(v, name) :
								  catalogue_role_oid(v, name));
	r->rolname = row_stored(name);
	r->rolsuper =
		row_number(is_user ? container_of(item, UserEntry, item)->is_admin :
							 bytes_equal_cstr(name, AUTH_ROOT_ROLE));
	r->rolinherit = row_number(1);
	r->rolcreaterole = r->rolsuper;
	r->rolcanlogin = row_number(is_user);
	r->rolconnlimit = row_number(-1);
	r->rolpassword = row_literal("********");
	return ROW_FOUND;
}

/* The next row of pg_user. */
RowStep
catalogue_user(RowScan *scan, void *row)
{
	struct pg_user_row *r = row;
	const CowItem *item = next_item(scan->state, &scan->view->version->users);

	if (item == NULL)
		return ROW_END;
	if (!row_access_user(scan->view, cowitem_key(item)))
		return ROW_HIDDEN;
	catalogue_clear_row(scan, row);
	r->usename = row_stored(cowitem_key(item));
	r->usesysid =
		row_number(catalogue_user_oid(scan->view->version, cowitem_key(item)));
	r->usesuper = row_number(container_of(item, UserEntry, item)->is_admin);
	r->passwd = row_literal("********");
	return ROW_FOUND;
}

/*
 * Row j of a user is that user's role j.  A role that does not exist has no
 * oid.
 */
RowStep
catalogue_auth_members(RowScan *scan, void *row)
{
	struct pg_auth_members_row *r = row;
	const StoreVersion *v = scan->view->version;
	CatalogueScan *s = scan->state;
	const CowItem *item = s->item;
	RoleNameCursor names;
	Bytes role = BYTES_EMPTY;
	uint32_t i = 0;

	if (item == NULL)
	{
		s->item = next_item(s, &v->users);
		s->j = 0;
		return s->item == NULL ? ROW_END : ROW_HIDDEN;
	}
	names = user_roles(container_of(item, UserEntry, item));
	while (i <= s->j && role_names_next(&names, &role))
		i++;
	if (i <= s->j++ || !row_access_user(scan->view, cowitem_key(item)))
	{
		s->item = NULL;
		return ROW_HIDDEN;
	}
	if (!auth_role_is_known(v, role))
		return ROW_HIDDEN;
	r->roleid = row_number(catalogue_role_oid(v, role));
	r->member = row_number(catalogue_user_oid(v, cowitem_key(item)));
	r->grantor = row_number(OID_OWNER);
	r->admin_option = row_number(0);
	return ROW_FOUND;
}

/* ---- settings and sessions ---- */

/* Fill a row of pg_settings, with secrets masked. */
static void
put_setting(RowScan *scan, void *row, const GucInfo *info)
{
	struct pg_settings_row *r = row;

	r->name = row_literal(info->name);
	r->setting = row_text(tables_without_secrets(rowsource_row_memory(scan),
												 bytes_from_cstr(info->value)));
	r->unit = row_literal(info->unit[0] != '\0' ? info->unit : NULL);
	r->category = row_literal(info->group);
	r->short_desc = row_literal(info->text);
	r->context = row_literal(info->when == GUC_START ? "postmaster" : "sighup");
	r->vartype = row_literal(info->kind);
	r->boot_val = row_text(bytes_from_cstr(
		mcx_strdup(rowsource_row_memory(scan), info->default_value)));
	r->reset_val = r->setting;
}

/*
 * Those of PostgreSQL are for everyone, because drivers need them; ours are
 * those of the table settings.
 */
RowStep
catalogue_settings(RowScan *scan, void *row)
{
	struct pg_settings_row *r = row;
	CatalogueScan *s = scan->state;
	uint32_t i = s->i++;
	GucInfo info;

	catalogue_clear_row(scan, row);
	r->source = row_literal("default");
	if (i >= lengthof(client_settings))
	{
		if (!row_access_server(scan->view) ||
			!guc_describe(i - lengthof(client_settings), &info))
			return ROW_END;
		put_setting(scan, row, &info);
		return ROW_FOUND;
	}
	r->name = row_literal(client_settings[i].name);
	r->setting = row_literal(client_settings[i].value);
	r->category = row_literal("Client");
	r->short_desc = row_literal("For clients of PostgreSQL.");
	r->context = row_literal(client_settings[i].context);
	r->vartype = row_literal(client_settings[i].kind);
	r->boot_val = r->reset_val = r->setting;
	return ROW_FOUND;
}

/*
 * The value of a setting, without secrets.  NULL if the name is unknown or the
 * reader may not see the setting.
 */
const char *
catalogue_setting(const RowView *view, const char *name, MemContext *mcx)
{
	GucInfo info;

	for (size_t i = 0; i < lengthof(client_settings); i++)
	{
		if (strcasecmp(client_settings[i].name, name) == 0)
			return client_settings[i].value;
	}
	for (size_t i = 0; row_access_server(view) && guc_describe(i, &info); i++)
	{
		if (strcasecmp(info.name, name) == 0)
		{
			Bytes value =
				tables_without_secrets(mcx, bytes_from_cstr(info.value));

			return mcx_strndup(mcx, value.data, value.len);
		}
	}
	return NULL;
}

/* This member's rows of the table sessions, in PostgreSQL's words. */
RowStep
catalogue_stat_activity(RowScan *scan, void *row)
{
	struct pg_stat_activity_row *r = row;
	SessionsRow session = {0};
	RowStep step;

	/* the table sessions uses the state of this scan */
	Assert(table_sessions.state_bytes <= scan->source->state_bytes);
	step = table_sessions.next(scan, &session);
	if (step != ROW_FOUND)
		return step;
	r->datid = row_number(OID_DATABASE);
	r->datname = row_literal(CATALOGUE_DATABASE);
	r->pid = session.pid;
	r->usename = session.username;
	r->client_addr = session.address;
	r->state = session.state;
	r->query = session.rpc;
	r->backend_start = session.since;
	r->backend_type = row_literal("client backend");
	return ROW_FOUND;
}

static const CowItem *
next_item(CatalogueScan *s, const CowTree *tree)
{
	if (s->is_begun)
		return cowtree_next(&s->cursor);
	s->is_begun = true;
	return cowtree_seek(tree, &s->cursor, BYTES_EMPTY);
}
