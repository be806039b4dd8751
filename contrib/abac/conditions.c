/*
 * conditions.c
 *    Conditions of a rule on the user, the client's address and the time.
 *
 * All addresses are held as IPv6, those of IPv4 as ::ffff:192.0.2.7 (RFC 4291,
 * section 2.5.5.2), so that one comparison does for both.
 */
/* system */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* this module */
#include "conditions.h"

#define IPV4_PREFIX "::ffff:"
#define IPV4_PREFIX_BITS 96

static bool parse_address(const char *text, struct in6_addr *address);
static bool parse_bits(const char *text, unsigned most, unsigned *bits);
static bool has_prefix(const struct in6_addr *address,
					   const struct in6_addr *network, unsigned bits);
static bool is_in_window(const Window *window, Client *client, int64_t time_s);

/* The word is /EXPRESSION/. */
const char *
condition_set_pattern(Condition *condition, const char *word)
{
	size_t bytes = strlen(word);

	if (bytes < 3 || word[bytes - 1] != '/')
		return "a regular expression must be enclosed in slashes and contain no spaces; a name that begins with / must be quoted";
	if (bytes - 2 > MAX_PATTERN_BYTES)
		return "the regular expression is longer than 256 bytes";
	condition->kind = CONDITION_USER_PATTERN;
	memcpy(condition->pattern, word + 1, bytes - 2);
	condition->pattern[bytes - 2] = '\0';
	return clav_regex_check(condition->pattern);
}

/* The word is "local", an address, or a network such as 10.0.0.0/8. */
const char *
condition_set_address(Condition *condition, const char *word)
{
	struct in6_addr *address = &condition->network.address;
	char text[INET6_ADDRSTRLEN];
	size_t bytes = strcspn(word, "/");
	unsigned first_bit;
	unsigned bits;

	if (strcmp(word, "local") == 0)
	{
		condition->kind = CONDITION_LOCAL;
		return NULL;
	}
	condition->kind = CONDITION_NETWORK;
	snprintf(text, sizeof(text), "%.*s", (int) bytes, word);
	if (bytes >= sizeof(text) || !parse_address(text, address))
		return "expected an address such as 192.0.2.7, 10.0.0.0/8, 2001:db8::/32 or local";
	first_bit = strchr(text, ':') == NULL ? IPV4_PREFIX_BITS : 0;
	bits = 128 - first_bit;
	if (word[bytes] == '/' && !parse_bits(word + bytes + 1, bits, &bits))
		return first_bit > 0 ?
				   "the prefix length must be a number from 0 to 32" :
				   "the prefix length must be a number from 0 to 128";
	condition->network.bits = first_bit + bits;
	for (unsigned i = condition->network.bits; i < 128; i++)
	{
		if ((address->s6_addr[i / 8] & 0x80 >> i % 8) != 0)
			return "the address has bits set beyond the prefix length";
	}
	return NULL;
}

Client
client_make(const ClavSubject *subject)
{
	Client client = {.subject = subject};
	const char *address = clav_subject_address(subject);

	client.is_local = strcmp(address, "local") == 0;
	if (!client.is_local && !parse_address(address, &client.address))
		client.fault = "the address of the client is malformed";
	return client;
}

/*
 * Does the condition hold at this time?  The caller must also check
 * client->fault.
 */
bool
condition_holds(const Condition *condition, Client *client, int64_t time_s)
{
	bool holds = false;

	switch (condition->kind)
	{
		case CONDITION_USER:
			holds = strcmp(clav_subject_user(client->subject),
						   condition->name) == 0;
			break;
		case CONDITION_USER_PATTERN:
			if (!clav_regex_search(condition->pattern,
								   clav_subject_user(client->subject), &holds))
				client->fault = "a regular expression reached a limit";
			break;
		case CONDITION_ROLE:
			holds = clav_subject_has_role(client->subject, condition->name);
			break;
		case CONDITION_LOCAL:
			holds = client->is_local;
			break;
		case CONDITION_NETWORK:
			holds = !client->is_local &&
					has_prefix(&client->address, &condition->network.address,
							   condition->network.bits);
			break;
		case CONDITION_TIME:
			holds = is_in_window(&condition->window, client, time_s);
			break;
	}
	return holds != condition->is_negated;
}

/* ---- addresses ---- */

static bool
parse_address(const char *text, struct in6_addr *address)
{
	char mapped[sizeof(IPV4_PREFIX) + INET_ADDRSTRLEN];

	if (strchr(text, ':') != NULL)
		return inet_pton(AF_INET6, text, address) == 1;
	return snprintf(mapped, sizeof(mapped), IPV4_PREFIX "%s", text) <
			   (int) sizeof(mapped) &&
		   inet_pton(AF_INET6, mapped, address) == 1 &&
		   IN6_IS_ADDR_V4MAPPED(address);
}

static bool
parse_bits(const char *text, unsigned most, unsigned *bits)
{
	size_t digits = strspn(text, "0123456789");

	if (digits == 0 || digits > 3 || text[digits] != '\0')
		return false;
	*bits = (unsigned) atoi(text);
	return *bits <= most;
}

static bool
has_prefix(const struct in6_addr *address, const struct in6_addr *network,
		   unsigned bits)
{
	unsigned bytes = bits / 8;

	/* ::/0 means all of IPv6, and not IPv4 as well */
	return IN6_IS_ADDR_V4MAPPED(address) == IN6_IS_ADDR_V4MAPPED(network) &&
		   memcmp(address, network, bytes) == 0 &&
		   (bits % 8 == 0 ||
			(address->s6_addr[bytes] ^ network->s6_addr[bytes]) >>
					(8 - bits % 8) ==
				0);
}

/* ---- conditions that may fail ---- */

static bool
is_in_window(const Window *window, Client *client, int64_t time_s)
{
	bool is_inside = false;

	if (!window_contains(window, time_s, &is_inside))
		client->fault =
			"a time zone of the rules is not in /usr/share/zoneinfo any more";
	return is_inside;
}
