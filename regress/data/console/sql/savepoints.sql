SAVEPOINT a;
RELEASE a;
ROLLBACK TO a;

-- ROLLBACK TO ends the failed state, and undoes SET and DECLARE.  The savepoint stays
BEGIN;
PUT 'before' '1';
SET application_name = 'before';
DECLARE older CURSOR FOR VALUES (1), (2);
SAVEPOINT a;
SET application_name = 'after';
SET TRANSACTION READ ONLY;
DECLARE newer CURSOR FOR SELECT 1;
ROLLBACK TO a;
SHOW application_name;
SHOW transaction_read_only;
FETCH older;
FETCH newer;
SAVEPOINT b;
RELEASE a;
ROLLBACK WORK TO SAVEPOINT a;
SELECT 1 AS works_again;
COMMIT;

\set VERBOSITY terse
-- The end of a transaction ends its savepoints
BEGIN;
ROLLBACK TO a;
ROLLBACK;

-- A name means the newest savepoint.  RELEASE and ROLLBACK TO end the later ones
BEGIN;
SAVEPOINT a;
SET application_name = 'between';
SAVEPOINT a;
SAVEPOINT b;
ROLLBACK TO a;
SHOW application_name;
RELEASE b;
ROLLBACK TO a;
SAVEPOINT c;
RELEASE SAVEPOINT a;
ROLLBACK TO c;
ROLLBACK TO a;
SHOW application_name;
ROLLBACK;

-- A refused change leaves nothing to undo
BEGIN READ ONLY;
SAVEPOINT a;
PUT 'k' '1';
ROLLBACK TO a;
SHOW transaction_read_only;
ROLLBACK;
BEGIN;
SAVEPOINT a;
DROP USER IF EXISTS nobody;
DROP USER nobody;
ROLLBACK TO a;

-- A change cannot be undone, also if an inner savepoint was released
SAVEPOINT b;
PUT 'k' '2';
RELEASE b;
ROLLBACK TO a;
SELECT 1;
ROLLBACK;
GET 'k';

-- A statement that fails for its second name has changed nothing
BEGIN;
SAVEPOINT a;
CREATE ROLE first, first;
ROLLBACK TO a;
ROLLBACK;
