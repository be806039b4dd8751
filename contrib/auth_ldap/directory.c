/*
 * directory.c
 *    Connections to LDAP servers.
 *
 * libldap would read settings of its own from ldap.conf, the environment and
 * the home directory, and one of these could switch off the check of
 * certificates.  So it is told to read none, and all that matters is set here.
 *
 * A server may be broken or hostile.  The size and the number of its messages
 * are bounded.  The error texts that it sends are not logged, because they
 * might repeat a password.
 */
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>

#include <claviger/clock.h>
#include <claviger/systemca.h>

#include "directory.h"

#define MAX_MESSAGE_BYTES (256 * 1024)
/* in the response to one search: entries, and references to other servers */
#define MAX_MESSAGES (FOUND_LIMIT + 500)

/* Has directory_open() got as far as TLS? */
static bool is_connected;
static int64_t timeout_ms;

static bool search(LDAP *ld, const char *base, int scope, const char *filter,
				   const char *attribute, Found *found);
static bool set_options(LDAP *ld);
static int limit_connection(LDAP *ld, Sockbuf *sb, LDAPURLDesc *server,
							struct sockaddr *address, struct ldap_conncb *self);
static void forget_connection(LDAP *ld, Sockbuf *sb, struct ldap_conncb *self);
static int receive(LDAP *ld, int id, const char *attribute, Found *found);
static int take_entry(LDAP *ld, LDAPMessage *entry, const char *attribute,
					  Found *found);
static bool add_text(Found *found, const char *text, size_t len);
static bool is_refusal(int rc);
static void log_failure(LDAP *ld, const char *wish, int rc);
static struct timeval timeval_of(int64_t ms);

void
directory_init(int64_t limit_ms)
{
	timeout_ms = limit_ms;
	setenv("LDAPNOINIT", "1", 1);
	/* libldap writes to connections that the server may have closed */
	signal(SIGPIPE, SIG_IGN);
}

/*
 * Connect, with StartTLS if that is configured.  On failure, logs the reason
 * and returns NULL.
 */
LDAP *
directory_open(const char *uri)
{
	LDAP *ld;
	int rc = ldap_initialize(&ld, uri);

	if (rc != LDAP_SUCCESS)
	{
		clav_log(CLAV_ERROR, "%s: %s", uri, ldap_err2string(rc));
		return NULL;
	}
	is_connected = false;
	rc = set_options(ld) ? ldap_connect(ld) : LDAP_LOCAL_ERROR;
	if (rc == LDAP_SUCCESS && clav_setting_int("starttls") &&
		!ldap_tls_inplace(ld))
		rc = ldap_start_tls_s(ld, NULL, NULL);
	if (rc == LDAP_SUCCESS)
		return ld;
	/* libldap has no name for the errors of TLS */
	log_failure(
		ld,
		is_connected ?
			"encrypting (the certificate must match the host name and be signed by a CA in ca_file)" :
			"connecting",
		rc);
	directory_close(ld);
	return NULL;
}

void
directory_close(LDAP *ld)
{
	ldap_unbind_ext(ld, NULL, NULL);
}

/* Log in as the entry dn with a simple bind. */
ClavResult
directory_bind(LDAP *ld, const char *dn, const char *password)
{
	/* libldap only reads the password */
	struct berval secret = {.bv_len = strlen(password),
							.bv_val = (char *) password};
	int rc;

	/* some servers take any password together with an empty name */
	if (dn[0] == '\0')
		return CLAV_REFUSED;
	rc = ldap_sasl_bind_s(ld, dn, LDAP_SASL_SIMPLE, &secret, NULL, NULL, NULL);
	if (rc == LDAP_SUCCESS)
		return CLAV_OK;
	if (is_refusal(rc))
		return CLAV_REFUSED;
	log_failure(ld, "bind", rc);
	return CLAV_UNAVAILABLE;
}

/*
 * Collect up to found->max values of an attribute below base.  If attribute is
 * NULL, collect the names of the entries.
 */
