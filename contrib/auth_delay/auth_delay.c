/*
 * auth_delay.c
 *	  Locks out clients that guess passwords.
 *
 * Wrong passwords are counted for each user and address, and for each address.
 * Too many within a while lock the user out from that address, or the whole
 * address, for a time that doubles with each lock.  Other addresses are not
 * concerned, so that a stranger cannot lock out a user who is elsewhere.
 *
 * Can a stranger make the module forget a lock, by wrong passwords for many
 * invented names?  Entries with a lock are kept apart from others (suspects.c),
 * so an attacker would have to lock as many pairs of user and address as half
 * of the memory holds: `attempts` wrong passwords for each.  From one address
 * that is impossible, because the address is locked after `address_attempts`.
 * With many thousands of addresses it is possible, but the attacker gains more
 * by guessing from each of them.
 *
 * Many logins at the same time are all admitted before the first wrong password
 * is known.  After a lock this no longer works: a login of this user from this
 * address then counts as soon as it is admitted, until one succeeds or the lock
 * is forgotten (max_lock_seconds).
 *
 * Root is never locked out on the local socket, which the file system protects,
 * so that there is always a way in.  Root on a loopback address is locked out
 * like others: proxies and tunnels connect from there, for strangers.
 */
/* system */
#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include <claviger/clock.h>
#include <claviger/module.h>

/* this module */
#include "suspects.h"

/* "2001:db8:1:2::/64", or what the server calls the address */
#define NETWORK_CHARS 64
/* no user of the server has a longer name */
#define MAX_USER_BYTES 1024
/* of a name that may be a token; module.h says which ones */
#define SHOWN_TOKEN_BYTES 8

/* Where a login comes from, and what is known about that. */
typedef struct Origin
{
	char		network[NETWORK_CHARS];
	char		pair[NETWORK_CHARS + 1 + MAX_USER_BYTES + 1];	/* network and user */
	int64_t		now_ms;
	bool		is_locked;
	bool		was_locked;		/* the pair: and no login has succeeded since */
} Origin;

static const ClavSetting settings[] = {
	{"attempts", CLAV_INT, "5", "How many wrong passwords lock a user out from an address.",
	1, 1000000},
	{"address_attempts", CLAV_INT, "50", "How many wrong passwords lock out an address; 0: none do.",
	0, 1000000},
	{"window_seconds", CLAV_INT, "300", "Wrong passwords count if they come within this time.",
	1, 1000000},
	{"lock_seconds", CLAV_INT, "30", "How long the first lock lasts; each further one "
	"lasts twice as long.", 1, 1000000},
	{"max_lock_seconds", CLAV_INT, "900", "How long a lock lasts at most.  After as long without "
	"a lock, the next one is a first one again.", 1, 1000000},
	{"entries", CLAV_INT, "65536", "How many users and addresses are held in memory.", 16, 10000000},
	{NULL, CLAV_STRING, NULL, NULL}
};

static const ClavMetric metrics[] = {
	{"lockouts_total", "Locks of users and addresses after wrong passwords."},
	{NULL, NULL}
};

static bool is_local_root(const ClavLogin *login);
static void find_origin(const ClavLogin *login, Origin *origin);
static void name_network(const char *address, char network[NETWORK_CHARS]);
static Suspect *find_current(const char *name, int64_t now_ms);
static int64_t count(const char *name, int64_t limit, int64_t now_ms);
static void count_pair(const ClavLogin *login, const Origin *origin);
static void show_user(const ClavLogin *login, char shown[MAX_USER_BYTES]);

static bool
start(void)
{
	if (clav_setting_int("lock_seconds") <= clav_setting_int("max_lock_seconds"))
		return suspects_init((size_t) clav_setting_int("entries"));
	clav_log(CLAV_ERROR, "lock_seconds must not be more than max_lock_seconds");
	return false;
}

/*
 * Refuse a locked client before its password is checked.  After an earlier
 * lock, the attempt is counted in advance.
 */
static ClavResult
admit(const ClavLogin *login)
{
	Origin		origin;

	if (is_local_root(login))
		return CLAV_OK;
	find_origin(login, &origin);
	if (origin.is_locked)
		return CLAV_REFUSED;
	if (origin.was_locked)
		count_pair(login, &origin);
	return CLAV_OK;
}

/*
 * Count a wrong password against the user at this address, and against the
 * address alone.  A successful login clears only the first count.
 */
static void
outcome(const ClavLogin *login, ClavResult result)
{
	int64_t		address_attempts = clav_setting_int("address_attempts");
	Origin		origin;
	int64_t		seconds;

	if (is_local_root(login))
		return;
	find_origin(login, &origin);
	if (result == CLAV_OK)
	{
		Suspect    *pair = suspects_find(origin.pair);

		if (pair != NULL)
			suspects_forget(pair);
		return;
	}
	/* a login that admit() has refused says nothing about the password */
	if (result != CLAV_REFUSED || origin.is_locked)
		return;
	if (!origin.was_locked)
		count_pair(login, &origin);
	if (address_attempts == 0)
		return;
	seconds = count(origin.network, address_attempts, origin.now_ms);
	if (seconds > 0)
		clav_log(CLAV_WARNING, "all users are locked out from %s for %d s", origin.network,
				 (int) seconds);
}

