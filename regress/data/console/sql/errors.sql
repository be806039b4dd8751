-- Errors have a SQLSTATE, a position, and a hint where there is something to do
\set VERBOSITY verbose
SELEC 1;
SELECT key FORM keys;
SELECT nothing FROM keys;
SELECT * FROM nothing;
SELECT 'é', nothing FROM keys;
SELECT key FROM keys WHERE key = "/app/";
SELECT u.name, r.key FROM users u JOIN roles r ON r.name = u.key;
SELECT no_function(1);
SELECT 1 + ;
SELECT 'unfinished;
';
SELECT key FROM keys WHERE key SIMILAR TO 'a';
SELECT 'a' ~ '(';
SELECT 'x'::int;
GRANT READ ON "/app/" TO root;
GRANT FLY ON KEY '/app/' TO root;
GRANT READ ON KEY '' TO root;
GRANT READ ON RANGE 'b' TO 'a' TO root;
CREATE USER u PASSWORD 'SCRAM-SHA-256$4096:c2FsdA==$a:b';
CREATE USER u PASSWORD 'x' NOLOGIN;
ALTER USER root PASSWORD NULL;
ALTER USER nobody PASSWORD 'x';
CREATE USER u PASSWORD 'x' IN ROLE nobody;
CREATE USER u PASSWORD 'x';
CREATE USER passwordless;
GRANT READ ON PREFIX '/app/' TO passwordless;
DROP ROLE passwordless;
ALTER USER passwordless PASSWORD 'x';
INSERT INTO keys VALUES ('a', 'b');
UPDATE keys SET value = 'b';
CREATE TABLE t (a int);
VACUUM;
COPY keys FROM 'file';
FETCH BACKWARD FROM c;
PUT "a" 'b';
SELECT 1; SELECT 2 2;

-- psql would hash the new password itself, so the server tells it not to.  Nothing is sent.
\password root
new
new
-- What is missing for authentication
AUTH DISABLE;
REVOKE root FROM root;
AUTH ENABLE;
DROP USER root;
AUTH ENABLE;
