/*
 * sql.h
 *    Reads a statement: one grammar for queries and for administration
 *    (grammar.y).
 *
 * A SELECT is written in SQLite's dialect while it is parsed.  Everything else
 * becomes a Statement with its parts.  No I/O, and no look at the server.
 */
#ifndef CONSOLE_SQL_H
#define CONSOLE_SQL_H

#include "common/keyrange.h"
#include "common/logop.h"
#include "console/console.h"
#include "utils/mmgr.h"

/* so long is a statement at most, and the memory that its translation takes */
#define SQL_MAX_BYTES (1024 * 1024)
#define SQL_MAX_WORK_BYTES (16 * 1024 * 1024)
/* of one APPLY PERMISSIONS */
#define SQL_MAX_FILES 1000

/* Each kind has a row in statements[] of portal.c, in the same order. */
typedef enum StatementKind
{
	STATEMENT_EMPTY, /* also UNLISTEN *, because no session can listen */

	/* with a query in sqlite */
	STATEMENT_SELECT,  /* also VALUES, TABLE, WITH */
	STATEMENT_COPY,	   /* COPY (...) TO STDOUT: has_csv, has_header */
	STATEMENT_DECLARE, /* DECLARE name CURSOR FOR */

	/* of the session */
	STATEMENT_FETCH,	  /* name, number (INT64_MAX: ALL) */
	STATEMENT_CLOSE,	  /* name; empty: ALL */
	STATEMENT_DEALLOCATE, /* name; empty: ALL */
	STATEMENT_DISCARD,
	STATEMENT_BEGIN,	   /* value: "on" for READ ONLY, "off" for READ WRITE */
	STATEMENT_COMMIT,	   /* also END */
	STATEMENT_ROLLBACK,	   /* also ABORT */
	STATEMENT_SAVEPOINT,   /* name */
	STATEMENT_RELEASE,	   /* name */
	STATEMENT_ROLLBACK_TO, /* name */
	/*
	 * name, value: of the session; also RESET (value empty; name empty: ALL).
	 * SET TRANSACTION has the name transaction_mode and the modes as its value:
	 * "isolation level serializable read only".
	 */
	STATEMENT_SET,
	STATEMENT_SHOW, /* name; empty: ALL */

	/* users, roles, permissions */
	STATEMENT_CREATE_USER, /* names[0], password, has_password, roles (IN ROLE)
							*/
	STATEMENT_ALTER_USER,  /* names[0], password, has_password (false: NULL or
							  none), user_clause */
	STATEMENT_DROP_USER,   /* names, if_exists */
	STATEMENT_CREATE_ROLE, /* names */
	STATEMENT_DROP_ROLE,   /* names, if_exists */
	STATEMENT_GRANT_ROLE,  /* roles, to names; until */
	STATEMENT_REVOKE_ROLE,
	STATEMENT_GRANT_KEYS, /* access, keys, to names */
	STATEMENT_REVOKE_KEYS,
	STATEMENT_ALTER_PREFIX, /* value: the prefix, number: bytes or -1 */
	STATEMENT_AUTH_ENABLE,	/* is_forced */
	STATEMENT_AUTH_PERMISSIVE,
	STATEMENT_AUTH_DISABLE,
	STATEMENT_EXPLAIN_ACCESS, /* names[0], access, keys, roles, address, tls */
	STATEMENT_WHO_CAN,		  /* access, keys: EXPLAIN WHO CAN READ KEY 'k' */
	STATEMENT_SUGGEST_ROLE,	  /* names[0]: SUGGEST ROLE FOR USER name */
	STATEMENT_SUGGEST_GRANTS, /* names[0] */
	STATEMENT_DISCARD_USAGE,  /* name, or is_anonymous; neither: of all */

	/* value: the serial number; issuer; is_forced */
	STATEMENT_REVOKE_CERTIFICATE,
	STATEMENT_REINSTATE_CERTIFICATE,

	/* files of permissions */
	STATEMENT_DUMP,	 /* value: the pattern of roles; data NULL: all roles and
						users */
	STATEMENT_APPLY, /* files, scope; name: the id after IF PLAN */
	STATEMENT_MANAGE_ROLES, /* value: the pattern */
	STATEMENT_MANAGE_USERS,
	STATEMENT_ASSERT_CAN, /* roles, access, keys */
	STATEMENT_ASSERT_CANNOT,
	STATEMENT_ASSERT_ONLY,

	/* data and server */
	STATEMENT_PUT,	   /* keys.begin, value; has_revision */
	STATEMENT_GET,	   /* keys */
	STATEMENT_DELETE,  /* keys; has_revision */
	STATEMENT_RESTORE, /* keys, target_revision or target_time; has_revision */
	STATEMENT_UNDO,	   /* target_revision */
	STATEMENT_KILL_SESSION, /* value: its id; if that is empty, number: pid */
	STATEMENT_REVOKE_TOKEN, /* value: fingerprint, or password: the token */
	STATEMENT_LOGOUT,
	STATEMENT_COMPACT, /* number; 0: the current revision */
	STATEMENT_CHECKPOINT,
	STATEMENT_FINALIZE_UPGRADE,
	STATEMENT_ALTER_SYSTEM, /* name, value; value empty: RESET */
	STATEMENT_RELOAD,

	NUM_STATEMENT_KINDS
} StatementKind;

