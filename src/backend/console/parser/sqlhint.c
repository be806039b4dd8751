/*
 * sqlhint.c
 *    What to tell a user whose statement is not understood.
 */
#include "server.h"

/* system */
#include <ctype.h>

/* this layer and below */
#include "scan.h"
#include "sqlhint.h"
#include "statement.h"

#define KEYS "KEY 'k' | PREFIX 'p' | RANGE 'a' TO 'b' | FROM KEY 'a' | ALL KEYS"
#define STORE \
	"This is a key-value store: SELECT reads its tables, " \
	"PUT 'key' 'value' writes a key, DELETE KEY 'key' deletes it."

/* It does not repeat the name, which may be of the form user:password. */
#define QUOTE_NAME \
	"If a name contains characters other than letters, digits and " \
	"underscores, write it in double quotes, as in \"team-a\"."

typedef struct Hint
{
	const char *first;
	const char *second; /* NULL: any */
	const char *hint;
} Hint;

/* SQL that is refused whatever follows */
static const Hint foreign[] = {
	{"create", "user", NULL},
	{"create", "role", NULL},
	{"create", "group", "Use CREATE ROLE name."},
	{"create", "policy", "Use GRANT READ ON PREFIX 'p' TO role."},
	{"create", NULL, STORE},
	{"drop", "user", NULL},
	{"drop", "role", NULL},
	{"drop", NULL, STORE},
	{"alter", "user", NULL},
	{"alter", "role", NULL},
	{"alter", "prefix", NULL},
	{"alter", "system", NULL},
	{"alter", "cluster", "Members are added and removed with etcdctl member."},
	{"alter", NULL, STORE},
	{"insert", NULL, "Use PUT 'key' 'value'."},
	{"update", NULL, "Use PUT 'key' 'value'."},
	{"merge", NULL, "Use PUT 'key' 'value'."},
	{"delete", "from", "Use DELETE KEY 'k', or DELETE PREFIX 'p'."},
	{"truncate", NULL, "Use DELETE ALL KEYS."},
	{"explain", "access", NULL},
	{"explain", "who", NULL},
	{"explain", "grant", NULL},
	{"explain", "revoke", NULL},
	{"explain", "drop", NULL},
	{"explain", "auth", NULL},
	{"explain", "apply", NULL},
	{"explain", "restore", NULL},
	{"explain", "undo", NULL},
	{"explain", "verbose", NULL},
	{"explain", NULL,
	 "Use EXPLAIN ACCESS user READ KEY 'k', EXPLAIN WHO CAN READ KEY 'k', or EXPLAIN before GRANT, REVOKE, DROP or AUTH ENABLE."},
	{"vacuum", NULL, "Use COMPACT to discard old versions of keys."},
	{"analyze", NULL, STORE},
	{"reindex", NULL, STORE},
	{"cluster", NULL, STORE},
	{"comment", NULL, STORE},
	{"lock", NULL, STORE},
	{"do", NULL, STORE},
	{"call", NULL, STORE},
	{"listen", NULL,
	 "To be notified of key changes, use the watch call of the etcd API."},
	{"notify", NULL,
	 "To be notified of key changes, use the watch call of the etcd API."},
	{"prepare", NULL,
	 "Use the extended protocol: your driver's prepared statements."},
	{"execute", NULL,
	 "Use the extended protocol: your driver's prepared statements."},
	{"import", NULL, STORE},
	{"refresh", NULL, STORE},
	{"security", NULL, STORE},
	{"reassign", NULL, STORE},
	{"load", NULL, STORE},
	{"move", NULL, "Use FETCH."},
};

/* the form of each statement of ours */
static const Hint forms[] = {
	{"create", "user",
	 "CREATE USER [IF NOT EXISTS] name [PASSWORD 'text' | NOLOGIN] [IN ROLE role, ...]"},
	{"create", "role", "CREATE ROLE [IF NOT EXISTS] name, ..."},
	{"alter", "user",
	 "ALTER USER name PASSWORD 'text' [RETAIN CURRENT PASSWORD [UNTIL 'time']], or ALTER USER name [PASSWORD 'text'] DISCARD OLD PASSWORD, or ALTER USER name LOGIN | NOLOGIN [FORCE], or ALTER USER name RATE LIMIT calls | NONE"},
	{"alter", "role",
	 "ALTER ROLE name RATE LIMIT calls | NONE, or ALTER USER name PASSWORD 'text'"},
	{"alter", "prefix", "ALTER PREFIX 'p' LIMIT bytes | 'size' | NONE"},
	{"alter", "system", "ALTER SYSTEM SET name = value"},
	{"drop", "user", "DROP USER [IF EXISTS] name, ..."},
	{"drop", "role", "DROP ROLE [IF EXISTS] name, ..."},
	{"grant", NULL,
	 "GRANT role TO user [UNTIL 'time'], or GRANT READ | WRITE | ALL ON " KEYS
	 " TO role"},
	{"revoke", "certificate",
	 "REVOKE CERTIFICATE SERIAL 'number' ISSUER 'name' [FORCE]"},
	{"revoke", NULL,
	 "REVOKE role FROM user, or REVOKE READ | WRITE | ALL ON " KEYS
	 " FROM role"},
	{"auth", NULL, "AUTH ENABLE [PERMISSIVE | FORCE], or AUTH DISABLE"},
	{"explain", "access",
	 "EXPLAIN ACCESS user READ | WRITE " KEYS
	 " [FROM 'address'] [WITH | WITHOUT TLS] [IN ROLE role]"},
	{"explain", "who", "EXPLAIN WHO CAN READ | WRITE " KEYS},
	{"explain", "verbose", "EXPLAIN VERBOSE RESTORE ... | UNDO REVISION n"},
	{"suggest", NULL, "SUGGEST ROLE | GRANTS FOR USER name"},
	{"discard", NULL,
	 "DISCARD ALL, or DISCARD USAGE [FOR USER name | FOR ANONYMOUS]"},
	{"dump", NULL, "DUMP PERMISSIONS [FOR ROLES LIKE 'pattern']"},
	{"apply", NULL,
	 "APPLY PERMISSIONS 'text of a file' [WITHIN NAME PREFIX 'n', KEY PREFIX 'k', SHARED ROLE 'r'] [IF PLAN 'id']"},
	{"manage", NULL, "MANAGE ROLES | USERS LIKE 'pattern'"},
	{"assert", NULL, "ASSERT [ONLY] role, ... CAN | CANNOT READ | WRITE " KEYS},
	{"put", NULL, "PUT 'key' 'value'"},
	{"get", NULL, "GET " KEYS},
	{"delete", NULL, "DELETE " KEYS},
	{"restore", NULL,
	 "RESTORE " KEYS " TO REVISION n | TIME 'time' [IF REVISION n]"},
	{"undo", NULL, "UNDO REVISION n"},
	{"kill", NULL, "KILL SESSION 'id'"},
	{"compact", NULL, "COMPACT [TO] [revision]"},
	{"copy", NULL, "COPY (query) TO STDOUT [csv [header]]"},
	{"rollback", "to", "ROLLBACK TO [SAVEPOINT] name"},
};

