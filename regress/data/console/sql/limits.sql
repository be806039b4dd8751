-- What a user sees and does who is no administrator
CREATE ROLE app, clav_status;
GRANT READWRITE ON PREFIX '/app/' TO app;
CREATE USER alice PASSWORD 'alice' IN ROLE app, clav_console;
CREATE USER bob PASSWORD 'bob' IN ROLE app, clav_console;
PUT '/app/a' '1';
PUT '/secret' 'x';
\setenv PGPASSWORD alice
\c - alice

SELECT key, value FROM keys;
SELECT count(*) FROM keys;
GET '/secret';
GET ALL KEYS;
SELECT key, change FROM history;
PUT '/app/b' '2';
PUT '/secret' '2';
DELETE ALL KEYS;

SELECT name, roles, is_admin FROM users;
SELECT name FROM roles;
SELECT * FROM memberships;
SELECT role, access, keys FROM permissions;
SELECT username, keys FROM effective_permissions;
-- Rows of each table.  A new one has to be thought about.  Accounts, usage and traffic grow meanwhile.
SELECT count(*) FROM (SELECT username FROM usage UNION SELECT name FROM traffic UNION SELECT name FROM accounts) t
	WHERE username IS DISTINCT FROM 'alice';
SELECT 'SELECT ' || quote_literal(relname) || ' AS "table", count(*) FROM ' || relname FROM pg_class
	WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace AND relname NOT IN ('accounts', 'usage', 'traffic') ORDER BY relname
\set ECHO none
\t on
\pset format unaligned
\gexec
\t off
\pset format aligned
\set ECHO all
SELECT DISTINCT username FROM sessions;
SELECT username, rpc, keys FROM denials WHERE username <> 'alice';

CREATE USER mallory PASSWORD 'x';
ALTER USER root PASSWORD 'x';
ALTER USER bob PASSWORD 'x';
ALTER USER nobody RATE LIMIT 10;
ALTER ROLE nobody RATE LIMIT 10;
GRANT root TO alice;
GRANT READ ON ALL KEYS TO app;
REVOKE READ ON PREFIX '/app/' FROM app;
AUTH DISABLE;
KILL SESSION 1;
COMPACT;
CHECKPOINT;
ALTER SYSTEM SET max_connections = 1;
RELOAD;
SHOW quota_backend_bytes;

-- The role clav_status opens the tables about the server, and nothing else
\setenv PGPASSWORD root
\c - root
GRANT clav_status TO bob;
\setenv PGPASSWORD bob
\c - bob
SELECT count(*) > 10 AS has_settings FROM settings;
SELECT count(*) > 0 AS has_processes FROM processes;
SELECT key FROM keys;
ALTER SYSTEM SET max_connections = 1;
