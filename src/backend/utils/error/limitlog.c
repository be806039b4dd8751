/*
 * limitlog.c
 *    Rate-limited log lines: those about limits, and all others that a client
 *    can cause at will.
 *
 * Each address gets a few lines in INTERVAL_MS, and fewer still for one cause,
 * so a flood hides neither another address nor another cause.  The postmaster
 * ends each interval, and logs how many lines were suppressed.  An IPv6 address
 * counts as its 64-bit network.
 *
 * A limit gets one line in INTERVAL_MS, and one for each further address.
 *
 * The state is in shared memory, because an attacker gets a new process with
 * each connection.  A compromised backend can therefore suppress these lines;
 * no decision depends on them.  There is no lock, so a line at the very end of
 * an interval may be charged to the next owner of its entry.
 */
#include "server.h"

/* system */
#include <arpa/inet.h>
#include <endian.h>
#include <stdatomic.h>

/* lib and utils */
#include "lib/bytes.h"
#include "utils/clock.h"
#include "utils/elog.h"
#include "utils/limitlog.h"

#define INTERVAL_MS 10000
#define LINES_PER_CAUSE 10

/*
 * A network is the first half of an IPv6 address, or one of these values, which
 * are in the reserved range ::/8.
 */
#define NETWORK_UNKNOWN 1 /* also a Unix socket */
#define NETWORK_LOOPBACK6 2
#define NETWORK_IPV4 (UINT64_C(1) << 32) /* plus the address */
#define NETWORK_TEXT_BYTES (INET6_ADDRSTRLEN + sizeof("/64"))

