-- The state in which each script of sql/ and each example of doc/access/console.md begins.
CREATE USER root PASSWORD 'root';
CREATE ROLE root;
GRANT root TO root;
AUTH ENABLE;
