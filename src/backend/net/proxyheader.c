/*
 * proxyheader.c
 *    Parses the header of the PROXY protocol, versions 1 and 2.
 *
 *  1   "PROXY" TCP4|TCP6 source destination source-port destination-port CRLF
 *      "PROXY UNKNOWN" anything CRLF
 *  2   signature, version and command u8, family and transport u8, length u16,
 *      source, destination, source port u16, destination port u16, extensions
 *
 * The source is HAProxy's proxy-protocol.txt, sections 2.1 and 2.2.  Extensions
 * are skipped, so what a proxy says about TLS or certificates has no effect.
 * The postmaster runs this code, which therefore allocates nothing.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>

/* lib and utils */
#include "lib/buf.h"

/* this layer and below */
#include "net/proxyheader.h"

#define V1_SIGNATURE BYTES_LITERAL("PROXY ")
#define V2_SIGNATURE BYTES_LITERAL("\r\n\r\n\0\r\nQUIT\n")
#define V2_FIXED_BYTES 16
/* version and command */
#define V2_LOCAL 0x20
#define V2_PROXY 0x21
/* family and transport */
#define V2_UNSPECIFIED 0x00
#define V2_TCP4 0x11
#define V2_TCP6 0x21
#define V2_UNIX_STREAM 0x31

static bool may_begin_with(Bytes data, Bytes signature);
static bool parse_v1(Bytes data, ProxyHeader *header);
static bool take_address(char **line, int family, uint8_t address[16]);
static bool take_port(char **line, uint16_t *port);
static bool parse_v2(Bytes data, size_t len, ProxyHeader *header);

/* Choose the version by the signature. */
bool
proxyheader_parse(const uint8_t *kept, size_t len, ProxyHeader *header)
{
	const Bytes data = bytes_make(kept, size_min(len, PROXY_KEPT_BYTES));

	*header = (ProxyHeader) {.address = {[10] = 0xff, [11] = 0xff}};
	if (may_begin_with(data, V1_SIGNATURE))
		return parse_v1(data, header);
	return may_begin_with(data, V2_SIGNATURE) && parse_v2(data, len, header);
}

/* Does the data match the signature as far as both go? */
static bool
may_begin_with(Bytes data, Bytes signature)
{
	return memcmp(data.data, signature.data,
				  size_min(data.len, signature.len)) == 0;
}

/* Version 1 has no length, so only its CRLF is certain to follow. */
static bool
parse_v1(Bytes data, ProxyHeader *header)
{
	char text[PROXY_KEPT_BYTES + 1] = "";
	char *line = text + V1_SIGNATURE.len;
	const char *protocol;
	ProxyHeader destination;
	size_t end;
	int family;

	Assert(data.len < sizeof(text));
	memcpy(text, data.data, data.len);
	end = strcspn(text, "\r\n");
	if (!may_begin_with(bytes_make(text + end, data.len - end),
						BYTES_LITERAL("\r\n")) ||
		end + 2 > PROXY_KEPT_BYTES || end + 2 < data.len)
		return false;
	header->missing_bytes = end + 2 - data.len;
	if (header->missing_bytes > 0)
		return true;

	text[end] = '\0';
	protocol = strsep(&line, " ");
	if (strcmp(protocol, "TCP4") == 0)
		family = AF_INET;
	else if (strcmp(protocol, "TCP6") == 0)
		family = AF_INET6;
	else
		return strcmp(protocol, "UNKNOWN") == 0;
	header->has_client = true;
	return take_address(&line, family, header->address) &&
		   take_address(&line, family, destination.address) &&
		   take_port(&line, &header->port) &&
		   take_port(&line, &destination.port) && line == NULL;
}

/* Take the next word as an address.  IPv4 fills the last four bytes. */
static bool
take_address(char **line, int family, uint8_t address[16])
{
	const char *word = strsep(line, " ");

	return word != NULL &&
		   inet_pton(family, word, address + (family == AF_INET ? 12 : 0)) == 1;
}

/* Take the next word as a port. */
static bool
take_port(char **line, uint16_t *port)
{
	const char *word = strsep(line, " ");
	const size_t digits = word == NULL ? 0 : strspn(word, "0123456789");

	if (digits == 0 || digits > 5 || word[digits] != '\0' ||
		atoi(word) > UINT16_MAX)
		return false;
	*port = (uint16_t) atoi(word);
	return true;
}

/* len also counts the bytes behind `data`, which were not kept. */
static bool
parse_v2(Bytes data, size_t len, ProxyHeader *header)
{
	Cursor cur = cursor_make(data);
	Bytes skipped;
	Bytes source;
	uint8_t command;
	uint8_t family;
	uint16_t length;

	if (!cursor_get_raw(&cur, V2_SIGNATURE.len, &skipped) ||
		!cursor_get_u8(&cur, &command) || !cursor_get_u8(&cur, &family) ||
		!cursor_get_u16be(&cur, &length))
	{
		header->missing_bytes = V2_FIXED_BYTES - len;
		return true;
	}
	if ((command != V2_LOCAL && command != V2_PROXY) ||
		len - V2_FIXED_BYTES > length)
		return false;
	header->missing_bytes = length - (len - V2_FIXED_BYTES);
	if (header->missing_bytes > 0 || command == V2_LOCAL)
		return true;
	if (family != V2_TCP4 && family != V2_TCP6)
		return family == V2_UNSPECIFIED || family == V2_UNIX_STREAM;
	if (!cursor_get_raw(&cur, family == V2_TCP4 ? 4 : 16, &source) ||
		!cursor_get_raw(&cur, source.len, &skipped) ||
		!cursor_get_u16be(&cur, &header->port) || cursor_left(&cur) < 2)
		return false;
	memcpy(header->address + 16 - source.len, source.data, source.len);
	header->has_client = true;
	return true;
}
