/*
 * changetext.c
 *    A change of users, roles or credentials as an SQL statement.
 *
 * People copy these statements and run them.  So what cannot be written in SQL,
 * such as a password, appears in angle brackets, which are a syntax error.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* this layer and below */
#include "common/certid.h"
#include "common/keytext.h"
#include "console/changetext.h"
#include "reportrows.h"

/* field_text() explains the letters after $ */
static const char *const templates[] = {
	[CHANGE_CREATE_USER] = "CREATE USER $u",
	[CHANGE_DROP_USER] = "DROP USER $u",
	[CHANGE_CREATE_ROLE] = "CREATE ROLE $r",
	[CHANGE_DROP_ROLE] = "DROP ROLE $r",
	[CHANGE_GRANT_ROLE] = "GRANT $r TO $u",
	[CHANGE_GRANT_ROLE_UNTIL] = "GRANT $r TO $u UNTIL '$t'",
	[CHANGE_REVOKE_ROLE] = "REVOKE $r FROM $u",
	[CHANGE_GRANT_KEYS] = "GRANT $a ON $k TO $r",
	[CHANGE_REVOKE_KEYS] = "REVOKE $a ON $k FROM $r",
	[CHANGE_LIMIT] = "ALTER PREFIX $i LIMIT $b",
	[CHANGE_PASSWORD] = "ALTER USER $u PASSWORD <hidden>",
	[CHANGE_NO_PASSWORD] = "ALTER USER $u PASSWORD <none>",
	[CHANGE_RETAIN_PASSWORD] =
		"ALTER USER $u PASSWORD <hidden> RETAIN CURRENT PASSWORD UNTIL '$t'",
	[CHANGE_DISCARD_PASSWORD] = "ALTER USER $u DISCARD OLD PASSWORD",
	[CHANGE_ATTRIBUTE] = "ALTER $o $c$v",
	[CHANGE_REVOKE_TOKEN] = "REVOKE TOKEN '$x'",
	[CHANGE_REVOKE_CERTIFICATE] = "REVOKE CERTIFICATE SERIAL $n ISSUER $s",
	[CHANGE_REINSTATE_CERTIFICATE] =
		"REINSTATE CERTIFICATE SERIAL $n ISSUER $s",
	[CHANGE_AUTH_ENABLE] = "AUTH ENABLE",
	[CHANGE_AUTH_PERMISSIVE] = "AUTH ENABLE PERMISSIVE",
	[CHANGE_AUTH_DISABLE] = "AUTH DISABLE",
	[CHANGE_OMITTED] = "<further changes of this request were not recorded>",
};

static const char *field_text(MemContext *mcx, const AuthChange *change,
							  char letter);
static const char *name_text(MemContext *mcx, Bytes name);
static const char *text_of(MemContext *mcx, void (*put)(Buf *, Bytes),
						   Bytes bytes);

/* Fill in the template of the change's kind. */
const char *
changetext_statement(MemContext *mcx, const AuthChange *change)
{
	Buf text = {.mcx = mcx};
	const char *template;

	Assert(change->kind < lengthof(templates));
	template = templates[change->kind];
	/* the history may come from release 2.0, in which roles had limits */
	if (change->kind == CHANGE_LIMIT && change->role.len > 0)
		template = change->max_bytes < 0 ?
					   "ALTER ROLE $r LIMIT NULL ON PREFIX $i" :
					   "ALTER ROLE $r LIMIT $b ON PREFIX $i";
	for (const char *c = template; *c != '\0'; c++)
	{
		if (*c == '$')
			buf_printf(&text, "%s", field_text(mcx, change, *++c));
		else
			buf_put_u8(&text, (uint8_t) *c);
	}
	if (change->is_truncated)
		buf_printf(&text, " <keys truncated>");
	buf_put_u8(&text, 0);
	return (const char *) text.data;
}

/* The keywords of ALTER for a change that a statement can make, in mcx. */
const char *
changetext_clause(MemContext *mcx, const AuthAttrChange *change)
{
	char *clause = mcx_printf(mcx, "%s", authattr_clause(change));

	for (char *c = clause; *c != '\0'; c++)
		*c = (char) toupper((unsigned char) *c);
	return clause;
}

/* The text for one placeholder of a template. */
static const char *
field_text(MemContext *mcx, const AuthChange *change, char letter)
{
	switch (letter)
	{
		case 'u':
			return name_text(mcx, change->user);
		case 'r':
			return name_text(mcx, change->role);
		case 'o':
			return change->role.len > 0 ?
					   mcx_printf(mcx, "ROLE %s",
								  name_text(mcx, change->role)) :
					   mcx_printf(mcx, "USER %s", name_text(mcx, change->user));
		case 'c':
			return changetext_clause(mcx, &change->attribute);
		case 'v':
			return authattr_argument(&change->attribute) == 0 ?
					   "" :
					   mcx_printf(mcx, " %" PRIu64, change->attribute.value);
		case 'a':
			return reportrows_access(change->access);
		case 'k':
			return reportrows_keys(mcx, &change->keys);
		case 't':
			return change->until_s == 0 ? "infinity" :
										  reportrows_time(mcx, change->until_s);
		case 'b':
			return change->max_bytes < 0 ?
					   "NONE" :
					   mcx_printf(mcx, "%" PRId64, change->max_bytes);
		case 'i':
			return text_of(mcx, keytext_put_constant, change->id);
		case 'n':
			return text_of(
				mcx, keytext_put_constant,
				bytes_from_cstr(text_of(mcx, certid_put_serial, change->id)));
		case 's':
			return text_of(mcx, keytext_put_constant, change->issuer);
		default:
			Assert(letter == 'x');
			return text_of(mcx, buf_put_hex, change->id);
	}
}

/* etcd's API accepts names that are not text. */
static const char *
name_text(MemContext *mcx, Bytes name)
{
	if (reportrows_can_quote(name))
		return reportrows_quote(mcx, name);
	return mcx_printf(mcx, "<%s>", text_of(mcx, keytext_put_constant, name));
}

/* What `put` writes for these bytes, as a string in mcx. */
static const char *
text_of(MemContext *mcx, void (*put)(Buf *, Bytes), Bytes bytes)
{
	Buf text = {.mcx = mcx};

	put(&text, bytes);
	buf_put_u8(&text, 0);
	return (const char *) text.data;
}