static const struct
{
	LogLevel level;
	const char *setting;
	const char *message;
} limits[] = {
#define LIMIT(symbol, level, setting, message) \
	{LOG_LEVEL_##level, setting, message},
#include "utils/limitlist.h"
#undef LIMIT
};

static LimitLogState *state;
static const char *own_client;

static bool claim_limit_line(LimitId id, uint64_t network);
static bool claim_line(LimitId id);
static bool claim_cause(LimitLogAddress *entry, const char *cause, int most);
static LimitLogAddress *find_entry(uint64_t network);
static uint64_t network_of(const char *client);
static const char *network_text(uint64_t network,
								char text[NETWORK_TEXT_BYTES]);

void
limitlog_attach(LimitLogState *shared)
{
	state = shared;
}

void
limitlog_set_client(const char *name)
{
	own_client = name;
}

/* Report a limit for the client of this process, if it has one. */
void
limitlog_report(LimitId id)
{
	limitlog_report_client(id, own_client);
}

/* Log a line, or count the case for the next line.  client may be NULL. */
void
limitlog_report_client(LimitId id, const char *client)
{
	char detail[80];
	uint64_t nskipped;

	Assert(id < LIMIT_COUNT);
	if (state == NULL)
		return;
	if (!claim_limit_line(id, network_of(client)))
	{
		atomic_fetch_add(&state->nskipped[id], 1);
		return;
	}
	nskipped = atomic_exchange(&state->nskipped[id], 0);
	snprintf(detail, sizeof(detail),
			 "Additional occurrences since the last such message: %" PRIu64 ".",
			 nskipped);
	elog_write(limits[id].level, nskipped > 0 ? detail : NULL, NULL,
			   "%s (limit: %s%s%s)", limits[id].message,
			   limits[id].setting != NULL ? limits[id].setting : "fixed",
			   client != NULL ? ", client: " : "",
			   client != NULL ? client : "");
}

/* Report the limit because of which a request has failed. */
void
limitlog_report_error(ErrCode error)
{
	if (err_info(error)->limit != LIMIT_NONE)
		limitlog_report(err_info(error)->limit);
}

/* Charge the line to its address, or count it there. */
bool
limitlog_admit(LogLevel level, const char *client, const char *cause)
{
	/* debug messages are not bounded either */
	if (state == NULL || elog_level() == LOG_LEVEL_DEBUG)
		return true;
	if (level >= elog_level() &&
		claim_cause(
			find_entry(network_of(client != NULL ? client : own_client)), cause,
			LINES_PER_CAUSE))
		return true;
	limitlog_suppress(level, client);
	return false;
}

/* A line below log_level is not missing from the log, so it is not counted. */
void
limitlog_suppress(LogLevel level, const char *client)
{
	if (state != NULL && level >= elog_level())
		atomic_fetch_add(
			&find_entry(network_of(client != NULL ? client : own_client))
				 ->nsuppressed,
			1);
}

/* Any process may have written the entries, so every value must be harmless. */
void
limitlog_flush(void)
{
	for (size_t i = 0; state != NULL && i < lengthof(state->addresses); i++)
	{
		LimitLogAddress *entry = &state->addresses[i];
		const uint64_t nsuppressed = atomic_exchange(&entry->nsuppressed, 0);
		char text[NETWORK_TEXT_BYTES];
		uint64_t network;

		for (size_t j = 0; j < lengthof(entry->causes); j++)
			atomic_store(&entry->causes[j], 0);
		network = atomic_exchange(&entry->network, 0);
		if (nsuppressed > 0)
			elog_warning(
				"%" PRIu64
				" further messages about connections from %s were suppressed",
				nsuppressed, network_text(network, text));
	}
}

/* The caller must call this much more often than once in INTERVAL_MS. */
void
limitlog_flush_if_due(void)
{
	static int64_t due_ms;

	if (clock_coarse_ms() < due_ms)
		return;
	due_ms = clock_coarse_ms() + INTERVAL_MS;
	limitlog_flush();
}

/* Is a line about the limit due, in general or for this network? */
static bool
claim_limit_line(LimitId id, uint64_t network)
{
	if (claim_line(id))
	{
		atomic_store(&state->logged_network[id], network);
		return true;
	}
	return network != atomic_load(&state->logged_network[id]) &&
		   claim_cause(find_entry(network), limits[id].message, 1);
}

/* Is a line due?  Only one of several simultaneous callers gets true. */
static bool
claim_line(LimitId id)
{
	uint64_t logged_ms = atomic_load(&state->logged_ms[id]);
	const uint64_t now_ms = (uint64_t) clock_coarse_ms();

	/* unsigned, so that a forged time in the future counts as long ago */
	return (logged_ms == 0 || now_ms - logged_ms >= INTERVAL_MS) &&
		   atomic_compare_exchange_strong(&state->logged_ms[id], &logged_ms,
										  now_ms);
}

/* Take one of the entry's lines, unless the cause already has `most` of them.
 */
static bool
claim_cause(LimitLogAddress *entry, const char *cause, int most)
{
	const uint32_t hash = (uint32_t) bytes_hash(bytes_from_cstr(cause)) | 1;

	Assert(most > 0);
	for (size_t i = 0; i < lengthof(entry->causes) && most > 0; i++)
	{
		uint32_t found = 0;

		if (atomic_compare_exchange_strong(&entry->causes[i], &found, hash))
			return true;
		if (found == hash)
			most--;
	}
	return false;
}

/* The network's entry, a new one, or the shared one if all are taken. */
static LimitLogAddress *
find_entry(uint64_t network)
{
	Assert(network != 0);
	for (size_t i = 0; i < LIMITLOG_ADDRESSES; i++)
	{
		LimitLogAddress *entry = &state->addresses[i];
		uint64_t found = atomic_load(&entry->network);

		if ((found == 0 && atomic_compare_exchange_strong(&entry->network,
														  &found, network)) ||
			found == network)
			return entry;
	}
	return &state->addresses[LIMITLOG_ADDRESSES];
}

/* Parse "192.0.2.7", "192.0.2.7:80", "2001:db8::1" or "[2001:db8::1]:80". */
static uint64_t
network_of(const char *client)
{
	char host[INET6_ADDRSTRLEN];
	struct in6_addr v6;
	uint32_t v4;
	uint64_t network;

	if (client == NULL)
		return NETWORK_UNKNOWN;
	client += client[0] == '[';
	snprintf(host, sizeof(host), "%.*s", (int) strcspn(client, "]%"), client);
	if (inet_pton(AF_INET6, host, &v6) != 1)
	{
		host[strcspn(host, ":")] = '\0';
		return inet_pton(AF_INET, host, &v4) == 1 ? NETWORK_IPV4 + ntohl(v4) :
													NETWORK_UNKNOWN;
	}
	if (IN6_IS_ADDR_V4MAPPED(&v6))
		return NETWORK_IPV4 + ntohl(v6.s6_addr32[3]);
	memcpy(&network, &v6, sizeof(network));
	return network != 0 ? be64toh(network) : NETWORK_LOOPBACK6;
}

/* The result is static, or in text. */
static const char *
network_text(uint64_t network, char text[NETWORK_TEXT_BYTES])
{
	const uint32_t v4 = htonl((uint32_t) network);
	const uint64_t v6[2] = {htobe64(network)};

	if (network == 0 || network == NETWORK_UNKNOWN)
		return "other addresses";
	if (network == NETWORK_LOOPBACK6)
		return "::1";
	if (network >> 32 == NETWORK_IPV4 >> 32)
		return inet_ntop(AF_INET, &v4, text, INET6_ADDRSTRLEN);
	(void) inet_ntop(AF_INET6, v6, text, INET6_ADDRSTRLEN);
	return strcat(text, "/64");
}
