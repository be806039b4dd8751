-- Keys and names may have any bytes.  What is shown can be given to GRANT, EXPLAIN and GET again.
PUT 'it''s "quoted"' 'a';
PUT '\x00' 'zero byte';
PUT '\xff00ff' '\xdeadbeef';
PUT '\\x41' 'begins with a backslash';
PUT '\x5c783431' 'begins with backslash and x';
PUT 'élan ключ 鍵' 'é';
PUT E'line\nbreak' E'tab\t';
PUT ' blank ' ' ';
GET ALL KEYS;
GET '\x00';
GET '\x6974277320';
GET PREFIX '\x697427';
SELECT key, value FROM keys WHERE key = '\xff00ff';
SELECT key FROM keys WHERE key = 'it''s "quoted"';
SELECT key FROM keys WHERE key > 'z' ORDER BY key;

CREATE ROLE "user", "two words", "say ""hi""", 'it''s', "ключ", "GRANT", "select";
CREATE USER "o'neil; DROP USER root" PASSWORD 'p' IN ROLE "two words", "say ""hi""", 'it''s';
GRANT READ ON KEY 'it''s "quoted"' TO "two words";
GRANT READ ON PREFIX '\xff' TO "say ""hi""";
GRANT READWRITE ON RANGE '\x00' TO E'\t' TO 'it''s';
GRANT WRITE ON KEY E'line\nbreak' TO "select";
GRANT READ ON FROM KEY '\xff00ff' TO "ключ";
GRANT READ ON KEY 'a' TO "user";
SELECT role, access, keys FROM permissions;
EXPLAIN ACCESS "o'neil; DROP USER root" READ KEY 'it''s "quoted"';
EXPLAIN ACCESS "o'neil; DROP USER root" READ PREFIX '\xff00';
EXPLAIN ACCESS "o'neil; DROP USER root" WRITE KEY '\x00';
EXPLAIN WHO CAN READ KEY '\xff00ff';
SELECT roles FROM users WHERE name LIKE 'o''%';

-- Each permission as the statement that takes it away; psql runs them
SELECT 'REVOKE ' || access || ' ON ' || keys || ' FROM ' || quote_literal(role) FROM permissions \gexec
SELECT count(*) FROM permissions;

GRANT clav_console TO "o'neil; DROP USER root";
\setenv PGPASSWORD p
\c - 'o\'neil; DROP USER root'
SELECT current_user;
