/*
 * clientaddr.c
 *    The source address of a connection, as admission counts it.
 *
 * An IPv4 address is written as ::ffff:a.b.c.d, as for the HBA rules.
 */
#include "server.h"

/* system */
#include <netinet/in.h>

/* lib and utils */
#include "utils/guc.h"

/* this layer and below */
#include "postmaster/admission/clientaddr.h"

#define SEPARATORS ", "

typedef struct Network
{
	uint8_t address[16];
	unsigned bits;
} Network;

static bool take_network(const char **list, Network *network);
static bool share_prefix(const uint8_t a[16], const uint8_t b[16],
						 unsigned bits);

HbaOrigin
clientaddr_origin(const Listener *listener, const struct sockaddr_storage *peer)
{
	HbaOrigin origin = {
		.is_local = listener->unix_path[0] != '\0',
		.is_console = listen_is_console(listener->use),
		.is_tls = listener->is_tls && !listener->is_plain_too,
		.is_plain = !listener->is_tls,
		.address = {[10] = 0xff, [11] = 0xff},
	};

	if (peer->ss_family == AF_INET)
		memcpy(origin.address + 12,
			   &((const struct sockaddr_in *) peer)->sin_addr, 4);
	else if (peer->ss_family == AF_INET6)
		memcpy(origin.address, &((const struct sockaddr_in6 *) peer)->sin6_addr,
			   16);
	return origin;
}

/* An IPv6 host can usually choose the last 64 bits of its address. */
bool
clientaddr_is_same(const uint8_t a[16], const uint8_t b[16])
{
	return share_prefix(a, b, hba_address_is_ipv4(a) ? 128 : 64);
}

bool
clientaddr_is_exempt(const HbaOrigin *origin)
{
	const char *list = guc_load_balancers;
	Network network;

	while (take_network(&list, &network))
	{
		if (share_prefix(network.address, origin->address, network.bits))
			return true;
	}
	return origin->is_local;
}

bool
clientaddr_check_setting(char *error, size_t error_size)
{
	const char *list = guc_load_balancers;
	Network network;

	while (take_network(&list, &network))
		continue;
	if (*list == '\0')
		return true;
	snprintf(error, error_size,
			 "setting \"load_balancers\": \"%.*s\" is neither "
			 "an IP address nor a network such as 10.0.0.0/8",
			 (int) strcspn(list, SEPARATORS), list);
	return false;
}

/* False at the end of the list, or with *list at an item that is malformed. */
static bool
take_network(const char **list, Network *network)
{
	char text[INET6_ADDRSTRLEN + 5];
	char *prefix = text;
	size_t len;

	*list += strspn(*list, SEPARATORS);
	len = strcspn(*list, SEPARATORS);
	if (len == 0 || len >= sizeof(text))
		return false;
	memcpy(text, *list, len);
	text[len] = '\0';
	if (!hba_parse_address(strsep(&prefix, "/"), network->address))
		return false;
	network->bits = 128;
	if (prefix != NULL)
	{
		size_t digits = strspn(prefix, "0123456789");

		if (digits == 0 || digits > 3 || prefix[digits] != '\0')
			return false;
		network->bits = (unsigned) atoi(prefix) +
						(hba_address_is_ipv4(network->address) ? 96 : 0);
	}
	if (network->bits > 128)
		return false;
	*list += len;
	return true;
}

static bool
share_prefix(const uint8_t a[16], const uint8_t b[16], unsigned bits)
{
	unsigned whole = bits / 8;

	return memcmp(a, b, whole) == 0 &&
		   (bits % 8 == 0 || (a[whole] ^ b[whole]) >> (8 - bits % 8) == 0) &&
		   hba_address_is_ipv4(a) == hba_address_is_ipv4(b);
}
