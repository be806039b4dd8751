-- Who may do what, and through which grant
CREATE ROLE reader, app, ops;
GRANT READ ON PREFIX '/app/' TO reader;
GRANT READWRITE ON RANGE '/app/a' TO '/app/m' TO app;
GRANT WRITE ON RANGE '/app/m' TO '/app0' TO app;
GRANT READ ON KEY '/app/config' TO ops;
GRANT READWRITE ON KEY '/ops' TO ops;
CREATE USER alice PASSWORD 'alice' IN ROLE reader;
CREATE USER billing PASSWORD 'billing' IN ROLE app, reader, ops;
CREATE USER nobody PASSWORD 'nobody';

EXPLAIN ACCESS alice READ KEY '/app/config';
EXPLAIN ACCESS alice WRITE KEY '/app/config';
EXPLAIN ACCESS alice READ PREFIX '/';
EXPLAIN ACCESS nobody READ KEY '/app/config';
EXPLAIN ACCESS root WRITE ALL KEYS;
EXPLAIN ACCESS missing READ KEY 'a';

-- Two grants may cover a range together; single keys do not cover the gaps between them
EXPLAIN ACCESS billing WRITE RANGE '/app/b' TO '/app/z';
EXPLAIN ACCESS billing READWRITE PREFIX '/app/';
EXPLAIN ACCESS billing READWRITE RANGE '/app/b' TO '/app/z';
EXPLAIN ACCESS billing READ RANGE '/app/x' TO '/ops1';

EXPLAIN WHO CAN READ KEY '/app/config';
EXPLAIN WHO CAN WRITE KEY '/app/config';
EXPLAIN WHO CAN READWRITE ALL KEYS;

-- Users may ask about themselves only
GRANT clav_console TO alice;
\setenv PGPASSWORD alice
\c - alice
EXPLAIN ACCESS alice WRITE KEY '/app/config';
EXPLAIN ACCESS billing WRITE KEY '/app/config';
EXPLAIN WHO CAN READ KEY '/app/config';
\setenv PGPASSWORD root
\c - root

-- The same as a query
SELECT username, role, keys FROM effective_permissions
	WHERE access <> 'READ' AND range_begin <= '/app/x' AND (range_end > '/app/x' OR range_end = '');
AUTH DISABLE;
EXPLAIN ACCESS alice WRITE KEY '/app/config';