bool
directory_search(LDAP *ld, const char *base, const char *filter,
				 const char *attribute, Found *found)
{
	return search(ld, base, LDAP_SCOPE_SUBTREE, filter, attribute, found);
}

bool
directory_read(LDAP *ld, const char *dn, const char *attribute, Found *found)
{
	return search(ld, dn, LDAP_SCOPE_BASE, "(objectClass=*)", attribute, found);
}

void
found_free(Found *found)
{
	while (found->n > 0)
		free(found->texts[--found->n]);
}

static bool
search(LDAP *ld, const char *base, int scope, const char *filter,
	   const char *attribute, Found *found)
{
	char *attributes[] = {
		(char *) (attribute == NULL ? LDAP_NO_ATTRS : attribute), NULL};
	int id;
	int rc = ldap_search_ext(ld, base, scope, filter, attributes, 0, NULL, NULL,
							 NULL, found->max, &id);

	found->n = 0;
	if (rc == LDAP_SUCCESS)
		rc = receive(ld, id, attribute, found);
	if (rc == LDAP_SUCCESS || found->n == found->max ||
		(scope == LDAP_SCOPE_BASE && is_refusal(rc)))
		return true;
	log_failure(ld, "search", rc);
	found_free(found);
	return false;
}

/*
 * Set the time limits, turn referrals off, and require a valid certificate for
 * TLS.
 */
static bool
set_options(LDAP *ld)
{
	static const int version = LDAP_VERSION3;
	static const int check_certificate = LDAP_OPT_X_TLS_DEMAND;
	static const int min_tls = LDAP_OPT_X_TLS_PROTOCOL_TLS1_2;
	static const int is_server = 0;
	static const struct ldap_conncb on_connection = {
		.lc_add = limit_connection,
		.lc_del = forget_connection,
	};
	const char *ca_file = clav_setting("ca_file");
	struct timeval timeout = timeval_of(timeout_ms);
	const struct
	{
		int option;
		const void *value;
	} options[] = {
		{LDAP_OPT_PROTOCOL_VERSION, &version},
		{LDAP_OPT_REFERRALS, LDAP_OPT_OFF},
		{LDAP_OPT_NETWORK_TIMEOUT, &timeout},
		{LDAP_OPT_TIMEOUT, &timeout},
		{LDAP_OPT_CONNECT_CB, &on_connection},
		{LDAP_OPT_X_TLS_REQUIRE_CERT, &check_certificate},
		{LDAP_OPT_X_TLS_PROTOCOL_MIN, &min_tls},
		{LDAP_OPT_X_TLS_CACERTFILE,
		 ca_file[0] == '\0' ? system_ca_file() : ca_file},
		/* makes the options for TLS valid */
		{LDAP_OPT_X_TLS_NEWCTX, &is_server},
	};

	for (size_t i = 0; i < sizeof(options) / sizeof(options[0]); i++)
	{
		if (ldap_set_option(ld, options[i].option, options[i].value) !=
			LDAP_OPT_SUCCESS)
			return false;
	}
	return true;
}

/*
 * Called by libldap for each new connection.  libldap waits for the beginning
 * of a message as long as its timeouts allow, but without TLS it waits forever
 * for the rest.  The timeouts of the socket end that.
 */
static int
limit_connection(LDAP *ld, Sockbuf *sb, LDAPURLDesc *server,
				 struct sockaddr *address, struct ldap_conncb *self)
{
	ber_len_t max_bytes = MAX_MESSAGE_BYTES;
	struct timeval timeout = timeval_of(timeout_ms);
	ber_socket_t fd;

	is_connected = true;
	if (ber_sockbuf_ctrl(sb, LBER_SB_OPT_SET_MAX_INCOMING, &max_bytes) == 1 &&
		ber_sockbuf_ctrl(sb, LBER_SB_OPT_GET_FD, &fd) == 1 &&
		setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout)) ==
			0 &&
		setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout)) == 0)
		return 0;
	return -1;
}

/* libldap calls it without asking whether it is there. */
static void
forget_connection(LDAP *ld, Sockbuf *sb, struct ldap_conncb *self)
{
}

