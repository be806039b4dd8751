/*
 * connuser.c
 *    The user of a connection that shows no token.
 */
#include "server.h"

/* system */
#include <pwd.h>
#include <sys/socket.h>

/* lib and utils */
#include "lib/buf.h"
#include "utils/elog.h"
#include "utils/limitlog.h"

/* this layer and below */
#include "authn/connuser.h"
#include "authn/hba/hba_check.h"
#include "authstore/authstore.h"
#include "storage/ipc/control.h"

/* of the last connuser_decide() */
static Buf user;
static uint64_t auth_stamp;

static Bytes find_name(Bytes names, const char *kind);
static ConnectionLogin describe_login(const HbaRule *rule, Bytes names);
static const HbaRule *find_by_rules(int slot, Bytes names,
									const ConnectionAuth *auth);

void
connuser_find_os_user(const Conn *conn, HandshakeStart *start)
{
	struct ucred peer;
	socklen_t len = sizeof(peer);
	struct passwd entry;
	struct passwd *found = NULL;
	char text[4096];

	if (!hba_uses_method(HBA_PEER) ||
		!connauth_origin(control_own_slot()).is_local)
		return;
	if (getsockopt(conn_fd(conn), SOL_SOCKET, SO_PEERCRED, &peer, &len) != 0 ||
		getpwuid_r(peer.uid, &entry, text, sizeof(text), &found) != 0 ||
		found == NULL ||
		(size_t) snprintf(start->os_user, sizeof(start->os_user), "OS:%s",
						  found->pw_name) >= sizeof(start->os_user))
	{
		start->os_user[0] = '\0';
		limitlog_write(
			NULL, "no system user", LOG_LEVEL_WARNING, NULL, NULL,
			"could not identify the operating system user of a Unix socket connection");
	}
}

/*
 * Without HBA rules, the user is the common name of the client's certificate.
 */
void
connuser_decide(int slot, const ClientNames *client, ConnectionAuth *auth)
{
	const Bytes name = find_name(client->names, "CN:");
	const HbaRule *rule = NULL;

	auth->certificate = (HbaCertificate) {.is_verified = client->is_verified};
	if (name.len > 0 && name.len < sizeof(auth->certificate.common_name))
		memcpy(auth->certificate.common_name, name.data, name.len);
	user.len = 0;
	if (hba_current() != NULL)
		rule = find_by_rules(slot, client->names, auth);
	else if (client->takes_common_name)
		buf_append(&user, name.data, name.len);

	/*
	 * a certificate may have any name, but audit events and session
	 * authorizations have no room for it
	 */
	if (user.len > AUTH_MAX_NAME_BYTES)
	{
		const HbaOrigin origin = connauth_origin(slot);
		char peer[PEER_TEXT_BYTES];

		limitlog_write(
			hba_peer_text(&origin, peer), "long name", LOG_LEVEL_WARNING, NULL,
			NULL,
			"the connection has no user: the name in its certificate is %zu bytes long",
			user.len);
		user.len = 0;
	}
	auth->user = buf_bytes(&user);
	auth->login = describe_login(rule, client->names);
}

Bytes
connuser_find(const Conn *conn)
{
	ConnectionAuth auth = {.is_tls = conn_is_tls(conn)};
	Buf names = {0};

	conn_certificate_names(conn, &names);
	connuser_decide(control_own_slot(),
					&(ClientNames) {
						.is_verified = conn_verified_certificate(conn) != NULL,
						.takes_common_name = conn_common_name(conn).len > 0,
						.names = buf_bytes(&names),
					},
					&auth);
	buf_free(&names);
	return auth.user;
}

bool
connuser_is_stale(void)
{
	bool is_stale;

	if (!hba_uses_roles())
		return false;
	is_stale = store_auth_stamp(store_pin()) != auth_stamp;
	store_unpin();
	return is_stale;
}

/* ---- static ---- */

/* The first name of a kind.  Borrows from names; empty: there is none. */
static Bytes
find_name(Bytes names, const char *kind)
{
	Cursor cur = cursor_make(names);
	Bytes name;

	while (cursor_get_bytes(&cur, &name))
	{
		if (bytes_has_prefix(name, kind))
			return bytes_make(name.data + strlen(kind),
							  name.len - strlen(kind));
	}
	return BYTES_EMPTY;
}

/* Describe a login under this rule, which is NULL if there are no rules. */
static ConnectionLogin
describe_login(const HbaRule *rule, Bytes names)
{
	const bool is_cert = rule == NULL || hba_is_certificate_rule(rule);
	const Bytes issuer = find_name(names, "CA:");
	ConnectionLogin login = {.hba_line = rule != NULL ? rule->line : 0};

	snprintf(login.method, sizeof(login.method), "%s",
			 is_cert ? "cert" : hba_method_name(rule));
	if (is_cert && issuer.len > 0)
		memcpy(login.issuer, issuer.data,
			   size_min(issuer.len, sizeof(login.issuer) - 1));
	return login;
}

/* Append the user that the rules give to the static Buf.  Returns the rule. */
static const HbaRule *
find_by_rules(int slot, Bytes names, const ConnectionAuth *auth)
{
	const char *os_user = handshake_start(slot)->os_user;
	HbaOrigin origin = connauth_origin(slot);
	const StoreVersion *v;
	const HbaRule *rule;
	Buf all = {0};

	origin.is_tls = auth->is_tls;
	origin.is_plain = !auth->is_tls;
	origin.certificate = auth->certificate;
	if (os_user[0] != '\0')
		buf_put_bytes(&all, bytes_from_cstr(os_user));
	buf_append(&all, names.data, names.len);
	v = store_pin();
	auth_stamp = store_auth_stamp(v);
	rule = hba_connection_user(v, &origin, buf_bytes(&all),
							   find_name(names, "CA:"), &user);
	store_unpin();
	buf_free(&all);
	return rule;
}
