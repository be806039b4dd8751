/*
 * origin.c
 *    Does a certificate name the address that its connection comes from?
 *
 * This makes a stolen certificate useless on other hosts.  The certificate may
 * have the address itself, a name that has the address, or a wildcard for such
 * a name.  As in etcd, a certificate that names no host is good everywhere, but
 * here not if it might be a client's (credentials.c).
 */
#include "server.h"

/* libraries */
#include <openssl/x509v3.h>

/* this layer and below */
#include "credentials.h"
#include "origin.h"

typedef struct Origin
{
	X509 *cert;
	const HostAddress *address;
	char text[INET6_ADDRSTRLEN];
	int64_t deadline_ms;
} Origin;

static bool name_matches(const Origin *origin, const ASN1_STRING *name);
static bool has_address(const Origin *origin, const char *host);

/*
 * May this certificate be used from this address?  May block on DNS until the
 * deadline.  A certificate without host names passes only if the peers' CA
 * admits no clients.
 */
bool
origin_is_allowed(const Conn *conn, const HostAddress *from,
				  int64_t deadline_ms)
{
	PeerRules rules = credentials_rules();
	Origin origin = {conn_verified_certificate(conn), from, "", deadline_ms};
	GENERAL_NAMES *names;
	bool names_a_host = false;
	bool matches;

	if (origin.cert == NULL || from->any.sa_family == AF_UNIX)
		return true;
	resolve_format(from, origin.text);
	matches = !rules.checks_address ||
			  X509_check_ip_asc(origin.cert, origin.text, 0) == 1;
	names = X509_get_ext_d2i(origin.cert, NID_subject_alt_name, NULL, NULL);
	for (int i = 0; i < sk_GENERAL_NAME_num(names); i++)
	{
		const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);

		names_a_host |= name->type == GEN_DNS || name->type == GEN_IPADD;
		if (!matches && name->type == GEN_DNS)
			matches = name_matches(&origin, name->d.dNSName);
	}
	GENERAL_NAMES_free(names);
	return names_a_host ? matches : !rules.admits_clients;
}

/*
 * Does this DNS name of the certificate, which may be a wildcard, lead to the
 * connection's address?
 */
static bool
name_matches(const Origin *origin, const ASN1_STRING *name)
{
	char host[RESOLVE_NAME_BYTES];
	int len = ASN1_STRING_length(name);
	Resolved found;

	Assert(origin->cert != NULL);
	snprintf(host, sizeof(host), "%.*s", len, ASN1_STRING_get0_data(name));
	if (len == 0 || strlen(host) != (size_t) len)
		return false;
	if (host[0] != '*')
		return has_address(origin, host);
	/* the owner of an address can give it any name, so look that name up too */
	return resolve_address(origin->address, origin->deadline_ms, &found) &&
		   X509_check_host(origin->cert, found.name, 0,
						   X509_CHECK_FLAG_NEVER_CHECK_SUBJECT |
							   X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS,
						   NULL) == 1 &&
		   has_address(origin, found.name);
}

/* Does the host name resolve to the connection's address? */
static bool
has_address(const Origin *origin, const char *host)
{
	Resolved found;

	if (!resolve_host(host, "0", origin->deadline_ms, &found))
		return false;
	for (uint32_t i = 0; i < found.naddresses; i++)
	{
		char text[INET6_ADDRSTRLEN];

		resolve_format(&found.addresses[i], text);
		if (strcmp(text, origin->text) == 0)
			return true;
	}
	return false;
}
