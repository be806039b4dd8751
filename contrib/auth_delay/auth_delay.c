/*
 * auth_delay.c
 *    Locks out clients that guess passwords.
 *
 * Wrong passwords are counted for each user and address, and for each address.
 * Too many within a while lock the user out from that address, or the whole
 * address, for a time that doubles with each lock.  Other addresses are not
 * concerned, so that an attacker cannot lock out a user who is elsewhere.
 *
 * Can an attacker make the module forget a lock, by wrong passwords for many
 * invented names?  Entries with a lock are kept apart from others (suspects.c),
 * so an attacker would have to lock as many pairs of user and address as half
 * of the memory holds: `attempts` wrong passwords for each.  From one address
 * that is impossible, because the address is locked after `address_attempts`.
 * With many thousands of addresses it is possible, but the attacker gains more
 * by guessing from each of them.
 *
 * The address of a load balancer is never locked as a whole, because any
 * attacker could then lock out all users.  Each user's count still applies.
 * Invented names can push it out, but the attacker then needs at least half of
 * `entries` failed logins for each new round of `attempts` guesses.
 *
 * A login that was admitted may turn out to be a wrong password.  So no more
 * logins are pending than wrong passwords are left before a lock.  Further ones
 * are deferred: they go on after a success, and are refused after a lock.
 *
 * Directories ignore case and spaces in names, so the counts ignore them too.
 * Only the authentication method knows other aliases.  A login therefore counts
 * for the name that the client gave and for the canonical one, and fails if
 * either is locked.
 *
 * Root is never locked out on the local socket, which the file system protects,
 * so that there is always a way in.  Root on a loopback address is locked out
 * like others: proxies and tunnels connect from there, on behalf of remote
 * clients.
 */
/* system */
#include <arpa/inet.h>
#include <ctype.h>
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
/* an outcome that has not come after this time is lost */
#define PENDING_MS 60000

/* the network, a space, and a user's name without case and spaces */
#define PAIR_CHARS (NETWORK_CHARS + 1 + MAX_USER_BYTES + 1)

/* The names under which a login is counted. */
typedef struct Origin
{
	char network[NETWORK_CHARS];
	char pair[PAIR_CHARS];
	char canonical_pair[PAIR_CHARS];
	int64_t address_attempts; /* 0: the network is never locked */
	int64_t now_ms;
} Origin;

static const ClavSetting settings[] = {
	{"attempts", CLAV_INT, "5",
	 "Number of wrong passwords after which a user is locked out from an address.",
	 1, 1000000},
	{"address_attempts", CLAV_INT, "50",
	 "Number of wrong passwords after which an address is locked out; 0 means never.",
	 0, 1000000},
	{"window_seconds", CLAV_INT, "300",
	 "Time window in which wrong passwords are counted.", 1, 1000000},
	{"lock_seconds", CLAV_INT, "30",
	 "Duration of the first lockout; each subsequent lockout lasts twice as long.",
	 1, 1000000},
	{"max_lock_seconds", CLAV_INT, "900",
	 "Maximum duration of a lockout.  After this much time without a lockout, the duration is reset.",
	 1, 1000000},
	{"entries", CLAV_INT, "65536",
	 "Number of users and addresses tracked in memory.", 16, 10000000},
	{NULL, CLAV_STRING, NULL, NULL}};

static const ClavMetric metrics[] = {
	{"lockouts_total",
	 "Lockouts of users and addresses after wrong passwords."},
	{NULL, NULL}};

static bool is_local_root(const ClavLogin *login);
static void find_origin(const ClavLogin *login, Origin *origin);
static void name_network(const char *address, char network[NETWORK_CHARS]);
static void name_pair(const char *network, const char *user,
					  char pair[PAIR_CHARS]);
static Suspect *find_current(const char *name, int64_t now_ms);
static bool is_locked(const char *name, int64_t now_ms);
static bool is_full(const char *name, int64_t limit, int64_t now_ms);
static void begin_pending(const char *name, int64_t now_ms);
static void end_pending(const char *name);
static void clear_pair(const char *pair, const char *user);
static void count_pair(const ClavLogin *login, const Origin *origin,
					   const char *pair, const char *user);
