/*
 * connect.h
 *    From options to a connection.
 */
#ifndef CLAVSQL_CONNECT_H
#define CLAVSQL_CONNECT_H

#include <stdbool.h>
#include <stddef.h>

#include <postgresql/libpq-fe.h>

#define CONSOLE_PORT "2378"

/* NULL: not given */
typedef struct Target
{
	const char *data_dir;
	const char *host;
	const char *port;
	const char *user;
	const char *usual_user; /* if neither user nor conninfo has one */
	const char *sslmode;
	const char *ca_file;
	const char *cert_file;
	const char *key_file;
	char *conninfo;	 /* "host=... user=...", or a URI; as the next: */
	char *password;	 /* from the heap; secret_free() */
	bool never_asks; /* for no password */
} Target;

/*
 * Take what the environment says about the server, and keep libpq from what it
 * says about a PostgreSQL server.
 */
extern void connect_read_environment(Target *target);

/* Asks for a password if the server wants one.  NULL after a message. */
extern PGconn *connect_open(Target *target);

/*
 * Where the connection goes, for people: "localhost:2378", "/var/lib/claviger".
 */
extern void connect_describe(const PGconn *conn, char *out, size_t out_size);

#endif /* CLAVSQL_CONNECT_H */
