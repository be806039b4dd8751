/*
 * statement.c
 *    The parts of statements that are no queries: checked, and put into the
 *    Statement.
 */
#include "server.h"

/* lib and utils */
#include "lib/array.h"
#include "lib/buf.h"
#include "lib/units.h"

/* this layer and below */
#include "common/keytext.h"
#include "statement.h"

static const char **copy_names(Parser *p, const NameList *names);
static bool is_verifier(Bytes password);
static void check_login(Parser *p, uint32_t at);

void
statement_is(Parser *p, StatementKind kind, const char *tag)
{
	p->statement->kind = kind;
	p->statement->tag = tag;
}

void
statement_name(Parser *p, const char *name)
{
	p->statement->name = mcx_strdup(p->mcx, name);
}

void
statement_names(Parser *p, StatementKind kind, const char *tag,
				const NameList *names)
{
	statement_is(p, kind, tag);
	p->statement->names = copy_names(p, names);
	p->statement->nnames = names->n;
}

void
statement_roles(Parser *p, const NameList *roles)
{
	p->statement->roles = copy_names(p, roles);
	p->statement->nroles = roles->n;
}

static const char **
copy_names(Parser *p, const NameList *names)
{
	const char **copy = mcx_alloc(p->mcx, names->n * sizeof(*copy));

	for (uint32_t i = 0; i < names->n; i++)
		copy[i] = mcx_strdup(p->mcx, names->items[i]);
	return copy;
}

void
statement_value(Parser *p, Bytes value)
{
	p->statement->value = mcx_bytes_dup(p->mcx, value);
}

void
statement_number(Parser *p, uint32_t at, const char *number)
{
	char *end;

	errno = 0;
	p->statement->number = strtoll(number, &end, 10);
	if (errno != 0 || *end != '\0')
		parser_fail(p, at, "22003",
					"a whole number up to %" PRId64 " is expected", INT64_MAX);
}

void
statement_size(Parser *p, uint32_t at, Bytes size)
{
	const char *text = text_join(p, text_bytes(p, size));

	if (!unit_parse(UNIT_SIZE, text, &p->statement->number) ||
		p->statement->number < 0)
		parser_fail_hint(p, at, "22023", "invalid size",
						 "Sizes are written as 4096, '10MB' or '1.5GiB'.");
}

/* ---- users and permissions ---- */

const char *
statement_account(Parser *p, uint32_t at, Bytes string)
{
	if (string.len == 0 || bytes_find(string, 0) != NULL)
		parser_fail(p, at, "42602", "invalid name");
	return text_join(p, text_bytes(p, string));
}

/*
 * psql's \password and others send a hash that PostgreSQL would store.  Stored
 * as a password, it would lock the user out.
 */
void
statement_password(Parser *p, uint32_t at, Bytes password)
{
	if (is_verifier(password))
		parser_fail_hint(
			p, at, "22023", "the password is already hashed",
			"The server hashes passwords itself: ALTER USER name PASSWORD 'text'.");
	p->statement->has_password = true;
	p->statement->password = mcx_bytes_dup(p->mcx, password);
	check_login(p, at);
}

/* Does the password look like one of PostgreSQL's SCRAM or MD5 hashes? */
static bool
is_verifier(Bytes password)
{
	static const char scram[] = "SCRAM-SHA-256$";
	const char *text = (const char *) password.data;

	if (password.len >= strlen(scram) &&
		memcmp(text, scram, strlen(scram)) == 0)
		return true;
	if (password.len != 35 || memcmp(text, "md5", 3) != 0)
		return false;
	for (size_t i = 3; i < password.len; i++)
		if (text[i] == '\0' || strchr("0123456789abcdef", text[i]) == NULL)
			return false;
	return true;
}

/* Reject a repeated option, of which only one could take effect. */
void
statement_option(Parser *p, uint32_t at, UserOption option)
{
	if ((p->user_options & option) != 0)
		parser_fail_hint(
			p, at, "42601", "conflicting or redundant options",
			"Give each option once: CREATE USER name [PASSWORD 'text' | NOLOGIN] [IN ROLE role, ...].");
	p->user_options |= option;
}

void
statement_no_login(Parser *p, uint32_t at)
{
	p->statement->user_clause = USER_CLAUSE_NOLOGIN;
	check_login(p, at);
}

static void
check_login(Parser *p, uint32_t at)
{
	if (p->statement->user_clause == USER_CLAUSE_NOLOGIN &&
		p->statement->has_password)
		parser_fail_hint(
			p, at, "42601", "NOLOGIN cannot be combined with a password",
			"A user without a password can log in with a certificate only.");
}

/*
 * Set an attribute to a decimal number, or remove it if number is NULL.  The
 * number 0 is refused, because it would silently mean "not set".
 */
