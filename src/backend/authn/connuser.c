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

/* this layer and below */
#include "authn/connuser.h"
#include "authn/hba/hba_check.h"
#include "authn/sessionauth.h"
#include "authstore/authstore.h"
#include "storage/ipc/control.h"

/* "OS:" and the name of the user who has opened the socket; empty: not known */
static Buf os_user;

/* of the last connuser_find() with rules */
static Buf user;
static uint64_t auth_stamp;

static Bytes find_by_rules(const Conn *conn);

void
connuser_prepare(const Conn *conn)
{
	struct ucred peer;
	socklen_t len = sizeof(peer);
	struct passwd entry;
	struct passwd *found = NULL;
	char text[4096];

	if (!hba_uses_method(HBA_PEER) ||
		!sessionauth_origin(control_own_slot()).is_local)
		return;
	if (getsockopt(conn_fd(conn), SOL_SOCKET, SO_PEERCRED, &peer, &len) != 0 ||
		getpwuid_r(peer.uid, &entry, text, sizeof(text), &found) != 0 ||
		found == NULL)
		elog_warning("the user behind a Unix socket is not known");
	else
		buf_printf(&os_user, "OS:%s", found->pw_name);
}

/*
 * Without HBA rules, the user is the common name of the client's certificate.
 */
Bytes
connuser_find(const Conn *conn)
{
	Bytes name =
		hba_current() == NULL ? conn_common_name(conn) : find_by_rules(conn);

	/*
	 * a certificate may have any name, but audit events and session
	 * authorizations have no room for it
	 */
	if (name.len <= AUTH_MAX_NAME_BYTES)
		return name;
	elog_warning(
		"the connection has no user: its certificate gives a name of %zu bytes",
		name.len);
	return BYTES_EMPTY;
}

HbaCertificate
connuser_certificate(const Conn *conn)
{
	HbaCertificate certificate = {.is_verified =
									  conn_verified_certificate(conn) != NULL};
	Buf names;
	Cursor cur;
	Bytes name;

	buf_init(&names, NULL);
	conn_certificate_names(conn, &names);
	cur = cursor_make(buf_bytes(&names));
	while (cursor_get_bytes(&cur, &name))
	{
		if (bytes_has_prefix(name, "CN:") &&
			name.len - 3 < sizeof(certificate.common_name))
			memcpy(certificate.common_name, name.data + 3, name.len - 3);
	}
	buf_free(&names);
	return certificate;
}

static Bytes
find_by_rules(const Conn *conn)
{
	const StoreVersion *v;
	HbaOrigin origin;
	Buf names;

	origin = sessionauth_origin(control_own_slot());
	/*
	 * on a listener that takes both TLS and plain text, the postmaster cannot
	 * know which one the client uses
	 */
	origin.is_tls = conn_is_tls(conn);
	origin.is_plain = !origin.is_tls;
	origin.certificate = connuser_certificate(conn);
	buf_init(&names, NULL);
	if (os_user.len > 0)
		buf_put_bytes(&names, buf_bytes(&os_user));
	conn_certificate_names(conn, &names);
	user.len = 0;
	v = store_pin();
	auth_stamp = store_auth_stamp(v);
	hba_connection_user(v, &origin, buf_bytes(&names), &user);
	store_unpin();
	buf_free(&names);
	return buf_bytes(&user);
}

bool
connuser_is_stale(void)
{
	bool is_stale;

	if (user.len == 0 || !hba_uses_roles())
		return false;
	is_stale = store_auth_stamp(store_pin()) != auth_stamp;
	store_unpin();
	return is_stale;
}
