-- Who is connected
CREATE USER alice PASSWORD 'alice' IN ROLE clav_console;
SELECT username, address, state, streams, watches, since FROM sessions WHERE pid = pg_backend_pid();
SELECT username, source, expires > now() AS is_valid FROM tokens WHERE username = 'root' LIMIT 1;
SELECT pg_backend_pid() AS own_pid \gset
KILL SESSION 1;
KILL SESSION 0;
KILL 99999999999999999999;

-- A revoked token ends what was begun with it, here this very session
REVOKE TOKEN 'abc';
REVOKE TOKEN '0000000000000000000000000000000000000000000000000000000000000000';
\setenv PGPASSWORD alice
\c - alice
SELECT username FROM tokens;
SELECT username FROM sessions WHERE pid = pg_backend_pid();
KILL SESSION :own_pid;
REVOKE TOKEN '0000000000000000000000000000000000000000000000000000000000000000';
\setenv PGPASSWORD root
\c - root
SELECT fingerprint FROM tokens WHERE username = 'alice' \gset
REVOKE TOKEN :'fingerprint';
SELECT count(*) FROM tokens WHERE username = 'alice';

-- What was refused, and why
SELECT username, address, rpc, wanted, keys, reason FROM denials ORDER BY at;
