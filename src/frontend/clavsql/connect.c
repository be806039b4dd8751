/*
 * connect.c
 *    From options to a connection.
 *
 * A data directory means the server that runs there, by its Unix socket.  If it
 * does not run, nothing else is tried: on localhost another server may listen,
 * and the statements are not meant for it.
 */
#include "server.h"

/* system */
#include <fcntl.h>
#include <pwd.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

/* lib and utils */
#include "lib/tcp.h"
#include "utils/mmgr.h"

/* this program */
#include "connect.h"
#include "password.h"
#include "safetext.h"

/* XXX: a Ctrl-C does not end an attempt to connect; this does */
#define CONNECT_TIMEOUT_SEC "10"
#define MAX_PARAMETERS 20

/* the value of a macro as a string literal */
#define TEXT_OF(macro) QUOTED(macro)
#define QUOTED(value) #value

/* These name a PostgreSQL server and the way into it.  PGSSLMODE stays. */
static const char *const postgresql_only[] = {
	"PGHOST",		 "PGHOSTADDR",		"PGPORT",	 "PGUSER",
	"PGDATABASE",	 "PGPASSWORD",		"PGSERVICE", "PGOPTIONS",
	"PGREQUIREAUTH", "PGCHANNELBINDING"};

/* for PQconnectdbParams(): a later value of the same name counts */
typedef struct Parameters
{
	const char *names[MAX_PARAMETERS + 1];
	const char *values[MAX_PARAMETERS + 1];
	size_t n;
} Parameters;

static const char *environment(const char *name);
static void add(Parameters *parameters, const char *name, const char *value);
static char *find_socket(const Target *target);
static char *shorten(char *directory);
static const char *system_user(void);
static PGconn *try_once(const Target *target, const char *socket_dir);
static bool ask_password(Target *target, const PGconn *conn);
static void explain_failure(const Target *target, const PGconn *conn);

/*
 * Take defaults from the CLAVIGER_ variables, and unset variables that are
 * meant for PostgreSQL.
 */
void
connect_read_environment(Target *target)
{
	const char *password = environment("CLAVIGER_PASSWORD");

	target->data_dir = environment("CLAVIGER_DATA_DIR");
	target->usual_user = environment("CLAVIGER_USER");
	if (target->usual_user == NULL)
		target->usual_user = system_user();
	if (password != NULL)
	{
		target->password = strdup(password);
		/* programs that we start need not know it */
		unsetenv("CLAVIGER_PASSWORD");
	}
	for (size_t i = 0; i < lengthof(postgresql_only); i++)
		unsetenv(postgresql_only[i]);
}

/*
 * Connect, and ask for a password if the server wants one.  On failure, prints
 * the reason and returns NULL.
 */
PGconn *
connect_open(Target *target)
{
	bool is_local = target->data_dir != NULL && target->host == NULL &&
					target->port == NULL && target->conninfo == NULL;
	char *socket_dir = is_local ? find_socket(target) : NULL;
	PGconn *conn;

	if (is_local && socket_dir == NULL)
		return NULL;
	conn = try_once(target, socket_dir);
	if (PQconnectionNeedsPassword(conn) && ask_password(target, conn))
	{
		PQfinish(conn);
		conn = try_once(target, socket_dir);
	}
	free(socket_dir);
	if (PQstatus(conn) == CONNECTION_OK)
		return conn;
	explain_failure(target, conn);
	PQfinish(conn);
	return NULL;
}

void
connect_describe(const PGconn *conn, char *out, size_t out_size)
{
	const char *host = PQhost(conn);

	if (host != NULL && host[0] == '/')
		snprintf(out, out_size, "%s", host);
	else
		snprintf(out, out_size, "%s:%s", host == NULL ? "" : host,
				 PQport(conn));
}

/* An empty value is none. */
static const char *
environment(const char *name)
{
	const char *value = getenv(name);

	return value == NULL || value[0] == '\0' ? NULL : value;
}

/*
 * Make one attempt to connect.  Later parameters override earlier ones.  The
 * caller checks the status.
 */