/*
 * Add responses to found until it is full or the search is over.  Returns its
 * result.
 */
static int
receive(LDAP *ld, int id, const char *attribute, Found *found)
{
	int64_t end_ms = clock_now_ms() + timeout_ms;

	for (int i = 0; i < MAX_MESSAGES && found->n < found->max; i++)
	{
		int64_t left_ms = end_ms - clock_now_ms();
		struct timeval timeout = timeval_of(left_ms < 0 ? 0 : left_ms);
		LDAPMessage *message = NULL;
		int type = ldap_result(ld, id, LDAP_MSG_ONE, &timeout, &message);
		int result = LDAP_SUCCESS;
		int rc = LDAP_SUCCESS;

		if (type <= 0)
			return type == 0 ? LDAP_TIMEOUT : LDAP_SERVER_DOWN;
		if (type == LDAP_RES_SEARCH_RESULT)
			rc = ldap_parse_result(ld, message, &result, NULL, NULL, NULL, NULL,
								   0);
		else if (type == LDAP_RES_SEARCH_ENTRY)
			rc = take_entry(ld, message, attribute, found);
		/* other messages name other servers, which are not asked */
		ldap_msgfree(message);
		if (rc != LDAP_SUCCESS || type == LDAP_RES_SEARCH_RESULT)
			return rc != LDAP_SUCCESS ? rc : result;
	}
	return LDAP_SIZELIMIT_EXCEEDED;
}

/*
 * Add the values of one entry, or its name, to *found.  Returns a result code
 * of LDAP.
 */
static int
take_entry(LDAP *ld, LDAPMessage *entry, const char *attribute, Found *found)
{
	struct berval **values;
	bool is_valid = true;

	if (attribute == NULL)
	{
		char *dn = ldap_get_dn(ld, entry);

		is_valid = dn != NULL && add_text(found, dn, strlen(dn));
		ldap_memfree(dn);
		return is_valid ? LDAP_SUCCESS : LDAP_DECODING_ERROR;
	}
	values = ldap_get_values_len(ld, entry, attribute);
	for (int i = 0; values != NULL && values[i] != NULL && is_valid; i++)
		is_valid = add_text(found, values[i]->bv_val, values[i]->bv_len);
	ldap_value_free_len(values);
	return is_valid ? LDAP_SUCCESS : LDAP_DECODING_ERROR;
}

/* Returns false if this is no text.  Drops it if found is full. */
static bool
add_text(Found *found, const char *text, size_t len)
{
	if (len == 0 || memchr(text, '\0', len) != NULL)
		return false;
	if (found->n < found->max &&
		(found->texts[found->n] = strndup(text, len)) != NULL)
		found->n++;
	return true;
}

/*
 * Has the server judged the name and the password?  All else is a fault of the
 * service.
 */
static bool
is_refusal(int rc)
{
	switch (rc)
	{
		case LDAP_INVALID_CREDENTIALS:
		case LDAP_INAPPROPRIATE_AUTH: /* the entry has no password */
		case LDAP_NO_SUCH_OBJECT:
		case LDAP_INVALID_DN_SYNTAX:
		case LDAP_INSUFFICIENT_ACCESS:
		case LDAP_CONSTRAINT_VIOLATION: /* some servers: too many attempts */
		case LDAP_UNWILLING_TO_PERFORM: /* some servers: the account is locked
										 */
			return true;
		default:
			return false;
	}
}

static void
log_failure(LDAP *ld, const char *wish, int rc)
{
	char *uri = NULL;

	ldap_get_option(ld, LDAP_OPT_URI, &uri);
	clav_log(CLAV_ERROR, "%s: %s failed: %s", uri == NULL ? "" : uri, wish,
			 ldap_err2string(rc));
	ldap_memfree(uri);
}

static struct timeval
timeval_of(int64_t ms)
{
	return (struct timeval) {.tv_sec = ms / 1000, .tv_usec = ms % 1000 * 1000};
}
