-- The permissions that an application has used are the ones that it needs
CREATE USER app PASSWORD 'app' IN ROLE root;
SUGGEST ROLE FOR USER app;
\setenv PGPASSWORD app
\c - app
PUT '/app/state' 'up';
PUT '/app/o''clock' '12';
PUT '\x00ff' '';
DELETE PREFIX '/app/jobs/';
\setenv PGPASSWORD root
\c - root
SUGGEST GRANTS FOR USER app;
SUGGEST ROLE FOR USER app;

-- Run what it says, and take the administrator's role away
SUGGEST ROLE FOR USER app \g (format=unaligned tuples_only=on) suggested.tmp
\i suggested.tmp
REVOKE root FROM app;
SELECT access, keys FROM effective_permissions WHERE username = 'app';
GRANT clav_console TO app;
\setenv PGPASSWORD app
\c - app
PUT '/app/state' 'down';
PUT '/app/o''clock' '13';
PUT '\x00ff' '1';
DELETE PREFIX '/app/jobs/';
PUT '/else' 'x';
SUGGEST ROLE FOR USER app;

-- A role is not extended if another user has it, and not granted if it gives more
\setenv PGPASSWORD root
\c - root
CREATE USER other IN ROLE app_role;
CREATE ROLE app_role2;
GRANT READ ON ALL KEYS TO app_role2;
SUGGEST ROLE FOR USER app \g (format=unaligned tuples_only=on) | grep CREATE

-- A name that is too long for an identifier becomes a string
SUGGEST ROLE FOR USER nobody;
SUGGEST ROLE FOR USER E'\xff';
CREATE USER 'spiffe://cluster.example/ns/payments/sa/the-service-that-writes-the-bills' PASSWORD 'x' IN ROLE root;
\setenv PGPASSWORD x
\c - 'spiffe://cluster.example/ns/payments/sa/the-service-that-writes-the-bills'
PUT '/bills/1' '10';
SUGGEST ROLE FOR USER 'spiffe://cluster.example/ns/payments/sa/the-service-that-writes-the-bills';
SUGGEST ROLE FOR USER 'spiffe://cluster.example/ns/payments/sa/the-service-that-writes-the-bills' \g (format=unaligned tuples_only=on) suggested.tmp
\i suggested.tmp
SELECT role, keys FROM permissions WHERE keys LIKE '%bills%';
