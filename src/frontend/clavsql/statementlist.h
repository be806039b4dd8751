/*
 * statementlist.h
 *    The statements of the console, for \h and for the Tab key.
 *
 *  STATEMENT(name, syntax, what it does, example)
 *
 * The syntax is that of src/backend/console/parser/grammar.y.  No include guard:
 * expanded where needed.
 */
STATEMENT("SELECT",
		  "SELECT columns FROM table [JOIN ...] [WHERE ...] [GROUP BY ...] [ORDER BY ...] [LIMIT n]",
		  "Query keys, users, permissions, sessions and the server.  \\dt lists the tables.",
		  "SELECT key, version FROM keys WHERE key LIKE '/app/%' LIMIT 10;")
STATEMENT("GET",
		  "GET 'key' | PREFIX 'p' | RANGE 'a' TO 'b' | FROM KEY 'a' | ALL KEYS",
		  "Read keys with their values.",
		  "GET PREFIX '/app/';")
STATEMENT("PUT",
		  "PUT 'key' 'value' [IF REVISION n]",
		  "Write a value; with IF REVISION, only if the key has this mod_revision.",
		  "PUT '/app/color' 'blue';")
STATEMENT("DELETE",
		  "DELETE 'key' [IF REVISION n]\n"
		  "DELETE PREFIX 'p' | RANGE 'a' TO 'b' | FROM KEY 'a' | ALL KEYS\n"
		  "    [IF REVISION n]",
		  "Delete keys; with IF REVISION, only if none was written since.",
		  "DELETE PREFIX '/app/cache/';")
STATEMENT("RESTORE",
		  "[EXPLAIN] RESTORE keys TO REVISION n | TIME 'time' [IF REVISION m]\n"
		  "keys: KEY 'k' | PREFIX 'p' | RANGE 'a' TO 'b' | FROM KEY 'a' | ALL KEYS",
		  "Return keys to an earlier state, except those changed after revision m.  EXPLAIN is a dry run.",
		  "EXPLAIN RESTORE PREFIX '/app/' TO REVISION 4711;")
STATEMENT("UNDO REVISION",
		  "[EXPLAIN] UNDO REVISION n",
		  "Take back the changes of one revision, and keep all later writes.  EXPLAIN is a dry run.",
		  "UNDO REVISION 4712;")
STATEMENT("CREATE USER",
		  "CREATE USER [IF NOT EXISTS] name [PASSWORD 'x'] [NOLOGIN] [IN ROLE role, ...]",
		  "Add a user.  Without a password the user logs in with a certificate.",
		  "CREATE USER alice PASSWORD 'correct horse' IN ROLE app;")
STATEMENT("ALTER USER",
		  "ALTER USER name PASSWORD 'x' [RETAIN CURRENT PASSWORD [UNTIL 'time']]\n"
		  "ALTER USER name [PASSWORD 'x'] DISCARD OLD PASSWORD\n"
		  "ALTER USER name LOGIN | NOLOGIN [FORCE]",
		  "Change a password, or disable a user.  \\password sets one without showing it.",
		  "ALTER USER alice PASSWORD 'battery staple';")
STATEMENT("DROP USER",
		  "DROP USER [IF EXISTS] name, ...",
		  "Remove users.  Their sessions end.",
		  "DROP USER alice;")
STATEMENT("CREATE ROLE",
		  "CREATE ROLE [IF NOT EXISTS] name, ...",
		  "Add roles.  A role has permissions on keys, and users have roles.",
		  "CREATE ROLE app;")
STATEMENT("ALTER ROLE",
		  "ALTER ROLE name LIMIT {bytes | 'size' | NULL} ON PREFIX 'prefix'",
		  "Limit the bytes that the role's users may store under a prefix.",
		  "ALTER ROLE app LIMIT '100MB' ON PREFIX '/app/';")
STATEMENT("DROP ROLE",
		  "DROP ROLE [IF EXISTS] name, ...",
		  "Remove roles, also from their users.",
		  "DROP ROLE app;")
STATEMENT("GRANT",
		  "GRANT READ | WRITE | READWRITE ON keys TO role, ...\n"
		  "GRANT role, ... TO user, ... [UNTIL 'time' | 'interval' | 'infinity']\n"
		  "keys: KEY 'k' | PREFIX 'p' | RANGE 'a' TO 'b' | FROM KEY 'a' | ALL KEYS",
		  "Let a role use keys, or give roles to users.  The end of a range is not part of it.",
		  "GRANT READ ON PREFIX '/app/' TO app;")
STATEMENT("REVOKE",
		  "REVOKE READ | WRITE | READWRITE ON keys FROM role, ...\n"
		  "REVOKE role, ... FROM user, ...\n"
		  "REVOKE TOKEN 'fingerprint' | SECRET 'token'",
		  "Take permissions from a role, roles from users, or end a login.",
		  "REVOKE app FROM alice;")
STATEMENT("LOGOUT",
		  "LOGOUT",
		  "Revoke the token of this session.",
		  "LOGOUT;")