static PGconn *
try_once(const Target *target, const char *socket_dir)
{
	Parameters parameters = {.n = 0};

	add(&parameters, "host", "localhost");
	add(&parameters, "port", CONSOLE_PORT);
	add(&parameters, "user", target->usual_user);
	add(&parameters, "password", target->password);
	add(&parameters, "connect_timeout", CONNECT_TIMEOUT_SEC);
	add(&parameters, "keepalives_idle", TEXT_OF(TCP_KEEPALIVE_IDLE_SEC));
	add(&parameters, "keepalives_interval",
		TEXT_OF(TCP_KEEPALIVE_INTERVAL_SEC));
	add(&parameters, "keepalives_count", TEXT_OF(TCP_KEEPALIVE_COUNT));
	add(&parameters, "client_encoding", "UTF8");
	add(&parameters, "fallback_application_name", "clavsql");
	/*
	 * libpq replaces a connection string by what is in it; options count more
	 */
	add(&parameters, "dbname",
		target->conninfo == NULL ? "claviger" : target->conninfo);
	add(&parameters, "host", socket_dir);
	add(&parameters, "host", target->host);
	add(&parameters, "port", target->port);
	add(&parameters, "user", target->user);
	add(&parameters, "sslmode", target->sslmode);
	add(&parameters, "sslrootcert", target->ca_file);
	add(&parameters, "sslcert", target->cert_file);
	add(&parameters, "sslkey", target->key_file);
	return PQconnectdbParams(parameters.names, parameters.values, 1);
}

static void
add(Parameters *parameters, const char *name, const char *value)
{
	if (value == NULL)
		return;
	Assert(parameters->n < MAX_PARAMETERS);
	parameters->names[parameters->n] = name;
	parameters->values[parameters->n++] = value;
}

/* The absolute path of the data directory, for libpq.  NULL after a message. */
static char *
find_socket(const Target *target)
{
	char *directory = realpath(target->data_dir, NULL);
	char path[PATH_MAX + 32];
	struct stat st;

	if (directory != NULL)
	{
		snprintf(path, sizeof(path), "%s/.s.PGSQL." CONSOLE_PORT, directory);
		/* a link could send the password to another server */
		errno = ENOTSOCK;
		if (lstat(path, &st) == 0 && S_ISSOCK(st.st_mode))
			return strlen(path) < sizeof(((struct sockaddr_un *) 0)->sun_path) ?
					   directory :
					   shorten(directory);
	}
	fprintf(
		stderr,
		"clavsql: no server is listening in \"%s\": %s\n"
		"HINT:  Check whether the server is running: clav_ctl status -D %s\n"
		"If it has no Unix socket, specify its address with -h and -p.\n",
		target->data_dir, strerror(errno), target->data_dir);
	free(directory);
	return NULL;
}

/*
 * Replace the path of a directory with a short one, because the address of a
 * Unix socket has only 108 bytes.  The result lasts until the next call.
 */
static char *
shorten(char *directory)
{
	static int fd = -1;
	char *path;

	if (fd >= 0)
		close(fd);
	fd = open(directory, O_PATH | O_CLOEXEC);
	if (fd < 0 || asprintf(&path, "/proc/self/fd/%d", fd) < 0)
		return directory;
	free(directory);
	return path;
}

static const char *
system_user(void)
{
	const struct passwd *entry = getpwuid(geteuid());

	return entry == NULL ? "root" : entry->pw_name;
}

static bool
ask_password(Target *target, const PGconn *conn)
{
	char prompt[256];

	if (target->never_asks || target->password != NULL)
		return false;
	snprintf(prompt, sizeof(prompt), "Password for %s: ", PQuser(conn));
	target->password = password_ask(prompt);
	return target->password != NULL;
}

static void
explain_failure(const Target *target, const PGconn *conn)
{
	fputs("clavsql: ", stderr);
	safetext_print(stderr, PQerrorMessage(conn));
	if (PQconnectionNeedsPassword(conn))
		fprintf(
			stderr,
			"HINT:  Supply a password for the user \"%s\" in CLAVIGER_PASSWORD or with --password-file, or specify another user with -U.\n",
			PQuser(conn));
	else if (target->user == NULL && target->conninfo == NULL &&
			 environment("CLAVIGER_USER") == NULL &&
			 PQconnectionUsedPassword(conn))
		fprintf(
			stderr,
			"HINT:  No user name was specified, so \"%s\" was used.  Specify another user with -U.\n",
			PQuser(conn));
}