/* what CREATE USER or ALTER USER says apart from a password and roles */
typedef enum UserClause
{
	USER_CLAUSE_NONE,
	USER_CLAUSE_RETAIN,	  /* RETAIN CURRENT PASSWORD; until */
	USER_CLAUSE_DISCARD,  /* DISCARD OLD PASSWORD */
	USER_CLAUSE_NOLOGIN,  /* of CREATE USER, where it means "no password" */
	USER_CLAUSE_ATTRIBUTE /* attribute, is_forced; may be that of a role */
} UserClause;

/* WITH TLS, WITHOUT TLS */
typedef enum StatementTls
{
	STATEMENT_TLS_UNSAID,
	STATEMENT_WITH_TLS,
	STATEMENT_WITHOUT_TLS
} StatementTls;

/* a permissions file */
typedef struct PermText
{
	Bytes text;
	const char *name; /* for messages; NULL: none */
} PermText;

/* the items after WITHIN */
typedef enum ScopeKind
{
	SCOPE_NAME_PREFIX, /* of users and roles */
	SCOPE_KEY_PREFIX,
	SCOPE_SHARED_ROLE
} ScopeKind;

typedef struct ScopeItem
{
	ScopeKind kind;
	Bytes text; /* never empty */
} ScopeItem;

typedef struct PermScope
{
	ScopeItem *items;
	uint32_t n;
	uint32_t cap;
} PermScope;

typedef struct Statement
{
	StatementKind kind;
	const char *
		tag; /* for CommandComplete, without a count: "SELECT", "CREATE ROLE" */

	/* SELECT, COPY, DECLARE */
	const char *sqlite;
	ConsoleColumn *columns;
	uint32_t ncolumns;
	bool has_csv;
	bool has_header;

	uint32_t nparameters; /* $1 to $n */
	PgType *parameters;	  /* their types; PG_UNKNOWN: a text will do */

	const char *name;
	const char **names;
	uint32_t nnames;
	const char **roles;
	uint32_t nroles;
	bool if_exists; /* also IF NOT EXISTS of CREATE */
	bool is_anonymous;
	bool is_forced;
	bool is_explained; /* EXPLAIN stands before it, so it changes nothing */
	bool is_verbose;   /* EXPLAIN VERBOSE */
	bool has_revision; /* IF REVISION number */
	bool has_password;
	Bytes password; /* the caller wipes it */
	UserClause user_clause;
	AuthAttrChange attribute;
	uint32_t access;
	KeyRange keys;
	Bytes value;
	Bytes issuer;
	int64_t number;
	int64_t target_revision;
	const char *target_time; /* as it is written; NULL: none */
	const char *until;		 /* the time as it is written; NULL: none */
	const char *address;	 /* as it is written; NULL: none */
	StatementTls tls;
	PermText *files;
	uint32_t nfiles;
	uint32_t files_cap;
	PermScope *scope; /* NULL: anything may change */
} Statement;

/* Is this RESTORE or UNDO REVISION, with or without EXPLAIN? */
static inline bool
sql_restores_keys(const Statement *s)
{
	return s->kind == STATEMENT_RESTORE || s->kind == STATEMENT_UNDO;
}

/*
 * The length of the first statement, with its semicolon; see
 * execute_first_length().
 */
extern size_t sql_first_length(Bytes text);

/* The offset of the first word, behind blanks and comments. */
extern size_t sql_first_word(Bytes text);

/*
 * The end that GRANT ... UNTIL gives, in seconds since 1970; 0: none.  An
 * interval counts from now_s.  False with the error set.
 */
extern bool sql_read_until(const Statement *s, int64_t now_s, int64_t *until_s,
						   ConsoleError *error);

/* Does the name of a user or role mean itself without quotes? */
extern bool sql_is_plain_name(const char *name);

/*
 * Parse one statement.  The result is in mcx.  types: of the first parameters,
 * PG_UNKNOWN where the client does not say.  NULL with the error set: 42601
 * with a position, 54001 if it is too long or too deeply nested, 0A000 for SQL
 * that is not supported.
 */
extern Statement *sql_parse(Bytes text, const PgType *types, uint32_t ntypes,
							MemContext *mcx, ConsoleError *error);

#endif /* CONSOLE_SQL_H */