/* ---- where a login comes from ---- */

static bool
is_local_root(const ClavLogin *login)
{
	return strcmp(clav_login_user(login), "root") == 0 &&
		strcmp(clav_login_address(login), "local") == 0;
}

/* Compute the names under which a login is counted, and look up their locks. */
static void
find_origin(const ClavLogin *login, Origin *origin)
{
	const Suspect *pair;
	const Suspect *network;

	origin->now_ms = clock_now_ms();
	name_network(clav_login_address(login), origin->network);
	/* no address has a space */
	snprintf(origin->pair, sizeof(origin->pair), "%s %s", origin->network,
			 clav_login_user(login));
	pair = find_current(origin->pair, origin->now_ms);
	network = find_current(origin->network, origin->now_ms);
	origin->was_locked = pair != NULL && pair->locks > 0;
	origin->is_locked = (pair != NULL && pair->locked_until_ms > origin->now_ms) ||
		(network != NULL && network->locked_until_ms > origin->now_ms);
}

/*
 * A client with IPv6 usually has a whole /64 and can change its address there
 * at will.
 */
static void
name_network(const char *address, char network[NETWORK_CHARS])
{
	struct in6_addr bytes;

	snprintf(network, NETWORK_CHARS, "%s", address);
	if (inet_pton(AF_INET6, address, &bytes) != 1)
		return;
	if (IN6_IS_ADDR_V4MAPPED(&bytes))
	{
		inet_ntop(AF_INET, &bytes.s6_addr[12], network, NETWORK_CHARS);
		return;
	}
	memset(&bytes.s6_addr[8], 0, 8);
	inet_ntop(AF_INET6, &bytes, network, NETWORK_CHARS);
	strcat(network, "/64");
}

/* ---- counting ---- */

/*
 * NULL if there is no entry, or if its last lock ended so long ago that it does
 * not matter.
 */
static Suspect *
find_current(const char *name, int64_t now_ms)
{
	Suspect    *suspect = suspects_find(name);

	if (suspect == NULL || suspect->locks == 0 ||
		now_ms < suspect->locked_until_ms + clav_setting_int("max_lock_seconds") * 1000)
		return suspect;
	suspects_forget(suspect);
	return NULL;
}

/*
 * Count a wrong password.  Returns for how many seconds this name is locked
 * from now on, or 0.
 */
static int64_t
count(const char *name, int64_t limit, int64_t now_ms)
{
	Suspect    *suspect = suspects_find_or_add(name);
	int64_t		seconds = clav_setting_int("lock_seconds");
	int64_t		max_seconds = clav_setting_int("max_lock_seconds");

	if (suspect->failures == 0 ||
		now_ms - suspect->since_ms >= clav_setting_int("window_seconds") * 1000)
	{
		suspect->failures = 0;
		suspect->since_ms = now_ms;
	}
	suspect->failures++;
	if (suspect->failures < limit)
		return 0;
	for (uint32_t i = 0; i < suspect->locks && seconds < max_seconds; i++)
		seconds *= 2;
	if (seconds > max_seconds)
		seconds = max_seconds;
	suspect->failures = 0;
	suspect->locks++;
	suspect->locked_until_ms = now_ms + seconds * 1000;
	suspects_keep(suspect);
	clav_count("lockouts_total", 1);
	return seconds;
}

static void
count_pair(const ClavLogin *login, const Origin *origin)
{
	char		user[MAX_USER_BYTES];
	int64_t		seconds = count(origin->pair, clav_setting_int("attempts"), origin->now_ms);

	if (seconds == 0)
		return;
	show_user(login, user);
	clav_log(CLAV_WARNING, "user \"%s\" is locked out from %s for %d s", user, origin->network,
			 (int) seconds);
}

/*
 * Write the user's name for the log: only its beginning if it may be a token, and a
 * question mark for each byte that could end the line, or the name in it.
 */
static void
show_user(const ClavLogin *login, char shown[MAX_USER_BYTES])
{
	const char *user = clav_login_user(login);
	const char *token = clav_login_token(login);

	if (token != NULL && strcmp(token, user) == 0)
		snprintf(shown, MAX_USER_BYTES, "%.*s...", SHOWN_TOKEN_BYTES, user);
	else
		snprintf(shown, MAX_USER_BYTES, "%s", user);
	for (; *shown != '\0'; shown++)
	{
		if (*shown < ' ' || *shown > '~' || *shown == '"')
			*shown = '?';
	}
}

__attribute__((visibility("default")))
const ClavModule clav_module = {
	.api = CLAV_MODULE_API,
	.name = "auth_delay",
	.text = "Locks out clients that guess passwords.",
	.settings = settings,
	.metrics = metrics,
	/* the counts are in one process */
	.max_processes = 1,
	.start = start,
	.admit = admit,
	.outcome = outcome,
};