void
statement_attribute(Parser *p, uint32_t at, AuthAttr attr, const char *number)
{
	const uint64_t max = authattr_info(attr)->max;
	Statement *s = p->statement;

	s->user_clause = USER_CLAUSE_ATTRIBUTE;
	s->attribute = (AuthAttrChange) {attr, 0};
	if (number == NULL)
		return;
	statement_number(p, at, number);
	s->attribute.value = (uint64_t) s->number;
	if (s->number < 1 || s->attribute.value > max)
		parser_fail(p, at, "22003", "the value must be between 1 and %" PRIu64,
					max);
}

/* Turn the names of privileges into the bits ACCESS_READ and ACCESS_WRITE. */
void
statement_access(Parser *p, uint32_t at, const NameList *names)
{
	uint32_t access = 0;

	for (uint32_t i = 0; i < names->n; i++)
	{
		const char *name = names->items[i];

		if (parser_is_listed(name, "read select readwrite"))
			access |= ACCESS_READ;
		if (parser_is_listed(name, "write insert update delete readwrite"))
			access |= ACCESS_WRITE;
		if (!parser_is_listed(
				name, "read select readwrite write insert update delete"))
			parser_fail_hint(
				p, at, "42601", "unrecognized privilege",
				"The privileges are READ, WRITE and READWRITE.  For a role, use GRANT role TO user or REVOKE role FROM user.");
	}
	p->statement->access = access;
}

void
statement_auth_mode(Parser *p, uint32_t at, const char *word)
{
	statement_check_word(p, at, word, "permissive force");
	p->statement->is_forced = strcmp(word, "force") == 0;
	if (p->statement->is_forced)
		statement_is(p, STATEMENT_AUTH_ENABLE, "AUTH ENABLE");
	else
		statement_is(p, STATEMENT_AUTH_PERMISSIVE, "AUTH ENABLE PERMISSIVE");
}

void
statement_explain(Parser *p, uint32_t at)
{
	if (p->statement->kind == STATEMENT_AUTH_PERMISSIVE)
		parser_fail(p, at, "0A000",
					"EXPLAIN of this statement is not supported");
	p->statement->is_explained = true;
	p->statement->tag = "EXPLAIN";
}

/* Each file is run twice on all users and roles, so their number is bounded. */
void
statement_file(Parser *p, uint32_t at, Bytes text, const char *name)
{
	Statement *s = p->statement;

	if (s->nfiles == SQL_MAX_FILES)
	{
		parser_fail(p, at, "54000", "at most %d files can be planned together",
					SQL_MAX_FILES);
		return;
	}
	array_reserve(p->mcx, s->files, s->files_cap, s->nfiles + 1);
	s->files[s->nfiles++] =
		(PermText) {mcx_bytes_dup(p->mcx, text),
					name == NULL ? NULL : mcx_strdup(p->mcx, name)};
}

/* An empty prefix, such as an unset variable gives, would allow everything. */
void
statement_scope(Parser *p, uint32_t at, ScopeKind kind, Bytes text)
{
	PermScope *scope;

	if (text.len == 0)
		parser_fail(p, at, "22023",
					"a prefix or role of the scope must not be empty");
	if (p->statement->scope == NULL)
		p->statement->scope = mcx_alloc0(p->mcx, sizeof(PermScope));
	scope = p->statement->scope;
	array_reserve(p->mcx, scope->items, scope->cap, scope->n + 1);
	scope->items[scope->n++] = (ScopeItem) {kind, mcx_bytes_dup(p->mcx, text)};
}

/* ---- keys ---- */

Bytes
statement_bytes(Parser *p, Bytes string)
{
	Buf buf;

	buf_init(&buf, p->mcx);
	return keytext_bytes(string, &buf);
}

void
statement_key(Parser *p, uint32_t at, Bytes key)
{
	if (key.len == 0)
		parser_fail(p, at, "22023", "a key must not be empty");
	p->statement->keys = (KeyRange) {
		.kind = KEYRANGE_POINT,
		.begin = mcx_bytes_dup(p->mcx, statement_bytes(p, key)),
	};
}

/* Set the statement's range to all keys with this prefix. */
void
statement_prefix(Parser *p, Bytes string)
{
	Bytes prefix = mcx_bytes_dup(p->mcx, statement_bytes(p, string));

	p->statement->keys = keyrange_prefix_alloc(p->mcx, prefix);
}

void
statement_range(Parser *p, uint32_t at, Bytes begin, Bytes end)
{
	KeyRange *keys = &p->statement->keys;

	statement_keys_from(p, begin);
	keys->kind = KEYRANGE_SPAN;
	keys->end = mcx_bytes_dup(p->mcx, statement_bytes(p, end));
	if (keyrange_is_empty(keys))
		parser_fail_hint(
			p, at, "22023", "the key range is empty",
			"RANGE 'a' TO 'b' includes the keys from a up to, but not including, b.");
}

/* There is no empty key, and etcd's API writes the first one as a zero byte. */
void
statement_keys_from(Parser *p, Bytes begin)
{
	p->statement->keys = (KeyRange) {
		.kind = KEYRANGE_FROM,
		.begin = begin.len == 0 ?
					 bytes_make("", 1) :
					 mcx_bytes_dup(p->mcx, statement_bytes(p, begin)),
	};
}