static const Hint *find(const Hint *hints, size_t n, const ScanWord *words);

/*
 * Fail with a hint if the first words are those of an SQL statement that the
 * console lacks.
 */
void
sqlhint_refuse_foreign(Parser *p)
{
	ScanWord words[2];
	char message[sizeof(words) + 32];
	bool has_object;
	const Hint *hint;
	size_t at = scan_words(p->text, words, lengthof(words));

	hint = find(foreign, lengthof(foreign), words);
	if (hint == NULL || hint->hint == NULL)
		return;
	has_object = hint->second != NULL ||
				 (*words[1].text != '\0' &&
				  parser_is_listed(words[0].text, "create alter drop"));
	snprintf(message, sizeof(message), "%s%s%s", words[0].text,
			 has_object ? " " : "", has_object ? words[1].text : "");
	for (char *c = message; *c != '\0'; c++)
		*c = (char) toupper((unsigned char) *c);
	strcat(message, " is not supported");
	parser_fail_hint(p, at, "0A000", message, hint->hint);
}

/*
 * Is the last token a punctuation mark in the middle of what may be meant
 * as one name, such as team-a or a.b@c?  In a query, it would be an operator.
 */
bool
sqlhint_splits_name(const Parser *p)
{
	const uint8_t *text = p->text.data;
	const size_t at = p->token_at;
	size_t begin = at;

	if (p->in_query || p->has_secret || at >= p->text.len || text[at] == 0 ||
		strchr("-.@:/+", text[at]) == NULL)
		return false;
	while (begin > 0 && (isalnum(text[begin - 1]) || text[begin - 1] == '_' ||
						 text[begin - 1] >= 0x80))
		begin--;
	return begin < at && !isdigit(text[begin]);
}

/* The first line whose words are those of the statement. */
static const Hint *
find(const Hint *hints, size_t n, const ScanWord *words)
{
	for (size_t i = 0; i < n; i++)
		if (strcmp(hints[i].first, words[0].text) == 0 &&
			(hints[i].second == NULL ||
			 strcmp(hints[i].second, words[1].text) == 0))
			return &hints[i];
	return NULL;
}

/*
 * Report a syntax error, with the form of the statement as a hint.  The message
 * never quotes a string or a password.
 */
void
sqlhint_syntax_error(Parser *p)
{
	ScanWord words[2];
	const Hint *form;
	size_t len = p->at - p->token_at;
	size_t first;

	if (parser_has_failed(p))
		return;
	first = scan_words(p->text, words, lengthof(words));
	form = find(forms, lengthof(forms), words);
	if (p->token_at >= p->text.len)
		parser_fail(p, p->token_at, "42601", "syntax error at end of input");
	else if (p->has_secret)
		parser_fail(p, p->token_at, "42601", "syntax error at the password");
	else if (p->has_string)
		parser_fail(p, p->token_at, "42601",
					"syntax error at or near a string constant");
	else
		parser_fail(p, p->token_at, "42601", "syntax error at or near \"%.*s\"",
					(int) size_min(len, 63),
					(const char *) p->text.data + p->token_at);
	if (sqlhint_splits_name(p))
		strcpy(p->error->hint, QUOTE_NAME);
	else if (form != NULL)
		snprintf(p->error->hint, sizeof(p->error->hint), "The syntax is: %s.",
				 form->hint);
	else if (p->in_query)
		(void) console_hint(
			p->error,
			"The manual's chapter on the console lists the SQL that it supports.");
	else if (p->token_at == first)
		snprintf(
			p->error->hint, sizeof(p->error->hint),
			"Statements begin with SELECT, SHOW, SET, GRANT, REVOKE, CREATE, ALTER, DROP, EXPLAIN, GET, PUT or DELETE, among others.");
}