STATEMENT("REVOKE CERTIFICATE",
		  "REVOKE CERTIFICATE SERIAL 'number' ISSUER 'name' [FORCE]",
		  "Refuse a client certificate on all members, and close its connections.",
		  "REVOKE CERTIFICATE SERIAL '4f:1a' ISSUER 'CN=Our CA';")
STATEMENT("REINSTATE CERTIFICATE",
		  "REINSTATE CERTIFICATE SERIAL 'number' ISSUER 'name'",
		  "Undo REVOKE CERTIFICATE.",
		  "REINSTATE CERTIFICATE SERIAL '4f:1a' ISSUER 'CN=Our CA';")
STATEMENT("EXPLAIN ACCESS",
		  "EXPLAIN ACCESS user READ | WRITE keys\n"
		  "    [FROM 'address'] [WITH TLS | WITHOUT TLS] [IN ROLE role, ...]",
		  "Show whether a user may read or write keys, and which permission, rule or limit decides.",
		  "EXPLAIN ACCESS alice READ PREFIX '/app/';")
STATEMENT("EXPLAIN WHO",
		  "EXPLAIN WHO CAN READ | WRITE keys",
		  "List everybody who can read or write any of the keys.",
		  "EXPLAIN WHO CAN WRITE KEY '/app/color';")
STATEMENT("EXPLAIN GRANT",
		  "EXPLAIN GRANT ... | REVOKE ... | DROP USER ... | DROP ROLE ... | AUTH ENABLE",
		  "Change nothing, and show who would gain what, and who would lose what they have used.",
		  "EXPLAIN REVOKE app FROM alice;")
STATEMENT("SUGGEST ROLE",
		  "SUGGEST ROLE FOR USER name",
		  "Show the statements for a role that fits what a user has done, with the evidence.",
		  "SUGGEST ROLE FOR USER alice;")
STATEMENT("DISCARD USAGE",
		  "DISCARD USAGE [FOR USER name | FOR ANONYMOUS]",
		  "Forget what users have done, and begin to record it anew.",
		  "DISCARD USAGE FOR USER alice;")
STATEMENT("DUMP PERMISSIONS",
		  "DUMP PERMISSIONS [FOR ROLES LIKE 'pattern']",
		  "Show users, roles and permissions as a file, as clavsql dump does.",
		  "DUMP PERMISSIONS FOR ROLES LIKE 'app%';")
STATEMENT("APPLY PERMISSIONS",
		  "EXPLAIN APPLY PERMISSIONS 'text'\nAPPLY PERMISSIONS 'text' [IF PLAN 'id']",
		  "Plan or apply the text of a file of permissions, as clavsql plan and apply do.",
		  "APPLY PERMISSIONS $$ MANAGE ROLES LIKE 'web'; CREATE ROLE web $$;")
STATEMENT("AUTH",
		  "AUTH ENABLE [PERMISSIVE | FORCE] | DISABLE",
		  "Switch authentication on or off; PERMISSIVE only notes refusals.  It needs a user root with the role root.",
		  "AUTH ENABLE;")
STATEMENT("KILL SESSION",
		  "KILL SESSION { 'id' | pid }",
		  "Close the connection of a client at any member.  The table sessions has the ids.",
		  "KILL SESSION '8e9e05c52164694d-4711-1767268800000';")
STATEMENT("COMPACT",
		  "COMPACT [TO revision]",
		  "Forget old versions of keys, up to the current revision if none is given.",
		  "COMPACT TO 100000;")
STATEMENT("CHECKPOINT",
		  "CHECKPOINT",
		  "Write the tables to disk now.",
		  "CHECKPOINT;")
STATEMENT("FINALIZE UPGRADE",
		  "FINALIZE UPGRADE",
		  "Let the cluster use the newest data format of its members.  Older releases cannot run afterwards.",
		  "FINALIZE UPGRADE;")
STATEMENT("SHOW",
		  "SHOW setting | ALL",
		  "Show settings.",
		  "SHOW max_txn_ops;")
STATEMENT("ALTER SYSTEM",
		  "ALTER SYSTEM SET setting = value\nALTER SYSTEM RESET setting",
		  "Change a setting in the settings file.  RELOAD makes the server use it.",
		  "ALTER SYSTEM SET log_level = 'debug';")
STATEMENT("RELOAD",
		  "RELOAD",
		  "Read settings, HBA rules and certificates again.",
		  "RELOAD;")
STATEMENT("SET",
		  "SET setting = value\nRESET setting",
		  "Change a setting of this session.",
		  "SET statement_timeout = '10s';")
STATEMENT("COPY",
		  "COPY (SELECT ...) TO STDOUT [WITH (FORMAT csv, HEADER)]",
		  "Write the rows of a query as lines for programs.",
		  "COPY (SELECT key, value FROM keys) TO STDOUT WITH (FORMAT csv, HEADER);")
STATEMENT("SAVEPOINT",
		  "SAVEPOINT name; ... RELEASE name | ROLLBACK TO name",
		  "Marks a place in a transaction.  ROLLBACK TO fails if the server was changed since.",
		  "SAVEPOINT a;")
STATEMENT("BEGIN",
		  "BEGIN; ... COMMIT | ROLLBACK",
		  "Accepted for PostgreSQL's clients.  Each statement still stands alone.",
		  "BEGIN;")
