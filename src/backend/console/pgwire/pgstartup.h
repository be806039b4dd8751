/*
 * pgstartup.h
 *    The first packets of a connection, which have no type.
 */
#ifndef CONSOLE_PGWIRE_PGSTARTUP_H
#define CONSOLE_PGWIRE_PGSTARTUP_H

#include "console/console.h"
#include "lib/buf.h"

/* a longer packet is refused, its length included */
#define PGSTARTUP_MAX_BYTES 10000

typedef enum PgStartupKind
{
	PGSTARTUP_TLS,	  /* the client asks for TLS, */
	PGSTARTUP_GSS,	  /* or for encryption with Kerberos */
	PGSTARTUP_CANCEL, /* pid, cancel_key: of the session whose statement shall
						 end */
	PGSTARTUP_SESSION /* user, and settings */
} PgStartupKind;

typedef struct PgStartup
{
	PgStartupKind kind;
	int32_t pid;
	uint32_t cancel_key;
	const char *user;
	Cursor parameters; /* names and values, all complete */
	uint32_t
		nextensions; /* parameters that ask for extensions of the protocol */
	bool is_newer;	 /* asks for more than version 3.0 */
} PgStartup;

/*
 * packet: without its length.  The texts borrow from it.  False with the error
 * set.
 */
extern bool pgstartup_parse(Bytes packet, PgStartup *startup,
							ConsoleError *error);

typedef void (*PgSettingFn)(void *arg, const char *name, const char *value);

/*
 * Call fn for each setting that the client wants: parameters, and "-c
 * name=value" in options.
 */
extern void pgstartup_settings(const PgStartup *startup, PgSettingFn fn,
							   void *arg);

/*
 * Tell a client that asks for a newer version, or for extensions, that there is
 * only 3.0.
 */
extern void pgstartup_negotiate(const PgStartup *startup, Buf *out);

#endif /* CONSOLE_PGWIRE_PGSTARTUP_H */
