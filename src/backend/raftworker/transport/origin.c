/*
 * origin.c
 *    Does a certificate name the address that its connection comes from?
 *
 * This makes a stolen certificate useless on other hosts.  The certificate may
 * have the address itself, a name that has the address, or a wildcard for such
 * a name.  As in etcd, a certificate that names no host is good everywhere, but
 * here not if it might be a client's (peertls.c).
 */
#include "server.h"

/* system */
#include <strings.h>

/* libraries */
#include <openssl/x509v3.h>

/* this layer and below */
#include "origin.h"
#include "peertls.h"

typedef struct Origin
{
	X509 *cert;
	const HostAddress *address;
	int64_t deadline_ms;
	bool has_looked_up; /* reverse is valid */
	Resolved reverse;	/* the names of the address */
} Origin;

static bool name_matches(Origin *origin, const ASN1_STRING *name);
static bool has_name_with_suffix(Origin *origin, const char *suffix);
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
	PeerRules rules = peertls_rules();
	Origin origin = {
		.cert = conn_verified_certificate(conn),
		.address = from,
		.deadline_ms = deadline_ms,
	};
	char text[INET6_ADDRSTRLEN];
	GENERAL_NAMES *names;
	bool names_a_host = false;
	bool matches;

	if (origin.cert == NULL || from->any.sa_family == AF_UNIX)
		return true;
	resolve_format(from, text);
	matches =
		!rules.checks_address || tls_certificate_has_host(origin.cert, text);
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
name_matches(Origin *origin, const ASN1_STRING *name)
{
	char host[RESOLVE_NAME_BYTES];
	int len = ASN1_STRING_length(name);

	Assert(origin->cert != NULL);
	snprintf(host, sizeof(host), "%.*s", len, ASN1_STRING_get0_data(name));
	if (len == 0 || strlen(host) != (size_t) len)
		return false;
	if (host[0] != '*')
		return has_address(origin, host);
	return host[1] == '.' && has_name_with_suffix(origin, host + 1);
}

/*
 * As in etcd, each name of the address counts, and here a wildcard stands for
 * any number of labels.  The owner of an address can give it any name, so,
 * unlike in etcd, the name must also resolve to the address.
 */
static bool
has_name_with_suffix(Origin *origin, const char *suffix)
{
	size_t suffix_len = strlen(suffix);

	if (!origin->has_looked_up)
		(void) resolve_address(origin->address, origin->deadline_ms,
							   &origin->reverse);
	origin->has_looked_up = true;
	for (uint32_t i = 0; i < origin->reverse.nnames; i++)
	{
		const char *name = origin->reverse.names[i];
		size_t len = strlen(name);

		if (len > suffix_len &&
			strcasecmp(name + len - suffix_len, suffix) == 0 &&
			has_address(origin, name))
			return true;
	}
	return false;
}

/* Does the host name resolve to the connection's address? */
static bool
has_address(const Origin *origin, const char *host)
{
	Resolved found;

	return resolve_host(host, "0", origin->deadline_ms, &found) &&
		   resolve_has_address(&found, origin->address);
}
