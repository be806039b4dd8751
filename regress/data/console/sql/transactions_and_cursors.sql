-- A transaction groups statements for the client.  Changes are made at once.
BEGIN;
PUT 'a' '1';
ROLLBACK;
GET 'a';
START TRANSACTION ISOLATION LEVEL REPEATABLE READ READ ONLY;
SELECT no_such_column FROM keys;
SELECT 1;
COMMIT;
SELECT 1 AS works_again;

PUT 'b' '2';
PUT 'c' '3';
PUT 'd' '4';
DECLARE c CURSOR FOR SELECT key FROM keys;
BEGIN;
DECLARE c CURSOR FOR SELECT key, value FROM keys;
DECLARE c CURSOR FOR SELECT 1;
ROLLBACK;
BEGIN;
DECLARE c CURSOR FOR SELECT key, value FROM keys;
FETCH 1 FROM c;
-- A cursor reads the version that was current when it first gave a row
DELETE 'b';
FETCH NEXT FROM c;
FETCH ALL FROM c;
FETCH FORWARD 2 IN c;
CLOSE c;
FETCH c;
COMMIT;
CLOSE ALL;

-- psql reads a long answer in parts, with a cursor of its own
\set FETCH_COUNT 2
SELECT key FROM keys;
\unset FETCH_COUNT

-- A query that has begun ends when its user loses a role, but not after other changes
BEGIN;
DECLARE c CURSOR FOR SELECT key FROM keys;
FETCH 1 FROM c;
CREATE ROLE later;
GRANT later TO root;
FETCH 1 FROM c;
REVOKE later FROM root;
FETCH 1 FROM c;
ROLLBACK;

-- READ ONLY refuses changes until the transaction ends
\set VERBOSITY sqlstate
BEGIN READ ONLY;
PUT 'r' '1';
ROLLBACK;
BEGIN;
SET TRANSACTION READ ONLY;
CREATE ROLE r;
ROLLBACK;
BEGIN READ ONLY;
RESET ALL;
PUT 'r' '1';
ROLLBACK;
PUT 'r' '2';
SET default_transaction_read_only = on;
SHOW transaction_read_only;
DELETE 'r';
BEGIN READ WRITE;
PUT 'r' '3';
COMMIT;
PUT 'r' '4';
SET SESSION CHARACTERISTICS AS TRANSACTION READ WRITE;
GET 'r';
DELETE 'r';
