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
#include "lib/errtext.h"
#include "utils/guc.h"

/* this layer and below */
#include "postmaster/admission/clientaddr.h"

#define SEPARATORS ", "

typedef struct Network
{
	uint8_t address[16];
	unsigned bits;
} Network;

static bool needs_header(const Listener *listener, const HbaOrigin *origin);
static void take_header(HbaOrigin *origin, const ProxyHeader *header);
static bool is_balancer(const uint8_t address[16]);
static bool take_port(const char **list, long *port);
static bool take_network(const char **list, Network *network);
static bool share_prefix(const uint8_t a[16], const uint8_t b[16],
						 unsigned bits);

void
clientaddr_init(ClientAddr *client, const Listener *listener,
				const struct sockaddr_storage *peer)
{
	HbaOrigin origin = {
		.is_local = listener->unix_path[0] != '\0',
		.is_console = listen_is_console(listener->use),
		.is_tls = listener->is_tls && !listener->is_plain_too,
		.is_plain = !listener->is_tls,
		.address = {[10] = 0xff, [11] = 0xff},
	};

	if (peer->ss_family == AF_INET)
	{
		const struct sockaddr_in *v4 = (const struct sockaddr_in *) peer;

		memcpy(origin.address + 12, &v4->sin_addr, 4);
		origin.port = ntohs(v4->sin_port);
	}
	else if (peer->ss_family == AF_INET6)
	{
		const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *) peer;

		memcpy(origin.address, &v6->sin6_addr, 16);
		origin.port = ntohs(v6->sin6_port);
	}
	origin.is_shared = origin.is_local || is_balancer(origin.address);
	*client = (ClientAddr) {.origin = origin,
							.awaits_header = needs_header(listener, &origin)};
}

/* The kernel discards the bytes that the parser does not need. */
bool
clientaddr_read_header(ClientAddr *client, int fd)
{
	ProxyHeader header;

	Assert(client->awaits_header);
	while (proxyheader_parse(client->header, client->header_len, &header))
	{
		const size_t room =
			size_less(sizeof(client->header), client->header_len);
		uint8_t unused[4096];
		ssize_t n;

		if (header.missing_bytes == 0)
		{
			client->awaits_header = false;
			take_header(&client->origin, &header);
			return true;
		}
		if (room > 0)
			n = recv(fd, client->header + client->header_len,
					 size_min(header.missing_bytes, room), 0);
		else
			n = recv(fd, unused, size_min(header.missing_bytes, sizeof(unused)),
					 MSG_TRUNC);
		if (n <= 0)
			return n < 0 && errno == EAGAIN;
		client->header_len += (uint32_t) n;
	}
	return false;
}

/* An IPv6 host can usually choose the last 64 bits of its address. */
uint64_t
clientaddr_key(const HbaOrigin *origin)
{
	uint64_t key;

	memcpy(&key,
		   origin->address + (hba_address_is_ipv4(origin->address) ? 8 : 0),
		   sizeof(key));
	return key == 0 ? 1 : key;
}

bool
clientaddr_check_setting(char *error, size_t error_size)
{
	const char *list = guc_load_balancers;
	const char *ports = guc_proxy_protocol_ports;
	Network network;
	long port;

	while (take_port(&ports, &port))
		continue;
	if (*ports != '\0')
		return errtext_fail(
			error, error_size,
			"setting \"proxy_protocol_ports\": \"%.*s\" is not a port number",
			(int) strcspn(ports, SEPARATORS), ports);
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

/*
 * The settings alone decide.  If the header were optional, a client behind a
 * balancer that sends none could send its own.
 */
static bool
needs_header(const Listener *listener, const HbaOrigin *origin)
{
	const char *list = guc_proxy_protocol_ports;
	long port;

	if (origin->is_local || !origin->is_shared)
		return false;
	while (take_port(&list, &port))
	{
		if (port == atol(strrchr(listener->address, ':') + 1))
			return true;
	}
	return false;
}

/*
 * A loopback client of a remote balancer keeps the balancer's address, because
 * HBA rules and the console take a loopback address for this host.
 */
static void
take_header(HbaOrigin *origin, const ProxyHeader *header)
{
	Assert(origin->is_shared && header->missing_bytes == 0);
	if (!header->has_client || (hba_address_is_loopback(header->address) &&
								!hba_address_is_loopback(origin->address)))
		return;
	memcpy(origin->address, header->address, sizeof(origin->address));
	origin->port = header->port;
	origin->is_shared = is_balancer(origin->address);
}

/* Is the address in load_balancers? */
static bool
is_balancer(const uint8_t address[16])
{
	const char *list = guc_load_balancers;
	Network network;

	while (take_network(&list, &network))
	{
		if (share_prefix(network.address, address, network.bits))
			return true;
	}
	return false;
}

/* Like take_network(), for a list of ports. */
static bool
take_port(const char **list, long *port)
{
	size_t len;

	*list += strspn(*list, SEPARATORS);
	len = strcspn(*list, SEPARATORS);
	*port = strtol(*list, NULL, 10);
	if (strspn(*list, "0123456789") != len || *port < 1 || *port > UINT16_MAX)
		return false;
	*list += len;
	return true;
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
