-- Keys and values: changed as by etcd's clients, read as a table
PUT '/app/a' 'one';
PUT '/app/b' 'two';
PUT '/app/c' 'it''s three';
PUT '/other' '';
PUT '/app/a' 'one again';
GET '/app/a';
GET PREFIX '/app/';
GET RANGE '/app/b' TO '/app/c';
GET FROM KEY '/app/c';
GET ALL KEYS;
GET '/none';

SELECT key, value, create_revision, mod_revision, version, lease FROM keys;
SELECT key FROM keys WHERE key LIKE '/app/%' ORDER BY key DESC LIMIT 2;
SELECT count(*), sum(length(value)) FROM keys WHERE key >= '/app/b';
SELECT key, value FROM keys WHERE key IN ('/app/a', '/other', '/none');
SELECT key FROM keys WHERE key ~ '[bc]$';
SELECT 'Ab' ~* '^a\D$' AS yes, 'Ab' !~* ('^' || 'aB') AS no;
SELECT split_part(key, '/', 2) AS directory, count(*) FROM keys GROUP BY 1 ORDER BY 2 DESC, 1;

-- The history since the last compaction
DELETE '/app/b';
DELETE PREFIX '/none/';
SELECT * FROM history WHERE key = '/app/a' OR key = '/app/b';
COMPACT;
SELECT * FROM history;
COMPACT 1;
COMPACT TO 1000000;
DELETE ALL KEYS;
SELECT count(*) FROM keys;
SELECT * FROM leases;
CHECKPOINT;

-- Copies for other programs
PUT 'a' 'x,"y"';
PUT 'b' 'tab	and \ backslash';
COPY (SELECT key, value FROM keys) TO STDOUT;
\copy (SELECT key, value FROM keys) TO STDOUT csv header
-- IF REVISION; 0 means that the key does not exist
PUT '/if/a' '1' IF REVISION 0;
PUT '/if/a' '2' IF REVISION 0;
SELECT mod_revision AS seen FROM keys WHERE key = '/if/a' \gset
PUT '/if/a' '3' IF REVISION :seen;
PUT '/if/a' '4' IF REVISION :seen;
DELETE '/if/a' IF REVISION :seen;
GET '/if/a';
SELECT mod_revision AS seen FROM keys WHERE key = '/if/a' \gset
DELETE '/if/a' IF REVISION :seen;
PUT '/if/a' '5' IF REVISION :seen;
DELETE '/if/a' IF REVISION 0;
PUT '/if/a' '6' IF VERSION 1;
-- a range is deleted only if none of its keys is newer
PUT '/if/a' '1';
SELECT max(mod_revision) AS seen FROM keys WHERE key LIKE '/if/%' \gset
PUT '/if/b' '1';
DELETE PREFIX '/if/' IF REVISION :seen;
DELETE ALL KEYS IF REVISION :seen;
GET PREFIX '/if/';
SELECT max(mod_revision) AS seen FROM keys WHERE key LIKE '/if/%' \gset
PUT '/if0' 'outside';
DELETE PREFIX '/if/' IF REVISION :seen;
\echo :ROW_COUNT
DELETE PREFIX '/if' IF REVISION 9223372036854775807;
\echo :ROW_COUNT