static int64_t count(const char *name, int64_t limit, int64_t now_ms);
static void show_user(const ClavLogin *login, char shown[MAX_USER_BYTES]);

static bool
start(void)
{
	if (clav_setting_int("lock_seconds") <=
		clav_setting_int("max_lock_seconds"))
		return suspects_init((size_t) clav_setting_int("entries"));
	clav_log(CLAV_ERROR, "lock_seconds must not exceed max_lock_seconds");
	return false;
}

/*
 * Refuse a locked client, and defer one whose pending logins may lead to a
 * lock.
 */
static ClavResult
admit(const ClavLogin *login)
{
	Origin origin;

	if (is_local_root(login))
		return CLAV_OK;
	find_origin(login, &origin);
	if (is_locked(origin.pair, origin.now_ms) ||
		(origin.address_attempts > 0 &&
		 is_locked(origin.network, origin.now_ms)))
		return CLAV_REFUSED;
	if (is_full(origin.pair, clav_setting_int("attempts"), origin.now_ms) ||
		is_full(origin.network, origin.address_attempts, origin.now_ms))
		return CLAV_DEFER;
	begin_pending(origin.pair, origin.now_ms);
	begin_pending(origin.network, origin.now_ms);
	return CLAV_OK;
}

/*
 * Count a wrong password against the user at this address, and against the
 * address alone.  A successful login clears only the first count.  The right
 * password of a locked user counts as a wrong one, so that it does not show.
 */
static ClavResult
outcome(const ClavLogin *login, ClavResult result)
{
	const char *user = clav_login_canonical_user(login);
	Origin origin;
	bool is_alias;
	int64_t seconds = 0;

	if (is_local_root(login))
		return CLAV_OK;
	find_origin(login, &origin);
	is_alias = strcmp(origin.pair, origin.canonical_pair) != 0;
	end_pending(origin.pair);
	end_pending(origin.network);
	if (result == CLAV_UNAVAILABLE)
		return CLAV_OK;
	if (result == CLAV_OK && !is_locked(origin.canonical_pair, origin.now_ms))
	{
		clear_pair(origin.canonical_pair, user);
		/* an alias may also be the name of another user */
		if (!is_alias)
			clear_pair(origin.pair, clav_login_user(login));
		return CLAV_OK;
	}
	count_pair(login, &origin, origin.canonical_pair, user);
	if (is_alias)
		count_pair(login, &origin, origin.pair, clav_login_user(login));
	if (origin.address_attempts > 0)
		seconds = count(origin.network, origin.address_attempts, origin.now_ms);
	if (seconds > 0)
		clav_log(CLAV_WARNING, "all users are locked out from %s for %d s",
				 origin.network, (int) seconds);
	return CLAV_REFUSED;
}

/* ---- where a login comes from ---- */

static bool
is_local_root(const ClavLogin *login)
{
	return strcmp(clav_login_user(login), "root") == 0 &&
		   strcmp(clav_login_address(login), "local") == 0;
}

