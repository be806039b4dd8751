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
		  "Read keys and their values.",
		  "GET PREFIX '/app/';")
STATEMENT("PUT",
		  "PUT 'key' 'value' [IF REVISION n]",
		  "Write a value.  With IF REVISION, write only if the key has this mod_revision.",
		  "PUT '/app/color' 'blue';")
STATEMENT("DELETE",
		  "DELETE 'key' [IF REVISION n]\n"
		  "DELETE PREFIX 'p' | RANGE 'a' TO 'b' | FROM KEY 'a' | ALL KEYS\n"
		  "    [IF REVISION n]",
		  "Delete keys.  With IF REVISION, delete only if none of them was written after revision n.",
		  "DELETE PREFIX '/app/cache/';")
STATEMENT("RESTORE",
		  "[EXPLAIN [VERBOSE]] RESTORE keys TO REVISION n | TIME 'time' [IF REVISION m]\n"
		  "keys: KEY 'k' | PREFIX 'p' | RANGE 'a' TO 'b' | FROM KEY 'a' | ALL KEYS",
		  "Restore keys to an earlier state, except those changed after revision m.  EXPLAIN is a dry run.",
		  "EXPLAIN RESTORE PREFIX '/app/' TO REVISION 4711;")
STATEMENT("UNDO REVISION",
		  "[EXPLAIN [VERBOSE]] UNDO REVISION n",
		  "Revert the changes of one revision, keeping all later writes.  EXPLAIN is a dry run.",
		  "UNDO REVISION 4712;")
STATEMENT("CREATE USER",
		  "CREATE USER [IF NOT EXISTS] name [PASSWORD 'x' | NOLOGIN] [IN ROLE role, ...]",
		  "Create a user.  A user without a password logs in with a certificate.",
		  "CREATE USER alice PASSWORD 'correct horse' IN ROLE app;")
STATEMENT("ALTER USER",
		  "ALTER USER name PASSWORD 'x' [RETAIN CURRENT PASSWORD [UNTIL 'time']]\n"
		  "ALTER USER name [PASSWORD 'x'] DISCARD OLD PASSWORD\n"
		  "ALTER USER name LOGIN | NOLOGIN [FORCE]\n"
		  "ALTER USER name RATE LIMIT {calls | NONE}",
		  "Change a password, disable a user, or limit its calls per second.  \\password sets a password without displaying it.",
		  "ALTER USER alice PASSWORD 'battery staple';")
STATEMENT("DROP USER",
		  "DROP USER [IF EXISTS] name, ...",
		  "Remove users and terminate their sessions.",
		  "DROP USER alice;")
STATEMENT("CREATE ROLE",
		  "CREATE ROLE [IF NOT EXISTS] name, ...",
		  "Create roles.  A role holds permissions on keys and is granted to users.",
		  "CREATE ROLE app;")
STATEMENT("ALTER ROLE",
		  "ALTER ROLE name RATE LIMIT {calls | NONE}",
		  "Limit the calls per second of each user who has the role.",
		  "ALTER ROLE app RATE LIMIT 100;")
STATEMENT("ALTER PREFIX",
		  "ALTER PREFIX 'prefix' LIMIT {bytes | 'size' | NONE}",
		  "Limit the number of bytes that users can store under a prefix, including its history.",
		  "ALTER PREFIX '/app/' LIMIT '100MB';")
STATEMENT("DROP ROLE",
		  "DROP ROLE [IF EXISTS] name, ...",
		  "Remove roles and revoke them from their users.",
		  "DROP ROLE app;")
STATEMENT("GRANT",
		  "GRANT READ | WRITE | READWRITE ON keys TO role, ...\n"
		  "GRANT role, ... TO user, ... [UNTIL 'time' | 'interval' | 'infinity']\n"
		  "keys: KEY 'k' | PREFIX 'p' | RANGE 'a' TO 'b' | FROM KEY 'a' | ALL KEYS",
		  "Grant a role access to keys, or grant roles to users.  The end of a range is exclusive.",
		  "GRANT READ ON PREFIX '/app/' TO app;")
STATEMENT("REVOKE",
		  "REVOKE READ | WRITE | READWRITE ON keys FROM role, ...\n"
		  "REVOKE role, ... FROM user, ...\n"
		  "REVOKE TOKEN 'fingerprint' | SECRET 'token'",
		  "Revoke permissions from a role, revoke roles from users, or revoke a token.",
		  "REVOKE app FROM alice;")
STATEMENT("LOGOUT",
		  "LOGOUT",
		  "Revoke the token of this session.",
		  "LOGOUT;")
STATEMENT("REVOKE CERTIFICATE",
		  "REVOKE CERTIFICATE SERIAL 'number' ISSUER 'name' [FORCE]",
		  "Reject a client certificate on all members and close its connections.",
		  "REVOKE CERTIFICATE SERIAL '4f:1a' ISSUER 'CN=Our CA';")
STATEMENT("REINSTATE CERTIFICATE",
		  "REINSTATE CERTIFICATE SERIAL 'number' ISSUER 'name'",
		  "Undo REVOKE CERTIFICATE.",
		  "REINSTATE CERTIFICATE SERIAL '4f:1a' ISSUER 'CN=Our CA';")
