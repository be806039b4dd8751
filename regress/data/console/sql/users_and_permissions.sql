-- Users, roles, what a role may do, and who has which role
CREATE USER alice PASSWORD 'alice';
CREATE USER machine NOLOGIN;
CREATE ROLE reader, writer;
CREATE USER carol WITH PASSWORD 'carol' IN ROLE reader, writer;
SELECT name, roles, is_admin, has_password, credential_revision, password_scheme FROM users;
SELECT * FROM roles;
SELECT * FROM memberships;

GRANT READ ON PREFIX '/app/' TO reader;
GRANT WRITE ON KEY '/app/leader' TO writer;
GRANT READWRITE ON RANGE '/a' TO '/b' TO ROLE writer;
GRANT SELECT ON FROM KEY '/z' TO reader;
GRANT INSERT, UPDATE, DELETE ON PREFIX '/tmp/' TO reader, writer;
SELECT role, access, keys FROM permissions;

-- Permissions on the same keys add up, and can be taken away one by one
GRANT READ ON PREFIX '/both/' TO writer;
GRANT WRITE ON PREFIX '/both/' TO writer;
SELECT access, keys FROM permissions WHERE role = 'writer' AND keys LIKE '%both%';
REVOKE WRITE ON PREFIX '/both/' FROM writer;
SELECT access, keys FROM permissions WHERE role = 'writer' AND keys LIKE '%both%';
REVOKE ALL PRIVILEGES ON PREFIX '/both/' FROM writer;
SELECT access, keys FROM permissions WHERE role = 'writer' AND keys LIKE '%both%';
REVOKE READ ON PREFIX '/both/' FROM writer;

GRANT reader TO alice;
GRANT reader, writer TO machine;
SELECT username, access, keys, role FROM effective_permissions WHERE username <> 'root';
REVOKE reader FROM machine;
SELECT * FROM memberships;

-- The new password counts at once
GRANT clav_console TO alice;
ALTER USER alice PASSWORD 'changed';
\setenv PGPASSWORD changed
\c - alice
SELECT current_user;
\setenv PGPASSWORD root
\c - root

DROP USER alice, machine;
DROP USER IF EXISTS alice;
DROP USER alice;
DROP ROLE reader;
DROP ROLE IF EXISTS reader, writer;
SELECT name FROM users;
SELECT * FROM memberships;

-- What etcd refuses, the console refuses
CREATE USER carol PASSWORD 'x';
CREATE ROLE root;
GRANT nobody TO carol;
GRANT READ ON KEY 'a' TO nobody;
-- NULL is sorted last, also if only a later part of a UNION has it
SELECT name FROM users WHERE name = 'root' UNION VALUES (NULL) ORDER BY 1;
DROP USER root;
AUTH DISABLE;
DROP USER root;