static void
find_origin(const ClavLogin *login, Origin *origin)
{
	origin->now_ms = clock_now_ms();
	origin->address_attempts = clav_login_address_is_shared(login) ?
								   0 :
								   clav_setting_int("address_attempts");
	name_network(clav_login_address(login), origin->network);
	name_pair(origin->network, clav_login_user(login), origin->pair);
	name_pair(origin->network, clav_login_canonical_user(login),
			  origin->canonical_pair);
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

static void
name_pair(const char *network, const char *user, char pair[PAIR_CHARS])
{
	/* no address has a space */
	int len = snprintf(pair, PAIR_CHARS, "%s ", network);

	for (; *user != '\0' && len < PAIR_CHARS - 1; user++)
	{
		if (!isspace((unsigned char) *user))
			pair[len++] = (char) tolower((unsigned char) *user);
	}
	pair[len] = '\0';
}

/* ---- counting ---- */

/*
 * The entry without the counts that are too old to matter; NULL if there is
 * none.
 */
static Suspect *
find_current(const char *name, int64_t now_ms)
{
	Suspect *suspect = suspects_find(name);

	if (suspect == NULL)
		return NULL;
	if (now_ms - suspect->since_ms >= clav_setting_int("window_seconds") * 1000)
		suspect->failures = 0;
	if (now_ms - suspect->locked_until_ms >=
		clav_setting_int("max_lock_seconds") * 1000)
		suspect->locks = 0;
	if (now_ms - suspect->admitted_ms >= PENDING_MS)
		suspect->pending = 0;
	return suspect;
}

static bool
is_locked(const char *name, int64_t now_ms)
{
	const Suspect *suspect = find_current(name, now_ms);

	return suspect != NULL && suspect->locked_until_ms > now_ms;
}

/*
 * Would the name be locked if all of its pending logins failed?  limit 0:
 * never.
 */
static bool
is_full(const char *name, int64_t limit, int64_t now_ms)
{
	const Suspect *suspect = find_current(name, now_ms);

	return limit > 0 && suspect != NULL &&
		   suspect->failures + suspect->pending >= limit;
}

static void
begin_pending(const char *name, int64_t now_ms)
{
	Suspect *suspect = suspects_find_or_add(name);

	suspect->pending++;
	suspect->admitted_ms = now_ms;
}

/*
 * An entry without counts is freed, so that it does not push out one with
 * counts.
 */
static void
end_pending(const char *name)
{
	Suspect *suspect = suspects_find(name);

	if (suspect == NULL || suspect->pending == 0)
		return;
	if (--suspect->pending == 0 && suspect->failures == 0 &&
		suspect->locks == 0)
		suspects_forget(suspect);
}

/*
 * Forget the wrong passwords of a user.  "Root" may be another user than
 * "root", so the failures of other spellings stay.
 */
static void
clear_pair(const char *pair, const char *user)
{
	Suspect *suspect = suspects_find(pair);

	if (suspect == NULL || suspect->spelling != suspects_hash(user))
		return;
	suspect->failures = 0;
	suspect->locks = 0;
	if (suspect->pending == 0)
		suspects_forget(suspect);
}

static void
count_pair(const ClavLogin *login, const Origin *origin, const char *pair,
		   const char *user)
{
	uint32_t spelling = suspects_hash(user);
	const Suspect *before = find_current(pair, origin->now_ms);
	bool is_mixed = before != NULL && before->spelling != spelling &&
					(before->failures > 0 || before->locks > 0);
	int64_t seconds = count(pair, clav_setting_int("attempts"), origin->now_ms);
	char shown[MAX_USER_BYTES];

	suspects_find_or_add(pair)->spelling = is_mixed ? 0 : spelling;
	if (seconds == 0)
		return;
	show_user(login, shown);
	clav_log(CLAV_WARNING, "user \"%s\" is locked out from %s for %d s", shown,
			 origin->network, (int) seconds);
}

/*
 * Count a wrong password, unless the name is locked already.  Returns for how
 * many seconds a new lock lasts, or 0.
 */
static int64_t
count(const char *name, int64_t limit, int64_t now_ms)
{
	Suspect *suspect = suspects_find_or_add(name);
	int64_t seconds = clav_setting_int("lock_seconds");
	int64_t max_seconds = clav_setting_int("max_lock_seconds");

	if (is_locked(name, now_ms))
		return 0;
	if (suspect->failures == 0)
		suspect->since_ms = now_ms;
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

/*
 * Write the user's name for the log, with a question mark for each byte that
 * could end the line, or the name in it.
 */
static void
show_user(const ClavLogin *login, char shown[MAX_USER_BYTES])
{
	snprintf(shown, MAX_USER_BYTES, "%s", clav_login_loggable_user(login));
	for (; *shown != '\0'; shown++)
	{
		if (*shown < ' ' || *shown > '~' || *shown == '"')
			*shown = '?';
	}
}

__attribute__((visibility("default"))) const ClavModule clav_module = {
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
