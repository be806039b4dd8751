/*
 * tlshost.c
 *    Does a certificate name a host?
 *
 * The rules are those of Go, so that certificates that work with etcd work
 * here.  X509_check_host() differs: it refuses a host with a final dot, a
 * wildcard for one label (*.etcd), and wildcards for names with an underscore.
 * The common name never counts.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>
#include <strings.h>

/* libraries */
#include <openssl/x509v3.h>

/* this layer and below */
#include "net/tls/tls.h"

static bool name_matches(Bytes name, Bytes host);
static bool is_valid_host(Bytes host);
static bool is_equal(Bytes a, Bytes b);

/*
 * host is a name, or an IP address without brackets.  An address matches only
 * alternative names of the type IP, and none if it has a zone.  Any thread.
 */
bool
tls_certificate_has_host(X509 *cert, const char *host)
{
	struct in6_addr address;
	GENERAL_NAMES *names;
	bool is_found = false;

	if (inet_pton(AF_INET, host, &address) == 1)
		return X509_check_ip(cert, address.s6_addr, 4, 0) == 1;
	if (inet_pton(AF_INET6, host, &address) == 1)
		return X509_check_ip(cert, address.s6_addr, 16, 0) == 1 ||
			   (IN6_IS_ADDR_V4MAPPED(&address) &&
				X509_check_ip(cert, address.s6_addr + 12, 4, 0) == 1);
	names = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
	for (int i = 0; i < sk_GENERAL_NAME_num(names) && !is_found; i++)
	{
		const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);

		is_found = name->type == GEN_DNS &&
				   name_matches(
					   bytes_make(ASN1_STRING_get0_data(name->d.dNSName),
								  (size_t) ASN1_STRING_length(name->d.dNSName)),
					   bytes_from_cstr(host));
	}
	GENERAL_NAMES_free(names);
	return is_found;
}

/* A wildcard is the whole first label of name, and stands for one label. */
static bool
name_matches(Bytes name, Bytes host)
{
	const uint8_t *dot;

	if (host.len == 0)
		return false;
	if (is_equal(name, host))
		return true;
	host.len -= host.data[host.len - 1] == '.';
	if (!is_valid_host(host))
		return false;
	dot = bytes_find(host, '.');
	if (dot == NULL || !bytes_has_prefix(name, "*."))
		return is_equal(name, host);
	return is_equal(bytes_make(name.data + 1, name.len - 1),
					bytes_make(dot, host.len - (size_t) (dot - host.data)));
}

/* Labels have letters, digits, _ and -, and do not begin with -. */
static bool
is_valid_host(Bytes host)
{
	bool is_first = true;

	for (size_t i = 0; i < host.len; i++)
	{
		uint8_t c = host.data[i];

		if (!(c >= 'a' && c <= 'z') && !(c >= 'A' && c <= 'Z') &&
			!(c >= '0' && c <= '9') && c != '_' &&
			(is_first || (c != '-' && c != '.')))
			return false;
		is_first = c == '.';
	}
	return !is_first;
}

/*
 * Compare without regard to case.  b contains no zero byte, so a certificate
 * name with an embedded one never matches.
 */
static bool
is_equal(Bytes a, Bytes b)
{
	return a.len == b.len && strncasecmp((const char *) a.data,
										 (const char *) b.data, a.len) == 0;
}
