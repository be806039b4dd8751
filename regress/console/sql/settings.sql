-- Settings of the server
SELECT name, value, default_value, needs_restart FROM settings WHERE name = 'log_level' OR name = 'quota_backend_bytes';
SHOW quota_backend_bytes;
SHOW no_such_setting;
ALTER SYSTEM SET max_connections = 500;
ALTER SYSTEM SET max_connections = 'many';
ALTER SYSTEM SET max_connections = 0;
ALTER SYSTEM SET no_such_setting = 1;
ALTER SYSTEM SET log_outputs = '/etc/passwd';
ALTER SYSTEM SET hba_file = '/tmp/rules';
ALTER SYSTEM SET listen_client_urls = 'unix:///tmp/s';
ALTER SYSTEM SET archive_directory = '/tmp';
ALTER SYSTEM SET archive_timeout = '24h';
ALTER SYSTEM SET initial_cluster = 'default=http://localhost:2380';
ALTER SYSTEM SET advertise_client_urls = 'http://elsewhere:2379';
ALTER SYSTEM SET core_files = true;
ALTER SYSTEM SET force_new_cluster = true;
ALTER SYSTEM SET backend_sandbox = false;
ALTER SYSTEM RESET max_connections;
ALTER SYSTEM RESET no_such_setting;

-- Settings of this session
SET application_name = 'nightly job';
SHOW application_name;
SET TIME ZONE 'UTC';
SHOW TIME ZONE;
SET statement_timeout TO '2s';
SHOW statement_timeout;
RESET statement_timeout;
SHOW statement_timeout;
SET no_such_setting = 1;
SET quota_backend_bytes = 1;
SHOW server_version;
SELECT current_setting('server_version_num');
RESET ALL;
SHOW application_name;