STATEMENT("EXPLAIN ACCESS",
		  "EXPLAIN ACCESS user READ | WRITE keys\n"
		  "    [FROM 'address'] [WITH TLS | WITHOUT TLS] [IN ROLE role, ...]",
		  "Show whether a user can read or write keys, and which permission, rule or limit determines the result.",
		  "EXPLAIN ACCESS alice READ PREFIX '/app/';")
STATEMENT("EXPLAIN WHO",
		  "EXPLAIN WHO CAN READ | WRITE keys",
		  "List everyone who can read or write any of the keys.",
		  "EXPLAIN WHO CAN WRITE KEY '/app/color';")
STATEMENT("EXPLAIN GRANT",
		  "EXPLAIN GRANT ... | REVOKE ... | DROP USER ... | DROP ROLE ... | AUTH ENABLE",
		  "Without changing anything, show which users would gain access and which would lose access that they have used.",
		  "EXPLAIN REVOKE app FROM alice;")
STATEMENT("SUGGEST ROLE",
		  "SUGGEST ROLE FOR USER name",
		  "Print the statements for a role that matches a user's recorded activity.",
		  "SUGGEST ROLE FOR USER alice;")
STATEMENT("SUGGEST GRANTS",
		  "SUGGEST GRANTS FOR USER name",
		  "List the grants that would cover a user's recorded activity, from the exact keys up to their top directory.",
		  "SUGGEST GRANTS FOR USER alice;")
STATEMENT("DISCARD USAGE",
		  "DISCARD USAGE [FOR USER name | FOR ANONYMOUS]",
		  "Discard the usage record and start recording again.",
		  "DISCARD USAGE FOR USER alice;")
STATEMENT("DUMP PERMISSIONS",
		  "DUMP PERMISSIONS [FOR ROLES LIKE 'pattern']",
		  "Show users, roles and permissions as a permissions file, as clavsql dump does.",
		  "DUMP PERMISSIONS FOR ROLES LIKE 'app%';")
STATEMENT("APPLY PERMISSIONS",
		  "EXPLAIN APPLY PERMISSIONS 'text' [FROM 'name'], ... [scope]\nAPPLY PERMISSIONS 'text' [FROM 'name'], ... [scope] [IF PLAN 'id']\nscope: WITHIN NAME PREFIX 'prefix' | KEY PREFIX 'prefix' | SHARED ROLE 'role', ...",
		  "Plan or apply the texts of permissions files, as clavsql plan and apply do.",
		  "APPLY PERMISSIONS $$ MANAGE ROLES LIKE 'web'; CREATE ROLE web $$;")
STATEMENT("AUTH",
		  "AUTH ENABLE [PERMISSIVE | FORCE] | DISABLE",
		  "Enable or disable authentication.  PERMISSIVE only records denials.  Enabling requires a user root with the role root.",
		  "AUTH ENABLE;")
STATEMENT("KILL SESSION",
		  "KILL SESSION { 'id' | pid }",
		  "Close a client connection on any member.  The sessions table lists the IDs.",
		  "KILL SESSION '8e9e05c52164694d-4711-1767268800000';")
STATEMENT("COMPACT",
		  "COMPACT [TO revision]",
		  "Discard old versions of keys up to the given revision (default: the current revision).",
		  "COMPACT TO 100000;")
STATEMENT("CHECKPOINT",
		  "CHECKPOINT",
		  "Write the tables to disk immediately.",
		  "CHECKPOINT;")
STATEMENT("FINALIZE UPGRADE",
		  "FINALIZE UPGRADE [FORCE]",
		  "Switch the cluster to the newest data format that its members support.  Older releases cannot run afterward.",
		  "FINALIZE UPGRADE;")
STATEMENT("SHOW",
		  "SHOW setting | ALL",
		  "Show settings.",
		  "SHOW max_txn_ops;")
STATEMENT("ALTER SYSTEM",
		  "ALTER SYSTEM SET setting = value\nALTER SYSTEM RESET setting",
		  "Change a setting in the settings file.  Run RELOAD to apply the change.",
		  "ALTER SYSTEM SET log_level = 'debug';")
STATEMENT("RELOAD",
		  "RELOAD",
		  "Reload settings, HBA rules and certificates.",
		  "RELOAD;")
STATEMENT("SET",
		  "SET setting = value\nRESET setting",
		  "Change a setting for this session.",
		  "SET statement_timeout = '10s';")
STATEMENT("COPY",
		  "COPY (SELECT ...) TO STDOUT [WITH (FORMAT csv, HEADER)]",
		  "Output the rows of a query in a machine-readable format.",
		  "COPY (SELECT key, value FROM keys) TO STDOUT WITH (FORMAT csv, HEADER);")
STATEMENT("SAVEPOINT",
		  "SAVEPOINT name; ... RELEASE name | ROLLBACK TO name",
		  "Mark a point in a transaction.  ROLLBACK TO fails if a statement has changed the server since that point.",
		  "SAVEPOINT a;")
STATEMENT("BEGIN",
		  "BEGIN; ... COMMIT | ROLLBACK",
		  "Accepted for compatibility with PostgreSQL clients.  Each statement still takes effect on its own.",
		  "BEGIN;")
